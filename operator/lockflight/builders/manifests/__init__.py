"""Turns Kustomize overlays and plain manifests into components of a release."""
