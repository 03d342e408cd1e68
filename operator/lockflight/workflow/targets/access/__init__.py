"""Who may write in a target, whether the guard works, and what was written past it."""
