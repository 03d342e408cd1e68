"""What the delivery figures are computed from: the audit trail, so that deleting an object changes none of them.

The records are read back as outlines: objects with only the fields that ``policy.delivery`` looks at. An object in the
cluster counts only where the trail does not tell: it has not ended, or its records are archived or may not be read.
"""

import json
import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.analysis import AnalysisState
from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.formats import records as older
from lockflight.policy.audit.losses import Gap, Loss, losses_after, unaccepted

_Facts = Mapping[str, Any]

_LINKS: Final = (AuditAction.ARCHIVED, AuditAction.IMPORTED)
_OF_PROMOTIONS: Final = (
    AuditAction.APPLIED,
    AuditAction.VERIFIED,
    AuditAction.MEASURED,
    AuditAction.ROLLED_BACK,
    AuditAction.FINISHED,
)
DELIVERY_ACTIONS: Final = (*_OF_PROMOTIONS, *_LINKS)
"""Other records need not be read."""


def is_back_out(start: AuditRecordSpec) -> bool:
    """Whether it is a rollback under the change that it reverts, on the approvals of that deployment."""
    return any(verdict.get("reason") == reasons.BACK_OUT for verdict in start.facts.get("verdicts") or ())


def is_uninstall_rollback(record: AuditRecordSpec) -> bool:
    """Whether it is the start or the end of a removal that rolls back a first deployment."""
    facts = record.facts.get("course") or record.facts
    return bool((facts.get("authorization") or {}).get("undoesInstallation"))


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveryHistory:
    """The objects of one stack as ``policy.delivery`` takes them. An outline of a promotion is named by its UID."""

    promotions: Sequence[Promotion]
    releases: Mapping[str, Release]
    changes: Mapping[str, ChangeRequest]


class DeliveryRecords:
    """Collects the outlines from the records of one stack, which must be added in the order in which they were sealed.

    The operator keeps them for all stacks, so each is held as JSON, of less than a kilobyte.
    """

    def __init__(self, records: Iterable[AuditRecordSpec] = (), *, only_production: bool = False) -> None:
        self._only_production = only_production
        self._production: set[str] = set()
        self._promotions: dict[str, bytes] = {}
        self._releases: dict[str, str] = {}
        self._changes: dict[str, str] = {}
        self._last_change_named: dict[str, str] = {}
        self._first: tuple[int, datetime] | None = None
        self._has_link = False
        self.losses: tuple[Loss, ...] = ()
        self.stack = ""
        self.has_unreadable = False
        """Whether something was left out, because it is not in a form that this version knows."""
        for spec in records:
            self.add(spec)

    @property
    def archived_before(self) -> datetime | None:
        """Since when it has the records, if earlier ones are only in the archive."""
        first = self._first
        return first[1] if self._has_link and first and unaccepted(Gap(1, first[0] - 1), self.losses) else None

    def add(self, spec: AuditRecordSpec) -> None:
        """Note what a record says. It never raises, because figures must not keep the trail from being written."""
        self.stack, self.losses = spec.stack, losses_after(spec, self.losses)
        self._first = self._first or (spec.sequence, spec.instant)
        self._has_link |= spec.action in _LINKS
        try:
            if spec.subject.kind == "Promotion" and spec.action in _OF_PROMOTIONS:
                self._add_to_promotion(spec)
            elif spec.subject.kind == "ChangeRequest" and spec.action is AuditAction.FINISHED:
                self._add_change(spec)
        except AttributeError, KeyError, TypeError:
            self.has_unreadable = True

    def history(
        self,
        promotions: Iterable[Promotion],
        releases: Iterable[Release],
        changes: Iterable[ChangeRequest],
        environments: Collection[str] | None = None,
    ) -> DeliveryHistory:
        """What was recorded, and these objects of the stack where the records do not tell.

        With ``environments``, it leaves out what was recorded about the releases that were never promoted to them.
        """
        changes_by_name = {each.metadata.name: each for each in changes}
        last_named = self._last_change_named | {name: each.metadata.uid for name, each in changes_by_name.items()}
        by_uid = {each.metadata.uid: each for each in promotions}
        needed = None if environments is None else self._promoted_to(environments, by_uid.values())
        for uid, packed in self._promotions.items():
            outline = _unpacked(packed)
            if needed is not None and outline["spec"]["releaseRef"]["name"] not in needed:
                continue
            status, change_uid = outline["status"], outline.pop("changeUID", None)
            if change_uid and last_named.get(status.get("change")) != change_uid:
                # A later change has taken its name.
                status["change"] = change_uid
            lacks_start = "execution" in status and "authorization" not in status
            is_whole = "phase" in status and not lacks_start
            if (is_whole or uid not in by_uid) and (promotion := self._read(Promotion, outline)):
                by_uid[uid] = promotion
        releases_by_name = {each.metadata.name: each for each in releases}
        for name, text in self._releases.items():
            recorded = self._read(Release, json.loads(text)) if needed is None or name in needed else None
            if recorded is not None and not _is_same(recorded, releases_by_name.get(name)):
                releases_by_name[name] = recorded
        for uid, text in self._changes.items():
            if change := self._read(ChangeRequest, json.loads(text)):
                changes_by_name[uid] = change
        return DeliveryHistory(promotions=tuple(by_uid.values()), releases=releases_by_name, changes=changes_by_name)

    def _promoted_to(self, environments: Collection[str], promotions: Iterable[Promotion]) -> set[str]:
        specs = (_unpacked(packed)["spec"] for packed in self._promotions.values())
        recorded = {each["releaseRef"]["name"] for each in specs if each["environmentRef"]["name"] in environments}
        return recorded | {p.spec.release_ref.name for p in promotions if p.spec.environment_ref.name in environments}

    def _read[T: (Promotion, Release, ChangeRequest)](self, model: type[T], outline: _Facts) -> T | None:
        try:
            return model.model_validate(outline)
        except ValueError:
            self.has_unreadable = True
            return None

    def _add_to_promotion(self, spec: AuditRecordSpec) -> None:
        facts, uid = spec.facts, spec.subject.uid
        if facts.get("tier") == Tier.PRODUCTION:
            self._production.add(facts["environment"])
        if self._only_production and facts.get("environment") not in self._production:
            return
        if uid not in self._promotions and spec.action not in (AuditAction.APPLIED, AuditAction.FINISHED):
            return
        outline = _unpacked(self._promotions[uid]) if uid in self._promotions else _promotion(spec)
        outline["status"] = _with_record(outline["status"], spec)
        if spec.action is AuditAction.APPLIED:
            if change_uid := (facts.get("change") or {}).get("uid"):
                outline["changeUID"] = self._last_change_named[outline["status"].get("change", "")] = change_uid
            if "version" in facts and "creationTimestamp" not in self._recorded_release(facts["release"]):
                self._releases[facts["release"]] = json.dumps(_release(spec))
        # An outline is rewritten with each record, so it is only worth compressing at the end.
        level = zlib.Z_BEST_SPEED if spec.action is AuditAction.FINISHED else zlib.Z_NO_COMPRESSION
        self._promotions[uid] = zlib.compress(json.dumps(outline).encode(), level)

    def _recorded_release(self, name: str) -> _Facts:
        """Its metadata. A release that was deleted and created again keeps the time at which it was first deployed."""
        metadata: _Facts = json.loads(self._releases[name])["metadata"] if name in self._releases else {}
        return metadata

    def _add_change(self, spec: AuditRecordSpec) -> None:
        """Of a change, only which of its deployments were rolled back is missing in the records of promotions."""
        facts, uid = spec.facts, spec.subject.uid
        uses = [
            _only(use, "environment", "promotionUID", "planDigest", "at", "rolledBackBy")
            for use in facts.get("usedBy") or ()
            if use.get("rolledBackBy")
        ]
        if uses:
            described = _only(facts, "type", "title", "environments") | {"reason": facts["title"]}
            metadata = {"name": uid, "namespace": spec.stack, "uid": uid}
            self._changes[uid] = json.dumps({"metadata": metadata, "spec": described, "status": {"usedBy": uses}})


def _only(facts: _Facts, *keys: str) -> dict[str, Any]:
    return {key: facts[key] for key in keys if facts.get(key) is not None}


def _is_same(recorded: Release, existing: Release | None) -> bool:
    """Whether the release in the cluster is the recorded one, as far as the record tells."""
    return existing is not None and recorded.metadata.creation_timestamp in (None, existing.metadata.creation_timestamp)


def _release(start: AuditRecordSpec) -> dict[str, Any]:
    facts = start.facts
    origin = facts.get("origin") or {}
    spec = _only(facts, "application", "version") | _only(origin, "type", "train")
    if not origin and (facts.get("commit") or {}).get("hotfix"):
        spec["type"] = ReleaseType.HOTFIX
    if source := _only(origin, "committedAt"):
        spec["source"] = source
    created = {"creationTimestamp": origin["createdAt"]} if "createdAt" in origin else {}
    return {"metadata": {"name": facts["release"], "namespace": start.stack, **created}, "spec": spec}


def _promotion(spec: AuditRecordSpec) -> dict[str, Any]:
    facts, uid = spec.facts, spec.subject.uid
    refs = {"releaseRef": {"name": facts["release"]}, "environmentRef": {"name": facts["environment"]}}
    metadata = {"name": uid, "namespace": spec.stack, "uid": uid}
    return {"metadata": metadata, "spec": refs | _only(facts, "action"), "status": {}}


def _with_record(status: dict[str, Any], spec: AuditRecordSpec) -> dict[str, Any]:
    """The status of a promotion's outline after one more of its records."""
    facts = spec.facts
    status = status | _only(facts, "adoption") | ({"change": facts["changeName"]} if facts.get("changeName") else {})
    match spec.action:
        case AuditAction.APPLIED if spec.key and "execution" in status:
            wave = {"cluster": cluster_of(facts["namespace"]), "state": "Deploying", "startedAt": spec.at}
            return status | {"waves": [*status.get("waves", ()), wave | _only(facts, "planDigest")]} | _permit(spec)
        case AuditAction.APPLIED:
            execution = {"holder": facts.get("holder", ""), "fencing": facts.get("fencing", 0), "startedAt": spec.at}
            return {"execution": execution} | status | _only(facts, "application") | _permit(spec)
        case AuditAction.VERIFIED if not spec.key:
            checks = [_only(check, "name", "state", "noTests") for check in facts.get("verification") or ()]
            return {"verifiedAt": spec.at, "verification": checks} | status
        case AuditAction.ROLLED_BACK if "execution" in status:
            return status | {"execution": status["execution"] | {"remediation": facts["way"]}}
        case AuditAction.MEASURED if facts.get("period") == "Watch" and facts.get("state") == AnalysisState.FAILED:
            # A record about its blocked rollback has no times.
            return status | ({"watch": _only(facts, "state", "until", "finishedAt")} if "until" in facts else {})
        case AuditAction.FINISHED:
            parts = [_only(each, "name", "helmRelease", "state", "revision") for each in facts.get("components") or ()]
            ended = _only(status, "application", "change", "authorization", "route", "watch", "adoption")
            course = facts.get("course") or older.course(status, spec)
            return ended | {"phase": facts["phase"], "components": parts} | course
    return status


def _unpacked(outline: bytes) -> Any:
    return json.loads(zlib.decompress(outline))


def _permit(start: AuditRecordSpec) -> dict[str, Any]:
    permit = start.facts.get("authorization") or older.authorization(start)
    route = _only(start.facts.get("route") or {}, "kind", "needsTrain", "replaces")
    authorization = _only(permit, "changeType", "incident", "backOut", "undoesInstallation")
    return {"authorization": authorization} | ({"route": route | {"message": ""}} if route else {})
