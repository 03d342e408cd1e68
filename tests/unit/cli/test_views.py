"""`board`, `why` and `diff`, as people and programs see them."""

from collections import Counter
from copy import copy
from typing import Any
from unittest.mock import Mock

import pytest

from lockflight.api.environment import Environment
from lockflight.insight.promotions.board import ordered
from tests.unit.cli.fakes import DIGEST, OTHER, FakeApi, change, data, environment, obj, promotion, release, run

CHAIN = (
    environment("production", "Production", "2.3.0"),
    environment("integration", "Integration", "2.4.0"),
    environment("uat", "UAT", "2.4.0"),
)


@pytest.fixture(autouse=True)
def berlin(monkeypatch: pytest.MonkeyPatch) -> Any:
    import time

    monkeypatch.setenv("TZ", "Europe/Berlin")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def test_evidence_that_does_not_count_is_marked() -> None:
    obstacle = {"environments": ["production"], "gate": "Evidence", "message": "evidence unit-tests does not count: jo"}
    results = [{"type": kind, "result": "Passed"} for kind in ("unit-tests", "static-analysis")]
    api = FakeApi(change(), release("2.4.0", {"obstacles": [obstacle]}, evidence=results))
    text = run(api, "diff", "chg-1042").stdout
    assert "x evidence: unit-tests Passed, static-analysis Passed, NOT ACCEPTED: evidence unit-tests does not" in text


def test_the_board_shows_running_releases_and_open_promotions() -> None:
    api = FakeApi(
        *CHAIN,
        release("2.3.0"),
        release("2.4.0"),
        promotion("2.4.0", "uat", "AwaitingSignOff", waitsFor="1 sign-off by business"),
        promotion("2.4.0", "production", "OnHold", waitsFor="Freeze: quarter end"),
        promotion("2.4.0", "integration", "Succeeded"),
    )
    assert run(api, "board").stdout == (
        "APPLICATION  INTEGRATION  UAT     PRODUCTION\n"
        "payments     2.4.0        2.4.0?  2.3.0 →2.4.0\n"
        "\n"
        "PROMOTION                  ENVIRONMENT  PHASE            AGE  WHY\n"
        "payments-2.4.0-production  production   OnHold           2h   Freeze: quarter end\n"
        "payments-2.4.0-uat         uat          AwaitingSignOff  2h   1 sign-off by business\n"
    )


def test_the_board_says_once_that_the_archive_is_failing() -> None:
    chain = [environment("uat", "UAT"), environment("production", "Production")]
    failing = {"type": "Archived", "status": "False", "reason": "ArchiveFailing", "message": "s3.example refuses"}
    for each in chain:
        each["status"]["conditions"] = [{**failing, "lastTransitionTime": "2026-11-24T10:00:00Z"}]
    assert run(FakeApi(*chain), "status").stderr.count("warning: s3.example refuses") == 1


def _ended(phase: str, message: str, reason: str = "") -> dict[str, Any]:
    said = {"type": "Succeeded", "status": "False", "reason": reason or phase, "message": message}
    return {"phase": phase, "conditions": [{**said, "lastTransitionTime": "2026-11-24T10:00:00Z"}]}


def test_the_board_shows_rejected_releases_with_the_reason() -> None:
    untagged = "Source: only tagged builds enter"
    api = FakeApi(
        environment("uat", "UAT"),
        *CHAIN[:2],
        release("2.4.0"),
        promotion("2.4.0", "uat", **_ended("Rejected", untagged)),
        promotion("2.4.0", "production", **_ended("RolledBack", "Available: 0/2 after 10m")),
    )
    assert run(api, "board").stdout == (
        "APPLICATION  INTEGRATION  UAT             PRODUCTION\n"
        "payments     2.4.0        2.4.0 rejected  2.3.0 (2.4.0 rolled back)\n"
        "\n"
        "PROMOTION                  ENVIRONMENT  PHASE       AGE  WHY\n"
        "payments-2.4.0-production  production   RolledBack  2h   Available: 0/2 after 10m\n"
        "payments-2.4.0-uat         uat          Rejected    2h   Source: only tagged builds enter\n"
    )
    assert data(run(api, "board", "-o", "json"))["stacks"][0]["withoutSuccess"][1]["phase"] == "Rejected"


def test_a_release_that_testers_rejected_is_marked_where_it_runs() -> None:
    api = FakeApi(CHAIN[2], release("2.4.0"), promotion("2.4.0", "uat", "Rejected"))
    assert "payments     2.4.0 rejected\n" in run(api, "board").stdout


def test_a_later_promotion_replaces_a_rejection_on_the_board() -> None:
    later = promotion("2.4.1", "uat", "Succeeded")
    later["metadata"]["creationTimestamp"] = "2026-11-24T11:00:00Z"
    api = FakeApi(CHAIN[2], release("2.4.0"), release("2.4.1"), promotion("2.4.0", "uat", "Rejected"), later)
    shown = run(api, "board").stdout
    assert shown.startswith("APPLICATION  UAT\npayments")
    assert "rejected" not in shown


def test_the_board_is_available_as_data() -> None:
    api = FakeApi(*CHAIN, release("2.4.0"), promotion("2.4.0", "production", gates=[_gate("Freeze", "Waiting")]))
    stack = data(run(api, "board", "-o", "json"))["stacks"][0]
    assert [e["name"] for e in stack["environments"]] == ["integration", "uat", "production"]
    assert stack["environments"][0]["targets"][0]["version"] == "2.4.0"
    assert stack["promotions"][0]["closedGates"][0]["name"] == "Freeze"


def test_the_board_of_all_stacks_has_headings() -> None:
    elsewhere = environment("uat", "UAT")
    elsewhere["metadata"]["namespace"] = "ledger"
    shown = run(FakeApi(*CHAIN, elsewhere), "board", "-A").stdout
    assert shown.index("ledger\n") < shown.index("payments\n")


def test_the_board_of_an_empty_namespace_says_what_to_do() -> None:
    result = run(FakeApi(), "board")
    assert (result.exit_code, result.stdout) == (0, "")
    assert "lockflight stack init" in result.stderr


def test_environments_are_sorted_upstream_first_even_with_a_cycle() -> None:
    found = ordered(
        Environment.model_validate(e)
        for e in (
            environment("a", "UAT", promotesFrom=["b"]),
            environment("b", "UAT"),
            environment("x", "Production", promotesFrom=["y"]),
            environment("y", "Production", promotesFrom=["x"]),
        )
    )
    assert [e.metadata.name for e in found] == ["b", "a", "x", "y"]


def _gate(name: str, outcome: str, reason: str = "", message: str = "", retry_at: str | None = None) -> dict[str, Any]:
    return {
        "name": name,
        "outcome": outcome,
        "reason": reason or outcome,
        "message": message,
        **({"retryAt": retry_at} if retry_at else {}),
    }


def _step(action: str, what: str, **more: str) -> dict[str, Any]:
    promoted = {"kind": "Promotion", "namespace": "payments", "name": "payments-2.4.0-production"}
    return {"steps": [{"action": action, "what": what, "object": promoted, **more}]}


WAITING = promotion(
    "2.4.0",
    "production",
    "OnHold",
    gates=[
        _gate("Order", "Passed"),
        _gate("Soak", "NotApplicable"),
        _gate("Freeze", "Waiting", "FreezeActive", "quarter end", "2026-12-01T08:00:00Z")
        | {"freezes": ["payments/audit"]}
        | _step("Wait", "the end of the freeze in production", at="2026-12-01T08:00:00Z"),
        _gate("Version", "Denied", "Downgrade", "2.5.0 runs") | _step("Repair", "roll back", who="delivery team"),
    ],
    conditions=[
        {
            "type": "Succeeded",
            "status": "Unknown",
            "reason": "Waiting",
            "message": "held by a freeze",
            "lastTransitionTime": "2026-11-24T10:00:00Z",
        }
    ],
    forecast={"earliestStart": "2026-12-01T08:00:00Z", "waitingFor": [{"who": "cab", "what": "1 of 2 approvals"}]},
)


def test_why_begins_with_the_next_step_and_shows_open_gates_only_when_asked() -> None:
    short, full = (run(FakeApi(WAITING), "why", "payments-2.4.0-production", *more).stdout for more in ((), ["--all"]))
    assert short == (
        "payments-2.4.0-production waits for the delivery team to roll back\n"
        "  why: 2.5.0 runs\n"
        "  then: the end of the freeze in production, until Tue 2026-12-01 08:00 UTC\n"
        "\n"
        "payments-2.4.0-production: OnHold\n"
        "  … Freeze FreezeActive: quarter end\n"
        "  … Version Downgrade\n"
    )
    assert "Open\n  ✓ Order\n" in full
    assert "  earliest start: 2026-12-01 09:00 CET (2026-12-01 08:00 UTC)\n" in full


def test_why_and_status_take_a_release_and_explain_its_open_promotions() -> None:
    api = FakeApi(release("2.4.0"), promotion("2.4.0", "uat", "Succeeded"), WAITING, promotion("2.5.0", "uat"))
    expected = run(api, "why", "payments-2.4.0-production").stdout.replace("-production waits", " waits", 1)
    assert run(api, "why", "payments-2.4.0").stdout == run(api, "status", "payments-2.4.0").stdout == expected
    assert len(data(run(api, "why", "payments-2.4.0", "-o", "json"))["items"]) == 1


def test_why_for_a_release_without_an_open_promotion_shows_the_last_one() -> None:
    result = run(FakeApi(release("2.4.0"), promotion("2.4.0", "uat", "Failed")), "why", "payments-2.4.0")
    assert "\npayments-2.4.0-uat: Failed\n" in result.stdout
    assert "lockflight -n payments plan payments-2.4.0 --env ENVIRONMENT" in result.stderr


def test_status_without_a_name_is_the_board() -> None:
    api = FakeApi(*CHAIN, release("2.4.0"), WAITING)
    assert run(api, "status").stdout == run(api, "board").stdout != ""


def test_why_shows_gates_that_do_not_apply_when_asked() -> None:
    assert "  · Soak\n" in run(FakeApi(WAITING), "why", "payments-2.4.0-production", "--all").stdout


def test_why_names_the_missing_role_in_the_command_to_sign_off() -> None:
    waiting = promotion("2.4.0", "uat", "AwaitingSignOff")
    waiting["status"]["missingSignOffs"] = [{"role": "business", "count": 1}]
    assert "sign-off payments-2.4.0-uat --role business" in run(FakeApi(waiting), "why", "payments-2.4.0-uat").stdout


def test_why_names_the_stack_in_the_command_to_sign_off() -> None:
    shown = run(FakeApi(promotion("2.4.0", "uat", "AwaitingSignOff")), "why", "payments-2.4.0-uat", "-n", "payments")
    assert "next: lockflight -n payments sign-off payments-2.4.0-uat --role ROLE" in shown.stdout


def test_why_is_available_as_data_with_the_next_step() -> None:
    shown = data(run(FakeApi(WAITING), "why", "payments-2.4.0-production", "-o", "json"))
    assert [g["name"] for g in shown["gates"]] == ["Version", "Freeze", "Order", "Soak"]
    assert "next" in shown["gates"][0]
    assert "next" not in shown["gates"][2]


def test_why_shows_the_progress_of_a_deployment() -> None:
    found = promotion(
        "2.4.0",
        "uat",
        "RolledBack",
        execution={"holder": "x", "fencing": 1, "startedAt": "2026-11-24T10:00:00Z"},
        components=[{"name": "app", "helmRelease": "payments-app", "revision": 4, "state": "RolledBack"}],
        verification=[{"name": "smoke", "state": "Failed", "message": "exit 1"}],
    )
    shown = run(FakeApi(found), "why", "payments-2.4.0-uat").stdout
    assert "payments-app        RolledBack  4" in shown
    assert "verification smoke  Failed      -         exit 1" in shown


def test_why_warns_of_later_rejections() -> None:
    obstacles = [
        {"environments": ["integration", "uat"], "gate": "Source", "message": "spec.source.tag is absent"},
        {"environments": ["integration"], "gate": "Evidence", "message": "unit-tests does not count"},
    ]
    api = FakeApi(release("2.4.0", {"obstacles": obstacles}), promotion("2.4.0", "integration", "Succeeded"))
    shown = run(api, "why", "payments-2.4.0-integration").stdout
    assert shown.endswith("Later environments will reject this release\n  uat: spec.source.tag is absent\n")


def test_why_says_if_the_operator_has_not_processed_the_promotion() -> None:
    shown = run(FakeApi(promotion("2.4.0", "uat", None)), "why", "payments-2.4.0-uat").stdout
    assert "the operator has not processed it yet" in shown


def test_untrusted_text_cannot_forge_output() -> None:
    forged = promotion("2.4.0", "uat", gates=[_gate("Freeze", "Waiting", "X", "a\x1b[2K\r  ✓ Freeze\n  ✓ Order")])
    shown = run(FakeApi(forged), "why", "payments-2.4.0-uat").stdout
    assert "\x1b[2K" not in shown
    assert not any(line.startswith("  ✓") for line in shown.splitlines())


def test_unknown_fields_of_a_newer_operator_are_named() -> None:
    newer = promotion("2.4.0", "uat", novelty={"a": 1})
    for command in (("why", "payments-2.4.0-uat"), ("board",)):
        result = run(FakeApi(newer), *command)
        assert result.exit_code == 0
        assert "Promotion payments-2.4.0-uat: this lockflight does not know status.novelty" in result.stderr


def test_an_unreadable_object_is_reported_in_one_line() -> None:
    broken = obj("Promotion", "broken", {"releaseRef": {}})
    result = run(FakeApi(broken), "why", "broken")
    assert result.exit_code == 1
    assert "correct it with kubectl -n payments edit lfpromo broken" in result.stderr
    assert len(result.stderr.splitlines()) == 1


def _plan(digest: str, image: str, **component: Any) -> dict[str, Any]:
    return {
        "digest": digest,
        "secretsDigest": DIGEST,
        "namespace": "payments-production",
        "components": [
            {
                "name": "app",
                "chartDigest": digest,
                "valuesDigest": DIGEST,
                "manifestDigest": digest,
                "images": [image],
                **component,
            }
        ],
    }


def _diff_api() -> FakeApi:
    return FakeApi(
        environment("production", "Production", "2.3.0"),
        release(
            "2.4.0",
            {
                "environments": [
                    {
                        "name": "uat",
                        "digest": DIGEST,
                        "deployedAt": "2026-11-24T10:00:00Z",
                        "signedOffAt": "2026-11-24T11:00:00Z",
                    }
                ]
            },
            evidence=[{"type": "unit-tests", "result": "Passed"}],
            source={"revision": "4f0c", "branch": "main", "authors": ["jo@example.com"]},
        ),
        promotion("2.3.0", "production", "Succeeded", plan=_plan(OTHER, "payments:1")),
        promotion(
            "2.4.0",
            "production",
            "Waiting",
            plan=_plan(DIGEST, "payments:2"),
            gates=[{"name": "Evidence", "outcome": "Passed", "reason": "Passed", "message": "unit-tests Passed by ci"}],
        ),
        change(
            plans=[
                {
                    "environment": "production",
                    "digest": DIGEST,
                    "summary": "payments-app: chart aaaa",
                    "changes": [
                        {
                            "object": "Deployment web",
                            "how": "Changed",
                            "field": "spec.replicas",
                            "old": "2",
                            "new": "3",
                        },
                        {
                            "object": "Secret db",
                            "how": "Changed",
                            "field": "data.password",
                            "old": "(differs each time)",
                            "new": "(differs each time)",
                            "random": True,
                        },
                        {"object": "ConfigMap conf", "how": "Added"},
                    ],
                    "moreChanges": 7,
                }
            ],
            approvals=[
                {"role": "cab", "decision": "Approved", "by": "alice", "generation": 3, "planDigest": OTHER},
                {"role": "cab", "decision": "Approved", "by": "bob", "generation": 2, "planDigest": DIGEST},
            ],
        ),
    )


def test_diff_shows_the_plan_that_is_approved() -> None:
    shown, _, ignored = run(_diff_api(), "diff", "chg-1042").stdout.partition("  does not count: ")
    assert ignored.startswith("bob (cab) ")
    assert shown == (
        "chg-1042: Payments 2.4.0 (Normal, Authorize)\n"
        "  what: payments-2.4.0 to production\n"
        "  reason: Refund limits\n"
        "! plan changed: after the approval of bob\n"
        "! edited or held: after the approval of bob; the fields are not recorded\n"
        "+ evidence: unit-tests Passed\n"
        "+ in uat: passed; its tests and sign-offs are not known here: its promotion was not found\n"
        "  risk: not assessed yet\n"
        "  rollback: Return to the release that ran before (HelmRollback)\n"
        "    1. helm rollback payments-app\n"
        "  schedule: no fixed time\n"
        "\n"
        f"production: 2.3.0 runs there (payments-2.3.0), plan {DIGEST}\n"
        "  payments-app: chart aaaa\n"
        "OBJECT          FIELD          RUNNING              PLANNED\n"
        "Deployment web  spec.replicas  2                    3\n"
        "Secret db       data.password  (differs each time)  (differs each time)\n"
        "ConfigMap conf                 -                    added\n"
        "  and 7 more, which are not stored in the change's status\n"
        "  Fields marked (differs each time) get a new value every time the chart is rendered.\n"
        "  Secret values, by digest: aaaaaaaaaaaa -> aaaaaaaaaaaa (recorded, not binding)\n"
        "\n"
        "Details\n"
        "  source: 4f0c main by jo@example.com\n"
        "  release: payments-2.4.0, digest aaaaaaaaaaaa\n"
        "  gate Evidence in production: unit-tests Passed by ci\n"
        "  impact on security: not stated\n"
        "  impact on customers: not stated\n"
        "  expected downtime: not stated\n"
        f"  plan digest: {OTHER}\n"
        "  built: by an unknown user on 2026-11-24 11:00 CET\n"
        "  created by (authenticated): jo\n"
        "  created: 2026-11-24 11:00 CET\n"
        "\n"
        "Approvals: 0/2 cab\n"
        "  cab: Approved by alice\n"
        "  cab: Approved by bob (void; when and why is not recorded)\n"
    )


def test_diff_is_available_as_data() -> None:
    shown = data(run(_diff_api(), "diff", "chg-1042", "-o", "json"))
    assert shown["planDigest"] == OTHER
    assert shown["release"]["countedEvidence"] == {"production": "unit-tests Passed by ci"}
    assert shown["environments"][0]["planned"]["components"][0]["images"] == ["payments:2"]
    assert shown["environments"][0]["running"]["version"] == "2.3.0"
    assert shown["environments"][0]["changes"][0]["new"] == "3"


def test_diff_reports_a_missing_release() -> None:
    result = run(FakeApi(change(planDigest=None, plans=[], waitsFor="release missing")), "diff", "chg-1042")
    assert "release: payments-2.4.0, which is not in the cluster" in result.stdout
    assert "plan digest: none yet: release missing" in result.stdout


NAME = "customer-notifications"
SENTENCE = "ChangeControl: 0 of 2 approvals as cab are there, and whoever approves looks at the plan first. " * 5


def _wide(kind: str, name: str, **status: Any) -> dict[str, Any]:
    """A promotion or release of the application with the longest realistic names."""
    spec = {
        "Release": {"application": NAME, "version": "12.10.3", "chart": release("1.0.0")["spec"]["chart"]},
        "Promotion": {"releaseRef": {"name": f"{NAME}-12.10.3"}, "environmentRef": {"name": "system-test-2"}},
    }
    return obj(kind, name, spec[kind], {"signOffs": [], **status} if kind == "Promotion" else status)


def test_tables_fit_on_a_screen_without_shortening_values() -> None:
    fields = [
        {
            "object": f"ConfigMap {NAME}-settings",
            "how": "Changed",
            "field": f"data.application.yaml.{NAME}.retries.maximum",
            "old": "0123456789 " * 20,
            "new": "abcdefghij" * 25,
        }
    ]
    plan = {"environment": "production", "digest": DIGEST, "summary": "", "changes": fields, "moreChanges": 0}
    api = FakeApi(
        environment("system-test-2", "SystemTest"),
        _wide("Release", f"{NAME}-12.10.3"),
        _wide("Promotion", f"{NAME}-12.10.3-system-test-2", phase="AwaitingVerification", waitsFor=SENTENCE),
        change(plans=[plan]),
    )
    board = run(api, "board").stdout.splitlines()
    assert max(map(len, board)) <= 160
    assert board[-1].endswith("…")
    shown = run(api, "diff", "chg-1042").stdout
    table = shown[shown.index("OBJECT") : shown.index("\n\nApprovals")].splitlines()
    assert max(map(len, table)) <= 160
    start = table[0].index("PLANNED")
    assert "".join(line[start:] for line in table[1:]) == "abcdefghij" * 25


def test_unreadable_objects_are_reported_and_skipped() -> None:
    deep = {"apiVersion": "lockflight.dev/v1alpha1", "kind": "Release", "lockflight.dev/too-deep": True}
    odd = release("9.9.9")
    odd["spec"]["version"] = {"neither": "text"}
    api = FakeApi(*CHAIN, release("2.4.0"), {**deep, "metadata": {"name": "deep", "namespace": "payments"}}, odd)
    found = run(api, "board")
    assert found.exit_code == 0
    assert "2.4.0" in found.stdout
    assert "skipped: Release deep is nested more than 128 levels deep" in found.stderr
    assert "skipped: Release payments-9.9.9 cannot be read" in found.stderr


def test_the_board_explains_only_the_signs_that_it_shows() -> None:
    api = FakeApi(*CHAIN, release("2.4.0"))
    assert "promot" not in run(api, "board").stderr
    api.put(promotion("2.4.0", "production", "OnHold"))
    assert "(→ is being promoted)\n" in run(api, "board").stderr
    api.put(promotion("2.4.0", "uat", "AwaitingSignOff"))
    assert "(→ is being promoted; ? is deployed, but its promotion is still open)\n" in run(api, "board").stderr


def test_why_prints_the_long_message_of_a_gate_once() -> None:
    message = "payments-2.4.0 is on train 2026.13: it may enter tier UAT from 2026-12-01 09:00 until 2026-12-08 17:00"
    waiting = promotion(
        "2.4.0",
        "uat",
        gates=[_gate("Cadence", "Waiting", "TrainNotDue", message)],
        **_ended("Waiting", f"Cadence: {message} (also closed: Soak)", "TrainNotDue"),
    )
    assert run(FakeApi(waiting), "why", "payments-2.4.0-uat").stdout.count(message) == 1
    shown = run(FakeApi(waiting), "why", "payments-2.4.0-uat", "--all").stdout
    assert "  stopped at gate Cadence\n" in shown


def test_an_unknown_name_lists_open_promotions_first_and_counts_the_rest() -> None:
    ended = [promotion(f"1.{minor}.0", "uat", "Succeeded") for minor in range(7)]
    api = FakeApi(*ended, promotion("2.4.0", "production", "Waiting"))
    message = run(api, "abort", "payments").stderr
    assert "payments has payments-2.4.0-production, " in message
    assert ", and 3 more" in message
    assert "payments has payments-1.3.0-uat, payments-2.4.0-production" in run(api, "abort", "payments-1.3-uat").stderr


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("pamynet", "if you mean application payments, run lockflight -n payments why payments"),
        ("payments-2.4", "if you mean release payments-2.4.0, run lockflight -n payments why payments-2.4.0"),
        ("payments-2.4-uat", "if you mean promotion payments-2.4.0-uat, run"),
        ("chg-1024", "if you mean change chg-1042, run"),
        ("ledger", "check the name and --namespace; its applications are payments"),
    ],
)
def test_why_says_that_nothing_has_a_misspelled_name_and_suggests_the_closest(name: str, advice: str) -> None:
    result = run(FakeApi(release("2.4.0"), promotion("2.4.0", "uat"), change()), "why", name)
    assert result.exit_code == 3
    assert f"payments has no promotion, release, change, or application {name}: {advice}" in result.stderr


@pytest.mark.parametrize(("phase", "is_advised"), [("Waiting", True), ("Rejected", False), ("Aborted", False)])
def test_why_gives_no_advice_from_a_gate_that_is_no_longer_evaluated(phase: str, is_advised: bool) -> None:
    command = "lockflight -n payments confirm chg-1 --role cab"
    unmet = {
        "name": "ChangeControl",
        "outcome": "Waiting",
        "reason": "ConditionUnmet",
        "message": "a condition is open",
    }
    unmet |= _step("Confirm", "confirm it", who="cab", command=command)
    manifest = promotion("2.4.0", "production", phase, gates=[unmet | {"retryAt": "2026-12-01T09:00:00Z"}])
    api, name = FakeApi(manifest), manifest["metadata"]["name"]
    text, (shown,) = run(api, "why", name, "--all").stdout, data(run(api, "why", name, "-o", "json"))["gates"]
    assert "ChangeControl ConditionUnmet" in text
    assert [command in text, "next check" in text, "next" in shown] == [is_advised] * 3
    assert shown["message"] == unmet["message"]


def test_why_lists_each_kind_once_and_keeps_nothing_for_the_next_command() -> None:
    api = FakeApi(environment("production", "Production"), release("2.4.0"), WAITING)
    api.list = Mock(wraps=api.list)
    for times in (1, 2):
        # Each command has its own client.
        run(copy(api), "why", "payments-2.4.0-production")
        assert set(Counter(call.args for call in api.list.call_args_list).values()) == {times}
