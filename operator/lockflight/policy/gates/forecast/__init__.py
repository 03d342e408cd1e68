"""Forecasts when a release can start in each environment, by evaluating the real gates at later times."""
