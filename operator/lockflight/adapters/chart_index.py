"""Finds a chart in the index of a classic chart repository."""

from collections.abc import Iterator
from typing import Final

import yaml
from yarl import URL

from lockflight.policy.releases.versions import is_same_chart_version

MAX_INDEX_BYTES: Final = 64 * 1_048_576
_MAX_DEPTH: Final = 32

_Path = tuple[str | int | None, ...]


def resolve_reference(repository: URL, reference: str) -> URL:
    """An address in an index, as Helm understands it. Raises ValueError."""
    url = URL(reference.replace(" ", "%20"), encoded=reference.isascii())
    if url.scheme:
        return url
    base = repository.with_path(repository.raw_path.rstrip("/") + "/", encoded=True)
    return base.join(url).with_query(repository.query)


def chart_reference(index: bytes, name: str, version: str) -> str | None:
    """The address of a chart's archive; None if the index does not list it. Raises ValueError if it is no index."""
    versions: dict[int, str] = {}
    references: dict[int, str] = {}
    is_index = False
    for path, value in _scalars(index):
        match path:
            case ("apiVersion",):
                is_index = True
            case ("entries", chart, int(number), "version") if chart == name:
                versions[number] = value
            case ("entries", chart, int(number), "urls", 0) if chart == name:
                references[number] = value
    if not is_index:
        msg = "it has no apiVersion"
        raise ValueError(msg)
    same = [number for number in references if is_same_chart_version(versions.get(number, ""), version)]
    return references[min(same, key=lambda number: versions[number] != version)] if same else None


def _scalars(index: bytes) -> Iterator[tuple[_Path, str]]:
    """All values with their keys and positions. Loaded as a whole, a large index would not fit into memory."""
    # For each open collection: the position in a list, or the key in a mapping. None before a key.
    path: list[str | int | None] = []
    try:
        for event in yaml.parse(index, Loader=yaml.CSafeLoader):
            if isinstance(event, yaml.CollectionStartEvent):
                path.append(0 if isinstance(event, yaml.SequenceStartEvent) else None)
                if len(path) > _MAX_DEPTH:
                    msg = "it is nested too deeply"
                    raise ValueError(msg)
                continue
            if isinstance(event, yaml.CollectionEndEvent):
                path.pop()
            elif path and path[-1] is None:
                path[-1] = getattr(event, "value", "")
                continue
            elif isinstance(event, yaml.ScalarEvent):
                yield tuple(path), event.value
            if path:
                path[-1] = path[-1] + 1 if isinstance(path[-1], int) else None
    except yaml.YAMLError:
        msg = "it is not YAML"
        raise ValueError(msg) from None
