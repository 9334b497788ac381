"""The tools around the controller: explain, diagnosis, lint, the query resolver and the dashboard.

They import the controller, and the controller imports none of them. `addon` attaches them to a running
controller through `manager.addon`.
"""
