"""Bringing back what a fix has displaced, and deciding on a canary."""

import pytest

from lockflight.insight.releases.displaced import Displaced
from lockflight.operations.common.errors import ForbiddenError, UnreachableError
from lockflight.operations.promotions import canaries
from lockflight.operations.releases.bring_back import Comeback, bring_back, missing_hotfixes
from tests.unit.cli.fakes import DIGEST
from tests.unit.operations.desk import (
    Desk,
    Refused,
    ago,
    cases,
    deployment_record,
    environment,
    expect,
    model,
    promotion,
    release,
    row,
)

FIX = release(
    "1.0.1",
    deployment_record("1.0.1", 2, "uat", displaced="payments-2.0.0"),
    type="Hotfix",
    basedOn={"name": "payments-1.0.0"},
)
DISPLACED = [environment("uat", row("1.0.1", place="uat")), FIX, release("2.0.0", deployment_record("2.0.0", 9, "uat"))]
UNDER_TEST = promotion("1.0.1", 2, "AwaitingSignOff", place="uat")


@cases(
    "objects options result",
    {
        "the fix is done": ([], {}, "created"),
        "it is under test": ([UNDER_TEST], {}, "postponed"),
        "which is interrupted": ([UNDER_TEST], {"interrupts": True}, "created"),
        "a promotion waits for that": ([UNDER_TEST, promotion("2.0.0", place="uat")], {}, "unchanged"),
    },
)
def test_bringing_back(objects, options, result):
    assert [each.result for each in bring_back(Desk(*DISPLACED, *objects), "payments", **options)] == [result]


def test_a_refusal_is_a_result_but_an_outage_is_not():
    desk = Desk(*DISPLACED)
    desk.api.refuse = ForbiddenError("not here")
    assert [each.result for each in bring_back(desk, "payments")] == ["refused"]
    desk.api.refuse = UnreachableError("no answer")
    with pytest.raises(UnreachableError):
        bring_back(desk, "payments")


def fixed(version, **given):
    fix = {"release": f"payments-{version}", "version": version, "route": "Emergency", "createdAt": ago(1), **given}
    record = {"application": "payments", "release": fix["release"], "version": version, "at": ago(1), "fixes": [fix]}
    return [environment(status={"fixes": [record]}), release(version, deployment_record(version, 1))]


@cases(
    "objects phrases",
    {
        "a hotfix has to be included": (fixed("1.0.1", isHotfix=True), ["--includes payments-1.0.1"]),
        "the loss of another fix can be accepted": (fixed("1.0.1"), ["have the loss accepted"]),
        "production is ahead anyway": (fixed("3.0.0"), []),
        "there is no production": ([], []),
    },
)
def test_what_comes_back_may_lack_a_fix(objects, phrases):
    comeback = Comeback(Displaced("uat", model(DISPLACED[2]), model(FIX), None, False), "created", "")
    warnings = missing_hotfixes(Desk(*DISPLACED, *objects), [comeback])
    assert all(phrase in text for phrase, text in zip(phrases, warnings, strict=True))


def deploying(*states, **given):
    rows = [
        {"name": f"Rollout/c{n}", "component": "app", "state": each, "role": "ops", "pause": "2", **given}
        for n, each in enumerate(states)
    ]
    return promotion("2.0.0", 1, "Deploying", canaries=rows, attestations=[])


@cases(
    "states name expected",
    {
        "the only paused one": (["Running", "Paused"], None, "Rollout/c1"),
        "the named one": (["Paused", "Paused"], "Rollout/c1", "Rollout/c1"),
        "one of two": (["Paused", "Paused"], None, Refused("--canary Rollout/c0 or --canary Rollout/c1")),
        "none": (["Running"], None, Refused("no canary")),
    },
)
def test_choosing_a_canary(states, name, expected):
    expect(expected, lambda: canaries.choose_paused(Desk(), model(deploying(*states)), name).name)


@cases(
    "decide given expected",
    {
        "resuming ends one pause": (canaries.resume_canary, {}, ("2", None)),
        "an emergency skips": (canaries.skip_canary, {"maySkip": True}, (None, True)),
        "no other change does": (canaries.skip_canary, {}, Refused("needs an emergency change")),
    },
)
def test_a_decision_on_a_canary_is_bound_to_the_plan(decide, given, expected):
    stored = deploying("Paused", **given)

    def recorded():
        made = model(stored)
        (entry,) = decide(Desk(stored), made, made.status.canaries[0], "why")["status"]["attestations"]
        assert (entry["canary"], entry["role"], entry["by"], entry["planDigest"]) == (
            "Rollout/c0",
            "ops",
            "alice",
            DIGEST,
        )
        return entry.get("pause"), entry.get("skip")

    expect(expected, recorded)
