"""Reads the audit trail and the archive, for reports and evidence packs."""
