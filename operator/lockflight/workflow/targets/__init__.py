"""Targets: their access, their clusters, their deployers, and what runs there."""
