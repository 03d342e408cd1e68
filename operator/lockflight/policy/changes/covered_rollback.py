"""Decides whether a rollback is covered by the change that deployed the release, so that it needs no new approval.

A change covers the return to what ran before it, usually for a day, or until it is reviewed. This file calls such a
rollback a "back-out", and a promotion that started under the change a "use". If the change's rollback plan is
Uninstall, a removal carries it out, so that there is only one way to uninstall and to protect data. A failed watch
period never starts that removal, because the service may still answer most requests.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangePhase, ChangeRequest, Strategy, Use
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.running import PARTLY_REMOVED
from lockflight.policy.calendar.times import local_or_utc
from lockflight.policy.calendar.windows import zone_name
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.common.request import Request
from lockflight.policy.history.helm import HelmHistory, target_history
from lockflight.policy.history.order import in_start_order
from lockflight.policy.history.running_revisions import is_complete, running_revisions
from lockflight.policy.history.way_back import (
    changed_setting,
    deployments_under_change,
    release_before,
    way_back,
)
from lockflight.policy.plans.model import HelmStatus, PlanProblem, Revision
from lockflight.policy.promotions.analysis.watch import is_inconclusive
from lockflight.policy.promotions.gate_input import GateInput, PartialInput, TargetPromotions, with_observed
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.promotions.progress import failed_watch, is_backed_out, start_order
from lockflight.policy.promotions.urgency import terms_of_promotion
from lockflight.policy.releases.versions import version_order
from lockflight.policy.targets.places import copies_of

DEFAULT_BACK_OUT: Final = timedelta(hours=24)
"""How long a change covers its rollback if ``rollbackPlan.until`` is not set."""
_UNFINISHED: Final = (HelmStatus.FAILED, HelmStatus.PENDING_ROLLBACK, HelmStatus.PENDING_UPGRADE)


@dataclass(frozen=True, slots=True)
class BackOut:
    """Whether the original change covers a rollback, and why or why not."""

    covered: bool
    message: str
    until: datetime | None = None


def back_out_until(change: ChangeRequest, rollbacks: Collection[str] = ()) -> datetime | None:
    """Return until when the change covers its rollback: as planned, or a day after its schedule, train, or last use.

    ``rollbacks`` are the UIDs of rollbacks under this change, which do not extend the time.
    """
    if change.debts_only:
        return None
    plan = change.spec.rollback_plan
    if plan is not None and plan.until is not None:
        return plan.until
    if change.spec.schedule is not None:
        return change.spec.schedule.end + DEFAULT_BACK_OUT
    deployments = (use for use in change.status.used_by if not use.rollback and use.promotion_uid not in rollbacks)
    end = max((time for use in deployments for time in (use.at, use.train_end) if time is not None), default=None)
    return end + DEFAULT_BACK_OUT if end is not None else None


def still_covers(change: ChangeRequest, now: datetime) -> bool:
    """Whether it is not too late for the change to cover its rollback."""
    # Right after a deployment, the change has the use, but may not have the phase Implement yet.
    return not change.status.has_ended and ((until := back_out_until(change)) is None or now < until)


def has_anything_to_cover(change: ChangeRequest, uses: Iterable[Use]) -> bool:
    """Whether something that was deployed under the change has not been taken back yet."""
    deployed_to = set()
    for use in uses:
        if use.rollback and use.finished:
            deployed_to.discard(use.environment)
        elif not use.backed_out:
            deployed_to.add(use.environment)
    return bool(deployed_to) and not change.spec.removes


def review_waits_until(change: ChangeRequest) -> datetime | None:
    """Return until when a review would end the cover for a rollback early; None if there is nothing to cover."""
    return back_out_until(change) if has_anything_to_cover(change, change.status.used_by) else None


def uses_with_setbacks(change: ChangeRequest, promotions: Sequence[Promotion]) -> tuple[Use, ...]:
    """Return the change's uses with rollbacks and failures marked, so that this outlasts the deletion of promotions."""
    if change.status.has_ended:
        return change.status.used_by
    rollbacks = {p.metadata.uid for p in promotions if p.spec.action is Action.ROLLBACK}
    ways = {p.metadata.uid: p.status.rollback_way for p in promotions}
    with_secrets = {uid: way for uid, way in ways.items() if way is not None and way.count}
    backed_out = {p.metadata.uid for p in promotions if is_backed_out(p)}
    unhealthy = {p.metadata.uid for p in promotions if failed_watch(p) is not None}
    unwatched = {p.metadata.uid for p in promotions if is_inconclusive(p.status.watch)}
    rejected = {p.metadata.uid for p in promotions if p.status.phase is Phase.REJECTED and p.status.verified_at}
    return tuple(
        use.with_fields(
            rollback=use.promotion_uid in rollbacks or use.rollback,
            secrets=use.secrets or with_secrets.get(use.promotion_uid),
            backed_out=use.promotion_uid in backed_out or use.backed_out,
            unhealthy=use.promotion_uid in unhealthy or use.unhealthy,
            unwatched=use.promotion_uid in unwatched or use.unwatched,
            rejected=use.promotion_uid in rejected or use.rejected,
        )
        for use in change.status.used_by
    )


def first_rollback(
    use: Use,
    release: Release,
    rollbacks: Iterable[Promotion],
    releases: Mapping[str, Release],
    deployment: Promotion | None,
) -> Promotion | None:
    """The first of the ``rollbacks`` of a target that was started after ``use``, and goes back beyond its release.

    ``deployment`` is the promotion of ``use``, if it still exists. It tells the order within one second.
    """
    version = version_order(release.spec.version)
    started = [
        (execution.started_at, each)
        for each in rollbacks
        if (execution := each.status.execution) is not None
        and (execution.started_at > use.at or (execution.started_at == use.at and _follows(each, deployment)))
        and (target := releases.get(each.spec.release_ref.name)) is not None
        and (version_order(target.spec.version) < version or _uninstalls(each, release))
    ]
    return min(started, key=lambda entry: entry[0])[1] if started else None


def _follows(rollback: Promotion, deployment: Promotion | None) -> bool:
    return deployment is not None and in_start_order((rollback, deployment))[-1] is rollback


def _uninstalls(promotion: Promotion, release: Release) -> bool:
    return promotion.spec.action is Action.REMOVE and promotion.spec.release_ref.name == release.metadata.name


def changes_for_rollback(
    changes: Sequence[ChangeRequest], release: Release, history: HelmHistory, now: datetime
) -> Sequence[ChangeRequest]:
    """Choose among the open changes that a rollback to ``release`` finds if it names none.

    The change of the last deployment comes first while it covers the rollback, because nobody has to approve that.
    Then come the rollback's own changes. This only selects: gate ChangeControl decides, also from Helm's storage.
    """
    name = release.metadata.name
    uses = [(use, each) for each in changes for use in each.status.used_by if use.environment == history.environment]
    used_up = {change.metadata.uid for use, change in uses if use.finished}
    # A change that has been carried out here permits no further deployment.
    own = [each for each in changes if each.spec.release == name and each.metadata.uid not in used_up]
    other_releases = history.releases.keys() - {name}
    deployments = [
        (use.at, change) for use, change in uses if change.spec.release in other_releases and not use.rollback
    ]
    own_deployments = (use.at for use, change in uses if change.spec.release == name and not use.rollback)
    # If the release itself was deployed last, the rollback can only be one of its values.
    came_last = any(all(own_at > at for at, _ in deployments) for own_at in own_deployments)
    if came_last or not deployments:
        # The last change for this release may have changed its values, and then still covers restoring the earlier
        # ones.
        of_release = {use.at: change for use, change in uses if change.spec.release == name}
        latest = of_release[max(of_release)] if of_release else None
        ends_at = back_out_until(latest, history.promotions.rollbacks) if latest else None
        return own or ([latest] if latest and ends_at and now < ends_at else [])
    _, last = max(deployments, key=lambda entry: entry[0])
    # A change only covers the return to the verified release that ran directly before it.
    before = next((each for each in history.verified_releases() if each.metadata.name != last.spec.release), None)
    until = back_out_until(last, history.promotions.rollbacks)
    covers = before is not None and before.metadata.name == name and until is not None and now < until
    # Without a change of its own, the last one is returned even if it does not cover the rollback, so that the gate can
    # say why.
    return own if own and not covers else [last]


def back_out(s: PartialInput, now: datetime) -> BackOut | None:
    """Return whether its change covers the rollback; None if it is no rollback, or the change was not used here."""
    change, effective = s.change, s.effective
    if change is None or not asks_for_back_out(s.request, change):
        return None
    if effective is None or effective.spec.change_control is None:
        return None
    rollbacks = TargetPromotions.of(s.objects.other_promotions).rollbacks | s.request.own_uids
    deployed = deployments_under_change(s)
    if not deployed:
        return None
    name, until = change.metadata.name, back_out_until(change, rollbacks)
    # In the first seconds of a deployment, the change has its use, but not yet the phase Implement.
    if change.status.phase not in (ChangePhase.IMPLEMENT, ChangePhase.REVIEW) and not _is_deploying(s, deployed):
        return BackOut(
            covered=False,
            message=(
                f"change {name} is {change.status.phase or 'New'}, and only a change in Implement or Review covers its "
                "rollback: create a change for the rollback"
            ),
        )
    if until is None or now >= until:
        deadline = f" after {local_or_utc(until, zone_name(s.objects.calendar))}" if until else ""
        return BackOut(
            covered=False,
            message=f"change {name} does not cover a rollback{deadline}: create a change for the rollback",
        )
    if (problem := _why_it_does_not_undo(s, name, effective.name, deployed)) is not None:
        return BackOut(covered=False, message=problem)
    return BackOut(
        covered=True,
        message=f"change {name} covers this rollback until {local_or_utc(until, zone_name(s.objects.calendar))}",
        until=until,
    )


def is_covered(s: PartialInput, now: datetime) -> bool:
    """Whether the promotion is a rollback that its change covers."""
    permission = back_out(s, now)
    return permission is not None and permission.covered


def asks_for_back_out(request: Request, change: ChangeRequest) -> bool:
    """Whether the request is a rollback, or the removal that the change's rollback plan Uninstall provides for."""
    if request.action is not Action.REMOVE:
        return request.action is Action.ROLLBACK
    is_whole_release = request.removal is None and request.release == change.spec.release
    return is_whole_release and plans_uninstall(change)


def plans_uninstall(change: ChangeRequest) -> bool:
    """Whether the change deploys a release, and its way back is to uninstall that."""
    plan = change.spec.rollback_plan
    return plan is not None and plan.strategy is Strategy.UNINSTALL and not change.spec.removes


def undoes_installation(s: PartialInput, now: datetime) -> bool:
    """Whether the promotion is a removal that rolls back a first deployment, under its change or in an emergency."""
    if s.request.action is not Action.REMOVE or s.request.removal is not None:
        return False
    if is_covered(s, now):
        return True
    deployed = {top.promotion_uid for top in target_history(s).newest()}
    return terms_of_promotion(s) is not None and len(deployed) == 1 and not _why_uninstall_goes_further(s, deployed)


def _why_uninstall_goes_further(s: PartialInput, deployed: Collection[str]) -> str | None:
    """Say why an uninstall would now take away more than the deployments with these UIDs brought, or None."""
    if s.release is None or s.environment is None:
        return "but its release or its environment was deleted"
    history, irreversible = target_history(s), tuple(s.release.spec.irreversible())
    reversal = Reversal.of(history, deployed, irreversible, removes=False, deploys=s.release)
    if (objection := reversal.objection(Strategy.UNINSTALL)) is not None:
        return objection.message
    if has_replaced_for_good(history, s.environment, deployed):
        return "but what ran before is no longer installed, so nothing would be left"
    return None


def has_replaced_for_good(history: HelmHistory, environment: Environment, deployed: Collection[str]) -> bool:
    """Whether the deployments with these UIDs replaced a release that is not whole anywhere, even as a copy."""
    first = min(filter(None, map(history.promotions.by_uid.get, deployed)), key=start_order, default=None)
    if first is None or release_before(history, first) is None:
        return False
    return all(each.state == PARTLY_REMOVED for each in copies_of(environment, first.application))


def _is_deploying(s: PartialInput, deployed: Collection[str]) -> bool:
    return any(
        each.metadata.uid in deployed and each.status.is_executing
        for each in TargetPromotions.of(s.objects.other_promotions).open
    )


def _without_failed_rollbacks(s: PartialInput, deployed: Collection[str]) -> PartialInput:
    """Return the input without the Helm revisions of failed rollbacks and back-outs, which have undone nothing."""
    uses = s.change.status.used_by if s.change else ()
    if all(each.status not in _UNFINISHED and each.earlier_status is None for each in s.observed.revisions):
        return s
    failed = {use.promotion_uid for use in uses if use.rollback and not use.finished}
    # Helm gives the revision of a rollback the labels of the one that it returns to.
    earlier = {(each.helm_release, each.promotion_uid) for each in s.observed.revisions if is_complete(each)}
    replaced = {
        each.helm_release for each in running_revisions(s.observed.revisions) if each.promotion_uid not in deployed
    }

    def is_failed_rollback(revision: Revision) -> bool:
        is_return = (revision.helm_release, revision.promotion_uid) in earlier or revision.promotion_uid in failed
        # A removal that fails also marks its revision as failed, but that one has run.
        is_unfinished = (revision.earlier_status or revision.status) in _UNFINISHED
        # A failed return to the change's own deployment has not brought that back.
        is_own = revision.promotion_uid in deployed and revision.helm_release not in replaced
        return is_return and is_unfinished and not is_own

    return with_observed(s, revisions=tuple(each for each in s.observed.revisions if not is_failed_rollback(each)))


def _why_it_does_not_undo(s: PartialInput, change: str, environment: str, deployed: Collection[str]) -> str | None:
    """Say why the rollback does not take back exactly what the ``deployed`` promotions did; None if it does."""
    history = target_history(_without_failed_rollbacks(s, deployed))
    if not any(top.promotion_uid in deployed for top in history.newest()):
        return (
            f"what runs in {environment} was not deployed under change {change}: name the change that deployed it, "
            "or create a change for the rollback"
        )
    if (later := _started_after_request(s, deployed)) is not None:
        return (
            f"this rollback was already waiting when promotion {later.metadata.name} began, so it was not meant "
            "for that deployment: abort it, and request a new one if that has to be rolled back"
        )
    if s.request.action is Action.REMOVE:
        problem = _why_uninstall_goes_further(s, deployed)
        return problem and f"change {change} plans Uninstall, {problem}: create a change for the removal"
    # After a move, Helm's history is as empty as after a deployment that has replaced all Helm releases.
    is_installation = s.change is not None and plans_uninstall(s.change)
    if s.release is None or is_installation or not way_back(history, s.release, undoing=deployed).is_direct:
        return (
            f"change {change} only covers a rollback to the verified release that ran in {environment} before it, "
            f"which is not {s.request.release}: create a change for the rollback"
        )
    if s.request.current_values and (problem := _why_values_are_not_covered(s, deployed)):
        return f"change {change} does not cover today's values, because {problem}: create a change for the rollback"
    return None


def _why_values_are_not_covered(s: PartialInput, deployed: Collection[str]) -> str | None:
    """Say why the rollback may not keep today's values. Nobody approves it, so they have to run already."""
    promotions = TargetPromotions.of(s.objects.other_promotions)
    if any(changed_setting(promotions.by_uid.get(uid), promotions) for uid in deployed):
        return "its plan is to restore the earlier ones"
    for values in (if_read(each.observed.returning_values, None) for each in s.in_each_cluster):
        if isinstance(values, PlanProblem):
            return f"they cannot be compared with those that run ({values.message})"
        if values is not None and values.pending:
            return f"not all of {values} have been deployed"
    return None


def _started_after_request(s: PartialInput, deployed: Collection[str]) -> Promotion | None:
    """One of the deployments with these UIDs that began after the operator first saw the rollback."""
    first_seen = next((entry.at for entry in s.request.status.history), None)
    for uid in sorted(deployed):
        deployment = TargetPromotions.of(s.objects.other_promotions).by_uid.get(uid)
        execution = deployment.status.execution if deployment is not None else None
        if execution is not None and first_seen is not None and execution.started_at > first_seen:
            return deployment
    return None


def is_way_out(inputs: GateInput) -> bool:
    """Return whether the promotion removes the release, or undoes the deployment that replaced it or its values."""
    if not inputs.rollback:
        return inputs.removal
    history = target_history(inputs)
    last = history.last_change()
    is_own = last is not None and last.spec.release_ref.name == inputs.release.metadata.name
    undoing = {last.metadata.uid} if last and is_own and changed_setting(last, history.promotions) else None
    way = way_back(history, inputs.release, undoing=undoing)
    return way.is_direct and way.higher_than is None
