"""Obligations ("debts") of a change, such as skipped gates or a later approval."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import (
    Approval,
    ChangeRequest,
)
from lockflight.api.common import Ref
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.ballot import Ballot
from lockflight.policy.artifacts.listing import artifacts_of_promotions, started_here
from lockflight.policy.changes import emergency
from lockflight.policy.changes.emergency import (
    Key,
    Ratification,
    emergency_terms_of,
    passed_since,
    replacing_promotion,
)
from lockflight.policy.gates import evaluate_one, provenance
from lockflight.policy.snapshot import EffectiveEnvironment, GateInput, Snapshot
from lockflight.policy.source.judgment import joined_entries
from lockflight.policy.source.origin import commit_of
from lockflight.policy.terms.gate_traits import Settlement, debts_settled_by
from lockflight.policy.terms.rights import Rights
from lockflight.policy.terms.verdicts import Verdict
from lockflight.policy.upstream import check_environment
from lockflight.workflow.change.authorized import hypothetical_promotion
from lockflight.workflow.gather import gatherer
from lockflight.workflow.gather.artifacts import with_artifact_facts
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status


async def settle_debts(
    deps: Deps,
    change: ChangeRequest,
    effective_environments: Mapping[str, EffectiveEnvironment],
    release: Release | None,
    approvals: Ballot[Approval],
    rights: Rights,
) -> tuple[tuple[Debt, ...], Ratification | None, datetime | None]:
    """Its debts, the state of the ratification, and when the next debt may be settled by time."""
    now, rules = deps.clock.now(), emergency_terms_of(change, effective_environments)
    change_with_debts = change.with_fields(
        status=change.status.with_fields(debts=emergency.unauthorized_change_debts(change, rules, now))
    )
    if not emergency.open_debts(change_with_debts):
        return change_with_debts.status.debts, None, None
    ratification = emergency.ratification_state(
        change_with_debts, rules if change.spec.unauthorized is None else (), approvals, rights
    )
    passed_debts, next_check = await _debts_with_open_gates(deps, change_with_debts, now)
    return (
        emergency.settle_debts(change_with_debts, rules, release, ratification, passed_debts, now, rights.persons),
        ratification,
        next_check,
    )


async def owe_metrics(deps: Deps, promotion: Promotion, message: str) -> None:
    """Add the debt to the promotion's emergency, before it skips metrics. Can be repeated. Raises PortError."""
    change = await deps.hub.get("ChangeRequest", promotion.metadata.namespace, promotion.status.change or "")
    if isinstance(change, ChangeRequest):
        debt = emergency.metrics_debt(change, promotion.spec.environment_ref.name, message, deps.clock.now())
        status = change.status.with_fields(debts=emergency.add_debts(change.status.debts, [debt]))
        await write_status(deps, change, status, guarded=True)


async def _debts_with_open_gates(
    deps: Deps, change: ChangeRequest, now: datetime
) -> tuple[dict[Key, str], datetime | None]:
    """The debts whose gate is open by now, and when another gate may open."""
    ref = change.spec.release_ref
    rows = [row for row in emergency.open_debts(change) if row.environment is not None]
    if ref is None or not rows:
        return {}, None
    names = dict.fromkeys(row.environment for row in rows if row.environment is not None)
    snapshots = {name: await _snapshot(deps, change, ref, name) for name in names}
    for name in (row.environment for row in rows if row.gate == Bypass.PROVENANCE and row.environment):
        deployed = artifacts_of_promotions(started_here(snapshots[name]))
        snapshots[name] = await with_artifact_facts(deps, snapshots[name], deployed)
    newer = {name: await _read_successor(deps, ref.name, snapshots[name]) for name in names}
    messages: dict[Key, str] = {}
    times: list[datetime] = []
    for row in rows:
        environment = row.environment or ""
        verdict, passed_at = _evaluate_debt(row, snapshots[environment], now), passed_since(row, newer[environment])
        if passed_at is not None and (verdict is not None or row.gate == Bypass.METRICS):
            messages[row.key] = passed_at
        elif verdict is not None and verdict.open:
            for entry in (
                joined_entries(_as_owed(row, snapshots[environment])) if row.replaced_commits is not None else ()
            ):
                await deps.audit.seal(change.metadata.namespace, entry)
            messages[row.key] = f"{row.gate}: {verdict.message}" if verdict.message else f"{row.gate} is open"
        elif verdict is not None and verdict.retry_at is not None:
            times.append(verdict.retry_at)
    return messages, min(times, default=None)


async def _read_successor(deps: Deps, release: str, s: Snapshot) -> Promotion | None:
    """The promotion that replaced it, read from the API server: the store does not keep gates. Raises PortError."""
    successor = replacing_promotion(release, s.other_promotions)
    if successor is None:
        return None
    read = await deps.hub.get("Promotion", successor.metadata.namespace, successor.metadata.name)
    return read if isinstance(read, Promotion) and read.metadata.uid == successor.metadata.uid else None


async def _snapshot(deps: Deps, change: ChangeRequest, release: Ref, environment: str) -> Snapshot:
    return await gatherer.snapshot_without_helm(deps, hypothetical_promotion(change, release, environment))


def _evaluate_debt(row: Debt, s: Snapshot, now: datetime) -> Verdict | None:
    """The verdict of the skipped gate now; None if nothing that happens later can settle the debt."""
    if s.release is None or s.environment is None or s.effective is None:
        return None
    if row.gate in (Bypass.ORDER, Bypass.SIGN_OFFS) and row.upstream is not None:
        verdict = check_environment(GateInput(s, s.release, s.environment, s.effective), row.upstream)
        return Verdict(verdict.outcome, verdict.reason, verdict.message or f"passed {row.upstream}")
    if row.gate == Bypass.PROVENANCE:
        return provenance.evaluate_debt(GateInput(s, s.release, s.environment, s.effective), now)
    s = _as_owed(row, s)
    if row.replaced_commits is not None and not (source := evaluate_one(reasons.SOURCE, s, now)).open:
        return source
    return evaluate_one(row.gate, s, now) if row.gate in debts_settled_by(Settlement.GATE) else None


def _as_owed(debt: Debt, s: Snapshot) -> Snapshot:
    """The snapshot with the commits and images that the debt is about, if any, whatever runs by now."""
    s = replace(s, owed_images=debt.images or ())
    if debt.replaced_commits is not None:
        return replace(s, replaced_commits=debt.replaced_commits)
    commit = commit_of(s.release, s.releases_by_name) if s.release else None
    return replace(s, replaced_commits=(commit,)) if commit else s
