"""Works out when Argo CD's sync windows would block a deployment, and when they open for long enough again.

A sync that Lockflight starts counts as a manual one. See ``SyncWindows.Matches`` and ``CanSync`` in Argo CD's
pkg/apis/application/v1alpha1/types.go. ``syncOverrun`` does not help, because each component, and each rollback, is a
sync of its own.
"""

import json
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import islice
from typing import Final

from lockflight.api.common import GROUP, Manifest
from lockflight.api.schema import at, text_at
from lockflight.policy.calendar.times import InvalidTime, load_time_zone
from lockflight.policy.targets.deployers.settings.cron import CronSchedule, parse_go_duration, parse_schedule
from lockflight.policy.targets.deployers.settings.patterns import glob

_MAX_STEPS: Final = 800
"""How many starts and ends of windows are looked at: a year of one that is daily."""
_MINUTE: Final = timedelta(minutes=1)
_ALWAYS: Final = parse_schedule("0 0 * * *"), timedelta(days=2)
_RELOAD_ANNOTATION: Final = f"{GROUP}/reload"


@dataclass(frozen=True, slots=True)
class Window:
    """One entry of ``spec.syncWindows``."""

    namespace: str
    project: str
    position: int
    kind: str
    allows_manual_sync: bool
    schedule: CronSchedule = field(hash=False)
    duration: timedelta
    zone: tzinfo = UTC
    schedule_zone: tzinfo = UTC
    """From a prefix such as CRON_TZ=Europe/Berlin. Argo CD applies it on top of ``zone``."""
    inherited_by: str = ""
    """For a window of a global project: the Application's own project."""

    def is_active(self, when: datetime) -> bool:
        """Whether it has begun and not ended."""
        return self.schedule.last_start(self._reading(when), self.duration) is not None

    def next_change(self, when: datetime) -> datetime | None:
        """A later time before which it neither begins nor ends; None if it never does."""
        reading = self._reading(when)
        start = self.schedule.last_start(reading, self.duration)
        following = start + self.duration if start is not None else self.schedule.next_start(reading)
        if following is None:
            return None
        step = following - reading
        # If the clocks are changed on the way, approach that moment.
        while step > _MINUTE and self._reading(when + step) != reading + step:
            step = max(step // 2 // _MINUTE, 1) * _MINUTE - timedelta(0, when.second, when.microsecond)
        return when + step

    def _reading(self, when: datetime) -> datetime:
        shifted = when.astimezone(self.zone).replace(tzinfo=UTC)
        return shifted.astimezone(self.schedule_zone).replace(tzinfo=None)


Windows = tuple[Window, ...]
"""The sync windows that apply to one Application."""


@dataclass(frozen=True, slots=True)
class Closure:
    """Why syncs cannot run for long enough."""

    windows: Windows
    begins: datetime | None
    """When they block syncs; None if they already do."""
    opens: datetime | None
    """When there is enough time again; None if that is not in sight."""


def windows_for(application: Manifest, projects: Sequence[Manifest]) -> Windows:
    """``projects`` are the Application's own, and then the global ones.

    Raises ValueError for a window that Argo CD cannot parse, and which therefore blocks every sync.
    """
    found = []
    for project in projects:
        namespace, name = text_at(project, "metadata", "namespace"), text_at(project, "metadata", "name")
        inherited_by = "" if project is projects[0] else text_at(projects[0], "metadata", "name")
        for position, spec in enumerate(at(project, "spec", "syncWindows") or ()):
            try:
                if window_applies(spec, application):
                    found.append(replace(_window(namespace, name, position, spec), inherited_by=inherited_by))
            except ValueError as error:
                msg = f"spec.syncWindows[{position}] of AppProject {namespace}/{name} is invalid: {error}"
                raise ValueError(msg) from error
    return tuple(found)


def strict_windows(applications: Sequence[Windows]) -> Windows:
    """Return the windows that can block a sync of Lockflight, because they do not allow manual syncs."""
    windows = (each for own in applications for each in own if each.kind in ("allow", "deny"))
    return tuple(dict.fromkeys(each for each in windows if not each.allows_manual_sync))


def closure(applications: Sequence[Windows], now: datetime, needed: timedelta) -> Closure | None:
    """Say which windows block a sync between ``now`` and the end of the time ``needed``; None if none does."""
    if not strict_windows(applications):
        return None
    first: Closure | None = None
    opens: datetime | None = now
    for when, blocking in islice(_states(applications, now), _MAX_STEPS):
        if opens is not None and when > opens + needed:
            break
        if blocking:
            first, opens = first or Closure(blocking, when if when > now else None, None), None
        elif opens is None:
            opens = when
    else:
        # Either nothing changes anymore, or the search has ended in an opening of unknown length.
        is_final = all(each.next_change(when) is None for own in applications for each in own)
        opens = opens if is_final else None
    return Closure(first.windows, first.begins, opens) if first is not None else None


def describe_windows(windows: Windows) -> str:
    """The windows in a message."""
    projects = dict.fromkeys(f"{each.namespace}/{each.project}" for each in windows)
    return f"the sync windows of AppProject {' and '.join(projects)}"


def exempting_command(windows: Windows) -> str:
    """The command after which these windows only hold up Argo CD's automatic syncs."""
    patches: dict[tuple[str, str], list[Manifest]] = {}
    for each in windows:
        change = {"op": "add", "path": f"/spec/syncWindows/{each.position}/manualSync", "value": True}
        patches.setdefault((each.namespace, each.project), []).append(change)
    commands = [
        f"kubectl -n {namespace} patch appproject {name} --type=json -p "
        + shlex.quote(json.dumps(patch, separators=(",", ":")))
        for (namespace, name), patch in patches.items()
    ]
    # Argo CD caches what a project inherits until that project itself changes, or until its next resync, minutes later.
    inheriting = dict.fromkeys((each.namespace, each.inherited_by) for each in windows if each.inherited_by)
    commands += (
        f"kubectl -n {namespace} annotate appproject {name} --overwrite {_RELOAD_ANNOTATION}=$(date +%s)"
        for namespace, name in inheriting
    )
    return " && ".join(commands)


def _states(applications: Sequence[Windows], now: datetime) -> Iterator[tuple[datetime, Windows]]:
    """The windows that block syncs, now and whenever that may change."""
    changes = dict.fromkeys((each for own in applications for each in own), now)
    while changes:
        when = min(changes.values())
        yield when, tuple(dict.fromkeys(each for own in applications for each in _blocking(own, when)))
        for window in [each for each, due in changes.items() if due == when]:
            if (following := window.next_change(when)) is None:
                del changes[window]
            else:
                changes[window] = following


def _blocking(windows: Windows, when: datetime) -> Windows:
    """Active deny windows decide first, then active allow windows, and then the other allow windows."""
    deciding = [each for each in windows if each.kind == "deny" and each.is_active(when)]
    allowing = [each for each in windows if each.kind == "allow"]
    if not deciding and not any(each.is_active(when) for each in allowing):
        deciding = allowing
    return tuple(each for each in deciding if not each.allows_manual_sync)


def window_applies(spec: Manifest, application: Manifest) -> bool:
    """Whether an entry of ``spec.syncWindows`` may select the Application."""
    destination = at(application, "spec", "destination")
    values = {
        "applications": [text_at(application, "metadata", "name")],
        "clusters": [*filter(None, (text_at(destination, "name"), text_at(destination, "server")))],
        "namespaces": [text_at(destination, "namespace")],
    }
    hits = [
        any(glob(pattern).may_match(value) for pattern in spec[key] for value in values[key])
        for key in values
        if spec.get(key)
    ]
    return any(hits) and (all(hits) or not spec.get("andOperator"))


def _window(namespace: str, project: str, position: int, spec: Manifest) -> Window:
    schedule, schedule_zone = text_at(spec, "schedule"), "UTC"
    if schedule.startswith(("TZ=", "CRON_TZ=")):
        schedule_zone, _, schedule = schedule.partition("=")[2].partition(" ")
    try:
        zone = load_time_zone(text_at(spec, "timeZone") or "UTC")
    except InvalidTime:
        # So does Argo CD.
        zone = load_time_zone("UTC")
    starts, duration = parse_schedule(schedule), parse_go_duration(text_at(spec, "duration"))
    if starts.never_starts:
        # Argo CD gets the year 1 as its next start, and so takes it for active.
        starts, duration = _ALWAYS
    return Window(
        namespace=namespace,
        project=project,
        position=position,
        kind=text_at(spec, "kind"),
        allows_manual_sync=bool(spec.get("manualSync")),
        schedule=starts,
        duration=duration,
        zone=zone,
        schedule_zone=load_time_zone(schedule_zone, "the schedule's zone"),
    )
