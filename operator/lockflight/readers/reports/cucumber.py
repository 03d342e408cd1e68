"""Counts the scenarios in the JSON of Cucumber, and in that of behave, which also has a status for each of them."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from lockflight.api.schema import at
from lockflight.readers.reports.counting import ABORTED, FAILED, PASSED, SKIPPED, Tally, unknown_status
from lockflight.readers.reports.json_stream import JsonStream, Shape
from lockflight.readers.reports.text import ReportError
from lockflight.readers.reports.totals import Totals

_FAILURES: Final = frozenset(
    {"failed", "ambiguous", "undefined", "pending"}
    | {"error", "hook_error", "cleanup_error", "pending_warn", "untested_pending", "untested_undefined"}
)
_RESULT: Final[dict[str, Shape]] = {"result": {"status": None}}
_HOOKS: Final[dict[str, Shape]] = {"before": _RESULT, "after": _RESULT}
_ELEMENT: Final[Shape] = {"type": None, "status": None, "steps": {"hidden": None, **_RESULT, **_HOOKS}, **_HOOKS}


def count_scenarios(chunks: Iterable[str]) -> Totals:
    """The totals of the run. Raises ReportError if it shows neither a failure nor a complete run."""
    stream, tally = JsonStream(chunks), Tally()
    for _ in stream.items():
        is_feature = False
        for key in stream.members(("elements", "status", "keyword", "uri")):
            is_feature |= key != "status"
            if key == "elements" and stream.peek() == "[":
                _count_elements(stream, tally)
            elif (value := stream.read()) is not None and key in ("elements", "status"):
                tally.failed_at_least(int(_judge({str(value).lower()}, tally) == FAILED))
        if not is_feature:
            tally.doubt = "it has an entry that is not a feature, and may contain results"
    stream.finish()
    return tally.totals()


def _count_elements(stream: JsonStream, tally: Tally) -> None:
    """Count a feature's scenarios. A background comes before each scenario, and counts as a part of it."""
    background: set[str] = set()
    for _ in stream.items():
        element = stream.read(_ELEMENT)
        steps = _list(element, "steps")
        hooks = {_status(hook) for part in (element, *steps) for hook in _hooks(part)}
        # cucumber-js lists hooks as hidden steps.
        hooks |= {_status(step) for step in steps if at(step, "hidden")}
        statuses = {_status(step) for step in steps if not at(step, "hidden")}
        own = str(at(element, "status") or "").lower()
        if at(element, "type") == "background":
            # In behave, it has no results: its steps are repeated in each scenario.
            background |= (statuses | hooks) - {""}
            continue
        if own == "skipped":
            statuses.discard("")
        statuses = (statuses or {"skipped"}) | (hooks - {"skipped"}) | background | ({own} - {""})
        tally.found += _judge(statuses, tally)
        background = set()
    tally.failed_at_least(int(_judge(background, tally) == FAILED))


def _judge(statuses: set[str], tally: Tally) -> Totals:
    if statuses & _FAILURES:
        return FAILED
    if unknown := statuses - {"passed", "skipped"}:
        tally.doubt = ABORTED if "untested" in unknown else unknown_status(max(unknown))
    return PASSED if statuses == {"passed"} else SKIPPED


def _status(step: object) -> str:
    return str(at(step, "result", "status") or "").lower()


def _hooks(part: object) -> Iterator[Any]:
    for name in _HOOKS:
        yield from _list(part, name)


def _list(part: object, name: str) -> list[Any]:
    value = at(part, name)
    if not isinstance(part, dict) or not isinstance(value, list | None):
        msg = f"it is not as Cucumber writes it: a scenario or a step has no list of {name}"
        raise ReportError(msg)
    return value or []
