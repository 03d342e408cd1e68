"""Gathers what ran: in each environment, and of each release."""
