"""Tests with the real helm-controller of Flux, from HELM_CONTROLLER or PATH: `make test-helm-controller`."""
