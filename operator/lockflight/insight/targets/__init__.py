"""Drift, and the objects of Argo CD and Flux."""
