"""Charts for the dashboard and the HTML reports.

`figures` turns the points of `tools.summary` into Plotly figures, and `report` embeds figures in an
offline file. `static` holds the shared theme and the script that draws a figure.
"""
