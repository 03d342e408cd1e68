"""What the approvals of a change, its reviews, and sign-offs are bound to, and who is barred from them."""

from dataclasses import replace

import pytest

from lockflight.api.change_records import FindingStatus, Submission
from lockflight.api.changerequest import ChangePhase, Observed
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import INDEPENDENCE_LABEL, RiskLevel
from lockflight.api.coverage import Contribution, Coverage
from lockflight.api.promotion import Attestation, Phase, SignOff
from lockflight.api.reviews import SourceReading
from lockflight.api.tickets import TicketApprover
from lockflight.policy.approvals import decisions
from lockflight.policy.approvals.conditions import condition_of, enforced_conditions, remark_of
from lockflight.policy.approvals.required import freeze_was_edited, merge_role_counts, rules_needing_approval
from lockflight.policy.approvals.separation_of_duties import (
    barred_from_approving,
    barred_from_reviewing,
    lacks_submission,
)
from lockflight.policy.approvals.train_window import TrainWindow
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import (
    EVERYBODY,
    FIVE,
    NOW,
    PLAN_DIGEST,
    ROOT,
    STACK,
    approval,
    calendar,
    change,
    digest,
    emergency,
    environment,
    freeze,
    hours,
    meta,
    promotion,
    release,
    reviewed,
    use,
    world,
)
from tests.unit.policy.catalog import standard
from tests.unit.policy.tables.cases import (
    CONNECTOR,
    NORMAL,
    ROBOT,
    SECOND,
    ago,
    controlled,
    effective,
    needs,
    reading,
    seen_at,
    ticket,
    with_metadata,
    with_status,
    with_tickets,
)

ALICE = "alice@example"
ONE = change(approvals=(approval(ALICE),))
PRODUCTION = effective()
ITSM = effective(controlled(changeSystemRef={"name": "itsm"}))
OTHER_SYSTEM = effective(controlled(changeSystemRef={"name": "jira"}))
INDEPENDENT = effective(controlled(independence="Function"))
UNCONTROLLED = effective(FIVE[3])


def approvals_of(made, *environments, **given):
    full = {"release": release(), "plan_digest": made.status.plan_digest, **given}
    return decisions.change_approvals(made, needs(cab=1), environments or (PRODUCTION,), **full)


def count(made, *environments, **given):
    return approvals_of(made, *environments, **given).count(EVERYBODY, NOW)


def lasting(period):
    return effective(controlled(normal={**NORMAL, "validFor": period}))


def train(valid_for=None, boarded_at=None):
    return TrainWindow("2026.12", NOW + hours(5), NOW + hours(9), "UTC", valid_for, boarded_at)


SCHEDULED = change(approvals=(approval(ALICE),), schedule={"start": NOW, "end": NOW + hours(3)})


@pytest.mark.parametrize(
    ("made", "environments", "on", "until"),
    [
        (ONE, (), None, NOW + hours(167)),
        (ONE, (UNCONTROLLED,), None, NOW + hours(167)),
        (ONE, (lasting("200h"), lasting("5h"), UNCONTROLLED), None, NOW + hours(4)),
        (ONE, (lasting("200h"), effective(environment(changeControl={}))), None, NOW + hours(199)),
        (ONE, (), train(), NOW + hours(9)),
        (ONE, (), train(hours(168)), NOW + hours(167)),
        (ONE, (), train(boarded_at=NOW), None),
        (SCHEDULED, (), None, NOW + hours(3)),
        (SCHEDULED, (), train(boarded_at=NOW), NOW + hours(3)),
    ],
)
def test_approvals_last_for_the_schedule_the_train_or_the_shortest_validity(made, environments, on, until):
    assert count(made, *environments, train=on).until == until


@pytest.mark.parametrize(("before_creation", "counts"), [(hours(1) / 6, True), (hours(1) / 6 + SECOND, False)])
def test_an_approval_from_before_the_object_was_created_is_void(before_creation, counts):
    assert count(with_metadata(ONE, creation_timestamp=ago(1) + before_creation)).complete is counts
    assert count(with_metadata(ONE, creation_timestamp=None)).complete


@pytest.mark.parametrize(
    ("then", "base_then", "base_now", "counts"),
    [
        (RiskLevel.LOW, digest("a"), digest("b"), False),
        (RiskLevel.LOW, digest("a"), digest("a"), True),
        (RiskLevel.HIGH, digest("a"), digest("b"), True),
        (None, digest("a"), digest("b"), True),
        (RiskLevel.LOW, None, digest("b"), True),
        (RiskLevel.LOW, digest("a"), None, True),
    ],
)
def test_an_approval_ends_when_another_running_release_raises_the_risk(then, base_then, base_now, counts):
    made = with_status(ONE, observed=seen_at(ago(1), risk=then, base=base_then))
    assert count(made, risk=RiskLevel.HIGH, base=base_now).complete is counts


@pytest.mark.parametrize(
    ("entry", "rejected_by"),
    [
        (approval("bob", decision="Rejected", generation=0), "bob"),
        (approval("dan", decision="Rejected", generation=0, on_behalf_of="bob"), "bob"),
        (approval(None, decision="Rejected", generation=0), "an unknown user"),
        (approval("bob", decision="Rejected", generation=None), ""),
        (approval("bob", decision="Rejected", plan_digest=digest("other")), ""),
        (approval("bob", decision="Withdrawn", generation=0), ""),
    ],
)
def test_an_edit_does_not_undo_a_rejection(entry, rejected_by):
    assert count(change(approvals=(approval(ALICE), entry))).rejected_by == rejected_by


def relaying(*names):
    return effective(controlled(relays=names))


@pytest.mark.parametrize(
    ("environments", "relays"),
    [((relaying("a", "b"), relaying("b")), {"b"}), ((relaying("a"), UNCONTROLLED), set()), ((), set())],
)
def test_a_relay_has_to_be_named_by_every_environment(environments, relays):
    made = decisions.change_approvals(ONE, (), environments, release=None, plan_digest=None)
    assert made.authority.relays == relays


BULK = change(releaseRef=None, releases=[{"stack": name, "name": "r"} for name in ("a", "b")])


@pytest.mark.parametrize(
    ("made", "environments", "stack", "namespaces"),
    [
        (ONE, (PRODUCTION, UNCONTROLLED), None, ()),
        (ONE, (PRODUCTION, INDEPENDENT), None, (STACK,)),
        (BULK, (INDEPENDENT,), None, ("a", "b")),
        (BULK, (INDEPENDENT,), "b", ("b",)),
    ],
)
def test_independent_approvers_do_not_release_in_the_stacks_of_the_change(made, environments, stack, namespaces):
    assert approvals_of(made, *environments, stack=stack).authority.not_releasing_in == namespaces


@pytest.mark.parametrize(
    ("rules", "label", "is_problem"),
    [(INDEPENDENT, "", True), (INDEPENDENT, "Person", True), (INDEPENDENT, "Function", False), (ITSM, "", False)],
)
def test_independence_needs_the_label_that_enforces_it(rules, label, is_problem):
    assert bool(decisions.separation_unenforced(rules, {INDEPENDENCE_LABEL: label})) is is_problem


RELAYED = approval(CONNECTOR, on_behalf_of=ALICE).with_fields(ticket=ticket().key)


def holders(**given):
    holder = {"decision": "1", "account": "alice", "person": ALICE, "role": "cab", "basis": "Group", **given}
    return ticket(reading=reading(approvers=(TicketApprover(**holder),)))


@pytest.mark.parametrize(
    ("tickets", "environments", "counts"),
    [
        ((ticket(),), (ITSM,), True),
        ((ticket(reading=None),), (ITSM, UNCONTROLLED), True),
        ((ticket(key="older"), ticket()), (ITSM,), True),
        ((ticket(), ticket(key="newer", generation=2)), (ITSM,), False),
        ((ticket(plan_digest=digest("other")),), (ITSM,), False),
        ((ticket(id=None),), (ITSM,), False),
        ((ticket(key="another"),), (ITSM,), False),
        ((ticket(key="older"), ticket(by=ROBOT)), (ITSM,), False),
        ((ticket(),), (OTHER_SYSTEM,), False),
        ((ticket(),), (ITSM, OTHER_SYSTEM), False),
        ((ticket(),), (ITSM, PRODUCTION), False),
        ((holders(),), (ITSM,), True),
        ((holders(role="qa"),), (ITSM,), False),
        ((holders(person="bob@example"),), (ITSM,), False),
        ((holders(refusal="has left"),), (ITSM,), False),
        ((holders(name_is_editable=True),), (ITSM,), True),
        ((holders(account="rita"),), (ITSM,), True),
        ((holders(account="Rita", name_is_editable=True),), (ITSM,), False),
        ((holders(account="rita@example", name_is_editable=True),), (ITSM,), False),
    ],
)
def test_a_relayed_approval_rests_on_the_last_ticket_for_this_plan(tickets, environments, counts):
    assert count(with_tickets(change(approvals=(RELAYED,)), *tickets), *environments).complete is counts


@pytest.mark.parametrize(
    ("entry", "counts"),
    [(approval("bob"), True), (RELAYED.with_fields(ticket=None), False), (RELAYED.with_fields(by=ROBOT), False)],
)
def test_only_the_connector_speaks_for_a_ticket_and_only_for_that(entry, counts):
    rules = effective(controlled(changeSystemRef={"name": "itsm"}, relays=[ROBOT]))
    assert count(with_tickets(change(approvals=(entry,)), holders()), rules).complete is counts


REJECTING = ticket(reading=reading(approval="Rejected"))


@pytest.mark.parametrize(
    ("last", "plan", "rejects"),
    [
        (REJECTING, ONE.status.plan_digest, True),
        (REJECTING.with_fields(by=None), ONE.status.plan_digest, False),
        (REJECTING.with_fields(plan_digest=None), None, False),
        (ticket(reading=reading(approval="Pending")), ONE.status.plan_digest, False),
    ],
)
def test_a_rejected_ticket_for_this_plan_rejects_the_change(last, plan, rejects):
    assert bool(count(with_tickets(ONE, last), ITSM, plan_digest=plan).rejected_by) is rejects


def test_a_review_from_before_the_last_use_does_not_count():
    first, second = reviewed(), reviewed("carl@example")
    uses = (use("a"), use("b").with_fields(earlier_reviews=1))
    for used_by, counted in (((), (first, second)), (uses[:1], (first, second)), (uses, (second,))):
        made = change(review=(first, second), used_by=used_by)
        assert decisions.reviews(made, None).evaluate_entries(EVERYBODY)[0] == counted


def test_a_result_counts_for_its_step_or_verification_in_its_role():
    def result(**given):
        bound = {"role": "dba", "result": "Passed", "by": ROBOT, "generation": 1, "plan_digest": PLAN_DIGEST}
        return Attestation(**{**bound, **given})

    step, check = result(step="a"), result(verification="a")
    made = with_status(promotion(), attestations=(step, check, result(step="a", role="qa"), result(step="b")))
    assert decisions.attestations(made, "dba", step="a").evaluate_entries(EVERYBODY)[0] == (step,)
    assert decisions.attestations(made, "dba", verification="a").evaluate_entries(EVERYBODY)[0] == (check,)
    assert decisions.attestations(with_status(made, plan=None), "dba", step="a").evaluate_entries(EVERYBODY)[0] == ()


GOVERNED = environment(governance={"approvals": [{"role": "cab"}]})


@pytest.mark.parametrize(
    ("rules", "stack", "namespaces"),
    [
        (None, "shop", ()),
        (PRODUCTION, "shop", ()),
        (INDEPENDENT, "shop", (STACK, "shop")),
        (INDEPENDENT, None, (STACK,)),
        (effective(GOVERNED), "shop", (STACK, "shop")),
    ],
)
def test_governance_or_independence_keeps_approvers_of_a_pattern_from_releasing(rules, stack, namespaces):
    assert decisions.pattern_approvals(standard(), (), stack, rules).authority.not_releasing_in == namespaces


def approved_by(rule, name):
    return with_status(rule, approvals=(approval(name),))


SYSTEM = ChangeSystem.model_validate(
    {
        "metadata": meta("itsm", ROOT),
        "spec": {"type": "ServiceNow", "url": "https://itsm.example", "secretRef": {"name": "itsm"}},
    }
)
SIGNED = with_status(promotion(), sign_offs=(SignOff(role="qa", decision="Approved", by="quinn", generation=1),))
CI = "ci-robot@example"
NEEDS_EVIDENCE = {"environment": environment(entry={"evidence": ["unit-tests"]})}


@pytest.mark.parametrize(
    ("given", "users"),
    [
        ({}, set()),
        ({"changes": (ONE,)}, {ALICE}),
        ({"route_changes": (ONE,)}, {ALICE}),
        ({"promotion": SIGNED}, set()),
        ({"promotion": with_status(SIGNED, phase=Phase.AWAITING_SIGN_OFF)}, {"quinn"}),
        ({"promotion": with_status(SIGNED, phase=Phase.AWAITING_SIGN_OFF), "release": None}, set()),
        (NEEDS_EVIDENCE, {CI}),
        (NEEDS_EVIDENCE | {"release": None}, set()),
        ({"environment": approved_by(GOVERNED, "gus")}, {"gus"}),
        (NEEDS_EVIDENCE | {"promotion": promotion(action="Rollback")}, set()),
        ({"effective": None, "change_system": SYSTEM}, set()),
        ({"standard_change": standard("sam")}, {"sam"}),
        ({"change_system": approved_by(SYSTEM, "sue")}, set()),
        (
            {"change_system": approved_by(SYSTEM, "sue"), "environment": approved_by(GOVERNED, "gus")},
            {"sue", "gus"},
        ),
    ],
)
def test_the_rights_of_everybody_who_has_decided_something_are_asked_for(given, users):
    assert {each.user for each in decisions.questions(world(**{"changes": (), **given}))} == users


def test_everybody_who_made_the_release_or_the_change_is_barred():
    found = SourceReading.model_construct(authors=("Gil <gil@example>",))
    made = with_status(release(source={"authors": ["Ann <ann@example>"], "startedBy": "sid"}), source=found)
    covers = (Coverage(environment="production", authors=(Contribution(name="olga", versions=("2.3.9",)),)),)
    submissions = (Submission(role="requester", by="sue"), Submission(role="requester"))
    asked = with_status(change(editors=["ed"], submissions=submissions, implementer="ivy"), covers=covers)
    authors = {CI, "sid", "olga", "ann@example", "ann <ann@example>", "gil@example", "gil <gil@example>"}
    barred = {*authors, "rita@example", "jo@example", "ed", "sue"}
    assert set(barred_from_approving(asked, made)) == barred
    findings = (FindingStatus.model_construct(changed_by="hal"), FindingStatus.model_construct())
    assert set(barred_from_reviewing(with_status(asked, findings=findings), made)) == {*barred, "ivy", "hal"}
    assert set(decisions.sign_offs(with_status(SIGNED, covers=covers[0]), None, made).barred) == authors
    assert not barred_from_reviewing(change(creator=None, requestedBy=None), release(source=None, creator=None))


def submitted(by, generation=1):
    return {"creator": ROBOT, "submissions": (Submission(role="requester", by=by, generation=generation),)}


@pytest.mark.parametrize(
    ("given", "lacks"),
    [
        ({}, False),
        ({"creator": None}, False),
        ({"creator": ROBOT}, True),
        (submitted("sue@example"), False),
        (submitted("sue@example", generation=0), True),
        (submitted(ROBOT), True),
        (submitted(None), True),
        # Approved while its creator counted as a person.
        ({"creator": "kubernetes-admin"}, False),
        ({"creator": "kubernetes-admin", "phase": ChangePhase.IMPLEMENT}, False),
        ({"creator": "kubernetes-admin", "phase": ChangePhase.REVIEW}, False),
        ({"creator": "kubernetes-admin", "phase": ChangePhase.AUTHORIZE}, True),
        ({"creator": "kubernetes-admin", "approvals": (approval(ALICE), approval(ALICE, generation=0))}, False),
        ({"creator": "kubernetes-admin", "generation": 2}, True),
        ({"creator": "kubernetes-admin", "approvals": (approval(ALICE, decision="Withdrawn"),)}, True),
    ],
)
def test_a_person_submits_each_generation_of_a_programs_change(given, lacks):
    assert lacks_submission(change(**given)) is lacks


def test_each_role_needs_its_largest_count():
    assert merge_role_counts([needs(cab=1, qa=2), needs(cab=3, qa=1)]) == needs(cab=3, qa=2)


@pytest.mark.parametrize(("named_by_baseline", "namespaces"), [({"name": "bank"}, (ROOT,)), (None, (STACK, ROOT))])
def test_a_stack_cannot_replace_the_calendar_of_its_baseline_with_a_namesake(named_by_baseline, namespaces):
    own = environment(calendarRef={"name": "bank"})
    baseline = environment(namespace=ROOT, calendarRef=named_by_baseline)
    assert merge_baseline(own, baseline, [own]).calendar_namespaces(STACK, ROOT) == namespaces


def test_the_oldest_baseline_of_a_tier_counts():
    older = with_metadata(environment("z"), creation_timestamp=ago(99))
    lower = with_metadata(FIVE[3], creation_timestamp=ago(999))
    assert baseline_for_tier([environment("a"), older, lower], older.spec.tier) is older


def test_governed_rules_include_the_calendar_and_edited_freezes():
    edited, kept = with_metadata(freeze(), generation=2), calendar()
    s = world(environment=GOVERNED, calendar=kept, freezes=(freeze(), edited))
    assert (freeze_was_edited(edited), rules_needing_approval(s)) == (True, (GOVERNED, kept, edited))
    for without in (replace(s, effective=PRODUCTION), replace(s, effective=None), replace(s, environment=None)):
        assert rules_needing_approval(without) == ()


@pytest.mark.parametrize(
    ("comment", "decision", "condition", "remark"),
    [
        (" CONDITION : a backup; Comment: fine", "Approved", "a backup", "fine"),
        ("Condition:; Comment: a backup", "Approved", "; Comment: a backup", "a backup"),
        ("Condition: a backup", "Rejected", None, "Condition: a backup"),
        ("Note: a backup", "Approved", None, "Note: a backup"),
        ("Condition: ", "Approved", None, "Condition: "),
        (None, "Approved", None, None),
    ],
)
def test_conditions_are_read_from_the_comment_of_an_approval(comment, decision, condition, remark):
    entry = approval(ALICE, decision=decision, comment=comment)
    assert (condition_of(entry), remark_of(entry)) == (condition, remark)


@pytest.mark.parametrize(
    ("made", "role", "observed", "is_enforced"),
    [
        (change(used_by=(use("a"),)), "cab", (), True),
        (change(used_by=(use("a"),), type="Standard"), "cab", (), True),
        (emergency(), "cab", (), True),
        (emergency(used_by=(use("a"),)), "ecab", (), True),
        (emergency(used_by=(use("a"),)), "cab", (), False),
        (change(), "cab", (Observed(index=0, at=NOW),), False),
        (change(), "cab", (Observed(index=0, at=NOW, enforces_condition=True),), True),
    ],
)
def test_conditions_bind_unless_they_come_with_a_ratification_or_were_seen_as_notes(made, role, observed, is_enforced):
    entries = (approval(ALICE, role, comment="Condition: a backup"), approval("bob"))
    made = with_status(made, approvals=entries, observed=observed, required_approvals=needs(ecab=1))
    assert enforced_conditions(made) == ({0: "a backup"} if is_enforced else {})


def test_approvers_may_release_where_only_persons_have_to_be_independent():
    assert approvals_of(ONE, effective(controlled(independence="Person"))).authority.not_releasing_in == ()
