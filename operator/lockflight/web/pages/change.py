"""Renders the page on which a change is approved: what it would modify, why, its way back, and the decisions so far."""

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from aiohttp import web

from lockflight.api.change_records import Bypass, ReviewOutcome
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.approvals import brief
from lockflight.insight.approvals.agenda import risk, why_board_waits
from lockflight.insight.approvals.decisions import drift_of_record
from lockflight.insight.changes import view
from lockflight.insight.promotions import measurements
from lockflight.insight.targets.drift import FINDING_HEADERS, drift_lines, finding_rows
from lockflight.operations.approvals.rejections import rejections_to_accept
from lockflight.operations.approvals.subjects import (
    APPROVALS,
    REJECTED,
    REVIEW,
    SETBACKS,
    ToDecide,
    offered_outcomes,
    review_warning,
    why_closed,
)
from lockflight.policy.approvals.answers import open_deferrals, rejecting_entry
from lockflight.policy.approvals.asked import asked_to_accept, asked_to_approve, asked_to_confirm
from lockflight.policy.approvals.asked_roles import DecisionRequest, roles_to_accept_rejections
from lockflight.policy.approvals.conditions import condition_of, remark_of
from lockflight.policy.approvals.pauses import is_carried_out
from lockflight.policy.approvals.ratifications import RATIFIED, decision_words
from lockflight.policy.approvals.rights import APPROVE
from lockflight.policy.changes.account.decisions import review_acts
from lockflight.policy.changes.account.request import SKIPPED, subject
from lockflight.policy.changes.account.statements import HISTORY, Part, by_label
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.changes.outcome import actual_outcome
from lockflight.policy.changes.review import owes_security_impact, review_command_for
from lockflight.policy.releases.fixes.undone_text import awaiting_acceptance
from lockflight.web import decisions, offers, waiting
from lockflight.web.absence import not_in_cluster
from lockflight.web.buttons import with_main
from lockflight.web.decisions import Unsent, Version
from lockflight.web.person import Right
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

OUTCOMES: Final = {
    ReviewOutcome.SUCCESSFUL: "Successful",
    ReviewOutcome.WITH_ISSUES: "With issues",
    ReviewOutcome.BACKED_OUT: "Backed out",
    ReviewOutcome.FAILED: "Failed",
}
_MAX_PROMOTIONS: Final = 24
"""How many are read for one page."""


async def show(visit: Visit, refused: str = "", status: int = 200, unsent: Unsent | None = None) -> web.Response:
    """``/changes/{stack}/{name}``. ``refused`` is why the API server did not accept a decision."""
    change = await find_change(visit)
    stack, name = change.metadata.namespace, change.metadata.name
    stacks = list(dict.fromkeys((stack, *(each.stack for each in change.spec.releases or ()))))
    objects = await visit.objects(stacks)
    material = await read(visit, change)
    environment = objects.get(Environment, stack, change.spec.environments[0])
    is_in_review = change.status.phase is ChangePhase.REVIEW
    to_decide = await decisions.to_decide_on(visit, change, APPROVALS)
    own_index = to_decide.last_index(visit.person.name)
    outcomes = objects.outcomes(stacks).of_change(change) if change.status.used_by else ()
    withdrawal = await decisions.withdrawal(visit, to_decide) if _can_start(change) else None
    asked = await decisions.panel(visit, stack, asked_to_approve(change, material.release), to_decide)
    objecting = await decisions.panel(visit, stack, () if asked.roles else _may_object(change, to_decide), to_decide)
    drift = drift_of_record(change, environment) if environment else None
    accepts_drift = await _may_accept_drift(visit, material)
    acceptable_drift = [each for row in material.environments for each in row.drift] if accepts_drift else []
    drift_digests = (each.digest for each in (drift, *acceptable_drift) if each is not None)
    steps = objects.steps_of(change, visit.now)
    main = await waiting.main_step(visit, objects, steps)
    is_taken_here = main is not None and main.button.link == visit.link("changes", stack, name)
    return visit.page(
        "change.html",
        status=status,
        # An update would take the message away from a form that came back.
        live=(stack,) if status == 200 else None,
        title=f"{name}: {change.spec.title}",
        version=Version.of(change.metadata, change.status.plan_digest, *drift_digests),
        change=change,
        next_steps=await waiting.steps_for_page(visit, objects, change),
        waits_for=why_board_waits(change, steps, visit.now, visit.zone),
        is_being_rejected=_is_being_rejected(change),
        what=subject(change),
        risk=risk(change),
        found=material,
        account=replace(material, outcomes=outcomes).account(visit.zone),
        Part=Part,
        by_label=by_label,
        history_label=HISTORY,
        view=view,
        brief=brief,
        measured=material.measured,
        measurements=measurements,
        reviews=[view.describe_act(act) for act in review_acts(change)],
        finding_headers=FINDING_HEADERS,
        findings=finding_rows(change, visit.zone),
        panel=objecting if objecting.roles else asked,
        is_asked=bool(asked.roles),
        has_deferred=any(each.by == visit.person.name for each in open_deferrals(change)),
        confirming=await decisions.panel(visit, stack, asked_to_confirm(change, material.release), to_decide),
        accepting=await decisions.panel(visit, stack, asked_to_accept(change, material.release), to_decide),
        losses=awaiting_acceptance(change),
        rejections=rejections_to_accept(to_decide),
        overruling=await decisions.panel(visit, stack, _may_accept_rejections(change, to_decide), to_decide),
        own=decisions.own_decision(visit, change),
        withdrawal=withdrawal,
        withdrawal_warnings=await decisions.withdrawal_warnings(visit, to_decide, withdrawal),
        has_ratified=own_index is not None and decision_words(change)[own_index] == RATIFIED,
        ratifies=owes_ratification(change),
        condition_of=condition_of,
        remark_of=remark_of,
        review_from=next((s.at for s in steps if s.action is StepAction.REVIEW and s.at and s.at > visit.now), None),
        review_warning=review_warning(change, visit.person.name),
        review=await _review_panel(visit, objects, replace(to_decide, field=REVIEW)) if is_in_review else None,
        setback=SETBACKS.get(actual_outcome(change)),
        offered_outcomes=offered_outcomes(change, outcomes),
        outcomes=OUTCOMES,
        debts=open_debts(change),
        owes_security_impact=owes_security_impact(change),
        acceptable={debt.gate: SKIPPED[Bypass(debt.gate)] for debt in open_debts(change) if debt.gate in list(Bypass)},
        drift=drift,
        drift_lines=drift_lines,
        accepts_drift=accepts_drift,
        offers=with_main(await offers.for_change(visit, change), main.button if main and not is_taken_here else None),
        main_action=main.step.action if main and is_taken_here else None,
        lifts=await offers.for_obstacles(visit, change),
        refused=refused,
        unsent=unsent or Unsent(),
        done=visit.request.query.get("done", ""),
        command=f"lockflight -n {stack} diff {name}",
        decide_command=review_command_for(change)
        if is_in_review and not owes_ratification(change)
        else f"lockflight -n {stack} approve {name} --role ROLE",
    )


def _may_object(change: ChangeRequest, to_decide: ToDecide) -> list[DecisionRequest]:
    """Return the roles that may reject. Until the change is carried out, all approvers can, even if not asked."""
    is_open = _can_start(change) and not (
        is_carried_out(change) or owes_ratification(change) or why_closed(to_decide, REJECTED)
    )
    needs = change.status.roles_required if is_open and not _is_being_rejected(change) else ()
    return [DecisionRequest(need.role, APPROVE, 1, to_decide.barred, frozenset()) for need in needs]


def _may_accept_rejections(change: ChangeRequest, to_decide: ToDecide) -> list[DecisionRequest]:
    """Return the roles that may accept a rejected sign-off of the release, even after they have approved."""
    roles = roles_to_accept_rejections(change) if rejections_to_accept(to_decide) else ()
    return [DecisionRequest(role, APPROVE, 1, to_decide.barred, frozenset()) for role in roles]


def _is_being_rejected(change: ChangeRequest) -> bool:
    """Whether it has a rejection that the operator has not seen yet, which will end it."""
    is_unseen = len(change.status.observed) < len(change.status.approvals)
    return is_unseen and change.status.phase is ChangePhase.AUTHORIZE and rejecting_entry(change) is not None


async def find_change(visit: Visit) -> ChangeRequest:
    """The change that the address names. Raises HTTPNotFound and PortError."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    change = await visit.person.get(ChangeRequest, stack, name)
    if change is None:
        raise await not_in_cluster(visit, "change", stack, name)
    return change


async def _review_panel(visit: Visit, objects: ReadableObjects, to_decide: ToDecide) -> decisions.Panel:
    stack = to_decide.subject.metadata.namespace
    roles = dict.fromkeys([*to_decide.asked_roles, *objects.roles(stack), *to_decide.other_roles])
    requests = [DecisionRequest(role, to_decide.policy.verb, 1, to_decide.barred, frozenset()) for role in roles]
    return await decisions.panel(visit, stack, requests)


def _can_start(change: ChangeRequest) -> bool:
    """Whether something may still start under it, so that withdrawing an approval has an effect."""
    phase = change.status.phase
    return phase is not None and phase is not ChangePhase.REVIEW and not phase.ended


async def _may_accept_drift(visit: Visit, material: view.ChangeDiff) -> bool:
    """Whether there is drift, and the person may edit the change so that it accepts it."""
    change = material.change
    is_open = not change.status.used_by and not change.status.has_ended and material.release is not None
    right = Right("patch", CHANGE_REQUEST.plural, change.metadata.namespace, change.metadata.name)
    return is_open and any(each.drift for each in material.environments) and await visit.person.may(right)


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
    """The promotions that deployed the running release, and those of the new one, which have its measurements."""
    if release is None:
        return []
    names = [
        target.promotion
        for environment in environments
        if environment.metadata.name in change.spec.environments
        for target in environment.targets_of(release.spec.application)
    ]
    promotions = objects.all(Promotion, (change.metadata.namespace,))
    own = [promotion for promotion in promotions if promotion.spec.release_ref.name == release.metadata.name]
    own.sort(key=lambda promotion: str(promotion.metadata.creation_timestamp), reverse=True)
    own.sort(key=lambda promotion: promotion.spec.environment_ref.name not in change.spec.environments)
    return list(dict.fromkeys([*names, *(promotion.metadata.name for promotion in own)]))[:_MAX_PROMOTIONS]


async def _nothing() -> None:
    return None


async def decide(visit: Visit) -> web.Response:
    """Approve, defer, or reject, and show what the API server made of it."""
    return await decisions.record(visit, CHANGE_REQUEST, "approvals", show)
