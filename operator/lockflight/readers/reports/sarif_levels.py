"""Finds the level of a SARIF result or notification that states none (SARIF 2.1.0, 3.27.10, 3.52, and 3.58.6)."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from lockflight.api.schema import at

LEVELS: Final = ("note", "warning", "error")
"""The levels of a result, lowest first. Results of level none are ignored."""
_ORDER: Final = ("none", *LEVELS)


def level_of(value: object) -> str | None:
    """A level as a report states it; None if it states none, and error if it is not a level."""
    if value is None or value == "":
        return None
    name = value.lower() if isinstance(value, str) else ""
    return name if name in _ORDER else "error"


def index_of(value: object) -> int | None:
    """An index; None for -1, which stands for none."""
    return value if isinstance(value, int) and not isinstance(value, bool) and value >= 0 else None


def text_of(value: object) -> str | None:
    """An identifier; None if it is empty."""
    return str(value) if isinstance(value, str | int) and value != "" else None


class Key(NamedTuple):
    """The ways to identify a rule within a component, or a component within a tool."""

    position: int | None = None
    guid: str | None = None
    name: str | None = None

    @classmethod
    def parse(cls, value: object, name: str) -> Key:
        """Read an object that has its name in the member ``name``."""
        if not isinstance(value, dict):
            return cls()
        guid = text_of(value.get("guid"))
        return cls(index_of(value.get("index")), guid and guid.lower(), text_of(value.get(name)))


class Reference(NamedTuple):
    """Refers to a rule, or to the descriptor of a notification."""

    rule: Key
    component: Key

    @classmethod
    def parse(cls, value: object) -> Reference:
        """Read a reportingDescriptorReference."""
        return cls(Key.parse(value, "id"), Key.parse(at(value, "toolComponent"), "name"))


@dataclass(frozen=True, slots=True, eq=False)
class Rule:
    """A rule or the descriptor of a notification, with its default level."""

    name: str | None
    level: str | None


@dataclass(slots=True)
class Component:
    """The rules, or the descriptors of notifications, of a driver or an extension."""

    key: Key = field(default_factory=Key)
    _rules: list[Rule] = field(default_factory=list)
    _by_name: dict[str, list[Rule]] = field(default_factory=dict)
    _by_guid: dict[str, list[Rule]] = field(default_factory=dict)

    def add(self, descriptor: object) -> None:
        """Append a reportingDescriptor."""
        key = Key.parse(descriptor, "id")
        rule = Rule(key.name, level_of(at(descriptor, "defaultConfiguration", "level")))
        self._rules.append(rule)
        if key.name:
            self._by_name.setdefault(key.name, []).append(rule)
        if key.guid:
            self._by_guid.setdefault(key.guid, []).append(rule)

    def find(self, key: Key) -> list[Rule]:
        """The rules that may be meant. There are several if the ways to identify one disagree."""
        names = list(_hierarchy(key.name))
        found = [] if key.position is None else self._rules[key.position : key.position + 1]
        found += self._by_guid.get(key.guid or "", ())
        if found and (not names or all(rule.name == key.name for rule in found)):
            return found
        return found + next((self._by_name[name] for name in names if name in self._by_name), [])


def _hierarchy(name: str | None) -> Iterator[str]:
    """Yield ``a/b``, and then ``a``, because a result may name a part of a rule."""
    while name:
        yield name
        name = name.rpartition("/")[0]


class Override(NamedTuple):
    """A level that an invocation gave to a rule."""

    invocation: int
    reference: Reference
    level: str


class Levels:
    """The levels of the rules of one run, or of its notifications."""

    def __init__(
        self, driver: Component, extensions: Sequence[Component], overrides: Iterable[Override], default: str
    ) -> None:
        self._driver, self._extensions, self._default = driver, extensions, default
        self._overrides: dict[Rule | str, set[tuple[int, str]]] = defaultdict(set)
        for invocation, reference, level in overrides:
            # A tool need not describe its rules. Then an override is for the results that have its ID.
            targets: Sequence[Rule | str] = self._find(reference) or [reference.rule.name or ""]
            for target in targets:
                self._overrides[target].add((invocation, level))

    def level(self, reference: Reference, invocation: int | None, *, if_missing: str) -> str:
        """The level, or the worst of those that may be meant. ``if_missing`` is for a reference that leads nowhere."""
        defaults: dict[Rule | str, str] = {rule: rule.level or self._default for rule in self._find(reference)}
        if not defaults:
            is_described = reference.rule.position is not None or reference.component != Key()
            name = next((name for name in _hierarchy(reference.rule.name) if name in self._overrides), "")
            defaults = {name: if_missing if is_described else self._default}
        levels: list[str] = []
        for target, default in defaults.items():
            overrides = self._overrides.get(target, ())
            if invocation is None or not target:
                levels += [default, *(level for _, level in overrides)]
            else:
                levels += [level for index, level in overrides if index == invocation] or [default]
        return max(levels, key=_ORDER.index)

    def _find(self, reference: Reference) -> list[Rule]:
        rule, (position, guid, name) = reference
        components = [self._driver, *self._extensions]
        if position is not None:
            components = components[position + 1 : position + 2]
        elif guid:
            components = [component for component in components if component.key.guid == guid]
        elif name:
            components = [component for component in components if component.key.name == name]
        else:
            # That means the driver, but some tools refer to the rules of their extensions by ID alone.
            found = self._driver.find(rule)
            if any(each.name == rule.name for each in found):
                return found
            return found + [each for other in self._extensions for each in other.find(rule._replace(position=None))]
        return [each for component in components for each in component.find(rule)]
