"""Finds the next steps that wait for the visitor, such as approvals, from their roles and rights.

They become the visitor's list of tasks, and the main button of a page.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from pydantic.alias_generators import to_snake

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import BY_NAME, CHANGE_REQUEST, ENVIRONMENT, FREEZE_WINDOW, PROMOTION, RELEASE
from lockflight.api.models import Rule
from lockflight.api.next_steps import DELIVERY_TEAM, PLATFORM_TEAM, REQUESTER, NextStep, StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.common.wording import capitalized
from lockflight.insight.rules.rule import rule_title
from lockflight.insight.steps.wording import current, is_due, who_is_next
from lockflight.operations.approvals.agenda import rules_of
from lockflight.operations.approvals.subjects import APPROVALS, ToDecide, asked_to_approve_rule
from lockflight.policy.approvals.asked_roles import DecisionRequest
from lockflight.policy.approvals.rights import (
    APPROVAL_ROLES,
    APPROVE,
    ATTEST,
    EVIDENCE_TYPES,
    RELEASE_MANAGER,
    SIGN_OFF,
)
from lockflight.policy.changes.account.request import subject
from lockflight.web.buttons import Offer, button_for
from lockflight.web.offers import may_lift
from lockflight.web.person import Right
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

_VERBS: Final[Mapping[StepAction, str]] = {
    StepAction.SIGN_OFF: SIGN_OFF,
    StepAction.REVIEW: "review",
    StepAction.REPORT: ATTEST,
}
"""The permission that a decision takes, unless that is ``approve``."""
_ON_THE_WHOLE_CHANGE: Final = (StepAction.APPROVE, StepAction.RATIFY, StepAction.REVIEW)
_SUBJECTS: Final[tuple[Any, ...]] = (ChangeRequest, Promotion, Release)


@dataclass(frozen=True, slots=True)
class Task:
    """Something that a person is asked for."""

    asked: DecisionRequest
    namespace: str
    name: str
    title: str
    since: datetime | None
    rule: Rule | None = None
    step: NextStep | None = None
    page: tuple[str, ...] = ()
    """The parts of the path of the page on which the step is taken."""

    @property
    def what(self) -> str:
        """The verb that comes before the title, such as Approve. Without a title, it is the whole step."""
        if self.step is None:
            return "Approve"
        return self.step.action.value if self.title else capitalized(self.step.what)

    @property
    def verb(self) -> str:
        """The kind of task, such as "sign off", by which tasks are counted."""
        return to_snake(self.step.action.value).replace("_", " ") if self.step else "approve"

    @property
    def is_later(self) -> bool:
        """Whether other steps come first."""
        return self.step is not None and bool(self.step.later)

    def link(self, visit: Visit) -> str:
        """The page to act on."""
        if self.rule is not None:
            return rule_link(visit, self.rule)
        is_on_release = self.step is not None and self.step.object.kind == RELEASE.name
        return visit.link(*self.page, release=self.name if is_on_release else None)


@dataclass(frozen=True, slots=True)
class ShownStep:
    """A next step on the page of a release, a promotion, or a change."""

    step: NextStep
    who: str
    link: str
    is_due: bool
    is_own: bool
    """Whether the person can take it now."""


@dataclass(frozen=True, slots=True)
class MainStep:
    """The step for which a page has its main button."""

    step: NextStep
    button: Offer


def rule_link(visit: Visit, rule: Rule) -> str:
    """The page on which a rule is approved."""
    return visit.link("rules", rule.metadata.namespace, BY_NAME[rule.kind].plural, rule.metadata.name)


def request_of(step: NextStep) -> DecisionRequest:
    """Who is asked to take a step, and who is not."""
    barred = dict.fromkeys(step.barred or (), "not asked")
    verb = _VERBS.get(step.action, APPROVE) if step.action.is_decision else ""
    return DecisionRequest(step.who or "", verb, step.count or 1, barred, frozenset(), step.by)


def _tasks(objects: ReadableObjects, namespaces: Sequence[str], now: datetime) -> Iterator[Task]:
    """The steps that people can take on the changes, promotions, and releases in these namespaces, each once.

    An approval whose turn has not come is among them, because the board may give it nevertheless.
    """
    for model in _SUBJECTS:
        for obj in objects.all(model, namespaces):
            for step in objects.steps_of(obj, now):
                is_early_approval = step.action is StepAction.APPROVE and step.at is None
                if step.is_on(obj.kind, obj.metadata) and (is_due(step, now) or is_early_approval):
                    yield _task(objects, step)


def _task(objects: ReadableObjects, step: NextStep) -> Task:
    namespace, name, title, since = step.object.namespace, step.object.name, "", None
    if step.object.kind == CHANGE_REQUEST.name and (change := objects.get(ChangeRequest, namespace, name)):
        title = f"{change.spec.title}: {subject(change)}" if step.action in _ON_THE_WHOLE_CHANGE else title
        since = change.metadata.creation_timestamp
    elif step.object.kind == PROMOTION.name and (promotion := objects.get(Promotion, namespace, name)):
        since = promotion.status.verified_at
    page = _page_of(objects, step)
    return Task(request_of(step), namespace, name, title, since, step=step, page=page)


def _page_of(objects: ReadableObjects, step: NextStep) -> tuple[str, ...]:
    kind, namespace, name = step.object.kind, step.object.namespace, step.object.name
    if kind == CHANGE_REQUEST.name:
        return "changes", namespace, name
    if kind == PROMOTION.name:
        return "sign-off" if step.action is StepAction.SIGN_OFF else "promotions", namespace, name
    if kind == RELEASE.name:
        release = objects.get(Release, namespace, name)
        return ("pipelines", namespace, release.spec.application) if release else ("releases", namespace, name)
    return "rules", namespace, BY_NAME[kind].plural, name


async def _rules_to_approve(visit: Visit, objects: ReadableObjects, namespaces: Iterable[str]) -> list[Task]:
    """The rules that wait, without those whose approval the person is kept from as a developer. Raises PortError."""
    rule_tasks = []
    for rule in rules_of(objects, list(namespaces), visit.site.root):
        meta, requests = rule.metadata, list(asked_to_approve_rule(rule))
        releasing = [Right("create", kind.plural, meta.namespace) for kind in (RELEASE, PROMOTION)]
        releases = requests and ToDecide(rule, APPROVALS).excludes_developers and await visit.person.may_each(releasing)
        if requests and (not releases or await visit.person.is_only_on_call(meta.namespace)):
            title = rule_title(rule, visit.site.root)
            rule_tasks += [Task(each, meta.namespace, meta.name, title, None, rule=rule) for each in requests]
    return rule_tasks


async def for_person(visit: Visit, objects: ReadableObjects, namespaces: Iterable[str]) -> list[Task]:
    """What the person is asked for, the most urgent first, and approvals that are not ready last. Raises PortError."""
    selected = list(namespaces)
    rule_tasks = await _rules_to_approve(visit, objects, selected) if selected else []
    own = await _own(visit, objects, (*_tasks(objects, selected, visit.now), *rule_tasks))
    promotions = objects.all(Promotion, selected) if any(each.rule for each in own) else ()
    awaited = [step for each in promotions for step in current(each.status.next_steps, visit.now)]

    def urgency(task: Task) -> tuple[object, ...]:
        rule, by = task.rule, task.asked.by
        stops_a_promotion = rule is not None and any(each.is_on(rule.kind, rule.metadata) for each in awaited)
        return task.is_later, not stops_a_promotion, by is None, by or task.since or visit.now, task.name

    return sorted(own, key=urgency)


async def steps_for_page(
    visit: Visit, objects: ReadableObjects, obj: ChangeRequest | Promotion | Release
) -> list[ShownStep]:
    """The next steps of an object, with those first that the person can take now. Raises PortError."""
    steps = objects.steps_of(obj, visit.now)
    own = await _own_steps(visit, objects, steps)

    def shown(step: NextStep) -> ShownStep:
        button = button_for(visit, objects, step) if step in own else None
        link = button.link if button else _task(objects, step).link(visit)
        return ShownStep(step, who_is_next(step), link, is_due(step, visit.now), step in own)

    return sorted(map(shown, steps), key=lambda each: not each.is_own)


async def main_step(visit: Visit, objects: ReadableObjects, steps: Iterable[NextStep]) -> MainStep | None:
    """The first of the steps that the person may take now, and that a page has a form for. Raises PortError."""
    for step in await _own_steps(visit, objects, steps):
        if (button := button_for(visit, objects, step)) is not None:
            return MainStep(step, button)
    return None


async def _own_steps(visit: Visit, objects: ReadableObjects, steps: Iterable[NextStep]) -> list[NextStep]:
    own = await _own(visit, objects, [_task(objects, step) for step in current(steps, visit.now)])
    return [each.step for each in own if each.step is not None]


async def _own(visit: Visit, objects: ReadableObjects, candidates: Sequence[Task]) -> list[Task]:
    """The tasks for which the person has the role or the rights, and is not barred. Raises PortError."""
    person = visit.person
    free = [t for t in candidates if not t.asked.verb or not t.asked.excludes(person.name, visit.persons)]
    rights = [_rights_for(task, visit.site.root) for task in free]
    held = set(await person.may_each(dict.fromkeys(right for needed in rights for right in needed)))
    by_role = [task for task in free if task.asked.verb not in ("", ATTEST)]
    roles = {
        (namespace, verb): await person.roles(
            verb, namespace, (t.asked.role for t in by_role if (t.namespace, t.asked.verb) == (namespace, verb))
        )
        for namespace, verb in sorted({(t.namespace, t.asked.verb) for t in by_role})
    }
    return [
        task
        for task, needed in zip(free, rights, strict=True)
        if task.asked.role in roles.get((task.namespace, task.asked.verb), ())
        or (needed and held.issuperset(needed) and await _is_accepted(visit, objects, task))
    ]


def _rights_for(task: Task, root: str) -> list[Right]:
    """What a step without an approval role takes, and what shows that a person is meant. Empty if nothing does."""
    stack, step = task.namespace, task.step
    if task.asked.verb or step is None:
        return [Right(ATTEST, EVIDENCE_TYPES, stack, task.asked.role)] if task.asked.verb == ATTEST else []
    if step.object.kind == FREEZE_WINDOW.name:
        return [Right("patch", FREEZE_WINDOW.plural, stack, task.name)]
    if task.asked.role not in (REQUESTER, DELIVERY_TEAM):
        return [Right("patch", ENVIRONMENT.plural, root)] if task.asked.role == PLATFORM_TEAM else []
    of_team = Right("create", PROMOTION.plural, stack)
    if step.action is StepAction.RAISE_CHANGE:
        return [of_team, Right("create", CHANGE_REQUEST.plural, stack)]
    if step.action is StepAction.SUBMIT:
        return [of_team, Right("submit", APPROVAL_ROLES, stack, REQUESTER)]
    is_edit = step.object.kind == CHANGE_REQUEST.name or step.action is StepAction.UNHOLD
    return [of_team, Right("patch", BY_NAME[step.object.kind].plural, stack)] if is_edit else [of_team]


async def _is_accepted(visit: Visit, objects: ReadableObjects, task: Task) -> bool:
    """Whether the admission policies would accept the task from the person, beyond RBAC. Raises PortError."""
    person, step = visit.person, task.step
    if (
        step is not None
        and task.asked.role in (REQUESTER, DELIVERY_TEAM)
        and await person.is_only_on_call(task.namespace)
    ):
        change = objects.get(ChangeRequest, task.namespace, step.object.name)
        return step.object.kind == CHANGE_REQUEST.name and change is not None and change.is_emergency
    if step is not None and step.action is StepAction.REPAIR and step.builds_a_version:
        # Release managers promote as the team does, but another version is not theirs to create.
        may_create = await person.may(Right("create", RELEASE.plural, task.namespace))
        return may_create or not await _is_release_manager(visit, task.namespace)
    if step is not None and step.action is StepAction.PROMOTE and step.environment is not None:
        return bool(await person.may_promote(task.namespace, [step.environment]))
    if step is None or step.action is not StepAction.UNHOLD or step.object.kind != FREEZE_WINDOW.name:
        return True
    freeze = objects.get(FreezeWindow, task.namespace, task.name)
    if freeze is None or not await may_lift(visit, freeze):
        return False
    # Teams and the CAB can end the hold of a train, too, but it is not their turn.
    is_meant = freeze.spec.train is None or freeze.metadata.creator == person.name
    return is_meant or await _is_release_manager(visit, task.namespace)


async def _is_release_manager(visit: Visit, stack: str) -> bool:
    return bool(await visit.person.roles(_VERBS[StepAction.REVIEW], stack, [RELEASE_MANAGER]))
