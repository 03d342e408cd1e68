"""Decides when an emergency no longer has to make up for a test that it skipped.

A skipped test is a debt. It lapses when the release stops running, for example after a rollback, and is owed again if
another emergency brings the release back. A later release that replaces it (its "successor") ends the debt only if it
owes nothing at that gate itself. Otherwise, each emergency could put off the tests of the one before.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.policy.changes.emergency_debts import passed_since
from lockflight.policy.history.outcome import State
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.promotions.progress import has_left_changes, start_order
from lockflight.policy.promotions.waves import targets_and_copies

TESTS: Final = frozenset(
    {Bypass.ORDER, Bypass.SIGN_OFFS, Bypass.SOAK, Bypass.EVIDENCE, Bypass.PROVENANCE, Bypass.METRICS}
)
"""The debts that are about the release. All others are about the decision to deploy it, and never lapse."""


@dataclass(frozen=True, slots=True)
class Departure:
    """How a release has left all clusters of an environment."""

    description: str
    is_undone: bool = False
    """Whether the target is back to what ran before the release."""
    successor: str | None = None
    """The later release that runs instead, and may contain its code."""


def departure_of(s: PartialInput, change: ChangeRequest) -> Departure | None:
    """Return how the input's release has left; None if any of it may still run, or come back by itself."""
    used = {use.promotion_uid for use in change.status.used_by}
    if s.release is None or s.environment is None or not _is_at_rest(s.objects.other_promotions, used):
        return None
    name, environment = s.release.metadata.name, s.environment.metadata.name
    outcomes = Outcomes((s.environment, *s.objects.releases_by_name.values(), *s.objects.other_promotions))
    everything = outcomes.of_application(s.stack, s.release.spec.application, environment)
    running, own = {each.release for each in everything if each.runs}, outcomes.of_release(s.stack, name, environment)
    _, copies = targets_and_copies(s.environment, s.objects.other_promotions, s.objects.releases_by_name)
    if name in running or any(each.release == name for each in copies):
        return None
    if own is not None and own.is_rolled_back:
        return Departure(f"{name} was rolled back in {environment}", is_undone=True)
    attempts = [each for each in s.objects.other_promotions if each.metadata.uid in used]
    uses = [use for use in change.status.used_by if use.environment == environment]
    if own is None and len(attempts) == len(uses) and not any(map(has_left_changes, attempts)):
        return Departure(f"{name} never ran in {environment}", is_undone=True)
    if len(running) == 1:
        (successor,) = running
        return Departure(f"replaced by {successor}", successor=successor)
    if not running and everything and max(reversed(everything), key=lambda each: each.at).state is State.REMOVED:
        return Departure(f"{s.release.spec.application} was removed from {environment}")
    return None


def _is_at_rest(promotions: Sequence[Promotion], used: set[str]) -> bool:
    """Whether no promotion is under way, and the last one that changed the target succeeded and cannot back out."""
    # A use is recorded a moment before its promotion starts.
    begun = (each for each in promotions if each.status.execution is not None or each.metadata.uid in used)
    if any(not each.status.has_ended for each in begun):
        return False
    last = max(filter(has_left_changes, promotions), key=start_order, default=None)
    if last is None:
        return True
    watch = last.status.watch
    may_be_rolled_back = watch is not None and watch.state in (AnalysisState.RUNNING, AnalysisState.FAILED)
    return last.status.phase is Phase.SUCCEEDED and not may_be_rolled_back


def same_debts(debt: Debt, changes: Iterable[ChangeRequest]) -> list[Debt]:
    """Return the debts that the changes have for their own releases, at the same gate of the same environment."""
    upstream = (Bypass.ORDER, Bypass.SIGN_OFFS)
    gates = upstream if debt.gate in upstream else (debt.gate,)
    own = (each for change in changes for each in change.status.debts if each.release is None)
    return [each for each in own if each.gate in gates and each.environment == debt.environment]


def why_lapsed(
    debt: Debt, departure: Departure, promotion: Promotion | None, changes: Sequence[ChangeRequest]
) -> str | None:
    """Explain why a test is no longer owed; None if it is. ``promotion`` and ``changes`` are the successor's.

    While the successor owes the same, the debt keeps its due date: otherwise, each emergency would put off the last.
    """
    if departure.successor is None:
        return f"not made up for: {departure.description}"
    if passed := passed_since(debt.with_fields(replaced_commits=None), promotion):
        return passed
    if debts := [each for each in same_debts(debt, changes) if not each.lapsed]:
        is_settled = all(each.settled_by for each in debts)
        closest = max(debts, key=lambda each: (each.upstream == debt.upstream, each.since))
        return f"{departure.description}, whose own debt is settled: {closest.settled_by}" if is_settled else None
    if promotion is None or any(each.is_emergency and each.status.used_by for each in changes):
        return None
    has_skipped = any(each.reason in (reasons.BYPASSED, reasons.ALREADY_RUNNING) for each in promotion.status.gates)
    return None if has_skipped else f"not made up for: {departure.description}, which did not need {debt.gate}"


def is_step_to_settle(s: GateInput, owing: ChangeRequest, debt: Debt) -> bool:
    """Return whether the promotion makes up for the test, or takes away the release that owes it."""
    request, change = s.request, s.change
    is_activity = change is not None and change.spec.activity is not None
    if debt.gate not in TESTS or is_activity:
        return False
    is_same_release = request.release == (debt.release or owing.spec.release)
    if debt.environment != request.environment:
        # A promotion elsewhere helps, unless it takes the owing release further, beyond the debt's environment.
        return debt.environment not in s.objects.upstream or not is_same_release
    if request.action is not Action.DEPLOY:
        return request.action is Action.REMOVE or not is_same_release
    running, _ = targets_and_copies(s.environment, s.objects.other_promotions, s.objects.releases_by_name)
    already_runs = any(each.release == request.release for each in running if s.environment.concerns(each))
    is_tested = not s.adopts and not (change is not None and change.is_emergency)
    # A later release cannot settle a debt for unreviewed commits: it is only checked for the commits after them.
    return is_tested and not is_same_release and not already_runs and debt.replaced_commits is None


def revived_debts(
    change: ChangeRequest, rollback: Promotion, earlier: Iterable[ChangeRequest], now: datetime
) -> tuple[Debt, ...]:
    """Return what an emergency owes for bringing back a release whose tests had lapsed in its ``earlier`` changes."""
    release, environment = rollback.spec.release_ref.name, rollback.spec.environment_ref.name
    return tuple(
        debt.with_fields(
            release=release if release != change.spec.release else None,
            since=now,
            due_by=now + (debt.due_by - debt.since),
            settled_by=None,
            settled_at=None,
            lapsed=None,
        )
        for each in earlier
        for debt in each.status.debts
        if debt.lapsed and debt.release is None and debt.environment == environment
    )
