"""What will need attention once this version replaces the one that runs."""
