"""Drafts the release that takes over what Helm, Argo CD, or Flux has deployed."""
