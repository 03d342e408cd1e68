"""Models of what permitted a promotion to start, such as the approvals that counted.

Only the gates know who counts, so this is written when the promotion starts, and nothing works it out again. It is
sealed in the start's audit record, but is also in the status, so that an operator that resumes after a crash seals what
the gates saw.
"""

from typing import Annotated, Literal

from pydantic import Field

from lockflight.api.approval_conditions import ApprovalConditions
from lockflight.api.change_records import Incident, TicketKey
from lockflight.api.common import MAX_FREEZES, ChangeType, Comment, Label, ObjectName, Schema, SkippedSignOffs
from lockflight.api.fixes import UndoneFixes

ApprovalIndexes = Annotated[tuple[int, ...], Field(max_length=32)]
"""Entries in ``status.approvals`` of a change. That list only grows."""


class CountedApproval(Schema):
    """An approval that counted."""

    index: int = Field(description="Index of the entry in the approvals of the change, starting at 0.")
    role: Label = Field(description="The role in which it counted.")
    by: ObjectName = Field(description="User who wrote the entry.")
    on_behalf_of: ObjectName | None = Field(None, description="Person who decided, if that is somebody else.")
    ticket: TicketKey | None = Field(None, description="Key of the ticket from which the connector relayed it.")
    condition: Comment | None = Field(None, description="The condition under which it was given.")
    confirmed_by: ObjectName | None = Field(None, description="Person who confirmed that the condition is met.")


class PassedFreeze(Schema):
    """An active freeze that did not stop the promotion."""

    freeze: Annotated[str, Field(max_length=512)] = Field(description="The freeze as namespace/name.")
    overridden_by: ApprovalIndexes = Field(
        (), description="Indexes of the approvals that overrode it. Empty if the freeze itself exempts the promotion."
    )


class Authorization(Schema):
    """What permitted the start. With several clusters: the latest start."""

    change_type: ChangeType | None = Field(None, description="Type of the change that was used, if one is required.")
    incident: Incident | None = Field(None, description="For an emergency: its incident.")
    back_out: Literal[True] | None = Field(
        None, description="true: a rollback under the change that it reverts, on the approvals of that deployment."
    )
    undoes_installation: Literal[True] | None = Field(
        None,
        description="true: a removal that counts as a rollback, because it takes back a first deployment, under the "
        "change of that or in an emergency.",
    )
    approvals: Annotated[tuple[CountedApproval, ...], Field(max_length=32)] | None = Field(
        None, description="The approvals that counted. Absent for the rollback of what an older operator deployed."
    )
    conditions: ApprovalConditions | None = Field(
        None, description="The conditions that were confirmed, also those of approvals that no longer counted."
    )
    freezes: Annotated[tuple[PassedFreeze, ...], Field(max_length=MAX_FREEZES)] = Field(
        (), description="Active freezes that did not stop it."
    )
    skipped: Annotated[tuple[Annotated[str, Field(max_length=32)], ...], Field(max_length=16)] = Field(
        (), description="The gates that an emergency skipped."
    )
    skipped_sign_offs: SkippedSignOffs | None = None
    may_skip_metrics: Literal[True] | None = Field(
        None, description="true: an approved emergency whose rules let it continue if metrics have no value."
    )
    undoes: UndoneFixes | None = Field(None, description="The fixes that it undoes, and who has accepted that.")
