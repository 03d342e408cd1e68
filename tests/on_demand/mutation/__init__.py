"""Measures the tests with small faults in the code that opens gates. See docs/contributing/mutations.md.

Tests are collected once, and each mutant runs in a fork. Cosmic Ray 8.7 starts the tests anew for each mutant, and
mutmut 3.8 skips decorated functions, which include the ``evaluate`` of each gate.

The first run records which tests reach each expression. It leaves out the slow tests of a module that would begin after
20 seconds. A mutant gets those tests until one fails or hangs, or ``--seconds`` are used up. For steps and accounts,
that time begins after the stories. A failure counts only if it can be repeated.
"""
