"""Whom an operation acts for, how it reads and writes objects, and why it fails."""
