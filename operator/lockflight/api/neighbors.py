"""Models of a release's neighbors: the other applications that ran in an environment while it was tested there."""

from functools import lru_cache
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from lockflight.api.common import Digest, ObjectName, Schema


class Beside(Schema):
    """Another application that was running and verified in the environment when this release was verified there."""

    application: ObjectName = Field(description="Name of the other application.")
    release: ObjectName = Field(description="Release of the other application.")
    version: ObjectName = Field(description="Version of that release.")
    digest: Digest = Field(description="Digest of that release.")


@lru_cache(maxsize=16_384)
def _parse_neighbor(**fields: Any) -> Beside:
    return Beside.model_validate(fields)


def _share_neighbors(rows: Any) -> Any:
    """Keep equal entries in memory once. In a stack with many applications, they are most of each promotion."""
    try:
        return [_parse_neighbor(**row) for row in rows] if isinstance(rows, list) else rows
    except TypeError, ValueError:
        # The regular validation says what is wrong.
        return rows


MAX_NEIGHBORS = 64
Neighbors = Annotated[tuple[Beside, ...], Field(max_length=MAX_NEIGHBORS), BeforeValidator(_share_neighbors)]
