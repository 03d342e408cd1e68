"""Renders the pages for a meeting of the change advisory board: the agenda, many decisions at once, and the minutes."""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from typing import Any, Final

from aiohttp import web
from multidict import MultiDictProxy

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Decision
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.next_steps import StepAction
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.approvals import agenda as view
from lockflight.insight.approvals import brief
from lockflight.insight.approvals.decisions import DEFERRED
from lockflight.insight.approvals.minutes import minutes_document
from lockflight.insight.common.document import Document
from lockflight.insight.rules import rule as rule_view
from lockflight.operations.approvals.agenda import read_agenda
from lockflight.policy.approvals.answers import standing_deferrals
from lockflight.policy.approvals.asked_roles import DecisionRequest
from lockflight.policy.approvals.ratifications import decision_words
from lockflight.policy.approvals.rights import APPROVE
from lockflight.policy.calendar.meetings import Meeting, meetings
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.account.request import risk_reasons
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.supply_chain.scans.summary import scan_rows
from lockflight.ports.errors import PortError, RefusedError
from lockflight.web import decisions
from lockflight.web.decisions import Given, Unsent, Version
from lockflight.web.pages.calendar import date_in, followed_calendars
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit
from lockflight.web.waiting import request_of, rule_link

_AT_ONCE: Final = 6
"""Decisions that are sent at the same time."""
_MAX_DECISIONS: Final = 200
"""Decisions in one form."""
_WEEKS: Final = timedelta(weeks=6)
_STATES: Final = {
    "ratify": "to ratify",
    "discuss": "to discuss",
    "together": "to decide together",
    "others": "for others",
    "not-ready": "not ready",
    "drift": "changed by hand",
    "review": "to review",
    "rules": "rules",
    "decided": "decided by you",
}
"""The sections of the agenda: what ``state`` calls each in the address, and the words after its count."""


@dataclass(frozen=True, slots=True)
class Item:
    """A change on the agenda, and the roles in which the person can decide on it."""

    change: ChangeRequest
    asked: tuple[DecisionRequest, ...]
    roles: tuple[str, ...]
    topics: tuple[str, ...]
    own: Decision | None = None
    """What the person has decided on it."""
    waits_for: str = ""
    """Why it is not ready for a decision; empty if it is."""

    @property
    def own_word(self) -> str:
        """What the person's decision is called, such as Ratified."""
        words = zip(self.change.status.approvals, decision_words(self.change), strict=True)
        return next((word for entry, word in words if entry is self.own), "")

    @property
    def value(self) -> str:
        """The value of a checkbox: the change, and the digest of the plan that is shown."""
        meta, status = self.change.metadata, self.change.status
        return f"{meta.namespace}/{meta.name}/{meta.generation}/{status.plan_digest}/{meta.uid}"

    @property
    def version(self) -> Version:
        """The version of the change that its row shows."""
        return Version.of(self.change.metadata, self.change.status.plan_digest)

    @property
    def together(self) -> bool:
        """Whether it can be ticked along with others."""
        return bool(self.roles) and not self.needs_discussion and not self.waits_for

    @property
    def needs_discussion(self) -> bool:
        """Whether it has to be decided on its own."""
        return bool(self.topics) or self.change.status.plan_digest_demanded


@dataclass(frozen=True, slots=True)
class Ticked:
    """A change that was ticked, with the plan that was shown."""

    namespace: str
    name: str
    given: Given

    def is_outdated(self, change: ChangeRequest) -> bool:
        """Whether the change was edited or created again since, or has another plan."""
        meta, given = change.metadata, self.given
        shown = given.uid or meta.uid, given.generation, given.digest
        return shown != (meta.uid, meta.generation, change.status.plan_digest)


@dataclass(frozen=True, slots=True)
class Result:
    """What the API server made of a decision."""

    ticked: Ticked
    problem: str = ""


async def show(visit: Visit, unsent: Unsent | None = None, refused: str = "") -> web.Response:
    """``/cab``: the agenda. ``day`` is the date of the meeting; ``stack`` and ``state`` are filters.

    ``unsent`` has the ticks and the comment of somebody who comes back. With ``ticked=none``, nothing is ticked.
    """
    state = visit.request.query.get("state", "")
    if state and state not in _STATES:
        raise web.HTTPBadRequest(text=f"The agenda has no state {state}: choose one of {', '.join(_STATES)}.")
    stacks = await _stacks(visit)
    objects = await visit.objects(stacks)
    agenda = read_agenda(objects, stacks, visit.site.root, _day(visit), visit.zone)
    owing = [change for change in agenda.to_review if owes_ratification(change)]
    on_agenda = {change.metadata.uid: change for change in (*agenda.to_decide, *owing)}
    others = [c for c in agenda.all_changes if c.metadata.uid not in on_agenda and _decided_on(visit, c, agenda.day)]
    sections: dict[str, list[Any]] = {name: [] for name in _STATES}
    undecided = set()
    for item in await _items(visit, objects, (*on_agenda.values(), *others)):
        section = _state_of(visit, item, agenda.day) if item.change.metadata.uid in on_agenda else "decided"
        sections[section].append(item)
        if section not in ("decided", "not-ready"):
            undecided.add(item.change.metadata.namespace)
    sections["drift"] = [change for change in agenda.to_review if change.spec.unauthorized]
    sections["review"] = [c for c in agenda.to_review if not owes_ratification(c) and not c.spec.unauthorized]
    sections["rules"] = list(agenda.rules)
    words = _STATES | ({"rules": "rule"} if len(agenda.rules) == 1 else {})
    # An open page keeps its ticks. Nobody has looked at a change that arrives later.
    is_fresh = "HX-Request" not in visit.request.headers and "ticked" not in visit.request.query
    ticks_all = "all" in unsent.values if unsent else is_fresh
    unsent = unsent or Unsent()
    return visit.page(
        "cab.html",
        status=400 if refused else 200,
        live=stacks,
        refused=refused,
        unsent=unsent,
        title="Change advisory board",
        view=view,
        day=agenda.day,
        meetings=_meetings(visit, objects, stacks),
        brief=brief,
        risk_reasons=risk_reasons,
        stacks=visit.request.query.getall("stack", []),
        state=state,
        counts={name: f"{len(rows)} {words[name]}" for name, rows in sections.items() if rows or name == state},
        shown={name: rows if state in ("", name) else [] for name, rows in sections.items()},
        ticked={item.value for item in sections["together"]} if ticks_all else unsent.values.get("change", "").split(),
        due=lambda change: min((debt.due_by for debt in open_debts(change)), default=None),
        rule_view=rule_view,
        rule_link=rule_link,
        all_rules=agenda.all_rules,
        roles=sorted({role for item in sections["together"] for role in item.roles}),
        command=f"lockflight cab agenda -A --meeting {agenda.day}",
        decide_command="\n".join(
            f"lockflight -n {namespace} cab approve --meeting {agenda.day} --role ROLE"
            for namespace in sorted(undecided)
        ),
    )


def _state_of(visit: Visit, item: Item, day: date) -> str:
    """The one section in which the person finds a change that is to be decided."""
    if _is_done(visit, item, day):
        return "decided"
    if owes_ratification(item.change):
        return "ratify"
    if item.waits_for:
        return "not-ready"
    return "together" if item.together else "discuss" if item.needs_discussion else "others"


def _decided_on(visit: Visit, change: ChangeRequest, day: date) -> bool:
    """Whether the person has decided on that day. An entry that the operator has not seen yet is from today."""
    own = decisions.own_decision(visit, change) if change.status.approvals else None
    if own is None:
        return False
    index = max(n for n, entry in enumerate(change.status.approvals) if entry is own)
    seen = next((each.at for each in change.status.observed if each.index == index), visit.now)
    return seen.astimezone(visit.zone).date() == day


def _is_done(visit: Visit, item: Item, day: date) -> bool:
    """Whether nothing is left for the person at this meeting. A deferral lasts until its answer or the next one."""
    if item.own is not None and item.own.choice == DEFERRED:
        is_answered = any(each.answers for each in standing_deferrals(item.change) if each.entry == item.own)
        return _decided_on(visit, item.change, day) and not is_answered
    return item.own is not None and not item.roles


async def decide(visit: Visit) -> web.Response:
    """Show the selected changes, then send the decisions, and show which ones were accepted."""
    form = await visit.request.post()
    if "back" in form or "all" in form:
        return await show(visit, Unsent.of(form))
    ticked = _ticked(form)
    if not ticked:
        return await show(visit, Unsent.of(form), "No change was ticked: tick those that you decide on.")
    errors = ticked[0].given.vote.errors
    objects = await visit.objects(await visit.stacks())
    changes = [objects.get(ChangeRequest, each.namespace, each.name) for each in ticked]
    rows = [(each, change) for each, change in zip(ticked, changes, strict=True) if change is not None]
    # Something may have happened since the agenda, or the list to confirm, was shown.
    is_approval = ticked[0].given.vote.choice == "Approved"
    left_out = [each for each, change in rows if is_approval and view.to_discuss(change)]
    if "send" not in form or errors:
        if not rows:
            raise web.HTTPNotFound(text="None of these changes exists where you may read changes: reload the agenda.")
        unsent = Unsent.of(form, errors if "send" in form else None)
        return visit.page(
            "cab_look.html",
            status=422 if unsent.errors else 200,
            title="Review",
            unticked=_unticked(visit),
            view=view,
            brief=brief,
            scan_rows=scan_rows,
            rows=rows,
            # What has to be discussed, and what nobody has ticked in the version that the page shows.
            left_out=[each for each, change in rows if each in left_out or (is_approval and each.is_outdated(change))],
            waits_for=lambda change: view.why_board_waits(
                change, objects.steps_of(change, visit.now), visit.now, visit.zone
            ),
            given=ticked[0].given,
            unsent=unsent,
        )
    at_once = asyncio.Semaphore(_AT_ONCE)

    async def send(each: Ticked) -> Result:
        if each in left_out:
            return Result(each, "left out, because it has to be discussed: open the change to decide on it")
        async with at_once:
            try:
                await decisions.send(visit, CHANGE_REQUEST, each.namespace, each.name, "approvals", each.given)
            except RefusedError as error:
                return Result(each, decisions.plain(error))
            except PortError as error:
                return Result(each, f"not sent: {error}")
        return Result(each)

    results = await asyncio.gather(*(send(each) for each in ticked))
    return visit.page(
        "cab_done.html",
        title="Decisions",
        unticked=_unticked(visit),
        given=ticked[0].given,
        done=[r for r in results if not r.problem],
        refused=[r for r in results if r.problem],
    )


def _unticked(visit: Visit) -> str:
    """Return the agenda's address without ticks, so that what the person left out does not come back ticked."""
    return str(visit.request.rel_url.update_query(ticked="none"))


async def minutes(visit: Visit) -> web.Response:
    """``/cab/minutes``: the decisions of a day."""
    document, agenda = await minutes_of(visit)
    return visit.page(
        "minutes.html",
        live=await _stacks(visit),
        title=f"Minutes of {agenda.day}",
        day=agenda.day,
        stacks=visit.request.query.getall("stack", []),
        document=document,
        command=f"lockflight cab minutes -A --meeting {agenda.day} --file minutes.pdf",
    )


async def minutes_of(visit: Visit) -> tuple[Document, view.Agenda]:
    """The minutes for ``day`` and ``stack`` in the address, and their agenda. Raises PortError."""
    stacks, root = await _stacks(visit), visit.site.root
    objects = await visit.objects(stacks)
    agenda = read_agenda(objects, stacks, root, _day(visit), visit.zone, followed_calendars(objects, root, stacks))
    return minutes_document(agenda, visit.now, ", ".join(stacks)), agenda


def _day(visit: Visit) -> date:
    return date_in(visit.request.query.get("day")) or visit.now.astimezone(visit.zone).date()


async def _stacks(visit: Visit) -> list[str]:
    all_stacks = [*await visit.stacks(), *await visit.person.may_list(CHANGE_REQUEST.plural, (visit.site.root,))]
    selected = [name for name in visit.request.query.getall("stack", []) if name in all_stacks]
    return selected or all_stacks


async def _items(visit: Visit, objects: ReadableObjects, changes: Iterable[ChangeRequest]) -> list[Item]:
    """The changes with what the person can do about them, earliest schedule first. Raises PortError."""
    item_rows, role_names = [], dict[str, set[str]]()
    for change in changes:
        steps = objects.steps_of(change, visit.now)
        own = [step for step in steps if step.is_on(change.kind, change.metadata) and step.at is None]
        approvals = [step for step in own if step.action in (StepAction.APPROVE, StepAction.RATIFY)]
        requests = tuple(map(request_of, approvals or [step for step in own if step.action is StepAction.ACCEPT_LOSS]))
        free = {each.role for each in requests if each.excludes(visit.person.name, visit.persons) is None}
        role_names.setdefault(change.metadata.namespace, set()).update(free)
        item_rows.append((change, requests, free, view.why_board_waits(change, steps, visit.now, visit.zone)))
    own_roles = {
        namespace: set(await visit.person.roles(APPROVE, namespace, sorted(names)))
        for namespace, names in role_names.items()
    }
    items = [
        Item(
            change,
            asked,
            tuple(sorted(free & own_roles[change.metadata.namespace])),
            view.to_discuss(change),
            decisions.own_decision(visit, change),
            waits_for,
        )
        for change, asked, free, waits_for in item_rows
    ]
    return sorted(items, key=lambda each: _order(each.change, visit.now))


def _order(change: ChangeRequest, now: datetime) -> tuple[datetime, str, str]:
    return view.earliest_start(change) or now, change.metadata.namespace, change.metadata.name


def _meetings(visit: Visit, objects: ReadableObjects, stacks: Iterable[str]) -> list[Meeting]:
    """The meetings of the next weeks, from all calendars, without duplicates."""
    today = datetime.combine(visit.now.astimezone(visit.zone).date(), time(0), visit.zone)
    next_meetings: dict[datetime, Meeting] = {}
    for calendar in objects.all(ReleaseCalendar, {*stacks, visit.site.root}):
        try:
            next_meetings |= {meeting.at: meeting for meeting in meetings(calendar, today, today + _WEEKS)}
        except InvalidTime:
            continue
    return [next_meetings[meeting_time] for meeting_time in sorted(next_meetings)][:6]


def _ticked(form: MultiDictProxy[Any]) -> list[Ticked]:
    """The changes in the form. Raises HTTPBadRequest."""
    selected = []
    for value in dict.fromkeys(form.getall("change", [])):
        parts = str(value).split("/")
        if len(parts) not in (4, 5):
            raise web.HTTPBadRequest(text=decisions.INCOMPLETE)
        namespace, name, *version = parts
        selected.append(Ticked(namespace, name, decisions.given(form, *version)))
    if len(selected) > _MAX_DECISIONS:
        raise web.HTTPBadRequest(text=f"More than {_MAX_DECISIONS} changes were ticked: decide on fewer at once.")
    return selected
