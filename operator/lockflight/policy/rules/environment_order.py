"""Checks the order of a stack's environments, which each one gives by naming those before it in ``promotesFrom``.

No way into UAT or Production may bypass a lower tier. The file also says which environments come after a given one, and
why a release can never reach one.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from lockflight.api.common import Tier
from lockflight.api.environment import Environment, Require
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.promotions.gate_input import EffectiveEnvironment

Upstream = Callable[[Environment], Sequence[str]]
"""Returns the upstream environments of an environment."""

_STRICT: Final = (Tier.UAT, Tier.PRODUCTION)
_STARTED: Final = (Phase.DEPLOYING, Phase.VERIFYING, Phase.AWAITING_VERIFICATION, Phase.AWAITING_SIGN_OFF)


def bypassed_environments(
    environment: Environment, stack: Iterable[Environment], upstream: Upstream
) -> tuple[Environment, ...]:
    """Environments of lower tiers that a release could bypass on its way into ``environment``.

    One environment of each tier on every path is enough, because regions can have environments of their own.
    """
    if environment.spec.tier not in _STRICT:
        return ()
    by_name = {e.metadata.name: e for e in stack}
    passed = _tiers_on_every_path(environment, by_name, upstream, frozenset())
    lower_environments = (
        e for e in by_name.values() if Tier.LOCAL.rank < e.spec.tier.rank < environment.spec.tier.rank
    )
    missing = (e for e in lower_environments if not e.spec.retired and e.spec.tier not in passed)
    return tuple(sorted(missing, key=lambda e: (-e.spec.tier.rank, e.metadata.name)))


def lower_environments_not_passed(
    release: Release | None, target_environments: Collection[str], stack: Sequence[Environment]
) -> tuple[str, ...]:
    """Environments in tiers below ``target_environments`` where ``release`` was not verified and signed off."""
    highest = max((e.spec.tier.rank for e in stack if e.metadata.name in target_environments), default=0)
    lower_environments = [
        e for e in stack if Tier.LOCAL.rank < e.spec.tier.rank < highest and e.metadata.name not in target_environments
    ]
    rows = release.status.environments if release is not None else ()
    passed = {row.environment_uid for row in rows if row.signed and release and row.digest == release.status.digest}
    missing = (e for e in lower_environments if e.metadata.uid not in passed)
    return tuple(
        f"{e.metadata.name} (retired)" if e.spec.retired else e.metadata.name
        for e in sorted(missing, key=lambda e: (e.spec.tier.rank, e.metadata.name))
    )


def environment_dependents(
    environment: Environment, stack: Sequence[Environment], promotions: Iterable[Promotion], upstream: Upstream
) -> tuple[str, ...]:
    """Environments and running promotions that would break if ``environment`` were deleted, as phrases."""
    name, tier = environment.metadata.name, environment.spec.tier
    other_environments = [e for e in stack if e.metadata.name != name and not e.spec.retired]
    dependents = {e.metadata.name: "promotes from it" for e in other_environments if name in upstream(e)}
    is_last_of_tier = all(e.spec.tier is not tier for e in other_environments)
    if is_last_of_tier and not environment.spec.retired and tier is not Tier.LOCAL:
        higher_environments = (e for e in other_environments if e.spec.tier in _STRICT and e.spec.tier.rank > tier.rank)
        dependents = {
            e.metadata.name: f"accepts only releases that passed tier {tier}" for e in higher_environments
        } | dependents
    phrases = [f"environment {other} {reason}" for other, reason in sorted(dependents.items())]
    running = (p for p in promotions if p.spec.environment_ref.name == name and p.status.phase in _STARTED)
    return (*phrases, *sorted(f"promotion {p.metadata.name} is {p.status.phase}" for p in running))


def _tiers_on_every_path(
    environment: Environment, by_name: Mapping[str, Environment], upstream: Upstream, visited: frozenset[str]
) -> frozenset[Tier]:
    """The tiers that every path into ``environment`` passes through."""
    ways = [
        _tiers_on_every_path(previous, by_name, upstream, visited | {previous.metadata.name}) | {previous.spec.tier}
        for previous in (by_name.get(name) for name in upstream(environment))
        if previous is not None and previous.metadata.name not in visited
    ]
    if environment.spec.require is Require.ANY and ways:
        return frozenset.intersection(*ways)
    return frozenset().union(*ways)


def unreachable_because(
    name: str,
    effective_by_name: Callable[[str], EffectiveEnvironment | None],
    reached: Collection[str],
    *,
    in_order: bool,
) -> str | None:
    """Why no release can reach the environment ``name`` in the stack's current state; None if one can.

    ``reached`` are environments that the release already reached; those before them are not checked. With ``in_order``
    False, only the environment itself is checked, for releases that may skip upstream environments.
    """
    return _closed_because(name, effective_by_name, frozenset(reached) if in_order else None, frozenset())


def _closed_because(
    name: str,
    effective_by_name: Callable[[str], EffectiveEnvironment | None],
    reached: frozenset[str] | None,
    visited: frozenset[str],
) -> str | None:
    environment = effective_by_name(name)
    if environment is None:
        return f"environment {name} does not exist"
    if environment.problems:
        return f"environment {name} is closed: {'; '.join(environment.problems)}"
    if reached is None or name in reached:
        return None
    # Cycles are reported by the environments on them.
    before = [each for each in environment.promotes_from if each not in visited and each not in reached]
    closed = [
        reason
        for each in before
        if (reason := _closed_because(each, effective_by_name, reached, visited | {name})) is not None
    ]
    if not closed or (environment.spec.require is Require.ANY and len(closed) < len(environment.promotes_from)):
        return None
    return closed[0]
