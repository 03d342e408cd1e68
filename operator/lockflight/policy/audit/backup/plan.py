"""Plans a restore: decides whether each object of a backup comes back as it was, with less validity, or not at all.

The archived audit trail (``Trail``) may go on after the backup was made. Its later records are not signed, so they can
only take something away. For example, a change whose approval was withdrawn later is left out, and a release whose
promotion went on comes back on hold. The hub is the cluster in which the operator runs.
"""

from collections import defaultdict
from collections.abc import Container, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import datetime
from itertools import groupby
from typing import Any, Final

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import (
    API_VERSION,
    CREATOR_ANNOTATION,
    EDITORS_ANNOTATION,
    Decision,
    Manifest,
    Meta,
    Tier,
    abridged,
)
from lockflight.api.environment import Environment, UnknownTarget
from lockflight.api.governance import LONGEST
from lockflight.api.models import Living
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.api.restored import Origin
from lockflight.policy.audit.backup.debts import (
    LaterChange,
    last_version,
    later_changes,
    owed_by,
    rebuild,
    was_carried_out,
)
from lockflight.policy.audit.backup.format import Backup, BackupError
from lockflight.policy.audit.backup.objects import ManifestsByKey, ObjectKey, parse
from lockflight.policy.audit.backup.proof import EFFECTS, EffectOfRecord, Trail, describe
from lockflight.policy.audit.backup.serialized import Serialized
from lockflight.policy.audit.backup.what_ran import WhatRan, last_deployments, of_promotions
from lockflight.policy.audit.events import (
    DECISION_WORDS,
    Applied,
    Decided,
    DriftCorrected,
    Finished,
    Lost,
    RulesChanged,
)
from lockflight.policy.audit.rule_edits import DELETED_RULE_KEY, RULE_KINDS, rule_digest
from lockflight.policy.plans.model import Revision, short_digest
from lockflight.policy.plans.values.secrecy import has_stored_mask
from lockflight.policy.releases.builds import is_other_build
from lockflight.policy.releases.lasting_record import (
    digest_subject,
    recorded_failures,
    recorded_hold,
    with_earlier_failures,
)
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.supply_chain.scans.keeping import after_restore

Target = tuple[str, str, str]
"""Stack, environment, and application."""

_RESTRICTING: Final = ("ChangeSystem", "Cluster", "Environment", "FreezeWindow", "ReleaseCalendar")
"""Rules that cannot be left out, because less would be required without them."""
_KEPT_METADATA: Final = ("name", "namespace", "labels", "annotations", "managedFields")
_MAX_PROBLEMS: Final = 20


@dataclass(frozen=True, slots=True)
class RestoreNote:
    """Something that is not restored as it was, or that ran in an environment."""

    stack: str
    text: str


@dataclass(frozen=True, slots=True)
class Owing:
    """A change that was carried out and not closed, and cannot be restored as the backup has it."""

    key: ObjectKey
    debts: Sequence[str]
    """Empty if they are not known, or if it only has to be closed."""
    manifest: Manifest | None = None
    """The change as it is restored, which keeps its debts and permits nothing."""
    problem: str = ""
    """Why there is no manifest."""

    @property
    def note(self) -> RestoreNote:
        """A note on what the change owes, and where to go on."""
        _, namespace, name = self.key
        owes = f"still owes {', '.join(self.debts)}" if self.debts else "was carried out, and is not closed"
        result = (
            f"It is restored only for that, and permits nothing: see lockflight -n {namespace} why {name}"
            if self.manifest is not None
            else f"It cannot be restored ({self.problem}), so the CAB has to settle that outside of Lockflight"
        )
        return RestoreNote(namespace, f"{object_name(self.key)} {owes}. {result}")


@dataclass(slots=True)
class Survey:
    """What was found in the target clusters and in the archive before the restore is planned."""

    lost: set[Target] = field(default_factory=set)
    """Targets on the hub whose Helm releases no longer exist."""
    revisions: dict[tuple[str, str], list[Revision]] = field(default_factory=dict)
    """By stack and environment: Helm's storage in other clusters."""
    notes: list[RestoreNote] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    """Why nothing can be restored yet."""
    copies: dict[str, tuple[ChangeRequest, datetime]] = field(default_factory=dict)
    """By UID: the archive's last copy of a change with its time, if that is newer than the backup."""


@dataclass(slots=True)
class RestorePlan:
    """What a restore writes."""

    objects: Serialized = field(default_factory=Serialized)
    """With their origin, status, and generation."""
    owing: list[Owing] = field(default_factory=list)
    production: list[RestoreNote] = field(default_factory=list)
    """Notes on what ran in the environments of tier Production."""
    removals: list[ObjectKey] = field(default_factory=list)
    """Objects in the cluster that are outdated."""
    notes: list[RestoreNote] = field(default_factory=list)
    lost: dict[str, list[dict[str, str]]] = field(default_factory=dict)
    """By stack: namespace and name of the Helm releases that were lost with the hub."""

    def manifests(self) -> Iterator[Manifest]:
        """All that is written."""
        yield from self.objects
        yield from (each.manifest for each in self.owing if each.manifest is not None)

    def all_notes(self) -> list[RestoreNote]:
        """Return all notes. Those on production and on debts come first, because a long answer is cut off."""
        return [*self.production, *(each.note for each in self.owing), *self.notes]


def object_name(key: ObjectKey) -> str:
    """An object in a message."""
    return f"{key[0]} {key[1]}/{key[2]}"


def plan_restore(backup: Backup, trail: Trail, existing: Sequence[Manifest], survey: Survey) -> RestorePlan:
    """Plan the restore into a cluster with the objects ``existing``. Raises BackupError if these are in the way."""
    return _Planner(backup, trail, existing, survey).run()


class _Planner:
    def __init__(self, backup: Backup, trail: Trail, existing: Sequence[Manifest], survey: Survey) -> None:
        self._backup, self._trail, self._lost = backup, trail, survey.lost
        self._existing, self._manifests = ManifestsByKey(existing), ManifestsByKey(backup.objects)
        self._plan = RestorePlan(notes=list(survey.notes))
        self._revisions, self._copies = survey.revisions, survey.copies
        self._later_changes = later_changes(trail)
        self._owing: dict[ObjectKey, Owing] = {}
        self._problems: list[str] = []
        self._untracked = {*survey.lost, *_deployed_later(trail)}
        """Targets of which the backup does not know what runs there."""
        self._versions = {
            (spec.subject.kind, spec.subject.namespace, spec.subject.name): spec
            for spec in trail.later
            if spec.action is AuditAction.RULES_CHANGED and spec.subject.kind in RULE_KINDS
        }
        """The last version of each rule that changed after the backup."""
        self._restrictions = {
            (spec.subject.kind, spec.subject.namespace, spec.subject.name): spec
            for spec in trail.later
            if EFFECTS.get(spec.action) is EffectOfRecord.RESTRICTS
        }
        """The last record of each hold that was set or ended after the backup, and of evidence that failed."""
        self._promotions: dict[str, tuple[str, str, str]] = {}
        """By UID: stack, release, and environment."""
        self._refused = _refused_later(trail)
        self._unsettled = self._unsettled_promotions()
        """By stack, release, and environment: why its promotion there is not restored, and has to be repeated."""
        self._unrecorded: set[tuple[str, str, str]] = set()
        """Stack, release, and environment of deployments that only the target cluster shows."""
        for (stack, environment), revisions in survey.revisions.items():
            self._find_unrecorded(stack, environment, revisions)
        self._left_out = {uid for uid, place in self._promotions.items() if place in self._unsettled}

    def run(self) -> RestorePlan:
        self._keep_debts()
        for key in sorted((self._manifests.keys() | self._versions.keys()) - self._owing.keys()):
            obj = self._manifests.parsed_at(key)
            if obj is None and key in self._manifests:
                self._unreadable(key)
            elif key[0] in _RESTRICTING:
                self._rule(key, obj)
            elif obj is None:
                self._note(key, "is not restored, because it was created after the backup")
            elif objection := self._objection(obj):
                self._leave_out(key, obj, objection)
            else:
                self._restore(key, obj)
        self._note_later_objects()
        self._note_what_ran()
        for event in of_promotions(self._trail.later):
            # What was deployed to the hub itself after the backup was lost with it.
            for component in event.components if event.namespace and not event.cluster else ():
                self._lose(event.record.stack, event.namespace, component.helm_release)
        if self._problems:
            raise BackupError(abridged(self._problems, _MAX_PROBLEMS, "\n"))
        return self._plan

    def _keep_debts(self) -> None:
        """Plan the changes that were carried out and not closed, unless they are restored as the backup has them."""
        signed = {each.metadata.uid: each for each in self._manifests.parsed(ChangeRequest) if self._objection(each)}
        earlier = (LaterChange((c.kind, c.metadata.namespace, c.metadata.name), uid) for uid, c in signed.items())
        # Of two changes with the same name, the later one comes last.
        for uid, later in ({each.uid: each for each in earlier} | self._later_changes).items():
            change, last = signed.get(uid), last_version(later, self._copies.get(uid))
            if later.is_closed or (change is not None and change.status.phase is ChangePhase.CLOSED):
                continue
            if was_carried_out(last or change, later) and (change or not self._manifests.has_uid(later.key, later.uid)):
                self._owing[later.key] = self._with_debts_only(later, change, last)
        self._plan.owing = [self._owing[key] for key in sorted(self._owing)]

    def _with_debts_only(self, later: LaterChange, signed: ChangeRequest | None, last: ChangeRequest | None) -> Owing:
        key, existing = later.key, self._existing.get(later.key)
        is_there = self._existing.has_uid(key, later.uid)
        try:
            change, debts_only = rebuild(later, signed, last, self._trail, self._backup.at)
        except (ValueError, LookupError, TypeError) as error:
            self._plan.removals += [key] if is_there else []
            known, problem = last or signed, f"its records are not complete: {str(error).splitlines()[0]}"
            return Owing(key, owed_by(known) if known else (), problem=problem)
        if existing is not None and not is_there and not _same_spec(existing, change):
            self._problems.append(f"{object_name(key)} has the name of a change that has to be restored: delete it")
        manifest = self._with_origin(change.dump(), change.metadata)
        manifest["restored"]["debtsOnly"] = debts_only.dump()
        if signed is not None and (managers := self._manifests[key]["metadata"].get("managedFields")):
            manifest["metadata"]["managedFields"] = managers
        return Owing(key, owed_by(change), _with_lost_writes(manifest))

    def _unsettled_promotions(self) -> dict[tuple[str, str, str], str]:
        """Return why a result in the backup is in doubt, by stack, release, and environment."""
        unsettled: dict[tuple[str, str, str], str] = {}
        for event in of_promotions(self._trail.later):
            if (spec := event.record).subject.uid not in self._refused:
                place = (spec.stack, event.release, event.environment)
                unsettled.setdefault(place, f"a promotion went on after the backup ({describe(spec)})")
        for obj in map(parse, self._backup.objects):
            if isinstance(obj, Promotion) and obj.metadata.uid not in self._refused:
                self._promotions[obj.metadata.uid] = _place(obj)
                is_under_way = obj.status.execution is not None and not obj.status.has_ended
                objection = self._trail.objection(obj)
                if objection is None and is_under_way and _target(obj) in self._untracked:
                    objection = "what it deployed no longer runs"
                if objection is not None:
                    unsettled.setdefault(_place(obj), f"promotion {obj.metadata.name}: {objection}")
            elif isinstance(obj, Release):
                for row in obj.status.environments:
                    if not self._trail.proves(row):
                        place = (obj.metadata.namespace, obj.metadata.name, row.name)
                        unsettled.setdefault(place, "the audit trail does not prove that it passed there")
        return unsettled

    def _find_unrecorded(self, stack: str, environment: str, revisions: Sequence[Revision]) -> None:
        """Note deployments that only Helm's labels show. Those prove nothing, so they only take something away."""
        known = {row.promotion_uid for obj in self._manifests.parsed(Environment, stack) for row in obj.status.targets}
        newest = {each.helm_release: each for each in sorted(revisions, key=lambda each: each.revision)}
        for revision in newest.values():
            uid = revision.promotion_uid
            if not uid or uid in known or uid in self._trail.started or uid in self._trail.later_by_uid:
                continue
            releases = list(self._manifests.parsed(Release, stack))
            where = f"revision {revision.revision} of {revision.helm_release} in {environment}"
            self._plan.notes.append(
                RestoreNote(stack, f"Helm has {where} of stack {stack}, but the archive has no record of it")
            )
            applications = {r.spec.application for r in releases}
            owners = [name for name in applications if revision.helm_release.startswith(f"{name}-")]
            self._untracked.add((stack, environment, max(owners, key=len, default="")))
            for release in releases:
                if short_digest(release.status.digest or "") == revision.release_digest:
                    place = (stack, release.metadata.name, environment)
                    self._unrecorded.add(place)
                    self._unsettled.setdefault(place, f"it was deployed after the backup, as {where}")

    def _reason(self, promotion: Promotion) -> str | None:
        if (end := self._refused.get(promotion.metadata.uid)) is not None:
            return f"it was rejected after the backup ({describe(end)}): {Finished.of(end).message}"
        return self._unsettled.get(_place(promotion))

    def _objection(self, obj: Living) -> str | None:
        if isinstance(obj, Promotion):
            return self._reason(obj)
        objection = self._trail.objection(obj)
        if objection is None and isinstance(obj, ChangeRequest):
            spec, has_ended = obj.spec, obj.status.has_ended
            named = {(obj.metadata.namespace, spec.release), *((row.stack, row.name) for row in spec.releases or ())}
            for stack, release, environment in sorted(self._unrecorded):
                if not has_ended and (stack, release) in named and environment in spec.environments:
                    return f"Helm's storage shows that it was used in {environment} after the backup"
            for use in obj.status.used_by:
                if not use.finished and use.promotion_uid in self._left_out:
                    return f"its approval may have been used up in {use.environment}"
        return objection

    def _restore(self, key: ObjectKey, obj: Living) -> None:
        manifest = self._with_origin(self._manifests[key], obj.metadata)
        if isinstance(obj, Promotion) and obj.status.execution is not None and _target(obj) in self._untracked:
            manifest["restored"].setdefault("untrackedSince", _timestamp(self._backup.at))
        if isinstance(obj, Release):
            self._add_later_failures(key, obj, manifest)
            self._add_later_findings(key, obj, manifest)
            self._add_later_hold(key, obj, manifest)
            self._limit_release(key, obj, manifest)
        if key in self._existing and not self._is_restored(key) and not _same_spec(self._existing[key], obj):
            self._problems.append(f"{object_name(key)} exists with another spec than in the backup: delete it")
        self._plan.objects.append(_with_lost_writes(manifest))

    def _lose(self, stack: str, namespace: str, helm_release: str) -> None:
        lost, row = self._plan.lost.setdefault(stack, []), Lost(namespace=namespace, helm_release=helm_release).dump()
        if row not in lost:
            lost.append(row)

    def _add_later_failures(self, key: ObjectKey, release: Release, manifest: dict[str, Any]) -> None:
        subject = digest_subject(release)
        last = self._restrictions.get((subject.kind, subject.namespace, subject.name))
        own = (each for each in recorded_failures(last) if not is_other_build(each.build, release))
        failures = with_earlier_failures(release, own).status.earlier_failures
        if last is not None and failures and failures != release.status.earlier_failures:
            manifest["status"]["earlierFailures"] = [each.dump() for each in failures]
            self._note(
                key, f"has evidence that failed after the backup ({describe(last)}), so changes need approval again"
            )

    def _add_later_findings(self, key: ObjectKey, release: Release, manifest: dict[str, Any]) -> None:
        status = after_restore(release, self._trail.later).status
        if status != release.status:
            manifest["status"].pop("scans", None)
            manifest["status"] |= status.dump({"scans", "evidence"})
            self._note(key, "gets the findings and the withdrawals of waivers that were recorded after the backup")

    def _add_later_hold(self, key: ObjectKey, release: Release, manifest: dict[str, Any]) -> None:
        """Add a hold that was set after the backup. A later record never ends a hold that the backup has."""
        last, metadata = self._restrictions.get(key), manifest["metadata"]
        if last is None:
            return
        hold = recorded_hold(last)
        if hold is not None:
            self._note(key, f"was put on hold after the backup, and stays so ({describe(last)}): {hold.reason}")
        elif release.hold is not None:
            self._note(key, f"is on hold as in the backup, although that ended later ({describe(last)})")
        if in_force := hold or release.hold:
            manifest["spec"]["hold"] = in_force.dump()
        # Records of holds are told apart by generation, so no later one may get the number of an earlier one.
        is_same_object = last.subject.uid == release.metadata.uid
        recorded = int(last.key.removeprefix("generation/")) if is_same_object else metadata["generation"] + 1
        metadata["generation"] = recorded if hold == in_force else recorded + 1

    def _limit_release(self, key: ObjectKey, release: Release, manifest: dict[str, Any]) -> None:
        """Remove the release's results that are in doubt, and put it on hold so that it is not promoted there again."""
        _, stack, name = key
        unsettled = {place[2]: reason for place, reason in self._unsettled.items() if place[:2] == (stack, name)}

        def limited(row: DeploymentRecord) -> DeploymentRecord:
            if row.name in unsettled:
                return row.with_fields(verified_at=None, signed_off_at=None, running_since=None, longest_soak="0s")
            is_untracked = (stack, row.name, release.spec.application) in self._untracked
            return row.with_fields(running_since=None) if is_untracked else row

        rows = tuple(map(limited, release.status.environments))
        if rows != release.status.environments:
            manifest["status"]["environments"] = [row.dump() for row in rows]
        if not all(self._trail.proves(each.as_deployment_record()) for each in release.status.earlier_passages or ()):
            del manifest["status"]["earlierPassages"]
        for environment, reason in sorted(unsettled.items()):
            self._note(key, f"is on hold, and does not count as having passed {environment}: {reason}")
        if unsettled and not manifest["spec"].get("hold"):
            # Otherwise it would be promoted there again automatically.
            reason = (
                f"restored from backup {self._backup.name}, which lacks its result in {', '.join(sorted(unsettled))}"
            )
            manifest["spec"]["hold"] = {"reason": reason[:1024]}
            manifest["metadata"]["generation"] += 1

    def _rule(self, key: ObjectKey, obj: Living | None) -> None:
        version, existing = self._versions.get(key), self._existing.get(key)
        if version is not None and version.key == DELETED_RULE_KEY:
            if existing is not None:
                self._problems.append(f"{object_name(key)} was deleted after the backup: delete it here, too")
            return
        if version is not None:
            self._changed_rule(key, obj, version)
        elif obj is not None:
            if existing is not None and not _same_spec(existing, obj):
                self._problems.append(
                    f"{object_name(key)} differs from the backup: install it as it was, and change it after the restore"
                )
            self._add_rule(key, obj, self._with_origin(self._manifests[key], obj.metadata))

    def _changed_rule(self, key: ObjectKey, obj: Living | None, version: AuditRecordSpec) -> None:
        """Restore a rule that was edited after the backup. The edit's record is unsigned, so a person must apply it."""
        recorded = _recorded_rule(version)
        later = parse(recorded)
        # A freeze that the backup does not have can only restrict.
        source = self._existing.get(key, recorded if obj is None and key[0] == "FreezeWindow" else None)
        if later is None or source is None or not _is_version(source, later, version):
            secrets = (
                ", with the real secrets in place of their masks"
                if has_stored_mask(RulesChanged.of(version).dump())
                else ""
            )
            self._problems.append(
                f"{object_name(key)} changed after the backup ({describe(version)}): apply that version, whose spec is "
                f"in this record of the archive{secrets}"
            )
            return
        is_same_object = obj is not None and obj.metadata.uid == version.subject.uid
        original = obj if obj is not None and is_same_object else later
        manifest = self._with_origin(source, original.metadata)
        manifest["status"] = deepcopy(self._manifests[key].get("status", {})) if is_same_object else {}
        manifest["metadata"]["generation"] = later.metadata.generation
        # Whoever wrote any version cannot approve it.
        known = (later.metadata, original.metadata, Meta.model_validate(source["metadata"]))
        authors = {name for meta in known for name in (meta.creator, *meta.editors) if name}
        stamps = {CREATOR_ANNOTATION: original.metadata.creator, EDITORS_ANNOTATION: "\n".join(sorted(authors))}
        annotations = manifest["metadata"].get("annotations", {}) | stamps
        manifest["metadata"]["annotations"] = {name: value for name, value in annotations.items() if value}
        self._add_rule(key, original, manifest)

    def _add_rule(self, key: ObjectKey, obj: Living, manifest: dict[str, Any]) -> None:
        """Add a rule to the plan.

        If its approvals are outdated or unproven, raise its generation so that none counts.
        """
        status = manifest["status"]
        if objection := self._trail.objection(obj):
            # A stricter version may have replaced the one that was in force.
            stays = self._trail.keeps_version_in_force(obj)
            in_force = None if stays else status.pop("inForce", None)
            if in_force and in_force["generation"] != manifest["metadata"]["generation"]:
                # The record of this generation says that the earlier one stays in force.
                manifest["metadata"]["generation"] += 1
            # New entries must not take the place of recorded ones. In a new generation, none of the old ones counts.
            for spec in self._trail.later_by_uid.get(obj.metadata.uid, ()):
                _add_recorded_decision(status, spec)
            last = max((row.get("generation", 0) for row in status.get("approvals", ())), default=0)
            manifest["metadata"]["generation"] = max(manifest["metadata"]["generation"], last + 1)
            needs = (
                "has an edit that has to be approved" if stays else "has to be approved again, if it needs approvals"
            )
            self._note(key, f"{needs}: {objection}")
        if isinstance(obj, Environment):
            self._forget_targets(key, obj, status)
            self._mark_unknown_targets(key, obj, status)
        self._plan.objects.append(manifest)

    def _forget_targets(self, key: ObjectKey, environment: Environment, status: dict[str, Any]) -> None:
        _, stack, name = key
        gone = {
            row.application for row in environment.status.targets if (stack, name, row.application) in self._untracked
        }
        for row in environment.status.targets:
            if (stack, name, row.application) in self._lost:
                for revision in row.revisions:
                    self._lose(stack, row.namespace, revision.helm_release)
        for rows in ("targets", "leftBehind", "drift", "configuration"):
            if gone and isinstance(status.get(rows), list):
                status[rows] = [row for row in status[rows] if row.get("application") not in gone]

    def _mark_unknown_targets(self, key: ObjectKey, environment: Environment, status: dict[str, Any]) -> None:
        """List the applications whose version is not known, or the board would say that nothing runs."""
        _, stack, name = key
        versions = {
            start.application: None if start.if_readable("action") is Action.REMOVE else start.version or None
            for start in map(Applied.at, self._trail.later)
            if start and (start.record.stack, start.environment) == (stack, name)
        }
        unknown = {each.application: each for each in environment.status.unknown_targets or ()}
        for *place, application in sorted(self._untracked - self._lost):
            if place == [stack, name] and application:
                unknown[application] = UnknownTarget(application=application, last_started=versions.get(application))
        if unknown:
            status["unknownTargets"] = [each.dump() for each in unknown.values()]

    def _unreadable(self, key: ObjectKey) -> None:
        if key[0] in _RESTRICTING and key not in self._existing:
            self._problems.append(f"{object_name(key)} in the backup cannot be read: create it as it should be")
        self._note(key, "is not restored, because it cannot be read")

    def _leave_out(self, key: ObjectKey, obj: Living, reason: str) -> None:
        self._note(key, f"is not restored: {reason}")
        if self._existing.has_uid(key, obj.metadata.uid):
            self._plan.removals.append(key)

    def _note_later_objects(self) -> None:
        subjects = (spec.subject for spec in self._trail.later if spec.subject.kind == "ChangeRequest")
        later = {(each.kind, each.namespace, each.name) for each in subjects}
        later |= {("Release", each.record.stack, each.release) for each in of_promotions(self._trail.later)}
        for key in sorted(later - self._manifests.keys() - self._owing.keys()):
            self._note(key, "is not restored, because it was created after the backup")

    def _note_what_ran(self) -> None:
        environments = sorted(
            self._manifests.parsed(Environment), key=lambda e: (e.metadata.namespace, e.metadata.name)
        )
        baselines = [each for each in environments if each.metadata.namespace == self._backup.root]
        ends = _last_ends(self._trail, self._refused)
        for stack, grouped in groupby(environments, key=lambda each: each.metadata.namespace):
            own, listed = list(grouped), self._manifests.parsed(Release, stack)
            later = {each.metadata.name: last_deployments(self._trail, each) for each in own}
            needed = {row.release for each in own for row in each.status.targets}
            needed |= {last.release for events in later.values() for last in events.values()}
            releases = {r.metadata.name: r for r in listed if r.metadata.name in needed}
            held = {name for name, each in releases.items() if self._is_held_by_people(each)}
            unsettled = defaultdict[str, dict[str, str | None]](dict)
            for _, release, place in sorted(each for each in self._unsettled if each[0] == stack):
                unsettled[release][place] = ends.get((stack, release, place))
            for environment in own:
                name = environment.metadata.name
                rules = merge_baseline(environment, baseline_for_tier(baselines, environment.spec.tier), own).spec
                unknown = {each[2] for each in self._untracked - self._lost if each[:2] == (stack, name) and each[2]}
                ran = WhatRan(
                    environment=environment,
                    takes_emergencies=bool(rules.change_control and rules.change_control.emergency),
                    releases=releases,
                    later=later[name],
                    lost={each[2] for each in self._lost if each[:2] == (stack, name)},
                    unknown=unknown | {each.application for each in environment.status.unknown_targets or ()},
                    held=held,
                    unsettled=unsettled,
                    found={each.helm_release for each in self._revisions.get((stack, name), ())},
                )
                notes = self._plan.production if rules.tier is Tier.PRODUCTION else self._plan.notes
                notes.extend(RestoreNote(stack, f"Environment {stack}/{name} {line}") for line in ran.lines())

    def _is_held_by_people(self, release: Release) -> bool:
        last = self._restrictions.get(("Release", release.metadata.namespace, release.metadata.name))
        return release.hold is not None or (last is not None and recorded_hold(last) is not None)

    def _is_restored(self, key: ObjectKey) -> bool:
        return bool(self._existing[key].get("restored", {}).get("backup") == self._backup.name)

    def _with_origin(self, manifest: Manifest, original: Meta) -> dict[str, Any]:
        """A copy of the manifest that can be created, with the identity of ``original``."""
        created_at = original.creation_timestamp or self._backup.at
        origin = Origin(backup=self._backup.name, uid=original.uid, created_at=created_at).dump()
        metadata = {name: manifest["metadata"][name] for name in _KEPT_METADATA if name in manifest["metadata"]}
        return deepcopy(
            {
                "apiVersion": API_VERSION,
                "kind": manifest["kind"],
                "metadata": metadata | {"generation": original.generation},
                "spec": manifest["spec"],
                "status": manifest.get("status", {}),
                "restored": manifest.get("restored", {}) | origin,
            }
        )

    def _note(self, key: ObjectKey, text: str) -> None:
        self._plan.notes.append(RestoreNote(key[1], f"{object_name(key)} {text}"))


def _place(promotion: Promotion) -> tuple[str, str, str]:
    return promotion.metadata.namespace, promotion.spec.release_ref.name, promotion.spec.environment_ref.name


def _target(promotion: Promotion) -> Target:
    return promotion.metadata.namespace, promotion.spec.environment_ref.name, promotion.application


def _with_lost_writes(manifest: dict[str, Any]) -> dict[str, Any]:
    """Mark an open guard's list of writes as incomplete: the objects that would show them were lost with the hub."""
    for opening in manifest["status"].get("openings") or ():
        if "closedAt" not in opening and not cluster_of(opening["namespace"]):
            opening["incomplete"] = "what was written before the hub was lost"
    return manifest


def _refused_later(trail: Trail) -> dict[str, AuditRecordSpec]:
    """By UID: the ends of the promotions that a gate has rejected before they began.

    They have changed nothing, and the gate would reject another one for as long as its cause lasts.
    """
    started = trail.started | {spec.subject.uid for spec in trail.later if spec.action is AuditAction.APPLIED}
    ends = (spec for spec in trail.later if spec.action is AuditAction.FINISHED and spec.subject.kind == "Promotion")
    return {
        spec.subject.uid: spec
        for spec in ends
        if Finished.of(spec).if_readable("phase") is Phase.REJECTED and spec.subject.uid not in started
    }


def _last_ends(trail: Trail, ignored: Container[str]) -> dict[tuple[str, str, str], str | None]:
    """By stack, release, and environment: the phase in which the last promotion has ended, unless it has succeeded."""
    ends: dict[tuple[str, str, str], str | None] = {}
    for event in of_promotions(trail.later):
        spec, end = event.record, Finished.at(event.record)
        if (end or spec.action is AuditAction.APPLIED) and spec.subject.uid not in ignored:
            # A phase that this version does not know is no success, and must not prevent the restore.
            phase = (end.if_readable("phase") or "Unknown") if end else None
            ends[spec.stack, event.release, event.environment] = None if phase is Phase.SUCCEEDED else phase
    return ends


def _deployed_later(trail: Trail) -> Iterator[Target]:
    """The targets in which Helm ran after the backup."""
    for spec in trail.later:
        if spec.action is AuditAction.DRIFT_CORRECTED:
            yield spec.stack, spec.subject.name, DriftCorrected.of(spec).application
        elif spec.subject.kind == "Promotion":
            start = Applied.at(spec) or (trail.applied(spec.subject.uid) if spec.by is None else None)
            if start is not None:
                yield spec.stack, start.environment, start.application


def _same_spec(manifest: Manifest, obj: Living) -> bool:
    other = parse({**manifest, "status": {}})
    return other is not None and rule_digest(other) == rule_digest(obj)


def _is_version(manifest: Manifest, recorded: Living, version: AuditRecordSpec) -> bool:
    """Whether the manifest is the recorded version of a rule. If the record masks secrets, its digest decides."""
    if not has_stored_mask(RulesChanged.of(version).spec):
        return _same_spec(manifest, recorded)
    other = parse({**manifest, "status": {}})
    return other is not None and rule_digest(other) == RulesChanged.of(version).digest


def _recorded_rule(version: AuditRecordSpec) -> Manifest:
    subject, edit = version.subject, RulesChanged.of(version)
    stamps = {CREATOR_ANNOTATION: edit.creator, EDITORS_ANNOTATION: "\n".join(edit.editors)}
    metadata = {
        "name": subject.name,
        "namespace": subject.namespace,
        "uid": subject.uid,
        "generation": edit.generation or 1,
        "creationTimestamp": version.at,
        "annotations": {name: value for name, value in stamps.items() if value},
    }
    return {"apiVersion": API_VERSION, "kind": subject.kind, "metadata": metadata, "spec": edit.spec}


def _add_recorded_decision(status: dict[str, Any], spec: AuditRecordSpec) -> None:
    """Append the record's decision to a rule's approvals, if it is the next. In a full list, it replaces the last."""
    approvals, removed = status.get("approvals", []), status.get("removedApprovals") or {"count": 0}
    if spec.action not in DECISION_WORDS or Decided.of(spec).index != len(approvals) + removed["count"]:
        return
    if len(approvals) >= LONGEST:
        approvals = approvals[:-1]
        kept = removed.get("kept", [])[: len(approvals)]
        kept += [index + removed["count"] for index in range(len(kept), len(approvals))]
        status["removedApprovals"] = {"count": removed["count"] + 1, "until": _timestamp(spec.instant), "kept": kept}
    status["approvals"] = [*approvals, Decided.of(spec).as_model(Decision).dump()]


def _timestamp(at: datetime) -> str:
    return f"{at:%Y-%m-%dT%H:%M:%SZ}"
