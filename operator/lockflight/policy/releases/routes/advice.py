"""Advises people how to get a release onto a faster route to production, with the commands to run.

The usual route is the next release train. A change can ask for another: as a hotfix, as a standard change, or as a late
fix, which takes the "place" of an earlier release (the "candidate") on a train whose cut-off has passed. Only routes
that the rules would grant are offered. ``s`` is the gates' input, and a "destination" is a production environment.
"""

from collections.abc import Iterator
from datetime import datetime
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction
from lockflight.api.release import Release, ReleaseType
from lockflight.api.routes import Replacement, RouteKind
from lockflight.policy.common.commands import create_change_command, create_release_command
from lockflight.policy.common.gate_steps import new_version
from lockflight.policy.common.steps import create_change, patch_spec, step
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.history.migrations import fix_step
from lockflight.policy.promotions.gate_input import Destination, GateInput
from lockflight.policy.releases.base_release import is_behind_production, running_in_production, wrong_base
from lockflight.policy.releases.build_steps import edit_rules, restore_base
from lockflight.policy.releases.routes.asked import AskedRoute, needs_base, requested_route
from lockflight.policy.releases.routes.expected import destination_name, is_built_for_a_route, lacks_only_a_change
from lockflight.policy.releases.routes.replacement import (
    current_train,
    place_in,
    replaced_by,
    replacement_of,
    why_it_cannot_replace,
)
from lockflight.policy.releases.routes.route import Route, RouteRequest
from lockflight.policy.releases.routes.status import progress_order
from lockflight.policy.releases.versions import parse_version, version_order


def change_command(release: Release, environment: str, strategy: str | None = None) -> str:
    """Return the command that raises the release's normal change. Without --hotfix, a hotfix would wait for a train."""
    command = create_change_command(release.metadata.namespace, release.metadata.name, environment, strategy)
    return f"{command} --hotfix DEFECT" if release.spec.type is ReleaseType.HOTFIX else command


def how_to_raise(s: GateInput, now: datetime) -> str | None:
    """Return the first step for a Hotfix or Config release without a change."""
    production = destination_name(s)
    if production is None or not lacks_only_a_change(s, now):
        return None
    return f"first raise its change: {change_command(s.release, production)}"


def unless_route_is_granted(verdict: Verdict, s: GateInput, route: Route) -> Verdict:
    """Point a closed verdict to the change that asks for another route, which would make this gate irrelevant."""
    if route.request is None or verdict.open:
        return verdict
    return verdict if (change := next(_asking_for(s, route.request.kind), None)) is None else verdict.behind(change)


def _asking_for(s: GateInput, kind: RouteKind) -> Iterator[ChangeRequest]:
    return (each for each in (*s.objects.changes, *s.objects.route_changes) if requested_route(each, s.release) is kind)


def how_to_replace(s: GateInput, now: datetime) -> str | None:
    """Return how a release that was built after a cut-off still gets on that train; None if it cannot."""
    for destination, place in _places_to_take(s, now):
        command = change_command(s.release, destination.effective.name)
        if destination.unused_change is not None:
            command = f"lockflight -n {s.stack} change edit {destination.unused_change}"
        return (
            f"if it fixes {place.release}, it can take that one's place on train {place.train}: "
            f"{command} --replaces {place.release}"
        )
    return None


def place_to_take(s: GateInput, now: datetime) -> Replacement | None:
    """Return the place on an earlier train that a change of the release could ask for."""
    return next((place for _, place in _places_to_take(s, now)), None)


def _places_to_take(s: GateInput, now: datetime) -> Iterator[tuple[Destination, Replacement]]:
    if s.objects.route_changes or is_built_for_a_route(s.release):
        return
    for destination in (each for each in s.objects.destinations if each.routes.replacement_approvals):
        if (place := _place_to_take(s, s.release, destination, now)) is not None:
            yield destination, place


def _place_to_take(s: GateInput, release: Release, destination: Destination, now: datetime) -> Replacement | None:
    """Return the place of the lower version on an earlier train that came furthest; None if it cannot be taken."""
    own_train, own = current_train(release, destination.calendar, now), version_order(release.spec.version)
    if own_train is None:
        return None
    earlier = [
        other
        for other in s.objects.releases_by_name.values()
        for train in other.status.trains
        if train.calendar == own_train.calendar
        and train.cut_off <= now < train.production_until < own_train.production_until
        and version_order(other.spec.version) < own
    ]
    candidate = max(earlier, key=progress_order, default=None)
    if candidate is None or (place := replacement_of(candidate, destination.calendar, now)) is None:
        return None
    successor = replaced_by(s, candidate)
    is_taken = successor is not None and version_order(successor.spec.version) > own
    if is_taken or is_behind_production(s, candidate) or _is_dropped(s, candidate, destination, now):
        return None
    return None if why_it_cannot_replace(s, release, place, destination.calendar, now) else place


def _is_dropped(s: GateInput, candidate: Release, destination: Destination, now: datetime) -> bool:
    """Whether its service was taken off its train, which holds for a late fix, too."""
    calendar = destination.calendar
    if calendar is None or (train := current_train(candidate, calendar, now)) is None:
        return False
    return place_in(s, candidate, calendar, None, now).drop_from(train) is not None


def how_to_go_as_standard(s: GateInput) -> str | None:
    """Return how a patch of what production runs does without a train; None for other releases, or with a change."""
    release, base = s.release, next(running_in_production(s), None)
    if base is None or s.objects.changes or s.objects.route_changes or is_built_for_a_route(release):
        return None
    own, running = parse_version(release.spec.version), parse_version(base.spec.version)
    is_patch = (own.major, own.minor) == (running.major, running.minor) and own > running
    if not is_patch or (command := _standard_command(s, release)) is None:
        return None
    return f"if it fits a pattern, it needs no train once its change is raised: {command}"


def _standard_command(s: GateInput, release: Release) -> str | None:
    for each in s.objects.destinations[:1]:
        control = each.effective.spec.change_control
        is_enabled = RouteKind.STANDARD in each.routes.enabled and control is not None and control.standard is not None
        if is_enabled and each.unused_change is None:
            name, environment = release.metadata.name, each.effective.name
            return f"lockflight -n {s.stack} change new --release {name} --env {environment} --standard PATTERN"
    return None


def ways_past_a_higher_version(s: GateInput, release: Release, now: datetime) -> Iterator[str]:
    """Yield what would let a release without a change into a test environment that runs a higher version."""
    if step := how_to_replace(s, now):
        yield step
        return
    base = next(running_in_production(s), None)
    if base is not None and not is_built_for_a_route(release):
        if command := _standard_command(s, release):
            yield f"if it fits a pattern, first raise its change: {command}"
        has_hotfix_rules = s.objects.calendar is not None and s.objects.calendar.spec.hotfix is not None
        if s.enables(RouteKind.HOTFIX) or has_hotfix_rules:
            command = create_release_command(s.stack, release.spec.application)
            yield f"if it fixes what production runs, build it as a hotfix: {command} --hotfix-of {base.metadata.name}"


# What opens a gate that is closed because the release lacks its route.


_HOTFIX: Final = {"hotfix": {"defect": "DEFECT"}}


def for_lack_of_route(closed: Verdict, inputs: GateInput, asked: RouteRequest) -> Verdict:
    """Add to a closed verdict the step that gets the release the route that is ``asked`` for.

    The verdict points to the change that asks, unless that change's own steps would not help: the base is wrong, the
    change does not confirm the hotfix, or the rules lack the route.
    """
    release = inputs.release
    if needs_base(asked.kind, release) and release.spec.based_on is not None and wrong_base(inputs) is not None:
        return closed.opened_by(step_to_right_base(inputs))
    if (change := next((each for each in _asking_for(inputs, asked.kind) if each.is_open), None)) is None:
        return closed.opened_by(raise_for_route(release, destination_name(inputs) or inputs.effective.name))
    route = AskedRoute.of(inputs, change, is_own=change is inputs.change)
    if route is not None and route.obstacle is not None and asked.problem == route.obstacle:
        if route.kind is RouteKind.HOTFIX and change.spec.hotfix is None:
            patch = patch_spec(change, _HOTFIX)
            what = f"confirm the hotfix in change {change.metadata.name}"
            return closed.opened_by(step(StepAction.EDIT_CHANGE, REQUESTER, what, change, command=patch, kubectl=patch))
        production = destination_name(inputs) or inputs.effective.name
        return closed.opened_by(edit_rules(inputs.request, f"enable that route in {production}", production))
    whole = inputs.objects.bulk_change if inputs.objects.bulk_change is not None and change is inputs.change else change
    meta = whole.metadata
    what, command = f"get change {meta.name} approved", f"lockflight -n {meta.namespace} why {meta.name}"
    return closed.opened_by(step(StepAction.REPAIR, REQUESTER, what, whole, command=command)).behind(whole)


def raise_for_route(release: Release, production: str) -> NextStep:
    """Return the step that raises the change for production, which also lets a fix into earlier environments."""
    stack, name = release.metadata.namespace, release.metadata.name
    more = _HOTFIX if release.spec.type is ReleaseType.HOTFIX else {}
    return step(
        StepAction.RAISE_CHANGE,
        REQUESTER,
        f"raise a change for {name} in {production}",
        release,
        command=change_command(release, production),
        kubectl=create_change(stack, name, production, more),
    )


def step_to_right_base(inputs: GateInput) -> NextStep:
    """Return the step for a release that is not based on what production runs, or on its failed migration."""
    release = inputs.release
    if release.spec.based_on is not None and release.spec.based_on.name not in inputs.objects.releases_by_name:
        return restore_base(inputs.request, release.spec.based_on.name)
    if (failed := inputs.failed_migration) is not None:
        return fix_step(release, failed, inputs.objects.releases_by_name.get(failed.release), inputs.effective, None)
    running = [each.metadata.name for each in inputs.observed.running_releases or running_in_production(inputs)]
    base = running[0] if len(running) == 1 else "RELEASE"
    if release.spec.type is ReleaseType.CONFIG:
        return new_version(inputs.request, release.spec.application, "base the new values on what production runs")
    first = "base the hotfix on what production runs"
    return new_version(inputs.request, release.spec.application, first, f"--hotfix-of {base}")
