"""Reads what people and pipelines hand to a command. None of it is trusted."""
