"""Whether the loss of a fix holds a release back, and who has accepted it. See ADR 0322."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RiskLevel
from lockflight.api.fixes import MAX_UNDONE_TEXT, UndoneFix
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.routes import RouteKind
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.changes.bulk import qualified_name
from lockflight.policy.changes.fixes.record import fixes_of
from lockflight.policy.changes.fixes.undoing import Loss, describe_undeclared, undone_by
from lockflight.policy.environments.effective import normal_change_approvals
from lockflight.policy.environments.urgency import is_emergency
from lockflight.policy.snapshot import EffectiveEnvironment, Snapshot


def undone_fixes(s: Snapshot, now: datetime) -> tuple[UndoneFix, ...]:
    """What the promotion would undo, under its change. For a bulk change, the names are those that it uses."""
    release, effective = s.release, s.effective
    if release is None or effective is None or s.promotion.spec.action is Action.REMOVE or s.adopts:
        return ()
    record = fixes_of(s)
    losses = undone_by(release, record, s.releases_by_name, effective.name, effective.spec)
    change = s.change if s.change is not None and s.change.spec.release == release.metadata.name else None
    accepted = _accepted(s, change, accepting_roles(effective), now) if losses and change else {}
    is_urgent = change is not None and is_emergency(change)
    stack = s.stack if s.bulk_change is not None else None
    raised_at = change.metadata.creation_timestamp if change is not None else None
    is_overtaken = record is not None and raised_at is not None and raised_at < record.at
    return judge_losses(
        losses,
        release.metadata.name,
        effective,
        accepted,
        is_emergency=is_urgent,
        bulk_stack=stack,
        is_overtaken=is_overtaken,
    )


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
    """Which of the losses hold the release back. ``accepted`` says who has accepted the loss of which fix.

    ``is_overtaken``: something was deployed after its change was raised, so whoever approved a rollback may not know.
    """

    def named(name: str) -> str:
        return qualified_name(bulk_stack, name) if bulk_stack else name

    def judged(loss: Loss) -> UndoneFix:
        # An emergency is held to the rule for hotfixes only while production's release is that hotfix.
        is_refused = loss.is_undeclared_hotfix and not (is_emergency and loss.fix.included_by)
        needs_decision = not (is_refused or is_emergency or (loss.is_rollback and not is_overtaken))
        person = accepted.get(named(loss.fix.release)) if needs_decision else None
        return UndoneFix(
            environment=named(effective.name),
            fix=named(loss.fix.release),
            route=loss.fix.route,
            message=loss.describe(release, effective.name)[:MAX_UNDONE_TEXT],
            accepted_by=person,
            roles=(accepting_roles(effective) or None) if needs_decision and person is None else None,
            refused=is_refused or None,
        )

    return tuple(map(judged, losses))


def undeclared_hotfix(release: Release, hotfix: Release, environment: str) -> UndoneFix:
    """The loss of a hotfix that the release does not include."""
    name = hotfix.metadata.name
    message = describe_undeclared(release.metadata.name, name, environment)
    return UndoneFix(environment=environment, fix=name, route=RouteKind.HOTFIX, message=message, refused=True)


def accepting_roles(effective: EffectiveEnvironment) -> tuple[str, ...]:
    """Those who approve normal changes there, or else patterns. Empty if the environment asks nobody."""
    control = effective.spec.change_control
    needs = normal_change_approvals(control.normal, RiskLevel.LOW) if control and control.normal else ()
    if control is not None and not needs:
        needs = control.standard.catalog if control.standard else ()
    return tuple(need.role for need in needs)


def _accepted(s: Snapshot, change: ChangeRequest, roles: Sequence[str], now: datetime) -> Mapping[str, str]:
    if not any(each.accepts_loss_of for each in change.status.approvals):
        return {}
    ballot = change_approvals_for_target(s, change, (), change.status.plan_digest, now=now)
    return ballot.accepted_losses(roles, s.rights, now)
