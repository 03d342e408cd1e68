"""Platform profiles in the values of both charts, and the charts on OpenShift."""

import json
from typing import Any

import pytest

from lockflight.admission import shipped
from lockflight.admission.shipped import earlier_target_policies, installed
from lockflight.admission.writers import Guard
from lockflight.api.profiles import PROFILE_LINE, STATELESS_KIND, Writers
from lockflight.policy.targets.access.profiles import PROFILES
from lockflight.policy.targets.access.selftest import policy_digests
from lockflight.policy.targets.drift.facts import pod_specs

from .helm import ROOT, ChartError, find, template

ACCOUNT = "system:serviceaccount:lockflight-system:lockflight"
OWN = {
    "name": "Datadog",
    "namespace": "datadog",
    "writers": [{"lines": ["serviceaccount:datadog:agent update pods only=annotation:datadog.example/*"]}],
    "administrators": [{"subjects": ["group:datadog"], "source": "our installation"}],
    "additions": [{"variables": ["DD_*"]}],
    "stateless": [{"kinds": ["DatadogMonitor.datadoghq.com"]}],
}
GUARD = {"platforms": list(PROFILES), "profiles": [OWN], "namespaces": {"Reloader": "tools", "Datadog": "metrics"}}
PAGES = {"enabled": True, "address": "https://lockflight.example"}


def known(objects: Any) -> dict[str, list[str]]:
    variables = find(list(objects), "ValidatingAdmissionPolicy", "lockflight-guard")["spec"]["variables"]
    return dict(json.loads(next(each["expression"] for each in variables if each["name"] == "known")))


def test_the_chart_installs_the_profiles_as_the_operator_expects_them() -> None:
    objects = template("lockflight", {"guard": GUARD})
    (container,) = find(objects, "Deployment", "lockflight")["spec"]["template"]["spec"]["containers"]
    told = next(item["value"] for item in container["env"] if item["name"] == "LOCKFLIGHT_GUARD")
    assert policy_digests(installed(ACCOUNT, told), stamps=True) == policy_digests(objects, stamps=True)
    assert {"serviceaccount:tools:reloader-reloader", "serviceaccount:metrics:agent"} <= known(objects).keys()
    assert "serviceaccount:reloader:reloader-reloader" not in known(objects)


def test_administrators_are_exempt_from_the_access_ladder_but_do_not_write() -> None:
    guard = Guard.model_validate(GUARD)
    assert "group:datadog" in guard.subjects()
    assert "group:datadog" not in guard.writers_map()
    assert {"DD_*", "STAKATER_*"} <= set(guard.additions().variables or ())


@pytest.mark.parametrize("chart", ["lockflight", "lockflight-target"])
def test_the_schemas_know_all_profiles_and_their_lines(chart: str) -> None:
    guard = json.loads((ROOT / "charts" / chart / "values.schema.json").read_text())["properties"]["guard"][
        "properties"
    ]
    assert guard["platforms"]["items"]["enum"] == list(PROFILES)
    writers = guard["profiles"]["items"]["properties"]["writers"]
    assert writers["items"]["properties"]["lines"]["items"]["pattern"] == PROFILE_LINE
    stateless = guard["profiles"]["items"]["properties"]["stateless"]
    assert stateless["items"]["properties"]["kinds"]["items"]["pattern"] == STATELESS_KIND


@pytest.mark.parametrize(
    "values",
    [
        {"namespaces": {"Reloader": "tools"}},
        {"profiles": [{"name": "A", "writers": [{"lines": ["user:a update pods onyl=status"]}]}]},
        {"profiles": [{"name": "A", "stateless": [{"kinds": ["scaledobjects.keda.sh"]}]}]},
        {"profiles": [{"name": "A", "additions": [{"images": ["*"]}]}]},
    ],
    ids=str,
)
def test_bad_profiles_are_refused(values: dict[str, Any]) -> None:
    with pytest.raises(ChartError, match="guard"):
        template("lockflight", {"guard": values})


def test_every_entry_of_a_built_in_profile_names_its_source() -> None:
    entries = [entry for each in PROFILES.values() for entry in (*each.writers, *each.administrators, *each.additions)]
    assert [entry for entry in entries if not entry.source] == []


def test_writers_that_a_profile_has_gained_are_not_expected_in_a_cluster_that_is_not_upgraded_yet(monkeypatch) -> None:
    gained = Writers(lines=("user:gained update pods",))
    monkeypatch.setitem(PROFILES, "K3S", PROFILES["K3S"].with_fields(writers=(*PROFILES["K3S"].writers, gained)))
    guard = json.dumps({"platforms": ["K3S"]})
    # Without their caches, which must not keep the changed profile.
    monkeypatch.setattr(shipped, "installed", installed.__wrapped__)
    released = known(earlier_target_policies.__wrapped__(ACCOUNT, guard))
    assert known(shipped.installed(ACCOUNT, guard, hub=False)).keys() - released.keys() == {"user:gained"}


@pytest.mark.parametrize(
    ("chart", "values", "options"),
    [
        ("lockflight", {"guard": {"platforms": ["OpenShift"]}, "web": PAGES}, ()),
        ("lockflight", {"arbitraryUser": True}, ()),
        ("lockflight-target", {"mode": "Pull", "guard": GUARD}, ()),
        ("sample-app", {}, ("--api-versions", "security.openshift.io/v1")),
    ],
)
def test_pods_can_leave_their_user_to_the_platform(
    chart: str, values: dict[str, Any], options: tuple[str, ...]
) -> None:
    pods = [spec for _, spec in pod_specs(template(chart, values, *options))]
    assert pods
    assert "65532" not in json.dumps(pods)
    assert all(pod["securityContext"]["runAsNonRoot"] for pod in pods)


def test_network_policies_allow_the_dns_port_of_openshift() -> None:
    objects = template("lockflight", {"guard": {"platforms": ["OpenShift"]}, "web": PAGES})
    policies = [obj["spec"] for obj in objects if obj["kind"] == "NetworkPolicy" and "egress" in obj["spec"]]
    assert len(policies) > 1
    assert all({"port": 5353, "protocol": "UDP"} in policy["egress"][0]["ports"] for policy in policies)
