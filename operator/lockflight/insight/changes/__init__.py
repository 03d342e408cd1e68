"""A change for its approvers, and its record."""
