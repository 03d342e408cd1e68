"""What stays in the cluster, what moves to the archive, and what is remembered of it. See docs/retention.md."""
