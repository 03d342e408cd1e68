"""A simulation of the whole engine: seeded histories, and a judge of their own. See docs/contributing/simulation.md."""
