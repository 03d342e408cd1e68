"""Judging a release by its metrics: queries, servers, measurements, soaks, and watch periods."""
