"""How live objects differ from what was deployed, and which differences count."""
