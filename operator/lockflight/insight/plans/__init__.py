"""Where values come from, and what a chart needs in a stack."""
