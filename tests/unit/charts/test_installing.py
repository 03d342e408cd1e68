"""The charts as Flux packages them, their default image, and values that strict clusters need."""

import re
import shutil

import pytest
import yaml

from tests.documents import parsed

from .helm import ROOT, find, run, template

LABEL_VALUE = re.compile(r"([A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?)?")
STACK = {"stack": "payments", "environments": [{"name": "production", "tier": "Production"}]}


def containers(objects):
    return [o["spec"]["template"]["spec"]["containers"][0] for o in objects if o["kind"] == "Deployment"]


def with_webhook(chart, values=None):
    return parsed(run("template", "x", str(ROOT / "charts" / chart), "--kube-version=1.34.0", values=values))


@pytest.mark.parametrize("suffix", ["+5d1f0c2ab9e4", "+" + "a." * 40 + "a"])
@pytest.mark.parametrize("chart", ["lockflight", "lockflight-target", "lockflight-stack"])
def test_labels_are_valid_with_the_version_that_flux_gives_a_chart(chart, suffix, tmp_path):
    folder = shutil.copytree(ROOT / "charts" / chart, tmp_path / chart)
    description = yaml.safe_load((folder / "Chart.yaml").read_text())
    (folder / "Chart.yaml").write_text(yaml.safe_dump(description | {"version": description["version"] + suffix}))
    objects = parsed(run("template", "x", str(folder), values=STACK if chart == "lockflight-stack" else {}))
    labels = {value for obj in objects for value in obj["metadata"].get("labels", {}).values()}
    assert any(description["version"] + "_" in value for value in labels)
    assert [value for value in labels if not LABEL_VALUE.fullmatch(value)] == []


@pytest.mark.parametrize("chart", ["lockflight", "lockflight-target"])
@pytest.mark.parametrize(
    ("image", "policy"),
    [
        ({}, "Never"),
        ({"repository": "registry.example/lockflight", "pullPolicy": "Always"}, "Always"),
        ({"digest": "sha256:" + "a" * 64}, "IfNotPresent"),
    ],
)
def test_no_tag_of_the_placeholder_image_is_pulled(chart, image, policy):
    assert {container["imagePullPolicy"] for container in containers(with_webhook(chart, {"image": image}))} == {policy}


@pytest.mark.parametrize("file", ["install/operator.yaml", "install-with-webhook/webhook.yaml"])
def test_the_manifests_name_an_image_that_nobody_can_publish(file):
    (container,) = containers(parsed((ROOT / "manifests" / file).read_text()))
    assert container["image"] == "lockflight/lockflight@sha256:" + "0" * 64


def test_a_variable_can_come_from_a_secret():
    variable = {"name": "HTTPS_PROXY", "valueFrom": {"secretKeyRef": {"name": "proxy", "key": "url"}}}
    (operator,) = containers(template("lockflight", {"extraEnv": [variable]}))
    assert variable in operator["env"]


@pytest.mark.parametrize("chart", ["lockflight", "lockflight-target"])
def test_the_webhook_can_get_a_cpu_limit(chart):
    objects = with_webhook(chart, {"admission": {"webhook": {"resources": {"limits": {"cpu": "1"}}}}})
    (webhook,) = containers([find(objects, "Deployment", "lockflight-webhook")])
    assert webhook["resources"]["limits"] == {"cpu": "1", "memory": "256Mi"}


def test_no_pod_starts_for_an_operator_outside_of_the_cluster():
    assert find(template("lockflight", {"replicas": 0}), "Deployment", "lockflight")["spec"]["replicas"] == 0
