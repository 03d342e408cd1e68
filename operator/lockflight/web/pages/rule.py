"""A rule for the CAB: what would change compared with the approved version, and the decision on it."""

from dataclasses import replace
from typing import Final

from aiohttp import web

from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_written
from lockflight.api.kinds import BY_NAME, RULE_MODELS, Kind
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.views import rule as view
from lockflight.insight.views.train_move import pending_moves
from lockflight.operations.matters import APPROVALS, APPROVED, REJECTED, WITHDRAWN, asked_to_approve_rule, why_closed
from lockflight.policy.changes.asked import roles_asked
from lockflight.policy.environments.upstream import declared_upstream
from lockflight.policy.terms.edits import rejection_of
from lockflight.web import decisions
from lockflight.web.decisions import Unsent
from lockflight.web.person import Right
from lockflight.web.visit import Visit

_MODELS: Final = {BY_NAME[model.__name__].plural: model for model in RULE_MODELS}


async def show(visit: Visit, refused: str = "", status: int = 200, unsent: Unsent | None = None) -> web.Response:
    """``/rules/{stack}/{kind}/{name}``. ``refused`` is why a decision was not accepted."""
    kind, stack, name = _kind(visit), visit.request.match_info["stack"], visit.request.match_info["name"]
    rule = await visit.person.get(_MODELS[kind.plural], stack, name)  # type: ignore[type-var]
    if rule is None:
        raise web.HTTPNotFound(text=f"There is no {kind.name} {name} in {stack}.")
    matter = await decisions.matter_of(visit, rule, APPROVALS)
    panel = await decisions.panel(visit, stack, asked_to_approve_rule(rule), matter)
    if panel.roles and not await visit.person.may(Right("patch", f"{kind.plural}/status", stack, name)):
        panel = replace(panel, roles=(), reason=f"you lack the permission patch on {kind.plural}/status in {stack}")
    upstream = None
    if isinstance(rule, Environment) and stack != visit.site.root:
        upstream = declared_upstream(as_written(rule), await visit.person.list_all(Environment, stack))
    moves = []
    if isinstance(rule, ReleaseCalendar):
        stacks = await visit.stacks() if stack == visit.site.root else [stack]
        freezes = (await visit.objects(stacks)).all(FreezeWindow, (*stacks, visit.site.root))
        moves = pending_moves(rule, freezes, visit.now)
    short_name, rejection = f"{kind.short}/{name}", rejection_of(rule)
    return visit.page(
        "rule.html",
        status=status,
        # An update could replace the version between reading it and clicking.
        live=(stack,) if status == 200 and not panel.roles else None,
        title=view.rule_title(rule, visit.site.root),
        rule=rule,
        settings=view.changed_settings(rule),
        versions=view.describe_versions(rule),
        warnings=view.rule_warnings(rule),
        not_set=view.NOT_SET,
        upstream=upstream,
        moves=moves,
        rejection=rejection,
        is_closed=why_closed(matter, REJECTED) is not None,
        needs=roles_asked(rule.status) if rule.status.how_to_approve and not rejection else (),
        panel=panel,
        own=matter.own_decision(visit.person.name),
        withdrawal=await decisions.withdrawal(visit, matter),
        refused=refused,
        unsent=unsent or Unsent(),
        command=f"lockflight -n {stack} rule approve {short_name}",
    )


async def decide(visit: Visit) -> web.Response:
    """Approve, reject, or withdraw, and show what the API server made of it."""
    if decisions.text_of(await visit.request.post(), "decision") not in (APPROVED, REJECTED, WITHDRAWN):
        raise web.HTTPBadRequest(text=decisions.INCOMPLETE)
    return await decisions.record(visit, _kind(visit), APPROVALS, show)


def _kind(visit: Visit) -> Kind:
    plural = visit.request.match_info["kind"]
    if plural not in _MODELS:
        raise web.HTTPNotFound(text=f"There are no rules of the kind {plural}.")
    return BY_NAME[_MODELS[plural].__name__]
