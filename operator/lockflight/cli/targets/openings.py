"""Helps ``guard open`` and ``guard close``: finds the change that permits an opening, and prints what was written.

An "opening" lets people write to a guarded namespace for a time. An "activity" is a change for work by hand.
"""

from collections.abc import Iterator
from datetime import datetime
from typing import Final

import click

from lockflight.api.address import namespace_in
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.api.routine import Opening
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import list_all
from lockflight.policy.changes.openings import has_times_of, why_not_covered
from lockflight.policy.targets.access.guard import BreakGlassSession, namespace_of
from lockflight.writers.notes import note

_WAIT_SECONDS: Final = 20


def covering_activity(hub: App, namespace: Manifest, name: str, latest: datetime) -> tuple[ChangeRequest, datetime]:
    """The activity, and until when it lets the guard be open. Raises CliError if it does not cover the namespace."""
    target = namespace_of(namespace["metadata"])
    stack = target.labels.get(STACK_LABEL)
    if stack is None:
        msg = (
            f"namespace {target.name} belongs to no stack, so no activity covers it: give --reason instead of --change"
        )
        raise CliError(msg)
    change = next((each for each in list_all(hub, ChangeRequest, stack) if each.metadata.name == name), None)
    environments = (
        e for e in list_all(hub, Environment, stack) if e.metadata.name == target.labels.get(ENVIRONMENT_LABEL)
    )
    environment = next(environments, None)
    if change is None or environment is None:
        msg = f"stack {stack} has no change {name} for namespace {target.name}: check its name, or give --hub-context"
        raise CliError(msg)
    until = min(latest, change.spec.schedule.end) if change.spec.schedule else latest
    if problem := why_not_covered(change, environment, target.name, until):
        msg = f"{problem}: see {hub.command_in(stack, f'why {name}')}"
        raise CliError(msg)
    return change, until


def show_writes(hub: App, namespace: Manifest) -> None:
    """Wait until the operator has listed what was written in the session of ``namespace``, and print that."""
    target = namespace_of(namespace["metadata"])
    stack, session = target.labels.get(STACK_LABEL), target.break_glass
    if stack is None or session is None:
        return
    cause = "the operator has not listed it yet"
    try:
        for _ in range(_WAIT_SECONDS):
            for change, opening in _closed_openings(hub, stack, target.name, session):
                _show(change, opening)
                return
            hub.sleep(1)
    except CliError:
        cause = f"you cannot read the changes of stack {stack} here"
    note(f"what was written is not shown, because {cause}: see {hub.command_in(stack, 'audit show')}")


def _closed_openings(
    hub: App, stack: str, namespace: str, session: BreakGlassSession
) -> Iterator[tuple[ChangeRequest, Opening]]:
    for change in list_all(hub, ChangeRequest, stack):
        for opening in change.status.openings or ():
            is_same = has_times_of(opening, session) and namespace_in(opening.namespace) == namespace
            if is_same and opening.closed_at is not None:
                yield change, opening


def _show(change: ChangeRequest, opening: Opening) -> None:
    click.echo(
        f"{'written' if opening.writes else 'no write was found'} meanwhile, as change {change.metadata.name} records"
    )
    for write in opening.writes:
        output.line(str(write), 2)
    if opening.incomplete:
        note(f"the list lacks {opening.incomplete}")
    note("exec, deleted pods, and deleted objects outside of releases are only in the API server's audit log")
