"""A backup as it is stored in the archive: all objects and the ends of all audit chains, signed by the operator."""

import base64
import io
import json
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Final, overload

from lockflight.api.common import Manifest
from lockflight.policy.audit.chain import Head

FORMAT: Final = "lockflight.dev/backup/v1"
FOLDER: Final = "backups/"
SUFFIX: Final = ".json.gz"
SNAPSHOT_PREFIX: Final = "snapshot-"
"""Begins the name of a backup that holds what was found in a snapshot of etcd."""
MAX_BYTES: Final = 256 * 1024 * 1024
"""Maximum size of an unpacked backup."""
_SIGNATURE_BYTES: Final = 90
"""Of the signature in Base64, and the ends of both lines."""
_GZIP: Final = zlib.MAX_WBITS | 16
DIGEST_KEY: Final = "secretsDigest"
"""Among the chart values of a backup: the key for digests of secret values."""


class Serialized(Sequence[Manifest]):
    """Objects that are kept as compressed JSON, and parsed on access. Those of a large hub would not fit otherwise."""

    def __init__(self, manifests: Sequence[Manifest] = ()) -> None:
        self._compressed: list[bytes] = []
        self.extend(manifests)

    @property
    def texts(self) -> list[bytes]:
        """The JSON of all objects at once."""
        return list(self.each_text())

    def each_text(self) -> Iterator[bytes]:
        """The JSON of one object after the other."""
        return map(zlib.decompress, self._compressed)

    def extend(self, manifests: Sequence[Manifest]) -> None:
        """Add objects at the end."""
        if isinstance(manifests, Serialized):
            self._compressed += manifests._compressed  # noqa: SLF001
        else:
            self._compressed += (zlib.compress(_compact(each), zlib.Z_BEST_SPEED) for each in manifests)

    def __len__(self) -> int:
        return len(self._compressed)

    @overload
    def __getitem__(self, index: int) -> Manifest: ...
    @overload
    def __getitem__(self, index: slice) -> Sequence[Manifest]: ...
    def __getitem__(self, index: int | slice) -> Manifest | Sequence[Manifest]:
        if isinstance(index, slice):
            return [self[each] for each in range(len(self))[index]]
        manifest: Manifest = json.loads(zlib.decompress(self._compressed[index]))
        return manifest


def _compact(data: Mapping[str, Any]) -> bytes:
    return json.dumps(data, separators=(",", ":")).encode()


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
    chart_values: Mapping[str, str] = field(default_factory=dict)
    """By name: fingerprints of the values of the operator's chart that the objects depend on, if they were set."""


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
    head = _compact(
        {
            "format": FORMAT,
            "name": backup.name,
            "at": backup.at.astimezone(UTC).isoformat(),
            "root": backup.root,
            "chains": [
                {"stack": stack, "first": chain.first, "sequence": chain.head.sequence, "hash": chain.head.hash}
                for stack, chain in sorted(backup.chains.items())
            ],
            "chartValues": dict(backup.chart_values),
        }
    )
    # The signature covers the content as a whole, so that has to be in memory, but only once.
    buffer = io.BytesIO()
    buffer.write(head.removesuffix(b"}") + b',"objects":[')
    for index, text in enumerate(Serialized(backup.objects).each_text()):
        buffer.write(b"," + text if index else text)
        if buffer.tell() > MAX_BYTES:
            break
    buffer.write(b"]}")
    if buffer.tell() + _SIGNATURE_BYTES > MAX_BYTES:
        msg = f"the objects take more than {MAX_BYTES >> 20} MiB: lower retention.objectDays in the operator's chart"
        raise BackupError(msg)
    content, writer = buffer.getvalue(), zlib.compressobj(wbits=_GZIP)
    return writer.compress(content) + writer.compress(b"\n" + base64.b64encode(sign(content)) + b"\n") + writer.flush()


def unpack(name: str, packed: bytes, is_signed: Callable[[bytes, bytes], bool]) -> Backup:
    """The backup with this name. Nothing is parsed before the signature is verified. Raises BackupError."""
    reader = zlib.decompressobj(wbits=_GZIP)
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
            f"the signature of backup {name} does not match the operator's key: it was edited, or made with another "
            "key. Give the operator the lost hub's Secret checkpoints.secretName or, if it had none, the key of its "
            "Secret lockflight-secrets-digest, with --set-file secretsDigest.key=FILE"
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
    at = datetime.fromisoformat(data["at"])
    return Backup(name, at, data["root"], chains, data["objects"], data.get("chartValues", {}))
