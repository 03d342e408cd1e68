"""Decisions about releases: their versions, evidence, routes to production, and groups, and which are past."""
