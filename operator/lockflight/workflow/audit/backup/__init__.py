"""Making and restoring backups of the hub."""
