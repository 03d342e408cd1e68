"""Models of what stays on record about a release digest in an environment, even if objects are deleted (ADR 0270)."""

from typing import Final

from pydantic import ConfigDict, Field

from lockflight.api.common import ChangeType, Digest, ObjectName, Schema, Tier, Time, Uid
from lockflight.api.failures import StoredBuild
from lockflight.api.history import EventType, HistoryEvent
from lockflight.api.rejections import SignOffRejection
from lockflight.api.release import ReleaseType

UNKNOWN: Final = "?"
"""In place of a name that an unreadable record does not tell. The record may then concern any."""
UNKNOWN_DIGEST: Final = f"sha256:{'0' * 64}"


class RecordedPromotion(Schema):
    """A deployment or a rollback, as the records of its promotion describe it."""

    promotion_uid: Uid = Field(alias="promotionUID")
    application: str
    environment: ObjectName
    release: ObjectName
    version: str
    release_digest: Digest
    started_at: Time
    sequence: int
    """The number of its first record Applied, or of the record Archived that stands for it."""
    clusters: tuple[str, ...]
    """Where it has started. The hub's name is empty."""
    is_rollback: bool = False
    is_adoption: bool | None = None
    reversible: bool | None = None
    """None if its records are from an earlier version, or from after the backup that was restored."""
    verified_at: Time | None = None
    verified_in: int = 0
    """The number of the record that says that it was verified."""
    failed: bool = False
    """Whether it ended as Failed or RolledBack, or failed its watch period."""
    left_changes: bool = True
    """False if it has ended, and its target is as it was before."""
    unreadable: str | None = None
    """Why its first record cannot be read. It then proves nothing, and its other fields may be ``UNKNOWN``."""
    change_type: ChangeType | None = None
    release_type: ReleaseType | None = None
    release_created_at: Time | None = None
    backed_out_at: Time | None = None
    """When it ended as RolledBack."""
    is_unproven: bool | None = None
    """true: it may have gone live, according to records from after the restored backup. That only restricts."""


class AdverseEvent(Schema):
    """A rejection, a hold, an unmet condition, a failure, or a rollback of a release digest."""

    id: str
    application: str
    release_digest: Digest
    environments: tuple[ObjectName, ...]
    """Where it happened, or what its change is for."""
    in_production: bool
    source_uid: Uid = Field(alias="sourceUID")
    """The change or the promotion in which it happened."""
    event: HistoryEvent
    at: Time | None = None
    """When it happened, or else when it was recorded. None: it has only just been noticed."""
    lifted: bool = False
    """Whether the hold, the condition, or the deferral has ended."""
    lifted_by: ObjectName | None = None
    """Who has ended it, if that is known. The audit record says when."""
    lifted_in: Uid | None = None
    """The change in which they did, if that has only inherited it."""
    open_in: str | None = Field(None, exclude=True)
    """For the hold of a change that is still open: its namespace. Only the objects can say that, and no record."""
    revision: int = 0
    """How often it was lifted or has returned."""
    build: StoredBuild | None = None
    rejections: tuple[SignOffRejection, ...] | None = None
    """For a rejected sign-off, once a second person has rejected it or a rejection has ended: all of them."""

    @property
    def is_routine(self) -> bool:
        """Whether it is a failure or a rollback outside of production, which is what tests are for."""
        is_setback = self.event.type in (EventType.FAILED, EventType.BACKED_OUT, EventType.ROLLED_BACK)
        return is_setback and not self.in_production


class UsedVersion(Schema):
    """Content that has reached UAT under a version, which no other content may then have."""

    application: ObjectName
    version: ObjectName
    digest: Digest
    release: ObjectName
    file: Digest | None = None
    """If it was pruned: the file in the archive that has its Release."""


class FailedContent(Schema):
    """Where the failed evidence of a release digest is on record."""

    subject: ObjectName
    """The name of the subject of its records EvidenceFailed."""
    sequence: int
    """The number of the last one."""


class PrunedVersion(Schema):
    """A Release that has left."""

    model_config = ConfigDict(extra="ignore")

    application: ObjectName
    version: ObjectName
    digest: Digest | None = None
    """None if it never became ready."""
    tier: Tier | None = None
    """The highest in which a deployment of it has started."""
    is_last_build: bool | None = None
    """true: it had no change, did not reach UAT, and no release with its content stays."""


class PrunedEntry(Schema):
    """One file in the archive, as a record Pruned names it."""

    model_config = ConfigDict(extra="ignore")

    name: ObjectName
    """Of the release that the objects are about; empty for a change without one."""
    file: Digest
    since: Time
    """When the first of the objects was created."""
    until: Time
    """When something last happened to one of them."""
    release: PrunedVersion | None = None
    promotions: tuple[ObjectName, ...] = ()
    changes: tuple[ObjectName, ...] = ()
