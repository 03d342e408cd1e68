"""Reads a report from a file, as the commands do."""

from pathlib import Path
from tempfile import NamedTemporaryFile

from lockflight.readers.reports.files import read_file
from lockflight.readers.reports.kinds import Format


def _read(data, format_):
    with NamedTemporaryFile() as file:
        file.write(data)
        file.flush()
        return read_file(Path(file.name), [format_])


def parse_junit(data):
    return _read(data, Format.TESTS).totals


def parse_sarif(data):
    """The level of each finding that is not suppressed."""
    return list(_read(data, Format.SARIF).findings.elements())
