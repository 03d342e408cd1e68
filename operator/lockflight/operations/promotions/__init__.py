"""Promotes, aborts, rolls back, and removes."""
