"""Plans: what a promotion would apply, and how that differs from what runs."""
