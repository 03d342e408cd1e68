"""Managed platforms as the embedded cluster can play them: names, bindings, controllers' writes, and admission.

These follow the vendors' documentation and manifests, and are not derived from the profiles that they test.
"""

import json
from dataclasses import dataclass, field

from tests import ordinary

POD, SERVICE = "/api/v1/namespaces/{namespace}/pods/{pod}", "/api/v1/namespaces/{namespace}/services/{service}"
RBAC = "rbac.authorization.k8s.io"


@dataclass(frozen=True)
class Write:
    """A request of one of the platform's controllers in a target namespace."""

    user: str
    resource: str
    """Such as ``pods/status`` or ``ciliumendpoints.cilium.io``."""
    method: str
    path: str
    body: dict
    group: str = ""


@dataclass(frozen=True)
class Simulation:
    """A platform."""

    profiles: set[str]
    """What ``lockflight doctor`` has to find."""
    developer: str
    approver: str
    objects: list[dict]
    writes: list[Write]
    node_labels: dict[str, str] = field(default_factory=dict)
    in_pods: tuple[str, ...] = ()
    """Texts that show that admission has changed a pod."""

    def bindings(self):
        """The controllers' rights."""
        for number, write in enumerate(self.writes):
            resource, _, group = write.resource.partition(".")
            name = f"simulated-controller-{number}"
            rule = {"apiGroups": [group], "resources": [resource], "verbs": ["create", "patch"]}
            subject = {"kind": "Group", "name": write.group} if write.group else {"kind": "User", "name": write.user}
            yield {"apiVersion": f"{RBAC}/v1", "kind": "ClusterRole", "metadata": {"name": name}, "rules": [rule]}
            yield {
                "apiVersion": f"{RBAC}/v1",
                "kind": "ClusterRoleBinding",
                "metadata": {"name": name},
                "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": name},
                "subjects": [subject],
            }


def _namespace(name):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def _definition(kind, plural, group, version="v1", scope="Namespaced"):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": scope,
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
        },
    }


def _daemon_set(namespace, name, **variables):
    container = {
        "name": name,
        "image": name,
        "env": [{"name": key, "value": value} for key, value in variables.items()],
    }
    pod = {"nodeSelector": {"simulated": "nowhere"}, "containers": [container]}
    labels = {"k8s-app": name}
    return {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }


def _policy(kind, name, spec, binding):
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": name}}
    return [
        {**head, "kind": kind, "spec": {"matchConstraints": {"resourceRules": [rule]}, **spec}},
        {**head, "kind": f"{kind}Binding", "spec": {"policyName": name, **binding}},
    ]


def _injector(name, *expressions):
    """Each of ``expressions`` is CEL for a list of JSON patches of a new pod."""
    mutations = [{"patchType": "JSONPatch", "jsonPatch": {"expression": each}} for each in expressions]
    return _policy("MutatingAdmissionPolicy", name, {"reinvocationPolicy": "Never", "mutations": mutations}, {})


def _cel(value):
    if isinstance(value, dict):
        return "{" + ", ".join(f"{json.dumps(key)}: dyn({_cel(each)})" for key, each in value.items()) + "}"
    return "[" + ", ".join(map(_cel, value)) + "]" if isinstance(value, list) else json.dumps(value)


def _place(path):
    """A path below the pod's spec as a JSON pointer and in CEL."""
    return f"/spec/{path}", "object.spec." + path.replace("/0/", "[0].").replace("/", ".")


def _append(path, *items):
    pointer, selected = _place(path)
    added = ", ".join(f'JSONPatch{{op: "add", path: "{pointer}/-", value: {_cel(item)}}}' for item in items)
    return f'(has({selected}) ? [] : [JSONPatch{{op: "add", path: "{pointer}", value: []}}]) + [{added}]'


def _default(path, value):
    pointer, selected = _place(path)
    return f'has({selected}) ? [] : [JSONPatch{{op: "add", path: "{pointer}", value: {_cel(value)}}}]'


def _variables(**variables):
    return _append("containers/0/env", *({"name": name, "value": value} for name, value in variables.items()))


def _token(volume, audience, folder, file):
    source = {"serviceAccountToken": {"audience": audience, "expirationSeconds": 86400, "path": file}}
    return (
        _append("volumes", {"name": volume, "projected": {"sources": [source]}}),
        _append("containers/0/volumeMounts", {"name": volume, "mountPath": folder, "readOnly": True}),
    )


def _annotate(user, resource, path, key, value, group=""):
    return Write(user, resource, "PATCH", path, {"metadata": {"annotations": {key: value}}}, group)


def _load_balancer(user, finalizer="service.kubernetes.io/load-balancer-cleanup"):
    condition = {
        "type": "LoadBalancerReady",
        "status": "True",
        "reason": "Provisioned",
        "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    return [
        Write(user, "services", "PATCH", SERVICE, {"metadata": {"finalizers": [finalizer]}}),
        Write(user, "services/status", "PATCH", f"{SERVICE}/status", {"status": {"conditions": [condition]}}),
    ]


def _create(user, api_version, kind, plural, metadata, **content):
    group = api_version.rpartition("/")[0]
    path = f"/{'apis' if group else 'api'}/{api_version}/namespaces/{{namespace}}/{plural}"
    body = {"apiVersion": api_version, "kind": kind, "metadata": metadata, **content}
    return Write(user, f"{plural}.{group}".rstrip("."), "POST", path, body)


_ACCOUNT = "system:serviceaccount"
_CILIUM_ENDPOINTS = _definition("CiliumEndpoint", "ciliumendpoints", "cilium.io", "v2")
_CILIUM_WRITE = _create(
    f"{_ACCOUNT}:kube-system:cilium", "cilium.io/v2", "CiliumEndpoint", "ciliumendpoints", {"name": "pod"}
)
_SESSIONS = "arn:aws:sts::111122223333:assumed-role"
_AWS_TOKENS = "/var/run/secrets/eks.amazonaws.com/serviceaccount"
_PROXY = "http://proxy.bank.example:3128"

_EKS = Simulation(
    profiles={"EKS", "Calico"},
    developer=f"{_SESSIONS}/AWSReservedSSO_Developer_0123456789abcdef/sam@bank.example",
    approver=f"{_SESSIONS}/AWSReservedSSO_Board_fedcba9876543210/kim@bank.example",
    node_labels={"eks.amazonaws.com/nodegroup": "main"},
    objects=[
        *ordinary.objects("eks"),
        _namespace("calico-system"),
        _daemon_set("calico-system", "calico-node"),
        _daemon_set("kube-system", "aws-node", HTTPS_PROXY=_PROXY, NO_PROXY="10.0.0.0/8,.internal"),
        {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "aws-auth", "namespace": "kube-system"},
            "data": {
                "mapRoles": "- rolearn: arn:aws:iam::111122223333:role/Nodes\n"
                "  username: system:node:{{EC2PrivateDNSName}}\n"
                "  groups: [system:bootstrappers, system:nodes]\n"
                "- rolearn: arn:aws:iam::111122223333:role/OnCall\n"
                "  username: on-call\n"
            },
        },
        *_injector(
            "pod-identity-webhook",
            _variables(
                AWS_STS_REGIONAL_ENDPOINTS="regional",
                AWS_DEFAULT_REGION="eu-central-1",
                AWS_REGION="eu-central-1",
                AWS_ROLE_ARN="arn:aws:iam::111122223333:role/payments",
                AWS_WEB_IDENTITY_TOKEN_FILE=f"{_AWS_TOKENS}/token",
            ),
            *_token("aws-iam-token", "sts.amazonaws.com", _AWS_TOKENS, "token"),
        ),
    ],
    in_pods=("AWS_ROLE_ARN", "aws-iam-token"),
    writes=[
        _annotate(
            f"{_ACCOUNT}:calico-system:calico-cni-plugin",
            "pods/status",
            f"{POD}/status",
            "cni.projectcalico.org/podIP",
            "10.0.0.7/32",
        ),
        _annotate("eks:vpc-resource-controller", "pods", POD, "vpc.amazonaws.com/pod-eni", "[]"),
        *_load_balancer(f"{_ACCOUNT}:kube-system:aws-load-balancer-controller", "service.k8s.aws/resources"),
    ],
)

_AKS = Simulation(
    profiles={"AKS", "Cilium"},
    developer="sam@bank.example",
    approver="kim_partner.example#EXT#@bank.onmicrosoft.com",
    node_labels={"kubernetes.azure.com/cluster": "MC_bank_production_westeurope"},
    objects=[
        *ordinary.objects("aks"),
        _CILIUM_ENDPOINTS,
        _daemon_set("kube-system", "cilium"),
        *_injector(
            "aks-webhook-admission-controller",
            _variables(HTTP_PROXY=_PROXY, http_proxy=_PROXY, HTTPS_PROXY=_PROXY, https_proxy=_PROXY),
            _variables(NO_PROXY="localhost,10.0.0.0/8", no_proxy="localhost,10.0.0.0/8"),
        ),
        *_injector(
            "azure-wi-webhook",
            _variables(
                AZURE_CLIENT_ID="00000000-0000-0000-0000-000000000001",
                AZURE_TENANT_ID="00000000-0000-0000-0000-000000000002",
                AZURE_FEDERATED_TOKEN_FILE="/var/run/secrets/azure/tokens/azure-identity-token",
                AZURE_AUTHORITY_HOST="https://login.example/",
            ),
            *_token(
                "azure-identity-token",
                "api://AzureADTokenExchange",
                "/var/run/secrets/azure/tokens",
                "azure-identity-token",
            ),
        ),
    ],
    in_pods=("https_proxy", "azure-identity-token"),
    writes=[_CILIUM_WRITE, *_load_balancer("cloud-controller-manager")],
)

_GKE = Simulation(
    profiles={"GKE", "Cilium"},
    developer="sam@bank.example",
    approver="principal://iam.googleapis.com/locations/global/workforcePools/bank/subject/kim@bank.example",
    node_labels={"cloud.google.com/gke-nodepool": "default-pool"},
    objects=[
        *ordinary.objects("gke"),
        _CILIUM_ENDPOINTS,
        _definition("ServiceNetworkEndpointGroup", "servicenetworkendpointgroups", "networking.gke.io", "v1beta1"),
        _daemon_set("kube-system", "anetd"),
        # Container-native load balancing, which is the default for Ingresses.
        *_injector(
            "pod-ready.config.common-webhooks.networking.gke.io",
            _append("readinessGates", {"conditionType": "cloud.google.com/load-balancer-neg-ready"}),
        ),
    ],
    in_pods=("load-balancer-neg-ready",),
    writes=[
        _CILIUM_WRITE,
        _annotate("system:l7-lb-controller", "services", SERVICE, "cloud.google.com/neg-status", "{}"),
        _create(
            "system:controller:glbc",
            "networking.gke.io/v1beta1",
            "ServiceNetworkEndpointGroup",
            "servicenetworkendpointgroups",
            {"name": "k8s1-group"},
        ),
    ],
)

_FIRST_UID = 1_000_680_000
_OPENSHIFT = Simulation(
    profiles={"OpenShift"},
    developer="sam",
    approver="kim",
    objects=[
        *ordinary.objects("openshift"),
        _definition(
            "SecurityContextConstraints", "securitycontextconstraints", "security.openshift.io", scope="Cluster"
        ),
        *_injector(
            "restricted-v2",
            _default("securityContext/fsGroup", _FIRST_UID),
            _default("securityContext/seLinuxOptions", {"level": "s0:c26,c15"}),
            _default("securityContext/seccompProfile", {"type": "RuntimeDefault"}),
            _default("containers/0/securityContext", {}),
            _default("containers/0/securityContext/runAsUser", _FIRST_UID),
            _default("containers/0/securityContext/runAsNonRoot", value=True),
            _default("containers/0/securityContext/allowPrivilegeEscalation", value=False),
            _default("containers/0/securityContext/capabilities", {"drop": ["ALL"]}),
            _default("imagePullSecrets", [{"name": "default-dockercfg-x7k2p"}]),
        ),
        *_policy(
            "ValidatingAdmissionPolicy",
            "restricted-v2",
            {
                "validations": [
                    {
                        "expression": f"object.spec.securityContext.?{name}.orValue({_FIRST_UID}) >= {_FIRST_UID}",
                        "message": f"unable to validate against any security context constraint: {name}",
                    }
                    for name in ("runAsUser", "fsGroup")
                ]
            },
            {"validationActions": ["Deny"]},
        ),
    ],
    in_pods=(str(_FIRST_UID), "dockercfg"),
    writes=[
        _annotate(
            "system:ovn-node:one", "pods/status", f"{POD}/status", "k8s.ovn.org/pod-networks", "{}", "system:ovn-nodes"
        ),
        _annotate(
            "system:multus:one",
            "pods/status",
            f"{POD}/status",
            "k8s.v1.cni.cncf.io/network-status",
            "[]",
            "system:multus",
        ),
        _create(
            f"{_ACCOUNT}:openshift-infra:serviceaccount-controller",
            "v1",
            "ServiceAccount",
            "serviceaccounts",
            {"name": "builder"},
        ),
        _create(
            f"{_ACCOUNT}:kube-system:service-ca-cert-publisher",
            "v1",
            "ConfigMap",
            "configmaps",
            {"name": "openshift-service-ca.crt"},
        ),
        Write(
            f"{_ACCOUNT}:openshift-infra:serviceaccount-pull-secrets-controller",
            "serviceaccounts",
            "PATCH",
            "/api/v1/namespaces/{namespace}/serviceaccounts/default",
            {"imagePullSecrets": [{"name": "default-dockercfg-x7k2p"}]},
        ),
    ],
)

_K3S = Simulation(
    profiles={"K3S"},
    developer="oidc:sam@bank.example",
    approver="oidc:kim@bank.example",
    node_labels={"node.kubernetes.io/instance-type": "k3s"},
    objects=[*ordinary.objects("k3s"), _definition("Addon", "addons", "k3s.cattle.io")],
    writes=_load_balancer("k3s-cloud-controller-manager"),
)

SIMULATIONS = {"eks": _EKS, "aks": _AKS, "gke": _GKE, "openshift": _OPENSHIFT, "k3s": _K3S}
