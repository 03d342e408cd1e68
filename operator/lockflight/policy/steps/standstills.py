"""Finds the "standstills" of a release: steps that people must take before it gets any promotion to an environment.

An example is an environment without automatic promotions. A command that waits for the release can then stop at once.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment import Require
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Action, Phase
from lockflight.api.release import Release
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.common.commands import plan_command
from lockflight.policy.common.steps import step
from lockflight.policy.promotions.automatic import was_deployed_to
from lockflight.policy.releases.routes.automatic import ReleaseInStack, leading_to
from lockflight.policy.releases.routes.expected import may_take_a_route
from lockflight.policy.releases.versions import runs_higher_version
from lockflight.policy.releases.way_ahead import environments_ahead
from lockflight.policy.steps.destinations import destinations_of
from lockflight.policy.steps.objects import Objects
from lockflight.policy.steps.walk import steps_to_pass


def standstills(release: Release, destination: str, objects: Objects, now: datetime) -> list[NextStep]:
    """Return the first step for each environment up to ``destination`` where the release stops, ends first."""
    in_stack = objects.in_stack(release)
    if destination not in in_stack.environments:
        why = f"environment {destination} does not exist: the stack has {', '.join(sorted(in_stack.environments))}"
        more = {"why": why, "environment": destination, "reason": reasons.ENVIRONMENT_MISSING}
        return [step(StepAction.END, DELIVERY_TEAM, "name another environment", release, **more)]
    found: Iterable[NextStep] = (
        _on_the_way(in_stack, destination, objects, now) if release.status.digest is not None else ()
    )
    if may_take_a_route(release):
        tests = {name for name, each in in_stack.environments.items() if each.spec.tier is not Tier.PRODUCTION}
        found = (_without_advice_on_versions(each) if each.environment in tests else each for each in found)
    return sorted(found, key=lambda each: each.action is not StepAction.END)


def all_standstills(release: Release, objects: Objects, now: datetime) -> list[NextStep]:
    """Return the first standstill toward each environment that the release must reach, or would by itself."""
    in_stack = objects.in_stack(release)
    owed = (debt.upstream for change in in_stack.changes for debt in open_debts(change))
    wanted = {*destinations_of(in_stack), *owed}
    if not may_take_a_route(release):
        wanted |= {name for name, each in in_stack.environments.items() if each.spec.auto_promote}
    by_tier = sorted(in_stack.environments.values(), key=lambda each: (each.spec.tier.rank, each.name))
    names = (each.name for each in by_tier if each.name in wanted and not each.spec.retired)
    firsts = (each for name in names for each in standstills(release, name, objects, now)[:1])
    return list({each.environment: each for each in firsts if release.spec.adopts in (None, each.environment)}.values())


def _without_advice_on_versions(found: NextStep) -> NextStep:
    """Replace the advice about a lower version with a pointer to ``why``: a fix is lower on purpose."""
    if found.reason != reasons.LOWER_VERSION or found.object.kind != "Release":
        return found
    command = f"lockflight -n {found.object.namespace} why {found.object.name}"
    return found.with_fields(what="see the steps of its route", command=command, kubectl=None)


def _on_the_way(
    in_stack: ReleaseInStack, destination: str, objects: Objects, now: datetime, visited: frozenset[str] = frozenset()
) -> Iterator[NextStep]:
    """Yield the standstills before ``destination``. Among alternative paths, only if all of them have one."""
    release, environments = in_stack.release, in_stack.environments
    inputs = None if destination in visited else objects.planned(release, destination)
    if inputs is None or _has_passed(in_stack, destination):
        return
    withdrawn = (each.name for each in release.status.environments if each.withdrawn or each.unhealthy)
    ahead = () if release.spec.adopts else (*withdrawn, *environments_ahead(inputs, now))
    unavoidable = leading_to(environments[destination], environments)
    for name in dict.fromkeys((*(each for each in ahead if each in unavoidable), destination)):
        effective = environments[name]
        if _has_passed(in_stack, name):
            continue
        if ahead and effective.spec.require is Require.ANY and effective.promotes_from[1:]:
            seen = visited | {destination, name}
            ways = [list(_on_the_way(in_stack, each, objects, now, seen)) for each in effective.promotes_from]
            yield from ways[0] if all(ways) else ()
        if all(each.status.has_ended for each in in_stack.promotions if each.spec.environment_ref.name == name):
            passing = _overtaken_result(in_stack, name) or steps_to_pass(release, name, destination, objects, now)
            steps = _first_if_nothing_moves(passing)
            # Once its rules are repaired, an environment may take releases by itself.
            yield from (
                each.with_fields(environment=name)
                for each in steps
                if not (effective.problems and each.reason == reasons.NOT_AUTOMATIC)
            )


def _overtaken_result(in_stack: ReleaseInStack, name: str) -> list[NextStep]:
    """Return a step for a withdrawn result of a live release, where a higher version is being tested by now."""
    release, environment = in_stack.release, in_stack.environments[name].environment
    cause = next((each.withdrawn or each.unhealthy for each in release.status.environments if each.name == name), None)
    if not cause or environment is None or destinations_of(in_stack) or not runs_higher_version(environment, release):
        return []
    why = f"its result in {name} no longer counts ({cause}), and a higher version runs there now"
    command = plan_command(release.metadata.namespace, release.metadata.name, name)
    more = {"why": why, "reason": reasons.UPSTREAM_RESULT_WITHDRAWN, "command": command}
    return [step(StepAction.REPAIR, DELIVERY_TEAM, "settle that, and see what a new test needs", release, **more)]


def _has_passed(in_stack: ReleaseInStack, name: str) -> bool:
    """Whether the release has passed the environment, even if its status does not say so yet."""
    release, environment = in_stack.release, in_stack.environments[name].environment
    if environment is not None and was_deployed_to(release, name, {name: environment.metadata.uid}):
        is_signed = any(each.name == name and each.signed for each in release.status.environments)
        return is_signed or release.spec.adopts is not None
    there = (each for each in in_stack.promotions if each.spec.environment_ref.name == name)
    return any(each.spec.action is Action.DEPLOY and each.status.phase is Phase.SUCCEEDED for each in there)


def _first_if_nothing_moves(steps: Iterable[NextStep]) -> list[NextStep]:
    """Return the first step if the release is on hold, or if all steps need people; otherwise none."""
    found = list(steps)
    is_held = any(each.action is StepAction.UNHOLD for each in found)
    return found[:1] if is_held or all(each.action.needs_people for each in found) else []
