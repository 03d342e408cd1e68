"""The next steps in statuses."""
