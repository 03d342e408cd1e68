"""The rules as people read them: one rule, the history of an environment, and the whole process."""
