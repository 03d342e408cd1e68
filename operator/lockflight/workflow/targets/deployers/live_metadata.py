"""Change the metadata of live objects, which others may be writing at the same time."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from lockflight.api.common import Manifest
from lockflight.policy.plans.model import Ref
from lockflight.ports.errors import ConflictError, GoneError, RefusedError
from lockflight.workflow.runtime.deps import Deps

_ATTEMPTS: Final = 8


async def edit_metadata(
    deps: Deps,
    namespace: str,
    refs: Sequence[Ref],
    edit: Callable[[Ref, Manifest], Manifest | None],
    *,
    whole: bool = False,
) -> None:
    """Merge the result of ``edit`` into each object that exists. Raises PortError; a refusal after all were tried.

    ``whole``: whether ``edit`` needs more of an object than its metadata.
    """

    async def read() -> Mapping[Ref, Manifest]:
        if whole:
            return (await deps.target.live(namespace, refs, pods=False)).objects
        return await deps.target.metadata(namespace, refs)

    refusal = None
    for attempts_left in reversed(range(_ATTEMPTS)):
        changed = []
        for ref, live in (await read() if refs else {}).items():
            metadata = edit(ref, live)
            try:
                if metadata is not None:
                    await deps.target.merge_metadata(namespace, live, metadata)
            except RefusedError as error:
                refusal = error
            except ConflictError, GoneError:
                if not attempts_left:
                    raise
                changed.append(ref)
        refs = changed
    if refusal is not None:
        raise refusal
