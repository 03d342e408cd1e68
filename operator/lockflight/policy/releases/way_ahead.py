"""Lists the environments that a release still has to pass before the one that is asked for, such as uat.

It assumes that the release's change will be approved, so it leaves out what a hotfix or an emergency may skip. Only
forecasts and advice use this. Gate Order decides.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.policy.changes.emergency import may_skip_environment
from lockflight.policy.history.passed_environments import UpstreamPath, check_environment, upstream_path, with_skipped
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    GateInput,
    with_objects,
    with_observed,
    with_owed,
)
from lockflight.policy.releases.routes.expected import with_expected_route
from lockflight.policy.rules.tightening import EmergencyTerms, emergency_terms


def expected_path(inputs: GateInput, now: datetime) -> UpstreamPath:
    """Return what must be passed directly before the environment, once the release's change is approved."""
    terms = _emergency_terms(inputs)
    path = upstream_path(with_expected_route(inputs, now), now)
    if terms is None:
        return path

    def may_skip(environment: EffectiveEnvironment) -> bool:
        is_missing = check_environment(inputs, environment.name).reason == reasons.UPSTREAM_NOT_PASSED
        return is_missing and bool(environment.promotes_from) and may_skip_environment(terms, environment)

    return with_skipped(inputs, path, may_skip)


def environments_ahead(inputs: GateInput, now: datetime) -> tuple[str, ...]:
    """Return all environments that the release still needs before this one, the earliest first."""
    has_plan = inputs.change is not None and inputs.change.status.plan_digest is not None
    if not has_plan and inputs.effective.spec.secrets(inputs.release.spec.application):
        # Its change can be approved only after the tests, and until then a hotfix has no shorter path.
        regular = inputs.release.with_fields(spec=inputs.release.spec.with_fields(type=None))
        inputs = replace(inputs, release=regular)
    inputs = with_sign_offs_owed(inputs)
    return tuple(missing_environments(inputs, expected_path(inputs, now), now, {inputs.effective.name}))


def with_sign_offs_owed(inputs: GateInput) -> GateInput:
    """Return the input in which upstream sign-offs are debts instead of conditions, if its emergency may skip them."""
    terms = _emergency_terms(inputs)
    if terms is None or Bypass.SIGN_OFFS not in terms.bypass:
        return inputs
    return with_owed(inputs, sign_offs=frozenset(inputs.objects.upstream))


def _emergency_terms(inputs: GateInput) -> EmergencyTerms | None:
    change = inputs.change
    return emergency_terms(inputs.effective.spec.change_control) if change and change.is_emergency else None


def missing_environments(inputs: GateInput, path: UpstreamPath, now: datetime, visited: set[str]) -> Iterator[str]:
    """The environments that the release has yet to pass, the earliest first."""
    verdicts = {name: check_environment(inputs, name) for name in path.names}
    if path.any_of_them and any(each.open for each in verdicts.values()):
        return
    for name, verdict in verdicts.items():
        was_rejected = any(each.environment == name for each in inputs.release.status.rejections or ())
        may_be_tested_again = was_rejected and verdict.reason == reasons.UPSTREAM_RESULT_WITHDRAWN
        if (verdict.reason == reasons.UPSTREAM_NOT_PASSED or may_be_tested_again) and name not in visited:
            visited.add(name)
            there = seen_from(inputs, name)
            yield from missing_environments(there, expected_path(there, now), now, visited)
            yield name
            if path.any_of_them:
                return


def seen_from(inputs: GateInput, name: str) -> GateInput:
    """Return the input as a promotion to the upstream environment ``name`` has it, enough for its route and path."""
    effective = inputs.objects.upstream[name]
    calendar = inputs.objects.calendar if effective.spec.calendar_ref is not None else None
    owed = inputs.owed.sign_offs if effective.spec.change_control is None else frozenset()
    there = with_objects(replace(inputs, effective=effective, other_clusters=()), calendar=calendar, changes=())
    return with_observed(with_owed(there, sign_offs=owed), plan=None)
