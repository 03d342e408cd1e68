"""Compares the Helm values that an application runs with and those that it would get if it were promoted again.

They differ when somebody has edited the Environment or its ConfigMaps since, which the condition ConfigurationPending
shows. A similar comparison finds the old values that a rollback would bring back.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.common import Condition, condition, shortened
from lockflight.api.configuration import (
    MAX_MESSAGE,
    MAX_NAMED_VALUES,
    MAX_POINTER,
    ConfigurationState,
    ConfigurationStatus,
    ReturningValues,
)
from lockflight.api.deployer import describe_deployer, tool_in
from lockflight.api.environment import TargetStatus
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.clusters import once_for_clusters
from lockflight.policy.plans.footprint import value_digests
from lockflight.policy.plans.model import Footprint
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.status_text import join_names

Values = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class ValuesOutcome:
    """The result for one target."""

    state: ConfigurationState = ConfigurationState.CURRENT
    message: str = ""


@dataclass(frozen=True, slots=True)
class ChangedValues:
    """The values that differ. It contains no values."""

    pointers: tuple[str, ...] = ()
    """JSON pointers of those that do not come from a Secret."""
    secret: bool = False
    """Whether one from a Secret differs."""

    def __bool__(self) -> bool:
        return bool(self.pointers) or self.secret

    def __str__(self) -> str:
        parts = [f"values {join_names(self.pointers)}"] if self.pointers else []
        return "; ".join([*parts, *(["values from a Secret"] if self.secret else [])])


def deployed_these(promotion: Promotion, public: Mapping[str, Values]) -> bool:
    """Whether the promotion deployed ``public``: the values by component, with those from Secrets masked.

    A rollback deploys the values of an old revision, whatever its plan has.
    """
    plan = promotion.status.plan
    if plan is None or promotion.spec.action is not Action.DEPLOY:
        return False
    try:
        digests = {name: canonical_digest(values) for name, values in public.items()}
    except ValueError:
        return False
    return digests == {component.name: component.values_digest for component in plan.components}


def changed_deployer(promotion: Promotion, effective: EffectiveEnvironment, target: TargetStatus) -> str:
    """How the environment's deployer differs from the one that the promotion used; empty if it does not."""
    wanted = tool_in(effective.spec.deployer, cluster_of(target.namespace))
    statuses = (component.tool for component in promotion.status.components)
    used = (each.tool if each else None for each in statuses)
    others = [tool for tool in used if tool != wanted]
    return f"deployer {describe_deployer(others[0])} → {describe_deployer(wanted)}" if others else ""


def changed_values(components: Iterable[tuple[Footprint, Values, Values]]) -> ChangedValues:
    """Compare each running Helm release with its current values, and the same with those from Secrets masked."""
    pointers: set[str] = set()
    secret = False
    for running, real, public in components:
        current, masked = _digests(real), _digests(public)
        for pointer in running.values.keys() | current.keys():
            if running.values.get(pointer) == current.get(pointer):
                continue
            if current.get(pointer) == masked.get(pointer):
                pointers.add(pointer)
            else:
                secret = True
    return ChangedValues(tuple(sorted(pointers)), secret)


@dataclass(frozen=True, slots=True)
class ValuesOverTime:
    """The values of one component of the release to which a rollback returns."""

    earlier: Footprint
    """The revision that it would restore."""
    latest: Footprint
    """The revision that Lockflight has applied last."""
    real: Values
    """What it would get today. For an adopted release, only what the environment gives to others."""
    public: Values
    """The same, with the values from Secrets masked."""


def returning_values(release: Release, components: Iterable[ValuesOverTime]) -> ReturningValues | None:
    """The values that would not be today's after a rollback; None if there are none."""
    secret, plain, is_pending = set[str](), set[str](), False
    for each in components:
        earlier, current, masked = each.earlier.values, _digests(each.real), _digests(each.public)
        compared = current.keys() & earlier.keys() if release.spec.adopts else current.keys() | earlier.keys()
        for pointer in compared:
            if earlier.get(pointer) != current.get(pointer):
                (plain if current.get(pointer) == masked.get(pointer) else secret).add(pointer)
                is_pending |= current.get(pointer) != each.latest.values.get(pointer)
    return _named(release.metadata.name, secret, plain, is_pending=is_pending) if secret or plain else None


def _named(release: str, secret: set[str], plain: set[str], *, is_pending: bool) -> ReturningValues:
    pointers = [*sorted(secret), *sorted(plain - secret)]
    named = tuple(pointer[:MAX_POINTER] for pointer in pointers[:MAX_NAMED_VALUES])
    return ReturningValues(
        release=release, pointers=named, count=len(pointers), from_secrets=len(secret), pending=is_pending
    )


def join_returning(one: ReturningValues | None, other: ReturningValues | None) -> ReturningValues | None:
    """Those of two clusters. The values that neither of them names are taken to be the same ones."""
    if one is None or other is None or one == other:
        return one or other
    secret = {pointer for each in (one, other) for pointer in each.pointers[: each.from_secrets]}
    both = _named(one.release, secret, {*one.pointers, *other.pointers}, is_pending=one.pending or other.pending)
    counts = {name: max(getattr(each, name) for each in (one, other, both)) for name in ("count", "from_secrets")}
    return both.with_fields(**counts)


def _digests(values: Values) -> Mapping[str, str]:
    return dict(value_digests(_as_stored(values)))


def _as_stored(value: Any) -> Any:
    """The value as Helm stores it, which writes 1.0 as 1."""
    if isinstance(value, Mapping):
        return {key: _as_stored(member) for key, member in value.items()}
    if isinstance(value, list):
        return [_as_stored(member) for member in value]
    return int(value) if isinstance(value, float) and value.is_integer() and abs(value) < 1e21 else value


def configuration_status(
    application: str, outcomes: Mapping[str, ValuesOutcome], request: str
) -> ConfigurationStatus | None:
    """The status of an application, from the outcomes by cluster; None if there is nothing to report."""
    state = _overall(outcome.state for outcome in outcomes.values())
    if state is ConfigurationState.CURRENT and not request:
        return None
    found = once_for_clusters({name: [each.message] if each.state is state else [] for name, each in outcomes.items()})
    message = "; ".join(f"in {', '.join(clusters)}: {text}" if clusters else text for clusters, text in found)
    message = shortened(message, MAX_MESSAGE)
    return ConfigurationStatus(application=application, state=state, message=message or None, request=request or None)


def pending_condition(statuses: Sequence[ConfigurationStatus], generation: int, now: datetime) -> Condition:
    """The condition ConfigurationPending, which sums up all applications."""
    state = _overall(status.state for status in statuses)
    message = "; ".join(f"{status.application}: {status.message}" for status in statuses if status.state is state)
    value, reason, text = {
        ConfigurationState.PENDING: (
            True,
            reasons.CONFIGURATION_CHANGED,
            f"{message}: takes effect with the next promotion, also of the release that is running",
        ),
        ConfigurationState.UNKNOWN: (None, reasons.CANNOT_EVALUATE, message),
        ConfigurationState.CURRENT: (False, reasons.UP_TO_DATE, ""),
    }[state]
    return condition(reasons.CONFIGURATION_PENDING, value, reason, text, generation=generation, now=now)


def _overall(states: Iterable[ConfigurationState]) -> ConfigurationState:
    present = set(states)
    order = (ConfigurationState.PENDING, ConfigurationState.UNKNOWN)
    return next((state for state in order if state in present), ConfigurationState.CURRENT)
