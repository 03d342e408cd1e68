"""Measures the tests with small faults in the code that opens gates. See docs/contributing/mutations.md."""
