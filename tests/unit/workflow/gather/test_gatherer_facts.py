"""What else is gathered for a promotion: signatures, the record, drift, and facts of its environment."""

from typing import Any

from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import INDEPENDENCE_LABEL
from lockflight.api.promotion import Phase
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.gates import gatherer
from lockflight.workflow.history.passed_environments import current_deployment_records, current_targets
from lockflight.workflow.runtime.keys import key_of
from tests.fakes.signatures import FakeArtifactSignatures
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    NEW,
    OLD,
    PRODUCTION,
    TARGET,
    Installation,
    cases,
    deployed,
    handover,
    release_of,
    row,
    showing,
    with_status,
)
from tests.unit.workflow.gather.test_artifacts import TRUST, signed
from tests.unit.workflow.gather.test_gatherer import DOWN, WAITING, Stack, regions

ATTESTED = with_status(NEW, evidence=[{"type": "unit-tests", "result": "Passed", "attestation": "{}"}])


@cases(
    "entry, given, is_verified",
    {
        "a deployment": ({"trust": TRUST}, {}, True),
        "a rollback": ({"trust": TRUST}, {"promotion": b.promotion(action="Rollback")}, False),
        "nobody is trusted": ({}, {}, False),
        "no release": ({"trust": TRUST}, {"release": None}, False),
        "no environment": ({"trust": TRUST}, {"effective": None}, False),
    },
)
async def test_attestations_are_verified(entry: Any, given: dict[str, Any], is_verified: bool) -> None:
    s = b.world(
        **{"environment": b.environment(entry={**entry, "evidence": ["unit-tests"]}), "release": ATTESTED, **given}
    )
    assert len(await gatherer.verify_signatures(Installation().deps, s)) == is_verified


@cases(
    "tier, objects, is_shown",
    {
        "to those who approve": ("Production", [b.change()], True),
        "to those who sign off": ("UAT", [], True),
        "not where nobody decides": ("Integration", [], False),
    },
)
async def test_what_went_wrong_with_a_release_is_shown(tier: str, objects: list[Any], is_shown: bool) -> None:
    rejected = b.change("rejected", phase=ChangePhase.REJECTED, approvals=[b.approval("al@example", "cab", "Rejected")])
    stack = Stack(rejected, *objects, tier=tier)
    stack.put(deployed(stack.new, to="uat", phase=Phase.FAILED, verified=None))
    assert bool((await stack.objects()).observed.adverse_events) == is_shown


async def test_a_baseline_that_the_watch_has_not_delivered_counts_for_a_start() -> None:
    stack = Stack()
    stack.cluster.put(b.environment("baseline", namespace=b.ROOT, soak="48h"))
    assert (await stack.objects()).effective.spec.soak == "48h"


async def test_only_the_calendar_of_its_own_environment_is_read_again() -> None:
    stack = Stack(b.FIVE[0], b.calendar(), calendarRef={"name": "four-weekly"})
    stack.cluster.delete("ReleaseCalendar", b.STACK, "four-weekly")
    assert (await stack.objects()).objects.calendar is None


async def test_no_registry_is_asked_right_before_a_start() -> None:
    stack = Stack(entry=signed())
    stack.deps.artifact_signatures = registry = FakeArtifactSignatures()
    s = await stack.fresh()
    assert (registry.asked, s.settings.trust_roots == {}, bool(s.observed.unchecked_artifacts)) == ([], True, True)
    assert not (await stack.cached()).observed.unchecked_artifacts
    assert registry.asked


@cases("mode", {"Detect": ("Detect",), "Correct": ("Correct",)})
async def test_drift_that_a_start_finds_is_reported_with_the_next_check(mode: str) -> None:
    stack, key = Stack(deployed(), drift={"mode": mode}), PRODUCTION.target_key("payments")
    stack.install(b.revision())
    stack.deps.drift.record_check(key, "in sync")
    await stack.fresh()
    assert stack.deps.drift.last_check(key)
    stack.helm.mutate = lambda obj: {**obj, "spec": {**obj["spec"], "replicas": 7}}
    assert ((await stack.fresh()).observed.drift.count, stack.deps.drift.last_check(key)) == (1, None)


async def test_what_was_handed_over_is_not_compared() -> None:
    stack = Stack(deployed(), showing(removed_targets=[handover("payments", "payments-app")]))
    stack.install(b.revision())
    stack.helm.mutate = lambda obj: {**obj, "spec": {**obj["spec"], "replicas": 7}}
    assert not (await stack.fresh()).observed.drift.differences


@cases("phase, is_planned", {"waiting": (Phase.WAITING, False), "deploying": (Phase.DEPLOYING, True)})
async def test_the_apis_of_the_cluster_are_read_again_only_for_a_start(phase: Phase, is_planned: bool) -> None:
    async def read_capabilities(_: str) -> None:
        raise DOWN

    stack = Stack(promotion=b.promotion(phase=phase))
    stack.helm.read_capabilities = read_capabilities
    assert [hasattr(each.observed.plan, "digest") for each in (await stack.cached(), await stack.fresh())] == [
        True,
        is_planned,
    ]


async def test_a_cluster_that_already_has_the_plan_is_skipped() -> None:
    stack = regions()
    digest = (await stack.cached()).observed.plan.digest
    stack.put(deployed(stack.new, name="earlier", namespace=f"eu/{TARGET}"))
    (revision,) = revisions_from_status(row(stack.new, plan_digest=digest, promotion_uid="uid-earlier"))
    stack.install(revision, f"eu/{TARGET}")
    s = await stack.fresh()
    assert ([each.state for each in s.observed.waves], s.observed.plan.namespace) == (
        ["Unchanged", "Pending"],
        f"us/{TARGET}",
    )


@cases("labels, count", {"enforced": ({INDEPENDENCE_LABEL: "Function"}, 0), "not enforced": ({}, 1)})
async def test_separation_by_function_needs_the_label_of_the_stack(labels: dict[str, str], count: int) -> None:
    stack = Stack(changeControl={"normal": {"approvals": [{"role": "cab"}]}, "independence": "Function"})
    stack.store.put_namespace(TargetNamespace(b.STACK, labels))
    assert sum("does not enforce" in each for each in (await stack.objects()).effective.problems) == count


async def test_a_promotion_knows_the_change_that_it_follows_and_the_releases_that_it_waits_for() -> None:
    following = b.promotion(follows={"change": "chg-1042", "raisedBy": ["jo@example"]})
    s = await Stack(b.change(together=["cards-1.0.0"]), release_of("cards"), promotion=following).objects()
    assert (s.objects.followed_change.metadata.name, len(s.objects.companions.others)) == ("chg-1042", 1)


async def test_a_followed_change_that_was_just_deleted_is_missing_before_a_start() -> None:
    stack = Stack(b.change(), promotion=b.promotion(follows={"change": "chg-1042", "raisedBy": ["jo@example"]}))
    stack.cluster.delete("ChangeRequest", b.STACK, "chg-1042")
    assert (await stack.objects()).objects.followed_change is None


@cases(
    "passed, objects, is_woken",
    {
        "it runs somewhere": ([b.deployment_record(), b.deployment_record("local", running_since=None)], [], True),
        "a failing deployment may bring it back": ([], [deployed(OLD, phase=Phase.DEPLOYING)], True),
        "it runs nowhere": ([b.deployment_record(running_since=None)], [], False),
    },
)
def test_promotions_of_its_application_wake_a_release(passed: Any, objects: Any, is_woken: bool) -> None:
    release, other = b.release(passed=passed), b.promotion("other", release_name=OLD.metadata.name)
    site = Installation(OLD, release, *objects)
    with site.store.tracking_reads(key_of(release)):
        current_deployment_records(site.deps, release, {}, {})
    assert bool(site.store.readers(key_of(other), None, other)) == is_woken


def test_a_promotion_whose_release_was_deleted_does_not_change_the_targets() -> None:
    assert current_targets(Installation(WAITING).deps, showing(row())) == (row(),)
