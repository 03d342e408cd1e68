"""Describes an edit of a rule in words, for those who approve it: what differs from the last approved version.

Where it can, it compares the sentences of the process document (``strategy/``). Other differences are shown as they are
written in the spec.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, get_args

from pydantic import BaseModel

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import Schema, find
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.in_force import CHART_VALUES, as_written, has_edit
from lockflight.api.models import Rule
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.common.one_line import on_one_line
from lockflight.insight.rules.strategy.rules import describe, is_left_out
from lockflight.insight.rules.strategy.words import spelled_out
from lockflight.policy.audit.events import Difference, RulesChanged
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.trains import is_postponed
from lockflight.policy.plans.values.secrecy import has_stored_mask, mask_secrets, numbered_mask
from lockflight.policy.rules.edits import has_stopping_edit, rejection_of
from lockflight.policy.rules.unknown_names import names_warning
lazy from lockflight.policy.rules.approved_versions import last_approved_spec

NOT_SET: Final = "not set"
_ABSENT = sentinel("_ABSENT")
_KINDS: Final = {
    "Environment": "Environment",
    "FreezeWindow": "Freeze",
    "ReleaseCalendar": "Calendar",
    "StandardChange": "Standard change",
    "ChangeSystem": "Ticket system",
}
_VERBATIM: Final = frozenset({"values", "extraFields", "template"})
"""Fields whose content is the user's own data."""

_Path = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting that differs. ``old`` and ``new`` have a line for each entry, and none if it is not set."""

    label: str
    old: tuple[str, ...]
    new: tuple[str, ...]
    meaning: str = ""
    """The field's description from the CRD, which also says what applies if the field is not set."""
    is_sentence: bool = field(default=False, kw_only=True)
    """Whether ``old`` and ``new`` are sentences of the process document, and not values of the spec."""
    is_left_out: bool = field(default=False, kw_only=True)
    """Whether the process document omits this field."""

    @property
    def _kept(self) -> set[str]:
        """The lines that stay, unless only their order or number changes."""
        return set(self.old) & set(self.new) if set(self.old) != set(self.new) else set()

    @property
    def removed(self) -> tuple[str, ...]:
        """The lines of ``old`` that do not stay."""
        return tuple(line for line in self.old if line not in self._kept)

    @property
    def added(self) -> tuple[str, ...]:
        """The lines of ``new`` that are new."""
        return tuple(line for line in self.new if line not in self._kept)

    def __str__(self) -> str:
        """The difference on one line, without the entries that stay."""
        if self.is_sentence:
            old, new = " ".join(self.removed), " ".join(self.added)
            if old and new:
                return f"{self.label}: {new} Before: {old}"
            return f"{self.label}: {new}" if new else f"{self.label}, removed: {old}"
        old, new = "; ".join(self.removed), "; ".join(self.added)
        if not old:
            return f"{self.label}: also {new}" if self._kept else f"{self.label}: {new}"
        return f"{self.label}: {new} instead of {old}" if new else f"{self.label}: no longer {old}"


def rule_title(rule: Rule, root: str) -> str:
    """Such as "Freeze year-end". ``root`` is the operator's namespace."""
    if isinstance(rule, StandardChange):
        return f"{_KINDS[rule.kind]}: {as_written(rule).spec.title}"
    if isinstance(rule, Environment) and rule.metadata.namespace == root:
        return f"Minimum rules for tier {rule.spec.tier.value}"
    return f"{_KINDS[rule.kind]} {rule.metadata.name}"


def describe_versions(rule: Rule) -> str | None:
    """Which version is in force, and what became of the edit after it; None if there is no such edit."""
    in_force, generation = rule.status.in_force, rule.metadata.generation
    is_processed = rule.status.observed_generation == generation
    if in_force is None or not has_edit(rule) or (is_processed and rule.status.plan_digest == in_force.plan_digest):
        return None
    stays, approved = f"version {in_force.generation} stays in force", find(rule.status.conditions, reasons.APPROVED)
    is_applied_too = isinstance(rule, FreezeWindow) and len(tuple(versions_in_force([rule]))) > 1
    both = ", and whatever either of them freezes is frozen" if is_applied_too else ""
    if isinstance(rule, ReleaseCalendar) and has_stopping_edit(rule):
        has_new_dates = not set(as_written(rule).spec.critical_dates) <= set(rule.spec.critical_dates)
        both = ", and the critical dates of both stop planned work" if has_new_dates else ""
    if rejection := rejection_of(rule):
        if isinstance(rule, ReleaseCalendar) and has_stopping_edit(rule):
            both += f"; what it delays stays held, because the role {rejection.role} does not govern this calendar"
        return f"{stays}, because {rejection.by} has rejected version {generation}{both}"
    if is_processed and approved is not None and approved.reason == reasons.EDIT_INVALID:
        return approved.message
    return f"{stays} until version {generation} is approved{both}{_effect_of_governance(rule)}{_held_train(rule)}"


def _held_train(rule: Rule) -> str:
    """The first train that the edit of a calendar holds, and what a rejection would mean for it."""
    if not isinstance(rule, ReleaseCalendar):
        return ""
    open_trains = {each.name for each in rule.status.trains}
    if gone := [each for each in rule.status.past_trains if each.postponed and each.name not in open_trains]:
        return (
            f"; the edit has held train {gone[-1].name} beyond its old time: if it is rejected or undone, the releases "
            "take the next train"
        )
    # The calendar's status says if the version in force is invalid.
    with suppress(InvalidTime):
        if held := next((each for each in rule.status.trains if is_postponed(rule, each)), None):
            return (
                f"; the edit holds train {held.name}: if it is rejected or undone, that leaves at its old time, or at "
                "once if that has come"
            )
    return ""


def _effect_of_governance(rule: Rule) -> str:
    """A warning if the edit requires more approvals of rules."""
    if not isinstance(rule, Environment) or (edited := as_written(rule).spec.governance) is None:
        return ""
    before = {need.role: need.count for need in rule.spec.governance.approvals} if rule.spec.governance else {}
    if all(need.count <= before.get(need.role, 0) for need in edited.approvals):
        return ""
    return "; after that, even emergencies wait until the other rules have as many approvals as it requires"


def changed_settings(rule: Rule) -> list[Setting]:
    """What differs from the last approved version; everything if there is none.

    First come the sentences of the process document, and then, as it is written, each difference that they do not show.
    """
    content = last_approved_spec(rule, None, approved=True, digest=rule.status.plan_digest)
    return settings_between(type(rule.spec), json.loads(rule.status.approved_spec or "{}"), json.loads(content or "{}"))


def approved_settings(rule: Rule) -> list[Setting]:
    """All that the last approved version says."""
    return settings_between(type(rule.spec), {}, json.loads(rule.status.approved_spec or "{}"))


def settings_between(model: type[Schema], old: Mapping[str, Any], new: Mapping[str, Any]) -> list[Setting]:
    """What differs between two stored specs of a rule, in the form of ``changed_settings``, without secrets."""
    old, new = mask_secrets([old, new], numbered_mask())
    old_spec, new_spec = _parsed(model, old), _parsed(model, new)
    if new_spec is None or (old and old_spec is None):
        return [_setting(model, *each) for each in _differences(old, new, ())]
    before, after = _sentences(old_spec) if old_spec else {}, _sentences(new_spec)
    said = [
        Setting(subject, before.get(subject, ()), after.get(subject, ()), is_sentence=True)
        for subject in {**after, **before}
        if before.get(subject) != after.get(subject)
    ]

    def is_unsaid(path: _Path, value: Any) -> bool:
        if is_left_out(model, path):
            return False
        if not said:
            return True
        undone = _parsed(model, _with(new, path, value))
        if undone is None or _sentences(undone) != after:
            return False
        # Writing out a default changes nothing, except where it replaces what would be inherited.
        return model is EnvironmentSpec or undone.dump() != new_spec.dump()

    unsaid = [each for each in _single_differences(old, new) if is_unsaid(*each[:2])]
    left_out = _differences(_left_out(model, old, ()), _left_out(model, new, ()), ())
    return [*said, *(_setting(model, *each) for each in (*unsaid, *left_out))]


def rule_warnings(rule: Rule) -> tuple[str, ...]:
    """What its approvers have to know besides its settings."""
    return (f"warning: {warning}",) if (warning := names_warning(rule)) else ()


def describe_settings(rule: Rule) -> Iterator[str]:
    """``changed_settings`` as lines for a terminal."""
    yield from rule_warnings(rule)
    is_first, settings = rule.status.approved_spec is None, changed_settings(rule)
    if not settings:
        yield "its own settings are those that were approved last; it says:"
        yield from (f"  {subject}: {' '.join(said)}" for subject, said in _sentences(as_written(rule).spec).items())
        return
    yield "no version has been approved yet; it says:" if is_first else "changed since the last approved version:"
    for setting in settings:
        if is_first or not setting.is_sentence:
            yield f"  {setting}"
            continue
        yield f"  {setting.label}"
        yield from (f"    before: {line}" for line in setting.removed or (() if setting.old else (NOT_SET,)))
        yield from (f"    after:  {line}" for line in setting.added or (() if setting.new else (NOT_SET,)))


def _parsed(model: type[Schema], content: Mapping[str, Any]) -> Schema | None:
    """Parse a stored spec; None if this version of Lockflight cannot read it."""
    try:
        return model.model_validate({key: value for key, value in content.items() if key not in CHART_VALUES})
    except ValueError:
        return None


def _sentences(spec: Schema) -> dict[str, tuple[str, ...]]:
    """Return the sentences of the process document about a spec, by their subject."""
    sentences: dict[str, tuple[str, ...]] = {}
    for statement in describe(spec):
        sentences[statement.subject] = (*sentences.get(statement.subject, ()), on_one_line(statement.text))
    return sentences


def _single_differences(old: Any, new: Any, path: _Path = ()) -> Iterator[tuple[_Path, Any, Any]]:
    """Like ``_differences``, but also inside the entries of lists that have the same length."""
    for place, before, after in _differences(old, new, path):
        are_lists = isinstance(before, list) and isinstance(after, list) and len(before) == len(after)
        if are_lists and all(isinstance(each, Mapping) for each in (*before, *after)):
            for index, pair in enumerate(zip(before, after, strict=True)):
                yield from _single_differences(*pair, (*place, str(index)))
        else:
            yield place, before, after


def _with(content: Any, path: _Path, value: Any) -> Any:
    """A copy with another value at ``path``, or without any."""
    if not path:
        return value
    if isinstance(content, list):
        return [_with(each, path[1:], value) if str(index) == path[0] else each for index, each in enumerate(content)]
    changed = {**content, path[0]: _with(content.get(path[0], {}), path[1:], value)}
    return {key: each for key, each in changed.items() if each is not _ABSENT}


def without_edit(spec: Mapping[str, Any], differences: Sequence[Difference]) -> Mapping[str, Any]:
    """A spec as it was before the edit whose audit record has these differences."""
    for row in differences:
        steps = (step.replace("~1", "/").replace("~0", "~") for step in row["path"].split("/")[1:])
        spec = _with(spec, tuple(steps), row.get("from", _ABSENT))
    return spec


def replaced_spec(earlier: RulesChanged, version: RulesChanged, records: Iterable[AuditRecord]) -> Any:
    """Return the spec in the record ``earlier``, to compare it with that of a later ``version``.

    Old records have secrets where newer ones have masks. In that case, the spec is rebuilt by undoing the edits
    between.
    """
    old, spec = earlier.spec, version.spec
    if has_stored_mask(old) or not has_stored_mask(spec):
        return old
    edits = (each for each in RulesChanged.among(records) if each.record.subject.uid == version.record.subject.uid)
    for edit in sorted(edits, key=lambda each: -each.record.sequence):
        if earlier.record.sequence < edit.record.sequence <= version.record.sequence:
            spec = without_edit(spec, edit.diff or ())
    return spec


def _left_out(model: type[BaseModel], content: Any, path: _Path) -> Any:
    """Return only the fields for which the process document has no sentence. List entries are keyed by name."""
    if is_left_out(model, path):
        return content
    if isinstance(content, list):
        names = [str(each.get("name")) for each in content if isinstance(each, Mapping)]
        keys = names if len(set(names)) == len(content) else map(str, range(len(content)))
        content = dict(zip(keys, content, strict=True))
    parts = (
        {key: _left_out(model, each, (*path, key)) for key, each in content.items()}
        if isinstance(content, Mapping)
        else {}
    )
    kept = {key: each for key, each in parts.items() if each is not _ABSENT}
    return kept if kept or not path else _ABSENT


def _differences(old: Any, new: Any, path: _Path) -> Iterator[tuple[_Path, Any, Any]]:
    sides = [side for side in (old, new) if side is not _ABSENT]
    if all(isinstance(side, Mapping) for side in sides) and any(sides):
        before, after = {} if old is _ABSENT else old, {} if new is _ABSENT else new
        for key in {**after, **before}:
            yield from _differences(before.get(key, _ABSENT), after.get(key, _ABSENT), (*path, key))
    elif len(sides) == 1 or json.dumps(old, sort_keys=True) != json.dumps(new, sort_keys=True):
        yield path, old, new


def _setting(spec: type[BaseModel], path: _Path, old: Any, new: Any) -> Setting:
    old_text, new_text = (", ".join(map(on_one_line, _lines(each, is_verbatim=False))) for each in (old, new))
    looks_the_same = old_text == new_text
    is_verbatim = looks_the_same or not _VERBATIM.isdisjoint(path[:-1])
    before, after = _lines(old, is_verbatim=is_verbatim), _lines(new, is_verbatim=is_verbatim)
    meaning = "" if is_verbatim else _meaning(spec, path)
    return Setting(_label(path), tuple(before), tuple(after), meaning, is_left_out=is_left_out(spec, path))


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
    return ", ".join(f"{spelled_out(key)}: {_nested(value[key])}" for key in keys) or "set, with its defaults"


def _nested(value: Any) -> str:
    is_compound = isinstance(value, Mapping) or (isinstance(value, list) and len(value) > 1)
    return f"({_words(value)})" if is_compound else _words(value)


def _label(path: _Path) -> str:
    # Below these fields, the keys are names that people chose.
    named = {*_VERBATIM, "applications", "clusters"}
    own = next((index + 1 for index, step in enumerate(path) if step in named), len(path))
    label = ", ".join(map(spelled_out, path[:own])).capitalize()
    return f"{label}, {'.'.join(path[own:])}" if path[own:] else label


def _meaning(model: type[BaseModel] | None, path: Sequence[str]) -> str:
    fields = model.model_fields.items() if model else ()
    info = next((each for name, each in fields if (each.alias or name) == path[0]), None)
    if info is None:
        return ""
    return _meaning(next(_models(info.annotation), None), path[1:]) if path[1:] else info.description or ""


def _models(annotation: Any) -> Iterator[type[BaseModel]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
    for argument in get_args(annotation):
        yield from _models(argument)
