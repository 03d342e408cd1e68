"""Reconciling a release: its digest, its records, and the promotions that are created for it."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import Tier
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import BackMerge, BulkChangeUse, EarlierDeploymentRecord, ReleaseStatus
from lockflight.api.release_record import PrunedVersion
from lockflight.api.reviews import SourceReading, SourceRequest
from lockflight.api.routes import RouteStatus
from lockflight.api.scans import ScanReport
from lockflight.api.services import Rename
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_file, pruned_record
from lockflight.policy.audit.retention.plan import Leaving
from lockflight.policy.common.digests import content_digest
from lockflight.policy.promotions.automatic import AutomaticPromotion
from lockflight.policy.releases.lasting_record import digest_subject
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.workflow.releases import reconcile as module
from lockflight.workflow.releases.reconcile import reconcile, seal_release
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy.builders import (
    NOW,
    STACK,
    calendar,
    change,
    component,
    deployment_record,
    digest,
    environment,
    hours,
    promotion,
    use,
)
from tests.unit.policy.tables.cases import ago, with_metadata, with_status
from tests.unit.workflow.archived_hub import ArchivedHub
from tests.unit.workflow.changes.objects import (
    FOLLOWS,
    HOTFIX,
    MINUTE,
    NEXT,
    OLD,
    PRODUCTION,
    RELEASE,
    UAT,
    actions,
    bulk_change,
    effective_of,
    holding,
    pinned,
    put,
    record,
    running,
    said,
    stored,
)

RETRY = NOW + timedelta(seconds=30)
AUTOMATIC = environment("integration", "Integration", autoPromote=True)


def new(**spec):
    """A release that the operator has not seen."""
    return with_metadata(pinned(**spec), creation_timestamp=NOW).with_fields(status=ReleaseStatus())


async def reconciled(deps, subject):
    next_check = await reconcile(deps, put(deps, subject))
    return stored(deps, subject).status, next_check


def delete(deps, obj):
    deps.hub.delete(obj.kind, obj.metadata.namespace, obj.metadata.name)
    deps.store.remove(key_of(obj))


def names(deps, kind):
    return [each.metadata.name for each in deps.store.list(kind, STACK)]


# The digest.


def unpinned(name, version="1.0.0"):
    return component(name, chart={"oci": f"oci://registry.example/{name}", "version": version})


async def test_a_release_is_pinned_once():
    deps, subject = holding(), new(components=[unpinned("api")])
    chart = deps.charts.publish("oci://registry.example/api", "1.0.0")
    first, next_check = await reconciled(deps, subject)
    assert (said(first), first.own_starting_commit_only, next_check) == (("True", reasons.RESOLVED), True, None)
    assert [said(first, each)[0] for each in (reasons.RECONCILING, reasons.STALLED)] == ["False", "False"]
    deps.charts.publish("oci://registry.example/api", "1.0.0", "other content")
    again, _ = await reconciled(deps, stored(deps, subject))
    assert (again.digest, again.components[0].chart_digest) == (first.digest, chart)


async def test_a_release_from_an_earlier_version_keeps_its_digest_and_its_starting_commits():
    status, _ = await reconciled(holding(), with_status(RELEASE, digest=OLD.status.digest, components=()))
    assert (status.digest, status.own_starting_commit_only, status.components) == (OLD.status.digest, None, ())


@pytest.mark.parametrize(
    ("is_down", "reason", "resolved", "next_check"),
    [(False, "ChartNotFound", ["web"], None), (True, "RegistryUnreachable", [], RETRY)],
)
async def test_only_an_outage_of_the_registry_is_tried_again(is_down, reason, resolved, next_check):
    deps, subject = holding(), new(components=[unpinned("api"), unpinned("other"), component("web")])
    deps.charts.down = is_down
    await reconciled(deps, subject)
    status, again_at = await reconciled(deps, stored(deps, subject))
    assert (said(status), status.digest, again_at) == (("False", reason), None, next_check)
    assert (said(status, reasons.RECONCILING)[0], said(status, reasons.STALLED)[0]) == (str(is_down), str(not is_down))
    assert ([each.name for each in status.components], deps.events.reasons) == (resolved, [reason])


async def test_a_chart_that_was_pinned_before_an_outage_stays_pinned():
    deps, subject = holding(), new(components=[unpinned("api"), unpinned("web")])
    chart = deps.charts.publish("oci://registry.example/api", "1.0.0")
    await reconciled(deps, subject)
    for name in ("api", "web"):
        deps.charts.publish(f"oci://registry.example/{name}", "1.0.0", "other content")
    status, _ = await reconciled(deps, stored(deps, subject))
    assert (said(status)[0], status.components[0].chart_digest) == ("True", chart)


async def test_a_release_gets_no_digest_if_its_values_are_too_large():
    deps, subject = holding(), new(components=[component(values={"text": "x" * 2000})])
    deps.options = replace(deps.options, values_max_bytes=1000)
    status, next_check = await reconciled(deps, subject)
    assert (status.digest, said(status, reasons.STALLED)[0], next_check) == (None, "True", None)


async def test_a_digest_is_not_written_over_a_newer_status():
    deps = holding()
    read = put(deps, new(adopts="production"))
    deps.hub.put(read)
    with pytest.raises(ConflictError):
        await reconcile(deps, read)


# What outlasts a release.

HOLD = {"hold": {"reason": "leaks"}}
FAILED = {"evidence": [{"type": "unit-tests", "result": "Failed"}]}


async def test_a_hold_is_on_record_before_the_status_shows_it_and_outlasts_the_release():
    deps = holding(PRODUCTION)
    status, _ = await reconciled(deps, new(**HOLD))
    assert (said(status), actions(deps)) == (("False", reasons.HELD), [AuditAction.PUT_ON_HOLD])
    delete(deps, RELEASE)
    status, _ = await reconciled(deps, with_metadata(new(), name="under-another-name", uid="another"))
    assert (said(status), status.earlier_hold.reason) == (("False", reasons.HELD), "leaks")
    assert (await reconciled(deps, new(version="2.5.0")))[0].earlier_hold is None


async def test_sealing_records_the_hold_the_failures_and_the_rejections_of_a_release():
    rejected = promotion(
        phase=Phase.ROLLED_BACK, started=ago(2), finished=ago(1), release_digest=pinned(**FAILED).status.digest
    )
    deps, subject = holding(PRODUCTION, rejected), pinned(**HOLD, **FAILED)
    await seal_release(deps, put(deps, subject))
    assert actions(deps)[:2] == [AuditAction.PUT_ON_HOLD, AuditAction.EVIDENCE_FAILED]
    count = len(actions(deps))
    await seal_release(deps, stored(deps, subject))
    assert len(actions(deps)) == count > 2


async def test_sealing_takes_in_scans_and_records_the_reading_of_the_source():
    report = ScanReport(type="image-scan", image=digest("image"), scanner="trivy", scanned_at=NOW)
    commit = {"repository": "git.example/payments", "revision": "a" * 40}
    source = {"source_request": SourceRequest(**commit), "source": SourceReading(**commit)}
    deps = holding(with_status(RELEASE, scan_reports=(report,), **source))
    await seal_release(deps, stored(deps, RELEASE))
    assert (len(stored(deps, RELEASE).status.scans), len(actions(deps))) == (1, 1)


@pytest.mark.parametrize(("still_runs", "is_held"), [(False, True), (True, False)])
async def test_a_hold_follows_a_rename_unless_another_service_has_the_old_name(still_runs, is_held):
    former = with_metadata(pinned(application="ledger", **HOLD), name="ledger-2.4.0", uid="former")
    target = running(PRODUCTION, OLD, *[former] * still_runs)
    renames = (Rename(former_name="ledger", application="payments", renamed_at=ago(9)),)
    deps = holding(*(with_status(each, renames=renames) for each in (target, running(UAT, OLD))))
    await seal_release(deps, former)
    assert ((await reconciled(deps, new()))[0].earlier_hold is not None) == is_held


async def test_the_same_content_has_its_failures_again_after_a_deletion():
    deps = holding()
    await reconciled(deps, new(**FAILED))
    delete(deps, RELEASE)
    status, _ = await reconciled(deps, with_metadata(new(**FAILED), uid="another"))
    assert [each.type for each in status.earlier_failures] == ["unit-tests"]


async def test_content_whose_record_cannot_be_read_never_becomes_ready():
    deps = holding()
    await record(deps, AuditAction.EVIDENCE_FAILED, digest_subject(pinned(**FAILED)), failures="of a later version")
    await seal_release(deps, pinned(**FAILED))
    status, next_check = await reconciled(deps, new(**FAILED))
    assert (status.digest, said(status), next_check) == (None, ("False", reasons.RECORD_UNREADABLE), None)
    assert len(actions(deps)) == 1


async def test_a_pruned_release_that_returns_gets_no_digest_without_its_proofs_from_the_archive():
    hub = ArchivedHub()
    objects = ArchivedObjects(release=pinned(passed=[deployment_record("uat")]))
    version = PrunedVersion(application="payments", version="2.4.0", digest=RELEASE.status.digest, tier=Tier.UAT)
    await hub.deps.documents.keep_pruned(STACK, "payments-2.4.0", content := archived_file(objects), NOW)
    leaving = Leaving("payments-2.4.0", objects, version)
    await hub.trail.seal(STACK, pruned_record(STACK, [leaving.entry(content_digest(content))]))
    hub.deps.charts.pulls.append(digest("chart"))
    hub.archive.problem = UnreachableError("no answer")
    status, next_check = await reconciled(hub.deps, new())
    assert (status.digest, said(status), next_check) == (None, ("False", reasons.ARCHIVE_FAILING), RETRY)
    hub.archive.problem = None
    status, _ = await reconciled(hub.deps, stored(hub.deps, RELEASE))
    assert (status.digest, [each.name for each in status.earlier_passages]) == (RELEASE.status.digest, ["uat"])


# Its status.

REGIONS = environment(promotesFrom=[], target={"clusters": ["eu", "us"]})


@pytest.mark.parametrize(
    ("objects", "in_use"),
    [
        pytest.param([PRODUCTION], False, id="nothing needs it"),
        pytest.param([promotion()], True, id="an open promotion"),
        pytest.param([promotion(phase=Phase.FAILED), promotion("again")], True, id="one of two"),
        pytest.param([promotion(phase=Phase.FAILED)], False, id="a finished one"),
        pytest.param([running(REGIONS, RELEASE, namespace="eu/payments")], True, id="it runs in one cluster"),
        pytest.param([running(REGIONS, OLD, namespace="eu/payments")], False, id="another release does"),
        pytest.param([with_status(UAT, left_behind=running(UAT, RELEASE).status.targets)], True, id="a copy"),
    ],
)
async def test_a_release_cannot_be_deleted_while_it_is_needed(objects, in_use):
    status, _ = await reconciled(holding(*objects), RELEASE)
    assert status.in_use is in_use
    assert (status.passed, status.train, status.bulk_changes, status.refusals, status.followed) == (None,) * 5


def deployment(subject, to="production"):
    times = dict.fromkeys(("started", "deployed", "verified", "finished"), ago(2))
    about = {"release_name": subject.metadata.name, "release_digest": subject.status.digest, "to": to}
    made = promotion(f"{subject.metadata.name}-{to}", phase=Phase.SUCCEEDED, **about, **times)
    return with_status(made, application="payments")


async def test_a_release_shows_what_it_has_passed_and_is_in_use_while_it_runs():
    subject = pinned(passed=[deployment_record("production", signed_off_at=None, running_since=None)])
    deps = holding(running(UAT, subject), PRODUCTION, deployment(subject, "uat"))
    status, _ = await reconciled(deps, subject)
    assert (status.passed, status.in_use) == ("uat", True)


async def test_a_release_is_no_longer_in_use_once_another_one_has_replaced_it():
    subject = pinned(passed=[deployment_record("uat")])
    status, _ = await reconciled(holding(running(UAT, NEXT), NEXT, deployment(NEXT, "uat")), subject)
    assert (status.passed, status.in_use) == ("uat", False)


BEFORE = EarlierDeploymentRecord(
    **deployment_record("production").model_dump(include=set(EarlierDeploymentRecord.model_fields))
)


@pytest.mark.parametrize(
    ("earlier", "objects", "has_train"),
    [
        pytest.param(None, [], True, id="new"),
        pytest.param((BEFORE,), [], False, id="brought back"),
        pytest.param(
            (BEFORE,), [promotion(action="Rollback"), promotion("b", action="Remove")], False, id="rolled back to"
        ),
        pytest.param((BEFORE,), [promotion("b", action="Rollback"), promotion()], True, id="promoted again"),
    ],
)
async def test_a_release_that_is_only_there_for_rollbacks_takes_no_train(earlier, objects, has_train):
    subject = with_status(RELEASE, earlier_passages=earlier, route=RouteStatus(kind="Hotfix", message="stored"))
    status, _ = await reconciled(holding(FOLLOWS, calendar(), *objects), subject)
    assert (bool(status.trains), bool(status.train), status.route is None) == (has_train,) * 3


@pytest.mark.parametrize(
    ("given", "used_in"),
    [
        pytest.param({}, (), id="open"),
        pytest.param({"phase": None}, (), id="new"),
        pytest.param({"used_by": [use("1", environment="payments/production")]}, (), id="in use"),
        pytest.param(
            {"used_by": [use("1", environment="payments/production", finished=True)]}, ("production",), id="used"
        ),
        pytest.param({"phase": ChangePhase.CLOSED}, None, id="closed"),
    ],
)
async def test_a_release_shows_its_stack_the_open_bulk_changes_for_it(given, used_in):
    status, _ = await reconciled(holding(bulk_change(**given)), RELEASE)
    assert (status.bulk_changes and status.bulk_changes[0].used_in) == used_in


@pytest.mark.parametrize(
    ("due_in", "merged_by", "waits", "warnings"),
    [(1, None, True, 0), (0, None, False, 1), (None, None, False, 0), (1, "2.4.0", False, 0), (-1, "2.4.0", False, 0)],
)
async def test_an_overdue_back_merge_is_announced_once(due_in, merged_by, waits, warnings):
    due_by = None if due_in is None else NOW + hours(due_in)
    deps = holding(OLD)
    await reconciled(deps, with_status(HOTFIX, back_merge=BackMerge(since=ago(9), due_by=due_by, merged_by=merged_by)))
    status, next_check = await reconciled(deps, stored(deps, HOTFIX))
    assert (next_check, deps.events.reasons) == (due_by if waits else None, [reasons.BACK_MERGE_OVERDUE] * warnings)
    assert said(status, reasons.BACK_MERGED) is not None


async def test_a_release_is_looked_at_again_at_the_first_of_its_deadlines():
    deps = holding(OLD, AUTOMATIC)
    deps.hub.refused["create", "Promotion"] = UnreachableError("timeout")
    _, next_check = await reconciled(deps, with_status(HOTFIX, back_merge=BackMerge(since=NOW, due_by=NOW + hours(1))))
    assert next_check == RETRY


@pytest.mark.parametrize(("name", "is_owed"), [("production", True), ("uat", False), ("local", False)])
async def test_a_hotfix_owes_its_back_merge_from_production_on(name, is_owed):
    subject = pinned("2.3.2", [deployment_record(name)], type="Hotfix", basedOn={"name": "payments-2.3.1"})
    status, _ = await reconciled(holding(PRODUCTION, UAT, environment("local", "Local"), OLD), subject)
    assert (status.back_merge is not None, said(status, reasons.BACK_MERGED) is not None) == (is_owed, is_owed)


# Automatic promotions.


async def test_an_automatic_promotion_is_created_once_and_tried_again_if_it_is_refused():
    deps = holding(AUTOMATIC)
    deps.hub.refused["create", "Promotion"] = UnreachableError("timeout")
    assert (await reconciled(deps, RELEASE))[1] == RETRY
    deps.hub.refused.clear()
    for _ in range(2):
        assert (await reconciled(deps, stored(deps, RELEASE)))[1] is None
    assert names(deps, Promotion) == ["payments-2.4.0-integration"]
    assert deps.events.reasons == [reasons.AUTO_PROMOTION_REFUSED, reasons.AUTO_PROMOTED]


async def test_a_retry_is_created_when_its_time_has_come_and_an_existing_one_is_left_alone():
    deps = holding()
    deps.hub.put(promotion("exists"))
    times = {"later": NOW + 2 * MINUTE, "soon": NOW + MINUTE, "last": NOW + 3 * MINUTE, "now": NOW, "exists": None}
    due = [AutomaticPromotion(name, "uat", at) for name, at in times.items()]
    assert await module._create_automatic_promotions(deps, RELEASE, due) == NOW + MINUTE
    assert (names(deps, Promotion), deps.events.reasons) == (["now"], [reasons.AUTO_PROMOTED])


async def test_a_refusal_takes_the_place_of_a_promotion_and_outlasts_its_rule_until_the_release_is_deployed():
    deps = holding(environment("integration", "Integration", autoPromote=True, entry={"branches": ["stable"]}))
    await reconciled(deps, RELEASE)
    put(deps, AUTOMATIC)
    status, _ = await reconciled(deps, stored(deps, RELEASE))
    assert ([each.environment for each in status.refusals], names(deps, Promotion)) == (["integration"], [])
    assert deps.events.reasons == [reasons.AUTO_PROMOTION_REFUSED]
    put(deps, deployment(RELEASE, "integration"))
    assert (await reconciled(deps, stored(deps, RELEASE)))[0].refusals is None


ROUTED = environment(promotesFrom=[], routes={"automatic": True})


@pytest.mark.parametrize(
    ("target", "changes", "followed"),
    [
        pytest.param(ROUTED, [change(), change("old", phase=ChangePhase.CLOSED)], ["chg-1042", "old"], id="open"),
        pytest.param(ROUTED, [change(phase=None)], ["chg-1042"], id="new"),
        pytest.param(ROUTED, [bulk_change()], ["bulk"], id="bulk"),
        pytest.param(ROUTED, [change(phase=ChangePhase.CLOSED)], [], id="closed"),
        pytest.param(PRODUCTION, [change()], [], id="not automatic"),
    ],
)
async def test_a_release_follows_its_open_changes_where_the_rules_say_so(target, changes, followed):
    deps = holding(target, *changes)
    await reconciled(deps, RELEASE)
    in_stack = module._in_stack(deps, stored(deps, RELEASE), effective_of(deps), ())
    assert [each.metadata.name for each in in_stack.changes] == followed


async def test_a_promotion_that_follows_a_change_names_it():
    deps = holding(ROUTED, change())
    await reconciled(deps, RELEASE)
    (created,) = deps.store.list(Promotion, STACK)
    assert (created.spec.change_request_ref.name, created.spec.follows.change) == ("chg-1042", "chg-1042")
    status, _ = await reconciled(deps, stored(deps, RELEASE))
    assert [each.environment for each in status.followed] == ["production"]


async def test_no_promotion_follows_a_change_into_an_environment_that_only_some_may_promote_to():
    deps = holding(ROUTED, change())
    deps.store.put_namespace(TargetNamespace(STACK, {}, restricted=frozenset({"production"})))
    await reconciled(
        deps, with_status(RELEASE, bulk_changes=(BulkChangeUse(name="gone", environments=("production",)),))
    )
    assert names(deps, Promotion) == []


@pytest.mark.parametrize(("hours_ago", "expected"), [(1, "uat (removed)"), (72, "uat")])
def test_a_removal_before_its_last_deployment_is_not_shown_as_the_fate_of_a_release(hours_ago, expected):
    removal = promotion(to="uat", action="Remove", phase=Phase.SUCCEEDED, finished=ago(hours_ago))
    assert module._name_with_outcome(deployment_record(deployed_at=ago(48), running_since=None), [removal]) == expected
