"""Starts every process from the operator's image, as the charts do: ``make test-image``."""
