"""Signatures, scans, and what the connector reads on Git servers."""
