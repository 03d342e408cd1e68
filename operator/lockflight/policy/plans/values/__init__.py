"""Helm values: their layers, what is secret among them, and what would not reach the chart."""
