"""Reconcile a bulk change: one ChangeRequest, with one approval, for releases of several stacks."""

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import chain
from typing import Final

from lockflight.api.changerequest import ChangePhase, ChangeRequest, Conflict
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.decisions import change_approvals
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.calendar.freeze_overrides import freezes_to_override
from lockflight.policy.changes import bulk
from lockflight.policy.changes.bulk import BulkTarget
from lockflight.policy.changes.schedule_conflicts import schedule_conflicts
from lockflight.policy.gates.in_advance.change_decision import ChangeInputs, decide_change
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.workflow.audit import trail
from lockflight.workflow.calendar.train import train_of
from lockflight.workflow.changes.assess import Assessment
from lockflight.workflow.changes.assess import assess as assess_target
from lockflight.workflow.changes.gather import (
    reversals_in,
    scheduled_changes,
    with_later_rollbacks,
    with_plans,
)
from lockflight.workflow.changes.reconcile import change_is_finished, write_change
from lockflight.workflow.changes.undone import with_undone_fixes
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.rules.approvals import ask_approver_rights
from lockflight.workflow.rules.lookup import change_systems_of, critical_date_freezes
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index

RECHECK_INTERVAL: Final = timedelta(minutes=1)
_APPROVED: Final = (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT)


@dataclass(frozen=True, slots=True)
class _BulkTargetObjects:
    """The objects of one target, as far as they exist."""

    target: BulkTarget
    release: Release | None
    environment: Environment | None
    effective: EffectiveEnvironment | None


async def reconcile(deps: Deps, change: ChangeRequest) -> datetime | None:
    """Reconcile once; returns when to reconcile again. Raises PortError."""
    if change_is_finished(change):
        await trail.seal_finished_change(deps, change)
        return None
    decision = decide_change(await gather_bulk_change(deps, change), deps.clock.now())
    retry_at = await write_change(deps, change, decision)
    # No event reports that an approver lost the permission, so check every minute.
    recheck_at = deps.clock.now() + RECHECK_INTERVAL if decision.status.phase in _APPROVED else None
    return min(filter(None, (retry_at, recheck_at)), default=None)


async def gather_bulk_change(deps: Deps, change: ChangeRequest) -> ChangeInputs:
    """Read everything that ``decide_change`` needs, from all stacks of the change. Raises PortError."""
    root, bulk_change = deps.options.root_namespace, bulk.with_all_targets(change)
    if bulk.is_misplaced(change, root):
        return _without_effect(bulk_change, root)
    targets = tuple(_find_objects(deps, target) for target in bulk.bulk_targets(change))
    effective = {row.target.name: row.effective for row in targets if row.effective is not None}
    releases = {row.release.metadata.uid: row.release for row in targets if row.release is not None}
    everybody = bulk.combined_release(change, releases.values())

    assessed = await _assess_targets(deps, bulk_change, targets)
    planned, problems = await with_plans(deps, bulk_change, everybody, assessed, effective, _missing_releases(targets))
    planned = await with_undone_fixes(deps, planned)
    planned = with_later_rollbacks(deps, planned, {each.target.name: each.release for each in targets})
    stacks = dict.fromkeys(row.target.stack for row in targets)
    conflicts = tuple(chain.from_iterable(_conflicts(deps, change, stack) for stack in stacks))

    delegations, digest = tuple(deps.store.list(Delegation, root)), planned.status.plan_digest
    ballot = change_approvals(
        planned, (), tuple(effective.values()), release=everybody, plan_digest=digest, delegations=delegations
    )
    name = bulk.qualified_name(change.metadata.namespace, change.metadata.name)
    return ChangeInputs(
        change=planned.with_fields(status=planned.status.with_fields(conflicts=conflicts)),
        release=everybody,
        environments=effective,
        promotions=deps.store.by_index(Promotion, Index.PROMOTIONS_UNDER, None, name),
        problems=problems,
        rights=await ask_approver_rights(deps, ballot, effective.values(), fresh=False),
        delegations=delegations,
        change_systems=change_systems_of(deps, effective.values(), change),
        overridden_freezes=_overridden_freezes(deps, change, targets, deps.clock.now()),
        train=train_of(deps, change),
        reversals=reversals_in(assessed),
    )


def _find_objects(deps: Deps, target: BulkTarget) -> _BulkTargetObjects:
    environment = deps.store.get(Environment, target.stack, target.environment)
    effective = effective_environment(deps, environment) if environment is not None else None
    return _BulkTargetObjects(target, deps.store.get(Release, target.stack, target.release), environment, effective)


def _conflicts(deps: Deps, change: ChangeRequest, stack: str) -> Iterator[Conflict]:
    """Changes that the stack has scheduled for the same target at the same time."""
    own_part = bulk.part_for_stack(change, stack)
    if own_part is None or change.spec.schedule is None:
        return
    scheduled, applications = scheduled_changes(deps, stack)
    for conflict in schedule_conflicts(own_part, scheduled, applications):
        yield conflict.with_fields(environment=bulk.qualified_name(stack, conflict.environment))


def _without_effect(change: ChangeRequest, root: str) -> ChangeInputs:
    """Return the inputs of a misplaced bulk change, for which nothing is read. Plans that it has stored are dropped."""
    problem = f"a bulk change must be created in {root}, where it is approved for all stacks: this one has no effect"
    status = change.status.with_fields(
        plans=(), plan_digest=None, covers=(), scans=None, custody=None, conflicts=(), replaced_failures=()
    )
    return ChangeInputs(
        change=change.with_fields(status=status),
        release=None,
        environments={},
        promotions=(),
        problems=(problem,),
        rights=Rights(),
    )


def _missing_releases(targets: Iterable[_BulkTargetObjects]) -> tuple[str, ...]:
    rows = (row.target for row in targets if row.release is None)
    return tuple(dict.fromkeys(f"release {row.release} does not exist in {row.stack}" for row in rows))


async def _assess_targets(
    deps: Deps, bulk_change: ChangeRequest, targets: Iterable[_BulkTargetObjects]
) -> Mapping[str, Assessment | PlanProblem]:
    """The assessment of each existing target, except those that are already finished."""
    finished_environments = {use.environment for use in bulk_change.status.used_by if use.finished}
    own_promotions = {use.promotion_uid for use in bulk_change.status.used_by}

    async def one(row: _BulkTargetObjects) -> Assessment | PlanProblem | None:
        name, release, environment, effective = row.target.name, row.release, row.environment, row.effective
        if release is None or environment is None or effective is None or name in finished_environments:
            return None
        stored = bulk_change.stored_digest(name)
        assessment = await assess_target(
            deps, release, environment, effective, own_promotions, stored=stored, change=bulk_change
        )
        return replace(assessment, environment=name) if isinstance(assessment, Assessment) else assessment

    rows = tuple(targets)
    assessments = await asyncio.gather(*(one(row) for row in rows))
    return {row.target.name: plan for row, plan in zip(rows, assessments, strict=True) if plan is not None}


def _overridden_freezes(
    deps: Deps, change: ChangeRequest, targets: Iterable[_BulkTargetObjects], now: datetime
) -> tuple[FreezeWindow, ...]:
    """The freezes in any of its stacks that it requests to override."""
    rows = tuple(targets)
    namespaces = dict.fromkeys((deps.options.root_namespace, *(row.target.stack for row in rows)))
    freezes = {id(f): f for namespace in namespaces for f in deps.store.list(FreezeWindow, namespace)}
    for row in rows:
        critical_dates = critical_date_freezes(deps, row.target.stack, [row.effective] if row.effective else [], now)
        freezes |= {id(freeze): freeze for freeze in critical_dates}
    return freezes_to_override(change, tuple(freezes.values()))
