"""Asks the gates before a promotion exists: for a change, a command, or a form."""
