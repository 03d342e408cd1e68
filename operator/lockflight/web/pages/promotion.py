"""Renders the page of a promotion: what it waits for or how it ended, its steps, and what people can do."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from aiohttp import web

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import GateStatus, Phase, Promotion
from lockflight.api.release import Release
from lockflight.insight.promotions import measurements, progress, view
from lockflight.insight.promotions.board import overview
from lockflight.insight.promotions.headline import (
    Headline,
    Tone,
    change_waited_for,
    closed_gates,
    gate_headline,
    headline,
    since_then,
)
from lockflight.insight.promotions.pipeline import owing_changes
from lockflight.insight.steps.wording import role_name
from lockflight.insight.targets.applied_artifacts import AppliedByTool, applied_by_tools
from lockflight.operations.approvals.rejections import roles_to_take_back
from lockflight.operations.approvals.subjects import SIGN_OFFS, WITHDRAWN, why_closed
from lockflight.policy.approvals.answers import last_rejected
from lockflight.policy.changes.debts import debt_title, open_debts
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.promotions.status_text import describe_canary, describe_versions
from lockflight.policy.releases.routes.status import route_lines
from lockflight.policy.targets.health.text import health_of_promotion
from lockflight.web import decisions, offers, waiting
from lockflight.web.absence import not_in_cluster
from lockflight.web.buttons import Offer, with_main
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit


@dataclass(frozen=True, slots=True)
class _ClosedGate:
    gate: GateStatus
    headline: Headline
    sentences: Sequence[progress.Sentence]
    next_step: str
    links: Sequence[Offer]


async def show(visit: Visit) -> web.Response:
    """``/promotions/{stack}/{name}``; with ``all``, also gates that do not apply."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    promotion = await visit.person.get(Promotion, stack, name)
    if promotion is None:
        raise await not_in_cluster(visit, "promotion", stack, name)
    release = await visit.person.get(Release, stack, promotion.spec.release_ref.name)
    objects = await visit.objects((stack,))
    changes = objects.all(ChangeRequest, (stack, visit.site.root))
    change = change_waited_for(promotion, changes)
    owing = owing_changes(changes).get(promotion.metadata.uid) if promotion.status.has_ended else None
    outcomes = objects.outcomes((stack,))
    outcome = outcomes.of_promotion(promotion)
    shows_everything = "all" in visit.request.query
    gates = view.gates(promotion, visit.zone, everything=shows_everything)
    order = {gate.name: position for position, gate in enumerate(closed_gates(promotion))}
    closed = sorted((gate for gate in gates if gate.closed), key=lambda each: order[each.gate.name])
    offered = (await offers.StackOffers.of(visit, objects, stack)).for_promotion(promotion)
    environments = {each.metadata.name: each for each in objects.all(Environment, (stack,))}
    environment = environments.get(promotion.spec.environment_ref.name)
    # After a failure, the release knows how to go on.
    has_failed = promotion.status.has_ended and promotion.status.phase is not Phase.SUCCEEDED
    subject = release if has_failed and release is not None else owing or promotion
    main = await waiting.main_step(visit, objects, objects.steps_of(subject, visit.now))
    return visit.page(
        "promotion.html",
        live=(stack,),
        title=name,
        promotion=promotion,
        found=overview(promotion, release),
        headline=headline(promotion, visit.now, visit.zone, [change] if change else (), outcome=outcome),
        sentence=progress.describe_phase(promotion),
        message=view.current_result(promotion),
        notes=[*route_lines(release, promotion), *health_of_promotion(promotion, environment), *view.notes(promotion)],
        outcome=outcome,
        since_then=list(since_then(promotion, outcomes, visit.zone, visit.now)),
        undone=outcomes.undone_by(promotion),
        next_steps=await waiting.steps_for_page(visit, objects, owing or promotion),
        debts=list(dict.fromkeys(map(debt_title, open_debts(owing)))) if owing else (),
        may_take_back=await _may_take_back(visit, promotion),
        actions=with_main(_with_one_red(offered), main.button if main else None),
        steps=_steps(visit, objects, promotion, change, outcome),
        change=_change(promotion, change or _rejected_change(objects, promotion)),
        brings=describe_versions(covers) if (covers := promotion.status.covers) and covers.versions[1:] else "",
        closed=[await _closed_gate(visit, objects, promotion, each, change) for each in closed],
        unjudged=[] if shows_everything else view.waiting_for_cluster(promotion),
        open_gates=[each.gate for each in gates if not each.closed],
        applied=await _applied(visit, promotion),
        describe_canary=describe_canary,
        describe_watch=view.describe_watch,
        role_name=role_name,
        measured=measurements.series_of(promotion),
        measurements=measurements,
        logs=list(view.logs(promotion)),
        ahead=view.ahead(promotion, release) if release else [],
        command=f"lockflight -n {stack} why {name}",
    )


async def _may_take_back(visit: Visit, promotion: Promotion) -> bool:
    """Whether the person has rejected the sign-off, and can still withdraw that. Raises PortError."""
    if all(each.decision != "Rejected" for each in promotion.status.sign_offs):
        return False
    to_decide = await decisions.to_decide_on(visit, promotion, SIGN_OFFS)
    return why_closed(to_decide, WITHDRAWN) is None and bool(roles_to_take_back(to_decide, visit.person.name))


def _with_one_red(offered: Sequence[Offer]) -> list[Offer]:
    """Keep only the first dangerous button red, and move it to the end. No other stands out."""
    red = [offer for offer in offered if offer.tone == "danger"][:1]
    return [*(replace(offer, tone="") for offer in offered if offer not in red), *red]


def _steps(
    visit: Visit, objects: ReadableObjects, promotion: Promotion, change: ChangeRequest | None, outcome: Outcome | None
) -> list[progress.Step]:
    rules = objects.rules_for(promotion)
    needs_sign_off = bool(rules and rules.spec.exit and rules.spec.exit.sign_offs)
    own_headline = headline(promotion, visit.now, visit.zone, [change] if change else ())
    steps = progress.steps(promotion, own_headline, needs_sign_off=needs_sign_off)
    if outcome is None or not outcome.is_taken_back or outcome.ended_by is None:
        return steps
    if outcome.ended_by.metadata.name == promotion.metadata.name:
        return steps
    removed = "Handed over" if outcome.ended_by.spec.hands_over else "Removed"
    taken_back = Headline("Rolled back" if outcome.is_rolled_back else removed, Tone.ROLLBACK)
    return [*steps, progress.Step("Afterward", taken_back, outcome.at)]


async def _closed_gate(
    visit: Visit, objects: ReadableObjects, promotion: Promotion, shown: view.GateView, change: ChangeRequest | None
) -> _ClosedGate:
    """A closed gate, with the pages on which people can open it. Raises PortError."""
    gate, phase = shown.gate, promotion.status.phase
    why = gate_headline(gate, visit.now, visit.zone, change)
    if phase is not None and phase.final:
        # Its change and its freezes have moved on, so only the message is still true.
        return _ClosedGate(gate, why, (), shown.next_step if phase in (Phase.REJECTED, Phase.EXPIRED) else "", ())
    names = (each.partition("/") for each in gate.freezes)
    freezes = [freeze for namespace, _, name in names if (freeze := objects.get(FreezeWindow, namespace, name))]
    links = [
        replace(offer, label=f"Lift freeze {freeze.metadata.name}")
        for freeze in freezes
        for offer in await offers.for_freeze(visit, freeze)
    ]
    return _ClosedGate(gate, why, progress.explain_gate(gate, change, freezes), shown.next_step, links)


async def _applied(visit: Visit, promotion: Promotion) -> list[tuple[AppliedByTool, str | None]]:
    """What Argo CD or Flux has applied, with the address in the tool. Raises PortError."""
    applied = list(applied_by_tools(promotion))
    if not applied:
        return []
    environment = await visit.person.get(Environment, promotion.metadata.namespace, promotion.spec.environment_ref.name)
    cluster = cluster_of(promotion.status.plan.namespace) if promotion.status.plan else ""
    return [(each, each.url(environment.spec.deployer if environment else None, cluster)) for each in applied]


def _rejected_change(objects: ReadableObjects, promotion: Promotion) -> ChangeRequest | None:
    """The change whose rejection has ended the promotion."""
    if not any(gate.reason == reasons.CHANGE_REJECTED for gate in promotion.status.gates):
        return None
    spec, ended = promotion.spec, promotion.status.finished_at
    changes = objects.all(ChangeRequest, (promotion.metadata.namespace,))
    earlier = (each for each in changes if not ended or (each.metadata.creation_timestamp or ended) <= ended)
    return last_rejected(earlier, spec.release_ref.name, spec.environment_ref.name)


def _change(promotion: Promotion, waited_for: ChangeRequest | None) -> tuple[str, str] | None:
    """Namespace and name of the change that it ran under, or waits for."""
    if waited_for is not None and promotion.status.execution is None:
        return waited_for.metadata.namespace, waited_for.metadata.name
    namespace, _, name = (promotion.change_name or "").rpartition("/")
    return (namespace or promotion.metadata.namespace, name) if name else None
