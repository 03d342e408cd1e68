"""Builds the next steps that several gates return, such as a repair, a wait, or raising a change.

A step tells people who has to do what so that a closed gate opens, with the command. Each gate supplies its own words.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.next_steps import DELIVERY_TEAM, PLATFORM_TEAM, REQUESTER, NextStep, StepAction, StepObject
from lockflight.api.promotion import Action
from lockflight.policy.common.commands import (
    create_change_command,
    create_release_command,
    promote_command,
    remove_command,
    schedule_command,
)
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import create_change, create_promotion, patch_spec, step

READING_AGAIN: Final = "the operator to read the target again; if this stays, tell the platform team"
"""What a gate waits for while it is not known what runs."""


def repair(request: Request, who: str, what: str, command: str | None = None) -> NextStep:
    """Return a step in which ``who`` corrects what keeps the gate closed. ``command`` may be one of kubectl."""
    kubectl = command if command and command.startswith("kubectl ") else None
    return step(StepAction.REPAIR, who, what, request.subject, command=command, kubectl=kubectl)


def platform_repairs(request: Request, what: str, command: str | None = None) -> NextStep:
    """Return a repair by the platform team, for a cause in the rules, a cluster, or the installation."""
    return repair(request, PLATFORM_TEAM, what, command)


def team_repairs(request: Request, what: str, command: str | None = None) -> NextStep:
    """Return a repair by the delivery team, which can remove the cause and keep the release."""
    return repair(request, DELIVERY_TEAM, what, command)


def abort_step(request: Request, promotion: str, what: str) -> NextStep:
    """Return a repair in which the delivery team aborts the promotion with that name."""
    aborted = StepObject.model_construct(kind="Promotion", namespace=request.stack, name=promotion)
    aborting = team_repairs(request, what, f"lockflight -n {request.stack} abort {promotion}")
    return aborting.with_fields(kubectl=patch_spec(aborted, {"abort": True}))


def new_version(request: Request, application: str, first: str = "", options: str = "") -> NextStep:
    """Return the step of building a new version, if the release is at fault. ``first`` is what to do differently."""
    what = f"{first}{', and ' if first else ''}release a new version of {application}"
    command = " ".join(filter(None, (create_release_command(request.stack, application), options)))
    failed = request.release if request.action is Action.DEPLOY else None
    return step(StepAction.END, DELIVERY_TEAM, what, request.subject, command=command, instead_of=failed)


def wait_until(request: Request, what: str, at: datetime) -> NextStep:
    """Return a wait until a known time. Never pass that of a regular check, which would change at each pass."""
    return step(StepAction.WAIT, None, what, request.subject, at=at)


def in_progress(request: Request, what: str) -> NextStep:
    """Return a wait for work that ends by itself. ``what`` is a phrase such as "the registry to answer"."""
    return step(StepAction.UNDER_WAY, None, what, request.subject)


def edit_change(change: ChangeRequest, what: str, options: str, spec: Mapping[str, object]) -> NextStep:
    """Return the step in which the requester edits the change. The command's ``options`` set ``spec``."""
    meta = change.metadata
    return step(
        StepAction.EDIT_CHANGE,
        REQUESTER,
        f"{what} in change {meta.name}",
        change,
        command=" ".join((f"lockflight -n {meta.namespace} change edit {meta.name}", options)),
        kubectl=patch_spec(change, spec),
    )


def schedule_step(change: ChangeRequest, start: datetime) -> NextStep:
    """Return the step that gives a change a schedule, without which its approvals would expire before ``start``."""
    meta, at = change.metadata, start.isoformat(timespec="seconds")
    end = (start + timedelta(days=7)).isoformat(timespec="seconds")
    return step(
        StepAction.EDIT_CHANGE,
        REQUESTER,
        f"give change {meta.name} a schedule, and have it approved again",
        change,
        why="its approvals will expire before it can start",
        command=schedule_command(meta.namespace, meta.name, at),
        kubectl=patch_spec(change, {"schedule": {"start": at, "end": end}}),
    )


def raise_change(request: Request, application: str) -> NextStep:
    """Return the step that raises a change for the request. Callers may add the options for a faster route."""
    stack, release, environment = request.stack, request.release, request.environment
    command, more = create_change_command(stack, release, environment), dict[str, object]()
    if request.action is Action.REMOVE:
        command = remove_command(stack, application, environment, request.removal, raises_change=True)
        more = {"action": request.action} | ({"removal": request.removal.dump()} if request.removal else {})
    return step(
        StepAction.RAISE_CHANGE,
        REQUESTER,
        f"raise a change for {release} in {environment}",
        request.subject,
        command=command,
        kubectl=create_change(stack, release, environment, more),
    )


def ask_again(request: Request, application: str, what: str, *, has_change: bool) -> NextStep:
    """Return the step that creates another promotion like this one. A removal that ``has_change`` needs a new one."""
    stack, release, environment = request.stack, request.release, request.environment
    command = promote_command(stack, release, environment)
    kept = {"action", "removal", "current_values", "earlier_secrets"}
    spec = request.promotion.spec.dump(kept) if request.promotion is not None else {}
    if request.action is Action.ROLLBACK:
        command += " --rollback"
    elif request.action is Action.REMOVE:
        command = remove_command(stack, application, environment, request.removal, raises_change=has_change)
    kubectl = create_promotion(stack, release, environment, spec | {"action": request.action})
    return step(StepAction.PROMOTE, DELIVERY_TEAM, what, request.subject, command=command, kubectl=kubectl)
