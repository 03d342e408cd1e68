"""Reads the objects from which retention decides what to archive, and restores a release from the archive."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from datetime import timedelta

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.api.kinds import RELEASE
from lockflight.api.promotion import Promotion
from lockflight.api.release import RESTORED_FROM_ANNOTATION, Release
from lockflight.api.standardchange import StandardChange
from lockflight.operations.common.errors import CliError, NotFoundError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import create, exists, get, list_all, wait_for
from lockflight.operations.common.reading import objects_in_root
from lockflight.operations.common.session import Session
from lockflight.policy.audit.retention.archived import digest_of_path, release_folder, with_secrets
from lockflight.policy.audit.retention.reasons import Stack
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.ports.audit import Archive, read_pruned
from lockflight.ports.errors import PortError


def read_stack_for_retention(app: Session) -> Stack:
    """All objects of the stack. Raises CliError."""
    environments, baselines = list_all(app, Environment, app.namespace), objects_in_root(app, Environment, app.root)
    return Stack(
        releases={each.metadata.name: each for each in list_all(app, Release, app.namespace)},
        promotions=list_all(app, Promotion, app.namespace),
        changes=list_all(app, ChangeRequest, app.namespace),
        environments=environments,
        effective={
            each.metadata.name: merge_baseline(each, baseline_for_tier(baselines, each.spec.tier), environments)
            for each in environments
        },
        standard_changes=(
            *list_all(app, StandardChange, app.namespace),
            *objects_in_root(app, StandardChange, app.root),
        ),
    )


def restore_release(app: Session, archive: Archive, name: str) -> list[tuple[Manifest, str]]:
    """Create an archived release again, after the missing ones that it is based on. Raises CliError.

    Returns each release with ``created`` or ``unchanged``. Only the spec is written. The operator restores the
    deployment records from the archived file that the audit trail names, and the images from that file or from the file
    that the annotation names.
    """
    with suppress(NotFoundError):
        return [(app.api.get(RELEASE, app.namespace, name), "unchanged")]
    release = _archived_release(app, archive, name)
    if release is None:
        msg = f"the archive has no release {name} of {app.namespace}: check the name and --archive"
        raise NotFoundError(msg)
    missing = {name: release}
    while release is not None and (base := release.spec.based_on) and not exists(app, RELEASE, base.name):
        release = None if base.name in missing else _archived_release(app, archive, base.name)
        missing |= {base.name: release} if release else {}
    missing = {key: _with_secrets(app, each) for key, each in missing.items()}
    return [
        (create(app, Release, key, each.spec.dump(), annotations=each.metadata.annotations), "created")
        for key, each in reversed(missing.items())
    ]


def _with_secrets(app: Session, archived: Release) -> Release:
    """Fill in the secret values, which the archive lacks, from a release that has the same ones. Raises CliError."""

    def donors() -> Iterator[Release]:
        for manifest in app.api.stream(RELEASE, app.namespace):
            with suppress(ValueError):
                yield Release.model_validate(manifest)

    if (release := with_secrets(archived, donors())) is None:
        msg = (
            f"the values of {archived.metadata.name} had secrets, which the archive does not keep, and no release in "
            "the cluster has the same ones: create it again as it was first created, with the same version and values"
        )
        raise CliError(msg)
    return release


def wait_until_proven(app: Session, name: str, timeout: timedelta) -> Release:
    """Wait until the operator has restored the release's digest and deployment records. Raises CliError."""
    state = [f"the operator has not processed {name} yet"]

    def look() -> Release | None:
        release = get(app, Release, name)
        if (ready := find(release.status.conditions, reasons.READY)) is not None:
            state[0] = f"release {name} is not resolved: {ready.message}"
        stalled = find(release.status.conditions, reasons.STALLED)
        if stalled is not None and stalled.status == "True":
            raise CliError(state[0])
        return release if release.status.digest else None

    return wait_for(app, timeout, look, lambda: state[0])


def _archived_release(app: Session, archive: Archive, name: str) -> Release | None:
    """Return the archived release with this name, with an annotation that names its file.

    If several have had that name, it is the last one that was verified somewhere, or else the last one.
    """

    def from_file(release: Release, digest: str) -> Release:
        return release.with_fields(
            metadata=release.metadata.with_fields(annotations={RESTORED_FROM_ANNOTATION: digest})
        )

    async def read() -> list[Release]:
        digests = filter(None, map(digest_of_path, await archive.names(release_folder(app.namespace, name))))
        files = {digest: await read_pruned(archive, app.namespace, name, digest) for digest in digests}
        return [from_file(each.release, digest) for digest, each in files.items() if each and each.release]

    def precedence(release: Release) -> tuple[bool, float]:
        created_at = release.metadata.creation_timestamp
        return any(
            each.verified_at for each in release.status.environments
        ), created_at.timestamp() if created_at else 0

    try:
        return max(asyncio.run(read()), key=precedence, default=None)
    except (PortError, ValueError) as error:
        raise CliError(str(error)) from error
