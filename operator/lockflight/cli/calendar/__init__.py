"""The commands for the calendar, trains, freezes, and holds."""
