"""The commands that promote, roll back, wait, and show the board."""
