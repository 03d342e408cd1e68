"""``adopt``: brings in what Helm, Argo CD, or Flux has deployed."""
