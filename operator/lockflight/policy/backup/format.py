"""A backup as it is stored in the archive: all objects and the ends of all audit chains, signed by the operator."""

import base64
import gzip
import json
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from lockflight.policy.audit.chain import Head

FORMAT: Final = "lockflight.dev/backup/v1"
FOLDER: Final = "backups/"
SUFFIX: Final = ".json.gz"
SNAPSHOT_PREFIX: Final = "snapshot-"
"""Begins the name of a backup that holds what was found in a snapshot of etcd."""
MAX_BYTES: Final = 256 * 1024 * 1024
"""Maximum size of an unpacked backup."""

Manifest = Mapping[str, Any]


class BackupError(ValueError):
    """A backup cannot be made or restored. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class ChainRange:
    """The records of a chain that were in the cluster."""

    first: int
    head: Head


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


def backup_name(now: datetime, *, snapshot: bool = False) -> str:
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
    """Two lines, compressed: the content as JSON, and its signature. Raises BackupError if it is too large."""
    content = json.dumps(
        {
            "format": FORMAT,
            "name": backup.name,
            "at": backup.at.astimezone(UTC).isoformat(),
            "root": backup.root,
            "chains": [
                {"stack": stack, "first": chain.first, "sequence": chain.head.sequence, "hash": chain.head.hash}
                for stack, chain in sorted(backup.chains.items())
            ],
            "objects": backup.objects,
        },
        separators=(",", ":"),
    ).encode()
    text = content + b"\n" + base64.b64encode(sign(content)) + b"\n"
    if len(text) > MAX_BYTES:
        msg = f"the objects take more than {MAX_BYTES >> 20} MiB: lower retention.objectDays in the operator's chart"
        raise BackupError(msg)
    return gzip.compress(text, compresslevel=6, mtime=0)


def unpack(name: str, packed: bytes, is_signed: Callable[[bytes, bytes], bool]) -> Backup:
    """The backup with this name. Nothing is parsed before the signature is verified. Raises BackupError."""
    reader = zlib.decompressobj(wbits=zlib.MAX_WBITS | 16)
    try:
        content, _, encoded = reader.decompress(packed, MAX_BYTES + 1).partition(b"\n")
        signature = base64.b64decode(encoded) if reader.eof else None
    except (zlib.error, ValueError) as error:
        msg = f"backup {name} is damaged ({error}): restore an earlier one"
        raise BackupError(msg) from error
    if signature is None:
        cause = f"larger than {MAX_BYTES >> 20} MiB" if reader.unconsumed_tail else "truncated"
        msg = f"backup {name} is {cause}: restore an earlier one"
        raise BackupError(msg)
    if not is_signed(content, signature):
        msg = (
            f"the signature of backup {name} does not match the operator's checkpoint key: it was edited, or made with "
            "another key. Give the operator the Secret checkpoints.secretName of the lost hub"
        )
        raise BackupError(msg)
    data = json.loads(content)
    if data.get("format") != FORMAT:
        msg = f"backup {name} has the format {data.get('format')}, but this operator reads {FORMAT}: upgrade it"
        raise BackupError(msg)
    if data["name"] != name:
        msg = f"backup {name} is a copy of {data['name']}: restore that one"
        raise BackupError(msg)
    chains = {row["stack"]: ChainRange(row["first"], Head(row["sequence"], row["hash"])) for row in data["chains"]}
    return Backup(name, datetime.fromisoformat(data["at"]), data["root"], chains, data["objects"])
