"""Writes the output folder of ``lockflight adopt``, in such a way that an interrupted run can be repeated."""

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import click

from lockflight.memory.files import replace
from lockflight.operations.common.errors import CliError

STEPS: Final = "steps.txt"
"""It is written first, and marks the folder."""


def check_folder(folder: Path) -> None:
    """Raise click.UsageError if the folder has files, and is not from an earlier run."""
    if folder.exists() and any(folder.iterdir()) and not any(folder.glob(f"{STEPS}*")):
        msg = f"--output-dir {folder} has files that adopt did not write: name a new folder"
        raise click.UsageError(msg)


def write_files(files: Mapping[Path, str | None]) -> None:
    """Replace each file at once, or delete it for None. Raises CliError."""
    for file, text in files.items():
        try:
            if text is None:
                file.unlink(missing_ok=True)
                continue
            file.parent.mkdir(parents=True, exist_ok=True)
            replace(file.resolve(), text.encode())
        except OSError as error:
            msg = f"{file} cannot be written: {error.strerror}"
            raise CliError(msg) from error
