"""Holds many audit records in little memory, by moving most of them to a temporary file (a spool).

A parsed record takes about 25 KB, and the stand-in for one on the spool half a kilobyte.
"""

import io
import pickle
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import lru_cache
from typing import Any, Final, NamedTuple, Self, cast

from lockflight.api.auditrecord import AuditRecord
from lockflight.memory import MIB
from lockflight.memory.spool import Spool
from lockflight.operations.common.errors import CliError

_PARSED_BYTES: Final = MIB
"""Records stay parsed in memory until their stored form adds up to this size."""
_RECENT: Final = 16


@contextmanager
def using_temporary_files() -> Iterator[None]:
    """Turns the failure of a ``Spool`` into a CliError."""
    try:
        yield
    except OSError as error:
        msg = f"cannot write a temporary file ({error.strerror or error}): set TMPDIR to a folder with free space"
        raise CliError(msg) from error


class RecordSpool:
    """The first records stay as they are. Later ones go to a temporary file."""

    def __init__(self) -> None:
        spool = self._spool = Spool()
        self._size = 0
        self.facts = lru_cache(_RECENT)(lambda place: next(_unpacked(spool.get(place))))
        self.load = lru_cache(_RECENT)(lambda place: AuditRecord.model_validate([*_unpacked(spool.get(place))][-1]))

    def put(self, record: AuditRecord) -> AuditRecord:
        """Return the record, or a stand-in that reads like it, and that ``whole`` turns back. Raises CliError."""
        content = _packed(record)
        self._size += len(content)
        if self._size <= _PARSED_BYTES:
            return record
        with using_temporary_files():
            return cast("AuditRecord", _ShelvedRecord(record, _ShelvedSpec(record, self, self._spool.put(content))))


def _packed(record: AuditRecord) -> bytes:
    """The facts come first, because most readers need nothing else. The record then only refers to them.

    Pickling its fields, and validating them again, is faster than pickling its models.
    """
    pickler = pickle.Pickler(content := io.BytesIO())
    pickler.dump(record.spec.facts)
    pickler.dump({"metadata": vars(record.metadata), "spec": record.spec.as_written()})
    return content.getvalue()


def _unpacked(content: bytes) -> Iterator[Any]:
    unpickler = pickle.Unpickler(io.BytesIO(content))  # noqa: S301  this process wrote it to a file without a name
    yield unpickler.load()
    yield unpickler.load()


def whole(record: AuditRecord) -> AuditRecord:
    """Return the real record for a stand-in from a spool, and any other record as it is."""
    held: object = record
    return held.spec.load() if isinstance(held, _ShelvedRecord) else record


class _Subject(NamedTuple):
    kind: str
    namespace: str
    name: str
    uid: str


_subject = lru_cache(256)(_Subject)
"""Builds a subject, or reuses a recent one: neighboring records are often about the same promotion."""


class _ShelvedSpec:
    """Has the fields by which records are sorted and found. Any other is read from the file."""

    __slots__ = ("_place", "_record_spool", "action", "at", "by", "hash", "key", "sequence", "stack", "subject")

    def __init__(self, record: AuditRecord, record_spool: RecordSpool, place: int) -> None:
        spec, subject = record.spec, record.spec.subject
        self._record_spool, self._place = record_spool, place
        self.stack, self.sequence, self.at, self.action = sys.intern(spec.stack), spec.sequence, spec.at, spec.action
        self.by, self.key, self.hash = spec.by and sys.intern(spec.by), sys.intern(spec.key), spec.hash
        self.subject = _subject(sys.intern(subject.kind), sys.intern(subject.namespace), subject.name, subject.uid)

    @property
    def instant(self) -> datetime:
        return datetime.fromisoformat(self.at)

    @property
    def facts(self) -> dict[str, Any]:
        return cast("dict[str, Any]", self._record_spool.facts(self._place))

    def load(self) -> AuditRecord:
        return self._record_spool.load(self._place)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.load().spec, name)


class _ShelvedRecord:
    __slots__ = ("name", "namespace", "spec")

    def __init__(self, record: AuditRecord, spec: _ShelvedSpec) -> None:
        self.name, self.namespace, self.spec = record.metadata.name, sys.intern(record.metadata.namespace), spec

    @property
    def metadata(self) -> Self:
        return self

    def dump(self) -> dict[str, Any]:
        return self.spec.load().dump()

    def with_fields(self, **fields: Any) -> AuditRecord:
        return self.spec.load().with_fields(**fields)
