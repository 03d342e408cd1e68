"""The table of stops: see docs/contributing/stops.md."""
