"""Filters the web server's store, which has all stacks, down to what one person may read. Pages read only this."""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cached_property
from typing import Any

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.approvals.roles import required_roles
from lockflight.insight.promotions.board import Stack, stacks
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.calendar.windows import calendars_for_tier
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.steps.changes import steps_to_authorize
from lockflight.policy.steps.order import in_order
from lockflight.web.objects import WATCHED, Objects, Omitted
from lockflight.web.person import Rights
from lockflight.workflow.steps.objects import next_steps_of, stored_steps


class ReadableObjects:
    """The objects for lists and overviews, without those that the person may not list."""

    def __init__(self, store: Objects, root: str, namespaces: Mapping[str, Collection[str]]) -> None:
        """``namespaces`` are those in which the person may list objects, by kind."""
        self._store, self._root, self._namespaces = store, root, namespaces
        self._contexts: dict[str, StackObjects] = {}

    @classmethod
    async def of(cls, person: Rights, store: Objects, root: str, namespaces: Iterable[str]) -> ReadableObjects:
        """What the person may read in these namespaces and in the operator's. Raises PortError."""
        namespaces_to_ask, kinds = list(dict.fromkeys((*namespaces, root))), [model.__name__ for model in WATCHED]
        readable_namespaces = await asyncio.gather(
            *(person.may_list(BY_NAME[kind].plural, namespaces_to_ask) for kind in kinds)
        )
        return cls(
            store, root, {kind: frozenset(names) for kind, names in zip(kinds, readable_namespaces, strict=True)}
        )

    @cached_property
    def persons(self) -> Persons:
        """Who is behind which name."""
        return self._store.persons

    def may_list[T: AnyObject](self, model: type[T], namespace: str) -> bool:
        """Whether the person may list this kind there."""
        return namespace in self._namespaces[model.__name__]

    def all[T: AnyObject](self, model: type[T], namespaces: Iterable[str]) -> list[T]:
        """Objects of a kind in these namespaces, sorted by namespace and name."""
        return self._store.all(model, [name for name in namespaces if self.may_list(model, name)])

    def get[T: AnyObject](self, model: type[T], namespace: str, name: str) -> T | None:
        """One object; None if it does not exist, or if the person may not read it."""
        return self._store.get(model, namespace, name) if self.may_list(model, namespace) else None

    def has_all[T: AnyObject](self, model: type[T], namespace: str) -> bool:
        """Whether the person may list this kind there, and the pages have not lost the right to."""
        return self._has_all(model.__name__, namespace)

    def _has_all(self, kind: str, namespace: str) -> bool:
        is_lost = any((kind, scope) in self._store.missing for scope in (None, namespace))
        return namespace in self._namespaces[kind] and not is_lost

    def version(self, namespace: str) -> tuple[object, ...]:
        """Return a cache key that is equal for everybody who sees the same objects in the namespace."""
        access = ((namespace in allowed, self._has_all(kind, namespace)) for kind, allowed in self._namespaces.items())
        return self._store.version(namespace), *access

    def omitted(self, release: Release) -> Omitted:
        """The gist of what the store has left out of one of these releases."""
        return self._store.omitted(release)

    def unreadable(self, namespaces: Collection[str]) -> dict[tuple[str, str, str], str]:
        """What to do about the objects there that this version cannot read, by kind, namespace, and name."""
        return {
            (kind, namespace, name): advice
            for (kind, namespace, name), advice in sorted(self._store.unreadable.items())
            if namespace in namespaces and namespace in self._namespaces[kind]
        }

    def calendar_of(self, environment: Environment) -> ReleaseCalendar | None:
        """The calendar that an environment follows, if the person may read it."""
        namespace = environment.metadata.namespace
        effective = self.rules_of(environment)
        ref = effective.spec.calendar_ref
        if ref is None:
            return None
        calendars = (
            self.get(ReleaseCalendar, n, ref.name) for n in effective.calendar_namespaces(namespace, self._root)
        )
        return next((calendar for calendar in calendars if calendar is not None), None)

    def tier_calendars(self, environment: Environment) -> Sequence[ReleaseCalendar]:
        """For an environment that follows no calendar, return those with critical dates for its tier."""
        calendars = self.all(ReleaseCalendar, (environment.metadata.namespace, self._root))
        return calendars_for_tier(self.rules_of(environment).spec, calendars)

    def stack(self, namespace: str) -> Stack | None:
        """The board of a stack; None without environments."""
        namespaces = (namespace,)
        if all(namespace in self._namespaces[model.__name__] for model in (Environment, Release, Promotion)):
            return self._store.stack(namespace)
        built = stacks(
            self.all(Environment, namespaces), self.all(Release, namespaces), self.all(Promotion, namespaces)
        )
        if built and not self.may_list(Promotion, namespace):
            # Nobody can tell then whether a release was promoted.
            return replace(built[0], unpromoted=())
        return built[0] if built else None

    def outcomes(self, stacks: Collection[str]) -> Outcomes:
        """What became of the releases in these stacks."""
        changes = self.all(ChangeRequest, (*stacks, self._root))
        return Outcomes(
            (*self.all(Environment, stacks), *self.all(Release, stacks), *self.all(Promotion, stacks), *changes)
        )

    def steps_of(self, obj: ChangeRequest | Promotion | Release, now: datetime) -> tuple[NextStep, ...]:
        """Return the stored next steps, or work them out from what the person may read if those do not serve."""
        if isinstance(obj, Release) or (obj.status.has_ended if isinstance(obj, Promotion) else not obj.is_open):
            return obj.status.next_steps or ()
        if isinstance(obj, ChangeRequest):
            return stored_steps(obj) or self._with_own_steps(obj, now)
        return stored_steps(obj) or next_steps_of(self.context(obj.metadata.namespace, now), obj)

    def _with_own_steps(self, change: ChangeRequest, now: datetime) -> tuple[NextStep, ...]:
        """The stored steps, with those to authorize the change worked out anew.

        The way of its release is left as it is stored. This store lacks the details of releases, so it could wrongly
        conclude that one cannot go on, and take its change off the board's list.
        """
        stored = {(each.who, each.what): each for each in change.status.next_steps or ()}
        kept = (
            s for s in stored.values() if s.action is StepAction.REVIEW or not s.is_on(change.kind, change.metadata)
        )
        own = (
            stored.get((each.who, each.what), each).with_fields(barred=each.barred, count=each.count)
            for each in steps_to_authorize(change, self.get(Release, change.metadata.namespace, change.spec.release))
        )
        return in_order((*kept, *own), now)

    def context(self, stack: str, now: datetime) -> StackObjects:
        """What the person may read of a stack, as the steps and the forecast need it."""
        if stack not in self._contexts:
            models: tuple[Any, ...] = WATCHED
            known = (each for model in models for each in self.all(model, {stack, self._root}))
            # As in ``rules_for``, the baselines say who is asked.
            baselines = self._store.all(Environment, (self._root,))
            self._contexts[stack] = StackObjects(stack, self._root, (*known, *baselines), now)
        return self._contexts[stack]

    def rules_for(self, promotion: Promotion) -> EffectiveEnvironment | None:
        """The environment of a promotion with the baseline of its tier; None if it does not exist.

        The baseline counts even if the person may not read it: otherwise people would not learn that they are asked to
        sign off. So show nothing of the result but the roles that are asked.
        """
        environment = self.get(Environment, promotion.metadata.namespace, promotion.spec.environment_ref.name)
        return self.rules_of(environment) if environment is not None else None

    def rules_of(self, environment: Environment) -> EffectiveEnvironment:
        """An environment with the baseline of its tier. As with ``rules_for``, show only what a person has to know."""
        baseline = baseline_for_tier(self._store.all(Environment, (self._root,)), environment.spec.tier)
        return merge_baseline(environment, baseline, self.all(Environment, (environment.metadata.namespace,)))

    def roles(self, namespace: str) -> list[str]:
        """All roles that decide something in a stack, including those that the baselines require."""
        stack = self.all(Environment, (namespace,))
        return sorted({role for e in stack for role in required_roles(self.rules_of(e).spec.dump())})
