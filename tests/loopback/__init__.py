"""Tests connect to loopback only."""
