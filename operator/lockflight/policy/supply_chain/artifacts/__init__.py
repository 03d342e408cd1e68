"""The charts and images of a plan, the rules for them, and the facts that registries have about them."""
