"""Defines how old releases, promotions, and changes are kept once they are "pruned", or deleted from the cluster.

The objects of a release go into one file in the archive, whose digest is in an audit record Pruned. The file is written
first, then the record, and only then are the objects deleted. So an object that a record names can still be in the
cluster, and a release can have several files.
"""

import gzip
import json
import zlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec, AuditSubject
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Schema
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release, ReleaseSpec
from lockflight.api.release_record import PrunedEntry
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import Pruned
from lockflight.policy.common.digests import has_its_digest
from lockflight.policy.plans.values.secrecy import has_stored_mask, map_values, mask_secrets, secrets_by_path

RELEASES_FOLDER: Final = "releases/"
_NO_RELEASE: Final = "_"
"""The folder of changes without a release. No object can have this name."""
_SUFFIX: Final = ".json.gz"
_MAX_BYTES: Final = 256 * 1024 * 1024
"""Of a file once it is unpacked."""


class ArchivedObjects(Schema):
    """The objects of one release that left the cluster together, as they were then."""

    release: Release | None = None
    """None if only promotions or changes left."""
    promotions: tuple[Promotion, ...] = ()
    changes: tuple[ChangeRequest, ...] = ()

    @property
    def objects(self) -> tuple[Release | Promotion | ChangeRequest, ...]:
        """All of them, the release first."""
        return *((self.release,) if self.release else ()), *self.promotions, *self.changes


def pruned_record(stack: str, entries: Sequence[PrunedEntry]) -> AuditEntry:
    """The audit entry to seal before these objects are deleted. The same files give the same entry."""
    identity = sha256(" ".join(each.file for each in entries).encode()).hexdigest()[:36]
    subject = AuditSubject(kind="Namespace", namespace="", name=stack, uid=identity)
    return AuditEntry(AuditAction.PRUNED, subject, facts=Pruned(entries=tuple(entries)).dump())


def pruned_entries(spec: AuditRecordSpec) -> tuple[PrunedEntry, ...]:
    """What a record Pruned names; nothing for any other record. Raises UnreadableRecordError."""
    return Pruned.of(spec).entries if spec.action is AuditAction.PRUNED else ()


def release_folder(stack: str, name: str) -> str:
    """The folder with the files about the release of this name."""
    return f"{RELEASES_FOLDER}{stack}/{name or _NO_RELEASE}/"


def archived_path(stack: str, name: str, digest: str) -> str:
    """The path of one of these files."""
    return f"{release_folder(stack, name)}{digest.removeprefix('sha256:')}{_SUFFIX}"


def digest_of_path(path: str) -> str:
    """The digest that a file must have; empty if the path is not that of such a file."""
    return f"sha256:{path.rpartition('/')[2].removesuffix(_SUFFIX)}" if path.endswith(_SUFFIX) else ""


def archived_file(objects: ArchivedObjects) -> bytes:
    """The content of the file, without the secrets among the release's values. The same objects give the same bytes."""
    content = objects.dump()
    content |= {"release": mask_secrets(content["release"])} if objects.release else {}
    return gzip.compress(json.dumps(content, sort_keys=True, separators=(",", ":")).encode(), mtime=0)


def with_secrets(archived: Release, donors: Iterable[Release]) -> Release | None:
    """The release as it was, with the secrets of one of the ``donors``; None if none gives it its digest again."""
    spec, charts = archived.spec.dump(), {each.name: each.chart_digest for each in archived.status.components}
    if not has_stored_mask(spec):
        return archived
    for secrets in filter(None, (secrets_by_path(each.spec.dump()) for each in donors)):
        release = archived.with_fields(spec=ReleaseSpec.model_validate(_filled(spec, secrets)))
        with suppress(KeyError, ValueError):
            if has_its_digest(release, charts):
                return release
    return None


def _filled(spec: Mapping[str, Any], secrets: Mapping[str, Any]) -> Any:
    return map_values(spec, lambda path, _, value: secrets.get(path, value) if has_stored_mask(value) else value)


def read_archived_file(path: str, content: bytes) -> ArchivedObjects:
    """Parse a file. Raises ValueError naming it."""
    try:
        return ArchivedObjects.model_validate(json.loads(zlib.decompressobj(wbits=31).decompress(content, _MAX_BYTES)))
    except (zlib.error, ValueError) as error:
        msg = f"{path} in the archive cannot be read: {str(error).splitlines()[0]}"
        raise ValueError(msg) from error
