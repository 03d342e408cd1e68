"""Both of Helm's post-renderers put the images of the plan into a chart, and change nothing else."""

import re
import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from lockflight.adapters.helm_engine import HelmEngine
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.post_renderer import PLUGIN, install_plugin, refusal, with_images, write_plan
from lockflight.adapters.process import run
from lockflight.policy.plans import images
from lockflight.policy.plans.approved_objects import ApprovedObjects
from lockflight.policy.plans.footprint import build_footprint
from lockflight.policy.plans.manifests import read_manifest
from lockflight.policy.plans.model import Footprint
from tests.unit.adapters.test_hostile_charts import packed
from tests.unit.charts.helm import HELM, ROOT

DIGEST = "@sha256:" + "a" * 64
SPACES = "  "
ODD = """\
apiVersion: monitoring.coreos.com/v1
kind: Prometheus
metadata: {name: p, labels: {a: "yes", a: "no", b: 0777}}
spec:
  image: "quay.io/prometheus:v3"
  version: v3
  script: |
    image: nginx:1
      # ends with spaces{SPACES}
  long: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb cccccccccccccccccccccccccccccc dddddd
---
# Comment
apiVersion: v1
kind: ConfigMap
metadata: {name: c, annotations: }
data: {image: "nginx:1", text: "ü nginx:1"}
---
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Pod
  metadata: {name: x, annotations: {"helm.sh/hook": test}}
  spec:
    containers:
    - {name: a, image: 'nginx:1'}
    - name: b
      image: >-
        nginx:1
    - &base {name: c, image: nginx:1}
    - <<: *base
      name: d
    - name: e
      image: other:1
    volumes:
    - {name: v, image: {reference: nginx:1, pullPolicy: Always}}
""".replace("{SPACES}", SPACES)
HIDDEN = """\
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {helm.sh/hook: pre-install, a: &c containers, b: &i image}}
spec:
  template:
    spec:
      *c :
      - name: a
        *i : nginx:1
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: merged}
spec:
  template:
    spec:
      containers:
      - &base {name: a, image: nginx:1}
      - image: other:1
        <<: *base
        name: b
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusList
items:
- metadata: {name: without-kind}
  spec: {image: nginx:1}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: treated-as-list}
items:
- apiVersion: v1
  kind: List
  items:
  - apiVersion: postgresql.cnpg.io/v1
    kind: Cluster
    metadata: {name: nested}
    spec: {imageName: nginx:1}
"""
"""Images that are easily overlooked."""
# The chart generated has the time and new certificates in each rendering.
# The chart "shown" does not render without a password.
CHARTS = sorted(path for path in (ROOT / "tests/data/charts").iterdir() if path.name not in ("generated", "shown"))


def _without_randomness(chart: Path, folder: Path) -> Path:
    """A copy of the chart that generates the same passwords in every rendering."""
    copy = shutil.copytree(chart, folder / chart.name)
    for template in copy.rglob("*.yaml"):
        template.write_bytes(re.sub(rb"randAlphaNum (\d+)", rb'repeat \1 "x"', template.read_bytes()))
    return copy


@pytest.fixture
async def engine(tmp_path: Path) -> AsyncIterator[HelmEngine]:
    made = HelmEngine(str(HELM.with_name("helm-engine")), HelmEnvironment(tmp_path, "none").isolated(), tmp_path)
    yield made
    await made.close()


@pytest.mark.parametrize("chart", ["odd", "hidden", *CHARTS], ids=str)
async def test_program_and_engine_apply_the_same_and_what_was_planned(
    engine: HelmEngine, tmp_path: Path, chart: str | Path
) -> None:
    environment = HelmEnvironment(tmp_path, "none")
    install_plugin(environment.plugins)
    if isinstance(chart, str):
        place = tmp_path / "chart.tgz"
        place.write_bytes(packed(templates__x_yaml={"odd": ODD, "hidden": HIDDEN}[chart]))
    else:
        place = _without_randomness(chart, tmp_path)
    args = ["template", "shop-app", str(place), "--namespace", "shop", "--kube-version", "v1.37.0"]
    raw = await run([str(HELM), *args], env=environment.isolated(), cwd=tmp_path, seconds=60, max_out=1 << 24)
    assert raw.code == 0, raw.err
    planned = read_manifest(raw.out.decode())
    references = {name: f"{name.partition('@')[0]}{DIGEST}" for obj in planned for name in images.images_of(obj)}
    references.pop("other:1", None)
    expected = images.with_images(planned, references)
    write_plan(tmp_path / "plan.json", references, ApprovedObjects(expected, expected), "shop")
    args += ["--post-renderer", PLUGIN, "--post-renderer-args", str(tmp_path / "plan.json")]
    by_program = await run([str(HELM), *args], env=environment.isolated(), cwd=tmp_path, seconds=60, max_out=1 << 24)
    by_engine = await engine.run(args, seconds=60, max_out=1 << 24)
    assert (by_program.code, by_engine.code) == (0, 0), by_program.err + by_engine.err
    found = read_manifest(by_engine.out.decode())
    assert list(found) == list(expected)
    assert footprint(read_manifest(by_program.out.decode())) == footprint(expected)
    assert not [name for obj in found for name in images.images_of(obj) if references.get(name, name) != name]


BLOCKS = """\
apiVersion: v1
kind: Pod
metadata: {name: blocks, annotations: {title: "🔥 a\x85b", empty: }}
spec:
  containers:
  - {name: "🔥", image: &nginx nginx}
  - name: b
    image: *nginx
    args:
    - >
      one
        indented
      two
    - |2
        indented
      less
    - |2
      \ttab
    - |
      no line break at the end of the file"""


@pytest.mark.parametrize("line_break", ["\n", "\r\n"])
async def test_the_engine_leaves_blocks_of_text_as_the_chart_wrote_them(
    engine: HelmEngine, tmp_path: Path, line_break: str
) -> None:
    (tmp_path / "chart.tgz").write_bytes(packed(templates__x_yaml=BLOCKS.replace("\n", line_break)))
    write_plan(tmp_path / "plan.json", {"nginx": f"nginx{DIGEST}"})
    args = ["template", "shop-app", str(tmp_path / "chart.tgz"), "--kube-version", "v1.37.0"]
    args += ["--post-renderer", PLUGIN, "--post-renderer-args", str(tmp_path / "plan.json")]
    done = await engine.run(args, seconds=60, max_out=1 << 24)
    assert done.code == 0, done.err
    assert read_manifest(done.out.decode()) == read_manifest(BLOCKS.replace("nginx}", f"nginx{DIGEST}}}") + "\n")


async def test_nothing_is_applied_if_an_image_of_the_plan_is_left_by_its_tag(
    engine: HelmEngine, tmp_path: Path
) -> None:
    environment = HelmEnvironment(tmp_path, "none")
    install_plugin(environment.plugins)
    (tmp_path / "chart.tgz").write_bytes(packed(templates__x_yaml=HIDDEN))
    write_plan(tmp_path / "plan.json", {"nginx:1": "other:1", "other:1": f"other:1{DIGEST}"})
    args = ["template", "shop-app", str(tmp_path / "chart.tgz"), "--kube-version", "v1.37.0"]
    args += ["--post-renderer", PLUGIN, "--post-renderer-args", str(tmp_path / "plan.json")]
    by_program = await run([str(HELM), *args], env=environment.isolated(), cwd=tmp_path, seconds=60, max_out=1 << 24)
    by_engine = await engine.run(args, seconds=60, max_out=1 << 24)
    for done in (by_program, by_engine):
        assert done.code != 0
        assert not done.out
    assert "image other:1 would be deployed by its tag" in by_engine.err


def footprint(objects: Sequence[Mapping[str, Any]]) -> Footprint:
    """The value that identifies equal revisions."""
    return build_footprint(name="", chart="", chart_version="", values={}, objects=objects)


def test_only_images_of_the_plan_change() -> None:
    changed = with_images(ODD, {"nginx:1": f"nginx:1{DIGEST}"})
    assert changed.count(DIGEST) == 4
    assert changed.replace(DIGEST, "").count("nginx:1") == ODD.count("nginx:1")


async def test_the_program_applies_nothing_that_is_not_in_the_plan(tmp_path: Path) -> None:
    environment = HelmEnvironment(tmp_path, "none")
    install_plugin(environment.plugins)
    (tmp_path / "chart.tgz").write_bytes(packed(templates__x_yaml=ODD))
    approved = read_manifest(ODD)[1:]
    write_plan(tmp_path / "plan.json", {}, ApprovedObjects(approved, approved))
    args = ["template", "shop-app", str(tmp_path / "chart.tgz"), "--kube-version", "v1.37.0"]
    args += ["--post-renderer", PLUGIN, "--post-renderer-args", str(tmp_path / "plan.json")]
    done = await run([str(HELM), *args], env=environment.isolated(), cwd=tmp_path, seconds=60, max_out=1 << 24)
    assert (done.code, done.out) == (1, b"")
    assert str(refusal(tmp_path / "plan.json")) == "Prometheus p is not in the plan"
