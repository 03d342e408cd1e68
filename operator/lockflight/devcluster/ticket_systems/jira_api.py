"""Serves the simulated Jira of ``jira.py`` through Jira Cloud's REST APIs: /rest/servicedeskapi, and /rest/api."""

import base64
import json
import ssl
import uuid
from collections.abc import Mapping, Sequence
from typing import Any, Final

from aiohttp import web

from lockflight.devcluster.ticket_systems.jira import (
    APPROVALS,
    FIELDS,
    PROJECT,
    PROJECT_ID,
    REQUEST_TYPE,
    SERVICE_DESK,
    SITE_ZONE,
    Issue,
    Jira,
    account_id,
    option_id,
)
from lockflight.devcluster.ticket_systems.jira_formats import Formats, Json, request_status
from lockflight.devcluster.ticket_systems.jql import Query
from lockflight.devcluster.ticket_systems.stand_in import (
    PASSWORD,
    USER,
    RefusalError,
    StandIn,
    has_basic_login,
    json_object,
    whole_number,
)

MAX_PAGE: Final = 100
MAX_PAGE_OF_IDS: Final = 5000
MAX_RECONCILED: Final = 50
MAX_MEMBERS: Final = 50
GATEWAY: Final = "/ex/jira/11111111-2222-3333-4444-555555555555"
"""Stands for the site at api.atlassian.com."""
_DESK: Final = {
    "id": SERVICE_DESK,
    "projectId": PROJECT_ID,
    "projectKey": PROJECT,
    "projectName": "IT Service Management",
}
_REQUEST_TYPE: Final = {"id": REQUEST_TYPE, "name": "Request a change", "serviceDeskId": SERVICE_DESK}

File = tuple[str, str, bytes]
"""Name, media type, and content."""


class JiraStandIn(StandIn[Jira]):
    """Accepts basic login with an API token, and that token as a bearer token."""

    def __init__(self, instance: Jira, port: int = 0, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(instance, port, tls)
        self._temporary: dict[str, File] = {}
        self.token_has_scopes = False
        """Such a token only works at the gateway (sooperset/mcp-atlassian#968)."""

    def routes(self) -> Sequence[web.RouteDef]:
        routes = self._site_routes()
        return [*routes, *(web.route(each.method, GATEWAY + each.path, each.handler) for each in routes)]

    def _site_routes(self) -> Sequence[web.RouteDef]:
        desks, requests, api = "/rest/servicedeskapi/servicedesk", "/rest/servicedeskapi/request", "/rest/api/{v:[23]}"
        desk, request, issue = (
            f"{desks}/{{desk:{SERVICE_DESK}|{PROJECT}}}",
            f"{requests}/{{key}}",
            f"{api}/issue/{{key}}",
        )
        return [
            web.get(desks, self._desks),
            web.get(desk, self._desks),
            web.get(f"{desk}/requesttype", self._request_types),
            web.get(f"{desk}/requesttype/{{type:{REQUEST_TYPE}}}", self._request_types),
            web.get(f"{desk}/requesttype/{REQUEST_TYPE}/field", self._form),
            web.post(f"{desk}/attachTemporaryFile", self._upload_temporary),
            web.post(requests, self._create_request),
            web.get(request, self._get_request),
            web.get(f"{request}/{{part:approval|status|transition|comment|attachment}}", self._request_parts),
            web.post(f"{request}/transition", self._transition_request),
            web.post(f"{request}/comment", self._comment_request),
            web.post(f"{request}/attachment", self._attach_to_request),
            web.route("*", f"{api}/search", self._removed),
            web.get(f"{api}/search/jql", self._search),
            web.post(f"{api}/search/jql", self._search),
            web.post(f"{api}/issue/bulkfetch", self._fetch),
            web.get(issue, self._get_issue),
            web.put(issue, self._edit),
            web.get(f"{issue}/transitions", self._transitions),
            web.post(f"{issue}/transitions", self._transition),
            web.get(f"{issue}/{{part:changelog|comment}}", self._issue_parts),
            web.post(f"{issue}/comment", self._comment),
            web.post(f"{issue}/attachments", self._attach),
            web.get(f"{issue}/properties/{{name}}", self._get_property),
            web.put(f"{issue}/properties/{{name}}", self._set_property),
            web.get(f"{api}/attachment/content/{{id}}", self._download),
            web.get(f"{api}/field", self._fields),
            web.get(f"{api}/project/{{project:{PROJECT}|{PROJECT_ID}}}/statuses", self._statuses),
            web.get(f"{api}/group/member", self._members),
            web.get(f"{api}/mypermissions", self._permissions),
            web.get(f"{api}/{{part:myself|user|user/groups}}", self._user),
        ]

    def logged_in(self, request: web.Request) -> bool:
        if self.token_has_scopes and not request.path.startswith(GATEWAY):
            return False
        return has_basic_login(request) or request.headers.get("Authorization") == f"Bearer {PASSWORD}"

    def refusal(self, request: web.Request, error: RefusalError) -> web.Response:
        if "/rest/servicedeskapi" in request.path:
            return web.json_response({"errorMessage": str(error)}, status=error.status)
        body = {"errorMessages": [] if error.fields else [str(error)], "errors": error.fields}
        return web.json_response(body, status=error.status)

    # Service Management

    async def _desks(self, request: web.Request) -> web.Response:
        return web.json_response(_DESK if "desk" in request.match_info else self._page(request, [_DESK]))

    async def _request_types(self, request: web.Request) -> web.Response:
        one = "type" in request.match_info
        return web.json_response(_REQUEST_TYPE if one else self._page(request, [_REQUEST_TYPE]))

    async def _form(self, _: web.Request) -> web.Response:
        fields = [
            {
                "fieldId": name,
                "name": field.name,
                "required": name == "summary",
                "visible": True,
                "validValues": [{"value": option_id(name, each), "label": each} for each in field.options],
                "jiraSchema": {"type": field.type},
            }
            for name, field in FIELDS.items()
            if field.in_form
        ]
        return web.json_response({"requestTypeFields": fields, "canRaiseOnBehalfOf": True})

    async def _create_request(self, request: web.Request) -> web.Response:
        body = await json_object(request)
        if (str(body.get("serviceDeskId")), str(body.get("requestTypeId"))) != (SERVICE_DESK, REQUEST_TYPE):
            raise RefusalError(400, "The service desk or the request type does not exist.")
        values = body.get("requestFieldValues") or {}
        for name in values:
            if name not in FIELDS or not FIELDS[name].in_form:
                raise RefusalError(400, f"The field '{name}' is not valid for this request type.")
        formats = Formats(self.instance, self.url, documents=bool(body.get("isAdfRequest")))
        issue = self.instance.create(_with_texts(formats, values))
        return web.json_response(self._formats(request).request(issue), status=201)

    async def _get_request(self, request: web.Request) -> web.Response:
        return web.json_response(self._formats(request).request(self._issue(request)))

    async def _request_parts(self, request: web.Request) -> web.Response:
        issue, formats = self._issue(request), self._formats(request)
        parts = {
            "approval": [formats.approval(each) for each in issue["approvals"]],
            "status": [request_status(formats.translated(name), at) for name, at in reversed(issue["statuses"])],
            "transition": [{"id": each.id, "name": each.name} for each in self.instance.transitions(issue)],
            "comment": [formats.request_comment(each) for each in issue["comments"]],
            "attachment": [formats.request_attachment(each) for each in issue["attachments"]],
        }
        return web.json_response(self._page(request, parts[request.match_info["part"]]))

    async def _transition_request(self, request: web.Request) -> web.Response:
        issue, body = self._issue(request), await json_object(request)
        self.instance.transition(issue, body.get("id"))
        if comment := body.get("additionalComment"):
            self.instance.comment(issue, comment.get("body"))
        return web.Response(status=204)

    async def _comment_request(self, request: web.Request) -> web.Response:
        body = await json_object(request)
        comment = self.instance.comment(self._issue(request), body.get("body"), public=bool(body.get("public")))
        return web.json_response(self._formats(request).request_comment(comment), status=201)

    async def _upload_temporary(self, request: web.Request) -> web.Response:
        files = {f"temp{self.instance.next_id()}": file for file in await _files(request)}
        self._temporary |= files
        shown = [{"temporaryAttachmentId": key, "fileName": file[0]} for key, file in files.items()]
        return web.json_response({"temporaryAttachments": shown}, status=201)

    async def _attach_to_request(self, request: web.Request) -> web.Response:
        issue, body = self._issue(request), await json_object(request)
        keys, public = body.get("temporaryAttachmentIds", []), bool(body.get("public"))
        if not keys or not set(keys) <= set(self._temporary):
            raise RefusalError(400, "A temporary attachment does not exist.")
        files = [self.instance.attach(issue, *self._temporary.pop(key), public=public) for key in keys]
        shown = [self._formats(request).request_attachment(file) for file in files]
        return web.json_response({"attachments": self._page(request, shown)}, status=201)

    def _page(self, request: web.Request, values: Sequence[Mapping[str, Any]]) -> Json:
        start = whole_number(request.query, "start", 0)
        limit = self._limit(request.query, "limit", MAX_PAGE)
        page, last = values[start : start + limit], start + limit >= len(values)
        return {"start": start, "limit": limit, "size": len(page), "isLastPage": last, "values": page}

    # The platform

    async def _removed(self, _: web.Request) -> web.Response:
        raise RefusalError(410, "The requested API has been removed. Migrate to /rest/api/3/search/jql.")

    async def _search(self, request: web.Request) -> web.Response:
        asked: Mapping[str, Any] = request.query if request.method == "GET" else await json_object(request)
        reconciled, wanted = _names(asked.get("reconcileIssues")), _names(asked.get("fields"))
        if len(reconciled) > MAX_RECONCILED:
            raise RefusalError(400, f"At most {MAX_RECONCILED} issues can be reconciled.")
        query = Query(asked.get("jql", ""), self.instance.clock(), self.faults.ignored_filters)
        found, token = query.run(self.instance.indexed(reconciled)), asked.get("nextPageToken")
        if self.faults.empty_pages and found and not token:
            return web.json_response({"issues": [], "isLast": False, "nextPageToken": "after-0"})
        start = whole_number({"nextPageToken": (token or "0").removeprefix("after-")}, "nextPageToken", 0)
        end = start + self._limit(asked, "maxResults", MAX_PAGE if set(wanted) - {"id", "key"} else MAX_PAGE_OF_IDS)
        issues = [self._shown(request, issue, asked) if wanted else {"id": issue["id"]} for issue in found[start:end]]
        more = {"nextPageToken": f"after-{end}"} if end < len(found) else {}
        return web.json_response({"issues": issues, "isLast": not more, **more})

    async def _fetch(self, request: web.Request) -> web.Response:
        """Return several issues at once. Those that do not exist are left out."""
        asked = {"fields": ["*navigable"]} | await json_object(request)
        keys = set(_names(asked.get("issueIdsOrKeys")))
        if len(keys) > MAX_PAGE:
            raise RefusalError(400, f"At most {MAX_PAGE} issues can be fetched.")
        found = [issue for issue in self.instance.issues.values() if keys & {issue["id"], *issue["keys"]}]
        return web.json_response({"issues": [self._shown(request, each, asked) for each in found], "issueErrors": []})

    async def _get_issue(self, request: web.Request) -> web.Response:
        return web.json_response(self._shown(request, self._issue(request), {"fields": "*all", **request.query}))

    async def _edit(self, request: web.Request) -> web.Response:
        self._apply(request, await json_object(request))
        return web.Response(status=204)

    async def _transitions(self, request: web.Request) -> web.Response:
        possible, formats = self.instance.transitions(self._issue(request)), self._formats(request)
        shown = [
            {"id": each.id, "name": each.name, "to": formats.status(each.target), "isAvailable": True}
            for each in possible
        ]
        return web.json_response({"transitions": shown})

    async def _transition(self, request: web.Request) -> web.Response:
        body = await json_object(request)
        self.instance.transition(self._issue(request), body.get("transition", {}).get("id"))
        self._apply(request, body)
        return web.Response(status=204)

    async def _issue_parts(self, request: web.Request) -> web.Response:
        issue, formats = self._issue(request), self._formats(request)
        start, limit = whole_number(request.query, "startAt", 0), self._limit(request.query, "maxResults", MAX_PAGE)
        page: Json = {"startAt": start, "maxResults": limit}
        if request.match_info["part"] == "comment":
            comments = [formats.comment(each) for each in issue["comments"][start : start + limit]]
            return web.json_response(page | {"comments": comments, "total": len(issue["comments"])})
        entries, total = issue["changelog"][start : start + limit], len(issue["changelog"])
        page |= {"values": [formats.history(each) for each in entries], "total": total}
        return web.json_response(page | {"isLast": start + limit >= total})

    async def _comment(self, request: web.Request) -> web.Response:
        formats, body = self._formats(request), await json_object(request)
        comment = self.instance.comment(self._issue(request), formats.text_of(body.get("body")))
        return web.json_response(formats.comment(comment), status=201)

    async def _attach(self, request: web.Request) -> web.Response:
        files = [self.instance.attach(self._issue(request), *file) for file in await _files(request)]
        return web.json_response([self._formats(request).attachment(file) for file in files])

    async def _download(self, request: web.Request) -> web.Response:
        for issue in self.instance.issues.values():
            for file in issue["attachments"]:
                if file["id"] == request.match_info["id"]:
                    return web.Response(body=base64.b64decode(file["content"]), content_type=file["mimeType"])
        raise RefusalError(404, "The attachment does not exist.")

    async def _get_property(self, request: web.Request) -> web.Response:
        name, properties = request.match_info["name"], self._issue(request)["properties"]
        if name not in properties:
            raise RefusalError(404, f"The property with key '{name}' does not exist.")
        return web.json_response({"key": name, "value": properties[name]})

    async def _set_property(self, request: web.Request) -> web.Response:
        name, properties = request.match_info["name"], self._issue(request)["properties"]
        existed = name in properties
        properties[name] = json.loads(await request.read())
        return web.Response(status=200 if existed else 201)

    async def _fields(self, request: web.Request) -> web.Response:
        """List the fields. Only custom ones have an untranslatedName (the examples of the OpenAPI file)."""
        formats = self._formats(request)
        kinds = {name: (label, {"type": FIELDS[name].type}) for name, label in self.instance.field_names.items()}
        plugin = "com.atlassian.servicedesk.approvals-plugin"
        kinds[APPROVALS] = ("Approvals", {"type": "sd-approvals", "custom": f"{plugin}:sd-approvals"})
        return web.json_response(
            [
                {"id": name, "key": name, "name": formats.translated(label), "custom": "_" in name, "schema": schema}
                | ({"untranslatedName": label} if "_" in name else {})
                for name, (label, schema) in kinds.items()
            ]
        )

    async def _statuses(self, request: web.Request) -> web.Response:
        kind = {
            "id": "10002",
            "name": "[System] Change",
            "subtask": False,
            "self": f"{self.url}/rest/api/2/issuetype/10002",
        }
        formats = self._formats(request)
        statuses = [formats.status(name) | {"untranslatedName": name} for name in self.instance.workflow.statuses]
        return web.json_response([kind | {"statuses": statuses}])

    async def _members(self, request: web.Request) -> web.Response:
        """List the members of a group, like getUsersFromGroup in the OpenAPI file."""
        site, query = self.instance, request.query
        if not site.may_browse_users:
            raise RefusalError(403, "You do not have the permission to browse users and groups.")
        asked = query.get("groupname"), query.get("groupId")
        group = next((each for each in site.groups if asked in ((each, None), (None, group_id(each)))), None)
        if group is None:
            raise RefusalError(404, "The group does not exist.")
        users = [self._formats(request).user(name) for name in sorted(site.members(group))]
        users = [each for each in users if each["active"] or query.get("includeInactiveUsers") == "true"]
        start, limit = whole_number(query, "startAt", 0), self._limit(query, "maxResults", MAX_MEMBERS)
        page = {"startAt": start, "maxResults": limit, "total": len(users), "isLast": start + limit >= len(users)}
        return web.json_response(page | {"values": users[start : start + limit]})

    async def _permissions(self, request: web.Request) -> web.Response:
        names = _names(request.query.get("permissions"))
        allowed = {name: name == "BROWSE_PROJECTS" or not self.faults.read_only for name in names}
        return web.json_response({"permissions": {key: {"key": key, "havePermission": allowed[key]} for key in names}})

    async def _user(self, request: web.Request) -> web.Response:
        part = request.match_info["part"]
        wanted = account_id(USER) if part == "myself" else request.query.get("accountId")
        name = next((name for name in self.instance.people if account_id(name) == wanted), None)
        if name is None:
            raise RefusalError(404, "The user does not exist.")
        groups = [{"name": group} for group in self.instance.people[name]["groups"]]
        user = self._formats(request).user(name) | {"timeZone": SITE_ZONE.key}
        if "groups" in _names(request.query.get("expand")):
            user["groups"] = {"size": len(groups), "items": groups}
        return web.json_response(groups if part == "user/groups" else user)

    def _apply(self, request: web.Request, body: Mapping[str, Any]) -> None:
        issue, formats, update = self._issue(request), self._formats(request), body.get("update", {})
        values = _with_texts(formats, body.get("fields", {}))
        if added := [each["add"] for each in update.get("labels", ()) if "add" in each]:
            values["labels"] = [*issue["fields"]["labels"], *added]
        self.instance.edit(issue, values)
        for each in update.get("comment", ()):
            self.instance.comment(issue, formats.text_of(each["add"]["body"]))
        issue["properties"] |= {each["key"]: each["value"] for each in body.get("properties", ())}

    def _shown(self, request: web.Request, issue: Issue, asked: Mapping[str, Any]) -> Json:
        formats = self._formats(request)
        shown = formats.issue(issue, _names(asked.get("fields")))
        if wanted := _names(asked.get("properties")):
            shown["properties"] = {name: value for name, value in issue["properties"].items() if name in wanted}
        if "changelog" in _names(asked.get("expand")):
            newest = [formats.history(each) for each in issue["changelog"][::-1][:MAX_PAGE]]
            shown["changelog"] = {"startAt": 0, "total": len(issue["changelog"]), "histories": newest}
        return shown

    def _limit(self, asked: Mapping[str, Any], name: str, maximum: int) -> int:
        return min(whole_number(asked, name, 50), self.faults.max_page or maximum)

    def _issue(self, request: web.Request) -> Issue:
        return self.instance.issue(request.match_info["key"])

    def _formats(self, request: web.Request) -> Formats:
        # The OpenAPI file, "Special headers": Accept-Language alone is ignored.
        is_forced = request.headers.get("X-Force-Accept-Language") == "true"
        english = is_forced and request.headers.get("Accept-Language", "").startswith("en")
        return Formats(self.instance, self.url, documents=request.match_info.get("v") == "3", english=english)


def group_id(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_OID, name))


def _names(value: str | Sequence[object] | None) -> list[str]:
    """Read a parameter that is a list, or a text with commas."""
    return [str(each) for each in (value.split(",") if isinstance(value, str) else value or ()) if each]


def _with_texts(formats: Formats, values: Mapping[str, Any]) -> Json:
    long_texts = {name for name, field in FIELDS.items() if field.type == "string"} - {"summary"}
    return {name: formats.text_of(value) if name in long_texts else value for name, value in values.items()}


async def _files(request: web.Request) -> list[File]:
    if request.headers.get("X-Atlassian-Token") != "no-check":
        raise RefusalError(403, "XSRF check failed")
    parts = [part for part in (await request.post()).getall("file", []) if isinstance(part, web.FileField)]
    if not parts:
        raise RefusalError(400, "The request has no part with the name file.")
    files = []
    for part in parts:
        with part.file as content:
            files.append((part.filename, part.content_type, content.read()))
    return files
