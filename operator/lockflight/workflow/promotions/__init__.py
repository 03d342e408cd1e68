"""The life of a promotion."""
