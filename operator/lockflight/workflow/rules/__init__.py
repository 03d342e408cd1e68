"""Environments, freezes, calendars, standard changes, and change systems: their approval and their status."""
