"""Rules (Environments, calendars, and freezes): what they require, and how an edit of one comes into force."""
