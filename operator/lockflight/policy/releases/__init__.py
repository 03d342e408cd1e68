"""Releases: their versions, evidence, and services, which belong together, and which are past."""
