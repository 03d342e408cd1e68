"""Judges a release by Prometheus queries: in a verification, during its soak time, and in its watch period."""
