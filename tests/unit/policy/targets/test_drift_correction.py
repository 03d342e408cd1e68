"""When drift is reverted."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import TargetStatus
from lockflight.api.environment_rules import DriftMode, DriftStatus
from lockflight.policy.gates.revert_decision import (
    MAX_TRIES,
    QUIET_INTERVALS,
    revert_is_requested,
    tries_may_reset,
    why_not_reverted,
)
from lockflight.policy.targets.drift.manifest_comparison import Drift
from tests.unit.policy.builders import NOW, change, environment

DIGEST, OTHER = "sha256:" + "a" * 64, "sha256:" + "b" * 64
FIVE = timedelta(minutes=5)
TARGET = TargetStatus.model_validate(
    {
        "application": "payments",
        "namespace": "payments-production",
        "release": "payments-2.3.1",
        "version": "2.3.1",
        "digest": DIGEST,
        "planDigest": DIGEST,
        "promotionUID": "p1",
        "promotion": "payments-2.3.1-production",
        "state": "Succeeded",
        "deployedAt": "2026-11-24T10:00:00Z",
    }
)
DRIFT = Drift(digest=DIGEST, to_roll_back=(("payments-api", 3),))


def row(tries: int | None = None, ago: timedelta = timedelta(hours=1), uid: str = "p1", **more: Any) -> DriftStatus:
    done = None if tries is None else {"tries": tries, "lastAt": NOW - ago, "promotionUID": uid}
    found = {
        "application": "payments",
        "namespace": "payments-production",
        "state": "Drifted",
        "digest": DIGEST,
        "since": NOW,
        "revert": done,
    }
    return DriftStatus.model_validate({**found, **more})


@pytest.mark.parametrize(
    ("found", "drift", "glass", "said"),
    [
        (row(), DRIFT, False, None),
        (row(1), DRIFT, False, None),
        (row(1, ago=timedelta(minutes=4)), DRIFT, False, ""),
        (row(MAX_TRIES), DRIFT, False, "reverted 3 times"),
        (row(MAX_TRIES, uid="p0"), DRIFT, False, None),
        (row(), DRIFT, True, "emergency access is open"),
        (row(), replace(DRIFT, to_roll_back=(), to_reinstall=("payments-api",)), False, None),
        (
            row(),
            replace(DRIFT, to_roll_back=()),
            False,
            "lockflight -n payments promote payments-2.3.1 --env production",
        ),
    ],
)
def test_reasons_not_to_revert_drift(found: DriftStatus, drift: Drift, said: str | None, *, glass: bool) -> None:
    why = why_not_reverted(found, TARGET, drift, FIVE, NOW, environment=environment(), break_glass=glass)
    assert (why is None) == (said is None)
    assert (said or "") in (why or "")


def test_drift_is_reverted_as_soon_as_emergency_access_ends() -> None:
    found = row(0, ago=timedelta(seconds=1))
    reasons = [
        why_not_reverted(found, TARGET, DRIFT, FIVE, NOW, environment=environment(), break_glass=open_)
        for open_ in (True, False)
    ]
    assert "emergency access is open" in (reasons[0] or "")
    assert reasons[1] is None


def test_repeated_writers_are_named() -> None:
    fields = [{"path": "/spec/replicas", "what": "is 5, promoted was 3", "manager": "some-autoscaler"}]
    found = row(MAX_TRIES, objects=[{"kind": "Deployment", "name": "payments", "fields": fields}])
    assert "field manager some-autoscaler keeps changing it" in (
        why_not_reverted(found, TARGET, DRIFT, FIVE, NOW, environment=environment(), break_glass=False) or ""
    )


def record(drift: str | None, phase: str = "Review") -> ChangeRequest:
    made = change()
    asked = made.spec.model_validate(
        {**made.spec.dump(), "revertDrift": {"drift": drift}} if drift else made.spec.dump()
    )
    status = made.status.model_validate({**made.status.dump(), "phase": phase})
    return made.model_copy(update={"spec": asked, "status": status})


@pytest.mark.parametrize(
    ("mode", "found", "asked", "wanted"),
    [
        (DriftMode.CORRECT, row(), None, True),
        (DriftMode.DETECT, row(), None, False),
        (DriftMode.OFF, row(), None, False),
        (DriftMode.DETECT, row(), record(DIGEST), True),
        (DriftMode.DETECT, row(), record(OTHER), False),
        (DriftMode.DETECT, row(), record(None), False),
        (DriftMode.DETECT, row(), record(DIGEST, "Closed"), True),
        (DriftMode.CORRECT, row(state="Unchanged", digest=None), None, False),
    ],
)
def test_reverting_needs_mode_correct_or_a_request(
    mode: DriftMode, found: DriftStatus, asked: ChangeRequest | None, *, wanted: bool
) -> None:
    assert revert_is_requested(mode, found, asked) == wanted


@pytest.mark.parametrize(
    ("ago", "forgotten"), [(QUIET_INTERVALS * FIVE, True), (QUIET_INTERVALS * FIVE - timedelta(seconds=1), False)]
)
def test_the_tries_are_reset_after_a_quiet_period(ago: timedelta, *, forgotten: bool) -> None:
    assert tries_may_reset(row(2, ago=ago), FIVE, NOW) == forgotten
