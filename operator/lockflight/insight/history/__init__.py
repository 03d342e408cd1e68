"""Delivery figures, and what became of recorded deployments."""
