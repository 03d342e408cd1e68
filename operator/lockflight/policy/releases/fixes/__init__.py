"""Keeps track of the fixes and rollbacks in production, so that no later release undoes one unnoticed."""
