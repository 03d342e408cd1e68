"""Forecasts when an installation runs out of memory, of space in etcd, or of room for backups and the archive."""
