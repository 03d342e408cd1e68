"""Gate Concurrency, and superseded promotions."""

from datetime import datetime
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Outcome, Phase, Promotion, WaveStatus
from lockflight.policy.gates import GATES, evaluate_all
from lockflight.policy.gates.start_decision import Decision, Finish, Start, Wait, decide
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.promotions.gate_input import PartialInput
from tests.unit.policy.builders import (
    BEFORE,
    FIVE,
    NOW,
    PLAN_DIGEST,
    change,
    deployment_record,
    hours,
    promotion,
    release,
    revision,
    verdict,
    world,
)

READY = dict.fromkeys(GATES, Outcome.PASSED)
NEWER = release(
    "2.5.0", passed=(deployment_record("uat", "payments-2.5.0"), deployment_record("system-test", "payments-2.5.0"))
)


def decided(s: PartialInput) -> Decision:
    return decide(s, evaluate_all(s, NOW), NOW)


@pytest.mark.parametrize("phase", [Phase.DEPLOYING, Phase.VERIFYING])
def test_only_one_promotion_executes_per_target(phase: Phase) -> None:
    found = verdict(reasons.CONCURRENCY, world(other_promotions=(promotion("other", phase=phase),)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.TARGET_BUSY)
    assert "other" in found.message


@pytest.mark.parametrize("phase", [Phase.AWAITING_SIGN_OFF, Phase.SUCCEEDED, Phase.FAILED, Phase.WAITING, None])
def test_waiting_for_sign_off_blocks_nothing(phase: Phase | None) -> None:
    assert verdict(reasons.CONCURRENCY, world(other_promotions=(promotion("other", phase=phase),))).open


def test_a_helm_lock_of_others_closes_the_gate() -> None:
    locked = revision(2, status=HelmStatus.PENDING_UPGRADE, promotion_uid="")
    found = verdict(reasons.CONCURRENCY, world(revisions=(revision(), locked)))
    assert found.reason == "HelmLocked"
    assert found.steps[0].command == "helm rollback payments-app --namespace payments-production"
    ours = revision(2, status=HelmStatus.PENDING_UPGRADE, promotion_uid="uid-payments-2.4.0-production")
    assert verdict(reasons.CONCURRENCY, world(revisions=(revision(), ours))).open
    ended = revision(3, promotion_uid="")
    assert verdict(reasons.CONCURRENCY, world(revisions=(locked, ended))).open


def waiting(name: str, *, created: datetime, version: str = "2.3.5", **given: Any) -> Promotion:
    return promotion(name, release_name=f"payments-{version}", created=created, **{"gates": READY, **given})


def scheduled(name: str, version: str, starts: datetime) -> ChangeRequest:
    return change(name, release_name=f"payments-{version}", schedule={"start": starts, "end": starts + hours(8)})


@pytest.mark.parametrize(
    ("what", "waits", "outranks"),
    [
        ({}, True, False),
        (dict.fromkeys(("changes", "submitted_changes"), (change(type="Emergency"),)), False, True),
        ({"promotion": promotion(action="Rollback")}, False, True),
        ({"promotion": promotion(action="Remove")}, False, False),
    ],
)
def test_what_is_urgent_goes_ahead_of_a_pause_between_clusters(
    what: dict[str, Any], waits: bool, outranks: bool
) -> None:
    older = waiting("older", created=NOW - hours(9), started=NOW - hours(8))
    states = {"eu": "Deployed", "us": "Pending"}
    waves = tuple(WaveStatus(cluster=c, state=state, plan_digest=PLAN_DIGEST) for c, state in states.items())  # type: ignore[arg-type]
    paused = older.with_fields(status=older.status.with_fields(waves=waves))
    found = verdict(reasons.CONCURRENCY, world(other_promotions=(paused,), **what))
    assert (found.reason == reasons.QUEUED_BEHIND_PROMOTION) is waits, found
    # Without a pause, the older one of the same rank goes first.
    found = verdict(reasons.CONCURRENCY, world(other_promotions=(waiting("older", created=NOW - hours(9)),), **what))
    assert found.reason == (reasons.PASSED if outranks else reasons.QUEUED_BEHIND_PROMOTION)


def test_the_older_waiting_promotion_goes_first() -> None:
    s = world(other_promotions=(waiting("older", created=NOW - hours(9)),))
    found = verdict(reasons.CONCURRENCY, s)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.QUEUED_BEHIND_PROMOTION)
    assert "promotion older (payments-2.3.5) goes first" in found.message
    assert verdict(reasons.CONCURRENCY, world(other_promotions=(waiting("newer", created=NOW - hours(1)),))).open


@pytest.mark.parametrize(("theirs", "mine", "open_"), [(-3, -2, False), (-2, -3, True)])
def test_the_earlier_schedule_goes_first(theirs: int, mine: int, open_: bool) -> None:
    own = scheduled("chg-1042", "2.4.0", NOW + hours(mine))
    other = scheduled("chg-9", "2.3.5", NOW + hours(theirs))
    s = world(
        changes=(own,), environment_changes=(own, other), other_promotions=(waiting("older", created=NOW - hours(9)),)
    )
    assert verdict(reasons.CONCURRENCY, s).open is open_


@pytest.mark.parametrize(
    ("given", "open_"),
    [
        ({"gates": {**READY, reasons.FREEZE: Outcome.WAITING}}, False),
        ({"gates": {**READY, reasons.CHANGE_WINDOW: Outcome.WAITING}}, False),
        ({"gates": {**READY, reasons.CHANGE_CONTROL: Outcome.WAITING}}, True),
        ({"gates": {**READY, reasons.ORDER: Outcome.WAITING}}, True),
        ({"gates": {**READY, reasons.FREEZE: Outcome.DENIED}}, True),
        ({"gates": {}}, True),
        ({"abort": True}, True),
        ({"phase": Phase.REJECTED}, True),
    ],
)
def test_promotions_with_missing_approvals_do_not_block_others(given: dict[str, Any], open_: bool) -> None:
    s = world(other_promotions=(waiting("older", created=NOW - hours(9), **given),))
    assert verdict(reasons.CONCURRENCY, s).open is open_


def test_two_promotions_never_wait_for_each_other() -> None:
    older, newer = waiting("a", created=NOW - hours(3)), waiting("b", created=NOW - hours(2))
    assert verdict(reasons.CONCURRENCY, world(promotion=older, other_promotions=(newer,))).open
    assert not verdict(reasons.CONCURRENCY, world(promotion=newer, other_promotions=(older,))).open
    same_age = waiting("b", created=NOW - hours(3))
    first = verdict(reasons.CONCURRENCY, world(promotion=older, other_promotions=(same_age,))).open
    second = verdict(reasons.CONCURRENCY, world(promotion=same_age, other_promotions=(older,))).open
    assert first != second


def uat(**given: Any) -> PartialInput:
    """2.4.0 waits for UAT, which asks for no change."""
    return world(
        **{
            "environment": FIVE[3],
            "promotion": promotion(to="uat"),
            "release": release(passed=(deployment_record("system-test"),)),
            "changes": (),
            "revisions": (),
            "releases_by_name": {r.metadata.name: r for r in (BEFORE, release(), NEWER)},
            **given,
        }
    )


def newer(**given: Any) -> Promotion:
    return promotion(
        "payments-2.5.0-uat", release_name="payments-2.5.0", to="uat", **{"gates": READY, "created": NOW, **given}
    )


def test_a_higher_version_supersedes_a_promotion_without_a_change() -> None:
    found = decided(uat(other_promotions=(newer(),)))
    assert isinstance(found, Finish)
    assert (found.phase, found.reason) == (Phase.SUPERSEDED, reasons.SUPERSEDED)
    assert "payments-2.5.0" in found.message


@pytest.mark.parametrize("phase", [Phase.WAITING, Phase.ON_HOLD, Phase.DEPLOYING, Phase.VERIFYING])
def test_a_waiting_or_executing_higher_version_supersedes(phase: Phase) -> None:
    assert isinstance(decided(uat(other_promotions=(newer(phase=phase),))), Finish)


@pytest.mark.parametrize("phase", [Phase.SUCCEEDED, Phase.AWAITING_SIGN_OFF])
def test_a_higher_version_deployed_meanwhile_supersedes(phase: Phase) -> None:
    went_by = newer(phase=phase, deployed=NOW - hours(1), started=NOW - hours(1))
    assert isinstance(decided(uat(other_promotions=(went_by,))), Finish)
    # Of one that ended the operator's memory keeps no gates.
    trimmed = newer(phase=phase, deployed=NOW - hours(1), started=NOW - hours(1), gates={})
    assert isinstance(decided(uat(other_promotions=(trimmed,))), Finish)


def test_a_lower_version_can_follow_a_rollback() -> None:
    earlier = newer(phase=Phase.SUCCEEDED, created=NOW - hours(50), deployed=NOW - hours(49), started=NOW - hours(49))
    assert isinstance(decided(uat(other_promotions=(earlier,))), Start)


@pytest.mark.parametrize(
    "given",
    [
        {"phase": Phase.REJECTED},
        {"phase": Phase.SUPERSEDED},
        {"phase": Phase.FAILED, "deployed": NOW},
        {"phase": None},
        {"gates": {}},
        {"gates": {**READY, reasons.ORDER: Outcome.WAITING}},
        {"gates": {**READY, reasons.EVIDENCE: Outcome.DENIED}},
        {"abort": True},
    ],
)
def test_a_rejected_higher_version_does_not_supersede(given: dict[str, Any]) -> None:
    assert isinstance(decided(uat(other_promotions=(newer(**given),))), Start)


def test_a_later_rollback_goes_first_and_does_not_supersede() -> None:
    decision = decided(uat(other_promotions=(newer(action="Rollback"),)))
    assert isinstance(decision, Wait)
    assert "goes first, because it takes precedence" in decision.message


def test_promotions_of_the_same_version_do_not_supersede_each_other() -> None:
    twin = promotion("twin", to="uat", gates=READY, created=NOW)
    assert isinstance(decided(uat(other_promotions=(twin,))), Start)


def test_a_promotion_with_its_own_change_is_never_superseded() -> None:
    s = world(
        other_promotions=(promotion("newer", release_name="payments-2.5.0", gates=READY, created=NOW),),
        releases_by_name={r.metadata.name: r for r in (BEFORE, release(), NEWER)},
    )
    assert isinstance(decided(s), Start)


def test_a_rollback_is_not_superseded() -> None:
    back = promotion("back", to="uat", action="Rollback")
    s = uat(promotion=back, other_promotions=(newer(),), release=release(passed=(deployment_record("uat"),)))
    assert not isinstance(decided(s), Finish)
