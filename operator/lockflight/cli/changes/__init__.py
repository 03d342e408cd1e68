"""The commands for changes, emergencies, and their tickets."""
