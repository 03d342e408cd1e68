"""Tests with the operator as a separate process: it is killed, disconnected, misinformed, or without disk space.

`make test-faults` runs all of it, `make soak` injects random faults for half an hour.
"""
