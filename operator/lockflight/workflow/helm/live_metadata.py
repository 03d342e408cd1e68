"""Change the metadata of live objects, which others may be writing at the same time."""

from collections.abc import Callable, Sequence
from typing import Final

from lockflight.api.common import Manifest
from lockflight.policy.terms.plan import Ref
from lockflight.ports.errors import ConflictError, GoneError, RefusedError
from lockflight.workflow.runtime.deps import Deps

_ATTEMPTS: Final = 8


async def edit_metadata(
    deps: Deps, namespace: str, refs: Sequence[Ref], edit: Callable[[Ref, Manifest], Manifest | None]
) -> None:
    """Merge the result of ``edit`` into each object that exists. Raises PortError; a refusal after all were tried."""
    refusal = None
    for attempts_left in reversed(range(_ATTEMPTS)):
        changed = []
        for ref, live in (await deps.target.metadata(namespace, refs) if refs else {}).items():
            metadata = edit(ref, live)
            try:
                if metadata is not None:
                    await deps.target.merge_metadata(namespace, live, metadata)
            except RefusedError as error:
                refusal = error
            except (ConflictError, GoneError):
                if not attempts_left:
                    raise
                changed.append(ref)
        refs = changed
    if refusal is not None:
        raise refusal
