"""Tells a person who puts a release on hold which later releases contain it, and are not stopped by that hold."""

from collections.abc import Iterator

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import StatedReason
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import get
from lockflight.operations.common.session import Session
from lockflight.operations.common.stacks import read_stack
from lockflight.operations.releases.builds import Scope
from lockflight.policy.common.steps import name_of
from lockflight.policy.gates.hold import inherited_hold
from lockflight.policy.promotions.gate_input import ApplicationReleases, with_objects
from lockflight.policy.releases.fixes.undoing import stands_in_for
from lockflight.policy.releases.routes.two_lines import is_on_its_way


def successors_that_go_on(app: Session, name: str) -> list[str]:
    """A sentence for each waiting release that contains this one, and does not inherit its hold.

    It can be asked before the hold is set. A hold must not fail because of it, so it raises nothing.
    """
    try:
        release = get(app, Release, name)
        objects = read_stack(app, app.root, scope=Scope(release))
    except CliError as error:
        return [f"later releases that contain {name} are not stopped, and could not be listed: {error.message}"]
    return [
        f"{each} contains {name}, and is not stopped: to stop it, too, run {app.command(f'hold {each} --reason WHY')}"
        for each in _successors(objects, release)
    ]


def _successors(objects: StackObjects, release: Release) -> Iterator[str]:
    last = max(objects.effective_environments.values(), key=lambda each: each.spec.tier.rank, default=None)
    held = release.with_fields(spec=release.spec.with_fields(hold=StatedReason(reason="assumed")))
    siblings = objects.store.siblings(objects.stack, release.spec.application)
    releases = ApplicationReleases({**siblings, release.metadata.name: held})
    waiting = _waiting_releases(objects)
    for name, other in sorted(releases.items()):
        is_free = other.hold is None and (name in waiting or bool(other.status.bulk_changes))
        if last is not None and is_free and stands_in_for(other, held, releases, environment=last.name):
            s = with_objects(objects.forecast_input(other, last.name).gate_input, releases_by_name=releases)
            inherited = inherited_hold(s, other, objects.now())
            if is_on_its_way(s, other) and (inherited is None or name_of(held) not in inherited.blockers):
                yield name


def _waiting_releases(objects: StackObjects) -> set[str]:
    """Return the names of the releases that have an open deployment or change."""
    promotions = (each for each in objects.store.list(Promotion, objects.stack) if not each.status.has_ended)
    changes = (each for each in objects.store.list(ChangeRequest, objects.stack) if each.is_open)
    return {
        *(each.spec.release_ref.name for each in promotions if each.spec.action is Action.DEPLOY),
        *(each.spec.release for each in changes if not each.spec.removes),
    }
