"""Renders the page on which an edit of a rule is approved, with its differences from the approved version."""

from dataclasses import replace
from typing import Final

from aiohttp import web

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_written
from lockflight.api.kinds import BY_NAME, Kind
from lockflight.api.models import RULE_MODELS, Rule
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.calendar.train_move import pending_moves
from lockflight.insight.rules import rule as view
from lockflight.operations.approvals.subjects import (
    APPROVALS,
    APPROVED,
    REJECTED,
    WITHDRAWN,
    asked_to_approve_rule,
    why_closed,
)
from lockflight.policy.changes.bound_rules import open_targets
from lockflight.policy.rules.edits import rejection_of
from lockflight.policy.rules.effects_of_decisions import Voided, changes_at_stake, may_void_approvals, voided_by_rule
from lockflight.policy.rules.upstream_environments import declared_upstream
from lockflight.web import decisions
from lockflight.web.decisions import Unsent, Version
from lockflight.web.person import Right
from lockflight.web.visit import Visit

_MODELS: Final = {BY_NAME[model.__name__].plural: model for model in RULE_MODELS}


async def show(visit: Visit, refused: str = "", status: int = 200, unsent: Unsent | None = None) -> web.Response:
    """``/rules/{stack}/{kind}/{name}``. ``refused`` is why a decision was not accepted."""
    kind, stack, name = _kind(visit), visit.request.match_info["stack"], visit.request.match_info["name"]
    rule = await visit.person.get(_MODELS[kind.plural], stack, name)
    if rule is None:
        raise web.HTTPNotFound(text=f"There is no {kind.name} {name} in {stack}.")
    to_decide = await decisions.to_decide_on(visit, rule, APPROVALS)
    panel = await decisions.panel(visit, stack, asked_to_approve_rule(rule), to_decide)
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
    changed = view.changed_settings(rule)
    withdrawal = await decisions.withdrawal(visit, to_decide)
    voided, unchecked = await _voided(visit, rule)
    short_name, rejection = f"{kind.short}/{name}", rejection_of(rule)
    return visit.page(
        "rule.html",
        status=status,
        # An approval of a change in any stack may be one that a baseline voids.
        live=(await visit.stacks() if stack == visit.site.root else (stack,)) if status == 200 else None,
        version=Version.of(rule.metadata, to_decide.digest),
        title=view.rule_title(rule, visit.site.root),
        rule=rule,
        settings=changed or view.approved_settings(rule),
        has_changes=bool(changed),
        versions=view.describe_versions(rule),
        warnings=view.rule_warnings(rule),
        not_set=view.NOT_SET,
        upstream=upstream,
        moves=moves,
        rejection=rejection,
        is_closed=rejection is None and why_closed(to_decide, APPROVED) is not None,
        is_in_force=_is_in_force(rule),
        needs=rule.status.roles_asked if rule.status.how_to_approve and not rejection else (),
        panel=panel,
        own=to_decide.own_decision(visit.person.name),
        withdrawal=withdrawal,
        withdrawal_warnings=await decisions.withdrawal_warnings(visit, to_decide, withdrawal),
        voided=voided,
        unchecked=unchecked,
        refused=refused,
        unsent=unsent or Unsent(),
        command=f"lockflight -n {stack} rule approve {short_name}",
    )


def _is_in_force(rule: Rule) -> bool:
    """Whether the version that is shown is approved, and the operator has found nothing that keeps it from use."""
    conditions = rule.status.conditions
    approved, ready = find(conditions, reasons.APPROVED), find(conditions, reasons.READY)
    is_processed = rule.status.observed_generation == rule.metadata.generation
    has_ended = isinstance(rule, FreezeWindow) and not (rule.status.active or rule.status.next)
    is_usable = not has_ended and (ready is None or ready.status == "True")
    return is_processed and is_usable and approved is not None and approved.status == "True"


async def _voided(visit: Visit, rule: Rule) -> tuple[list[Voided], bool]:
    """The approvals that the rule's approval voids, and whether there may be more that the person cannot read."""
    if not may_void_approvals(rule):
        return [], False
    root, stack = visit.site.root, rule.metadata.namespace
    namespaces = {root, *(visit.site.objects.namespaces() if stack == root else (stack,))}
    objects = await visit.objects(namespaces)
    changes = changes_at_stake(objects.all(ChangeRequest, namespaces))
    names = {(each.stack, each.release) for change in changes for each in open_targets(change)}
    releases = {name: release for name in names if (release := objects.get(Release, *name))}
    voided = voided_by_rule(rule, root, objects.all(Environment, namespaces), changes, releases)
    is_whole = all(objects.may_list(ChangeRequest, each) and objects.may_list(Environment, each) for each in namespaces)
    return list(voided), not is_whole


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
