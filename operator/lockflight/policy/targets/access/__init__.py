"""Who may do what in a target namespace: RBAC levels, their limits by tier, and the guard against edits by hand."""
