"""Sends a person's decision with that person's credentials, for exactly the plan that was shown."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from aiohttp import web
from multidict import MultiDictProxy

from lockflight.api.kinds import Kind
from lockflight.insight.population import signed
from lockflight.policy.changes.lifecycle import DecisionRequest
from lockflight.ports.errors import RefusedError
from lockflight.web.visit import Visit

DECISIONS: Final = ("Approved", "Rejected")
_LONGEST_COMMENT: Final = 1024


@dataclass(frozen=True, slots=True)
class Panel:
    """Whether the person can decide here, and in which roles; else why not."""

    roles: tuple[str, ...]
    reason: str = ""
    asked: tuple[str, ...] = ()
    """All roles whose decision is missing."""


@dataclass(frozen=True, slots=True)
class Given:
    """What a form says. ``digest`` and ``generation`` are those that were shown."""

    role: str
    decision: str
    comment: str
    digest: str
    generation: int


async def panel(visit: Visit, namespace: str, requests: Iterable[DecisionRequest]) -> Panel:
    """What to offer to the person. Raises PortError."""
    open_requests = list(requests)
    names = tuple(dict.fromkeys(row.role for row in open_requests))
    if not open_requests:
        return Panel((), "no decision is missing")
    verb, name, persons = open_requests[0].verb, visit.person.name, visit.persons
    free = [row.role for row in open_requests if row.excludes(name, persons) is None]
    roles = tuple(await visit.person.roles(verb, namespace, free))
    if roles:
        return Panel(roles, asked=names)
    reason = next((objection for row in open_requests if (objection := row.excludes(name, persons))), None)
    if reason is None and await visit.person.has_wildcard(verb, namespace):
        reason = "you are an administrator, and wildcards grant no role"
    return Panel((), reason or f"you do not have the role {' or '.join(names)}", names)


def _read(form: MultiDictProxy[Any]) -> Given:
    """The decision in a form about one object. Raises HTTPBadRequest if it is incomplete."""
    return given(form, _text(form, "digest"), _text(form, "generation"))


def given(form: MultiDictProxy[Any], digest: str, generation: str) -> Given:
    """The decision in a form, for one of its objects. Raises HTTPBadRequest if it is incomplete."""
    role, decision = _text(form, "role"), _text(form, "decision")
    if not role or decision not in DECISIONS or not digest or not (generation.isdecimal() and len(generation) < 18):
        raise web.HTTPBadRequest(text="The form is incomplete: go back, reload the page, and decide again.")
    comment = _text(form, "comment").replace("\r\n", "\n").strip()
    if len(comment) > _LONGEST_COMMENT:
        raise web.HTTPBadRequest(text=f"The comment is longer than {_LONGEST_COMMENT} characters: shorten it.")
    return Given(role, decision, comment, digest, int(generation))


def _text(form: MultiDictProxy[Any], name: str) -> str:
    value = form.get(name, "")
    return value if isinstance(value, str) else ""


async def send(visit: Visit, kind: Kind, namespace: str, name: str, field: str, given: Given) -> Mapping[str, Any]:
    """Append the decision, and return the object as the API server stored it. Raises PortError."""
    entry = signed(
        visit.person.name,
        visit.person.groups,
        given.generation,
        role=given.role,
        decision=given.decision,
        comment=given.comment,
        planDigest=given.digest,
    )
    written = await visit.person.append(kind, namespace, name, field, entry)
    visit.site.objects.put_written(kind, written)
    return written


async def record(visit: Visit, kind: Kind, field: str, show: Callable[..., Awaitable[web.Response]]) -> web.Response:
    """Send the decision in the form of a page about one object. Then ``show`` the page again, with what the API server
    made of it. Raises PortError.
    """
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    decision = _read(await visit.request.post())
    try:
        await send(visit, kind, stack, name, field, decision)
    except RefusedError as problem:
        return await show(visit, plain(problem), 409)
    # Another request, so that reloading the page does not send the decision again.
    raise web.HTTPSeeOther(visit.request.rel_url.with_query(done=decision.decision))


def plain(problem: RefusedError) -> str:
    """The API server's message without what only administrators understand."""
    text = " ".join(str(problem).split())
    for prefix in ("denied request: ", "is invalid: "):
        text = text.partition(prefix)[2] or text
    return text[:1].upper() + text[1:]
