"""Backups of the hub: their format, and what of them can be restored."""
