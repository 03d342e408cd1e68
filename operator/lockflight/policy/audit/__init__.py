"""The audit trail, which is a hash chain of records for each stack, and its archive, backups, and retention."""
