"""Objects of Argo CD and Flux: new ones for a component, and what adopting existing ones takes."""
