"""Changes, from their assessment to their review."""
