"""Models of the names in a freeze or a hold, such as of an application, that the operator has found to exist.

An unknown name is taken for a typo. Those in the status stay known after the thing itself is gone.
"""

from enum import StrEnum
from typing import Annotated

from pydantic import Field

from lockflight.api.common import Schema, Tier

SelectedName = Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]+$", min_length=1, max_length=64)]
"""The name of an environment, an application, or a train."""


class NameKind(StrEnum):
    """What a selector names."""

    ENVIRONMENT = "Environment"
    APPLICATION = "Application"
    TRAIN = "Train"


class KnownName(Schema):
    """A name that something has, or had."""

    kind: NameKind
    name: Annotated[str, Field(max_length=253)] = Field(description="The name.")
    tier: Tier | None = Field(None, description="For an environment: its tier, if that is known.")
    day: Annotated[str, Field(max_length=10)] | None = Field(
        None, description="For a train: the day on which it goes to production."
    )


KnownNames = Annotated[tuple[KnownName, ...], Field(max_length=1024)]
