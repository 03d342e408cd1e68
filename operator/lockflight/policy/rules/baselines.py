"""Finds the baseline of a tier: the company's Environment whose rules all environments of that tier inherit.

It also merges the soak time, the calendar, and the independence of approvers, which commands need without the cost of
importing ``effective.py``.
"""

from collections.abc import Iterable

from lockflight.api.common import Ref, Tier, parse_duration
from lockflight.api.environment import ChangeControl, Environment, EnvironmentSpec, Independence


def baseline_for_tier(baselines: Iterable[Environment], tier: Tier) -> Environment | None:
    """The oldest baseline of a tier, if any."""
    of_tier = [each for each in baselines if each.spec.tier is tier]
    return of_tier[0] if len(of_tier) == 1 else min(of_tier, key=_age, default=None)


def why_ignored(baseline: Environment, baselines: Iterable[Environment]) -> str | None:
    """Why an Environment in the operator's namespace is not the baseline of its tier; None if it is."""
    oldest = baseline_for_tier(baselines, baseline.spec.tier)
    if oldest is None or oldest.metadata.name == baseline.metadata.name:
        return None
    return (
        f"it has no effect, because {oldest.metadata.name} is the baseline of tier {baseline.spec.tier}: keep only one "
        "of them"
    )


def _age(environment: Environment) -> tuple[str, str]:
    created = environment.metadata.creation_timestamp
    return (created.isoformat() if created else "", environment.metadata.name)


def merge_soak(own: EnvironmentSpec, base: EnvironmentSpec | None) -> str:
    """The longer soak of an environment and its baseline."""
    return max(filter(None, (own.soak, base.soak if base else None)), key=parse_duration, default="0s")


def merge_calendar(own: EnvironmentSpec, base: EnvironmentSpec | None) -> Ref | None:
    """The calendar that the baseline names, else the environment's own."""
    return (base.calendar_ref if base else None) or own.calendar_ref


def merge_independence(controls: Iterable[ChangeControl | None]) -> Independence | None:
    """The strictest independence of approvers that any of these sections asks for."""
    asked = (control.independence for control in controls if control and control.independence)
    return min(asked, key=list(Independence).index, default=None)


def names_calendar(baseline: Environment | None) -> bool:
    """Whether the baseline names the calendar, so that one with the same name in the stack is ignored."""
    return baseline is not None and baseline.spec.calendar_ref is not None


def calendar_namespaces(stack: str, root: str, *, only_root: bool) -> tuple[str, ...]:
    """The namespaces in which the calendar of an environment may be, in search order."""
    return (root,) if only_root else tuple(dict.fromkeys((stack, root)))
