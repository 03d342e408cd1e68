"""Emergencies: the access that they grant, what they skip, and what settles their debts."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import Analysis
from lockflight.api.canaries import CanaryStatus
from lockflight.api.change_records import Unauthorized
from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import ChangeType
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Action, GateStatus, Phase, VerificationStatus
from lockflight.api.reviews import ReviewedRange, ReviewException
from lockflight.policy.approvals.counting import Authority
from lockflight.policy.approvals.decisions import change_approvals
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.changes import emergency as rules
from lockflight.policy.changes import emergency_debts, temporary_access
from lockflight.policy.changes.debts import acceptance
from lockflight.policy.common.verdicts import NamedVerdict, SkippedGate, denied, not_applicable, passed, waiting
from lockflight.policy.gates import GATES, evaluate_all, evaluate_as_approved, may_read_secrets
from lockflight.policy.gates.bypass import earlier_sign_offs, emergency_bypass, skips
from lockflight.policy.promotions.gate_input import OwedByEmergency
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.rules.tightening import emergency_terms
from tests.unit.policy.builders import (
    EVERYBODY,
    IMAGE,
    INCIDENT,
    NOW,
    ONE_HOUR_AGO,
    OTHER_IMAGE,
    altered,
    approval,
    change,
    deployment_record,
    emergency,
    environment,
    hours,
    lenient,
    promotion,
    release,
    reviewed,
    use,
    world,
)
from tests.unit.policy.tables.cases import (
    CONNECTOR,
    SECOND,
    STOP,
    ago,
    approved,
    effective,
    into,
    judge,
    needs,
    reading,
    seen_at,
    stack,
    ticket,
    wave,
    with_spec,
    with_status,
    with_tickets,
)

RULES = lenient(reviewWithin="48h", ratify={"approvals": [{"role": "cab", "count": 2}], "within": "24h"})
TERMS = emergency_terms(RULES.spec.change_control)
ERIN, ALICE, BOB = approval("erin", "ecab"), approval("alice"), approval("bob")


@pytest.mark.parametrize(
    ("made", "reason"),
    [
        (emergency(), reasons.PASSED),
        (emergency(incident={**INCIDENT, "openedAt": NOW}), reasons.PASSED),
        (emergency(incident={**INCIDENT, "openedAt": NOW + SECOND}), reasons.INCIDENT_IN_FUTURE),
        (emergency(incident={**INCIDENT, "severity": "Sev4"}), reasons.SEVERITY_NOT_ALLOWED),
        (emergency(incident=None), reasons.SEVERITY_NOT_ALLOWED),
        (emergency(environments=["production", "uat"]), reasons.CHANGE_TYPE_NOT_ALLOWED),
        (change(), None),
    ],
)
def test_every_environment_has_to_accept_the_incident(made, reason):
    verdict = rules.check_emergency(made, {"production": effective(RULES)}, NOW)
    assert (verdict and verdict.reason) == reason


def test_the_rules_of_an_emergency_include_those_where_it_was_used():
    made = emergency(environments=["gone", "strict"], used_by=(use("a"),))
    assert rules.emergency_terms_of(made, {"production": effective(RULES), "strict": effective()}) == (TERMS,)


def asking(subjects=({"kind": "User", "name": "olga"},), **given):
    """An emergency that was approved an hour ago, with access for three hours."""
    access = [{"environment": "production", "level": "View", "subjects": subjects, "duration": "3h"}]
    return approved(emergency(access=access, **given))


def scheduled(start, end):
    return asking(schedule={"start": ago(start), "end": ago(end)})


@pytest.mark.parametrize(
    ("made", "until", "changes_at"),
    [
        (asking(), ago(-2), ago(-2)),
        (scheduled(9, -9), ago(-2), ago(-2)),
        (scheduled(0, -9), ago(-3), ago(-3)),
        (scheduled(9, -1), ago(-1), ago(-1)),
        (scheduled(9, 0), None, None),
        (scheduled(-1, -9), None, ago(-1)),
        (with_spec(asking(), type=ChangeType.NORMAL), None, None),
        (with_spec(asking(), type=ChangeType.STANDARD), None, None),
        (with_spec(asking(), unauthorized=Unauthorized(application="payments")), None, None),
        (with_status(asking(), conditions=()), None, None),
        (approved(asking(), False), None, None),
        (with_status(asking(), observed_generation=0), None, None),
        (asking(cancel=STOP), None, None),
        (asking(hold=STOP), None, None),
        *((asking(phase=phase), None, None) for phase in (None, ChangePhase.CLOSED, ChangePhase.ON_HOLD)),
    ],
)
def test_access_lasts_from_the_approval_for_its_duration_within_the_schedule(made, until, changes_at):
    assert [each.until for each in temporary_access.active_grants([made], "production", NOW, BUILT_IN, ())] == (
        [until] if until else []
    )
    assert temporary_access.grants_access(made, "production", NOW) is (until is not None)
    assert temporary_access.next_access_change([made], "production", NOW) == changes_at
    assert not temporary_access.grants_access(made, "uat", NOW)


@pytest.mark.parametrize(
    ("kind", "name", "entry", "is_granted"),
    [
        ("User", "erin", ERIN, False),
        ("User", "olga", approval("dan", on_behalf_of="olga"), False),
        ("User", "ops", approval("erin", groups=["ops"]), True),
        ("Group", "erin", ERIN, True),
        ("Group", "ops", approval("erin", groups=["ops"]), False),
        ("Group", "ops", approval("erin", groups=["ops"], generation=0), True),
        ("Group", "ops", approval("erin", groups=["ops"], decision="Withdrawn"), True),
        ("Group", "ops", approval("dan", on_behalf_of="erin"), False),
    ],
)
def test_approvers_grant_nothing_to_themselves_or_their_groups(kind, name, entry, is_granted):
    made = asking([{"kind": kind, "name": name}], approvals=(entry,))
    assert bool(temporary_access.active_grants([made], "production", NOW, BUILT_IN, ())) is is_granted


def debt(gate, **given):
    return Debt(**{"gate": gate, "since": ago(5), "due_by": ago(-5), **given})


def test_a_use_owes_what_it_skipped_a_ratification_and_a_review():
    skipped = replace(passed(), skipped_gates=(SkippedGate("Order", "not passed", "uat"),))
    owed = emergency_debts.new_debts("production", TERMS, [NamedVerdict(reasons.ORDER, skipped)], NOW)
    assert [(each.gate, each.upstream, each.due_by, each.approvals) for each in owed] == [
        ("Order", "uat", NOW + hours(48), None),
        ("Ratification", None, NOW + hours(24), needs(cab=2)),
        ("Review", None, NOW + hours(48), None),
    ]
    assert emergency_debts.metrics_debt(
        with_status(emergency(), debts=owed[1:]), "production", "", ago(1)
    ).due_by == ago(-47)


def test_an_unauthorized_change_owes_one_review():
    found = with_spec(emergency(), unauthorized=Unauthorized(application="payments"))
    assert emergency_debts.unauthorized_change_debts(found, [TERMS], NOW) == (
        debt("Review", since=ago(48), due_by=NOW),
    )
    assert emergency_debts.unauthorized_change_debts(with_status(found, debts=(debt("Review"),)), [], NOW) == (
        debt("Review"),
    )
    assert emergency_debts.unauthorized_change_debts(emergency(), [TERMS], NOW) == ()


@pytest.mark.parametrize(
    ("gate", "settled_by", "is_new"),
    [("Soak", None, False), ("Soak", "time", True), ("Review", "carla", True), ("Ratification", "cab", False)],
)
def test_another_use_reopens_all_settled_debts_but_the_ratification(gate, settled_by, is_new):
    old, new = debt(gate, settled_by=settled_by), debt(gate, due_by=NOW)
    assert emergency_debts.add_debts([old], [new]) == (new if is_new else old,)


def test_another_use_adds_its_images_and_commits_to_an_open_debt():
    old, new = (
        debt("Evidence", images=(i,), replaced_commits=(c * 40,)) for i, c in ((IMAGE, "a"), (OTHER_IMAGE, "b"))
    )
    (both,) = emergency_debts.add_debts([old], [new])
    assert (set(both.images), both.replaced_commits) == ({IMAGE, OTHER_IMAGE}, ("a" * 40, "b" * 40))


def used(*entries, counted=(0,), **given):
    """An emergency that started two hours ago, with the approvals ``counted``."""
    return emergency(approvals=entries, used_by=(use("a").with_fields(approvals=counted),), **given)


LEGACY = with_status(used(ERIN, approval("eve", "ecab"), ALICE, counted=None), required_approvals=needs(ecab=1))


@pytest.mark.parametrize(
    ("made", "approvers"),
    [
        (used(ERIN, ALICE), {"erin"}),
        (used(approval("dan", on_behalf_of="erin")), {"dan", "erin"}),
        (used(approval(CONNECTOR, on_behalf_of="erin").with_fields(ticket="lf-1")), {"erin"}),
        # An older operator did not record them.
        (with_status(LEGACY, observed=seen_at(ago(2), ago(1), ago(2))), {"erin"}),
        (LEGACY, {"erin", "eve"}),
        (with_status(LEGACY, approvals=(ERIN, approval("eve", "ecab", "Withdrawn"))), {"erin"}),
        (with_status(LEGACY, used_by=(use("a").with_fields(rollback=True),)), set()),
    ],
)
def test_the_approvers_of_an_emergency_are_those_who_counted_for_a_start(made, approvers):
    assert emergency_debts.emergency_approvers(made) == approvers


def ballot_of(made, required=()):
    return change_approvals(made, required, [effective(RULES)], release=None, plan_digest=made.status.plan_digest)


@pytest.mark.parametrize(
    ("made", "counted"),
    [
        (used(ALICE, BOB), (0,)),
        (used(ALICE, BOB, approval("alice", decision="Withdrawn")), (1,)),
        (with_spec(used(ALICE, BOB), type=ChangeType.NORMAL), (0, 1)),
        (emergency(approvals=(ALICE, BOB)), (0, 1)),
    ],
)
def test_a_second_start_uses_up_no_ratifier_unless_it_has_to(made, counted):
    assert (
        emergency_debts.count_without_ratifiers(made, ballot_of(made, needs(cab=1)), EVERYBODY, NOW).counted == counted
    )


def settles(owed, *entries, review=(), terms=(TERMS,), passed_gates=None, last_ticket=None):
    made = with_status(used(ERIN, *entries, review=review), debts=(owed,))
    made = with_tickets(made, last_ticket) if last_ticket else made
    ratified = emergency_debts.ratification_state(made, terms, ballot_of(made), EVERYBODY, release=None)
    return (
        emergency_debts.settle_debts(made, terms, None, ratified, passed_gates or {}, NOW, persons=BUILT_IN)[
            0
        ].settled_by
        is not None
    )


REFUSAL = approval("alice", decision="Rejected")
RATIFICATION = debt("Ratification")


@pytest.mark.parametrize(
    ("owed", "entries", "given", "is_settled"),
    [
        (RATIFICATION, (ALICE, BOB), {}, True),
        (RATIFICATION, (ALICE, approval("erin")), {}, False),
        (RATIFICATION, (ALICE,), {"review": (reviewed(outcome="BackedOut"),)}, False),
        (RATIFICATION, (ALICE, BOB), {"terms": ()}, False),
        (debt("Ratification", approvals=needs(cab=1)), (ALICE,), {"terms": ()}, True),
        (debt("Ratification", approvals=needs(cab=1)), (ALICE,), {"terms": (replace(TERMS, ratify=()),)}, True),
        (debt("Ratification", approvals=needs(cab=1)), (ALICE,), {}, False),
        (RATIFICATION, (REFUSAL,), {}, False),
        (RATIFICATION, (REFUSAL,), {"review": (reviewed(),)}, False),
        (RATIFICATION, (REFUSAL,), {"review": (reviewed(outcome="BackedOut"),)}, True),
        (RATIFICATION, (REFUSAL,), {"review": (reviewed("carl"), reviewed(outcome="Failed"))}, True),
        (RATIFICATION, (REFUSAL,), {"review": (reviewed(outcome="BackedOut", role="qa"),)}, False),
        (debt("Review"), (), {}, False),
        (debt("Review"), (), {"review": (reviewed(),)}, True),
        (debt("Cadence"), (), {}, False),
        (debt("Cadence"), (), {"review": (reviewed(),)}, True),
        (debt("ChangeWindow"), (), {"review": (reviewed(),)}, True),
        (debt("Soak"), (), {"review": (reviewed(),)}, False),
        (debt("Soak"), (), {"review": (reviewed(accepts=["Soak"]),)}, True),
        (debt("Soak"), (), {"review": (reviewed(accepts=["Soak"], role="qa"),)}, False),
        (debt("Soak"), (), {"review": (reviewed("erin", accepts=["Soak"]),)}, False),
        (debt("Soak"), (), {"passed_gates": {debt("Soak").key: ""}}, True),
        (debt("Soak"), (), {"last_ticket": ticket()}, False),
        (debt("Ticket"), (), {"last_ticket": ticket()}, True),
        (debt("Ticket"), (), {"last_ticket": ticket(reading=reading(approval="Pending"))}, False),
    ],
)
def test_what_settles_a_debt(owed, entries, given, is_settled):
    assert settles(owed, *entries, **given) is is_settled


def test_a_settled_debt_stays_as_it_was_settled():
    made = with_status(used(ERIN, review=(reviewed(),)), debts=(debt("Review", settled_by="first"),))
    assert emergency_debts.settle_debts(made, [TERMS], None, None, {}, NOW, persons=BUILT_IN) == made.status.debts


def newer(gate="Soak", outcome="Passed", reason=reasons.PASSED, deployed=ONE_HOUR_AGO, **status):
    made = promotion("newer", release_name="payments-2.5.0", phase=Phase.SUCCEEDED, deployed=deployed)
    return with_status(made, **{"gates": (GateStatus(name=gate, outcome=outcome, reason=reason),), **status})


def metric(state):
    return VerificationStatus(name="errors", state=state).with_fields(analysis=Analysis.model_construct())


SMOKE = VerificationStatus(name="smoke", state="Passed")


@pytest.mark.parametrize(
    ("owed", "later", "has_passed"),
    [
        (debt("Soak"), newer(), True),
        (debt("Soak"), None, False),
        (debt("Soak"), newer(deployed=None), False),
        (debt("Soak"), newer(deployed=ago(5)), False),
        (debt("Soak"), newer("Order"), False),
        (debt("Soak"), newer(outcome="NotApplicable"), False),
        (debt("Soak"), newer(outcome="Waiting"), False),
        (debt("Soak"), newer(reason=reasons.BYPASSED), False),
        (debt("SignOffs"), newer("Order"), True),
        (debt("Order"), newer("Order", reason=reasons.ALREADY_RUNNING), False),
        (debt("Evidence", replaced_commits=()), newer("Evidence"), False),
        (debt("Metrics"), newer(verification=(SMOKE,)), False),
        (debt("Metrics"), newer(verification=(metric("Passed"),)), True),
        (
            debt("Metrics"),
            newer(verification=(metric("Passed"),), waves=(wave("b", verification=(metric("Ignored"),)),)),
            False,
        ),
        (debt("Metrics"), newer(canaries=(CanaryStatus.model_construct(),)), True),
        (debt("Metrics"), newer(canaries=(CanaryStatus.model_construct(skipped=True),)), False),
    ],
)
def test_a_newer_release_settles_only_what_it_has_really_passed(owed, later, has_passed):
    assert bool(emergency_debts.passed_since(owed, later)) is has_passed


@pytest.mark.parametrize(
    ("last", "replaces"),
    [
        (newer(), True),
        (newer(phase=Phase.FAILED), False),
        (with_spec(newer(), action=Action.ROLLBACK), False),
        (with_spec(newer(), action=Action.REMOVE), False),
        (newer(deployed=ago(9)), False),
        (newer(deployed=None), False),
    ],
)
def test_a_release_is_replaced_by_the_last_deployment_if_that_has_succeeded(last, replaces):
    own = promotion(phase=Phase.SUCCEEDED, deployed=ago(5))
    assert (emergency_debts.replacing_promotion("payments-2.4.0", [own, last]) is last) is replaces
    assert emergency_debts.replacing_promotion("payments-2.4.0", []) is None


OWES = with_status(emergency(environments=["uat"], used_by=(use("a"),)), debts=(debt("Review"),))
FOUND = with_spec(OWES, unauthorized=Unauthorized(application="ledger"))


@pytest.mark.parametrize(
    ("made", "target", "its_application", "owes"),
    [
        (OWES, ("production", "payments"), "payments", True),
        (OWES, ("production", "payments"), "ledger", False),
        (OWES, ("production", "payments"), None, True),
        (OWES, ("production", None), "ledger", True),
        (OWES, ("uat", "payments"), "payments", False),
        (with_status(OWES, debts=(debt("Soak", environment="uat"),)), ("uat", None), None, True),
        (with_status(OWES, debts=(debt("Review", settled_by="carla"),)), ("production", None), None, False),
        (FOUND, ("uat", "ledger"), "payments", True),
        (FOUND, ("uat", "payments"), None, False),
    ],
)
def test_debts_stay_with_the_application_where_the_change_was_used(made, target, its_application, owes):
    assert emergency_debts.has_debts_for(made, *target, its_application) is owes


def test_a_debt_is_overdue_from_its_due_date_on():
    made = with_status(OWES, debts=(debt("Soak", due_by=NOW), debt("Review"), debt("Order", due_by=ago(-1))))
    assert (emergency_debts.overdue_debts(made, NOW), emergency_debts.next_due_date(made, NOW)) == (
        made.status.debts[:1],
        ago(-1),
    )


@pytest.mark.parametrize(
    ("change_control", "given", "is_approved"),
    [
        (passed(), {}, True),
        (waiting(reasons.APPROVALS_MISSING, ""), {}, False),
        (denied(reasons.CHANGE_REJECTED, ""), {}, None),
        (not_applicable(""), {}, None),
        (passed(reason=reasons.BACK_OUT), {}, None),
        (passed(), {"changes": (change(),)}, None),
        (passed(), {"changes": ()}, None),
        (passed(), {"environment": environment()}, None),
        (passed(), {"release": None}, None),
        (passed(), {"effective": None}, None),
    ],
)
def test_only_an_approved_emergency_under_rules_for_it_has_a_bypass(change_control, given, is_approved):
    bypass = emergency_bypass(world(**{"environment": RULES, "changes": (emergency(),), **given}), change_control)
    assert (bypass and bypass.approved) is is_approved


@pytest.mark.parametrize(
    ("given", "reason", "is_skipped", "reads_secrets"),
    [
        ({}, reasons.SOAKING, True, True),
        ({}, reasons.UNHEALTHY_UPSTREAM, False, True),
        ({"environment": lenient(bypass=["Cadence"], orderDownTo=None)}, reasons.SOAKING, False, False),
        ({"release": release(passed=())}, reasons.SOAKING, True, False),
        ({"environment": environment()}, reasons.SOAKING, False, False),
        ({"changes": (change(),)}, reasons.SOAKING, False, False),
        ({"changes": ()}, reasons.SOAKING, False, False),
        ({"effective": None}, reasons.SOAKING, False, False),
    ],
)
def test_what_a_bypass_would_skip_is_known_before_the_approval(given, reason, is_skipped, reads_secrets):
    made, unapproved = release(passed=(deployment_record("system-test"),)), emergency(approvals=())
    s = world(**{"environment": RULES, "changes": (unapproved,), "release": made, **given})
    s = altered(s, upstream=s.objects.upstream | {"system-test": effective(environment("system-test", "SystemTest"))})
    assert (skips(s, GATES[reasons.SOAK], waiting(reason, "")), may_read_secrets(s, NOW)) == (is_skipped, reads_secrets)


LEFT, RIGHT = (environment(name, "UAT", promotesFrom=["system-test"]) for name in ("left", "right"))
UNSIGNED = {"signed_off_at": None}


def after_bypass(require, proofs, made=None, evaluate=evaluate_all, **terms):
    target = with_spec(
        lenient(**terms), promotes_from=("left", "right"), require=environment(require=require).spec.require
    )
    fix = release(passed=[deployment_record(name, **given) for name, given in proofs.items()])
    verdicts = evaluate(into(target, LEFT, RIGHT, release=fix, changes=(made or emergency(),), upstream=UPSTREAM), NOW)
    order = next(each.verdict for each in verdicts if each.gate == reasons.ORDER)
    return [(each.gate, each.upstream) for each in order.skipped_gates] if order.open else None


UPSTREAM = into(
    environment(promotesFrom=["left", "right"]), LEFT, RIGHT, release=release(type="Hotfix")
).objects.upstream
TESTED = {"system-test": {}}


@pytest.mark.parametrize(
    ("require", "proofs", "terms", "owed"),
    [
        ("All", {"left": {}, "right": {}}, {}, []),
        ("All", {"left": {}, "right": UNSIGNED}, {}, [("SignOffs", "right")]),
        ("All", {"left": {}, "right": UNSIGNED}, {"bypass": ["Order"]}, None),
        ("All", {"left": {}, **TESTED}, {}, [("Order", "right")]),
        ("All", {"left": {}, **TESTED}, {"bypass": ["SignOffs"]}, None),
        ("All", {"left": {}, **TESTED}, {"orderDownTo": "UAT"}, None),
        ("All", {"left": {}, **TESTED}, {"orderDownTo": None}, None),
        ("All", {"left": {}}, {}, None),
        ("All", {"right": {"unhealthy": "errors"}, **TESTED}, {}, None),
        ("All", {"integration": {}}, {}, None),
        ("Any", {"right": UNSIGNED, "system-test": UNSIGNED}, {}, [("SignOffs", "right")]),
        ("Any", TESTED, {}, [("Order", "left")]),
        ("Any", {}, {}, None),
    ],
)
def test_a_bypass_of_order_owes_each_environment_and_sign_off_that_it_skips(require, proofs, terms, owed):
    assert after_bypass(require, proofs, **terms) == owed


def test_a_bypass_opens_nothing_before_the_approval_except_for_show():
    unapproved = emergency(approvals=())
    assert after_bypass("Any", TESTED, unapproved) is None
    assert after_bypass("Any", TESTED, unapproved, evaluate_as_approved) == [("Order", "left")]


SCANNED = {"scan": {"failOn": "High", "maxAge": "24h"}}
REPOSITORY = "https://git.example/shop/payments"
READ = {"reviews": {}, "repositories": [REPOSITORY], "branches": ["main"]}
COMMITTED = release(source={"repository": REPOSITORY, "revision": "b" * 40, "branch": "main", "tag": "v2.4.0"})


@pytest.mark.parametrize(
    ("entry", "bypass", "owed"),
    [
        ({}, ["Evidence"], []),
        ({}, ["Soak"], [("Soak", None, None)]),
        ({"evidence": ["load"]}, ["Evidence"], [("Evidence", None, None)]),
        (SCANNED, ["Soak", "Evidence"], [("Soak", None, None), ("Evidence", (IMAGE,), None)]),
        (READ, ["Soak", "Evidence"], [("Soak", None, None), *[("Evidence", None, ("a" * 40,))] * 2]),
    ],
)
def test_a_bypass_skips_only_the_listed_gates_and_owes_their_images_and_commits(entry, bypass, owed):
    target = environment(
        changeControl=lenient(bypass=bypass, orderDownTo=None).spec.change_control, soak="99h", entry=entry
    )
    s = world(
        environment=target,
        changes=(emergency(),),
        release=COMMITTED,
        owed=OwedByEmergency(replaced_commits=("a" * 40,)),
    )
    skipped = (skip for each in evaluate_all(s, NOW) for skip in each.verdict.skipped_gates)
    assert [(each.gate, each.images, each.replaced_commits) for each in skipped] == owed


def test_a_bypass_of_sign_offs_does_not_spare_a_hotfix_the_rest_of_its_path():
    fix = release(type="Hotfix", basedOn={"name": "payments-2.3.1"}, passed=(deployment_record(**UNSIGNED),))
    s = world(environment=lenient(bypass=["SignOffs"], orderDownTo=None), release=fix, changes=(emergency(),))
    order = next(each.verdict for each in evaluate_all(s, NOW) if each.gate == reasons.ORDER)
    assert (order.open, may_read_secrets(s, NOW), may_read_secrets(world(), NOW)) == (False, False, True)


@pytest.mark.parametrize(
    ("bypass", "proof", "reads_secrets"),
    [
        (["SignOffs"], UNSIGNED, True),
        (["Order"], UNSIGNED, False),
        (["SignOffs"], UNSIGNED | {"verified_at": None}, False),
    ],
)
def test_a_test_environment_reads_its_secrets_if_only_a_sign_off_is_missing_that_an_emergency_may_skip(
    bypass, proof, reads_secrets
):
    s = into(
        environment("uat", "UAT"),
        release=release(passed=(deployment_record("system-test", **proof),)),
        changes=(),
        route_changes=(emergency(approvals=()),),
        productions_ahead=(effective(lenient(bypass=bypass)),),
    )
    assert (judge(reasons.ORDER, s).open, may_read_secrets(s, NOW)) == (False, reads_secrets)


def test_a_second_start_keeps_an_approval_that_was_relayed_for_the_first():
    relayed = approval(CONNECTOR, on_behalf_of="alice").with_fields(ticket="lf-1")
    made = used(relayed, BOB)
    ballot = replace(
        ballot_of(made, needs(cab=1)), void={}, authority=Authority(namespace="payments", relays={CONNECTOR})
    )
    assert emergency_debts.count_without_ratifiers(made, ballot, EVERYBODY, NOW).counted == (0,)


def test_an_approver_of_the_emergency_is_told_that_their_ratification_does_not_count():
    made = used(ERIN, approval("erin"))
    assert [
        each.index
        for each in emergency_debts.ratification_state(
            made, [TERMS], ballot_of(made), EVERYBODY, release=None
        ).uncounted
    ] == [1]


def test_a_debt_can_be_accepted_after_the_rules_for_emergencies_are_gone():
    debts = (debt("Soak"), debt("Ratification", approvals=needs(cab=1)))
    made = with_status(used(ERIN, review=(reviewed(accepts=["Soak"]),)), debts=debts)
    assert emergency_debts.settle_debts(made, [], None, None, {}, NOW, persons=BUILT_IN)[0].settled_by


def test_a_bypass_of_unreviewed_commits_owes_their_reviews(monkeypatch):
    pushed = ReviewException(commits=("b" * 40,), state="Unreviewed", problem="pushed")
    found = ReviewedRange(repository=REPOSITORY, revision="b" * 40, exceptions=(pushed,))
    monkeypatch.setattr("lockflight.policy.gates.bypass.reviews_of", lambda _: (found,))
    s = world(environment=RULES, changes=(emergency(),), owed=OwedByEmergency(replaced_commits=("a" * 40,)))
    verdicts = dict.fromkeys(GATES, passed()) | {reasons.EVIDENCE: waiting(reasons.REVIEW_MISSING, "")}
    (owed,) = emergency_bypass(s, passed()).apply(verdicts, GATES.values(), NOW, judge)[reasons.EVIDENCE].skipped_gates
    assert owed.replaced_commits == ("a" * 40,)


def test_a_reviewer_is_not_told_to_accept_a_missing_ratification_or_review():
    owed = map(debt, ("Ratification", "Soak", "Review", "Soak"))
    assert acceptance(owed) == " --accept Soak"


@pytest.mark.parametrize(("name", "tier", "expected"), [("production", "Production", ["uat"]), ("uat", "UAT", [])])
def test_only_the_rules_of_a_production_let_an_emergency_skip_earlier_sign_offs(name, tier, expected):
    signing = environment("system-test", "SystemTest", exit={"signOffs": [{"role": "qa"}]})
    stages = stack(signing, environment(name, tier, changeControl=lenient().spec.change_control))
    found = earlier_sign_offs({each.metadata.name: merge_baseline(each, None, stages) for each in stages})
    assert [each.entered.name for each in found] == expected


@pytest.mark.parametrize(
    ("reason", "is_skipped"),
    [
        (reasons.EVIDENCE_MISSING, True),
        (reasons.EVIDENCE_UNSIGNED, True),
        ("EvidenceUnverified", True),
        (reasons.REVIEW_MISSING, True),
        (reasons.REVIEWS_NOT_READ, True),
        (reasons.STARTING_COMMIT_MISSING, True),
        (reasons.SCAN_MISSING, True),
        (reasons.SCAN_OUTDATED, True),
        (reasons.EVIDENCE_FAILED, False),
        (reasons.FINDINGS_NOT_WAIVED, False),
        ("HistoryDiverged", False),
    ],
)
def test_an_emergency_skips_evidence_that_is_missing_but_none_that_speaks_against_the_release(reason, is_skipped):
    s = world(environment=lenient(bypass=["Evidence"], orderDownTo=None), changes=(emergency(),))
    assert skips(s, GATES[reasons.EVIDENCE], waiting(reason, "")) is is_skipped
