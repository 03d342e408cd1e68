"""Histories of a company under the rules that ``process init`` writes. ``judge/process`` judges them."""
