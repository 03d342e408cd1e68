"""Delegation: a deputy who decides on behalf of another person, in named roles and for a limited time."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from lockflight.api.common import (
    API_VERSION,
    SET,
    Cel,
    Conditions,
    Label,
    Meta,
    Schema,
    StatedReason,
    Text,
    Time,
    fixed,
    rules,
)
from lockflight.api.restored import Restorable

User = Annotated[str, Field(pattern=r"^\S(.*\S)?$", max_length=253)]
"""A user name as the API server reports it: kubectl auth whoami."""

_FIXED = "a delegation cannot be edited: revoke it and create another one"


class DelegationSpec(Schema):
    """Who decides on whose behalf. Immutable, except that it can be revoked."""

    model_config = rules(
        Cel("self.start < self.end", "end must be after start", "end"),
        Cel(
            "self.end - self.start <= duration('720h')",
            "a delegation lasts at most 30 days: choose an earlier end and create another one later",
            "end",
        ),
        Cel(
            "self.from != self.to && !self.to.startsWith('system:') && !self.to.startsWith('lockflight:')",
            "the deputy must be another person: set to to the user name of a colleague",
            "to",
        ),
        *(Cel(f"self.{name} == oldSelf.{name}", _FIXED, name) for name in ("from", "to", "roles", "start", "end")),
        fixed("reason", _FIXED),
        Cel(
            "!has(oldSelf.revoke) || has(self.revoke)",
            "a revoked delegation cannot be reactivated: create another one",
            "revoke",
        ),
    )

    from_: User = Field(alias="from", description="The person who delegates, who must also create this object.")
    to: User = Field(description="User name of the deputy.")
    roles: Annotated[tuple[Label, ...], Field(min_length=1, max_length=4, json_schema_extra=SET)] = Field(
        description="Roles in which the deputy may decide."
    )
    start: Time = Field(description="When the delegation starts.")
    end: Time = Field(description="When the delegation ends, at most 30 days after start.")
    reason: Text = Field(description="Reason, such as vacation.")
    revoke: StatedReason | None = Field(
        None, description="Ends the delegation immediately. The object remains as a record."
    )


class DelegationPhase(StrEnum):
    """A summary for people."""

    UPCOMING = "Upcoming"
    ACTIVE = "Active"
    ENDED = "Ended"
    REVOKED = "Revoked"


class DelegationStatus(Schema):
    """Status for people. Gates evaluate the spec only."""

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = ()
    phase: DelegationPhase | None = None


class Delegation(Restorable):
    """Lets a deputy decide in named roles for a limited time. Only the person who delegates can create it; deputies
    cannot delegate further."""

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["Delegation"] = "Delegation"
    metadata: Meta
    spec: DelegationSpec
    status: DelegationStatus = DelegationStatus.model_construct()
