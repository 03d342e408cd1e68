"""Caches what is expensive to compute or to read: plans with their rendered charts, and Helm's revisions.

Both caches are limited by size. ``Planned`` also holds the results of slow checks of its plan, such as dry runs.
"""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any, Final
from weakref import WeakValueDictionary

from lockflight.api import reasons
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.removals import Removal
from lockflight.api.replacing import ImmutableChange
from lockflight.memory import MIB
from lockflight.memory.caches import Packed, SizedCache
from lockflight.memory.large_work import make_room
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans import footprint
from lockflight.policy.plans.approved_objects import ApprovedObjects, Objects, PackedApproval
from lockflight.policy.plans.images import PlannedImages
from lockflight.policy.plans.model import (
    Footprint,
    Plan,
    PlannedComponent,
    PlanProblem,
    RenderedObject,
    Revision,
    helm_labels,
)
from lockflight.policy.plans.values.secrecy import secrets_among
from lockflight.policy.plans.values.stand_ins import NO_STAND_INS, StandIns
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import PortError
from lockflight.ports.helm import Helm, HelmJob, Recorded
from lockflight.workflow.runtime.store import Store


@dataclass(frozen=True, slots=True)
class ImmutableCheck:
    """The objects of a planned component that cannot be updated while these revisions are in place."""

    revisions: tuple[Revision, ...]
    changes: tuple[ImmutableChange, ...]
    until: datetime | None
    """None if no dry run was needed, so that the result does not depend on live objects."""


@dataclass(frozen=True, slots=True)
class RemovalCheck:
    """What a plan removes while these revisions are in place."""

    revisions: tuple[Revision, ...]
    removals: tuple[Removal, ...]
    until: datetime | None
    """None if the result does not depend on live objects."""
    has_begun: bool = False
    """Whether it was made for a promotion that has applied something."""


@dataclass(frozen=True, slots=True)
class Planned:
    """A plan with everything that is needed to execute it: values and chart by component."""

    plan: Plan
    values: Mapping[str, Mapping[str, Any]]
    charts: Mapping[str, PulledChart]
    approved: Mapping[str, PackedApproval] = field(default_factory=dict)
    """By component: what Helm may apply, with placeholders for secret values."""
    secrets: tuple[Mapping[str, Any], ...] = ()
    """Values from Secrets, which no message may contain."""
    stand_ins: StandIns = NO_STAND_INS
    """The placeholders with which the plan was rendered instead."""
    examples: Mapping[str, Any] = field(default_factory=dict, kw_only=True)
    """By source: the examples among them, which are only read if a chart needs them."""
    rendered_with: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """By component: the values with placeholders."""
    images: PlannedImages = field(default_factory=PlannedImages)
    disguised: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """By component of a rollback whose objects may have real secrets: its values with placeholders for those."""
    keeping_secrets: frozenset[str] = field(default=frozenset(), kw_only=True)
    """The components that a rollback renders from their chart only to keep the secret values that run now."""
    immutable_checks: dict[str, ImmutableCheck] = field(default_factory=dict, compare=False)
    """By component: the last check, kept for as long as the plan."""
    former_digests: dict[int, str | None] = field(default_factory=dict, compare=False)
    """By version: the digest that an earlier computation gives, once somebody has asked for it."""
    unsupported: str = ""
    """Why the environment's Argo CD or Flux cannot deploy the plan; empty if it can."""
    removal_checks: dict[Action, RemovalCheck] = field(default_factory=dict, compare=False)
    """By action: the last check, kept for as long as the plan."""
    field_checks: dict[str, RemovalCheck] = field(default_factory=dict, compare=False)
    """By digest of the drift: the last check for fields that others have added."""
    rehearsals: dict[str, tuple[tuple[Objects, Objects], Sequence[Mapping[str, str]]]] = field(
        default_factory=dict, compare=False
    )
    """By digest of what ``lookup`` found: the Secrets in two renderings, and those that the charts have missed."""
    running_charts: dict[tuple[str, str], Mapping[str, RenderedObject]] = field(default_factory=dict, compare=False)
    """By component and digest of another chart: what that renders with the same values."""

    @property
    def written_secrets(self) -> frozenset[str]:
        """The values that look secret, such as a password, even if they are not from a Secret."""
        return secrets_among(self.values.values())


def helm_job(  # noqa: PLR0913
    planned: Planned,
    component: PlannedComponent,
    release: Release,
    promotion: Promotion,
    timeout: timedelta,
    *,
    revision: int,
    approved: ApprovedObjects,
) -> HelmJob:
    """The Helm job that deploys one component of a plan as ``revision``."""
    return HelmJob(
        namespace=planned.plan.namespace,
        helm_release=component.helm_release,
        chart=planned.charts[component.name],
        values=planned.values[component.name],
        timeout=timeout,
        labels=helm_labels(
            release_digest=release.status.digest or "",
            plan_digest=planned.plan.digest,
            promotion_uid=promotion.metadata.uid,
            version=release.spec.version,
        ),
        description=f"Lockflight: {release.metadata.name} by promotion {promotion.metadata.name}",
        images=planned.images.references,
        revision=revision,
        approved=approved,
    )


_MAX_PLAN_BYTES: Final = 64 * MIB
_MAX_RECORDED_BYTES: Final = 16 * MIB
_MAX_FOOTPRINT_BYTES: Final = 32 * MIB


class PlanCache:
    """A least-recently-used cache of plans by the digest of their inputs."""

    def __init__(self, size: int = 2048) -> None:
        self._plans: SizedCache[str, Planned] = SizedCache(_MAX_PLAN_BYTES, max_entries=size)
        self._making: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def get(self, key: str) -> Planned | None:
        """The plan for exactly these inputs."""
        return self._plans.get(key)

    def making(self, key: str) -> asyncio.Lock:
        """Hold it while making a plan: a release, its change, and its promotion often need the same one at once."""
        lock = self._making.get(key)
        if lock is None:
            lock = self._making[key] = asyncio.Lock()
        return lock

    def put(self, key: str, planned: Planned) -> None:
        """Add a plan, and drop the least recently used ones if the cache is full."""
        self._plans[key] = planned


_Key = tuple[str, str, int, str, str, str]


class RevisionCache:
    """Helm revisions in comparable form. A revision never changes, so each is read only once."""

    def __init__(self, size: int = 2048) -> None:
        self._parts: SizedCache[_Key, Footprint] = SizedCache(_MAX_FOOTPRINT_BYTES, max_entries=size)
        self._recorded: SizedCache[_Key, Packed[Recorded]] = SizedCache(_MAX_RECORDED_BYTES, size=len)

    async def running(
        self, helm: Helm, store: Store, namespace: str, revisions: Sequence[Revision]
    ) -> tuple[Footprint, ...] | PlanProblem:
        """The deployed revision of every Helm release among ``revisions``; one request for each not seen before."""
        deployed = {each.helm_release: each for each in running_revisions(revisions)}
        try:
            parts = await asyncio.gather(
                *(self.footprint(helm, store, namespace, deployed[name]) for name in sorted(deployed))
            )
        except PortError as error:
            return PlanProblem(reasons.HELM_STORAGE_UNREADABLE, f"Helm's storage in {namespace}: {error}")
        unread = [name for name, part in zip(sorted(deployed), parts, strict=True) if part is None]
        if unread:
            message = f"the deployed revision of {', '.join(unread)} in {namespace} is not readable as a Helm release"
            return PlanProblem(reasons.HELM_STORAGE_UNREADABLE, message)
        return tuple(part for part in parts if part is not None)

    async def recorded(self, helm: Helm, namespace: str, revision: Revision) -> Recorded | None:
        """The chart, values, and objects of a revision; only the last few are cached. Raises PortError."""
        key = _key(namespace, revision)
        packed = self._recorded.get(key) or self._recorded.get(
            _key_of_written(namespace, revision.helm_release, revision.revision, revision.stored)
        )
        if packed is not None:
            await make_room(packed.unpacked_bytes)
            return packed.unpack()
        contents = await helm.recorded(namespace, revision.helm_release, revision.revision)
        if contents is not None:
            self._recorded[key] = Packed(contents)
        return contents

    def keep(self, namespace: str, helm_release: str, revision: int, recorded: Recorded) -> None:
        """Keep a revision that was read right after it was written. It is used only while its Secret is unchanged."""
        if recorded.stored:
            self._recorded[_key_of_written(namespace, helm_release, revision, recorded.stored)] = Packed(recorded)

    async def footprint(self, helm: Helm, store: Store, namespace: str, revision: Revision) -> Footprint | None:
        """One revision; None if it cannot be read. Raises PortError."""
        key = _key(namespace, revision)
        cached = self._parts.get(key)
        if cached is not None:
            return cached
        recorded = await self.recorded(helm, namespace, revision)
        if recorded is None:
            return None
        promotion = store.promotion(revision.promotion_uid)
        planned = promotion.status.planned_component(namespace, revision.helm_release) if promotion else None
        part = await asyncio.to_thread(
            footprint.build_footprint,
            name=revision.helm_release,
            chart=recorded.chart,
            chart_version=recorded.chart_version,
            chart_digest=planned.chart_digest if planned else "",
            values=recorded.values,
            objects=recorded.objects,
            target=namespace,
        )
        if planned is None or planned.unstable:
            part = replace(part, objects={k: replace(obj, may_be_random=True) for k, obj in part.objects.items()})
        part = self._parts[key] = replace(part, tool=revision.tool)
        return part


def _key(namespace: str, revision: Revision) -> _Key:
    """Return the cache key of a revision. It has the labels, because numbers start again at 1 after an uninstall."""
    return (namespace, revision.helm_release, revision.revision, revision.promotion_uid, revision.plan, revision.stored)


def _key_of_written(namespace: str, helm_release: str, revision: int, stored: str) -> _Key:
    """Return the key of a revision that was just written, whose labels are not known until it is listed."""
    return (namespace, helm_release, revision, "", "", stored)
