"""Decisions by people: who may decide, what a decision is bound to, when it counts, and how a "not yet" ends."""
