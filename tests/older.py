"""Leaves out the tests that need the latest Kubernetes if the embedded cluster has an older one, and says so.

Where the publishers cannot be reached, ``make test`` uses the demo's programs instead of compiling for many minutes.

PYTEST_DONT_REWRITE, because ``conftest.py`` imports this module before it names it as a plugin.
"""

import re
import subprocess
from functools import cache

import pytest

from lockflight.devcluster.state import default_tools

_FIRST_WITH_MUTATING_POLICIES = 36


@cache
def older_kubernetes() -> str | None:
    """The version of the embedded API server, if it needs the webhook."""
    program = default_tools() / "kube-apiserver"
    if not program.exists():
        return None
    printed = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    version = re.search(r"v(1\.(\d+))", printed)
    return version[1] if version and int(version[2]) < _FIRST_WITH_MUTATING_POLICIES else None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    marked = {item for item in items if item.get_closest_marker("mutating_policies")}
    if marked and older_kubernetes():
        config.hook.pytest_deselected(items=list(marked))
        items[:] = [item for item in items if item not in marked]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if version := older_kubernetes():
        terminalreporter.write_line(
            f"Kubernetes {version} has no mutating admission policies, so the webhook stamped instead, and the tests "
            "of those policies were left out. To compile the latest Kubernetes and run them, too: make setup test"
        )
