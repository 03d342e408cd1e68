"""Words what a release would undo, and the ways on, for gates, commands, pages, and messages.

An ``UndoneFix`` is one loss: a fix that production has and the release lacks, a rolled-back release that it may bring
back, or values that it drops. It blocks until somebody in its ``roles`` accepts it. If it is ``refused``, as for a
missing hotfix, only a new version helps.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.fixes import UndoneFix
from lockflight.api.release import Release
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.kubectl import approve_command, how_to_approve
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.promotions.status_text import is_in_stack

_MAX_NAMED: Final = 3
"""How many losses one message describes. Its command names all of them."""
_MAX_IN_PATCH: Final = 8


def describe_undone(undone: UndoneFix) -> str:
    """The loss, and who has accepted it."""
    return f"{undone.message} (accepted by {undone.accepted_by})" if undone.accepted_by else undone.message


def undone_rows(change: ChangeRequest, stack: str | None = None) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each loss, for approvers. Of a bulk change, only those in ``stack``, if given."""
    for each in change.status.undoes or ():
        if is_in_stack(each.environment, stack) and not _is_obstacle(change, each):
            label = "Values" if each.reason else "After a rollback" if each.is_rollback else "Undoes"
            yield label, describe_undone(each)


def _is_obstacle(change: ChangeRequest, undone: UndoneFix) -> bool:
    """Whether ``status.obstacles`` says the same. The obstacle of a gate may not name each of several losses."""
    blocking = [each for each in change.status.undoes or () if each.blocks and each.environment == undone.environment]
    said = {(each.environment, each.reason) for each in change.status.obstacles}
    return blocking == [undone] and (undone.environment, waiting_reason(blocking)) in said


def awaiting_acceptance(change: ChangeRequest) -> tuple[UndoneFix, ...]:
    """The losses for which the change waits."""
    has_ended = change.spec.cancel is not None or change.status.has_ended
    return () if has_ended else tuple(each for each in change.status.undoes or () if each.roles)


def _only_rollbacks(undone: Iterable[UndoneFix]) -> bool:
    return all(each.is_rollback for each in undone if each.blocks)


def _of_values(undone: Sequence[UndoneFix]) -> str | None:
    """Return the reason that gate Binding gives if only lost values hold the release back; otherwise None."""
    found = [each.reason for each in undone if each.blocks]
    return found[0] if found and all(found) else None


def waiting_reason(undone: Sequence[UndoneFix]) -> str:
    """The reason of a release that waits for these losses."""
    if reason := _of_values(undone):
        return reason
    return reasons.ROLLBACK_UNSEEN if _only_rollbacks(undone) else reasons.FIX_NOT_INCLUDED


def what_is_undone(undone: Iterable[UndoneFix]) -> str:
    """Return "a rollback" or "a fix", to follow "undo" in a title about the losses that hold a release back."""
    return "a rollback" if _only_rollbacks(undone) else "a fix"


def what_it_would_do(undone: Sequence[UndoneFix]) -> str:
    """Return words such as "undo a fix", to follow "may" in a question about the losses that hold a release back."""
    if reason := _of_values(undone):
        return "go on without an effect" if reason == reasons.FIX_CHANGES_NOTHING else "drop values that run"
    return f"undo {what_is_undone(undone)}"


def describe_values(stopping: Iterable[LostValues], change: ChangeRequest | None) -> str:
    """Why values hold a release back, and the ways on."""
    return "; ".join(f"{each.problem}: {ways_on_from(each, change)}" for each in stopping)


def ways_on_from(lost: LostValues, change: ChangeRequest | None) -> str:
    """What people can do about values that hold a release back."""
    if not lost.name:
        return lost.step.what
    if change is None:
        return f"{lost.step.what}; or have its change approved with --accept-loss {lost.name}"
    name = f"{lost.step.object.namespace}/{lost.name}" if change.spec.releases else lost.name
    accept = approve_command(change, f"--accept-loss {name}")
    return f"{lost.step.what}; or have an approver accept that: {accept}"


def _fix_names(undone: Iterable[UndoneFix]) -> list[str]:
    return list(dict.fromkeys(each.fix for each in undone))


def accept_command(change: ChangeRequest, undone: Iterable[UndoneFix], role: str = "") -> str:
    """The command with which an approver accepts these losses."""
    return approve_command(change, _options(undone) + (f" --role {role}" if role else ""))


def _options(undone: Iterable[UndoneFix]) -> str:
    return " ".join(f"--accept-loss {name}" for name in _fix_names(undone))


def how_to_accept(change: ChangeRequest, undone: Sequence[UndoneFix]) -> str | None:
    """A kubectl command that accepts the losses that wait for it, for exactly the current plan."""
    digest, waiting = change.status.plan_digest, [each for each in undone if each.roles]
    if not waiting or digest is None:
        return None
    role = next(role for each in waiting for role in each.roles or ())
    return how_to_approve(change, role, digest, acceptsLossOf=_fix_names(waiting)[:_MAX_IN_PATCH])


def describe_losses(undone: Sequence[UndoneFix]) -> str:
    """Why the release does not go on; empty if none of these holds it back."""
    blocking = [each for each in undone if each.refused][-1:] or [each for each in undone if each.roles]
    earlier = [f"and {count} more"] if (count := len(blocking[:-_MAX_NAMED])) else []
    return "; ".join((*(each.message for each in blocking[-_MAX_NAMED:]), *earlier))


def describe_blocking(release: Release, undone: Sequence[UndoneFix], change: ChangeRequest | None) -> str:
    """Return ``describe_losses`` with the ways on, for places that show no steps."""
    losses = describe_losses(undone)
    return losses and f"{losses}: {describe_ways_on(release, undone, change)}"


def includes_options(undone: Iterable[UndoneFix]) -> str:
    """The options with which a new version lists the hotfixes whose loss is refused."""
    names = _fix_names(each for each in undone if each.refused)
    return " ".join(f"--includes {name.rpartition('/')[2]}" for name in names)


def _late_fix_note(release: Release) -> str:
    """Return the end of the advice to build a new version, if that may take this one's place on a train."""
    is_candidate = release.status.trains and release.status.route is None
    return f"; after the cut-off, raise its change with --replaces {release.metadata.name}" if is_candidate else ""


def describe_ways_on(release: Release, undone: Sequence[UndoneFix], change: ChangeRequest | None) -> str:
    """What people can do about the losses that hold the release back."""
    if includes := includes_options(undone):
        create = " ".join((create_release_command(release.metadata.namespace, release.spec.application), includes))
        return f"merge it, then create a new version with {create}{_late_fix_note(release)}"
    waiting = [each for each in undone if each.roles]
    roles = " or ".join(dict.fromkeys(role for each in waiting for role in each.roles or ()))
    accept = accept_command(change, waiting) if change else f"they approve its change with {_options(waiting)}"
    if _only_rollbacks(waiting):
        return f"if the cause of the rollback does not affect it, have somebody with the role {roles} say so: {accept}"
    acceptance = f"have somebody with the role {roles} accept the loss: {accept}"
    return f"replace it with a new version that contains the fix, or {acceptance}"
