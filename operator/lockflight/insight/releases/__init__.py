"""A release for people: its note, its timeline, and what fixes have displaced."""
