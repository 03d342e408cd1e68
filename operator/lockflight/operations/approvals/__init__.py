"""Approves, rejects, signs off, and reviews."""
