"""Decides whether what a release would undo holds it back, and who has accepted that loss.

A release can lose a fix that production has, bring back what was rolled back, or drop values. It then usually waits
until an approver accepts the loss by name, with ``approve --accept-loss``, so the usual rules for approvals apply. If
all approvals were voided instead, one given out of habit would accept what nobody has read. ``s`` is the gates' input.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, RiskLevel
from lockflight.api.fixes import MAX_UNDONE_TEXT, TakenBack, UndoneFix
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.routes import RouteKind
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.changes.bulk import qualified_name
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.promotions.urgency import serves_emergency
from lockflight.policy.releases.fixes.record import fixes_of
from lockflight.policy.releases.fixes.undoing import Loss, undone_by, undone_rollback
from lockflight.policy.rules.effective import normal_change_approvals
from lockflight.policy.rules.tightening import emergency_terms


def undone_fixes(s: PartialInput, now: datetime) -> tuple[UndoneFix, ...]:
    """Return the fixes and rollbacks that the promotion would undo. In a bulk change, names begin with the stack."""
    release, effective = s.release, s.effective
    if release is None or effective is None or s.request.action is Action.REMOVE or s.adopts:
        return ()
    record = fixes_of(s)
    change = s.change if s.change is not None and s.change.spec.release == release.metadata.name else None
    is_standard = change is not None and change.spec.type is ChangeType.STANDARD
    losses = undone_by(
        release, record, s.objects.releases_by_name, effective.name, effective.spec, is_standard=is_standard
    )
    accepted = _accepted(s, change, accepting_roles(effective), now) if losses and change else {}
    is_urgent = change is not None and change.is_emergency
    stack = s.stack if s.objects.bulk_change is not None else None
    raised_at = change.metadata.creation_timestamp if change is not None else None
    is_overtaken = record is not None and raised_at is not None and raised_at < record.at
    fixes = judge_losses(
        losses,
        release.metadata.name,
        effective,
        accepted,
        is_emergency=is_urgent,
        bulk_stack=stack,
        is_overtaken=is_overtaken,
    )
    return (*fixes, *_judge_rollbacks(s, losses, effective, change, now))


def _judge_rollbacks(
    s: PartialInput,
    losses: Iterable[Loss],
    effective: EffectiveEnvironment,
    change: ChangeRequest | None,
    now: datetime,
) -> Iterator[UndoneFix]:
    """Yield the rollbacks among the losses, each with who has approved the release since, or who still has to."""
    release, roles = s.request.release, accepting_roles(effective)
    is_urgent = s.request.action is Action.ROLLBACK or (change is not None and change.is_emergency)
    for loss in losses:
        if loss.taken_back is None or (loss.taken_back.release == release and not is_urgent):
            continue
        environment, name = (
            qualified_name(s.stack, each) if s.objects.bulk_change else each
            for each in (effective.name, loss.fix.release)
        )
        person, waits = "", False
        if change is not None:
            ballot = change_approvals_for_target(s, change, (), change.status.plan_digest, now=now)
            deciding = [each.role for each in change.status.approvals] if change.is_emergency else roles
            person = ballot.approver_since(loss.taken_back.at, name, deciding, s.observed.rights, now)
            waits = not (is_urgent or person) and _may_go_unseen(change, loss.taken_back)
        yield UndoneFix(
            environment=environment,
            fix=name,
            route=loss.fix.route,
            message=loss.describe(release, effective.name)[:MAX_UNDONE_TEXT],
            accepted_by=person or None,
            roles=(roles or None) if waits else None,
        )


def _may_go_unseen(change: ChangeRequest, taken_back: TakenBack) -> bool:
    """Whether the change could be carried out although nobody has decided on it since the rollback."""
    return change.spec.type is ChangeType.STANDARD or any(each.at <= taken_back.at for each in change.status.observed)


def is_stopped_by(taken_back: TakenBack, release: Release, change: ChangeRequest) -> bool:
    """Whether a rollback that is about to happen makes the release wait under that change."""
    if change.is_emergency or release.metadata.name == taken_back.release:
        return False
    loss = undone_rollback(release, taken_back, is_standard=change.spec.type is ChangeType.STANDARD)
    return loss is not None and _may_go_unseen(change, taken_back)


def judge_losses(  # noqa: PLR0913
    losses: Iterable[Loss],
    release: str,
    effective: EffectiveEnvironment,
    accepted: Mapping[str, str],
    *,
    is_emergency: bool = False,
    bulk_stack: str | None = None,
    is_overtaken: bool = False,
) -> tuple[UndoneFix, ...]:
    """Decide for each lost fix whether it is refused, waits for an approver's acceptance, or is only reported.

    ``accepted`` maps fixes to who accepted their loss. Emergencies and rollbacks need no acceptance, except a rollback
    that ``is_overtaken``: something was deployed after its change was raised, which its approvers may not know.
    """

    def named(name: str) -> str:
        return qualified_name(bulk_stack, name) if bulk_stack else name

    def judged(loss: Loss) -> UndoneFix:
        # A missing hotfix is refused, except in an emergency after a regular release has included that hotfix.
        is_refused = loss.is_undeclared_hotfix and not (is_emergency and loss.fix.included_by)
        needs_decision = not (is_refused or is_emergency or (loss.is_rollback and not is_overtaken))
        person = accepted.get(named(loss.fix.release)) if needs_decision else None
        waits, message = needs_decision and person is None, loss.describe(release, effective.name)
        if waits and len(loss.values) == 1 and loss.values[0].path:
            path = ".".join(loss.values[0].path)
            message += f" (a new release that sets {path} to another value than before the fix needs no acceptance)"
        return UndoneFix(
            environment=named(effective.name),
            fix=named(loss.fix.release),
            route=loss.fix.route,
            message=message[:MAX_UNDONE_TEXT],
            accepted_by=person,
            roles=(accepting_roles(effective) or None) if waits else None,
            refused=is_refused or None,
        )

    return tuple(judged(each) for each in losses if each.taken_back is None)


@dataclass(frozen=True, slots=True)
class JudgedValues:
    """Values that a chart would not get, and whether that holds the release back."""

    lost: LostValues
    stops: bool
    row: UndoneFix
    """The same loss as an entry for a status."""


def judged_values(
    s: PartialInput, found: Iterable[LostValues], now: datetime, upstream: str = ""
) -> list[JudgedValues]:
    """Decide which lost values hold the release back. In a bulk change, names begin with the stack.

    With ``upstream``, they are lost in that environment instead. It has no approvers, so those of this change decide.
    """
    found = [each for each in found if not each.unless]
    if not found or s.release is None or s.effective is None:
        return []
    release, control, environment = s.release.metadata.name, s.effective.spec.change_control, s.effective.name
    change = s.change if s.change is not None and s.change.spec.release == release else None
    roles = accepting_roles(s.effective)
    if change is not None and change.is_emergency and (terms := emergency_terms(control)) is not None:
        roles = tuple(need.role for need in terms.approvals)
    accepted = _accepted(s, change, roles, now) if change else {}

    def named(name: str) -> str:
        return qualified_name(s.stack, name) if s.objects.bulk_change else name

    def judged(lost: LostValues) -> JudgedValues:
        person = (accepted.get(named(lost.name)) if control else lost.accepted_by) if lost.name else None
        stops = lost.stops(is_emergency=serves_emergency(s)) and not person
        row = UndoneFix(
            environment=named(upstream or environment),
            fix=named(lost.name or release),
            route=RouteKind.VALUES,
            reason=lost.reason,
            message=(lost.problem if lost.name else lost.message)[:MAX_UNDONE_TEXT],
            accepted_by=person or None,
            roles=(roles or None) if stops and lost.name else None,
        )
        return JudgedValues(lost, stops, row)

    return [judged(each) for each in found]


def all_losses(s: PartialInput, now: datetime) -> tuple[UndoneFix, ...]:
    """``undone_fixes``, and the values that a chart does not get."""
    values = judged_values(s, s.observed.lost_values, now) if isinstance(s.observed.lost_values, tuple) else ()
    return (*undone_fixes(s, now), *(each.row for each in values))


def accepting_roles(effective: EffectiveEnvironment) -> tuple[str, ...]:
    """Return the roles that may accept a loss: the approvers of normal changes, or else of patterns, if any."""
    control = effective.spec.change_control
    needs = normal_change_approvals(control.normal, RiskLevel.LOW) if control and control.normal else ()
    if control is not None and not needs:
        needs = control.standard.catalog if control.standard else ()
    return tuple(need.role for need in needs)


def _accepted(s: PartialInput, change: ChangeRequest, roles: Sequence[str], now: datetime) -> Mapping[str, str]:
    if not any(each.accepts_loss_of for each in change.status.approvals):
        return {}
    ballot = change_approvals_for_target(s, change, (), change.status.plan_digest, now=now)
    return ballot.accepted_losses(roles, s.observed.rights, now)
