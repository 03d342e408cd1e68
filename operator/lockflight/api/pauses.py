"""Models of the holds, conditions, and deferrals that a change inherits from other changes for the same release."""

from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import Comment, Label, ObjectName, Schema
from lockflight.api.history import EventType

FIRST_INHERITED: Final = 100
"""The number of the first one. The change's own conditions and deferrals have the index of their entry."""
MAX_INHERITED: Final = 64


class InheritedPause(Schema):
    """A hold, a condition, or a deferral of another change. It stops planned work until somebody ends it by number."""

    number: int = Field(description="Its number in confirms and takesBack of an approval, or answers of a submission.")
    id: Annotated[str, Field(max_length=64)] = Field(description="ID of its adverse event in the audit trail.")
    type: EventType = Field(description="Held, Condition, or Deferred.")
    stack: ObjectName = Field(description="Namespace of the release.")
    environments: Annotated[tuple[ObjectName, ...], Field(max_length=128)] = Field(description="Where it stops work.")
    change: ObjectName = Field(description="The ChangeRequest in which it was set. It may be deleted.")
    role: Label | None = Field(None, description="For a condition or a deferral: the role in which it was set.")
    by: ObjectName | None = Field(None, description="For a condition or a deferral: the person who set it.")
    text: Comment | None = Field(None, description="The condition, the question, or the reason.")
    earlier_approvals: int = Field(description="Number of entries in approvals when it arrived. They cannot end it.")
    open_in: ObjectName | None = Field(
        None, description="For a hold, while its own change is open: the namespace of that change. It is ended there."
    )
    lapsed: bool | None = Field(
        None, description="true: it was ended in another change, or this one is for a rollback."
    )


InheritedPauses = Annotated[tuple[InheritedPause, ...], Field(max_length=MAX_INHERITED)]
