"""ServiceNow: tickets are written with the Change Management API, and read with the Table API.

The Table API ignores a part of a query that it does not understand, so every record of an answer is checked. It applies
rights after the limit, so a short page is not the last one.
"""

import re
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import batched
from typing import Any, Final

from lockflight.adapters.tickets.blackouts import BlackoutReader
from lockflight.adapters.tickets.http import Http
from lockflight.adapters.tickets.states import MAX_MOVES, States, is_failure, normalized
from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changesystem import NO_FIELD, Blackouts, ChangeSystemSpec, ServiceNowSettings, TicketFields
from lockflight.api.common import ChangeType, RiskLevel
from lockflight.api.schema import at
from lockflight.api.tickets import TicketApproval, TicketStage
from lockflight.ports.errors import GoneError, PortError, RefusedError, UnreachableError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import (
    Attachment,
    BlackoutList,
    ClosedError,
    DifferenceDroppedError,
    Draft,
    FieldsError,
    FilterIgnoredError,
    LoginError,
    Members,
    NotYetError,
    Reading,
    Step,
    Ticket,
    Vote,
    key_in,
)

STATES: Final = States(
    open=("-5", "-4", "-3"),
    ready=("-2",),
    implementing=("-1",),
    done=("0", "3"),
    canceled=("4",),
    deciding=("-4", "-3", "assess", "authorize"),
)
"""New, Assess, Authorize; Scheduled; Implement; Review, Closed; Canceled."""
DEFAULT_GROUP: Final = "Change Management"
MAX_PAGES: Final = 50
MAX_SUMMARY: Final = 160
MAX_TEXT: Final = 4000
FLOW_PATIENCE: Final = timedelta(seconds=30)
"""How long the flow of a new standard change gets to approve it, or to ask somebody."""

_CHANGES: Final = "/api/sn_chg_rest/change"
_TABLE: Final = "change_request"
_PAGE: Final = 1000
_SYS_ID: Final = re.compile(r"[0-9a-f]{32}")
_NUMBER: Final = re.compile(r"[A-Za-z0-9][-A-Za-z0-9_]{0,63}")
_QUERY_VALUE: Final = re.compile(r"[-A-Za-z0-9_.]+")
_ACTIVE_TEXT: Final = re.compile(r"(?<=\[)(?=/?code\])|(?<=javascript)(?=:)", re.IGNORECASE)
_RISKS: Final = {RiskLevel.HIGH: "2", RiskLevel.MEDIUM: "3", RiskLevel.LOW: "4"}
_BOARDS: Final = frozenset({"cab", "ecab"})
_DIFFERENCE: Final = "implementation_plan"
"""One of the few fields that people with only the approver's role are shown."""
_CUT: Final = "\n… The rest does not fit here. The attached plan has all of it."
_NO: Final = ("false", "0", "")
_EMPTY_HOLD: Final = (
    "a hold could be missed, because the field on_hold is neither true nor false: let the account read it"
)
_APPROVALS: Final = {"approved": TicketApproval.APPROVED, "rejected": TicketApproval.REJECTED, "not requested": None}
_VOTE_FIELDS: Final = (
    *("sys_id", "sysapproval", "state", "approver.user_name", "approver.email", "group.assignment_group.name"),
    *("sys_updated_by", "sys_updated_on", "approver.active", "approver.sys_updated_by"),
)
_MEMBER_FIELDS: Final = ("sys_id", "group", "group.name", "group.active", "user.user_name", "user.email", "user.active")

_Record = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class _Records:
    visible: list[_Record]
    complete: bool


@dataclass(frozen=True, slots=True)
class _Transition:
    value: str
    """Of the state to which it leads."""
    obstacles: tuple[str, ...]
    """The conditions that fail, in the account's language."""


class ServiceNow:
    """Implements TicketSystem and HasGroups."""

    batch_size = 100

    def __init__(self, spec: ChangeSystemSpec, http: Http, clock: Clock) -> None:
        self._http = http
        self._clock = clock
        self._boards = frozenset(each.role for each in spec.roles) or _BOARDS
        self._settings = spec.service_now or ServiceNowSettings()
        self._extra_fields = spec.extra_fields or {}
        self._states = STATES.overridden(spec.states)
        fields = spec.fields or TicketFields()
        self._type = fields.type or "type"
        self._risk = fields.risk or "risk"
        self._start = fields.start or "start_date"
        self._end = fields.end or "end_date"
        self._rollback_plan = fields.rollback_plan or "backout_plan"
        self._correlation = fields.correlation or "correlation_id"
        self._holds = () if fields.hold == NO_FIELD else (fields.hold or "on_hold",)

    async def close(self) -> None:
        """Close the connections."""
        await self._http.close()

    async def ping(self) -> None:
        """Ask for a ticket that does not exist."""
        await self._query(_TABLE, f"sys_id={'0' * 32}", ("sys_id",), lambda _: False)

    # Writing

    async def create(self, draft: Draft) -> Ticket:
        """Create a ticket from the standard template, or else by its model or type."""
        values, path = self._values(draft), _CHANGES
        template = self._template(draft)
        model = getattr(self._settings.change_models, draft.type.value.lower(), None)
        if template:
            path += f"/standard/{template}"
        elif model:
            values["chg_model"] = model
        elif draft.type is ChangeType.STANDARD:
            msg = (
                "without a template, ServiceNow would approve a standard change unseen, outside its catalog: set "
                "spec.serviceNow.standardTemplate of the ChangeSystem to the sys_id of one"
            )
            raise RefusedError(msg)
        try:
            # The endpoint for templates is documented with parameters, not with a body.
            answer = await self._http.request("POST", path, values if template else None, None if template else values)
        except GoneError as error:
            msg = f"{error}: check spec.url and spec.serviceNow.standardTemplate"
            raise RefusedError(msg) from None
        return self._ticket(self._result(answer.content))

    def _template(self, draft: Draft) -> str | None:
        return self._settings.standard_template if draft.type is ChangeType.STANDARD else None

    def _values(self, draft: Draft) -> dict[str, str]:
        values = {
            **self._extra_fields,
            "short_description": _plain(draft.summary(MAX_SUMMARY - 10))[-MAX_SUMMARY:],
            self._correlation: draft.key,
            self._start: _time_text(draft.start),
            self._end: _time_text(draft.end),
        }
        # A template has its own type and risk, and its texts cannot be changed.
        if not self._template(draft):
            risk, note = self._risk_of(draft)
            values |= {
                self._type: draft.type.value.lower(),
                self._risk: risk,
                "description": _fitted(note, draft.description),
                "justification": _plain(draft.reason),
                self._rollback_plan: _plain(draft.rollback_plan),
                "unauthorized": "true" if draft.unauthorized else "",
            }
            if draft.difference and self._rollback_plan != _DIFFERENCE:
                values[_DIFFERENCE] = _fitted(self._extra_fields.get(_DIFFERENCE, ""), draft.difference)
        return {name: value for name, value in values.items() if value}

    def _risk_of(self, draft: Draft) -> tuple[str, str]:
        """The value of the field, and a note if that is not Lockflight's risk. Low risks do not reach the CAB."""

        def chosen(level: RiskLevel | None) -> str | None:
            return getattr(self._settings.risks, level.value.lower(), None) if level else None

        if value := chosen(draft.risk):
            return value, ""
        needs_board = draft.roles is None or not self._boards.isdisjoint(draft.roles)
        if draft.risk in (None, RiskLevel.LOW) and needs_board and draft.type is not ChangeType.STANDARD:
            rating = f"rates the risk as {draft.risk.value}" if draft.risk else "has not rated the risk"
            note = f"Lockflight {rating}. The field Risk is higher only so that the CAB is asked."
            return chosen(RiskLevel.MEDIUM) or _RISKS[RiskLevel.MEDIUM], note
        return _RISKS[draft.risk] if draft.risk else "", ""

    async def fill(self, ticket: Ticket, draft: Draft) -> None:
        """Write the fields that the ticket lacks. Business rules may replace values, such as the risk."""
        values = self._values(draft)
        values.pop("unauthorized", None)

        async def lacking() -> dict[str, str]:
            record = await self._record(ticket, tuple(values))
            return {name: value for name, value in values.items() if not record.get(name)}

        if missing := await lacking():
            with suppress(FieldsError):
                await self._update(ticket, missing)
            missing = await lacking()
        if list(missing) == [_DIFFERENCE] and draft.difference:
            msg = (
                f"{self._http.host} does not keep the field {_DIFFERENCE} of {ticket.number}, so approvers without "
                "the role sn_change_read do not see the difference: let the account write it"
            )
            raise DifferenceDroppedError(msg)
        if missing:
            raise self._dropped(ticket, list(missing))

    @asynccontextmanager
    async def _unless_closed(self, ticket: Ticket) -> AsyncIterator[None]:
        """Turns a refusal into ClosedError if no right would help."""
        try:
            yield
        except LoginError:
            raise
        except RefusedError as error:
            record = await self._record(ticket, ("active", "state"))
            if record.get("active") != "false":
                raise
            msg = f"{ticket.number} is in state {record.get('state.label')}, and takes no notes or files: {error}"
            raise ClosedError(msg) from None

    async def _update(self, ticket: Ticket, values: Mapping[str, str]) -> None:
        answer = await self._http.request("PATCH", f"{_CHANGES}/{ticket.id}", body=values)
        meta = self._raw_result(answer.content).get("__meta")
        if isinstance(meta, dict) and (
            ignored := [name for name in values if name in (meta.get("ignoredFields") or ())]
        ):
            raise self._dropped(ticket, ignored)

    def _dropped(self, ticket: Ticket, names: Sequence[str]) -> FieldsError:
        return FieldsError(
            f"{self._http.host} does not keep the fields {', '.join(names)} of {ticket.number}: let the account write "
            "them, or correct spec.fields and spec.extraFields"
        )

    async def attach(self, ticket: Ticket, attachment: Attachment) -> datetime:
        """Attach a file, unless there is one of that name."""
        files = await self._files(ticket, attachment.name)
        if not files:
            async with self._unless_closed(ticket):
                answer = await self._http.request(
                    "POST",
                    "/api/now/attachment/file",
                    {"table_name": _TABLE, "table_sys_id": ticket.id, "file_name": attachment.name},
                    upload=lambda: attachment.content,
                    headers={"Content-Type": attachment.content_type},
                )
            files = [self._result(answer.content)]
        created = self._time(files[0].get("sys_created_on", ""))
        if created is None:
            raise self._http.unexpected("the time of the attachment")
        return created

    async def attachment_times(self, ticket: Ticket, name: str) -> Sequence[datetime]:
        """When each file of that name was attached."""
        times = (self._time(each.get("sys_created_on", "")) for each in await self._files(ticket, name))
        return list(filter(None, times))

    async def _files(self, ticket: Ticket, name: str) -> list[_Record]:
        query = {"sysparm_query": f"table_sys_id={ticket.id}^file_name={name}"}
        answer = await self._http.request("GET", "/api/now/attachment", query)
        files = [_flat(each) for each in self._list(answer.content)]
        if any((each.get("table_sys_id"), each.get("file_name")) != (ticket.id, name) for each in files):
            raise self._filter_ignored("sys_attachment")
        return files

    async def comment(self, ticket: Ticket, key: str, text: str) -> None:
        """Add a work note. The display value of a journal field has all its entries."""
        query = {"sysparm_fields": "work_notes", "sysparm_display_value": "true"}
        answer = await self._http.request("GET", f"/api/now/table/{_TABLE}/{ticket.id}", query)
        if f"({key})" not in self._result(answer.content).get("work_notes", ""):
            async with self._unless_closed(ticket):
                await self._update(ticket, {"work_notes": f"{_plain(text)[: MAX_TEXT - len(key) - 3]}\n({key})"})

    async def move(self, ticket: Ticket, step: Step, outcome: ReviewOutcome | None = None, notes: str = "") -> bool:
        """Move the ticket through the states that its change model offers."""
        try:
            has_moved = await self._move(ticket, step, outcome, notes)
        except LoginError:
            raise
        except RefusedError:
            await self._blame_tasks(ticket, step)
            raise
        if not has_moved:
            await self._blame_tasks(ticket, step)
        return has_moved

    async def _move(self, ticket: Ticket, step: Step, outcome: ReviewOutcome | None, notes: str) -> bool:
        fields = (*self._reading_fields(), self._type, "assignment_group", "sys_created_on")
        for _ in range(MAX_MOVES):
            record = await self._record(ticket, fields)
            reading, state = self._reading(record), self._state(record)
            # Flows ask people only after the answer, so any later state may be one in which they are about to decide.
            if step is Step.SUBMIT and state in self._states.open and not self._states.is_draft(state):
                return True
            standard = step is Step.SUBMIT and self._is_pre_approved(record, reading)
            if self._states.has_taken(step, state, reading, standard=standard):
                return True
            if step is Step.SUBMIT and not record.get("assignment_group"):
                await self._assign(ticket)
            offered = await self._transitions(ticket)
            target = self._states.next_state(step, state, offered, standard=standard, failed=is_failure(outcome))
            if target is None:
                return False
            if obstacles := offered[target].obstacles:
                msg = f"{ticket.number} cannot leave the state {reading.state}: see to {', '.join(obstacles)}"
                raise RefusedError(msg)
            values = {"state": offered[target].value}
            if outcome is not None and self._states.stage(target) is TicketStage.DONE:
                issues = "successful_issues" if outcome is ReviewOutcome.WITH_ISSUES else "successful"
                values |= {"close_code": "unsuccessful" if is_failure(outcome) else issues}
                values |= {"close_notes": _plain(notes) or outcome.value}
            await self._update(ticket, values)
        return False

    def _is_pre_approved(self, record: _Record, reading: Reading) -> bool:
        """Whether it is a standard change about which nobody is asked. Raises NotYetError until that is known."""
        if record.get(self._type) != "standard" or not self._settings.creates_standard_changes:
            return False
        created = self._time(record.get("sys_created_on", ""))
        is_new = created is not None and abs(self._clock.now() - created) < FLOW_PATIENCE
        if is_new and reading.approval is None and reading.stage is TicketStage.OPEN:
            msg = f"the flow for standard changes has not approved {reading.ticket.number} yet: wait a few seconds"
            raise NotYetError(msg)
        return reading.approval in (None, TicketApproval.APPROVED)

    async def _blame_tasks(self, ticket: Ticket, step: Step) -> None:
        """Raises RefusedError if open change tasks are in the way. The legacy state model does not say so itself."""
        if step not in (Step.FINISH, Step.CLOSE):
            return
        try:
            found = await self._among(
                "change_task", "change_request", [ticket.id], ("sys_id", "change_request", "number"), "^active=true"
            )
        except RefusedError, FilterIgnoredError:
            return
        if numbers := ", ".join(each.get("number", "") for each in found.visible):
            msg = f"{ticket.number} has open change tasks ({numbers}): close or cancel them"
            raise RefusedError(msg)

    async def _assign(self, ticket: Ticket) -> None:
        """Assign the ticket to the default group, because it cannot leave the state New without one."""
        found = await self._query(
            "sys_user_group",
            f"name={DEFAULT_GROUP}",
            ("sys_id", "name"),
            lambda each: each.get("name") == DEFAULT_GROUP,
        )
        if found.visible:
            await self._update(ticket, {"assignment_group": found.visible[0]["sys_id"]})

    async def _transitions(self, ticket: Ticket) -> Mapping[str, _Transition]:
        """The next states, by the name under which they are known. They are listed even if they are not available."""
        result = self._raw_result((await self._http.request("GET", f"{_CHANGES}/{ticket.id}/nextstates")).content)
        values, labels = result.get("available_states"), result.get("state_label")
        if not isinstance(values, list):
            raise self._http.unexpected("the next states")
        labels = labels if isinstance(labels, dict) else {}
        ways = list(_objects_in(result.get("state_transitions")))
        return {
            self._states.known(value, str(labels.get(value, ""))): _Transition(value, _obstacles(value, ways))
            for value in map(str, values)
        }

    # Reading

    async def find(self, key: str, since: datetime) -> Ticket | None:
        """The oldest ticket with the key. It is also in the summary, in case the other field was dropped."""
        del since
        fields = ("sys_id", "number", "short_description", self._correlation)
        query = f"{self._correlation}={key}^ORshort_descriptionLIKE{key}^ORDERBYsys_created_on"
        found = await self._query(_TABLE, query, fields, lambda record: any(key in value for value in record.values()))
        if not found.visible and not found.complete:
            msg = f"{self._http.host} may have a ticket for {key}, but hides it: let the account read its own tickets"
            raise RefusedError(msg)
        return self._ticket(found.visible[0]) if found.visible else None

    async def lookup(self, number: str) -> Ticket | None:
        """The ticket with this number."""
        if not _NUMBER.fullmatch(number):
            return None
        found = await self._query(
            _TABLE,
            f"number={number}",
            ("sys_id", "number", "short_description"),
            lambda each: each.get("number", "").upper() == number.upper(),
        )
        if len(found.visible) > 1:
            msg = f"{self._http.host} has several tickets with the number {number}: have them renumbered"
            raise RefusedError(msg)
        return self._ticket(found.visible[0]) if found.visible else None

    async def read(self, ids: Sequence[str]) -> Mapping[str, Reading | PortError]:
        """One request for the tickets, and one for their approvals."""
        wanted = [each for each in ids if _SYS_ID.fullmatch(each)]
        records = {
            each["sys_id"]: each
            for each in (await self._among(_TABLE, "sys_id", wanted, self._reading_fields())).visible
        }
        decided = await self._among(
            "sysapproval_approver", "sysapproval", list(records), _VOTE_FIELDS, "^stateINapproved,rejected"
        )
        votes: dict[str, list[Vote]] = {each: [] for each in records}
        for record in sorted(decided.visible, key=lambda each: each.get("sys_updated_on", "")):
            if record.get("state") in ("approved", "rejected"):
                votes[record["sysapproval"]].append(self._vote(record))
        readings: dict[str, Reading | PortError] = {}
        for each in ids:
            try:
                if each not in records:
                    msg = f"{self._http.host} does not have the ticket, or hides it from the account"
                    raise GoneError(msg)
                readings[each] = self._reading(records[each], votes[each], has_all_votes=decided.complete)
            except PortError as error:
                readings[each] = error
        return readings

    def _reading_fields(self) -> tuple[str, ...]:
        return ("sys_id", "number", "state", "approval", *self._holds, self._start, self._end)

    def _reading(self, record: _Record, votes: Sequence[Vote] = (), *, has_all_votes: bool = True) -> Reading:
        # A field that the account may not read is left out. That must not pass for "not on hold".
        if missing := [name for name in self._reading_fields() if name not in record]:
            msg = (
                f"{self._http.host} does not return the fields {', '.join(missing)}: let the account read them, or "
                "correct spec.fields"
            )
            raise FieldsError(msg)
        state = self._state(record)
        approval = _APPROVALS.get(record["approval"], TicketApproval.PENDING)
        return Reading(
            ticket=self._ticket(record),
            state=record.get("state.label") or record["state"],
            stage=self._states.stage(state),
            approval=TicketApproval.REJECTED if state in self._states.rejected else approval,
            on_hold=state in self._states.on_hold or any(record[name].lower() not in _NO for name in self._holds),
            start=self._time(record[self._start]),
            end=self._time(record[self._end]),
            votes=tuple(votes),
            has_all_votes=has_all_votes,
            hold_unreadable=_EMPTY_HOLD if "on_hold" in self._holds and not record["on_hold"] else None,
        )

    def _state(self, record: _Record) -> str:
        return self._states.known(record["state"], record.get("state.label", ""))

    def _vote(self, record: _Record) -> Vote:
        # Administrators and delegates can decide in somebody else's record.
        account, editor = record.get("approver.user_name", ""), record.get("sys_updated_by", "")
        return Vote(
            id=record["sys_id"],
            approves=record["state"] == "approved",
            account=account,
            email=record.get("approver.email", ""),
            group=record.get("group.assignment_group.name", ""),
            at=self._time(record.get("sys_updated_on", "")),
            entered_by=None if account and editor.casefold() == account.casefold() else editor,
            is_active=record.get("approver.active") != "false",
            may_have_chosen_email=record.get("approver.sys_updated_by", "").casefold() == account.casefold(),
        )

    async def members(self, group: str) -> Members:
        """The active members of the group with this name or sys_id."""
        if "^" in group or _ACTIVE_TEXT.search(group):
            msg = "its name cannot be part of a query: put its sys_id into spec.members"
            raise RefusedError(msg)
        key, path = ("sys_id", "group") if _SYS_ID.fullmatch(group) else ("name", "group.name")

        def has(field: str) -> Callable[[_Record], bool]:
            return lambda record: record.get(field, "").casefold() == group.casefold()

        found = await self._query("sys_user_grmember", f"{path}={group}^ORDERBYsys_id", _MEMBER_FIELDS, has(path))
        if found.complete and not found.visible:
            groups = await self._query("sys_user_group", f"{key}={group}", ("sys_id", "name"), has(key))
            if groups.complete and not groups.visible:
                msg = f"{self._http.host} has no group {group}: correct spec.members"
                raise GoneError(msg)
        # The role itil may create and rename groups.
        if len({each.get("group") for each in found.visible}) > 1:
            msg = f"{self._http.host} has several groups of that name: put the sys_id of one into spec.members"
            raise RefusedError(msg)
        readable = [each for each in found.visible if each.get("user.user_name") and each.get("user.active")]
        emails = {
            each["user.user_name"].casefold(): each.get("user.email", "").strip().casefold()
            for each in readable
            if "false" not in (each["user.active"], each.get("group.active"))
        }
        return Members(emails, is_complete=found.complete and len(readable) == len(found.visible))

    async def blackouts(self) -> BlackoutList:
        """The entries of the blackout schedules."""
        return await BlackoutReader(self._lookup, self._settings.blackouts or Blackouts()).read()

    # The Table API

    async def _lookup(
        self, table: str, fields: Sequence[str], field: str, values: Sequence[str] | None
    ) -> tuple[list[_Record], bool]:
        """The records that have one of the values, or all for None, and whether none is hidden."""
        if values is None:
            parts = [await self._query(table, "ORDERBYsys_id", fields)]
        else:
            batches = batched(filter(_QUERY_VALUE.fullmatch, dict.fromkeys(values)), self.batch_size, strict=False)
            parts = [await self._among(table, field, batch, fields) for batch in batches]
        return [record for part in parts for record in part.visible], all(part.complete for part in parts)

    async def _record(self, ticket: Ticket, fields: Sequence[str]) -> _Record:
        answer = await self._http.request("GET", f"/api/now/table/{_TABLE}/{ticket.id}", _with_labels(fields))
        return self._result(answer.content)

    async def _among(
        self, table: str, field: str, ids: Sequence[str], fields: Sequence[str], more: str = ""
    ) -> _Records:
        if not ids:
            return _Records([], complete=True)
        query, wanted = f"{field}IN{','.join(ids)}{more}^ORDERBYsys_id", frozenset(ids)
        return await self._query(table, query, fields, lambda record: record.get(field) in wanted)

    async def _query(
        self, table: str, query: str, fields: Sequence[str], matches: Callable[[_Record], bool] = lambda _: True
    ) -> _Records:
        """All records of a query. Raises FilterIgnoredError for one that does not match."""
        records: dict[str, _Record] = {}
        totals: set[int] = set()
        offset = 0
        for _ in range(MAX_PAGES):
            paging = {"sysparm_query": query, "sysparm_limit": str(_PAGE), "sysparm_offset": str(offset)}
            # With links to other pages, a long query is refused as soon as it has a second page.
            paging["sysparm_suppress_pagination_header"] = "true"
            answer = await self._http.request("GET", f"/api/now/table/{table}", paging | _with_labels(fields))
            page = [_flat(each) for each in self._list(answer.content)]
            # A record without any readable field is hidden, like one that is left out.
            readable = [record for record in page if record.get("sys_id")]
            if not all(map(matches, readable)):
                raise self._filter_ignored(table)
            records |= {record["sys_id"]: record for record in readable}
            # A page is short because records are hidden, or because the server has a lower limit. This misses none.
            offset += len(page) or _PAGE
            total = answer.headers.get("X-Total-Count", "")
            if total.isdecimal():
                totals.add(int(total))
            is_last_page = offset >= int(total) if total.isdecimal() else not page
            if is_last_page:
                return _Records(list(records.values()), complete=totals <= {len(records)})
        msg = f"{self._http.host} returns more than {MAX_PAGES} pages of {table}: let the account read that table"
        raise UnreachableError(msg)

    def _filter_ignored(self, table: str) -> FilterIgnoredError:
        return FilterIgnoredError(
            f"{self._http.host} ignores a filter on the table {table}: let the account query its fields, and check "
            "spec.fields"
        )

    def _list(self, content: Any) -> list[dict[str, Any]]:
        return self._http.objects(at(content, "result"), "a list of records")

    def _raw_result(self, content: Any) -> dict[str, Any]:
        result = at(content, "result")
        if isinstance(result, list) and len(result) == 1:
            (result,) = result
        return self._http.objects([result], "a record")[0]

    def _result(self, content: Any) -> _Record:
        return _flat(self._raw_result(content))

    def _ticket(self, record: _Record) -> Ticket:
        sys_id, number = record.get("sys_id", ""), record.get("number", "")
        if not _SYS_ID.fullmatch(sys_id) or not _NUMBER.fullmatch(number):
            raise self._http.unexpected("the sys_id and number of the ticket")
        key = key_in(record.get("short_description", ""))
        return Ticket(sys_id, number, f"{self._http.url}/{_TABLE}.do?sys_id={sys_id}", key)

    def _time(self, text: str) -> datetime | None:
        try:
            return datetime.strptime(text, "%Y-%m-%d %H:%M:%S").replace(tzinfo=UTC) if text else None
        except ValueError:
            msg = f"{self._http.host} returns {text[:40]!r} instead of a time: check spec.fields.start and end"
            raise FieldsError(msg) from None


def _objects_in(value: object) -> Iterator[Mapping[str, Any]]:
    """The JSON objects in a list, or in a list of lists."""
    for item in value if isinstance(value, list) else ():
        yield from (each for each in (item if isinstance(item, list) else [item]) if isinstance(each, dict))


def _obstacles(state: str, transitions: Sequence[Mapping[str, Any]]) -> tuple[str, ...]:
    """Why none of the transitions to a state is available. Empty if one is, or if none is described."""
    ways = [each for each in transitions if normalized(str(each.get("to_state"))) == normalized(state)]
    if not ways or any(each.get("transition_available") is not False for each in ways):
        return ()
    failed = [each for way in ways for each in _objects_in(way.get("conditions")) if each.get("passed") is False]
    names = [condition.get("name") for condition in _objects_in([each.get("condition") for each in failed])]
    return tuple(f"the condition {name!r}" for name in dict.fromkeys(map(str, names))) or ("its change model",)


def _with_labels(fields: Sequence[str]) -> dict[str, str]:
    return {
        "sysparm_fields": ",".join(fields),
        "sysparm_display_value": "all",
        "sysparm_exclude_reference_link": "true",
    }


def _flat(record: Mapping[str, Any]) -> _Record:
    """The stored values, in which times are in UTC, and the label of the state as ``state.label``."""
    values = {name: field.get("value") if isinstance(field, dict) else field for name, field in record.items()}
    if isinstance(state := record.get("state"), dict):
        values["state.label"] = state.get("display_value")
    return {name: "" if value is None else str(value) for name, value in values.items()}


def _time_text(time: datetime | None) -> str:
    return f"{time.astimezone(UTC):%Y-%m-%d %H:%M:%S}" if time else ""


def _fitted(*paragraphs: str) -> str:
    """Plain text that says so if it had to be cut."""
    text = _plain("\n".join(filter(None, paragraphs)))
    return text if len(text) < MAX_TEXT else text[: MAX_TEXT - len(_CUT)] + _CUT


def _plain(text: str) -> str:
    """Text that stays text: journals show what is in [code] as HTML, and a value with javascript: can be a script."""
    return _ACTIVE_TEXT.sub(" ", text)[:MAX_TEXT]
