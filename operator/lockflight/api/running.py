"""Models of what runs of each component of an application."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import Digest, ObjectName, Schema, Time, Uid

MAX_RUNNING = 32
PARTLY_REMOVED = "PartlyRemoved"


class RunningComponent(Schema):
    """The deployed revision of one Helm release."""

    helm_release: ObjectName = Field(description="Name of the Helm release.")
    revision: int = Field(description="The deployed revision. 0 if Helm has never completed one.")
    release: ObjectName | None = Field(None, description="The Release that it belongs to. Absent if that was deleted.")
    version: ObjectName = Field(description="Version of that Release.")
    digest: Digest | None = Field(None, description="Digest of that Release. Absent if it was deleted.")
    release_digest: ObjectName = Field(description="First 40 characters of the release digest.")
    plan: ObjectName = Field(description="First 40 characters of the digest of the plan that deployed it.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion that deployed it first.")
    verified: bool = Field(description="Whether that deployment was verified.")
    verified_at: Time | None = Field(None, description="If so, when the Release was last verified here.")
    adopted: bool | None = Field(None, description="true: the Release was adopted as it ran, and not tested.")
    live_versions: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_RUNNING)] | None = Field(
        None,
        description="The versions of its live objects, if a later action stopped halfway and changed them.",
    )


RunningComponents = Annotated[tuple[RunningComponent, ...], Field(max_length=MAX_RUNNING)]
