"""Implements the TicketSystem port for Jira Service Management in Atlassian's cloud. A ticket is a customer request.

Searches use an index that can be minutes behind. So tickets are read with ``reconcileIssues``, and a ticket whose ID is
not known is also looked for by the numbers that the index lacks.
"""

import re
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final

import aiohttp

from lockflight.adapters.answers import Answer
from lockflight.adapters.tickets.http import BadRequestError, Http
from lockflight.adapters.tickets.jira_fields import Fields, verbatim
from lockflight.adapters.tickets.jira_workflow import Workflow
from lockflight.adapters.tickets.states import MAX_MOVES, is_failure, normalized
from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changesystem import ChangeSystemSpec, JiraSettings
from lockflight.api.schema import map_at
from lockflight.api.tickets import TicketApproval, TicketStage
from lockflight.ports.errors import BusyError, GoneError, NotSentError, PortError, RefusedError, UnreachableError
from lockflight.ports.operator import Clock
from lockflight.ports.tickets import (
    Attachment,
    BlackoutList,
    Draft,
    FieldsError,
    FilterIgnoredError,
    LoginError,
    Members,
    MovedError,
    Reading,
    Step,
    Ticket,
    Vote,
    key_in,
)

MAX_PAGES: Final = 200
MAX_GAP: Final = 50
"""So many numbers in a row without an issue are taken as the end of a project."""

_API: Final = "/rest/api/2"
_DESK: Final = "/rest/servicedeskapi"
_KEY: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,40}-[0-9]{1,18}")
_ID: Final = re.compile(r"[0-9]{1,18}")
_GROUP_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_IN_ENGLISH: Final = {"Accept-Language": "en-US", "X-Force-Accept-Language": "true"}
_NOT_CARRIED_OUT: Final = ("won't do", "declined", "rejected", "canceled", "cancelled", "duplicate")
"""The resolutions that mean that a request was not carried out."""
_MAX_ENDINGS: Final = 5000
_SITE_FOR: Final = timedelta(minutes=10)
_CLOCK_DIFFERENCE: Final = timedelta(minutes=10)

_Json = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class _Site:
    project_id: str
    project_key: str
    fields: Fields
    workflow: Workflow
    read_at: datetime


class Jira:
    """Implements TicketSystem, HasGroups, and HasPublicComments."""

    batch_size = 50
    """The limit of ``reconcileIssues``."""

    def __init__(self, spec: ChangeSystemSpec, settings: JiraSettings, http: Http, clock: Clock) -> None:
        self._spec = spec
        self._settings = settings
        self._http = http
        self._clock = clock
        self._known_site: _Site | None = None
        self._unsearchable: set[str] = set()
        self._endings: dict[tuple[str, str], str | None] = {}
        """By issue and the time of its last update: the last state in which it was not done."""

    async def close(self) -> None:
        """Close the connections."""
        await self._http.close()

    async def ping(self) -> None:
        """Read the service desk."""
        await self._service_desk()

    async def blackouts(self) -> BlackoutList:
        """Jira's API does not offer its freeze windows."""
        return BlackoutList(())

    async def _service_desk(self) -> _Json:
        try:
            return await self._get(f"{_DESK}/servicedesk/{self._settings.service_desk_id}")
        except GoneError as error:
            msg = f"{error}: check spec.jira.serviceDeskId, and make the account an agent of the service project"
            raise RefusedError(msg) from None

    async def _site(self) -> _Site:
        now = self._clock.now()
        if self._known_site is None or now - self._known_site.read_at > _SITE_FOR:
            desk = await self._service_desk()
            project_id, key = str(desk.get("projectId")), str(desk.get("projectKey"))
            if not _ID.fullmatch(project_id) or not _KEY.fullmatch(f"{key}-1"):
                raise self._http.unexpected("the project of the service desk")
            fields = self._http.objects((await self._request("GET", f"{_API}/field")).content, "the fields")
            workflow = Workflow(self._spec, await self._statuses(project_id))
            self._known_site = _Site(project_id, key, Fields(self._spec, fields), workflow, now)
        return self._known_site

    async def _statuses(self, project_id: str) -> list[_Json]:
        """Those of all issue types: in English, and then in the account's language."""
        statuses: list[_Json] = []
        for headers in (_IN_ENGLISH, None):
            answer = await self._http.request("GET", f"{_API}/project/{project_id}/statuses", headers=headers)
            for issue_type in self._http.objects(answer.content, "the issue types"):
                statuses += self._http.objects(issue_type.get("statuses"), "the statuses")
        return statuses

    # Writing

    async def create(self, draft: Draft) -> Ticket:
        """Create a request with the fields that its request type has. ``fill`` adds the others."""
        settings = self._settings
        request_type = getattr(settings.request_types, draft.type.value.lower(), None) or settings.request_type_id
        try:
            values = (await self._site()).fields.values(draft)
            form = await self._get(f"{_DESK}/servicedesk/{settings.service_desk_id}/requesttype/{request_type}/field")
            fields = self._http.objects(form.get("requestTypeFields"), "the fields of the request type")
        except GoneError as error:
            msg = f"{error}: check spec.jira.requestTypeId and requestTypes"
            raise RefusedError(msg) from None
        except BusyError:
            raise
        except UnreachableError as error:
            raise NotSentError(str(error)) from None
        offered = {each.get("fieldId") for each in fields if each.get("visible") is not False}
        if not offered & {"summary", "description"}:
            msg = f"request type {request_type} has no field Summary, by which the ticket is found again: add it"
            raise FieldsError(msg)
        body = {
            "serviceDeskId": settings.service_desk_id,
            "requestTypeId": request_type,
            "requestFieldValues": {field: value for field, value in values.items() if field in offered},
        }
        created = self._object((await self._request("POST", f"{_DESK}/request", body=body)).content)
        return self._ticket({"id": created.get("issueId"), "key": created.get("issueKey")})

    async def fill(self, ticket: Ticket, draft: Draft) -> None:
        """Write the fields that the ticket lacks. Automation may replace values, such as the risk.

        Unless the plan is public, what the description leaves out becomes an internal comment.
        """
        fields = (await self._site()).fields
        values = fields.values(draft)

        async def lacking() -> dict[str, object]:
            present = map_at(await self._issue(ticket.id, list(values)), "fields")
            return {field: value for field, value in values.items() if not present.get(field)}

        if missing := await lacking():
            cause = ""
            try:
                await self._request("PUT", f"{_API}/issue/{ticket.id}", body={"fields": missing})
            except BadRequestError as error:
                cause = f"; {error}"
            if missing := await lacking():
                msg = (
                    f"{self._http.host} does not keep the fields {', '.join(map(fields.describe, missing))} of "
                    f"{ticket.number}: put them on the edit screen, or correct spec.fields and spec.extraFields{cause}"
                )
                raise FieldsError(msg)
        if not self._settings.shows_plan:
            await self.comment(ticket, f"{draft.key}-plan", draft.description)

    async def attach(self, ticket: Ticket, attachment: Attachment) -> datetime:
        """Attach a file, unless there is one of that name."""

        def form() -> aiohttp.FormData:
            data = aiohttp.FormData()
            data.add_field("file", attachment.content, filename=attachment.name, content_type=attachment.content_type)
            return data

        files = await self._files(ticket, attachment.name)
        if not files:
            # Only the API of Service Management says who sees a file.
            path = f"{_DESK}/servicedesk/{self._settings.service_desk_id}/attachTemporaryFile"
            answer = await self._request("POST", path, upload=form, headers={"X-Atlassian-Token": "no-check"})
            uploaded = self._http.objects(self._object(answer.content).get("temporaryAttachments"), "the upload")
            body = {
                "temporaryAttachmentIds": [each.get("temporaryAttachmentId") for each in uploaded],
                "public": attachment.for_approvers and self._settings.shows_plan,
            }
            await self._request("POST", f"{_DESK}/request/{ticket.id}/attachment", body=body)
            # That answer has the time in another format, which may be less exact.
            files = await self._files(ticket, attachment.name)
        created = self._time(files[0].get("created")) if files else None
        if created is None:
            raise self._http.unexpected("the time of the attachment")
        return created

    async def attachment_times(self, ticket: Ticket, name: str) -> Sequence[datetime]:
        """When each file of that name was attached."""
        return list(filter(None, (self._time(each.get("created")) for each in await self._files(ticket, name))))

    async def _files(self, ticket: Ticket, name: str) -> list[dict[str, Any]]:
        present = map_at(await self._issue(ticket.id, ["attachment"]), "fields").get("attachment") or []
        return [each for each in self._http.objects(present, "attachments") if each.get("filename") == name]

    async def comment(self, ticket: Ticket, key: str, text: str) -> None:
        """Add an internal comment."""
        await self._comment(ticket, key, text, public=False)

    async def comment_for_approvers(self, ticket: Ticket, key: str, text: str) -> None:
        """Add a comment that is public if the plan is."""
        await self._comment(ticket, key, text, public=self._settings.shows_plan)

    async def _comment(self, ticket: Ticket, key: str, text: str, *, public: bool) -> None:
        path = f"{_DESK}/request/{ticket.id}/comment"
        if not any(f"({key})" in str(each.get("body")) for each in await self._values(path)):
            await self._request("POST", path, body={"body": f"{verbatim(text)}\n({key})", "public": public})

    async def move(self, ticket: Ticket, step: Step, outcome: ReviewOutcome | None = None, notes: str = "") -> bool:
        """Move the ticket with the transitions that its workflow offers. The notes are in a comment already."""
        del notes
        # Completed and Failed are final, and until the change is closed, it can still be rolled back.
        step = Step.START if step is Step.FINISH else step
        site, path = await self._site(), f"{_API}/issue/{ticket.id}/transitions"
        workflow, states = site.workflow, site.workflow.states
        for _ in range(MAX_MOVES):
            issue = await self._issue(ticket.id, [*self._reading_fields(site), site.fields.id("type")])
            reading = self._reading(site, issue)
            state = workflow.state(map_at(issue["fields"], "status"))
            change_type = map_at(issue["fields"], site.fields.id("type")).get("value")
            standard = change_type == "Standard" and reading.approval in (None, TicketApproval.APPROVED)
            if states.has_taken(step, state, reading, standard=standard):
                return True
            if step is Step.SUBMIT and state in states.open and not states.is_draft(state):
                msg = (
                    f"people may decide in the state {reading.state}, so the connector does not leave it: move "
                    f"{ticket.number} on by hand, or add that state to spec.states.draft of the ChangeSystem"
                )
                raise RefusedError(msg)
            answer = await self._get(path, {"expand": "transitions.fields"})
            transitions = self._http.objects(answer.get("transitions"), "the transitions")
            is_left_to_people = step is not Step.CANCEL and self._awaits_approval(site, issue, state)
            offered = {} if is_left_to_people else workflow.permitted(step, transitions)
            target = states.next_state(step, state, offered, standard=standard, failed=is_failure(outcome))
            if target is None:
                return step is Step.CLOSE and reading.stage is TicketStage.DONE
            await self._request("POST", path, body=_transition(offered[target], step, outcome))
        return False

    def _awaits_approval(self, site: _Site, issue: _Json, state: str) -> bool:
        """Whether the issue has a pending approval in this state. Any status can have an approval step."""
        pending = (each for each in self._approvals(site, issue) if each.get("finalDecision") == "pending")
        return any(site.workflow.state_named(each["name"]) == state for each in pending)

    # Reading

    async def members(self, group: str) -> Members:
        """The active members of the group with this name or ID."""
        query = {"groupId" if _GROUP_ID.fullmatch(group) else "groupname": group, "maxResults": "50"}
        accounts: list[str] = []
        totals = set()
        for _ in range(MAX_PAGES):
            page = await self._members_page(group, query | {"startAt": str(len(accounts))})
            users = self._http.objects(page.get("values"), "a list of users")
            accounts += [str(each.get("accountId")).casefold() for each in users]
            totals.add(str(page.get("total")))
            if page.get("isLast") is True or not users:
                # If somebody leaves between two pages, another member is on neither.
                is_complete = page.get("isLast") is True and len(totals) == 1
                return Members(dict.fromkeys(accounts, ""), is_complete)
        raise self._too_many_pages()

    async def _members_page(self, group: str, query: Mapping[str, str]) -> _Json:
        try:
            return await self._get(f"{_API}/group/member", query)
        except GoneError:
            msg = f"{self._http.host} has no group {group}: correct spec.members"
            raise GoneError(msg) from None
        except LoginError:
            raise
        except RefusedError as error:
            msg = f'{error}: give the account the global permission "Browse users and groups"'
            raise RefusedError(msg) from None

    async def find(self, key: str, since: datetime) -> Ticket | None:
        """The oldest ticket with the key, among all issues of the project since then, whether indexed or not."""
        site, fields = await self._site(), ["summary", "description", "created", "project"]
        issues: dict[int, _Json] = {}
        floor = 0
        async with aclosing(self._search(f"project = {site.project_id} ORDER BY created DESC", fields)) as newest:
            async for issue in newest:
                if not _is_in(site, issue):
                    raise self._filter_ignored()
                number = int(self._ticket(issue).number.rpartition("-")[2])
                if (self._time(issue["fields"].get("created")) or since) < since - _CLOCK_DIFFERENCE:
                    floor = number
                    break
                issues[number] = issue
        found = [number for number, issue in issues.items() if _mentions(issue, key)]
        if found:
            return self._ticket(issues[min(found)])
        number, last = floor, max(issues, default=floor)
        while (number := number + 1) <= last + MAX_GAP:
            if number not in issues:
                with suppress(GoneError):
                    issue = await self._issue(f"{site.project_key}-{number}", fields)
                    if _mentions(issue, key):
                        return self._ticket(issue)
                    last = max(last, number)
        return None

    async def lookup(self, number: str) -> Ticket | None:
        """The ticket with this key."""
        try:
            issue = await self._issue(number, ["project", "summary"]) if _KEY.fullmatch(number) else None
        except GoneError:
            return None
        if issue is not None and not _is_in(site := await self._site(), issue):
            raise _moved(site, issue)
        return self._ticket(issue) if issue is not None else None

    async def read(self, ids: Sequence[str]) -> Mapping[str, Reading | PortError]:
        """One search, which also has the approvals."""
        site = await self._site()
        issues = await self._issues([each for each in ids if _ID.fullmatch(each)], self._reading_fields(site))
        readings: dict[str, Reading | PortError] = {}
        for each in ids:
            try:
                if each not in issues:
                    msg = f"{self._http.host} does not have the ticket, or hides it from the account"
                    raise GoneError(msg)
                readings[each] = await self._with_ending(site, issues[each], self._reading(site, issues[each]))
            except PortError as error:
                readings[each] = error
        return readings

    async def _with_ending(self, site: _Site, issue: _Json, reading: Reading) -> Reading:
        """Mark a closed request as canceled or rejected if it ended that way, which the older template hides."""
        fields, states = issue["fields"], site.workflow.states
        if site.workflow.state(map_at(fields, "status")) not in states.done or reading.stage is not TicketStage.DONE:
            return reading
        version = reading.ticket.id, str(fields.get("updated"))
        if version not in self._endings:
            history = await self._values(f"{_DESK}/request/{reading.ticket.id}/status")
            history.sort(key=lambda each: str(map_at(each, "statusDate").get("epochMillis")), reverse=True)
            earlier = (site.workflow.state_named(str(each.get("status"))) for each in history)
            if len(self._endings) >= _MAX_ENDINGS:
                self._endings.clear()
            self._endings[version] = next((each for each in earlier if each not in states.done), None)
        if self._endings[version] in states.rejected:
            return replace(reading, approval=TicketApproval.REJECTED)
        resolution = normalized(str(map_at(fields, "resolution").get("name")))
        is_canceled = self._endings[version] in states.canceled or resolution in _NOT_CARRIED_OUT
        return replace(reading, stage=TicketStage.CANCELED) if is_canceled else reading

    async def _issues(self, ids: Sequence[str], fields: Sequence[str]) -> dict[str, _Json]:
        """The issues that exist. Jira may refuse a whole search because one of its IDs does not."""
        issues: dict[str, _Json] = {}
        searchable = [each for each in ids if each not in self._unsearchable]
        for each in self._unsearchable.intersection(ids):
            with suppress(GoneError):
                issues[each] = await self._issue(each, fields)
                self._unsearchable.discard(each)
        if not searchable:
            return issues
        try:
            async with aclosing(self._search(f"id in ({', '.join(searchable)})", fields, searchable)) as found:
                async for issue in found:
                    if str(issue.get("id")) not in searchable:
                        raise self._filter_ignored()
                    issues[str(issue["id"])] = issue
        except BadRequestError:
            if half := len(searchable) // 2:
                return (
                    issues
                    | await self._issues(searchable[:half], fields)
                    | await self._issues(searchable[half:], fields)
                )
            try:
                await self._issue(searchable[0], fields)
            except GoneError:
                self._unsearchable.add(searchable[0])
            else:
                raise
        return issues

    def _reading_fields(self, site: _Site) -> list[str]:
        return [*_required_fields(site), *site.fields.flags(), "resolution", "updated"]

    def _reading(self, site: _Site, issue: _Json) -> Reading:
        fields = map_at(issue, "fields")
        if "project" in fields and not _is_in(site, issue):
            raise _moved(site, issue)
        if missing := [site.fields.describe(name) for name in _required_fields(site) if name not in fields]:
            msg = f"{self._http.host} does not return the fields {', '.join(missing)}: add them to the issue type"
            raise FieldsError(msg)
        status, states, latest = map_at(fields, "status"), site.workflow.states, self._approvals(site, issue)
        state = site.workflow.state(status)
        return Reading(
            ticket=self._ticket(issue),
            state=str(status.get("name")),
            stage=states.stage(state),
            approval=TicketApproval.REJECTED if state in states.rejected else _summary(latest),
            on_hold=state in states.on_hold or any(map(fields.get, site.fields.flags())),
            start=self._time(fields[site.fields.id("start")]),
            end=self._time(fields[site.fields.id("end")]),
            votes=tuple(vote for approval in latest for vote in self._votes(approval)),
            hold_unreadable=site.fields.why_flag_is_unreadable(fields),
        )

    def _approvals(self, site: _Site, issue: _Json) -> list[_Json]:
        """The latest of each name: a request that enters a status again gets another."""
        approvals = self._http.objects(issue["fields"][site.fields.approvals()] or [], "approvals")
        ordered = sorted(approvals, key=lambda each: str(each.get("id")).zfill(20))
        named = (each | {"name": site.workflow.approval_name(str(each.get("name") or ""))} for each in ordered)
        return list({each["name"]: each for each in named}.values())

    def _votes(self, approval: _Json) -> list[Vote]:
        votes = []
        for entry in self._http.objects(approval.get("approvers") or [], "approvers"):
            person, decision = map_at(entry, "approver"), entry.get("approverDecision")
            if decision in ("approved", "declined"):
                vote = Vote(
                    id=f"{approval.get('id')}/{person.get('accountId')}",
                    approves=decision == "approved",
                    account=str(person.get("accountId") or ""),
                    email=str(person.get("emailAddress") or ""),
                    group=str(approval.get("name") or ""),
                    at=self._time(map_at(approval, "completedDate").get("iso8601")),
                    is_active=person.get("active") is not False,
                )
                votes.append(vote)
        return votes

    # Requests

    async def _request(self, method: str, path: str, query: Mapping[str, str] | None = None, **options: Any) -> Answer:
        """Send a request in English, or Jira would translate the names of statuses, fields, and resolutions."""
        headers = _IN_ENGLISH | options.pop("headers", {})
        return await self._http.request(method, path, query, headers=headers, **options)

    async def _get(self, path: str, query: Mapping[str, str] | None = None) -> _Json:
        return self._object((await self._request("GET", path, query)).content)

    async def _issue(self, id_or_key: str, fields: Sequence[str]) -> _Json:
        return await self._get(f"{_API}/issue/{id_or_key}", {"fields": ",".join(fields)})

    async def _search(self, jql: str, fields: Sequence[str], reconcile: Sequence[str] = ()) -> AsyncGenerator[_Json]:
        """The issues of all pages. A page can be short or empty without being the last."""
        body: dict[str, object] = {"jql": jql, "fields": list(fields), "maxResults": 100}
        if reconcile:
            body["reconcileIssues"] = [int(each) for each in reconcile]
        for _ in range(MAX_PAGES):
            page = self._object((await self._request("POST", f"{_API}/search/jql", body=body)).content)
            for issue in self._http.objects(page.get("issues"), "a list of issues"):
                yield issue
            if not page.get("nextPageToken") or page.get("isLast") is True:
                return
            body["nextPageToken"] = page["nextPageToken"]
        raise self._too_many_pages()

    async def _values(self, path: str) -> list[dict[str, Any]]:
        values: list[dict[str, Any]] = []
        start = 0
        for _ in range(MAX_PAGES):
            page = await self._get(path, {"start": str(start), "limit": "100"})
            items = self._http.objects(page.get("values"), "a list")
            values += items
            if page.get("isLastPage") is not False:
                return values
            start += len(items) or 1
        raise self._too_many_pages()

    def _too_many_pages(self) -> UnreachableError:
        return UnreachableError(f"{self._http.host} returns more than {MAX_PAGES} pages for one question")

    def _filter_ignored(self) -> FilterIgnoredError:
        return FilterIgnoredError(
            f"{self._http.host} answers a search with issues that do not match it: check spec.url"
        )

    def _object(self, content: object) -> _Json:
        return self._http.objects([content], "an object")[0]

    def _ticket(self, issue: _Json) -> Ticket:
        issue_id, key = str(issue.get("id")), str(issue.get("key"))
        if not _ID.fullmatch(issue_id) or not _KEY.fullmatch(key):
            raise self._http.unexpected("the ID and key of the ticket")
        summary = str(map_at(issue, "fields").get("summary"))
        return Ticket(issue_id, key, f"{self._spec.url.rstrip('/')}/browse/{key}", key_in(summary))

    def _time(self, value: object) -> datetime | None:
        if value is None:
            return None
        with suppress(ValueError, OverflowError):
            if (time := datetime.fromisoformat(str(value))).tzinfo is not None:
                return time.astimezone(UTC)
        msg = f"{self._http.host} returns {str(value)[:40]!r} instead of a time: check spec.fields.start and end"
        raise FieldsError(msg)


def _required_fields(site: _Site) -> list[str]:
    return ["status", "project", site.fields.id("start"), site.fields.id("end"), site.fields.approvals()]


def _is_in(site: _Site, issue: _Json) -> bool:
    return str(map_at(issue, "fields", "project").get("id")) == site.project_id


def _moved(site: _Site, issue: _Json) -> MovedError:
    return MovedError(f"the ticket is {issue.get('key')}, which is not in the service project {site.project_key}")


def _mentions(issue: _Json, key: str) -> bool:
    return any(key in str(map_at(issue, "fields").get(name)) for name in ("summary", "description"))


def _summary(approvals: Sequence[_Json]) -> TicketApproval | None:
    decisions = {each.get("finalDecision") for each in approvals}
    if "declined" in decisions:
        return TicketApproval.REJECTED
    if not decisions:
        return None
    return TicketApproval.APPROVED if decisions == {"approved"} else TicketApproval.PENDING


def _transition(transition: _Json, step: Step, outcome: ReviewOutcome | None) -> dict[str, object]:
    """The request for a transition, with a resolution if its screen demands one."""
    body: dict[str, object] = {"transition": {"id": transition.get("id")}}
    resolution = map_at(transition, "fields", "resolution")
    if resolution.get("required"):
        allowed = [each.get("name") for each in resolution.get("allowedValues") or () if isinstance(each, dict)]
        fitting = ("Failed", "Won't Do") if is_failure(outcome) else ("Won't Do",) if step is Step.CANCEL else ("Done",)
        if name := next((each for each in fitting if each in allowed), None):
            body["fields"] = {"resolution": {"name": name}}
    return body
