"""The connector with the operator and the stand-ins of both change systems: ``make test-tickets``."""
