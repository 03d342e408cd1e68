"""Conditions under which people have approved a change."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import Comment, Label, ObjectName, Schema


class ApprovalCondition(Schema):
    """The condition of an approval. Nothing starts under the change until somebody with that role confirms it."""

    index: int = Field(description="Index of the entry in the approvals of the change, starting at 0.")
    role: Label = Field(description="The role in which it was set, and has to be confirmed.")
    by: ObjectName = Field(description="Person who set it.")
    text: Comment = Field(description="The condition.")
    confirmed_by: ObjectName | None = Field(None, description="Person who confirmed that it is met.")


ApprovalConditions = Annotated[tuple[ApprovalCondition, ...], Field(max_length=32)]
