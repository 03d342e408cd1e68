"""Implements the Charts port: downloads with a cache by digest."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Protocol

from lockflight.adapters.chart_archive import UNREADABLE, read_contents, schema_errors
from lockflight.adapters.chart_downloads import chart_host, chart_title, disk, too_large
from lockflight.adapters.chart_eviction import ChartArchives
from lockflight.api import reasons
from lockflight.api.release import Chart
from lockflight.memory import files
from lockflight.memory.places import Places
from lockflight.policy.common.digests import content_digest
from lockflight.policy.releases.versions import is_same_chart_version
from lockflight.ports.charts import ChartError, PulledChart, combine_errors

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


def _inspect(data: bytes, chart_name: str) -> tuple[ChartNote | None, list[ChartError]]:
    """The note, if the chart has a name and a version, and everything that is wrong with it."""
    note: ChartNote | None = None
    errors: list[ChartError] = []
    with _collecting(errors, chart_name):
        contents = read_contents(data, chart_name)
        note = ChartNote(archive=content_digest(data), name=contents.name, version=contents.version, checked=_CHECKED)
        errors += contents.errors
    with _collecting(errors, chart_name):
        if of_schemas := schema_errors(data, chart_name):
            errors.append(combine_errors(of_schemas))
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
    files.replace(path.with_suffix(".json"), json.dumps(asdict(note)).encode(), is_private=True)
    files.replace(path, data, is_private=True)


def load(path: Path) -> tuple[bytes, ChartNote]:
    """The verified content of an archive. Raises ChartError if it has changed since it was stored."""
    try:
        data = path.read_bytes()
        note = ChartNote(**json.loads(path.with_suffix(".json").read_text()))
    except (OSError, ValueError, TypeError) as error:
        raise ChartError(
            reasons.CHART_UNREADABLE, f"the cached chart {path.name} cannot be read", final=False
        ) from error
    if content_digest(data) != note.archive:
        msg = f"the cached chart {path.name} was changed on disk and is pulled again"
        raise ChartError(reasons.DIGEST_MISMATCH, msg, final=False)
    return data, note


_MAX_DOWNLOADS = 8
_MAX_PER_STACK = 6
_MAX_PER_STACK_AND_HOST = 2
"""Limits the places used by a registry that does not answer."""


class Downloads(Protocol):
    """The operator's ``ChartDownloads``, or the helm program of a person."""

    async def download(self, chart: Chart, digest: str | None) -> tuple[bytes, str | None]:
        """The archive and, from a registry, the digest of its manifest. Raises ChartError."""


class DownloadedCharts:
    """Stores charts as ``<folder>/charts/sha256/<hex>.tgz``. Each is pulled at most once and verified at every use."""

    def __init__(self, downloads: Downloads, folder: Path, max_bytes: int) -> None:
        self._downloads = downloads
        self._folder = folder / "charts" / "sha256"
        self._archives = ChartArchives(self._folder)
        self._max_bytes = max_bytes
        self._places = Places(_MAX_PER_STACK, size=_MAX_DOWNLOADS)
        self._hosts: dict[str, Places] = {}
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
        host = self._hosts.setdefault(chart_host(chart), Places(_MAX_PER_STACK_AND_HOST))
        async with host.taken(), self._places.taken():
            data, manifest_digest = await self._downloads.download(chart, digest)
        note, errors = await asyncio.to_thread(_inspect, data, chart_title(chart))
        if len(data) > self._max_bytes:
            errors.insert(0, too_large(len(data), self._max_bytes))
        if note is None:
            raise combine_errors(errors)
        pulled_digest = manifest_digest or note.archive
        with _collecting(errors, chart_title(chart)):
            self._check_identity(note, chart, pulled_digest)
        if digest is not None and pulled_digest != digest:
            msg = f"{chart_title(chart)} has digest {pulled_digest}, but the release pins {digest}"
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
                f"{chart_title(chart)}: the registry serves different charts for {digest}: push each version separately"
            )
            raise ChartError(reasons.DIGEST_MISMATCH, msg, final=True)

    def _check_identity(self, note: ChartNote, chart: Chart, digest: str) -> None:
        """Checks that name and version in the chart are those in the Release."""
        name = chart.name or (chart.oci or "").rpartition("/")[2]
        if note.name != name or not is_same_chart_version(note.version, chart.version):
            msg = f"{digest} is chart {note.name} {note.version}, but the release requires {name} {chart.version}"
            raise ChartError(reasons.DIGEST_MISMATCH, msg, final=True)

    def _path(self, digest: str) -> Path:
        return self._folder / f"{digest.removeprefix('sha256:')}.tgz"

    def _remove_finished_pull(self, key: tuple[Chart, str], task: asyncio.Task[PulledChart]) -> None:
        self._pulling.pop(key, None)
        if not task.cancelled():
            # Retrieved here because the caller may be gone, and asyncio reports errors that nobody retrieved.
            task.exception()
