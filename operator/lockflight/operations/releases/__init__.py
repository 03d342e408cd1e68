"""Reads releases, replaces candidates, and brings back what was displaced."""
