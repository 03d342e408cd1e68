"""The status of a promotion as it enters a phase, and what revokes its permission."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.configuration import ReturningValues
from lockflight.api.promotion import Execution, Outcome, Phase, PromotionStatus, VerificationStatus
from lockflight.policy.common.long_lists import within_limits
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, Verdict
from lockflight.policy.plans.model import PlanProblem, RemovedHelmRelease
from lockflight.policy.targets.clusters.outage import CLUSTER_PROBLEMS
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.ports.operator import Severity
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.promotions import phases
from lockflight.workflow.promotions.waves import finish_cluster
from tests.unit.policy.builders import altered
from tests.unit.workflow.promotions.site import DIGEST, HOUR, NOW, ROLLBACK, site_with, waves

WATCHING = WatchStatus(state=AnalysisState.RUNNING, until=NOW + HOUR)
BETWEEN = waves(eu="Deployed", us="Pending")
HALF = "upgrade payments-web"


@pytest.mark.parametrize(
    ("phase", "status", "in_use"),
    [
        (Phase.DEPLOYING, {}, True),
        (Phase.WAITING, {}, False),
        (Phase.WAITING, {"waves": BETWEEN}, True),
        (Phase.FAILED, {"waves": BETWEEN}, False),
        (Phase.SUCCEEDED, {"watch": WATCHING}, True),
    ],
)
def test_a_promotion_cannot_be_deleted_while_it_executes_is_between_clusters_or_is_watched(phase, status, in_use):
    assert phases.enter_phase(PromotionStatus(**status), phase, NOW, "").in_use is in_use


def test_the_history_has_the_first_and_the_latest_changes_of_the_phase():
    status = PromotionStatus()
    for hour in range(80):
        phase = (Phase.WAITING, Phase.ON_HOLD)[hour // 2 % 2]
        status = within_limits(phases.enter_phase(status, phase, NOW + hour * HOUR, "x" * 600), status)
    assert status.unlisted == {"history": 8}
    assert [each.at for each in status.history] == [NOW + hour * HOUR for hour in (0, *range(18, 80, 2))]
    assert len(status.history[0].message) == 512


@pytest.mark.parametrize(
    ("remediation", "state"),
    [
        ("Rollback", "RolledBack"),
        ("Uninstall", "RolledBack"),
        ("None", "RolledBack"),
        ("Hold", "Failed"),
        (None, "Failed"),
    ],
)
def test_the_end_says_what_became_of_each_cluster_and_check(remediation, state):
    status = PromotionStatus(
        execution=Execution(holder="a", fencing=1, started_at=NOW - HOUR, remediation=remediation),
        waves=waves(eu="Deploying", us="Pending"),
        verification=[VerificationStatus(name="smoke", state="Running")],
    )
    ended = phases.finished_status(status, Phase.FAILED, "Failed", "", NOW, generation=1)
    assert [each.state for each in (*ended.waves, *ended.verification)] == [state, "NotStarted", "Canceled"]
    assert ended.execution.finished_at == ended.finished_at == NOW


@pytest.mark.parametrize(
    ("phase", "severity", "true"),
    [
        (Phase.SUCCEEDED, Severity.NORMAL, reasons.SUCCEEDED),
        (Phase.REJECTED, Severity.WARNING, reasons.STALLED),
        (Phase.FAILED, Severity.WARNING, reasons.STALLED),
    ],
)
async def test_an_end_is_recorded_and_overwrites_no_newer_status(phase, severity, true):
    site = await site_with(until=HALF)
    outdated, current = site.get(), site.set()
    with pytest.raises(ConflictError):
        await phases.end_promotion(site.deps, outdated, phase, "Why", "", status=None)
    await phases.end_promotion(site.deps, current, phase, "Why", "", status=None)
    assert site.has_ended(phase)
    assert [each.type for each in site.state.conditions if each.status == "True"] == [true]
    assert ([each.severity for each in site.events.events], site.state.plan) == ([severity], current.status.plan)


@pytest.mark.parametrize(
    ("gate", "outcome", "reason", "revokes"),
    [
        (reasons.CHANGE_CONTROL, Outcome.WAITING, reasons.APPROVALS_MISSING, True),
        (reasons.CHANGE_CONTROL, Outcome.PASSED, "Approved", False),
        (reasons.FREEZE, Outcome.WAITING, "Frozen", False),
        *(
            (reasons.CHANGE_CONTROL, Outcome.WAITING, each, False)
            for each in ("CannotEvaluate", "PlanMissing", "PlanChanged", "ApprovalExpired", "ScheduleEnded")
        ),
        *(
            (reasons.EVIDENCE, Outcome.WAITING, each, True)
            for each in ("EvidenceMissing", "EvidenceFailed", "FindingsNotWaived")
        ),
        (reasons.ORDER, Outcome.WAITING, reasons.UPSTREAM_RESULT_WITHDRAWN, True),
        (reasons.ORDER, Outcome.DENIED, reasons.UPSTREAM_SIGN_OFF_REJECTED, True),
    ],
)
async def test_people_revoke_a_permission_but_time_does_not(monkeypatch, gate, outcome, reason, revokes):
    site = await site_with(until=HALF)
    monkeypatch.setattr(phases, "evaluate_all", lambda *_: [NamedVerdict(gate, Verdict(outcome, reason, "so"))])
    assert bool(await phases.permission_revoked(site.deps, await site.seen())) is revokes


async def test_a_rollback_is_never_stopped_halfway():
    site = await site_with(until="rollback payments-web", spec=ROLLBACK)
    await site.freeze_all()
    assert await phases.permission_revoked(site.deps, await site.seen()) is None


async def test_long_verdicts_and_plans_fit_into_the_status():
    run = await (await site_with(until=HALF)).run()
    names = tuple(f"n{number}" for number in range(70))
    verdict = Verdict(Outcome.WAITING, "Why", "x" * 5000, freezes=names, evidence=names, polled=True)
    plan = run.planned.plan
    large = replace(plan.components[0], images=names, values_from=names)
    gate_input = altered(run.gate_input, plan=replace(plan, components=(large,), secrets_digest=DIGEST))
    status = phases.status_with_gates(PromotionStatus(), gate_input, (NamedVerdict("Gate", verdict),))
    status = within_limits(status, PromotionStatus())
    assert status.unlisted == {"gates[0].freezes": 6}
    (gate,), (component,) = status.gates, status.plan.components
    lengths = [
        len(each) for each in (gate.message, gate.freezes, gate.evidence, component.images, component.values_from)
    ]
    assert (lengths, gate.polled, status.plan.secrets_digest) == ([4096, 64, 64, 70, 40], True, DIGEST)


@pytest.mark.parametrize("clusters", [(), BETWEEN])
async def test_a_plan_that_is_no_longer_known_only_stays_between_two_clusters(clusters):
    run = await (await site_with(until=HALF)).run()
    gate_input = altered(run.gate_input, plan=None, release=None)
    assert bool(phases.status_with_gates(run.status.with_fields(waves=clusters), gate_input, ()).plan) is bool(clusters)


@pytest.mark.parametrize(("watch", "skips_pause", "again"), [(None, False, 2), (None, True, 0), (WATCHING, False, 0)])
async def test_the_next_cluster_follows_after_the_pause_but_the_watch_begins_now(watch, skips_pause, again):
    site = await site_with(until=HALF)
    run = await site.run()
    run.status = run.status.with_fields(waves=waves(eu="Deploying", us="Pending"))
    await site.edit("Environment", "integration", target={"clusters": ["eu", "us"], "pauseBetweenClusters": "2h"})
    environment = await site.cluster.get("Environment", "payments", "integration")
    assert await finish_cluster(run, environment, watch, skips_pause=skips_pause) == NOW + again * HOUR
    assert (site.state.phase, [each.state for each in site.state.waves]) == (Phase.WAITING, ["Deployed", "Pending"])
    assert site.state.waits_for.endswith("follows now") is skips_pause
    assert site.records()


@pytest.mark.parametrize("phase", [phase for phase in Phase if phase.final])
def test_every_end_but_success_is_stalled(phase):
    ended = phases.finished_status(PromotionStatus(), phase, "Why", "", NOW, generation=1)
    true = reasons.SUCCEEDED if phase is Phase.SUCCEEDED else reasons.STALLED
    assert [each.type for each in ended.conditions if each.status == "True"] == [true]


def test_a_promotion_that_has_not_ended_is_reconciling():
    conditions = phases.progress_conditions(PromotionStatus(), None, "Why", "", generation=1, now=NOW)
    assert [each.type for each in conditions if each.status == "True"] == [reasons.RECONCILING]


async def test_only_a_cluster_that_does_not_answer_interrupts_the_check_of_the_permission(monkeypatch):
    site = await site_with(until=HALF)
    run = await site.run()
    problems = (PlanProblem(reason, "so") for reason in (reasons.REGISTRY_REFUSED, *CLUSTER_PROBLEMS))
    reads = [Gathered(altered(run.gate_input, plan=each)) for each in problems]
    monkeypatch.setattr(phases.gatherer, "gather_fresh", AsyncMock(side_effect=reads))
    assert await phases.permission_revoked(site.deps, run.promotion) is None
    with pytest.raises(UnreachableError):
        await phases.permission_revoked(site.deps, run.promotion)


@pytest.mark.parametrize(
    ("case", "is_shown"), [("here", True), ("next cluster", True), ("begun", False), ("current values", False)]
)
async def test_the_values_that_a_rollback_brings_back_are_noted_before_it_begins(case, is_shown):
    run = await (await site_with(until="rollback payments-web", spec=ROLLBACK)).run()
    values = ReturningValues(release="payments-1.0.0", pointers=("/api/color",), count=1)
    spec = run.promotion.spec.with_fields(current_values=case == "current values")
    gate_input = altered(
        run.gate_input, returning_values=values, request=Request.of(run.promotion.with_fields(spec=spec))
    )
    if case == "next cluster":
        gate_input = altered(gate_input, returning_values=None, other_clusters=(gate_input,))
    status = phases.status_with_gates(run.status if case == "begun" else PromotionStatus(), gate_input, ())
    assert status.returning_values == (values if is_shown else None)


async def test_the_deployment_of_a_release_that_adopts_is_an_adoption():
    run = await (await site_with(until=HALF)).run()
    adopted = run.release.with_fields(spec=run.release.spec.with_fields(adopts="integration"))
    assert phases.status_with_gates(run.status, replace(run.gate_input, release=adopted), ()).adoption


@pytest.mark.parametrize(
    ("reason", "named"), [(reasons.APPROVALS_MISSING, True), (reasons.PLAN_CHANGED, True), ("Frozen", False)]
)
async def test_a_gate_that_lacks_approvals_names_the_change_and_the_roles(reason, named):
    run = await (await site_with(until=HALF, place="production")).run()
    verdict = Verdict(Outcome.WAITING, reason, roles=("cab",))
    (gate,) = phases.status_with_gates(run.status, run.gate_input, (NamedVerdict("Gate", verdict),)).gates
    assert (gate.change, gate.roles or None) == (("chg", ("cab",)) if named else (None, None))


async def test_the_plan_of_a_removal_says_what_it_removes():
    run = await (await site_with(until=HALF)).run()
    facts = {"release": "payments-1.0.0", "version": "1.0.0", "release_digest": "abc", "plan": "def"}
    removes = (
        RemovedHelmRelease("payments-api", 3, **facts, is_gone=True),
        RemovedHelmRelease("payments-web", 2, **dict.fromkeys(facts, "")),
    )
    plan = replace(run.planned.plan, components=(), removes=removes)
    known, unknown = phases.plan_status(plan).removes
    assert ({name: getattr(known, name) for name in facts}, known.gone) == (facts, True)
    assert unknown.dump() == {"helmRelease": "payments-web", "revision": 2}
    components = phases.initial_components(run.gate_input, plan)
    assert [(each.name, each.previous_revision) for each in components] == [("api", 3), ("web", 2)]


@pytest.mark.parametrize(
    ("given", "previous", "made"),
    [
        ({"until": HALF}, 1, 2),
        ({"until": HALF, "is_empty": True}, 0, 1),
        ({"until": "rollback payments-web", "spec": ROLLBACK}, 0, 3),
    ],
)
async def test_only_an_upgrade_has_a_revision_to_return_to(given, previous, made):
    web = (await site_with(**given)).state.components[1]
    assert (web.previous_revision, web.made) == (previous, (made,))
