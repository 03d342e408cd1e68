"""``plan``: when a release can start, who has to act next, and the path to the environment."""

from lockflight.api.changerequest import ChangePlan
from lockflight.policy.common.digests import change_digest
from lockflight.policy.gates import GATES
from tests.unit.cli.fakes import DIGEST, FakeApi, change, data, environment, obj, promotion, release, run, target

EVIDENCE = [{"type": kind, "result": "Passed"} for kind in ("unit-tests", "static-analysis", "integration-tests")]
PLAN = change_digest([ChangePlan(environment="production", digest=DIGEST)])
CAB = {"normal": {"approvals": [{"role": "cab", "count": 2}]}}


def stack(*more: dict[str, object]) -> FakeApi:
    """Two environments, and a release that is in none of them."""
    freeze = {
        "reason": "Audit",
        "timeZone": "Europe/Berlin",
        "start": "2026-11-20T18:00:00",
        "end": "2026-12-02T00:00:00",
        "environments": {"tiers": ["Production"], "names": []},
    }
    return FakeApi(
        environment("uat", "UAT", promotesFrom=[], exit={"signOffs": [{"role": "business", "count": 1}]}),
        environment("production", "Production", changeControl=CAB),
        target("uat", "UAT"),
        target("production", "Production"),
        obj("FreezeWindow", "audit", freeze, creationTimestamp="2026-11-01T09:00:00Z"),
        release("2.4.0", source={"branch": "main", "tag": "v2.4.0"}, evidence=EVIDENCE),
        *more,
    )


def test_the_plan_shows_the_start_the_next_person_and_the_path() -> None:
    result = run(stack(), "plan", "payments-2.4.0", "--env", "production", "--all")
    assert result.exit_code == 0, result.output
    assert result.stdout.splitlines()[:2] == [
        "payments-2.4.0 to production: earliest start Tue 2026-12-01 23:00 UTC, if people act now",
        "  next: the delivery team has to promote payments-2.4.0 to uat: "
        "lockflight -n payments promote payments-2.4.0 --env uat",
    ]
    for words in (
        "uat          UAT         to come  Tue 2026-11-24 12:00 UTC",
        "waits for the requester to raise a change for payments-2.4.0 in production: lockflight -n payments change new",
        "Freeze is closed until Tue 2026-12-01 23:00 UTC: freeze payments/audit (Audit)",
        "closed when it is reached: Freeze, ChangeWindow, ChangeControl, RollbackPlan",
        "not checked for Binding: whether the charts render with the values of production",
    ):
        assert words in result.stdout, words


def test_the_plan_is_available_as_data() -> None:
    said = data(run(stack(), "plan", "payments-2.4.0", "--env", "production", "-o", "json"))
    assert (said["earliestStart"], said["then"]) == ("2026-12-01T23:00:00Z", None)
    assert said["next"]["environment"] == "uat"
    production = said["legs"][-1]
    assert (production["reached"], production["durationSeconds"]) == ("2026-11-24T12:10:00Z", 600)
    assert [row["who"] for row in production["waitingFor"]] == ["requester", "cab"]
    assert [row["gate"] for row in production["heldBy"]] == ["Freeze"]
    gates = {row["name"]: row for row in production["gates"]}
    assert len(gates) == len(GATES)
    assert {row["judgedBy"] for row in gates.values()} == {"plan"}
    assert gates["Freeze"]["notChecked"] is None
    assert "whether the charts render" in gates["Binding"]["notChecked"]


def test_unreadable_state_is_taken_from_an_open_promotion() -> None:
    said = {"name": "Binding", "outcome": "Waiting", "reason": "RenderFailed", "message": "no value for port"}
    result = run(stack(promotion("2.4.0", "uat", gates=[said])), "plan", "payments-2.4.0", "--env", "uat", "-o", "json")
    gates = {row["name"]: row for row in data(result)["legs"][-1]["gates"]}
    assert (gates["Binding"]["judgedBy"], gates["Binding"]["message"]) == ("operator", "no value for port")
    assert gates["Artifacts"]["judgedBy"] == "plan"


def test_gates_that_the_operator_expects_to_refuse_are_closed() -> None:
    found = {"environments": ["production"], "gate": "Artifacts", "message": "entry.images.require is Digest"}
    api = stack()
    source = {"branch": "main", "tag": "v2.4.0"}
    api.put(release("2.4.0", {"obstacles": [found]}, source=source, evidence=EVIDENCE))
    legs = data(run(api, "plan", "payments-2.4.0", "--env", "production", "-o", "json"))["legs"]
    assert legs[0]["blockedBy"] is None
    assert (legs[1]["blockedBy"]["name"], legs[1]["blockedBy"]["outcome"]) == ("Artifacts", "Denied")


def test_revoked_approvers_do_not_count_if_rights_can_be_checked() -> None:
    bound = {"role": "cab", "decision": "Approved", "generation": 3, "planDigest": PLAN}
    approvals = [{**bound, "by": name} for name in ("bea", "cem")]
    plans = [{"environment": "production", "digest": DIGEST}]
    spec = {"planDigest": PLAN, "plans": plans, "approvals": approvals}
    api = stack(change(phase="Scheduled", **spec))
    words = "not checked for ChangeControl: whether the approvers still have their roles"
    assert words in run(api, "plan", "payments-2.4.0", "--env", "production", "--all").stdout
    api.holds = {"bea": {("approve", "approvalroles", "cab")}}
    text = run(api, "plan", "payments-2.4.0", "--env", "production", "--all").stdout
    assert words not in text
    assert "waits for CAB to approve change chg-1042" in text


def test_an_unbound_target_namespace_is_noticed() -> None:
    api = stack()
    api.put({"kind": "Namespace", "metadata": {"name": "payments-uat", "namespace": ""}})
    text = run(api, "plan", "payments-2.4.0", "--env", "uat", "--all").stdout
    assert "closed when it is reached: Binding" in text
    assert "kubectl label namespace payments-uat lockflight.dev/stack=payments" in text
    assert "waits for the platform team to label the target namespace" in text
    assert "why: namespace payments-uat lacks the label lockflight.dev/stack" in text


def test_the_running_release_is_read_from_helms_storage_if_allowed() -> None:
    labels = {"owner": "helm", "name": "payments-app", "version": "4", "status": "pending-upgrade"}
    api = stack()
    name = "sh.helm.release.v1.payments-app.v4"
    api.secrets["payments-uat"] = [{"name": name, "labels": labels, "creationTimestamp": "2026-11-20T10:00:00Z"}]
    text = run(api, "plan", "payments-2.4.0", "--env", "uat", "--all").stdout
    assert "closed when it is reached: Concurrency" in text
    assert "not checked for Concurrency" not in text


def test_the_gates_can_be_evaluated_at_a_future_time() -> None:
    result = run(stack(), "plan", "payments-2.4.0", "--env", "production", "--at", "2026-12-01T12:00:00+01:00")
    for words in (
        "production at Tue 2026-12-01 11:00 UTC",
        "too early: the earliest start is Tue 2026-12-01 23:00 UTC",
        "closed, regardless of what people do: Freeze",
        "currently closed: ChangeControl",
    ):
        assert words in result.stdout, words
    later = data(run(stack(), "plan", "payments-2.4.0", "--env", "production", "--at", "2026-12-05", "-o", "json"))
    assert later["then"]["shutAnyway"] == []


def test_the_gates_can_be_evaluated_at_a_past_time() -> None:
    result = run(stack(), "plan", "payments-2.4.0", "--env", "production", "--at", "2026-11-22")
    assert "based on the data at that time and the current rules" in result.stdout
    assert "closed, regardless of what people do: Freeze" in result.stdout


def test_there_is_no_start_if_nobody_can_open_a_gate() -> None:
    api = stack()
    api.put(release("2.4.0", source={"branch": "feature", "tag": "v2.4.0"}, evidence=EVIDENCE))
    api.put(environment("uat", "UAT", promotesFrom=[], entry={"branches": ["main"]}))
    result = run(api, "plan", "payments-2.4.0", "--env", "production")
    heading, step, why = result.stdout.splitlines()[:3]
    assert heading == "payments-2.4.0 to production: cannot go on"
    assert ("release create" in step, "uat refuses it" in why) == (True, True)
    said = data(run(api, "plan", "payments-2.4.0", "--env", "production", "-o", "json"))
    assert (said["earliestStart"], said["legs"][0]["blockedBy"]["name"]) == (None, "Source")


def test_a_passed_environment_is_reported() -> None:
    row = {
        "name": "uat",
        "environmentUID": "uid-uat",
        "digest": "sha256:" + "a" * 64,
        "deployedAt": "2026-11-20T10:00:00Z",
        "verifiedAt": "2026-11-20T10:00:00Z",
        "signedOffAt": "2026-11-20T10:00:00Z",
    }
    api = stack()
    api.put(release("2.4.0", {"environments": [row]}, source={"branch": "main"}, evidence=EVIDENCE))
    assert "payments-2.4.0 has already passed uat" in run(api, "plan", "payments-2.4.0", "--env", "uat").stdout


def test_a_missing_environment_ends_with_3() -> None:
    result = run(stack(), "plan", "payments-2.4.0", "--env", "nowhere")
    assert (result.exit_code, result.stderr.endswith(" board\n")) == (3, True)


def test_holders_of_a_role_are_named_if_rbac_is_readable() -> None:
    api = stack()
    cab = {
        "resources": ["approvalroles"],
        "resourceNames": ["cab"],
        "verbs": ["approve"],
        "apiGroups": ["lockflight.dev"],
    }
    everything = {"resources": ["*"], "verbs": ["*"], "apiGroups": ["*"]}
    api.rbac["roles"] = [
        {"metadata": {"name": "cab"}, "rules": [cab]},
        {"metadata": {"name": "admin"}, "rules": [everything]},
    ]
    api.rbac["rolebindings"] = [
        {
            "metadata": {"namespace": "payments"},
            "roleRef": {"kind": "Role", "name": name},
            "subjects": [{"kind": "Group", "name": f"{name}-people"}],
        }
        for name in ("cab", "admin")
    ]
    text = run(api, "plan", "payments-2.4.0", "--env", "production").stdout
    assert "waits for CAB (2 people) to approve the new change (ask Group cab-people)\n" in text
    assert "admin-people" not in text
    said = data(run(api, "plan", "payments-2.4.0", "--env", "production", "-o", "json"))
    (row,) = [r for r in said["legs"][-1]["waitingFor"] if r["who"] == "cab"]
    assert row["holders"] == ["Group cab-people"]


def test_the_plan_does_not_look_for_the_namespaces_of_other_clusters_on_the_hub() -> None:
    target_clusters = {"clusters": ["eu", "us"], "pauseBetweenClusters": "2h"}
    api = FakeApi(
        environment("production", "Production", promotesFrom=[], changeControl=CAB, target=target_clusters),
        release("2.4.0", source={"branch": "main", "tag": "v2.4.0"}, evidence=EVIDENCE),
    )
    result = run(api, "plan", "payments-2.4.0", "--env", "production", "--all")
    assert result.exit_code == 0, result.output
    assert "does not exist" not in result.stdout
    for cluster in ("eu", "us"):
        assert f"how namespace {cluster}/payments-production is labeled, which is in another cluster" in result.stdout
    assert "Tue 2026-11-24 14:10 UTC: cluster us follows" in result.stdout
    assert "expected to take 10m in each cluster: " in result.stdout
