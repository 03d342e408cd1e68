"""Implements the Charts port: ``helm pull`` with a cache by digest."""

import asyncio
import hashlib
import json
import os
import re
import tempfile
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from http import HTTPStatus
from pathlib import Path
from urllib.parse import urlsplit

from lockflight.adapters.chart_archive import MIB, UNREADABLE, read_contents, schema_errors
from lockflight.adapters.chart_eviction import ChartArchives
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.process import Finished, program, run
from lockflight.api import reasons
from lockflight.api.release import Chart
from lockflight.policy.terms.versions import is_same_chart_version
from lockflight.ports.charts import CacheError, ChartError, PulledChart, combine_errors


def check_schemas(archive: bytes, chart_name: str) -> None:
    """Raise ChartError if a schema of the chart or of a subchart refers to an external document.

    Raises tarfile.TarError, OSError and EOFError if the archive cannot be read.
    """
    errors = schema_errors(archive, chart_name)
    if errors:
        raise combine_errors(errors)


# Chart archives on disk, each with a note that describes it. Archives are verified at every use.


@dataclass(frozen=True, slots=True)
class ChartNote:
    """The content of an archive."""

    archive: str
    """SHA-256 of the archive: ``sha256:`` and hexadecimal digits."""
    name: str
    version: str
    checked: int
    """The checks that were made. Notes of older operators have fewer; the chart is then pulled again."""


_CHECKED = 1


def sha256(data: bytes) -> str:
    """``sha256:`` and the hexadecimal digest."""
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def describe(data: bytes, chart_name: str) -> ChartNote:
    """Name and version from Chart.yaml in an archive. Raises ChartError with all reasons why it cannot be used."""
    note, errors = _inspect(data, chart_name)
    if note is None or errors:
        raise combine_errors(errors)
    return note


def _inspect(data: bytes, chart_name: str) -> tuple[ChartNote | None, list[ChartError]]:
    """The note, if the chart has a name and a version, and everything that is wrong with it."""
    note: ChartNote | None = None
    errors: list[ChartError] = []
    with _collecting(errors, chart_name):
        contents = read_contents(data, chart_name)
        note = ChartNote(archive=sha256(data), name=contents.name, version=contents.version, checked=_CHECKED)
        errors += contents.errors
    with _collecting(errors, chart_name):
        check_schemas(data, chart_name)
    return note, errors


@contextmanager
def _collecting(errors: list[ChartError], chart_name: str) -> Iterator[None]:
    try:
        yield
    except ChartError as error:
        errors.append(error)
    except UNREADABLE as error:
        errors.append(ChartError(reasons.CHART_UNREADABLE, f"{chart_name} is not a chart archive: {error}", final=True))


def store(path: Path, data: bytes, note: ChartNote) -> None:
    """Store archive and note atomically."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    _replace(path.with_suffix(".json"), json.dumps(asdict(note)).encode())
    _replace(path, data)


def load(path: Path) -> tuple[bytes, ChartNote]:
    """The verified content of an archive. Raises ChartError if it has changed since it was stored."""
    try:
        data = path.read_bytes()
        note = ChartNote(**json.loads(path.with_suffix(".json").read_text()))
    except (OSError, ValueError, TypeError) as problem:
        raise ChartError(
            reasons.CHART_UNREADABLE, f"the cached chart {path.name} cannot be read", final=False
        ) from problem
    if sha256(data) != note.archive:
        msg = f"the cached chart {path.name} was changed on disk and is pulled again"
        raise ChartError(reasons.DIGEST_MISMATCH, msg, final=False)
    return data, note


def _replace(path: Path, data: bytes) -> None:
    handle, name = tempfile.mkstemp(dir=path.parent, prefix=".new-")
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(data)
        Path(name).replace(path)
    except OSError:
        Path(name).unlink(missing_ok=True)
        raise


_PULL_SECONDS = 60.0
_AT_ONCE = 8
# Limits the slots used by a registry that does not answer.
_AT_ONCE_PER_HOST = 2
_DIGEST = re.compile(r"^Digest: (sha256:[0-9a-f]{64})\s*$", re.MULTILINE)
_STATUS = re.compile(r"(?:status code:?|failed to fetch \S+ :|status:) ([1-5][0-9][0-9])\b", re.IGNORECASE)
_ADDRESS = re.compile(r'"[^"]*"|\S*/\S*')
"""URLs and names in Helm's messages. A digest can contain 404, and a chart can be named mismatch."""
_MISSING = re.compile(r"not found|name unknown|manifest unknown|no chart (version|name) found", re.IGNORECASE)
_REFUSED = re.compile(r": (401|403)\b|unauthorized|access denied|denied:|credential not found", re.IGNORECASE)
_TRY_AGAIN = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
_NO_CHART = re.compile(r"mediatype|descriptors", re.IGNORECASE)
_NO_ROOM = re.compile(
    r"no space left on device|disk quota exceeded|file too large|read-only file system", re.IGNORECASE
)
# A transfer that was cut off, or an error page of a proxy.
_INCOMPLETE = re.compile(r"mismatch (response )?content-(length|type)|unexpected EOF|connection reset", re.IGNORECASE)
_DIFFERS = re.compile(r"mismatch|invalid digest", re.IGNORECASE)
_INSPECTED_UP_TO = 32 * MIB
"""Archives over the size limit are searched for further problems, up to this size."""


@contextmanager
def disk(folder: Path) -> Iterator[None]:
    """Raise CacheError instead of OSError. Use it around nothing but work with files in ``folder``."""
    try:
        yield
    except OSError as problem:
        raise CacheError(_disk_error(folder, problem.strerror or str(problem))) from problem


def _disk_error(folder: Path, reason: str) -> str:
    return f"the operator cannot write to {folder}: {reason}; make room there, or give its pod a larger volume"


class ChartCache:
    """Stores charts as ``<folder>/charts/sha256/<hex>.tgz``. Each is pulled at most once and verified at every use."""

    def __init__(
        self,
        binary: str,
        environment: HelmEnvironment,
        folder: Path,
        *,
        max_bytes: int = 10 * MIB,
        plain_http: Collection[str] = (),
    ) -> None:
        """``plain_http``: the registries (host:port) that are contacted without TLS."""
        self._helm = program(binary)
        self._environment = environment
        self._folder = folder / "charts" / "sha256"
        self._archives = ChartArchives(self._folder)
        self._max_bytes = max_bytes
        self._plain_http = frozenset(plain_http)
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._hosts: dict[str, asyncio.Semaphore] = {}
        self._pulling: dict[tuple[Chart, str], asyncio.Task[PulledChart]] = {}

    async def resolve(self, chart: Chart) -> str:
        """The pinned digest, or the current one in the registry or repository. Raises ChartError."""
        return chart.digest or await self._fetch(chart, None)

    async def pull(self, chart: Chart, digest: str) -> PulledChart:
        """The chart with exactly this digest. Raises ChartError if it is not available or a different chart."""
        # The digest alone would not do: a registry that fails must not fail the same chart from elsewhere.
        key = (chart, digest)
        task = self._pulling.get(key)
        if task is None:
            task = asyncio.create_task(self._pull(chart, digest))
            self._pulling[key] = task
            task.add_done_callback(lambda finished: self._remove_finished_pull(key, finished))
        # If one caller is canceled, the others still get the chart.
        pulled = await asyncio.shield(task)
        _, note = await asyncio.to_thread(load, pulled.path)
        self._check_identity(note, chart, digest)
        return pulled

    async def _pull(self, chart: Chart, digest: str) -> PulledChart:
        path = self._path(digest)
        if path.exists():
            try:
                await asyncio.to_thread(load, path)
            except ChartError:
                path.unlink(missing_ok=True)
        if not path.exists():
            await self._fetch(chart, digest)
        _, note = await asyncio.to_thread(load, path)
        return self._archives.hand_out(PulledChart(digest, path, note.archive))

    async def _fetch(self, chart: Chart, digest: str | None) -> str:
        """Pull into the cache. The digest is that of the registry's manifest, or of the archive from a repository."""
        host = self._hosts.setdefault(_registry_host(chart), asyncio.Semaphore(_AT_ONCE_PER_HOST))
        async with host, self._slots:
            with _scratch(self._environment.scratch) as folder:
                result = await self._helm_pull(chart, digest, Path(folder))
                if result.code != 0:
                    raise await self._failure(chart, digest, result)
                data = await asyncio.to_thread(_archive, Path(folder), chart, self._max_bytes)
        note, errors = await asyncio.to_thread(_inspect, data, _chart_name(chart))
        if len(data) > self._max_bytes:
            errors.insert(0, _too_large(len(data), self._max_bytes))
        if note is None:
            raise combine_errors(errors)
        pulled_digest = _pulled_digest(chart, result, note)
        with _collecting(errors, _chart_name(chart)):
            self._check_identity(note, chart, pulled_digest)
        if digest is not None and pulled_digest != digest:
            msg = f"{_chart_name(chart)} has digest {pulled_digest}, but the release pins {digest}"
            errors.append(ChartError(reasons.DIGEST_MISMATCH, msg, final=True))
        if errors:
            raise combine_errors(errors)
        with disk(self._folder):
            self._archives.make_room(len(data), [self._path(pulling) for _, pulling in self._pulling])
            await asyncio.to_thread(self._store, chart, pulled_digest, data, note)
        return pulled_digest

    def _store(self, chart: Chart, digest: str, data: bytes, note: ChartNote) -> None:
        """Add to the cache without ever replacing a chart, because approved plans are deployed from it."""
        path = self._path(digest)
        try:
            _, loaded = load(path)
        except ChartError:
            store(path, data, note)
            return
        if loaded.archive != note.archive:
            msg = (
                f"{_chart_name(chart)}: the registry serves different charts for {digest}: push each version separately"
            )
            raise ChartError(reasons.DIGEST_MISMATCH, msg, final=True)

    async def _helm_pull(self, chart: Chart, digest: str | None, folder: Path) -> Finished:
        plain_http = ["--plain-http"] if chart.oci and _registry_host(chart) in self._plain_http else []
        argv = [
            self._helm,
            "pull",
            *_reference(chart, digest),
            *plain_http,
            "--destination",
            str(folder),
            "--content-cache",
            str(folder / "content"),
        ]
        return await run(argv, env=self._environment.offline(), cwd=folder, seconds=_PULL_SECONDS, grace=2.0)

    async def _failure(self, chart: Chart, digest: str | None, result: Finished) -> ChartError:
        whole = " ".join(result.err.rpartition("Error: ")[2].split())
        error, words = whole[:500], _ADDRESS.sub("", whole)
        status = int(match[1]) if (match := _STATUS.search(whole)) else None
        host = _registry_host(chart)
        if result.timed_out:
            return ChartError(
                reasons.REGISTRY_UNREACHABLE, f"{host} did not answer within {_PULL_SECONDS:g} s", final=False
            )
        no_room = _NO_ROOM.search(error)
        if no_room is not None:
            return CacheError(_disk_error(self._environment.scratch, no_room[0].lower()))
        if status is not None and (status >= HTTPStatus.INTERNAL_SERVER_ERROR or status in _TRY_AGAIN):
            return ChartError(reasons.REGISTRY_UNREACHABLE, f"{host}: {error}", final=False)
        if _INCOMPLETE.search(error):
            msg = f"{host} sent only a part of {_chart_name(chart)}: it is pulled again ({error})"
            return ChartError(reasons.REGISTRY_UNREACHABLE, msg, final=False)
        if _DIFFERS.search(words):
            return ChartError(reasons.DIGEST_MISMATCH, f"{_chart_name(chart)}: {error}", final=True)
        if _NO_CHART.search(words):
            return ChartError(reasons.CHART_UNREADABLE, f"{_chart_name(chart)} is not a chart: {error}", final=True)
        if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN) or _REFUSED.search(words):
            msg = (
                f"{host} refuses access to {_chart_name(chart)}: configure registryCredentials in the operator's chart "
                f"({error})"
            )
            return ChartError(reasons.REGISTRY_REFUSED, msg, final=False)
        if status != HTTPStatus.NOT_FOUND and not _MISSING.search(words):
            return ChartError(reasons.REGISTRY_UNREACHABLE, f"{host}: {error}", final=False)
        return await self._not_found(chart, digest, error)

    async def _not_found(self, chart: Chart, digest: str | None, error: str) -> ChartError:
        if chart.oci and digest is not None:
            served = await self._current_digest_hint(chart)
            if served is not None:
                msg = f"{_chart_name(chart)} has digest {served}, but the release pins {digest}"
                return ChartError(reasons.DIGEST_MISMATCH, msg, final=True)
        msg = f"{_chart_name(chart)} does not exist: push it, or create a release with an existing chart ({error})"
        return ChartError(reasons.CHART_NOT_FOUND, msg, final=True)

    async def _current_digest_hint(self, chart: Chart) -> str | None:
        """The current digest of the version's tag, for the error message about a missing digest."""
        with _scratch(self._environment.scratch) as folder:
            result = await self._helm_pull(chart, None, Path(folder))
        match = _DIGEST.search(result.out.decode(errors="replace")) if result.code == 0 else None
        return match.group(1) if match else None

    def _check_identity(self, note: ChartNote, chart: Chart, digest: str) -> None:
        """Checks that name and version in the chart are those in the Release."""
        name = chart.name or (chart.oci or "").rpartition("/")[2]
        if note.name != name or not is_same_chart_version(note.version, chart.version):
            msg = f"{digest} is chart {note.name} {note.version}, but the release requires {name} {chart.version}"
            raise ChartError(reasons.DIGEST_MISMATCH, msg, final=True)

    def _path(self, digest: str) -> Path:
        return self._folder / f"{digest.removeprefix('sha256:')}.tgz"

    def _remove_finished_pull(self, key: tuple[Chart, str], task: "asyncio.Task[PulledChart]") -> None:
        self._pulling.pop(key, None)
        if not task.cancelled():
            # Retrieved here because the caller may be gone, and asyncio reports errors that nobody retrieved.
            task.exception()


def _scratch(folder: Path) -> "tempfile.TemporaryDirectory[str]":
    with disk(folder):
        return tempfile.TemporaryDirectory(dir=folder, prefix="pull-")


def _reference(chart: Chart, digest: str | None) -> Sequence[str]:
    if chart.oci is not None:
        return (f"{chart.oci}@{digest}",) if digest else (chart.oci, "--version", chart.version)
    return (chart.name or "", "--repo", chart.repository or "", "--version", chart.version)


def _archive(folder: Path, chart: Chart, allowed: int) -> bytes:
    archives = [*folder.glob("*.tgz")]
    if len(archives) != 1:
        raise ChartError(
            reasons.CHART_UNREADABLE, f"{_chart_name(chart)}: helm pull did not produce an archive", final=True
        )
    size = archives[0].stat().st_size
    if size > max(allowed, _INSPECTED_UP_TO):
        raise _too_large(size, allowed)
    return archives[0].read_bytes()


def _pulled_digest(chart: Chart, result: Finished, note: ChartNote) -> str:
    if chart.oci is None:
        return note.archive
    match = _DIGEST.search(result.out.decode(errors="replace"))
    if match is None:
        raise ChartError(
            reasons.CHART_UNREADABLE, f"{_chart_name(chart)}: helm pull did not report a digest", final=True
        )
    return match.group(1)


def _registry_host(chart: Chart) -> str:
    return urlsplit(chart.oci or chart.repository or "").netloc


def _chart_name(chart: Chart) -> str:
    location = chart.oci or f"{chart.name} in {chart.repository}"
    return f"chart {location} {chart.version}"


def _too_large(size: int, allowed: int) -> ChartError:
    msg = (
        f"the chart's archive has {size / MIB:.1f} MiB, but the limit is {allowed / MIB:.1f} MiB: remove large files, "
        "or raise settings.chartMaxBytes in the operator's chart"
    )
    return ChartError(reasons.CHART_TOO_LARGE, msg, final=True)
