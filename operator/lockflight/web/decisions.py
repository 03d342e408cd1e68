"""Sends a person's decision with that person's credentials, once, and for exactly the plan that was shown."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final
from weakref import WeakValueDictionary

from aiohttp import web
from multidict import MultiDictProxy

from lockflight.api.change_records import Review
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Decision
from lockflight.api.kinds import PROMOTION, Kind
from lockflight.api.promotion import Promotion
from lockflight.insight.decisions import DEFERRED, comment_with_condition, decision_fields
from lockflight.insight.population import signed
from lockflight.policy.changes.lifecycle import DecisionRequest
from lockflight.ports.errors import GoneError, RefusedError
from lockflight.web.visit import Visit

DECISIONS: Final = ("Approved", "Rejected", DEFERRED)
MAX_COMMENT: Final = 1024
INCOMPLETE: Final = "The form is incomplete: go back, reload the page, and decide again."
_PLAN_CHANGED: Final = "the plan has changed since you read it: look again"
_SENDING: Final = WeakValueDictionary[tuple[str, ...], asyncio.Lock]()
"""By person and object. A double click sends two requests at once, and the second has to see the first one's entry."""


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
    condition: str = ""
    confirms: tuple[int, ...] = ()

    @property
    def text(self) -> str:
        """The comment as it is stored."""
        return comment_with_condition(self.condition, self.comment) or ""

    @property
    def errors(self) -> dict[str, str]:
        """What is wrong, by field."""
        if self.condition and self.decision != "Approved":
            return {"condition": "Only an approval can have a condition. Remove it, or approve."}
        if not self.comment and self.decision == "Rejected":
            return {"comment": "A rejection needs a reason. The team reads it."}
        if not self.comment and self.decision == DEFERRED:
            return {"comment": "Say what has to happen first. The team reads it."}
        if len(self.text) > MAX_COMMENT:
            return {"comment": f"The comment is longer than {MAX_COMMENT} characters: shorten it."}
        return {}


@dataclass(frozen=True, slots=True)
class Unsent:
    """A form that comes back: what was typed, and what is wrong with which field."""

    values: Mapping[str, str] = field(default_factory=dict)
    errors: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, form: MultiDictProxy[Any], errors: Mapping[str, str] | None = None) -> "Unsent":
        """The texts in a form. Several values of one field are on one line each."""
        return cls({name: "\n".join(texts_of(form, name)) for name in form}, errors or {})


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


def own_decision(visit: Visit, change: ChangeRequest) -> Decision | None:
    """The person's last decision on the change as it is now, if it still stands."""
    status = change.status
    index = _last_of_person(visit, status.approvals)
    if index is None or index in {each.index for each in status.uncounted_approvals or ()}:
        return None
    entry = status.approvals[index]
    # A deferral outlasts a new plan, because the API server limits a person's entries per generation.
    is_current = entry.choice == DEFERRED or entry.plan_digest == status.plan_digest
    return (
        entry if is_current and entry.generation == change.metadata.generation and entry.choice in DECISIONS else None
    )


def _last_of_person(visit: Visit, entries: Sequence[Decision | Review], role: str | None = None) -> int | None:
    own = (
        index
        for index, entry in enumerate(entries)
        if entry.by == visit.person.name and not getattr(entry, "on_behalf_of", None) and role in (None, entry.role)
    )
    return max(own, default=None)


def given(form: MultiDictProxy[Any], digest: str, generation: str) -> Given:
    """The decision in a form, for one of its objects. Raises HTTPBadRequest if it is incomplete."""
    role, decision = text_of(form, "role"), text_of(form, "decision")
    if not role or decision not in DECISIONS or not digest:
        raise web.HTTPBadRequest(text=INCOMPLETE)
    comment, condition = text_of(form, "comment"), text_of(form, "condition")
    confirms = tuple(map(generation_of, texts_of(form, "confirms"))) if decision == "Approved" else ()
    return Given(role, decision, comment, digest, generation_of(generation), condition, confirms)


def generation_of(text: str) -> int:
    """The generation, or another number, in a form. Raises HTTPBadRequest."""
    if not (text.isdecimal() and len(text) < 18):
        raise web.HTTPBadRequest(text=INCOMPLETE)
    return int(text)


def text_of(form: MultiDictProxy[Any], name: str) -> str:
    """The text of a field; empty if there is none."""
    return next(iter(texts_of(form, name)), "")


def texts_of(form: MultiDictProxy[Any], name: str) -> list[str]:
    """All texts of a field. Files are left out."""
    return [value.replace("\r\n", "\n").strip() for value in form.getall(name, []) if isinstance(value, str)]


async def send(visit: Visit, kind: Kind, namespace: str, name: str, field: str, given: Given) -> Mapping[str, Any]:
    """Append the decision, and return the object as the API server stored it. Raises PortError."""
    fields = decision_fields(given.role, given.decision, given.digest, given.text, confirms=given.confirms)
    return await append(visit, kind, namespace, name, field, given.generation, fields)


async def append(
    visit: Visit, kind: Kind, namespace: str, name: str, field: str, generation: int, fields: Mapping[str, Any]
) -> Mapping[str, Any]:
    """Sign and append an entry, unless the person's last entry is the same and still counts. Raises PortError."""
    person = visit.person
    entry = signed(person.name, person.groups, generation, **fields)
    lock = _SENDING.setdefault((person.name, kind.name, namespace, name), asyncio.Lock())

    async def once() -> Mapping[str, Any]:
        async with lock:
            current: Promotion | ChangeRequest | None
            current = await (
                person.get(Promotion, namespace, name)
                if kind is PROMOTION
                else person.get(ChangeRequest, namespace, name)
            )
            if current is None:
                msg = f"there is no {kind.name} {name} in {namespace}"
                raise GoneError(msg)
            if _is_repeated(visit, current, field, entry):
                return current.dump()
            written = await person.append(kind, namespace, name, field, entry)
            visit.site.objects.put_written(kind, written)
            return written

    # On a double click, the browser drops the first request, whose entry may be on its way.
    return await asyncio.shield(once())


def _is_repeated(visit: Visit, obj: Promotion | ChangeRequest, field: str, entry: Mapping[str, Any]) -> bool:
    """Raises RefusedError for a repetition about an earlier plan, which must not look as if it had been accepted."""
    entries: Sequence[Decision | Review]
    uncounted: Collection[int]
    if isinstance(obj, Promotion):
        entries, plan = obj.status.sign_offs, obj.status.plan.digest if obj.status.plan else None
        uncounted = {each.index for each in obj.status.uncounted_sign_offs or ()}
    elif field == "review":
        entries, plan, uncounted = obj.status.review, None, ()
    else:
        entries, plan = obj.status.approvals, obj.status.plan_digest
        uncounted = {each.index for each in obj.status.uncounted_approvals or ()}
    index = _last_of_person(visit, entries, entry["role"])
    if index is None or index in uncounted:
        return False
    last = {key: value for key, value in entries[index].dump().items() if value}
    if {**last, "groups": None} != {**entry, "groups": None}:
        return False
    if (entry.get("planDigest"), entry["generation"]) != (plan, obj.metadata.generation):
        raise RefusedError(_PLAN_CHANGED)
    return True


async def record(visit: Visit, kind: Kind, field: str, show: Callable[..., Awaitable[web.Response]]) -> web.Response:
    """Send the decision in the form of a page about one object. Then ``show`` the page again, with what the API server
    made of it. Raises PortError.
    """
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    form = await visit.request.post()
    decision = given(form, text_of(form, "digest"), text_of(form, "generation"))
    if decision.errors:
        return await show(visit, "", 422, Unsent.of(form, decision.errors))
    try:
        await send(visit, kind, stack, name, field, decision)
    except RefusedError as error:
        return await show(visit, plain(error), 409, Unsent.of(form))
    # Another request, so that reloading the page does not send the decision again.
    raise web.HTTPSeeOther(visit.request.rel_url.with_query(done=decision.decision))


def plain(problem: RefusedError) -> str:
    """The API server's message without what only administrators understand."""
    text = " ".join(str(problem).split())
    for prefix in ("denied request: ", "is invalid: "):
        text = text.partition(prefix)[2] or text
    return text[:1].upper() + text[1:]
