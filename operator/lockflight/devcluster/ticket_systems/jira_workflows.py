"""Defines the simulated Jira's workflows for changes, after Jira's two IT service templates, with translated names."""

from collections.abc import Mapping
from typing import Final, NamedTuple


class Transition(NamedTuple):
    id: str
    name: str
    sources: tuple[str, ...]
    target: str
    only_standard: bool = False


class Workflow(NamedTuple):
    statuses: Mapping[str, str]
    """By status: its category. Requests begin in the first."""
    transitions: tuple[Transition, ...]
    approvals: Mapping[str, str]
    """By status with an approval step: where the approval leads. The last one is that of the CAB."""


STATUSES: Final = {
    "Review": "new",
    "Planning": "indeterminate",
    "Authorize": "indeterminate",
    "Awaiting implementation": "indeterminate",
    "Implementing": "indeterminate",
    "Completed": "done",
    "Failed": "done",
    "Declined": "done",
    "Canceled": "done",
}
"""By status: its category."""
_READY: Final = "Awaiting implementation"
_OPEN: Final = tuple(status for status, category in STATUSES.items() if category != "done")

PRESENT: Final = Workflow(
    STATUSES,
    (
        Transition("11", "Ready for planning", ("Review",), "Planning"),
        Transition("21", "Ready for authorization", ("Planning",), "Authorize"),
        Transition("41", "Back to planning", ("Authorize", _READY), "Planning"),
        Transition("51", "Implement", (_READY,), "Implementing"),
        Transition("61", "Complete", ("Implementing",), "Completed"),
        Transition("71", "Mark as failed", ("Implementing",), "Failed"),
        Transition("81", "Cancel", _OPEN, "Canceled"),
    ),
    {"Authorize": _READY},
)
"""The open statuses and Declined are from RohanGlitched/interlock, docs/atlassian-templates.md. The transitions have no
source."""

_PEERS, _BOARD = "Peer review / change manager approval", "Awaiting CAB approval"
OLDER: Final = Workflow(
    {
        _PEERS: "new",
        **dict.fromkeys(("Planning", _BOARD, _READY, "Implementing", "Pending"), "indeterminate"),
        **dict.fromkeys(("Resolved", "Declined", "Canceled", "Closed"), "done"),
    },
    (
        Transition("111", "Approve", (_PEERS,), "Planning"),
        Transition("121", "Approve", (_BOARD,), _READY),
        Transition("131", "Decline", (_PEERS, _BOARD), "Declined"),
        Transition("141", "Emergency override", (_PEERS, _BOARD), _READY),
        Transition("151", "Ready for CAB approval", ("Planning",), _BOARD),
        Transition("161", "Ready for implementation", ("Planning", "Pending"), _READY),
        Transition("171", "Pending", ("Planning", _READY), "Pending"),
        Transition("181", "Back to planning", ("Pending",), "Planning"),
        Transition("191", "Start implementation", (_READY,), "Implementing"),
        Transition("201", "Change completed", ("Implementing",), "Resolved"),
        Transition("211", "Cancel", (_PEERS, "Planning", _READY, "Pending", "Declined"), "Canceled"),
        Transition("221", "Close", ("Resolved", "Declined", "Canceled"), "Closed"),
    ),
    {_PEERS: "Planning", _BOARD: _READY},
)
"""As singhaditya21/JIRADemo found it on a cloud site (fixtures/jsm_seed.py, and CLAIMS.md, 51b): any agent can take all
of these, and none sets a resolution."""

CATEGORIES: Final = {**PRESENT.statuses, **OLDER.statuses}
"""All statuses of the site."""

GERMAN: Final = {
    "Review": "Prüfung",
    "Planning": "Planung",
    "Authorize": "Autorisieren",
    _PEERS: "Kollegiale Prüfung",
    _BOARD: "Wartet auf CAB-Genehmigung",
    _READY: "Wartet auf Umsetzung",
    "Implementing": "In Umsetzung",
    "Completed": "Abgeschlossen",
    "Declined": "Abgelehnt",
    "Canceled": "Storniert",
    "Closed": "Geschlossen",
    "Change type": "Änderungstyp",
    "Change risk": "Änderungsrisiko",
    "Planned start": "Geplanter Beginn",
    "Planned end": "Geplantes Ende",
    "Backout plan": "Rücknahmeplan",
    "Flagged": "Markiert",
    "Won't Do": "Wird nicht erledigt",
}
"""The words are not Atlassian's. That statuses and fields are translated is from its OpenAPI file, "Special headers",
and from lesstif/php-jira-rest-client#323."""
