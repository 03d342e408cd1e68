"""The guard with every built-in profile: what their controllers write passes, and none of them can change what runs."""

from collections.abc import Iterator
from typing import Any

import pytest
import yaml
from urllib3 import HTTPHeaderDict

from lockflight.admission.shipped import policies
from lockflight.admission.writers import Guard, by_subject
from lockflight.devcluster.external import ClusterLike
from lockflight.policy.targets.access.profiles import PROFILES
from tests.apiserver import ApiServer, RequestRefusedError, connected
from tests.documents import parsed

from .conftest import apply
from .world import MASTERS, World, attempts

NAMESPACE = "profiles"
NAMES = tuple(name for name in PROFILES if name != "KWOK")
OWN = {
    "name": "Mover",
    "namespace": "mover",
    "writers": [
        {"lines": ["serviceaccount:mover:mover update services names=web only=spec,annotation:mover.example/*"]}
    ],
}
GUARD = Guard.model_validate({"platforms": NAMES, "profiles": [OWN], "namespaces": {"Mover": "tools"}})

CORE, APPS = f"/api/v1/namespaces/{NAMESPACE}", f"/apis/apps/v1/namespaces/{NAMESPACE}"
WEB, POD, SECRETS, SERVICE = f"{APPS}/deployments/web", f"{CORE}/pods/web", f"{CORE}/secrets", f"{CORE}/services/web"
RECORD, TOKEN = "sh.helm.release.v1.web.v1", f"{CORE}/serviceaccounts/web/token"
ROLES = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/roles"
ROLE_WRITERS = "role-writers"
"""A group that may create Roles. Administrators would not do, because the guard lets them."""
GITOPS_OPERATOR = "serviceaccount:openshift-gitops-operator:openshift-gitops-operator-controller-manager"
VARIABLES = [{"name": "A", "value": "1"}, {"name": "B", "value": "$(A)"}]
POD_SPEC = {"containers": [{"name": "web", "image": "registry.example/web", "env": VARIABLES}]}
TEMPLATE = {"metadata": {"labels": {"app": "web"}}, "spec": POD_SPEC}
KINDS = {
    "ciliumendpoints.cilium.io": "CiliumEndpoint",
    "httproutes.policy.linkerd.io": "HTTPRoute",
    "volumesnapshots.snapshot.storage.k8s.io": "VolumeSnapshot",
    "rollouts.argoproj.io": "Rollout",
}

Write = tuple[str, str, Any]
"""Method, path, and body."""


def named(name: str, **metadata: Any) -> dict[str, Any]:
    return {"metadata": {"name": name, **metadata}}


def annotated(key: str) -> dict[str, Any]:
    return {"metadata": {"annotations": {key: "x"}}}


def container(**fields: Any) -> dict[str, Any]:
    return {"spec": {"template": {"spec": {"containers": [{"name": "web", **fields}]}}}}


def custom(resource: str) -> Write:
    plural, group = resource.split(".", 1)
    body = {"apiVersion": f"{group}/v1", "kind": KINDS[resource], **named("web")}
    return "POST", f"/apis/{group}/v1/namespaces/{NAMESPACE}/{plural}", body


DEPLOYED = (
    (
        f"{APPS}/deployments",
        {**named("web"), "spec": {"replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "template": TEMPLATE}},
    ),
    (f"{CORE}/serviceaccounts", named("web")),
    (f"{CORE}/pods", {**named("web"), "spec": {**POD_SPEC, "serviceAccountName": "web", "schedulerName": "none"}}),
    (f"{CORE}/services", {**named("web"), "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}}),
    (f"{CORE}/configmaps", named("settings")),
    (SECRETS, named("password")),
)
RECORDED = {**named(RECORD, labels={"owner": "helm"}), "type": "helm.sh/release.v1"}
DATA = {"data": {"key": "eA=="}}
ADDRESS = ("PATCH", f"{SERVICE}/status", {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}})
READY = ("PATCH", f"{POD}/status", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})
RELOAD = {"name": "STAKATER_SETTINGS_CONFIGMAP", "value": "5f2b"}
AUTOSCALER = {"maxReplicas": 3, "scaleTargetRef": {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1"}}

CALICO = "serviceaccount:calico-system:calico-cni-plugin"
CERT_MANAGER = "serviceaccount:cert-manager:cert-manager"
EXTERNAL_SECRETS = "serviceaccount:external-secrets:external-secrets"
ISTIOD = "serviceaccount:istio-system:istiod"
PULL_SECRETS = "serviceaccount:openshift-infra:serviceaccount-pull-secrets-controller"
RELOADER = "serviceaccount:reloader:reloader-reloader"
ROLLOUTS = "serviceaccount:argo-rollouts:argo-rollouts"
FLAGGER = "serviceaccount:flagger-system:flagger"
SCALED = ("PATCH", WEB, {"spec": {"replicas": 1}})

WRITES: dict[str, list[tuple[str, Write]]] = {
    "EKS": [
        ("user:eks:vpc-resource-controller", ("PATCH", POD, annotated("vpc.amazonaws.com/pod-eni"))),
        ("user:eks:fargate-manager", READY),
        ("user:eks:cloud-controller-manager", ("PATCH", SERVICE, {"metadata": {"finalizers": ["a.example/b"]}})),
    ],
    "AKS": [("user:cloud-controller-manager", ADDRESS)],
    "GKE": [
        ("user:system:controller:glbc", ("PATCH", SERVICE, annotated("cloud.google.com/neg-status"))),
        ("user:system:l7-lb-controller", READY),
    ],
    "OpenShift": [
        (PULL_SECRETS, ("PATCH", f"{CORE}/serviceaccounts/web", {"imagePullSecrets": [{"name": "web-dockercfg-x"}]})),
        (
            PULL_SECRETS,
            ("POST", SECRETS, named("x", annotations={"openshift.io/internal-registry-auth-token.binding": "bound"})),
        ),
        ("group:system:ovn-nodes", ("PATCH", f"{POD}/status", annotated("k8s.ovn.org/pod-networks"))),
        (
            "serviceaccount:kube-system:service-ca-cert-publisher",
            ("POST", f"{CORE}/configmaps", named("openshift-service-ca.crt")),
        ),
        (GITOPS_OPERATOR, ("POST", ROLES, named("openshift-gitops-argocd-application-controller"))),
    ],
    "K3S": [("user:k3s-cloud-controller-manager", ADDRESS)],
    "Calico": [(CALICO, ("PATCH", f"{POD}/status", annotated("cni.projectcalico.org/podIP")))],
    "Cilium": [("serviceaccount:kube-system:cilium", custom("ciliumendpoints.cilium.io"))],
    "Istio": [
        (ISTIOD, ("POST", f"{CORE}/configmaps", named("istio-ca-root-cert"))),
        (
            "serviceaccount:istio-system:istio-cni",
            ("PATCH", f"{POD}/status", annotated("ambient.istio.io/redirection")),
        ),
    ],
    "Linkerd": [
        (
            "serviceaccount:linkerd:linkerd-destination",
            (
                "PATCH",
                custom("httproutes.policy.linkerd.io")[1] + "/web/status",
                [{"op": "add", "path": "/status", "value": {}}],
            ),
        )
    ],
    "CertManager": [
        (CERT_MANAGER, ("POST", SECRETS, named("web-tls"))),
        (CERT_MANAGER, ("PATCH", f"{SECRETS}/issued", DATA)),
        (CERT_MANAGER, ("DELETE", f"{SECRETS}/issued", None)),
    ],
    "ExternalSecrets": [
        # It copies the annotations of the ExternalSecret, which Helm deployed.
        (EXTERNAL_SECRETS, ("POST", SECRETS, named("database", annotations={"meta.helm.sh/release-name": "web"}))),
        (EXTERNAL_SECRETS, ("POST", TOKEN, {"spec": {"audiences": ["bank.svc.id.goog"]}})),
    ],
    "Vault": [],
    "Reloader": [
        (RELOADER, ("PATCH", WEB, container(env=[RELOAD]))),
        (RELOADER, ("PATCH", WEB, {"spec": {"template": annotated("reloader.stakater.com/last-reloaded-from")}})),
    ],
    "KEDA": [
        ("serviceaccount:keda:keda-operator", ("PATCH", f"{WEB}/scale", {"spec": {"replicas": 1}})),
        (
            "serviceaccount:keda:keda-operator",
            (
                "POST",
                f"/apis/autoscaling/v2/namespaces/{NAMESPACE}/horizontalpodautoscalers",
                {**named("keda-hpa-web"), "spec": AUTOSCALER},
            ),
        ),
    ],
    "Velero": [("serviceaccount:velero:velero", custom("volumesnapshots.snapshot.storage.k8s.io"))],
    "ArgoRollouts": [
        (ROLLOUTS, ("POST", f"{APPS}/replicasets", {**DEPLOYED[0][1], **named("web-5f")})),
        (ROLLOUTS, ("PATCH", SERVICE, {"spec": {"selector": {"rollouts-pod-template-hash": "5f"}}})),
        (ROLLOUTS, SCALED),
    ],
    "Flagger": [
        (FLAGGER, ("POST", DEPLOYED[0][0], {**DEPLOYED[0][1], **named("web-primary")})),
        (FLAGGER, ("POST", SECRETS, named("password-primary"))),
        (FLAGGER, SCALED),
    ],
    "ArgoCDOperator": [
        (
            "serviceaccount:argocd-operator-system:argocd-operator-controller-manager",
            ("POST", ROLES, named("team-argocd-server")),
        )
    ],
}

CHANGES_WHAT_RUNS: dict[str, Write] = {
    "image": ("PATCH", WEB, container(image="registry.example/other")),
    "command": ("PATCH", WEB, container(command=["other"])),
    "image of a pod": ("PATCH", POD, {"spec": {"containers": [{"name": "web", "image": "registry.example/other"}]}}),
    "new pod": ("POST", f"{CORE}/pods", {**named("other"), "spec": {**POD_SPEC, "serviceAccountName": "web"}}),
    "new workload": ("POST", DEPLOYED[0][0], {**DEPLOYED[0][1], **named("other")}),
    "deployed Secret": ("PATCH", f"{SECRETS}/password", DATA),
    "deployed ConfigMap": ("PATCH", f"{CORE}/configmaps/settings", DATA),
    "new record": ("POST", SECRETS, {**RECORDED, **named("sh.helm.release.v1.web.v2")}),
    "changed record": ("PATCH", f"{SECRETS}/{RECORD}", DATA),
    "deleted record": ("DELETE", f"{SECRETS}/{RECORD}", None),
}

_ENV = "/spec/template/spec/containers/0/env"
BEYOND_LIMITS: dict[str, tuple[str, Write]] = {
    "label through status": (CALICO, ("PATCH", f"{POD}/status", {"metadata": {"labels": {"app": "other"}}})),
    "other annotation": (CALICO, ("PATCH", f"{POD}/status", annotated("other"))),
    "readiness": (CALICO, READY),
    "other variable": (RELOADER, ("PATCH", WEB, container(env=[RELOAD, {"name": "A", "value": "2"}]))),
    "removed variable": (RELOADER, ("PATCH", WEB, [{"op": "remove", "path": f"{_ENV}/0"}])),
    "moved variable": (RELOADER, ("PATCH", WEB, [{"op": "move", "from": f"{_ENV}/1", "path": f"{_ENV}/0"}])),
    "image beside a variable": (RELOADER, ("PATCH", WEB, container(env=[RELOAD], image="registry.example/other"))),
    "new container": (RELOADER, ("PATCH", WEB, container(name="other", image="registry.example/other"))),
    "init container": (
        RELOADER,
        ("PATCH", WEB, {"spec": {"template": {"spec": {"initContainers": [{"name": "a", "image": "a"}]}}}}),
    ),
    "replicas": (RELOADER, ("PATCH", WEB, {"spec": {"replicas": 2}})),
    "pod annotation": (RELOADER, ("PATCH", WEB, {"spec": {"template": annotated("sidecar.istio.io/proxyImage")}})),
    "token for the API server": (EXTERNAL_SECRETS, ("POST", TOKEN, {"spec": {}})),
    "second audience": (EXTERNAL_SECRETS, ("POST", TOKEN, {"spec": {"audiences": ["vault", "other"]}})),
    "image beside replicas": (FLAGGER, ("PATCH", WEB, {"spec": {**container(image="other")["spec"], "replicas": 1}})),
    "variable for replicas": (FLAGGER, ("PATCH", WEB, container(env=[RELOAD]))),
    "other field of a Service": (ROLLOUTS, ("PATCH", SERVICE, {"spec": {"sessionAffinity": "ClientIP"}})),
    "other role": (GITOPS_OPERATOR, ("POST", ROLES, named("other"))),
    "other name": (ISTIOD, ("POST", f"{CORE}/configmaps", named("other"))),
    "mark added by the write": (
        PULL_SECRETS,
        ("PATCH", f"{SECRETS}/issued", annotated("openshift.io/internal-registry-auth-token.binding")),
    ),
}


class Controllers:
    """Sends dry runs as any subject, with every RBAC right, so that only the guard refuses."""

    def __init__(self, api: ApiServer) -> None:
        self.api = api

    def refusal(self, subject: str, write: Write) -> str:
        kind, _, name = subject.partition(":")
        user = {"user": name, "serviceaccount": f"system:{subject}", "group": "member"}[kind]
        method, path, body = write
        rights = ROLE_WRITERS if path == ROLES else MASTERS
        groups = (rights, name) if kind == "group" else (rights,)
        headers = [("Impersonate-User", user), ("Impersonate-Uid", "1"), *(("Impersonate-Group", g) for g in groups)]
        patch = "application/json-patch+json" if isinstance(body, list) else "application/strategic-merge-patch+json"
        content = patch if method == "PATCH" else "application/json"
        try:
            self.api.send(method, f"{path}?dryRun=All", body, content, HTTPHeaderDict(headers))
        except RequestRefusedError as error:
            return str(error.answer["message"])
        return ""

    def is_refused_by_guard(self, subject: str, write: Write) -> bool:
        refusal = self.refusal(subject, write)
        return "'guard-with-profiles'" in refusal and "resulted in error" not in refusal


def _definition(resource: str) -> dict[str, Any]:
    plural, group = resource.split(".", 1)
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    names = {"plural": plural, "kind": KINDS[resource]}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        **named(resource, annotations={"api-approved.kubernetes.io": "unapproved"}),
        "spec": {"group": group, "scope": "Namespaced", "names": names, "versions": [version]},
    }


@pytest.fixture(scope="module")
def controllers(cluster: ClusterLike, world: World) -> Iterator[Controllers]:
    """A namespace with what Helm deployed, under a copy of the guard that has all profiles."""
    policy, binding, *_ = parsed(policies(GUARD)["guard.yaml"])
    policy["metadata"] = binding["metadata"] = {"name": "guard-with-profiles"}
    binding["spec"]["policyName"] = "guard-with-profiles"
    binding["spec"]["matchResources"] = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}}
    }
    guard, definitions = yaml.safe_dump_all([policy, binding]), yaml.safe_dump_all(map(_definition, KINDS))
    world.send("admin", "POST", "/api/v1/namespaces", named(NAMESPACE))
    apply(cluster, definitions)
    connected(cluster.kubeconfig()).wait_for_crds()
    cluster.kubectl("-n", NAMESPACE, "create", "role", ROLE_WRITERS, "--verb=create", "--resource=roles")
    cluster.kubectl(
        "-n", NAMESPACE, "create", "rolebinding", ROLE_WRITERS, f"--role={ROLE_WRITERS}", f"--group={ROLE_WRITERS}"
    )
    for path, body in DEPLOYED:
        world.send("admin", "POST", f"{path}?fieldManager=helm", body)
    for _, path, body in (
        ("", SECRETS, RECORDED),
        ("", SECRETS, named("issued")),
        custom("httproutes.policy.linkerd.io"),
        custom("rollouts.argoproj.io"),
    ):
        world.send("admin", "POST", path, body)
    apply(cluster, guard)
    made = Controllers(ApiServer(cluster.kubeconfig("admin")))
    for _ in attempts("the guard is in force"):
        if made.is_refused_by_guard("user:nobody", CHANGES_WHAT_RUNS["image"]):
            break
    yield made
    made.api.close()
    cluster.kubectl("delete", "--wait=false", "-f", "-", stdin=f"{guard}---\n{definitions}")
    world.send("admin", "DELETE", f"/api/v1/namespaces/{NAMESPACE}")


@pytest.mark.parametrize("name", NAMES)
def test_the_writes_of_a_profile_pass(controllers: Controllers, name: str) -> None:
    assert bool(WRITES[name]) == bool(PROFILES[name].lines)
    for subject, write in WRITES[name]:
        assert subject in by_subject(PROFILES[name].lines)
        assert controllers.refusal(subject, write) == ""
        assert controllers.is_refused_by_guard("user:nobody", write)


@pytest.mark.parametrize("name", NAMES)
def test_no_profile_can_change_what_runs_or_helms_records(controllers: Controllers, name: str) -> None:
    subjects = {*by_subject(PROFILES[name].lines), *PROFILES[name].administrator_subjects}
    passed = [
        (subject, what)
        for subject in sorted(subjects)
        for what, write in CHANGES_WHAT_RUNS.items()
        if not controllers.is_refused_by_guard(subject, write)
    ]
    assert passed == []


@pytest.mark.parametrize("what", BEYOND_LIMITS)
def test_a_write_beyond_the_limits_of_its_line_is_refused(controllers: Controllers, what: str) -> None:
    assert controllers.is_refused_by_guard(*BEYOND_LIMITS[what])


def test_anybody_can_abort_a_rollout_but_not_promote_it(controllers: Controllers) -> None:
    def status(**fields: Any) -> Write:
        path = custom("rollouts.argoproj.io")[1] + "/web/status"
        return "PATCH", path, [{"op": "add", "path": "/status", "value": fields}]

    assert controllers.refusal("user:nobody", status(abort=True)) == ""
    for fields in ({"abort": False}, {"promoteFull": True}, {"abort": True, "currentStepIndex": 9}):
        assert controllers.is_refused_by_guard("user:nobody", status(**fields))


def test_an_own_profile_counts_in_the_namespace_to_which_it_was_moved(controllers: Controllers) -> None:
    write = ("PATCH", SERVICE, annotated("mover.example/at") | {"spec": {"sessionAffinity": "ClientIP"}})
    assert controllers.refusal("serviceaccount:tools:mover", write) == ""
    assert controllers.is_refused_by_guard("serviceaccount:mover:mover", write)
