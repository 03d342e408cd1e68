"""Reads the objects of a stack with the permissions of the user, for evaluating gates."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import cache, partial
from itertools import product
from zoneinfo import ZoneInfo

from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.client import Api
from lockflight.cli.commands import CliError, ForbiddenError, NotFoundError, UnreachableError
from lockflight.cli.objects import T, kind_of, list_all
from lockflight.cli.options import ROOT
from lockflight.insight.stack_objects import Reader, StackObjects
from lockflight.policy.access.guard import TargetNamespace, namespace_of
from lockflight.policy.calendar.times import InvalidTime, load_time_zone
from lockflight.policy.terms.plan import Revision
from lockflight.policy.terms.rights import ASSUMED_RIGHTS, Question, Rights


def calendars_of_stack(
    app: App, name: str | None, root: str, environments: Iterable[Environment]
) -> list[ReleaseCalendar]:
    """The calendar with this name, or all calendars that the environments follow.

    Raises NotFoundError if ``name`` exists neither in the stack nor in ``root``.
    """
    own = {c.metadata.name: c for c in list_all(app, ReleaseCalendar, app.namespace)}
    root_calendars = {c.metadata.name: c for c in objects_in_root(app, ReleaseCalendar, root)}
    if name is not None:
        calendar = own.get(name) or root_calendars.get(name)
        if calendar is None:
            msg = f"releasecalendars.lockflight.dev {name!r} is neither in {app.namespace} nor in {root}"
            raise NotFoundError(msg)
        return [calendar]
    from lockflight.workflow.gather.rule_objects import calendar_of

    baselines = objects_in_root(app, Environment, root)
    stack = StackObjects(
        app.namespace, root, [*environments, *baselines, *root_calendars.values(), *own.values()], app.now()
    )
    followed_by_each = (
        calendar_of(stack, app.namespace, effective) for effective in stack.effective_environments.values()
    )
    calendars = {(c.metadata.namespace, c.metadata.name): c for c in followed_by_each if c is not None}
    return [calendars[key] for key in sorted(calendars)]


def zone_of_calendars(calendars: Iterable[ReleaseCalendar]) -> ZoneInfo:
    """The time zone in which times are shown: that of the first calendar with a valid one, else UTC."""
    for calendar in calendars:
        try:
            return load_time_zone(calendar.spec.time_zone)
        except InvalidTime:
            continue
    return ZoneInfo("UTC")


def zone_of_stack(app: App, root: str = ROOT) -> ZoneInfo | None:
    """The time zone of the calendar that production follows; None if there is none, or if it cannot be read."""
    rules: list[AnyObject] = []
    for model, namespace in product((Environment, ReleaseCalendar), dict.fromkeys((app.namespace, root))):
        with suppress(CliError):
            rules += list_all(app, model, namespace)
    calendars = calendars_of_production(StackObjects(app.namespace, root, rules, app.now()))
    return zone_of_calendars(calendars) if calendars else None


def objects_in_root(app: App, model: type[T], root: str) -> Sequence[T]:
    """Objects in the operator's namespace. Empty if they cannot be read, or if the stack is in that namespace."""
    return () if root == app.namespace else readable_objects(app, model, root)


def readable_objects(app: App, model: type[T], namespace: str | None) -> Sequence[T]:
    """Objects of a namespace, or of all for None. Empty, with a note, if they cannot be read."""
    try:
        return list_all(app, model, namespace)
    except ForbiddenError:
        output.note(f"skipped objects of kind {model.__name__} in {namespace or 'all'}, which you may not read")
        return ()
    except CliError as problem:
        output.note(f"skipped objects of kind {model.__name__} in {namespace or 'all'}: {problem.format_message()}")
        return ()


# Namespaces, Helm releases, and permissions


class ClusterReader(Reader):
    """Reads and caches everything else that gates need, with the permissions of the user."""

    def __init__(self, api: Api) -> None:
        """``api`` has the permissions of the user."""
        self._api = api
        self._namespaces, self._stored = cache(self._namespace), cache(self._revisions)
        self._may = cache(partial(_may, api))

    def namespace(self, name: str) -> TargetNamespace | str | None:
        """The namespace, None if it does not exist, or a text that says what could not be read."""
        return super().namespace(name) if cluster_of(name) else self._namespaces(name)

    def revisions(self, namespace: str) -> tuple[Revision, ...] | str:
        """The revisions in Helm's storage, or a text that says what could not be read."""
        return super().revisions(namespace) if cluster_of(namespace) else self._stored(namespace)

    def rights(self, questions: Iterable[Question]) -> Rights:
        """Permissions of others. If they cannot be checked, everybody is assumed to have the role that they used."""
        try:
            return Rights({question: self._may(question) for question in questions})
        except UnreachableError:
            raise
        except CliError:
            return ASSUMED_RIGHTS

    def _namespace(self, name: str) -> TargetNamespace | str | None:
        try:
            return namespace_of(self._api.read_namespace(name)["metadata"])
        except NotFoundError:
            return None
        except UnreachableError:
            raise
        except CliError:
            return super().namespace(name)

    def _revisions(self, namespace: str) -> tuple[Revision, ...] | str:
        from lockflight.adapters.helm_storage import stored

        try:
            return tuple(
                revision for meta in self._api.helm_secrets(namespace) if (revision := stored(meta)) is not None
            )
        except UnreachableError:
            raise
        except CliError:
            return super().revisions(namespace)


def _may(api: Api, q: Question) -> bool:
    return api.may(q.user, q.groups, q.verb, q.resource, q.namespace, q.name)


# Objects of a stack


def read_stack(app: App, root: str) -> StackObjects:
    """Read all objects that gates need, from the stack and from the operator's namespace.

    Bulk changes and delegations for all stacks are left out, with a note, if the user may not read them.
    """
    stack, left_out = app.namespace, list[str]()
    shared: list[AnyObject] = [
        *_shared(app, ChangeRequest, root, left_out),
        *_shared(app, Delegation, root, left_out),
    ]
    if left_out:
        output.note(f"skipped the {' and '.join(left_out)} in {root}, which you may not read")
    objects: list[AnyObject] = [
        *list_all(app, Environment, stack),
        *objects_in_root(app, Environment, root),
        *list_all(app, Release, stack),
        *list_all(app, Promotion, stack),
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
    return StackObjects(stack, root, objects, app.now(), ClusterReader(app.api), unreadable=app.unreadable)


def _shared(app: App, model: type[T], root: str, left_out: list[str]) -> Sequence[T]:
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
    from lockflight.workflow.gather.rule_objects import calendar_of

    ordered = sorted(stack.effective_environments.values(), key=lambda effective: -effective.spec.tier.rank)
    calendars = (calendar_of(stack, stack.stack, effective) for effective in ordered)
    return list({c.metadata.uid: c for c in calendars if c is not None}.values())
