"""Looks up calendars and standard changes in the store. Does no I/O."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import ChangeType
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_approved
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange, StandardUse
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import calendars_for_tier, critical_freezes
from lockflight.policy.changes.covered_rollback import uses_with_setbacks
from lockflight.policy.changes.standard import is_missing_use
from lockflight.policy.changes.tickets import required_systems
from lockflight.policy.promotions.analysis.watch import is_inconclusive, is_watched
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.progress import failed_watch
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.keys import Index


def calendar_namespaces(deps: ReadContext, stack: str, effective: EffectiveEnvironment) -> tuple[str, ...]:
    """The namespaces in which the environment's calendar may be, in search order."""
    return effective.calendar_namespaces(stack, deps.options.root_namespace)


def calendar_of(deps: ReadContext, stack: str, effective: EffectiveEnvironment) -> ReleaseCalendar | None:
    """The calendar that an environment of ``stack`` follows, from the store."""
    ref = effective.spec.calendar_ref
    if ref is None:
        return None
    candidates = (
        deps.store.get(ReleaseCalendar, namespace, ref.name)
        for namespace in calendar_namespaces(deps, stack, effective)
    )
    return next((calendar for calendar in candidates if calendar is not None), None)


def tier_calendars(deps: ReadContext, stack: str, effective: EffectiveEnvironment) -> tuple[ReleaseCalendar, ...]:
    """For an environment that follows no calendar: those that have critical dates for its tier."""
    namespaces = dict.fromkeys((deps.options.root_namespace, stack))
    calendars = (each for namespace in namespaces for each in deps.store.list(ReleaseCalendar, namespace))
    return tuple(calendars_for_tier(effective.spec, calendars))


def change_systems_of(
    deps: ReadContext, environments: Iterable[EffectiveEnvironment], change: ChangeRequest | None = None
) -> dict[str, ChangeSystem]:
    """By name: the existing systems that the environments require, or in which the change has its tickets."""
    use = change.status.change_system if change is not None else None
    names = (*required_systems(environments), *([use.name] if use else ()))
    systems = (deps.store.get(ChangeSystem, deps.options.root_namespace, name) for name in names)
    return {system.metadata.name: system for system in systems if system is not None}


def critical_date_freezes(
    deps: ReadContext, stack: str, effective_environments: Iterable[EffectiveEnvironment], now: datetime
) -> tuple[FreezeWindow, ...]:
    """The freezes around critical dates that may stop planned work in these environments.

    Invalid calendars are skipped here; gate Freeze reports them and stays closed.
    """
    freezes: dict[int, FreezeWindow] = {}
    for environment in effective_environments:
        followed = calendar_of(deps, stack, environment)
        for calendar in (followed,) if followed else tier_calendars(deps, stack, environment):
            with suppress(InvalidTime):
                freezes |= {id(each): each for each in critical_freezes(calendar, now, only_tiers=followed is None)}
    return tuple(freezes.values())


_UNSUCCESSFUL = (Phase.FAILED, Phase.ROLLED_BACK, Phase.ABORTED)


def find_standard_change(deps: ReadContext, stack: str, name: str) -> StandardChange | None:
    """The StandardChange of that name. One in the root namespace wins, so that no stack can replace it."""
    candidates = (deps.store.get(StandardChange, namespace, name) for namespace in (deps.options.root_namespace, stack))
    return next((standard for standard in candidates if standard is not None), None)


def standard_change_of(deps: ReadContext, change: ChangeRequest) -> StandardChange | None:
    """The StandardChange that a change follows."""
    ref = change.spec.standard_change_ref
    if change.spec.type is not ChangeType.STANDARD or ref is None:
        return None
    return find_standard_change(deps, change.metadata.namespace, ref.name)


def uses_of(deps: ReadContext, standard: StandardChange) -> tuple[StandardUse, ...]:
    """Return the deployments under a StandardChange with their outcomes, oldest first.

    They come from its own status, and from the changes that refer to it.
    """
    uses = {use.promotion_uid: use for use in standard.status.uses}
    changes = {(c.metadata.namespace, c.metadata.name): c for c in _changes_following(deps, standard)}
    for change in changes.values():
        for use in change.status.used_by:
            promotion = _promotion(deps, change.metadata.namespace, use.promotion_uid)
            if use.promotion_uid in uses or use.rollback or (promotion and promotion.spec.action is Action.ROLLBACK):
                continue
            uses[use.promotion_uid] = StandardUse(
                stack=change.metadata.namespace,
                change=change.metadata.name,
                promotion_uid=use.promotion_uid,
                generation=as_approved(standard).metadata.generation,
                at=use.at,
            )
    rows = [_with_outcome(deps, use, changes.get((use.stack, use.change))) for use in uses.values()]
    known = {use.promotion_uid for use in standard.status.uses}
    rows = [use for use in rows if use.promotion_uid in known or is_missing_use(standard, use)]
    return tuple(sorted(rows, key=lambda use: (use.at, use.promotion_uid)))


def untracked_uses_of(deps: ReadContext, standard: StandardChange) -> tuple[StandardUse, ...]:
    """Like ``uses_of``, but without depending on the changes: each use updates the StandardChange anyway."""
    with deps.store.without_tracking():
        return uses_of(deps, standard)


def _changes_following(deps: ReadContext, standard: StandardChange) -> Iterator[ChangeRequest]:
    namespace = None if standard.metadata.namespace == deps.options.root_namespace else standard.metadata.namespace
    for change in deps.store.by_index(ChangeRequest, Index.CHANGES_FOLLOWING, namespace, standard.metadata.name):
        followed = standard_change_of(deps, change)
        if followed is not None and followed.metadata.uid == standard.metadata.uid:
            yield change


def _with_outcome(deps: ReadContext, use: StandardUse, change: ChangeRequest | None) -> StandardUse:
    """The use with its outcome. The change knows what went wrong later, even if the promotion was deleted."""
    promotion = _promotion(deps, use.stack, use.promotion_uid)
    if change is not None and _has_failed_later(deps, use, change):
        return use.with_fields(outcome="Failed")
    if promotion is None:
        return use if use.outcome != "Running" else use.with_fields(outcome="Unknown")
    status = promotion.status
    if status.phase in _UNSUCCESSFUL or failed_watch(promotion) or use.outcome == "Failed":
        return use.with_fields(outcome="Failed")
    has_ended = status.has_ended or status.phase is Phase.AWAITING_SIGN_OFF
    if not has_ended or is_watched(promotion):
        return use.with_fields(outcome="Running")
    is_known = status.verified_at is not None and not is_inconclusive(status.watch)
    return use.with_fields(outcome="Succeeded" if is_known else "Unknown")


def _has_failed_later(deps: ReadContext, use: StandardUse, change: ChangeRequest) -> bool:
    promotions = (_promotion(deps, use.stack, each.promotion_uid) for each in change.status.used_by)
    uses = uses_with_setbacks(change, [each for each in promotions if each is not None])
    own = next((each for each in uses if each.promotion_uid == use.promotion_uid), None)
    if own is None:
        return False
    return own.failed_later or any(each.rollback and each.environment == own.environment for each in uses)


def _promotion(deps: ReadContext, stack: str, uid: str) -> Promotion | None:
    promotion = deps.store.promotion(uid)
    return promotion if promotion is not None and promotion.metadata.namespace == stack else None
