"""Ordinary histories of a release manager, under the rules that ``process init`` writes."""
