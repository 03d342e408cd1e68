"""``lockflight adopt --from``: the printed steps move running workloads into a stack, and replace no pod."""

import json
import re
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.assets import asset
from lockflight.devcluster.crds import wait_until_established
from lockflight.devcluster.deployers import ArgoCD, DeployerTool
from tests.e2e.stack import EVIDENCE, IMAGE, Stack, eventually
from tests.external.gitops_tools.adoption import approve_change, run_command, steps_in
from tests.external.gitops_tools.repository import GitServer, Repository

DEPLOYMENT = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      containers:
      - name: web
        image: "{IMAGE}"
        env:
        - {{name: REGION, value: "${{REGION}}/${{ZONE:=a}}/$${{HOME}}/$$"}}
        envFrom: [{{configMapRef: {{name: settings}}}}]
"""
PATCHES = [{"target": {"kind": "Deployment"}, "patch": "- {op: add, path: /spec/replicas, value: 2}"}]
SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}"
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {password: hunter2}"


@dataclass
class Legacy:
    """A team whose workloads and whose object of the tool both come from Git."""

    stack: Stack
    tool: DeployerTool
    repository: Repository
    is_generated: bool = False
    """Whether an ApplicationSet delivers the Application, instead of a parent."""

    @property
    def target(self) -> str:
        return f"{self.stack.name}-live"

    @property
    def kind(self) -> str:
        return "application" if self.tool.name == "argocd" else "kustomization"

    def deploy(self, more: Mapping[str, str] | None = None) -> None:
        chart = asset("charts/sample-app")
        files = {f"chart/{file.relative_to(chart)}": file.read_text() for file in chart.rglob("*") if file.is_file()}
        kustomization = {
            "resources": ["web.yaml", "rest.yaml"],
            "configMapGenerator": [{"name": "settings", "literals": ["workers=2"]}],
        }
        namespace = f"apiVersion: v1\nkind: Namespace\nmetadata: {{name: {self.target}}}"
        child, parent = self._argo_cd() if self.tool.name == "argocd" else self._flux()
        files |= {
            "web/kustomization.yaml": yaml.safe_dump(kustomization),
            "web/web.yaml": DEPLOYMENT,
            "web/rest.yaml": f"{namespace}\n---\n{SECRET}",
            "plain/web/web.yaml": DEPLOYMENT,
            "plain/rest.yaml": f"{namespace}\n---\n{SECRET}\n---\n{SETTINGS}",
            "plain/old/web.yaml": DEPLOYMENT.replace("web", "old"),
            "values/live.yaml": "replicas: 5",
            "apps/child.yaml": yaml.safe_dump(child),
            "apps/other.yaml": yaml.safe_dump(self._object("v1", "ConfigMap", f"{self.stack.name}-other")),
        }
        self.repository.commit({**files, **(more or {})})
        self.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(parent))
        expected = 3 if self.tool.name == "argocd" else 2
        eventually(lambda: len(self.pods()) == expected and self.is_applied(), "the tool to deploy from Git")

    def remove_from_git(self) -> None:
        revision = self.repository.commit({"apps/child.yaml": None})
        parent = f"{self.kind}/{self.stack.name}-parent"
        if self.tool.name == "argocd":
            self.kubectl("annotate", parent, "argocd.argoproj.io/refresh=normal")
        field = "operationState" if self.tool.name == "argocd" else "lastAppliedRevision"

        def is_applied() -> bool:
            status = self.kubectl("get", parent, "-o", f"jsonpath={{.status.{field}}}")
            return revision in status and '"phase":"Running"' not in status

        eventually(is_applied, "the commit to be applied")
        if self.tool.name == "argocd":
            # In deletion, it would lose its workloads to any work that Argo CD had queued before the pause.
            assert not self.kubectl("get", self.kind, self.stack.name, "-o", "jsonpath={.metadata.deletionTimestamp}")

    def is_still_there(self) -> bool:
        return bool(self.kubectl("get", self.kind, self.stack.name, "--ignore-not-found"))

    def pods(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.stack.objects("pod", namespace=self.target)}

    def objects(self) -> dict[str, str]:
        kinds = ("deployment,configmap,secret,service", "--selector=owner!=helm")
        found = json.loads(self.stack.kubectl("get", *kinds, "-o", "json", namespace=self.target))["items"]
        return {f"{obj['kind']} {obj['metadata']['name']}": obj["metadata"]["uid"] for obj in found}

    def kubectl(self, *arguments: str, stdin: str | None = None) -> str:
        return self.stack.kubectl(*arguments, stdin=stdin, namespace=self.tool.namespace)

    def is_applied(self) -> bool:
        obj = self.stack.get(self.kind, self.stack.name, self.tool.namespace)
        is_synced = obj["status"].get("sync", {}).get("status") == "Synced" and "operation" not in obj
        return is_synced or "lastAppliedRevision" in obj["status"]

    def _object(self, api_version: str, kind: str, name: str, **spec: Any) -> dict[str, Any]:
        metadata = {"name": name, "namespace": self.tool.namespace}
        return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **({"spec": spec} if spec else {})}

    def _flux(self) -> tuple[dict[str, Any], list[dict[str, Any]]]:
        name, kind = self.stack.name, ("kustomize.toolkit.fluxcd.io/v1", "Kustomization")
        common = {"interval": "2s", "prune": True, "sourceRef": {"kind": "GitRepository", "name": name}}
        changes = {
            "patches": PATCHES,
            "commonMetadata": {"labels": {"team": "shop"}},
            "postBuild": {"substitute": {"REGION": "eu"}},
        }
        git = {"url": self.repository.url, "interval": "2s", "ref": {"branch": "main"}}
        return self._object(*kind, name, path="./web", targetNamespace=self.target, **common, **changes), [
            self._object("source.toolkit.fluxcd.io/v1", "GitRepository", name, **git),
            self._object(*kind, f"{name}-parent", path="./apps", **common),
        ]

    def _argo_cd(self) -> tuple[dict[str, Any], list[dict[str, Any]]]:
        name, kind = self.stack.name, ("argoproj.io/v1alpha1", "Application")
        server, git = {"server": "https://kubernetes.default.svc"}, {"repoURL": self.repository.url}
        common = {"project": name, "syncPolicy": {"automated": {"prune": True, "selfHeal": True}}}
        helm = {"valueFiles": ["$values/values/live.yaml"], "parameters": [{"name": "replicas", "value": "2"}]}
        sources = [
            {**git, "path": "plain", "directory": {"recurse": True, "exclude": "{old/*,x}"}},
            {**git, "path": "chart", "helm": helm},
            {**git, "ref": "values"},
        ]
        child = self._object(*kind, name, sources=sources, destination={**server, "namespace": self.target}, **common)
        child["metadata"]["finalizers"] = ["resources-finalizer.argocd.argoproj.io"]
        anywhere = {"server": "*", "namespace": "*"}
        project = {
            "sourceRepos": ["*"],
            "destinations": [anywhere],
            "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
            "destinationServiceAccounts": [{**anywhere, "defaultServiceAccount": f"argocd:{name}"}],
            "roles": [
                {"name": "team", "groups": ["shop"], "policies": [f"p, proj:{name}:team, *, *, {name}/*, allow"]}
            ],
        }
        self.kubectl("create", "serviceaccount", name)
        account = f"--serviceaccount=argocd:{name}"
        self.kubectl("create", "clusterrolebinding", name, "--clusterrole=cluster-admin", account)
        parent = {"source": {**git, "path": "apps"}, "destination": {**server, "namespace": "argocd"}}
        owner = self._object(*kind, f"{name}-parent", **parent, **common)
        if self.is_generated:
            template = {"metadata": {"name": name}, "spec": child["spec"]}
            generators = [{"list": {"elements": [{"team": "shop"}]}}]
            owner = self._object(kind[0], "ApplicationSet", name, generators=generators, template=template)
        return child, [self._object(kind[0], "AppProject", name, **project), owner]


@pytest.mark.parametrize("leaves_the_tool", [False, True], ids=["stays", "leaves"])
def test_the_printed_steps_replace_no_pod(
    stack: Stack, tool: DeployerTool, git: GitServer, tmp_path: Path, *, leaves_the_tool: bool
) -> None:
    legacy = Legacy(stack, tool, git.repository(stack.name, tmp_path / "work"))
    legacy.deploy()
    pods, objects, registry = legacy.pods(), legacy.objects(), f"oci://{stack.cluster.registry}/{stack.name}"

    drafted = stack.lockflight(
        *("adopt", tool.namespace, "--from", f"{legacy.kind}/{stack.name}", "--env", "production"),
        *("--tier", "Production", "--push", registry, "--plain-http", "--group-prefix="),
        f"--output-dir={tmp_path / 'adopted'}",
        *(("--deployer", "helm") if leaves_the_tool else ("--repository", f"{registry}/deployments")),
        person="admin",
    )

    assert drafted.returncode == 0, drafted.stderr
    assert "Secret db stays as it is" in drafted.stdout
    assert not any("hunter2" in file.read_text() for file in (tmp_path / "adopted").iterdir())
    for text, commands in steps_in(drafted.stdout):
        if "BY HAND: Have the change approved" in text:
            approve_change(stack, text)
        elif "BY HAND" in text:
            assert f"{stack.name}-parent" in text
            legacy.remove_from_git()
        for command in commands:
            if "if it is still there" not in text or legacy.is_still_there():
                run_command(stack, *command)
        assert legacy.pods() >= pods, text

    assert (legacy.pods(), legacy.objects()) == (pods, objects)
    assert not legacy.is_still_there()
    if tool.name == "argocd" and not leaves_the_tool:
        (role,) = stack.get("appprojects", f"lockflight-deployer-{legacy.target}", tool.namespace)["spec"]["roles"]
        assert (role["groups"], len(role["policies"])) == (["shop"], 3)


def test_the_old_deployer_is_resumed_as_printed(stack: Stack, tool: DeployerTool, git: GitServer) -> None:
    legacy = Legacy(stack, tool, git.repository(stack.name, stack.folder / "work"))
    legacy.deploy()
    printed = stack.lockflight(
        *("adopt", tool.namespace, f"--from={legacy.kind}/{stack.name}", "--env=production", "--tier=Production"),
        *(f"--push=oci://{stack.cluster.registry}/{stack.name}", "--plain-http", "--deployer=helm"),
        f"--output-dir={stack.folder / 'adopted'}",
        person="admin",
    ).stdout
    until_the_pause = ("guard then only warns", "Create the stack", "Pause ")
    commands = [c for text, own in steps_in(printed) if any(each in text for each in until_the_pause) for c in own]
    (resume,) = re.findall(r"^# +(kubectl .* patch .*)", printed, re.MULTILINE)
    for command in (*commands, shlex.split(resume)):
        run_command(stack, *command)

    stack.kubectl("delete", "deployment", "web", namespace=legacy.target)
    eventually(lambda: "Deployment web" in legacy.objects(), "the tool to deploy again")


@pytest.mark.parametrize("site", ["argocd"], indirect=True)
def test_a_set_deletes_its_paused_application_without_the_workloads(stack: Stack, tool: ArgoCD, git: GitServer) -> None:
    tool.start_application_sets()
    legacy = Legacy(stack, tool, git.repository(stack.name, stack.folder / "work"), is_generated=True)
    legacy.deploy()
    pods = legacy.pods()

    def metadata() -> dict[str, Any]:
        return stack.get(legacy.kind, stack.name, tool.namespace)["metadata"]

    def change_set(**spec: Any) -> None:
        legacy.kubectl("patch", "applicationset", stack.name, "--type=merge", "-p", json.dumps({"spec": spec}))

    assert metadata()["finalizers"]
    printed = stack.lockflight(
        *("adopt", tool.namespace, f"--from=application/{stack.name}", "--env=production", "--tier=Production"),
        *(f"--push=oci://{stack.cluster.registry}/{stack.name}", "--plain-http", "--deployer=helm"),
        f"--output-dir={stack.folder / 'adopted'}",
        person="admin",
    ).stdout
    for command in next(commands for text, commands in steps_in(printed) if "Pause " in text):
        run_command(stack, *command)
    change_set(template={"metadata": {"labels": {"team": "shop"}}})
    eventually(lambda: "team" in metadata().get("labels", {}), "the set to write its Application")
    assert ("finalizers" in metadata(), "argocd.argoproj.io/skip-reconcile" in metadata()["annotations"]) == (
        False,
        True,
    )

    change_set(generators=[{"list": {"elements": []}}])
    eventually(lambda: not legacy.is_still_there(), "the set to delete its Application")
    assert legacy.pods() == pods


MIGRATION = f"""
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations:
    argocd.argoproj.io/hook: PreSync
    argocd.argoproj.io/hook-delete-policy: HookSucceeded
spec:
  template:
    spec: {{restartPolicy: Never, containers: [{{name: migrate, image: "{IMAGE}"}}]}}
"""


@pytest.mark.parametrize("site", ["argocd"], indirect=True)
@pytest.mark.parametrize("deployer", ["argocd", "helm"])
def test_a_migration_stays_a_hook(stack: Stack, tool: DeployerTool, git: GitServer, deployer: str) -> None:
    legacy = Legacy(stack, tool, git.repository(stack.name, stack.folder / "work"))
    legacy.deploy({"chart/templates/migrate.yaml": MIGRATION})

    def owners() -> list[str]:
        return [pod["metadata"]["ownerReferences"][0]["kind"] for pod in stack.objects("pod", namespace=legacy.target)]

    def jobs() -> set[str]:
        subjects = (each["involvedObject"] for each in stack.objects("event", namespace=legacy.target))
        return {each["uid"] for each in subjects if each["kind"] == "Job"}

    eventually(lambda: owners() == ["ReplicaSet"] * 3, "the migration's pod to make way")
    pods, registry = legacy.pods(), f"oci://{stack.cluster.registry}/{stack.name}"
    command = (
        *("adopt", tool.namespace, f"--from=application/{stack.name}", "--env=integration", "--tier=Integration"),
        *(f"--push={registry}", "--plain-http", "--group-prefix=", f"--output-dir={stack.folder / 'adopted'}"),
        "--deployer=helm" if deployer == "helm" else f"--repository={registry}/deployments",
    )
    if deployer == "helm":
        refusal = " ".join(stack.lockflight(*command, person="admin").stderr.split())
        assert "only Argo CD runs Job migrate as a hook" in refusal
        advised = "".join(f"    {each}\n" for each in re.findall(r'helm\.sh/hook\S* "[^"]*"', refusal))
        migration = MIGRATION.replace("  annotations:\n", f"  annotations:\n{advised}")
        revision = legacy.repository.commit({"chart/templates/migrate.yaml": migration})
        sync = json.dumps({"operation": {"sync": {"revisions": [revision] * 3}}})
        legacy.kubectl("patch", "application", stack.name, "--type=merge", "-p", sync)
        legacy.kubectl("annotate", "application", stack.name, "argocd.argoproj.io/refresh=normal")
        synced = ("get", "application", stack.name, "-o", "jsonpath={.status.history}")
        eventually(lambda: revision in legacy.kubectl(*synced) and legacy.is_applied(), "the sync")
    drafted = stack.lockflight(*command, person="admin")
    assert drafted.returncode == 0, drafted.stderr
    for text, commands in steps_in(drafted.stdout):
        if "BY HAND" in text:
            legacy.remove_from_git()
        for each in commands if "if it is still there" not in text or legacy.is_still_there() else ():
            run_command(stack, *each)
    assert legacy.pods() == pods, owners()
    before = jobs()

    spec = yaml.safe_load((stack.folder / "adopted/release.yaml").read_text())["spec"]
    del spec["adopts"]
    spec["components"][1]["values"]["replicas"] = 3
    evidence = [{"type": kind, "result": "Passed"} for kind in EVIDENCE]
    stack.create("Release", "next", spec | {"version": "2.0.0", "evidence": evidence})
    stack.wait_for_phase(stack.promote("next", "integration"), "Succeeded")
    assert "migrate" in stack.helm("get", "hooks", stack.name, "-n", legacy.target)
    assert len(jobs() - before) == 1
    assert stack.objects("job", namespace=legacy.target) == []


HELM_RELEASES = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: helmreleases.helm.toolkit.fluxcd.io}
spec:
  group: helm.toolkit.fluxcd.io
  scope: Namespaced
  names: {kind: HelmRelease, plural: helmreleases}
  versions:
  - name: v2
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


@pytest.mark.parametrize("site", ["flux"], indirect=True)
def test_helm_releases_keep_their_names_and_pods(stack: Stack, tool: DeployerTool, git: GitServer) -> None:
    """The helm program stands in for helm-controller. tests/external/helm_controller has the real one."""
    legacy = Legacy(stack, tool, git.repository(stack.name, stack.folder / "work"))
    (url, digest), target = stack.chart(), legacy.target
    stack.kubectl("apply", "-f", "-", stdin=HELM_RELEASES)
    wait_until_established(tool.cluster.api())
    charts = {
        "web": {"chartRef": {"kind": "OCIRepository", "name": "app"}},
        "db": {"chart": {"spec": {"chart": "app", "sourceRef": {"kind": "HelmRepository", "name": "app"}}}},
    }
    source = {"apiVersion": "source.toolkit.fluxcd.io/v1", "metadata": {"name": "app"}}
    paused = {"interval": "1h", "suspend": True}
    objects = [
        {**source, "kind": "OCIRepository", "spec": {"url": url, **paused}},
        {**source, "kind": "HelmRepository", "spec": {"url": url.removesuffix("/app"), "type": "oci", **paused}},
    ]
    for name, chart in charts.items():
        stack.helm(
            "install",
            name,
            url,
            "--version=1.0.0",
            "--plain-http",
            "--set=replicas=2",
            "--create-namespace",
            "-n",
            target,
        )
        deployed = {"name": name, "status": "deployed", "chartVersion": "1.0.0", "ociDigest": digest}
        fields = {"spec": {**chart, "values": {"replicas": 2}}, "status": {"history": [deployed]}}
        objects.append(
            {"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease", "metadata": {"name": name}, **fields}
        )
    stack.kubectl("apply", "-f", "-", stdin=yaml.safe_dump_all(objects), namespace=target)
    eventually(lambda: len(legacy.pods()) == 4, "the pods")
    pods = legacy.pods()

    drafted = stack.lockflight(
        *("adopt", target, "--from=helmrelease/db", "--from=helmrelease/web", "--env=local", "--tier=Local"),
        *("--repository", f"oci://{stack.cluster.registry}/{stack.name}/deployments", "--plain-http"),
        *("--group-prefix=", f"--output-dir={stack.folder / 'adopted'}"),
        person="admin",
    )

    assert drafted.returncode == 0, drafted.stderr
    for command in (command for _, commands in steps_in(drafted.stdout) for command in commands):
        run_command(stack, *command)
    assert legacy.pods() == pods
    assert [revision["revision"] for revision in stack.revisions(target, "web")] == [1, 2]
    findings = json.loads(stack.lockflight("doctor", "-o", "json", person="admin").stdout)["findings"]
    assert [each["level"] for each in findings if each["check"] == "deployer"] == ["OK"], findings
