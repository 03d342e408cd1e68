"""Reads what commands show about a stack. Unlike ``operations.common.stacks``, it loads no gates."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.releases.displaced import Displaced, find_displaced, has_displaced
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.objects import get_if_exists, list_all
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import list_for_application, list_present, releases_of_application
from lockflight.policy.calendar.times import InvalidTime, load_time_zone
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.rules.baselines import (
    baseline_for_tier,
    calendar_namespaces,
    merge_calendar,
    names_calendar,
)
lazy from lockflight.api.models import AnyObject


def zone_of_stack(app: Session, root: str | None = None, stack: str | None = None) -> ZoneInfo | None:
    """The time zone of the calendar that production follows; None if there is none, or if it cannot be read."""
    root, stack = root or app.root, stack or app.namespace

    def read[T: AnyObject](model: type[T], namespace: str) -> Sequence[T]:
        with suppress(CliError):
            return list_all(app, model, namespace)
        return ()

    calendars = {
        (namespace, calendar.metadata.name): calendar
        for namespace in dict.fromkeys((stack, root))
        for calendar in read(ReleaseCalendar, namespace)
    }
    if not calendars:
        return None
    environments, baselines = read(Environment, stack), read(Environment, root)
    followed: list[ReleaseCalendar] = []
    for environment in sorted(environments, key=lambda each: -each.spec.tier.rank):
        baseline = baseline_for_tier(baselines, environment.spec.tier)
        if ref := merge_calendar(environment.spec, baseline.spec if baseline else None):
            namespaces = calendar_namespaces(stack, root, only_root=names_calendar(baseline))
            places = ((namespace, ref.name) for namespace in namespaces)
            followed += [calendars[place] for place in places if place in calendars][:1]
    return zone_of_calendars(followed) if followed else None


def zone_of_calendars(calendars: Iterable[ReleaseCalendar]) -> ZoneInfo:
    """The time zone in which times are shown: that of the first calendar with a valid one, else UTC."""
    for calendar in calendars:
        try:
            return load_time_zone(calendar.spec.time_zone)
        except InvalidTime:
            continue
    return ZoneInfo("UTC")


def objects_in_root[T: AnyObject](app: Session, model: type[T], root: str) -> Sequence[T]:
    """Objects in the operator's namespace. Empty if they cannot be read, or if the stack is in that namespace."""
    return () if root == app.namespace else readable_objects(app, model, root)


def read_outcomes(app: Session, application: str | None = None) -> Outcomes:
    """What became of the releases of the stack, or of one application, as far as the caller may read it."""
    stack = app.namespace
    return Outcomes(
        (
            *readable_objects(app, Environment, stack),
            *readable(app, Release, stack, lambda: list_for_application(app, Release, application)),
            *readable(app, Promotion, stack, lambda: list_for_application(app, Promotion, application)),
            *readable_objects(app, ChangeRequest, stack),
        )
    )


def readable_objects[T: AnyObject](app: Session, model: type[T], namespace: str | None) -> Sequence[T]:
    """Objects of a namespace, or of all for None. Empty, with a note, if they cannot be read."""
    return readable(app, model, namespace, lambda: list_all(app, model, namespace))


def readable[T: AnyObject](
    app: Session, model: type[T], namespace: str | None, read: Callable[[], Sequence[T]]
) -> Sequence[T]:
    """Return the objects that ``read`` returns. If that fails, tell the person, and return none."""
    try:
        return read()
    except ForbiddenError:
        app.note(f"skipped objects of kind {model.__name__} in {namespace or 'all'}, which you may not read")
        return ()
    except CliError as error:
        app.note(f"skipped objects of kind {model.__name__} in {namespace or 'all'}: {error.format_message()}")
        return ()


def readable_release(app: Session, name: str) -> Release | None:
    """Return the release; None if it was deleted, or if the caller may not read it."""
    with suppress(ForbiddenError):
        return get_if_exists(app, Release, name)
    return None


def releases_behind(app: Session, name: str) -> Iterator[Release]:
    """Yield the releases that ``name`` may mean, as their own name or that of a promotion. Raises CliError."""
    yield from list_present(app, Release, app.namespace)
    words = name.split("-")
    prefixes = ("-".join(words[:count]) for count in range(len(words), 0, -1))
    yield from filter(None, (readable_release(app, each) for each in prefixes))


def read_displaced(app: Session, application: str) -> list[Displaced]:
    """What fixes of the application have displaced in the test environments. Raises CliError."""
    releases = list(releases_of_application(app, application).values())
    if not has_displaced(releases):
        return []
    environments, baselines = list_all(app, Environment, app.namespace), objects_in_root(app, Environment, app.root)
    promotions = list_for_application(app, Promotion, application)
    return list(find_displaced(releases, environments, baselines, promotions, app.now()))
