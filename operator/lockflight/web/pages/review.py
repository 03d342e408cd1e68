"""Handles two forms on the page of a change: its review afterward, and accepting that its release overwrites drift."""

from collections.abc import Mapping
from typing import Any, Final

from aiohttp import web
from multidict import MultiDictProxy

from lockflight.api.change_records import Bypass, ReviewOutcome
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.release import Release
from lockflight.insight.approvals.decisions import accept_drift_spec
from lockflight.insight.targets.drift import drift_in
from lockflight.operations.approvals.decisions import DRIFT_CHANGED, Assessment
from lockflight.operations.approvals.subjects import REVIEW
from lockflight.ports.errors import RefusedError
from lockflight.web import decisions
from lockflight.web.decisions import INCOMPLETE, Unsent, generation_of, text_of, texts_of
from lockflight.web.pages.change import find_change, show
from lockflight.web.visit import Visit

_OUTCOME_OF_DRIFT: Final[Mapping[str, ReviewOutcome]] = {
    "accept": ReviewOutcome.SUCCESSFUL,
    # Not BackedOut: a freeze may hold the revert, and the record must not say that it has happened.
    "revert": ReviewOutcome.WITH_ISSUES,
}


async def review(visit: Visit) -> web.Response:
    """Record the review of a change. For an unauthorized change, ``drift`` says whether it stays or is reverted."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    form = await visit.request.post()
    assessment, generation = _assessment(form), generation_of(text_of(form, "generation"))
    if assessment.errors:
        return await show(visit, "", 422, Unsent.of(form, assessment.errors))
    entry = decisions.Entry(
        REVIEW,
        generation,
        text_of(form, "uid"),
        assessment.fields(),
        lambda decider, to_decide: decider.check_review(to_decide, assessment),
    )
    try:
        await decisions.append_once(visit, CHANGE_REQUEST, stack, name, entry)
    except RefusedError as error:
        return await show(visit, decisions.plain(error), 409, Unsent.of(form))
    raise web.HTTPSeeOther(visit.link("changes", stack, name, done="Reviewed"))


def _assessment(form: MultiDictProxy[Any]) -> Assessment:
    """Read the review from the form. Raises HTTPBadRequest if it is incomplete."""
    role, about_drift, accepts = text_of(form, "role"), text_of(form, "drift"), texts_of(form, "accepts")
    outcome = _OUTCOME_OF_DRIFT.get(about_drift, text_of(form, "outcome"))
    if not role or outcome not in list(ReviewOutcome) or not set(accepts) <= set(Bypass):
        raise web.HTTPBadRequest(text=INCOMPLETE)
    drift = text_of(form, "digest") if about_drift else None
    summary, reverts, security = text_of(form, "summary"), about_drift == "revert", text_of(form, "security")
    return Assessment(ReviewOutcome(outcome), summary, role, accepts, drift, reverts, security)


async def accept_drift(visit: Visit) -> web.Response:
    """Edit a change, so that its release may overwrite exactly the drift that was shown."""
    form, change = await visit.request.post(), await find_change(visit)
    stack, name, target = change.metadata.namespace, change.metadata.name, text_of(form, "environment")
    if target not in change.spec.environments or not change.spec.release:
        raise web.HTTPBadRequest(text=INCOMPLETE)
    environment = await visit.person.get(Environment, stack, target)
    release = await visit.person.get(Release, stack, change.spec.release)
    drift = [d for d in drift_in(environment, release.spec.application) if d.digest] if environment and release else []
    if not drift or [each.digest for each in drift] != texts_of(form, "digest"):
        return await show(visit, DRIFT_CHANGED.capitalize(), 409)
    try:
        if edit := accept_drift_spec(change, target, drift):
            await visit.person.edit(CHANGE_REQUEST, stack, name, edit)
    except RefusedError as error:
        return await show(visit, decisions.plain(error), 409)
    raise web.HTTPSeeOther(visit.link("changes", stack, name))
