"""Tests with a real Gitea: `make test-gitea`."""
