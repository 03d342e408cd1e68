"""Packs and unpacks a backup: all objects and the ends of all audit chains, in one file that the operator signs.

It is a gzip file of several members. The first has two lines: the head as JSON, and its signature. Each further member
is a page of objects, one in each line, and the head has their digest. In format v1, the objects are in the head. Pages
save memory, because an Ed25519 signature cannot be computed in parts. They share one file, so that a backup is never
incomplete.
"""

import base64
import gzip
import json
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from itertools import accumulate, pairwise
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.policy.audit.backup.serialized import Page, Serialized, compact
from lockflight.policy.audit.chain import Head
from lockflight.policy.audit.losses import AcceptedGaps, dump_losses, read_losses

FORMAT: Final = "lockflight.dev/backup/v2"
_FIRST_FORMAT: Final = "lockflight.dev/backup/v1"
LOCKED_FOR: Final = timedelta(days=35)
"""How long a bucket with object lock keeps a backup."""
FOLDER: Final = "backups/"
SUFFIX: Final = ".json.gz"
SNAPSHOT_PREFIX: Final = "snapshot-"
"""Begins the name of a backup that holds what was found in a snapshot of etcd."""
MAX_BYTES: Final = 256 * 1024 * 1024
"""Maximum size of a backup as it is stored, and of its head once that is unpacked."""
_GZIP: Final = zlib.MAX_WBITS | 16
DIGEST_KEY: Final = "secretsDigest"
"""Among the chart values of a backup: the key for digests of secret values."""


class BackupError(ValueError):
    """A backup cannot be made or restored. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class ChainRange:
    """The records of a chain that were in the cluster."""

    first: int
    head: Head
    losses: tuple[AcceptedGaps, ...] = ()
    """The gaps in the chain that people had accepted by then. A restore trusts only this list, as it is signed."""


@dataclass(frozen=True, slots=True)
class Backup:
    """The state of a hub at one time."""

    name: str
    at: datetime
    root: str
    """The operator's namespace."""
    chains: Mapping[str, ChainRange]
    """By stack. Read before the objects, so the objects show at least what these records say."""
    objects: Sequence[Manifest]
    """As the API server returned them."""
    chart_values: Mapping[str, str] = field(default_factory=dict)
    """By name: fingerprints of the values of the operator's chart that the objects depend on, if they were set."""


def backup_name(now: datetime, *, snapshot: bool) -> str:
    """The name of a backup that is made now. Names sort by time."""
    return f"{SNAPSHOT_PREFIX if snapshot else ''}{now.astimezone(UTC):%Y%m%d-%H%M%S}"


def backup_path(name: str) -> str:
    """Where a backup is in the archive."""
    return f"{FOLDER}{name}{SUFFIX}"


def latest_backup(paths: Sequence[str]) -> str | None:
    """The name of the latest backup among these paths in the archive, other than those of snapshots."""
    names = (path.removeprefix(FOLDER).removesuffix(SUFFIX) for path in paths if path.endswith(SUFFIX))
    return max((name for name in names if not name.startswith(SNAPSHOT_PREFIX)), default=None)


def pack(backup: Backup, sign: Callable[[bytes], bytes]) -> bytes:
    """The file, for which no object is unpacked. Raises BackupError if it is too large."""
    pages = Serialized(backup.objects).pages()
    head = compact(
        {
            "format": FORMAT,
            "name": backup.name,
            "at": backup.at.astimezone(UTC).isoformat(),
            "root": backup.root,
            "chains": [
                {"stack": stack, "first": chain.first, "sequence": chain.head.sequence, "hash": chain.head.hash}
                | dump_losses(chain.losses)
                for stack, chain in sorted(backup.chains.items())
            ],
            "chartValues": dict(backup.chart_values),
            "pages": [{"objects": page.objects, "bytes": len(page.packed), "sha256": _digest(page)} for page in pages],
        }
    )
    members = [gzip.compress(b"%s\n%s\n" % (head, base64.b64encode(sign(head))), mtime=0)]
    members += (page.packed for page in pages)
    if sum(map(len, members)) > MAX_BYTES:
        msg = (
            f"the compressed objects take more than {MAX_BYTES >> 20} MiB: set or lower retention.buildDays in the "
            "operator's chart"
        )
        raise BackupError(msg)
    return b"".join(members)


def unpack(name: str, packed: bytes, is_signed: Callable[[bytes, bytes], bool]) -> Backup:
    """The backup with this name. Nothing is parsed before the signature is verified. Raises BackupError."""
    head, rest = _verified_head(name, packed, is_signed)
    data, objects = _read_head(head)
    if data.get("format") not in (FORMAT, _FIRST_FORMAT):
        msg = f"backup {name} has the format {data.get('format')}, but this operator reads {FORMAT}: upgrade it"
        raise BackupError(msg)
    if data["name"] != name:
        msg = f"backup {name} is a copy of {data['name']}: restore that one"
        raise BackupError(msg)
    if data["format"] == FORMAT:
        objects = _verified_objects(name, data["pages"], rest)
    chains = {
        row["stack"]: ChainRange(row["first"], Head(row["sequence"], row["hash"]), read_losses(row))
        for row in data["chains"]
    }
    at = datetime.fromisoformat(data["at"])
    return Backup(name, at, data["root"], chains, objects, data.get("chartValues", {}))


def _verified_head(name: str, packed: bytes, is_signed: Callable[[bytes, bytes], bool]) -> tuple[str, bytes]:
    """The head, and the members after it."""
    reader = zlib.decompressobj(wbits=_GZIP)
    try:
        head, _, encoded = reader.decompress(packed, MAX_BYTES + 1).partition(b"\n")
    except zlib.error as error:
        msg = f"backup {name} is damaged ({error}): restore an earlier one"
        raise BackupError(msg) from error
    if not reader.eof:
        cause = f"larger than {MAX_BYTES >> 20} MiB" if reader.unconsumed_tail else "truncated"
        msg = f"backup {name} is {cause}: restore an earlier one"
        raise BackupError(msg)
    try:
        signature = base64.b64decode(encoded)
    except ValueError:
        # An editor has saved the head and the pages after it as one member.
        signature = b""
    if not is_signed(head, signature):
        msg = (
            f"the signature of backup {name} does not match the operator's key: it was edited, or made with another "
            "key. Give the operator the lost hub's Secret checkpoints.secretName or, if it had none, the key of its "
            "Secret lockflight-secrets-digest, with --set-file secretsDigest.key=FILE"
        )
        raise BackupError(msg)
    return head.decode(), reader.unused_data


def _read_head(head: str) -> tuple[dict[str, Any], Serialized]:
    """The head without the objects of format v1, which are parsed one at a time: at once, they would not fit."""
    key, objects, decoder = '"objects":[', Serialized(), json.JSONDecoder()
    if (start := head.find(key)) < 0:
        return json.loads(head), objects
    position = start = start + len(key)
    while head[position] != "]":
        manifest, position = decoder.raw_decode(head, position + (head[position] == ","))
        objects.append(manifest)
    return json.loads(head[:start] + head[position:]), objects


def _verified_objects(name: str, rows: Sequence[Mapping[str, Any]], packed: bytes) -> Serialized:
    ends = list(accumulate((row["bytes"] for row in rows), initial=0))
    pages = [Page(row["objects"], packed[start:end]) for row, (start, end) in zip(rows, pairwise(ends), strict=True)]
    if list(map(_digest, pages)) != [row["sha256"] for row in rows]:
        msg = f"backup {name} is truncated, or it was edited: its objects are not the signed ones. Restore another one"
        raise BackupError(msg)
    return Serialized.of_pages(pages)


def _digest(page: Page) -> str:
    return sha256(page.packed).hexdigest()
