"""Adds advice to a closed verdict of gate Order: the first earlier environment to pass, and what to do there.

For example: "promote it to uat", or "its promotion there is open". This never opens or closes the gate.
"""

from dataclasses import replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.next_steps import PLATFORM_TEAM, NextStep
from lockflight.api.promotion import Action, Outcome, Phase
from lockflight.policy.approvals.standing_rejections import standing_rejections
from lockflight.policy.common.gate_steps import (
    in_progress,
)
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.gates import data_policy, evidence, source
from lockflight.policy.history.passed_environments import check_environment, check_nothing_withdrawn
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.queue import creation_order
from lockflight.policy.releases.build_steps import (
    environment_named,
    pass_first,
    promote_to,
)
from lockflight.policy.releases.routes.advice import for_lack_of_route, raise_for_route
from lockflight.policy.releases.routes.expected import destination_name, lacks_only_a_change
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.releases.versions import runs_higher_version
from lockflight.policy.releases.way_ahead import expected_path, missing_environments, seen_from, with_sign_offs_owed

_SETBACKS = (reasons.UPSTREAM_RESULT_WITHDRAWN, reasons.UPSTREAM_SIGN_OFF_REJECTED, reasons.UNHEALTHY_UPSTREAM)


def with_step_upstream(closed: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """Return the verdict with the first environment that the release still needs as its blocker, and a step there.

    If the route that the release has asked for would skip all missing environments, the step is to get that route. A
    failure or a rejection upstream comes before both, because further tests and approvals would be in vain.
    """
    owing = with_sign_offs_owed(inputs)
    path = expected_path(owing, now)
    name = next(missing_environments(owing, path, now, {inputs.effective.name}), None)
    checks = () if path.any_of_them else (check_environment, check_nothing_withdrawn)
    setbacks = (found for check in checks for each in path.names if (found := check(owing, each)).reason in _SETBACKS)
    if failed := next((each for each in setbacks if name is None or not each.is_behind_blockers), None):
        cause = "; ".join(each.with_reason for each in standing_rejections(inputs.release)) or failed.message
        verdict = replace(closed.behind(), message=f"{cause}; {closed.message}").opened_by(*failed.steps)
        return verdict.behind(*failed.blockers) if failed.is_behind_blockers else verdict.because_of(inputs.release)
    if name is None:
        asked = route_of(inputs, now).request
        return for_lack_of_route(closed.behind(), inputs, asked) if asked is not None else closed
    notes = [closed.message]
    if path.skipped:
        notes.append(f"with an approved change, it may skip {', '.join(path.skipped)}, but needs {name}")
    elif name not in path.names:
        notes.append(f"it needs {name} before that")
    obstacle, first = _step_in(owing, name, now)
    # The closed verdict also has the steps for upstream environments that lack more than the release's way there.
    others = (each for each in closed.steps if each.who == PLATFORM_TEAM)
    verdict = replace(closed, message="; ".join(filter(None, (*notes, obstacle))))
    return verdict.opened_by(first, *others).behind(environment_named(inputs.request, name))


def _step_in(inputs: GateInput, name: str, now: datetime) -> tuple[str | None, NextStep]:
    """What is in its way in an upstream environment, if anything, and the step that it needs there."""
    release, request = inputs.release, inputs.request
    tried = [
        p
        for p in inputs.objects.upstream_promotions
        if p.spec.environment_ref.name == name and p.spec.action is Action.DEPLOY
    ]
    for each in tried:
        if not each.status.has_ended:
            command = f"lockflight -n {inputs.stack} why {each.metadata.name}"
            passing = in_progress(request, f"promotion {each.metadata.name} to pass {name}")
            return "its promotion there is open", passing.with_fields(command=command)
    upstream = seen_from(inputs, name)
    for verdict in (gate.evaluate(upstream, now) for gate in (source, evidence, data_policy)):
        if verdict.outcome is Outcome.DENIED:
            return f"it cannot enter {name}: {verdict.message}", next(iter(verdict.steps), pass_first(request, name))
    if (production := destination_name(upstream)) is not None and lacks_only_a_change(upstream, now):
        return "its change comes first", raise_for_route(release, production)
    environment = inputs.objects.upstream[name].environment
    if not inputs.objects.route_changes and environment is not None and runs_higher_version(environment, release):
        return "a higher version runs there", pass_first(request, name)
    promotion = promote_to(release, name, again=bool(tried))
    if tried and (last := max(tried, key=creation_order)).status.phase is Phase.SUPERSEDED:
        what = f"{promotion.what}, but only if no higher version waits or runs there"
        return f"its promotion {last.metadata.name} was superseded there", promotion.with_fields(what=what)
    has_failed = tried and last.status.phase in (Phase.FAILED, Phase.ROLLED_BACK)
    return None, promotion.with_fields(instead_of=release.metadata.name) if has_failed else promotion
