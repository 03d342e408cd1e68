"""Backups of the hub, the cluster in which the operator runs: their format, and what of them can be restored."""
