"""Models of what a deployment covers: all releases since the one that runs, with their authors and work items."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import ObjectName, Schema, Time
from lockflight.api.services import Departure

MAX_AUTHORS = 1024
UNLISTED_AUTHORS = "(more authors than can be listed)"
"""The name in the last entry of a full list of authors. It may be anybody, so it bars everybody."""
MAX_VERSIONS = 1024
MAX_NAME = 512
MAX_LISTED = 256
"""How many versions and how many work items a Coverage lists."""

_Text = Annotated[str, Field(max_length=MAX_NAME)]
_Commit = Annotated[str, Field(max_length=128)]


class Contribution(Schema):
    """Somebody who created releases, or is an author of their source."""

    name: _Text = Field(description="The creator, or the author as source.authors names them.")
    versions: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_VERSIONS)] = Field(
        description="Versions of the releases, lowest first. In covers, only the highest."
    )


Contributions = Annotated[tuple[Contribution, ...], Field(max_length=MAX_AUTHORS)]


class ContributedFix(Schema):
    """A version among the contributions that is a fix. Older code lacks it, even under a higher version."""

    release: ObjectName = Field(description="Name of the Release. It may be deleted.")
    version: ObjectName = Field(description="Its version.")
    created_at: Time | None = Field(None, description="When its code was built.")
    committed_at: Time | None = Field(None, description="Time of its commit.")


ContributedFixes = Annotated[tuple[ContributedFix, ...], Field(max_length=MAX_LISTED)]


class WorkItem(Schema):
    """An entry in the scope of a release."""

    id: Annotated[str, Field(max_length=64)] = Field(description="ID in the issue tracker.")
    title: Annotated[str, Field(max_length=256)] = Field(description="One-line summary.")
    version: ObjectName = Field(description="The first version that has it.")


class Comparison(Schema):
    """The commits between a running release and the new one."""

    base: _Commit = Field(description="Commit or tag of the running release.")
    head: _Commit = Field(description="Commit or tag of the new release.")
    url: Annotated[str, Field(pattern=r"^https?://\S+$", max_length=1024)] | None = Field(
        None, description="The comparison on the Git server. Absent if the kind of server is not known."
    )


class Coverage(Schema):
    """The releases that a deployment brings to one environment: the new one, and all since the running one."""

    environment: ObjectName = Field(description="Name of the environment. For a bulk change, stack/environment.")
    since: Annotated[tuple[ObjectName, ...], Field(max_length=32)] = Field(
        (), description="Versions that were running. Empty if none was, so that all earlier releases count."
    )
    absence: Departure | None = Field(None, description="If none was running: how the application had left.")
    versions: Annotated[tuple[ObjectName, ...], Field(max_length=MAX_LISTED)] = Field(
        (), description="Versions of the releases, highest first, including those that were deleted."
    )
    more_versions: int = Field(0, description="Number of versions not listed.")
    authors: Contributions = Field((), description="Creators and authors of all these releases. They cannot decide.")
    work_items: Annotated[tuple[WorkItem, ...], Field(max_length=MAX_LISTED)] = Field(
        (), description="Work items of the releases, those of the highest version first."
    )
    more_work_items: int = Field(0, description="Number of work items not listed.")
    lacks_work_items: bool | None = Field(
        None, description="true: after a rollback, it brings builds whose work items are only in the archive."
    )
    comparisons: Annotated[tuple[Comparison, ...], Field(max_length=32)] = Field(
        (), description="The comparison in Git with each running release that names its commit."
    )
