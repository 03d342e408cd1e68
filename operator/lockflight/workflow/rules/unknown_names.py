"""Warns when an object names something that does not exist, such as a misspelled environment or role.

The warning is the condition NamesKnown. An object of any kind has it only while one of its names matches nothing.
"""

from collections.abc import Mapping
from contextlib import nullcontext
from datetime import timedelta
from itertools import chain
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import condition, find, merge, shortened
from lockflight.api.environment import Environment
from lockflight.api.models import Living
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.releases.at_rest import is_moving
from lockflight.policy.rules.unknown_names import ROLES, Named, describe_unknown, references_of, roles_in
from lockflight.ports.errors import PortError
from lockflight.ports.operator import Severity
from lockflight.workflow.runtime.context import applications_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status

_ROLES_KEPT: Final = timedelta(minutes=30)
_ROLES_KEPT_WHILE_WARNING: Final = timedelta(seconds=30)
"""RBAC is not watched, so a role that was added is noticed by the next pass after this time."""

_log = structlog.get_logger()


async def warn_of_unknown_names(deps: Deps, obj: Living, *, has_ended: bool) -> None:
    """Set or remove the condition, with an event for each new warning. Raises PortError."""
    previous, now = find(obj.status.conditions, reasons.NAMES_KNOWN), deps.clock.now()
    is_request = isinstance(obj, ChangeRequest | Promotion)
    is_old_release = isinstance(obj, Release) and not (obj.status.in_use or is_moving(obj, (), now))
    # A change that has ended keeps what its approvers were told.
    if (has_ended and is_request) or (is_old_release and previous is None):
        return
    try:
        # Changes and promotions follow their own environments already, and all others would wake them too often.
        with deps.store.without_tracking() if is_request else nullcontext():
            message = "" if has_ended else await _confirmed_warning(deps, obj, previous.message if previous else "")
    except PortError as error:
        _log.warning("could not check the names of roles", problem=str(error))
        return
    if not message and previous is None:
        return
    generation = obj.metadata.generation
    warning = condition(
        reasons.NAMES_KNOWN, status=False, reason=reasons.NAME_UNKNOWN, message=message, generation=generation, now=now
    )
    others = tuple(each for each in obj.status.conditions if each is not previous)
    conditions = merge(obj.status.conditions, [warning]) if message else others
    await write_status(deps, obj, obj.status.with_fields(conditions=conditions), guarded=True)
    if message and (previous is None or previous.message != message):
        deps.events.emit(obj, Severity.WARNING, warning.reason, message)


async def _confirmed_warning(deps: Deps, obj: Living, previous: str) -> str:
    """Return the warning. A new one is checked against fresh roles, which often arrive with their rule."""
    message = await _describe(deps, obj, _ROLES_KEPT_WHILE_WARNING if previous else _ROLES_KEPT)
    return message if message in ("", previous) else await _describe(deps, obj, timedelta(0))


async def _describe(deps: Deps, obj: Living, max_age: timedelta) -> str:
    references, namespace = references_of(obj), obj.metadata.namespace
    if not references:
        return ""
    roles = []
    if any(each.named in ROLES for each in references):
        roles = [await _roles(deps, place, max_age) for place in (None, namespace)]

    def known(named: Named) -> set[str]:
        if named is Named.ENVIRONMENT:
            return environment_names(deps, namespace)
        if named is Named.APPLICATION:
            return {name for _, name in applications_of(deps, _environments(deps, namespace))}
        # The rules for all stacks are applied before the first stack, which brings their roles.
        names = {name for each in roles for name in each[named]}
        return names if names and _environments(deps, namespace) else set()

    # Most objects are right, and would otherwise be woken by each edit of any environment. A resync notices deletions.
    with deps.store.without_tracking():
        is_right = not describe_unknown(references, known) and bool(_environments(deps, namespace))
    return "" if is_right else shortened(describe_unknown(references, known))


def _environments(deps: Deps, namespace: str) -> list[Environment]:
    """Return the environments of a stack; for the operator's namespace, those of all stacks."""
    root = deps.options.root_namespace
    found = deps.store.list(Environment, None if namespace == root else namespace)
    return [each for each in found if each.metadata.namespace != root]


def environment_names(deps: Deps, namespace: str) -> set[str]:
    """The environments that an object in ``namespace`` can name, including those that cannot be read."""
    unreadable = deps.store.unreadable([Environment.__name__], namespace)
    return {each.metadata.name for each in _environments(deps, namespace)} | {key.name for key in unreadable}


async def _roles(deps: Deps, namespace: str | None, max_age: timedelta) -> Mapping[Named, set[str]]:
    """Return the roles in a stack, in all stacks for the operator's namespace, or in ClusterRoles for None."""
    now, kept = deps.clock.now(), deps.checked.roles.get(namespace)
    if kept is not None and now - kept[0] < max_age:
        return kept[1]
    if namespace == deps.options.root_namespace:
        roles = roles_in(chain.from_iterable((await deps.target.rbac_by_namespace()).values()))
    else:
        roles = roles_in(await deps.shared_reads.of(deps.target.rbac)(namespace))
    deps.checked.roles[namespace] = now, roles
    return roles
