"""What a promotion or its rollback removes, and the permission to delete data."""

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import SET, Cel, Schema, rules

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
    STAYS = "Stays"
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
        "cluster. Stays: it is no longer managed, but is not deleted. "
        "Removed: it holds no data. With ByRollback: the same, if the release is rolled back. "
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


class HookObject(Schema):
    """An object in the target namespace that Helm has created as a hook."""

    api_version: Annotated[str, Field(max_length=MAX_NAME)] = Field(description="Its API version.")
    kind: Annotated[str, Field(max_length=MAX_NAME)] = Field(description="Its kind.")
    name: Annotated[str, Field(max_length=MAX_NAME)] = Field(description="Its name.")
    keys_digest: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="Of the keys of a Secret or ConfigMap. If it gets others in the meantime, it stays."
    )


class GeneratedKeys(Schema):
    """The keys of a Secret whose values its chart generates."""

    object: Annotated[str, Field(max_length=MAX_NAME)] = Field(description="Kind and name, such as Secret/database.")
    keys: Annotated[tuple[Annotated[str, Field(max_length=MAX_NAME)], ...], Field(max_length=MAX_GENERATED)] = Field(
        description="Names of the keys."
    )


Removals = Annotated[tuple[Removal, ...], Field(max_length=MAX_DELETE_DATA + MAX_HARMLESS)]


Writers = Annotated[
    tuple[Annotated[str, Field(pattern=r"^\S+ \S+ \S+$", max_length=1024)], ...],
    Field(min_length=1, max_length=8, json_schema_extra=SET),
]


class RemovalOptions(Schema):
    """For action Remove: what happens instead of uninstalling what runs. A change and its promotion have the same."""

    model_config = rules(
        Cel("has(self.keepRunning) != has(self.leftIn)", "set either keepRunning or leftIn"),
        Cel("!has(self.writers) || has(self.keepRunning)", "writers is only allowed with keepRunning", "writers"),
    )

    keep_running: Literal[True] | None = Field(
        None, description="true: hands the application over. Nothing is deleted, and Lockflight no longer manages it."
    )
    writers: Writers | None = Field(
        None,
        description="Lines that the platform team may then add to the annotation lockflight.dev/guard-writers of the "
        "namespace, for the next deployer. Adding them is no unauthorized change.",
    )
    left_in: Annotated[str, Field(pattern=r"^([-a-z0-9]+/)?[-a-z0-9]+$", max_length=127)] | None = Field(
        None,
        description="Uninstalls only the copy that was left behind in this namespace, as status.leftBehind of the "
        "Environment names it.",
    )


class WithRemovalOptions(Schema):
    """The spec of a change or a promotion. Each declares the field itself, in its place among the others."""

    if TYPE_CHECKING:
        removal: RemovalOptions | None = None

    @property
    def hands_over(self) -> bool:
        """Whether it is a removal that keeps everything running."""
        return self.removal is not None and bool(self.removal.keep_running)

    @property
    def left_in(self) -> str | None:
        """The namespace of the copy that it removes, if it leaves the application's target alone."""
        return self.removal.left_in if self.removal is not None else None


UNINSTALL: Final = RemovalOptions.model_construct()
"""What a removal does without options."""
