"""The change that is found or raised for a rollback or a removal."""

from dataclasses import replace

import pytest

from lockflight.api.promotion import Action
from lockflight.api.removals import RemovalOptions
from lockflight.operations.common.errors import AlreadyExistsError, CliError
from lockflight.operations.promotions import rollback_changes
from lockflight.operations.promotions.rollback_changes import RollbackRequest
from tests.unit.operations.desk import (
    Desk,
    Refused,
    cases,
    change,
    environment,
    expect,
    model,
    promotion,
    release,
    row,
    use,
)
from tests.unit.operations.test_rollbacks import CLUSTERS, OLD_COPY, REMOVE, ROLLBACK, SECOND


def request(desk, action=Action.ROLLBACK, version="1.0.0", **given):
    wanted, target = desk.read("Release", f"payments-{version}"), desk.read("Environment", "production")
    return replace(RollbackRequest(action, wanted, target, "it fails", "small"), **given)


NEW = "payments-1.0.0-production-back"
MANUAL = {"rollbackPlan": {"strategy": "Manual"}}
HAND_OVER = {"action": Action.REMOVE, "version": "2.0.0", "removal": RemovalOptions(keep_running=True)}


def back(name="own", spec=None, **status):
    return change(name, "1.0.0", {**MANUAL, **(spec or {})}, **status)


@cases(
    "objects given name",
    {
        "a new one": ([], {}, NEW),
        "none where none is required": (
            [environment("production", row("2.0.0"), tier="UAT", changeControl=None)],
            {},
            None,
        ),
        "the open one": ([back()], {"reason": None}, "own"),
        "one without a phase": ([back(phase=None)], {}, "own"),
        "that of the promotion that waits": (
            [back(), promotion("1.0.0", name="back", spec={**ROLLBACK, "changeRequestRef": {"name": "named"}})],
            {},
            "named",
        ),
        "also if that names none": ([back(), promotion("1.0.0", name="back", spec=ROLLBACK)], {}, "own"),
        "not a used one": ([back(phase="Implement", usedBy=[use("1.0.0", 100)])], {}, NEW),
        "a number after an ended one": ([back(NEW, phase="Closed")], {}, f"{NEW}-2"),
        "or after one that cannot be read": ([back(NEW, {"type": "Odd"})], {}, f"{NEW}-2"),
        "two open ones": ([back(), back("other")], {}, Refused("choose one with --change")),
        "a new one needs a reason": ([], {"reason": None}, Refused("--reason and --assessment")),
        "and an assessment": ([], {"assessment": None}, Refused("--reason and --assessment")),
        "none for a release that never ran there": (
            [release("0.5.0")],
            {"version": "0.5.0"},
            Refused("cannot go back"),
        ),
    },
)
def test_the_change_of_a_rollback(objects, given, name):
    desk = Desk(*SECOND, *objects)
    expect(name, lambda: rollback_changes.ensure_change(desk, request(desk, **given))[0])
    assert bool(desk.api.writes) is str(name).startswith(NEW)


@cases(
    "existing given matches",
    {
        "the same": (back(), {}, True),
        "another release": (change("own"), {}, False),
        "another environment": (back(spec={"environments": ["asia"]}), {}, False),
        "a removal": (back(spec=REMOVE), {}, False),
        "a removal with other options": (change("own", spec=REMOVE), HAND_OVER, False),
        "a removal with the same": (change("own", spec={**REMOVE, "removal": {"keepRunning": True}}), HAND_OVER, True),
        "an ended one": (back(phase="Expired"), {}, False),
        "one in review": (back(phase="Review"), {}, False),
        "one that has begun": (back(phase="Implement"), {}, True),
        "one that is closed": (back(phase="Closed"), {}, False),
    },
)
def test_which_open_change_matches(existing, given, matches):
    assert (rollback_changes.open_change(request(Desk(*SECOND), **given), [model(existing)]) == "own") is matches


def test_a_change_that_somebody_raises_at_the_same_time_is_used():
    desk = Desk(*SECOND)
    desk.api.before_create = lambda: desk.api.put(back(NEW))
    assert rollback_changes.ensure_change(desk, request(desk)) == (NEW, None)
    desk = Desk(*SECOND)
    desk.api.refuse = AlreadyExistsError("it exists")
    with pytest.raises(CliError, match="keeps creating"):
        rollback_changes.ensure_change(desk, request(desk))


PROMOTE = "promote payments-2.0.0 --env production"


@cases(
    "given suffix action security steps",
    {
        "a rollback": ({}, "back", None, "fixes that came after payments-1.0.0", [PROMOTE]),
        "with own statements": (
            {"security": "none at all", "steps": ("call us",)},
            "back",
            None,
            "none at all",
            ["call us"],
        ),
        "a removal": (
            {"action": Action.REMOVE, "version": "2.0.0"},
            "remove",
            "Remove",
            "application is removed",
            [PROMOTE],
        ),
        "a handover": (HAND_OVER, "remove", "Remove", "keeps running", ["restore the guard", PROMOTE]),
        "an old copy": (
            {"action": Action.REMOVE, "removal": RemovalOptions(left_in="old")},
            "remove",
            "Remove",
            "old copy",
            ["back to old", PROMOTE],
        ),
    },
)
def test_what_a_new_change_states(given, suffix, action, security, steps):
    desk = Desk(*SECOND, OLD_COPY)
    name, created = rollback_changes.ensure_change(desk, request(desk, **given))
    spec = created["spec"]
    assert (name.rpartition("-")[2], spec.get("action"), spec["rollbackPlan"]["strategy"]) == (
        suffix,
        action,
        "RollForward",
    )
    assert security in spec["impact"]["security"]
    assert all(phrase in step for phrase, step in zip(steps, spec["rollbackPlan"]["steps"], strict=True))


@cases(
    "target version",
    {"the newest of two clusters": (CLUSTERS, "2.0.0"), "its own if nothing runs": (environment(), "1.0.0")},
)
def test_which_release_undoes_a_rollback(target, version):
    desk = Desk(*SECOND, target)
    assert f"promote payments-{version} " in rollback_changes.plan_to_undo(desk, request(desk))["steps"][0]
