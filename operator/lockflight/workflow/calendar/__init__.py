"""Looks up trains, and the names in freezes and holds."""
