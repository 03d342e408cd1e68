"""The table of stops: see docs/contributing/stops.md.

A row is a way to say no, wait, or later, by command, page, or YAML. In most columns, somebody then tries to get the
release through, and Helm's storage has to show no deployment. ``reasons`` lists the cells in which a deployment is
right, and why. Three columns check the opposite: an emergency and a rollback go on, and the printed steps end the stop.

``test_sample`` has every row and every column, and shows that each way around reaches production if nothing stops it.
"""
