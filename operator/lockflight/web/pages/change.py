"""A change for its approvers: what it would modify, why, how it can be rolled back, and all decisions so far."""

import asyncio
from collections.abc import Iterable

from aiohttp import web

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.views import change as view
from lockflight.insight.views.agenda import risk
from lockflight.insight.views.change import subject
from lockflight.insight.views.drift import FINDING_HEADERS, finding_rows
from lockflight.policy.changes.lifecycle import asked_to_approve
from lockflight.web import decisions
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit


async def show(visit: Visit, refused: str = "", status: int = 200) -> web.Response:
    """``/changes/{stack}/{name}``. ``refused`` is why the API server did not accept a decision."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    change = await visit.person.get(ChangeRequest, stack, name)
    if change is None:
        raise web.HTTPNotFound(text=f"There is no change {name} in {stack}.")
    material = await read(visit, change)
    return visit.page(
        "change.html",
        status=status,
        live=(stack,),
        title=f"{name}: {change.spec.title}",
        change=change,
        what=subject(change),
        risk=risk(change),
        found=material,
        facts=list(view.facts(material, visit.zone, brief=True)),
        view=view,
        finding_headers=FINDING_HEADERS,
        findings=finding_rows(change, visit.zone),
        panel=await decisions.panel(visit, stack, asked_to_approve(change, material.release)),
        refused=refused,
        done=visit.request.query.get("done", ""),
        command=f"lockflight -n {stack} diff {name}",
        decide_command=f"lockflight -n {stack} approve {name} --role ROLE",
    )


async def read(visit: Visit, change: ChangeRequest) -> view.ChangeDiff:
    """Everything that is shown about a change, read with the credentials of the person. Raises PortError."""
    stack, person = change.metadata.namespace, visit.person
    environments, release = await asyncio.gather(
        person.list_all(Environment, stack),
        person.get(Release, stack, change.spec.release) if change.spec.release else _nothing(),
    )
    names = _promotions(await visit.objects((stack,)), change, release, environments)
    promotions = await asyncio.gather(*(person.get(Promotion, stack, name) for name in names))
    by_name = {e.metadata.name: e for e in environments}
    return view.change_diff(change, release, by_name, [p for p in promotions if p is not None])


def _promotions(
    objects: ReadableObjects, change: ChangeRequest, release: Release | None, environments: Iterable[Environment]
) -> list[str]:
    """The promotions that deployed the running release, and those that would deploy the new one."""
    if release is None:
        return []
    names = [
        target.promotion
        for environment in environments
        for target in environment.status.targets
        if environment.metadata.name in change.spec.environments and target.application == release.spec.application
    ]
    names += [
        promotion.metadata.name
        for promotion in objects.all(Promotion, (change.metadata.namespace,))
        if promotion.spec.release_ref.name == release.metadata.name
        and promotion.spec.environment_ref.name in change.spec.environments
    ]
    return list(dict.fromkeys(names))[:16]


async def _nothing() -> None:
    return None


async def decide(visit: Visit) -> web.Response:
    """Approve or reject, and show what the API server made of it."""
    return await decisions.record(visit, CHANGE_REQUEST, "approvals", show)
