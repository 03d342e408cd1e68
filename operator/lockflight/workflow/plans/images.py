"""Resolve the images of a release to digests: once, for all environments, and frozen in its status.

Most public charts name tags, so demanding digests from them would mean forking them. The tag stays in the image's name,
because people and some controllers read it.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping
from datetime import timedelta
from typing import Final

from lockflight.api.common import MOST_IMAGES
from lockflight.api.release import Release, ReleaseType, ResolvedImage
from lockflight.policy.plans.images import PlannedImages
from lockflight.ports.charts import ImageError
from lockflight.ports.errors import ConflictError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status

_ASK_AGAIN: Final = timedelta(minutes=1)
_ATTEMPTS: Final = 4


async def resolve_images(
    deps: Deps, release: Release, images: Iterable[str], kept_images: Collection[str]
) -> PlannedImages:
    """What is deployed for ``images``. Digests that are not known yet are written to the release's status.

    ``kept_images`` are the images that a deployment which has begun names by tag: they stay as they are. Raises
    PortError if the status cannot be written.
    """
    unpinned = {image for image in images if image not in kept_images and deps.images.needs_resolving(image)}
    frozen: Mapping[str, str] = {row.name: row.reference for row in release.status.images}
    digests, unresolved = await _ask(deps, release, sorted(unpinned - frozen.keys()))
    if digests:
        frozen = await _freeze(deps, release, digests)
    unresolved_images = sorted(unpinned - frozen.keys())
    too_many = f"the release has more than {MOST_IMAGES} images by tag: name this one by digest in the chart's values"
    return PlannedImages(
        references={image: frozen[image] for image in sorted(unpinned & frozen.keys())},
        unresolved={image: unresolved.get(image, too_many) for image in unresolved_images},
        ask_again_at=deps.clock.now() + _ASK_AGAIN if unresolved_images else None,
    )


async def _ask(deps: Deps, release: Release, images: Collection[str]) -> tuple[Mapping[str, str], Mapping[str, str]]:
    """Return the images that could be resolved, with their digests, and the error message for each other one."""
    spec, digests = release.spec, dict[str, str]()
    if spec.based_on is not None and not spec.current_images and images:
        # A fix has the images of its base, even if their tags were moved since.
        base = deps.store.get(Release, release.metadata.namespace, spec.based_on.name)
        if base is not None and base.status.digest is not None:
            digests = {row.name: row.reference for row in base.status.images if row.name in images}
        else:
            return {}, dict.fromkeys(images, _without_base(release, spec.based_on.name))
    unknown = [image for image in images if image not in digests]
    answers = await asyncio.gather(*(deps.images.resolve(image) for image in unknown), return_exceptions=True)
    unresolved: dict[str, str] = {}
    for image, answer in zip(unknown, answers, strict=True):
        if isinstance(answer, ImageError):
            unresolved[image] = str(answer)
        elif isinstance(answer, BaseException):
            raise answer
        else:
            digests[image] = answer
    return digests, unresolved


def _without_base(fix: Release, base: str) -> str:
    other_way = ", or create another version with spec.currentImages" if fix.spec.type is ReleaseType.HOTFIX else ""
    return f"a fix keeps the images of its base {base}, which is missing or not ready: create that{other_way}"


async def _freeze(deps: Deps, release: Release, digests: Mapping[str, str]) -> Mapping[str, str]:
    """Add the digests to the release's status, and return all that are there. An earlier entry wins."""
    for _ in range(_ATTEMPTS):
        frozen = {row.name: row.reference for row in release.status.images}
        added = [ResolvedImage(name=name, reference=digests[name]) for name in sorted(digests.keys() - frozen.keys())]
        images = (*release.status.images, *added)[:MOST_IMAGES]
        try:
            written = await write_status(deps, release, release.status.with_fields(images=images), guarded=True)
        except ConflictError:
            uid, meta = release.metadata.uid, release.metadata
            current = await deps.hub.get("Release", meta.namespace, meta.name)
            if not isinstance(current, Release) or current.metadata.uid != uid:
                raise
            release = current
            continue
        return {row.name: row.reference for row in written.status.images}
    msg = f"release {release.metadata.name} keeps changing"
    raise ConflictError(msg)
