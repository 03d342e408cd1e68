"""Builds what commands create: the spec of a release, charts from manifests, and the files of a stack."""
