"""Comparison of live objects with what was deployed, once a minute."""
