"""Tests with other people's servers and tools. Each has a target in the Makefile."""
