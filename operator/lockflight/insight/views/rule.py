"""A rule for those who approve it: what would change compared with the approved version, in words."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, get_args

from pydantic import BaseModel

from lockflight.api import reasons
from lockflight.api.changerequest import Approval
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.in_force import as_written, has_edit
from lockflight.api.kinds import Rule
from lockflight.api.standardchange import StandardChange

NOT_SET: Final = "not set"
_ABSENT: Final = object()
_KINDS: Final = {
    "Environment": "Environment",
    "FreezeWindow": "Freeze",
    "ReleaseCalendar": "Calendar",
    "StandardChange": "Standard change",
    "ChangeSystem": "Ticket system",
}
_LABELS: Final = {
    "autoPromote": "Releases arrive automatically",
    "cab.meetings": "Meetings of the board",
    "cab.minLeadTime": "Time between raising a change and its start",
    "calendarRef.name": "Calendar",
    "changeControl.changeSystemRef.name": "Ticket system",
    "changeControl.emergency.approvals": "Approvals of an emergency",
    "changeControl.emergency.bypass": "Checks that an emergency may skip",
    "changeControl.emergency.ratify": "Ratifications of an emergency",
    "changeControl.normal.approvals": "Approvals of a normal change",
    "changeControl.standard.catalog": "Approvals of a standard change's pattern",
    "entry.evidence": "Evidence that a release needs",
    "entry.requireWindow": "Only during a change window",
    "exit.signOffs": "Sign-offs",
    "exit.verification": "Checks after a deployment",
    "governance.approvals": "Approvals of the rules themselves",
    "lift.reason": "Lifted, because",
    "override.approvals": "Approvals of an exception",
    "pattern.applications": "Applications",
    "pattern.environments": "Environments",
    "pattern.kinds": "Kinds of objects that may change",
    "pattern.maxRisk": "Highest risk",
    "pattern.mayChange": "Values that may change",
    "pattern.versionBump": "Largest step in the version",
    "maxUses": "Most uses",
    "promotesFrom": "Releases come from",
    "secretRef.name": "Secret with the login",
    "securityImpact": "Impact on security",
    "soak": "Time that a release has to run before it comes here",
    "url": "Address",
}
"""By path. Other settings are named after their fields."""
_VERBATIM: Final = frozenset({"values", "extraFields"})
"""Fields whose content is the user's own data."""

_Path = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting that differs. ``old`` and ``new`` have a line for each entry, and none if it is not set."""

    label: str
    old: tuple[str, ...]
    new: tuple[str, ...]
    meaning: str = ""
    """From the reference. It also says what applies if it is not set."""

    def __str__(self) -> str:
        """The difference on one line, without the entries that stay."""
        kept = set(self.old) & set(self.new) if set(self.old) != set(self.new) else set()
        old, new = ("; ".join(line for line in lines if line not in kept) for lines in (self.old, self.new))
        if not old:
            return f"{self.label}: also {new}" if kept else f"{self.label}: {new}"
        return f"{self.label}: {new} instead of {old}" if new else f"{self.label}: no longer {old}"


def rule_title(rule: Rule, root: str) -> str:
    """Such as "Freeze year-end". ``root`` is the operator's namespace."""
    if isinstance(rule, StandardChange):
        return f"{_KINDS[rule.kind]}: {as_written(rule).spec.title}"
    if isinstance(rule, Environment) and rule.metadata.namespace == root:
        return f"Minimum rules for tier {rule.spec.tier.value}"
    return f"{_KINDS[rule.kind]} {rule.metadata.name}"


def rejection_of(rule: Rule) -> Approval | None:
    """The entry that has rejected the current version."""
    current = ("Rejected", rule.metadata.generation, rule.status.plan_digest)
    entries = rule.status.approvals
    return next((each for each in entries if (each.decision, each.generation, each.plan_digest) == current), None)


def describe_versions(rule: Rule) -> str | None:
    """Which version is in force, and what became of the edit after it; None if there is no such edit."""
    in_force, generation = rule.status.in_force, rule.metadata.generation
    is_processed = rule.status.observed_generation == generation
    if in_force is None or not has_edit(rule) or (is_processed and rule.status.plan_digest == in_force.plan_digest):
        return None
    stays, approved = f"version {in_force.generation} stays in force", find(rule.status.conditions, reasons.APPROVED)
    is_applied_too = isinstance(rule, FreezeWindow) and len(tuple(versions_in_force([rule]))) > 1
    both = ", and whatever either of them freezes is frozen" if is_applied_too else ""
    if rejection := rejection_of(rule):
        return f"{stays}, because {rejection.by} has rejected version {generation}{both}"
    if is_processed and approved is not None and approved.reason == reasons.EDIT_INVALID:
        return approved.message
    return f"{stays} until version {generation} is approved{both}{_effect_of_governance(rule)}"


def _effect_of_governance(rule: Rule) -> str:
    """A warning if the edit requires more approvals of rules."""
    if not isinstance(rule, Environment) or (edited := as_written(rule).spec.governance) is None:
        return ""
    before = {need.role: need.count for need in rule.spec.governance.approvals} if rule.spec.governance else {}
    if all(need.count <= before.get(need.role, 0) for need in edited.approvals):
        return ""
    return "; after that, even emergencies wait until the other rules have as many approvals as it requires"


def changed_settings(rule: Rule) -> list[Setting]:
    """What differs from the last approved version; everything if there is none."""
    # What an approval would cover. For a baseline, that is more than its spec.
    from lockflight.policy.gates.rules import last_approved_spec

    content = last_approved_spec(rule, None, approved=True, digest=rule.status.plan_digest)
    old, new = json.loads(rule.status.approved_spec or "{}"), json.loads(content or "{}")
    order = list(as_written(rule).spec.dump())
    differences = sorted(
        _differences(old, new, ()), key=lambda each: order.index(each[0][0]) if each[0][0] in order else len(order)
    )
    return [_setting(type(rule.spec), *each) for each in differences]


def _differences(old: Any, new: Any, path: _Path) -> Iterator[tuple[_Path, Any, Any]]:
    sides = [side for side in (old, new) if side is not _ABSENT]
    if all(isinstance(side, Mapping) for side in sides) and any(sides):
        before, after = ({} if side is _ABSENT else side for side in (old, new))
        for key in {**after, **before}:
            yield from _differences(before.get(key, _ABSENT), after.get(key, _ABSENT), (*path, key))
    elif len(sides) == 1 or json.dumps(old, sort_keys=True) != json.dumps(new, sort_keys=True):
        yield path, old, new


def _setting(spec: type[BaseModel], path: _Path, old: Any, new: Any) -> Setting:
    is_verbatim = not _VERBATIM.isdisjoint(path[:-1])
    before, after = _lines(old, is_verbatim=is_verbatim), _lines(new, is_verbatim=is_verbatim)
    return Setting(_label(path), tuple(before), tuple(after), "" if is_verbatim else _meaning(spec, path))


def _lines(value: Any, *, is_verbatim: bool) -> list[str]:
    if value is _ABSENT:
        return []
    if is_verbatim:
        return [json.dumps(value, ensure_ascii=False)]
    has_entries = isinstance(value, list) and any(isinstance(each, Mapping) for each in value)
    return [_words(each) for each in value] if has_entries else [_words(value)]


def _words(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return ", ".join(map(_nested, value)) or "none"
    if not isinstance(value, Mapping):
        return str(value) or "empty"
    if value.keys() == {"role", "count"}:
        return f"{value['count']} from {value['role']}"
    keys = sorted(value, key=lambda key: key != "name")
    return ", ".join(f"{_spelled_out(key)}: {_nested(value[key])}" for key in keys) or "set, with its defaults"


def _nested(value: Any) -> str:
    is_compound = isinstance(value, Mapping) or (isinstance(value, list) and len(value) > 1)
    return f"({_words(value)})" if is_compound else _words(value)


def _label(path: _Path) -> str:
    if label := _LABELS.get(".".join(path)):
        return label
    # Below values and applications, the keys are names that people chose.
    own = next((index + 1 for index, step in enumerate(path) if step in {*_VERBATIM, "applications"}), len(path))
    label = ", ".join(map(_spelled_out, path[:own])).capitalize()
    return f"{label}, {'.'.join(path[own:])}" if path[own:] else label


def _spelled_out(field: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", field).lower()


def _meaning(model: type[BaseModel] | None, path: Sequence[str]) -> str:
    fields = model.model_fields.items() if model else ()
    field = next((info for name, info in fields if (info.alias or name) == path[0]), None)
    if field is None:
        return ""
    return _meaning(next(_models(field.annotation), None), path[1:]) if path[1:] else field.description or ""


def _models(annotation: Any) -> Iterator[type[BaseModel]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for argument in get_args(annotation):
        yield from _models(argument)
