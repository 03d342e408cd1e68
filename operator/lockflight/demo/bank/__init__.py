"""The sample bank: three teams with a release train under way, which a visitor takes to production in the browser."""
