"""``adopt --from``: charts that Flux has changed on their way. tests/external/helm_controller has the real
controller."""

import tarfile
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.builders.adoption.build import Builder, Built
from lockflight.builders.adoption.helm_record import HelmRecord
from lockflight.builders.adoption.origin import Parameter, Part
from lockflight.builders.manifests.chart import GeneratedChart
from lockflight.operations.common.errors import CliError
from tests.unit.charts.helm import HELM

PUBLISHED = {"oci": "oci://registry.example/shop", "version": "1.0.0"}
VERSION = "1.0.0+5d18117d8093"
"""As helm-controller 1.6 records a chart from an OCIRepository."""
TEMPLATE = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  template:
    metadata: {annotations: {chart: "{{ .Chart.Version }}", key: "{{ .Values.key }}"}}
    spec: {containers: [{name: web}]}
"""
LABELED = "{apiVersion: v1, kind: Service, metadata: {name: web, labels: {chart: '{{ .Chart.Version }}'}}}"


def part(version: str, key: str = "") -> Part:
    """With a Deployment that runs with this version of the chart."""
    template = {"metadata": {"annotations": {"chart": version, "key": key}}, "spec": {"containers": [{"name": "web"}]}}
    metadata = {"name": "web", "labels": {"helm.toolkit.fluxcd.io/name": "shop"}}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"template": template}}
    record = HelmRecord({}, "shop", {"name": "shop", "version": version}, {}, [deployment], [])
    return Part(name="shop", source=PUBLISHED, helm_release="shop", record=record)


def build(source: Part, folder: Path, template: str = TEMPLATE, *, can_push: bool = True, **more: Any) -> Built:
    files = {"Chart.yaml": "apiVersion: v2\nname: shop\nversion: 1.0.0", "templates/web.yaml": template}
    with tarfile.open(folder / "shop.tgz", "w:gz") as archive:
        for name, text in files.items():
            (folder / "file").write_text(text)
            archive.add(folder / "file", f"shop/{name}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Builder, "pull", lambda *_: (folder / "shop.tgz", PUBLISHED))
        return Builder(folder, helm=str(HELM), can_push=can_push, **more).build(source, "live")


def test_a_chart_is_only_copied_if_its_objects_have_the_version_that_flux_gave_it(tmp_path: Path) -> None:
    published, copied = build(part("1.0.0"), tmp_path), build(part(VERSION), tmp_path)
    assert (published.chart, published.notes) == (PUBLISHED, ())
    assert isinstance(copied.chart, GeneratedChart)
    assert copied.chart.version == VERSION
    with pytest.raises(CliError, match="add --push"):
        build(part(VERSION), tmp_path, can_push=False)


def test_a_version_in_a_label_counts_although_no_pod_has_it(tmp_path: Path) -> None:
    record = replace(part(VERSION).record, objects=[yaml.safe_load(LABELED.replace("{{ .Chart.Version }}", VERSION))])
    assert build(replace(part(VERSION), record=record), tmp_path, LABELED).chart.version == VERSION


def test_what_the_operator_would_refuse_is_refused_before_flux_is_paused(tmp_path: Path) -> None:
    with pytest.raises(CliError, match=r"annotations\.key: the chart renders nothing, but 'other' runs"):
        build(part("1.0.0", "other"), tmp_path)


def test_a_number_from_a_secret_has_to_be_quoted_there(tmp_path: Path) -> None:
    with pytest.raises(CliError, match="the number in key differently: put it in quotes"):
        build(replace(part("1.0.0", "12345678"), secret_values={"key": 12345678}), tmp_path)


def test_a_parameter_of_argo_cd_is_printed_as_it_runs(tmp_path: Path) -> None:
    (live,) = part("1.0.0", "20261230").record.objects
    source = replace(part("1.0.0"), record=None, values=[Parameter("key", "20261230", False)])
    assert build(source, tmp_path, read_live=lambda *_: live).values == {"key": "20261230"}


def test_patched_objects_become_manifests_unless_they_have_secret_values(tmp_path: Path) -> None:
    patched = replace(part("1.0.0", "patched"), is_post_rendered=True)
    manifests = build(patched, tmp_path)
    assert (manifests.chart, "patched" in str(manifests.objects)) == (None, True)
    assert manifests.objects[0]["metadata"]["labels"] == {}
    with pytest.raises(CliError, match="values from a Secret reach other objects"):
        build(replace(patched, secret_values={"key": "hunter2"}), tmp_path)


@pytest.mark.parametrize(
    ("events", "is_refused"), [("pre-install,pre-upgrade", False), ("test", False), ("pre-upgrade,pre-rollback", True)]
)
def test_a_hook_that_patched_objects_would_lose_is_named_before_the_adoption(tmp_path, events, is_refused):
    patched = replace(part("1.0.0", "patched"), is_post_rendered=True)
    hook = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": "db", "annotations": {"helm.sh/hook": events}},
    }
    with pytest.raises(CliError, match="hooks for a rollback") if is_refused else nullcontext():
        build(replace(patched, record=replace(patched.record, hooks=[hook])), tmp_path)


def test_a_chart_from_git_may_repeat_a_key_as_it_may_for_helm(tmp_path: Path) -> None:
    (folder := tmp_path / "shop").mkdir()
    (folder / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 0.1.0\nversion: 1.0.0\n")
    _, chart = Builder(tmp_path, helm=str(HELM), can_push=True)._package(folder)
    assert chart.version == "1.0.0"
