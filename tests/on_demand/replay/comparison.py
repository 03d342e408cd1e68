"""Compares the transcripts of two commits, and groups what differs."""

import difflib
import itertools
import json
import re
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from operator import eq
from typing import Any, NamedTuple

from tests.on_demand.replay.transcript import Step

CLASSES = (
    FAILURES := "Failures, which leave the replay incomplete",
    STEPS := "The two sides did not play the same steps",
    OBJECTS := "Objects",
    PASSING := "Statuses within a step",
    WRITES := "Writes",
    MESSAGES := "Events and notifications",
    COMMANDS := "Commands",
    PAGES := "Pages",
    READS := "Reads",
)
"""In the order of the report."""
_MAX_DIFF_LINES = 14
_MAX_LINE = 200
_ABSENT = "(absent)"
_KNOWN_KEYS = {
    "step",
    "objects",
    "passing",
    "reads",
    "writes",
    "events",
    "notifications",
    "commands",
    "pages",
    "failures",
}
_TWO_WORDS = ("audit", "cab", "change", "drift", "emergency", "env", "freeze", "release", "report", "rule")
"""Groups of commands."""


class Difference(NamedTuple):
    of_class: str
    group: str
    subject: str
    before: Any
    after: Any


@dataclass
class Group:
    """Differences of one sort, and where the first was seen."""

    first: Difference
    play: str
    step: str
    count: int = 0
    plays: set[str] = field(default_factory=set)


class Comparison:
    def __init__(self) -> None:
        self.groups: dict[tuple[str, str], Group] = {}
        self.counts = Counter[str]()
        """Of what was compared."""

    def add(self, play: str, before: Sequence[Step], after: Sequence[Step]) -> None:
        """After steps that are not the same, everything would differ. So the comparison of the play ends there."""
        self.counts["plays"] += 1
        for side, steps in (("before", before), ("after", after)):
            for step in steps:
                for failure in step.get("failures", ()):
                    self._note(play, step, Difference(FAILURES, f"{side}: {failure.splitlines()[0]}", "", "", failure))
        objects = _Objects()
        for old, new in itertools.zip_longest(before, after, fillvalue={"step": "(the play is over)"}):
            if old["step"] != new["step"]:
                group = "nothing is compared from this step on"
                self._note(play, new, Difference(STEPS, group, "", old["step"], new["step"]))
                return
            self._count(new)
            for difference in (*objects.after(old, new), *(_in_step(old, new) if old != new else ())):
                self._note(play, new, difference)

    def sorted_groups(self) -> list[Group]:
        """Within a class, what was seen first comes first: it is often the cause of the rest."""
        return sorted(self.groups.values(), key=lambda each: CLASSES.index(each.first.of_class))

    def _note(self, play: str, step: Step, difference: Difference) -> None:
        group = self.groups.setdefault(difference[:2], Group(difference, play, step["step"]))
        group.count += 1
        group.plays.add(play)

    def _count(self, step: Step) -> None:
        commands = step.get("commands", {})
        self.counts.update(
            {
                "steps": 1,
                "states of objects": len(step.get("objects", ())) + sum(map(len, step.get("passing", {}).values())),
                "writes": sum(len(each.get("writes", ())) for each in (step, *commands.values())),
                "reads": sum(len(each.get("reads", ())) for each in (step, *commands.values())),
                "events and notifications": len(step.get("events", ())) + len(step.get("notifications", ())),
                "commands": len(commands),
                "pages": len(step.get("pages", ())),
            }
        )


class _Objects:
    """The objects of both sides. A step lists only those that have changed, perhaps on one side alone."""

    def __init__(self) -> None:
        self._before: dict[str, Any] = {}
        self._after: dict[str, Any] = {}

    def after(self, old: Step, new: Step) -> Iterator[Difference]:
        self._before |= old.get("objects", {})
        self._after |= new.get("objects", {})
        keys = {*old.get("objects", ()), *new.get("objects", ())}
        # Records come last, because they only repeat a difference, and spread it through their hashes.
        for key in sorted(keys, key=lambda each: (each.startswith("AuditRecord"), each)):
            for path, before, after in _fields(self._before.get(key), self._after.get(key)):
                yield Difference(OBJECTS, f"{key.split()[0]} {path or 'exists on one side only'}", key, before, after)


def _fields(before: Any, after: Any, path: str = "") -> Iterator[tuple[str, Any, Any]]:
    """The innermost places in which two values of JSON differ. Lists of different lengths differ as a whole."""
    if before == after:
        return
    if isinstance(before, dict) and isinstance(after, dict):
        for key in sorted(before.keys() | after.keys()):
            yield from _fields(before.get(key, _ABSENT), after.get(key, _ABSENT), f"{path}.{key}")
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for pair in zip(before, after, strict=True):
            yield from _fields(*pair, f"{path}[]")
    else:
        yield path, before, after


def _pairs(old: Step, new: Step, part: str) -> Iterator[tuple[str, Any, Any]]:
    before, after = old.get(part, {}), new.get(part, {})
    for key in sorted(before.keys() | after.keys()):
        if before.get(key) != after.get(key):
            yield key, before.get(key), after.get(key)


def _in_step(old: Step, new: Step) -> Iterator[Difference]:
    for key in sorted((old.keys() | new.keys()) - _KNOWN_KEYS):
        if old.get(key) != new.get(key):
            yield Difference(STEPS, f"the recorders differ in `{key}`", "", old.get(key), new.get(key))
    for key, *statuses in _pairs(old, new, "passing"):
        for path, before, after in _fields(*(each or [] for each in statuses)):
            yield Difference(
                PASSING, f"{key.split()[0]} {path.replace('[]', '.status', 1) or 'count'}", key, before, after
            )
    yield from _in_requests(old, new, "the operator", "")
    yield from _in_sequence(MESSAGES, "event", "", old.get("events", []), new.get("events", []))
    for path, before, after in _fields(old.get("notifications", []), new.get("notifications", [])):
        yield Difference(MESSAGES, f"notifications {path}", "", before, after)
    for line, before, after in _pairs(old, new, "commands"):
        yield from _in_command(line, before, after)
    for path, before, after in _pairs(old, new, "pages"):
        page = re.match(r"(/[a-z]*)(/changes|/minutes)?", path)[0]
        for name, *values in _fields(before, after):
            yield Difference(PAGES, f"{page}: {name.lstrip('.') or 'opened on one side only'}", path, *values)


def _in_requests(old: Step, new: Step, who: str, subject: str) -> Iterator[Difference]:
    for of_class, part in ((WRITES, "writes"), (READS, "reads")):
        yield from _in_sequence(of_class, who, subject, old.get(part, []), new.get(part, []))


def _in_sequence(of_class: str, who: str, subject: str, before: list[str], after: list[str]) -> Iterator[Difference]:
    """Requests and events are grouped by their first two words, such as the verb and the kind."""
    old, new = Counter(before), Counter(after)
    for how, lines in (("more", new - old), ("fewer", old - new)):
        for line in lines.elements():
            yield Difference(of_class, f"{who}: {how} `{' '.join(line.split()[:2])}`", subject, before, after)
    if old == new and before != after:
        yield Difference(of_class, f"{who}: another order", subject, before, after)


def _in_command(line: str, old: Step | None, new: Step | None) -> Iterator[Difference]:
    words = shlex.split(line)
    words = words[2:] if words[0] == "-n" else words
    name = " ".join(words[: 2 if words[0] in _TWO_WORDS else 1]) + " -o json" * ("-o json" in line)
    subject = f"lockflight {line}"
    if old is None or new is None:
        ran = (each and f"exit code {each.get('exit')}" for each in (old, new))
        yield Difference(COMMANDS, f"{name}: run on one side only", subject, *ran)
        return
    for part, label in (("exit", "exit code"), ("stdout", "output"), ("stderr", "error output"), ("files", "files")):
        before, after = old.get(part), new.get(part)
        # If only the order of keys or the layout differs, the texts are compared.
        fields = [*_fields(_parsed(before), _parsed(after))] or [*_fields(before, after)]
        for path, *values in fields:
            yield Difference(COMMANDS, f"{name}: {label} {path}".strip(), subject, *values)
    yield from _in_requests(old, new, name, subject)


def _parsed(text: Any) -> Any:
    try:
        return json.loads(text)
    except TypeError, ValueError:
        return text


def diff_of(difference: Difference) -> list[str]:
    """The beginning of a unified diff."""
    before, after = _lines(difference.before), _lines(difference.after)
    lines = list(difflib.unified_diff(before, after, n=1, lineterm=""))[3:]
    lines = ["..." if each.startswith("@@") else each for each in lines]
    shown = [_cut(each, lines) for each in lines[:_MAX_DIFF_LINES]]
    return shown + [f"... and {len(lines) - len(shown)} more lines"] * (len(lines) > len(shown))


def _lines(value: Any) -> list[str]:
    if isinstance(value, str):
        return value.removesuffix("\n").split("\n") if value else []
    if isinstance(value, list) and all(isinstance(each, str) for each in value):
        return value
    return [_ABSENT] if value is None else json.dumps(value, indent=1, ensure_ascii=False).splitlines()


def _cut(line: str, lines: list[str]) -> str:
    """Of a long line, show the place in which it leaves the most similar line of the other side."""
    if len(line) <= _MAX_LINE:
        return line
    others = (each for each in lines[: 2 * _MAX_DIFF_LINES] if {each[0], line[0]} == {"+", "-"})
    shared = max((sum(takewhile(bool, map(eq, line[1:], each[1:], strict=False))) for each in others), default=0)
    start = max(1, shared - _MAX_LINE // 2)
    return f"{line[0]}{'…' * (start > 1)}{line[start : start + _MAX_LINE]}{'…' * (len(line) > start + _MAX_LINE)}"
