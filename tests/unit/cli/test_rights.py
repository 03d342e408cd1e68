"""`rights`: who may do what, and problems with these permissions."""

from typing import Any

from lockflight.cli.approvals.rights import rights
from tests.unit.cli.fakes import FakeApi, data, environment, run

NAMED = ("lockflight-approve-cab", "approvalroles", "cab", "approve")


def role(name: str, resource: str, resource_name: str, verb: str) -> dict[str, Any]:
    rule = {"apiGroups": ["lockflight.dev"], "resources": [resource], "verbs": [verb]}
    return {"metadata": {"name": name}, "rules": [rule | ({"resourceNames": [resource_name]} if resource_name else {})]}


def binding(to: str, kind: str, name: str, ref: str = "Role") -> dict[str, Any]:
    subject = {"kind": kind, "name": name, **({"namespace": "payments"} if kind == "ServiceAccount" else {})}
    return {"metadata": {"name": to}, "roleRef": {"kind": ref, "name": to}, "subjects": [subject]}


def api(**people: tuple[str, set[tuple[str, str, str]]]) -> FakeApi:
    """A stack whose people have these permissions through one Role."""
    found = FakeApi(environment("production", "Production", changeControl={"normal": {"approvals": [{"role": "cab"}]}}))
    found.rbac["roles"] = [role(*NAMED), role("lockflight-release-manager", "releases", "", "create")]
    found.rbac["rolebindings"] = [
        binding("lockflight-approve-cab", "Group" if not name.startswith("sa_") else "ServiceAccount", kind)
        for name, (kind, _) in people.items()
    ]
    for name, (who, holds) in people.items():
        found.holds[f"system:serviceaccount:payments:{who}" if name.startswith("sa_") else who] = holds
    return found


BOARD = ("change-board", {("approve", "approvalroles", "cab")})
TEAM = ("developers", {("create", "releases", ""), ("create", "promotions", "")})
BOTH = ("everybody", BOARD[1] | TEAM[1])


def test_every_subject_in_rbac_is_listed_with_its_permissions() -> None:
    result = run(api(board=BOARD, team=TEAM), "rights", "-n", "payments")
    assert result.exit_code == 0, result.output
    assert [line.split(None, 2) for line in result.stdout.splitlines()[1:]] == [
        ["Group", "change-board", "approve as cab"],
        ["Group", "developers", "create releases, create promotions"],
    ]
    assert result.stderr == ""


def test_one_user_can_be_checked_with_groups() -> None:
    stack = api(board=BOARD)
    assert data(run(stack, "rights", "--as", "alice", "-o", "json"))["subjects"][0]["rights"] == []
    asked = data(run(stack, "rights", "--as", "alice", "--as-group", "change-board", "-o", "json"))
    assert asked["subjects"] == [
        {
            "kind": "User",
            "name": "alice",
            "wildcard": False,
            "rights": [{"verb": "approve", "resource": "approvalroles", "name": "cab"}],
        }
    ]


def test_groups_without_a_user_are_invalid_usage() -> None:
    result = run(api(), "rights", "--as-group", "cab")
    assert result.exit_code == 2
    assert "also needs --as USER" in result.output


def test_a_subject_that_can_create_and_approve_is_a_finding() -> None:
    (found,) = data(run(api(both=BOTH), "rights", "-o", "json"))["findings"]
    assert found.startswith(
        "Group everybody may create releases, create promotions and approve as cab: separate these duties"
    )


def test_a_wildcard_is_a_finding() -> None:
    result = run(api(board=BOARD, admins=("admins", {("*", "*", "*")})), "rights")
    assert "everything except approve and sign off, through a wildcard" in result.stdout
    assert "! Group admins has permissions through a wildcard" in result.stderr


def test_a_service_account_that_can_approve_is_a_finding() -> None:
    found = data(run(api(board=BOARD, sa_ci=("ci", BOARD[1])), "rights", "-o", "json"))["findings"]
    assert found == [
        "ServiceAccount system:serviceaccount:payments:ci may approve as cab, which a service account must not do: "
        "remove it"
    ]


def test_a_subject_that_can_release_and_govern_is_a_finding() -> None:
    holds = TEAM[1] | {("govern", "environments", "")}
    (found,) = data(run(api(board=BOARD, team=("developers", holds)), "rights", "-o", "json"))["findings"]
    assert "people who release must not change the rules" in found


def test_a_required_role_that_nobody_has_is_a_finding() -> None:
    (found,) = data(run(api(team=TEAM), "rights", "-o", "json"))["findings"]
    assert found.startswith("rules of payments require role cab, which nobody has: add people to people.approvers.cab")


def test_whoever_reports_a_verification_needs_no_approval_role() -> None:
    stack = api(board=BOARD)
    stack.rbac["roles"].append(role("lockflight-attest-security", "evidencetypes", "security", "attest"))
    stack.rbac["rolebindings"].append(binding("lockflight-attest-security", "Group", "testers"))
    stack.holds["testers"] = {("attest", "evidencetypes", "security")}
    pen_test = {"name": "pen-test", "external": {"role": "security", "timeout": "72h"}}
    stack.put(environment("uat", "UAT", exit={"verification": [pen_test]}))
    assert data(run(stack, "rights", "-o", "json"))["findings"] == []


def test_subjects_with_read_access_are_not_listed() -> None:
    stack = api(board=BOARD)
    stack.rbac["clusterroles"] = [role("lockflight-viewer", "releases", "", "list")]
    stack.rbac["clusterrolebindings"] = [binding("lockflight-viewer", "Group", "readers", "ClusterRole")]
    stack.holds["readers"] = {("create", "releases", "")}
    assert [s["name"] for s in data(run(stack, "rights", "-o", "json"))["subjects"]] == ["change-board"]


def test_rights_on_target_namespaces_are_listed() -> None:
    found = {
        str(right)
        for right in rights([], [], ["payments-production"], stack="")
        if right.resource == "targetnamespaces"
    }
    assert found == {"bind payments-production", "break-glass payments-production"}


def test_rights_on_audit_records_are_listed() -> None:
    stack = api()
    stack.rbac["roles"].append(role("lockflight-records", "auditrecords", "payments", "hold"))
    stack.rbac["rolebindings"] = [binding("lockflight-records", "User", "rosa")]
    stack.holds["rosa"] = {("hold", "auditrecords", "payments")}
    result = run(stack, "rights", "-n", "payments")
    assert "hold the audit records of payments" in result.stdout
    assert "restore" not in result.stdout
