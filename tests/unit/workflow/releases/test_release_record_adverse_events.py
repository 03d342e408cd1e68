"""What the audit trail remembers of a release after its objects are gone."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import Tier
from lockflight.api.promotion import Phase
from lockflight.api.release_record import PrunedVersion
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_file, pruned_record
from lockflight.policy.audit.retention.plan import Leaving
from lockflight.policy.common.digests import content_digest
from lockflight.policy.releases.lasting_record import deployment_records_of_pruned
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit import release_record
from lockflight.workflow.audit.adverse_events import later_rollbacks
from lockflight.workflow.audit.trail import seal_promotion
from tests.unit.policy.builders import IMAGE, NOW, ROOT, STACK, approval, digest
from tests.unit.policy.retained import ago, build, case, change_for, named, place, ran, refused, was_in, with_meta
from tests.unit.workflow.archived_hub import ArchivedHub, entry

ONE, TWO, UAT = build(1), build(2), with_meta(place("uat"), creation_timestamp=ago(100))


async def record(hub: ArchivedHub, days: int, *, verified: bool = True, **facts: Any) -> None:
    """A promotion of release 1 into UAT, whose UID is its age."""
    hub.clock.move_to(ago(days))
    start = {
        "action": "Deploy",
        "application": "payments",
        "environment": "uat",
        "namespace": "payments-uat",
        "release": named(1),
        "version": "1.0.0",
        "releaseDigest": digest("1"),
        "plan": {"components": [{"name": "app", "images": [IMAGE]}]},
    }
    await hub.trail.seal(STACK, replace(entry(AuditAction.APPLIED, str(days)), facts=start | facts))
    if verified:
        await hub.trail.seal(STACK, entry(AuditAction.VERIFIED, str(days)))


async def test_promotions_into_a_deleted_environment_of_the_same_name_do_not_count() -> None:
    hub = ArchivedHub()
    for days in (101, 100):
        await record(hub, days)
    found = await release_record.recorded_promotions(hub.deps, UAT, "payments")
    assert [each.promotion_uid for each in found] == ["100"]


async def test_promotions_under_earlier_names_count_in_their_order_until_the_rename() -> None:
    hub = ArchivedHub()
    for days, application in ((60, "billing"), (50, "cash"), (40, "billing"), (30, "billing"), (20, "payments")):
        await record(hub, days, application=application)
    renames = [{"former_name": name, "application": "payments", "renamed_at": ago(40)} for name in ("billing", "cash")]
    renamed = with_meta(place("uat", status={"renames": renames}), creation_timestamp=ago(100))
    found = await release_record.recorded_in_target(hub.deps, renamed, ONE)
    assert [each.promotion_uid for each in found] == ["60", "50", "40", "20"]


@pytest.mark.parametrize(
    ("later", "proof"),
    [
        pytest.param({}, "8", id="the last deployment"),
        pytest.param({"action": "Rollback"}, "9", id="a rollback names no images"),
        pytest.param({"verified": False}, "9", id="not verified"),
        pytest.param({"releaseDigest": digest("2")}, "9", id="other content"),
        pytest.param({"version": "2.0.0"}, "9", id="another version"),
    ],
)
async def test_a_release_that_is_created_again_gets_its_proof_from_the_trail(later: Any, proof: str) -> None:
    hub = ArchivedHub(UAT, place("production"))
    await record(hub, 9)
    await record(hub, 8, **later)
    (deployment_record,) = await release_record.earlier_passages(hub.deps, ONE)
    assert (deployment_record.name, deployment_record.promotion_uid, deployment_record.images) == (
        "uat",
        proof,
        (IMAGE,),
    )
    hub.cluster.delete("AuditRecord", ROOT, "payments-0000000001")
    (deployment_record,) = await release_record.earlier_passages(hub.deps, ONE)
    assert deployment_record.images == (() if proof == "9" else (IMAGE,))


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("in UAT", True, build(1, was_in("uat"))),
        case("below", False, build(1, was_in("system-test"))),
        case("adopted", False, build(1, was_in("uat"), adopts="uat")),
    ],
)
async def test_a_version_is_used_once_it_was_deployed_to_uat(expected: bool, objects: tuple[Any, ...]) -> None:
    hub = ArchivedHub(UAT, place("system-test"), *objects)
    assert len(await release_record.used_versions(hub.deps, ONE)) == expected


async def after_pruning(*, has_release: bool = True) -> ArchivedHub:
    """Release 1 was verified in UAT, and only deployed to production."""
    deployment_records = was_in("uat", verified_at=ago(9), digest=digest("1")), was_in("production", digest=digest("1"))
    hub, release = ArchivedHub(), build(1, *deployment_records)
    objects = ArchivedObjects(release=release if has_release else None, promotions=(ran(1),))
    await hub.deps.documents.keep_pruned(STACK, named(1), content := archived_file(objects), NOW)
    version = PrunedVersion(application="payments", version="1.0.0", digest=digest("1"), tier=Tier.UAT)
    await hub.trail.seal(
        STACK, pruned_record(STACK, [Leaving(named(1), objects, version).entry(content_digest(content))])
    )
    return hub


async def test_only_the_same_content_gets_the_proofs_of_a_pruned_release() -> None:
    hub = await after_pruning()
    proofs = await release_record.earlier_passages(hub.deps, ONE)
    assert [(each.name, each.verified_at) for each in proofs] == [("uat", ago(9))]
    assert not await release_record.earlier_passages(hub.deps, build(1, status={"digest": digest("2")}))
    hub.archive.problem = UnreachableError("no answer")
    with pytest.raises(release_record.ArchiveNeededError):
        await release_record.earlier_passages(hub.deps, ONE)


@pytest.mark.parametrize("damage", ["missing", "edited", "without the release", "no archive"])
async def test_a_file_that_is_not_as_recorded_proves_nothing(damage: str) -> None:
    hub = await after_pruning(has_release=damage != "without the release")
    if damage == "no archive":
        hub.deps.documents = None
    elif damage != "without the release":
        hub.archive.contents = dict.fromkeys(hub.archive.contents, b"edited") if damage == "edited" else {}
    assert await release_record.earlier_passages(hub.deps, ONE) == ()


async def test_a_version_that_was_never_pruned_needs_no_archive() -> None:
    hub = ArchivedHub(UAT, build(1, was_in("uat", digest=digest("1"))))
    hub.archive.problem = UnreachableError("no answer")
    assert await release_record.earlier_passages(hub.deps, ONE) == ()


def back(days: float, **given: Any) -> Any:
    return ran(1, "uat", days, action="Rollback", name="back", **given)


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("it never ran", False, TWO, refused(2), back(5)),
        case("in the second of its start", True, TWO, ran(2, days=5), back(5)),
        case("before", False, TWO, ran(2, days=4), back(5)),
        case("between two deployments", True, TWO, ran(2, days=9), ran(2, "uat", 1), back(5)),
        case("its promotion was deleted", True, build(2, was_in(days=9)), back(5)),
        case("the rollback has not started", False, TWO, ran(2, days=9), back(5, started=None)),
    ],
)
def test_which_rollbacks_may_have_undone_a_release(expected: bool, objects: tuple[Any, ...]) -> None:
    hub = ArchivedHub(ONE, *objects)
    assert len(later_rollbacks(hub.deps.store, objects[0])) == expected


async def test_a_rollback_is_recorded_against_the_release_that_it_undid_and_outlasts_it() -> None:
    hub = ArchivedHub(UAT, ONE, TWO, ran(1, "uat", 9), ran(2, "uat", 8, release_digest=digest("2")), back(7))
    await seal_promotion(hub.deps, back(7))
    assert [each.facts["release"] for each in hub.specs(AuditAction.ADVERSE_EVENT)] == [named(2)]
    without_objects = ArchivedHub()
    without_objects.deps.audit = hub.trail
    assert len(await release_record.adverse_events(without_objects.deps, TWO, None)) == 1
    assert not await release_record.adverse_events(without_objects.deps, ONE, None)


async def test_a_failed_deployment_is_recorded_against_its_release_before_its_end() -> None:
    history = [{"at": ago(9) + timedelta(minutes=1), "phase": "Failed", "message": "no pods"}]
    failed = ran(1, "production", 9, phase=Phase.FAILED, release_digest=digest("1"), status={"history": history})
    hub = ArchivedHub(place("production"), ONE, failed)
    await seal_promotion(hub.deps, failed)
    assert hub.actions() == ["AdverseEvent", "Finished"]


async def test_a_rejection_speaks_against_other_changes_than_its_own() -> None:
    decided = {"approvals": [approval("alice@example", decision="Rejected")], "observed": [{"index": 0, "at": ago(1)}]}
    hub = ArchivedHub(ONE, rejected := change_for(1, ChangePhase.REJECTED, status=decided))
    for change, count in ((None, 1), (change_for(1, name="again"), 1), (rejected, 0)):
        assert len(await release_record.adverse_events(hub.deps, ONE, change)) == count


def test_a_release_that_is_pruned_a_second_time_hands_on_the_proofs_that_it_was_brought_back_with() -> None:
    first = build(1, *(was_in(name, verified_at=ago(90), digest=digest("1")) for name in ("uat", "production")))
    again = was_in("uat", verified_at=ago(9), digest=digest("1"))
    proofs = deployment_records_of_pruned(
        build(1, again, status={"earlier_passages": deployment_records_of_pruned(first)})
    )
    assert {each.name: each.verified_at for each in proofs} == {"uat": ago(9), "production": ago(90)}
