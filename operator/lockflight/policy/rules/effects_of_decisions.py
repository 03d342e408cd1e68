"""Predicts what a decision on a rule does to others, so that a person is warned before they make it.

Approving the edit of an Environment can void the approvals of open changes, which are bound to its settings.
Withdrawing an approval can put a rule out of force, which stops deployments.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest
from lockflight.api.common import RoleCount
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_written
from lockflight.api.models import Rule
from lockflight.api.release import Release
from lockflight.policy.approvals.counted import approvals_at_stake
from lockflight.policy.approvals.required import freeze_was_edited, required_rule_approvals
from lockflight.policy.changes.bound_rules import bound_settings, open_targets
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.edits import rejection_of
from lockflight.policy.rules.effective import merge_baseline

_NOTHING_STARTS: Final = "no deployment starts {where}, not even an emergency or a rollback"
_STOPS: Final = {
    "ReleaseCalendar": _NOTHING_STARTS.format(where="in the environments that follow this calendar"),
    "FreezeWindow": _NOTHING_STARTS.format(where="where this edited freeze needs approval"),
    "StandardChange": "no standard change under this pattern starts",
    "ChangeSystem": "the changes that need a ticket in this system wait",
}


@dataclass(frozen=True, slots=True)
class Voided:
    """The approvals of an open change that end when the edit of a rule comes into force."""

    change: ChangeRequest
    approvals: tuple[Approval, ...]
    settings: tuple[str, ...]
    """The edited settings to which they are bound."""
    is_certain: bool
    """False if the edit only voids the approvals in case it changes the rendered objects."""

    def __str__(self) -> str:
        meta = self.change.metadata
        people = ", ".join(f"{each.on_behalf_of or each.by} ({each.role})" for each in self.approvals)
        noun = "approvals" if self.approvals[1:] else "approval"
        what = f"the {noun} of {people} on change {meta.namespace}/{meta.name}"
        if self.is_certain:
            return f"it voids {what}, because it changes {', '.join(self.settings)}"
        return f"it voids {what} if its edit of {', '.join(self.settings)} changes what would be applied"


def may_void_approvals(rule: Rule) -> bool:
    """Whether approving the rule would replace an Environment's version in force. Other rules are in no plan."""
    in_force = rule.status.in_force
    is_invalid = any(each.reason == reasons.EDIT_INVALID for each in rule.status.conditions)
    is_waiting = in_force is not None and in_force.plan_digest != rule.status.plan_digest
    return isinstance(rule, Environment) and is_waiting and not is_invalid and rejection_of(rule) is None


def changes_at_stake(changes: Iterable[ChangeRequest]) -> list[ChangeRequest]:
    """Return the changes that have an approval with which something could still start."""
    still_open = (each for each in changes if each.status.phase and not each.status.phase.ended)
    return [each for each in still_open if each.status.phase is not ChangePhase.REVIEW and approvals_at_stake(each)]


def voided_by_rule(
    rule: Rule,
    root: str,
    environments: Sequence[Environment],
    changes: Iterable[ChangeRequest],
    releases: Mapping[tuple[str, str], Release],
) -> Iterator[Voided]:
    """Yield the changes whose approvals are voided once the rule's edit is approved.

    ``environments`` are the baselines in ``root``, and those of the changes' stacks. ``releases``: by stack and name.
    """
    if not (isinstance(rule, Environment) and may_void_approvals(rule)):
        return
    approved = as_written(rule).with_fields(status=rule.status.with_fields(in_force=None))
    others = [each for each in environments if each.metadata.uid != rule.metadata.uid]

    @cache
    def versions(stack: str, name: str) -> list[tuple[Environment, EffectiveEnvironment]]:
        worlds = ([*others, rule], [*others, approved])
        named = ((each, world) for world in worlds for each in _in(world, stack) if each.metadata.name == name)
        return [(each, _effective(each, world, root)) for each, world in named]

    for change in changes_at_stake(changes):
        certain, possible = set[str](), set[str]()
        for target in open_targets(change):
            release = releases.get((target.stack, target.release))
            if both := [bound_settings(change, release, *each) for each in versions(target.stack, target.environment)]:
                before, after = both
                # The values are certain only without valuesFrom, which the edit may add or remove.
                shifted = before.possible.keys() ^ after.possible.keys()
                certain |= differing(before.certain, after.certain) - shifted
                possible |= differing(before.possible, after.possible)
        if certain or possible:
            yield Voided(change, tuple(approvals_at_stake(change)), tuple(sorted(certain or possible)), bool(certain))


def differing(before: Mapping[str, Any], after: Mapping[str, Any]) -> set[str]:
    """The names of the settings that differ."""
    return {name for name in {*before, *after} if before.get(name) != after.get(name)}


def stopped_by_withdrawal(rule: Rule, root: str, environments: Sequence[Environment], person: str) -> str | None:
    """What stops if the person takes back their approval of the version in force; None if nothing does."""
    status, in_force = rule.status, rule.status.in_force
    is_new_freeze = isinstance(rule, FreezeWindow) and not freeze_was_edited(rule)
    if in_force is None or in_force.plan_digest != status.plan_digest or status.missing_approvals or is_new_freeze:
        return None
    entries = (each for each in status.approvals if each.plan_digest == in_force.plan_digest)
    last = {(each.decider, each.role): each.decision for each in entries}
    standing = [key for key, decision in last.items() if decision == "Approved"]
    others = [(name, role) for name, role in standing if name != person]
    needs = _needs(rule, root, environments)
    is_enough = needs and all(sum(role == need.role for _, role in others) >= need.count for need in needs)
    if others == standing or is_enough:
        return None
    unless = (
        f", unless the approval of {', '.join(name for name, _ in others)} is enough" if others and not needs else ""
    )
    return f"this rule is no longer in force{unless}: until it is approved again, {_stops(rule, root)}"


def _needs(rule: Rule, root: str, environments: Sequence[Environment]) -> tuple[RoleCount, ...]:
    """Return the approvals that an Environment needs. For other rules, that is not known here, so it is empty."""
    return required_rule_approvals(_effective(rule, environments, root)) if isinstance(rule, Environment) else ()


def _stops(rule: Rule, root: str) -> str:
    if not isinstance(rule, Environment):
        return _STOPS[rule.kind]
    meta = rule.metadata
    place = f"any environment of tier {rule.spec.tier}" if meta.namespace == root else f"{meta.namespace}/{meta.name}"
    return _NOTHING_STARTS.format(where=f"in {place}")


def _in(environments: Iterable[Environment], namespace: str) -> list[Environment]:
    return [each for each in environments if each.metadata.namespace == namespace]


def _effective(environment: Environment, environments: Sequence[Environment], root: str) -> EffectiveEnvironment:
    baseline = baseline_for_tier(_in(environments, root), environment.spec.tier)
    return merge_baseline(environment, baseline, _in(environments, environment.metadata.namespace))
