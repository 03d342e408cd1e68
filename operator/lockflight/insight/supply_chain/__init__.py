"""The chain of custody of a period, from the audit trail alone."""
