"""Collects from the store what notifications report about a stack's present state.

That is the decisions and reviews that people owe, warnings, alarms, and the freezes and meetings that begin soon. Past
events come from the audit trail instead: see ``delivery.py``.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Final

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.cluster import Cluster
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.models import RULE_MODELS
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.held_releases import held_releases
from lockflight.policy.calendar.meetings import Meeting, meetings
from lockflight.policy.calendar.schedule import Entry
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.notifications.alarms import cannot_start_alarms, not_serving_alarms
from lockflight.policy.notifications.message import Item, appointment
from lockflight.policy.notifications.news import announcements
from lockflight.policy.notifications.notices import (
    change_notices,
    outage_notice,
    rule_notices,
    sign_off_notices,
    undoing_notices,
)
from lockflight.policy.notifications.requests import (
    canary_requests,
    change_requests,
    environments_of,
    promotion_requests,
    review_requests,
    review_requests_among,
    rule_requests,
)
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.steps.objects import next_steps_of, stored_steps

_MEETINGS_WITHIN: Final = timedelta(days=100)
_WITH_TIME: Final[Mapping[str, type[ChangeRequest] | type[FreezeWindow] | type[ReleaseCalendar]]] = {
    kind.__name__: kind for kind in (ChangeRequest, FreezeWindow, ReleaseCalendar)
}


def stacks(deps: Deps) -> frozenset[str]:
    """The namespaces with environments, and the operator's own."""
    namespaces = {environment.metadata.namespace for environment in deps.store.list(Environment)}
    return frozenset((*namespaces, deps.options.root_namespace))


def decisions(deps: Deps, stack: str) -> Iterator[Item]:
    """The decisions that the objects of a stack are waiting for."""
    meetings_by_environment: dict[tuple[str, str], list[Meeting]] = {}
    for change in deps.store.by_index(ChangeRequest, Index.CHANGES_TO_DECIDE, stack, ""):
        places = environments_of(change) if change.status.phase in (ChangePhase.AUTHORIZE, ChangePhase.ON_HOLD) else ()
        meetings_by_environment |= {key: _meetings(deps, *key) for key in places if key not in meetings_by_environment}
        ahead = [meeting for key in places for meeting in meetings_by_environment[key]]
        release = deps.store.get(Release, stack, change.spec.release)
        yield from change_requests(change, release, ahead, _steps(deps, change))
    for promotion in deps.store.by_index(Promotion, Index.PROMOTIONS_UNDER_WAY, stack, ""):
        environment = deps.store.get(Environment, stack, promotion.spec.environment_ref.name)
        release = deps.store.get(Release, stack, promotion.spec.release_ref.name)
        url = environment.url(release.spec.application) if environment and release else None
        yield from promotion_requests(promotion, _steps(deps, promotion), release, url)
        yield from canary_requests(promotion)
    for kind in RULE_MODELS:
        for rule in deps.store.list(kind, stack):
            yield from rule_requests(rule)


def _steps(deps: Deps, subject: ChangeRequest | Promotion) -> tuple[NextStep, ...]:
    return stored_steps(subject) or next_steps_of(deps, subject)


def _meetings(deps: Deps, stack: str, name: str) -> list[Meeting]:
    """The next meetings of the CAB in the calendar of an environment; none if that cannot be read."""
    environment, now = deps.store.get(Environment, stack, name), deps.clock.now()
    calendar = calendar_of(deps, stack, effective_environment(deps, environment)) if environment else None
    try:
        return meetings(calendar, now, now + _MEETINGS_WITHIN) if calendar else []
    except InvalidTime:
        return []


def notices(deps: Deps, stack: str) -> Iterator[Item]:
    """Yield the warnings: an uncounted decision, an incomplete change, an undone fix, or a cluster outage."""
    for change in deps.store.by_index(ChangeRequest, Index.CHANGES_TO_DECIDE, stack, ""):
        yield from change_notices(change, deps.clock.now())
    for promotion in deps.store.by_index(Promotion, Index.PROMOTIONS_UNDER_WAY, stack, ""):
        yield from sign_off_notices(promotion)
    for release in deps.store.by_index(Release, Index.RELEASES_UNDOING, stack, ""):
        environments = {each.metadata.name: each for each in deps.store.list(Environment, stack)}
        changes = deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release.metadata.name)
        yield from undoing_notices(release, environments, changes)
    for kind in RULE_MODELS:
        for rule in deps.store.list(kind, stack):
            yield from rule_notices(rule)
    for cluster in deps.store.list(Cluster, stack) if stack == deps.options.root_namespace else ():
        yield from outage_notice(cluster, deps.store.list(Environment))


def alarms(deps: Deps, stack: str) -> Iterator[Item]:
    """Yield an alarm for each release that is due and cannot start, or has stopped serving in production."""
    for environment in deps.store.list(Environment, stack):
        yield from not_serving_alarms(environment)
    store, now = deps.store, deps.clock.now()
    for promotion in store.by_index(Promotion, Index.PROMOTIONS_WAITING, stack, ""):
        release = store.get(Release, stack, promotion.spec.release_ref.name)
        target = store.get(Environment, stack, promotion.spec.environment_ref.name)
        if release is not None and target is not None:
            yield from cannot_start_alarms(promotion, _steps(deps, promotion), release, target, now)
    for change in store.by_index(ChangeRequest, Index.CHANGES_APPROVED, stack, ""):
        release = store.get(Release, stack, change.spec.release)
        target = store.get(Environment, stack, change.spec.environments[0])
        period = change.spec.schedule or change.status.train
        if release is None or target is None or period is None or now < period.start:
            continue
        # Its time has come. An open promotion speaks for itself.
        promotions = store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, change.spec.release)
        if all(each.status.has_ended or each.spec.environment_ref.name != target.metadata.name for each in promotions):
            yield from cannot_start_alarms(change, _steps(deps, change), release, target, now)


def reviews(deps: Deps, stack: str) -> Iterator[Item]:
    """The reviews that the changes of a stack still need."""
    for change in deps.store.by_index(ChangeRequest, Index.CHANGES_TO_DECIDE, stack, ""):
        if change.status.phase is ChangePhase.REVIEW:
            steps = [each for each in _steps(deps, change) if each.action is StepAction.REVIEW]
            if any(each.is_on(change.kind, change.metadata) for each in steps):
                yield from review_requests_among(steps, change, deps.clock.now())
            elif open_debts(change):
                # It was reviewed. The reviewers are still reminded of its debts, because they can accept them.
                environments = (deps.store.get(Environment, *key) for key in environments_of(change))
                effective = [effective_environment(deps, each) for each in environments if each is not None]
                release = deps.store.get(Release, stack, change.spec.release)
                yield from review_requests(change, release, effective, deps.clock.now(), deps.options.persons)


def held_back(deps: Deps, freeze: FreezeWindow, namespace: str) -> list[str]:
    """The releases that a freeze holds back, as a notifier in ``namespace`` reports them. Raises InvalidTime."""
    root, own = deps.options.root_namespace, freeze.metadata.namespace
    selected_stacks = stacks(deps) if own == namespace == root else {own if namespace == root else namespace}
    changes = [change for stack in {*selected_stacks, root} for change in deps.store.list(ChangeRequest, stack)]
    promotions = [promotion for stack in selected_stacks for promotion in deps.store.list(Promotion, stack)]
    environments = [each for stack in selected_stacks for each in deps.store.list(Environment, stack)]
    releases = [release for stack in selected_stacks for release in deps.store.list(Release, stack)]
    held = (held_releases(each, changes, promotions, releases, environments) for each in versions_in_force([freeze]))
    return list(dict.fromkeys(name for names in held for name in names))


def appointments(deps: Deps, items: Iterable[Item]) -> tuple[Entry, ...]:
    """The calendar entries of these items. A rule that cannot be read has none."""
    entries: dict[str, Entry] = {}
    for item in items:
        kind = _WITH_TIME.get(item.kind)
        source = deps.store.get(kind, item.stack, item.name) if kind else None
        if source is not None:
            release = (
                deps.store.get(Release, item.stack, source.spec.release) if isinstance(source, ChangeRequest) else None
            )
            with suppress(InvalidTime):
                entry = appointment(source, release, deps.clock.now())
                entries |= {entry.uid: entry} if entry else {}
    return tuple(entries.values())


def beginning(deps: Deps, stack: str, requested: Iterable[Item]) -> Iterator[Item]:
    """Freezes and meetings of a stack that begin within a day."""
    undecided = sum(1 for item in requested if item.kind == ChangeRequest.__name__)
    calendars = deps.store.list(ReleaseCalendar, stack)
    freezes = deps.store.list(FreezeWindow, stack)
    return announcements(freezes, calendars, undecided, deps.clock.now(), root=deps.options.root_namespace)
