"""Decides whether the operator reverts drift now, which means undoing edits by hand with Helm.

It does so if the environment's drift mode is Correct, or if somebody asks for it in the ``record``, the ChangeRequest
that was opened for the drift. It waits during a break-glass session, a hold, or a freeze, and gives up after three
tries, because then another writer keeps changing the same field. ``row`` is the drift of one target in the
Environment's status.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import shown
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftMode, DriftState, DriftStatus
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.due_entries import audit_subject
from lockflight.policy.audit.events import Component, DriftCorrected
from lockflight.policy.common.commands import close_guard_command, promote_command
from lockflight.policy.gates import evaluate, gates_where
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.promotions.gate_input import PartialInput, with_objects
from lockflight.policy.releases.versions import highest_running, version_order
from lockflight.policy.rules.tightening import hold_in_force
from lockflight.policy.targets.drift.manifest_comparison import Drift

MAX_TRIES: Final = 3
"""How often the same drift is reverted before people have to act."""
QUIET_INTERVALS: Final = 4
"""The tries are reset after this many intervals without drift."""
_MAX_RECORDED: Final = 512
"""Differences in the record of a revert, which has to fit into etcd. Its digest is that of all."""
GATES: Final = gates_where(lambda gate: gate.guards_drift_reverts)
"""The gates that have to be open. The others already passed when the release was deployed."""


def revert_is_requested(mode: DriftMode, row: DriftStatus, record: ChangeRequest | None) -> bool:
    """Return whether this drift should be reverted, by ``spec.drift.mode`` or at a person's request."""
    if row.state is not DriftState.DRIFTED or row.digest is None:
        return False
    if mode is DriftMode.CORRECT:
        return True
    if record is None:
        return False
    # This still applies after the record has been closed.
    request = record.spec.revert_drift
    reviews = record.status.review[record.debts_only.reviews if record.debts_only else 0 :]
    by_reviewer = any(review.revert_drift == row.digest for review in reviews)
    return by_reviewer or (request is not None and request.drift == row.digest)


def why_not_reverted(  # noqa: PLR0913
    row: DriftStatus,
    target: TargetStatus,
    drift: Drift,
    interval: timedelta,
    now: datetime,
    *,
    environment: Environment,
    break_glass: bool,
) -> str | None:
    """Return why the drift is not reverted now; empty if it is only too early, None if it can be reverted."""
    if break_glass:
        return f"emergency access is open: the drift is reverted after {close_guard_command(row.namespace)}"
    if not drift.to_roll_back and not drift.to_reinstall:
        return f"Helm cannot revert this drift: {redeploy_command(target, environment)}"
    last_revert = row.revert
    if last_revert is None or last_revert.promotion_uid != target.promotion_uid:
        return None
    if last_revert.tries == 0:
        # Something was in the way, and no longer is.
        return None
    if last_revert.tries >= MAX_TRIES:
        return f"{gave_up_message(row)}; then run: {redeploy_command(target, environment)}"
    return "" if now - last_revert.last_at < interval else None


def why_not_restorable(s: PartialInput, target: TargetStatus, drift: Drift) -> str | None:
    """Return why a revert would bring back a release that was not verified; None if it would not.

    A back-out leaves a component alone that somebody has changed by hand, so its last revision is the failed one. The
    target may even show that release, if the person has replaced it during its verification.
    """
    history = target_history(s)
    shown = {each.helm_release: each for each in revisions_from_status(target)}
    for revision in (each for each in s.observed.revisions if (each.helm_release, each.revision) in drift.to_roll_back):
        own, digest = shown.get(revision.helm_release), revision.release_digest
        is_shown = own is not None and history.build_of(own) == history.build_of(revision)
        is_replaced = not target.is_verified and revision not in history.newest()
        if digest and (is_replaced or not is_shown) and not history.is_verified(revision):
            return f"that would bring back {revision.version} of {revision.helm_release}, which was not verified here"
    return None


def redeploy_command(target: TargetStatus, environment: Environment) -> str:
    """Return the command that deploys the release of the last complete deployment again."""
    command = promote_command(environment.metadata.namespace, target.release, environment.metadata.name)
    is_lower = version_order(target.version) < highest_running(target)
    return f"{command} --rollback" if target.adopted or is_lower else command


def gave_up_message(row: DriftStatus) -> str:
    """Return the message after the last try."""
    writers = sorted({f.manager for obj in row.objects for f in obj.fields if f.manager})
    writer = f"field manager {', '.join(writers)}" if writers else "another writer"
    return (
        f"reverted {MAX_TRIES} times, but {writer} keeps changing it: stop that, or ask the platform team to add the "
        "field to spec.drift.ignore"
    )


def tries_may_reset(row: DriftStatus, interval: timedelta, now: datetime) -> bool:
    """Return whether the target has been without drift long enough to reset the tries."""
    return row.revert is not None and now - row.revert.last_at >= QUIET_INTERVALS * interval


def closed_gates(s: PartialInput, now: datetime) -> Sequence[str]:
    """Return the messages of closed gates. Approvals and overrides of the original change no longer count."""
    rows = evaluate(GATES, with_objects(s, changes=(), bulk_change=None), now)
    hold = hold_in_force(s.effective, s.release or "") if s.effective is not None else None
    # Only a hold on the environment counts. A release on hold may stay where it runs.
    on_hold = [f"{reasons.HOLD}: {s.request.environment} is on hold: {hold.reason}"] if hold else []
    return [*on_hold, *(str(row) for row in rows if not row.verdict.open)]


def revert_record(
    environment: Environment,
    row: DriftStatus,
    drift: Drift,
    target: TargetStatus,
    record: ChangeRequest | None,
    revisions: Mapping[str, int],
) -> AuditEntry:
    """Return the audit entry to write before Helm starts; ``revisions`` maps Helm releases to their next revision."""
    started_at = f"{row.revert.last_at:%Y-%m-%dT%H:%M:%SZ}" if row.revert else ""
    revert = DriftCorrected(
        application=row.application,
        namespace=row.namespace,
        drift=shown((str(difference)[:512] for difference in drift.differences), _MAX_RECORDED),
        digest=row.digest,
        revisions=row.revisions,
        promotion=target.promotion,
        components=tuple(Component(helm_release=name, revision=number) for name, number in sorted(revisions.items())),
        asked=f"change {record.metadata.name}" if record is not None else "spec.drift.mode Correct",
    )
    subject = audit_subject(environment)
    return AuditEntry(AuditAction.DRIFT_CORRECTED, subject, key=f"{row.application} {started_at}", facts=revert.dump())
