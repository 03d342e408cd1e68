"""Turns Helm's output into messages: what failed, and what to do about it."""

import re
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from lockflight.adapters.process import Finished
from lockflight.api.common import format_duration, shown
from lockflight.policy.plans.approved_objects import DifferenceFromPlan
from lockflight.policy.promotions.pruning import describe_kept
from lockflight.ports.helm import HelmOutcome, HelmResult

_MAX_ERROR_LENGTH = 2_048
_REVISION = re.compile(r"^REVISION: ([0-9]+)\s*$", re.MULTILINE)
_REPEATED = re.compile(r"^REPEATED: (\S+)$", re.MULTILINE)
_MAX_HOOK_NAME = 253
_KEPT = re.compile(r"^KEPT: (\S+)$", re.MULTILINE)
_HOW_TO_GRANT = (
    "add it to deployer.extraRules of the chart lockflight-stack, or ask the platform team to do so; lockflight stack "
    "rights CHART prints the rule"
)
_FORBIDDEN = 'User "lockflight:deployer:'
_DEADLINE = "context deadline exceeded"
_UNKNOWN_FIELD = re.compile(r'unknown field "|field not declared in schema')
_HOW_TO_IGNORE = "correct the chart or its values, or set spec.helm.unknownFields: Ignore in the Environment"
_ERROR_LINE = re.compile(r"^Error: ", re.MULTILINE)
_ACTION = re.compile(r"^(?:(?:UPGRADE|INSTALLATION) FAILED: |release \S+ failed: |failed to create resource: )+")
_APPLY_FAILED = re.compile(r"server-side apply failed for object [^/\s]*/(?P<name>\S+) \S+, Kind=(?P<kind>\w+): ")
_OBJECT_AGAIN = re.compile(r'(?<=: )[\w.-]+ "[^"]*" is invalid: ')
_VALUE = re.compile(r'(?:Invalid|Duplicate|Unsupported) value: (?=[\[{"&]|\w+[.\[])')
_MAX_VALUE_LENGTH = 120
_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[\[\]{}()]|: ')

DEBUG_HINT = "Use --debug flag to render out invalid YAML"


def revision_of(result: Finished) -> int:
    match = _REVISION.search(result.out.decode(errors="replace"))
    return int(match.group(1)) if match else 0


def kept_message(result: Finished) -> str:
    """Names the objects that the Helm engine did not delete because of their data; empty if there are none."""
    return describe_kept(_KEPT.findall(result.out.decode(errors="replace")))


def repeated_hooks(result: Finished) -> tuple[str, ...]:
    """The hooks that the Helm engine had to run again after an interruption."""
    return tuple(name[:_MAX_HOOK_NAME] for name in _REPEATED.findall(result.out.decode(errors="replace")))


def failure_message(result: Finished, timeout: timedelta) -> str:
    error = one_line(error_message(result, None))
    if result.timed_out:
        return f"it did not end within {format_duration(timeout)} and was stopped{': ' + error if error else ''}"
    error = error.replace(_DEADLINE, f"after {format_duration(timeout)}, its timeout")
    if _FORBIDDEN in error:
        error += f": {_HOW_TO_GRANT}"
    if _UNKNOWN_FIELD.search(error):
        error += f": {_HOW_TO_IGNORE}"
    return error or f"helm ended with code {result.code}"


def refused_result(message: str) -> HelmResult:
    """Return the result of an action that Lockflight has refused before Helm started."""
    return HelmResult(HelmOutcome.FAILED, message, summary=message)


def refused_definitions_result(error: str) -> HelmResult:
    """Return the result for a refused CRD. The folder crds has no templates, so the error has no values."""
    advice = f": {_HOW_TO_GRANT}" if _FORBIDDEN in error else ""
    return refused_result(f"{_shortened(error)}{advice}; CRDs of the folder crds that were applied before stay")


def with_kept_definitions(result: HelmResult) -> HelmResult:
    """The result of an action before which the chart's folder crds was applied, which no rollback undoes."""
    if result.outcome is HelmOutcome.SUCCEEDED:
        return result
    note = " (the CRDs of the folder crds were applied before, and stay)"
    return replace(result, message=result.message + note, summary=result.summary and result.summary + note)


def unapproved_result(difference: DifferenceFromPlan) -> HelmResult:
    """Return the result for a chart that rendered something else than the plan. Its summary has no secrets."""
    advice = (
        "nothing was applied, because the chart renders this depending on what it finds in the cluster (lookup) or on "
        "the number of the revision. Set the chart's value for it in the release or the environment, so that it is in "
        "the plan. If helm show values lists none for it, ask the chart's maintainers to add one"
    )
    return HelmResult(HelmOutcome.FAILED, f"{difference}: {advice}", summary=advice, difference=difference)


def failure_summary(result: Finished, timeout: timedelta) -> str:
    """The parts of an error that cannot contain values: timeouts, missing permissions, and each object's progress."""
    error = one_line(error_message(result, None))
    missing_right = _MISSING_RIGHT.search(error)
    if missing_right is not None:
        return f"{missing_right[0]}: {_HOW_TO_GRANT}"
    waiting = [match[0] for match in _NOT_READY.finditer(error)]
    if result.timed_out or _DEADLINE in error or waiting:
        return "; ".join([f"it was not ready within {format_duration(timeout)}", *shown(waiting, 6)])
    if _UNKNOWN_FIELD.search(error):
        return f"an object has a field that the API server does not know: {_HOW_TO_IGNORE}"
    return ""


_MISSING_RIGHT = re.compile(
    r'User "lockflight:deployer:[-a-z0-9]+" cannot [a-z]+ resource "[-a-z0-9./]+" in API group "[-a-z0-9.]*"'
)
_NOT_READY = re.compile(r"resource [\w./-]{1,300} not ready\. status: \w+(?:, message: [\w /:.-]{1,100})?")


def error_message(result: Finished, folder: Path | None) -> str:
    """Helm's error message, object and cause first, without log lines and the name of our folder, limited in length."""
    *before, error = _ERROR_LINE.split(result.err.strip(), maxsplit=1)
    if not before and len(error) > _MAX_ERROR_LENGTH:
        # Of the helm program's output, only the end is kept.
        cause = re.split(r"[}\]\"]: (?=[A-Za-z])", error)[-1]
        error = f"Helm's error is too long to be read whole, and ends with: {cause[-_MAX_VALUE_LENGTH * 2 :]}"
    if folder is not None:
        error = error.replace(f"{folder}/", "")
    return _shortened(_APPLY_FAILED.sub(r"\g<kind> \g<name>: ", _ACTION.sub("", error)))


def _shortened(error: str) -> str:
    """The error without the whole objects that the API server quotes. If it is still too long, its middle is cut."""
    error = _OBJECT_AGAIN.sub("", error)
    parts, position = [], 0
    while (value := _VALUE.search(error, position)) is not None:
        end = _end_of_value(error, value.end())
        parts.append(
            error[position:end] if end - value.end() <= _MAX_VALUE_LENGTH else f"{error[position : value.end()]}…"
        )
        position = end
    text = "".join((*parts, error[position:])).encode()
    if len(text) <= _MAX_ERROR_LENGTH:
        return text.decode()
    # The cause is at the end of a chain of templates.
    tail = _MAX_ERROR_LENGTH // 4
    head = _MAX_ERROR_LENGTH - tail - len(" … ".encode())
    return f"{text[:head].decode(errors='ignore')} … {text[-tail:].decode(errors='ignore')}"


def _end_of_value(error: str, start: int) -> int:
    """Where a quoted text, a JSON document, or a Go value ends: at the first colon outside of it."""
    depth = 0
    for token in _TOKEN.finditer(error, start):
        depth += (token[0] in "[{(") - (token[0] in "]})")
        if depth < 0 or (depth == 0 and token[0] == ": "):
            return token.start()
    return len(error)


def one_line(text: str) -> str:
    return " ".join(text.split())
