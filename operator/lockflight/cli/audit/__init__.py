"""The commands for the audit trail, reports, retention, and backups."""
