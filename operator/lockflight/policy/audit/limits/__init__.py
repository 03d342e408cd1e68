"""Which limit an installation reaches next, and when."""
