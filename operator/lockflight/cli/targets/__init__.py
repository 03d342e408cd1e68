"""The commands for drift, the guard, and clusters."""
