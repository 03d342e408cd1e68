"""Raises and edits changes and emergencies."""
