"""Reads the objects of a stack, for evaluating gates and for finding its calendars."""

from collections.abc import Iterable, Sequence

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.steps.stack_objects import Reader, StackObjects
from lockflight.operations.common.errors import CliError, NotFoundError, UnreachableError
from lockflight.operations.common.objects import kind_of, list_all
from lockflight.operations.common.reading import objects_in_root
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import Scope, read_builds
from lockflight.workflow.rules.lookup import calendar_of, tier_calendars


def calendars_of_stack(
    app: Session, name: str | None, root: str, environments: Iterable[Environment]
) -> list[ReleaseCalendar]:
    """The calendar with this name, or all calendars that the environments follow.

    Raises NotFoundError if ``name`` exists neither in the stack nor in ``root``.
    """
    return calendars_with_dates(app, name, root, environments)[0]


def calendars_with_dates(
    app: Session, name: str | None, root: str, environments: Iterable[Environment]
) -> tuple[list[ReleaseCalendar], list[ReleaseCalendar]]:
    """Return ``calendars_of_stack``, and the calendars with critical dates for environments that follow none."""
    own = {c.metadata.name: c for c in list_all(app, ReleaseCalendar, app.namespace)}
    root_calendars = {c.metadata.name: c for c in objects_in_root(app, ReleaseCalendar, root)}
    if name is not None:
        calendar = own.get(name) or root_calendars.get(name)
        if calendar is None:
            msg = f"releasecalendars.lockflight.dev {name!r} is neither in {app.namespace} nor in {root}"
            raise NotFoundError(msg)
        return [calendar], []
    baselines = objects_in_root(app, Environment, root)
    stack = StackObjects(
        app.namespace, root, [*environments, *baselines, *root_calendars.values(), *own.values()], app.now()
    )
    followed_by_each = (
        calendar_of(stack, app.namespace, effective) for effective in stack.effective_environments.values()
    )
    calendars = {(c.metadata.namespace, c.metadata.name): c for c in followed_by_each if c is not None}
    for_tiers = (tier_calendars(stack, app.namespace, effective) for effective in stack.effective_environments.values())
    others = {(c.metadata.namespace, c.metadata.name): c for each in for_tiers for c in each}
    return [calendars[key] for key in sorted(calendars)], list(others.values())


def read_stack(app: Session, root: str, reader: Reader | None = None, *, scope: Scope | None) -> StackObjects:
    """Read all objects that gates need, from the stack and from the operator's namespace. ``scope`` limits the builds.

    Bulk changes and delegations for all stacks are left out if the user may not read them, as most people may not. A
    note says so if a release of the stack is in a bulk change.
    """
    stack, left_out = app.namespace, list[str]()
    shared: list[AnyObject] = [
        *_shared(app, ChangeRequest, root, left_out),
        *_shared(app, Delegation, root, left_out),
    ]
    objects: list[AnyObject] = [
        *list_all(app, Environment, stack),
        *objects_in_root(app, Environment, root),
        *list_all(app, ChangeRequest, stack),
        *list_all(app, FreezeWindow, stack),
        *objects_in_root(app, FreezeWindow, root),
        *list_all(app, ReleaseCalendar, stack),
        *objects_in_root(app, ReleaseCalendar, root),
        *list_all(app, StandardChange, stack),
        *objects_in_root(app, StandardChange, root),
        *list_all(app, Delegation, stack),
        *shared,
    ]
    objects += read_builds(app, stack, scope, objects)
    if left_out and any(isinstance(each, Release) and each.status.bulk_changes for each in objects):
        app.note(f"skipped the {' and '.join(left_out)} in {root}, which you may not read")
    return StackObjects(stack, root, objects, app.now(), reader, unreadable=app.unreadable)


def _shared[T: AnyObject](app: Session, model: type[T], root: str, left_out: list[str]) -> Sequence[T]:
    """Objects for all stacks. If the user may not read them, their kind is added to ``left_out``."""
    try:
        return list_all(app, model, root) if root != app.namespace else ()
    except UnreachableError:
        raise
    except CliError:
        left_out.append(kind_of(model).plural)
        return ()


def calendars_of_production(stack: StackObjects) -> list[ReleaseCalendar]:
    """The calendars that the environments follow, those of production first."""
    ordered = sorted(stack.effective_environments.values(), key=lambda effective: -effective.spec.tier.rank)
    calendars = (calendar_of(stack, stack.stack, effective) for effective in ordered)
    return list({c.metadata.uid: c for c in calendars if c is not None}.values())
