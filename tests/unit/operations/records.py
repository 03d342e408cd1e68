"""An audit trail and an archive with pruned objects, written directly."""

from datetime import datetime
from typing import Any

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject, record_name
from lockflight.api.release_record import PrunedEntry
from lockflight.operations.common.manifests import Manifest
from lockflight.policy.audit.archive import record_line, record_path
from lockflight.policy.audit.chain import AuditEntry, Head, genesis, head_of, next_record
from lockflight.policy.audit.retention.archived import ArchivedObjects, archived_file, archived_path, pruned_record
from lockflight.policy.common.digests import content_digest
from tests.fakes.archive import FakeArchive
from tests.unit.cli.fakes import STACK, obj
from tests.unit.operations.desk import ROOT, ago, digest


class Past:
    """Records are sealed in the order of the calls, so many hours ago."""

    def __init__(self) -> None:
        self.records: list[Manifest] = []
        self.archive = FakeArchive()
        self._heads: dict[str, Head] = {}

    def seal(self, action: str, about: Manifest, hours: float, /, **facts: Any) -> Past:
        meta = about["metadata"]
        subject = AuditSubject(kind=about["kind"], namespace=meta["namespace"], name=meta["name"], uid=meta["uid"])
        return self._add(meta["namespace"], AuditEntry(AuditAction(action), subject, str(hours), facts=facts), hours)

    def start(self, promotion: Manifest, hours: float, **facts: Any) -> Past:
        """The record of the beginning of a deployment."""
        place, release = (promotion["spec"][each]["name"] for each in ("environmentRef", "releaseRef"))
        application, _, version = release.partition("-")
        what = {"application": application, "release": release, "version": version, "releaseDigest": digest(version)}
        where = {
            "environment": place,
            "namespace": f"{application}-{place}",
            "tier": "Production" if place == "production" else "UAT",
        }
        return self.seal("Applied", promotion, hours, **{"action": "Deploy", **what, **where, **facts})

    def prune(self, release: str, *objects: Manifest, since: float = 300, until: float = 200) -> Past:
        """Move objects of a release to the archive. Something happened to them between these hours."""
        stack = objects[0]["metadata"]["namespace"]
        own, promotions, changes = (
            [each for each in objects if each["kind"] == kind] for kind in ("Release", "Promotion", "ChangeRequest")
        )
        content = archived_file(
            ArchivedObjects.model_validate(
                {"release": own[0] if own else None, "promotions": promotions, "changes": changes}
            )
        )
        self.archive.contents[archived_path(stack, release, content_digest(content))] = content
        version = own and {key: own[0]["spec"][key] for key in ("application", "version")}
        entry = {
            "name": release,
            "file": content_digest(content),
            "since": ago(since),
            "until": ago(until),
            "release": {**version, "digest": own[0]["status"]["digest"]} if version else None,
            "promotions": [each["metadata"]["name"] for each in promotions],
            "changes": [each["metadata"]["name"] for each in changes],
        }
        return self._add(stack, pruned_record(stack, [PrunedEntry.model_validate(entry)]), 0)

    def archive_records(self) -> Past:
        """Copy the records to the archive."""
        for record in map(AuditRecord.model_validate, self.records):
            self.archive.contents[record_path(record.spec.stack, record.spec.sequence)] = record_line(record)
        return self

    def _add(self, stack: str, entry: AuditEntry, hours: float) -> Past:
        spec = next_record(stack, self._heads.get(stack) or genesis(stack), entry, datetime.fromisoformat(ago(hours)))
        self._heads[stack] = head_of(spec)
        self.records.append(obj("AuditRecord", record_name(stack, spec.sequence), spec.dump(), namespace=ROOT))
        return self


def damaged(stack: str = STACK) -> Manifest:
    """A record that cannot be read."""
    return obj("AuditRecord", record_name(stack, 99), {"stack": stack}, namespace=ROOT)


def in_stack(stack: str, manifest: Manifest) -> Manifest:
    meta = manifest["metadata"]
    return {**manifest, "metadata": {**meta, "namespace": stack, "uid": f"{stack}-{meta['uid']}"}}
