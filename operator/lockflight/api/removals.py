"""What a promotion or its rollback removes, and the permission to delete data."""

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import Schema

MAX_DELETE_DATA: Final = 256
"""Some charts have more than a hundred CRDs."""
MAX_HARMLESS: Final = 64
"""How many removals that delete no data are listed."""
MAX_GENERATED: Final = 64
"""How many Secrets with generated values are named for a component, and how many keys for each."""
MAX_NAME: Final = 384
MAX_DETAIL: Final = 256

DataObjectName = Annotated[str, Field(pattern=r"^[A-Z][A-Za-z0-9]*(/[^/\s]+){1,2}$", max_length=MAX_NAME)]


class Effect(StrEnum):
    """What happens to an object and its data, the worst first."""

    NOT_ALLOWED = "NotAllowed"
    DELETED = "Deleted"
    ALLOWED = "Allowed"
    DELETED_BY_ROLLBACK = "DeletedByRollback"
    KEPT = "Kept"
    KEPT_BY_ROLLBACK = "KeptByRollback"
    FIELDS_REMOVED = "FieldsRemoved"
    REMOVED = "Removed"
    REMOVED_BY_ROLLBACK = "RemovedByRollback"


class Removal(Schema):
    """An object that a promotion, or its rollback, takes out of the application."""

    object: Annotated[str, Field(max_length=MAX_NAME)] = Field(
        description="Kind and name, such as PersistentVolumeClaim/uploads."
    )
    effect: Effect = Field(
        description="Deleted: its data is deleted. NotAllowed: it would be, so the promotion does not start. Allowed: "
        "spec.deleteData of the release names it, but it is not in what runs. Kept: its data stays in the "
        "cluster. Removed: it holds no data. With ByRollback: the same, if the release is rolled back. "
        "FieldsRemoved: the object stays, without the fields in detail, which others have added."
    )
    detail: Annotated[str, Field(max_length=MAX_DETAIL)] | None = Field(
        None, description="Which data, if it is not the object itself, such as keys or volumes."
    )

    @property
    def deletes_data(self) -> bool:
        """Whether the promotion itself would delete data."""
        return self.effect in (Effect.DELETED, Effect.NOT_ALLOWED)

    def __str__(self) -> str:
        name = self.object.replace("/", " ", 1)
        return f"{name} ({self.detail})" if self.detail else name


class GeneratedKeys(Schema):
    """The keys of a Secret whose values its chart generates."""

    object: Annotated[str, Field(max_length=MAX_NAME)] = Field(description="Kind and name, such as Secret/database.")
    keys: Annotated[tuple[Annotated[str, Field(max_length=MAX_NAME)], ...], Field(max_length=MAX_GENERATED)] = Field(
        description="Names of the keys."
    )


Removals = Annotated[tuple[Removal, ...], Field(max_length=MAX_DELETE_DATA + MAX_HARMLESS)]
