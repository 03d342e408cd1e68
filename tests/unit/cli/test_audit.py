"""The commands for auditors."""

import csv
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditSubject, record_name
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.manifests import Manifest
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from tests.unit.cli.fakes import DIGEST, STACK, Clock, FakeApi, change, data, promotion, run

ROOT = "lockflight-system"
START = datetime(2026, 11, 20, 9, 0, tzinfo=UTC)
PROMOTION = "payments-2.4.0-production"
TARGET = "payments-production"
APPROVAL = {"role": "cab", "decision": "Approved", "by": "alice", "groups": ["cab"], "planDigest": DIGEST}
COUNTED = {"approvals": [{"index": 0, "role": "cab", "by": "alice"}]}
DEPLOYS = {"action": "Deploy", "release": "payments-2.4.0", "environment": "production"}
COMMON = {**DEPLOYS, "namespace": TARGET, "planDigest": DIGEST, "changeName": "chg-1042"}
ROW = {"name": "app", "helmRelease": "payments-app", "revision": 1, "state": "Deployed"}


def entry(
    action: AuditAction, kind: str, name: str, by: str | None = None, key: str = "", /, **facts: Any
) -> AuditEntry:
    namespace = ROOT if name == "baseline" else STACK
    subject = AuditSubject(kind=kind, namespace=namespace, name=name, uid=f"uid-{name}")
    return AuditEntry(action, subject, key=key, by=by, facts=facts)


ENTRIES = (
    entry(
        AuditAction.RULES_CHANGED,
        "Environment",
        "production",
        "petra",
        "generation/1",
        generation=1,
        digest=DIGEST,
        spec={"tier": "Production"},
    ),
    entry(AuditAction.APPROVED, "ChangeRequest", "chg-1042", "alice", "approvals/0", role="cab", planDigest=DIGEST),
    entry(
        AuditAction.APPLIED,
        "Promotion",
        PROMOTION,
        **COMMON,
        tier="Production",
        application="payments",
        version="2.4.0",
        components=[{**ROW, "revision": 0}],
        change={"name": "chg-1042", "planDigest": DIGEST, "approvals": [APPROVAL]},
        authorization=COUNTED,
        evidence=[{"type": "unit-tests", "result": "Passed"}],
        verdicts=[{"gate": "Freeze", "outcome": "Passed", "message": ""}],
    ),
    entry(AuditAction.FINISHED, "Promotion", PROMOTION, **COMMON, phase="Succeeded", components=[ROW]),
)


def manifests(entries: Sequence[AuditEntry] = ENTRIES) -> list[Manifest]:
    head, made = genesis(STACK), []
    for number, one in enumerate(entries):
        spec = next_record(STACK, head, one, START + timedelta(hours=number))
        head = head_of(spec)
        meta = {"name": record_name(STACK, spec.sequence), "namespace": ROOT}
        made.append({"kind": "AuditRecord", "metadata": meta, "spec": spec.dump()})
    return made


def secret(revision: int = 1, **labels: str) -> dict[str, Any]:
    ours = {
        "status": "deployed",
        "lockflight.dev/promotion": f"uid-{PROMOTION}",
        "lockflight.dev/plan": DIGEST.removeprefix("sha256:")[:40],
    }
    name = f"sh.helm.release.v1.payments-app.v{revision}"
    return {"name": name, "labels": {**ours, **labels}, "creationTimestamp": "2026-11-20T11:00:30Z"}


@pytest.fixture
def api() -> FakeApi:
    """A trail that fits what runs."""
    made = FakeApi(*manifests())
    approved = {"role": "cab", "decision": "Approved", "by": "alice", "planDigest": DIGEST}
    made.put(change(approvals=[approved]))
    made.put(promotion("2.4.0", "production", "Succeeded", deployedAt="2026-11-20T11:00:30Z"))
    made.secrets[TARGET] = [secret()]
    return made


def test_an_intact_trail_has_no_findings(api: FakeApi) -> None:
    result = run(api, "audit", "verify", clock=(clock := Clock()))
    assert (result.exit_code, clock.slept) == (0, 0), result.output
    assert "payments  4        1     4" in result.stdout


def test_verify_lists_every_problem(api: FakeApi) -> None:
    del api.objects["AuditRecord", ROOT, "payments-0000000002"]
    api.objects["AuditRecord", ROOT, "payments-0000000003"]["spec"]["facts"]["version"] = "9.9.9"
    api.objects["AuditRecord", ROOT, "payments-0000000001"]["spec"]["action"] = "Nonsense"
    api.secrets[TARGET].append(secret(2))
    result = run(api, "audit", "verify", "-o", "json")
    assert result.exit_code == 1
    found = {(f["flaw"], f["record"]) for f in data(result)["findings"]}
    assert found >= {
        ("Gap", "payments-0000000003"),
        ("Edited", "payments-0000000003"),
        ("Unreadable", "payments-0000000001"),
        ("DeploymentWithoutRecord", "payments-0000000003"),
        ("DecisionWithoutRecord", ""),
    }


@pytest.mark.parametrize(
    ("recorded_after", "key", "role", "is_edited", "flaws"),
    [
        (1, "approvals/1", "cab", False, []),
        (2, "approvals/1", "cab", False, []),
        (3, "approvals/1", "cab", False, ["DecisionWithoutRecord"]),
        (1, "approvals/2", "cab", False, ["DecisionWithoutRecord"]),
        (1, "approvals/1", "qa", False, ["ObjectDiffers"]),
        (1, "approvals/1", "cab", True, ["Edited"]),
    ],
)
def test_verify_waits_a_moment_for_the_record_of_a_decision(
    api: FakeApi, recorded_after: int, key: str, role: str, flaws: list[str], *, is_edited: bool
) -> None:
    approvals = api.objects["ChangeRequest", STACK, "chg-1042"]["status"]["approvals"]
    approvals.append({**approvals[0], "by": "bob"})
    approved = entry(AuditAction.APPROVED, "ChangeRequest", "chg-1042", "bob", key, role=role, planDigest=DIGEST)
    late = manifests((*ENTRIES, approved))[-1]
    if is_edited:
        late["spec"]["at"] = "2026-12-24T00:00:00Z"

    def record(sleeps: int) -> None:
        if sleeps == recorded_after:
            api.put(late)

    result = run(api, "audit", "verify", "-o", "json", clock=Clock(record))
    assert ([each["flaw"] for each in data(result)["findings"]], result.exit_code) == (flaws, len(flaws))


def test_objects_that_cannot_be_read_are_reported_as_not_compared(api: FakeApi) -> None:
    def refused(namespace: str) -> Any:
        msg = f"secrets is forbidden in {namespace}"
        raise CliError(msg)

    api.helm_secrets = refused  # type: ignore[method-assign]
    result = run(api, "audit", "verify")
    assert result.exit_code == 1
    assert "NotCompared: Helm's storage in payments-production was not compared yet" in result.stdout
    assert run(api, "audit", "verify", "--chain-only").exit_code == 0
    population = run(api, "audit", "population", "--from", "2020-01-01", "--to", "2099-01-01").stdout
    assert "without payments-production, which was not compared" in " ".join(population.split())


def as_auditor(api: FakeApi, minutes: int, *arguments: str) -> Any:
    """Run a command without the right to read Secrets, that long after the first record."""

    def refused(namespace: str) -> Any:
        msg = f"secrets is forbidden in {namespace}"
        raise ForbiddenError(msg)

    api.secrets[TARGET] = []
    api.helm_secrets = refused  # type: ignore[method-assign]
    clock = Clock()
    clock.time = START + timedelta(minutes=minutes)
    return run(api, "audit", *arguments, clock=clock)


@pytest.mark.parametrize("later", [(), (entry(AuditAction.COMPARED, "Stack", STACK, namespaces=[]),)])
def test_a_new_stack_is_neither_a_problem_nor_called_compared(later: tuple[AuditEntry, ...]) -> None:
    api = FakeApi(*manifests((ENTRIES[0], *later)))
    result = as_auditor(api, 61, "verify")
    assert result.exit_code == 0, result.output
    assert f"Pending: payments is new, and Helm's storage in {TARGET} was not compared yet" in result.stdout
    report = data(as_auditor(api, 61, "verify", "-o", "json"))
    assert (report["pending"][0]["stack"], report["stacks"][0]["namespaces"]) == (STACK, [])
    assert as_auditor(api, 61, "population", "--from", "2026-11-01", "--to", "2026-11-30").exit_code == 1
    assert "NotCompared" in as_auditor(api, 121, "verify").stdout


def test_a_failed_comparison_of_a_new_stack_is_a_problem() -> None:
    failed = entry(AuditAction.COMPARED, "Stack", STACK, notCompared=[{"namespace": TARGET, "problem": "forbidden"}])
    assert "NotCompared" in as_auditor(FakeApi(*manifests((ENTRIES[0], failed))), 61, "verify").stdout


def test_a_stack_that_has_lost_its_records_is_not_new() -> None:
    old = change()
    old["metadata"]["creationTimestamp"] = "2026-01-01T00:00:00Z"
    for objects in ([], [manifests()[1]], [manifests()[0], old]):
        assert "NotCompared" in as_auditor(FakeApi(*objects), 61, "verify", "-n", STACK).stdout


def test_a_running_release_without_any_record_is_a_finding(api: FakeApi) -> None:
    for name in [name for kind, _, name in api.objects if kind == "AuditRecord"]:
        del api.objects["AuditRecord", ROOT, name]
    result = run(api, "audit", "verify", "-n", STACK)
    assert result.exit_code == 1
    assert "DeploymentWithoutRecord" in result.stdout


def test_the_population_explains_why_it_is_complete(api: FakeApi) -> None:
    result = run(api, "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "--tier", "Production")
    assert result.exit_code == 0, result.output
    row = next(line for line in result.stdout.splitlines() if "2.4.0" in line)
    assert all(text in row for text in ("2026-11-20 11:00Z", "chg-1042", "alice (cab)", "Succeeded"))
    assert (
        "1 deployment from 2026-11-01 00:00 UTC to 2026-12-01 00:00 UTC in tier Production. Complete:" in result.stdout
    )


def test_the_population_as_csv_has_its_statement_on_standard_error(api: FakeApi) -> None:
    result = run(api, "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "csv")
    (row,) = csv.DictReader(result.stdout.splitlines())
    assert (row["Change"], row["Approved by"]) == ("chg-1042", "alice (cab)")
    assert "Complete:" in result.stderr


def test_the_population_does_not_split_ids(api: FakeApi, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("lockflight.cli.output.WIDTH", 100)
    period = ("audit", "population", "--from", "2026-11-01", "--to", "2026-11-30")
    (row,) = data(run(api, *period, "-o", "json"))["changes"]
    assert {row["record"], "payments/production"} <= set(run(api, *period).stdout.split())


def test_the_population_names_the_version_and_the_promotion(api: FakeApi) -> None:
    told = data(run(api, "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "json"))
    (row,) = told["changes"]
    assert (row["version"], row["promotion"]) == ("2.4.0", "payments-2.4.0-production")
    assert (row["approvers"], row["outcome"]) == (["alice (cab)"], "Succeeded")


def with_start(**facts: Any) -> FakeApi:
    """A chain without a flaw, whose record Applied has these facts."""
    is_start = lambda each: each.action is AuditAction.APPLIED  # noqa: E731
    return FakeApi(*manifests([replace(e, facts={**e.facts, **facts}) if is_start(e) else e for e in ENTRIES]))


@pytest.mark.parametrize(
    "facts", [{"tier": "Disaster"}, {"fencing": "x"}, {"removes": 1}, {"environment": None}], ids=str
)
def test_a_deployment_whose_record_cannot_be_read_does_not_leave_the_population_unnoticed(facts: Any) -> None:
    result = run(with_start(**facts), "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "json")
    assert (result.exit_code, data(result)["complete"]) == (1, False)
    assert f"audit record payments-0000000003 cannot be read ({next(iter(facts))} is " in result.stdout
    assert [row["version"] for row in data(result)["changes"]] == ["2.4.0"]


def listed(*entries: AuditEntry) -> list[dict[str, Any]]:
    """The rows of the auditors' list, after ``ENTRIES`` and these."""
    api = FakeApi(*manifests([*ENTRIES, *entries]))
    told = data(run(api, "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "json"))
    return list(told["changes"])


def deployed(number: str, name: str = "", end: Any = frozendict(), /, **start: Any) -> list[AuditEntry]:
    """The records of a promotion of this version that has succeeded, with other facts in its start and its end."""
    name, release = name or f"payments-{number}-production", {"release": f"payments-{number}"}
    facts = {**COMMON, **release, "application": "payments", "version": number, "tier": "Production"}
    return [
        entry(AuditAction.APPLIED, "Promotion", name, **facts | start),
        entry(AuditAction.VERIFIED, "Promotion", name, **COMMON | release),
        entry(AuditAction.FINISHED, "Promotion", name, **COMMON | release | {"phase": "Succeeded"} | dict(end)),
    ]


@pytest.mark.parametrize(
    ("damage", "shown", "before"),
    [
        ({"action": "Teleport"}, {"kind": "Unknown"}, "Unknown"),
        ({"action": None}, {"kind": "Unknown"}, "Unknown"),
        ({"environment": 7}, {"environment": "?"}, "Unknown"),
        ({"release": None}, {"version": "2.6.0"}, "Unknown"),
        ({"application": 7}, {"application": ""}, "Unknown"),
        ({"environment": 7, "application": "ledger"}, {"environment": "?"}, "Runs"),
        ({"environment": 7, "tier": "UAT"}, {"environment": "?"}, "Runs"),
        ({"fencing": "x"}, {"kind": "Deployment"}, "Replaced"),
    ],
    ids=str,
)
def test_after_a_damaged_start_it_is_not_known_what_runs_where_it_may_have_been(
    damage: Any, shown: Any, before: str
) -> None:
    _, first, second, damaged = listed(*deployed("2.4.1"), *deployed("2.5.0"), *deployed("2.6.0", **damage))
    assert (first["fate"]["state"], second["fate"]["state"]) == ("Replaced", before)
    assert shown.items() <= damaged.items()
    assert damaged["fate"]["state"] == ("Runs" if "fencing" in damage else "Unknown")


def test_a_rollback_after_a_damaged_start_does_not_say_from_which_version() -> None:
    back = deployed("2.4.1", "back", {"action": "Rollback"}, action="Rollback")
    *_, second, _, rollback = listed(*deployed("2.4.1"), *deployed("2.5.0"), *deployed("2.6.0", environment=7), *back)
    assert (second["fate"]["state"], rollback["what"]) == ("Unknown", "back to version 2.4.1")
    assert rollback["fate"]["state"] == "Runs"


@pytest.mark.parametrize(
    ("is_missing", "place", "fates"),
    [
        (True, -3, ["Replaced", "Unknown"]),
        (False, -3, ["Replaced", "Unknown"]),
        (False, -1, ["Replaced", "Replaced", "Unknown"]),
        (True, -6, ["Unknown", "Runs"]),
    ],
    ids=["missing start", "unparsable start", "unparsable last record", "before a later deployment"],
)
def test_after_a_lost_record_it_is_not_known_what_runs(is_missing: bool, place: int, fates: list[str]) -> None:
    records = manifests([*ENTRIES, *deployed("2.4.1"), *deployed("2.5.0"), *deployed("2.6.0")])
    lost = records.pop(place)
    api = FakeApi(*records, *([] if is_missing else [{**lost, "spec": {**lost["spec"], "action": "Teleported"}}]))
    told = data(run(api, "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "json"))
    assert (told["complete"], [row["fate"]["state"] for row in told["changes"][1:]]) == (False, fates)


def test_a_promotion_whose_end_is_damaged_is_not_shown_as_under_way() -> None:
    *_, before, damaged = listed(*deployed("2.4.1"), *deployed("2.5.0", "", {"phase": "Fine"}))
    assert (before["fate"]["state"], damaged["outcome"], damaged["fate"]["state"]) == ("Unknown",) * 3


@pytest.mark.parametrize(
    ("setback", "text"),
    [("replacedByHand", "applied, but was replaced by hand"), ("rejected", "applied, but its sign-off was rejected")],
)
def test_the_list_says_of_a_deployment_what_the_record_of_its_change_says(setback: str, text: str) -> None:
    use = {"promotionUID": f"uid-{PROMOTION}", "environment": "production", "planDigest": DIGEST, setback: True}
    state = change(usedBy=[{**use, "at": "2026-11-20T11:00:00Z"}])
    described = entry(AuditAction.DESCRIBED, "ChangeRequest", "chg-1042", changeRequest=state)
    assert [row["setbacks"] for row in listed(described)] == [text]
    period = ("audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "csv")
    assert text in run(FakeApi(*manifests([*ENTRIES, described])), *period).stdout


def test_the_list_does_not_call_an_activity_successful_that_was_closed_otherwise() -> None:
    about = ("ChangeRequest", "chg-2")
    started = entry(AuditAction.STARTED, *about, title="Restart", environments=["production"])
    review = entry(AuditAction.REVIEWED, *about, "dora", role="cab", outcome="Successful")
    end = entry(AuditAction.FINISHED, *about, phase="Closed", outcome="Failed")
    assert listed(started, review, end)[-1]["outcome"] == "Failed, although dora reviewed it as Successful"


def test_a_start_whose_creator_is_damaged_is_not_blamed_on_the_operator() -> None:
    back = deployed("2.4.1", "back", {"action": "Rollback"}, action="Rollback", creator=7)
    *_, undone, rollback = listed(*deployed("2.4.1"), *deployed("2.5.0"), *back)
    assert (rollback["by"], undone["fate"]["state"]) == (["unknown"], "RolledBack")
    assert "automatic" not in undone["fate"]


def test_an_activity_that_was_recorded_late_has_the_same_time_in_every_list() -> None:
    schedule = {"start": "2026-11-02T08:00:00Z", "end": "2026-11-02T09:00:00Z"}
    started = entry(AuditAction.STARTED, "ChangeRequest", "chg-2", environments=["production"], schedule=schedule)
    period = ("audit", "population", "--from", "2026-11-01", "--to", "2026-11-03", "-o", "csv")
    assert '"2026-11-02 08:00Z","Activity"' in run(FakeApi(*manifests([*ENTRIES, started])), *period).stdout


def test_the_overview_says_that_a_rule_may_still_be_approved_after_its_period(api: FakeApi) -> None:
    assert "As of today: Approved by, Effect." in run(api, "audit", "overview", "2026-Q4").stdout


def test_the_removal_of_a_deleted_release_is_shown_with_its_name() -> None:
    removal = entry(AuditAction.APPLIED, "Promotion", "remove", **COMMON | {"action": "Remove"})
    assert listed(removal)[-1]["what"] == "release payments-2.4.0"
    shown = run(FakeApi(*manifests([*ENTRIES, removal])), "audit", "show", "chg-1042").stdout
    assert "payments-2.4.0 to production" in shown
    assert "None" not in shown


def test_a_damaged_record_hides_no_deployment_without_a_record() -> None:
    api = with_start(removes=1)
    api.secrets[TARGET] = [secret(status="superseded"), secret(2)]
    findings = data(run(api, "audit", "verify", "-o", "json"))["findings"]
    assert [each["flaw"] for each in findings] == ["Unreadable", "DeploymentWithoutRecord"]


def test_a_report_that_needs_a_damaged_fact_names_its_record() -> None:
    result = run(with_start(changeName=7), "audit", "show", "chg-1042")
    assert result.exit_code == 1
    assert "error: audit record payments-0000000003 cannot be read (changeName is invalid)" in result.stderr


def test_a_promotion_is_compared_with_its_records_only_for_a_period_in_which_it_was_open(api: FakeApi) -> None:
    api.put(promotion("2.4.0", "production", "Failed", finishedAt="2026-11-20T12:00:00Z"))
    for first, differs in (("2026-11-20", True), ("2026-11-21", False)):
        result = run(api, "audit", "population", "--from", first, "--to", "2026-11-30", "-o", "json")
        assert ("differs from its record in phase" in result.stdout) is differs
    assert "differs from its record in phase" in run(api, "audit", "verify").stdout
    late = [{"role": "qa", "decision": "Rejected", "by": "quinn"}]
    api.put(promotion("2.4.0", "production", "Succeeded", finishedAt="2026-11-20T12:00:00Z", signOffs=late))
    result = run(api, "audit", "population", "--from", "2026-11-21", "--to", "2026-11-30", "-o", "json")
    assert "signOffs/0 has no audit record" in result.stdout


@pytest.mark.parametrize(("tier", "differs"), [("Production", True), ("UAT", False)])
def test_a_report_on_a_tier_compares_its_own_promotions_and_all_of_helms_storage(
    api: FakeApi, tier: str, differs: bool
) -> None:
    api.put(promotion("2.4.0", "production", "Failed", deployedAt="2026-11-20T11:00:30Z"))
    api.secrets[TARGET].append(secret(2))
    result = run(api, "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "--tier", tier, "-o", "json")
    assert ("differs from its record in phase" in result.stdout) is differs
    assert "has no audit record" not in result.stdout
    assert "revision 2 is newer than the last recorded revision" in result.stdout


def test_a_population_that_may_be_incomplete_fails(api: FakeApi) -> None:
    del api.objects["AuditRecord", ROOT, "payments-0000000002"]
    result = run(api, "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "json")
    assert result.exit_code == 1
    told = data(result)
    assert (told["complete"], len(told["changes"])) == (False, 1)
    assert "NOT shown to be complete" in told["statement"]


@pytest.mark.parametrize(
    "wrong", [("yesterday", "2026-11-30"), ("2026-11-01T09:00", "2026-11-30"), ("2026-12-01", "2026-11-01")]
)
def test_an_invalid_time_is_refused(api: FakeApi, wrong: tuple[str, str]) -> None:
    assert run(api, "audit", "population", "--from", wrong[0], "--to", wrong[1]).exit_code == 2


def test_show_lists_approvers_and_evidence_of_a_change(api: FakeApi) -> None:
    result = run(api, "audit", "show", "chg-1042")
    assert result.exit_code == 0, result.output
    for text in (
        "alice",
        "Approved by alice as cab [cab]",
        "evidence unit-tests: Passed",
        "gate Freeze: Passed",
        "payments 2.4.0 to production",
        "Succeeded",
    ):
        assert text in result.stdout
    assert [one["action"] for one in data(run(api, "audit", "show", "chg-1042", "-o", "json"))] == [
        "Approved", "Applied", "Finished"
    ]  # fmt: skip
    assert run(api, "audit", "show", "chg-1").exit_code == 3


def test_show_names_who_raised_approved_released_and_reviewed_a_change() -> None:
    asked = {"name": "chg-1042", "creator": "jo", "planDigest": DIGEST, "approvals": [APPROVAL]}
    said, counted = {"role": "cab", "planDigest": DIGEST}, COUNTED
    story = (
        entry(AuditAction.APPROVED, "ChangeRequest", "chg-1042", "alice", "approvals/0", **said),
        entry(AuditAction.APPROVED, "ChangeRequest", "chg-1042", "bob", "approvals/1", **said),
        entry(AuditAction.WITHDRAWN, "ChangeRequest", "chg-1042", "bob", "approvals/2", **said),
        entry(
            AuditAction.APPLIED, "Promotion", PROMOTION, **COMMON, creator="rel", change=asked, authorization=counted
        ),
        entry(AuditAction.REVIEWED, "ChangeRequest", "chg-1042", "carla", "review/0", role="cab"),
    )
    result = run(FakeApi(*manifests(story)), "audit", "show", "chg-1042")
    assert result.stdout.splitlines()[:4] == [
        "Raised by:   jo",
        "Approved by: alice (cab)",
        "Released by: rel",
        "Reviewed by: carla (cab)",
    ]


def test_rules_shows_the_versions_in_force_at_a_time(api: FakeApi) -> None:
    result = run(api, "audit", "rules", "--env", "production", "--on", "2026-11-20")
    assert result.exit_code == 0, result.output
    assert "payments/production  1        2026-11-20 09:00 UTC  petra" in result.stdout
    assert run(api, "audit", "rules", "--env", "production", "--on", "2026-11-19").exit_code == 3


def bulk(action: AuditAction, kind: str, name: str, key: str = "", by: str | None = None, **facts: Any) -> AuditEntry:
    namespace = ROOT if kind == "ChangeRequest" else STACK
    subject = AuditSubject(kind=kind, namespace=namespace, name=name, uid=f"uid-{name}")
    return AuditEntry(action, subject, key=key, by=by, facts=(DEPLOYS if kind == "Promotion" else {}) | facts)


def sealed(stack: str, one: AuditEntry, hours: int) -> Manifest:
    spec = next_record(stack, genesis(stack), one, START + timedelta(hours=hours))
    return {"kind": "AuditRecord", "metadata": {"name": record_name(stack, 1), "namespace": ROOT}, "spec": spec.dump()}


def test_show_includes_the_records_of_all_stacks_for_a_bulk_change() -> None:
    said = bulk(AuditAction.APPROVED, "ChangeRequest", "big", "approvals/0", "alice", role="cab")
    done = bulk(AuditAction.APPLIED, "Promotion", "p1", changeName=f"{ROOT}/big", application="payments")
    other = bulk(AuditAction.APPLIED, "Promotion", "p2", changeName="big", application="payments")
    told = FakeApi(sealed("ledger", other, 0), sealed(ROOT, said, 1), sealed(STACK, done, 2))
    result = run(told, "audit", "show", "big", "-n", ROOT, "-o", "json")
    assert result.exit_code == 0, result.output
    assert [(r["action"], r["subject"]["name"]) for r in data(result)] == [("Approved", "big"), ("Applied", "p1")]


def test_an_edited_bulk_change_is_a_finding(api: FakeApi) -> None:
    api.put(sealed(ROOT, bulk(AuditAction.APPROVED, "ChangeRequest", "chg-1042", "approvals/0", "alice"), 0))
    whole = change(approvals=[{"role": "cab", "decision": "Approved", "by": "mallory"}])
    api.put({**whole, "metadata": {**whole["metadata"], "namespace": ROOT}})
    result = run(api, "audit", "verify")
    assert result.exit_code == 1
    assert "ObjectDiffers" in result.stdout
    assert f"{ROOT}-0000000001" in result.stdout


@pytest.mark.parametrize(("scaled", "who"), [(True, "unknown; guard opened by ines"), (False, "ines")])
def test_who_opened_the_guard_is_not_blamed_for_what_somebody_else_changed(scaled: bool, who: str) -> None:
    where = {"environment": "production", "application": "payments"}
    opened = {"object": "Namespace/payments", "what": "emergency access", "changedBy": "ines"}
    found = [opened, *[{"object": "Deployment/app", "what": "spec.replicas is 5"}] * scaled]
    entries = [
        entry(AuditAction.UNAUTHORIZED, "ChangeRequest", "unauthorized-1", None, f"findings/{number}", **facts, **where)
        for number, facts in enumerate(found)
    ]
    api, period = FakeApi(*manifests(entries)), ("--from", "2026-11-01", "--to", "2026-11-30")
    assert f'"unauthorized-1","{who}",' in run(api, "audit", "population", *period, "-o", "csv").stdout
    assert run(api, "audit", "overview", *period).stdout.count(f"| {who} |") == 2
    assert run(api, "audit", "show", "unauthorized-1").stdout.startswith(f"Changed by:  {who}\n")


def test_everything_found_about_one_unauthorized_change_is_one_row() -> None:
    where = {"environment": "production", "application": "payments"}
    found = (
        {"object": "Deployment app", "what": "spec.replicas is 4", **where},
        {"object": "Deployment app", "what": "was written by gus", "changedBy": "gus", **where},
        {"object": "Namespace/payments", "what": "emergency access", "changedBy": "ines", **where},
    )
    entries = [
        entry(AuditAction.UNAUTHORIZED, "ChangeRequest", "unauthorized-1", None, f"findings/{number}", **facts)
        for number, facts in enumerate(found)
    ]
    result = run(
        FakeApi(*manifests(entries)), "audit", "population", "--from", "2026-11-01", "--to", "2026-11-30", "-o", "json"
    )
    (row,) = data(result)["changes"]
    assert (row["change"], row["by"], row["guardOpenedBy"]) == ("unauthorized-1", ["gus"], ["ines"])
    shown = run(FakeApi(*manifests(entries)), "audit", "show", "unauthorized-1").stdout
    assert shown.startswith("Changed by:  gus; guard opened by ines\nAT ")
    assert row["what"] == (
        "Deployment app: spec.replicas is 4; Deployment app: was written by gus; Namespace/payments: emergency access"
    )


def test_whoever_may_not_read_the_trail_is_told_the_role_of_auditors() -> None:
    class Developer(FakeApi):
        def list(self, kind: Any, namespace: str | None, selector: str | None = None) -> Any:
            if kind.name == "AuditRecord":
                raise ForbiddenError("forbidden")
            return super().list(kind, namespace, selector)

    result = run(Developer(), "audit", "overview")
    assert (result.exit_code, "ClusterRole lockflight-auditor" in result.stderr) == (1, True)


def test_an_empty_default_quarter_leads_to_the_current_one() -> None:
    assert run(FakeApi(), "audit", "overview").stderr.endswith(" audit overview 2026-Q4\n")
    options = ("--tier", "all", "--time-zone", "Europe/Berlin")
    assert run(FakeApi(), "audit", "overview", *options).stderr.endswith(f" 2026-Q4 {' '.join(options)}\n")
    assert "current one" not in run(FakeApi(), "audit", "overview", "2026-Q3").stderr
