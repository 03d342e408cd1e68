"""Gate Order: this release, with the same digest, was verified and signed off upstream.

"Upstream" are the environments in ``promotesFrom``, such as UAT for production. A confirmed hotfix may skip some, and
so may a release that already runs here and only gets new values. A rollback instead needs a release that was verified
here before. An "adoption" only takes over what already runs, so it needs no earlier environment.
"""

from collections.abc import Collection
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.common import Tier
from lockflight.api.promotion import Outcome
from lockflight.api.release import DeploymentRecord, ReleaseType
from lockflight.policy.common.commands import promote_command
from lockflight.policy.common.gate_steps import (
    new_version,
    team_repairs,
)
from lockflight.policy.common.verdicts import Verdict, denied, passed, waiting
from lockflight.policy.gates.gate import UNLESS_REMOVE, Cause, Gate, Opening, Skip
from lockflight.policy.gates.plan_problems import step_to_resolve
from lockflight.policy.gates.rejections import with_rejections
from lockflight.policy.gates.step_upstream import with_step_upstream
from lockflight.policy.gates.values_order import environments_behind
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.passed_environments import (
    check_environment,
    check_whole_path,
    find_deployment_record,
    upstream_path,
    with_deployment_record,
)
from lockflight.policy.history.starting_point import refuse_adoption
from lockflight.policy.history.way_back import way_back
from lockflight.policy.plans.adoption import adopted_elsewhere, verified_or_adopted
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.releases.build_steps import (
    with_steps_of,
)
from lockflight.policy.releases.routes.route import route_of


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/order.md."""
    name, environment = inputs.release.metadata.name, inputs.effective.name
    if inputs.release.status.digest is None:
        message = f"the charts of release {name} are not resolved yet"
        resolving = step_to_resolve(inputs.request, inputs.release)
        return waiting(reasons.RELEASE_NOT_READY, message, resolving).consequence_of(reasons.BINDING)
    if inputs.rollback:
        if any(target_history(inputs).verified_deployment_records(inputs.release)):
            return passed(f"{name} was {verified_or_adopted(inputs.release)} in {environment} before")
        return _never_verified(inputs)
    if inputs.release.spec.adopts:
        return _check_adoption(inputs)
    return with_rejections(_check_upstream(inputs, now), inputs)


def _check_adoption(inputs: GateInput) -> Verdict:
    release, environment = inputs.release, inputs.effective.name
    history = target_history(inputs)
    refusal = adopted_elsewhere(release, environment) or refuse_adoption(history, release, inputs.request)
    if refusal is not None:
        return denied(refusal.reason, refusal.message, new_version(inputs.request, release.spec.application))
    message = f"{release.metadata.name} has passed no environment, and is only adopted as it runs in {environment}"
    return passed(message, reasons.STARTING_POINT)


def _check_upstream(inputs: GateInput, now: datetime) -> Verdict:
    required = upstream_path(inputs, now)
    route = route_of(inputs, now)
    shortcut = route.shorter_path
    skipped = f"; skipped {', '.join(required.skipped)} as a hotfix: {route.authority}" if required.skipped else ""
    skips_because_it_runs = required.is_proven_here and bool(required.skipped)
    until = route.until if shortcut is not None else None
    if not required.names and not skips_because_it_runs:
        return passed(f"{inputs.effective.name} has no upstream environment{skipped}", reasons.NO_UPSTREAM, until)
    if inputs.release.spec.type is not ReleaseType.HOTFIX or required.is_proven_here:
        verdicts = {upstream: check_environment(inputs, upstream) for upstream in required.names}
    else:
        # A hotfix may have skipped tiers on its way here. It may do so only while an approved change confirms it.
        exempt_tiers = frozenset(Tier) - frozenset(shortcut.tiers) if shortcut is not None else frozenset()
        verdicts = {upstream: check_whole_path(inputs, upstream, exempt_tiers) for upstream in required.names}
    passed_names = [upstream for upstream, verdict in verdicts.items() if verdict.open]
    has_passed_all = len(passed_names) == len(verdicts)
    if has_passed_all and skips_because_it_runs:
        message = f"{inputs.release.metadata.name} already runs here, so it need not pass {', '.join(required.skipped)}"
        return passed(message, reasons.ALREADY_RUNNING)
    if has_passed_all or (required.any_of_them and passed_names):
        return passed(f"{inputs.release.metadata.name} passed {', '.join(passed_names)}{skipped}", retry_at=until)
    # Gate ChangeControl says what the promotion's own emergency lacks.
    is_under_emergency = inputs.change is not None and inputs.change.is_emergency
    note = route.note if inputs.release.spec.type is ReleaseType.HOTFIX and not is_under_emergency else ""
    closed = _not_passed(verdicts.values(), note, one_is_enough=required.any_of_them)
    return with_step_upstream(closed, inputs, now) if closed.reason == reasons.UPSTREAM_NOT_PASSED else closed


def _not_passed(verdicts: Collection[Verdict], note: str, *, one_is_enough: bool) -> Verdict:
    """Merge the verdicts of the upstream environments. The result is denied if no way through them is left."""
    closed = [verdict for verdict in verdicts if not verdict.open]
    final = [verdict for verdict in closed if verdict.outcome is Outcome.DENIED]
    message = "; ".join(verdict.message for verdict in closed) + note
    if final and (not one_is_enough or len(final) == len(verdicts)):
        return with_steps_of(replace(final[0], message=message), final)
    possible = [verdict for verdict in closed if verdict not in final]
    return with_steps_of(replace(possible[0], message=message), possible[:1] if one_is_enough else possible)


def _never_verified(inputs: GateInput) -> Verdict:
    """Why there is no rollback to this release, and where one can go."""
    name, environment = inputs.release.metadata.name, inputs.effective.name
    history = target_history(inputs)
    problem = f"{name} was never verified in {environment}"
    if (origin := inputs.environment.restored) is not None:
        problem = f"{name} was not verified in {environment} before backup {origin.backup} or after the restore"
    newest = history.newest()
    for release in history.verified_releases():
        is_other = not newest or not all(history.releases.has_deployed(release, top) for top in newest)
        if is_other and way_back(history, release).obstacle is None:
            other, stack = release.metadata.name, inputs.request.stack
            message = f"{problem}: roll back to a release that was, such as {other}"
            command = f"{promote_command(stack, other, environment)} --rollback"
            going_back = team_repairs(inputs.request, f"roll {environment} back to {other} instead", command)
            return denied(reasons.NEVER_VERIFIED_IN_ENVIRONMENT, message, going_back)
    message = f"{problem}: roll back to a release that was, or deploy a new version"
    another = new_version(inputs.request, inputs.release.spec.application)
    return denied(reasons.NEVER_VERIFIED_IN_ENVIRONMENT, message, another)


def _assume_done(s: PartialInput, _verdict: Verdict, at: datetime, _now: datetime) -> PartialInput | None:
    """For forecasts: assume that the release passes every upstream environment at ``at``."""
    release = s.release
    if release is None or release.status.digest is None:
        return None
    behind = environments_behind(s)
    for name, effective in s.objects.upstream.items():
        row = None if name in behind else find_deployment_record(s, name)
        # A retired environment cannot be passed anymore.
        can_be_passed = not effective.spec.retired and name in s.objects.environment_uids
        if can_be_passed and (row is None or row.verified_at is None or not row.signed):
            release = with_deployment_record(release, _completed_deployment_record(s, name, row, at))
    return replace(s, release=release)


def _completed_deployment_record(
    s: PartialInput, name: str, deployment_record: DeploymentRecord | None, at: datetime
) -> DeploymentRecord:
    digest = s.release.status.digest if s.release else None
    row = deployment_record or DeploymentRecord(
        name=name,
        environment_uid=s.objects.environment_uids[name],
        digest=digest or "",
        deployed_at=at,
        running_since=at,
    )
    images = s.observed.plan.images if isinstance(s.observed.plan, Plan) else ()
    return row.with_fields(
        verified_at=row.verified_at or at,
        signed_off_at=at,
        withdrawn=None,
        needs_check=None,
        unhealthy=None,
        running_since=row.running_since or (at if row.verified_at is None else None),
        images=row.images or images,
    )


GATE: Final = Gate(
    reasons.ORDER,
    evaluate,
    kinds=UNLESS_REMOVE,
    refuses_beforehand=Cause.RELEASE,
    # No reason is skipped as such: policy.gates.bypass looks for a shorter path that the release has passed.
    skip=Skip(owed_as=Bypass.ORDER, reasons=frozenset()),
    opens_by=Opening.TIME,
    leads_upstream=True,
    may_open_during_tests=False,
    # Without a blocker, it lacks only environments that the route skips.
    opens_on_route=lambda status, _route: status.reason == reasons.UPSTREAM_NOT_PASSED and not status.blockers,
    assume_done=_assume_done,
    revocations=frozenset(
        {reasons.UPSTREAM_RESULT_WITHDRAWN, reasons.UPSTREAM_SIGN_OFF_REJECTED, reasons.REJECTION_STANDS}
    ),
)
