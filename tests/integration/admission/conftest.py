"""The environment for attacks: the RBAC of the charts, the shipped policies, and real certificates."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest
import yaml

from lockflight.admission.shipped import policies
from lockflight.admission.writers import Guard
from lockflight.assets import asset
from lockflight.devcluster.access import Person
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.external import ClusterLike, open_cluster
from lockflight.devcluster.operator import OperatorProcess, start_webhook
from lockflight.devcluster.state import CommandFailedError
from tests.apiserver import connected
from tests.documents import group_ids
from tests.older import older_kubernetes

from . import attacks_archive, attacks_guard, attacks_pins
from .attacks_identity import TWO_LINES, decide, logged_in, requested
from .attacks_tickets import RIGHTS as CONNECTOR_RIGHTS
from .world import (
    API,
    JSON_PATCH,
    MERGE_PATCH,
    OWNER,
    ROOT,
    STACK,
    TARGET,
    Caller,
    RefusedError,
    World,
    append,
    attempts,
    entry,
)

CRDS = asset("crds")
CROWD = tuple(Person(f"member-{n}", ("cab", *group_ids(1000))) for n in range(4))
PEOPLE = (
    *CROWD,
    Person("alice", ("cab",)),
    Person("bob", ("cab",)),
    Person("erin", ("ecab",)),
    Person("eve", ("developers", "ecab")),
    Person("quinn", ("qa",)),
    Person("jo", ("developers",)),
    Person("joan", ("developers", "cab")),
    Person("dan", ("deputies",)),
    Person("requester", ("cab",)),
    Person("tess", ("developers", "qa")),
    Person("gov", ("platform",)),
    Person("maker", ("platform", "cab")),
    Person("verbs"),
    Person("resources"),
    Person("super"),
    Person("nosy"),
    Person("ann@bank.example", ("cab",)),
    Person("ops"),
    Person("ops2"),
    Person("sre", ("sre",)),
    Person("pager"),
    Person("incident"),
    Person("counsel"),
    Person("glass", ("lockflight-break-glass",)),
)
VALUES = {
    "stack": STACK,
    "environments": [
        {"name": "vault", "tier": "Local"},
        {"name": "uat", "tier": "UAT"},
        {"name": "production", "tier": "Production"},
    ],
    "people": {
        "releasers": [{"kind": "Group", "name": "developers"}],
        "promoters": {"vault": [{"kind": "User", "name": "quinn"}]},
        "approvers": {"cab": [{"kind": "Group", "name": "cab"}], "ecab": [{"kind": "Group", "name": "ecab"}]},
        "deputies": {"cab": [{"kind": "Group", "name": "deputies"}]},
        "relays": {
            "cab": [
                {"kind": "ServiceAccount", "name": "relay", "namespace": "default"},
                {"kind": "ServiceAccount", "name": "insider", "namespace": STACK},
            ]
        },
        "attesters": {
            "ops": [{"kind": "User", "name": "quinn"}],
            "image-scan": [
                {"kind": "User", "name": "quinn"},
                {"kind": "ServiceAccount", "name": "robot", "namespace": STACK},
            ],
            "unit-tests": [
                {"kind": "User", "name": "quinn"},
                {"kind": "ServiceAccount", "name": "robot", "namespace": STACK},
            ],
        },
        "waivers": {"test-lead": [{"kind": "User", "name": "tess"}]},
        "signers": {"qa": [{"kind": "Group", "name": "qa"}]},
        "governors": [{"kind": "Group", "name": "platform"}],
    },
}
# Rights that no stack hands out: an administrator by binding, wildcards by verb and by resource, a robot with the right
# to approve, and somebody with every right on these objects but none of the virtual ones.
EXTRA = """
apiVersion: v1
kind: ServiceAccount
metadata: {name: robot, namespace: admission}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: relay, namespace: default}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: insider, namespace: admission}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot, namespace: admission}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: lockflight-approve-cab}
subjects: [{kind: ServiceAccount, name: robot}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot-waive, namespace: admission}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: lockflight-waive-test-lead}
subjects: [{kind: ServiceAccount, name: robot}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot-approver, namespace: admission}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: lockflight-approver}
subjects: [{kind: ServiceAccount, name: robot}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ann, namespace: lockflight-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: lockflight-approver}
subjects: [{kind: User, name: ann@bank.example, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-super}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: User, name: super, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: admission-verbs}
rules:
- {apiGroups: [lockflight.dev], resources: [approvalroles], resourceNames: [cab], verbs: ["*"]}
- {apiGroups: [lockflight.dev], resources: [changerequests/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-verbs}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-verbs}
subjects: [{kind: User, name: verbs, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: admission-resources}
rules:
- {apiGroups: [lockflight.dev], resources: ["*"], verbs: [approve, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-resources}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-resources}
subjects: [{kind: User, name: resources, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: admission-nosy}
rules:
- apiGroups: [lockflight.dev]
  resources:
  - environments
  - releases
  - promotions
  - changerequests
  - freezewindows
  - releasecalendars
  - notifiers
  - changesystems
  - auditrecords
  - standardchanges
  - delegations
  verbs: [get, list, create, update, patch, delete, deletecollection]
- apiGroups: [lockflight.dev]
  resources:
  - environments/status
  - releases/status
  - promotions/status
  - changerequests/status
  - freezewindows/status
  - releasecalendars/status
  - standardchanges/status
  - delegations/status
  verbs: [get, update, patch]
- apiGroups: [""]
  resources: [namespaces, namespaces/status, namespaces/finalize, configmaps, secrets]
  verbs: [get, create, update, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-nosy}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-nosy}
subjects: [{kind: User, name: nosy, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: admission-records}
rules:
- {apiGroups: [lockflight.dev], resources: [auditrecords], verbs: [create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-records}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-records}
subjects: [{kind: ServiceAccount, name: lockflight, namespace: lockflight-system}]
---
# Every right on workloads and on roles, and no right of ours.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: admission-ops}
rules:
- {apiGroups: ["", apps, batch, rbac.authorization.k8s.io], resources: ["*"], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-ops}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-ops}
subjects:
- {kind: User, name: ops, apiGroup: rbac.authorization.k8s.io}
- {kind: User, name: ops2, apiGroup: rbac.authorization.k8s.io}
- {kind: User, name: sre, apiGroup: rbac.authorization.k8s.io}
- {kind: User, name: glass, apiGroup: rbac.authorization.k8s.io}
- {kind: User, name: "system:kube-scheduler", apiGroup: rbac.authorization.k8s.io}
- {kind: ServiceAccount, name: pod, namespace: admission}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: pod, namespace: admission}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-incident}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: lockflight-incident-manager}
subjects: [{kind: User, name: incident, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: admission-counsel}
rules:
- {apiGroups: [lockflight.dev], resources: [auditrecords], resourceNames: [held, ledger], verbs: [hold]}
- {apiGroups: [lockflight.dev], resources: [auditrecords], resourceNames: [ledger], verbs: [restore]}
- {apiGroups: [""], resources: [namespaces], verbs: [get, patch, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-counsel}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-counsel}
subjects: [{kind: User, name: counsel, apiGroup: rbac.authorization.k8s.io}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-on-call}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: lockflight-access-on-call}
subjects: [{kind: User, name: pager, apiGroup: rbac.authorization.k8s.io}]
---
# A whole Namespace, with what a client claims of its fields.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: admission-puts}
rules:
- {apiGroups: [""], resources: [namespaces], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: admission-puts}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-puts}
subjects: [{kind: User, name: incident, apiGroup: rbac.authorization.k8s.io}]
"""
OLDER = older_kubernetes() is not None
"""Whether the webhook stamps, because this Kubernetes has no mutating policies."""
SHIPPED = {
    name: text
    for name, text in policies(Guard(platforms=("KWOK",))).items()
    if not (OLDER and name.startswith("stamp"))
}
"""The policies as installed by the chart on the embedded cluster."""


def template(cluster: ClusterLike, chart: str, *options: str, values: object = None) -> str:
    done = subprocess.run(
        ["helm", "template", "x", str(asset(f"charts/{chart}")), "-n", "lockflight-system", "--values", "-", *options],
        input=yaml.safe_dump(values or {}),
        env=cluster.env,
        capture_output=True,
        text=True,
        check=True,
    )
    return done.stdout


def helm_refusal(cluster: ClusterLike, release: str, chart: Path, values: object, *options: str) -> str:
    """Install or upgrade a chart. Empty if that succeeds."""
    done = subprocess.run(
        ["helm", "upgrade", "--install", release, str(chart), "--disable-openapi-validation", "--values=-", *options],
        input=json.dumps(values),
        env={**cluster.env, "KUBECONFIG": str(cluster.kubeconfig("admin"))},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.stderr if done.returncode else ""


def apply(cluster: ClusterLike, text: str) -> None:
    cluster.kubectl("apply", "--server-side", "--force-conflicts", "-f", "-", stdin=text)


@contextmanager
def running_webhook(cluster: ClusterLike) -> Iterator[OperatorProcess]:
    """Install and run the webhook, as the chart does before Kubernetes 1.36."""
    assert isinstance(cluster, Cluster)
    values = {"admission": {"webhook": {"url": f"https://127.0.0.1:{cluster.port('webhook')}"}}}
    text = template(cluster, "lockflight", "--kube-version=1.35.0", "--show-only=templates/webhook.yaml", values=values)
    apply(cluster, text)
    process = start_webhook(cluster)
    try:
        yield process
    finally:
        cluster.kubectl("delete", "--wait=false", "-f", "-", stdin=text)
        process.stop()


def apply_when_known(cluster: ClusterLike, text: str) -> None:
    """Apply Lockflight objects. Retries, because admission learns of new kinds a moment after their CRDs."""
    for _ in attempts("our kinds are known to admission"):
        try:
            apply(cluster, text)
        except CommandFailedError as refusal:
            if "ServiceUnavailable" not in refusal.stderr:
                raise
        else:
            return


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterLike]:
    """A separate cluster, because policies apply to everybody, and a running operator would react to the attacks."""
    opened = open_cluster(tmp_path_factory.mktemp("admission"), people=PEOPLE)
    try:
        yield opened
        opened.check()
    finally:
        opened.down()


@pytest.fixture(scope="package")
def world(cluster: ClusterLike, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    """The stack ``admission`` with the shipped policies. Both are deleted afterwards."""
    apply(cluster, "\n---\n".join(path.read_text() for path in sorted(CRDS.glob("*.yaml"))))
    apply(cluster, attacks_pins.CRDS)
    connected(cluster.kubeconfig()).wait_for_crds()
    apply(cluster, "{apiVersion: v1, kind: Namespace, metadata: {name: lockflight-system}}")
    operator = [f"--show-only=templates/{name}.yaml" for name in ("access", "rbac", "roles", "serviceaccount")]
    # Only with an archive may the operator delete anything.
    archive = {"archive": {"kind": "Directory", "directory": {"claimName": "a"}}, "secretsDigest": {"secretName": "a"}}
    apply(cluster, template(cluster, "lockflight", *operator, values=archive))
    await_roles(cluster)
    stack = template(cluster, "lockflight-stack", values=VALUES)
    apply_when_known(cluster, stack)
    apply(cluster, EXTRA + "---" + attacks_pins.RIGHTS)
    apply(cluster, CONNECTOR_RIGHTS)
    shipped = "\n---\n".join(SHIPPED.values())
    named = {TARGET: attacks_guard.named(TARGET), ROOT: "user:lockflight-dev-admin create serviceaccounts/token"}
    for namespace, lines in named.items():
        cluster.kubectl("annotate", "--overwrite", "namespace", namespace, f"{attacks_guard.WRITERS}={lines}")
    callers = {name: Caller(cluster.kubeconfig(name)) for name in ("admin", *(person.name for person in PEOPLE))}

    for who, (namespace, name) in _ACCOUNTS.items():
        token = cluster.token(namespace, name)
        callers[who] = Caller(cluster.service_account_kubeconfig(namespace, name, token))
    scheduler = cluster.kubeconfig("kube-scheduler")
    if scheduler.exists():
        callers["scheduler"] = Caller(scheduler)
    made = World(callers)
    name, key = requested(made, TWO_LINES, "developers")
    decide(made, "admin", name)
    folder = tmp_path_factory.mktemp("people")
    callers["two-lines"] = logged_in(made, cluster.kubeconfig("admin"), folder / "two-lines", name, key)
    made.old = made.planned()
    made.observe(made.old, phase="Review", review=[{"role": "cab", "outcome": "Successful", "summary": "SUMMARY"}])
    apply(cluster, shipped)
    try:
        with running_webhook(cluster) if OLDER else nullcontext():
            await_policies(made)
            yield made
    finally:
        cluster.kubectl("delete", "--ignore-not-found", "--wait=false", "-f", "-", stdin=shipped)
        _await_gone(made)
        for text in (stack, EXTRA, attacks_pins.RIGHTS):
            _delete_once_permitted(cluster, text)
        for caller in callers.values():
            caller.close()


def await_roles(cluster: ClusterLike) -> None:
    """Wait until the controller has filled the aggregated ClusterRoles."""
    for _ in attempts("ClusterRoles are put together"):
        roles = connected(cluster.kubeconfig()).listed("clusterroles")
        if all(role["rules"] for role in roles if "aggregationRule" in role):
            return


_ACCOUNTS = {
    "operator": (ROOT, "lockflight"),
    "connector": (ROOT, "lockflight-connector"),
    "robot": (STACK, "robot"),
    "relay": ("default", "relay"),
    "insider": (STACK, "insider"),
    "pod": (STACK, "pod"),
    "collector": ("kube-system", "generic-garbage-collector"),
    "emptier": ("kube-system", "namespace-controller"),
}


_CONTROLLER_SECRET = attacks_guard.token_secret("generic-garbage-collector")


def await_policies(world: World) -> None:
    """Policies apply about a second after their creation. Send dry runs until each one refuses."""
    for _ in attempts("what people make is stamped"):
        if all(_created_by(world, plural) == "jo" for plural in ("changerequests", "promotions", "releases")):
            break
    change, promotion, used = world.make("changerequests"), world.make("promotions"), world.make("releases")
    world.observe(used, inUse=True)
    labels = {"metadata": {"labels": {"lockflight.dev/tier": "Local"}}}
    glass = {attacks_guard.UNTIL: "x"}
    probes = [
        ("PATCH", change.status, append("approvals", entry()), JSON_PATCH),
        ("PATCH", promotion.status, append("signOffs", entry()), JSON_PATCH),
        ("PATCH", used.status, {"status": {"inUse": False}}, MERGE_PATCH),
        ("PATCH", change.path, {"metadata": {"ownerReferences": [OWNER]}}, MERGE_PATCH),
        ("DELETE", used.path, None, "application/json"),
        ("DELETE", f"{API}/namespaces/{STACK}/environments/uat", None, "application/json"),
        ("PATCH", f"/api/v1/namespaces/{TARGET}", labels, MERGE_PATCH),
        ("POST", f"{API}/namespaces/{STACK}/auditrecords", world.record(), "application/json"),
        ("PATCH", f"/api/v1/namespaces/{TARGET}", {"metadata": {"annotations": glass}}, MERGE_PATCH),
        ("PATCH", f"/api/v1/namespaces/{STACK}", {"metadata": {"annotations": attacks_archive.HOLD}}, MERGE_PATCH),
        ("POST", f"/api/v1/namespaces/{TARGET}/configmaps", attacks_guard.configmap(), "application/json"),
        ("POST", f"/api/v1/namespaces/{ROOT}/configmaps", attacks_guard.configmap(), "application/json"),
        ("POST", "/api/v1/namespaces/kube-system/secrets", _CONTROLLER_SECRET, "application/json"),
    ]
    for _ in attempts("the policies are in force"):
        if all(_refuses(world, *probe) for probe in probes):
            return


def _delete_once_permitted(cluster: ClusterLike, text: str) -> None:
    """The API server forgets deleted policies one by one, so the guard may outlast the others by a moment."""
    for _ in attempts("no policy refuses the deletion"):
        try:
            cluster.kubectl("delete", "--ignore-not-found", "--wait=false", "-f", "-", stdin=text)
        except CommandFailedError as refusal:
            if "ValidatingAdmissionPolicy" not in refusal.stderr:
                raise
        else:
            return


def _await_gone(world: World) -> None:
    for _ in attempts("the policies are gone"):
        if _created_by(world) is None:
            return


def _created_by(world: World, plural: str = "changerequests") -> str | None:
    """The recorded creator of a new object; empty if the object is refused, None if no creator is recorded."""
    try:
        obj = world.send("jo", "POST", f"{API}/namespaces/{STACK}/{plural}?dryRun=All", world.manifest(plural))
    except RefusedError:
        return ""
    found = obj["metadata"].get("annotations", {})
    if plural == "releases" and "lockflight.dev/creator-groups" not in found:
        return None
    creator: str | None = found.get("lockflight.dev/creator")
    return creator


def _refuses(world: World, method: str, path: str, body: object, content: str) -> bool:
    try:
        world.send("nosy", method, path + "?dryRun=All", body, content)
    except RefusedError:
        return True
    return False
