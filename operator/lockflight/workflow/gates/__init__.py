"""Collects the input of the gates: from the store, or confirmed by the API server before a start."""
