"""Tests with a real Prometheus from PATH: `make test-metrics`."""
