"""Objects whose immutable fields a release changes, and the permission to replace them."""

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import Schema

MAX_REPLACED: Final = 32
MAX_FIELDS: Final = 8
MAX_FIELD_LENGTH: Final = 256
NEVER_REPLACED: Final = (
    "CustomResourceDefinition",
    "Namespace",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "VolumeSnapshot",
    "VolumeSnapshotContent",
)
"""Kinds whose deletion would delete data."""

KindAndName = Annotated[str, Field(pattern=r"^[A-Z][A-Za-z0-9]*/[^/\s]+$", max_length=320)]


class ReplacementPolicy(StrEnum):
    """What happens to an object that cannot be updated."""

    ALLOWED = "Allowed"
    NOT_ALLOWED = "NotAllowed"
    NEVER = "Never"
    KEPT = "Kept"


class KeptField(Schema):
    """A field that a rollback leaves as it is, because the API server refuses its earlier value."""

    object: Annotated[str, Field(max_length=320)] = Field(description="Kind and name.")
    field: Annotated[str, Field(max_length=MAX_FIELD_LENGTH)] = Field(description="Path of the field.")
    value: Annotated[str, Field(max_length=32)] | None = Field(None, description="The value, if it is a size.")

    def __str__(self) -> str:
        return f"{self.field}{f' ({self.value})' if self.value else ''} of {self.object.replace('/', ' ', 1)}"


class ImmutableChange(Schema):
    """An object that the API server would create as planned, but refuses to update."""

    object: Annotated[str, Field(max_length=320)] = Field(description="Kind and name, such as StatefulSet/payments-db.")
    fields: Annotated[tuple[Annotated[str, Field(max_length=MAX_FIELD_LENGTH)], ...], Field(max_length=MAX_FIELDS)] = (
        Field((), description="The immutable fields that change, as far as the API server names them.")
    )
    replacement: ReplacementPolicy = Field(
        description="Allowed: the object is deleted and created again. NotAllowed: the promotion does not start, "
        "because spec.replace of the release does not name the object. Never: the object holds data. Kept: the "
        "rollback leaves these fields as they are."
    )

    @property
    def kind(self) -> str:
        """The kind of the object."""
        return self.object.partition("/")[0]

    def __str__(self) -> str:
        name = self.object.replace("/", " ", 1)
        return f"{name} ({', '.join(self.fields)})" if self.fields else name
