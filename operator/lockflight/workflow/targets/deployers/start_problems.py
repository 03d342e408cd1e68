"""Finds out why the new pods of a deployment do not start, such as a missing image or an exceeded quota.

Helm only says that it has timed out. The causes come from the live pods and their events.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Any

from lockflight.policy.history.revisions import newest_revision
from lockflight.policy.plans.hooks import hook_events, is_hook, name_of, names_when_rendered_again
from lockflight.policy.plans.model import Ref
from lockflight.policy.plans.values.secrecy import hide_secrets, secrets_among
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.health.pod_problems import PodProblem
from lockflight.policy.targets.health.readiness import is_awaited
from lockflight.policy.targets.health.start_problems import Sighting, describe_causes, start_problems, suspects
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.helm import HelmResult, Recorded
from lockflight.workflow.runtime.deps import Deps

Objects = Sequence[Mapping[str, Any]]

_ROLLOUTS = ("upgrade", "rollback")


@dataclass(slots=True)
class Awaited:
    """What an action in the target ``namespace`` waits for."""

    namespace: str
    helm_release: str = ""
    action: str = "upgrade"
    """As in the events of hooks: upgrade, which includes install, rollback, delete, or test."""
    refs: Collection[Ref] | None = None
    """The objects to look at. None stands for those of the newest revision, which is read when first needed."""
    no_wait_for: Sequence[str] = ()


def awaited_refs(objects: Objects, action: str, target: str, again: Objects = ()) -> tuple[Ref, ...]:
    """Return the objects that ``action`` applies in ``target``.

    ``again`` is a second rendering. A name that differs there is random, and so becomes a prefix that ends in ``*``.
    """
    other_names = names_when_rendered_again(objects, again)
    words = ("install", "upgrade") if action == "upgrade" else (action,)
    refs = []
    for obj in objects:
        events, ref, name = hook_events(obj), ref_of(obj, target), name_of(obj)
        is_applied = any(word in event for event in events for word in words) if events else action in _ROLLOUTS
        other = other_names.get((ref.kind, name), name)
        if is_applied and not ref.namespace:
            refs.append(ref if ref.name == other else replace(ref, name=_pattern(name, other)))
    return tuple(refs)


def _pattern(name: str, other: str) -> str:
    same = takewhile(lambda parts: parts[0] == parts[1], zip(name.split("-"), other.split("-"), strict=False))
    return f"{'-'.join(part for part, _ in same)}*"


async def read_start_problems(deps: Deps, awaited: Awaited) -> tuple[PodProblem, ...]:
    """Return the problems of the awaited objects, read with the deployer's rights. Raises PortError."""
    namespace = awaited.namespace
    if awaited.refs is None:
        recorded = await newest_recorded(deps, awaited)
        awaited.refs = awaited_refs(recorded.objects, awaited.action, namespace) if recorded else ()
    refs = [ref for ref in awaited.refs if is_awaited(ref, awaited.no_wait_for)]
    if not refs:
        return ()
    pods = (await deps.target.live(namespace, (), pods=True)).pods
    seen = Sighting(pods, await read_warnings(deps, namespace))
    found = suspects(refs, seen)
    live = (await deps.target.live(namespace, found, pods=False)).objects
    began_at = None
    if any(map(is_hook, live.values())):
        revision = newest_revision(await deps.helm.revisions(namespace, None), awaited.helm_release)
        began_at = revision.created_at if revision else None
    return start_problems(found, live, seen, began_at)


async def newest_recorded(deps: Deps, awaited: Awaited) -> Recorded | None:
    """The revision that the action has written, or has found. Raises PortError."""
    revision = newest_revision(await deps.helm.revisions(awaited.namespace, None), awaited.helm_release)
    return await deps.helm.recorded(awaited.namespace, awaited.helm_release, revision.revision) if revision else None


async def read_warnings(deps: Deps, namespace: str) -> Objects:
    """Return the Warning events of the namespace; none if the deployer may not list them. Raises PortError."""
    try:
        return await deps.target.warnings(namespace)
    except RefusedError:
        # The platform team may have taken events out of deployer.rules. Pods and workloads still say much.
        return ()


def may_have_secrets(effective: EffectiveEnvironment | None) -> bool:
    """Whether values may come from Secrets. Charts can encode those in any way, so nothing may be quoted then.

    Those of all applications count, because a renamed service replaces objects that have the former name's secrets.
    """
    return effective is None or bool(effective.spec.secrets())


def safe_summary(result: HelmResult) -> str:
    """Why an action failed, in words that quote no values."""
    return result.summary or "Helm failed, or the API server refused the change"


async def message_with_causes(
    deps: Deps,
    awaited: Awaited,
    result: HelmResult,
    effective: EffectiveEnvironment | None,
    *,
    has_secrets: bool = False,
) -> str:
    """The message of a failed action that no promotion has watched, with why its pods do not start."""
    problems: Sequence[PodProblem] = ()
    with suppress(PortError):
        problems = await read_start_problems(deps, awaited) if result.revision else ()
    brief = has_secrets or may_have_secrets(effective)
    message = safe_summary(result) if brief else result.message
    text = "; ".join(filter(None, (message, describe_causes(problems, brief=brief))))
    return hide_secrets(text, await _written_secrets(deps, awaited))


async def _written_secrets(deps: Deps, awaited: Awaited) -> frozenset[str]:
    """What looks secret among the values of the newest revision."""
    with suppress(PortError):
        recorded = await newest_recorded(deps, awaited)
        return secrets_among([recorded.values] if recorded else ())
    return frozenset()
