"""What opens a gate that is closed because the release lacks its route."""

from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction
from lockflight.api.release import Release, ReleaseType
from lockflight.api.routes import RouteKind
from lockflight.policy.changes.asked_route import AskedRoute, requested_route
from lockflight.policy.changes.base_release import running_in_production, wrong_base
from lockflight.policy.changes.expected_route import destination_name
from lockflight.policy.changes.migration_fix import fix_step
from lockflight.policy.changes.route import RouteRequest
from lockflight.policy.changes.route_advice import change_command
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.build_steps import edit_rules, restore_base
from lockflight.policy.terms.gate_steps import new_version
from lockflight.policy.terms.steps import create_change, patch_spec, step
from lockflight.policy.terms.verdicts import Verdict

_HOTFIX: Final = {"hotfix": {"defect": "DEFECT"}}


def for_lack_of_route(closed: Verdict, inputs: GateInput, asked: RouteRequest) -> Verdict:
    """The verdict with what gets the release the route that is ``asked`` for.

    It is behind the change that asks, unless that change's own steps would not help: the base is wrong, the change does
    not confirm the hotfix, or the rules lack the route.
    """
    release = inputs.release
    needs_base = asked.kind in (RouteKind.HOTFIX, RouteKind.VALUES) or release.spec.type is ReleaseType.HOTFIX
    if needs_base and release.spec.based_on is not None and wrong_base(inputs) is not None:
        return closed.opened_by(step_to_right_base(inputs))
    asking = (
        each
        for each in (*inputs.objects.changes, *inputs.objects.route_changes)
        if requested_route(each, release) is asked.kind
    )
    if (change := next(filter(_is_open, asking), None)) is None:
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


def _is_open(change: ChangeRequest) -> bool:
    phase = change.status.phase
    return change.spec.cancel is None and not (phase is not None and phase.ended)


def raise_for_route(release: Release, production: str) -> NextStep:
    """The change for production is what lets a fix into the environments before it."""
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
    """The release is not based on what production runs, or on the migration that has failed there."""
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
