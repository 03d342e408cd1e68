"""Counts the findings in a SARIF 2.1.0 log by level, and refuses a log whose scan did not finish.

The members of an object can come in any order. So results that state no level are counted by rule, and get their
level at the end of the run.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final, NoReturn

from lockflight.api.schema import at
from lockflight.readers.reports.json_stream import JsonStream, Shape
from lockflight.readers.reports.sarif_levels import (
    LEVELS,
    Component,
    Key,
    Levels,
    Override,
    Reference,
    index_of,
    level_of,
    text_of,
)
from lockflight.readers.reports.text import OtherFormatError, ReportError, quote

MAX_RULES: Final = 250_000
"""Maximum number of rules, overrides, and different references to rules in one run. These are kept in memory."""

_REFERENCE: Final[Shape] = {
    "id": None,
    "index": None,
    "guid": None,
    "toolComponent": {"name": None, "index": None, "guid": None},
}
_RESULT: Final[Shape] = {
    "kind": None,
    "level": None,
    "baselineState": None,
    "suppressions": {"status": None},
    "ruleId": None,
    "ruleIndex": None,
    "rule": _REFERENCE,
    "provenance": {"invocationIndex": None},
}
_DESCRIPTOR: Final[Shape] = {"id": None, "guid": None, "defaultConfiguration": {"level": None}}
_OVERRIDE: Final[Shape] = {"descriptor": _REFERENCE, "configuration": {"level": None}}
_NOTIFICATION: Final[Shape] = {"level": None, "descriptor": _REFERENCE, "message": {"text": None}}
_ESSENTIAL: Final = ("results", "invocations", "driver", "extensions")
"""The parts of a run that can be stored elsewhere, and without which it cannot be judged."""
_ABORTED: Final = ("exitSignalName", "exitSignalNumber", "processStartFailureMessage")
_NOTIFICATIONS: Final = ("toolExecutionNotifications", "toolConfigurationNotifications")
_WITHOUT_LEVELS: Final = ("gitleaks",)
"""Tools that state no levels because each of their findings fails the scan."""


def count_findings(chunks: Iterable[str]) -> Counter[str]:
    """The number of findings per level, without suppressed ones.

    Raises ReportError if it is not SARIF 2.1.0, contains no tool run, or a tool did not finish.
    """
    stream = JsonStream(chunks)
    findings: Counter[str] = Counter()
    version, runs, problem = None, None, None
    if stream.peek() != "{":
        stream.read()
    else:
        for key in stream.members(("version", "runs", "inlineExternalProperties")):
            if key == "version":
                version = stream.read()
            elif key == "runs":
                runs = 0
                for _ in _items(stream, key):
                    runs += 1
                    run = _Run(stream)
                    try:
                        findings += run.findings()
                    except ReportError as error:
                        # The version may come last, and a wrong one is the better explanation.
                        problem = problem or error
            else:
                for _ in _items(stream, key):
                    _refuse_external(stream, key)
    stream.finish()
    if runs is None:
        msg = "it is not a SARIF 2.1.0 report"
        raise OtherFormatError(msg)
    if version != "2.1.0":
        msg = f"it is not a SARIF 2.1.0 report: its version is {quote(version or 'missing')}"
        raise ReportError(msg)
    if problem:
        raise problem
    if not runs:
        msg = "it contains no tool run, so it cannot serve as evidence"
        raise ReportError(msg)
    return findings


@dataclass(slots=True)
class _Catalog:
    """What a run says about its rules, or about its notifications."""

    driver: Component = field(default_factory=Component)
    extensions: list[Component] = field(default_factory=list)
    overrides: list[Override] = field(default_factory=list)

    def levels(self, default: str = "warning") -> Levels:
        return Levels(self.driver, self.extensions, self.overrides, default)


class _Run:
    """Reads one run from the stream."""

    def __init__(self, stream: JsonStream) -> None:
        self._stream = stream
        self._rules, self._descriptors = _Catalog(), _Catalog()
        self._stated: Counter[str] = Counter()
        self._by_rule: Counter[tuple[Reference, int | None]] = Counter()
        self._notifications: dict[tuple[Reference, int], str] = {}
        self._failure: str | None = None
        self._has_driver = self._has_results = False
        self._kept = 0
        for key in _members(stream, "a run", ("tool", "invocations", "results", "externalPropertyFileReferences")):
            if key == "tool":
                self._read_tool()
            elif key == "invocations":
                for index in _items(stream, key):
                    self._read_invocation(index)
            elif key == "results":
                self._has_results = stream.peek() == "["
                for _ in _items(stream, key):
                    self._count(stream.read(_RESULT))
            else:
                _refuse_external(stream, key)

    def findings(self) -> Counter[str]:
        """The number of findings per level. Raises ReportError if the run is not complete."""
        if not self._has_driver:
            msg = "a run in it names no tool"
            raise ReportError(msg)
        name = quote(self._rules.driver.key.name or "the tool")
        descriptors = self._descriptors.levels()
        for (reference, invocation), text in self._notifications.items():
            if descriptors.level(reference, invocation, if_missing="warning") == "error":
                self._failure = self._failure or text
        if self._failure:
            msg = f"{name} did not finish, so the scan cannot serve as evidence: {self._failure}"
            raise ReportError(msg)
        if not self._has_results:
            # According to the specification, the tool did not compute any results.
            msg = f"{name} reported no results, so it cannot serve as evidence"
            raise ReportError(msg)
        rules = self._rules.levels("error" if name.lower() in _WITHOUT_LEVELS else "warning")
        findings = self._stated.copy()
        for (reference, origin), count in self._by_rule.items():
            findings[rules.level(reference, origin, if_missing="error")] += count
        return Counter({level: findings[level] for level in LEVELS})

    def _read_tool(self) -> None:
        for key in _members(self._stream, "tool", ("driver", "extensions")):
            if key == "driver":
                self._has_driver = self._stream.peek() == "{"
                self._rules.driver, self._descriptors.driver = self._read_component()
                continue
            for _ in _items(self._stream, key):
                rules, descriptors = self._read_component()
                self._rules.extensions.append(rules)
                self._descriptors.extensions.append(descriptors)

    def _read_component(self) -> tuple[Component, Component]:
        self._keep()
        rules, descriptors, identity = Component(), Component(), {}
        for key in _members(self._stream, "a tool component", ("name", "guid", "rules", "notifications")):
            if key in ("name", "guid"):
                identity[key] = self._stream.read()
                continue
            for _ in _items(self._stream, key):
                self._keep()
                (rules if key == "rules" else descriptors).add(self._stream.read(_DESCRIPTOR))
        rules.key = descriptors.key = Key.parse(identity, "name")
        return rules, descriptors

    def _read_invocation(self, index: int) -> None:
        catalogs = {"ruleConfigurationOverrides": self._rules, "notificationConfigurationOverrides": self._descriptors}
        stream, is_successful = self._stream, False
        for key in _members(stream, "an invocation", ("executionSuccessful", *_ABORTED, *_NOTIFICATIONS, *catalogs)):
            if key == "executionSuccessful":
                is_successful = stream.read() is True
            elif key in _ABORTED:
                if value := stream.read():
                    self._failure = self._failure or f"{key} is {quote(value, 200)}"
            elif key in _NOTIFICATIONS:
                for _ in _items(stream, key):
                    self._note(stream.read(_NOTIFICATION), index)
            else:
                for _ in _items(stream, key):
                    override = stream.read(_OVERRIDE)
                    if level := level_of(at(override, "configuration", "level")):
                        self._keep()
                        catalogs[key].overrides.append(
                            Override(index, Reference.parse(override.get("descriptor")), level)
                        )
        if not is_successful:
            self._failure = self._failure or "executionSuccessful is not true"

    def _note(self, notification: object, invocation: int) -> None:
        level = level_of(at(notification, "level"))
        if level not in (None, "error"):
            return
        reference = Reference.parse(at(notification, "descriptor"))
        text = quote(at(notification, "message", "text") or reference.rule.name or "it reported an error", 200)
        if level == "error":
            self._failure = self._failure or text
        elif (reference, invocation) not in self._notifications:
            self._keep()
            self._notifications[reference, invocation] = text

    def _count(self, result: Any) -> None:
        if level := _stated_level(result):
            self._stated[level] += 1
            return
        rule, component = Reference.parse(result.get("rule"))
        position = index_of(result.get("ruleIndex")) if rule.position is None else rule.position
        reference = Reference(Key(position, rule.guid, rule.name or text_of(result.get("ruleId"))), component)
        key = reference, index_of(at(result, "provenance", "invocationIndex"))
        if key not in self._by_rule:
            self._keep()
        self._by_rule[key] += 1

    def _keep(self) -> None:
        self._kept += 1
        if self._kept > MAX_RULES:
            msg = f"a run in it has more than {MAX_RULES} rules and references to rules: split the scan"
            raise ReportError(msg)


def _stated_level(result: object) -> str | None:
    """The level that the result has by itself; None if it depends on its rule.

    A result that is suppressed, has gone since the baseline, or reports a pass is no finding, whatever its level.
    """
    if not isinstance(result, dict):
        return "error"
    suppressions, kind = result.get("suppressions"), result.get("kind")
    if isinstance(suppressions, list) and suppressions and all(map(_is_accepted, suppressions)):
        return "none"
    if result.get("baselineState") == "absent" or kind in ("pass", "notApplicable"):
        return "none"
    level = level_of(result.get("level"))
    # These kinds must have the level none. If a tool states another one anyway, it means that.
    return level or "none" if kind in ("informational", "review", "open") else level


def _is_accepted(suppression: object) -> bool:
    return isinstance(suppression, dict) and suppression.get("status") in (None, "accepted")


def _refuse_external(stream: JsonStream, name: str) -> None:
    for key in _members(stream, name, _ESSENTIAL):
        if stream.peek() == "{" or any(True for _ in _items(stream, key)):
            msg = f"it keeps its {key} outside of the run ({name}): generate it as one self-contained file"
            raise ReportError(msg)


def _members(stream: JsonStream, name: str, wanted: Collection[str]) -> Iterator[str]:
    return stream.members(wanted) if stream.peek() == "{" else _null(stream, f"{name} is not an object")


def _items(stream: JsonStream, name: str) -> Iterator[int]:
    return stream.items() if stream.peek() == "[" else _null(stream, f"{name} is not an array")


def _null(stream: JsonStream, otherwise: str) -> Iterator[NoReturn]:
    """Read a null as an empty collection, as tools in Go write it. Any other value raises ReportError."""
    if stream.read() is not None:
        msg = f"it is not a SARIF 2.1.0 report: {otherwise}"
        raise ReportError(msg)
    return iter(())
