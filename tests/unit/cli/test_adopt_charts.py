"""``adopt --from``: charts that Flux has changed on their way. tests/helm_controller has the real controller."""

import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from lockflight.cli.adoption.build import Builder, Built
from lockflight.cli.adoption.helm_record import HelmRecord
from lockflight.cli.adoption.origin import Part
from lockflight.cli.manifests.chart import GeneratedChart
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


def part(version: str, key: str = "") -> Part:
    """With a Deployment that runs with this version of the chart."""
    template = {"metadata": {"annotations": {"chart": version, "key": key}}, "spec": {"containers": [{"name": "web"}]}}
    metadata = {"name": "web", "labels": {"helm.toolkit.fluxcd.io/name": "shop"}}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"template": template}}
    record = HelmRecord({}, "shop", {"name": "shop", "version": version}, {}, [deployment], [])
    return Part(name="shop", source=PUBLISHED, helm_release="shop", record=record)


def build(source: Part, folder: Path, *, can_push: bool = True) -> Built:
    files = {"Chart.yaml": "apiVersion: v2\nname: shop\nversion: 1.0.0", "templates/web.yaml": TEMPLATE}
    with tarfile.open(folder / "shop.tgz", "w:gz") as archive:
        for name, text in files.items():
            (folder / "file").write_text(text)
            archive.add(folder / "file", f"shop/{name}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Builder, "pull", lambda *_: (folder / "shop.tgz", PUBLISHED))
        return Builder(folder, helm=str(HELM), can_push=can_push).build(source, "live")


def test_a_chart_is_only_copied_if_its_pods_have_the_version_that_flux_gave_it(tmp_path: Path) -> None:
    published, copied = build(part("1.0.0"), tmp_path), build(part(VERSION), tmp_path)
    assert (published.chart, published.notes) == (PUBLISHED, ())
    assert isinstance(copied.chart, GeneratedChart)
    assert copied.chart.version == VERSION
    assert "the pods of Deployment web differ" in build(part(VERSION), tmp_path, can_push=False).notes[0]


def test_patched_objects_become_manifests_unless_they_have_secret_values(tmp_path: Path) -> None:
    patched = replace(part("1.0.0", "patched"), is_post_rendered=True)
    manifests, chart = build(patched, tmp_path), build(replace(patched, secret_values={"key": "hunter2"}), tmp_path)
    assert (manifests.chart, "patched" in str(manifests.objects)) == (None, True)
    assert manifests.objects[0]["metadata"]["labels"] == {}
    assert (chart.chart, "lacks these patches" in chart.notes[0]) == (PUBLISHED, True)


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
    (note,) = build(replace(patched, record=replace(patched.record, hooks=[hook])), tmp_path).notes
    assert ("will be refused" in note and "hooks for a rollback" in note) == is_refused
