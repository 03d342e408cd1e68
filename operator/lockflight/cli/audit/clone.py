"""Reads commits and tags from an auditor's own Git clone, to check what an evidence pack says about them.

Git is run so that nothing but the content of commits decides its answers.
"""

import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from lockflight.adapters.git_servers.values import authors_of
from lockflight.api.reviews import COMMIT_ID
from lockflight.insight.supply_chain.offline import GitCommit
from lockflight.operations.common.errors import CliError

_SECONDS: Final = 300
_SETTINGS: Final = ("core.commitGraph=false", "log.showSignature=false", "advice.graftFileDeprecated=false")
"""A commit graph is a cache of parents, which git does not compare with the commits."""
_ENVIRONMENT: Final = {
    "GIT_NO_REPLACE_OBJECTS": "1",
    "GIT_GRAFT_FILE": os.devnull,
    # A partial clone would fetch what it lacks.
    "GIT_NO_LAZY_FETCH": "1",
    "GIT_ALLOW_PROTOCOL": "none",
}


class LocalClone:
    """Implements Clone. Commits and tags come from an untrusted pack. Everything raises CliError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        if self._output("rev-parse", "--is-shallow-repository").strip() != "false":
            msg = f"--git {folder} is a shallow clone, which hides commits: run git fetch --unshallow --tags in it"
            raise CliError(msg)

    def has(self, commit: str) -> bool:
        """Whether it has the commit."""
        return re.fullmatch(COMMIT_ID, commit) is not None and self._commit(commit) == commit

    def between(self, base: str, head: str) -> Mapping[str, GitCommit]:
        """All commits that ``head`` has and ``base`` lacks."""
        options = ("-z", "--no-notes", "--encoding=UTF-8", "--format=%H %P%n%ae%n%B", "--end-of-options")
        commits = {}
        for entry in filter(None, self._output("log", *options, head, f"^{base}", "--").split("\0")):
            ids, address, message = entry.split("\n", 2)
            commit, *parents = ids.split()
            addresses = (author.email for author in authors_of(address, None, message))
            commits[commit] = GitCommit(tuple(parents), tuple(filter(None, addresses)))
        return commits

    def tagged(self, ref: str) -> str | None:
        """The commit to which a tag points; None if there is no such tag."""
        if not ref.isprintable():
            return None
        # Unlike rev-parse, this takes neither an expression such as v1~2, nor a branch named refs/tags/v1.
        found = self._run("show-ref", "--verify", "--hash", "--", ref)
        return self._commit(found.stdout.strip()) if found.returncode == 0 else None

    def _commit(self, object_id: str) -> str | None:
        return self._run("rev-parse", "--quiet", "--verify", f"{object_id}^{{commit}}").stdout.strip() or None

    def _output(self, *arguments: str) -> str:
        done = self._run(*arguments)
        if done.returncode:
            msg = f"--git {self._folder}: {' '.join(done.stderr.split()) or f'git {arguments[0]} failed'}"
            raise CliError(msg)
        return done.stdout

    def _run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        # Variables such as GIT_DIR would choose another repository.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        settings = (word for setting in _SETTINGS for word in ("-c", setting))
        try:
            return subprocess.run(
                ["git", *settings, "-C", str(self._folder.absolute()), *arguments],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                encoding="utf-8",
                errors="replace",
                env=inherited | _ENVIRONMENT,
                timeout=_SECONDS,
                check=False,
            )
        except FileNotFoundError as error:
            msg = "--git needs git on the PATH"
            raise CliError(msg) from error
        except subprocess.TimeoutExpired as error:
            msg = f"--git {self._folder}: git {arguments[0]} took longer than {_SECONDS} s"
            raise CliError(msg) from error
