"""The calendar, and a release train with all that its meetings need."""
