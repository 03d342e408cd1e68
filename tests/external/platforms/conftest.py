"""Ends ``make test-platforms`` with a table of what ran."""

from collections import defaultdict


def pytest_terminal_summary(terminalreporter):
    results = defaultdict(list)
    for reports in terminalreporter.stats.values():
        for report in reports:
            if getattr(report, "nodeid", "").startswith("tests/external/platforms/") and hasattr(report, "outcome"):
                results[
                    report.nodeid.removeprefix("tests/external/platforms/test_").replace(".py::test_", ": ")
                ].append(report)
    terminalreporter.section("platforms")
    for name, reports in sorted(results.items()):
        outcome = "passed" if all(report.passed for report in reports) else "FAILED"
        seconds = sum(getattr(report, "duration", 0) for report in reports)
        terminalreporter.line(f"{outcome}  {seconds:4.0f} s  {name.replace('_', ' ')}")
