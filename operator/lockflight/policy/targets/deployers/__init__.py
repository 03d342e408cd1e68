"""Deploying with Argo CD or Flux: the artifact, the tools' objects, and the next step toward a pinned digest."""
