"""What approvers have to know about the releases of a change: their way, what people decided, and what went wrong."""
