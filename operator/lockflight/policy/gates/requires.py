"""Gate Requires: the other applications that the release needs run here, and it does not break any of them.

A release's ``spec.requires`` names other applications with version ranges, such as api >=2. Such a "neighbor" must run
here in a matching version, and be verified. In turn, the new version must be in the ranges that the neighbors require.
Much of this file finds the neighbor's release that would fit, for the advice. A mismatch is only reported for a
rollback, and for a fix of the "older line" that is tested beside versions that production does not have yet.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.next_steps import StepObject
from lockflight.api.promotion import Action, Phase
from lockflight.api.reasons import Awaits, Reason
from lockflight.api.release import Release
from lockflight.api.routes import RouteKind
from lockflight.policy.approvals.standing_rejections import is_rejected, standing_rejections
from lockflight.policy.calendar.boarding import UnknownTrain
from lockflight.policy.calendar.on_train import describe_stop, place_of
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import FOREVER
from lockflight.policy.changes.covered_rollback import undoes_installation
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.gate_steps import abort_step, in_progress, team_repairs, wait_until
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, not_applicable, passed, waiting
from lockflight.policy.gates.gate import Bearing, Gate
from lockflight.policy.plans.adoption import verified_or_adopted
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.promotions.observed import RelatedApplication
from lockflight.policy.promotions.queue import creation_order
from lockflight.policy.releases.build_steps import fixed_version, promote_to, with_steps_of
from lockflight.policy.releases.dependents import Dependent, accepts, broken_by, dependents_in, required_version
from lockflight.policy.releases.routes.expected import with_expected_route
from lockflight.policy.releases.routes.replacement import current_train
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.releases.routes.status import progress_order, successor_of, takes_train
from lockflight.policy.releases.routes.two_lines import displaced_release, right_to_displace
from lockflight.policy.releases.versions import in_version_range, version_order
lazy from lockflight.policy.gates.together import obstacle_in_group

REQUIREMENT_MISSING = Reason("RequirementMissing", "Dependency missing", Awaits.PEOPLE)
REQUIREMENT_NOT_MET = Reason("RequirementNotMet", "Wrong dependency version", Awaits.PEOPLE)

_MISMATCHES = (REQUIREMENT_NOT_MET, reasons.BREAKS_DEPENDENT)


class _Problem(NamedTuple):
    """Why another application and the release do not fit."""

    neighbor: RelatedApplication
    reason: str
    message: str
    dependent: Dependent | None = None


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/requires.md."""
    neighbors = inputs.observed.related_applications
    unread = [row.application for row in inputs.release.spec.requires if row.application not in neighbors]
    if unread and not inputs.rollback and not inputs.removal:
        return waiting(
            reasons.CANNOT_EVALUATE,
            f"it is not known yet which version of {', '.join(unread)} runs in {inputs.effective.name}: see gate "
            "Binding",
            in_progress(inputs.request, f"the operator to read what runs in {inputs.effective.name}"),
            retry_at=now + RECHECK_INTERVAL,
        ).consequence_of(reasons.BINDING)
    if inputs.request.left_in:
        return not_applicable("only a copy that was left behind is removed")
    if inputs.removal:
        return _check_removal(inputs, now)
    if not neighbors:
        return not_applicable("this release and the other applications here do not require each other")
    problems = [
        problem
        for n in neighbors.values()
        if (problem := _unmet_requirement(inputs, n) or _broken_dependent(inputs, n))
    ]
    if inputs.rollback:
        # A rollback is urgent, so mismatches are only reported.
        if warning := "; ".join(each.message for each in problems):
            return passed(warning, reasons.REQUIREMENT_IGNORED)
        return passed("the required applications run here", reasons.PASSED)
    if problems and _is_on_the_older_line(inputs, now):
        required = {each.application for each in inputs.release.spec.requires}
        problems = [e for e in problems if e.neighbor.application in required and e.reason not in _MISMATCHES]
        if not problems:
            return passed("; ".join(_mismatches(inputs)), reasons.REQUIREMENT_IGNORED)
    if problems:
        known = [each for each in problems if each.reason != reasons.CANNOT_EVALUATE] or problems[:1]
        verdict = replace(_joined([_closed(inputs, each, now) for each in known]), retry_at=now + RECHECK_INTERVAL)
        may_get_route = inputs.objects.route_changes and verdict.reason in _MISMATCHES
        if may_get_route and _is_on_the_older_line(with_expected_route(inputs, now), now):
            return verdict.behind(*inputs.objects.route_changes)
        return verdict
    return _untested_combination(inputs) or passed(_describe_met_requirements(inputs))


def _joined(verdicts: Sequence[Verdict]) -> Verdict:
    """One verdict for several applications, so that none hides another. A release that has to be built comes first."""
    leading = [each for each in verdicts if not each.is_behind_blockers] or verdicts
    return with_steps_of(replace(leading[0], message="; ".join(each.message for each in leading)), leading)


def _closed(inputs: GateInput, problem: _Problem, now: datetime) -> Verdict:
    """Return the closed verdict for one problem, with a step toward a release of the neighbor that fits.

    It prefers a promotion that is under way, then the fitting release that has come furthest, then a new version.
    """
    (n, reason, message, dependent), request, own = problem, inputs.request, inputs.release
    if dependent is not None and dependent.left_in:
        return _until_removed(inputs, n, dependent, reason, message)

    def fits(other: Release) -> bool:
        return is_compatible(other) and _can_go_first(other, inputs)

    def is_compatible(other: Release) -> bool:
        names = inputs.effective.names_of(own)
        return accepts(own, other.spec.application, other) and all(accepts(other, name, own) for name in names)

    coming = [name for name, other in n.pending_releases if fits(other)]
    if reason == reasons.REQUIREMENT_CHANGING:
        coming = coming or [n.executing_promotion]
    if coming:
        wait = in_progress(request, f"promotion {coming[0]}, which it needs")
        blockers = (StepObject(kind="Promotion", namespace=request.stack, name=name) for name in coming)
        return waiting(reason, message, wait).behind(*blockers)
    if reason == reasons.CANNOT_EVALUATE:
        what = f"settle which version of {n.application} runs in {request.environment}"
        return waiting(reason, message, team_repairs(request, what, f"lockflight -n {request.stack} board"))
    compatible = [each for each in n.releases.values() if is_compatible(each) and not _is_lower(each, n.release)]
    # A candidate that a late fix has replaced will not get to production.
    others = n.releases.values() if inputs.effective.spec.tier is Tier.PRODUCTION else ()
    replaced = {each.metadata.name: late for each in compatible if (late := successor_of(each, others)) is not None}
    compatible = [each for each in compatible if each.metadata.name not in replaced]
    if replaced and not compatible:
        name, late = next(iter(replaced.items()))
        unless = f"so a version of {own.spec.application} that fits that would do, too"
        message += f"; {name} would fit, but {late.metadata.name} has taken its place, {unless}"
        problem = problem._replace(message=message)
    if not (fitting := list(filter(fits, compatible))):
        return replace(_without_fitting_release(inputs, problem, compatible), opens_at=FOREVER)
    needed = max(fitting, key=progress_order)
    if (outcome := _setback(needed, n)) is not None:
        message += f"; {needed.metadata.name} would fit, but {outcome}"
        fixes = (each for each in fitting if _is_lower(needed, each) and _setback(each, n) is None)
        fix = max(fixes, key=progress_order, default=None)
        # After a failed attempt or a rollback, its own steps know whether it can be tried again.
        if fix is None and is_rejected(needed):
            why = "; ".join((message, *(each.with_reason for each in standing_rejections(needed))))
            fixing = fixed_version(needed, f"because {needed.metadata.name} {outcome}").with_fields(why=why)
            return replace(waiting(reason, message, fixing), opens_at=FOREVER).because_of(needed)
        needed = fix or needed
    verdict = _waiting_for_release(inputs, needed, reason, f"{message}; it needs {needed.metadata.name}", now)
    # The group of this release learns from the step that something has gone wrong.
    failed = needed.metadata.name if _setback(needed, n) else None
    return verdict.opened_by(*(each.with_fields(instead_of=failed) if each.who else each for each in verdict.steps))


def _without_fitting_release(inputs: GateInput, problem: _Problem, compatible: Sequence[Release]) -> Verdict:
    """Ask the other team for a new version. The ``compatible`` releases would fit, but wait for this one."""
    (n, reason, message, _), request = problem, inputs.request
    what = f"release a version of {n.application} that fits {request.release}, and promote it to {request.environment}"
    # Only its name still tells the application of a deleted release.
    orphans = (each.spec.release_ref.name for each in inputs.objects.orphaned_promotions if not each.status.has_ended)
    if deleted := next((name for name in orphans if name.startswith(f"{n.application}-")), None):
        message += f"; {deleted} was deleted, and with it its place on any train"
    elif compatible:
        message += f"; {compatible[0].metadata.name} would fit, but needs this version in turn, so neither can go first"
        what = f"release a version of {n.application} that works with both versions, or make them one release"
    build = team_repairs(request, what, create_release_command(request.stack, n.application))
    return waiting(reason, message, build.with_fields(instead_of=deleted))


def _can_go_first(other: Release, inputs: GateInput) -> bool:
    """Whether a release of another application accepts the version of this one that runs now."""
    application = inputs.release.spec.application
    allowed, running = required_version(other, application), inputs.environment.parts_of(application)
    return allowed is None or any(in_version_range(each.version, allowed) for each in running)


def _is_lower(release: Release, other: Release | None) -> bool:
    return other is not None and version_order(release.spec.version) < version_order(other.spec.version)


def _setback(release: Release, n: RelatedApplication) -> str | None:
    """What has happened to a release so that it takes another version, in words that follow its name."""
    for each in release.status.environments:
        if each.rejected_in and is_rejected(release):
            return f"was rejected in {each.name}"
    own = (each for each in n.promotions if each.spec.release_ref.name == release.metadata.name)
    last = max((each for each in own if each.spec.action is Action.DEPLOY), key=creation_order, default=None)
    if last is None:
        return None
    environment = last.spec.environment_ref.name
    is_taken_back = any(each.name == environment and each.rolled_back_at for each in release.status.environments)
    if is_taken_back:
        return f"was rolled back in {environment}"
    return f"has failed in {environment}" if last.status.phase in (Phase.FAILED, Phase.ROLLED_BACK) else None


def _waiting_for_release(inputs: GateInput, needed: Release, reason: str, message: str, now: datetime) -> Verdict:
    """The verdict for a release that fits, and has no open promotion here. Nobody is asked to act against a drop."""
    request, name = inputs.request, needed.metadata.name
    leaves_by_train = inputs.effective.spec.tier is Tier.PRODUCTION and takes_train(needed)
    if (
        leaves_by_train
        and inputs.objects.calendar is not None
        and (train := current_train(needed, inputs.objects.calendar, now)) is not None
    ):
        try:
            place = place_of(
                needed, inputs.objects.calendar, now, inputs.objects.freezes, inputs.effective.names_of(needed)
            )
            drop = place.drop_from(train)
        except InvalidTime, UnknownTrain:
            # Advice must not change the verdict. The other release's own gates report that.
            drop = None
        if drop is not None:
            what = f"the next train, because {name}, which it needs, was dropped from train {place.train_name}"
            wait = wait_until(request, what, train.production_until)
            return waiting(reason, f"{message}, but {describe_stop(drop)}", wait).behind(needed, drop)
    return waiting(reason, message, promote_to(needed, request.environment, again=False)).behind(needed)


def _is_on_the_older_line(s: PartialInput, now: datetime) -> bool:
    """Whether the release is a fix for production that is tested here beside newer versions of its neighbors."""
    route = route_of(s, now)
    if not s.enables(route.kind) or right_to_displace(s, route, now) is None:
        return False
    return route.kind is not RouteKind.TRAIN or displaced_release(s) is not None


def _in_place(n: RelatedApplication) -> Iterator[Release]:
    """The neighbor's release that runs, and the one that is being deployed."""
    deploying = (release for name, release in n.pending_releases if name == n.executing_promotion)
    return filter(None, (n.release, *deploying))


def _broken(inputs: GateInput, n: RelatedApplication) -> list[Dependent]:
    """What the promotion would break of the neighbor. Helm's storage, not the status, says what runs in its target."""
    names, unknown = inputs.effective.names_of(inputs.release), [n.application] if n.problem else []
    running = (Dependent(each, name) for each in _in_place(n) for name in names)
    others = dependents_in(inputs.environment, names, n.releases.values(), (), unknown)
    coming = (Dependent(each, names[0]) for _, each in n.pending_releases if inputs.removal)
    return broken_by(None if inputs.removal else inputs.release, (*running, *others, *coming))


def _mismatches(inputs: GateInput) -> Iterator[str]:
    """The requirements between this release and its neighbors that do not hold, without advice."""
    own = inputs.release
    for n in inputs.observed.related_applications.values():
        unmet = [(own, n.application, other) for other in _in_place(n) if not accepts(own, n.application, other)]
        for requiring, name, required in (*unmet, *((each.release, each.needs, own) for each in _broken(inputs, n))):
            yield (
                f"{requiring.metadata.name} requires {name} {required_version(requiring, name)}, but runs beside "
                f"{required.spec.version} in {inputs.effective.name}"
            )


def _describe_met_requirements(inputs: GateInput) -> str:
    release = inputs.release
    met = [
        f"{neighbor.release.metadata.name} runs here and is {verified_or_adopted(neighbor.release)}"
        for neighbor in inputs.observed.related_applications.values()
        if neighbor.release is not None and required_version(release, neighbor.application) is not None
    ]
    if met:
        return "; ".join(met)
    return f"the applications here that require {release.spec.application} accept version {release.spec.version}"


def _unmet_requirement(inputs: GateInput, n: RelatedApplication) -> _Problem | None:
    """Return the problem if the release requires this application, and no matching version runs here."""
    allowed, environment = required_version(inputs.release, n.application), inputs.effective.name
    if allowed is None:
        return None

    def problem(reason: str, text: str) -> _Problem:
        return _Problem(n, reason, f"{inputs.release.metadata.name} requires {n.application} {allowed}, {text}")

    if n.problem:
        return problem(reasons.CANNOT_EVALUATE, f"but it cannot be determined which version runs here: {n.problem}")
    if n.executing_promotion:
        text = f"and promotion {n.executing_promotion} is changing it in {environment} right now"
        return problem(reasons.REQUIREMENT_CHANGING, text)
    if n.release is None:
        return problem(REQUIREMENT_MISSING, f"but {n.application} does not run in {environment}")
    if not in_version_range(n.release.spec.version, allowed):
        return problem(REQUIREMENT_NOT_MET, f"but {environment} runs {n.release.spec.version}")
    if not n.verified:
        text = f"but {n.release.metadata.name} is not verified in {environment}"
        return problem(reasons.REQUIREMENT_NOT_VERIFIED, text)
    return None


def _check_removal(inputs: GateInput, now: datetime) -> Verdict:
    """Wait while others require the application. Rolling back a first deployment is urgent, and only warns."""
    problems = (_broken_dependent(inputs, n) for n in inputs.observed.related_applications.values())
    if (problem := next(filter(None, problems), None)) is None:
        return passed(f"no other application here requires {inputs.release.spec.application}")
    n, reason, message, dependent = problem
    if undoes_installation(inputs, now):
        return passed(message, reasons.REQUIREMENT_IGNORED)
    verdict = _until_removed(inputs, n, dependent, reason, message) if dependent else _closed(inputs, problem, now)
    return replace(verdict, retry_at=now + RECHECK_INTERVAL)


def _until_removed(
    inputs: GateInput, n: RelatedApplication, dependent: Dependent, reason: str, message: str
) -> Verdict:
    """Wait until the dependent is removed, or no longer on its way here."""
    request, what = inputs.request, f"the copy of {n.application}" if dependent.left_in else n.application
    incident = inputs.change.spec.incident if inputs.change is not None and inputs.change.is_emergency else None
    is_controlled = inputs.effective.spec.change_control is not None
    command = dependent.removal(request.environment, incident.id if incident else None, raises_change=is_controlled)
    first = team_repairs(request, f"first remove {what}, which requires it", command)
    coming = next((name for name, each in n.pending_releases if each is dependent.release), None)
    if coming and dependent.release is not n.release and not dependent.left_in:
        first = abort_step(request, coming, f"first abort {coming}, whose release requires it")
    removals = (each for each in n.promotions if each.spec.action is Action.REMOVE and not each.status.has_ended)
    return waiting(reason, message, first).behind(*removals)


def _broken_dependent(inputs: GateInput, n: RelatedApplication) -> _Problem | None:
    """Return the problem if the neighbor does not accept this version, or requires what is to be removed."""
    if (broken := next(iter(_broken(inputs, n)), None)) is None:
        return None
    own, text = inputs.release.spec, broken.describe(inputs.effective.name)
    if not broken.is_certain:
        return _Problem(n, reasons.CANNOT_EVALUATE, f"{text}, but it cannot be determined what runs: {n.problem}")
    if not inputs.removal:
        return _Problem(n, reasons.BREAKS_DEPENDENT, f"{text}, which excludes {own.version}", broken)
    if not broken.left_in:
        text = (
            f"{broken.release.metadata.name}, which runs in {inputs.effective.name} or is being promoted there, "
            f"requires {broken.needs} {required_version(broken.release, broken.needs)}: first remove "
            f"{n.application}, or promote a release of it that does not require {broken.needs}"
        )
    return _Problem(n, reasons.REQUIRED_BY_DEPENDENT, text, broken)


def _untested_combination(inputs: GateInput) -> Verdict | None:
    """Return a warning if Production would run a combination of releases that was verified nowhere else."""
    if inputs.effective.spec.tier is not Tier.PRODUCTION:
        return None
    untested = [
        n.release
        for n in inputs.observed.related_applications.values()
        if n.release is not None and not n.tested_together_in
    ]
    if not untested:
        return None
    names = ", ".join(release.metadata.name for release in untested)
    return passed(
        f"warning: {inputs.release.metadata.name} was never verified together with {names}, which runs in "
        f"{inputs.effective.name}, in another environment",
        reasons.NOT_TESTED_TOGETHER,
    )


def _once_due(inputs: GateInput, now: datetime, _due: datetime) -> Verdict | None:
    return obstacle_in_group(inputs, inputs.objects.companions, now) if inputs.objects.companions else None


GATE: Final = Gate(
    reasons.REQUIRES,
    evaluate,
    bearings={reasons.COMPANION_NOT_READY: Bearing.STARTS_WITH_BLOCKERS},
    once_due=_once_due,
    is_told_ahead=True,
    depends_on_others=True,
    may_open_during_tests=False,
    asks_for=lambda _spec: ("the applications that the release requires", "their teams"),
)
