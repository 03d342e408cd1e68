"""Today's surface, that of the latest release, and the changelog's account of the difference."""

import re
import subprocess
from collections.abc import Iterable
from itertools import chain
from pathlib import Path

from lockflight import devcluster
from lockflight.adapters.metrics import PrometheusMetrics
from lockflight.cli import commands
from lockflight.cli.main import cli
from lockflight.connector.main import git_metric_families, metric_families
from lockflight.operations.common.errors import CliError, NotFoundError, TimedOutError, UnreachableError
from lockflight.web.pages import PAGES
from tests.compatibility.surface import declared, outputs
from tests.compatibility.surface.declared import NEEDS
from tests.compatibility.upgrade.releases import LATEST, VERSIONS, commit_of
from tests.documents import ROOT

Surface = dict[str, set[str]]

SNAPSHOT = Path(__file__).with_name("surface.txt")
RELEASE = commit_of(LATEST)


def collect(groups: Iterable[tuple[str, Iterable[str]]]) -> Surface:
    surface: Surface = {}
    for group, items in groups:
        surface.setdefault(group, set()).update(items)
    return {group: items for group, items in surface.items() if items}


def current() -> Surface:
    errors = (CliError, NotFoundError, TimedOutError, UnreachableError)
    modules = {
        "lockflight.devcluster": devcluster.__all__,
        "lockflight.devcluster.external": ["open_cluster"],
        "lockflight.devcluster.providers": ["open_cluster"],
        "lockflight.ports.git_servers": ["GitServer", "ReadsAllCommits"],
    }
    return collect(
        chain(
            declared.commands(cli),
            declared.exit_codes(errors, commands.EXIT_CODES),
            outputs.json_fields(),
            declared.crds(ROOT),
            declared.chart_values(ROOT),
            declared.metrics(PrometheusMetrics().registry),
            declared.collected_metrics(metric_families({}, is_leader=True)),
            declared.collected_metrics(git_metric_families({}, {})),
            declared.routes(ROOT, PAGES),
            declared.environment_variables(ROOT),
            declared.python_names(modules),
        )
    )


def released() -> Surface:
    """The snapshot as the latest release has it in Git's history, where nobody can edit it."""
    command = [
        "git",
        "grep",
        "-h",
        ": ",
        RELEASE,
        "--",
        ":(glob)tests/**/surface/*.txt",
        ":!*/command-lines.txt",
    ]
    return parsed(subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout)


def parsed(snapshot: str) -> Surface:
    lines = (line.partition(": ") for line in snapshot.splitlines())
    return collect((group, items.split()) for group, _, items in lines)


def text(surface: Surface) -> str:
    return "".join(f"{group}: {' '.join(sorted(items))}\n" for group, items in sorted(surface.items()))


def removed(known: Surface, surface: Surface) -> Surface:
    """What ``surface`` lacks. To require less than before removes nothing."""

    def required(item: str) -> set[str]:
        return set(item.removeprefix(NEEDS).split(",")) - {""}

    def requires_no_more(group: str, item: str) -> bool:
        today = (each for each in surface.get(group, ()) if each.startswith(NEEDS))
        return item.startswith(NEEDS) and any(required(each) <= required(item) for each in today)

    missing = {group: items - surface.get(group, set()) for group, items in known.items()}
    return collect((group, {i for i in items if not requires_no_more(group, i)}) for group, items in missing.items())


def changelog_rows() -> list[str]:
    """The rows of the changelog's tables since the latest release."""
    since = (ROOT / "CHANGELOG.md").read_text().partition(f"\n## {VERSIONS[RELEASE]}")[0]
    return [line for line in since.splitlines() if line.startswith("| ")]


_SUBJECT = re.compile(r"(?:command lockflight|json|exit codes of|shape of|field|kind|chart|metric|python) ([-\w ]*)")
_WITHOUT_NAME = ("arguments:", NEEDS, "global-options")


def unexplained(known: Surface, surface: Surface, rows: Iterable[str]) -> Surface:
    """What ``surface`` lacks, unless a row names it together with its command, kind, chart, or metric.

    What was inside something that is gone, such as the options of a command, need not be named.
    """
    texts = [row.replace("_", " ") for row in rows]

    def is_explained(group: str, item: str) -> bool:
        subject = _SUBJECT.match(group)
        names = subject[1].split() if subject else []
        if (group in surface or not names) and not item.startswith(_WITHOUT_NAME):
            names += re.findall(r"[^=:+.\[\]]+", item)[:2]
        patterns = [rf"(?<![-\w]){re.escape(name.replace('_', ' '))}(?![-\w])" for name in names]
        return any(all(re.search(each, row) for each in patterns) for row in texts)

    gone = removed(known, surface)
    return collect((group, {i for i in items if not is_explained(group, i)}) for group, items in gone.items())


if __name__ == "__main__":
    SNAPSHOT.write_text(text(current()))
