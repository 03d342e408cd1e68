"""What stays with a release digest: failures, holds, and adverse events, and which changes they stop."""

from dataclasses import replace
from datetime import datetime

import pytest

from lockflight.api import reasons
from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import Tier
from lockflight.api.evidence import EvidenceWord
from lockflight.api.failures import MAX_EARLIER_FAILURES, EarlierEvents, EvidenceFailure
from lockflight.api.history import EventType, HistoryEvent
from lockflight.api.promotion import Phase, SignOff
from lockflight.api.release_record import AdverseEvent, RecordedPromotion
from lockflight.policy.approvals.pauses import with_inherited_pauses
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.changes import adverse_events as adverse
from lockflight.policy.changes.account.outcome import untold_setbacks
from lockflight.policy.changes.background.text import story_of
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.releases import lasting_record
from tests.unit.policy.builders import (
    FIVE,
    IMAGE,
    NOW,
    PLAN_DIGEST,
    STACK,
    approval,
    change,
    deployment_record,
    digest,
    promotion,
    release,
    use,
)
from tests.unit.policy.catalog import patch_world
from tests.unit.policy.tables.cases import (
    STOP,
    ago,
    approved,
    judge,
    reading,
    seen_at,
    ticket,
    watch,
    with_spec,
    with_status,
    with_tickets,
)

OURS = digest("payments-2.4.0")
OWN = "uid-own"
USED = change(used_by=(use(OWN),))


def event(kind, environment="production", source="uid-other", **given):
    facts = {"id": "a", "application": "payments", "release_digest": OURS, "at": ago(5), **given}
    place = {"environments": (environment,), "in_production": environment.startswith("production")}
    happened = HistoryEvent.model_construct(type=EventType[kind], change="chg-1")
    return AdverseEvent.model_construct(**facts, **place, source_uid=source, event=happened)


def objection(happened, made, target, own_change):
    effective = replace(patch_world().effective, name=target)
    return adverse.standard_objection([happened], made, effective, own_change, {})


@pytest.mark.parametrize(
    ("happened", "target", "made", "objects"),
    [
        (event("FAILED"), "production", None, True),
        (event("FAILED"), "uat", None, True),
        (event("FAILED", "uat"), "uat", None, True),
        *((event(kind, "uat"), "production", None, False) for kind in ("FAILED", "BACKED_OUT", "ROLLED_BACK")),
        *((event(kind, "uat"), "production", USED, True) for kind in ("UNHEALTHY", "REJECTED", "HELD", "CONDITION")),
        (event("FAILED", source=OWN), "production", USED, False),
        (event("HELD", source=USED.metadata.uid), "production", USED, False),
        (event("UNHEALTHY", source=OWN), "production", USED, False),
        (event("SIGN_OFF_REJECTED", source=OWN), "production", USED, True),
    ],
)
def test_an_adverse_event_excludes_standard_changes_unless_it_is_routine_or_their_own(happened, target, made, objects):
    assert bool(objection(happened, release(passed=()), target, made)) is objects


@pytest.mark.parametrize(
    ("proof", "at", "objects"),
    [
        (deployment_record("production", deployed_at=ago(4), signed_off_at=None), ago(5), False),
        (deployment_record("production", deployed_at=ago(5), verified_at=NOW), ago(5), True),
        (deployment_record("production", deployed_at=ago(4), verified_at=None), ago(5), True),
        (deployment_record("uat", deployed_at=ago(4)), ago(5), True),
        (deployment_record("production"), None, True),
    ],
)
def test_a_verified_deployment_after_an_adverse_event_answers_it(proof, at, objects):
    made = release(passed=(proof,))
    assert bool(objection(event("FAILED", at=at), made, "production", None)) is objects


@pytest.mark.parametrize("given", [{"rejected_changes": ("chg-1",)}, {"adverse_events": (event("BACKED_OUT"),)}])
def test_gate_standard_pattern_is_closed_by_what_stands_against_the_release(given):
    assert judge(reasons.STANDARD_PATTERN, patch_world(**given)).reason == reasons.PATTERN_EXCEEDED


def since_creation(**given):
    return with_status(change(used_by=(use(OWN),), **given), earlier_events=EarlierEvents(ids=(f"{STACK}/before",)))


ONE, TWO = since_creation(), since_creation(environments=["production", "production-2"])


@pytest.mark.parametrize(
    ("made", "happened", "voids"),
    [
        (ONE, event("FAILED", "uat"), True),
        (ONE, event("UNHEALTHY", "uat"), True),
        (ONE, event("REJECTED", "uat"), True),
        (ONE, event("FAILED", id="before"), False),
        (ONE, event("HELD"), False),
        (ONE, event("CONDITION"), False),
        (ONE, event("ROLLED_BACK"), True),
        (ONE, event("ROLLED_BACK", "uat"), False),
        (with_spec(ONE, environments=("shop/uat",)), event("ROLLED_BACK", "uat"), True),
        (since_creation(action="Remove"), event("FAILED"), False),
        (ONE, event("SIGN_OFF_REJECTED", source=OWN), True),
        (ONE, event("UNHEALTHY", source=OWN), False),
        (TWO, event("UNHEALTHY", source=OWN), True),
        (TWO, event("ROLLED_BACK", source=OWN), True),
        (TWO, event("ROLLED_BACK", "uat", source=OWN), False),
        (TWO, event("FAILED", source=OWN), False),
        # The operator sees the change for the first time.
        (change(seen=ago(5)), event("FAILED"), True),
        (change(seen=ago(5)), event("FAILED", at=None), True),
        (change(seen=ago(4)), event("FAILED"), False),
        (with_status(change(), observed=seen_at(ago(6), ago(4))), event("FAILED"), True),
        (change(seen=ago(6), approvals=()), event("FAILED"), False),
        (change(seen=ago(6), generation=2), event("FAILED"), False),
        (change(seen=ago(6), approvals=(approval("a"), approval("a", decision="Withdrawn"))), event("FAILED"), False),
    ],
)
def test_an_adverse_event_voids_the_approvals_that_were_given_without_knowing_it(made, happened, voids):
    known = adverse.with_voiding_events(with_status(made, known_failures=("old",)), {STACK: [happened]})
    assert known.status.known_failures == (("old", f"{STACK}/a") if voids else ("old",))
    assert adverse.with_voiding_events(made, {}) == made


TIERS = {"local": Tier.LOCAL, "uat": Tier.UAT, "production": Tier.PRODUCTION}
CONDITIONAL, ANSWER = approval("alice", comment="Condition: a backup"), approval("bob", confirms=[0])


def conditional(*later, **status):
    observed = seen_at(*[NOW] * (1 + len(later)), enforces_condition=True)
    return with_status(change(approvals=(CONDITIONAL, *later)), **{"observed": observed, **status})


DEFERRAL = approval("alice", decision="Withdrawn").with_fields(deferred=True)
UNMET = (ApprovalCondition(index=0, role="cab", by="alice", text="a backup"),)


@pytest.mark.parametrize(
    ("made", "shown"),
    [
        (change(), []),
        (change(approvals=(approval("alice"), approval("bob", decision="Rejected"))), [("REJECTED", False)]),
        (with_tickets(change(), ticket(reading=reading(approval="Rejected"))), [("REJECTED", False)]),
        (with_tickets(change(), ticket()), []),
        (change(hold=STOP), [("HELD", False)]),
        (change(hold=STOP, phase=ChangePhase.REJECTED), [("HELD", False)]),
        (change(hold=STOP, phase=ChangePhase.CLOSED), [("HELD", False)]),
        (change(hold=STOP, action="Remove"), []),
        (change(generation=2), [("HELD", True)]),
        (conditional(), [("CONDITION", False)]),
        (conditional(approval("quinn", "qa")), [("CONDITION", False)]),
        (conditional(ANSWER, approval_conditions=UNMET), [("CONDITION", False)]),
        (conditional(ANSWER, approval_conditions=(UNMET[0].with_fields(confirmed_by="bob"),)), [("CONDITION", True)]),
        (conditional(ANSWER, unmet_conditions=UNMET), [("CONDITION", False)]),
        (change(approvals=(DEFERRAL,)), [("DEFERRED", False)]),
        (change(approvals=(DEFERRAL, approval("alice"))), [("DEFERRED", True)]),
        *((conditional(ANSWER, phase=phase), []) for phase in (None, ChangePhase.CANCELED, ChangePhase.REVIEW)),
        (conditional(ANSWER, plan_digest=None), []),
        (conditional(ANSWER, observed=()), []),
    ],
)
def test_adverse_events_of_a_change_are_its_rejection_and_its_pauses(made, shown):
    events = list(adverse.events_in_objects(release(), [made], [], [], TIERS))
    assert [(each.event.type.name, each.lifted) for each in events] == shown
    assert all(each.in_production and each.environments == ("production",) for each in events)


REJECTION = SignOff(role="qa", decision="Rejected", by="quinn", generation=1, plan_digest=PLAN_DIGEST)
VERIFIED = {"deployed": ago(3), "verified": ago(3)}


def ended(phase, **given):
    return promotion(**{"to": "uat", "phase": phase, "started": ago(4), "finished": ago(2), **given})


@pytest.mark.parametrize(
    ("tried", "shown"),
    [
        (ended(Phase.SUCCEEDED, **VERIFIED), []),
        (ended(Phase.FAILED), ["FAILED"]),
        (ended(Phase.ROLLED_BACK), ["BACKED_OUT"]),
        (with_status(ended(Phase.SUCCEEDED, **VERIFIED), watch=watch()), ["UNHEALTHY"]),
        (ended(Phase.REJECTED, sign_offs=(REJECTION,), **VERIFIED), ["SIGN_OFF_REJECTED"]),
        (ended(Phase.FAILED, to="local"), []),
        (ended(Phase.FAILED, action="Rollback"), []),
        (ended(Phase.FAILED, action="Remove"), []),
        (ended(Phase.FAILED, release_digest=digest("other")), []),
    ],
)
def test_adverse_events_of_a_promotion_are_those_of_a_deployment_of_this_content(tried, shown):
    events = list(adverse.events_in_objects(release(), [], [tried], [], TIERS))
    assert [(each.event.type.name, each.environments, each.in_production) for each in events] == [
        (kind, ("uat",), False) for kind in shown
    ]


HELD, LIFTED = event("HELD"), event("HELD", lifted=True)


@pytest.mark.parametrize(
    ("recorded", "shown", "stands", "keys"),
    [
        ({}, [HELD], True, ["a/0"]),
        ({}, [LIFTED], False, []),
        ({"a": HELD}, [], True, []),
        ({"a": HELD}, [HELD], True, []),
        ({"a": HELD}, [LIFTED], False, ["a/1"]),
        ({"a": LIFTED}, [HELD], True, ["a/1"]),
        ({"a": event("HELD", release_digest=digest("other"))}, [], False, []),
    ],
)
def test_an_adverse_event_stands_until_its_object_lifts_it(recorded, shown, stands, keys):
    assert bool(adverse.standing_events(release(), recorded, shown)) is stands
    assert [each.key for each in adverse.adverse_entries(release(), recorded, shown, NOW)] == keys


def record(action, **facts):
    return AuditRecordSpec.model_construct(action=action, facts=facts, sequence=7)


@pytest.mark.parametrize(
    ("action", "what", "rejects"),
    [
        (AuditAction.REFUSED, None, True),
        (AuditAction.WITHDRAWN, "Rejected", False),
        (AuditAction.TICKET_UPDATED, "Rejected", True),
        (AuditAction.TICKET_UPDATED, "Approved", False),
    ],
)
def test_a_lasting_rejection_comes_from_a_person_or_a_ticket(action, what, rejects):
    assert (
        lasting_record.is_rejection(AuditEntry(action, lasting_record.digest_subject(release()), facts={"event": what}))
        is rejects
    )


def test_a_lasting_hold_ends_with_the_next_record():
    assert lasting_record.recorded_hold(record(AuditAction.PUT_ON_HOLD, comment="wait")).reason == "wait"
    assert lasting_record.recorded_hold(record(AuditAction.RESUMED)) is lasting_record.recorded_hold(None) is None


def reported(*results):
    words = (EvidenceWord(type="load", result=each, by="ci", reason="why", release_digest=OURS) for each in results)
    return with_status(release(), evidence=tuple(words), legacy_evidence=0)


def test_lasting_failures_are_recorded_when_they_change_and_a_replacement_stays():
    first = record(AuditAction.EVIDENCE_FAILED, **lasting_record.failures_entry(reported("Failed"), None).facts)
    second = record(
        AuditAction.EVIDENCE_FAILED, **lasting_record.failures_entry(reported("Failed", "Passed"), first).facts
    )
    assert [each.replaced_by for last in (first, second) for each in lasting_record.recorded_failures(last)] == [
        None,
        "Passed",
    ]
    for made, last in ((reported(), None), (reported("Failed"), first), (reported("Failed"), second)):
        assert lasting_record.failures_entry(made, last) is None


def test_lasting_failures_return_to_a_release_unless_it_has_them_and_those_that_stand_are_kept_first():
    own = lasting_record.recorded_failures(
        record(None, **lasting_record.failures_entry(reported("Failed"), None).facts)
    )
    assert lasting_record.with_earlier_failures(reported("Failed"), own).status.earlier_failures is None
    standing = lasting_record.with_earlier_failures(reported("Passed"), own)
    replaced = [EvidenceFailure(id=f"n{n}", type="load", replaced_by="Passed") for n in range(MAX_EARLIER_FAILURES)]
    assert lasting_record.with_earlier_failures(standing, replaced).status.earlier_failures[-1] == own[0].with_fields(
        older_entries=1
    )


@pytest.mark.parametrize(
    ("to", "phase", "is_adverse"),
    [("integration", Phase.FAILED, True), ("production", Phase.ABORTED, True), ("uat", Phase.ABORTED, False)],
)
def test_an_abort_is_an_adverse_event_only_in_production(to, phase, is_adverse):
    assert bool(list(adverse.events_in_objects(release(), [], [ended(phase, to=to)], [], TIERS))) is is_adverse


def deployment(its_promotion):
    return Deployment("payments-2.4.0", NOW, promotion=its_promotion)


@pytest.mark.parametrize(
    ("given", "is_adverse"),
    [
        ({}, True),
        ({"environment": "integration"}, True),
        ({"deployment": deployment(ended(Phase.SUCCEEDED))}, True),
        ({"deployment": deployment(ended(Phase.SUCCEEDED, release_digest=digest("other")))}, False),
        ({"environment": "local"}, False),
        ({"state": State.REMOVED}, False),
        ({"cause": None}, False),
    ],
)
def test_a_rollback_of_this_content_is_an_adverse_event(given, is_adverse):
    rollback = deployment(promotion(action="Rollback"))
    outcome = Outcome("uat", "payments-2.4.0", "2.4.0", State.ROLLED_BACK, NOW, cause=rollback)
    assert bool(list(adverse.events_in_objects(release(), [], [], [replace(outcome, **given)], TIERS))) is is_adverse


def test_the_account_of_a_change_tells_of_a_rollback_whose_promotion_was_deleted():
    outcome = Outcome("production", "payments-2.4.0", "2.4.0", State.ROLLED_BACK, NOW)
    assert untold_setbacks([outcome], story_of(change())) == [outcome]


def test_the_adverse_events_of_a_change_keep_their_id_when_the_release_gets_other_content():
    made = change(hold=STOP, environments=["uat", "production"])

    def events(content):
        tried = ended(Phase.FAILED, release_digest=digest(content))
        return list(
            adverse.events_in_objects(with_status(release(), digest=digest(content)), [made], [tried], [], TIERS)
        )

    assert [first.id == second.id for first, second in zip(events("a"), events("b"), strict=True)] == [True, False]
    assert (events("a")[0].in_production, events("a")[0].event.comment) == (True, STOP["reason"])


@pytest.mark.parametrize(("phase", "at"), [(ChangePhase.CANCELED, ago(1)), (ChangePhase.ON_HOLD, None), (None, None)])
def test_the_hold_of_a_change_that_has_ended_is_an_adverse_event_of_that_time(phase, at):
    times = [each for age in (1, 9) for each in approved(change(), since=ago(age)).status.conditions]
    made = with_status(change(hold=STOP, phase=phase), conditions=tuple(times))
    shown = list(adverse.events_in_objects(release(), [made], [], [], TIERS))
    (entry,) = adverse.adverse_entries(release(), {}, shown, NOW)
    assert (shown[0].at, datetime.fromisoformat(entry.facts["adverseEvent"]["at"])) == (at, at or NOW)


@pytest.mark.parametrize(
    ("start", "images"), [(None, ()), (record(None, plan={"components": [{"images": [IMAGE]}]}), (IMAGE,))]
)
def test_a_lasting_proof_has_the_times_and_images_on_record_but_no_sign_off(start, images):
    facts = {
        "environment": "uat",
        "release_digest": OURS,
        "promotion_uid": OWN,
        "started_at": ago(2),
        "verified_at": NOW,
    }
    proof = lasting_record.earlier_deployment_record(
        RecordedPromotion.model_construct(**facts), FIVE[3], start
    ).as_deployment_record()
    assert (proof.deployed_at, proof.verified_at, proof.signed_off_at, proof.images) == (ago(2), NOW, None, images)


def test_the_subjects_of_lasting_records_keep_the_names_under_which_they_are_stored():
    assert lasting_record.digest_subject(release()).uid == "910365586a0fa1950776eca6a86d23d5"
    assert lasting_record.rejection_subject(release(), "production").uid == "907b1d1e052dcda22e3a97ced3a9a5fd"


@pytest.mark.parametrize(
    ("given", "inherits"),
    [
        ({}, False),
        ({"to": "uat"}, True),
        ({"changeRequestRef": {"name": "chg-1042"}}, False),
        ({"changeRequestRef": {"name": "other"}}, True),
        ({"phase": Phase.SUCCEEDED}, True),
        ({"action": "Deploy"}, True),
    ],
)
def test_a_change_inherits_the_hold_of_another_unless_a_rollback_is_open_under_it(given, inherits):
    events = list(adverse.events_in_objects(release(), [change("held", hold=STOP)], [], [], TIERS))
    found = with_inherited_pauses(change(), {STACK: events}, [promotion(**{"action": "Rollback", **given})])
    assert [each.change for each in found.status.inherited_pauses or ()] == ["held"] * inherits
