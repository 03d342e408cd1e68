"""The gates about the target: Binding, Concurrency, ChangeWindow, Hold, Rules, Drift, and what ends a promotion."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.authorization import Authorization
from lockflight.api.change_records import SeenDecision
from lockflight.api.common import condition
from lockflight.api.in_force import InForce
from lockflight.api.promotion import ComponentStatus, HistoryEntry, Outcome, Phase
from lockflight.api.removals import Removal
from lockflight.api.replacing import ImmutableChange
from lockflight.policy.common.verdicts import NamedVerdict, denied, not_applicable, passed, waiting
from lockflight.policy.gates import GATES, evaluate_all
from lockflight.policy.gates.several_clusters import merge_clusters
from lockflight.policy.gates.start_decision import Finish, Start, decide, remediation
from lockflight.policy.history.way_back import WayBack
from lockflight.policy.plans.model import HelmStatus, PlannedCanary, PlanProblem
from lockflight.policy.promotions.gate_input import Assumption
from lockflight.policy.targets.deployers.settings.cron import parse_schedule
from lockflight.policy.targets.deployers.settings.judgment import Effect, FlawedSetting, SettingsJudgment
from lockflight.policy.targets.deployers.settings.windows import Window
from lockflight.policy.targets.drift.manifest_comparison import Drift
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    altered,
    approval,
    calendar,
    change,
    component,
    digest,
    emergency,
    environment,
    hours,
    lenient,
    planned,
    promotion,
    release,
    revision,
    use,
    world,
)
from tests.unit.policy.tables.cases import SECOND, STOP, ago, effective, judge, needs, watch, wave, with_status

ROLLBACK, REMOVAL = {"promotion": promotion(action="Rollback")}, {"promotion": promotion(action="Remove")}
EMERGENCY = {"environment": lenient(), "changes": (emergency(),)}
PROBLEM = PlanProblem("HelmStorageUnreadable", "no answer")


def with_canary(duration=1, name="Rollout/payments"):
    canary = PlannedCanary(name, "Deployment/payments", hours(duration))
    return replace(planned(), components=(replace(planned().components[0], canaries=(canary,)),))


def by_program(**helm):
    return {"helm_program": True, "environment": environment(helm=helm)}


def by_hand(status, *earlier):
    return {"revisions": (*earlier, revision(2, status=status, promotion_uid=""))}


ADOPTING = release(components=[component(releaseName="payments-app")])


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({}, reasons.PASSED),
        ({"tool_problem": PROBLEM}, PROBLEM.reason),
        ({"removals": PROBLEM}, PROBLEM.reason),
        ({"deployer_has_access": None}, reasons.CANNOT_EVALUATE),
        ({"namespace": replace(world().observed.namespace, name="other")}, "NamespaceMissing"),
        ({"plan": PlanProblem(reasons.CLUSTER_NOT_LISTED, ""), "namespace": None}, reasons.CLUSTER_NOT_LISTED),
        (by_program(), reasons.PASSED),
        (by_program(noWaitFor=["Job/migrate"]), "HelmEngineRequired"),
        (by_program(unknownFields="Ignore"), "HelmEngineRequired"),
        (by_program(unknownFields="Ignore") | {"helm_program": False}, reasons.PASSED),
        (by_program(unknownFields="Ignore") | ROLLBACK, reasons.PASSED),
        (by_program(unknownFields="Ignore") | REMOVAL, reasons.PASSED),
        ({"helm_program": True, "plan": with_canary()}, "HelmEngineRequired"),
        ({"helm_program": True, "plan": with_canary(name="Canary/payments")}, reasons.PASSED),
        (by_hand(HelmStatus.DEPLOYED), "Unmanaged"),
        (by_hand(HelmStatus.SUPERSEDED), "Unmanaged"),
        (by_hand(HelmStatus.DEPLOYED, revision(helm_release="other")), "Unmanaged"),
        (by_hand(HelmStatus.DEPLOYED, revision()), reasons.PASSED),
        (by_hand(HelmStatus.UNINSTALLED), reasons.PASSED),
        (by_hand(HelmStatus.PENDING_INSTALL), reasons.PASSED),
        (by_hand(HelmStatus.DEPLOYED) | {"release": ADOPTING}, reasons.PASSED),
        (
            {"release": ADOPTING, "helm_release_owners": {"payments-app": "ledger"}},
            reasons.CLAIMED_BY_OTHER_APPLICATION,
        ),
        ({"release": ADOPTING, "helm_release_owners": {"ledger-app": "ledger"}}, reasons.PASSED),
    ],
)
def test_gate_binding_needs_a_target_that_the_deployer_can_change_as_planned(given, reason):
    assert judge(reasons.BINDING, world(**given)).reason == reason


@pytest.mark.parametrize(
    ("effect", "stopped"),
    [
        (Effect.WARNS, [False, False, False, False]),
        (Effect.STOPS_ORDINARY_DEPLOYMENTS, [True, True, False, False]),
        (Effect.STOPS_DEPLOYMENTS, [True, True, True, False]),
        (Effect.STOPS_EVERYTHING, [True, True, True, True]),
    ],
)
def test_tool_settings_stop_an_emergency_later_than_a_deployment_and_a_rollback_last(effect, stopped):
    flawed = SettingsJudgment((FlawedSetting(effect, reasons.TOOL_MISCONFIGURED, "it is open", "close it"),))
    verdicts = [
        judge(reasons.BINDING, world(tool_settings=flawed, **given)) for given in ({}, REMOVAL, EMERGENCY, ROLLBACK)
    ]
    assert [not each.open for each in verdicts] == stopped
    assert judge(reasons.BINDING, world(tool_settings=flawed, tool_problem=PROBLEM)).reason == PROBLEM.reason


def denying(schedule):
    return SettingsJudgment(
        windows=((Window("argocd", "shop", 0, "deny", False, parse_schedule(schedule), hours(1)),),)
    )


IN_B = {"environment": environment(target={"cluster": "b"})}
IN_B["namespace"] = replace(world().observed.namespace, name=IN_B["environment"].target_namespace("payments"))


@pytest.mark.parametrize(
    ("settings", "given", "opens_at"),
    [
        (denying("0 12 * * *"), {}, ago(-1)),
        (denying("0 12 * * *"), ROLLBACK, ago(-1)),
        (denying("15 12 * * *"), {}, ago(-1.25)),
        (denying("15 12 * * *"), REMOVAL, ago(-1.25)),
        (denying("21 12 * * *"), {}, None),
        (denying("15 12 * * *"), {"environment": environment(timeout="5m")}, None),
        (denying("15 12 * * *"), ROLLBACK, None),
        (denying("15 12 * * *"), EMERGENCY, None),
        (denying("0 12 * * *"), IN_B | {"waves": (wave("a"), wave("b"))}, None),
        (denying("0 12 * * *"), IN_B | {"waves": (wave("a", "Deployed"), wave("b"))}, ago(-1)),
    ],
)
def test_tool_settings_leave_time_for_a_deployment_and_its_rollback_before_a_sync_window_closes(
    settings, given, opens_at
):
    verdict = judge(reasons.BINDING, world(tool_settings=settings, **given))
    assert (verdict.open, verdict.opens_at) == (opens_at is None, opens_at)


def between_clusters(watched=None, starts_at=None, **status):
    """A promotion that began five hours ago, and has been to the first of two clusters."""
    waves = (wave("a", "Deployed"), wave("b", starts_at=starts_at))
    return with_status(promotion(started=ago(5)), waves=waves, watch=watched, **status)


def other(phase=Phase.SUCCEEDED, started=4, name="other", **status):
    return with_status(promotion(name, release_name="payments-2.5.0", phase=phase, started=ago(started)), **status)


UNHEALTHY = other(started=9, name="unhealthy", watch=watch(rollback=promotion().metadata.name))


@pytest.mark.parametrize(
    ("own", "others", "reason", "retry_at"),
    [
        (between_clusters(), (), reasons.PASSED, None),
        (between_clusters(starts_at=NOW), (), reasons.PASSED, None),
        (between_clusters(starts_at=NOW + SECOND), (), reasons.PAUSE_BETWEEN_CLUSTERS, NOW + SECOND),
        (between_clusters(watch("Running", ago(-2)), ago(-1)), (), reasons.PAUSE_BETWEEN_CLUSTERS, ago(-2)),
        (between_clusters(watch("Running")), (), reasons.MEASURING, None),
        (between_clusters(watch("Passed")), (), reasons.PASSED, None),
        (between_clusters(watch("Canceled")), (), reasons.PASSED, None),
        (between_clusters(watch("Failed")), (), reasons.UNHEALTHY, None),
        (between_clusters(watch("Inconclusive")), (), reasons.METRICS_UNAVAILABLE, None),
        (between_clusters(watch("Inconclusive"), authorization=Authorization()), (), reasons.METRICS_UNAVAILABLE, None),
        (
            between_clusters(watch("Inconclusive"), authorization=Authorization(may_skip_metrics=True)),
            (),
            reasons.PASSED,
            None,
        ),
        (between_clusters(), (other(),), reasons.OVERTAKEN, None),
        (between_clusters(), (other(started=5), promotion("gone", phase=Phase.ABORTED)), reasons.PASSED, None),
        (promotion(started=ago(5)), (other(),), reasons.PASSED, None),
        (promotion(), (other(Phase.VERIFYING),), reasons.TARGET_BUSY, None),
        (promotion(), (other(Phase.AWAITING_SIGN_OFF), promotion("new", phase=None)), reasons.PASSED, None),
        (ROLLBACK["promotion"], (UNHEALTHY, promotion("gone", phase=Phase.ABORTED)), reasons.PASSED, None),
        (ROLLBACK["promotion"], (UNHEALTHY, other()), reasons.OVERTAKEN, None),
        (ROLLBACK["promotion"], (UNHEALTHY, other(Phase.REJECTED)), reasons.OVERTAKEN, None),
        (ROLLBACK["promotion"], (UNHEALTHY, other(Phase.ROLLED_BACK, finished_at=NOW)), reasons.PASSED, None),
    ],
)
def test_gate_concurrency_waits_for_the_cluster_before_and_gives_way_to_later_deployments(
    own, others, reason, retry_at
):
    verdict = judge(reasons.CONCURRENCY, world(promotion=own, other_promotions=others))
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


@pytest.mark.parametrize(
    ("given", "goes_first"),
    [
        ({}, False),
        (ROLLBACK, True),
        (REMOVAL, True),
        (EMERGENCY, True),
        ({"environment": FIVE[3], "changes": (emergency(),)}, False),
        ({"changes": ()}, False),
    ],
)
def test_gate_concurrency_lets_only_what_is_urgent_pass_a_pause_between_clusters(given, goes_first):
    pausing = promotion("pausing", created=ago(9), started=ago(5), gates={reasons.CONCURRENCY: Outcome.WAITING})
    others = (with_status(pausing, waves=between_clusters().status.waves),)
    assert judge(reasons.CONCURRENCY, world(other_promotions=others, **given)).open is goes_first


def scheduled(start, end, **given):
    return {"changes": (change(schedule={"start": ago(start), "end": ago(end)}, **given),)}


def windows(*types):
    daily = {"name": "noon", "rrule": "FREQ=DAILY;BYHOUR=11", "duration": "4h", "types": types}
    return {"calendar": calendar(timeZone="UTC", changeWindows=[daily])}


TWO_CLUSTERS = {"waves": (wave("a"), wave("b")), "environment": environment(target={"pauseBetweenClusters": "2h"})}
CANARY = {"plan": with_canary()}
REQUIRED = {"environment": environment(entry={"requireWindow": True})}


@pytest.mark.parametrize(
    ("given", "reason", "retry_at"),
    [
        (scheduled(0, -1), reasons.PASSED, ago(-1)),
        (scheduled(-1, -2), reasons.SCHEDULE_NOT_STARTED, ago(-1)),
        (scheduled(1, 0), reasons.SCHEDULE_ENDED, None),
        (scheduled(1, -3) | CANARY, reasons.PASSED, ago(-2)),
        (scheduled(1, -1) | CANARY, reasons.WINDOW_TOO_SHORT, ago(-1)),
        (scheduled(1, -5) | CANARY | TWO_CLUSTERS, reasons.PASSED, ago(-1)),
        (scheduled(1, -4) | CANARY | TWO_CLUSTERS, reasons.WINDOW_TOO_SHORT, ago(-4)),
        (scheduled(1, -9) | windows("Normal"), reasons.PASSED, ago(-3)),
        (scheduled(1, -9) | windows("Normal") | CANARY | TWO_CLUSTERS, reasons.PASSED, ago(-2)),
        (windows("Normal") | CANARY | TWO_CLUSTERS, reasons.PASSED, ago(-2)),
        (windows("Normal") | {"plan": with_canary(3)}, reasons.WINDOW_TOO_SHORT, ago(-3)),
        (windows("Standard"), reasons.NOT_APPLICABLE, None),
        (REQUIRED, "WindowMissing", None),
        (REQUIRED | windows("Standard"), "WindowMissing", None),
        (REQUIRED | scheduled(1, -1), reasons.PASSED, ago(-1)),
        (REQUIRED | scheduled(1, -1, type="Emergency"), reasons.PASSED, ago(-1)),
        (REQUIRED | scheduled(1, -1, type="Standard"), "WindowMissing", None),
    ],
)
def test_gate_change_window_needs_time_for_all_clusters_and_their_canaries(given, reason, retry_at):
    verdict = judge(reasons.CHANGE_WINDOW, world(**given))
    assert (verdict.reason, verdict.retry_at) == (reason, retry_at)


def edited(unseen, missing=None, plan="new"):
    """An environment with an edit, and so many decisions on it that the operator has not seen."""
    in_force = InForce(generation=1, plan_digest=digest("old"))
    entries = (approval("seen"), approval("rex", decision="Withdrawn"), *(approval("new"),) * unseen)
    status = {"approvals": entries, "observed": (SeenDecision(index=0, at=NOW),), "missing_approvals": missing}
    return {"environment": with_status(environment(), in_force=in_force, plan_digest=digest(plan), **status)}


INVALID = condition(reasons.METRICS_VALID, False, "Invalid", "no such server", generation=1, now=NOW)
BAD_QUERY = {"environment": with_status(lenient(), conditions=(INVALID,))}
RETIRED = {"environment": environment(retired=True)}


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        (RETIRED, reasons.RETIRED),
        (RETIRED | ROLLBACK, reasons.RETIRED),
        (RETIRED | REMOVAL, reasons.PASSED),
        (BAD_QUERY, reasons.QUERY_INVALID),
        (BAD_QUERY | {"changes": ()}, reasons.QUERY_INVALID),
        (BAD_QUERY | ROLLBACK, reasons.PASSED),
        (BAD_QUERY | REMOVAL, reasons.PASSED),
        (BAD_QUERY | {"changes": (emergency(),)}, reasons.PASSED),
        (edited(0), reasons.PASSED),
        (edited(1), reasons.CANNOT_EVALUATE),
        (edited(1, plan="old"), reasons.PASSED),
        (edited(1, needs(cab=2, qa=1)), reasons.PASSED),
        (edited(2, needs(cab=2, qa=1)), reasons.CANNOT_EVALUATE),
        (edited(1) | {"promotion": promotion(started=NOW)}, reasons.PASSED),
    ],
)
def test_gate_rules_starts_nothing_under_rules_that_are_unusable_or_about_to_change(given, reason):
    assert judge(reasons.RULES, world(**given)).reason == reason


def accepting(environment, drift):
    return {"changes": (change(acceptDrift=[{"environment": environment, "drift": digest(drift)}]),)}


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({}, reasons.DRIFT_DETECTED),
        (ROLLBACK, reasons.DRIFT_DETECTED),
        (accepting("production", "drift"), reasons.DRIFT_ACCEPTED),
        (accepting("production", "less"), reasons.DRIFT_CHANGED),
        (accepting("uat", "drift"), reasons.DRIFT_DETECTED),
    ],
)
def test_gate_drift_is_opened_only_for_this_drift_in_this_environment(given, reason):
    assert judge(reasons.DRIFT, world(drift=Drift(digest=digest("drift")), **given)).reason == reason


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({}, reasons.RELEASE_HELD),
        ({"environment": FIVE[1]}, reasons.RELEASE_HELD),
        ({"environment": FIVE[0]}, reasons.NOT_APPLICABLE),
        (ROLLBACK, reasons.RELEASE_HELD),
        (REMOVAL, reasons.PASSED),
        (REMOVAL | {"changes": (change(hold=STOP),)}, reasons.CHANGE_HELD),
        (REMOVAL | {"environment": environment(hold=STOP)}, reasons.ENVIRONMENT_HELD),
    ],
)
def test_gate_hold_lets_a_held_release_only_leave(given, reason):
    assert judge(reasons.HOLD, world(release=release(hold=STOP), **given)).reason == reason


def test_several_clusters_have_their_worst_verdict_and_their_earliest_time():
    ranked = [
        not_applicable("a"),
        passed("b", retry_at=ago(-1)),
        waiting("Slow", "c", retry_at=ago(-2)),
        denied("No", "d"),
    ]
    for count in (2, 3, 4):
        (merged,) = merge_clusters({each.message: [NamedVerdict("Soak", each)] for each in ranked[:count]})
        assert (merged.verdict.reason, merged.verdict.retry_at) == (ranked[count - 1].reason, ago(-1))


@pytest.mark.parametrize(
    ("closed", "phase"),
    [
        ({}, None),
        ({reasons.SOAK: waiting(reasons.SOAKING, "")}, Phase.WAITING),
        ({reasons.SOAK: None}, Phase.WAITING),
        ({reasons.FREEZE: waiting(reasons.FREEZE_ACTIVE, "")}, Phase.ON_HOLD),
        ({reasons.HOLD: waiting(reasons.CANNOT_EVALUATE, "")}, Phase.WAITING),
        ({reasons.CADENCE: waiting(reasons.CANDIDATE_REPLACED, "")}, Phase.SUPERSEDED),
        ({reasons.CONCURRENCY: denied(reasons.UNHEALTHY, "")}, Phase.FAILED),
        ({reasons.CHANGE_WINDOW: denied(reasons.SCHEDULE_ENDED, "")}, Phase.EXPIRED),
        ({reasons.CHANGE_WINDOW: denied(reasons.SCHEDULE_ENDED, ""), reasons.TICKET: denied("No", "")}, Phase.REJECTED),
    ],
)
def test_the_decision_follows_from_the_closed_gates(closed, phase):
    verdicts = dict.fromkeys(GATES, passed()) | closed
    decision = decide(world(), [NamedVerdict(gate, each) for gate, each in verdicts.items() if each], NOW)
    assert (None if decision == Start() else decision.phase) is phase
    assert isinstance(decision, Finish) is bool(phase and phase.final)


@pytest.mark.parametrize(
    ("strategy", "previous", "way", "action"),
    [
        ("HelmRollback", (0, 1), None, "Rollback"),
        ("HelmRollback", (0,), WayBack({}), "Uninstall"),
        ("HelmRollback", (1,), WayBack({}, has_gap=True), "Hold"),
        ("Uninstall", (0,), None, "Uninstall"),
        ("Uninstall", (0, 1), None, "Hold"),
        ("Manual", (1,), None, "Hold"),
        (None, (1,), None, "Rollback"),
    ],
)
def test_the_decision_after_a_failure_follows_the_rollback_plan(strategy, previous, way, action):
    components = [ComponentStatus.model_construct(previous_revision=number) for number in previous]
    made = change(rollbackPlan=strategy and {"strategy": strategy})
    assert remediation(made, effective(), planned(), components, way) == action


IN_FLUX = environment(deployer={"type": "Flux"}, helm={"unknownFields": "Ignore"})
UNFOLLOWED = {
    "plan": replace(planned(), components=(replace(planned().components[0], unfollowed_canaries=("Canary/a",)),)),
    "revisions": (revision(plan="other"),),
}


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        (UNFOLLOWED, "CanaryUnsupported"),
        (UNFOLLOWED | ROLLBACK, reasons.PASSED),
        (UNFOLLOWED | {"revisions": (revision(),)}, reasons.PASSED),
        ({"removals": (Removal(object="PersistentVolumeClaim/data", effect="NotAllowed"),)}, reasons.DELETES_DATA),
        (
            {"immutable": (ImmutableChange(object="Job/a", fields=("spec",), replacement="NotAllowed"),)},
            "ImmutableField",
        ),
        ({"helm_program": True, "environment": IN_FLUX}, reasons.PASSED),
    ],
)
def test_gate_binding_refuses_what_would_lose_data_or_skip_a_canary(given, reason):
    assert judge(reasons.BINDING, world(**given)).reason == reason


def test_tool_settings_stop_the_first_cluster_if_a_later_one_never_opens():
    given = IN_B | {"waves": (wave("a"), wave("b"))}
    assert (
        judge(reasons.BINDING, world(tool_settings=denying("* * * * *"), **given)).reason == reasons.SYNC_WINDOW_CLOSED
    )


@pytest.mark.parametrize(("in_first", "in_second"), [(True, False), (False, True)])
def test_a_gate_is_closed_if_it_is_in_any_cluster(in_first, in_second):
    second = altered(world(**IN_B), deployer_has_access=in_second)
    first = altered(world(other_clusters=(second,)), deployer_has_access=in_first)
    assert [each.gate for each in evaluate_all(first, NOW) if not each.verdict.open] == [reasons.BINDING]


REQUESTED = {"history": (HistoryEntry(phase=Phase.WAITING, at=ago(5), message="seen"),)}
ASKED_BACK = with_status(ROLLBACK["promotion"], **REQUESTED)


@pytest.mark.parametrize(
    ("given", "since", "is_overtaken"),
    [
        ({}, other(), True),
        ({}, other(started=5), False),
        ({}, promotion("other", action="Rollback", phase=Phase.SUCCEEDED, started=ago(4)), False),
        ({}, promotion("other", action="Remove", phase=Phase.SUCCEEDED, started=ago(4)), False),
        ({"environment": FIVE[3]}, other(), False),
        ({"promotion": with_status(promotion(), **REQUESTED)}, other(), False),
        (ROLLBACK, other(), False),
    ],
)
def test_gate_concurrency_ends_a_rollback_that_would_undo_a_later_deployment(given, since, is_overtaken):
    verdict = judge(reasons.CONCURRENCY, world(**{"promotion": ASKED_BACK, "other_promotions": (since,), **given}))
    assert verdict.reason == (reasons.OVERTAKEN if is_overtaken else reasons.PASSED)


@pytest.mark.parametrize(
    ("status", "by", "is_locked"),
    [
        (HelmStatus.PENDING_INSTALL, "", True),
        (HelmStatus.PENDING_INSTALL, "uid", False),
        (HelmStatus.UNINSTALLING, "uid", True),
    ],
)
def test_gate_concurrency_waits_for_a_helm_action_of_somebody_else(status, by, is_locked):
    assert (
        judge(reasons.CONCURRENCY, world(revisions=(revision(status=status, promotion_uid=by),))).open is not is_locked
    )


def test_gate_concurrency_assumes_a_healthy_watch_period_only_in_forecasts():
    assert judge(
        reasons.CONCURRENCY, world(promotion=between_clusters(watch("Running")), assumed=Assumption.HEALTHY_SOAK)
    ).open


@pytest.mark.parametrize(
    ("given", "advice"),
    [
        (scheduled(1, -1), "extend the schedule"),
        (scheduled(1, -1) | windows("Normal"), "extend the schedule"),
        (scheduled(1, -9) | windows("Normal"), "a change window in production"),
    ],
)
def test_a_canary_that_does_not_fit_needs_a_longer_schedule_only_if_that_ends_first(given, advice):
    verdict = judge(reasons.CHANGE_WINDOW, world(plan=with_canary(3), **given))
    (step,) = verdict.steps
    assert verdict.reason == reasons.WINDOW_TOO_SHORT
    assert advice in step.what


@pytest.mark.parametrize(
    ("uses", "command"), [((), "change edit chg-1042 --schedule-start"), ((use("old"),), "change new")]
)
def test_a_change_whose_schedule_has_ended_gets_a_new_one_unless_it_was_used(uses, command):
    (step,) = judge(reasons.CHANGE_WINDOW, world(**scheduled(1, 0, used_by=uses))).steps
    assert command in step.command
