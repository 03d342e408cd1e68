"""Gate Version: the version is not lower than what runs here, and undoes no fix that production has.

Going back takes a promotion with action Rollback instead. In a test environment, a fix may "displace" a higher version
if its "route", such as that of a confirmed hotfix, allows it. The gate also refuses a version that was used for other
content, a hotfix that is not based on what production runs, and older code after an irreversible migration. The last
part of the file stops a release that lacks a hotfix which production has.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.fixes import UndoneFix
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Phase
from lockflight.api.reasons import Awaits, Reason
from lockflight.api.release import ReleaseType
from lockflight.api.services import Departure
from lockflight.policy.approvals.decision_steps import acceptance_step
from lockflight.policy.common.commands import promote_command
from lockflight.policy.common.gate_steps import (
    new_version,
    platform_repairs,
    raise_change,
    team_repairs,
)
from lockflight.policy.common.steps import create_promotion, step
from lockflight.policy.common.verdicts import Verdict, denied, passed, waiting
from lockflight.policy.gates.gate import ONLY_DEPLOY, Bearing, Cause, Gate
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.migrations import base_older_than
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.model import short_digest, version_label
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.releases.base_release import (
    describe_return,
    is_behind_production,
    running_in_production,
    wrong_base,
)
from lockflight.policy.releases.fixes.acceptance import undone_fixes
from lockflight.policy.releases.fixes.undone_text import (
    describe_blocking,
    describe_losses,
    describe_undone,
    includes_options,
    waiting_reason,
)
from lockflight.policy.releases.routes.advice import (
    for_lack_of_route,
    how_to_replace,
    raise_for_route,
    step_to_right_base,
    ways_past_a_higher_version,
)
from lockflight.policy.releases.routes.expected import destination_name, lacks_only_a_change
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.releases.routes.two_lines import later_migrations, right_to_displace
from lockflight.policy.releases.services import describe_absence
from lockflight.policy.releases.versions import is_version, version_order
from lockflight.policy.targets.absence import service_in

VERSION_REUSED = Reason("VersionReused", "Reuses a version")
NOT_A_HOTFIX = Reason("NotAHotfix", "Hotfix not confirmed", Awaits.PEOPLE)
ROUTE_NOT_PERMITTED = Reason("RouteNotPermitted", "Change not approved", Awaits.PEOPLE)

_NEW = "Lockflight has not deployed this application here yet"


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/version.md."""
    running = {r.version.replace("_", "+") for r in running_revisions(inputs.replaced_revisions) if r.version}
    irreversible = dict(target_history(inputs).irreversible_versions())
    if (failed := inputs.failed_migration) is not None:
        # It may have failed in another cluster.
        irreversible[failed.version] = True
    try:
        highest = max((*running, *irreversible), key=version_order, default=None)
    except ValueError as error:
        name = inputs.effective.name
        correcting = platform_repairs(inputs.request, f"correct the version in the labels of Helm's storage in {name}")
        return waiting(reasons.CANNOT_EVALUATE, f"the version that runs in {name} is invalid: {error}", correcting)
    if (refusal := _reused(inputs) or _based_on_older_code(inputs, irreversible) or _wrong_base(inputs)) is not None:
        return refusal
    if highest is not None and version_order(inputs.release.spec.version) < version_order(highest):
        if (verdict := _displaces(inputs, highest, now)) is not None:
            return verdict
        if highest in running:
            return _downgrade(inputs, highest, now)
        return _crosses_irreversible(inputs, highest, is_certain=irreversible[highest])
    service = service_in(inputs)
    absence = service.absence if service is not None else None
    if absence is not None and (verdict := _below_last_version(inputs, absence, now)) is not None:
        return verdict
    if not running:
        return _below_lost_version(inputs) or with_fixes(
            passed(describe_absence(absence) if absence else _NEW), inputs, now
        )
    return with_fixes(_passed(inputs, f"{max(running, key=version_order)} runs here"), inputs, now)


def _passed(inputs: GateInput, message: str, until: datetime | None = None) -> Verdict:
    """An open gate, with a warning if older code is tested on what a higher version has migrated."""
    migrated = later_migrations(inputs)
    if not migrated:
        return passed(message, retry_at=until)
    # Only the highest is named, because retention may delete the others.
    warning = (
        f"{inputs.effective.name} has had {migrated[-1]}, which cannot be rolled back (reversible: false), so "
        f"{inputs.release.spec.version} is tested on data that production may not have"
    )
    return passed(warning, reasons.MIGRATION_IGNORED, until)


def _downgrade(inputs: GateInput, highest: str, now: datetime) -> Verdict:
    release, environment = inputs.release, inputs.effective.name
    history, own = target_history(inputs), version_order(release.spec.version)
    is_on_its_way = inputs.effective.spec.tier is not Tier.PRODUCTION and not is_behind_production(inputs, release)
    ran_here = any(each.verified_at is not None for each in history.deployment_records(release))
    can_return = ran_here and not any(version_order(each) > own for each in history.irreversible_versions())
    problem = f"version {release.spec.version} is lower than {highest}, which runs in {environment}"
    if is_on_its_way and (production := destination_name(inputs)) is not None and lacks_only_a_change(inputs, now):
        going_back = [_going_back(inputs)] if can_return else []
        return denied(reasons.DOWNGRADE, problem, raise_for_route(release, production), *going_back)
    if can_return:
        late_fix = how_to_replace(inputs, now) if is_on_its_way else None
        return denied(reasons.DOWNGRADE, f"{problem}: {late_fix}" if late_fix else problem, _going_back(inputs))
    higher = _higher_version(inputs, highest)
    if is_on_its_way and (ways := "; ".join(ways_past_a_higher_version(inputs, release, now))):
        return denied(
            reasons.DOWNGRADE, f"{problem}: {ways}; otherwise, create a release with a higher version", higher
        )
    if is_on_its_way and not inputs.objects.destinations:
        problem += "; for fixes, the platform team can enable routes (docs/routes.md)"
    return denied(reasons.DOWNGRADE, problem, higher)


def _going_back(inputs: GateInput) -> NextStep:
    stack, release, environment = inputs.request.stack, inputs.request.release, inputs.effective.name
    return step(
        StepAction.PROMOTE,
        DELIVERY_TEAM,
        "to go back, create a promotion with action: Rollback",
        inputs.release,
        command=f"{promote_command(stack, release, environment)} --rollback",
        kubectl=create_promotion(stack, release, environment, {"action": "Rollback"}),
    )


def _higher_version(inputs: GateInput, than: str) -> NextStep:
    another = new_version(inputs.request, inputs.release.spec.application)
    return another.with_fields(what=f"create a release with a higher version than {than}")


def _below_last_version(inputs: GateInput, absence: Departure, now: datetime) -> Verdict | None:
    """Refuse a lower version than a removed service last had, because its data has outlasted it."""
    lasting = target_history(inputs).in_all_clusters.lasting
    last = absence.version or next((e.version for e in reversed(lasting) if e.started_at <= absence.left_at), None)
    irreversible = {each.version for each in lasting if each.reversible is False}
    highest = max(filter(is_version, filter(None, (last, *irreversible))), key=version_order, default=None)
    version = inputs.release.spec.version
    if highest is None or version_order(version) >= version_order(highest):
        return None
    if (verdict := _displaces(inputs, highest, now)) is not None:
        return verdict
    if highest != last:
        return _crosses_irreversible(inputs, highest, is_certain=True)
    left = describe_absence(absence.with_fields(version=last), inputs.effective.name)
    message = f"{left}, and version {version} is lower: bring it back with {last} or higher"
    return denied(reasons.DOWNGRADE, message, _higher_version(inputs, highest))


def _below_lost_version(inputs: GateInput) -> Verdict | None:
    """Refuse a version below one that went live after the restored backup, because its data is still there."""
    if inputs.effective.spec.tier is not Tier.PRODUCTION:
        return None
    last = next(reversed(target_history(inputs).in_all_clusters.lasting), None)
    if last is None or not last.is_unproven:
        return None
    version = inputs.release.spec.version
    if not is_version(last.version) or version_order(version) >= version_order(last.version):
        return None
    return denied(
        reasons.DOWNGRADE,
        f"version {version} is lower than {last.version}, which was deployed to {inputs.effective.name} after the "
        f"backup that was restored: create and test {last.release} again, or deploy a higher version",
        _higher_version(inputs, last.version),
    )


def _crosses_irreversible(inputs: GateInput, started: str, *, is_certain: bool) -> Verdict:
    """Refuse a version below an irreversible one that was started: even a failed migration may have changed data."""
    version, environment = inputs.release.spec.version, inputs.effective.name
    problem = f"version {version} is lower than {started}, which was started in {environment}"
    if is_certain:
        message = f"{problem} and cannot be rolled back (reversible: false)"
        return denied(reasons.DOWNGRADE, message, _higher_version(inputs, started))
    return waiting(
        reasons.CANNOT_EVALUATE,
        f"{problem} and was deleted, so it is not known whether it can be rolled back",
        team_repairs(inputs.request, f"create the Release of {started} again as it was, or deploy a higher version"),
    )


def _displaces(inputs: GateInput, highest: str, now: datetime) -> Verdict | None:
    """Return a verdict if the release has, or has asked for, a route on which it may displace a higher version."""
    if inputs.effective.spec.tier is Tier.PRODUCTION:
        return None
    route = route_of(inputs, now)
    if (right := right_to_displace(inputs, route, now)) is not None:
        return _passed(inputs, f"it may replace {highest}, which runs here, because {right}", route.until)
    request, is_hotfix = route.request, inputs.release.spec.type is ReleaseType.HOTFIX
    if request is None or not (is_hotfix or inputs.objects.destinations):
        return None
    who = "a confirmed hotfix" if is_hotfix else "a release with an approved route"
    message = f"only {who} may replace {highest}, the higher version that runs here: {request.problem}"
    closed = waiting(NOT_A_HOTFIX if is_hotfix else ROUTE_NOT_PERMITTED, message)
    return for_lack_of_route(closed, inputs, request)


def _reused(inputs: GateInput) -> Verdict | None:
    """Return a verdict if other content has reached UAT under this version. Adopted releases share their versions."""
    release = inputs.release
    used = {each.digest: each.release for each in if_read(inputs.observed.used_versions, ())}
    if not used or release.status.digest in (None, *used) or release.spec.adopts:
        return None
    return denied(
        VERSION_REUSED,
        f"version {release.spec.version} has reached UAT with other content, as release {min(used.values())}",
        new_version(inputs.request, release.spec.application),
    )


def _based_on_older_code(inputs: GateInput, irreversible: Mapping[str, bool]) -> Verdict | None:
    """Return a verdict if a higher version would take production back across an irreversible release."""
    release, failed = inputs.release, inputs.failed_migration
    if release.spec.based_on is None or inputs.effective.spec.tier is not Tier.PRODUCTION:
        return None
    migrated = max((each for each, is_certain in irreversible.items() if is_certain), key=version_order, default=None)
    base = base_older_than(migrated, release, inputs.objects.releases_by_name) if migrated else None
    # A lower version of its own is a downgrade.
    if migrated is None or base is None or base is release:
        return None
    migration = failed.release if failed is not None and failed.version == migrated else migrated
    message = describe_return(release, base, migration, inputs.effective.name)
    return denied(reasons.BASE_NOT_RUNNING, message, step_to_right_base(inputs))


def _wrong_base(inputs: GateInput) -> Verdict | None:
    """Return a verdict if a hotfix for production is not based on what runs there."""
    spec = inputs.release.spec
    if spec.type is not ReleaseType.HOTFIX or inputs.effective.spec.tier is not Tier.PRODUCTION:
        return None
    if spec.based_on is None or spec.based_on.name not in inputs.objects.releases_by_name:
        name = spec.based_on.name if spec.based_on else "?"
        message = f"spec.basedOn: release {name} does not exist in {inputs.stack}"
        return waiting(reasons.BASE_MISSING, message, step_to_right_base(inputs))
    problem = wrong_base(inputs)
    return denied(reasons.BASE_NOT_RUNNING, problem, step_to_right_base(inputs)) if problem is not None else None


GATE: Final = Gate(
    reasons.VERSION,
    evaluate,
    kinds=ONLY_DEPLOY,
    guards_adoptions=False,
    refuses_beforehand=Cause.TARGET,
    asks_for=lambda _spec: ("no lower version than the one running", "the delivery team"),
    bearings={
        VERSION_REUSED: Bearing.ENDS_RELEASE,
        reasons.DOWNGRADE: Bearing.IS_BEHIND,
        reasons.BASE_NOT_RUNNING: Bearing.MAY_FOLLOW_MIGRATION,
    },
)


# The part of gate Version for tier Production: no fix and no rollback is undone unseen.
#
# A promotion that was waiting before a hotfix keeps waiting, or it would miss its train if the hotfix is rolled back. A
# new one is rejected, so that no pipeline waits for something so rare.


_MAX_MESSAGE: Final = 4096


def with_fixes(otherwise: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """Close the open verdict ``otherwise`` if the release would undo a fix or a rollback without acceptance."""
    if inputs.effective.spec.tier is not Tier.PRODUCTION:
        return otherwise
    if version := _running_without_release(inputs):
        return waiting(
            reasons.CANNOT_EVALUATE,
            f"the Release of version {version}, which runs here, was deleted, so it is not known whether it is a "
            "hotfix",
            team_repairs(inputs.request, f"create the Release of {version} again as it was"),
        )
    undone = undone_fixes(inputs, now)
    if not undone:
        return otherwise
    message = describe_losses(undone)
    if not message:
        reason = otherwise.reason if all(each.is_rollback for each in undone) else reasons.FIX_UNDONE
        return passed("; ".join(map(describe_undone, undone))[:_MAX_MESSAGE], reason, otherwise.retry_at)
    if any(each.refused for each in undone):
        closed = waiting if _outlasts_hotfix(inputs) else denied
        hotfixes = (inputs.objects.releases_by_name.get(each.fix) for each in undone if each.refused)
        options, live = includes_options(undone), next(running_in_production(inputs), None)
        if inputs.release.spec.type is ReleaseType.HOTFIX and live is not None:
            options += f" --hotfix-of {live.metadata.name}"
        merging = new_version(inputs.request, inputs.release.spec.application, "merge the hotfix", options)
        return closed(reasons.HOTFIX_NOT_INCLUDED, message, merging).because_of(*filter(None, hotfixes))
    return _awaiting_acceptance(inputs, undone, message)


def _outlasts_hotfix(s: GateInput) -> bool:
    """Whether a promotion that lacks a hotfix waits instead of being denied: it was waiting before the hotfix came."""
    is_urgent = s.change is not None and s.change.is_emergency
    status = s.request.status
    return bool(status.gates) and status.phase in (Phase.WAITING, Phase.ON_HOLD) and not is_urgent


def unaccepted_losses(inputs: GateInput, now: datetime) -> Verdict | None:
    """Return a closed verdict if a rollback undoes a fix without acceptance. Gate RollbackPlan asks for this."""
    undone = undone_fixes(inputs, now)
    message = describe_losses(undone)
    return _awaiting_acceptance(inputs, undone, message) if message else None


def _awaiting_acceptance(inputs: GateInput, undone: Sequence[UndoneFix], losses: str) -> Verdict:
    reason = waiting_reason(undone)
    if (change := inputs.objects.bulk_change or inputs.change) is None:
        raising = raise_change(inputs.request, inputs.release.spec.application)
        message = describe_blocking(inputs.release, undone, None)
        return waiting(reason, message, raising).consequence_of(reasons.CHANGE_CONTROL)
    decision = acceptance_step(change, undone)
    ways = f"unless the team replaces the release, somebody with the role {decision.who} has to accept that"
    return waiting(reason, f"{losses}: {ways}", decision).behind(change)


def _running_without_release(inputs: GateInput) -> str | None:
    known = {
        (version_label(each.spec.version), short_digest(each.status.digest or ""))
        for each in inputs.observed.running_releases
    }
    labeled = (each for each in running_revisions(inputs.replaced_revisions) if each.version)
    unknown = (each.version for each in labeled if (each.version, each.release_digest) not in known)
    return next((version.replace("_", "+") for version in unknown), None)
