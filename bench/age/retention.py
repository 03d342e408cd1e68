"""Runs the product's retention on the builds of one service, day by day. It is the same for all the others."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

from bench.age.copies import Build, Copier
from bench.age.hub import RETENTION, SERVICES, STACKS
from bench.age.originals import RUNNING
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import PrunedEntry
from lockflight.policy.approvals.coverage import contributions_to_keep, deciding_environments
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.retention.archived import archived_file, archived_path, pruned_record
from lockflight.policy.audit.retention.finished import FinishedObjects
from lockflight.policy.audit.retention.plan import Periods, plan_retention
from lockflight.policy.audit.retention.reasons import Stack
from lockflight.policy.common.digests import content_digest
from lockflight.policy.releases.past_builds import StackPast
from lockflight.policy.releases.past_labels import Past
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline
from lockflight.workflow.audit.archive import Retention

_OBJECT_DAYS = 90
"""The chart's default."""


@dataclass(frozen=True, slots=True)
class Retained:
    """What is left in the end."""

    left: dict[Build, list[int]]
    """The places of the objects that stay, among those of their build."""
    past: dict[str, Past]
    """By version: how the operator labels these objects."""
    pruned: dict[datetime, str]
    """What was moved to the archive on each day: entries, as JSON."""
    files: dict[tuple[str, str], bytes]
    """By name and digest. All services get those of the first: only the check of the archive reads them."""

    def write_files(self, stack: str, archive: Path) -> None:
        """Write the files that the records of a stack name. Without them, the archive has a gap, and backups fail."""
        for service in SERVICES:
            for (name, digest), content in self.files.items():
                path = archive / archived_path(stack, name.replace(SERVICES[0], service), digest)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.parent.chmod(0o777)
                path.write_bytes(content)

    def records(self, stack: str) -> Iterator[tuple[datetime, AuditEntry]]:
        """The records Pruned of a stack, with their times."""
        for day, text in self.pruned.items():
            rows = (row for service in SERVICES for row in json.loads(text.replace(SERVICES[0], service)))
            yield day, pruned_record(stack, list(map(PrunedEntry.model_validate, rows)))


def retain(copier: Copier, builds: Sequence[Build], *, removes_releases: bool) -> Retained:
    """Without ``removes_releases``, only promotions and changes are deleted."""
    made = {
        build: [BY_NAME[obj["kind"]].model.model_validate(obj) for obj in copier.objects(build, STACKS[0], SERVICES[0])]
        for build in builds
    }
    gone, pruned, files = set[str](), dict[datetime, str](), dict[tuple[str, str], bytes]()

    def stack_at(now: datetime) -> Stack:
        existing = (obj for build in builds if build.created <= now or build.version == RUNNING for obj in made[build])
        return _stack(copier, [obj for obj in existing if obj.metadata.uid not in gone])

    if removes_releases:
        periods = Periods.in_days(
            builds=RETENTION["buildDays"], releases=RETENTION["releaseDays"], finished=_OBJECT_DAYS
        )
        # The first round takes the backlog. The records of earlier ones would have left the cluster.
        for days in range(Retention().cluster.days + 2, -1, -1):
            now = copier.now - timedelta(days=days)
            if leaving := plan_retention(stack_at(now), periods, now).leaving:
                gone |= {obj.metadata.uid for each in leaving for obj in each.objects.objects}
                contents = [archived_file(each.objects) for each in leaving]
                entries = [each.entry(content_digest(file)) for each, file in zip(leaving, contents, strict=True)]
                files |= {(each.name, each.file): file for each, file in zip(entries, contents, strict=True)}
                pruned[now] = json.dumps([each.dump() for each in entries])
    else:
        stack = stack_at(copier.now)
        finished = FinishedObjects(stack.promotions, stack.changes, stack.releases)
        gone = {obj.metadata.uid for obj in finished.prunable(copier.now - timedelta(days=_OBJECT_DAYS))}
    left = {build: [n for n, obj in enumerate(own) if obj.metadata.uid not in gone] for build, own in made.items()}
    stack = stack_at(copier.now)
    labeler = StackPast(
        name=STACKS[0],
        environments=stack.environments,
        changes=stack.changes,
        calendars=[copier.calendar],
        freezes=(),
        now=copier.now,
    )
    past = labeler.past_builds(stack.releases, stack.promotions)
    return Retained(left, {name.partition("-")[2]: each for name, each in past.items()}, pruned, files)


def _stack(copier: Copier, objects: Sequence[AnyObject]) -> Stack:
    environments = list(map(Environment.model_validate, copier.environments(STACKS[0], SERVICES[:1])))
    baselines = list(map(Environment.model_validate, copier.baselines))
    effective = {
        each.metadata.name: merge_baseline(each, baseline_for_tier(baselines, each.spec.tier), environments)
        for each in environments
    }
    releases = {obj.metadata.name: obj for obj in objects if isinstance(obj, Release)}
    # A release stays until the one in production has noted its authors.
    running, deciding = releases[f"{SERVICES[0]}-{RUNNING}"], deciding_environments(effective.values())
    noted = contributions_to_keep(
        running, releases, runs=True, is_in_production=True, is_furthest=True, deciding=deciding
    )
    releases[running.metadata.name] = running.with_fields(status=running.status.with_fields(contributions=noted))
    return Stack(
        releases=releases,
        promotions=[obj for obj in objects if isinstance(obj, Promotion)],
        changes=[obj for obj in objects if isinstance(obj, ChangeRequest)],
        environments=environments,
        effective=effective,
        revisions=10,
    )
