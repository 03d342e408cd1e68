"""Code reviews: joining what the Git server has answered, and judging it by the rules of an environment."""
