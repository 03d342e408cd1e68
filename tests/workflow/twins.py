"""What has to be the same in two worlds with the same history, of which only one has retention.

Twins keep only two deployments instead of the product's 20, behind which a missing reason to keep a release would hide.
"""

import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from difflib import unified_diff
from itertools import islice
from pathlib import Path
from typing import Any
from unittest.mock import patch

from lockflight.policy.audit.retention import finished
from lockflight.policy.audit.retention.archived import RELEASES_FOLDER, read_archived_file
from lockflight.workflow.audit.retention.pruning import ReleasePruner
from tests.workflow.retention import SHORTEST, archive_records, with_archive
from tests.workflow.world import FakeWorld

Manifest = Mapping[str, Any]
Name = tuple[str, str, str]
"""Kind, stack, and name."""

KEPT_PROMOTIONS = 2
"""Far fewer than the product keeps, and than Helm does. That makes it harder to give the same answers."""
_OF_ONE_WORLD = re.compile(
    r"""
      [0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}     # UIDs
    | \b[0-9a-f]{12,64}\b                           # digests, which cover UIDs
    | (?<=\d\d:\d\d):\d\d                           # seconds
    | (?<=-)\d{8,}\b                                # numbers of audit records
    | ((?<=-uat)|(?<=-production))(-\d+|\.[0-9a-f]{8})\b  # what tells apart promotions with one name
    | Chains:.* | \d+(?=\ \|\ [\w-]+-\d{8})         # lengths of chains, which retention adds to
    """,
    re.VERBOSE,
)
_COVERED_VERSIONS = re.compile(r"(, \d[\w.+-]*)+( and \d+ more)?(?= \(\S+ \S+ was )")
"""What a service brings along when it returns. Builds that were pruned while it was in production are not listed."""
_ENDED_HOLD = re.compile(r"^\| History \| Was on hold, and was resumed .*\n", re.MULTILINE)
"""A record Archived names no hold that has ended, so a change that is raised later does not tell of it."""
_WHOLE_DIGEST = re.compile(r"^\| sha256:\w+ \| sha256:\w+ \|\n", re.MULTILINE)
"""A rollback only shares its plan's digest with the deployment that it restores as long as that promotion exists."""
_FURTHER_VERSIONS = re.compile(r"(, \d[\w.+-]*)+( and \d+ more)?(?= \(since )")
_CAVEAT = "| those of pruned builds that a rollback took back are only in the archive |"
"""Only a world with retention says this of work items. That none is really missing is compared in the statuses."""


@contextmanager
def with_few_promotions_kept() -> Iterator[None]:
    with patch.object(finished, "KEPT_PROMOTIONS", KEPT_PROMOTIONS):
        yield


@dataclass
class Twin:
    """What one of the two worlds has answered."""

    world: FakeWorld
    has_retention: bool
    answers: list[tuple[str, dict[Name, Manifest], set[Name]]] = field(default_factory=list)
    """For each moment: what each object says, and which ones had been pruned by then."""
    reports: dict[str, str] = field(default_factory=dict)
    """By command line."""
    pruned: dict[Name, Any] = field(default_factory=dict)
    """The objects in the archive."""
    _files: set[str] = field(default_factory=set)
    _gone: set[Name] = field(default_factory=set)

    def __post_init__(self) -> None:
        with_archive(self.world)
        self.world.helm.now = self.world.clock.now

    async def archive(self) -> None:
        """Both have an archive, but audit records only leave the cluster of one."""
        await archive_records(self.world, timedelta(days=1 if self.has_retention else 10_000))

    async def prune(self) -> None:
        """One round, in the world that has retention."""
        deps = self.world.process.deps
        if self.has_retention:
            await ReleasePruner(deps, deps.documents, SHORTEST).round()
        contents = self.world.archive.contents
        for path in sorted(each for each in contents.keys() - self._files if each.startswith(RELEASES_FOLDER)):
            objects = read_archived_file(path, contents[path]).objects
            self.pruned |= {(each.kind, each.metadata.namespace, each.metadata.name): each for each in objects}
            self._gone |= {_in_both_worlds(each.dump()) for each in objects}
        self._files = set(contents)

    def catch_up(self) -> None:
        """Go on at the next full minute, because more work in one world takes seconds on its clock."""
        self.world.clock.move_to(self.world.clock.now().replace(second=0, microsecond=0) + timedelta(minutes=1))

    def take_note(self, moment: str, manifests: Iterable[Manifest]) -> None:
        answers = {
            _in_both_worlds(each): _ANSWERS[each["kind"]](status)
            for each in manifests
            if each["kind"] in _ANSWERS and (status := each.get("status"))
        }
        self.answers.append((moment, answers, set(self._gone)))

    async def read_reports(self, lines: Iterable[str], folder: Path, run: Callable[[str], Awaitable[str]]) -> None:
        for line in lines:
            output = _WHOLE_DIGEST.sub("", _ENDED_HOLD.sub("", await run(f"{line} --archive {folder}")))
            self.reports[line] = _COVERED_VERSIONS.sub("", _OF_ONE_WORLD.sub("", output.replace(str(folder), "")))

    def reports_about_pruned(self, stack: str, start: str, end: str) -> list[str]:
        """Command lines for that period, and for the first and the last release and change that are gone."""
        gone = [each for each in self.pruned if each not in self.world.cluster._objects]
        lines = ["report environment production", "report cadence --trains 40"]
        lines += [f"audit {each} --from {start} --to {end}" for each in ("population", "overview", "custody")]
        for kind, command in (("Release", "release"), ("ChangeRequest", "change")):
            names = [name for of, namespace, name in gone if (of, namespace) == (kind, stack)]
            lines += [f"report {command} {name}" for name in dict.fromkeys((*names[:1], *names[-1:]))]
        return [f"{line} -n {stack}" for line in lines]

    def pruned_releases(self, environment: str | None = None) -> set[str]:
        """All of them, or those that had been there."""
        return {
            name
            for (kind, _, name), each in self.pruned.items()
            if kind == "Release"
            and environment in (None, *(deployment_record.name for deployment_record in each.status.environments))
        }


def differences(whole: Twin, pruned: Twin) -> Iterator[tuple[str, str]]:
    """Kind and description of each. After the first moment with any, the others would only follow from them."""
    for (moment, expected, _), (_, found, gone) in zip(whole.answers, pruned.answers, strict=True):
        # A release that was brought back has to pass each environment again.
        names = {*expected, *found} - {each for each in gone if each[0] == "Release" or each not in found}
        differing = [each for each in sorted(names) if expected.get(each) != found.get(each)]
        for name in differing:
            one, other = expected.get(name, {}), found.get(name, {})
            fields = {key: (one.get(key), other.get(key)) for key in {*one, *other} if one.get(key) != other.get(key)}
            yield name[0], f"after {moment}, {name[2]} without and with retention: {fields}"
        if differing:
            return
    for line, expected in whole.reports.items():
        found = _apart_from_caveats(pruned.reports.get(line, "").splitlines(), expected.splitlines())
        if found != expected.splitlines():
            lines = islice(unified_diff(expected.splitlines(), found, n=1, lineterm=""), 2, 20)
            yield " ".join(line.split()[:2]), "\n".join((f"{line} without and with retention:", *lines))


def _apart_from_caveats(found: Iterable[str], expected: Iterable[str]) -> list[str]:
    """A row that says that builds are only in the archive may lack their versions."""
    whole = {_FURTHER_VERSIONS.sub("", each): each for each in expected}
    return [
        whole.get(_FURTHER_VERSIONS.sub("", each.replace(_CAVEAT, "| - |")), each) if _CAVEAT in each else each
        for each in found
    ]


def _in_both_worlds(manifest: Manifest) -> Name:
    """A promotion that follows a change takes the first free name, which may be that of a pruned one."""
    meta, spec = manifest["metadata"], manifest["spec"]
    if "follows" not in spec:
        return manifest["kind"], meta["namespace"], meta["name"]
    target = f"{spec['releaseRef']['name']}-{spec['environmentRef']['name']}"
    return manifest["kind"], meta["namespace"], f"{target} for {spec['follows']['change']}"


def _rows(status: Manifest, field: str, *keys: str) -> list[tuple[Any, ...]]:
    return [tuple(each.get(key) for key in keys) for each in status.get(field, ())]


def _brings(covers: Manifest) -> tuple[Any, ...]:
    """The versions of pruned builds are not listed."""
    return covers.get("since"), _rows(covers, "authors", "name"), _rows(covers, "workItems", "id")


def _of_promotion(status: Manifest) -> Manifest:
    return {
        "phase": status.get("phase"),
        "gates": _rows(status, "gates", "name", "outcome", "reason"),
        "change": status.get("change"),
        "brings": _brings(status.get("covers", {})),
    }


def _of_change(status: Manifest) -> Manifest:
    return {
        **{key: status.get(key) for key in ("phase", "outcome", "missingApprovals")},
        "conditions": _rows(status, "conditions", "type", "status", "reason"),
        "risks": _rows(status, "plans", "environment", "risk", "riskReasons"),
        "debts": [(each["gate"], "settledBy" in each, each.get("lapsed")) for each in status.get("debts", ())],
        "brings": [_brings(each) for each in status.get("covers", ())],
    }


def _of_release(status: Manifest) -> Manifest:
    return {
        **{key: status.get(key) for key in ("passed", "train", "inUse")},
        "refusals": _rows(status, "refusals", "environment", "reason"),
        "runs": [each["name"] for each in status.get("environments", ()) if "runningSince" in each],
    }


def _of_environment(status: Manifest) -> Manifest:
    return {
        "targets": _rows(status, "targets", "namespace", "release", "version", "state"),
        "fixes": [_rows(each, "fixes", "release", "route") for each in status.get("fixes", ())],
    }


_ANSWERS: Mapping[str, Callable[[Manifest], Manifest]] = {
    "Promotion": _of_promotion,
    "ChangeRequest": _of_change,
    "Release": _of_release,
    "Environment": _of_environment,
    "StandardChange": lambda status: {"uses": _rows(status, "uses", "change", "outcome"), "used": status.get("used")},
}
