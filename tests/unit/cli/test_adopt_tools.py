"""``adopt --from``: reading the tools' objects. tests/external/gitops_tools/test_adoption.py runs the steps."""

import base64
import gzip
import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from lockflight.api.deployer import DeployerType
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.release import WITHHELD
from lockflight.builders.adoption.argocd import read_application
from lockflight.builders.adoption.build import Builder, Built
from lockflight.builders.adoption.draft import Draft, Goal, draft_components, images_by_tag
from lockflight.builders.adoption.flux import read_helm_release, read_kustomization
from lockflight.builders.adoption.origin import GitPath, Parameter, ValuesFile
from lockflight.builders.adoption.projects import OldProject
from lockflight.builders.adoption.steps import steps_of
from lockflight.builders.adoption.texts import substitute, with_parameter
from lockflight.cli.targets.adoption.command import _notes_on_secrets
from lockflight.cli.targets.adoption.reader import Reader
from lockflight.cli.targets.adoption.stack import Stack
from lockflight.operations.common.errors import CliError

APPLICATION = """
kind: Application
metadata: {name: shop, namespace: argocd, ownerReferences: [{kind: ApplicationSet, name: all}]}
spec: {destination: {name: in-cluster, namespace: live}}
status:
  sync: {status: OutOfSync}
  history:
  - revisions: [1.4.2, abc1234]
    sources:
    - repoURL: registry.example/charts
      chart: shop
      targetRevision: 1.*
      helm:
        valueFiles: [$values/live.yaml]
        values: "ignored: true"
        valuesObject: {replicas: 2}
        parameters: [{name: app, value: $ARGOCD_APP_NAME}]
    - {repoURL: "https://git.example/shop", ref: values}
"""
HELM_RELEASE = """
kind: HelmRelease
metadata: {name: shop, namespace: live, labels: {kustomize.toolkit.fluxcd.io/name: apps}}
spec:
  chartRef: {kind: OCIRepository, name: chart}
  valuesFrom: [{kind: ConfigMap, name: settings}, {kind: Secret, name: db}]
  values: {replicas: 2}
status:
  history: [{status: failed, chartVersion: 2.0.0}, {status: deployed, name: old, chartVersion: 1.4.2+0123456789ab}]
"""
TRACKING = "argocd.argoproj.io/tracking-id"
SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
FINALIZERS = {"jsonPointers": ["/metadata/finalizers"]}
POLICY = {"jsonPointers": ["/spec/syncPolicy"]}
OTHERS = {
    "ApplicationSet": {"spec": {"preservedFields": {"annotations": ["own"]}}},
    "OCIRepository": {"spec": {"url": "oci://registry.example/shop", "ref": {"tag": "2.0.0"}}},
    "ConfigMap": {"data": {"values.yaml": "replicas: 1"}},
}


def _lookup(kind, namespace, name):
    return {"kind": kind, "metadata": {"name": name, "namespace": namespace}, **OTHERS[kind]}


def _steps(origin):
    goal = Goal("shop", "shop", "uat", "0.0.1", DeployerType.HELM)
    found = steps_of(Draft([origin], "live", [], []), goal, Path(), release="r", is_new_stack=True, needs_change=True)
    return [" ".join(command) for step in found for command in step.commands or [[step.text]]]


def test_an_application_is_read_as_it_was_synced_and_its_set_keeps_the_pause() -> None:
    origin = read_application(yaml.safe_load(APPLICATION), _lookup)

    (part,) = origin.parts
    assert (part.source, part.helm_release) == (
        {"oci": "oci://registry.example/charts/shop", "version": "1.4.2"},
        "shop",
    )
    file = ValuesFile(GitPath("https://git.example/shop", "abc1234", "live.yaml"))
    assert part.values == [file, {"replicas": 2}, Parameter("app", "shop")]
    _, opened, *_, approved, keep, pause, promote, generators, _, delete, closed = _steps(origin)
    assert (approved, promote) == ("lockflight -n shop wait r", "lockflight -n shop promote r --env uat --wait")
    assert (opened.endswith("guard=Audit"), closed.endswith("guard-")) == (True, True)
    assert '"annotations":["own","argocd.argoproj.io/skip-reconcile"]' in keep
    assert ("skip-reconcile" in pause, "generators" in generators, " delete " in delete) == (True, True, True)


@pytest.mark.parametrize(
    ("annotations", "in_pause", "by_hand"),
    [
        ({"argocd.argoproj.io/tracking-id": "apps:x"}, ["Prune=false"], False),
        ({"argocd.argoproj.io/tracking-id": "apps:x", SYNC_OPTIONS: "Validate=false,Prune=false"}, [], False),
        ({"argocd.argoproj.io/tracking-id": "apps:x", SYNC_OPTIONS: "Validate=false"}, [], True),
        ({"meta.helm.sh/release-name": "apps"}, ["Prune=false", "keep"], False),
    ],
)
def test_the_owner_of_a_paused_application_does_not_delete_it(annotations, in_pause, by_hand) -> None:
    metadata = {"name": "shop", "namespace": "argocd", "annotations": annotations}
    steps = _steps(read_application({**yaml.safe_load(APPLICATION), "metadata": metadata}, _lookup))

    pause = json.loads(next(step for step in steps if "skip-reconcile" in step).partition(" -p ")[2])
    assert list(pause["metadata"]["annotations"].values()) == [*in_pause, "true"]
    assert (steps[-5].startswith("Add Prune=false"), steps[-4].startswith("Remove ")) == (by_hand, True)


@pytest.mark.parametrize(
    ("ignored", "kept", "by_hand"), [([], [], False), ([FINALIZERS], [], False), ([POLICY], [POLICY], True)]
)
def test_a_set_does_not_put_the_finalizer_back(ignored, kept, by_hand) -> None:
    origin = read_application(yaml.safe_load(APPLICATION), _lookup)
    application_set = {**origin.application_set, "spec": {"ignoreApplicationDifferences": ignored}}
    steps = _steps(replace(origin, application_set=application_set))

    command, _, patch = next(step for step in steps if "preservedFields" in step).partition(" -p ")
    assert "--field-manager=lockflight-adopt" in command
    assert json.loads(patch)["spec"]["ignoreApplicationDifferences"] == [*kept, FINALIZERS]
    assert steps[-5].startswith(f"Add {json.dumps(FINALIZERS)} to ") == by_hand


@pytest.mark.parametrize(
    ("annotations", "of_parent", "holder"),
    [
        ({TRACKING: "apps:x"}, ["Replace=true"], "Application argocd/apps"),
        ({TRACKING: "apps:x", SYNC_OPTIONS: "Validate=false, Replace=true"}, [], "Application argocd/shop"),
        ({TRACKING: "apps:x"}, ["Replace=false"], None),
        ({TRACKING: "team_apps:x"}, ["Replace=true"], None),
        ({SYNC_OPTIONS: "Replace=true"}, ["Replace=true"], None),
    ],
)
def test_an_application_whose_parent_would_replace_the_pause_is_refused(annotations, of_parent, holder) -> None:
    metadata = {"name": "shop", "namespace": "argocd", "annotations": annotations}
    application = {**yaml.safe_load(APPLICATION), "metadata": metadata}
    parent = {"metadata": {"name": "apps", "namespace": "argocd"}, "spec": {"syncPolicy": {"syncOptions": of_parent}}}
    answers = {
        "/apis": {"groups": [{"name": "argoproj.io", "versions": [{"groupVersion": "argoproj.io/v1alpha1"}]}]},
        "/apis/argoproj.io/v1alpha1/namespaces/argocd/applications/shop": application,
    }
    reader = Reader(SimpleNamespace(read=answers.get, items=lambda _: [parent]))

    if holder:
        with pytest.raises(CliError, match=f"remove the sync option Replace=true from the files of {holder},"):
            reader.origin("argocd", "application/shop")
    else:
        assert reader.origin("argocd", "application/shop").parts


def test_a_helm_release_keeps_its_name_and_version_and_no_secret_is_read() -> None:
    origin = read_helm_release(yaml.safe_load(HELM_RELEASE), _lookup)

    (part,) = origin.parts
    assert (part.source, part.helm_release) == ({"oci": "oci://registry.example/shop", "version": "1.4.2"}, "old")
    assert part.values == [{"replicas": 1}, {"replicas": 2}]
    assert origin.losses[0].startswith("values from Secret db")
    assert _steps(origin)[6].endswith('/reconcile":"disabled"}},"spec":{"suspend":true}}')


def test_an_object_that_delivers_other_objects_of_a_tool_is_refused() -> None:
    status = {"inventory": {"entries": [{"id": "live_db_helm.toolkit.fluxcd.io_HelmRelease"}]}}
    obj = {"kind": "Kustomization", "metadata": {"name": "apps", "namespace": "flux"}, "spec": {}, "status": status}
    with pytest.raises(CliError, match="delivers HelmRelease db"):
        read_kustomization(obj, _lookup)


@pytest.mark.parametrize(
    ("parameter", "expected"),
    [
        (Parameter("a.b", "007"), {"b": "007"}),
        (Parameter("a", "{-007,+0,1000000000000000000}"), [-7, 0, 10**18]),
        (Parameter(r"a.x\.io/y", "TRUE"), {"x.io/y": True}),
        (Parameter("a[1].n", "2", is_text=True), [None, {"n": "2"}]),
        (Parameter("a", "{1,b}"), [1, "b"]),
    ],
)
def test_parameters_are_read_as_helm_reads_them(parameter, expected) -> None:
    assert with_parameter({}, parameter) == {"a": expected}


def test_variables_that_are_not_known_are_reported() -> None:
    assert substitute("${A} ${B:=b} $${C} $D", {"A": "a"}) == ("a b ${C} $D", ["B"])


def test_images_without_a_digest_are_named_with_the_one_that_runs() -> None:
    containers = [{"name": "a", "image": "web:1"}, {"name": "b", "image": "db@sha256:2"}]
    status = {"containerStatuses": [{"name": "a", "imageID": "docker.io/web@sha256:1"}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": containers}, "status": status}
    assert images_by_tag([pod], [pod]) == {"web:1": "sha256:1"}


PROJECT = """
kind: AppProject
metadata:
  name: team
  namespace: argocd
  labels: {tier: live, app.kubernetes.io/instance: projects, kustomize.toolkit.fluxcd.io/name: projects}
spec:
  roles:
  - {name: owner, groups: [shop], policies: ["p, proj:team:owner, applications, *, team/*, allow"]}
  - name: reader
    policies:
    - p, proj:team:reader, applications, get, team/*, allow
    - p, proj:team:reader, logs, get, team/*, allow
    - p, proj:team:reader, logs, get, team/shop, deny
  - {name: ci, jwtTokens: [{iat: 1}], policies: ["p, proj:team:ci, applications, sync, team/sh*, allow"]}
  - {name: others, groups: [billing], policies: ["p, proj:team:others, applications, get, team/billing, allow"]}
  syncWindows:
  - {kind: deny, schedule: "0 22 * * *", duration: 8h, namespaces: [live]}
  - {kind: deny, schedule: "0 1 * * *", duration: 1h, namespaces: [live], applications: [billing], andOperator: true}
"""
RBAC = """
# A comment.
g, "CN=audit,OU=groups", proj:team:reader
p, role:team, applications, *, team/*, allow
p, role:all, applications, get, */*, allow
"""


def test_of_a_project_only_what_passes_no_gate_comes_along() -> None:
    project = OldProject(yaml.safe_load(PROJECT), [yaml.safe_load(APPLICATION)], {"policy.team.csv": RBAC})

    assert project.entry() == {
        "labels": {"tier": "live"},
        "roles": {
            "owner": {"groups": ["shop"], "allow": ["get", "sync"]},
            "reader": {"groups": ["CN=audit,OU=groups"], "allow": ["get"]},
        },
        "syncWindows": [{"kind": "deny", "schedule": "0 22 * * *", "duration": "8h", "applications": ["*"]}],
    }
    owner, _, ci, _, rbac = project.notes("new")
    assert ("nothing else of applications *" in owner, "role ci is left out" in ci) == (True, True)
    assert rbac.endswith(
        ": p, role:team, applications, get, new/*, allow; p, role:team, applications, sync, new/*, allow"
    )


def _deployed(running, **spec):
    """A HelmRelease in flux-system with Helm's record, as helm-controller 1.6 leaves them."""
    release = {"name": "old", "chart": {"metadata": {"name": "shop", "version": "1.4.2"}}, "config": running}
    data = base64.b64encode(base64.b64encode(gzip.compress(json.dumps(release).encode())))

    def lookup(kind, namespace, name):
        if kind != "Secret":
            return _lookup(kind, namespace, name)
        assert (namespace, name) == ("flux-system", "sh.helm.release.v1.old.v3")
        return {"metadata": {"name": name, "namespace": namespace}, "data": {"release": data}}

    obj = yaml.safe_load(HELM_RELEASE)
    obj["metadata"]["namespace"] = "flux-system"
    obj["spec"] |= {"targetNamespace": "live", **spec}
    obj["status"]["history"][1] |= {"version": 3, "namespace": "live"}
    obj["status"]["helmChart"] = "flux-system/flux-system-shop"
    return read_helm_release(obj, lookup)


def test_values_that_only_a_secret_can_have_given_stay_out_of_the_release() -> None:
    running = {"replicas": 2, "db": {"host": "pg", "password": "hunter2"}, "users": [{"key": "k"}]}

    origin = _deployed(running, values={"replicas": 2, "db": {"host": "pg", "password": "none"}, "users": [{}]})

    (part,) = origin.parts
    assert part.values == [{"replicas": 2, "db": {"host": "pg"}}]
    assert part.secret_values == {"db": {"password": "hunter2"}, "users": [{"key": "k"}]}
    assert "hunter2" not in str(origin.losses)


def test_the_values_are_those_that_run_after_a_failed_upgrade() -> None:
    origin = _deployed({"replicas": 5}, valuesFrom=[])
    assert (origin.parts[0].values, origin.parts[0].secret_values) == ([{"replicas": 5}], {})
    assert "spec is ahead" in origin.losses[0]


def test_helms_record_moves_before_the_guard_applies_and_nothing_of_flux_stays() -> None:
    _, _, copy, stack, *_, chart, records, _ = _steps(_deployed({}))
    assert ("--print=helm-records.yaml | kubectl" in copy, stack.endswith("stack.yaml")) == (True, True)
    assert "delete helmcharts.source.toolkit.fluxcd.io flux-system-shop" in chart
    assert records == "kubectl -n flux-system delete secret -l owner=helm,name=old"


def test_two_helm_releases_cannot_have_other_secret_values_at_one_path(tmp_path: Path) -> None:
    origins = [_deployed({"auth": {"password": password}}) for password in ("a", "b")]
    with pytest.raises(CliError, match=r"has another auth\.password"):
        draft_components(origins, Builder(tmp_path), Goal("shop", "shop", "uat", "0.0.1", DeployerType.FLUX))


@pytest.mark.parametrize(("deployer", "more"), [(DeployerType.ARGO_CD, []), (DeployerType.FLUX, ["tool-objects.yaml"])])
def test_the_steps_for_a_central_argo_cd_reach_the_cluster_of_the_workloads(
    deployer: DeployerType, more: list[str]
) -> None:
    application = yaml.safe_load(APPLICATION.replace("in-cluster", "prod-eu"))
    origin = replace(read_application(application, _lookup), application_set=None)
    goal = Goal("shop", "shop", "uat", "0.0.1", deployer, "eu", "admin@eu")

    found = steps_of(Draft([origin], "live", [], []), goal, Path(), release="r", is_new_stack=True, needs_change=False)

    elsewhere = [command[-1] for step in found for command in step.commands if "--context=admin@eu" in command]
    assert (origin.destination, elsewhere) == (
        "prod-eu",
        ["objects.yaml", "lockflight.dev/guard=Audit", "stack-in-cluster.yaml", *more, "lockflight.dev/guard-"],
    )


@pytest.mark.parametrize("deployer", [DeployerType.FLUX, DeployerType.HELM])
def test_what_a_tool_changes_or_must_not_get_is_named(deployer: DeployerType) -> None:
    template = {"metadata": {"annotations": {"checksum/login": "hunter2"}}, "spec": {"containers": [{"name": "web"}]}}
    objects = [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": {"password": "x"}},
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": template}},
    ]
    builder = SimpleNamespace(build=lambda part, _: Built(part, objects, {"oci": "oci://registry.example/shop"}))
    draft = draft_components([_deployed({"key": "hunter2"})], builder, Goal("shop", "shop", "uat", "0.0.1", deployer))
    assert draft.components[0].settings["values"] == {"key": WITHHELD}
    assert ("replaces the pods of Deployment web" in str(draft.losses)) == (deployer is DeployerType.FLUX)
    assert ("the value of key is also in" in str(draft.losses)) == (deployer is DeployerType.FLUX)


@pytest.mark.parametrize("pattern", ["sh*", "{shop,billing}", r"sho\p"])
def test_what_a_project_denies_stays_denied_however_its_pattern_is_written(pattern: str) -> None:
    project = yaml.safe_load(PROJECT.replace("team/shop, deny", f'"team/{pattern}", deny'))
    project["spec"]["syncWindows"] = [{"kind": "deny", "applications": [pattern]}]

    entry = OldProject(project, [yaml.safe_load(APPLICATION)], {"policy.csv": RBAC}).entry()

    assert (entry["roles"]["reader"]["allow"], len(entry["syncWindows"])) == (["get"], 1)


def test_each_service_that_joins_an_environment_gets_its_own_secret_once(tmp_path: Path) -> None:
    file = tmp_path / "stack.yaml"
    file.write_text("stack: shop\nenvironments:\n- {name: uat, tier: UAT}\n")
    app: Any = SimpleNamespace(chosen_namespace=None, api=SimpleNamespace(list=lambda *_, **__: []))
    stack = Stack(app, [str(file)])
    for name in ("cart", "search", "cart"):
        stack.add_secret("uat", name, f"{name}-uat-values")
    (environment,) = yaml.safe_load(stack.changed_files()[file])["environments"]
    own = {name: {"valuesFrom": [{"kind": "Secret", "name": f"{name}-uat-values"}]} for name in ("cart", "search")}
    assert environment["spec"] == {"applications": own}


@pytest.mark.parametrize(("shared", "count"), [("cart-uat-values", 1), ("search-uat-values", 0), ("proxy", 0)])
def test_the_shared_secret_of_an_earlier_adoption_is_pointed_out(shared: str, count: int) -> None:
    rules = EnvironmentSpec.model_validate({"tier": "UAT", "valuesFrom": [{"kind": "Secret", "name": shared}]})
    draft: Any = SimpleNamespace(components=(), secret_values={})
    goal: Any = SimpleNamespace(application="search", environment="uat")
    assert "".join(_notes_on_secrets(draft, goal, rules)).count(f"search would also get Secret {shared}") == count
