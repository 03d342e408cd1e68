"""Freezes, their exemptions and overrides, and the authorization that records what permitted a start."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.ballots import UncountedDecision
from lockflight.api.changerequest import ChangePhase
from lockflight.policy.approvals.counted import approvals_in_status, counted_approvals, decider
from lockflight.policy.audit.events import RecordedDecision
from lockflight.policy.calendar import freeze_overrides as override
from lockflight.policy.changes.authorization import authorization
from lockflight.policy.common.verdicts import NamedVerdict, passed
from lockflight.policy.gates import evaluate
from tests.unit.policy.builders import (
    EMERGENCY,
    FIVE,
    NOW,
    approval,
    calendar,
    change,
    digest,
    emergency,
    environment,
    freeze,
    release,
    use,
    world,
)
from tests.unit.policy.catalog import CONTROL
from tests.unit.policy.tables.cases import ago, controlled, effective, judge, needs, seen_at, with_status

ALL_TYPES = environment(changeControl={**CONTROL, "emergency": EMERGENCY})
STANDARD = change(type="Standard", standardChangeRef={"name": "patch"})
ASKS = {"freezeOverride": {"windows": ["year-end"], "justification": "the law"}}
ALICE, BOB, CTO = approval("alice"), approval("bob"), approval("cleo", "cto")
BY_CTO = freeze(override={"approvals": [{"role": "cto"}]})
BY_EITHER = freeze(override={"approvals": [{"role": "cto"}], "emergency": [{"role": "ecab"}]})
HOTFIX = change(hotfix={"defect": "PAY-1"})
CONFIRMED = {
    "release": release(type="Hotfix", basedOn={"name": "payments-2.3.1"}),
    "calendar": calendar(hotfix={"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}]}),
}


def exempting(*types, **given):
    return freeze(exempt={"changeTypes": types, **given})


@pytest.mark.parametrize(
    ("window", "made", "given", "passes", "will_pass"),
    [
        (freeze(), STANDARD, {}, False, False),
        (freeze(), emergency(), {}, False, False),
        (exempting("Emergency"), emergency(), {}, True, True),
        (exempting("Emergency"), STANDARD, {}, False, False),
        (exempting("Emergency"), change(), {}, False, False),
        (exempting("Standard"), STANDARD, {}, True, True),
        (exempting("Standard"), STANDARD, {"environment": environment()}, False, False),
        (exempting("Emergency"), HOTFIX, CONFIRMED, False, False),
        (exempting(hotfixes=True), HOTFIX, CONFIRMED, True, True),
        (exempting(hotfixes=True), HOTFIX, {}, False, True),
        (exempting(hotfixes=True), change(), {}, False, False),
        (BY_CTO, change(approvals=(CTO,), **ASKS), {}, True, True),
        (BY_CTO, change(approvals=(CTO,)), {}, False, False),
        (
            BY_CTO,
            change(approvals=(CTO,), freezeOverride={"windows": ["other"], "justification": "x"}),
            {},
            False,
            False,
        ),
        (BY_CTO, change(**ASKS), {}, False, True),
        (BY_CTO, emergency(**ASKS), {}, False, True),
        (BY_CTO, emergency(approvals=(CTO,), **ASKS), {}, True, True),
        (BY_EITHER, emergency(**ASKS), {}, True, True),
        (BY_EITHER, change(approvals=(approval("erin", "ecab"),), **ASKS), {}, False, True),
        (BY_EITHER, change(approvals=(approval("erin", "ecab"),), type="Standard", **ASKS), {}, False, True),
        (freeze(), change(approvals=(CTO,), **ASKS), {}, False, False),
    ],
)
def test_a_freeze_lets_through_only_what_it_exempts_or_its_own_roles_override(window, made, given, passes, will_pass):
    s = world(**{"environment": ALL_TYPES, "changes": (made,), "freezes": (window,), **given})
    assert judge(reasons.FREEZE, s).open is passes
    assert override.change_is_exempt(made, s.effective, window) is will_pass
    assert bool(override.overridden_freezes(s, NOW)) is (passes and window.spec.override is not None)


@pytest.mark.parametrize("window", [exempting("Normal", hotfixes=True), BY_CTO])
def test_without_change_control_no_change_passes_a_freeze(window):
    made = change(approvals=(CTO,), hotfix={"defect": "PAY-1"}, **ASKS)
    assert not override.freeze_permits(world(environment=FIVE[3], changes=(made,)), window, NOW)
    assert not override.change_is_exempt(made, effective(FIVE[3]), window)
    assert not override.freeze_permits(world(changes=()), window, NOW)


@pytest.mark.parametrize(
    ("given", "aborts"),
    [
        ({"onRunning": "Abort"}, True),
        ({}, False),
        ({"onRunning": "Abort", "exempt": {"changeTypes": ["Normal"]}}, False),
    ],
)
def test_a_freeze_aborts_what_runs_only_if_it_says_so_and_applies(given, aborts):
    assert bool(override.aborting_freeze(world(freezes=(freeze(**given),)), NOW)) is aborts
    assert override.aborting_freeze(world(freezes=(freeze(**given),), release=None), NOW) is None


def permit(s):
    return authorization(s, evaluate([reasons.FREEZE, reasons.CHANGE_CONTROL], s, NOW), NOW)


def test_the_authorization_and_the_record_of_an_override_name_who_overrode_which_freeze():
    spared = freeze("spared", exempt={"changeTypes": ["Normal"]}, override={"approvals": [{"role": "cto"}]})
    made = change(
        approvals=(ALICE, approval("quinn", "qa"), CTO, BOB),
        freezeOverride={"windows": ["year-end", "spared"], "justification": "x"},
    )
    s = world(changes=(made,), freezes=(BY_CTO, spared))
    found = permit(s)
    assert [each.by for each in found.approvals] == ["alice", "cleo", "bob"]
    assert {each.freeze.partition("/")[2]: each.overridden_by for each in found.freezes} == {
        "year-end": (2,),
        "spared": (),
    }
    assert (found.back_out, found.may_skip_metrics, found.conditions) == (None, None, None)
    assert override.overridden_freezes(s, NOW) == (BY_CTO,)
    started = with_status(s.request.actual_promotion, authorization=found)
    for window, names in ((BY_CTO, ["cleo"]), (spared, [])):
        for record in (
            override.override_record(made, window, s.request.actual_promotion, found),
            override.override_record(made, window, started, permit=None),
        ):
            assert [each["by"] for each in record.facts["approvals"]] == names


@pytest.mark.parametrize("given", [{"environment": FIVE[3]}, {"changes": ()}])
def test_the_authorization_names_no_change_where_none_was_judged(given):
    found = permit(world(**given))
    assert (found.change_type, found.approvals) == (None, ())


SKIPS_METRICS = controlled(emergency={**EMERGENCY, "bypass": ["Metrics"], "orderDownTo": None})


@pytest.mark.parametrize(
    ("rules", "may_skip"), [(SKIPS_METRICS, True), (controlled(emergency={**EMERGENCY, "bypass": ["Order"]}), None)]
)
def test_the_authorization_lets_an_emergency_skip_metrics_only_by_the_rules(rules, may_skip):
    assert permit(world(environment=rules, changes=(emergency(),))).may_skip_metrics is may_skip


def counted(index, **given):
    return use(f"uid-{index}", **given).with_fields(approvals=(index,))


@pytest.mark.parametrize(
    ("uses", "names"),
    [
        ((counted(0), counted(1)), ["bob"]),
        ((counted(0), counted(1, environment="uat"), counted(1).with_fields(rollback=True)), ["alice"]),
        ((use("old"),), None),
        ((), None),
    ],
)
def test_the_authorization_of_a_back_out_has_the_approvals_of_the_deployment_and_the_active_freezes(uses, names):
    made = emergency(approvals=(ALICE, BOB), used_by=uses, phase=ChangePhase.IMPLEMENT)
    s = world(environment=SKIPS_METRICS, changes=(made,), freezes=(freeze(),))
    verdicts = [
        NamedVerdict(reasons.BINDING, passed()),
        NamedVerdict(reasons.CHANGE_CONTROL, passed(reason=reasons.BACK_OUT)),
    ]
    found = authorization(s, verdicts, NOW)
    assert (found.approvals and [each.by for each in found.approvals]) == names
    assert (found.back_out, found.may_skip_metrics, len(found.freezes)) == (True, None, 1)


def test_the_authorization_lists_no_freeze_if_that_gate_did_not_apply():
    s = world(freezes=(exempting("Normal"),))
    not_applied = replace(evaluate([reasons.SOAK], s, NOW)[0], gate=reasons.FREEZE)
    assert authorization(s, [not_applied, NamedVerdict(reasons.ORDER, passed())], NOW).freezes == ()


CONDITIONAL = approval("alice", comment="Condition: a backup")


@pytest.mark.parametrize(
    ("entries", "indexes", "expected"),
    [
        ((CONDITIONAL, approval("bob", confirms=[0])), (0, 1), [("a backup", "bob"), (None, None)]),
        ((CONDITIONAL, approval("bob", "qa", confirms=[0])), (0, 1), [("a backup", None), (None, None)]),
        ((CONDITIONAL, approval("alice", confirms=[0])), (1,), [("a backup", "alice")]),
        ((CONDITIONAL, approval("dan", on_behalf_of="alice", confirms=[0])), (1,), [("a backup", "alice")]),
        ((CONDITIONAL, approval("alice", confirms=[0], comment="Condition: more")), (1,), [("more", None)]),
        ((CONDITIONAL.with_fields(confirms=(0,)),), (0,), [("a backup", None)]),
        ((approval("alice", confirms=[1]), CONDITIONAL), (0,), [(None, None)]),
        ((ALICE, approval("bob", confirms=[0])), (0,), [(None, None)]),
    ],
)
def test_the_authorization_says_who_confirmed_each_condition(entries, indexes, expected):
    found = counted_approvals(change(approvals=entries), indexes)
    assert [(each.condition, each.confirmed_by) for each in found] == expected


THREE = change(approvals=(ALICE, BOB, CTO))


@pytest.mark.parametrize(
    ("made", "names"),
    [
        (THREE, ["alice", "bob", "cleo"]),
        (with_status(THREE, required_approvals=needs(cab=2)), ["alice", "bob"]),
        (with_status(THREE, counted_approvals=(2,), used_by=(counted(0),)), ["alice", "cleo"]),
        (change(approvals=(ALICE, BOB, approval("alice", decision="Withdrawn"))), ["bob"]),
        (change(approvals=(approval("alice", generation=0), approval("bob", generation=None))), ["bob"]),
        (change(approvals=(approval("alice", plan_digest=digest("other")), BOB)), ["bob"]),
        (with_status(THREE, plan_digest=None), ["alice", "bob", "cleo"]),
        (
            with_status(emergency(approvals=(ALICE, CTO), used_by=(use("old"),)), required_approvals=needs(cab=1)),
            ["alice"],
        ),
    ],
)
def test_the_authorization_in_the_status_has_the_approvals_that_counted_or_count(made, names):
    assert [each.by for each in approvals_in_status(made)] == names


def test_an_authorization_belongs_to_the_person_for_whom_it_was_given():
    assert (
        decider(RecordedDecision(by="dan", on_behalf_of="oidc:ann@example"))
        == decider(RecordedDecision(by="ann@example"))
        != decider(RecordedDecision(by="dan"))
    )


def at(start, end, name="year-end", **given):
    """A freeze between these times of today, at noon."""
    return freeze(name, timeZone="UTC", start=f"2026-12-01T{start}:00", end=f"2026-12-01T{end}:00", **given)


SPARES = {"exempt": {"changeTypes": ["Normal"]}}


@pytest.mark.parametrize(
    ("freezes", "reason", "retry_at"),
    [
        ((at("12:10", "13:00"),), reasons.PASSED, NOW),
        ((at("12:09", "13:00"),), reasons.FREEZE_STARTS_TOO_SOON, ago(-1)),
        ((at("12:09", "13:00", **SPARES),), reasons.PASSED, None),
        ((at("11:00", "13:00"), at("11:00", "14:00", "longer")), reasons.FREEZE_ACTIVE, ago(-2)),
        ((at("11:00", "13:00"), at("13:09", "14:00", "next")), reasons.FREEZE_ACTIVE, ago(-2)),
        ((at("11:00", "13:00"), at("13:10", "14:00", "next")), reasons.FREEZE_ACTIVE, ago(-1)),
        ((at("11:00", "14:00"), at("12:30", "13:00", "within")), reasons.FREEZE_ACTIVE, ago(-2)),
        ((at("11:00", "13:00"), freeze("broken", timeZone="Mars/Olympus")), reasons.FREEZE_ACTIVE, None),
        ((freeze(timeZone="Mars/Olympus", **SPARES),), reasons.PASSED, None),
    ],
)
def test_gate_freeze_needs_a_gap_of_the_ten_minutes_that_a_deployment_takes(freezes, reason, retry_at):
    verdict = judge(reasons.FREEZE, world(freezes=freezes))
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


def test_the_authorization_has_the_conditions_and_leaves_out_what_does_not_count():
    made = with_status(change(approvals=(CONDITIONAL, approval("bob", confirms=[0]))), observed=())
    assert [each.confirmed_by for each in permit(world(changes=(made,))).conditions] == ["bob"]
    uncounted = (UncountedDecision(index=0, role="cab", reason="Barred", message="is an author"),)
    assert [each.by for each in approvals_in_status(with_status(THREE, uncounted_approvals=uncounted))] == [
        "bob",
        "cleo",
    ]


@pytest.mark.parametrize(
    ("kind", "names"), [("Emergency", ["dan"]), ("Normal", ["dan", "bob"]), ("Standard", ["dan", "bob"])]
)
def test_the_authorization_of_an_older_emergency_leaves_out_its_ratifiers(kind, names):
    made = change(approvals=(approval("dan", on_behalf_of="alice"), BOB), used_by=(use("old"),), type=kind)
    made = with_status(made, observed=seen_at(ago(3), ago(1)), required_approvals=needs(cab=1))
    assert [each.by for each in approvals_in_status(made)] == names


def test_gate_freeze_minds_the_freeze_that_begins_first_among_windows_and_critical_dates():
    long = freeze(timeZone="UTC", start="2026-12-01T12:05:00", end="2026-12-20T00:00:00")
    dates = calendar(criticalDates=[{"name": "payday", "date": "12-10", "tiers": ["Production"]}])
    assert judge(reasons.FREEZE, world(freezes=(long,), calendar=dates)).reason == reasons.FREEZE_STARTS_TOO_SOON


def test_a_freeze_that_lets_running_deployments_finish_aborts_none():
    assert override.aborting_freeze(world(freezes=(freeze(onRunning="Finish"),)), NOW) is None


def test_gate_freeze_has_no_time_to_open_during_a_freeze_without_an_end():
    verdict = judge(reasons.FREEZE, world(freezes=(freeze(end=None), at("13:00", "14:00", "next"))))
    assert (verdict.reason, verdict.retry_at) == (reasons.FREEZE_ACTIVE, None)


@pytest.mark.parametrize("reason", [reasons.PASSED, reasons.BACK_OUT])
def test_the_authorization_has_all_freezes_until_it_is_stored(reason):
    s = world(freezes=tuple(freeze(f"freeze-{number}", **SPARES) for number in range(65)))
    assert len(authorization(s, [NamedVerdict(reasons.FREEZE, passed(reason=reason))], NOW).freezes) == 65


@pytest.mark.parametrize(
    ("uses", "is_advised"),
    [
        ((use("old"),), True),
        ((use("old", finished=True, environment="uat"),), True),
        ((use("old", finished=True),), False),
    ],
)
def test_an_emergency_is_advised_to_override_a_freeze_unless_it_is_done_in_that_environment(uses, is_advised):
    s = world(environment=ALL_TYPES, changes=(emergency(used_by=uses),), freezes=(BY_CTO,))
    (step,) = judge(reasons.FREEZE, s).steps
    assert ("change override" in (step.command or "")) is is_advised
