"""Measures the tests with small faults in the code that opens gates. See docs/contributing/mutations.md.

Tests are collected once, and each mutant runs in a fork. Cosmic Ray 8.7 starts the tests anew for each mutant, and
mutmut 3.8 skips decorated functions, which include the ``evaluate`` of each gate.
"""
