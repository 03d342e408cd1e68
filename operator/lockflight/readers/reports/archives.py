"""Tells whether an archive beside the reports may contain another one. Nothing is unpacked to the disk."""

import bz2
import gzip
import io
import lzma
import re
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import IO, Any, Final

from lockflight.memory import MIB
from lockflight.memory import files as bounded
from lockflight.readers.reports.kinds import Format, kind_of
from lockflight.readers.reports.suspects import DATA, TABLES, is_truncated_json, suspicion
from lockflight.readers.reports.text import ReportError, decode

_MAX_ZIP_BYTES: Final = 512 * MIB
_MAX_UNPACKED_BYTES: Final = 64 * MIB
_COMPRESSED: Final = re.compile(r"\.(?:xml|jsonl?|ndjson|[ct]sv|trx|jtl|tap|sarif)\.(?:gz|bz2|xz|zst|zip)$")
_ARCHIVE: Final = re.compile(r"\.(?:zip|7z|rar|tgz|tbz2|txz|tar(?:\.(?:gz|bz2|xz|zst))?)$")
_REPORTS: Final = (".trx", ".jtl", ".tap", *Format.SARIF.value, "simulation.log")
_OPENERS: Final[Mapping[str, Callable[..., Any]]] = {
    ".gz": gzip.open,
    ".tgz": gzip.open,
    ".bz2": bz2.open,
    ".tbz2": bz2.open,
    ".xz": lzma.open,
    ".txz": lzma.open,
    ".tar": open,
}
# RuntimeError stands for a password, or an unknown method of compression.
_UNREADABLE: Final = (OSError, EOFError, RuntimeError, ValueError, zlib.error, lzma.LZMAError, tarfile.TarError)


def may_contain_reports(path: Path, families: Collection[Format]) -> bool:
    """Whether the file is an archive that has a report, or that cannot be searched, and so may have one."""
    if not _is_compressed(path.name.lower()):
        return False
    remaining = _MAX_UNPACKED_BYTES
    try:
        for name, member in _zip_members(path) if path.suffix.lower() == ".zip" else _other_members(path):
            if name.endswith(_REPORTS) or _is_compressed(name):
                return True
            if name.endswith(DATA):
                pieces = list(bounded.chunks(member, remaining))
                remaining -= sum(map(len, pieces))
                if _may_be_report(name, list(decode(iter(pieces))), families):
                    return True
    except zipfile.BadZipFile:
        return path.name != "trace.zip"
    except (ReportError, *_UNREADABLE):
        return True
    return False


def _is_compressed(name: str) -> bool:
    return bool(_COMPRESSED.search(name) or _ARCHIVE.search(name))


def _may_be_report(name: str, text: list[str], families: Collection[Format]) -> bool:
    if not text or is_truncated_json(text):
        return True
    if kind := kind_of(text[0], text):
        return kind.family in families
    return suspicion(text[0], text[1:], families, is_table=name.endswith(TABLES)) is not None


def _zip_members(path: Path) -> Iterator[tuple[str, IO[bytes]]]:
    bounded.check(path, _MAX_ZIP_BYTES)
    with zipfile.ZipFile(path) as archive:
        is_trace = any(name.endswith(".trace") and "/" not in name for name in archive.namelist())
        for entry in archive.infolist():
            name = entry.filename.lower()
            # A trace of Playwright has what the browser loaded.
            if not (is_trace and name.startswith("resources/")):
                with archive.open(entry) if name.endswith(DATA) else io.BytesIO() as member:
                    yield name, member


def _other_members(path: Path) -> Iterator[tuple[str, IO[bytes]]]:
    if (opener := _OPENERS.get(path.suffix.lower())) is None:
        msg = f"{path.suffix} cannot be unpacked"
        raise ReportError(msg)
    with opener(path, "rb") as file:
        if not _ARCHIVE.search(path.name.lower()):
            yield path.stem.lower(), file
            return
        # The module tarfile would read a header of any size.
        content = io.BytesIO(bounded.read(file, _MAX_UNPACKED_BYTES))
    with tarfile.open(fileobj=content, mode="r:") as archive:
        for entry in archive:
            if entry.isfile() and (member := archive.extractfile(entry)):
                yield entry.name.lower(), member
