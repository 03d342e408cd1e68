"""Reads the rules in force."""
