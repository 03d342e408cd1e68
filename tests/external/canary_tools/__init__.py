"""Canaries with the real controllers of Argo Rollouts and Flagger, and a real Prometheus: `make test-canaries`."""
