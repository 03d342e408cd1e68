"""Reads a person's approval, rejection, or sign-off from a form, and sends it once, with that person's credentials.

A form carries the generation and the plan digest that it showed, so that nobody approves what they have not seen.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final
from weakref import WeakValueDictionary

from aiohttp import web
from multidict import MultiDictProxy

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Decision, Meta
from lockflight.api.environment import Environment
from lockflight.api.kinds import Kind
from lockflight.api.release import Release
from lockflight.insight.approvals.decisions import DEFERRED
from lockflight.insight.common.wording import capitalized
from lockflight.operations.approvals.decisions import Decider, Vote, is_repeated, require_unchanged
from lockflight.operations.approvals.subjects import (
    APPROVALS,
    APPROVED,
    REJECTED,
    WITHDRAWN,
    Decidable,
    ToDecide,
    release_name,
)
from lockflight.operations.approvals.vote_effects import warnings_for
from lockflight.operations.common.errors import InputError
from lockflight.policy.approvals.asked_roles import DecisionRequest
from lockflight.ports.errors import GoneError, RefusedError
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

DECISIONS: Final = (APPROVED, REJECTED, DEFERRED)
"""What can be decided on many changes at once."""
INCOMPLETE: Final = "The form is incomplete: go back, reload the page, and decide again."
_TYPED: Final = ("comment", "condition", "summary", "security")
"""The fields in which people write."""
_SENDING: Final = WeakValueDictionary[tuple[str, ...], asyncio.Lock]()
"""By person and object. A double click sends two requests at once, and the second has to see the first one's entry."""


@dataclass(frozen=True, slots=True)
class Panel:
    """Whether the person can decide here, and in which roles; else why not."""

    roles: tuple[str, ...]
    reason: str = ""
    asked: tuple[str, ...] = ()
    """All roles whose decision is missing."""
    refusal: str | None = None
    """Why the person cannot approve in spite of the role, and can only reject or defer."""


@dataclass(frozen=True, slots=True)
class Version:
    """What a form decides on. A page that shows it takes another one only when the person asks (``updates.js``)."""

    name: str
    id: str

    @classmethod
    def of(cls, meta: Meta, *digests: str | None, name: str = "") -> Version:
        """The generation of an object, with the digests of its plan and of whatever else a decision names."""
        parts = (meta.uid, str(meta.generation), *(each or "" for each in digests))
        return cls(name or f"{meta.namespace}/{meta.name}", " ".join(parts))


@dataclass(frozen=True, slots=True)
class Given:
    """What a form says. ``digest``, ``generation``, and ``uid`` are those that were shown."""

    vote: Vote
    digest: str
    generation: int
    uid: str


@dataclass(frozen=True, slots=True)
class Unsent:
    """A form that is shown again after an error: what was typed, and what is wrong with which field."""

    values: Mapping[str, str] = field(default_factory=dict)
    errors: Mapping[str, str] = field(default_factory=dict)
    _placed: set[str] = field(default_factory=set)

    @classmethod
    def of(cls, form: MultiDictProxy[Any], errors: Mapping[str, str] | None = None) -> Unsent:
        """The texts in a form. Several values of one field are on one line each."""
        return cls({name: "\n".join(texts_of(form, name)) for name in form}, errors or {})

    def accepts(self, losses: Iterable[str]) -> bool:
        """Whether it is the form that accepts exactly these losses."""
        return self.values.get("acceptsLossOf", "").split() == list(losses)

    def put_back(self, name: str) -> str:
        """Return what was typed into a field, and note that the page has shown it again."""
        self._placed.add(name)
        return self.values.get(name, "")

    @property
    def left_over(self) -> list[str]:
        """What was typed, and has found no field on the page so far."""
        return [text for name in _TYPED if name not in self._placed and (text := self.values.get(name))]


async def to_decide_on(visit: Visit, subject: Decidable, field: str) -> ToDecide:
    """An object that was just read, with what else decides who may decide on it. Raises PortError."""
    stack = subject.metadata.namespace
    objects = await visit.objects((stack,))
    release = objects.get(Release, stack, release_name(subject) or "")
    return ToDecide(subject, field, release, objects.all(Environment, (stack, visit.site.root)), visit.persons)


async def panel(
    visit: Visit, namespace: str, requests: Iterable[DecisionRequest], to_decide: ToDecide | None = None
) -> Panel:
    """What to offer to the person. With ``to_decide``, also whether an approval would be refused. Raises PortError."""
    open_requests = list(requests)
    names = tuple(dict.fromkeys(row.role for row in open_requests))
    if not open_requests:
        return Panel((), "no decision is missing")
    verb, name, persons = open_requests[0].verb, visit.person.name, visit.persons
    free = [row.role for row in open_requests if row.excludes(name, persons) is None]
    roles = tuple(await visit.person.roles(verb, namespace, free))
    if roles:
        refusal = await _refusal(visit, to_decide, Vote(APPROVED, roles[0])) if to_decide else None
        return Panel(roles, asked=names, refusal=refusal)
    reason = next((objection for row in open_requests if (objection := row.excludes(name, persons))), None)
    if reason is None and await visit.person.has_wildcard(verb, namespace):
        reason = "you are an administrator, and wildcards grant no role"
    return Panel((), reason or f"you do not have the role {' or '.join(names)}", names)


async def withdrawal(visit: Visit, to_decide: ToDecide) -> Decision | None:
    """The person's own approval, if it can be withdrawn. Raises PortError."""
    own = to_decide.own_decision(visit.person.name)
    if own is None or own.choice != APPROVED or await _refusal(visit, to_decide, Vote(WITHDRAWN, own.role)):
        return None
    return own


async def withdrawal_warnings(visit: Visit, to_decide: ToDecide, approval: Decision | None) -> list[str]:
    """What the person has to know before withdrawing their ``approval``."""
    if approval is None:
        return []
    session, vote = PageSession(visit, to_decide.subject.metadata.namespace), Vote(WITHDRAWN, approval.role)
    return await session.run(lambda app: list(warnings_for(app, to_decide, vote, visit.person.name)))


async def _refusal(visit: Visit, to_decide: ToDecide, vote: Vote) -> str | None:
    session = PageSession(visit, to_decide.subject.metadata.namespace)
    return await session.run(lambda app: Decider(app).refusal(to_decide, vote))


def own_decision(visit: Visit, change: ChangeRequest) -> Decision | None:
    """The person's last decision on the change as it is now, if it still stands."""
    return ToDecide(change, APPROVALS).own_decision(visit.person.name)


def given(
    form: MultiDictProxy[Any], generation: str, digest: str, uid: str = "", *, choices: Iterable[str] = DECISIONS
) -> Given:
    """The decision in a form, for one of its objects. Raises HTTPBadRequest if it is incomplete."""
    role, decision = text_of(form, "role"), text_of(form, "decision")
    if not role or decision not in choices or not (digest or decision in (REJECTED, DEFERRED)):
        raise web.HTTPBadRequest(text=INCOMPLETE)
    comment, condition = text_of(form, "comment"), text_of(form, "condition")
    confirms = tuple(map(generation_of, texts_of(form, "confirms"))) if decision == APPROVED else ()
    losses = tuple(texts_of(form, "acceptsLossOf")) if decision == APPROVED else ()
    taken_back = tuple(map(generation_of, texts_of(form, "takesBack")))
    vote = Vote(decision, role, comment, condition, confirms, accepts_loss_of=losses, takes_back=taken_back)
    return Given(vote, digest, generation_of(generation), uid)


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


@dataclass(frozen=True, slots=True)
class Entry:
    """What to append to a list in the status of an object."""

    field: str
    generation: int
    uid: str
    """Those that were shown."""
    fields: Mapping[str, Any]
    check: Callable[[Decider, ToDecide], object] = lambda _decider, _to_decide: None
    """Raises CliError if the entry is refused."""
    says_no: Callable[[ToDecide], bool] = lambda _to_decide: False
    """Whether it only stops something."""

    def about(self, to_decide: ToDecide) -> Entry:
        """Return the entry to send. A yes stays bound to the version shown; a no is for the subject as it is now."""
        if not self.says_no(to_decide):
            return self
        meta, shown = to_decide.subject.metadata, self.fields.get("planDigest")
        fields = {**self.fields, "planDigest": to_decide.digest_for(self.fields["decision"], shown)}
        return replace(self, generation=meta.generation, uid=meta.uid, fields=fields)


async def send(visit: Visit, kind: Kind, namespace: str, name: str, field: str, given: Given) -> Mapping[str, Any]:
    """Append the decision, and return the object as the API server stored it. Raises PortError."""
    vote = given.vote
    entry = Entry(
        field,
        given.generation,
        given.uid,
        vote.fields(given.digest),
        lambda decider, to_decide: decider.check(to_decide, vote),
        lambda to_decide: _says_no(to_decide, vote, visit.person.name),
    )
    return await append_once(visit, kind, namespace, name, entry)


def _says_no(to_decide: ToDecide, vote: Vote, user: str) -> bool:
    """Whether the vote only stops something: a rejection, a deferral, or the withdrawal of an approval."""
    if vote.takes_back or vote.choice != WITHDRAWN:
        return not vote.takes_back and vote.choice in (REJECTED, DEFERRED)
    index = to_decide.last_index(user, vote.role)
    last = None if index is None else to_decide.entries[index]
    return isinstance(last, Decision) and last.choice == APPROVED


async def append_once(visit: Visit, kind: Kind, namespace: str, name: str, entry: Entry) -> Mapping[str, Any]:
    """Check, sign, and append an entry, unless the person's last one is the same and counts. Raises PortError."""
    lock = _SENDING.setdefault((visit.person.name, kind.name, namespace, name), asyncio.Lock())

    def work(app: PageSession, to_decide: ToDecide, entry: Entry) -> Mapping[str, Any]:
        decider = Decider(app)
        if entry.uid not in ("", to_decide.subject.metadata.uid):
            msg = f"{name} was deleted and created again since you read it: look again"
            raise RefusedError(msg)
        if not entry.says_no(to_decide):
            require_unchanged(to_decide, entry.generation, entry.fields.get("planDigest"))
        entry.check(decider, to_decide)
        return decider.record(to_decide, entry.generation, entry.fields)

    async def once() -> Mapping[str, Any]:
        async with lock:
            subject: Decidable | None = await visit.person.get(kind.model, namespace, name)  # type: ignore[assignment]
            if subject is None:
                msg = f"there is no {kind.name} {name} in {namespace}"
                raise GoneError(msg)
            to_decide = await to_decide_on(visit, subject, entry.field)
            current = entry.about(to_decide)
            if is_repeated(to_decide, visit.person.name, current.generation, current.fields):
                return subject.dump()
            try:
                return await PageSession(visit, namespace).run(lambda app: work(app, to_decide, current))
            except InputError as error:
                raise RefusedError(error.message) from error

    # On a double click, the browser drops the first request, whose entry may be on its way.
    return await asyncio.shield(once())


async def record(visit: Visit, kind: Kind, field: str, show: Callable[..., Awaitable[web.Response]]) -> web.Response:
    """Send the decision in the form of a page about one object. Then ``show`` the page again, with what the API server
    made of it. Raises PortError.
    """
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    form = await visit.request.post()
    decision = given(
        form, *(text_of(form, key) for key in ("generation", "digest", "uid")), choices=(*DECISIONS, WITHDRAWN)
    )
    if decision.vote.errors:
        return await show(visit, "", 422, Unsent.of(form, decision.vote.errors))
    try:
        await send(visit, kind, stack, name, field, decision)
    except RefusedError as error:
        return await show(visit, plain(error), 409, Unsent.of(form))
    # Another request, so that reloading the page does not send the decision again.
    raise web.HTTPSeeOther(visit.request.rel_url.with_query(done=decision.vote.choice))


def plain(problem: RefusedError | InputError) -> str:
    """The API server's message without what only administrators understand."""
    text = " ".join(str(problem).split())
    for prefix in ("denied request: ", "is invalid: "):
        text = text.partition(prefix)[2] or text
    return capitalized(text)
