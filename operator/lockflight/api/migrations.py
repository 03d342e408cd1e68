"""Models of a failed deployment of a release that cannot be rolled back, such as one that migrates a database."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import ObjectName, Schema, Time, Uid


class ApprovedRollback(Schema):
    """The rollback plan that the change had when the deployment began."""

    strategy: Annotated[str, Field(max_length=32)] = Field(description="Its strategy, such as RollForward.")
    steps: Annotated[tuple[Annotated[str, Field(max_length=1024)], ...], Field(max_length=32)] = Field(
        (), description="Instructions for people, in order."
    )


class FailedMigration(Schema):
    """An irreversible release that was applied at least partly, and did not get through. A fix starts from it."""

    application: ObjectName = Field(description="Name of the application.")
    release: ObjectName = Field(description="Name of the Release.")
    version: ObjectName = Field(description="Version of the Release.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion, which may have been deleted.")
    at: Time = Field(description="When it ended or, if only the audit trail knows it, began.")
    clusters: Annotated[tuple[Annotated[str, Field(max_length=253)], ...], Field(max_length=64)] | None = Field(
        None, description="With several clusters: those in which it began."
    )
    change: Annotated[str, Field(max_length=320)] | None = Field(None, description="The change that it ran under.")
    rollback_plan: ApprovedRollback | None = None
    how_to_fix: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The command that builds a fix. Replace the words in capitals."
    )
