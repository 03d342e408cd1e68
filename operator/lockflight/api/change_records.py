"""Models of the parts of a ChangeRequest: its activity, incident, unauthorized changes, submissions, and review."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import SET, Comment, Digest, Groups, Label, ObjectName, Schema, Text, Time, Timeout

TicketKey = Annotated[str, Field(pattern=r"^[A-Za-z0-9][-A-Za-z0-9_.:]*$", max_length=100)]
"""Lockflight's identifier of a ticket, which is also stored in the ticket."""


class ActivityKind(StrEnum):
    """Type of work."""

    DR_EXERCISE = "DRExercise"
    DATA_REFRESH = "DataRefresh"
    INFRASTRUCTURE = "Infrastructure"
    MAINTENANCE = "Maintenance"
    OTHER = "Other"


class Activity(Schema):
    """Work other than a release. People or a pipeline do it while the change's condition Authorized is True."""

    kind: ActivityKind
    description: Annotated[str, Field(pattern=r"\S", max_length=4096)] = Field(
        description="Exact description of the work. The CAB approves this text."
    )
    duration: Timeout = Field(
        description="Expected duration. The work cannot start if a freeze begins within this time."
    )
    applications: Annotated[tuple[Label, ...], Field(max_length=16, json_schema_extra=SET)] = Field(
        (), description="Affected applications. Default: all applications in the environments."
    )


# Parts of a ChangeRequest: submissions, reviews, the incident, and unauthorized modifications.


class IncidentSeverity(StrEnum):
    """Severity of an incident. Sev1 is the highest."""

    SEV1 = "Sev1"
    SEV2 = "Sev2"
    SEV3 = "Sev3"
    SEV4 = "Sev4"


class Incident(Schema):
    """The incident that an emergency change resolves."""

    id: Annotated[str, Field(min_length=1, max_length=64, pattern=r"^\S+$")] = Field(
        description="Incident number in your incident tracker, such as INC-77."
    )
    severity: IncidentSeverity
    opened_at: Time = Field(description="When the incident was opened. Cannot be in the future.")


class Unauthorized(Schema):
    """Marks the record of an unauthorized modification. Only the operator can set it."""

    application: Label = Field(description="Application that was modified. The environment is in spec.environments.")


class FindingStatus(Schema):
    """One unauthorized modification."""

    object: Annotated[str, Field(max_length=512)] = Field(description="Kind and name of the modified object.")
    what: Annotated[str, Field(max_length=1024)] = Field(description="The difference.")
    changed_by: ObjectName | None = Field(None, description="User who modified it, if known.")
    revision: Annotated[str, Field(max_length=64)] = Field(
        "", description="Generation of the object at that time, or when the difference was first detected."
    )
    first_seen: Time = Field(description="When it was first detected.")
    settled: Annotated[str, Field(max_length=512)] | None = Field(
        None,
        description="How it was resolved: corrected, accepted by a change, overwritten by a promotion, or reverted.",
    )
    settled_at: Time | None = Field(None, description="When it was found resolved.")


REQUESTER: Final = "requester"
"""The role in which the charts let people submit a change."""


class Submission(Schema):
    """A person submits a change that automation created, or answers a deferral. The API server stamps ``by``."""

    role: Label = Field(description="Role in which the person submits the change. The charts grant the role requester.")
    comment: Comment | None = Field(None, description="Optional comment.")
    by: ObjectName | None = Field(None, description="User who submitted it. Stamped by the API server.")
    groups: Groups = Field((), description="Groups of the user at that time. Stamped by the API server.")
    generation: int | None = Field(
        None, description="Generation submitted. Set automatically; any other value than the current one is refused."
    )
    answers: Annotated[tuple[int, ...], Field(max_length=32)] | None = Field(
        None,
        description="Indexes of the deferrals in approvals that the comment answers, or numbers of the deferrals and "
        "holds in inheritedPauses that this ends.",
    )


class ReviewOutcome(StrEnum):
    """Outcome of a change, in ITIL terms."""

    SUCCESSFUL = "Successful"
    WITH_ISSUES = "WithIssues"
    BACKED_OUT = "BackedOut"
    FAILED = "Failed"


class Bypass(StrEnum):
    """Gates that an emergency may bypass. Those that protect the content, permissions and target are not included."""

    SOAK = "Soak"
    CADENCE = "Cadence"
    CHANGE_WINDOW = "ChangeWindow"
    REVIEW_DEBT = "ReviewDebt"
    SIGN_OFFS = "SignOffs"
    EVIDENCE = "Evidence"
    ORDER = "Order"
    TICKET = "Ticket"
    METRICS = "Metrics"
    PROVENANCE = "Provenance"
    PAUSE_BETWEEN_CLUSTERS = "PauseBetweenClusters"


class Review(Schema):
    """One person's review after the change. ``by`` and ``groups`` are stamped by the API server."""

    role: Label = Field(description="Role in which the person reviews.")
    outcome: ReviewOutcome
    summary: Text = Field(description="What happened and what was learned.")
    accepts: Annotated[tuple[Bypass, ...], Field(max_length=len(Bypass), json_schema_extra=SET)] = Field(
        (),
        description="Debts accepted permanently, by a role that may ratify emergencies in that environment. Explain "
        "why in summary.",
    )
    security_impact: Text | None = Field(
        None, description="Impact on security, for an emergency that left its assessment to the review."
    )
    revert_drift: Digest | None = Field(
        None,
        description="In a record of an unauthorized modification: digest of the drift to revert, from status.drift of "
        "the Environment.",
    )
    by: ObjectName | None = Field(None, description="User who reviewed it. Stamped by the API server.")
    groups: Groups = Field((), description="Groups of the user at that time. Stamped by the API server.")
    generation: int | None = Field(
        None, description="Generation reviewed. Set automatically; any other value than the current one is refused."
    )


class SeenDecision(Schema):
    """When the operator first saw the decision at ``index``."""

    index: int = Field(description="Index of the entry in its list, starting at 0.")
    at: Time = Field(description="When the entry was first seen.")
    not_before: Time | None = Field(None, description="After an outage of the operator: when that began.")


SeenDecisions = Annotated[tuple[SeenDecision, ...], Field(max_length=128)]


def first_seen(
    entries: Sequence[object], known: Iterable[SeenDecision], now: datetime, not_before: datetime | None = None
) -> tuple[SeenDecision, ...]:
    """When each of the entries was first seen: ``now``, unless it is among the ``known`` ones."""
    before = {row.index: row for row in known}
    return tuple(before.get(n) or SeenDecision(index=n, at=now, not_before=not_before) for n in range(len(entries)))
