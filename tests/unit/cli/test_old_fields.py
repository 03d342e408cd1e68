"""The old fields of ``-o json`` have their old meaning. That none is missing is checked in tests/surface."""

import pytest
import yaml

from lockflight.cli.old_fields import with_old_fields
from tests.unit.cli.fakes import DIGEST, NOW, FakeApi, change, data, environment, promotion, release, run


def block(content):
    return with_old_fields("report change", {"sections": [{"blocks": [content]}]}, NOW)["sections"][0]["blocks"][0]


def test_an_old_heading_of_a_report_has_its_old_values() -> None:
    row = {"Granted by": "RoleBinding ops", "In the environment": "not declared"}
    assert block({"table": [row]}) == {"table": [row | {"By": "RoleBinding ops", "Nobody asked for it": "yes"}]}


def test_a_heading_has_the_old_name_of_its_own_table() -> None:
    (record,) = block({"table": [{"Recorded": "noon", "Object": "Release r", "Hash": "h"}]})["table"]
    (decision,) = block({"table": [{"Recorded": "noon", "On behalf of": "-", "Refers to": "this version"}]})["table"]
    assert (record["Sealed"], "First seen" in record) == ("noon", False)
    assert (decision["First seen"], decision["Spoke of"], "Sealed" in decision) == ("noon", "current", False)


def test_what_is_not_stated_stays_absent_under_its_old_label() -> None:
    facts = {"Impact on security": "not stated", "Impact on customers": "none"}
    assert block({"facts": facts}) == {"facts": facts | {"Customers": "none"}}


def test_a_digest_is_whole_under_its_old_label() -> None:
    api = FakeApi(environment("production", "Production"), release("2.4.0"), change(planDigest=DIGEST))
    sections = data(run(api, "report", "change", "chg-1042", "-o", "json"))["sections"]
    facts = next(section for section in sections if section["title"] == "Approved plan")["blocks"][0]["facts"]
    assert (facts["Digest of the approved plan"], facts["Plan digest, which approvals bind to"]) == (
        DIGEST[:19],
        DIGEST,
    )


def test_a_printed_object_has_both_names_and_the_stored_one_only_the_new() -> None:
    api = FakeApi(environment("production", "Production"), release("1.0.0"), change())
    accepted = [{"environment": "production", "drift": "sha256:" + "c" * 64}]
    api.objects["ChangeRequest", "payments", "chg-1042"]["spec"]["acceptDrift"] = accepted
    printed = run(api, "change", "hold", "chg-1042", "--reason", "later", "-o", "yaml").stdout
    spec = yaml.safe_load(printed)["spec"]
    assert spec["takesOver"] == spec["acceptDrift"] == accepted
    assert "&" not in printed
    assert "takesOver" not in api.objects["ChangeRequest", "payments", "chg-1042"]["spec"]


def test_drift_show_has_the_old_name_of_a_revert() -> None:
    rows = [{"application": "payments", "revert": {"tries": 2}}, {"application": "ledger"}]
    assert with_old_fields("drift show", rows, NOW) == [rows[0] | {"putBack": {"tries": 2}}, rows[1]]


def test_why_says_when_a_polled_gate_is_checked_again() -> None:
    gates = [
        {"name": "Evidence", "outcome": "Waiting", "reason": "EvidenceMissing"},
        {"name": "Concurrency", "outcome": "Waiting", "reason": "QueuedBehindPromotion", "polled": True},
    ]
    shown = data(run(FakeApi(promotion("1.0.0", "uat", gates=gates)), "why", "payments-1.0.0-uat", "-o", "json"))
    times = {gate["name"]: gate.get("retryAt") for gate in shown["gates"]}
    assert times == {"Evidence": None, "Concurrency": "2026-11-24T12:00:30Z"}


def gates_of_why(*gates):
    rows = [{"name": name, "outcome": "Waiting", "reason": reason, "message": text} for name, reason, text in gates]
    api = FakeApi(promotion("2.4.0", "production", "OnHold", gates=rows))
    return data(run(api, "why", "payments-2.4.0-production", "-o", "json"))["gates"]


@pytest.mark.parametrize(
    ("gate", "message"),
    [
        ("Hold", "release payments-2.4.0 is on hold (triage): lockflight -n payments unhold payments-2.4.0"),
        ("Hold", "production is on hold (audit): lockflight -n payments unhold --env production"),
        ("RollbackPlan", "there is no change: see gate ChangeControl"),
    ],
)
def test_a_closed_gate_has_a_next_step_even_if_its_message_says_what_to_do(gate: str, message: str) -> None:
    (shown,) = gates_of_why((gate, "Held" if gate == "Hold" else "NoMatchingChange", message))
    assert shown["next"] == message


def test_a_gate_that_only_waits_for_the_cluster_has_a_next_step() -> None:
    binding, other = gates_of_why(("Binding", "ClusterNotReady", "no answer"), ("Drift", "CannotEvaluate", "not read"))
    assert other["next"] == binding["next"]
