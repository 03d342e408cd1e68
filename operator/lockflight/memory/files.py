"""Reads files with a limit on their size, and replaces files atomically.

A path that a user gives may be a huge file, or a pipe or a device that has no size and never ends.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import IO, Final

from lockflight.api.text import pieces_of_text, text_of
from lockflight.memory import MIB

CHUNK_BYTES: Final = 256 * 1024
MAX_KEY_BYTES: Final = 64 * 1024
"""For a key, a password, or a token."""


class TooLargeError(OSError):
    """A file exceeds its limit. Like other errors of files, it has the cause in ``strerror``."""

    def __init__(self, limit: int, what: str = "it") -> None:
        size = f"{limit // MIB} MiB" if limit >= MIB else f"{limit} bytes"
        super().__init__(errno.EFBIG, f"{what} is larger than {size}")

    def __str__(self) -> str:
        return str(self.strerror)


def chunks(source: Path | IO[bytes], limit: int) -> Iterator[bytes]:
    """The content, piece by piece. Raises OSError; TooLargeError as soon as it is known to exceed ``limit``."""
    if isinstance(source, Path) and source.stat().st_size > limit:
        raise TooLargeError(limit)
    with source.open("rb") if isinstance(source, Path) else nullcontext(source) as file:
        size = 0
        while chunk := file.read(CHUNK_BYTES):
            size += len(chunk)
            if size > limit:
                raise TooLargeError(limit)
            yield chunk


def read(source: Path | IO[bytes], limit: int) -> bytes:
    """The whole content. Raises OSError, or TooLargeError."""
    return b"".join(chunks(source, limit))


def read_key(path: Path) -> str:
    """A key or a token, without the white space that editors and ``echo`` add. Raises OSError."""
    return text_of(read(path, MAX_KEY_BYTES), str(path)).strip()


def read_pem(path: Path) -> bytes:
    """A key or a certificate chain in PEM format, for libraries that only know ASCII. Raises OSError."""
    # Only the comments around the blocks can have other characters.
    return text_of(read(path, MAX_KEY_BYTES), errors="replace").encode()


def beginning(path: Path) -> bytes:
    """The first piece of a file of any size. Raises OSError."""
    with path.open("rb") as file:
        return file.read(CHUNK_BYTES)


def lines(file: IO[bytes], limit: int) -> Iterator[str]:
    """The lines of a log of any size. Raises OSError, or TooLargeError if one has more than ``limit`` characters."""
    unfinished = ""
    for piece in pieces_of_text(iter(partial(file.read, CHUNK_BYTES), b""), "replace"):
        found = (unfinished + piece).split("\n")
        if max(map(len, found)) > limit:
            raise TooLargeError(limit, "a line in it")
        unfinished = found.pop()
        yield from found
    yield unfinished


def replace(path: Path, content: bytes, *, is_private: bool = False) -> None:
    """Write a file so that no reader sees a part of it. A private one has mode 0600 from the start. Raises OSError."""
    unfinished = path.with_name(f".new-{os.urandom(8).hex()}")
    try:
        with open(unfinished, "xb", opener=partial(os.open, mode=0o600 if is_private else 0o666)) as file:
            file.write(content)
        unfinished.replace(path)
    finally:
        unfinished.unlink(missing_ok=True)


def check(path: Path, limit: int) -> None:
    """Check the size and type of a file that a library or program will read. It may be missing. Raises OSError."""
    with suppress(FileNotFoundError):
        if path.stat().st_size > limit:
            raise TooLargeError(limit)
        if not (path.is_file() or path.is_dir() or path == Path(os.devnull)):
            raise OSError(errno.EINVAL, "it is a pipe or a device: save its content in a file")
