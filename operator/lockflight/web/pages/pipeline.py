"""The picture of the pipeline: of a stack, and of one application with the timeline of a release.

Nodes are HTML, and only the lines are SVG: text in SVG does not wrap, and a layout in the browser would need a script.
The slots of a column share its height equally, so the server knows in percent where each line ends.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Final

from aiohttp import web

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.promotions.headline import (
    Headline,
    change_waited_for,
    closed_gates,
    day_or_time,
    gate_headline,
    goes_without_saying,
)
from lockflight.insight.promotions.pipeline import Pipeline, graph
from lockflight.insight.releases.timeline import earlier_setbacks, progress, timeline
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.releases.routes.status import route_lines
from lockflight.policy.releases.versions import version_order
from lockflight.web import offers, waiting
from lockflight.web.absence import not_in_cluster
from lockflight.web.buttons import with_main
from lockflight.web.pipelines import banners, pipeline_of
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

_MAX_RELEASES: Final = 8
"""How many of the highest releases are listed, besides those that run or are on their way."""
_MAX_PROMOTIONS: Final = 20
"""How many of the latest promotions are read in full. The forecast takes from them how long a deployment lasts."""
_RULES: Final[tuple[Any, ...]] = (Environment, ChangeRequest, FreezeWindow, ReleaseCalendar, StandardChange)


async def stack(visit: Visit) -> web.Response:
    """``/pipelines/{stack}``: all applications in each environment."""
    objects, pipeline = await _read(visit)
    name, applications = pipeline.stack.name, pipeline.stack.applications
    places = {
        e.metadata.name: sorted(
            (place for each in applications if (place := pipeline.place(each, e)).targets or place.notes),
            key=lambda place: place.urgency,
        )
        for e in pipeline.stack.environments
    }
    return visit.page(
        "pipeline_stack.html",
        live=(name,),
        title=f"Pipeline of {name}",
        pipeline=pipeline,
        columns=graph(pipeline.stack.environments),
        places=places,
        banners=await banners(visit, objects, (pipeline,), (name, visit.site.root)),
        offers=await offers.for_stacks(visit, (name,)),
        command=f"lockflight -n {name} board",
    )


async def application(visit: Visit) -> web.Response:
    """``/pipelines/{stack}/{name}``, with the timeline of ``release``, or of the one that is closest to the end."""
    objects, pipeline = await _read(visit)
    namespace, name = pipeline.stack.name, visit.request.match_info["name"]
    if name not in pipeline.stack.applications:
        raise web.HTTPNotFound(text=f"There is no application {name} in {namespace}.")
    # Unlike the board, it shows reasons, which may be those of changes.
    pipeline = replace(pipeline, stack=replace(pipeline.stack, outcomes=objects.outcomes((namespace,))))
    places = {e.metadata.name: pipeline.place(name, e) for e in pipeline.stack.environments}
    own = {each.metadata.name: each for each in pipeline.stack.releases if each.spec.application == name}
    promotions = [each for each in objects.all(Promotion, (namespace,)) if each.spec.release_ref.name in own]
    highest = sorted(own, key=lambda each: version_order(own[each].spec.version), reverse=True)
    moving = [
        each.promotion.spec.release_ref.name
        for environment in reversed(places)
        for each in pipeline.stack.moving
        if (each.application, each.environment) == (name, environment)
    ]
    selected = visit.request.query.get("release") or next(iter((*moving, *highest)), None)
    if selected is not None and objects.get(Release, namespace, selected) is None:
        raise await not_in_cluster(visit, "release", namespace, selected)
    if selected is not None and selected not in own:
        raise web.HTTPNotFound(text=f"There is no release {selected} of {name} in {namespace}.")
    running = {name for place in places.values() for target in place.targets for name in target.running_releases}
    listed = {selected, *moving, *running, *highest[:_MAX_RELEASES]}
    releases = await visit.person.in_full(own[each] for each in highest if each in listed)
    release = next((each for each in releases if each.metadata.name == selected), None)
    offered = await offers.StackOffers.of(visit, objects, namespace)
    latest = sorted(promotions, key=lambda each: str(each.metadata.creation_timestamp or ""))[-_MAX_PROMOTIONS:]
    promotions = [each for each in promotions if each.spec.release_ref.name in listed]
    # Hotfixes name the releases that they are based on.
    bases = {each.spec.based_on.name for each in own.values() if each.spec.based_on}
    related = (each for each in own.values() if each.spec.based_on or each.metadata.name in bases)
    known = _for_forecast(
        objects, pipeline, visit.site.root, (*related, *promotions, *releases, *await visit.person.in_full(latest))
    )
    main = await waiting.main_step(visit, objects, objects.steps_of(release, visit.now)) if release else None
    return visit.page(
        "pipeline.html",
        live=(namespace,),
        title=f"Pipeline of {name}",
        application=name,
        pipeline=pipeline,
        columns=graph(pipeline.stack.environments),
        places=places,
        day=lambda instant: day_or_time(instant, pipeline.now, pipeline.zone),
        other_gates=lambda promotion: _other_gates(pipeline, promotion),
        offers={each: offered.for_cell(name, each) for each in places},
        banners=await banners(visit, objects, (pipeline,), (namespace, visit.site.root)),
        timeline=timeline(pipeline, known, release, promotions) if release else None,
        sees_all_rules=_sees_all_rules(objects, namespace, visit.site.root, release),
        next_steps=await waiting.steps_for_page(visit, objects, release) if release else (),
        route=list(route_lines(release)),
        release_offers=with_main(offered.for_release(release), main.button if main else None) if release else (),
        releases=[(each, progress(pipeline, each, promotions)) for each in releases],
        earlier=partial(earlier_setbacks, pipeline),
        older=len(own) - len(releases),
        command=f"lockflight -n {namespace} board",
    )


async def _read(visit: Visit) -> tuple[ReadableObjects, Pipeline]:
    name = visit.request.match_info["stack"]
    objects = await visit.objects((name,))
    if not objects.may_list(Environment, name):
        raise web.HTTPForbidden(text=f"You may not list the environments of {name}: ask for access.")
    pipeline = pipeline_of(visit, objects, name) if name != visit.site.root else None
    if pipeline is None:
        raise web.HTTPNotFound(text=f"There is no stack {name} with an environment that can be read.")
    return objects, pipeline


def _sees_all_rules(objects: ReadableObjects, stack: str, root: str, release: Release | None) -> bool:
    """Whether the person may read all that a forecast needs. Bulk changes matter only if the release is in one."""
    unread = {(model, each) for model in _RULES for each in (stack, root) if not objects.may_list(model, each)}
    is_in_bulk_change = release is not None and bool(release.status.bulk_changes)
    return not (unread if is_in_bulk_change else unread - {(ChangeRequest, root)})


def _other_gates(pipeline: Pipeline, promotion: Promotion) -> list[tuple[str, Headline]]:
    """The closed gates of a promotion that waits, except the one in its headline, each text once."""
    change = change_waited_for(promotion, pipeline.changes)
    gates: dict[Headline, str] = {}
    closed, route = closed_gates(promotion), promotion.status.route
    if route is not None and route.requested:
        # Once its change is approved, it takes another route, on which only the gates with a step are closed.
        asking = {each.gate for each in promotion.status.next_steps or ()}
        closed = [each for each in closed if each is closed[0] or each.name in asking]
    for gate in closed:
        if gate is closed[0] or not goes_without_saying(gate.reason, [each.reason for each in closed]):
            gates.setdefault(gate_headline(gate, pipeline.now, pipeline.zone, change), gate.name)
    return [(name, headline) for headline, name in gates.items()][1:]


def _for_forecast(
    objects: ReadableObjects, pipeline: Pipeline, root: str, own: Iterable[Release | Promotion]
) -> StackObjects:
    """What the gates need for one application: its ``own`` objects, the rules, and what else runs or is on its way."""
    stack_name, moving = pipeline.stack.name, [each.promotion for each in pipeline.stack.moving]
    namespaces = (stack_name, root)
    names = {name for e in pipeline.stack.environments for row in e.status.targets for name in row.running_releases}
    names |= {each.spec.release_ref.name for each in moving}
    known: list[AnyObject] = [
        *(each for model in _RULES for each in objects.all(model, namespaces)),
        *(release for release in pipeline.stack.releases if release.metadata.name in names),
        *moving,
        *own,
    ]
    fullest = {(each.kind, each.metadata.namespace, each.metadata.name): each for each in known}
    return StackObjects(stack_name, root, fullest.values(), pipeline.now, unreadable=objects.unreadable(namespaces))
