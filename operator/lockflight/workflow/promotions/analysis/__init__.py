"""Asks the metrics servers: for analyses, and to validate the queries of an environment."""
