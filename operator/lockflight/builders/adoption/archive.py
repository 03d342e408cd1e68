"""Reads files from a Helm chart's archive, and copies it with another version. Each raises click.ClickException."""

import gzip
import io
import os
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import IO, Any

from lockflight.api.text import text_of
from lockflight.builders.release_spec import values_from
from lockflight.memory import MIB
from lockflight.memory import files as bounded
from lockflight.operations.common.errors import CliError
from lockflight.policy.plans.values.file import write_values_file


def with_version(archive: Path, version: str) -> bytes:
    """Return the archive with another version in Chart.yaml. The same input always gives the same bytes."""
    metadata, packed = write_values_file({**chart_metadata(archive), "version": version}), io.BytesIO()
    with (
        tarfile.open(archive) as files,
        gzip.GzipFile(fileobj=packed, mode="wb", mtime=0) as compressed,
        tarfile.open(fileobj=compressed, mode="w") as copy,
    ):
        for member in files:
            content = files.extractfile(member) if member.isfile() else None
            if member.name.partition("/")[2] == "Chart.yaml":
                content, member.size = io.BytesIO(metadata), len(metadata)
            copy.addfile(member, content)
    return packed.getvalue()


def chart_metadata(archive: Path) -> Mapping[str, Any]:
    """The content of Chart.yaml."""
    return values_from(file_in_chart(archive, "Chart.yaml") or b"", "Chart.yaml")


def file_in_chart(archive: Path, path: str) -> bytes | None:
    """Return the content of a file in the chart; None if there is no such file."""
    with tarfile.open(archive) as files:
        member = next((each for each in files if each.name.partition("/")[2] == os.path.normpath(path)), None)
        content = files.extractfile(member) if member else None
        return content_of(content, path) if content else None


def templates_in(archive: Path) -> dict[str, str]:
    """Return the text of each template, also those of subcharts, by its path in the chart."""
    with tarfile.open(archive) as files:
        members = ((each.name, files.extractfile(each)) for each in files if "/templates/" in each.name)
        found = ((name.partition("/")[2], content_of(file, name)) for name, file in members if file)
        return {path: text_of(text, errors="replace") for path, text in found}


def content_of(file: Path | IO[bytes], name: str | None = None) -> bytes:
    """Read a file from an archive. Raises CliError if it is too large."""
    try:
        return bounded.read(file, 128 * MIB)
    except OSError as error:
        msg = f"{name or file}: {error.strerror}"
        raise CliError(msg) from error
