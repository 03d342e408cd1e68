"""Reads only the objects and audit records that one report needs: on a release, a change, or an environment.

They come from the cluster and, if they were pruned, from files in the archive. The result is a ``Material``, called
``m``, from which ``insight`` builds the document.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Final
from zoneinfo import ZoneInfo

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import PrunedEntry
from lockflight.api.schema import at
from lockflight.insight.audit import record_choice
from lockflight.insight.audit.packs import records_of_change
from lockflight.insight.audit.population import describe_taken_back, recorded_changes
from lockflight.insight.audit.pruned import (
    Named,
    archived_before,
    is_of_release,
    names_in,
    overlaps,
    subjects_of,
    with_archived,
    without_moved,
)
from lockflight.insight.common.document import Material
from lockflight.insight.common.document_gaps import (
    WITH_ARCHIVE,
    describe_absence,
    remarks_on_copy,
    remarks_on_description,
)
from lockflight.insight.common.document_sources import Source, about_release, read_material
from lockflight.insight.rules.changed_rules import rules_of_environment
from lockflight.operations.audit.pruned import Pruned, PrunedFiles, copied_change, described_change, pruned_files
from lockflight.operations.audit.trail import findings_about, from_archive, read_trail
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError, UnreachableError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import get, get_if_exists, list_all, stream_all
from lockflight.operations.common.reading import zone_of_calendars
from lockflight.operations.common.session import Session
from lockflight.operations.common.stacks import calendars_of_stack
from lockflight.operations.releases.builds import list_for_application
from lockflight.policy.audit.events import Applied, Event, RulesChanged
from lockflight.policy.audit.losses import Gap, describe_losses, losses_in
from lockflight.policy.audit.retention.archived import digest_of_path, release_folder
from lockflight.policy.audit.rule_edits import RULE_KINDS
from lockflight.ports.audit import Archive, read_pruned

_LEAD: Final = timedelta(days=31)
"""How long before a period the first reading of the archive begins. Few changes are prepared for longer."""
_NEIGHBORS: Final = 20
"""How many deployments of an application before and after a period can tell what became of those in it."""


@dataclass(frozen=True, slots=True)
class _Deleted:
    """A change that a person has deleted, the objects that are known with it, and remarks on their sources."""

    change: ChangeRequest
    objects: Sequence[Pruned]
    remarks: Sequence[str]
    release: Release | None = None


class Sources:
    """The cluster and the archive, as one stack's reports read them. Every method raises CliError."""

    def __init__(self, app: Session, root: str, archive: Archive | None) -> None:
        self._app, self._root, self._archive, self._stack = app, root, archive, app.namespace
        self._gaps: Sequence[Gap] = ()
        self._missing: Sequence[AuditRecordSpec] = ()
        """What the records that were last read lack."""
        self._withheld: set[str] = set()
        self._since: datetime | None = None
        """From when records were last asked for. Whoever may not read them in the cluster needs no earlier files."""

    def of_release(self, name: str) -> tuple[Release, Material]:
        """Return a release and its material, with the application's other releases, which tell what became of it."""
        in_cluster = get_if_exists(self._app, Release, name)
        m = self._of_application(in_cluster.spec.application) if in_cluster else None
        subjects = _subjects(about_release(m, name), in_cluster) if m and in_cluster else ()
        records = self._records(record_choice.about_release(name), subjects, self._beginning(name, in_cluster))
        files = self._files(records)
        release = in_cluster or next(iter(with_archived(Release, [], _named(files, name))), None)
        if release is None:
            raise self._not_in_cluster(Release, name, files, records)
        m = m or self._of_application(release.spec.application)
        m = self._completed(m, records, self._around(files, m, name))
        return next((each for each in m.releases if each.metadata.name == name), release), m

    def of_change(self, name: str) -> tuple[ChangeRequest, Material]:
        """Return a change and its material, with what else was deployed to its environments."""
        change = get_if_exists(self._app, ChangeRequest, name)
        read_for = change or self._last_copy(name)
        records = self._records_of_change(name, read_for)
        files = self._files(records)
        deleted: _Deleted | None = None
        if change is None:
            own = with_archived(ChangeRequest, [], list(files.objects(lambda entry: name in entry.changes)))
            change = next((each for each in own if each.metadata.name == name), None)
            # A name can be used again after its change was pruned.
            is_deleted = change is None or self._last_uid(name, records) not in (None, change.metadata.uid)
            if is_deleted and (deleted := self._deleted_change(name, records)):
                change = deleted.change
        if change is None:
            raise self._not_in_cluster(ChangeRequest, name, files, records)
        if _extent(read_for) != _extent(change) if read_for else change.spec.releases:
            records = self._records_of_change(name, change)
            files = self._files(records)
        m = self._of_environments(change.spec.environments, change.spec.release)
        subjects = subjects_of(records_of_change(records or (), self._stack, name)) | {(change.kind, name)}
        archived = [*_holding(files, subjects), *self._around(files, m, change.spec.release)]
        m = self._completed(m, records, [*(deleted.objects if deleted else ()), *archived])
        if deleted is not None:
            outcomes = (
                self._sealed_outcomes(change, m) if change.status.used_by and not m.outcomes.of_change(change) else ()
            )
            m = replace(m, remarks=[*deleted.remarks, *outcomes], described_release=deleted.release)
        for stack in sorted({row.stack for row in change.spec.releases or ()} - {self._stack}):
            m = replace(m, promotions=[*m.promotions, *self._promotions_in(stack, change, records)])
        return change, m

    def of_environment(self, name: str, start: datetime | None, end: datetime) -> tuple[Environment, Material]:
        """Return an environment and its material, with what was deployed to it."""
        environment, since = get(self._app, Environment, name), start - _LEAD if start and self._archive else None
        in_cluster = self._of_environments([name])
        while True:
            records = self._records(record_choice.about_environment(name), since=since)
            files = self._files(records)
            if records is None:
                archived = list(files.objects(lambda entry: start is None or start <= entry.until))
            else:
                # What was deployed before the records that were read can still have run in the period.
                earlier = (each for each in files.entries() if since and each.since < since)
                archived = _holding(files, _in_environment(records, name, start, end).union(*map(names_in, earlier)))
            m = self._completed(in_cluster, records, archived)
            if start is None or since is None:
                return environment, m
            needed = _needed_since(m, environment, start, end)
            if needed is not None and since <= needed:
                return environment, m
            since = needed

    def _beginning(self, name: str, release: Release | None) -> datetime | None:
        """When a release of this name first existed; None if that is not known, and all records have to be read."""
        if self._archive is None or (release is not None and release.status.earlier_passages):
            return None
        objects: list[Pruned] = [release] if release else []
        paths = from_archive(self._archive.names(release_folder(self._stack, name)))
        for digest in filter(None, map(digest_of_path, paths)):
            try:
                archived = from_archive(read_pruned(self._archive, self._stack, name, digest))
            except CliError, ValueError:
                # If a record names the file, its reader says what is wrong with it.
                return None
            objects += archived.objects if archived else ()
        return _first_created(objects) if any(isinstance(each, Release) for each in objects) else None

    def _deleted_change(self, name: str, records: Sequence[AuditRecord] | None) -> _Deleted | None:
        """Rebuild a deleted change from audit records; from its archived copy if those are missing or too old."""
        described = described_change(records or (), self._stack, name)
        if described and self._archive is None and not without_moved([described.record], records or (), self._stack):
            described = None
        copy = copied_change(self._archive, self._stack, name) if self._archive is not None else None
        objects: list[Pruned] = []
        remarks = remarks_on_description(described) if described else []
        if copy is not None and (described is None or described.change.metadata.uid == copy[0].metadata.uid):
            copied, objects, made_at = copy
            remarks += remarks_on_copy(copied, made_at, records, is_described=described is not None)
            if described is None:
                return _Deleted(copied, objects, remarks)
        if described is None:
            return None
        return _Deleted(described.change, [*objects, described.change], remarks, described.release)

    def _sealed_outcomes(self, change: ChangeRequest, m: Material) -> list[str]:
        """Return a sentence for each of the change's deployments that the audit trail says was taken back later."""
        choice = record_choice.about_change(self._stack, change.metadata.name, with_outcomes=True)
        created = change.metadata.creation_timestamp or m.now
        records = self._records(choice, since=self._since) or ()
        done = recorded_changes(records, created, m.now + timedelta(seconds=1), missing=self._missing)
        outcomes = (each.afterward for each in done if each.change_uid == change.metadata.uid)
        return [f"According to the audit trail, {text}." for text in describe_taken_back(outcomes, m.zone, m.now)]

    def _last_copy(self, name: str) -> ChangeRequest | None:
        """Return the change's archived copy. It only tells which records to read first, so damage is ignored."""
        with suppress(CliError):
            if self._archive is not None and (copy := copied_change(self._archive, self._stack, name)):
                return copy[0]
        return None

    def _records_of_change(self, name: str, change: ChangeRequest | None) -> Sequence[AuditRecord] | None:
        """Read the records since the change or its release was created; for a bulk change, of its stacks, too."""
        choice = record_choice.about_change(self._stack, name)
        if change is None or self._archive is None:
            return self._records(choice)
        since, release = change.metadata.creation_timestamp, change.spec.release
        if since and release:
            beginning = self._beginning(release, get_if_exists(self._app, Release, release))
            since = beginning and min(since, beginning)
        stacks = {row.stack for row in change.spec.releases or ()} if self._stack == self._root else set()
        return self._records(choice, since=since, also=stacks)

    def _last_uid(self, change: str, records: Sequence[AuditRecord] | None) -> str | None:
        """Return the UID of the last change with this name in the records."""
        subjects, wanted = (
            (each.spec.subject for each in reversed(records or ())),
            ("ChangeRequest", self._stack, change),
        )
        return next((each.uid for each in subjects if (each.kind, each.namespace, each.name) == wanted), None)

    def _not_in_cluster[T: Source](
        self, model: type[T], name: str, files: PrunedFiles, records: Sequence[AuditRecord] | None
    ) -> CliError:
        """Return the error for a missing release or change. It suggests the archive only if the object may be there."""
        word = "release" if model is Release else "change"
        advice = f"run {self._app.command(f'report {word} {name} {WITH_ARCHIVE}')}"
        if self._archive is None and any((model.__name__, name) in names_in(entry) for entry in files.entries()):
            return NotFoundError(f"{word} {name} has moved to the archive: {advice}")
        if model is ChangeRequest and self._last_uid(name, records) is not None:
            has_archive = archived_before(records or (), self._stack) is not None or any(files.entries())
            if self._archive is not None or not has_archive:
                advice = f"only its decisions are on record, so see {self._app.command(f'audit show {name}')}"
            return NotFoundError(f"change {name} was deleted: {advice}")
        if lost := next(describe_losses(self._stack, losses_in(records or (), self._stack)), None):
            return NotFoundError(f"{word} {name} was not found: check the name, but note that {lost}")
        has_all_records = records is not None and archived_before(records, self._stack) is None
        is_doubtful = self._archive is None and not has_all_records
        environments = list_all(self._app, Environment, self._stack) if is_doubtful else []
        is_removed = is_doubtful and not environments and any(each.spec.stack == self._stack for each in records or ())
        if is_removed or any(each.status.pruned for each in environments):
            return NotFoundError(describe_absence(word, self._stack, name))
        try:
            get(self._app, model, name)
        except NotFoundError as error:
            # The error lists similar names. Its advice to try the archive is dropped, as the archive lacks it.
            return NotFoundError(error.problem)
        return CliError(f"{word} {name} has just been created: try again")

    def _of_application(self, application: str) -> Material:
        releases = list_for_application(self._app, Release, application)
        promotions = list_for_application(self._app, Promotion, application)
        names = {None, *(each.metadata.name for each in releases)}
        names |= {each.spec.release_ref.name for each in promotions}
        changes = self._list(ChangeRequest, lambda item: _release_of(item) in names)
        return self._in_cluster({Release: releases, Promotion: promotions, ChangeRequest: changes})

    def _of_environments(self, environments: Collection[str], release: str | None = None) -> Material:
        """Read what was deployed to these environments, all promotions of ``release``, and all under a change."""

        def is_needed(item: Manifest) -> bool:
            is_there = at(item, "spec", "environmentRef", "name") in environments
            return is_there or _release_of(item) == release or bool(at(item, "status", "change"))

        promotions = self._list(Promotion, is_needed)
        names = {release, *(each.spec.release_ref.name for each in promotions)}

        def was_there(item: Manifest) -> bool:
            deployment_records = at(item, "status", "environments") or ()
            return item["metadata"]["name"] in names or any(
                at(each, "name") in environments for each in deployment_records
            )

        return self._in_cluster({Release: self._list(Release, was_there), Promotion: promotions})

    def _list[T: Source](self, model: type[T], is_needed: Callable[[Manifest], bool]) -> list[T]:
        return list(stream_all(self._app, model, self._stack, is_needed))

    def _in_cluster(self, narrowed: dict[type, Sequence[Any]]) -> Material:
        """Read the stack's objects with the user's rights. For the kinds in ``narrowed``, take the given ones."""
        app = self._app

        def listed[S: Source](model: type[S], namespace: str) -> Sequence[S] | None:
            if namespace == self._stack and model in narrowed:
                return narrowed[model]
            try:
                return list_all(app, model, namespace)
            except ForbiddenError:
                if namespace == self._stack:
                    raise
                return None

        m = read_material(listed, self._stack, self._root, app.now(), ZoneInfo("UTC"))
        return replace(m, zone=zone_of_calendars(calendars_of_stack(app, None, self._root, m.environments)))

    def _records(
        self,
        choice: record_choice.Choice,
        subjects: Collection[str] | None = None,
        since: datetime | None = None,
        also: Collection[str] = (),
    ) -> Sequence[AuditRecord] | None:
        """The needed records of the stack and of the operator; None if the user may not read them."""
        stack, root, self._since = self._stack, self._root, since
        try:
            trail = read_trail(
                self._app,
                root,
                self._archive,
                (stack, *also),
                choice,
                subjects=subjects,
                since=since,
                withheld=self._withheld,
            )
        except UnreachableError:
            raise
        except CliError as error:
            # A document must not look complete if the archive that was named cannot be read.
            if self._archive is not None and not isinstance(error, ForbiddenError):
                raise
            return None
        self._missing = trail.missing
        namespaces = trail.chains if stack == root else dict.fromkeys((stack, root))
        own = [*findings_about(stack, trail.unreadable), *findings_about(root, trail.unreadable)]
        for finding in trail.unreadable if stack == root else own:
            msg = f"record {finding.record} {finding.message}: see lockflight -n {stack} audit verify"
            raise CliError(msg)
        return [record for namespace in namespaces for record in trail.chains.get(namespace, [])]

    def _files(self, records: Sequence[AuditRecord] | None, stack: str | None = None) -> PrunedFiles:
        if records is None and self._archive is not None:
            files = pruned_files(self._app, self._root, stack or self._stack, self._archive, self._since)
            self._gaps = self._gaps if stack else files.gaps
            return files
        files = PrunedFiles(stack or self._stack, records or (), self._archive)
        # Parse all entries now, so that an unreadable one raises CliError here, and not while a document is built.
        sum(1 for _ in files.entries())
        return files

    def _around(self, files: PrunedFiles, m: Material, name: str | None) -> list[Pruned]:
        """Return the archived objects of a release, and of the application's other releases of the same time."""
        own = _named(files, name) if name else []
        release = next((each for each in with_archived(Release, m.releases, own) if each.metadata.name == name), None)
        if release is None:
            return own
        own = list(files.objects(lambda entry: is_of_release(entry, release)))
        application = release.spec.application
        names = {each.metadata.name for each in m.releases if each.spec.application == application}
        names |= {each.name for each in files.entries() if each.release and each.release.application == application}
        promotions = (p for p in with_archived(Promotion, m.promotions, own) if p.spec.release_ref.name == name)
        begin = min(each.metadata.creation_timestamp or m.now for each in (release, *own))
        end = _last_replaced(release, promotions) or m.now
        active = {each.name for each in files.entries() if each.name in names and overlaps(each, begin, end)}
        return [*own, *files.objects(lambda entry: entry.name in active and entry.name != name)]

    def _promotions_in(
        self, stack: str, change: ChangeRequest, records: Sequence[AuditRecord] | None
    ) -> list[Promotion]:
        """Return the promotions in another stack that can concern a bulk change."""

        def is_needed(item: Manifest) -> bool:
            return at(item, "spec", "environmentRef", "name") in change.spec.environments

        def was_active(entry: PrunedEntry) -> bool:
            return bool(names_in(entry) & under_changes) or entry.name in brought

        brought = {row.name for row in change.spec.releases or () if row.stack == stack}
        starts = (r for r in records or () if r.spec.stack == stack and r.spec.action is AuditAction.APPLIED)
        under_changes, files = subjects_of(starts), self._files(records, stack)
        in_cluster = list(stream_all(self._app, Promotion, stack, is_needed))
        return with_archived(Promotion, in_cluster, list(files.objects(was_active)))

    def _completed(self, m: Material, records: Sequence[AuditRecord] | None, archived: Sequence[Pruned]) -> Material:
        """Add the records and the archived objects to the material that was read from the cluster."""
        own_changes = [each for each in m.changes if each.metadata.namespace == self._stack]
        # A promotion can be in the archive while its release stays.
        named = {each.spec.release_ref.name for each in archived if isinstance(each, Promotion)}
        named -= {each.metadata.name for each in (*m.releases, *archived) if isinstance(each, Release)}
        releases = [*m.releases, *filter(None, (get_if_exists(self._app, Release, name) for name in sorted(named)))]
        return replace(
            m,
            releases=with_archived(Release, releases, archived),
            promotions=with_archived(Promotion, m.promotions, archived),
            changes=[*with_archived(ChangeRequest, own_changes, archived), *m.changes[len(own_changes) :]],
            # The records of a release that was brought back are about its earlier UID, too.
            others=[each for each in archived if isinstance(each, Release)],
            records=records,
            unread=(*m.unread, *(f"the archived audit records of {each}" for each in self._withheld)),
            archive_gaps=self._gaps,
            has_archive=self._archive is not None,
        )


def _named(files: PrunedFiles, release: str) -> list[Pruned]:
    return list(files.objects(lambda entry: entry.name == release))


def _holding(files: PrunedFiles, objects: set[Named]) -> list[Pruned]:
    """All archived objects of the releases to which these objects belong."""
    entries = [entry for entry in files.entries() if names_in(entry) & objects]
    releases, digests = {entry.name for entry in entries} - {""}, {entry.file for entry in entries}
    return list(files.objects(lambda entry: entry.name in releases or entry.file in digests))


def _in_environment(records: Iterable[AuditRecord], name: str, start: datetime | None, end: datetime) -> set[Named]:
    """Return the names of an environment's changes, its promotions in a period, and the deployments around it."""
    needed: list[AuditRecord] = []
    before, after = defaultdict[object, list[AuditRecord]](list), defaultdict[object, list[AuditRecord]](list)
    for record in records:
        spec, event = record.spec, Event.of(record.spec)
        is_earlier = start is not None and spec.instant < start
        if spec.subject.kind == "ChangeRequest":
            needed += [record] if not is_earlier and name in event.environments else []
        elif spec.subject.kind != "Promotion" or event.environment != name:
            continue
        elif not is_earlier and spec.instant < end:
            needed.append(record)
        elif spec.action is AuditAction.APPLIED:
            (before if is_earlier else after)[event.application].append(record)
    needed += (record for starts in before.values() for record in starts[-_NEIGHBORS:])
    needed += (record for starts in after.values() for record in starts[:_NEIGHBORS])
    return subjects_of(needed)


def _extent(change: ChangeRequest) -> object:
    """Return the fields that decide which records a change needs, to notice that others have to be read."""
    return change.metadata.creation_timestamp, change.spec.release, change.spec.releases


def _first_created(objects: Iterable[Pruned | None]) -> datetime | None:
    """Return the earliest creation time of the objects; None unless it is known for all of them."""
    times = [each.metadata.creation_timestamp if each else None for each in objects]
    return min(filter(None, times), default=None) if all(times) else None


def _needed_since(m: Material, environment: Environment, start: datetime, end: datetime) -> datetime | None:
    """Return from when a period's history needs records: since its promotions and changes began; None for all."""
    name, specs = environment.metadata.name, [each.spec for each in m.records or ()]
    in_period = [each for each in specs if start <= each.instant < end]
    # Only an earlier version may tell whether an edited or deleted rule has applied to the environment.
    versions = [each for each in specs if each.action is AuditAction.RULES_CHANGED and each.subject.kind in RULE_KINDS]
    known = {each.record.subject.uid for each in map(RulesChanged.of, versions) if each.generation == 1 and each.spec}
    known |= rules_of_environment(environment, m.records or ()) | {each.metadata.uid for each in m.environments}
    if any(start <= each.instant < end and each.subject.uid not in known for each in versions):
        return None
    own = (each for each in in_period if each.stack == m.stack and each.subject.kind in ("Promotion", "ChangeRequest"))
    here = [each.record for each in map(Event.of, own) if name in (each.environment, *each.environments)]
    uids = {each.subject.uid for each in here} | {each.under.uid for each in map(Applied.at, here) if each} - {""}
    objects: list[Pruned] = [*m.promotions, *m.changes]
    by_uid = {each.metadata.uid: each for each in objects}
    return _first_created(map(by_uid.get, uids)) if uids else start


def _last_replaced(release: Release, promotions: Iterable[Promotion]) -> datetime | None:
    """Return when the release had left all environments; None if that is not known."""
    replaced = {each.name: each.replaced_at for each in release.status.environments}
    started = (each.spec.environment_ref.name for each in promotions if each.status.execution is not None)
    times = [replaced.get(name) for name in (*replaced, *started)]
    return max(filter(None, times), default=release.metadata.creation_timestamp) if all(times) else None


def _subjects(own: Material, release: Release) -> set[str]:
    """The UIDs of the objects whose records a release note needs."""
    used = (use.promotion_uid for change in own.changes for use in change.status.used_by)
    return {
        release.metadata.uid,
        *used,
        *(p.metadata.uid for p in own.promotions),
        *(c.metadata.uid for c in own.changes),
    }


def _release_of(item: Manifest) -> Any:
    return at(item, "spec", "releaseRef", "name")
