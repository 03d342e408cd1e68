"""What an environment remembers of a service that was renamed or has left."""

from typing import Final, Literal

from pydantic import Field

from lockflight.api.common import ObjectName, Schema, Time, Uid

MAX_REMEMBERED: Final = 1024
"""Four times as many as the applications that an environment can run."""


class Rename(Schema):
    """An application that has taken over Helm releases of another one."""

    former_name: ObjectName = Field(description="The application that has handed them over.")
    application: ObjectName = Field(description="The application that has taken them.")
    renamed_at: Time | None = Field(
        None, description="When the new name was deployed here. Absent if it was renamed only in other environments."
    )


class Departure(Schema):
    """The last removal or handover of an application."""

    application: ObjectName = Field(description="Name of the application.")
    version: ObjectName | None = Field(None, description="The version that ran last, if that is known.")
    left_at: Time = Field(description="When the removal or the handover began.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of its Promotion.")
    handed_over: Literal[True] | None = Field(None, description="true: it kept running.")
