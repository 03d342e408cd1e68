"""The history that the approvers of a change see."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import StatedReason
from lockflight.api.coverage import Coverage
from lockflight.api.history import ChangeHistory, ChangeTrain, HistoryEvent
from lockflight.api.promotion import Phase
from lockflight.policy.calendar.boarding import assign_train
from lockflight.policy.releases.lasting_record import rejection_subject
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.audit.release_record import seal_adverse_events
from lockflight.workflow.audit.trail import seal_change
from lockflight.workflow.changes.background import with_past
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy.builders import (
    NOW,
    ROOT,
    STACK,
    approval,
    calendar,
    change,
    deployment_record,
    emergency,
    freeze,
    promotion,
    use,
)
from tests.unit.policy.tables.cases import ago, with_metadata, with_spec, with_status
from tests.unit.workflow.changes.objects import (
    NEXT,
    OLD,
    PRODUCTION,
    RELEASE,
    UAT,
    activity,
    bulk_change,
    holding,
    pinned,
    put,
    record,
)

NO = {"approvals": [approval("carl", decision="Rejected", comment="too risky")], "phase": ChangePhase.REJECTED}
REJECTED = change("earlier", **NO)
READ = {"history": ChangeHistory()}
"""The status of a change for which the audit trail has been read."""


async def history(deps, made):
    return (await with_past(deps, made, made.status)).history


async def told(deps, made):
    return [(each.type, each.change or each.release) for each in (await history(deps, made)).events]


@pytest.mark.parametrize(
    ("made", "other", "is_told"),
    [
        pytest.param(change(), REJECTED, True, id="the same release"),
        pytest.param(change(), change("earlier", release_name="payments-2.5.0", **NO), False, id="another release"),
        pytest.param(change(), with_metadata(bulk_change(**NO), name="earlier"), True, id="a bulk change"),
        pytest.param(bulk_change(), REJECTED, True, id="in a bulk change"),
        pytest.param(change(), change("earlier", action="Remove", **NO), False, id="its removal"),
        pytest.param(change(action="Remove"), REJECTED, False, id="a removal"),
        pytest.param(change(action="Remove"), change("earlier", action="Remove", **NO), True, id="two removals"),
        pytest.param(activity(), activity("earlier", **NO), True, id="the same activity"),
        pytest.param(activity(), change("earlier", schedule=activity().spec.schedule, **NO), False, id="no activity"),
        pytest.param(REJECTED, REJECTED, False, id="its own rejection"),
    ],
)
async def test_approvers_see_that_the_same_was_rejected_before(made, other, is_told):
    deps = holding(PRODUCTION, RELEASE, NEXT, other, made)
    assert await told(deps, made) == [("Rejected", "earlier")] * is_told


async def test_a_late_fix_takes_over_the_conditions_of_its_candidate():
    candidate = change("candidate", approvals=[approval("carl", comment="Condition: run the backup")])
    made = change(release_name="payments-2.5.0", replaces={"release": "payments-2.4.0", "train": "2026.12"})
    assert await told(holding(RELEASE, NEXT, candidate, made), made) == [("Condition", "candidate")]


async def test_a_late_fix_remembers_the_terms_of_its_candidate_when_that_change_is_deleted():
    candidate = change("candidate", together=["ledger-1.0.0"])
    made = change(release_name="payments-2.5.0", replaces={"release": "payments-2.4.0", "train": "2026.12"})
    seen = await history(holding(RELEASE, NEXT, candidate, made), made)
    assert (seen.candidate.change, seen.candidate.together) == ("candidate", ("ledger-1.0.0",))
    made = with_status(made, history=seen)
    assert (await history(holding(RELEASE, NEXT, made), made)).candidate == seen.candidate


@pytest.mark.parametrize(
    "made",
    [
        bulk_change(namespace="loans"),
        emergency(releaseRef=None, incident=None, unauthorized={"application": "payments"}),
    ],
    ids=["a bulk change in a stack", "an unauthorized change"],
)
async def test_no_history_is_written_into(made):
    assert await history(holding(RELEASE, REJECTED), made) is None


async def test_an_outage_of_the_trail_leaves_what_the_objects_show():
    deps = holding(RELEASE, REJECTED)
    deps.hub.refused["list", "AuditRecord"] = UnreachableError("timeout")
    found = await history(deps, change())
    assert (len(found.events), "timeout" in found.incomplete) == (1, True)


async def after_deletion(*rejected, target=PRODUCTION):
    """Only the audit trail knows of these changes."""
    deps = holding(target, RELEASE, OLD)
    for each in rejected:
        await seal_change(deps, put(deps, each))
        deps.store.remove(key_of(each))
    return deps


@pytest.mark.parametrize(
    ("made", "is_told"),
    [
        pytest.param(change(), True, id="new"),
        pytest.param(with_status(change(), **READ), True, id="it was deleted before this change saw it"),
        pytest.param(change(environments=["uat"]), True, id="for another environment"),
        pytest.param(change(action="Remove"), False, id="a removal"),
    ],
)
async def test_deleting_a_change_does_not_hide_its_rejection(made, is_told):
    events = (await history(await after_deletion(REJECTED), made)).events
    assert [(each.change, each.by, each.comment) for each in events] == [("earlier", "carl", "too risky")] * is_told


@pytest.mark.parametrize(("stack", "by"), [(STACK, "carl"), (ROOT, "carl"), ("loans", None)])
async def test_a_rejection_from_an_earlier_version_is_put_together_from_the_chains_that_may_have_it(stack, by):
    deps = holding(PRODUCTION, UAT, RELEASE)
    await record(deps, AuditAction.RELEASE_REJECTED, rejection_subject(RELEASE, "production"), changeName="earlier")
    await record(deps, AuditAction.REFUSED, REJECTED, stack=stack, onBehalfOf="carl")
    assert {each.by for each in (await history(deps, change())).events} == {by}


REJECTION = HistoryEvent(type="Rejected", stack=STACK, release="payments-2.4.0", change="earlier")


@pytest.mark.parametrize(
    ("status", "has_marker", "is_read"),
    [
        pytest.param({}, False, True, id="never read"),
        pytest.param({"history": ChangeHistory(incomplete="timeout")}, False, True, id="not completely"),
        pytest.param(READ | {"plan_digest": None}, False, True, id="not with a plan"),
        pytest.param(READ, False, False, id="read"),
        pytest.param(READ, True, True, id="a rejection that it does not know"),
        pytest.param({"history": ChangeHistory(events=(REJECTION,))}, True, False, id="one that it knows"),
        pytest.param(READ | {"approvals": tuple(NO["approvals"])}, True, False, id="its own"),
        pytest.param(
            {"history": ChangeHistory(events=(REJECTION.with_fields(type="Deferred"),))}, True, True, id="deferred"
        ),
    ],
)
async def test_the_trail_is_read_until_the_change_knows_what_it_has(status, has_marker, is_read):
    deps = holding(PRODUCTION, RELEASE)
    await record(deps, AuditAction.RESUMED, RELEASE)
    if has_marker:
        await record(deps, AuditAction.RELEASE_REJECTED, rejection_subject(RELEASE, "production"), changeName="earlier")
    made = with_status(change(environments=["uat", "production"]), **status)
    assert (("Resumed", "payments-2.4.0") in await told(deps, made)) == is_read


BRINGS = {"covers": (Coverage(environment="production", versions=("2.3.1", "2.4.0")),)}
OF_OLD = change("earlier", release_name="payments-2.3.1", **NO)


@pytest.mark.parametrize(
    ("made", "is_told"),
    [
        pytest.param(with_status(change(), **BRINGS), True, id="it brings the rejected release along"),
        pytest.param(change(), False, id="it does not"),
        pytest.param(with_status(change(used_by=[use("uid-1")]), **BRINGS), False, id="it was used before"),
        pytest.param(with_status(change(action="Remove"), **BRINGS), False, id="a removal"),
    ],
)
@pytest.mark.parametrize("is_deleted", [False, True])
async def test_approvers_see_that_a_predecessor_was_rejected(made, is_told, is_deleted):
    deps = await after_deletion(OF_OLD) if is_deleted else holding(PRODUCTION, RELEASE, OLD, OF_OLD)
    assert await told(deps, made) == [("PredecessorRejected", "earlier")] * is_told


def deployment(name, subject, at, **given):
    times = dict.fromkeys(("started", "deployed", "verified", "finished"), ago(at))
    about = {"release_name": subject.metadata.name, "release_digest": subject.status.digest}
    return with_status(promotion(name, phase=Phase.SUCCEEDED, **about, **times, **given), application="payments")


async def test_a_rollback_of_the_release_names_the_change_under_which_it_was_made():
    back = with_status(deployment("back", OLD, 1, action="Rollback"), change="chg-77")
    subject = pinned(passed=[deployment_record("production", promotion_uid="uid-1", deployed_at=ago(5))])
    deps = holding(
        PRODUCTION, OLD, subject, deployment("1", subject, 5), back, emergency(release_name="payments-2.3.1")
    )
    (event,) = (await history(deps, change())).events
    assert (event.type, event.promotion, event.emergency) == ("RolledBack", "back", True)


TRAINS = calendar()
PLACE = assign_train(RELEASE, TRAINS, NOW).row
ABOARD = with_status(RELEASE, trains=(PLACE,))
HOLD = freeze(
    "hold", STACK, start=f"{PLACE.production.date()}T00:00:00", end=None, environments=None, train={"name": PLACE.name}
)
WAITS = {"train": ChangeTrain(name=PLACE.name, start=PLACE.production)}


@pytest.mark.parametrize(
    ("made", "is_told"),
    [
        pytest.param(with_status(change(), **WAITS), True, id="it waits for the train"),
        pytest.param(change(), False, id="it takes no train"),
        pytest.param(with_status(change(used_by=[use("uid-1")]), **WAITS), False, id="it has left"),
        pytest.param(with_status(change(phase=ChangePhase.CANCELED), **WAITS), False, id="it has ended"),
    ],
)
async def test_approvers_see_that_their_train_is_held(made, is_told):
    assert await told(holding(TRAINS, ABOARD, HOLD), made) == [("TrainHeld", "payments-2.4.0")] * is_told


@pytest.mark.parametrize(
    ("objects", "has_ended"),
    [
        pytest.param([], False, id="it stands"),
        pytest.param([calendar(timeZone="Nowhere/Land")], False, id="an invalid calendar ends no hold"),
        pytest.param([with_spec(HOLD, lift=StatedReason(reason="go"))], True, id="lifted"),
    ],
)
async def test_a_hold_is_only_shown_as_ended_once_it_is_lifted(objects, has_ended):
    before = await history(holding(TRAINS, ABOARD, HOLD), with_status(change(), **WAITS))
    (event,) = (await history(holding(TRAINS, ABOARD, HOLD, *objects), with_status(change(), history=before))).events
    assert bool(event.ended) == has_ended


@pytest.mark.parametrize(("together", "is_told"), [(None, True), (["gone"], True), (["payments-2.5.0"], False)])
async def test_approvers_see_that_a_companion_has_left_unless_another_version_stands_in(together, is_told):
    made = with_status(change(together=together), history=ChangeHistory(together=("payments-2.3.1",)))
    assert await told(holding(RELEASE, OLD, NEXT), made) == [("LeftGroup", "payments-2.3.1")] * is_told


async def test_a_failure_outlasts_its_promotion_under_the_name_that_the_content_has_now():
    failed = promotion(
        "failed", phase=Phase.ROLLED_BACK, started=ago(2), finished=ago(1), release_digest=RELEASE.status.digest
    )
    deps = holding(PRODUCTION, RELEASE, failed)
    await seal_adverse_events(deps, STACK, [RELEASE.metadata.name])
    for each in (failed, RELEASE):
        deps.store.remove(key_of(each))
    put(deps, with_metadata(RELEASE, name="again", uid="again"))
    events = (await history(deps, change(release_name="again"))).events
    assert [(each.promotion, each.release) for each in events] == [("failed", "again")]
    assert await told(deps, change(release_name="again", action="Remove")) == []


@pytest.mark.parametrize(("environments", "objects"), [(["production"], []), (["uat"], [PRODUCTION])])
async def test_a_rejection_is_found_for_an_environment_that_the_change_names_or_that_exists(environments, objects):
    deps = holding(RELEASE, *objects)
    await record(deps, AuditAction.RELEASE_REJECTED, rejection_subject(RELEASE, "production"), changeName="earlier")
    await record(deps, AuditAction.REFUSED, promotion("earlier"), onBehalfOf="quinn")
    events = (await history(deps, change(environments=environments))).events
    assert [(each.change, each.by) for each in events] == [("earlier", None)]


async def test_a_change_whose_release_is_gone_has_a_history_too():
    assert await told(holding(REJECTED), change()) == [("Rejected", "earlier")]
