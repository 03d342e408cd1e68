"""Seals and archives audit records, and computes figures from all objects."""
