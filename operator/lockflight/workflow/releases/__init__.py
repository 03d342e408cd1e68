"""Releases: their status, their route, and the releases that they depend on."""
