"""Serves the simulated ServiceNow through its REST APIs: OAuth, Table, Change Management, and Attachment."""

import operator
import re
import secrets
import ssl
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final
from zoneinfo import ZoneInfo

from aiohttp import web
from aiohttp.typedefs import Handler

from lockflight.devcluster.ticket_systems.servicenow import (
    CHANGE,
    FIELDS,
    TIME,
    TIMES,
    Record,
    ServiceNow,
    referenced_table,
)
from lockflight.devcluster.ticket_systems.stand_in import (
    PASSWORD,
    USER,
    RefusalError,
    StandIn,
    has_basic_login,
    json_object,
    whole_number,
)

TOKEN_LIFETIME: Final = timedelta(seconds=1799)
ACCOUNT_ZONE: Final = ZoneInfo("America/Los_Angeles")
"""Display values of times are in the account's zone."""
_MAX_QUERY_IN_LINK: Final = 2000
"""The real limit is not documented."""
_VERSION: Final = r"{version:(v\d/)?}"
_NUMBERS: Final = frozenset({"state", "risk", "impact", "urgency", "priority", "sys_mod_count"})
_FLAGS: Final = frozenset({"active", "on_hold", "unauthorized", "cab_required", "production_system"})
_OPERATORS: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "ISNOTEMPTY": lambda value, _: value != "",
    "ISEMPTY": lambda value, _: value == "",
    "STARTSWITH": lambda value, wanted: value.startswith(wanted),
    "ENDSWITH": lambda value, wanted: value.endswith(wanted),
    "NOT LIKE": lambda value, wanted: wanted not in value,
    "LIKE": lambda value, wanted: wanted in value,
    "NOT IN": lambda value, wanted: value not in wanted,
    "IN": lambda value, wanted: value in wanted,
    "!=": operator.ne,
    ">=": operator.ge,
    "<=": operator.le,
    "=": operator.eq,
    ">": operator.gt,
    "<": operator.lt,
}
_CONDITION: Final = re.compile(f"([a-z0-9_.]+)({'|'.join(_OPERATORS)})(.*)", re.DOTALL)
_SEPARATOR: Final = re.compile(r"(?<!\^)\^(?!\^)")

Condition = Callable[[Record], bool]


class ServiceNowStandIn(StandIn[ServiceNow]):
    """Accepts basic login, the header x-sn-apikey, and OAuth with client credentials."""

    def __init__(self, instance: ServiceNow, port: int = 0, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(instance, port, tls)
        self.app.middlewares.append(self._after_flows)
        self.tokens: dict[str, datetime] = {}
        """By access token: when it expires."""

    def routes(self) -> Sequence[web.RouteDef]:
        table, files = f"/api/now/{_VERSION}table/{{table}}", f"/api/now/{_VERSION}attachment"
        changes, sys_id = f"/api/sn_chg_rest/{_VERSION}change", "{sys_id:[0-9a-f]{32}}"
        change = f"{changes}{{type:(/normal|/emergency|/standard)?}}"
        return [
            web.post("/oauth_token.do", self._token),
            web.get(table, self._list),
            web.post(table, self._create),
            web.get(f"{table}/{{sys_id}}", self._get),
            web.patch(f"{table}/{{sys_id}}", self._update),
            web.put(f"{table}/{{sys_id}}", self._update),
            web.get(change, self._list),
            web.post(f"{changes}{{type:(/normal|/emergency)?}}", self._create),
            web.post(f"{changes}{{type:/standard}}/{{template}}", self._create),
            web.get(f"{change}/{sys_id}", self._get),
            web.patch(f"{change}/{sys_id}", self._update),
            web.get(f"{changes}/{sys_id}/nextstates", self._next_states),
            web.get(files, self._list),
            web.post(f"{files}/file", self._upload),
            web.get(f"{files}/{sys_id}", self._get),
            web.get(f"{files}/{sys_id}/file", self._download),
        ]

    def logged_in(self, request: web.Request) -> bool:
        expires = self.tokens.get(request.headers.get("Authorization", "").removeprefix("Bearer "))
        return (
            request.path == "/oauth_token.do"
            or has_basic_login(request)
            or request.headers.get("x-sn-apikey") == PASSWORD
            or (expires is not None and self.instance.clock() < expires)
        )

    def refusal(self, request: web.Request, error: RefusalError) -> web.Response:
        if request.path == "/oauth_token.do":
            return web.json_response(
                {"error_description": "access_denied", "error": "server_error"}, status=error.status
            )
        body = {"error": {"message": str(error), "detail": ""}, "status": "failure"}
        return web.json_response(body, status=error.status)

    @web.middleware
    async def _after_flows(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        self.instance.run_flows()
        return await handler(request)

    async def _token(self, request: web.Request) -> web.Response:
        form = await request.post()
        known = has_basic_login(request) or (form.get("client_id"), form.get("client_secret")) == (USER, PASSWORD)
        if form.get("grant_type") != "client_credentials" or not known:
            raise RefusalError(401, "access_denied")
        token = secrets.token_urlsafe()
        self.tokens[token] = self.instance.clock() + TOKEN_LIFETIME
        lifetime = int(TOKEN_LIFETIME.total_seconds())
        return web.json_response({"access_token": token, "token_type": "Bearer", "expires_in": lifetime})

    async def _list(self, request: web.Request) -> web.Response:
        table, query = self._table(request), request.query
        pairs = "^".join(f"{name}={value}" for name, value in query.items() if not name.startswith("sysparm_"))
        found = self._query(table, query.get("sysparm_query", pairs))
        if kind := request.match_info.get("type"):
            found = [record for record in found if record["type"] == kind[1:]]
        offset = whole_number(query, "sysparm_offset", 0)
        page = found[offset : offset + whole_number(query, "sysparm_limit", 10_000)][: self.faults.max_page]
        # Links to other pages repeat the query, so ServiceNow's own client PySNC turns them off (pysnc/client.py).
        has_links = len(page) < len(found) and query.get("sysparm_suppress_pagination_header") != "true"
        if has_links and len(query.get("sysparm_query", "")) > _MAX_QUERY_IN_LINK:
            raise RefusalError(400, "The query is too long for the links to other pages")
        # Rights are applied after the limit, so a short or empty page need not be the last one.
        shown = [self._shown(request, table, each) for each in page if each["sys_id"] not in self.instance.unreadable]
        return web.json_response({"result": shown}, headers={"X-Total-Count": str(len(found))})

    async def _get(self, request: web.Request) -> web.Response:
        return web.json_response({"result": self._shown(request, self._table(request), self._record(request))})

    async def _create(self, request: web.Request) -> web.Response:
        table, values = self._writable_table(request), await self._values(request)
        if kind := request.match_info.get("type"):
            values["type"] = kind[1:]
        if template := request.match_info.get("template"):
            if template not in self.instance.tables["std_change_record_producer"]:
                raise RefusalError(404, "Standard change template not found")
            values["std_change_producer_version"] = template
        record, ignored = self.instance.create(table, values)
        return self._written(request, record, ignored, 200 if _is_change_api(request) else 201)

    async def _update(self, request: web.Request) -> web.Response:
        table, record = self._writable_table(request), self._record(request)
        return self._written(request, record, self.instance.update(table, record, await self._values(request)), 200)

    async def _next_states(self, request: web.Request) -> web.Response:
        change = self._record(request)
        now, following = change["state"], self.instance.transitions(change)
        transitions = [
            [
                {
                    "from_state": now,
                    "to_state": state,
                    "transition_available": all(conditions.values()),
                    "automatic_transition": False,
                    "conditions": [{"passed": held, "condition": {"name": name}} for name, held in conditions.items()],
                }
            ]
            for state, conditions in following.items()
            if self.instance.tells_conditions
        ]
        labels = {state: self.instance.label("state", state) for state in (*following, now)}
        result = {"available_states": list(labels), "state_transitions": transitions, "state_label": labels}
        return web.json_response({"result": result})

    async def _upload(self, request: web.Request) -> web.Response:
        table, sys_id, name = (request.query.get(each, "") for each in ("table_name", "table_sys_id", "file_name"))
        if not name:
            raise RefusalError(400, "Missing parameter: file_name")
        file = self.instance.attach(table, sys_id, name, request.content_type, await request.read())
        link = f"{self.url}/api/now/attachment/{file['sys_id']}/file"
        return web.json_response({"result": file | {"download_link": link}}, status=201, headers={"Location": link})

    async def _download(self, request: web.Request) -> web.Response:
        file = self._record(request)
        return web.Response(body=self.instance.content(file), content_type=file["content_type"])

    def _table(self, request: web.Request) -> str:
        table = request.match_info.get("table") or (CHANGE if _is_change_api(request) else "sys_attachment")
        if table not in FIELDS:
            raise RefusalError(400, f"Invalid table {table}")
        if table in self.instance.unreadable:
            raise RefusalError(403, "User Not Authorized")
        return table

    def _writable_table(self, request: web.Request) -> str:
        table = self._table(request)
        if table not in {CHANGE, "incident"}:
            raise RefusalError(403, "ACL Exception: the operation failed due to security constraints")
        return table

    def _record(self, request: web.Request) -> Record:
        record = self.instance.tables[self._table(request)].get(request.match_info["sys_id"])
        if record is None or record["sys_id"] in self.instance.unreadable:
            raise RefusalError(404, "No Record found")
        return record

    async def _values(self, request: web.Request) -> dict[str, Any]:
        in_address = request.query.items() if _is_change_api(request) else ()
        return {name: value for name, value in in_address if not name.startswith("sysparm_")} | await json_object(
            request
        )

    def _written(self, request: web.Request, record: Record, ignored: list[str], status: int) -> web.Response:
        result = self._shown(request, record["sys_class_name"], record)
        # The Table API does not tell.
        if ignored and _is_change_api(request):
            result["__meta"] = {"ignoredFields": ignored}
        return web.json_response({"result": result}, status=status)

    def _query(self, table: str, encoded: str) -> list[Record]:
        """Run an encoded query. Parts that are not valid are ignored."""
        alternatives: list[list[list[Condition]]] = [[]]
        order: list[str] = []
        for part in _SEPARATOR.split(encoded):
            if part.startswith("ORDERBY"):
                order.append(part.removeprefix("ORDERBY"))
                continue
            if part.startswith("NQ"):
                alternatives.append([])
            condition, all_of = self._condition(table, re.sub("^(NQ|OR)", "", part)), alternatives[-1]
            if condition is not None and part.startswith("OR") and all_of:
                all_of[-1].append(condition)
            elif condition is not None:
                all_of.append([condition])
        # A table has the records of those that extend it (docs: t_CreateBlkoutMaintSched).
        extension = self.instance.tables["cmn_schedule_blackout"] if table == "cmn_schedule" else {}
        found = [
            record
            for record in (self.instance.tables[table] | extension).values()
            if any(all(any(holds(record) for holds in any_of) for any_of in all_of) for all_of in alternatives)
        ]
        for name in reversed(order):
            if name.removeprefix("DESC") in FIELDS[table]:
                found.sort(key=operator.itemgetter(name.removeprefix("DESC")), reverse=name.startswith("DESC"))
        return found

    def _condition(self, table: str, text: str) -> Condition | None:
        match = _CONDITION.fullmatch(text)
        if match is None or self._follow(table, {}, match[1]) is None or {"*", match[1]} & self.faults.ignored_filters:
            return None
        path, compare, wanted = match[1], _OPERATORS[match[2]], match[3].replace("^^", "^").lower()
        if wanted == "javascript:gs.getuserid()":
            wanted = self.instance.find("sys_user", user_name=USER)[0]["sys_id"]
        operand = frozenset(wanted.split(",")) if match[2].endswith("IN") else wanted
        numeric = path in _NUMBERS and match[2][0] in "<>" and wanted.lstrip("-").isdecimal()

        def holds(record: Record) -> bool:
            value = (self._follow(table, record, path) or ("", "", ""))[2].lower()
            return compare(int(value), int(wanted)) if numeric else compare(value, operand)

        return holds

    def _follow(self, table: str, record: Record, path: str) -> tuple[str, str, str] | None:
        """Table, name, and value of a field such as approver.email; None if there is no such field."""
        name, _, rest = path.partition(".")
        if name not in FIELDS[table]:
            return None
        if not rest:
            return table, name, record.get(name, "")
        other = referenced_table(table, name)
        return self._follow(other, self.instance.tables[other].get(record.get(name, ""), {}), rest) if other else None

    def _shown(self, request: web.Request, table: str, record: Record) -> dict[str, Any]:
        paths = request.query.get("sysparm_fields", "").split(",")
        displayed = request.query.get("sysparm_display_value") in {"true", "all"}
        if displayed and "work_notes" in record and ("work_notes" in paths or "comments" in paths or not any(paths)):
            record = record | self.instance.journals(record)
        found = {path: self._follow(table, record, path) for path in (paths if any(paths) else sorted(record))}
        return {path: self._field(request, *field) for path, field in found.items() if field is not None}

    def _field(self, request: web.Request, table: str, name: str, value: str) -> object:
        if _is_change_api(request):
            typed = float(value) if name in _NUMBERS and value else value == "true" if name in _FLAGS else value
            return {"value": typed, "display_value": self._display(table, name, value)}
        mode, other = request.query.get("sysparm_display_value", "false"), referenced_table(table, name)
        linked = other and value and request.query.get("sysparm_exclude_reference_link", "").lower() != "true"
        field = {} if mode == "true" else {"value": value}
        if mode in {"true", "all"}:
            field["display_value"] = self._display(table, name, value)
        if linked:
            field["link"] = f"{self.url}/api/now/table/{other}/{value}"
        return field if len(field) > 1 else next(iter(field.values()))

    def _display(self, table: str, name: str, value: str) -> str:
        if other := referenced_table(table, name):
            record = self.instance.tables[other].get(value, {})
            group = self.instance.tables["sys_user_group"].get(record.get("assignment_group", ""), {})
            return record.get("number") or record.get("name") or group.get("name", "")
        if name in TIMES and value:
            return datetime.strptime(value, TIME).replace(tzinfo=UTC).astimezone(ACCOUNT_ZONE).strftime(TIME)
        return self.instance.label(name, value)


def _is_change_api(request: web.Request) -> bool:
    return request.path.startswith("/api/sn_chg_rest/")
