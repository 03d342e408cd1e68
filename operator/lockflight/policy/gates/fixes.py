"""The part of gate Version for tier Production: no fix and no rollback is undone unseen.

A promotion that was waiting before a hotfix keeps waiting, or it would miss its train if the hotfix is rolled back. A
new one is rejected, so that no pipeline waits for something so rare.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.fixes import UndoneFix
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Phase
from lockflight.policy.changes.fixes.acceptance import undone_fixes
from lockflight.policy.environments.urgency import is_emergency
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.gate_steps import (
    new_version,
    raise_change,
    team_repairs,
)
from lockflight.policy.terms.helm_history import running_revisions
from lockflight.policy.terms.plan import short_digest, version_label
from lockflight.policy.terms.steps import step
from lockflight.policy.terms.undone_text import (
    accept_command,
    describe_blocking,
    describe_losses,
    describe_undone,
    how_to_accept,
    includes_options,
    waiting_reason,
    what_it_would_do,
)
from lockflight.policy.terms.verdicts import Verdict, denied, passed, waiting

_MAX_MESSAGE: Final = 4096


def with_fixes(otherwise: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The verdict of gate Version, given the open one about the version alone."""
    if inputs.effective.spec.tier is not Tier.PRODUCTION:
        return otherwise
    if version := _running_without_release(inputs):
        return waiting(
            reasons.CANNOT_EVALUATE,
            f"the Release of version {version}, which runs here, was deleted, so it is not known whether it is a "
            "hotfix",
            team_repairs(inputs.request, f"create the Release of {version} again as it was"),
        )
    undone = undone_fixes(inputs, now)
    if not undone:
        return otherwise
    message = describe_losses(undone)
    if not message:
        reason = otherwise.reason if all(each.is_rollback for each in undone) else reasons.FIX_UNDONE
        return passed("; ".join(map(describe_undone, undone))[:_MAX_MESSAGE], reason, otherwise.retry_at)
    if any(each.refused for each in undone):
        closed = waiting if _outlasts_hotfix(inputs) else denied
        hotfixes = (inputs.objects.releases_by_name.get(each.fix) for each in undone if each.refused)
        merging = new_version(
            inputs.request, inputs.release.spec.application, "merge the hotfix", includes_options(undone)
        )
        return closed(reasons.HOTFIX_NOT_INCLUDED, message, merging).because_of(*filter(None, hotfixes))
    return _awaiting_acceptance(inputs, undone, message)


def _outlasts_hotfix(s: GateInput) -> bool:
    """Whether the promotion was already waiting, and is still wanted if the hotfix is rolled back."""
    is_urgent = s.change is not None and is_emergency(s.change)
    status = s.request.status
    return bool(status.gates) and status.phase in (Phase.WAITING, Phase.ON_HOLD) and not is_urgent


def unaccepted_losses(inputs: GateInput, now: datetime) -> Verdict | None:
    """For a rollback, which gate Version does not judge: a closed verdict if it is older than a fix that it undoes."""
    undone = undone_fixes(inputs, now)
    message = describe_losses(undone)
    return _awaiting_acceptance(inputs, undone, message) if message else None


def _awaiting_acceptance(inputs: GateInput, undone: Sequence[UndoneFix], losses: str) -> Verdict:
    asked, reason = [each for each in undone if each.roles], waiting_reason(undone)
    if (change := inputs.objects.bulk_change or inputs.change) is None:
        raising = raise_change(inputs.request, inputs.release.spec.application)
        message = describe_blocking(inputs.release, undone, None)
        return waiting(reason, message, raising).consequence_of(reasons.CHANGE_CONTROL)
    role = next(role for each in asked for role in each.roles or ())
    decision = step(
        StepAction.ACCEPT_LOSS,
        role,
        f"decide whether change {change.metadata.name} may {what_it_would_do(undone)}",
        change,
        command=accept_command(change, asked, role),
        kubectl=how_to_accept(change, undone),
    )
    message = f"{losses}: unless the team replaces the release, somebody with the role {role} has to accept that"
    return waiting(reason, message, decision).behind(change)


def _running_without_release(inputs: GateInput) -> str | None:
    known = {
        (version_label(each.spec.version), short_digest(each.status.digest or ""))
        for each in inputs.observed.running_releases
    }
    labeled = (each for each in running_revisions(inputs.replaced_revisions) if each.version)
    unknown = (each.version for each in labeled if (each.version, each.release_digest) not in known)
    return next((version.replace("_", "+") for version in unknown), None)
