"""Changes: their life cycle, risk, and review; standard changes, emergencies, and what those owe."""
