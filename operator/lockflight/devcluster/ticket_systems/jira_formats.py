"""Formats the issues of the simulated Jira as its two APIs show them: the platform's, and Service Management's."""

from collections.abc import Collection, Mapping
from datetime import datetime
from typing import Any, Final

from lockflight.devcluster.ticket_systems.jira import (
    APPROVALS,
    FIELDS,
    REQUEST_TYPE,
    SERVICE_DESK,
    Issue,
    Jira,
    account_id,
    approval_name,
    option_id,
    project_of,
    status_of,
)
from lockflight.devcluster.ticket_systems.jira_workflows import CATEGORIES
from lockflight.devcluster.ticket_systems.stand_in import RefusalError

Json = dict[str, Any]

_CATEGORIES: Final = {"new": (2, "To Do"), "indeterminate": (4, "In Progress"), "done": (3, "Done")}


class Formats:
    """With ``documents``, long texts are in the Atlassian Document Format, as in version 3 of the platform's API."""

    def __init__(self, site: Jira, url: str, *, documents: bool = False, english: bool = False) -> None:
        self._site, self._url, self._documents = site, url, documents
        self._translations = {} if english else site.translations

    def translated(self, name: str) -> str:
        return self._translations.get(name, name)

    def status(self, name: str) -> Json:
        return status(name) | {"name": self.translated(name)}

    def user(self, name: str) -> Json:
        person = self._site.people.get(name, {})
        email = person.get("email")
        shown = {"accountId": account_id(name), "displayName": name.title(), "active": person.get("active", True)}
        return shown | ({"emailAddress": email} if email else {})

    def issue(self, issue: Issue, wanted: Collection[str]) -> Json:
        project_id, project = project_of(issue)
        fields = {
            **{name: self._value(name, issue["fields"].get(name)) for name in self._site.field_names},
            "status": self.status(status_of(issue)),
            "resolution": {"name": self.translated(issue["resolution"])} if issue.get("resolution") else None,
            "project": {"id": project_id, "key": project},
            "issuetype": {"id": "10002", "name": "[System] Change"},
            "created": issue["created"],
            "updated": issue["updated"],
            **dict.fromkeys(("reporter", "creator"), self.user(issue["reporter"])),
            "attachment": [self.attachment(file) for file in issue["attachments"]],
            "comment": {
                "comments": [self.comment(each) for each in issue["comments"]],
                "total": len(issue["comments"]),
            },
            APPROVALS: [self.approval(approval) for approval in issue["approvals"]] or None,
        }
        everything = "*all" in wanted or "*navigable" in wanted
        return {
            "id": issue["id"],
            "key": issue["keys"][-1],
            "self": f"{self._url}/rest/api/2/issue/{issue['id']}",
            "fields": {name: value for name, value in fields.items() if everything or name in wanted},
        }

    def attachment(self, file: Mapping[str, Any]) -> Json:
        link = f"{self._url}/rest/api/2/attachment/content/{file['id']}"
        shown = {name: value for name, value in file.items() if name != "public"}
        return shown | {"author": self.user(file["author"]), "content": link}

    def comment(self, comment: Mapping[str, Any]) -> Json:
        shown = {"id": comment["id"], "created": comment["created"], "jsdPublic": comment["public"]}
        return shown | {"author": self.user(comment["author"]), "body": self._text(comment["body"])}

    def history(self, entry: Mapping[str, Any]) -> Json:
        name = entry["field"]
        item = {"field": FIELDS[name].name if "_" in name else name, "fieldId": name}
        item |= {f"{side}String": entry[side] for side in ("from", "to") if entry[side]}
        return {"id": entry["id"], "author": self.user(entry["author"]), "created": entry["created"], "items": [item]}

    def request(self, issue: Issue) -> Json:
        key = issue["keys"][-1]
        return {
            "issueId": issue["id"],
            "issueKey": key,
            "requestTypeId": REQUEST_TYPE,
            "serviceDeskId": SERVICE_DESK,
            "createdDate": date(issue["created"]),
            "reporter": self.user(issue["reporter"]),
            "requestFieldValues": [
                {"fieldId": name, "label": field.name, "value": self._value(name, issue["fields"].get(name))}
                for name, field in FIELDS.items()
                if field.in_form
            ],
            "currentStatus": request_status(*issue["statuses"][-1]),
            "_links": {"web": f"{self._url}/servicedesk/customer/portal/1/{key}", "agent": f"{self._url}/browse/{key}"},
        }

    def approval(self, approval: Mapping[str, Any]) -> Json:
        decisions = approval["decisions"].items()
        return {
            "id": approval["id"],
            # No source says whether this name follows the request's language, so here it does not.
            "name": self._site.translations.get(approval_name(approval), approval_name(approval)),
            "finalDecision": approval["final"],
            "canAnswerApproval": False,
            "approvers": [{"approver": self.user(name), "approverDecision": said} for name, said in decisions],
            **{f"{name}Date": date(approval[name]) for name in ("created", "completed") if name in approval},
        }

    def request_comment(self, comment: Mapping[str, Any]) -> Json:
        return {**comment, "author": self.user(comment["author"]), "created": date(comment["created"])}

    def request_attachment(self, file: Mapping[str, Any]) -> Json:
        shown = {name: file[name] for name in ("filename", "mimeType", "size")}
        links = {"content": self.attachment(file)["content"]}
        return shown | {"author": self.user(file["author"]), "created": date(file["created"]), "_links": links}

    def text_of(self, value: object) -> object:
        """A long text that a client has sent."""
        if not self._documents or value is None:
            return value
        if not isinstance(value, dict) or value.get("type") != "doc":
            raise RefusalError(400, "Operation value must be an Atlassian Document")
        # What is text in a document is not markup.
        return "{noformat}" + _plain(value).replace("{noformat}", "") + "{noformat}"

    def _text(self, text: str) -> object:
        paragraph = {"type": "paragraph", "content": [{"type": "text", "text": text.replace("{noformat}", "")}]}
        return {"type": "doc", "version": 1, "content": [paragraph]} if self._documents else text

    def _value(self, name: str, value: Any) -> object:
        if value is None or name in {"summary", "labels"}:
            return value
        if FIELDS[name].options:
            chosen = value if isinstance(value, list) else [value]
            options = [{"value": each, "id": option_id(name, each)} for each in chosen]
            return options if isinstance(value, list) else options[0]
        return self._text(value) if FIELDS[name].type == "string" else value


def status(name: str) -> Json:
    key = CATEGORIES.get(name, "indeterminate")
    number = list(CATEGORIES).index(name) if name in CATEGORIES else 99
    category = {"id": _CATEGORIES[key][0], "key": key, "name": _CATEGORIES[key][1]}
    return {"id": str(10_100 + number), "name": name, "statusCategory": category}


def request_status(name: str, at: str) -> Json:
    return {"status": name, "statusCategory": CATEGORIES.get(name, "indeterminate").upper(), "statusDate": date(at)}


def date(text: str) -> Json:
    time = datetime.fromisoformat(text)
    millis = round(time.timestamp() * 1000)
    return {
        "iso8601": f"{time:%Y-%m-%dT%H:%M:%S%z}",
        "jira": text,
        "friendly": f"{time:%d/%b/%y}",
        "epochMillis": millis,
    }


def _plain(node: Mapping[str, Any]) -> str:
    between = "\n" if node.get("type") == "doc" else ""
    own = "\n" if node.get("type") == "hardBreak" else node.get("text", "")
    return f"{own}{between.join(_plain(child) for child in node.get('content', ()))}"
