"""Invalid objects: the message names the problem and the fix, and nothing else is affected."""

import hashlib
import json
import random
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import pytest
import yaml

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.conftest import OtherStack
from tests.e2e.stack import Stack, eventually

ONE = [{"name": "integration", "tier": "Integration"}]
NO_DIGEST = "sha256:" + "0" * 64


def _release(stack: Stack, version: str, chart: dict[str, Any], **spec: Any) -> str:
    """Create a Release of one chart. Returns its name."""
    name = f"{stack.name}-{version}"
    evidence = [{"type": kind, "result": "Passed"} for kind in ("static-analysis", "unit-tests")]
    stack.create(
        "Release",
        name,
        {"application": stack.name, "version": version, "chart": chart, "evidence": evidence, **spec},
    )
    return name


def test_missing_references_are_named_and_recover(stack: Stack, neighbor: OtherStack) -> None:
    stack.install(ONE)
    release = stack.release("1.0.0")
    stack.wait_for_phase(f"{release}-integration", "Succeeded")

    nowhere = stack.promote(release, "moon")
    nothing = stack.promote(f"{stack.name}-9.9.9", "integration")

    message = stack.wait_for_gate(nowhere, "Binding", "EnvironmentMissing")
    assert "spec.environmentRef: environment moon does not exist" in message
    assert stack.status("lfpromo", nowhere)["phase"] == "Waiting"
    assert stack.condition("lfpromo", nowhere, "Stalled")["status"] == "False"
    message = stack.wait_for_gate(nothing, "Binding", "ReleaseMissing")
    assert f"spec.releaseRef: release {stack.name}-9.9.9 does not exist in {stack.name}" in message
    neighbor.deploys_next_release()

    stack.release("9.9.9")
    stack.wait_for_phase(nothing, "Succeeded")


def test_a_cycle_closes_only_the_environments_in_it(stack: Stack) -> None:
    def system_test(name: str, before: str) -> dict[str, Any]:
        check = {"verification": [{"name": "smoke", "helmTest": {}}]}
        return {"name": name, "tier": "SystemTest", "spec": {"promotesFrom": [before], "exit": check}}

    stack.install([*ONE, system_test("one", "two"), system_test("two", "one")])
    release = stack.release("1.0.0")

    # Its first look may have come before the other environment was there.
    eventually(lambda: "cycle" in stack.condition("lfenv", "one", "Ready")["message"], "the cycle to be seen")
    ready = stack.condition("lfenv", "one", "Ready")
    assert ready["reason"] == "EnvironmentInvalid"
    assert "spec.promotesFrom is a cycle, one → two → one" in ready["message"]
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    into = stack.promote(release, "one")
    stack.wait_for_gate(into, "Rules", "EnvironmentInvalid", words="cycle")

    itself = stack.refusal_of("Environment", "loop", {"tier": "Integration", "promotesFrom": ["loop"]}, person="petra")
    assert "spec.promotesFrom" in itself
    assert "promotesFrom cannot include the environment itself" in itself


def test_an_environment_cannot_be_less_strict_than_its_tier(stack: Stack) -> None:
    stack.install([*ONE, {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": ["integration", "gone"]}}])
    stack.wait_for_condition(
        "lfenv",
        "uat",
        "Ready",
        "EnvironmentInvalid",
        words="spec.promotesFrom is gone: must be an environment of this stack",
    )

    stack.create("Environment", "production", {"tier": "Production"}, person="petra")

    message = stack.wait_for_condition("lfenv", "production", "Ready", "EnvironmentInvalid")
    assert "spec.changeControl is absent: must be set, with approvals for normal changes" in message


def test_an_impossible_freeze_is_refused_and_one_with_an_unknown_zone_blocks(stack: Stack) -> None:
    stack.install(ONE)
    backwards = {
        "reason": "Year end",
        "timeZone": "Europe/Berlin",
        "start": "2027-01-05T00:00:00",
        "end": "2026-12-18T18:00:00",
    }
    assert "end must be after start" in stack.refusal_of("FreezeWindow", "year-end", backwards, person="alice")
    said = stack.refusal_of("FreezeWindow", "feb", {**backwards, "start": "2026-02-30T00:00:00"}, person="alice")
    assert "spec.start" in said
    assert "does not exist, or has a zone: use the form" in said
    for rule, duration, says in (
        ("FREQ=SECONDLY", "2h", "FREQ must be HOURLY"),
        ("FREQ=DAILY", "0h", "spec.recurrence.duration"),
        ("FREQ=DAILY", "-2h", "spec.recurrence.duration"),
    ):
        recurs = {"reason": "x", "timeZone": "UTC", "start": "2026-12-01T00:00:00"}
        recurs |= {"recurrence": {"rrule": rule, "duration": duration}}
        assert says in stack.refusal_of("FreezeWindow", "recurs", recurs, person="alice")
    assert "spec.timeZone" in stack.refusal_of("FreezeWindow", "zone", {**backwards, "timeZone": "a b"}, person="alice")

    nowhere = {"reason": "Year end", "timeZone": "Europe/Atlantis", "start": "2020-01-01T00:00:00"}
    stack.create("FreezeWindow", "atlantis", {**nowhere, "end": "2020-01-02T00:00:00"}, person="alice")

    message = stack.wait_for_condition("lffw", "atlantis", "Ready", "Invalid")
    assert "timeZone" in message
    assert "Europe/Atlantis" in message
    release = stack.release("1.0.0")
    held = stack.wait_for_gate(f"{release}-integration", "Freeze", "FreezeInvalid")
    assert "atlantis" in held
    assert stack.status("lfpromo", f"{release}-integration")["phase"] == "OnHold"

    stack.kubectl(
        "patch", "lffw", "atlantis", "--type=merge", "-p", '{"spec":{"timeZone":"Europe/Berlin"}}', person="petra"
    )
    stack.wait_for_phase(f"{release}-integration", "Succeeded")


def test_a_missing_or_replaced_chart_is_reported(stack: Stack, neighbor: OtherStack) -> None:
    stack.install(ONE)
    place, digest = stack.chart("1.0.0")
    registry = stack.cluster.registry

    absent = _release(stack, "2.0.0", {"oci": place, "version": "2.0.0"})
    nowhere = _release(stack, "2.0.1", {"oci": f"oci://{registry}/{stack.name}/none", "version": "1.0.0"})
    differs = _release(stack, "2.0.2", {"oci": place, "version": "1.0.0", "digest": NO_DIGEST})
    renamed = _release(stack, "2.0.3", {"oci": place, "version": "7.0.0", "digest": digest})
    down = _release(stack, "2.0.4", {"oci": "oci://127.0.0.1:1/charts/app", "version": "1.0.0"})

    message = stack.wait_for_condition("lfrel", absent, "Ready", "ChartNotFound")
    assert f"{place} 2.0.0 does not exist" in message
    assert "push it" in message
    stack.wait_for_condition("lfrel", nowhere, "Ready", "ChartNotFound", words="does not exist")
    message = stack.wait_for_condition("lfrel", differs, "Ready", "DigestMismatch")
    assert digest in message
    assert NO_DIGEST in message
    message = stack.wait_for_condition("lfrel", renamed, "Ready", "DigestMismatch")
    assert "is chart app 1.0.0, but the release requires app 7.0.0" in message
    message = stack.wait_for_condition("lfrel", down, "Ready", "RegistryUnreachable")
    assert "127.0.0.1:1" in message
    assert stack.condition("lfrel", down, "Reconciling")["status"] == "True"
    assert stack.condition("lfrel", differs, "Stalled")["status"] == "True"
    for name, why in ((absent, "does not exist"), (differs, NO_DIGEST), (down, "127.0.0.1:1")):
        assert why in stack.wait_for_gate(stack.promote(name, "integration"), "Binding", "ReleaseNotReady")
    neighbor.deploys_next_release()


def test_an_artifact_that_is_no_chart_is_refused(stack: Stack) -> None:
    place = f"{stack.name}/picture"
    config, layer = _upload(stack, place, b"{}"), _upload(stack, place, b"not a chart")
    manifest = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": config, "layers": [layer]}
    registry = stack.cluster.registry
    _put(f"http://{registry}/v2/{place}/manifests/1.0.0", json.dumps(manifest).encode(), manifest["mediaType"])
    stack.install(ONE)

    release = _release(stack, "1.0.0", {"oci": f"oci://{registry}/{place}", "version": "1.0.0"})

    message = stack.wait_for_condition("lfrel", release, "Ready", "ChartUnreadable")
    assert f"{place} 1.0.0 is not a chart" in message


OCI = "application/vnd.oci.image"


def _upload(stack: Stack, place: str, data: bytes) -> dict[str, Any]:
    """Push a blob to the registry. Returns its descriptor."""
    digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
    start = f"http://{stack.cluster.registry}/v2/{place}/blobs/uploads/"
    with urllib.request.urlopen(urllib.request.Request(start, method="POST")) as answer:
        where = urljoin(start, answer.headers["Location"])
    _put(f"{where}&digest={digest}", data, "application/octet-stream")
    return {"mediaType": f"{OCI}.layer.v1.tar", "digest": digest, "size": len(data)}


def _put(url: str, data: bytes, kind: str) -> None:
    with urllib.request.urlopen(urllib.request.Request(url, data, {"Content-Type": kind}, method="PUT")):  # noqa: S310
        pass


def test_any_text_and_the_largest_numbers_are_deployed(stack: Stack) -> None:
    text = "🔥 a \x85 b \u2028 c \x7f\x9f\ufffe"
    template = """apiVersion: v1
kind: ConfigMap
metadata: {name: texts}
data:
  title: {{ quote .Values.title }}
  limit: {{ quote .Values.limit }}
  folded: >
    {
      "a": 1
    }"""

    def edit(folder: Path) -> None:
        _template(template)(folder)
        (folder / "values.schema.json").write_text('{"$schema": "http://json-schema.org/schema#"}')

    stack.install(ONE)
    stack.chart("1.0.0", edit=edit)
    release = stack.release("1.0.0", values={"title": text, "limit": 2**63 - 1})

    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    deployed = stack.get("configmap", "texts", f"{stack.name}-integration")
    assert deployed["data"] == {"title": text, "limit": "9.223372036854776e+18", "folded": '{\n  "a": 1\n}\n'}


def test_values_that_violate_the_charts_schema_are_reported(stack: Stack) -> None:
    stack.install(ONE)
    release = stack.release("1.0.0", values={"replicas": "many"})

    message = stack.wait_for_gate(f"{release}-integration", "Binding", "RenderFailed")
    assert "component app" in message
    assert "/replicas" in message
    assert "integer" in message
    assert stack.deployed(f"{stack.name}-integration") == {}


def test_values_of_a_mebibyte_are_refused_by_size(stack: Stack, neighbor: OtherStack) -> None:
    stack.install([*ONE, {"name": "local", "tier": "Local"}])
    place, digest = stack.chart("1.0.0")
    chart = {"oci": place, "version": "1.0.0", "digest": digest}
    huge = {"message": "x" * 1_048_576}

    large = f"{stack.name}-1.0.0"
    component = {"name": "app", "chart": chart, "values": huge}
    stack.create("Release", large, {"application": stack.name, "version": "1.0.0", "components": [component]})
    message = stack.wait_for_condition("lfrel", large, "Ready", "ValuesTooLarge")
    assert "spec.components[app].values is 1048" in message
    assert "allowed are 262144" in message
    assert stack.condition("lfrel", large, "Stalled")["status"] == "True"

    patch = json.dumps({"spec": {"values": huge}})
    stack.kubectl("patch", "lfenv", "local", "--type=merge", "--patch-file=/dev/stdin", stdin=patch, person="petra")
    small = stack.release("1.0.1")
    message = stack.wait_for_gate(f"{small}-local", "Binding", "ValuesTooLarge")
    assert "allowed are 262144" in message
    stack.wait_for_phase(f"{small}-integration", "Succeeded")
    neighbor.deploys_next_release()


def test_a_chart_of_twenty_mebibytes_is_refused_by_size(stack: Stack, neighbor: OtherStack) -> None:
    def weigh_down(folder: Path) -> None:
        (folder / "files").mkdir()
        for part in range(5):
            (folder / "files" / f"{part}.bin").write_bytes(random.Random(part).randbytes(4 * 1_048_576))  # noqa: S311

    stack.install(ONE)
    stack.chart("1.0.0", edit=weigh_down)
    release = stack.release("1.0.0")

    message = stack.wait_for_condition("lfrel", release, "Ready", "ChartTooLarge")
    assert "chart has 20.0 MiB, but the limit is 1.0 MiB" in message
    assert stack.condition("lfrel", release, "Stalled")["status"] == "True"
    neighbor.deploys_next_release()


def _template(text: str) -> Callable[[Path], None]:
    """Adds a template to a chart."""

    def edit(folder: Path) -> None:
        (folder / "templates" / "more.yaml").write_text(text)

    return edit


FOREIGN = {
    "another namespace": (
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "x", "namespace": "kube-system"}},
        "NamespaceNotAllowed",
        "component app puts ConfigMap x into namespace kube-system: only {target} is allowed",
    ),
    "a Namespace": (
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "mine"}},
        "ClusterScoped",
        "component app contains 1 cluster-scoped object(s), which a stack cannot deploy: Namespace mine.",
    ),
    "a ClusterRole": (
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "all"}, "rules": []},
        "ClusterScoped",
        "component app contains 1 cluster-scoped object(s), which a stack cannot deploy: ClusterRole all.",
    ),
}


def test_charts_with_objects_in_other_namespaces_are_rejected(stack: Stack) -> None:
    stack.install(ONE)
    target = f"{stack.name}-integration"
    for number, (manifest, reason, words) in enumerate(FOREIGN.values()):
        version = f"1.0.{number}"
        stack.chart(version, edit=_template(yaml.safe_dump(manifest)))
        release = stack.release(version)
        stack.wait_for_phase(f"{release}-integration", "Rejected")
        gate = stack.gate(f"{release}-integration", "Binding")
        assert (gate["outcome"], gate["reason"]) == ("Denied", reason)
        assert words.format(target=target) in gate["message"]
    assert stack.deployed(target) == {}


def test_a_chart_that_renders_invalid_yaml_is_reported(stack: Stack) -> None:
    stack.install(ONE)

    stack.chart("1.0.0", edit=_template("a: b: c\n"))
    first = stack.release("1.0.0")
    message = stack.wait_for_gate(f"{first}-integration", "Binding", "RenderFailed")
    assert "component app" in message
    assert "more.yaml" in message
    stack.chart("1.0.1", edit=_template('{{ required "set .Values.token" .Values.token }}\n'))

    second = stack.release("1.0.1")

    stack.wait_for_gate(f"{second}-integration", "Binding", "RenderFailed", words="more.yaml")
    assert "set .Values.token" in stack.gate(f"{second}-integration", "Binding")["message"]


def test_a_chart_with_unstable_output_is_marked_and_deployed(stack: Stack) -> None:
    manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: dice}\ndata: {eyes: {{ randAlphaNum 12 | quote }}}\n"
    stack.install(ONE)
    stack.chart("1.0.0", edit=_template(manifest))
    release = stack.release("1.0.0")

    status = stack.wait_for_phase(f"{release}-integration", "Succeeded")
    assert status["plan"]["components"][0]["unstable"] is True


def test_references_in_a_release_that_the_api_server_refuses(stack: Stack) -> None:
    stack.install(ONE)
    place, digest = stack.chart("1.0.0")
    chart = {"oci": place, "version": "1.0.0", "digest": digest}
    base = {"application": stack.name, "version": "1.0.0"}

    assert "spec.version" in stack.refusal_of("Release", "r", {**base, "version": "one", "chart": chart})
    both = {**base, "chart": chart, "components": [{"name": "app", "chart": chart}]}
    assert "exactly one of chart" in stack.refusal_of("Release", "r", both)
    twice = {**base, "components": [{"name": "app", "chart": chart}] * 2}
    assert "Duplicate value" in stack.refusal_of("Release", "r", twice)
    two_places = {**base, "chart": {**chart, "repository": "https://charts.example", "name": "app"}}
    assert "spec.chart" in stack.refusal_of("Release", "r", two_places)
    assert "spec.chart.digest" in stack.refusal_of("Release", "r", {**base, "chart": {**chart, "digest": "sha256:12"}})
    assert "spec.chart.oci" in stack.refusal_of("Release", "r", {**base, "chart": {**chart, "oci": "registry/app"}})
    assert "unknown field" in stack.refusal_of("Release", "r", {**base, "chart": chart, "color": "red"})
    long = {**base, "application": "a" * 40, "components": [{"name": "b" * 20, "chart": chart}]}
    assert "limited to 53 characters" in stack.refusal_of("Release", "r", long)
    stack.create("Release", "right", {**base, "chart": chart})
    with pytest.raises(CommandFailedError, match="version of a release cannot be changed"):
        stack.kubectl("patch", "lfrel", "right", "--type=merge", "-p", '{"spec":{"version":"1.0.1"}}', person="jo")
