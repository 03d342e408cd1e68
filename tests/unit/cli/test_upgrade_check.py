"""``upgrade check``, on objects that the released versions wrote."""

import json
import lzma
from functools import cache
from pathlib import Path

import pytest

from lockflight.api.deployer import DeployerType, Tool
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.policy.targets.deployers.objects import Site
from tests.fakes.tool_settings import argo_settings
from tests.printed import problem_of
from tests.unit.cli.fakes import FakeApi, data, obj, run

ROOT = "lockflight-system"
SESSION = "arn:aws:sts::111122223333:assumed-role/Okta-cab/alice"
OPERATOR = {
    "metadata": {"name": "lockflight", "labels": {"app.kubernetes.io/version": "0.1.0"}},
    "spec": {"template": {"spec": {"containers": [{"image": "registry.example/lockflight@sha256:" + "c" * 64}]}}},
}


@cache
def recorded(format_):
    return lzma.decompress(
        (Path(__file__).parents[2] / "compatibility/approved" / f"format-{format_}.json.xz").read_bytes()
    )


def installed(situation="approved", format_=1):
    stored = json.loads(recorded(format_))[situation]
    api = FakeApi(*stored["objects"])
    for kind, namespace, name, key, text in stored["configs"]:
        api.put({"kind": kind, "metadata": {"namespace": namespace, "name": name}, "data": {key: text}})
    api.rbac["validatingadmissionpolicies"] = [{"metadata": {"name": "lockflight-guard"}}]
    return api


def check(api, *arguments):
    """The findings by reason. The exit code has to follow from them, and nothing may be written."""
    result = run(api, "upgrade", "check", "-o", "json", *arguments)
    findings = data(result)["findings"]
    assert result.exit_code == any(each["level"] == "Attention" for each in findings)
    assert not api.writes
    return {each["reason"]: each for each in findings}


@pytest.mark.parametrize("format_", [1, 2])
def test_what_outlasts_the_upgrade_needs_no_attention(format_):
    levels = {
        situation: [reason for reason, each in check(installed(situation, format_)).items() if each["level"] != "Info"]
        for situation in json.loads(recorded(format_))
    }
    expected = {"block_without_line_break": ["ValuesReadDifferently"], "random": ["NotChecked"]}
    expected |= {"not_approved": ["StatementMissing"]} if format_ == 1 else {}
    assert {situation: reasons for situation, reasons in levels.items() if reasons} == expected


def test_people_get_the_finding_its_fix_and_a_summary():
    result = run(installed("not_approved"), "upgrade", "check")
    assert "Attention: ChangeRequest chg in payments (StatementMissing)" in result.stdout
    assert "lockflight -n payments change edit chg --security-impact IMPACT" in result.stdout
    assert result.stdout.endswith("1 finding(s) need attention\n")


def test_an_unreadable_object_hides_nothing_else():
    api = installed("not_approved")
    api.objects["FreezeWindow", "payments", "stop"]["spec"]["start"] = 5
    found = check(api)
    assert found.keys() == {"Unreadable", "StatementMissing"}
    assert "spec.start" in found["Unreadable"]["message"]


@pytest.mark.parametrize("arguments", [(), ("-n", "payments")])
def test_a_baseline_without_standard_changes(arguments):
    api = installed("governed")
    del api.objects["Environment", ROOT, "base"]["spec"]["changeControl"]["standard"]
    found = check(api, *arguments)
    assert found["EnvironmentInvalid"]["subject"] == "Environment production"
    assert "add changeControl.standard to the baseline" in found["EnvironmentInvalid"]["fix"]
    assert "catalogue is now catalog, Anonymised is now Anonymized" in found["OldSpelling"]["message"]


def test_a_tier_that_production_bypasses():
    api = installed()
    api.put(obj("Environment", "uat", {"tier": "UAT", "promotesFrom": []}))
    assert "a path through tier UAT" in check(api)["EnvironmentInvalid"]["message"]


@pytest.mark.parametrize(
    ("situation", "kind", "name", "entries"),
    [
        ("approved", "ChangeRequest", "chg", "approvals"),
        ("governed", "Environment", "production", "approvals"),
        ("sign_off", "Promotion", "go", "signOffs"),
    ],
)
def test_a_name_that_can_no_longer_decide_unless_the_new_values_say_so(tmp_path, situation, kind, name, entries):
    api = installed(situation)
    api.objects[kind, "payments", name]["status"][entries][0]["by"] = SESSION
    assert "identities.federatedRoles" in check(api)["DeciderNotAPerson"]["fix"]
    values = tmp_path / "values.yaml"
    values.write_text('identities: {federatedRoles: ["arn:aws:iam::111122223333:role/Okta-*"]}')
    assert "DeciderNotAPerson" not in check(api, "--values", str(values))


def test_the_approvals_of_a_finished_change_do_not_matter():
    api = installed("removal")
    api.objects["ChangeRequest", "payments", "first"]["status"]["approvals"][0]["by"] = SESSION
    assert not check(api)


@pytest.mark.parametrize(("situation", "stands"), [("approved", True), ("sign_off", False)])
def test_a_failure_replaced_without_a_reason_stands_unless_the_release_was_deployed(situation, stands):
    api = installed(situation)
    status = api.objects["Release", "payments", "payments-1.0.0"]["status"]
    entry = {"type": "unit-tests", "by": "ci", "releaseDigest": status["digest"], "generation": 1}
    status["evidence"] = [{**entry, "result": "Failed"}, {**entry, "result": "Passed"}]
    found = check(api)
    assert ("FailureStands" in found) is stands
    if stands:
        assert problem_of(found["FailureStands"]["fix"].partition(": ")[2].split()) is None


def test_a_running_deployment_needs_attention_only_if_it_may_not_continue():
    api = installed("interrupted")
    assert check(api)["DeploymentRunning"]["level"] == "Info"
    api.objects["Promotion", "payments", "go"]["spec"]["action"] = "Rollback"
    assert check(api)["DeploymentRunning"]["level"] == "Attention"


@pytest.mark.parametrize("text", ["a: |-\n  b", "a: |\n  b\n", "a: |\n  b\nc: d", "a: |\n  b\n# end", "a: [", ""])
def test_other_values_files_are_read_as_before(text):
    api = installed("block_without_line_break")
    api.objects["ConfigMap", "payments", "texts"]["data"]["values.yaml"] = text
    assert not check(api)


def test_older_charts_and_the_image_are_information():
    api = installed()
    api.rbac["deployments"] = [OPERATOR]
    labels = {"helm.sh/chart": "lockflight-stack-0.1.0"}
    api.objects["Environment", "payments", "production"]["metadata"]["labels"] = labels
    result = run(api, "upgrade", "check", "-o", "json")
    assert result.exit_code == 0, result.output
    assert [(each["reason"], each["subject"]) for each in data(result)["findings"]] == [
        ("ImageKept", "Deployment lockflight"),
        ("OlderChart", "chart lockflight-stack"),
    ]


SAME = ("True", "the admission policies are unchanged and enforced")
BEHIND = ("True", f"{SAME[1]}, but from an earlier version: upgrade the chart lockflight-target there")
STOPS, UNKNOWN, WORKS = ("Attention", "PoliciesNotEnforced"), ("Attention", "NotChecked"), ("Info", "OlderChart")


@pytest.mark.parametrize("arguments", [(), ("-n", ROOT)])
@pytest.mark.parametrize(
    ("hub", "guarded", "expected"),
    [
        ("0.1.0", SAME, STOPS),
        ("0.4.0", SAME, STOPS),
        ("0.5.0", BEHIND, STOPS),
        ("0.5.0", SAME, WORKS),
        ("0.6.0", BEHIND, WORKS),
        ("0.6.0", SAME, None),
        ("0.5.0", ("False", "a policy is missing"), UNKNOWN),
        ("0.5.0", None, UNKNOWN),
        ("main", SAME, UNKNOWN),
    ],
)
def test_target_clusters_that_will_stop_are_named_with_their_command(hub, guarded, expected, arguments):
    api = installed()
    labels = {"app.kubernetes.io/version": hub}
    api.rbac["deployments"] = [OPERATOR | {"metadata": {"name": "lockflight", "labels": labels}}]
    cluster = obj("Cluster", "east", {"mode": "Pull"}, namespace=ROOT)
    if guarded:
        said = {"type": "Guarded", "status": guarded[0], "reason": "Any", "message": guarded[1]}
        cluster["status"] = {"conditions": [said | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]}
    api.put(cluster)
    found = [each for each in check(api, *arguments).values() if each["subject"] == "Cluster east"]
    assert [(each["level"], each["reason"]) for each in found] == ([expected] if expected else [])
    for each in found:
        assert "helm --kube-context east upgrade lockflight-target" in each["fix"]
        assert ("emergencies" in each["message"]) is (expected != WORKS)


def test_policies_from_files():
    api = installed()
    api.exposition = 'apiserver_validating_admission_policy_check_total{policy="lockflight-guard.static.k8s.io"} 1\n'
    assert check(api).keys() == {"PoliciesFromFiles"}
    api.exposition, api.rbac = "", {}
    assert check(api).keys() == {"PoliciesFromFiles"}
    assert not check(api, "-n", "payments")


def test_what_the_caller_may_not_read_is_named_but_not_what_the_old_version_lacks():
    api = installed()
    listed, errors = api.list, {"Release": ForbiddenError("forbidden"), "Cluster": NotFoundError("not installed")}

    def refusing(kind, namespace, selector=None):
        if kind.name in errors:
            raise errors[kind.name]
        return listed(kind, namespace, selector)

    api.list = refusing
    assert [(each["reason"], each["subject"]) for each in check(api).values()] == [("NotChecked", "Release")]
    errors = {"Notifier": ForbiddenError("forbidden")}
    assert check(api)["NotChecked"]["level"] == "Info"
    errors = {"Cluster": ForbiddenError("forbidden")}
    assert check(api)["NotChecked"]["level"] == "Info"
    api.objects["Environment", "payments", "production"]["spec"]["target"] = {"cluster": "east"}
    assert check(api)["NotChecked"]["level"] == "Attention"
    assert check(api, "-n", "payments")["NotChecked"]["level"] == "Info"


def test_an_environment_is_not_judged_without_its_baseline():
    api = installed("governed")
    del api.objects["Environment", "payments", "production"]["spec"]["changeControl"]
    listed = api.list

    def refusing(kind, namespace, selector=None):
        if namespace == ROOT:
            raise ForbiddenError(namespace)
        return listed(kind, namespace, selector)

    api.list = refusing
    assert check(api, "-n", "payments").keys() == {"NotChecked", "OldSpelling"}


def test_a_mistyped_stack_is_not_reported_as_ready():
    result = run(installed(), "upgrade", "check", "-n", "paymnets")
    assert (result.exit_code, result.stdout) == (3, "")


def with_argo_cd(**target):
    api = installed()
    deployer = {"type": "ArgoCD", "repository": "oci://registry.example/deployments"}
    api.objects["Environment", "payments", "production"]["spec"] |= {"deployer": deployer, **target}
    return api


@pytest.mark.parametrize("has_rights", [True, False])
def test_the_operator_will_need_rights_for_the_settings_of_argo_cd(has_rights):
    site = Site("payments", "production", "payments-production", "", Tool(DeployerType.ARGO_CD, "argocd"))
    api, settings = with_argo_cd(), argo_settings(site)
    api.read = lambda path: {"argocd-cm": settings.config, site.project: settings.project}.get(path.split("/")[-1], {})
    api.review = lambda _, spec: {"status": {"allowed": has_rights and spec["user"] == site.pin_user}}
    found = [each["fix"] for each in check(api).values() if each["level"] == "Attention"]
    assert ["helm upgrade payments charts/lockflight-stack" in each for each in found] == [True] * (not has_rights)


def test_an_argo_cd_in_another_cluster_is_named_as_not_checked():
    assert "stack's chart in cluster eu" in check(with_argo_cd(target={"cluster": "eu"}))["NotChecked"]["fix"]


@pytest.mark.parametrize(
    ("query", "level"), [("rate(a[2m])", None), ("rate(a[5m])", "Info"), ("a:rate1d", "Attention")]
)
def test_a_range_that_will_be_waited_for_is_named(query, level):
    api, rule = installed(), {"name": "up", "server": "main", "threshold": {"max": 1}, "initialDelay": "2m"}
    watch = {"duration": "1h", "metrics": [rule | {"query": query}]}
    api.objects["Environment", "payments", "production"]["spec"]["watch"] = watch
    assert check(api).get("MeasuresLater", {}).get("level") == level
