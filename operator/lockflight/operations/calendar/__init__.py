"""Freezes, holds, and the steps of a release train."""
