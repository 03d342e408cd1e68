"""What waits for the person who asks."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.kinds import BY_NAME, PROMOTION, RELEASE, Rule
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.insight.views.board import overview
from lockflight.insight.views.change import subject
from lockflight.insight.views.rule import rule_title
from lockflight.operations.agenda import rules_of
from lockflight.operations.matters import APPROVALS, Matter, asked_to_approve_rule
from lockflight.policy.changes.decision_request import DecisionRequest
from lockflight.policy.changes.emergency import owes_ratification
from lockflight.policy.changes.lifecycle import asked_to_accept, asked_to_approve, asked_to_sign_off
from lockflight.policy.terms.rights import APPROVE, SIGN_OFF
from lockflight.web.person import Right
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit


@dataclass(frozen=True, slots=True)
class Task:
    """A decision that a person is asked for."""

    asked: DecisionRequest
    namespace: str
    name: str
    title: str
    since: datetime | None
    is_ratification: bool = False
    rule: Rule | None = None

    @property
    def what(self) -> str:
        """Approve, ratify, or sign off."""
        return "Ratify" if self.is_ratification else {APPROVE: "Approve", SIGN_OFF: "Sign off"}[self.asked.verb]

    def link(self, visit: Visit) -> str:
        """The page to decide on."""
        if self.rule is not None:
            return rule_link(visit, self.rule)
        return visit.link("changes" if self.asked.verb == APPROVE else "sign-off", self.namespace, self.name)


def rule_link(visit: Visit, rule: Rule) -> str:
    """The page on which a rule is approved."""
    return visit.link("rules", rule.metadata.namespace, BY_NAME[rule.kind].plural, rule.metadata.name)


def tasks(objects: ReadableObjects, namespaces: Iterable[str]) -> Iterator[Task]:
    """All decisions that are asked for in these namespaces."""
    selected = list(namespaces)
    for change in objects.all(ChangeRequest, selected):
        meta = change.metadata
        release = objects.get(Release, meta.namespace, change.spec.release)
        for request in tuple(asked_to_approve(change, release)) or asked_to_accept(change, release):
            title = f"{change.spec.title}: {subject(change)}"
            yield Task(request, meta.namespace, meta.name, title, meta.creation_timestamp, owes_ratification(change))
    for promotion in objects.all(Promotion, selected):
        if promotion.status.phase is Phase.AWAITING_SIGN_OFF:
            yield from _to_sign_off(objects, promotion)


def _to_sign_off(objects: ReadableObjects, promotion: Promotion) -> Iterator[Task]:
    meta, effective = promotion.metadata, objects.rules_for(promotion)
    release = objects.get(Release, meta.namespace, promotion.spec.release_ref.name)
    if effective is None:
        return
    summary = overview(promotion, release)
    for request in asked_to_sign_off(promotion, effective, release, objects.persons):
        title = f"{summary.application} {summary.version} in {summary.environment}"
        yield Task(request, meta.namespace, meta.name, title, promotion.status.verified_at)


async def _rules_to_approve(visit: Visit, objects: ReadableObjects, namespaces: Iterable[str]) -> list[Task]:
    """The rules that wait, without those whose approval the person is kept from as a developer. Raises PortError."""
    rule_tasks = []
    for rule in rules_of(objects, list(namespaces), visit.site.root):
        meta, requests = rule.metadata, list(asked_to_approve_rule(rule))
        releasing = [Right("create", kind.plural, meta.namespace) for kind in (RELEASE, PROMOTION)]
        if requests and not (Matter(rule, APPROVALS).excludes_developers and await visit.person.may_each(releasing)):
            title = rule_title(rule, visit.site.root)
            rule_tasks += [Task(each, meta.namespace, meta.name, title, None, rule=rule) for each in requests]
    return rule_tasks


async def for_person(visit: Visit, objects: ReadableObjects, namespaces: Iterable[str]) -> list[Task]:
    """The decisions that the person can make now, the most urgent first. Raises PortError."""
    persons = objects.persons
    selected = list(namespaces)
    rule_tasks = await _rules_to_approve(visit, objects, selected) if selected else []
    open_ = [t for t in (*tasks(objects, selected), *rule_tasks) if not t.asked.excludes(visit.person.name, persons)]
    own_roles = {
        (namespace, verb): await visit.person.roles(
            verb, namespace, (t.asked.role for t in open_ if (t.namespace, t.asked.verb) == (namespace, verb))
        )
        for namespace, verb in sorted({(t.namespace, t.asked.verb) for t in open_})
    }
    own_tasks = [t for t in open_ if t.asked.role in own_roles[t.namespace, t.asked.verb]]
    return sorted(own_tasks, key=lambda t: (t.asked.by is None, t.asked.by or t.since or visit.now, t.name))
