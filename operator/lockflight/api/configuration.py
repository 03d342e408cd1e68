"""Models of the part of an Environment's status that says whether what runs has the environment's current values."""

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import GROUP, MAX_TARGETS, ObjectName, Schema, keyed

CHECK_CONFIGURATION_ANNOTATION: Final = f"{GROUP}/check-configuration"
"""On the Promotion that deployed what runs: each new value asks the operator to compare the configuration now."""

MAX_REQUEST: Final = 64
MAX_MESSAGE: Final = 1024


class ConfigurationState(StrEnum):
    """How the deployed values compare with the current ones."""

    CURRENT = "Current"
    PENDING = "Pending"
    UNKNOWN = "Unknown"


class ConfigurationStatus(Schema):
    """Whether an application runs with the values that a new promotion would deploy."""

    application: ObjectName = Field(description="Name of the application.")
    state: ConfigurationState = Field(description="Current, Pending, or Unknown if they could not be compared.")
    message: Annotated[str, Field(max_length=MAX_MESSAGE)] | None = Field(
        None, description="What has changed, without any values, or why that is not known."
    )
    request: Annotated[str, Field(max_length=MAX_REQUEST)] | None = Field(
        None,
        description=f"The request that this answers: the annotation {CHECK_CONFIGURATION_ANNOTATION} of the Promotion "
        "that deployed the application.",
    )


ConfigurationRows = Annotated[
    tuple[ConfigurationStatus, ...], Field(max_length=MAX_TARGETS, json_schema_extra=keyed("application"))
]


MAX_NAMED_VALUES: Final = 8
MAX_POINTER: Final = 128
MAX_RETURNING: Final = MAX_TARGETS


class ReturningValues(Schema):
    """How the values that a release had here differ from today's. It names them, and contains none."""

    release: ObjectName = Field(description="The Release that a rollback returns to.")
    pointers: Annotated[
        tuple[Annotated[str, Field(max_length=MAX_POINTER)], ...], Field(max_length=MAX_NAMED_VALUES)
    ] = Field(description="JSON pointers of the first values that differ, beginning with those from Secrets.")
    count: int = Field(description="How many values differ.")
    from_secrets: int = Field(0, description="How many of them come from Secrets today.")
    pending: bool = Field(
        False, description="true: some of today's were not deployed with what runs, so its change does not cover them."
    )

    @property
    def secrets(self) -> str:
        """The names of the returning values that come from Secrets."""
        names = self.pointers[: self.from_secrets]
        return ", ".join(names) + (
            f" and {self.from_secrets - len(names)} more" if self.from_secrets > len(names) else ""
        )

    def without_secrets(self) -> ReturningValues | None:
        """Only the values that do not come from Secrets; None if there are none."""
        plain = self.with_fields(
            pointers=self.pointers[self.from_secrets :], count=self.count - self.from_secrets, from_secrets=0
        )
        return plain if plain.count else None

    def __str__(self) -> str:
        if not self.pointers:
            return f"{self.count} other setting{'s' * (self.count > 1)}"
        names = [f"{each} (from a Secret)" for each in self.pointers[: self.from_secrets]]
        more = self.count - len(self.pointers)
        return ", ".join((*names, *self.pointers[self.from_secrets :])) + (f" and {more} more" if more else "")


ReturningValuesRows = Annotated[tuple[ReturningValues, ...], Field(max_length=MAX_RETURNING)]
