"""Which limit an installation reaches next, and when. See ADR 0343."""
