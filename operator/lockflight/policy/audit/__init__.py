"""The audit trail: its records, their chain and archive, and what is kept or restored."""
