"""Tells whoever restores a backup what ran in each environment, and how to get it running again.

Applications in the hub, the operator's own cluster, were lost with it. Those in other clusters probably still run.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import AuditRecordSpec
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.policy.audit.backup.proof import Trail
from lockflight.policy.audit.events import Applied, Finished, PromotionEvent
from lockflight.policy.common.commands import promote_command
from lockflight.policy.common.reachable import reachable

_Requirements = Mapping[str, Sequence[str]]


def of_promotions(records: Iterable[AuditRecordSpec]) -> Iterator[PromotionEvent]:
    """The records of promotions that name their release and environment. The entries of people do not."""
    events = (PromotionEvent.of(each) for each in records if each.subject.kind == "Promotion")
    return (each for each in events if each.release)


def last_deployments(trail: Trail, environment: Environment) -> dict[str, PromotionEvent]:
    """By application: the last record of the last promotion that changed the environment after the backup."""
    stack, name = environment.metadata.namespace, environment.metadata.name
    starts: list[tuple[int, str, PromotionEvent]] = []
    for uid, records in trail.later_by_uid.items():
        own = list(of_promotions(records))
        start = next(filter(None, (Applied.at(each.record) for each in own)), None) or trail.applied(uid)
        if not own or start is None or (own[-1].record.stack, own[-1].environment) != (stack, name):
            continue
        if not any(end and end.left_changes is False for end in (Finished.at(each.record) for each in own)):
            starts.append((start.record.sequence, start.application, own[-1]))
    return {application: last for _, application, last in sorted(starts, key=lambda each: each[0])}


def _in_order(requirements: _Requirements) -> list[str]:
    with suppress(CycleError):
        return list(TopologicalSorter(requirements).static_order())
    return list(requirements)


def _required_by(application: str, requirements: _Requirements) -> list[str]:
    """What an application requires, also through others."""
    found = reachable([application], requirements.__getitem__)
    return [each for each in _in_order(requirements) if each in found[1:]]


@dataclass(frozen=True, slots=True, kw_only=True)
class WhatRan:
    """One environment of a backup, with what has become of it."""

    environment: Environment
    takes_emergencies: bool
    releases: Mapping[str, Release]
    """Those of its stack in the backup, by name."""
    later: Mapping[str, PromotionEvent]
    """See ``last_deployments``."""
    lost: Collection[str]
    """The applications whose Helm releases were lost with the hub."""
    unknown: Collection[str]
    """The applications that may run, in a version that the backup does not know."""
    held: Collection[str]
    """The releases that people have put on hold."""
    unsettled: Mapping[str, Mapping[str, str | None]]
    """By release: the environments in which the backup lacks its result, so that the restore puts it on hold. Each has
    the phase in which its promotion has ended, if it is known not to have succeeded."""
    found: Collection[str]
    """The Helm releases that were found in other clusters."""

    def lines(self) -> Iterator[str]:
        """Yield sentences that follow the environment's name. Each application comes after those that it requires."""
        rows = {row.application: row for row in sorted(self.environment.status.targets, key=lambda r: r.deployed_at)}
        survivors, commands = [], 0
        requirements = self._requirements(rows)
        for application in _in_order(requirements):
            row = rows.get(application)
            if application in self.later:
                yield self._describe_later(application, self.later[application], requirements)
            elif row is None or application in self.unknown:
                yield f"may run {application} in a version that is not known: nothing is deployed"
            elif application in self.lost:
                commands += 1
                yield f"ran {row.release} ({row.digest}), which was lost with the hub: {self._how_to_deploy(row)}"
            elif cluster_of(row.namespace) and not any(each.helm_release in self.found for each in row.revisions):
                drift = f"lockflight -n {self._stack} drift show {application} --env {self.environment.metadata.name}"
                yield f"ran {row.release}, which may no longer run in {row.namespace}: see {drift}"
            else:
                survivors.append(row.shown_release)
        if survivors:
            yield f"still runs {', '.join(survivors)}: nothing is deployed"
        if commands > 1 and self.takes_emergencies:
            yield (
                "needs approvals for these emergencies: approve, and later ratify, them all at once with "
                f"lockflight -n {self._stack} approve CHANGE..."
            )

    @property
    def _stack(self) -> str:
        return self.environment.metadata.namespace

    def _requirements(self, rows: Mapping[str, TargetStatus]) -> dict[str, list[str]]:
        """By application of this environment: the others that it requires."""
        names = {each: row.release for each, row in rows.items()}
        names |= {each: last.release for each, last in self.later.items()}
        applications, requirements = sorted({*names, *self.unknown}), {}
        for application in applications:
            # A release that the backup lacks probably requires what the one before it did.
            ran = rows[application].release if application in rows else ""
            release = self.releases.get(names.get(application, "")) or self.releases.get(ran)
            required = (each.application for each in (release.spec.requires if release else None) or ())
            requirements[application] = [each for each in required if each in applications]
        return requirements

    def _describe_later(self, application: str, last: PromotionEvent, requirements: _Requirements) -> str:
        release = last.release
        if last.if_readable("action") is Action.REMOVE:
            return f"had a removal of {application} after the backup: nothing is deployed"
        what = f"got {release} ({last.release_digest}) after the backup"
        again = "end its hold" if release in self.releases else "create it again with that digest"
        if lost := [each for each in _required_by(application, requirements) if each in self.lost]:
            again = f"bring back {', '.join(lost)} in the test environments, which its tests need, then {again}"
        deploy = f"{again}, test it again, and run {self._command(release)}"
        if application in self.lost:
            return f"{what}, which was lost with the hub: {deploy}"
        if not last.cluster:
            return f"{what}, on the hub: unless it still runs, {deploy}"
        return (
            f"{what}, which may still run, so nothing is deployed: to have it on record, {again}, test it again, and "
            "promote it"
        )

    def _how_to_deploy(self, row: TargetStatus) -> str:
        release = self.releases.get(row.release)
        if release is not None and release.spec.adopts:
            return "it was adopted, so its chart is never applied: deploy a new version"
        command = f"run {self._command(row.release)}"
        if release is None or release.status.digest != row.digest:
            return f"create it again with that digest, test it again, and {command}"
        if row.release in self.held:
            return f"somebody has put it on hold, so settle that first, and {command}"
        places, unhold = self.unsettled.get(row.release, {}), f"lockflight -n {self._stack} unhold {row.release}"
        if ends := ", and ".join(f"to {place} ended as {phase}" for place, phase in places.items() if phase):
            return (
                f"its promotion {ends} after the backup, so it is on hold: only if you want it back despite that, end "
                f"its hold with {unhold}, and {command}"
            )
        if places:
            return (
                f"it has to pass {', '.join(places)} again, so bring back what it requires there, end its hold with "
                f"{unhold}, and {command}"
            )
        return command

    def _command(self, release: str) -> str:
        name = self.environment.metadata.name
        if self.takes_emergencies:
            return f"lockflight -n {self._stack} emergency deploy {release} --env {name} --incident INCIDENT"
        return promote_command(self._stack, release, name)
