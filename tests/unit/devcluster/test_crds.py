"""Waiting for the CRDs of a tool."""

from typing import Any
from unittest.mock import Mock

import pytest

from lockflight.devcluster.crds import wait_until_established
from lockflight.devcluster.state import NotReadyError

ESTABLISHED = {"conditions": [{"type": "Established", "status": "True"}]}


def listing(**statuses: dict[str, Any]) -> dict[str, Any]:
    return {"items": [{"metadata": {"name": name}, "status": status} for name, status in statuses.items()]}


def test_a_crd_without_conditions_is_waited_for() -> None:
    api = Mock()
    api.get.side_effect = [
        listing(old=ESTABLISHED, new={"conditions": None}),
        listing(new={}),
        listing(new=ESTABLISHED),
    ]
    wait_until_established(api)
    assert api.get.call_count == 3


def test_a_crd_that_is_never_established_is_named() -> None:
    api = Mock()
    api.get.return_value = listing(old=ESTABLISHED, new={"conditions": [{"type": "Established", "status": "False"}]})
    with pytest.raises(NotReadyError, match=r"^new not ready .*kubectl describe crd new"):
        wait_until_established(api, seconds=0)
