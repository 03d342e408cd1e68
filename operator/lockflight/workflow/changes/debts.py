"""Keeps track of the debts of an emergency change: the gates that it skipped, and its approval after the fact.

That later approval is called ratification. A debt passes when its gate opens, for example because the release has now
passed UAT. It lapses if the release stops running before then, and is owed again if the release returns.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.environment_rules import Debt
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action, Outcome, Promotion
from lockflight.api.release import Release
from lockflight.api.scans import MAX_OWED_IMAGES
from lockflight.policy.approvals.counting import Ballot
from lockflight.policy.approvals.decision_steps import deciding_step
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.changes import emergency_debts, lapsed_debts
from lockflight.policy.changes.debts import lost_release_digest, open_debts
from lockflight.policy.changes.emergency import emergency_terms_of
from lockflight.policy.changes.emergency_debts import Key, Ratification, replacing_promotion
from lockflight.policy.changes.review import reviewing_role
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import Verdict, format_utc, passed
from lockflight.policy.gates import GATES, evaluate_one, provenance
from lockflight.policy.gates.evidence import with_reviews
from lockflight.policy.history.passed_environments import check_deployment_record
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    PartialInput,
    is_complete,
    with_objects,
    with_owed,
)
from lockflight.policy.supply_chain.artifacts.listing import artifacts_of_promotions, started_here
from lockflight.policy.supply_chain.reviews.judgment import joined_entries
from lockflight.policy.supply_chain.reviews.origin import commit_of
from lockflight.workflow.gates import gatherer
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import read_same, write_status
from lockflight.workflow.steps.objects import step_for_debt
from lockflight.workflow.supply_chain.artifacts import with_artifact_facts


async def settle_debts(
    deps: Deps,
    change: ChangeRequest,
    effective_environments: Mapping[str, EffectiveEnvironment],
    release: Release | None,
    approvals: Ballot[Approval],
    rights: Rights,
) -> tuple[tuple[Debt, ...], Ratification | None, datetime | None]:
    """Return the change's updated debts, the state of its ratification, and when to check again."""
    now, rules = deps.clock.now(), emergency_terms_of(change, effective_environments)
    change_with_debts = change.with_fields(
        status=change.status.with_fields(debts=emergency_debts.unauthorized_change_debts(change, rules, now))
    )
    if not open_debts(change_with_debts):
        return change_with_debts.status.debts, None, None
    ratification = emergency_debts.ratification_state(
        change_with_debts, rules if change.spec.unauthorized is None else (), approvals, rights, release
    )
    progress = await _read_progress(deps, change_with_debts, now)
    debts = emergency_debts.settle_debts(
        change_with_debts, rules, release, ratification, progress.lapsed | progress.passed, now, rights.persons
    )
    ratifying = ratification.count.needs[0].role if ratification is not None else None
    role = ratifying or reviewing_role(effective_environments.values()) or "ROLE"

    def explained(debt: Debt) -> Debt:
        if debt.settled_by is not None:
            return debt.with_fields(how_to_settle=None, lapsed=debt.key in progress.lapsed or debt.lapsed)
        # Only the operator's verdict knows what a signature, a scan, or a review lacks.
        step = step_for_debt(deps, change_with_debts, debt) or progress.steps.get(debt.key)
        step = step or deciding_step(debt, change_with_debts, release, ratification, role, now)
        return debt.with_fields(how_to_settle=_in_words(step)[:1024])

    return tuple(map(explained, debts)), ratification, min(progress.next_checks, default=None)


def _in_words(step: NextStep) -> str:
    if not step.action.needs_people:
        return f"wait {f'until {format_utc(step.at)} ' if step.at else ''}for {step.what}"
    return f"{step.what}: {step.command}" if step.command else step.what


def debts_of_rollback(deps: Deps, change: ChangeRequest, promotion: Promotion) -> tuple[Debt, ...]:
    """Return the lapsed debts that are owed again because an emergency rolls back to their release."""
    if promotion.spec.action is not Action.ROLLBACK or not change.is_emergency:
        return ()
    earlier = _changes_of(deps, change.metadata.namespace, promotion.spec.release_ref.name)
    return lapsed_debts.revived_debts(change, promotion, earlier, deps.clock.now())


def debts_owed_again(deps: Deps, change: ChangeRequest, promotion: Promotion) -> tuple[Debt, ...]:
    """Return the lapsed debts that the promotion revives, as a rollback or as another attempt after a back-out."""
    if promotion.spec.action is Action.DEPLOY:
        revived = lapsed_debts.revived_debts(change, promotion, (change,), deps.clock.now())
        # This attempt is measured anew, and owes the metrics only if it skips them, too.
        return tuple(debt for debt in revived if debt.gate != Bypass.METRICS)
    return debts_of_rollback(deps, change, promotion)


def _changes_of(deps: Deps, stack: str, release: str) -> Sequence[ChangeRequest]:
    return deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release)


async def owe_metrics(deps: Deps, promotion: Promotion, message: str) -> None:
    """Add the debt to the promotion's emergency, before it skips metrics. Can be repeated. Raises PortError."""
    change = await deps.hub.get("ChangeRequest", promotion.metadata.namespace, promotion.status.change or "")
    if isinstance(change, ChangeRequest):
        debt = emergency_debts.metrics_debt(change, promotion.spec.environment_ref.name, message, deps.clock.now())
        status = change.status.with_fields(debts=emergency_debts.add_debts(change.status.debts, [debt]))
        await write_status(deps, change, status, guarded=True)


@dataclass(slots=True)
class _Progress:
    """How far the skipped gates are: why debts have ended, and what comes next for the others."""

    passed: dict[Key, str] = field(default_factory=dict)
    lapsed: dict[Key, str] = field(default_factory=dict)
    steps: dict[Key, NextStep] = field(default_factory=dict)
    next_checks: list[datetime] = field(default_factory=list)


async def _read_progress(deps: Deps, change: ChangeRequest, now: datetime) -> _Progress:
    places, progress = defaultdict[tuple[str, str], list[Debt]](list), _Progress()
    for debt in open_debts(change):
        if debt.environment is not None and (release := debt.release or change.spec.release):
            places[release, debt.environment].append(debt)
    for (release, environment), debts in places.items():
        s = await gatherer.input_without_helm(deps, Request.under(change, release, environment))
        if lost_release_digest(change, release, s.release):
            continue
        if any(debt.gate == Bypass.PROVENANCE for debt in debts):
            s = await with_artifact_facts(deps, s, artifacts_of_promotions(started_here(s)))
        await _add_progress(deps, progress, change, debts, s, now)
    return progress


async def _add_progress(
    deps: Deps, progress: _Progress, change: ChangeRequest, debts: Sequence[Debt], s: PartialInput, now: datetime
) -> None:
    """Judge the debts of one release in one environment, and note in ``progress`` what has become of each.

    A debt has passed once its gate is open, has lapsed if the release has left without the test, or else gets the step
    that makes up for it. One that no later verdict can settle is left to people's decisions.
    """
    departure = lapsed_debts.departure_of(s, change)
    successor = departure.successor if departure is not None else None
    promotion = await _read_successor(deps, s.request.release, s) if successor else None
    later = _changes_of(deps, s.stack, successor) if successor else ()
    for debt in debts:
        verdict, lapse = _evaluate_debt(debt, s, now), None
        # A test is only owed for what runs, or else it would stop the tested release that replaces this one.
        if departure is not None and debt.gate in lapsed_debts.TESTS and not (verdict is not None and verdict.open):
            # The reviews of its commits stay owed, unless the next release will be asked for them.
            owes_reviews = debt.replaced_commits is not None and not departure.is_undone
            verdict = _evaluate_debt(debt, s, now, only_reviews=True) if owes_reviews else None
            if verdict is None or verdict.open:
                lapse = lapsed_debts.why_lapsed(debt, departure, promotion, later)
                # It does not lapse yet, for example because the successor owes the same test.
                if lapse is None:
                    continue
        # The readings of the reviews that settle the debt have to be on record.
        if verdict is not None and verdict.open and debt.replaced_commits is not None:
            for entry in joined_entries(_as_owed(debt, s)):
                await deps.audit.seal(s.stack, entry)
        if lapse is not None:
            progress.lapsed[debt.key] = lapse
        elif verdict is not None and verdict.open:
            progress.passed[debt.key] = f"{debt.gate}: {verdict.message}" if verdict.message else f"{debt.gate} is open"
        elif verdict is not None:
            is_own = debt.upstream is None and debt.gate != Bypass.SOAK and verdict.outcome is not Outcome.DENIED
            if is_own and verdict.steps and verdict.steps[0].action.needs_people:
                progress.steps[debt.key] = verdict.steps[0]
            progress.next_checks += filter(None, [verdict.retry_at])


async def _read_successor(deps: Deps, release: str, s: PartialInput) -> Promotion | None:
    """Read the promotion that replaced the release from the API server, for its gates. Raises PortError."""
    successor = replacing_promotion(release, s.objects.other_promotions)
    return await read_same(deps, successor) if successor is not None else None


def _evaluate_debt(row: Debt, s: PartialInput, now: datetime, *, only_reviews: bool = False) -> Verdict | None:
    """The verdict of the skipped gate now; None if nothing that happens later can settle the debt."""
    if not is_complete(s):
        return None
    if row.gate in (Bypass.ORDER, Bypass.SIGN_OFFS) and row.upstream is not None:
        # Without its emergency, the release has to have the check that ran, too.
        as_planned = with_objects(s, changes=())
        verdict = check_deployment_record(as_planned if row.gate == Bypass.ORDER else s, row.upstream)
        return Verdict(verdict.outcome, verdict.reason, verdict.message or f"passed {row.upstream}")
    if row.gate == Bypass.PROVENANCE:
        return provenance.evaluate_debt(s, now)
    s = _as_owed(row, s)
    if row.replaced_commits is not None and not (source := evaluate_one(reasons.SOURCE, s, now)).open:
        return source
    if only_reviews:
        return with_reviews(passed(), s, now)
    gate = GATES.get(row.gate)
    return evaluate_one(gate.name, s, now) if gate and gate.skip and gate.skip.is_settled_once_open else None


def _as_owed[Input: PartialInput](debt: Debt, s: Input) -> Input:
    """Return the gates' input with the commits and images that the debt is about, instead of those that run now."""
    images = debt.images or ()
    # A full list may lack some, so their scans cannot settle the debt.
    s = with_owed(s, images=images if len(images) < MAX_OWED_IMAGES else None)
    if debt.replaced_commits is not None:
        return with_owed(s, replaced_commits=debt.replaced_commits)
    commit = commit_of(s.release, s.objects.releases_by_name) if s.release else None
    return with_owed(s, replaced_commits=(commit,)) if commit else s
