"""`cab agenda|approve|minutes`: thirty changes in one meeting, each entry bound to its own plan."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import parse_qs, urlsplit

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.cli.client import Server
from lockflight.policy.changes.background.collecting import BackgroundIndex
from tests.scans import SUMMARIES
from tests.unit.cli.fakes import DIGEST, OTHER, STACK, FakeApi, change, data, environment, obj, release, run

SEEN = "2026-11-24T11:00:00Z"


def labeled(name: str, **labels: str) -> dict[str, Any]:
    made = change(name)
    made["metadata"]["labels"] = labels
    return made


def api(*changes: dict[str, Any]) -> FakeApi:
    return FakeApi(release("2.4.0"), environment("production", "Production"), *changes)


def approvals(found: FakeApi, name: str) -> list[dict[str, Any]]:
    entries: list[dict[str, Any]] = found.objects["ChangeRequest", STACK, name]["status"]["approvals"]
    return entries


def decided(name: str = "chg-1", **entry: Any) -> dict[str, Any]:
    given = {"role": "cab", "decision": "Approved", "by": "alice", "generation": 3, "planDigest": OTHER, **entry}
    return change(name, phase="Scheduled", approvals=[given], observed=[{"index": 0, "at": SEEN}])


def test_the_agenda_lists_undecided_changes() -> None:
    late = change("chg-over")
    late["spec"]["schedule"] = {"start": "2026-11-01T09:00:00Z", "end": "2026-11-02T09:00:00Z"}
    found = run(api(change("chg-1"), decided("chg-2"), late), "cab", "agenda", "--all")
    assert "chg-1" in found.stdout
    assert "payments-2.4.0 to production" in found.stdout
    assert "Impact on security: not stated" in found.stdout
    assert "chg-2" not in found.stdout
    assert "chg-over" not in found.stdout


def test_the_agenda_says_how_to_continue_in_this_stack() -> None:
    found = run(api(change("chg-1")), "cab", "agenda", "-n", STACK)
    assert f"lockflight -n {STACK} cab approve --meeting 2026-11-24 --role ROLE" in found.stderr


def test_the_agenda_as_data_has_plan_digests() -> None:
    (item,) = data(run(api(change("chg-1")), "cab", "agenda", "-o", "json"))["changes"]
    assert (item["name"], item["planDigest"], item["approvals"]) == ("chg-1", OTHER, "0/2 cab")


def test_approve_without_asking_leaves_out_what_has_a_history() -> None:
    rejected = decided("chg-0", decision="Rejected", comment="no load test")
    rejected["status"]["phase"] = "Rejected"
    history = BackgroundIndex([ChangeRequest(**rejected)], (), ()).history(ChangeRequest(**change("chg-1")))
    found = api(rejected, change("chg-1", history=history.dump()))
    result = run(found, "cab", "approve", "--role", "cab", "--yes")
    assert "chg-1: left out, to be discussed. Rejected by alice: no load test (the same plan" in result.stderr
    assert approvals(found, "chg-1") == []

    result = run(found, "approve", "chg-1", "--role", "cab", "--yes")
    assert "Rejected by alice: no load test" in result.output
    assert len(approvals(found, "chg-1")) == 1


def test_approve_without_asking_leaves_out_blocking_and_waived_findings_but_not_mild_ones() -> None:
    changes = {name: change(name) for name in SUMMARIES}
    for name, summary in SUMMARIES.items():
        changes[name]["status"]["scans"] = [summary]
    found = api(*changes.values())
    result = run(found, "cab", "approve", "--role", "cab", "--yes")
    assert "blocking: left out, to be discussed. Vulnerabilities in production: blocking: 1 High" in result.stderr
    assert [name for name in SUMMARIES if approvals(found, name)] == ["mild"]


def test_approve_skips_the_exceptions_and_binds_each_approval_to_its_plan() -> None:
    found = api(change("chg-1"), change("chg-2", planDigest=DIGEST), change("chg-7"), change("chg-8", phase="Assess"))
    result = run(found, "cab", "approve", "--role", "cab", "--except", "chg-7", "--yes")
    assert result.exit_code == 0
    assert [e["planDigest"] for e in approvals(found, "chg-1")] == [OTHER]
    assert [e["planDigest"] for e in approvals(found, "chg-2")] == [DIGEST]
    assert approvals(found, "chg-7") == []
    assert approvals(found, "chg-8") == []
    assert "chg-8: cannot be decided yet" in result.stderr


def test_approve_without_asking_leaves_out_what_is_not_ready() -> None:
    found = api(change("chg-1"), change("chg-2", notPassed="uat"))
    result = run(found, "cab", "approve", "--role", "cab", "--yes")
    assert (result.exit_code, len(approvals(found, "chg-1")), len(approvals(found, "chg-2"))) == (0, 1, 0)
    assert "chg-2: left out, to be discussed. Not passed: uat. To approve it: " in result.stderr
    assert "chg-1: left out" not in result.stderr


def test_approve_without_asking_leaves_out_a_change_on_hold() -> None:
    held = change("chg-2", phase="OnHold")
    held["spec"]["hold"] = {"reason": "Audit"}
    found = api(held)
    result = run(found, "cab", "approve", "--role", "cab", "--yes")
    assert (result.exit_code, approvals(found, "chg-2")) == (0, [])
    assert f"To approve it: lockflight -n {STACK} approve chg-2 --role cab" in result.stderr


def test_an_exception_that_is_not_on_the_agenda_is_an_error() -> None:
    found = api(change("chg-1"), change("chg-7"))
    result = run(found, "cab", "approve", "--role", "cab", "--except", "chg-77", "--yes")
    assert result.exit_code == 2
    assert "--except chg-77: not on the agenda, which has chg-1, chg-7" in result.stderr
    assert not found.writes


def test_emergencies_to_ratify_are_on_the_agenda_and_approved() -> None:
    owed = {"gate": "Ratification", "since": SEEN, "dueBy": "2026-11-27T11:00:00Z"}
    done = change("chg-77", phase="Review", debts=[owed])
    closed = change(
        "chg-76", phase="Closed", debts=[{**owed, "settledBy": "ratified by bob, carol", "settledAt": SEEN}]
    )
    found = api(done, closed)
    assert "chg-77" in run(found, "cab", "agenda").stdout
    assert "chg-76" not in run(found, "cab", "agenda").stdout
    run(found, "cab", "approve", "--role", "cab", "--yes")
    assert [e["planDigest"] for e in approvals(found, "chg-77")] == [OTHER]
    assert approvals(found, "chg-76") == []


def test_the_agenda_can_be_filtered_by_label() -> None:
    found = api(labeled("chg-1", team="refunds"), labeled("chg-2", team="cards"))
    run(found, "cab", "approve", "--role", "cab", "-l", "team=refunds", "--yes")
    assert len(approvals(found, "chg-1")) == 1
    assert approvals(found, "chg-2") == []


def test_minutes_list_decisions_with_author_and_plan() -> None:
    found = run(api(decided(comment="fine", onBehalfOf="bob")), "cab", "minutes", "--meeting", "2026-11-24")
    assert found.stdout.startswith("# Change advisory board: minutes of 2026-11-24")
    assert "from midnight to midnight in UTC" in found.stdout
    (row,) = [line for line in found.stdout.splitlines() if "Approved by" in line]
    assert "| Approved | alice | fine |" in found.stdout
    for text in ("chg-1", "Approved", "cab", "alice", "bob", "sha256:bbbbbbbbbbbb"):
        assert text in row, text


def test_conditions_are_confirmed_in_their_role() -> None:
    unmet = [
        {"index": n, "role": role, "by": "bob", "text": f"step {n}"} for n, role in enumerate(("cab", "ciso", "cab"))
    ]
    server = api(change("chg-1", unmetConditions=unmet))
    refused = run(server, "confirm", "chg-1", "--role", "cab", "--only", "1", "--yes")
    assert refused.exit_code != 0
    assert "number 1 for role ciso: step 1" in refused.stderr

    confirmed = run(server, "confirm", "chg-1", "--role", "cab", "--yes", "-o", "json")
    (entry,) = json.loads(confirmed.stdout)["status"]["approvals"]
    assert (entry["decision"], entry["confirms"], entry["planDigest"]) == ("Approved", [0, 2], OTHER)


def test_minutes_have_attendance_conditions_and_deferred_items() -> None:
    bound = decided("chg-1", comment="Condition: only after the backup")
    found = run(api(bound, change("chg-2")), "cab", "minutes", "--present", "dora", "--absent", "bob").stdout
    for row in ("| alice | cab | 1 | 0 |", "| dora | yes |", "| bob | no |"):
        assert row in found
    assert "| chg-1 | only after the backup | alice |" in found
    assert "| chg-2 | Payments 2.4.0 |" in found
    assert "| nobody: it was not decided |" in found


def test_the_agenda_has_conflicts_freezes_and_impact() -> None:
    other = {"change": "chg-9", "environment": "production", "start": SEEN, "end": "2026-11-24T12:00:00Z"}
    slot = {"start": "2026-11-24T12:00:00Z", "end": "2026-11-24T13:00:00Z"}
    freeze = {"freeze": "root/year-end", "reason": "Year end", "environment": "production", "start": SEEN}
    made = change(
        "chg-1",
        conflicts=[{**other, "goesFirst": True}],
        nextFreeSlot=slot,
        freezes=[{**freeze, "closesSchedule": True}],
        notPassed="uat",
    )
    made["spec"]["impact"] = {"security": "opens port 8443", "customers": "none", "downtime": "5m"}
    found = run(api(made), "cab", "agenda", "--all").stdout
    for text in (
        "Conflicts: chg-9 in production, 2026-11-24 11:00 to 12:00 UTC, which goes first; next free slot: 2026-11-24",
        "Freezes: root/year-end (Year end) in production, 2026-11-24 11:00 UTC until lifted; NOTHING CAN START",
        "Not passed: uat",
        "Expected downtime: 5m",
        "Impact on security: opens port 8443",
    ):
        assert text in found


def test_unauthorized_changes_and_unapproved_rules_are_on_the_agenda() -> None:
    by_hand = change("unauthorized-production-payments", phase="Review")
    by_hand["spec"] = {
        "type": "Emergency",
        "title": "payments in production was changed without permission",
        "reason": "env",
        "environments": ["production"],
        "unauthorized": {"application": "payments"},
    }
    calendar = obj(
        "ReleaseCalendar",
        "four-weekly",
        {"timeZone": "Europe/Berlin", "sprint": {"start": "2026-11-02"}, "train": {"cutOff": "-5bd 17:00"}},
        {
            "howToApprove": "kubectl patch …",
            "approvalsSummary": "0/2 cab",
            "approvedSpec": '{"timeZone": "Europe/Berlin", "sprint": {"start": "2026-11-02"}}',
        },
    )
    found = run(api(by_hand, calendar), "cab", "agenda").stdout
    assert "unauthorized modification" in found
    assert (
        "ReleaseCalendar payments/four-weekly: 0/2 cab\n    Cut-off: The cut-off is at 17:00, 5 business days" in found
    )
    (rule,) = data(run(api(calendar), "cab", "agenda", "-o", "json"))["rules"]
    assert rule["differences"] == ['/train is added: {"cutOff": "-5bd 17:00"}']


def test_minutes_of_another_day_are_empty() -> None:
    found = run(api(decided()), "cab", "minutes", "--meeting", "2026-11-20")
    assert "No decisions were recorded on this day." in found.stdout


def test_the_selector_is_sent_to_the_api_server_unchanged(tmp_path: Path) -> None:
    asked: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"items": []}')

        def log_message(self, *_: object) -> None:
            """Say nothing."""

    selector = "team in (refunds, cards),!old"
    with HTTPServer(("127.0.0.1", 0), Handler) as serving:
        config = tmp_path / "config"
        config.write_text(
            "apiVersion: v1\nkind: Config\ncurrent-context: here\nusers: [{name: u, user: {token: x}}]\n"
            f"clusters: [{{name: c, cluster: {{server: 'http://127.0.0.1:{serving.server_port}'}}}}]\n"
            "contexts: [{name: here, context: {cluster: c, user: u}}]\n"
        )
        answering = Thread(target=serving.handle_request)
        answering.start()
        assert Server(str(config), None, None).list(CHANGE_REQUEST, STACK, selector) == []
        answering.join()
    assert parse_qs(urlsplit(asked[0]).query)["labelSelector"] == [selector]
