"""Keeps the original UID and creation time of an object that was restored from a backup.

The API server gives every new object new ones. Deployment records, approvals, Helm's labels, and audit records refer to
the original ones, so the operator stores these with the object, and they are read as its metadata.
"""

from collections.abc import Mapping
from typing import Any

from pydantic import Field, model_validator

from lockflight.api.common import Digest, Label, Meta, ObjectName, Schema, Time, Uid


class DebtsOnly(Schema):
    """Marks a change that is only restored to be ratified and reviewed. Nothing can start under it."""

    application: Label | None = Field(None, description="Application of its release, which the backup may lack.")
    release_digest: Digest | None = Field(None, description="Digest of its release. No other content settles a debt.")
    reviews: int = Field(0, description="Number of the reviews that were restored. They revert no drift.")


class Origin(Schema):
    """Where a restored object came from. Only the operator can write this, during a restore."""

    backup: ObjectName = Field(description="Name of the backup.")
    uid: Uid = Field(description="The original UID.")
    created_at: Time = Field(description="When the original was created.")
    untracked_since: Time | None = Field(
        None, description="For a promotion: since when it is not known that its Helm releases exist as it left them."
    )
    debts_only: DebtsOnly | None = None
    step: int = Field(1, description="Counts up during the restore, until the object has its original generation.")


class _RestoredMeta(Meta):
    server_uid: str


class Restorable(Schema):
    """Base of the kinds that a backup contains."""

    restored: Origin | None = Field(None, description="Set if the object was restored from a backup.")

    @model_validator(mode="before")
    @classmethod
    def _with_original_identity(cls, data: Any) -> Any:
        if not isinstance(data, Mapping) or not data.get("restored") or not isinstance(data.get("metadata"), Mapping):
            return data
        origin, metadata = Origin.model_validate(data["restored"]), data["metadata"]
        original = {"uid": origin.uid, "creationTimestamp": origin.created_at, "serverUid": metadata.get("uid", "")}
        return {**data, "metadata": _RestoredMeta.model_validate({**metadata, **original})}


def server_uid(meta: Meta) -> str:
    """The UID by which the API server knows the object, for requests to it."""
    return meta.server_uid if isinstance(meta, _RestoredMeta) else meta.uid
