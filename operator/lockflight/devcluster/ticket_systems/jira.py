"""Simulates a Jira Service Management project in memory: its issues, with the workflow and the fields of a change.

``jira_api.py`` serves it over HTTP, so that the connector can be tried and tested without a real Jira.
"""

import base64
import copy
import hashlib
import re
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple
from zoneinfo import ZoneInfo

from lockflight.devcluster.ticket_systems.jira_workflows import PRESENT, Transition
from lockflight.devcluster.ticket_systems.stand_in import USER, Clock, Instance, RefusalError, system_clock

Issue = dict[str, Any]

PROJECT: Final = "ITSM"
PROJECT_ID: Final = "10000"
SERVICE_DESK: Final = "1"
REQUEST_TYPE: Final = "25"
CAB: Final = "CAB Approval"
SITE_ZONE: Final = ZoneInfo("Australia/Sydney")
"""Times are shown, and read in JQL, in the account's zone."""
MAX_SUMMARY: Final = 255
MAX_TEXT: Final = 32_767


class Field(NamedTuple):
    name: str
    type: str
    options: tuple[str, ...] = ()
    in_form: bool = True
    """Whether the request type has it. Only such fields can be set when a request is created."""


CHANGE_TYPE, FLAGGED, APPROVALS = "customfield_10005", "customfield_10021", "customfield_10027"
PLANNED_START, PLANNED_END = "customfield_10052", "customfield_10053"
FIELDS: Final = {
    "summary": Field("Summary", "string"),
    "description": Field("Description", "string"),
    "labels": Field("Labels", "array", in_form=False),
    CHANGE_TYPE: Field("Change type", "option", ("Standard", "Normal", "Emergency")),
    "customfield_10006": Field("Change risk", "option", ("Critical", "High", "Medium", "Low")),
    "customfield_10007": Field("Change reason", "option", ("Repair", "Upgrade", "Maintenance", "New functionality")),
    "customfield_10008": Field("Actual start", "datetime", in_form=False),
    "customfield_10009": Field("Actual end", "datetime", in_form=False),
    "customfield_10049": Field("Implementation plan", "string"),
    "customfield_10050": Field("Backout plan", "string"),
    "customfield_10051": Field("Test plan", "string"),
    PLANNED_START: Field("Planned start", "datetime"),
    PLANNED_END: Field("Planned end", "datetime"),
    FLAGGED: Field("Flagged", "array", ("Impediment",), in_form=False),
}
"""The IDs of custom fields differ from site to site."""

_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?([+-]\d\d:?\d\d|Z)")
_VERBATIM: Final = re.compile(r"\{noformat\}.*?\{noformat\}|\\.", re.DOTALL | re.IGNORECASE)
_MARKUP: Final = re.compile(r"\[[^\]\n]+\]|\{[a-z]+[^}\n]*\}|![^!\s]+!|^h[1-6]\. ", re.MULTILINE)


def jira_time(time: datetime) -> str:
    local = time.astimezone(SITE_ZONE)
    return f"{local:%Y-%m-%dT%H:%M:%S}.{local.microsecond // 1000:03}{local:%z}"


def account_id(name: str) -> str:
    return hashlib.sha256(name.encode()).hexdigest()[:24]


class Jira(Instance):
    """A site with one project.

    Those in a request's field Approvers are asked, whatever their groups (the OpenAPI file, ApprovalConfiguration).
    """

    def __init__(self, clock: Clock = system_clock) -> None:
        super().__init__(clock)
        self.issues: dict[str, Issue] = {}
        self.people: dict[str, dict[str, Any]] = {}
        self._state: dict[str, Any] = {"issues": self.issues, "people": self.people, "count": 0}
        self.search_lag = timedelta(0)
        """How long a search does not see a write."""
        self.workflow = PRESENT
        self.default_approvers: str | None = CAB
        """The group whose members an automation adds to Approvers. Without approvers, there is no approval record."""
        self.translations: Mapping[str, str] = {}
        """The language of the connector's account."""
        self.field_names = {name: field.name for name, field in FIELDS.items()}
        """Administrators can rename a field, or take it away."""
        self.customers: set[str] = set()
        """People without a license."""
        self.groups = {CAB}
        self.may_browse_users = True
        """The account's global permission "Browse users and groups"."""
        self._earlier: dict[str, list[tuple[datetime, Issue | None]]] = {}
        self.add_person(USER, email=USER)

    def next_id(self) -> str:
        self._state["count"] += 1
        return str(10_000 + self._state["count"])

    def issue(self, id_or_key: str) -> Issue:
        """Return an issue by its ID or key, also by the key that it had before it was moved."""
        by_key = (issue for issue in self.issues.values() if id_or_key.upper() in issue["keys"])
        found = self.issues.get(id_or_key) or next(by_key, None)
        if found is None:
            raise RefusalError(404, "Issue does not exist or you do not have permission to see it.")
        return found

    def indexed(self, reconciled: Iterable[str] = ()) -> list[Issue]:
        """The issues as a search sees them."""
        seen_until, current = self.clock() - self.search_lag, set(reconciled)
        issues = []
        for issue_id, issue in self.issues.items():
            earlier = () if issue_id in current else self._earlier.get(issue_id, ())
            issues.append(next((before for at, before in earlier if at > seen_until), issue))
        return [issue for issue in issues if issue is not None]

    def create(self, values: Mapping[str, Any], reporter: str = USER) -> Issue:
        if not values.get("summary"):
            raise RefusalError(400, "Please provide a value for required field 'Summary'", {"summary": "required"})
        fields, issue_id, now = self._accepted(values), self.next_id(), jira_time(self.clock())
        issue: Issue = {
            "id": issue_id,
            "keys": [f"{PROJECT}-{int(issue_id) - 10_000}"],
            "fields": {"labels": [], **fields},
            "reporter": reporter,
            "created": now,
            "updated": now,
            "statuses": [[next(iter(self.workflow.statuses)), now]],
            "properties": {},
            **{name: [] for name in ("comments", "attachments", "approvals", "changelog")},
        }
        self.issues[issue_id] = issue
        self._earlier[issue_id] = [(self.clock(), None)]
        self._ask(issue)
        return issue

    def edit(self, issue: Issue, values: Mapping[str, Any], author: str = USER) -> None:
        for name, value in self._accepted(values).items():
            if issue["fields"].get(name) != value:
                self._log(issue, author, name, issue["fields"].get(name), value)
                issue["fields"][name] = value

    def transitions(self, issue: Issue) -> list[Transition]:
        standard = issue["fields"].get(CHANGE_TYPE) == "Standard"
        possible = [each for each in self.workflow.transitions if status_of(issue) in each.sources]
        return [each for each in possible if standard or not each.only_standard]

    def transition(self, issue: Issue, transition_id: object) -> None:
        target = next((each.target for each in self.transitions(issue) if each.id == str(transition_id)), None)
        if target is None:
            raise RefusalError(400, f"Transition id '{transition_id}' is not valid for this issue.")
        self._enter(issue, target, USER)

    def comment(self, issue: Issue, body: object, author: str = USER, *, public: bool = True) -> dict[str, Any]:
        if not isinstance(body, str) or not body.strip() or len(body) > MAX_TEXT:
            raise RefusalError(400, "Comment body is not valid", {"comment": f"1 to {MAX_TEXT} characters"})
        self._touch(issue)
        comment = {"id": self.next_id(), "body": body, "author": author, "created": issue["updated"], "public": public}
        issue["comments"].append(comment)
        return comment

    def attach(
        self, issue: Issue, name: str, content_type: str, content: bytes, *, public: bool = False
    ) -> dict[str, Any]:
        """Attach a file. What is added with the platform's API is internal (andygrunwald/go-jira#616)."""
        self._log(issue, USER, "attachment", None, name)
        file = {"id": self.next_id(), "filename": name, "mimeType": content_type, "size": len(content)}
        file |= {"created": issue["updated"], "author": USER, "content": base64.b64encode(content).decode()}
        issue["attachments"].append(file | {"public": public})
        return file

    def shown_to(self, number: str, person: str) -> list[str]:
        """The comments, and the names of the attachments. Customers only get public ones (Service Management's
        reference, GET /request/{issueIdOrKey}/attachment)."""
        issue, is_agent = self.issue(number), person not in self.customers
        entries = (*issue["comments"], *issue["attachments"])
        return [each.get("body") or each["filename"] for each in entries if is_agent or each.get("public")]

    def move(self, number: str, project: str) -> str:
        """Move an issue to another project. Returns its new key."""
        issue = self.issue(number)
        key = f"{project}-{self.next_id()}"
        self._log(issue, USER, "key", issue["keys"][-1], key)
        issue["keys"].append(key)
        return key

    def active_markup(self, number: str) -> list[str]:
        """The links, mentions, images, macros, and headings that Jira would render in the issue's texts."""
        fields = self.issue(number)["fields"]
        texts = [
            fields.get(name) or "" for name, field in FIELDS.items() if field.type == "string" and name != "summary"
        ]
        return [found for text in texts + self.comments(number) for found in _MARKUP.findall(_VERBATIM.sub("", text))]

    def add_person(self, name: str, *, groups: Iterable[str] = (), email: str | None = None) -> None:
        self.people[name] = {"groups": list(groups), "email": email}
        self.groups.update(self.people[name]["groups"])

    def set_member(self, person: str, group: str, *, member: bool = True) -> None:
        others = [each for each in self.people[person]["groups"] if each != group]
        self.people[person]["groups"] = [*others, group] if member else others
        self.groups.add(group)

    def members(self, group: str) -> list[str]:
        return [name for name, person in self.people.items() if group in person["groups"]]

    def add_approver(self, number: str, person: str) -> None:
        issue = self.issue(number)
        issue.setdefault("approvers", []).append(person)
        if self.asked(number):
            issue["approvals"][-1]["decisions"].setdefault(person, "pending")
        else:
            self._ask(issue)

    def numbers(self) -> list[str]:
        return [issue["keys"][-1] for issue in self.issues.values()]

    def raise_ticket(self, title: str, person: str) -> str:
        key: str = self.create({"summary": title, CHANGE_TYPE: {"value": "Normal"}}, person)["keys"][-1]
        self.request_approval(key)
        return key

    def request_approval(self, number: str) -> None:
        issue = self.issue(number)
        for status in ("Planning", list(self.workflow.approvals)[-1]):
            self._enter(issue, status, issue["reporter"])

    def asked(self, number: str) -> list[str]:
        issue = self.issue(number)
        is_asking = issue["approvals"] and approval_name(issue["approvals"][-1]) == status_of(issue)
        decisions = issue["approvals"][-1]["decisions"] if is_asking else {}
        return [person for person, decision in decisions.items() if decision == "pending"]

    def approve(self, number: str, person: str) -> None:
        issue, approval = self._decide(number, person, "approved")
        if list(approval["decisions"].values()).count("approved") >= self.approvals_needed:
            self._enter(issue, self.workflow.approvals[status_of(issue)], person)
            approval.update(final="approved", completed=issue["updated"])

    def reject(self, number: str, person: str, comment: str = "") -> None:
        issue, approval = self._decide(number, person, "declined")
        if comment:
            self.comment(issue, comment, person)
        self._enter(issue, "Declined", person)
        approval.update(final="declined", completed=issue["updated"])

    def hold(self, number: str, *, held: bool = True) -> None:
        self.edit(self.issue(number), {FLAGGED: [{"value": "Impediment"}] if held else None})

    def reschedule(self, number: str, start: datetime, end: datetime) -> None:
        self.edit(self.issue(number), {PLANNED_START: jira_time(start), PLANNED_END: jira_time(end)})

    def set_state(self, number: str, state: str) -> None:
        self._enter(self.issue(number), state, USER)

    def delete(self, number: str) -> None:
        del self.issues[self.issue(number)["id"]]

    def state(self, number: str) -> str:
        return status_of(self.issue(number))

    def title(self, number: str) -> str:
        return str(self.issue(number)["fields"].get("summary", ""))

    def description(self, number: str) -> str:
        return str(self.issue(number)["fields"].get("description") or "")

    def comments(self, number: str) -> list[str]:
        return [comment["body"] for comment in self.issue(number)["comments"]]

    def attachments(self, number: str) -> list[tuple[str, bytes]]:
        return [(file["filename"], base64.b64decode(file["content"])) for file in self.issue(number)["attachments"]]

    def stored(self) -> dict[str, Any]:
        return self._state

    def _accepted(self, values: Mapping[str, Any]) -> dict[str, Any]:
        accepted, errors = {}, {}
        for name, value in values.items():
            try:
                accepted[name] = _stored_value(name, value)
            except ValueError as error:
                errors[name] = str(error)
        if errors:
            raise RefusalError(400, " ".join(errors.values()), errors)
        return {name: value for name, value in accepted.items() if name not in self.faults.dropped_fields}

    def _decide(self, number: str, person: str, decision: str) -> tuple[Issue, dict[str, Any]]:
        """Record a person's decision. Unless it ends the approval, the issue's time of update stays the same."""
        if person not in self.asked(number):
            raise RefusalError(403, f"{person} is not asked to approve {number}, which is in {self.state(number)}")
        issue = self.issue(number)
        issue["approvals"][-1]["decisions"][person] = decision
        return issue, issue["approvals"][-1]

    def _enter(self, issue: Issue, status: str, author: str) -> None:
        self._log(issue, author, "status", status_of(issue), status)
        issue["statuses"].append([status, issue["updated"]])
        self._ask(issue)

    def _ask(self, issue: Issue) -> None:
        if status_of(issue) not in self.workflow.approvals:
            return
        board = self.members(self.default_approvers) if self.default_approvers else ()
        if decisions := dict.fromkeys((*board, *issue.get("approvers", ())), "pending"):
            approval = {"id": self.next_id(), "created": issue["updated"], "final": "pending", "decisions": decisions}
            issue["approvals"].append(approval | {"name": status_of(issue)})

    def _log(self, issue: Issue, author: str, field: str, before: object, after: object) -> None:
        self._touch(issue)
        entry = {"id": self.next_id(), "author": author, "created": issue["updated"], "field": field}
        issue["changelog"].append(entry | {"from": before and str(before), "to": after and str(after)})

    def _touch(self, issue: Issue) -> None:
        if self.search_lag:
            self._earlier.setdefault(issue["id"], []).append((self.clock(), copy.deepcopy(issue)))
        issue["updated"] = jira_time(self.clock())


def project_of(issue: Issue) -> tuple[str, str]:
    """The ID and the key of its project."""
    key = issue["keys"][-1].partition("-")[0]
    return PROJECT_ID if key == PROJECT else "10001", key


def status_of(issue: Issue) -> str:
    return str(issue["statuses"][-1][0])


def approval_name(approval: Mapping[str, Any]) -> str:
    """Return an approval's name, which is the status in which it was asked for."""
    return str(approval.get("name", "Authorize"))


def option_id(name: str, option: str) -> str:
    return f"{name[-3:]}{FIELDS[name].options.index(option)}"


def _stored_value(name: str, value: object) -> object:
    field = FIELDS.get(name)
    if field is None:
        msg = f"Field '{name}' cannot be set. It is not on the appropriate screen, or unknown."
        raise ValueError(msg)
    match field.type, value:
        case _, None if name != "summary":
            return None
        case "string", str(text) if name == "summary" and len(text) <= MAX_SUMMARY and not set(text) & {"\n", "\r"}:
            return text
        case "string", str(text) if name != "summary" and len(text) <= MAX_TEXT:
            return text
        case "datetime", str(text) if _TIME.fullmatch(text):
            return jira_time(datetime.fromisoformat(text))
        case "option", dict(chosen):
            return _option(name, chosen)
        case "array", list(items) if field.options:
            return [_option(name, item) for item in items]
        case "array", list(items) if all(isinstance(item, str) and re.fullmatch(r"\S{1,255}", item) for item in items):
            return sorted(set(items))
    msg = f"The value of '{field.name}' is not valid."
    raise ValueError(msg)


def _option(name: str, chosen: object) -> str:
    for option in FIELDS[name].options:
        if chosen in ({"value": option}, {"id": option_id(name, option)}):
            return option
    msg = f"Specify a valid 'id' or 'value' for {FIELDS[name].name}."
    raise ValueError(msg)
