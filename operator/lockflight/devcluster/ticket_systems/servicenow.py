"""Simulates a ServiceNow instance in memory: its tables, with the states and approvals of its three change types.

``servicenow_api.py`` serves it over HTTP, so that the connector can be tried and tested without a real one. "Docs" are
pages of ServiceNow's product documentation, by their file names in the repository ServiceNow/ServiceNowDocs.
"""

import base64
import hashlib
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from lockflight.devcluster.ticket_systems.stand_in import USER, Clock, Instance, RefusalError, system_clock

Record = dict[str, str]

NEW, ASSESS, AUTHORIZE, SCHEDULED, IMPLEMENT, REVIEW, CLOSED, CANCELED = "-5", "-4", "-3", "-2", "-1", "0", "3", "4"
CHANGE: Final = "change_request"
APPROVAL: Final = "sysapproval_approver"
TASK: Final = "change_task"
CAB: Final = "CAB Approval"
PEERS: Final = "Change Management"
"""A group to assign changes to. Without members, it is not asked for approval."""
TIME: Final = "%Y-%m-%d %H:%M:%S"

_SYSTEM_FIELDS: Final = (
    "sys_id sys_class_name sys_created_on sys_created_by sys_updated_on sys_updated_by sys_mod_count"
)
_TASK: Final = (
    "number short_description description state active approval approval_set assignment_group assigned_to cmdb_ci "
    "business_service correlation_id correlation_display close_notes closed_at opened_at opened_by impact urgency "
    "priority work_start work_end work_notes comments parent"
)
_SCHEDULE: Final = "name description time_zone type parent"
FIELDS: Final = {
    table: frozenset(f"{names} {_SYSTEM_FIELDS}".split())
    for table, names in {
        CHANGE: f"{_TASK} type chg_model risk category start_date end_date on_hold on_hold_reason justification "
        "implementation_plan backout_plan test_plan risk_impact_analysis close_code requested_by unauthorized reason "
        "std_change_producer_version cab_required cab_date production_system",
        "incident": f"{_TASK} caller_id category caused_by",
        TASK: f"{_TASK} change_request created_from",
        APPROVAL: "sysapproval document_id source_table approver state group comments",
        "sysapproval_group": "parent assignment_group approval",
        "sys_user": "user_name name email active",
        "sys_user_group": "name active manager",
        "sys_user_grmember": "user group",
        "sys_journal_field": "name element element_id value",
        "sys_attachment": "table_name table_sys_id file_name content_type size_bytes hash",
        "sys_choice": "name element value label inactive language",
        "chg_model": "name active",
        "std_change_record_producer": "name active",
        "sys_properties": "name value",
        "cmn_schedule": _SCHEDULE,
        "cmn_schedule_blackout": f"{_SCHEDULE} applies_to condition source",
        "cmn_schedule_span": "schedule name type show_as all_day start_date_time end_date_time repeat_type "
        "repeat_count repeat_until days_of_week monthly_type yearly_type float_week float_day month",
        "cmn_other_schedule": "schedule child_schedule type time_zone",
    }.items()
}
REFERENCES: Final = {
    **dict.fromkeys(("approver", "user", "assigned_to", "opened_by", "requested_by", "caller_id"), "sys_user"),
    **dict.fromkeys(("sysapproval", "document_id", "parent", "caused_by"), CHANGE),
    **dict.fromkeys(("schedule", "child_schedule"), "cmn_schedule_blackout"),
    "assignment_group": "sys_user_group",
    "chg_model": "chg_model",
    "std_change_producer_version": "std_change_record_producer",
}
CHOICES: Final = {
    "state": {
        NEW: "New",
        ASSESS: "Assess",
        AUTHORIZE: "Authorize",
        SCHEDULED: "Scheduled",
        IMPLEMENT: "Implement",
        REVIEW: "Review",
        CLOSED: "Closed",
        CANCELED: "Canceled",
    },
    "type": {"standard": "Standard", "normal": "Normal", "emergency": "Emergency"},
    "risk": {"2": "High", "3": "Moderate", "4": "Low"},
    "impact": {"1": "1 - High", "2": "2 - Medium", "3": "3 - Low"},
    "approval": {
        "not requested": "Not Yet Requested",
        "requested": "Requested",
        "approved": "Approved",
        "rejected": "Rejected",
    },
    "close_code": {
        "successful": "Successful",
        "successful_issues": "Successful with issues",
        "unsuccessful": "Unsuccessful",
    },
}
TIMES: Final = frozenset(
    "sys_created_on sys_updated_on start_date end_date work_start work_end opened_at closed_at approval_set".split()  # noqa: SIM905
)
_JOURNALS: Final = ("work_notes", "comments")
_READ_ONLY: Final = frozenset(f"{_SYSTEM_FIELDS} number approval approval_set active".split())
_LENGTHS: Final = {"short_description": 160, "correlation_id": 100, "correlation_display": 100}
"""Longer values are cut without an error."""
_DEFAULT_LENGTH: Final = 4000
_FIRST_STEP: Final = {"normal": ASSESS, "emergency": AUTHORIZE, "standard": SCHEDULED}
_NEXT: Final = {
    ASSESS: (AUTHORIZE, NEW, CANCELED),
    AUTHORIZE: (NEW, CANCELED),
    SCHEDULED: (IMPLEMENT, CANCELED),
    IMPLEMENT: (REVIEW, CANCELED),
    REVIEW: (CLOSED,),
}
"""Only approvals lead from Authorize to Scheduled. That the account may leave Assess is the worst case for a model."""
_LOW_RISK: Final = "4"
_SEEN_BY_APPROVERS: Final = (
    *("number", "requested_by", "cmdb_ci", "type", "start_date", "end_date", "risk", "impact", "short_description"),
    *("description", "justification", "implementation_plan", "risk_impact_analysis", "backout_plan"),
)


def referenced_table(table: str, name: str) -> str | None:
    """The table to which a field refers, if it does."""
    if name == "group":
        return "sysapproval_group" if table == APPROVAL else "sys_user_group"
    return REFERENCES.get(name)


class ServiceNow(Instance):
    """An instance as it is delivered, with one standard change template, `template`."""

    def __init__(self, clock: Clock = system_clock) -> None:
        super().__init__(clock)
        self.tables: dict[str, dict[str, Record]] = {table: {} for table in FIELDS}
        self._state: dict[str, Any] = {"tables": self.tables, "files": {}, "count": 0}
        self.unreadable: set[str] = set()
        """Tables, and records by sys_id, that the account may not read."""
        self.flow_delay = timedelta()
        """Flows run so long after the answer to the request that has triggered them, or when a person looks."""
        self.translations: dict[str, str] = {}
        """By its English label: the label of a choice in the account's language."""
        self.tells_conditions = True
        """False for the legacy state model, which offers a state and then refuses it."""
        self._state["flows"] = {}
        self.add_person(USER, email=USER)
        self._group(CAB)
        self._group(PEERS)
        for kind in CHOICES["type"].values():
            self.add("chg_model", {"name": kind, "active": "true"})
        for element, choices in CHOICES.items():
            for value, label in choices.items():
                choice = {"element": element, "value": value, "label": label}
                self.add(
                    "sys_choice",
                    {
                        "name": "task" if element in {"impact", "approval"} else CHANGE,
                        "inactive": "false",
                        "language": "en",
                        **choice,
                    },
                )
        self.template = self.add("std_change_record_producer", {"name": "Deploy a release", "active": "true"})["sys_id"]

    def add(self, table: str, values: Mapping[str, str], user: str = "system") -> Record:
        """Store a record, without any rule."""
        self._state["count"] += 1
        sys_id = hashlib.sha256(str(self._state["count"]).encode()).hexdigest()[:32]
        record = dict.fromkeys(FIELDS[table], "") | dict(values)
        record.update(sys_id=sys_id, sys_class_name=table, sys_mod_count="0", sys_created_by=user, sys_updated_by=user)
        record["sys_created_on"] = record["sys_updated_on"] = self._now()
        self.tables[table][sys_id] = record
        return record

    def find(self, table: str, **values: str) -> list[Record]:
        return [record for record in self.tables[table].values() if values.items() <= record.items()]

    def change(self, number: str) -> Record:
        self.run_flows(at_once=True)
        found = self.find(CHANGE, number=number)
        if not found:
            raise RefusalError(404, "No Record found")
        return found[0]

    def create(self, table: str, values: Mapping[str, Any], user: str = USER) -> tuple[Record, list[str]]:
        """Create a change or an incident. Also returns the fields that were ignored."""
        accepted, ignored = self._accepted(table, values)
        prefix, state = ("CHG", NEW) if table == CHANGE else ("INC", "1")
        initial = {"state": state, "active": "true", "approval": "not requested", "impact": "3"}
        if table == CHANGE:
            model = self.tables["chg_model"].get(accepted.get("chg_model", ""), {})
            kind = accepted.get("type") or model.get("name", "normal").lower()
            initial |= {"type": kind, "on_hold": "false", "unauthorized": "false"}
        record = self.add(table, initial | {"opened_at": self._now(), "opened_by": self._person(user)}, user)
        record["number"] = f"{prefix}{30000 + self._state['count']:07}"
        try:
            self._write(table, record, accepted, user)
        except RefusalError:
            del self.tables[table][record["sys_id"]]
            raise
        # A new standard change is "not requested", with or without a template (docs: change-management-api).
        if record.get("type") == "standard":
            self._trigger_flow(record)
        return record, ignored

    def update(self, table: str, record: Record, values: Mapping[str, Any], user: str = USER) -> list[str]:
        """Update a record as the rules allow. Returns the fields that were ignored."""
        _require_active(record)
        accepted, ignored = self._accepted(table, values)
        self._write(table, record, accepted, user)
        return ignored

    def next_states(self, change: Record) -> tuple[str, ...]:
        return tuple(state for state, conditions in self.transitions(change).items() if all(conditions.values()))

    def transitions(self, change: Record) -> dict[str, dict[str, bool]]:
        """The next states, each with its conditions and whether they hold (docs: change-management-api, nextstates)."""
        state = change["state"]
        states = (_FIRST_STEP.get(change["type"], ASSESS), CANCELED) if state == NEW else _NEXT.get(state, ())
        found: dict[str, dict[str, bool]] = {each: {} for each in states}
        for target, conditions in found.items():
            # Docs, for holds and for tasks: t_PlaceAChangeRequestOnHold.
            if target not in {NEW, CANCELED}:
                conditions["Not On hold"] = change["on_hold"] != "true"
            if target == CLOSED:
                conditions["No active Change Tasks"] = not self._open_tasks(change)
            if target in {ASSESS, AUTHORIZE}:
                conditions["Has an assignment group"] = bool(change["assignment_group"])
        return found

    def label(self, name: str, value: str) -> str:
        """A choice in the account's language."""
        label = CHOICES.get(name, {}).get(value)
        return self.translations.get(label, label) if label else value

    def run_flows(self, *, at_once: bool = False) -> None:
        """Run the due flows, which ask for approvals and create tasks after a request (docs: change-flows)."""
        flows: Record = self._state["flows"]
        while due := [each for each, time in flows.items() if at_once or time <= self._now()]:
            del flows[due[0]]
            if change := self.tables[CHANGE].get(due[0]):
                self._flow(change)

    def add_task(self, number: str, title: str) -> Record:
        """A person adds a change task."""
        return self._add_task(self.change(number), title, "manual")

    def set_manager(self, group: str, person: str) -> None:
        self.tables["sys_user_group"][self._group(group)]["manager"] = self._person(person)

    def seen_by_approvers(self, number: str) -> Record:
        """All that people with only the approver's role get: no files, no notes (docs: t_ProcessAChangeRequest)."""
        change = self.change(number)
        return {name: change[name] for name in _SEEN_BY_APPROVERS}

    def attach(self, table: str, sys_id: str, name: str, content_type: str, content: bytes) -> Record:
        if sys_id not in self.tables.get(table, {}):
            raise RefusalError(400, "Invalid table or record")
        _require_active(self.tables[table][sys_id])
        place = {"table_name": table, "table_sys_id": sys_id, "file_name": name, "content_type": content_type}
        facts = {"size_bytes": str(len(content)), "hash": hashlib.sha256(content).hexdigest()}
        attachment = self.add("sys_attachment", place | facts, USER)
        self._state["files"][attachment["sys_id"]] = base64.b64encode(content).decode()
        return attachment

    def content(self, attachment: Record) -> bytes:
        return base64.b64decode(self._state["files"][attachment["sys_id"]])

    def journals(self, record: Record) -> Record:
        """Work notes and comments as they are displayed: all entries in one text, the newest first."""
        texts = dict.fromkeys(_JOURNALS, "")
        for entry in reversed(self.find("sys_journal_field", element_id=record["sys_id"])):
            texts[entry["element"]] += f"{entry['sys_created_on']} - {entry['sys_created_by']}\n{entry['value']}\n\n"
        return texts

    def add_blackout(self, name: str, start: datetime, end: datetime, time_zone: str = "", **entry: str) -> Record:
        """A schedule with one entry. Times without a zone are those of the schedule, or floating if it has none."""

        def written(time: datetime) -> str:
            return f"{time.astimezone(UTC):%Y%m%dT%H%M%S}Z" if time.tzinfo else f"{time:%Y%m%dT%H%M%S}"

        schedule = self.add("cmn_schedule_blackout", {"name": name, "type": "blackout", "time_zone": time_zone})
        times = {"start_date_time": written(start), "end_date_time": written(end), "all_day": "false"}
        self.add("cmn_schedule_span", {"schedule": schedule["sys_id"], "name": name, **times, **entry})
        return schedule

    def add_person(self, name: str, *, groups: Iterable[str] = (), email: str | None = None) -> None:
        user = self.add("sys_user", {"user_name": name, "name": name.title(), "email": email or "", "active": "true"})
        for group in groups:
            self.add("sys_user_grmember", {"user": user["sys_id"], "group": self._group(group)})

    def set_member(self, person: str, group: str, *, member: bool = True) -> None:
        membership = {"user": self._person(person), "group": self._group(group)}
        for record in self.find("sys_user_grmember", **membership):
            del self.tables["sys_user_grmember"][record["sys_id"]]
        if member:
            self.add("sys_user_grmember", membership)

    def add_approver(self, number: str, person: str) -> None:
        pending = self.find(APPROVAL, sysapproval=self.change(number)["sys_id"], state="requested")[-1]
        self.add(APPROVAL, pending | {"approver": self._person(person)})

    def numbers(self) -> list[str]:
        return [change["number"] for change in self.tables[CHANGE].values()]

    def raise_ticket(self, title: str, person: str) -> str:
        values = {"short_description": title, "assignment_group": PEERS, "state": ASSESS}
        return self.create(CHANGE, values, person)[0]["number"]

    def request_approval(self, number: str) -> None:
        change = self.change(number)
        self._enter(change, NEW)
        self._enter(change, _FIRST_STEP[change["type"]])

    def asked(self, number: str) -> list[str]:
        pending = self.find(APPROVAL, sysapproval=self.change(number)["sys_id"], state="requested")
        return [self.tables["sys_user"][each["approver"]]["user_name"] for each in pending]

    def approve(self, number: str, person: str, *, edited_by: str | None = None) -> None:
        """Approve as a person. With ``edited_by``, an administrator or a delegate sets the person's record."""
        change, approval = self._decide(number, person, "approved", edited_by or person)
        group = approval["group"]
        # By default, the first response decides (docs: create-approval-definitions, configure-normal-change-model-scm).
        needed = self.approvals_needed if group and change["state"] == AUTHORIZE else 1
        if len(self.find(APPROVAL, sysapproval=change["sys_id"], group=group, state="approved")) >= needed:
            self._end_round(change, "not_required")
            if group:
                self._touch(self.tables["sysapproval_group"][group], "system", approval="approved")
            self._pass(change)
            self.run_flows(at_once=True)

    def reject(self, number: str, person: str, comment: str = "") -> None:
        change, approval = self._decide(number, person, "rejected", person)
        self._write(APPROVAL, approval, {"comments": comment}, person)
        self._end_round(change, "not_required")
        self._touch(change, "system", state=NEW, approval="rejected", approval_set=self._now())

    def hold(self, number: str, *, held: bool = True) -> None:
        self._touch(self.change(number), "admin", on_hold=str(held).lower())

    def reschedule(self, number: str, start: datetime, end: datetime) -> None:
        first, last = (time.astimezone(UTC).strftime(TIME) for time in (start, end))
        self._touch(self.change(number), "admin", start_date=first, end_date=last)

    def set_state(self, number: str, state: str) -> None:
        change = self.change(number)
        self._enter(change, _choice("state", state))
        if change["state"] == SCHEDULED:
            change.update(approval="approved", approval_set=self._now())

    def delete(self, number: str) -> None:
        sys_id = self.change(number)["sys_id"]
        del self.tables[CHANGE][sys_id]
        for approval in self.find(APPROVAL, sysapproval=sys_id):
            del self.tables[APPROVAL][approval["sys_id"]]

    def state(self, number: str) -> str:
        state = self.change(number)["state"]
        return CHOICES["state"].get(state, state)

    def title(self, number: str) -> str:
        return self.change(number)["short_description"]

    def description(self, number: str) -> str:
        return self.change(number)["description"]

    def comments(self, number: str) -> list[str]:
        return [entry["value"] for entry in self.find("sys_journal_field", element_id=self.change(number)["sys_id"])]

    def attachments(self, number: str) -> list[tuple[str, bytes]]:
        files = self.find("sys_attachment", table_sys_id=self.change(number)["sys_id"])
        return [(file["file_name"], self.content(file)) for file in files]

    def stored(self) -> dict[str, Any]:
        return self._state

    def _accepted(self, table: str, values: Mapping[str, Any]) -> tuple[Record, list[str]]:
        writable = FIELDS[table] - _READ_ONLY - self.faults.dropped_fields
        accepted = {name: self._stored_value(table, name, value) for name, value in values.items() if name in writable}
        return accepted, [name for name in values if name not in writable]

    def _stored_value(self, table: str, name: str, value: object) -> str:
        text = str(value).lower() if isinstance(value, bool) else "" if value is None else str(value)
        if other := referenced_table(table, name):
            named = self.find(other, name=text) or self.find(other, user_name=text)
            return named[0]["sys_id"] if text and named else text
        if name in TIMES:
            try:
                return datetime.strptime(text, TIME).replace(tzinfo=UTC).strftime(TIME)
            except ValueError:
                return ""
        return _choice(name, text)[: _LENGTHS.get(name, _DEFAULT_LENGTH)]

    def _write(self, table: str, record: Record, values: Record, user: str) -> None:
        plain = {name: value for name, value in values.items() if name not in _JOURNALS}
        state = plain.pop("state", record["state"]) if table == CHANGE else None
        if state is not None and state != record["state"]:
            wanted = record | plain
            if state not in self.next_states(wanted):
                raise RefusalError(403, "Operation was aborted by Business Rule 'Change Model: Check State Transition'")
            if state == CLOSED and not (wanted["close_code"] and wanted["close_notes"]):
                raise RefusalError(403, "Data Policy Exception: The following fields are mandatory: Close code, notes")
        self._touch(record, user, **plain)
        for name in _JOURNALS:
            if values.get(name):
                entry = {"name": table, "element": name, "element_id": record["sys_id"], "value": values[name]}
                self.add("sys_journal_field", entry, user)
        if state is not None and state != record["state"]:
            self._enter(record, state)

    def _enter(self, change: Record, state: str) -> None:
        self._touch(change, "system", state=state, active=str(state not in {CLOSED, CANCELED}).lower())
        if state in {NEW, CANCELED}:
            self._end_round(change, "cancelled")
        if state == NEW:
            change["approval"] = "not requested"
        # Docs: t_ProcessAChangeRequest. Tasks that people have added outlast the implementation.
        for task in self._open_tasks(change):
            if state == CANCELED or (state == REVIEW and task["created_from"] == "flow"):
                task["active"] = "false"
        self._trigger_flow(change)

    def _trigger_flow(self, change: Record) -> None:
        due = self.clock() + self.flow_delay
        self._state["flows"][change["sys_id"]] = due.astimezone(UTC).strftime(TIME)

    def _flow(self, change: Record) -> None:
        state = change["state"]
        if change["type"] == "standard" and state in {NEW, SCHEDULED}:
            change.update(approval="approved", approval_set=self._now())
        elif state == ASSESS and not self._ask(change, change["assignment_group"]):
            self._pass(change)
        elif state == AUTHORIZE and (change["type"], change["risk"]) == ("normal", _LOW_RISK):
            self._ask_manager(change)
        elif state == AUTHORIZE:
            self._ask(change, self._group(CAB))
        elif state == IMPLEMENT:
            for title in ("Implement", "Post-implementation testing"):
                self._add_task(change, title, "flow")
        elif state == REVIEW and change["unauthorized"] == "true":
            self._add_task(change, "Post Implementation Review", "flow")

    def _pass(self, change: Record) -> None:
        """Advance an approved change. An unauthorized one is only reviewed (docs: unauthorized-change-request)."""
        if change["state"] == ASSESS:
            self._enter(change, AUTHORIZE)
        else:
            change.update(approval="approved", approval_set=self._now())
            self._enter(change, REVIEW if change["unauthorized"] == "true" else SCHEDULED)

    def _ask_manager(self, change: Record) -> None:
        """At low risk, the CAB is not asked (docs: configure-normal-change-model-scm), but the manager of the
        assignment group, if it has one (ServiceNow's community article "Using Change Approval Policies")."""
        manager = self.tables["sys_user_group"].get(change["assignment_group"], {}).get("manager")
        if not manager:
            self._pass(change)
            return
        change["approval"] = "requested"
        about = {"sysapproval": change["sys_id"], "document_id": change["sys_id"], "source_table": CHANGE}
        self.add(APPROVAL, {"approver": manager, "state": "requested", **about})

    def _add_task(self, change: Record, title: str, origin: str) -> Record:
        values = {"change_request": change["sys_id"], "short_description": title, "created_from": origin}
        return self.add(TASK, values | {"number": f"CTASK{10000 + self._state['count']:07}", "active": "true"})

    def _open_tasks(self, change: Record) -> list[Record]:
        return self.find(TASK, change_request=change["sys_id"], active="true")

    def _ask(self, change: Record, group: str) -> bool:
        """Ask the members of a group for approval. Returns whether it has any."""
        members, sys_id = self.find("sys_user_grmember", group=group), change["sys_id"]
        change["approval"] = "requested"
        if members:
            asked = self.add(
                "sysapproval_group", {"parent": sys_id, "assignment_group": group, "approval": "requested"}
            )
            about = {"sysapproval": sys_id, "document_id": sys_id, "source_table": CHANGE, "group": asked["sys_id"]}
            for member in members:
                self.add(APPROVAL, {"approver": member["user"], "state": "requested", **about})
        return bool(members)

    def _decide(self, number: str, person: str, decision: str, editor: str) -> tuple[Record, Record]:
        change = self.change(number)
        pending = self.find(APPROVAL, sysapproval=change["sys_id"], approver=self._person(person), state="requested")
        if not pending:
            raise RefusalError(403, f"{person} is not asked to approve {number}, which is in {self.state(number)}")
        self._touch(pending[0], editor, state=decision)
        return change, pending[0]

    def _end_round(self, change: Record, state: str) -> None:
        for approval in self.find(APPROVAL, sysapproval=change["sys_id"], state="requested"):
            self._touch(approval, "system", state=state)

    def _touch(self, record: Record, user: str, /, **values: str) -> None:
        count = str(int(record["sys_mod_count"]) + 1)
        record.update(values, sys_updated_on=self._now(), sys_updated_by=user, sys_mod_count=count)

    def _person(self, name: str) -> str:
        return next((user["sys_id"] for user in self.find("sys_user", user_name=name)), "")

    def _group(self, name: str) -> str:
        found = self.find("sys_user_group", name=name) or [self.add("sys_user_group", {"name": name, "active": "true"})]
        return found[0]["sys_id"]

    def _now(self) -> str:
        return self.clock().astimezone(UTC).strftime(TIME)


def _require_active(record: Record) -> None:
    """Refuse to write a closed or canceled change. No document says whether that works, so assume the worse."""
    if record.get("active") == "false":
        raise RefusalError(403, "ACL Exception: the update failed due to security constraints")


def _choice(name: str, text: str) -> str:
    """The value of a choice, also if it is given by its label."""
    return next((value for value, label in CHOICES.get(name, {}).items() if label.lower() == text.lower()), text)
