"""Declares and lifts freezes, and sets and ends holds on releases, for the commands and the pages.

A "stop" is a FreezeWindow that holds a whole train, or that drops applications from it.
"""

from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import product
from typing import Final

from lockflight.api.common import Meta, RoleCount, StatedReason, Tier
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import (
    Exempt,
    FreezeWindow,
    FreezeWindowSpec,
    OnRunning,
    Override,
    Selector,
    versions_in_force,
)
from lockflight.api.in_force import as_written
from lockflight.api.kinds import FREEZE_WINDOW, RELEASE
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.operations.common.errors import ForbiddenError, InputError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import edit_by_name, get, list_all, parse, validated
from lockflight.operations.common.reading import objects_in_root
from lockflight.operations.common.session import Session
from lockflight.operations.common.stacks import calendars_of_stack
from lockflight.policy.approvals.required import merge_role_counts
from lockflight.policy.calendar.boarding import UnknownTrain
from lockflight.policy.calendar.freezes import FreezeTime, describe_frozen_train, freeze_key, frozen_trains, is_lifted
from lockflight.policy.calendar.on_train import place_of, stops_in_force
from lockflight.policy.calendar.recurrence import Span
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import Target, critical_freezes, freeze_occurrences, freeze_selects
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.edits import rejection_of

END_OF_HOLD: Final = {"lift": {"reason": "The hold has ended."}}
"""The edit that ends the hold of a train, or a drop."""


def freeze_spec(  # noqa: PLR0913
    reason: str,
    zone: str,
    start: str,
    end: str | None,
    *,
    tiers: Sequence[str] = (),
    environments: Sequence[str] = (),
    applications: Sequence[str] = (),
    future: Sequence[str] = (),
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
        "futureNames": future or None,
        "exempt": {"changeTypes": exempt} if exempt else None,
        "override": override,
        "onRunning": OnRunning.ABORT if abort else None,
    }
    return validated(FreezeWindowSpec, fields)


def same_freeze(app: Session, spec: FreezeWindowSpec) -> FreezeWindow | None:
    """The freeze of this namespace that says the same, for the same reason, and that nobody has lifted."""
    now = app.now()
    with suppress(ForbiddenError):
        wanted = _meaning(FreezeWindow(metadata=Meta(name="planned", namespace=app.namespace), spec=spec), now)
        for freeze in list_all(app, FreezeWindow, app.namespace):
            if wanted is not None and requested_lift(freeze) is None and _meaning(freeze, now) == wanted:
                return freeze
    return None


def _meaning(freeze: FreezeWindow, now: datetime) -> Hashable | None:
    """Return what a freeze does from now on, in a form that is equal for freezes with the same effect and reason.

    None if the freeze is over or invalid, or is a train's hold or drop, which only stop the releases on that train.
    """
    spec, span = freeze.spec, _next_span(freeze, now)
    if span is None or spec.train is not None:
        return None
    selector, exempt = spec.environments or Selector(), spec.exempt or Exempt()
    selected = (selector.tiers, selector.names, spec.applications, exempt.change_types)
    rules = (bool(exempt.hotfixes), spec.override, spec.recurrence, spec.on_running is OnRunning.ABORT)
    return tuple(spec.reason.casefold().split()), max(span.start, now), span.end, *map(frozenset, selected), rules


def _next_span(freeze: FreezeWindow, now: datetime) -> Span | None:
    try:
        nearest = freeze_occurrences(freeze).around(now)
    except InvalidTime:
        return None
    return nearest.current or nearest.next


def environments_in_scope(app: Session) -> Sequence[Environment]:
    """Return the environments of the session's stack; in the operator's namespace, those of all stacks."""
    if app.namespace != app.root:
        return list_all(app, Environment, app.namespace)
    return [each for each in list_all(app, Environment, None) if each.metadata.namespace != app.root]


def still_covering(app: Session, freeze: FreezeWindow) -> list[FreezeTime]:
    """The other freezes that hold some of what ``freeze`` holds, now or when it begins, as far as the person sees."""
    span = _next_span(freeze, app.now())
    if span is None:
        return []
    at, others = max(span.start, app.now()), dict[str, FreezeWindow]()
    for namespace in (app.namespace, None if app.namespace == app.root else app.root):
        with suppress(ForbiddenError):
            others |= {freeze_key(each): each for each in list_all(app, FreezeWindow, namespace)}
    environments: Sequence[Environment] = ()
    with suppress(ForbiddenError, InvalidTime):
        environments = environments_in_scope(app)
        for calendar in calendars_in_scope(app, environments):
            others |= {each.metadata.uid: each for each in critical_freezes(calendar, at)}
    others.pop(freeze_key(freeze), None)
    spans = ((other, _next_span(other, at)) for other in versions_in_force(others.values()) if not is_lifted(other))
    return [
        FreezeTime(other, its_span)
        for other, its_span in spans
        if its_span is not None and its_span.covers(at) and _overlap(freeze, other, environments, app.root)
    ]


def _overlap(freeze: FreezeWindow, other: FreezeWindow, environments: Sequence[Environment], root: str) -> bool:
    """Whether both freezes select the same target. Without ``environments``, whether they could."""
    applications = (*freeze.spec.applications, *other.spec.applications) or ("",)
    in_scope = (each for each in environments if other.metadata.namespace in (root, each.metadata.namespace))
    targets = [Target.of(*each) for each in product(in_scope, applications)]
    if not environments:
        names = [name for each in (freeze, other) if each.spec.environments for name in each.spec.environments.names]
        targets = [Target(*each) for each in product(names or [""], Tier, applications)]
    return any(freeze_selects(freeze, target) and freeze_selects(other, target) for target in targets)


def calendars_in_scope(app: Session, environments: Sequence[Environment]) -> Sequence[ReleaseCalendar]:
    """Return the calendars that the environments follow; in the operator's namespace, those for all stacks."""
    if app.namespace == app.root:
        return list_all(app, ReleaseCalendar, app.root)
    return calendars_of_stack(app, None, app.root, environments)


def approvals_for_lifting(freeze: FreezeWindow) -> tuple[RoleCount, ...]:
    """Who has to approve a lift: those who can override the freeze and, as for any edit of a rule, its governance."""
    return merge_role_counts([each.approvals for each in (freeze.spec.override, freeze.status.governance) if each])


def requested_lift(freeze: FreezeWindow) -> StatedReason | None:
    """The lift that has ended the freeze, or that waits for approval. After a rejection, people can ask again."""
    return freeze.spec.lift if rejection_of(freeze) else as_written(freeze).spec.lift


def lift_freeze(app: Session, name: str, reason: str) -> tuple[Manifest, bool]:
    """Lift a freeze or, if that needs approval, ask for that. Also returns False if somebody has done so already."""
    manifest = app.api.get(FREEZE_WINDOW, app.namespace, name)
    freeze = parse(app, FreezeWindow, manifest)
    if requested_lift(freeze):
        return manifest, False
    if (rejected := as_written(freeze).spec.lift) and rejected.reason == reason:
        msg = "a lift with this reason was rejected: give another reason"
        raise InputError(msg, field="lift")
    return edit_by_name(app, FREEZE_WINDOW, manifest, {"lift": {"reason": reason}}), True


def hold_release(app: Session, name: str, reason: str | None) -> tuple[Manifest, bool]:
    """Put a release on hold; a ``reason`` of None ends the hold. Also returns False if it was that way already."""
    manifest, hold = app.api.get(RELEASE, app.namespace, name), None if reason is None else {"reason": reason}
    earlier = (manifest.get("status") or {}).get("earlierHold")
    if hold is None and earlier and manifest["metadata"].get("generation") == 1 and not manifest["spec"].get("hold"):
        # A hold inherited from a deleted release only ends by an edit, so it is first written into the spec.
        manifest = edit_by_name(app, RELEASE, manifest, {"hold": earlier})
    if manifest["spec"].get("hold") == hold:
        return manifest, False
    return edit_by_name(app, RELEASE, manifest, {"hold": hold}), True


def stops_of_train(app: Session, name: str) -> Iterator[FreezeWindow]:
    """The holds of a release's train, and its drop from that. Nothing if the person may not read them."""
    with suppress(ForbiddenError, InvalidTime, UnknownTrain):
        stops = list(
            stops_in_force([*list_all(app, FreezeWindow, app.namespace), *objects_in_root(app, FreezeWindow, app.root)])
        )
        if not stops:
            return
        release, environments = get(app, Release, name), list_all(app, Environment, app.namespace)
        names = [each for environment in environments for each in service_of(environment, release).names]
        for calendar in (each for each in calendars_in_scope(app, environments) if each.spec.sprint is not None):
            place = place_of(release, calendar, app.now(), stops, names)
            yield from filter(None, (*place.holds, place.drop_from(place.train)))


def let_go(app: Session, stop: FreezeWindow, application: str) -> None:
    """End the hold of a train, or a drop, for one application."""
    manifest = app.api.get(FREEZE_WINDOW, app.namespace, stop.metadata.name)
    spec = parse(app, FreezeWindow, manifest).spec
    excluded = set((spec.train.excluded if spec.train else None) or ())
    if spec.lift is not None or application in excluded:
        return
    excluded.add(application)
    # A single name is that of this service, which may have been renamed since.
    is_empty = len(spec.applications) == 1 or (bool(spec.applications) and excluded.issuperset(spec.applications))
    edit_by_name(app, FREEZE_WINDOW, manifest, END_OF_HOLD if is_empty else {"train": {"excluded": sorted(excluded)}})


def trains_frozen_by(app: Session, freeze: FreezeWindow) -> Iterator[str]:
    """The release trains that the new freeze, alone or with others, keeps out of production."""
    environments = [e for e in list_all(app, Environment, app.namespace) if e.spec.tier is Tier.PRODUCTION]
    stored = [*list_all(app, FreezeWindow, app.namespace), *objects_in_root(app, FreezeWindow, app.root)]
    freezes = list({freeze_key(each): each for each in (*stored, freeze)}.values())
    name = f"{freeze.metadata.namespace}/{freeze.metadata.name}"
    for calendar in calendars_in_scope(app, environments):
        try:
            frozen = frozen_trains(calendar, freezes, app.now())
        except InvalidTime:
            continue
        yield from (describe_frozen_train(row, calendar) for row in frozen if name in row.freezes)


def wall_clock(instant: datetime) -> str:
    """A local time as freezes store it."""
    return f"{instant:%Y-%m-%dT%H:%M:%S}"
