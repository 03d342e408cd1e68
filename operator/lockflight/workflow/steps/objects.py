"""Computes next steps (who has to do what) from the objects in a store. Does no I/O.

``policy/steps/`` works them out, and asks for objects through an interface, which ``_StoredObjects`` implements here.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import Debt
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.api.next_steps import MAX_BARRED, MAX_STEPS, PLATFORM_TEAM, NextStep, StepAction, StepObject
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.routes import Replacement
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.changes.activities import activity_inputs
from lockflight.policy.changes.bulk import includes_stack, part_for_stack
from lockflight.policy.common.internal_errors import describe_exception
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import step
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    GateInput,
    PartialInput,
    is_complete,
    with_observed,
)
from lockflight.policy.releases.routes.advice import place_to_take
from lockflight.policy.releases.routes.automatic import ReleaseInStack, leading_to
from lockflight.policy.releases.way_ahead import environments_ahead
from lockflight.policy.steps.closed_gates import change_key
from lockflight.policy.steps.destinations import destinations_of
from lockflight.policy.steps.standstills import all_standstills, standstills
from lockflight.policy.steps.walk import Subject, next_steps, step_to_make_up, steps_to_pass
from lockflight.workflow.gates.stored_input import (
    build_gate_input,
    effective_environment,
    release_in_stack,
    releases_in_production,
)
from lockflight.workflow.releases.related_applications import neighbors_from_status, running_targets
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.targets.drift.live_objects import last_reported_drift


def next_steps_of(context: ReadContext, subject: Subject, *, is_wanted: bool = False) -> tuple[NextStep, ...]:
    """The next steps of a release, a promotion, or a change, whose status may be newer than that in the store."""
    return _unless_it_fails(
        subject, lambda: next_steps(subject, _StoredObjects(context, subject), context.now(), is_wanted=is_wanted)
    )


def _unless_it_fails(subject: Subject, find: Callable[[], Iterable[NextStep]]) -> tuple[NextStep, ...]:
    try:
        return tuple(find())
    except Exception as error:  # noqa: BLE001 - one object's advice must not silence the others' pages and messages
        what = f"report that Lockflight cannot work out the steps of {subject.metadata.name}"
        return (step(StepAction.REPAIR, PLATFORM_TEAM, what, subject, why=describe_exception(error)),)


def standstills_of(context: ReadContext, release: Release, destination: str | None) -> list[NextStep]:
    """Return the steps that people must take for the release to reach ``destination``, or any for None."""
    objects, now = _StoredObjects(context, release), context.now()
    find = partial(standstills, release, destination) if destination else partial(all_standstills, release)
    # That the steps cannot be worked out is no reason to stop waiting.
    return [each for each in _unless_it_fails(release, lambda: find(objects, now)) if each.environment]


def steps_beyond(context: ReadContext, release: Release, passed: str) -> tuple[str, tuple[NextStep, ...]] | None:
    """The environment on the release's way that follows ``passed``, with the steps there; None if none follows."""
    objects, now = _StoredObjects(context, release), context.now()
    in_stack = objects.in_stack(release)
    for destination in destinations_of(in_stack):
        inputs = objects.planned(release, destination)
        for name in (*environments_ahead(inputs, now), destination) if inputs else ():
            effective = in_stack.environments[name]
            if name != passed and passed in (*effective.promotes_from, *leading_to(effective, in_stack.environments)):
                return name, steps_to_pass(release, name, destination, objects, now)
    return None


def place_of_late_fix(context: ReadContext, release: Release, environment: str) -> Replacement | None:
    """Return the place on an earlier train that the release may take, if it is a fix of the release that has it."""
    inputs = _StoredObjects(context, release).planned(release, environment)
    return place_to_take(inputs, context.now()) if inputs else None


def stored_steps(subject: Subject) -> tuple[NextStep, ...] | None:
    """The steps in the status. None if it has none yet, or if they may be cut or outdated."""
    status, steps = subject.status, subject.status.next_steps
    if steps is None or status.observed_generation != subject.metadata.generation:
        return None
    is_cut = len(steps) == MAX_STEPS or any(len(each.barred or ()) == MAX_BARRED for each in steps)
    has_unseen_decision = (
        isinstance(subject, ChangeRequest) and subject.status.approvals[len(subject.status.observed) :]
    )
    return None if is_cut or has_unseen_decision else steps


def step_for_debt(context: ReadContext, change: ChangeRequest, debt: Debt) -> NextStep | None:
    """The next step that makes up for a debt of the change; None if only a reviewer can accept it."""
    return step_to_make_up(debt, change, _StoredObjects(context, change), context.now())


class _StoredObjects:
    def __init__(self, context: ReadContext, subject: Subject) -> None:
        self._context, self._subject = context, subject
        self.root, self.persons = context.options.root_namespace, context.options.persons
        self._environments: dict[str, Mapping[str, EffectiveEnvironment]] = {}
        self._in_stacks: dict[tuple[str, str], ReleaseInStack] = {}

    def find(self, name: StepObject) -> AnyObject | None:
        own = self._subject.metadata
        if (name.kind, name.namespace, name.name) == (self._subject.kind, own.namespace, own.name):
            return self._subject
        kind = BY_NAME.get(name.kind)
        return self._context.store.get(kind.model, name.namespace, name.name) if kind else None

    def environments(self, stack: str) -> Mapping[str, EffectiveEnvironment]:
        if stack not in self._environments:
            stored = self._context.store.list(Environment, stack)
            self._environments[stack] = {e.metadata.name: effective_environment(self._context, e) for e in stored}
        return self._environments[stack]

    def calendar(self, stack: str, environment: EffectiveEnvironment) -> ReleaseCalendar | None:
        return calendar_of(self._context, stack, environment)

    def freezes(self, stack: str) -> tuple[FreezeWindow, ...]:
        return self._context.store.list_cached(FreezeWindow, self.root, stack)

    def siblings(self, release: Release) -> Iterable[Release]:
        return self._context.store.siblings(release.metadata.namespace, release.spec.application).values()

    def in_stack(self, release: Release) -> ReleaseInStack:
        stack, name = key = release.metadata.namespace, release.metadata.name
        if key not in self._in_stacks:
            subject, uid = self._subject, self._subject.metadata.uid
            promotions = self._context.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, name)
            if isinstance(subject, Promotion):
                promotions = tuple(subject if each.metadata.uid == uid else each for each in promotions)
            found = release_in_stack(self._context, release, self.environments(stack), promotions)
            if isinstance(subject, ChangeRequest) and subject.spec.releases is None:
                found = replace(found, changes=tuple(subject if c.metadata.uid == uid else c for c in found.changes))
            ended = tuple(self._ended_bulk_changes(found))
            self._in_stacks[key] = replace(found, changes=(*found.changes, *ended)) if ended else found
        return self._in_stacks[key]

    def _ended_bulk_changes(self, in_stack: ReleaseInStack) -> Iterator[ChangeRequest]:
        """Yield the ended bulk changes that the release's promotions name. Its status only lists open ones."""
        meta, listed = in_stack.release.metadata, {each.metadata.uid for each in in_stack.changes}
        for namespace, name in sorted({change_key(each) for each in in_stack.promotions}):
            change = self._context.store.get(ChangeRequest, namespace, name) if namespace != meta.namespace else None
            is_ended = change is not None and change.status.has_ended and change.metadata.uid not in listed
            if change is not None and is_ended and includes_stack(change, meta.namespace, meta.name):
                yield from filter(None, [part_for_stack(change, meta.namespace)])

    def activity(self, change: ChangeRequest) -> Iterator[PartialInput]:
        store, meta, activity = self._context.store, change.metadata, change.spec.activity
        for name in change.spec.environments:
            s = build_gate_input(self._context, Request.under(change, meta.name, name))
            s = with_observed(s, rights=AssumedRights(persons=s.observed.rights.persons))
            yield from activity_inputs(change, activity, s, store.applications(meta.namespace)) if activity else ()

    def open_rollbacks(self, stack: str, environment: str) -> Iterable[Promotion]:
        return self._context.store.by_index(Promotion, Index.OPEN_ROLLBACKS_IN, stack, environment)

    def with_neighbors(self, inputs: GateInput) -> GateInput:
        if not inputs.release.spec.requires:
            return inputs
        return with_observed(inputs, related_applications=neighbors_from_status(self._context, inputs))

    def planned(self, release: Release, environment: str, action: Action = Action.DEPLOY) -> GateInput | None:
        context, meta = self._context, release.metadata
        request = Request(
            stack=meta.namespace, release=meta.name, environment=environment, action=action, previewed_at=context.now()
        )
        s = build_gate_input(context, request, release)
        if not is_complete(s):
            return None
        targets = (
            each for each in running_targets(context, s.environment) if each.application == release.spec.application
        )
        revisions = next(map(revisions_from_status, targets), ())
        running = releases_in_production(s, revisions, s.effective)
        return with_observed(
            s,
            rights=AssumedRights(persons=s.observed.rights.persons),
            revisions=revisions,
            running_releases=running,
            drift=last_reported_drift(s.environment, release.spec.application),
        )
