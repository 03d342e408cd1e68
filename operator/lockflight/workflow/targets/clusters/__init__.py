"""The connections to target clusters."""
