"""Forecasts: the gates evaluated at later times."""
