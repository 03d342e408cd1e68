"""What puts an object into an index, and which parts of its status wake those who read it."""

from types import SimpleNamespace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import WatchStatus
from lockflight.api.changerequest import ChangePhase
from lockflight.api.environment import TargetStatus
from lockflight.api.environment_rules import Debt, DriftStatus
from lockflight.api.fixes import ApplicationFixes
from lockflight.api.promotion import GateStatus, Outcome, Phase
from lockflight.api.release import BackMerge, Obstacle
from lockflight.workflow.runtime.keys import Index, index_entries, relevant
from tests.unit.policy.builders import NOW, change, environment, promotion, release
from tests.unit.workflow.target import with_status

CHANGE, RELEASE, WAITING, ENVIRONMENT = change(phase=ChangePhase.CLOSED), release(), promotion(), environment()
ONE = (object(),)
"""Entries of which it only matters that they exist."""


def held_by(*gates: str) -> Any:
    return with_status(RELEASE, obstacles=tuple(Obstacle(environments=("uat",), gate=g, message="") for g in gates))


TO_DECIDE = Index.CHANGES_TO_DECIDE
ENTRIES = {
    "a promotion on hold": (Index.PROMOTIONS_ON_HOLD, promotion(phase=Phase.ON_HOLD), WAITING),
    "a promotion under way": (Index.PROMOTIONS_UNDER_WAY, promotion(phase=Phase.AWAITING_SIGN_OFF), WAITING),
    "an approval that does not count": (TO_DECIDE, with_status(CHANGE, uncounted_approvals=ONE), CHANGE),
    "a missing approval": (TO_DECIDE, with_status(CHANGE, missing_approvals=ONE), CHANGE),
    "a missing statement": (TO_DECIDE, with_status(CHANGE, missing_statements=ONE), CHANGE),
    "a debt": (TO_DECIDE, with_status(CHANGE, debts=(Debt(gate="Soak", since=NOW, due_by=NOW),)), CHANGE),
    "a loss to accept": (TO_DECIDE, with_status(change(), undoes=(SimpleNamespace(roles=("cab",)),)), change()),
    "a change with a release": (Index.CHANGES_OF_RELEASE, CHANGE, change(releaseRef=None)),
    "a release that would undo a fix": (Index.RELEASES_UNDOING, held_by("Soak", reasons.VERSION), held_by("Soak")),
    "a deadline of a calendar": (
        Index.HOTFIXES_OF_CALENDAR,
        with_status(RELEASE, back_merge=BackMerge(since=NOW, calendar="payments/trains")),
        with_status(RELEASE, back_merge=BackMerge(since=NOW)),
    ),
}


@pytest.mark.parametrize(("index", "inside", "outside"), ENTRIES.values(), ids=ENTRIES)
def test_what_puts_an_object_into_an_index(index: Index, inside: Any, outside: Any) -> None:
    assert [index in {entry[0] for entry in index_entries(obj)} for obj in (inside, outside)] == [True, False]


def gates(*reasons_given: str) -> dict[str, Any]:
    return {"gates": tuple(GateStatus(name="Any", outcome=Outcome.PASSED, reason=each) for each in reasons_given)}


EVALUATED = with_status(WAITING, **gates("Passed", "Passed"))
WATCHED = with_status(WAITING, watch=WatchStatus.model_construct(state="Running", until=NOW))
LEFT_BEHIND = TargetStatus.model_construct(release="payments-2.4.0", namespace="former")
STATUSES = {
    "drift": (ENVIRONMENT, {"drift": (DriftStatus.model_construct(digest="a"),)}, True),
    "no drift": (ENVIRONMENT, {"drift": (DriftStatus.model_construct(digest=None),)}, False),
    "a copy that was left behind": (ENVIRONMENT, {"left_behind": (LEFT_BEHIND,)}, True),
    "a fix": (ENVIRONMENT, {"fixes": (ApplicationFixes.model_construct(fixes=ONE),)}, True),
    "no fix": (ENVIRONMENT, {"fixes": (ApplicationFixes.model_construct(fixes=()),)}, False),
    "waiting for a companion": (EVALUATED, gates("Passed", reasons.COMPANION_NOT_READY), True),
    "any other reason of a gate": (EVALUATED, gates("Passed", "Other"), False),
    "the rollback of a watch": (WATCHED, {"watch": WATCHED.status.watch.with_fields(rollback="back")}, True),
    "an analysis of the soak": (WAITING, {"soak": (SimpleNamespace(state="Failed", blind_since=None),)}, True),
}


@pytest.mark.parametrize(("obj", "status", "wakes"), STATUSES.values(), ids=STATUSES)
def test_which_status_wakes_the_readers_of_an_object(obj: Any, status: dict[str, Any], wakes: bool) -> None:
    assert (relevant(with_status(obj, **status)) != relevant(obj)) is wakes
