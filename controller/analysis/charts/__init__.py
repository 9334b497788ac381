"""Charts for the dashboard and the HTML reports.

`points` reduces syncs to plottable values, `figures` turns them into Plotly figures, and `report` embeds figures in an
offline file. `static` holds the shared theme and the script that draws a figure.
"""
