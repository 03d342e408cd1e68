"""Adds the fields of earlier versions to ``-o json`` and ``-o yaml``, beside today's and with their old meaning."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import deepcopy
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

from lockflight.api import legacy
from lockflight.policy.terms.verdicts import RECHECK_INTERVAL

if TYPE_CHECKING:
    from lockflight.insight.population import RecordedChange

OLD_FIELDS: Final = (
    ("audit population", "deployments", "changes"),
    ("drift show", "putBack", "revert"),
)
"""Command, old field, and its successor, for the documentation. Objects of the API have the names in ``legacy``."""

REPORTS: Final = ("report change", "report environment", "report release")
"""Their data is keyed by the labels and column headings of the document."""

OLD_FACTS: Final = {
    "Accepts drift": "Takes over drift",
    "Automatic promotion": "Promotes by itself",
    "Canceled": "Cancelled",
    "Cannot be rolled back": "Cannot be taken back",
    "Created by (authenticated)": "Created by (stamped)",
    "Deployments started": "Deployments begun",
    "Digest of the approved plan": "Plan digest, which approvals bind to",
    "Edited by (authenticated)": "Edited by (stamped)",
    "Ended before they started": "Ended before they began",
    "Expected downtime": "Downtime",
    "Failed or rolled back": "Failed or taken back",
    "Freeze exceptions requested": "Goes past freezes",
    "Impact on customers": "Customers",
    "Impact on security": "Security",
    "Justification": "Because",
    "Merged into development with": "Back in development with",
    "Minimum time in the previous environment": "Soak",
    "On hold": "Held",
    "Open": "Waits for",
    "Previous environments": "Comes after",
    "References": "Elsewhere",
    "Requested by (as stated)": "Requested by (claimed)",
    "Required evidence": "Evidence asked for",
    "Reverts drift": "Puts back drift",
    "Risk": "Risk that counts",
    "Signed evidence": "Of that, signed",
    "Standard change": "Pattern",
    "Temporary access": "Access for a time",
    "To be merged into development by": "Back in development by",
    "Unauthorized": "Unauthorised",
    "Unauthorized changes found": "Unauthorised changes found",
    "Weaker than its tier requires": "Below the floor of its tier",
}
"""The old label of a fact in a report, by today's."""

OLD_COLUMNS: Final[Mapping[str, Mapping[str, str]]] = {
    "Accepted permanently": {"Accepted permanently": "Accepts for good"},
    "Afterwards": {"Afterwards": "Output", "Responsible": "Given by"},
    "Approvers": {"Kind": "Action", "What": "Version", "At": "Sealed"},
    "Before a deployment": {"Before a deployment": "Input", "Responsible": "Given by"},
    "Can be rolled back": {"Can be rolled back": "Can be taken back"},
    "Changed by": {"Difference": "What differs", "Detected": "First seen"},
    "Changes": {"Changes": "What would change"},
    "Data": {"Data": "Brings data"},
    "Evidence": {"Source": "Given", "Reason": "Why"},
    "Granted by": {"Granted by": "By", "In the environment": "Nobody asked for it"},
    "Hash": {"Recorded": "Sealed", "Object": "Of"},
    "Open follow-up": {"Unauthorized": "Unauthorised", "Open follow-up": "Still owes"},
    "Reason for lifting": {"Reason for lifting": "Lifted because"},
    "Refers to": {"On behalf of": "For", "Recorded": "First seen", "Refers to": "Spoke of"},
    "Running since": {"Longest time in operation": "Longest stay", "Running since": "Runs since"},
    "Submitted": {"Submitted": "Put forward"},
    "To be done": {
        "To be done": "Owed",
        "Previous environment": "Upstream",
        "Bypassed": "Skipped",
        "Completed by": "Settled by",
        "Completed": "Settled",
    },
    "Used in": {
        "Used in": "Used for",
        "Deployed plan": "Plan applied",
        "Freeze exceptions": "Freezes gone past",
        "Completed": "Used up",
    },
    "Verification": {"Message": "Said"},
    "Verified together with": {"Verified together with": "Verified beside"},
}
"""For each table of a report, known by a column that only it has: the old headings, by today's."""

_OLD_VALUES: Final[Mapping[str, Mapping[str, str | None]]] = {
    "Action": {"Deployment": "Deploy", "Removal": "Remove"},
    "Comes after": {"none": "it is an entry"},
    "Given": {"by the build": "the build", "attested for another version": "attested of another digest"},
    "Nobody asked for it": {"not declared": "yes", "declared": "no"},
    "Put forward": {"yes": "submitted"},
    "Spoke of": {"this version": "current", "an earlier version": "another"},
    **{label: {"not stated": None} for label in ("Customers", "Downtime", "Security")},
}
"""By old label: what it said for each of today's fixed values. None: it was absent."""
_SHORT_DIGEST: Final = re.compile(r"sha256:[0-9a-f]+")


def with_old_fields(command: str, data: Any, now: datetime) -> Any:
    """What ``command`` prints for ``data``, which is not modified."""
    if command in REPORTS:
        digests = _full_digests(data)
        return _at(data, ("sections", "[]", "blocks", "[]"), lambda block: _block(block, digests))
    if command == "why":
        return _at(data, ("gates", "[]"), lambda gate: _gate(gate, now))
    if command == "drift show":
        return _with_old_names("Environment.status.drift", data)
    if command.startswith("emergency "):
        return {name: _object(each) for name, each in data.items()}
    return [_object(each) for each in data] if isinstance(data, list) else _object(data)


def deployments(changes: Iterable["RecordedChange"]) -> list[dict[str, Any]]:
    """The field ``deployments`` of ``audit population``: only what promotions did."""
    kept = ("at", "stack", "environment", "tier", "application", "change", "approvers", "outcome", "record", "hash")
    return [
        {name: value for name, value in change.row().items() if name in kept}
        | {"version": spec.facts.get("version"), "action": spec.facts.get("action"), "promotion": spec.subject.name}
        for change in changes
        if (spec := change.record.spec).action == "Applied"
    ]


def _gate(gate: dict[str, Any], now: datetime) -> dict[str, Any]:
    """The status no longer has the time of a regular check. This is the latest at which the next one is due."""
    return gate | {"retryAt": f"{now + RECHECK_INTERVAL:%Y-%m-%dT%H:%M:%SZ}"} if gate.get("polled") else gate


def _full_digests(report: Mapping[str, Any]) -> dict[str, str]:
    """The digests of a report by their short form, from its appendix. Under old labels, they are not shortened."""
    rows = (row for section in report["sections"] for block in section["blocks"] for row in block.get("table", ()))
    return {row["In this document"]: row["Digest (SHA-256)"] for row in rows if "In this document" in row}


def _block(block: dict[str, Any], digests: Mapping[str, str]) -> dict[str, Any]:
    if "facts" in block:
        return {"facts": _with_old_labels(block["facts"], OLD_FACTS, digests)}
    for column, headings in OLD_COLUMNS.items():
        if "table" in block and {column, *headings} <= block["table"][0].keys():
            return {"table": [_with_old_labels(row, headings, digests) for row in block["table"]]}
    return block


def _with_old_labels(row: Mapping[str, str], labels: Mapping[str, str], digests: Mapping[str, str]) -> dict[str, str]:
    added = {old: _OLD_VALUES.get(old, {}).get(row[new], row[new]) for new, old in labels.items() if new in row}
    if version := added.get("Version"):
        added["Version"] = version.removeprefix("version ")
    return dict(row) | {
        label: _SHORT_DIGEST.sub(lambda match: digests.get(match[0], match[0]), value)
        for label, value in added.items()
        if value is not None and label not in row
    }


def _object(data: Any) -> Any:
    is_object = isinstance(data, dict) and "kind" in data and "metadata" in data
    return _with_old_names(data["kind"], data) if is_object else data


def _with_old_names(path: str, data: Any) -> Any:
    """``data``, found at ``path`` of an object, with both names of renamed fields. The API server accepts that."""
    for steps, renamed in legacy.below(path):
        if isinstance(renamed, legacy.RenamedField):
            data = _at(data, steps, _repeat(renamed))
    return data


def _repeat(field: legacy.RenamedField) -> Callable[[dict[str, Any]], dict[str, Any]]:
    # A copy, or YAML would have an anchor and an alias.
    return lambda parent: parent | {field.old: deepcopy(parent[field.new])} if field.new in parent else parent


def _at(data: Any, steps: Sequence[str], change: Callable[[Any], Any]) -> Any:
    """``data`` with ``change`` applied to what ``steps`` lead to: names of fields, and ``[]`` for each entry."""
    if not steps:
        return change(data)
    if steps[0] == "[]":
        return [_at(entry, steps[1:], change) for entry in data]
    return data | {steps[0]: _at(data[steps[0]], steps[1:], change)} if data.get(steps[0]) else data
