"""Tables that try each case against each other case, and stories with all that is said on the way."""
