"""Runs ``git`` to learn about the commit that is checked out: its branches, its history, and its authors."""

import os
import re
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from lockflight.operations.common.errors import CliError

SECONDS: Final = 30
FETCH_SECONDS: Final = 120
MAX_NAME: Final = 256
WITHOUT_GIT: Final = "give --repository, --revision, --branch, --tag and --author"

_COMMIT_ID: Final = re.compile(r"[0-9a-fA-F]{7,64}")
# Git's own parser reads only the last paragraph, but a squashed commit quotes the trailers of others further up.
_CO_AUTHOR: Final = re.compile(
    r"^[ \t>*-]*co[- ]?(?:authored|developed)[- ]by[ \t]*:(.*(?:\n[ \t]+[^\s:][^\n:]*$)*)", re.IGNORECASE | re.MULTILINE
)
_SEPARATORS: Final = re.compile(r'[\s<>(),;"]+')
_IN_BRACKETS: Final = re.compile(r"<([^<>]+)>")


@dataclass(frozen=True, slots=True)
class Checkout:
    """A working tree. Methods raise CliError without Git or a repository."""

    folder: str = "."

    def run(self, *arguments: str, stdin: str = "", seconds: int = SECONDS) -> str:
        """The output of a command. It has no terminal, so it never waits for a password."""
        try:
            process = subprocess.Popen(
                ["git", "--no-replace-objects", "-c", "log.showSignature=false", "-C", self.folder, *arguments],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                encoding="utf-8",
                errors="replace",
                env={**os.environ, "GIT_TERMINAL_PROMPT": "0"},
                start_new_session=True,
            )
        except FileNotFoundError as error:
            msg = f"--from-git needs git on the PATH; or {WITHOUT_GIT}"
            raise CliError(msg) from error
        with process:
            try:
                printed, complaint = process.communicate(stdin, timeout=seconds)
            except subprocess.TimeoutExpired as error:
                msg = f"git {arguments[0]} took longer than {seconds} s"
                raise CliError(msg) from error
            finally:
                # If it were killed, git would leave its lock files behind.
                process.terminate()
        if process.returncode:
            msg = f"git {arguments[0]}: {' '.join(complaint.split()) or 'failed'}; or {WITHOUT_GIT}"
            raise CliError(msg)
        return printed.strip()

    def ask(self, *arguments: str) -> str | None:
        """The output of a command; None if it has none, or fails."""
        try:
            return self.run(*arguments) or None
        except CliError:
            return None

    def commits(self, revisions: Iterable[str]) -> dict[str, str]:
        """The full ID of each revision that is the ID of a commit in this clone."""
        wanted = sorted(set(filter(_COMMIT_ID.fullmatch, revisions)))
        lines = self.run("cat-file", "--batch-check", stdin="".join(f"{each}^{{commit}}\n" for each in wanted))
        answers = zip(wanted, map(str.split, lines.splitlines()), strict=True)
        return {revision: words[0] for revision, words in answers if words[1] == "commit"}

    def has_commits_since(self, start: str) -> bool:
        """Whether HEAD has anything that ``start`` lacks."""
        return bool(self.run("rev-list", "--max-count=1", *_since(start)))

    def is_shallow(self) -> bool:
        """Whether the clone lacks older commits."""
        return self.run("rev-parse", "--is-shallow-repository") == "true"

    def is_cut_off_since(self, start: str | None) -> bool:
        """Whether a shallow clone ends among the commits that ``start`` lacks, before the history itself does."""
        ends = self.run("rev-list", "--max-parents=0", *_since(start)).split()
        # Only the object itself still names the parents that were not fetched.
        headers = (self.run("cat-file", "commit", end).partition("\n\n")[0] for end in ends)
        return any("\nparent " in header for header in headers)

    def fetch_history(self) -> None:
        """Try to make a shallow clone complete. The working tree and local branches stay as they are."""
        self._fetch("--unshallow", "origin")

    def fetch_branches(self) -> None:
        """Try to learn all branches of origin, whichever the clone is set to follow."""
        self._fetch("--no-tags", "origin", "+refs/heads/*:refs/remotes/origin/*")

    def _fetch(self, *arguments: str) -> None:
        with suppress(CliError):
            self.run("fetch", "--quiet", "--no-recurse-submodules", *arguments, seconds=FETCH_SECONDS)

    def branches(self) -> list[str]:
        """The branches of origin that contain HEAD. Local ones count only in a clone that knows none of origin."""
        has_remote = self.run("for-each-ref", "--count=1", "refs/remotes/origin/")
        prefix = "refs/remotes/origin/" if has_remote else "refs/heads/"
        refs = self.run("for-each-ref", "--contains", "HEAD", "--format=%(refname)", prefix).split()
        return [ref.removeprefix(prefix) for ref in refs if ref != f"{prefix}HEAD"]

    def trailers(self, key: str, start: str | None, paths: Sequence[str]) -> list[str]:
        """The values of a trailer in the commits that ``start`` lacks; with ``paths``, in those that change one."""
        literals = [f":(literal){path}" for path in paths]
        for path, literal in zip(paths, literals, strict=True):
            if not path or not self.ask("ls-tree", "HEAD", "--", literal):
                msg = f"--path {path!r} is not in this commit: name a folder of the repository, as seen from here"
                raise CliError(msg)
        # Git would leave out the merge that brought a change, and often only that has the pull request's text.
        merges = ["--show-pulls"] if paths else []
        shown = f"--format=%(trailers:key={key},valueonly,unfold)"
        return self.run("log", shown, *merges, *_since(start), *literals).split("\n")

    def authors(self, start: str | None) -> list[str]:
        """Authors and co-authors of the commits that ``start`` lacks, latest first.

        The file .mailmap adds addresses, but replaces none: authors can edit it.
        """
        log = self.run("log", "-z", "--encoding=UTF-8", "--format=%an <%ae>%n%B", *_since(start))
        contacts: dict[tuple[str, str], None] = {}
        for commit in filter(None, log.split("\0")):
            author, _, message = commit.partition("\n")
            for text in (author, *_CO_AUTHOR.findall(message)):
                contacts |= dict.fromkeys(_contacts(text))
        lines = "".join(f"{name} <{address}>\n" for name, address in contacts)
        mapped = self.run("check-mailmap", "--stdin", stdin=lines).splitlines()
        return distinct(
            each
            for (_, address), line in zip(contacts, mapped, strict=True)
            for each in (address, *_IN_BRACKETS.findall(line))
        )


def distinct(names: Iterable[str]) -> list[str]:
    """Each name once, whatever its case, in the given order."""
    first: dict[str, str] = {}
    for name in names:
        first.setdefault(name.casefold(), name)
    return list(first.values())


def _since(start: str | None) -> tuple[str, ...]:
    return ("HEAD", f"^{start}", "--") if start else ("HEAD", "--")


def _contacts(text: str) -> Iterator[tuple[str, str]]:
    """Name and address of everybody in ``text``. Without an address, a login or the name stands in for it."""
    text = " ".join("".join(each if each.isprintable() else " " for each in text).split())
    name = " ".join(text.partition("<")[0].replace(">", " ").split())
    words = (word.removeprefix("mailto:").strip("@.") for word in _SEPARATORS.split(text) if "@" in word)
    addresses = [*words, *(each.strip() for each in _IN_BRACKETS.findall(text) if "@" not in each)]
    for address in list(filter(None, addresses)) or [name]:
        if address:
            yield name, address[:MAX_NAME]
