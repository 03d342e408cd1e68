"""Plans which old releases, promotions, and changes leave the cluster for the archive now, and why the others stay.

The operator carries the plan out, and ``lockflight retention`` shows it.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import PrunedEntry, PrunedVersion
from lockflight.policy.audit.retention.archived import ArchivedObjects
from lockflight.policy.audit.retention.finished import FinishedObjects, may_explain_differences
from lockflight.policy.audit.retention.needs import Need
from lockflight.policy.audit.retention.reasons import Stack, reasons_to_stay
from lockflight.policy.releases.base_release import all_deployment_records
from lockflight.policy.releases.groups import ended_at


@dataclass(frozen=True, slots=True, kw_only=True)
class Periods:
    """How long objects stay after the last thing that happened to them. None: forever."""

    builds: timedelta | None = None
    """Releases that did not reach UAT, and have no change."""
    releases: timedelta | None = None
    """All other releases."""
    finished: timedelta | None = None
    """Promotions and changes whose release stays."""

    @classmethod
    def in_days(cls, *, builds: int, releases: int, finished: int) -> Periods:
        """From the settings, in which 0 means forever."""
        days = {"builds": builds, "releases": releases, "finished": finished}
        return cls(**{name: timedelta(days=count) or None for name, count in days.items()})


@dataclass(frozen=True, slots=True)
class Leaving:
    """The objects about one release that leave together."""

    name: str
    """Of the release; empty for changes without one."""
    objects: ArchivedObjects
    version: PrunedVersion | None = None

    def entry(self, file: str) -> PrunedEntry:
        """What the audit trail says about them, once they are in the file with this digest."""
        times = [*_times(self.objects)]
        return PrunedEntry(
            name=self.name,
            file=file,
            since=min(times),
            until=max(times),
            release=self.version,
            promotions=tuple(each.metadata.name for each in self.objects.promotions),
            changes=tuple(each.metadata.name for each in self.objects.changes),
        )


@dataclass(frozen=True, slots=True)
class RetentionPlan:
    """What leaves a stack, and why the other releases stay."""

    leaving: Sequence[Leaving]
    """Oldest first."""
    staying: Mapping[str, Need]


def plan_retention(stack: Stack, periods: Periods, now: datetime) -> RetentionPlan:
    """Plan for one stack. Promotions and changes whose Release was deleted leave as if it still existed."""
    groups = {
        name: ArchivedObjects.model_construct(
            release=stack.releases.get(name),
            promotions=tuple(stack.promotions_of.get(name, ())),
            changes=tuple(stack.changes_of.get(name, ())),
        )
        for name in {*stack.releases, *stack.promotions_of, *stack.changes_of}
    }
    last_active = {name: max(_times(objects), default=now) for name, objects in groups.items()}
    builds = {name for name, objects in groups.items() if _is_build(stack, objects)}

    def is_young(name: str) -> bool:
        period = periods.builds if name in builds else periods.releases
        return period is None or now - last_active[name] < period

    staying = reasons_to_stay(stack, filter(is_young, groups), now, periods.builds or timedelta())
    contents = {each.status.digest for name, each in stack.releases.items() if name in staying}
    leaving = []
    for name in sorted(groups.keys() - staying.keys(), key=lambda name: (last_active[name], name)):
        objects, version = groups[name], None
        if (release := objects.release) is not None:
            version = PrunedVersion(
                application=release.spec.application,
                version=release.spec.version,
                digest=release.status.digest,
                tier=max(filter(None, _tiers(stack, objects)), key=lambda each: each.rank, default=None),
                is_last_build=(name in builds and release.status.digest not in contents) or None,
            )
        leaving.append(Leaving(name, objects, version))
    if periods.finished is not None:
        leaving += _finished(stack, staying, now - periods.finished)
    return RetentionPlan(leaving, {name: need for name, need in staying.items() if name in stack.releases})


def _finished(stack: Stack, staying: Mapping[str, Need], before: datetime) -> Iterator[Leaving]:
    """Old promotions and changes of the releases that stay, and changes without a release."""
    by_release: defaultdict[str, list[Promotion | ChangeRequest]] = defaultdict(list)
    for obj in FinishedObjects(stack.promotions, stack.changes, stack.releases).prunable(before):
        name = obj.spec.release_ref.name if obj.spec.release_ref else ""
        if isinstance(obj, ChangeRequest) and not name:
            if not may_explain_differences(obj, stack.environments):
                yield Leaving(name, ArchivedObjects.model_construct(changes=(obj,)))
        elif name in staying:
            by_release[name].append(obj)
    for name, objects in by_release.items():
        promotions = tuple(each for each in objects if isinstance(each, Promotion))
        changes = tuple(each for each in objects if isinstance(each, ChangeRequest))
        yield Leaving(name, ArchivedObjects.model_construct(promotions=promotions, changes=changes))


def _is_build(stack: Stack, objects: ArchivedObjects) -> bool:
    """Whether the release has no change, and has only been below tier UAT. A deleted environment may have been more."""
    is_below_uat = all(tier is not None and tier.rank < Tier.UAT.rank for tier in _tiers(stack, objects))
    return is_below_uat and not objects.changes


def _tiers(stack: Stack, objects: ArchivedObjects) -> Iterator[Tier | None]:
    """Of the environments in which a deployment of the release has started."""
    names = [each.spec.environment_ref.name for each in objects.promotions if each.status.execution is not None]
    if (release := objects.release) is not None:
        names += (each.name for each in all_deployment_records(release))
    return (stack.tiers.get(name) for name in names)


def _times(objects: ArchivedObjects) -> Iterator[datetime]:
    """When the objects were created, when they ended, and when the release stopped running."""
    yield from filter(None, (each.metadata.creation_timestamp for each in objects.objects))
    yield from filter(None, (ended_at(each) for each in objects.objects if not isinstance(each, Release)))
    drafts = (each for each in objects.changes if ended_at(each) is None)
    yield from (condition.last_transition_time for each in drafts for condition in each.status.conditions)
    for deployment_record in objects.release.status.environments if objects.release else ():
        yield from filter(None, (deployment_record.deployed_at, deployment_record.replaced_at))
