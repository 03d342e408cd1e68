"""Gate RollbackPlan: the change says how to roll back, and this is possible."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import RollbackPlan, Strategy
from lockflight.api.promotion import Outcome, Promotion, WaveStatus
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.revisions import rollback_revisions
from lockflight.policy.history.way_back import way_back
from lockflight.policy.plans.model import HelmStatus, Revision
from tests.unit.policy.builders import (
    BEFORE,
    FIVE,
    NOW,
    altered,
    change,
    component,
    deployment_record,
    digest,
    planned,
    promotion,
    release,
    revision,
    verdict,
    world,
)
from tests.unit.policy.gates.test_gate_freeze import back_out_world

STEPS = ["tell the team", "restore the backup"]


@pytest.mark.parametrize(
    ("strategy", "steps", "revisions", "reversible", "reason"),
    [
        ("HelmRollback", [], (revision(),), True, reasons.PASSED),
        ("HelmRollback", [], (), True, reasons.FIRST_DEPLOYMENT),
        ("HelmRollback", [], (revision(promotion_uid="x", release_digest="y"),), True, reasons.NO_ROLLBACK_TARGET),
        ("HelmRollback", [], (revision(status=HelmStatus.FAILED),), True, reasons.NO_ROLLBACK_TARGET),
        ("HelmRollback", [], (revision(),), False, reasons.IRREVERSIBLE),
        ("Uninstall", [], (), True, reasons.PASSED),
        ("Uninstall", [], (revision(),), True, reasons.NOT_FIRST_DEPLOYMENT),
        ("Uninstall", [], (), False, reasons.IRREVERSIBLE),
        ("RollForward", STEPS, (revision(),), False, reasons.PASSED),
        ("Restore", STEPS, (), False, reasons.PASSED),
        ("Manual", STEPS, (), True, reasons.PASSED),
    ],
)
def test_a_possible_rollback_plan_opens_the_gate(
    strategy: str, steps: list[str], revisions: tuple[Revision, ...], reversible: bool, reason: str
) -> None:
    asked = change(rollbackPlan={"strategy": strategy, "steps": steps})
    found = verdict(
        reasons.ROLLBACK_PLAN, world(changes=(asked,), revisions=revisions, plan=planned(reversible=reversible))
    )
    assert found.reason == reason
    assert found.outcome is (Outcome.PASSED if reason == reasons.PASSED else Outcome.WAITING)


def test_manual_strategies_need_steps() -> None:
    asked = change()
    bare = RollbackPlan.model_construct(strategy=Strategy.MANUAL, steps=(), until=None)
    asked = asked.model_copy(update={"spec": asked.spec.model_copy(update={"rollback_plan": bare})})
    assert verdict(reasons.ROLLBACK_PLAN, world(changes=(asked,))).reason == "StepsMissing"


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"changes": ()}, reasons.NO_MATCHING_CHANGE),
        ({"changes": (change(rollbackPlan=None),)}, reasons.NO_ROLLBACK_PLAN),
        ({"plan": None}, reasons.PLAN_MISSING),
    ],
)
def test_a_missing_rollback_plan_is_waited_for(given: dict[str, Any], reason: str) -> None:
    found = verdict(reasons.ROLLBACK_PLAN, world(**given))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reason)


def test_without_change_control_no_rollback_plan_is_needed() -> None:
    assert verdict(reasons.ROLLBACK_PLAN, world(environment=FIVE[3], changes=())).outcome is Outcome.NOT_APPLICABLE


IRREVERSIBLE = [component(reversible=False)]


def test_a_rollback_cannot_cross_an_irreversible_release() -> None:
    after = {r.metadata.name: r for r in (BEFORE, release(components=IRREVERSIBLE))}
    found = verdict(reasons.ROLLBACK_PLAN, back_out_world(releases_by_name=after))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.IRREVERSIBLE)
    assert "payments-2.4.0" in found.message


@pytest.mark.parametrize("status", [HelmStatus.SUPERSEDED, HelmStatus.FAILED, HelmStatus.PENDING_UPGRADE])
def test_an_irreversible_release_counts_even_if_it_failed(status: HelmStatus) -> None:
    between = release("2.3.5", components=IRREVERSIBLE)
    s = back_out_world(
        releases_by_name={r.metadata.name: r for r in (BEFORE, between, release())},
        revisions=(
            revision(1, "2.3.1", status=HelmStatus.SUPERSEDED),
            revision(2, "2.3.5", status=status),
            revision(3, "2.4.0", promotion_uid="uid-payments-2.4.0-production"),
        ),
    )
    found = verdict(reasons.ROLLBACK_PLAN, s)
    assert (found.reason, "payments-2.3.5" in found.message) == (reasons.IRREVERSIBLE, True)


def test_a_deleted_release_in_between_prevents_the_rollback() -> None:
    s = back_out_world(releases_by_name={BEFORE.metadata.name: BEFORE})
    found = verdict(reasons.ROLLBACK_PLAN, s)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)


def test_irreversible_releases_of_other_environments_do_not_count() -> None:
    later = release("3.0.0", components=IRREVERSIBLE)
    releases = {r.metadata.name: r for r in (BEFORE, release(), later)}
    assert verdict(reasons.ROLLBACK_PLAN, back_out_world(releases_by_name=releases)).open


def test_a_rollback_to_an_irreversible_release_is_possible() -> None:
    before = release("2.3.1", passed=(deployment_record("production", "payments-2.3.1"),), components=IRREVERSIBLE)
    s = back_out_world(release=before, releases_by_name={r.metadata.name: r for r in (before, release())})
    assert verdict(reasons.ROLLBACK_PLAN, s).open


def verified_peer(version: str, *, verified: bool = True) -> Promotion:
    return promotion(
        f"payments-{version}-production",
        release_name=f"payments-{version}",
        started=NOW,
        verified=NOW if verified else None,
    )


@pytest.mark.parametrize(
    ("revisions", "peers", "goes_to"),
    [
        ((revision(1, "2.3.1"),), (), 1),
        ((revision(1, "2.3.1", status=HelmStatus.SUPERSEDED), revision(2, "2.3.1")), (), 2),
        ((revision(1, "2.3.1", status=HelmStatus.SUPERSEDED), revision(2, "2.3.9", status=HelmStatus.FAILED)), (), 1),
        ((revision(1, "2.3.1"), revision(2, "2.3.9")), (), 1),
        ((revision(1, "2.3.1"), revision(2, "2.3.9")), (verified_peer("2.3.9"),), 2),
        ((revision(1, "2.3.1"), revision(2, "2.3.9")), (verified_peer("2.3.9", verified=False),), 1),
        # The same digest under other values failed: its revision is not what was verified.
        ((revision(1), revision(2, promotion_uid="uid-again")), (promotion("again", started=NOW),), 1),
        ((revision(1, promotion_uid="", release_digest="", version=""),), (), 0),
        ((revision(1, status=HelmStatus.PENDING_UPGRADE),), (), 0),
    ],
)
def test_the_rollback_uses_the_newest_verified_revision(
    revisions: tuple[Revision, ...], peers: tuple[Promotion, ...], goes_to: int
) -> None:
    assert rollback_revisions(world(revisions=revisions, other_promotions=peers)) == {"payments-app": goes_to}


def test_a_verification_in_another_environment_does_not_count() -> None:
    elsewhere = release("2.3.1", passed=(deployment_record("uat", "payments-2.3.1"),))
    s = world(releases_by_name={"payments-2.3.1": elsewhere}, revisions=(revision(promotion_uid="uid-pruned"),))
    assert rollback_revisions(s) == {"payments-app": 0}


@pytest.mark.parametrize("verified_everywhere", [True, False])
def test_the_direct_way_back_passes_over_a_release_that_missed_a_cluster(verified_everywhere: bool) -> None:
    between = release(
        "2.3.5", passed=[deployment_record("production", "payments-2.3.5")] if verified_everywhere else []
    )
    partial = promotion("payments-2.3.5-production", release_name="payments-2.3.5", started=NOW, verified=NOW)
    waves = (
        WaveStatus(cluster="east", state="Deployed", plan_digest=digest("east"), verified_at=NOW),
        WaveStatus(cluster="west", state="NotStarted", plan_digest=digest("west")),
    )
    partial = partial.with_fields(status=partial.status.with_fields(waves=waves))
    s = back_out_world()
    s = altered(
        s,
        other_promotions=(*s.objects.other_promotions, partial),
        releases_by_name={**s.objects.releases_by_name, between.metadata.name: between},
        revisions=(s.observed.revisions[0], revision(2, "2.3.5", status=HelmStatus.SUPERSEDED), revision(3, "2.4.0")),
    )
    assert way_back(target_history(s), BEFORE).is_direct is not verified_everywhere


def test_a_version_label_that_cannot_be_read_does_not_close_the_way_back() -> None:
    s = back_out_world()
    s = altered(s, revisions=(s.observed.revisions[0], replace(s.observed.revisions[1], version="latest")))
    way = way_back(target_history(s), BEFORE)
    assert (way.is_direct, way.obstacle) == (True, None)
