"""Deals with what is still installed in the old namespace or cluster after an Environment's target has moved.

The next deployment goes to the new place and leaves a "copy" running in the old one, until somebody removes it with
``lockflight remove --left-in``. This module lists those copies, says whether they are still needed, and words the
advice.
"""

from collections.abc import Iterator
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import Condition, Tier, condition, find
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.removals import RemovalOptions
from lockflight.policy.common.commands import promote_command, remove_command


def copies_of(environment: Environment, application: str | None = None) -> list[TargetStatus]:
    """Return the copies that can be removed. If the target has moved back, the next deployment upgrades that one."""
    rows = environment.status.left_behind or ()
    return [row for row in rows if application in (None, row.application) and environment.has_moved(row)]


def is_move_over(environment: Environment, application: str) -> bool:
    """Whether the application's copies are no longer needed: it is verified in its new place, or was removed."""
    if targets := environment.targets_of(application):
        return all(each.verified_at for each in targets)
    removals = (each for each in environment.status.removed_targets or () if each.application == application)
    copies = copies_of(environment, application)
    return not copies or any(
        not environment.has_moved(removal) and all(each.deployed_at <= removal.removed_at for each in copies)
        for removal in removals
    )


def why_nothing_to_remove(environment: Environment, application: str, options: RemovalOptions | None) -> str | None:
    """Why a removal must not touch what Helm's storage has of the application; None if it may."""
    namespace = environment.target_namespace(application)
    if options and options.left_in and all(row.namespace != namespace for row in copies_of(environment, application)):
        return f"{environment.metadata.name} has left no copy of {application} behind in {namespace}"
    if any(each.application == application for each in environment.handovers_in(namespace)):
        return f"{application} was handed over, so what runs in {namespace} is no longer managed here"
    return None


def how_to_regain_access(environment: Environment, namespace: str) -> str:
    """The advice for a place in which the stack's chart no longer gives the deployer its rights, or never did."""
    name = environment.metadata.name
    if any(row.namespace == namespace and environment.has_moved(row) for row in environment.installed):
        return f"the platform team adds {namespace} to formerNamespaces of {name} in the values of the stack's chart"
    return (
        f"the platform team applies the stack's chart again, with {name} in environments and this application in "
        "applications of its values"
    )


def describe_left_behind(environment: Environment, application: str | None = None) -> Iterator[str]:
    """Each place that the spec no longer names and in which something is installed, with the next step."""
    stack, name = environment.metadata.namespace, environment.metadata.name
    for row in environment.status.targets:
        if application in (None, row.application) and environment.has_moved(row):
            # The chart of an adopted release is never applied.
            release = "RELEASE" if row.adopted else row.release
            yield (
                f"{row.shown_release} still runs in {row.namespace}, from which the target of {name} has moved: the "
                f"next deployment goes to the new one, such as {promote_command(stack, release, name)}"
            )
    needs_change = environment.spec.tier is Tier.PRODUCTION or any(
        each.gate == reasons.CHANGE_CONTROL for each in environment.status.inputs
    )
    for row in copies_of(environment, application):
        copy = RemovalOptions(left_in=row.namespace)
        yield (
            f"a copy of {row.shown_release} was left behind in {row.namespace}: to remove it, have the platform team "
            "keep that in formerNamespaces of the stack's chart, and run "
            f"{remove_command(stack, row.application, name, copy, raises_change=needs_change)}"
        )


def left_behind_condition(environment: Environment, now: datetime) -> Condition | None:
    """Condition LeftBehind; None if nothing ever was."""
    message = "; ".join(describe_left_behind(environment))[:32_000]
    if not message and find(environment.status.conditions, reasons.LEFT_BEHIND) is None:
        return None
    cause = reasons.COPY_REMAINS if copies_of(environment) else reasons.TARGET_MOVED
    reason, generation = cause if message else reasons.NOTHING_LEFT_BEHIND, environment.metadata.generation
    return condition(reasons.LEFT_BEHIND, bool(message), reason, message, generation=generation, now=now)
