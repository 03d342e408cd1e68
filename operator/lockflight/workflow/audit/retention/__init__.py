"""Moves old objects to the archive, and protects those that are still needed."""
