"""``why`` and ``plan``: who has to do what next, and when a release can start."""
