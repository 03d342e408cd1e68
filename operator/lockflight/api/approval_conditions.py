"""Conditions under which people have approved a change."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import Comment, Label, ObjectName, Schema, Time
from lockflight.api.pauses import MAX_INHERITED


class ApprovalCondition(Schema):
    """The condition of an approval. Nothing starts under the change until somebody with that role confirms it."""

    index: int = Field(
        description="Index of the entry in the approvals of the change, starting at 0, or number in inheritedPauses."
    )
    role: Label = Field(description="The role in which it was set, and has to be confirmed.")
    by: ObjectName = Field(description="Person who set it.")
    text: Comment = Field(description="The condition.")
    confirmed_by: ObjectName | None = Field(None, description="Person who confirmed that it is met.")
    taken_back_by: ObjectName | None = Field(None, description="Who took it back: its author, or their deputy.")
    ended_at: Time | None = Field(None, description="When it was confirmed or taken back.")
    change: ObjectName | None = Field(None, description="The ChangeRequest in which it was set, if that is another.")

    @property
    def ended_by(self) -> str | None:
        """Who has confirmed it or taken it back; None while it is open."""
        return self.confirmed_by or self.taken_back_by


ApprovalConditions = Annotated[tuple[ApprovalCondition, ...], Field(max_length=32 + MAX_INHERITED)]
