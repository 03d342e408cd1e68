"""The commands that explain values."""
