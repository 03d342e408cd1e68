"""Decisions that released versions stored, to check that they outlast an upgrade."""
