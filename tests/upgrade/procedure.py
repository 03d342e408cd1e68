"""The commands of docs/upgrade.md, run as they are written there."""

import re
import subprocess

from tests.documents import ROOT
from tests.upgrade.installation import HUB, NEW_DIGEST, TARGET, Installation, run

_COMMAND = re.compile(r"^    (\S(?:.*\\\n)*.*)$", re.MULTILINE)
_NOT_COMPARED = f"NotCompared: Helm's storage in {TARGET}/remote-production was not compared yet"


def commands(heading: str) -> list[str]:
    """The commands of the section with this heading."""
    page = (ROOT / "docs/upgrade.md").read_text(encoding="utf-8")
    (section,) = (part for part in re.split(r"^## ", page, flags=re.MULTILINE) if part.startswith(f"{heading}\n"))
    return _COMMAND.findall(section)


def attempt(site: Installation, command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a command in a shell that has the page's variables."""
    env = site.administrator_env() | {"HUB": HUB, "TARGET": TARGET, "CLUSTER": HUB, "DIGEST": NEW_DIGEST, **variables}
    return run("bash", "-euc", command, env=env, check=False)


def follow(site: Installation, command: str, **variables: str) -> None:
    """Run a command, and fail unless it succeeds."""
    assert_success(attempt(site, command, **variables))


def assert_success(done: subprocess.CompletedProcess[str]) -> None:
    """`audit verify` may have one finding: in the first hour of a stack, its target cluster is not compared yet."""
    too_young = "the audit trail has 1 problem(s)" in done.stderr and _NOT_COMPARED in " ".join(done.stdout.split())
    assert done.returncode == 0 or too_young, f"exit code {done.returncode}: {done.stderr}{done.stdout}"
