"""Models of a rejected sign-off, which stops its release until it is taken back, or an approver accepts it by name."""

from datetime import datetime
from textwrap import shorten
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import Comment, Label, ObjectName, Schema, Time

MAX_REJECTIONS: Final = 32
REJECTION_PREFIX: Final = "rejection-in-"


class RejectionEnd(Schema):
    """Who has ended a rejection, and when."""

    by: ObjectName = Field(description="Its author, who took it back, or the approver who accepted it.")
    at: Time = Field(description="When the operator saw that.")
    change: ObjectName | None = Field(None, description="If it was accepted: the ChangeRequest in which that was done.")


class SignOffRejection(Schema):
    """One person's rejection of a release in one environment."""

    release: ObjectName = Field(description="The Release that was tested. It may be another one of the same build.")
    environment: ObjectName = Field(description="Where it was tested.")
    promotion: ObjectName = Field(description="The Promotion in which it was rejected.")
    promotion_deleted: Literal[True] | None = Field(None, description="true: that Promotion no longer exists.")
    by: ObjectName | None = Field(None, description="Person who rejected it, if known.")
    role: Label | None = Field(None, description="The role in which they rejected it.")
    comment: Comment | None = Field(None, description="Their reason.")
    at: Time | None = Field(None, description="When it was rejected, or else when the operator saw that.")
    end: RejectionEnd | None = Field(None, description="Absent while the rejection stops the release.")

    @property
    def name(self) -> str:
        """The name by which an approver accepts it."""
        return REJECTION_PREFIX + self.promotion

    def voids(self, signed_off_at: datetime | None) -> bool:
        """Whether it voids a sign-off from that time: an earlier one stays void even after the rejection ends."""
        return signed_off_at is not None and self.at is not None and signed_off_at < self.at

    @property
    def with_reason(self) -> str:
        """The rejection, and the beginning of its comment."""
        return f'{self} ("{shorten(self.comment, 200, placeholder="…")}")' if self.comment else str(self)

    def __str__(self) -> str:
        return f"the sign-off of {self.release} in {self.environment} was rejected by {self.by or 'an unknown user'}"


SignOffRejections = Annotated[tuple[SignOffRejection, ...], Field(max_length=MAX_REJECTIONS)]
