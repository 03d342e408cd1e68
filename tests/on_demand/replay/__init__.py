"""Shows that two commits behave alike, or how they differ. See docs/contributing/replay.md."""
