"""Reads a chart's archive like Helm does, and finds everything for which the chart cannot be used."""

import gzip
import io
import posixpath
import tarfile
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import IO, Any, Final

from lockflight.adapters.chart_schemas import external_references
from lockflight.api import reasons
from lockflight.api.schema import MOST_LEVELS, TOO_DEEP, read_json
from lockflight.api.text import text_of
from lockflight.memory import MIB
from lockflight.policy.common.typed_file import decode_text
from lockflight.policy.common.yaml import YamlError, read_documents
from lockflight.policy.promotions.status_text import join_names
from lockflight.ports.charts import ChartError

UNREADABLE: Final = (tarfile.TarError, OSError, EOFError, zlib.error)
"""What reading a damaged archive raises."""

_SCHEMA: Final = "values.schema.json"
_METADATA: Final = "Chart.yaml"
_MAX_UNPACKED: Final = 100 * MIB
"""Helm's limit. Here it includes the content of packed subcharts."""
_MAX_NESTED_ARCHIVES: Final = 8
_MAX_STORED: Final = MIB
"""The limit of a Secret."""
_MAX_ADDRESS: Final = 120


@dataclass(slots=True)
class _Unpacking:
    """Goes through an archive and those of its subcharts, within one limit."""

    chart_name: str
    remaining_bytes: int = _MAX_UNPACKED

    def files(self, archive: bytes) -> Iterator[tuple[str, str, IO[bytes]]]:
        """Each file with its name in the archive, and its path in the chart."""
        # Decompressed with gzip, because tarfile cannot handle the gzip header that Helm writes.
        with gzip.GzipFile(fileobj=io.BytesIO(archive)) as tar, tarfile.open(fileobj=tar, mode="r|") as members:
            for member in members:
                self.remaining_bytes -= member.size
                if self.remaining_bytes < 0:
                    msg = (
                        f"{self.chart_name} is larger than {_MAX_UNPACKED // MIB} MiB when unpacked: remove large files"
                    )
                    raise ChartError(reasons.CHART_TOO_LARGE, msg, final=True)
                file = None if member.issym() or member.islnk() else members.extractfile(member)
                if file is not None:
                    path = member.name.partition("\\" if "\\" in member.name else "/")[2]
                    yield member.name.replace("\\", "/"), posixpath.normpath(path.replace("\\", "/")), file

    def schemas(self, archive: bytes, levels: int = _MAX_NESTED_ARCHIVES) -> Iterator[tuple[str, bytes]]:
        """The schemas of the chart and its subcharts. Other files may have the same name, or be any archive."""
        for name, path, file in self.files(archive):
            parts = path.split("/")
            while len(parts) > 2 and parts[0] == "charts" and not parts[1].startswith(("_", ".")):
                parts = parts[2:]
            if parts == [_SCHEMA]:
                yield name, file.read()
            elif parts[:-1] == ["charts"] and parts[1].endswith(".tgz") and not parts[1].startswith(("_", ".")):
                if not levels:
                    msg = f"{self.chart_name} has more than {_MAX_NESTED_ARCHIVES} levels of packed subcharts"
                    raise ChartError(reasons.CHART_UNREADABLE, msg, final=True)
                yield from ((f"{name}/{inner}", schema) for inner, schema in self.schemas(file.read(), levels - 1))


def schema_errors(archive: bytes, chart_name: str) -> list[ChartError]:
    """What is wrong with the schemas of the chart and its subcharts. Raises UNREADABLE."""
    errors: list[ChartError] = []
    try:
        for name, content in _Unpacking(chart_name).schemas(archive):
            errors += _check_schema(content, f"{chart_name}: {name}")
    except ChartError as error:
        errors.append(error)
    return errors


def _check_schema(content: bytes, name: str) -> Iterator[ChartError]:
    try:
        # Like Go, which replaces what is not UTF-8.
        schema = read_json(text_of(content, errors="replace"))
    except ValueError:
        yield ChartError(reasons.CHART_UNREADABLE, f"{name} is not JSON", final=True)
        return
    if isinstance(schema, dict) and schema.get(TOO_DEEP):
        yield ChartError(reasons.CHART_UNREADABLE, f"{name} is nested deeper than {MOST_LEVELS} levels", final=True)
    elif addresses := external_references(schema):
        listed = join_names((address.partition("#")[0][:_MAX_ADDRESS] for address in addresses), limit=3)
        msg = f"{name} refers to {listed}, but nothing is downloaded during rendering: include it in the schema"
        yield ChartError(reasons.SCHEMA_REFERENCE, msg, final=True)


@dataclass(frozen=True, slots=True)
class ChartContents:
    """What an archive says about itself, and why it cannot be installed."""

    name: str
    version: str
    errors: tuple[ChartError, ...]


def read_contents(archive: bytes, chart_name: str) -> ChartContents:
    """Read the archive. Raises ChartError if the chart has no name and version, and one of UNREADABLE."""
    metadata: dict[str, Any] | None = None
    stored, packer = 0, zlib.compressobj()
    for _, path, file in _Unpacking(chart_name).files(archive):
        if path == _METADATA:
            metadata = (metadata or {}) | _metadata(file.read(_MAX_STORED * 4), chart_name)
        elif path != "values.yaml" and not path.startswith("charts/"):
            # Helm's record has neither subcharts nor the comments of values.
            while chunk := file.read(MIB):
                stored += len(packer.compress(chunk))
    stored += len(packer.flush())
    if metadata is None or not (metadata.get("name") and metadata.get("version") is not None):
        missing = "it has no Chart.yaml" if metadata is None else "its Chart.yaml has no name or no version"
        raise ChartError(reasons.CHART_UNREADABLE, f"{chart_name} is not a chart archive: {missing}", final=True)
    errors = []
    if stored > _MAX_STORED:
        msg = (
            f"without its subcharts, the chart has {stored / MIB:.1f} MiB, but the limit is {_MAX_STORED / MIB:.1f} "
            "MiB because Helm stores it in a Secret: remove large files"
        )
        errors.append(ChartError(reasons.CHART_TOO_LARGE, msg, final=True))
    if metadata.get("type") == "library":
        msg = f"{chart_name} is a library, which Helm cannot install: release a chart that depends on it"
        errors.append(ChartError(reasons.CHART_UNREADABLE, msg, final=True))
    return ChartContents(str(metadata["name"]), str(metadata["version"]), tuple(errors))


def _metadata(content: bytes, chart_name: str) -> dict[str, Any]:
    """The first document of Chart.yaml. Helm ignores others, and the case of keys."""
    try:
        documents = read_documents(decode_text(content), any_tag=True)
        metadata = next((document for document in documents if document is not None), None)
    except YamlError as error:
        line = f", line {error.line}" if error.line else ""
        msg = f"{chart_name} is not a chart archive: Chart.yaml is not valid YAML{line}: {error}"
        raise ChartError(reasons.CHART_UNREADABLE, msg, final=True) from None
    return {key.lower(): metadata[key] for key in sorted(metadata)} if isinstance(metadata, dict) else {}
