"""Fixtures for the tests of what is gathered."""

import pytest

from lockflight.workflow.supply_chain import artifacts
from tests.waiting import MAX_WAIT


@pytest.fixture(autouse=True)
def _wait_for_registries(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, even the fake registry may take longer than the moment for which a lookup is awaited."""
    monkeypatch.setattr(artifacts, "LONG_SECONDS", MAX_WAIT)
