"""Gate Soak: the release has run upstream, verified and without interruption, for at least spec.soak.

To "soak" is to run in the environment before this one ("upstream"), such as for 24 hours in UAT before production. Time
in which the release crashed or had no ready replica does not count. With spec.soakMetrics, its metrics must have been
healthy for that long, too. The times come from the release's DeploymentRecord for that environment, also called its
"proof".
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import chain
from typing import Final

from lockflight.api import reasons
from lockflight.api.analysis import Analysis, AnalysisState
from lockflight.api.change_records import Bypass
from lockflight.api.common import LONG_AGO, ChangeType, Tier, format_duration, parse_duration
from lockflight.api.health import InterruptionCause
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action, Promotion
from lockflight.api.reasons import Reason
from lockflight.api.release import DeploymentRecord
from lockflight.policy.approvals.decision_steps import approval_step
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.separation_of_duties import barred_from_approving
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.changes.dead_end_steps import normal_change_step
from lockflight.policy.common.gate_steps import (
    in_progress,
    platform_repairs,
    team_repairs,
    wait_until,
)
from lockflight.policy.common.verdicts import Verdict, format_utc, not_applicable, passed, waiting
from lockflight.policy.gates.gate import ONLY_DEPLOY, Bearing, Gate, Opening, Skip
from lockflight.policy.history.passed_environments import (
    UpstreamPath,
    find_deployment_record,
    passed_environments,
    upstream_path,
    with_deployment_record,
)
from lockflight.policy.history.soak_time import (
    crashing_since,
    crashing_until_gone,
    current_interruption,
    resumed,
    soak_ends_at,
    soaked_time,
)
from lockflight.policy.promotions.analysis.measuring import expected_end, time_to_measure, why_blind
from lockflight.policy.promotions.analysis.soak import deciding_analyses, result_of, soak_checks
from lockflight.policy.promotions.gate_input import (
    Assumption,
    EffectiveEnvironment,
    GateInput,
    PartialInput,
)
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.promotions.status_text import describe_analysis, describe_missing_soak
from lockflight.policy.releases.build_steps import (
    after_ill_health,
    environment_named,
    pass_first,
    promote_to,
    with_steps_of,
)
from lockflight.policy.releases.fixes.acceptance import accepting_roles

CRASHING_UPSTREAM = Reason("CrashingUpstream", "Keeps crashing upstream")

_INTERRUPTED: Final = {
    InterruptionCause.GONE: (reasons.NOT_RUNNING_UPSTREAM, "is gone from there"),
    InterruptionCause.CRASHING: (CRASHING_UPSTREAM, "keeps crashing there, and that time does not count"),
    InterruptionCause.NOT_READY: (
        reasons.NOT_RUNNING_UPSTREAM,
        "has no ready replica there, and that time does not count",
    ),
    InterruptionCause.BRIEFLY_NOT_READY: (
        reasons.SOAK_NOT_MEASURED,
        "has no ready replica there at the moment: it continues when one is ready",
    ),
    InterruptionCause.UNKNOWN: (
        reasons.SOAK_NOT_MEASURED,
        "its health there is unknown: the time counts when its pods can be read again",
    ),
    InterruptionCause.RESTARTING: (
        reasons.SOAK_NOT_MEASURED,
        "a container there has crashed repeatedly: the time counts if it keeps running now",
    ),
}
_WORST_FIRST: Final = (
    reasons.UNHEALTHY_UPSTREAM,
    CRASHING_UPSTREAM,
    reasons.NOT_RUNNING_UPSTREAM,
    reasons.SOAK_NOT_MEASURED,
)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/soak.md."""
    upstream = upstream_path(inputs, now)
    soaked = _evaluate_time(inputs, upstream, now)
    # New values for what runs here already bring no crash with them.
    return with_crashes(soaked, inputs, now) if soaked.open and not upstream.is_proven_here else soaked


def soak_without_upstream(effective: EffectiveEnvironment) -> str | None:
    """The soak that the rules ask for, if there is no environment in which a release could soak."""
    soak = effective.spec.soak
    return soak if soak and parse_duration(soak) and not effective.promotes_from else None


def _evaluate_time(inputs: GateInput, upstream: UpstreamPath, now: datetime) -> Verdict:
    required = parse_duration(inputs.effective.spec.soak or "0s")
    if not required:
        return not_applicable("this environment requires no soak time")
    if soak := soak_without_upstream(inputs.effective):
        return not_applicable(describe_missing_soak(inputs.effective.name, soak))
    if upstream.is_proven_here and upstream.skipped:
        return not_applicable("the release already runs here")
    if not upstream.names:
        return not_applicable(f"nothing soaks, because its route skips {', '.join(upstream.skipped)}")
    deployment_records = passed_environments(inputs, upstream)
    verdicts = {name: _soaked_and_healthy(inputs, name, deployment_records, required, now) for name in upstream.names}
    closed = [verdict for verdict in verdicts.values() if not verdict.open]
    if not closed or (upstream.any_of_them and len(closed) < len(verdicts)):
        return passed("; ".join(verdict.message for verdict in verdicts.values() if verdict.open))
    verdict = _waiting_for_any(closed) if upstream.any_of_them else _waiting_for_all(closed)
    is_not_running = verdict.reason == reasons.NOT_RUNNING_UPSTREAM
    return verdict.consequence_of(reasons.ORDER) if is_not_running else verdict.consequence_of()


def _waiting_for_any(closed: Sequence[Verdict]) -> Verdict:
    """One environment is enough, so the gate may open with the first of them."""
    found = {verdict.reason for verdict in closed}
    best_first = (reasons.SOAK_NOT_MEASURED, reasons.SOAKING, CRASHING_UPSTREAM, reasons.NOT_RUNNING_UPSTREAM)
    reason = next((each for each in best_first if each in found), reasons.UNHEALTHY_UPSTREAM)
    best = [verdict for verdict in closed if verdict.reason == reason]
    if reason == reasons.SOAKING:
        best.sort(key=lambda verdict: verdict.retry_at or FOREVER)
    return with_steps_of(replace(best[0], message=_joined(closed)), best[:1] if reason == reasons.SOAKING else best)


def _waiting_for_all(closed: Sequence[Verdict]) -> Verdict:
    """Every environment is needed, so the worst of them gives the reason. It has a time only if all are soaking."""
    stopped = [verdict for verdict in closed if verdict.reason != reasons.SOAKING]
    if not stopped:
        return replace(max(closed, key=lambda verdict: verdict.retry_at or FOREVER), message=_joined(closed))
    stopped.sort(key=lambda verdict: _WORST_FIRST.index(verdict.reason))
    return with_steps_of(replace(stopped[0], message=_joined(closed)), stopped)


def _joined(verdicts: Iterable[Verdict]) -> str:
    return "; ".join(verdict.message for verdict in verdicts)


def _soaked_and_healthy(
    inputs: GateInput, name: str, deployment_records: Mapping[str, DeploymentRecord], required: timedelta, now: datetime
) -> Verdict:
    soaked, deployment_record = _soaked(inputs, name, deployment_records, required, now), deployment_records.get(name)
    checks = soak_checks(inputs.effective.spec)
    if deployment_record is None or not checks:
        return soaked
    deployments = _deployments(inputs, deployment_record)
    analyses = {check: deciding_analyses(check, deployments) for check in checks}
    if failed := [each for each in chain(*analyses.values()) if each.state is AnalysisState.FAILED]:
        message = f"it was unhealthy in {name} ({describe_analysis(failed[0])})"
        return waiting(reasons.UNHEALTHY_UPSTREAM, message, after_ill_health(inputs.release, name))
    unfinished = {check: found for check, found in analyses.items() if result_of(found) is None}
    if not unfinished:
        return passed(f"{soaked.message}, with healthy metrics") if soaked.open else soaked
    since, too_short = (
        deployment_record.running_since,
        f"has not been healthy for {format_duration(required)} in {name}",
    )
    if since is not None and not soaked.open and soaked.retry_at is None:
        return soaked
    if since is None:
        return _replaced(inputs, name, f"{too_short}, and no longer runs there")
    current = [each for each in chain(*unfinished.values()) if each.started_at >= since]
    ends = [since + time_to_measure(check.rule, check.measurements) for check in unfinished]
    end = max(*ends, *map(expected_end, current), soaked.retry_at or since)
    note = _note_on_missing_values(current)
    if end > now:
        return _soaking(inputs, (too_short if soaked.open else soaked.message) + note, end)
    if Assumption.HEALTHY_SOAK in inputs.assumed:
        return soaked
    names = ", ".join(check.rule.name for check in unfinished)
    measuring = in_progress(inputs.request, "the measurements of the soak time")
    if not deployments:
        note, measuring = ", because the promotion that had them was deleted", promote_to(inputs.release, name)
    elif note:
        measuring = platform_repairs(
            inputs.request, f"repair the metrics of {name}, which are then asked about the past"
        )
    return waiting(reasons.SOAK_NOT_MEASURED, f"measurements of {names} in {name} are still missing{note}", measuring)


def _soaking(inputs: GateInput, message: str, end: datetime) -> Verdict:
    request = inputs.request
    wait = wait_until(request, f"the soak time of {request.release} before {request.environment}", end)
    return waiting(reasons.SOAKING, message, wait, retry_at=end)


def _replaced(inputs: GateInput, name: str, message: str) -> Verdict:
    """Wait for a release that no longer runs upstream. Whether it can return depends on what runs there now."""
    verdict = waiting(reasons.NOT_RUNNING_UPSTREAM, message, promote_to(inputs.release, name))
    return verdict.behind(environment_named(inputs.request, name))


def _to_continue(inputs: GateInput, name: str, cause: InterruptionCause) -> NextStep:
    """Return the step that ends an interruption of the soak."""
    request = inputs.request
    if cause is InterruptionCause.GONE:
        return promote_to(inputs.release, name)
    if cause in (InterruptionCause.CRASHING, InterruptionCause.NOT_READY):
        what = f"get {request.release} running in {name} again, or release a new version"
        return team_repairs(request, what, f"lockflight -n {request.stack} board")
    if cause is InterruptionCause.UNKNOWN:
        return in_progress(request, f"the operator to read the pods in {name}; if this stays, tell the platform team")
    return in_progress(request, f"the pods of {request.release} in {name} to run steadily")


def _note_on_missing_values(analyses: Iterable[Analysis]) -> str:
    for analysis in analyses:
        is_inconclusive = analysis.state is AnalysisState.INCONCLUSIVE
        if analysis.blind_since or is_inconclusive:
            cause = analysis.message if is_inconclusive else why_blind(analysis)
            return f"; time without a value does not count: {analysis.name}: {cause}"
    return ""


def _deployments(inputs: GateInput, deployment_record: DeploymentRecord) -> list[Promotion]:
    """The verified deployments of this release to the environment of ``deployment_record``, the latest first."""
    found = [
        promotion
        for promotion in inputs.objects.upstream_promotions
        if promotion.spec.environment_ref.name == deployment_record.name
        and promotion.spec.action is Action.DEPLOY
        and promotion.status.release_digest == deployment_record.digest
        and promotion.status.verified_at is not None
    ]
    if all(promotion.metadata.uid != deployment_record.promotion_uid for promotion in found):
        # The latest one was deleted, and with it a result that may have been a failure.
        return []
    return sorted(
        found, key=lambda p: (p.metadata.uid == deployment_record.promotion_uid, start_order(p)), reverse=True
    )


def _soaked(
    inputs: GateInput, name: str, rows: Mapping[str, DeploymentRecord], required: timedelta, now: datetime
) -> Verdict:
    row = rows.get(name)
    if row is None:
        message, request = f"the release has not passed {name} yet: see gate Order", inputs.request
        verdict = waiting(reasons.NOT_RUNNING_UPSTREAM, message, pass_first(request, name))
        return verdict.consequence_of(reasons.ORDER)
    longest = soaked_time(row, now)
    if longest >= required:
        return passed(f"has run for the required {format_duration(required)} in {name}")
    # Rounded down, so that not every pass writes another message.
    step = timedelta(hours=1) if required >= timedelta(days=1) else timedelta(minutes=5)
    message = f"has run for {format_duration(longest - longest % step)} of {format_duration(required)} in {name}"
    if row.running_since is None:
        return _replaced(inputs, name, f"{message}, but no longer runs there")
    interruption, end = current_interruption(row), soak_ends_at(row, row.running_since, required)
    if interruption is None:
        note = ", without the time in which it did not serve" if end > row.running_since + required else ""
        return _soaking(inputs, message + note, end)
    reason, obstacle = _INTERRUPTED[interruption.cause]
    message = f"{message}, but {obstacle}"
    if interruption.cause.is_certain or end <= now:
        return waiting(reason, message, _to_continue(inputs, name, interruption.cause))
    return _soaking(inputs, message, end)


def _assume_done(s: PartialInput, verdict: Verdict, at: datetime, _now: datetime) -> PartialInput | None:
    """For forecasts: assume that the release runs upstream again from ``at`` on, with healthy pods and metrics."""
    release, is_unmeasured = s.release, verdict.reason == reasons.SOAK_NOT_MEASURED
    needs_people = verdict.reason in (reasons.NOT_RUNNING_UPSTREAM, CRASHING_UPSTREAM, reasons.CRASHES_UNSEEN)
    if release is None or not (is_unmeasured or needs_people):
        return None
    for row in filter(None, (find_deployment_record(s, name) for name in s.objects.upstream)):
        interruption = current_interruption(row)
        if interruption is not None and (needs_people or not interruption.cause.is_certain):
            release = with_deployment_record(release, resumed(row, at))
        elif needs_people and row.running_since is None:
            release = with_deployment_record(release, row.with_fields(running_since=at))
    return replace(s.assuming(Assumption.HEALTHY_SOAK) if is_unmeasured else s, release=release)


GATE: Final = Gate(
    reasons.SOAK,
    evaluate,
    kinds=ONLY_DEPLOY,
    guards_adoptions=False,
    skip=Skip(
        owed_as=Bypass.SOAK,
        reasons=frozenset(
            {
                CRASHING_UPSTREAM,
                reasons.NOT_RUNNING_UPSTREAM,
                reasons.SOAK_NOT_MEASURED,
                reasons.SOAKING,
            }
        ),
        is_settled_once_open=True,
    ),
    compares_with_upstream=True,
    opens_by=Opening.TIME,
    delay="soak time",
    misses_train="Would soak until {time}",
    leads_upstream=True,
    opens_on_route=lambda _status, _route: True,
    assume_done=_assume_done,
    bearings={reasons.UNHEALTHY_UPSTREAM: Bearing.CANNOT_BE_MADE_UP},
)


# The part of gate Soak for tier Production: a release that keeps crashing upstream enters only if a person says so.
#
# The crashes void no approval, because the test environment may be at fault. One approval since they began is enough,
# and the gate opens without it when they stop.


def with_crashes(soaked: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """Close the open verdict ``soaked`` if the release keeps crashing upstream, and nobody has approved it since."""
    change, roles = inputs.change, accepting_roles(inputs.effective)
    if inputs.effective.spec.tier is not Tier.PRODUCTION or (change is not None and change.is_emergency):
        return soaked
    crashes = sorted(_crashes_upstream(inputs))
    if not crashes:
        return soaked
    since, places = crashes[-1][0], ", ".join(dict.fromkeys(name for _, name in crashes))
    problem = f"{inputs.release.metadata.name} has kept crashing in {places} since {format_utc(since)}"
    if any(each.name == crashes[-1][1] and each.running_since is None for each in inputs.release.status.environments):
        problem = f"{inputs.release.metadata.name} kept crashing in {places} from {format_utc(since)} until it left"
    repair = "get it running there without crashes"
    # Gate ChangeControl waits for approvals that are still to come, and their authors read of the crashes.
    undecided = passed(f"{soaked.message}; {problem}, so only an approval since then lets it in")
    if change is None:
        return undecided
    if change.spec.type is ChangeType.STANDARD:
        message = f"{problem}, which a standard change does not cover: {repair}, or create a normal change"
        return waiting(reasons.CRASHES_UNSEEN, message, normal_change_step(change, message))
    ballot = change_approvals_for_target(inputs, change, (), change.status.plan_digest, now=now)
    deciding = {*roles, *(need.role for need in change.status.required_approvals or ())}
    if person := ballot.approver_since(since, "", deciding, inputs.observed.rights, now):
        return passed(f"{soaked.message}; {problem}, and {person} has approved it since")
    if not roles or not ballot.approver_since(LONG_AGO, "", deciding, inputs.observed.rights, now):
        return undecided
    barred = tuple(barred_from_approving(change, inputs.release)) or None
    approval = approval_step(inputs.objects.bulk_change or change, roles[0], 1).with_fields(barred=barred)
    message = (
        f"{problem}, and nobody has approved it since: {repair}, or, if the release is not at fault, have it "
        "approved once more"
    )
    return waiting(reasons.CRASHES_UNSEEN, message, approval)


def _crashes_upstream(inputs: GateInput) -> Iterator[tuple[datetime, str]]:
    """Yield since when, and in which upstream environment, the release has kept crashing, once for each cluster.

    While the release runs there, the times come from the Environment, because its record joins all clusters.
    """
    release = inputs.release.metadata.name
    shared = {
        name: each.environment for name, each in inputs.objects.upstream.items() if each.spec.tier is not Tier.LOCAL
    }
    deployment_records = list(filter(None, (find_deployment_record(inputs, name) for name in shared)))
    last_verified = max((each.verified_at for each in deployment_records if each.verified_at), default=LONG_AGO)
    for deployment_record in deployment_records:
        found: Iterable[datetime | None] = ()
        if deployment_record.running_since is None:
            found = [_crashing_until_replaced(deployment_record, last_verified)]
        elif current_interruption(deployment_record) and (environment := shared[deployment_record.name]) is not None:
            targets = (each for each in environment.status.targets if each.release == release)
            found = map(crashing_since, filter(None, map(environment.health_of, targets)))
        yield from ((since, deployment_record.name) for since in found if since is not None)


def _crashing_until_replaced(deployment_record: DeploymentRecord, last_verified: datetime) -> datetime | None:
    """Return since when it had been crashing when it was replaced, unless it was verified upstream afterward."""
    if deployment_record.replaced_at is None or deployment_record.replaced_at < last_verified:
        return None
    if deployment_record.crashing_since is not None or not deployment_record.interruptions:
        return deployment_record.crashing_since
    # A proof from before version 0.6.0 only has its interruptions, in which those of all clusters are joined.
    last = deployment_record.interruptions[-1]
    if last.until is not None and last.until < deployment_record.replaced_at:
        return None
    if last.cause is InterruptionCause.GONE:
        return crashing_until_gone(deployment_record.interruptions, last.since)
    return last.since if last.cause is InterruptionCause.CRASHING else None
