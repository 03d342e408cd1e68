"""Models of the part of a rollback's plan that says how it is carried out, such as which secret values it uses."""

from collections.abc import Iterable
from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import ObjectName, Schema
from lockflight.api.configuration import MAX_NAMED_VALUES, MAX_POINTER

MAX_SECRET_PATHS: Final = 128
PATH_DIGEST_LENGTH: Final = 12

SecretPaths = Annotated[
    tuple[Annotated[str, Field(max_length=PATH_DIGEST_LENGTH)], ...], Field(max_length=MAX_SECRET_PATHS)
]


class SecretsOutcome(StrEnum):
    """Kept, or why a rollback brings back earlier secret values."""

    KEPT = "Kept"
    REQUESTED = "Requested"
    UNDOES_VALUES = "UndoesValues"
    CHART_UNAVAILABLE = "ChartUnavailable"
    RENDER_FAILED = "RenderFailed"
    ADOPTED = "Adopted"
    DEPLOYER_CHANGED = "DeployerChanged"
    UNKNOWN = "Unknown"


_CAUSES: Final = {
    SecretsOutcome.REQUESTED: "as requested",
    SecretsOutcome.UNDOES_VALUES: "because it undoes a change of values",
    SecretsOutcome.CHART_UNAVAILABLE: "because the earlier chart cannot be fetched",
    SecretsOutcome.RENDER_FAILED: "because the earlier chart cannot be applied with those that run",
    SecretsOutcome.ADOPTED: "because an adopted release only returns as it was",
    SecretsOutcome.DEPLOYER_CHANGED: "because the earlier revision had another deployer",
    SecretsOutcome.UNKNOWN: "because it cannot tell which secret values Lockflight has deployed",
}


class RollbackWay(Schema):
    """How a rollback is carried out. It names values, and contains none."""

    rendered: Annotated[tuple[ObjectName, ...], Field(max_length=16)] = Field(
        (),
        description="The Helm releases that get the earlier chart. For the others, a revision is restored.",
    )
    secrets: SecretsOutcome | None = Field(
        None,
        description="Kept: the secret values that run stay. Anything else is why the earlier ones come back. Absent "
        "if there are none.",
    )
    returning: Annotated[
        tuple[Annotated[str, Field(max_length=MAX_POINTER)], ...], Field(max_length=MAX_NAMED_VALUES)
    ] = Field((), description="The first secret values that come back: JSON pointers, generated keys, or Secrets.")
    count: int | None = Field(None, description="How many come back.")
    skips_hooks: bool | None = Field(
        None, description="True if the rollback hooks of a chart do not run, because that needs the Helm engine."
    )

    @property
    def drops_secrets(self) -> bool:
        """Whether secret values that run give way to earlier ones."""
        return self.secrets not in (None, SecretsOutcome.KEPT)

    def describe(self) -> str:
        """What it does with secret values, without a subject; empty if there are none."""
        more = (self.count or 0) - len(self.returning)
        names = ", ".join(self.returning) + (f" and {more} more" if more > 0 else "")
        if self.secrets is None:
            return ""
        if self.secrets is SecretsOutcome.KEPT:
            others = f", and brings back those that only the earlier revision has: {names}" if names else ""
            hooks = ", so it skips rollback hooks, which need the Helm engine for that" if self.skips_hooks else ""
            return f"keeps the secret values that run now{hooks}{others}"
        which = (
            "any earlier secret values among"
            if self.secrets is SecretsOutcome.UNKNOWN
            else "the earlier secret values of"
        )
        return f"brings back {which} {names}, {_CAUSES[self.secrets]}"


def worst_way(ways: Iterable[RollbackWay | None]) -> RollbackWay | None:
    """Of the ways in several clusters, the one that people have to know of: above all, one that drops secret values."""
    found = (way for way in ways if way is not None)
    return max(found, key=lambda way: (way.drops_secrets, way.count or 0, way.secrets is not None), default=None)
