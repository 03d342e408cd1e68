"""Combines the rules of all stacks as the operator does, and lists the approvals that they still need.

The rules are environments, baselines, calendars, freezes, and standard changes, from a cluster or from files. Together
they are a company's release "process".
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property

from lockflight.api import reasons
from lockflight.api.common import RoleCount, find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import Living
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.approvals.required import baseline_rule_approvals, merge_role_counts, required_rule_approvals
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.routes.automatic import followed_destination
from lockflight.workflow.rules.lookup import calendar_of

Rule = Environment | FreezeWindow | ReleaseCalendar | StandardChange
RULE_MODELS = (Environment, ReleaseCalendar, FreezeWindow, StandardChange)
RuleKey = tuple[str, str, str]
"""Kind, namespace, and name."""


def key_of(rule: Rule) -> RuleKey:
    """What identifies a rule, also one that has no UID yet."""
    return rule.kind, rule.metadata.namespace, rule.metadata.name


def name_of(obj: Living) -> str:
    """Such as ``Environment payments/production``."""
    return f"{obj.kind} {obj.metadata.namespace}/{obj.metadata.name}"


@dataclass(frozen=True, slots=True)
class Stage:
    """An environment of a stack, with the rules that apply to it."""

    environment: Environment
    effective: EffectiveEnvironment
    calendar: ReleaseCalendar | None
    follows_changes: bool = False
    """Whether the operator promotes a release here once a change for production is raised for it."""

    @property
    def stack(self) -> str:
        """The name of its stack."""
        return self.environment.metadata.namespace


@dataclass(frozen=True, slots=True)
class PendingRule:
    """A rule that has no effect, or closes its environments, until it is approved."""

    rule: Rule
    missing: tuple[RoleCount, ...]
    is_ready: bool
    """The operator has processed this version, so people can approve it."""


class Process:
    """The rules of the operator's namespace ``root`` and of the stacks, at one time."""

    def __init__(self, rules: Iterable[Rule], root: str, now: datetime) -> None:
        """Each rule is given once."""
        self.rules, self.root, self.now = sorted(rules, key=key_of), root, now
        self._by_namespace: dict[str, list[Rule]] = {}
        for rule in self.rules:
            self._by_namespace.setdefault(rule.metadata.namespace, []).append(rule)

    def rules_for(self, namespace: str) -> list[Rule]:
        """The rules that apply in a namespace: those for all stacks, and its own."""
        return [rule for each in dict.fromkeys((self.root, namespace)) for rule in self._by_namespace.get(each, ())]

    @cached_property
    def baselines(self) -> Sequence[Environment]:
        """The Environments in the operator's namespace."""
        return [rule for rule in self.rules_for(self.root) if isinstance(rule, Environment)]

    @cached_property
    def stages(self) -> Sequence[Stage]:
        """The environments of all stacks."""
        return [stage for stack in sorted(self._by_namespace.keys() - {self.root}) for stage in self._stages_of(stack)]

    def _stages_of(self, stack: str) -> Iterator[Stage]:
        objects = StackObjects(stack, self.root, self.rules_for(stack), self.now)
        for environment in objects.store.list(Environment, stack):
            effective = objects.effective_environments[environment.metadata.name]
            follows = followed_destination(effective.name, objects.effective_environments) is not None
            yield Stage(environment, effective, calendar_of(objects, stack, effective), follows)

    @cached_property
    def rule_approvals(self) -> dict[RuleKey, tuple[RoleCount, ...]]:
        """The approvals that each baseline, environment, calendar, and standard change needs, if it needs any."""
        needs: dict[RuleKey, tuple[RoleCount, ...]] = {}
        for rule, approvals in self._required_approvals():
            if approvals:
                needs[key_of(rule)] = merge_role_counts([needs.get(key_of(rule), ()), approvals])
        return needs

    def _required_approvals(self) -> Iterator[tuple[Rule, Sequence[RoleCount]]]:
        for baseline in self.baselines:
            yield baseline, merge_role_counts(baseline_rule_approvals(baseline))
        for stage in self.stages:
            needs = required_rule_approvals(stage.effective)
            yield stage.environment, needs
            if stage.calendar is not None:
                yield stage.calendar, needs
            control = stage.effective.spec.change_control
            if control is None or control.standard is None:
                continue
            for rule in self.rules_for(stage.stack):
                if isinstance(rule, StandardChange) and stage.effective.name in rule.spec.pattern.environments:
                    yield rule, control.standard.catalog

    def pending_rules(self) -> list[PendingRule]:
        """The rules that wait for approvals, or that will once they are applied."""
        pending = []
        for rule in self.rules:
            needs, status = self.rule_approvals.get(key_of(rule), ()), rule.status
            is_counted = is_processed(rule) and status.approvals_summary is not None
            missing = (status.missing_approvals or ()) if is_counted else needs
            if missing:
                pending.append(PendingRule(rule, tuple(missing), is_counted))
        return pending


def is_rejected(rule: Rule) -> bool:
    """Whether somebody has rejected the current version of a rule."""
    approved = find(rule.status.conditions, reasons.APPROVED)
    rejections = (reasons.RULES_REJECTED, reasons.CATALOG_REJECTED)
    return is_processed(rule) and approved is not None and approved.reason in rejections


def is_processed(obj: Living) -> bool:
    """Whether the status is about this version of the spec."""
    return obj.status.observed_generation == obj.metadata.generation
