"""Declares and lifts freezes, and puts releases on hold."""

from collections.abc import Iterator, Sequence
from datetime import datetime

from pydantic import ValidationError

from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec, OnRunning, Override
from lockflight.api.kinds import FREEZE_WINDOW, RELEASE
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.operations.manifests import Manifest
from lockflight.operations.objects import (
    edit_by_name,
    invalid,
    list_all,
    parse,
)
from lockflight.operations.session import Session
from lockflight.operations.stacks import calendars_of_stack, objects_in_root
from lockflight.policy.calendar.freezes import describe_frozen_train, freeze_key, frozen_trains
from lockflight.policy.calendar.times import InvalidTime


def freeze_spec(
    reason: str,
    zone: str,
    start: str,
    end: str | None,
    *,
    tiers: Sequence[str] = (),
    environments: Sequence[str] = (),
    applications: Sequence[str] = (),
    exempt: Sequence[str] = (),
    override: Override | None = None,
    abort: bool = False,
) -> FreezeWindowSpec:
    """A freeze between two times on the clocks of ``zone``. Raises InputError."""
    fields = {
        "reason": reason,
        "timeZone": zone,
        "start": start,
        "end": end,
        "environments": {"tiers": tiers, "names": environments} if tiers or environments else None,
        "applications": applications,
        "exempt": {"changeTypes": exempt} if exempt else None,
        "override": override,
        "onRunning": OnRunning.ABORT if abort else None,
    }
    try:
        return FreezeWindowSpec.model_validate(fields)
    except ValidationError as error:
        raise invalid(error) from error


def lift_freeze(app: Session, name: str, reason: str) -> tuple[Manifest, bool]:
    """Lift a freeze or, if it has an override, ask for that. Also returns False if somebody has done so already."""
    manifest = app.api.get(FREEZE_WINDOW, app.namespace, name)
    if parse(app, FreezeWindow, manifest).spec.lift:
        return manifest, False
    return edit_by_name(app, FREEZE_WINDOW, manifest, {"lift": {"reason": reason}}), True


def hold_release(app: Session, name: str, reason: str | None) -> tuple[Manifest, bool]:
    """Put a release on hold; a ``reason`` of None ends the hold. Also returns False if it was that way already."""
    manifest, hold = app.api.get(RELEASE, app.namespace, name), None if reason is None else {"reason": reason}
    earlier = (manifest.get("status") or {}).get("earlierHold")
    if hold is None and earlier and manifest["metadata"].get("generation") == 1 and not manifest["spec"].get("hold"):
        # Only an edit ends the hold of a deleted release, so the release makes it its own first.
        manifest = edit_by_name(app, RELEASE, manifest, {"hold": earlier})
    if manifest["spec"].get("hold") == hold:
        return manifest, False
    return edit_by_name(app, RELEASE, manifest, {"hold": hold}), True


def trains_frozen_by(app: Session, freeze: FreezeWindow) -> Iterator[str]:
    """The release trains that the new freeze, alone or with others, keeps out of production."""
    environments = [e for e in list_all(app, Environment, app.namespace) if e.spec.tier is Tier.PRODUCTION]
    stored = [*list_all(app, FreezeWindow, app.namespace), *objects_in_root(app, FreezeWindow, app.root)]
    freezes = list({freeze_key(each): each for each in (*stored, freeze)}.values())
    calendars = calendars_of_stack(app, None, app.root, environments)
    if app.namespace == app.root:
        calendars = list(list_all(app, ReleaseCalendar, app.root))
    name = f"{freeze.metadata.namespace}/{freeze.metadata.name}"
    for calendar in calendars:
        try:
            frozen = frozen_trains(calendar, freezes, app.now())
        except InvalidTime:
            continue
        yield from (describe_frozen_train(row, calendar) for row in frozen if name in row.freezes)


def wall_clock(instant: datetime) -> str:
    """A local time as freezes store it."""
    return f"{instant:%Y-%m-%dT%H:%M:%S}"
