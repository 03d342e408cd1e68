"""What auditors read: queries, the population of changes, exceptions, and evidence packs."""
