"""Reads and extends what the audit trail remembers about a release, even after its objects are deleted.

That is its adverse events, its promotions, and which content its version has stood for. So deleting and recreating a
Release clears no rejection. A pruned release is one that retention has moved to the archive. Every function that reads
the trail raises PortError.
"""

import re
from collections.abc import Iterable
from typing import Final

import structlog

from lockflight.api.auditrecord import AuditRecord, record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import (
    RESTORED_FROM_ANNOTATION,
    EarlierDeploymentRecord,
    Release,
    ReleaseType,
    ResolvedImage,
)
from lockflight.api.release_record import AdverseEvent, RecordedPromotion, UsedVersion
from lockflight.policy.approvals.pauses import forerunners, passed_on_by
from lockflight.policy.changes.adverse_events import adverse_entries, standing_events
from lockflight.policy.releases.lasting_record import deployment_records_of_pruned, earlier_deployment_record
from lockflight.policy.releases.services import names_in_stack, service_of
from lockflight.ports.audit import read_pruned
from lockflight.ports.errors import PortError, TamperedError
from lockflight.workflow.audit.adverse_events import outcomes_of, shown_events
from lockflight.workflow.runtime.deps import Deps

log = structlog.get_logger()
_FILE_DIGEST: Final = re.compile("sha256:[0-9a-f]{64}")


class ArchiveNeededError(Exception):
    """A release that was pruned cannot be brought back while the archive does not answer."""


async def adverse_events(deps: Deps, release: Release, change: ChangeRequest | None) -> tuple[AdverseEvent, ...]:
    """Return the events that stand against the release; for ``change``, also pauses from earlier releases."""
    events = {each.id: each for each in await _standing_events(deps, release, change)}
    for forerunner in _forerunners(deps, release, change) if change is not None else ():
        passed_on = passed_on_by(forerunner, await _standing_events(deps, forerunner, change))
        events |= {each.id: each for each in passed_on if each.id not in events}
    return tuple(events.values())


def _forerunners(deps: Deps, release: Release, change: ChangeRequest) -> list[Release]:
    """Return the earlier releases whose pauses pass to this one, such as the release that its change replaces."""
    store, stack = deps.store, release.metadata.namespace
    if release.spec.type is not ReleaseType.CONFIG and change.spec.replaces is None and release.status.route is None:
        return []
    # Only the releases that are found cause another reconciliation of the change, not every new build.
    with store.without_tracking():
        found = forerunners(release, change.spec.replaces, store.siblings(stack, release.spec.application))
    return [each for one in found if (each := store.get(Release, stack, one.metadata.name))]


async def _standing_events(deps: Deps, release: Release, change: ChangeRequest | None) -> tuple[AdverseEvent, ...]:
    """Return the events that still stand, from the audit trail and from the objects, which may be ahead of it."""
    records = await deps.audit.release_records(release.metadata.namespace)
    shown = shown_events(deps, release, besides=change)
    names = names_of(deps, release)
    recorded = {key: each for name in names for key, each in records.adverse_events(name).items()}
    return standing_events(release, recorded, shown, names)


def names_of(deps: Deps, release: Release) -> tuple[str, ...]:
    """Return the present and former names of the application, under which the release may have records."""
    # Thousands of old releases must not wake with each environment. Promotions and changes read those anyway.
    with deps.store.without_tracking():
        return names_in_stack(deps.store.list(Environment, release.metadata.namespace), release)


async def seal_adverse_events(deps: Deps, stack: str, names: Iterable[str]) -> None:
    """Record what the objects show against these releases. Whoever writes such an object calls this again."""
    for name in names:
        with deps.store.without_tracking():
            release = deps.store.get(Release, stack, name)
            shown = shown_events(deps, release) if release is not None else []
        if release is not None and shown:
            recorded = (await deps.audit.release_records(stack)).adverse_events(release.spec.application)
            for entry in adverse_entries(release, recorded, shown, deps.clock.now()):
                await deps.audit.seal(stack, entry)


async def seal_events_of_promotion(deps: Deps, promotion: Promotion) -> None:
    """Seal the adverse events of the release that was deployed, or of those that a rollback has undone."""
    stack, application = promotion.metadata.namespace, promotion.status.application
    if promotion.spec.action is Action.DEPLOY:
        await seal_adverse_events(deps, stack, [promotion.spec.release_ref.name])
    elif application is not None:
        undone = outcomes_of(deps.store, stack, application).undone_by(promotion)
        await seal_adverse_events(deps, stack, [outcome.release for outcome in undone])


async def recorded_promotions(deps: Deps, environment: Environment, application: str) -> tuple[RecordedPromotion, ...]:
    """The latest promotions into the environment, not into a deleted one of the same name."""
    meta = environment.metadata
    promotions = (await deps.audit.release_records(meta.namespace)).promotions(application, meta.name)
    return tuple(each for each in promotions if each.started_at >= (meta.creation_timestamp or each.started_at))


async def recorded_in_target(deps: Deps, environment: Environment, release: Release) -> tuple[RecordedPromotion, ...]:
    """Return the recorded promotions of the release's application, starting with those under its former names."""
    earlier = [
        each
        for name, until in service_of(environment, release).ran_as.items()
        for each in await recorded_promotions(deps, environment, name)
        if each.started_at <= until
    ]
    earlier.sort(key=lambda each: each.started_at)
    return *earlier, *await recorded_promotions(deps, environment, release.spec.application)


async def earlier_passages(deps: Deps, release: Release) -> tuple[EarlierDeploymentRecord, ...]:
    """Return the environments in which a deleted Release of the same version and content was verified."""
    stack, deployment_records = release.metadata.namespace, []
    for environment in tuple(deps.store.list(Environment, stack)):
        verified = [
            each
            for each in await recorded_promotions(deps, environment, release.spec.application)
            if each.verified_at and (each.version, each.release_digest) == (release.spec.version, release.status.digest)
        ]
        # A rollback applies Helm's revision, so only a deployment names the images.
        if (last := max(verified, key=lambda each: (not each.is_rollback, each.started_at), default=None)) is not None:
            start = await deps.hub.get("AuditRecord", deps.options.root_namespace, record_name(stack, last.sequence))
            deployment_records.append(
                earlier_deployment_record(last, environment, start.spec if isinstance(start, AuditRecord) else None)
            )
    if (pruned := await _recorded_pruned(deps, release)) is not None:
        deployment_records += deployment_records_of_pruned(pruned)
    return tuple({each.name: each for each in deployment_records}.values())


async def used_versions(deps: Deps, release: Release) -> tuple[UsedVersion, ...]:
    """Return each content (by digest) that has reached UAT under the release's version number.

    Releases are asked, too, because earlier versions of Lockflight have not kept that when they archived records.
    """
    stack, spec = release.metadata.namespace, release.spec
    recorded = (await deps.audit.release_records(stack)).used_versions(spec.application, spec.version)
    with deps.store.without_tracking():
        same_version = deps.store.siblings(stack, spec.application).by_version.get(spec.version, ())
        from_uat = {e.metadata.name for e in deps.store.list(Environment, stack) if e.spec.tier.rank >= Tier.UAT.rank}
    shown = (
        UsedVersion(
            application=spec.application,
            version=spec.version,
            digest=deployment_record.digest,
            release=each.metadata.name,
        )
        for each in same_version
        for deployment_record in each.status.environments
        if deployment_record.name in from_uat and each.spec.adopts is None
    )
    return *recorded, *shown


async def archived_images(deps: Deps, release: Release) -> tuple[ResolvedImage, ...]:
    """Return the images of the pruned Release that this one recreates. Raises ArchiveNeededError.

    The audit trail names no file if that Release never reached UAT, or was pruned after the backup that was restored.
    Then the author may name one. That grants nothing, because an author can choose any image anyway.
    """
    meta, pruned = release.metadata, await _recorded_pruned(deps, release)
    if pruned is None and _FILE_DIGEST.fullmatch(file := meta.annotations.get(RESTORED_FROM_ANNOTATION, "")):
        pruned = await _read_pruned(deps, meta.namespace, meta.name, file)
    return pruned.status.images if pruned is not None and pruned.status.digest == release.status.digest else ()


async def _recorded_pruned(deps: Deps, release: Release) -> Release | None:
    """Read the pruned Release of the same content from the file that the trail names. Raises ArchiveNeededError."""
    used = next((each for each in await used_versions(deps, release) if each.digest == release.status.digest), None)
    return await _read_pruned(deps, release.metadata.namespace, used.release, used.file) if used and used.file else None


async def _read_pruned(deps: Deps, stack: str, name: str, file: str) -> Release | None:
    if (documents := deps.documents) is None:
        return None
    try:
        archived = await documents.limit.call(lambda: read_pruned(documents.archive, stack, name, file))
    except (TamperedError, ValueError) as error:
        log.error("a pruned release proves nothing", release=name, problem=str(error))
        return None
    except PortError as error:
        msg = f"the archive has the proofs of {name}, and will be asked again: {error}"
        raise ArchiveNeededError(msg) from error
    return archived.release if archived else None
