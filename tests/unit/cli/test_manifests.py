"""`release create --manifests`. tests/e2e/test_manifests.py has the real Kustomize, Helm, and registry."""

import base64
import hashlib
import io
import json
import os
import tarfile
from pathlib import Path
from typing import Any

import click
import pytest
import yaml
from click.testing import Result

from lockflight.builders.manifests.chart import generate_chart
from lockflight.builders.manifests.checks import releasable
from lockflight.builders.manifests.sources import read_objects
from lockflight.builders.release_spec import read_values
from tests.unit.charts import helm
from tests.unit.cli.fakes import DIGEST, STACK, FakeApi, environment, run

CREATE = ("release", "create", "--application", "payments", "--version", "2.4.0")
PUSH = ("--push", "oci://registry.example/charts")
CONFIG = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: web\ndata:\n  text: |\n    {{ $labels.x }} ü🚀\n"
OBJECT = yaml.safe_load(CONFIG)
HELM = f"""
case $1 in
package) exec {helm.HELM} "$@";;
pull) [ -e stored ] && /bin/cp stored "$6" || exit 1;;
push) /bin/cp "$2" stored; echo >> pushes;;
esac
echo Digest: {DIGEST} >&2
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.delenv("LOCKFLIGHT_HELM_BINARY", raising=False)
    _program("helm", HELM)
    _write("web.yaml", CONFIG)


@pytest.fixture
def api() -> FakeApi:
    return FakeApi(environment("uat", "UAT"), environment("production", "Production"))


def _write(path: str, content: str | bytes) -> Path:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_bytes(content.encode() if isinstance(content, str) else content)
    return Path(path)


def _program(name: str, script: str) -> None:
    _write(f"bin/{name}", f"#!/bin/sh\n{script}").chmod(0o755)


def _object(kind: str, more: str = "", metadata: str = "") -> str:
    return f"---\n{{apiVersion: v1, kind: {kind}, metadata: {{name: x, {metadata}}}, {more}}}\n"


def _create(api: FakeApi, *manifests: str, more: tuple[str, ...] = ()) -> Result:
    return run(api, *CREATE, *PUSH, *(f"--manifests={each}" for each in manifests), *more)


def _components(api: FakeApi) -> Any:
    return api.objects["Release", STACK, "payments-2.4.0"]["spec"]["components"]


def _pushed() -> dict[str, Any]:
    """The objects by their path below charts/."""
    with tarfile.open(fileobj=io.BytesIO(Path("stored").read_bytes())) as archive:
        files = [member for member in archive if member.name.split("/")[-2] in ("objects", "crds")]
        return {file.name.split("/", 2)[2]: yaml.safe_load(archive.extractfile(file) or "") for file in files}


def _assert_refused(api: FakeApi, result: Result, words: str) -> None:
    assert words in " ".join(result.stderr.split())
    assert (result.exit_code > 0, api.writes, Path("pushes").exists()) == (True, [], False)


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("bom.yaml", CONFIG.encode("utf-8-sig")),
        ("windows.YML", CONFIG.replace("\n", "\r\n").encode("utf-16")),
        ("joined.yaml", f"\ufeff# nothing\n---\n---\n\ufeff{CONFIG}---\n"),
        ("tabs.json", json.dumps(OBJECT, indent="\t", sort_keys=True)),
        ("list.json", json.dumps({"apiVersion": "v1", "kind": "List", "items": [OBJECT]}).encode("utf-16")),
        ("exported.yaml", CONFIG.replace("name: web", "name: web\n  uid: a\n  resourceVersion: '7'") + "status: {}"),
    ],
)
def test_a_file_as_people_save_it_gives_the_same_archive(name: str, content: str | bytes) -> None:
    _write(f"deploy/web/{name}", content)
    _write("deploy/README.md", "# no manifest")
    _write("deploy/.github/ci.yaml", "on: push")

    chart = generate_chart("a", "1.0.0", {"": releasable(read_objects(Path("deploy")), ())})

    assert chart == generate_chart("a", "1.0.0", {"": [OBJECT]})


def test_other_content_gets_another_tag() -> None:
    first, second = (generate_chart("a", "1.0.0+b7", {name: [OBJECT]}).version for name in ("uat", "production"))
    assert (first != second, first[:9], first.count("+")) == (True, "1.0.0+b7.", 1)


def test_repeating_the_command_pushes_nothing(api: FakeApi) -> None:
    assert _create(api, "web.yaml").stdout.endswith(" created\n")
    os.utime("web.yaml", (1, 1))
    assert _create(api, "web.yaml").stdout.endswith(" unchanged\n")

    (component,) = _components(api)
    assert (component["name"], component["manifests"], component["chart"]["digest"]) == ("app", {}, DIGEST)
    assert component["chart"]["oci"] == "oci://registry.example/charts/payments-app-manifests"
    assert (Path("pushes").read_text(), _pushed()) == ("\n", {"manifests/objects/0000.yaml": OBJECT})


def test_common_manifests_are_added_to_overlays_and_do_not_replace_one(api: FakeApi) -> None:
    namespace = "---\n{apiVersion: v1, kind: Namespace, metadata: {name: payments-uat, labels: {mesh: a}}}\n"
    _write("uat.yaml", _object("CustomResourceDefinition") + namespace + _object("Secret"))
    order = ("--component", "db=oci://registry.example/db", "--component", "web=manifests")

    result = _create(api, "web.yaml", "uat/web=uat.yaml", more=order)

    assert [(c["name"], c.get("manifests")) for c in _components(api)] == [
        ("db", None),
        ("web", {"environments": ["uat"]}),
    ]
    assert {path: obj["kind"] for path, obj in _pushed().items()} == {
        "overlay-uat/objects/0000.yaml": "ConfigMap",
        "overlay-uat/crds/0001.yaml": "CustomResourceDefinition",
        "overlay-uat/objects/0002.yaml": "Secret",
    }
    assert "Namespace payments-uat is left out" in result.stderr
    assert "what you need of mesh" in result.stderr


def test_a_hook_of_argo_cd_becomes_one_of_helm(api: FakeApi) -> None:
    metadata = "{generateName: x-, annotations: {argocd.argoproj.io/hook: PreSync}}"
    _write("job.yaml", f"{{apiVersion: batch/v1, kind: Job, metadata: {metadata}}}")
    _create(api, "job.yaml")
    (job,) = _pushed().values()
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-install,pre-upgrade"


BAD = {
    "bad.yaml: Secret x has data": _object("Secret", "stringData: {a: hunter2}"),
    "use an ExternalSecret": "{apiVersion: v1, kind: SecretList, items: [{metadata: {name: x}, data: {a: hunter2}}]}",
    "bad.yaml: Service x is also in bad.yaml": _object("Service") + _object("Service", "", "namespace: payments-uat"),
    "is for namespace prod, but environment uat deploys to payments-uat": _object("Pod", "", "namespace: prod"),
    "bad.yaml: Namespace x is for namespace x": CONFIG + _object("Namespace"),
    "is a SyncFail hook of Argo CD": _object("Job", "", "annotations: {argocd.argoproj.io/hook: SyncFail}"),
    "unknown helm.sh/hook 'crd-install'": _object("Job", "", "annotations: {helm.sh/hook: crd-install}"),
    "bad.yaml: Job x- has no metadata.name": "{apiVersion: batch/v1, kind: Job, metadata: {generateName: x-}}",
    "bad.yaml has no objects": "# later\n---\n",
    "bad.yaml: there are only namespaces": "{apiVersion: v1, kind: Namespace, metadata: {name: payments-uat}}",
    "bad.yaml: a document is not a Kubernetes object: it has no kind": "replicas: 2",
    "bad.yaml is not valid YAML, line 2: it is indented with a tab": "kind: Pod\n\tmetadata: {}",
    "bad.yaml is not valid YAML, line 1: it is not text in UTF-8": "# für".encode("latin-1"),
    "the limit is 921 KiB: split": _object(
        "ConfigMap", f"data: {{a: {base64.b64encode(hashlib.shake_128().digest(750_000)).decode()}}}"
    ),
}


def test_a_repeated_key_is_named_in_manifests_and_refused_in_values(capsys: pytest.CaptureFixture[str]) -> None:
    _write("twice.yaml", "apiVersion: v1\nkind: Pod\nkind: ConfigMap\nmetadata: {name: x}")
    said = "twice.yaml: the key kind is repeated in lines 2 and 3"
    assert read_objects(Path("twice.yaml"))[0].content["kind"] == "ConfigMap"
    assert capsys.readouterr().err.startswith(f"! {said}")
    with pytest.raises(click.UsageError, match=f"--values {said}"):
        read_values("twice.yaml", "--values")


@pytest.mark.parametrize("words", BAD)
def test_bad_manifests_are_refused_before_anything_is_pushed(api: FakeApi, words: str) -> None:
    _write("bad.yaml", BAD[words])
    result = _create(api, "uat=bad.yaml")
    _assert_refused(api, result, words)
    assert "hunter2" not in result.output


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("--manifests prod=web.yaml", "there is no environment prod: use one of production, uat"),
        ("--manifests =web.yaml", "write PATH, ENV=PATH"),
        ("--manifests uat=", "write PATH, ENV=PATH"),
        ("--manifests uat=gone", "gone: No such file"),
        ("--manifests overlays", "name each overlay itself"),
        ("--manifests overlays/uat", "neither kustomize nor kubectl is on the PATH"),
        ("--manifests web.yaml --helm nowhere", "nowhere was not found"),
        ("--manifests web.yaml --chart oci://registry.example/db", "also --component NAME=manifests"),
        ("--manifests web.yaml --component db=oci://registry.example/db", "add --component NAME=manifests"),
        ("--manifests /a=web.yaml --component a=manifests --component b=manifests", "component b has no manifests"),
        ("--manifests web.yaml --values web.yaml", "--values is only for charts"),
        ("--manifests web.yaml --env-values uat=web.yaml", "--env-values is only for charts"),
        ("--chart oci://registry.example/db", "only for --manifests"),
    ],
)
def test_a_wrong_command_is_refused_before_anything_is_pushed(api: FakeApi, arguments: str, words: str) -> None:
    _write("overlays/uat/kustomization.yaml", "")
    _assert_refused(api, run(api, *CREATE, *PUSH, *arguments.split()), words)


def _chart_folder(more: str = "") -> None:
    _write("chart/Chart.yaml", f"apiVersion: v2\nname: web\nversion: 0.1.0\nappVersion: '1.10'\n{more}")
    _write("chart/.helmignore", "*.bak\n")
    _write("chart/notes.bak", "not for the registry")
    _write("chart/templates/web.yaml", CONFIG)


def test_a_charts_folder_is_pushed_once_under_a_version_for_its_content(api: FakeApi) -> None:
    _chart_folder()
    assert "nothing was pushed" in run(api, *CREATE, *PUSH, "--chart=./chart", "--dry-run").stderr
    assert not Path("stored").exists()

    assert "created" in run(api, *CREATE, *PUSH, "--chart=./chart").stdout
    os.utime("chart/templates/web.yaml", (1, 1))
    assert "unchanged" in run(api, *CREATE, *PUSH, "--chart=chart").stdout

    chart = api.objects["Release", STACK, "payments-2.4.0"]["spec"]["chart"]
    assert (chart["oci"], chart["version"][:6], chart["digest"]) == (f"{PUSH[1]}/web", "2.4.0+", DIGEST)
    assert Path("pushes").read_text() == "\n"
    with tarfile.open("stored") as archive:
        assert archive.getnames() == ["web/.helmignore", "web/Chart.yaml", "web/templates/web.yaml"]
        metadata = yaml.safe_load(archive.extractfile("web/Chart.yaml"))
    assert (metadata["version"], metadata["appVersion"]) == (chart["version"], "1.10")


def test_a_folder_is_a_component_beside_a_chart_from_a_repository(api: FakeApi) -> None:
    _chart_folder()
    charts = ("--component=db=chart:1.0.0", "--component=web=./chart", "--repo=https://charts.example")
    assert run(api, *CREATE, *PUSH, *charts, "--set=/web:replicas=2").exit_code == 0
    db, web = _components(api)
    assert db["chart"] == {"repository": "https://charts.example", "name": "chart", "version": "1.0.0"}
    assert (web["chart"]["digest"], web["values"]) == (DIGEST, {"replicas": 2})


def test_a_folder_that_lacks_its_dependencies_names_the_command(api: FakeApi) -> None:
    _chart_folder("dependencies: [{name: db, version: 1.0.0, repository: 'oci://registry.example/charts'}]")
    _assert_refused(api, run(api, *CREATE, *PUSH, "--chart=./chart"), "helm dependency build chart")


def test_kustomize_is_preferred_to_kubectl_and_gets_no_options(api: FakeApi) -> None:
    overlay = _write("uat/kustomization.yaml", "").parent.absolute()
    for program in ("kubectl", "kustomize"):
        _program(program, 'echo "Error: got $*." >&2; exit 1')
    _assert_refused(api, _create(api, "uat=uat"), f"uat: kustomize build failed: got build {overlay}")


def test_a_registry_that_refuses_leaves_no_release(api: FakeApi) -> None:
    _program("helm", "echo 'Error: 401 Unauthorized' >&2; exit 1")
    result = _create(api, "web.yaml")
    _assert_refused(api, result, "no release was created: 401 Unauthorized")
    assert "helm registry login registry.example" in result.stderr


def test_a_registry_without_tls_needs_an_option_and_no_login(api: FakeApi) -> None:
    _program("helm", "echo 'Error: http: server gave HTTP response to HTTPS client' >&2; exit 1")
    result = _create(api, "web.yaml")
    _assert_refused(api, result, "add --plain-http")
    assert "login" not in result.stderr


def test_other_content_under_the_tag_is_neither_used_nor_replaced(api: FakeApi) -> None:
    _write("stored", generate_chart("other", "1.0.0", {"": [OBJECT]}).archive)
    _assert_refused(api, _create(api, "web.yaml"), "has other content under version 2.4.0+")


def test_an_emergency_deploys_manifests_under_an_adopted_name(api: FakeApi) -> None:
    emergency = ("emergency", "deploy", "payments-2.4.0", "--env", "production", "--incident", "INC-7", "--timeout=0s")
    options = (*CREATE[2:], *PUSH, "--manifests=production=web.yaml", "--release-name=shop")
    _assert_refused(api, run(api, *emergency, *options), "but none for uat")

    result = run(api, *emergency, *options, "--manifests=uat=web.yaml")

    assert result.exit_code == 0, result.output
    (component,) = _components(api)
    assert (component["manifests"], component["releaseName"]) == ({"environments": ["production", "uat"]}, "shop")
    assert (component["chart"]["digest"], len(api.writes)) == (DIGEST, 4)


def test_rights_are_derived_from_the_overlay_of_each_environment(api: FakeApi) -> None:
    _write("route.yaml", "{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: web}}")
    overlays = ("--manifests=integration=web.yaml", "--manifests=production=route.yaml")

    (needs,) = yaml.safe_load(run(api, "stack", "rights", "--stack=payments", *overlays).stdout)["needs"].values()

    assert {name: [rule["resources"] for rule in each["rules"]] for name, each in needs["environments"].items()} == {
        "production": [["httproutes"]]
    }
    assert run(api, "stack", "rights", *overlays).exit_code == 2


@pytest.mark.parametrize("name", ["Kustomization.yaml", "KUSTOMIZATION.YML", "kustomization"])
@pytest.mark.parametrize("head", ["", "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\n"])
def test_a_misnamed_kustomization_is_named_as_such(api: FakeApi, name: str, head: str) -> None:
    _write("overlay/A-patch.yaml", "- op: remove")
    _write(f"overlay/{name}", f"{head}resources: []")
    _assert_refused(api, _create(api, "overlay"), f"overlay/{name} is a kustomization, but Kustomize does not know")


def test_an_object_of_flux_may_be_in_a_file_named_like_a_kustomization() -> None:
    text = "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {name: a}"
    assert [each.title for each in read_objects(_write("flux/Kustomization.yaml", text).parent)] == ["Kustomization a"]
