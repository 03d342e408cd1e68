"""The page for business users and client testers: what is new, where to try it, and whether it does what they need.

It uses no word of Kubernetes, and none of ours that people would have to learn.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from aiohttp import web

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, find
from lockflight.api.environment import Environment
from lockflight.api.health import HealthState
from lockflight.api.kinds import PROMOTION
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.insight.promotions.headline import not_yet
from lockflight.insight.steps.wording import describe_step
from lockflight.operations.approvals.rejections import roles_to_take_back
from lockflight.operations.approvals.subjects import SIGN_OFFS, WITHDRAWN, why_closed
from lockflight.policy.approvals.asked import asked_to_sign_off
from lockflight.policy.approvals.asked_roles import DecisionRequest
from lockflight.policy.approvals.standing_rejections import standing_rejections
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.gates.forecast.path import forecast_path
from lockflight.policy.releases.evidence import evidence_failed_by
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.releases.routes.status import describe_route, route_warnings
from lockflight.web import decisions
from lockflight.web.decisions import Unsent, Version
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit
from lockflight.workflow.steps.objects import steps_beyond

_HEALTH_WARNINGS: Final = {
    HealthState.DEGRADED: "parts of this version are not running right now",
    HealthState.UNKNOWN: "it is not known whether this version is running right now",
}


async def show(visit: Visit, refused: str = "", status: int = 200, unsent: Unsent | None = None) -> web.Response:
    """Render ``/sign-off/{stack}/{name}``: what there is to try, what speaks against it, and the visitor's answer.

    ``refused`` says why an answer was not accepted, and ``unsent`` is what the visitor had typed.
    """
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    promotion = await visit.person.get(Promotion, stack, name)
    release = await visit.person.get(Release, stack, promotion.spec.release_ref.name) if promotion else None
    if promotion is None or release is None:
        raise web.HTTPNotFound(text="There is nothing to try here anymore. Please ask whoever sent you the link.")
    environment = await visit.person.get(Environment, stack, promotion.spec.environment_ref.name)
    objects = await visit.objects((stack,))
    effective = objects.rules_for(promotion)
    requests = list(asked_to_sign_off(promotion, effective, release, objects.persons)) if effective else []
    to_decide = replace(await decisions.to_decide_on(visit, promotion, SIGN_OFFS), release=release)
    uncounted = {each.index: each.message for each in promotion.status.uncounted_sign_offs or ()}
    own = {
        n: e for n, e in enumerate(promotion.status.sign_offs) if objects.persons.same(e.by or "", visit.person.name)
    }
    # If the visitor's last answer does not count, the page says why, and does not show it as given.
    not_counted = uncounted.get(max(own, default=-1))
    own_entries = [] if not_counted else list(own.values())
    panel = await decisions.panel(visit, stack, requests, to_decide)
    steps, here = objects.steps_of(promotion, visit.now), promotion.spec.environment_ref.name
    result = find(promotion.status.conditions, reasons.SUCCEEDED)
    title = f"{release.spec.application} {release.spec.version}"
    live, waits = _already_live(objects, promotion, release), promotion.status.phase is Phase.AWAITING_SIGN_OFF
    return visit.page(
        "sign_off.html",
        status=status,
        live=(stack,) if status == 200 else None,
        title=title,
        version=Version.of(promotion.metadata, to_decide.digest, name=title),
        promotion=promotion,
        not_counted=not_counted,
        release=release,
        url=environment.url(release.spec.application) if environment else None,
        already_live=live,
        # A release that is live already has no way ahead, so neither its route nor its next steps are shown.
        route="" if live else describe_route(release, promotion),
        warnings=(
            *route_warnings(release, promotion),
            *_health_warnings(environment, promotion),
            *(f"the check {name} ran nothing, because it has no tests" for name in promotion.status.without_tests),
        ),
        checks=_checks(promotion, release),
        replaced=replaced_failures(release, (promotion,)),
        still_needed=_still_needed(requests, panel.roles),
        next_steps=[*_following(visit, objects, promotion, release)] if waits and not live else [],
        waits=waits,
        panel=panel,
        # The visitor only sees the deadline of a role in which they can answer.
        by=min((each.by for each in steps if each.by and each.who in panel.roles), default=None),
        withdrawal=await decisions.withdrawal(visit, to_decide) if waits else None,
        rejections=[each for each in standing_rejections(release) if each.environment == here],
        take_back=roles_to_take_back(to_decide, visit.person.name) if why_closed(to_decide, WITHDRAWN) is None else (),
        was_replaced=result is not None and result.reason == reasons.REPLACED_BY_HAND,
        answer=own_entries[-1] if own_entries else None,
        refused=refused,
        unsent=unsent or Unsent(),
        others=[entry for entry in not_yet(promotion) if entry not in own.values()],
        command=f"lockflight -n {stack} sign-off {name} --role ROLE",
    )


def _already_live(objects: ReadableObjects, promotion: Promotion, release: Release) -> str:
    """Return a sentence if the version already runs in production, although it is still being tried here."""
    stack, name = (release.metadata.namespace,), release.metadata.name
    production = [each for each in objects.all(Environment, stack) if each.spec.tier is Tier.PRODUCTION]
    own = release.spec.application, release.spec.version
    running = [each.metadata.name for each in production if any(row.runs(*own) for row in each.status.targets)]
    if not running or any(each.metadata.name == promotion.spec.environment_ref.name for each in production):
        return ""
    used = (each for each in objects.all(ChangeRequest, stack) if each.spec.release == name and each.status.used_by)
    emergency = next((each for each in used if each.spec.incident), None)
    text = f"It runs in {' and '.join(running)}"
    if emergency is not None and emergency.spec.incident is not None:
        owed = " Your answer is still owed for that." if open_debts(emergency) else ""
        return (
            f"{text}, as an emergency fix for incident {emergency.spec.incident.id}.{owed} A no does not take it out."
        )
    return f"{text}. A no does not take it out."


def _health_warnings(environment: Environment | None, promotion: Promotion) -> list[str]:
    """Return warnings about the release's present health, which its own lasting warnings leave out."""
    rows = environment.status.health or () if environment is not None else ()
    states = {each.state for each in rows if each.promotion_uid == promotion.metadata.uid}
    return [text for state, text in _HEALTH_WARNINGS.items() if state in states]


def _checks(promotion: Promotion, release: Release) -> list[str]:
    """What was checked before people are asked, each in a few words."""
    passed = [f"{row.name} passed" for row in promotion.status.verification if row.state == "Passed"]
    latest = {(e.type, release.metadata.creator): e.result for e in release.spec.evidence}
    results = {**latest, **{(e.type, e.by): e.result for e in release.status.evidence}}
    passed_evidence = [
        kind for (kind, _), result in results.items() if result == "Passed" and not evidence_failed_by(release, kind)
    ]
    checks = [*(f"{kind} passed" for kind in passed_evidence), *passed]
    return list(dict.fromkeys(check.replace("-", " ") for check in checks))


def _still_needed(requests: Sequence[DecisionRequest], own_roles: Sequence[str]) -> list[str]:
    """Whose yes is missing after the person's own, which counts once."""
    others = sum(each.missing for each in requests) - 1
    if others < 1:
        return []
    if len(own_roles) != 1:
        return [f"Your yes is not the only one that it needs: also {others} from others."]
    missing = {each.role: each.missing - (each.role in own_roles) for each in requests}
    parts = [f"{count} from {role}" for role, count in missing.items() if count]
    return [f"Your yes is not the only one that it needs: also {' and '.join(parts)}."]


def _following(visit: Visit, objects: ReadableObjects, promotion: Promotion, release: Release) -> Iterator[str]:
    """What happens once the release is accepted, according to the steps and the forecast for its next environment.

    Nothing is promised to a person who may not read all that these depend on.
    """
    stack, here = release.metadata.namespace, promotion.spec.environment_ref.name
    if not all(objects.has_all(model, stack) for model in (Environment, Release, Promotion, ChangeRequest)):
        return
    known = objects.context(stack, visit.now).including(release).including(promotion)
    if (onward := steps_beyond(known, release, here)) is None:
        return
    name, steps = onward
    path = forecast_path(known, release, name, visit.now)
    is_unchecked = any(stage.environment == here and stage.blocked for stage in path.stages)
    if is_unchecked or any(each.action is StepAction.END for each in steps):
        yield f"Being accepted may not be enough for it to move on to {name}. The team sees what else it needs."
        return
    # Without a promotion there, the steps say who creates one.
    own = {each.action for each in steps if path.stages[-1].promotion is None}
    if StepAction.PROMOTE in own:
        yield f"Once it is accepted, the team can move it on to {name}. It does not go by itself."
    elif StepAction.RAISE_CHANGE in own:
        yield f"Once it is accepted, and the team has raised its change, it moves on to {name}."
    else:
        yield f"Once it is accepted, it moves on to {name}, unless something holds it back there."
    if tasks := [each for stage in path.stages if stage.environment != here for each in stage.steps]:
        waits = dict.fromkeys(describe_step(each, visit.now, visit.zone) for each in tasks)
        yield f"Before that, it waits for {'; and for '.join(waits)}."
    if path.start is not None and path.start > visit.now:
        yield f"The earliest time for that is {path.start.astimezone(visit.zone):%a %Y-%m-%d %H:%M %Z}."


async def decide(visit: Visit) -> web.Response:
    """Send the answer."""
    return await decisions.record(visit, PROMOTION, SIGN_OFFS, show)
