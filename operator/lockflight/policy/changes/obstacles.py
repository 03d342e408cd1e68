"""Describes what would still stop an emergency after its approval, for commands, pages, and the approval request.

An obstacle is a closed gate, often a freeze. For a freeze, the text also says who can override it for this change, and
who can lift it for everybody, with their commands.
"""

import shlex
from collections.abc import Iterable, Iterator

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RoleCount
from lockflight.api.obstacles import BlockingFreeze
from lockflight.policy.common.kubectl import approve_command
from lockflight.policy.common.verdicts import format_utc

HEADING = "The approval alone does not start this emergency"


def describe_closed_gates(change: ChangeRequest) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Each obstacle in ``status.obstacles``, with the ways past it. A freeze is an obstacle of its own."""
    for gate in change.status.obstacles:
        if not gate.freezes:
            yield f"{gate.environment}: gate {gate.gate}: {gate.message}", ()
        for freeze in gate.freezes:
            ways = (*_override(change, freeze), *ways_to_lift(change, freeze))
            yield f"{gate.environment}: {describe_freeze(change, freeze)}", ways


def describe_freeze(change: ChangeRequest, freeze: BlockingFreeze) -> str:
    """Return the freeze's name and reason, and how long it lasts."""
    scope = "" if freeze.namespace == change.metadata.namespace else "company-wide "
    start = f"from {format_utc(freeze.start)} " if freeze.start else ""
    end = format_utc(freeze.end) if freeze.end else "it is lifted"
    return f"{scope}freeze {freeze.namespace}/{freeze.name} ({freeze.reason}) {start}until {end}"


def _override(change: ChangeRequest, freeze: BlockingFreeze) -> Iterator[str]:
    if not freeze.override:
        yield "It cannot be overridden."
        return
    command, name = f"lockflight -n {change.metadata.namespace}", change.metadata.name
    if freeze.override_requested:
        yield f"The change asks to override it, which needs the approval of {describe_people(freeze.override)}."
    else:
        # Whoever edits the change cannot approve it, and the edit voids earlier approvals.
        yield (
            f"{describe_people(freeze.override)} can override it. Before anybody approves, the requester runs: "
            f"{command} change override {name} --freeze {freeze.name} --reason {_reason(change)}"
        )
    for need in freeze.override:
        role = f"--role {need.role}"
        # The version that asks for the override may not exist yet.
        approval = approve_command(change, role) if freeze.override_requested else f"{command} approve {name} {role}"
        yield f"To approve the override: {approval}"


def ways_to_lift(change: ChangeRequest, freeze: BlockingFreeze) -> Iterator[str]:
    """A sentence on who can end the freeze, and then one for each role that has to approve that."""
    command = f"lockflight -n {freeze.namespace}"
    if not freeze.liftable:
        yield f"It is a critical date: to remove it, edit the ReleaseCalendar in {freeze.namespace}."
        return
    approved = f", with the approval of {describe_people(freeze.lift)}" if freeze.lift else ""
    yield (
        f"Whoever may edit freezes in {freeze.namespace} can lift it for everybody{approved}: "
        f"{command} freeze lift {freeze.name} --reason {_reason(change)}"
    )
    for need in freeze.lift:
        yield f"To approve lifting it: {command} rule approve lffw/{freeze.name} --role {need.role}"


def describe_people(needs: Iterable[RoleCount]) -> str:
    """Return the required approvals as text, such as "2 cab and 1 ciso"."""
    return " and ".join(f"{need.count} {need.role}" for need in needs)


def _reason(change: ChangeRequest) -> str:
    return shlex.quote(change.spec.incident.id if change.spec.incident else change.metadata.name)
