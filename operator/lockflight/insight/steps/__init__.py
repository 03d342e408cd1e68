"""Next steps in words."""
