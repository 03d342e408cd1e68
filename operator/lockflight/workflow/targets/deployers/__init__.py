"""What Helm, Argo CD, and Flux do in a target. Each action is recorded before it starts."""
