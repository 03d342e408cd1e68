"""The part of gate Soak for tier Production: a release that keeps crashing upstream enters only if a person says so.

The crashes void no approval, because the test environment may be at fault. One approval since they began is enough, and
the gate opens without it when they stop.
"""

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import ChangeType, Tier
from lockflight.api.health import InterruptionCause
from lockflight.api.next_steps import StepAction
from lockflight.api.release import Passage
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.required import barred_from_approving
from lockflight.policy.changes.fixes.acceptance import accepting_roles
from lockflight.policy.changes.leaving import normal_change_step
from lockflight.policy.environments.soak_time import crashing_since, crashing_until_gone, current_interruption
from lockflight.policy.environments.urgency import is_emergency
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.approving import approve_command, how_to_approve
from lockflight.policy.terms.steps import step
from lockflight.policy.terms.verdicts import Verdict, format_utc, passed, waiting
from lockflight.policy.upstream import find_passage

_LONG_AGO: Final = datetime.min.replace(tzinfo=UTC)


def with_crashes(soaked: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The verdict of gate Soak, given the open one about the time alone."""
    change, roles = inputs.change, accepting_roles(inputs.effective)
    if inputs.effective.spec.tier is not Tier.PRODUCTION or (change is not None and is_emergency(change)):
        return soaked
    crashes = sorted(_crashes_upstream(inputs))
    if not crashes:
        return soaked
    since, places = crashes[-1][0], ", ".join(dict.fromkeys(name for _, name in crashes))
    problem = f"{inputs.release.metadata.name} has kept crashing in {places} since {format_utc(since)}"
    if any(each.name == crashes[-1][1] and each.running_since is None for each in inputs.release.status.environments):
        problem = f"{inputs.release.metadata.name} kept crashing in {places} from {format_utc(since)} until it left"
    repair = "get it running there without crashes"
    # Gate ChangeControl waits for approvals that are still to come, and their authors read of the crashes.
    undecided = passed(f"{soaked.message}; {problem}, so only an approval since then lets it in")
    if change is None:
        return undecided
    if change.spec.type is ChangeType.STANDARD:
        message = f"{problem}, which a standard change does not cover: {repair}, or create a normal change"
        return waiting(reasons.CRASHES_UNSEEN, message, normal_change_step(change, message))
    ballot = change_approvals_for_target(inputs, change, (), change.status.plan_digest, now=now)
    deciding = {*roles, *(need.role for need in change.status.required_approvals or ())}
    if person := ballot.approver_since(since, "", deciding, inputs.observed.rights, now):
        return passed(f"{soaked.message}; {problem}, and {person} has approved it since")
    if not roles or not ballot.approver_since(_LONG_AGO, "", deciding, inputs.observed.rights, now):
        return undecided
    whole, role = inputs.objects.bulk_change or change, roles[0]
    name = whole.metadata.name
    command = approve_command(whole, f"--role {role}")
    approval = step(
        StepAction.APPROVE,
        role,
        f"approve change {name}",
        whole,
        count=1,
        barred=tuple(barred_from_approving(change, inputs.release)) or None,
        command=command,
        kubectl=how_to_approve(whole, role, whole.status.plan_digest),
    )
    message = (
        f"{problem}, and nobody has approved it since: {repair}, or, if the release is not at fault, have it "
        "approved once more"
    )
    return waiting(reasons.CRASHES_UNSEEN, message, approval)


def _crashes_upstream(inputs: GateInput) -> Iterator[tuple[datetime, str]]:
    """Since when, and in which environment, for each cluster in which it was not seen to stop crashing.

    While it runs there, its proof only tells where to look, because that joins the interruptions of all clusters.
    """
    release = inputs.release.metadata.name
    shared = {
        name: each.environment for name, each in inputs.objects.upstream.items() if each.spec.tier is not Tier.LOCAL
    }
    passages = list(filter(None, (find_passage(inputs, name) for name in shared)))
    last_verified = max((each.verified_at for each in passages if each.verified_at), default=_LONG_AGO)
    for passage in passages:
        found: Iterable[datetime | None] = ()
        if passage.running_since is None:
            found = [_crashing_until_replaced(passage, last_verified)]
        elif current_interruption(passage) and (environment := shared[passage.name]) is not None:
            targets = (each for each in environment.status.targets if each.release == release)
            found = map(crashing_since, filter(None, map(environment.health_of, targets)))
        yield from ((since, passage.name) for since in found if since is not None)


def _crashing_until_replaced(passage: Passage, last_verified: datetime) -> datetime | None:
    """Nor does a rollback, or the deployment of its fix. A later test in any upstream environment takes over."""
    if passage.replaced_at is None or passage.replaced_at < last_verified:
        return None
    if passage.crashing_since is not None or not passage.interruptions:
        return passage.crashing_since
    # A proof from before version 0.6.0 only has its interruptions, in which those of all clusters are joined.
    last = passage.interruptions[-1]
    if last.until is not None and last.until < passage.replaced_at:
        return None
    if last.cause is InterruptionCause.GONE:
        return crashing_until_gone(passage.interruptions, last.since)
    return last.since if last.cause is InterruptionCause.CRASHING else None
