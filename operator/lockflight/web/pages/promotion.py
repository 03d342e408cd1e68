"""A promotion: its gates, its progress, and when it can start."""

from aiohttp import web

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.insight.views import measurements
from lockflight.insight.views import promotion as view
from lockflight.insight.views.board import overview
from lockflight.insight.views.headline import change_waited_for, closed_gates, gate_headline, headline
from lockflight.insight.views.tools import applied_by_tools
from lockflight.web import offers
from lockflight.web.visit import Visit


async def show(visit: Visit) -> web.Response:
    """``/promotions/{stack}/{name}``; with ``all``, also gates that do not apply."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    promotion = await visit.person.get(Promotion, stack, name)
    if promotion is None:
        raise web.HTTPNotFound(text=f"There is no promotion {name} in {stack}.")
    release = await visit.person.get(Release, stack, promotion.spec.release_ref.name)
    gates = view.gates(promotion, visit.zone, everything="all" in visit.request.query)
    objects = await visit.objects((stack,))
    change = change_waited_for(promotion, objects.all(ChangeRequest, (stack, visit.site.root)))
    order = {gate.name: position for position, gate in enumerate(closed_gates(promotion))}
    closed = sorted((gate for gate in gates if gate.closed), key=lambda each: order[each.gate.name])
    offered = await offers.StackOffers.of(visit, objects, stack)
    succeeded = find(promotion.status.conditions, reasons.SUCCEEDED)
    # While it waits, this message repeats its first closed gate.
    repeated = succeeded.message if succeeded and closed and succeeded.status == "Unknown" else None
    applied = list(applied_by_tools(promotion))
    environment = await visit.person.get(Environment, stack, promotion.spec.environment_ref.name) if applied else None
    listed = (
        each for each in objects.all(Environment, (stack,)) if each.metadata.name == promotion.spec.environment_ref.name
    )
    deployer = environment.spec.deployer if environment else None
    cluster = cluster_of(promotion.status.plan.namespace) if promotion.status.plan else ""
    return visit.page(
        "promotion.html",
        live=(stack,),
        title=name,
        promotion=promotion,
        found=overview(promotion, release),
        signs_off=promotion.status.phase is Phase.AWAITING_SIGN_OFF,
        change=_change(promotion, change),
        headline=headline(promotion, visit.now, visit.zone, [change] if change else ()),
        offered=offered.for_promotion(promotion),
        summary=[line for line in view.summary(promotion, next(listed, None)) if line != repeated],
        closed=[(each, gate_headline(each.gate, visit.now, visit.zone, change)) for each in closed],
        unjudged=[] if "all" in visit.request.query else view.waiting_for_cluster(promotion),
        open_gates=[gate for gate in gates if not gate.closed],
        marks=view.MARKS,
        headers=view.PROGRESS_HEADERS,
        progress=view.progress(promotion),
        applied=[(each, each.url(deployer, cluster)) for each in applied],
        measured=measurements.series_of(promotion),
        measurements=measurements,
        logs=list(view.logs(promotion)),
        forecast=promotion.status.forecast,
        ahead=view.ahead(promotion, release) if release else [],
        command=f"lockflight -n {stack} why {name}",
    )


def _change(promotion: Promotion, waited_for: ChangeRequest | None) -> tuple[str, str] | None:
    """Namespace and name of the change that it ran under, or waits for."""
    if waited_for is not None and promotion.status.execution is None:
        return waited_for.metadata.namespace, waited_for.metadata.name
    namespace, _, name = (view.change_of(promotion) or "").rpartition("/")
    return (namespace or promotion.metadata.namespace, name) if name else None
