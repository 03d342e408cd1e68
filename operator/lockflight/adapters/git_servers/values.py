"""Parses the hashes, times, accounts, and commits in the answers of Git servers.

A value in an unexpected form raises ValueError or TypeError.
"""

import re
from base64 import b64decode
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Final

from lockflight.adapters.git_servers.contents import FOLDER, Entry, NotComparableError
from lockflight.adapters.git_servers.http import Json
from lockflight.ports.git_servers import Author, Commit

SHA: Final = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_CO_AUTHOR: Final = re.compile(r"^[ \t]*co-authored-by[ \t]*:[^<\n]*<([^<>\n]{1,254})>", re.IGNORECASE | re.MULTILINE)
_NO_REPLY: Final = re.compile(r"(?:\d+[+-])?([^@]+)@(?:users\.)?noreply\..+")


def sha_of(value: str) -> str:
    """Return the value if it is a full hash, which is safe in a URL path."""
    if not SHA.fullmatch(value):
        raise ValueError(value)
    return value


def time_of(value: str) -> datetime:
    """Parse a time with a zone, and return it in UTC."""
    time = datetime.fromisoformat(value)
    if time.tzinfo is None:
        raise ValueError(value)
    return time.astimezone(UTC)


def login_of(user: Json | None) -> str:
    """The name of an account on GitHub or Gitea. Both call a deleted one a ghost."""
    return str(user["login"]) if user else "ghost"


def authors_of(email: str, account: str | None, message: str) -> tuple[Author, ...]:
    """The author of a commit, and its co-authors. An address that hides the real one names the account."""
    found = {email: account} | {other.strip(): None for other in _CO_AUTHOR.findall(message) if other != email}
    return tuple(Author(address, known or _hidden_account(address)) for address, known in found.items())


def _hidden_account(email: str) -> str | None:
    match = _NO_REPLY.fullmatch(email)
    return match[1] if match else None


def entries_of(items: Iterable[Json], name: str, identifier: str) -> dict[str, Entry]:
    """The content of a folder. Servers differ in the keys for the name and the hash."""
    return {
        item[name]: Entry(FOLDER if item["type"] == "tree" else item["mode"], sha_of(item[identifier]))
        for item in items
    }


def content_of(blob: Json) -> bytes:
    """Decode a file's content. Raises NotComparableError if the server has left out some of it."""
    content = b64decode(blob.get("content") or "")
    if len(content) != blob["size"]:
        raise NotComparableError
    return content


def commit_of(item: Json) -> Commit:
    """A commit in GitHub's form, which Gitea shares."""
    details, account = item["commit"], (item["author"] or {}).get("login")
    return Commit(
        sha=sha_of(item["sha"]),
        parents=tuple(sha_of(parent["sha"]) for parent in item["parents"]),
        authors=authors_of((details["author"] or {}).get("email", ""), account, details["message"]),
    )
