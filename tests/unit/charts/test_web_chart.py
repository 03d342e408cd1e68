"""The web pages as the operator's chart installs them."""

import pytest

from .helm import ChartError, find, names, rights, template

WEB = {"web": {"enabled": True, "address": "https://lockflight.example/pages"}}


def test_the_web_pages_are_disabled_by_default() -> None:
    assert "lockflight-web" not in names(template("lockflight"), "Deployment")


def test_the_account_of_the_pages_only_reads_what_overviews_show() -> None:
    """Whoever controls the pod can approve nothing, impersonate nobody, and read no Secret."""
    objects = template("lockflight", WEB)
    mine = {"kind": "ServiceAccount", "name": "lockflight-web", "namespace": "lockflight-system"}
    bindings = [o for o in objects if o["kind"].endswith("RoleBinding") and mine in o["subjects"]]
    assert [binding["roleRef"]["name"] for binding in bindings] == ["lockflight-web"]
    granted = rights(find(objects, "ClusterRole", "lockflight-web"))
    assert {verb for _, _, _, verb in granted} == {"get", "list", "watch"}
    assert {group for group, _, _, _ in granted} == {"lockflight.dev"}


def test_calendar_links_need_a_key_and_a_question_about_rights() -> None:
    links = {"secretName": "calendar-key", "revoked": ["0123456789ab"]}
    objects = template("lockflight", {"web": {**WEB["web"], "calendarLinks": links}})
    granted = rights(find(objects, "ClusterRole", "lockflight-web"))
    beyond = {row for row in granted if row[0] != "lockflight.dev"}
    assert beyond == {("authorization.k8s.io", "subjectaccessreviews", "", "create")}
    pod = find(objects, "Deployment", "lockflight-web")["spec"]["template"]["spec"]
    environment = {row["name"]: row["value"] for row in pod["containers"][0]["env"]}
    assert environment["LOCKFLIGHT_WEB_CALENDAR_KEY_FILE"] == "/etc/lockflight/calendar/key"
    assert environment["LOCKFLIGHT_WEB_CALENDAR_REVOKED"] == '["0123456789ab"]'
    _, *secrets = pod["volumes"]
    assert [volume["secret"]["secretName"] for volume in secrets] == ["calendar-key"]


def test_the_pages_run_without_rights_on_the_node() -> None:
    pod = find(template("lockflight", WEB), "Deployment", "lockflight-web")["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    assert pod["volumes"] == [{"name": "tmp", "emptyDir": {"sizeLimit": "2Gi"}}], "the Audit page writes there"
    assert container["volumeMounts"] == [{"name": "tmp", "mountPath": "/tmp"}]  # noqa: S108
    assert pod["securityContext"]["runAsNonRoot"] is True
    assert container["securityContext"] == {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }
    probe = container["readinessProbe"]["httpGet"]
    assert container["startupProbe"]["httpGet"] == probe
    assert container["livenessProbe"]["timeoutSeconds"] == 10
    assert (probe["path"], probe["httpHeaders"]) == (
        "/pages/healthz",
        [{"name": "Host", "value": "lockflight.example"}],
    )


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"enabled": True}, "web.address"),
        ({"enabled": True, "address": "http://lockflight.example"}, "web"),
        ({"enabled": True, "address": "https://lockflight.example", "login": "OIDC"}, "web.oidc.issuer"),
    ],
)
def test_missing_values_are_named(values: dict[str, object], problem: str) -> None:
    with pytest.raises(ChartError, match=problem):
        template("lockflight", {"web": values})
