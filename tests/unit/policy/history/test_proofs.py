"""What is recorded from promotions: proofs, soak time, targets, and automatic promotions."""

from collections.abc import Sequence
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.common import parse_duration
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase, Promotion, WaveStatus
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.common.object_names import promotion_name
from lockflight.policy.history.passed_environments import updated_deployment_records, withdrawn_results
from lockflight.policy.history.targets import target_statuses
from lockflight.policy.promotions.automatic import automatic_promotions
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import (
    FIVE,
    IMAGE,
    NOW,
    OTHER_IMAGE,
    deployment_record,
    digest,
    environment,
    hours,
    promotion,
    release,
)

UAT = FIVE[3]
OURS = "payments-2.4.0"
OTHER = "payments-2.5.0"
STOPPED = {"eu": "Deployed", "us": "RolledBack"}


def ran(
    start: float, release_name: str = OURS, phase: Phase = Phase.SUCCEEDED, name: str | None = None, **given: Any
) -> Promotion:
    """A promotion into UAT that began ``start`` hours before NOW, was verified after 6 minutes, ended after 12."""
    verified = phase not in (Phase.DEPLOYING, Phase.VERIFYING, Phase.FAILED, Phase.ROLLED_BACK)
    ended = phase.final
    return promotion(
        name or f"{release_name}-{start}",
        release_name=release_name,
        to="uat",
        phase=phase,
        started=NOW - hours(start),
        **{
            "deployed": NOW - hours(start - 0.05),
            "verified": NOW - hours(start - 0.1) if verified else None,
            "finished": NOW - hours(start - 0.2) if ended else None,
            **given,
        },
    )


def fold(
    *promotions: Promotion,
    old: Sequence[DeploymentRecord] = (),
    where: Environment | None = UAT,
    made: Release | None = None,
) -> tuple[DeploymentRecord, ...]:
    environments = {where.metadata.name: where} if where else {}
    return updated_deployment_records(old, made or release(passed=()), promotions, environments, NOW)


def row(*promotions: Promotion, **given: Any) -> DeploymentRecord:
    (only,) = fold(*promotions, **given)
    return only


def test_a_successful_promotion_proves_that_the_release_passed() -> None:
    found = row(ran(30))
    assert (found.name, found.environment_uid, found.digest) == ("uat", UAT.metadata.uid, digest(OURS))
    assert (found.verified_at, found.signed_off_at) == (NOW - hours(29.9), NOW - hours(29.8))
    assert (found.running_since, found.images) == (NOW - hours(29.9), (IMAGE,))


@pytest.mark.parametrize("first", [Phase.AWAITING_SIGN_OFF, Phase.REJECTED, Phase.SUPERSEDED])
def test_a_rollback_to_an_unsigned_release_is_no_sign_off(first: Phase) -> None:
    rejected = ran(30, phase=first)
    found = row(rejected, ran(20, name="back", action="Rollback"))
    assert (found.verified_at, found.signed_off_at) == (NOW - hours(19.9), None)
    assert found.promotion_uid == rejected.metadata.uid


def test_a_rollback_to_a_signed_off_release_keeps_the_sign_off() -> None:
    found = row(ran(30), ran(25, OTHER), ran(20, name="back", action="Rollback"))
    assert (found.deployed_at, found.signed_off_at) == (NOW - hours(19.95), NOW - hours(29.8))


@pytest.mark.parametrize(
    ("phase", "deployed", "verified", "signed"),
    [
        (Phase.DEPLOYING, True, False, False),
        (Phase.VERIFYING, True, False, False),
        (Phase.AWAITING_SIGN_OFF, True, True, False),
        (Phase.SUCCEEDED, True, True, True),
        (Phase.REJECTED, True, True, False),
        (Phase.SUPERSEDED, True, True, False),
        (Phase.ABORTED, True, True, False),
        (Phase.ROLLED_BACK, True, False, False),
        (Phase.FAILED, True, False, False),
    ],
)
def test_only_successful_promotions_are_signed_off(phase: Phase, deployed: bool, verified: bool, signed: bool) -> None:
    found = row(ran(10, phase=phase))
    assert (found.deployed_at is not None, found.verified_at is not None, found.signed_off_at is not None) == (
        deployed,
        verified,
        signed,
    )


def test_a_promotion_that_never_started_is_not_recorded() -> None:
    assert fold(promotion(to="uat")) == ()


def test_a_release_of_the_same_name_with_another_digest_has_no_proofs() -> None:
    assert fold(ran(10, release_digest=digest("before it was deleted"))) == ()


def test_proofs_outlive_their_promotions() -> None:
    before = row(ran(30))
    assert fold(old=[before]) == (before,)


def test_updating_the_proofs_twice_changes_nothing() -> None:
    promotions = (ran(30), ran(20, OTHER), ran(10))
    once = fold(*promotions)
    assert fold(*promotions, old=once) == once


def test_a_new_environment_does_not_inherit_proofs_of_a_deleted_one() -> None:
    again = environment("uat", "UAT")
    again = again.model_copy(
        update={"metadata": again.metadata.model_copy(update={"uid": "uid-new", "creation_timestamp": NOW - hours(1)})}
    )
    assert fold(ran(30), old=[row(ran(30))], where=again) == ()
    assert fold(old=[row(ran(30))], where=None) == (row(ran(30)),)


def test_a_rejected_sign_off_removes_the_earlier_one() -> None:
    assert row(ran(30), ran(10, phase=Phase.REJECTED, name="again")).signed_off_at is None


def test_a_later_failure_of_the_same_release_keeps_the_proof() -> None:
    found = row(ran(30), ran(10, phase=Phase.ROLLED_BACK, name="again"))
    assert found.signed_off_at == NOW - hours(29.8)


def test_the_proof_lists_only_images_that_were_signed_off() -> None:
    swapped = ran(10, phase=Phase.AWAITING_SIGN_OFF, name="swapped", images=(OTHER_IMAGE,))
    assert row(ran(30), swapped).images == (IMAGE,)
    failed = ran(10, phase=Phase.ROLLED_BACK, name="failed", images=(OTHER_IMAGE,))
    assert row(ran(30), failed).images == (IMAGE,)
    signed = ran(10, name="signed", images=(OTHER_IMAGE,))
    assert row(ran(30), signed).images == (OTHER_IMAGE,)


@pytest.mark.parametrize(
    ("others", "since", "longest"),
    [
        ((), 29.9, "0s"),
        ((ran(10, OTHER),), None, "19h54m"),
        ((ran(10, OTHER, Phase.DEPLOYING),), None, "19h54m"),
        ((ran(10, OTHER, Phase.FAILED),), None, "19h54m"),
        ((ran(10, OTHER, Phase.FAILED, deployed=None),), None, "19h54m"),
        ((ran(10, OTHER, Phase.ROLLED_BACK),), 9.8, "19h54m"),
        ((ran(10, OTHER, Phase.ABORTED, verified=None, remediation="Rollback"),), 9.8, "19h54m"),
        ((ran(10, OTHER, Phase.ABORTED, verified=None, remediation="Hold"),), None, "19h54m"),
        ((ran(10, OTHER), ran(5, name="back", action="Rollback")), 4.9, "19h54m"),
        ((ran(28, OTHER), ran(25, name="again")), 24.9, "1h54m"),
        ((ran(40, OTHER),), 29.9, "0s"),
    ],
)
def test_soak_time_ends_with_the_next_deployment_and_the_longest_is_kept(
    others: tuple[Promotion, ...], since: float | None, longest: str
) -> None:
    found = row(ran(30), *others)
    assert found.running_since == (NOW - hours(since) if since is not None else None)
    assert found.longest_soak == longest


def test_soak_does_not_resume_after_an_abort_that_has_left_the_other_release_in_a_cluster() -> None:
    aborted = ran(10, OTHER, Phase.ABORTED, verified=None, remediation="Rollback")
    waves = (WaveStatus(cluster=name, state=state, plan_digest=digest(name)) for name, state in STOPPED.items())
    assert (
        row(ran(30), aborted.with_fields(status=aborted.status.with_fields(waves=tuple(waves)))).running_since is None
    )


def test_the_longest_soak_time_is_kept_when_later_ones_are_shorter() -> None:
    found = row(ran(30), ran(20, OTHER), ran(10, name="again"), ran(9, OTHER, name="once more"))
    assert found.longest_soak == "9h54m"


steps = st.dictionaries(
    st.integers(1, 200),
    st.tuples(st.sampled_from([OURS, OTHER]), st.sampled_from([phase for phase in Phase if phase.final])),
    max_size=8,
)


@given(steps)
def test_updating_proofs_one_by_one_equals_updating_them_at_once(history_: dict[int, tuple[str, Phase]]) -> None:
    history = [ran(start, *history_[start], name=f"p{start}") for start in sorted(history_, reverse=True)]
    rows: tuple[DeploymentRecord, ...] = ()
    for count in range(len(history) + 1):
        rows = fold(*history[:count], old=rows)
    at_once = fold(*history)
    assert [r.name for r in rows] == [r.name for r in at_once]
    for step_by_step, whole in zip(rows, at_once, strict=True):
        assert step_by_step.running_since == whole.running_since
        assert step_by_step.signed_off_at == whole.signed_off_at
        assert parse_duration(step_by_step.longest_soak) == parse_duration(whole.longest_soak)


RELEASES = {name: release(name.removeprefix("payments-"), passed=()) for name in (OURS, OTHER)}


def test_a_target_shows_the_newest_release_that_stayed_deployed() -> None:
    (found,) = target_statuses((), [ran(30), ran(10, OTHER)], RELEASES)
    assert (found.release, found.version, found.state) == (OTHER, "2.5.0", "Succeeded")


@pytest.mark.parametrize(
    ("phase", "shown"),
    [(Phase.ROLLED_BACK, OURS), (Phase.FAILED, OTHER), (Phase.AWAITING_SIGN_OFF, OTHER), (Phase.ABORTED, OTHER)],
)
def test_a_rolled_back_release_is_not_shown_as_running(phase: Phase, shown: str) -> None:
    (found,) = target_statuses((), [ran(30), ran(10, OTHER, phase)], RELEASES)
    assert found.release == shown


def test_an_aborted_and_rolled_back_release_is_not_shown_as_running() -> None:
    back = ran(10, OTHER, Phase.ABORTED, verified=None, remediation="Rollback")
    (found,) = target_statuses((), [ran(30), back], RELEASES)
    assert found.release == OURS


def test_a_promotion_aborted_during_external_verification_stays_deployed() -> None:
    (found,) = target_statuses((), [ran(30), ran(10, OTHER, Phase.ABORTED, verified=None)], RELEASES)
    assert found.release == OTHER


def test_targets_outlive_their_promotion_and_release() -> None:
    rows = target_statuses((), [ran(30)], RELEASES)
    assert target_statuses(rows, [], {}) == rows


def wanted(
    made: Release,
    promotions: Sequence[Promotion] = (),
    stack: Sequence[Environment] = FIVE,
    releases: Sequence[Release] = (),
) -> list[str]:
    effective_environments = {e.metadata.name: merge_baseline(e, None, stack) for e in stack}
    uids = {e.metadata.name: e.metadata.uid for e in stack}
    found = automatic_promotions(made, effective_environments, uids, promotions, (*releases, made))
    return [row.environment for row in found]


def test_releases_are_promoted_automatically_below_uat() -> None:
    assert wanted(release(passed=())) == ["integration", "local"]
    assert wanted(release(passed=(deployment_record("integration"),))) == ["local", "system-test"]
    assert wanted(release(passed=(deployment_record("integration", signed_off_at=None),))) == ["local"]
    assert wanted(release(passed=(deployment_record("integration", environment_uid="old"),))) == [
        "integration",
        "local",
    ]
    assert wanted(release(passed=(deployment_record("integration", digest=digest("x")),))) == ["integration", "local"]
    assert "uat" not in wanted(release(passed=(deployment_record("system-test"),)))


def test_a_release_is_not_promoted_again_after_its_promotion_was_pruned() -> None:
    assert "integration" not in wanted(release(passed=(deployment_record("integration"),)), promotions=())


def test_passing_a_local_environment_triggers_no_promotion() -> None:
    stack = (FIVE[0], environment("integration", "Integration", promotesFrom=["local"]))
    assert wanted(release(passed=(deployment_record("local"),)), stack=stack) == []


def test_one_upstream_environment_is_enough_with_require_any() -> None:
    def stack(require: str) -> tuple[Environment, ...]:
        return (
            *FIVE[:2],
            environment("b", "Integration"),
            environment("c", "SystemTest", promotesFrom=["integration", "b"], require=require),
        )

    made = release(passed=(deployment_record("b"),))
    assert "c" in wanted(made, stack=stack("Any"))
    assert "c" not in wanted(made, stack=stack("All"))
    assert wanted(release(passed=()), stack=(environment("d", "Integration", promotesFrom=[], require="Any"),)) == ["d"]


@pytest.mark.parametrize("phase", [Phase.WAITING, Phase.SUCCEEDED, Phase.REJECTED, Phase.FAILED, None])
def test_automatic_promotion_is_tried_once_whatever_the_outcome(phase: Phase | None) -> None:
    tried = promotion("by-hand", to="integration", phase=phase)
    assert wanted(release(passed=()), [tried]) == ["local"]


def test_a_lower_version_is_not_promoted_after_a_higher_one() -> None:
    higher = release("2.5.0", passed=())
    there = promotion(release_name=OTHER, to="integration", phase=Phase.WAITING)
    assert wanted(release(passed=()), [there], releases=[higher]) == ["local"]
    gone = promotion(release_name=OTHER, to="integration", phase=Phase.ROLLED_BACK)
    assert wanted(release(passed=()), [gone], releases=[higher]) == ["integration", "local"]


def test_releases_on_hold_or_without_a_digest_are_not_promoted() -> None:
    assert wanted(release(passed=(), hold={"reason": "triage"})) == []
    bare = release(passed=())
    bare = bare.model_copy(update={"status": bare.status.model_copy(update={"digest": None})})
    assert wanted(bare) == []


def test_an_environment_with_problems_gets_no_automatic_promotion() -> None:
    broken = environment("integration", "Integration", promotesFrom=["nowhere"])
    assert wanted(release(passed=()), stack=(broken,)) == []


def test_promotion_names_combine_release_and_environment_within_the_limit() -> None:
    assert promotion_name(OURS, "uat") == "payments-2.4.0-uat"
    long = promotion_name("r" * 250, "integration")
    assert len(long) <= 253
    assert long != promotion_name("r" * 250, "system-test")


def test_environments_on_hold_or_retired_get_no_automatic_promotion() -> None:
    held = (environment("integration", "Integration", hold={"reason": "incident"}),)
    part = (environment("integration", "Integration", applications={"payments": {"hold": {"reason": "triage"}}}),)
    other = (environment("integration", "Integration", applications={"ledger": {"hold": {"reason": "triage"}}}),)
    retired = (environment("integration", "Integration", retired=True),)
    assert [wanted(release(passed=()), stack=stack) for stack in (held, part, retired)] == [[], [], []]
    assert wanted(release(passed=()), stack=other) == ["integration"]


def test_a_lower_version_is_not_promoted_after_a_higher_one_was_pruned_or_removed() -> None:
    higher = release("2.5.0", passed=(deployment_record("integration", OTHER),))
    assert wanted(release(passed=()), releases=[higher]) == ["local"]


ENDS = st.sampled_from([phase for phase in Phase if phase.final])
VERSIONS = ("2.3.0", "2.4.0", "2.5.0")


@given(st.lists(st.tuples(st.sampled_from(VERSIONS), ENDS, st.booleans()), max_size=24))
def test_each_release_is_tried_once_and_versions_only_increase(
    steps: list[tuple[str, Phase, bool]],
) -> None:
    """Releases in any order, with any outcome of promotions and any allowed pruning."""
    stack = (environment("integration", "Integration"),)
    proofs: dict[str, tuple[DeploymentRecord, ...]] = {}
    there: list[Promotion] = []
    tried: list[str] = []
    for version, end, prune in steps:
        made = {v: release(v, passed=proofs.get(v, ())) for v in VERSIONS}
        if wanted(made[version], there, stack, [r for v, r in made.items() if v != version]):
            name = f"payments-{version}"
            tried.append(version)
            there.append(promotion(f"{name}-{len(tried)}", release_name=name, to="integration", phase=end))
            if end is Phase.SUCCEEDED:
                proofs[version] = (deployment_record("integration", name),)
        if prune and there and there[0].status.phase is Phase.SUCCEEDED:
            # Its proof stays on the release.
            there.pop(0)
    assert len(tried) == len(set(tried))
    reached = [v for v in tried if v in proofs]
    assert reached == sorted(reached)


def test_a_withdrawal_is_reported_once_although_two_ways_lead_to_it() -> None:
    effective = {each.metadata.name: merge_baseline(each, None, FIVE) for each in FIVE}
    proofs = {"system-test": deployment_record("system-test", withdrawn="by sue")}
    found = withdrawn_results(release(), ["uat", "system-test"], effective, proofs, persons=BUILT_IN)
    assert [name for name, _ in found] == ["system-test"]


def test_a_promotion_without_a_release_digest_proves_nothing() -> None:
    made = ran(30)
    assert fold(made.with_fields(status=made.status.with_fields(release_digest=None))) == ()
