"""What a promotion or its rollback removes, and the permission to delete data."""

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import Schema

MAX_DELETE_DATA: Final = 256
"""Some charts have more than a hundred CRDs."""
MAX_REMOVALS: Final = 64
MAX_DETAIL: Final = 256

DataObjectName = Annotated[str, Field(pattern=r"^[A-Z][A-Za-z0-9]*(/[^/\s]+){1,2}$", max_length=384)]


class Effect(StrEnum):
    """What happens to the data of an object."""

    DELETED = "Deleted"
    NOT_ALLOWED = "NotAllowed"
    KEPT = "Kept"
    KEPT_BY_ROLLBACK = "KeptByRollback"
    DELETED_BY_ROLLBACK = "DeletedByRollback"


class DataRemoval(Schema):
    """An object with data that a promotion, or its rollback, takes out of the application."""

    object: Annotated[str, Field(max_length=384)] = Field(
        description="Kind and name, such as PersistentVolumeClaim/uploads."
    )
    effect: Effect = Field(
        description="Deleted: the promotion deletes the data. NotAllowed: it would, and does not start, because "
        "spec.deleteData of the release does not name the object. Kept: the data stays in the cluster, unused. "
        "KeptByRollback, DeletedByRollback: the release adds the data, and this is what a rollback does with it."
    )
    detail: Annotated[str, Field(max_length=MAX_DETAIL)] | None = Field(
        None, description="Which data, if it is not the object itself, such as keys or volumes."
    )

    @property
    def deletes(self) -> bool:
        """Whether the promotion itself would delete the data."""
        return self.effect in (Effect.DELETED, Effect.NOT_ALLOWED)

    def __str__(self) -> str:
        name = self.object.replace("/", " ", 1)
        return f"{name} ({self.detail})" if self.detail else name


DataRemovals = Annotated[tuple[DataRemoval, ...], Field(max_length=MAX_REMOVALS)]
