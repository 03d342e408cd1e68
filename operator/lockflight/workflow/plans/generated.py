"""Finds out whether a deployment keeps or replaces the values that a chart generates, such as a random password.

Many charts keep such a value by reading the live Secret with Helm's ``lookup``. So the deployment is "rehearsed": the
chart is rendered with made-up copies of the live Secrets. The result for each value is called its outcome; see
``policy/plans/values/rehearsal.py``. All functions that read raise PortError.
"""

import asyncio
import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import Final

from lockflight.api.common import Manifest
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.history.revisions import revision_for_charts
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.hooks import is_hook, with_helm_hooks
from lockflight.policy.plans.model import PlannedComponent, Ref, Revision
from lockflight.policy.plans.removals import hook_runs, is_scratch
from lockflight.policy.plans.values.generated import Generated, Keys, generated_by, merged, secrets_in, values_of
from lockflight.policy.plans.values.rehearsal import GeneratedOutcomes, Rehearsal
from lockflight.policy.plans.values.stand_ins import restore_secrets
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.charts import ChartError
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.ports.helm import HelmJob, Rendered, RenderError
from lockflight.workflow.plans.recorded import objects_of
from lockflight.workflow.plans.rendering import apis_before
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps

_MAX_OTHER_SECRETS: Final = 16
"""How many Secrets are read that a chart looks up beyond its own."""

_Secrets = dict[str, Manifest]
_Renderings = tuple[Objects, Objects]


def keys_of_revision(deps: Deps, target: str, revision: Revision) -> Keys | None:
    """Return the keys of Secrets that the revision's chart generates; None if that is not known."""
    return generated_by(deps.store.promotion(revision.promotion_uid), target, revision.helm_release)


async def read_generated(deps: Deps, target: str, revisions: Iterable[Revision]) -> Generated:
    """Return the values that these revisions have generated. Most have none, which needs no request."""
    keys = {revision: keys_of_revision(deps, target, revision) for revision in revisions}
    if all(each == {} for each in keys.values()):
        return Generated()
    return Generated.of([((await _recorded(deps, target, r)).values(), each) for r, each in keys.items()], target)


async def find_outcomes(deps: Deps, planned: Planned, revisions: Sequence[Revision]) -> GeneratedOutcomes | None:
    """Return whether the plan keeps or replaces each generated value; None if no live Secret matters for that."""
    target, components = planned.plan.namespace, planned.plan.components
    numbers = {each.name: revision_for_charts(tuple(revisions), each.helm_release) for each in components}
    pairs = await asyncio.to_thread(_planned_secrets, planned, numbers)
    secrets, again = ({n: obj for pair in pairs.values() for n, obj in pair[side].items()} for side in (0, 1))
    deployed = running_revisions(revisions)
    known = (await read_generated(deps, target, deployed)).known
    if not secrets and not known:
        return None
    running = {name: obj for each in deployed for name, obj in (await _recorded(deps, target, each)).items()}
    generated = merged(known, *(dict(each.generated) for each in components))
    # Find the Secrets that may hold generated values. A key that is new to the release may already exist, too.
    suspects = {
        name: obj
        for name, obj in (running | secrets).items()
        if name in generated
        or again.get(name, obj) != obj
        or values_of(obj).keys() - values_of(running.get(name, {})).keys()
    }
    if not suspects:
        return None
    live = await _read_live(deps, target, [ref_of(obj, target) for obj in suspects.values()])
    rehearsal = Rehearsal(
        target=target, planned=secrets, planned_again=again, running=running, live=live, generated=generated
    )
    if not rehearsal.random and not rehearsal.guarded:
        return GeneratedOutcomes()
    with_secrets = {each: numbers[each.name] for each in components if pairs[each.name][0]}
    # A rollback may restore the revisions of other components, which renders nothing.
    with_secrets = {each: number for each, number in with_secrets.items() if each.name in planned.charts}
    return await _rehearse(deps, planned, with_secrets, rehearsal)


async def render_in_place(
    deps: Deps, planned: Planned, component: PlannedComponent, revision: int, installed: Objects
) -> Rendered:
    """Render the component as this revision, with a ``lookup`` that finds ``installed``. Raises RenderError."""
    job = HelmJob(
        namespace=planned.plan.namespace,
        helm_release=component.helm_release,
        chart=planned.charts[component.name],
        values=planned.rendered_with[component.name],
        timeout=timedelta(minutes=1),
        revision=revision,
        apis=await asyncio.to_thread(apis_before, planned, component, revision),
        installed=installed,
    )
    try:
        return await deps.helm.render(job)
    except ChartError as error:
        raise UnreachableError(str(error)) from error


async def _rehearse(
    deps: Deps, planned: Planned, numbers: Mapping[PlannedComponent, int], rehearsal: Rehearsal
) -> GeneratedOutcomes:
    """Render the charts against made-up copies of the live Secrets, and return which generated values survive.

    If the made-up password is in the result, the chart keeps it. If not, the deployment would replace the real one.
    """
    real = restore_secrets(list(rehearsal.planned.values()), planned.stand_ins)
    renderings, missed = await _render_twice(deps, planned, numbers, rehearsal)
    outcomes = rehearsal.outcomes(renderings, real)
    if not outcomes.lost:
        return outcomes
    # The chart may take a value from a Secret that somebody else has made, and generate one only if that is missing.
    target = rehearsal.target
    refs = [ref_of({"apiVersion": "v1", "kind": "Secret", "metadata": each}, target) for each in missed]
    others = await _read_live(deps, target, refs[:_MAX_OTHER_SECRETS])
    if others.keys() <= rehearsal.live.keys():
        return outcomes
    rehearsal = replace(rehearsal, live={**others, **rehearsal.live})
    renderings, _ = await _render_twice(deps, planned, numbers, rehearsal)
    return outcomes if renderings is None else rehearsal.outcomes(renderings, real)


async def _render_twice(
    deps: Deps, planned: Planned, numbers: Mapping[PlannedComponent, int], rehearsal: Rehearsal
) -> tuple[_Renderings | None, Sequence[Mapping[str, str]]]:
    """Return the Secrets of two renderings (None if they fail), and those that ``lookup`` did not find."""
    stand_ins = rehearsal.stand_ins()
    key = canonical_digest([list(numbers.values()), json.dumps(stand_ins, sort_keys=True)])
    if key in planned.rehearsals:
        return planned.rehearsals[key]
    by_tool = any(part.tool for part in planned.plan.parts)
    # A chart may refuse a stand-in, or a Secret that lacks a key.
    for installed in (stand_ins, list(rehearsal.planned.values())):
        renderings, missed = (list[Manifest](), list[Manifest]()), set[tuple[str, str]]()
        try:
            for component, number in numbers.items():
                for applied in renderings:
                    rendered = await render_in_place(deps, planned, component, number, installed)
                    objects = with_helm_hooks(rendered.objects) if by_tool else rendered.objects
                    secrets = secrets_in(objects, rehearsal.target).values()
                    applied.extend(obj for obj in secrets if not is_hook(obj) or hook_runs(obj, is_upgrade=number > 1))
                    missed.update(rendered.missed_secrets)
        except RenderError:
            continue
        planned.rehearsals[key] = renderings, [{"namespace": place, "name": name} for place, name in sorted(missed)]
        return planned.rehearsals[key]
    return None, ()


def _planned_secrets(planned: Planned, numbers: Mapping[str, int]) -> dict[str, tuple[_Secrets, _Secrets]]:
    """By component: its Secrets in both renderings. Slow: call it in a thread."""
    approvals = ((name, planned.approved[name].of(number)) for name, number in numbers.items())
    target = planned.plan.namespace
    return {name: (secrets_in(a.planned, target), secrets_in(a.planned_again, target)) for name, a in approvals}


async def _recorded(deps: Deps, target: str, revision: Revision) -> _Secrets:
    return secrets_in(await objects_of(deps, target, revision), target)


async def _read_live(deps: Deps, target: str, refs: Sequence[Ref]) -> _Secrets:
    """Read the live Secrets, except forbidden ones: the deployer can neither look those up nor replace them."""
    found = list[Manifest]()
    for namespace in sorted({ref.namespace for ref in refs}):
        with suppress(RefusedError):
            live = await deps.target.live(target, [ref for ref in refs if ref.namespace == namespace], pods=False)
            found += live.objects.values()
    return secrets_in((obj for obj in found if not is_scratch(obj)), target)
