"""Lists what the controllers of known platforms and add-ons, such as cert-manager, may do in a guarded namespace.

The guard refuses writes by anyone but the deployer, which would also stop cert-manager from writing a Secret. Choosing
a profile in ``guard.platforms`` allows the writes listed here, and accepts what its webhooks add to pods. ``signs`` say
how to recognize it in a cluster. docs/profiles.md explains the lines, and what each profile leaves out on purpose.

A source such as ``owner/repository: path`` is on GitHub. The controllers of managed control planes have no public
source: their names come from documentation and from published listings of a cluster's bindings.
"""

from collections.abc import Mapping
from typing import Final

from lockflight.api.profiles import Additions, Administrators, PodAdditions, Profile, Signs, Stateless, Writers


def _writes(source: str, subjects: str, *writes: str) -> Writers:
    """Each of ``subjects``, separated by spaces, makes all of ``writes``."""
    return Writers(lines=tuple(f"{subject} {write}" for subject in subjects.split() for write in writes), source=source)


def _administrators(source: str, subjects: str) -> Administrators:
    return Administrators(subjects=tuple(subjects.split()), source=source)


def _stateless(source: str, group: str, kinds: str) -> Stateless:
    return Stateless(kinds=tuple(f"{kind}.{group}" for kind in kinds.split()), source=source)


_METADATA: Final = "only=label:*,annotation:*,finalizers"
_LOAD_BALANCERS: Final = (f"update services {_METADATA}", "update services/status")
# A write to pods/status can also change labels and annotations, which decide who owns a pod and which traffic it gets.
_POD_STATUS: Final = "update pods/status only=status"
_GATEWAY_STATUS: Final = "update " + ",".join(
    f"{kind}.gateway.networking.k8s.io/status"
    for kind in ("gateways", "httproutes", "grpcroutes", "tlsroutes", "tcproutes")
)
_INGRESS_STATUS: Final = "update ingresses.networking.k8s.io/status"

_AMAZON_IDENTITY: Final = Additions(
    variables=(
        "AWS_ROLE_ARN",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_REGION",
        "AWS_DEFAULT_REGION",
        "AWS_STS_REGIONAL_ENDPOINTS",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    ),
    token_volumes=("aws-iam-token", "eks-pod-identity-token"),
    mounts=(
        "/var/run/secrets/eks.amazonaws.com/serviceaccount",
        "/var/run/secrets/pods.eks.amazonaws.com/serviceaccount",
    ),
    source="aws/amazon-eks-pod-identity-webhook: main.go, pkg/handler/handler.go",
)
_AZURE_IDENTITY: Final = Additions(
    variables=(
        "AZURE_CLIENT_ID",
        "AZURE_TENANT_ID",
        "AZURE_FEDERATED_TOKEN_FILE",
        "AZURE_AUTHORITY_HOST",
        "AZURE_KUBERNETES_CA_DATA",
        "AZURE_KUBERNETES_CA_FILE",
        "AZURE_KUBERNETES_SNI_NAME",
        "AZURE_KUBERNETES_TOKEN_PROXY",
    ),
    token_volumes=("azure-identity-token", "azure-workload-identity-reserved-*"),
    mounts=("/var/run/secrets/azure/*",),
    source="Azure/azure-workload-identity: pkg/webhook/consts.go, 1.5 and 1.6",
)
WORKLOAD_IDENTITY: Final = PodAdditions().combined_with(_AMAZON_IDENTITY, _AZURE_IDENTITY)
"""Accepted without a profile, because these webhooks run on other platforms, too."""

_EKS_GUIDE: Final = "awsdocs/amazon-eks-user-guide: doc_source/default-roles-users.md"
_EKS: Final = Profile(
    name="EKS",
    writers=(
        _writes(
            _EKS_GUIDE,
            "user:eks:fargate-scheduler",
            "create pods/binding",
            "update pods,pods/status only=status,label:*,annotation:*",
        ),
        _writes("EKS documentation", "user:eks:fargate-manager", _POD_STATUS, "delete pods"),
        _writes("EKS documentation", "user:eks:node-manager", "delete pods"),
        _writes(_EKS_GUIDE, "user:eks:nodewatcher", _POD_STATUS),
        _writes(
            "aws/amazon-vpc-resource-controller-k8s: config/rbac/role.yaml",
            "user:eks:vpc-resource-controller",
            "update pods only=annotation:vpc.amazonaws.com/*",
        ),
        _writes(
            "aws/amazon-vpc-cni-k8s: ANNOTATE_POD_IP",
            "serviceaccount:kube-system:aws-node",
            "update pods only=annotation:vpc.amazonaws.com/pod-ips",
        ),
        _writes("EKS documentation", "user:eks:cloud-controller-manager", *_LOAD_BALANCERS),
        _writes(
            "aws/amazon-network-policy-controller-k8s: config/rbac/role.yaml",
            "user:eks:network-policy-controller",
            "create,update,delete policyendpoints.networking.k8s.aws",
            "update networkpolicies.networking.k8s.io only=finalizers",
        ),
        _writes(
            "kubernetes-sigs/aws-load-balancer-controller: config/rbac/role.yaml",
            "serviceaccount:kube-system:aws-load-balancer-controller",
            "update services,ingresses.networking.k8s.io only=finalizers",
            "update services/status",
            _INGRESS_STATUS,
            _POD_STATUS,
            "create,update,delete targetgroupbindings.elbv2.k8s.aws",
            "update targetgroupbindings.elbv2.k8s.aws/status",
        ),
    ),
    administrators=(_administrators("EKS documentation", "user:eks:addon-manager"),),
    additions=(_AMAZON_IDENTITY,),
    stateless=(
        _stateless(
            "kubernetes-sigs/aws-load-balancer-controller: controllers/elbv2", "elbv2.k8s.aws", "TargetGroupBinding"
        ),
    ),
    signs=Signs(git_versions=("*-eks-*",), api_groups=("vpcresources.k8s.aws",), node_labels=("eks.amazonaws.com/*",)),
)

_AKS: Final = Profile(
    name="AKS",
    writers=(
        _writes(
            "AKS documentation",
            "serviceaccount:kube-system:cloud-node-manager",
            _POD_STATUS,
        ),
        _writes(
            "AKS documentation",
            "user:cloud-controller-manager serviceaccount:kube-system:cloud-controller-manager",
            *_LOAD_BALANCERS,
        ),
    ),
    administrators=(
        _administrators(
            "Azure/AKS#1343; kubescape/regolibrary: exceptions/aks.json", "user:clusterAdmin user:clusterUser"
        ),
        _administrators("Listing of an AKS cluster: aks-service-rolebinding", "user:aks-support"),
        _administrators("AKS documentation", "user:cloud-controller-manager"),
    ),
    additions=(
        _AZURE_IDENTITY,
        Additions(
            variables=(
                "KUBERNETES_SERVICE_HOST",
                "KUBERNETES_PORT",
                "KUBERNETES_PORT_443_TCP",
                "KUBERNETES_PORT_443_TCP_ADDR",
            ),
            source="Azure/AKS#3183: kubernetes.azure.com/set-kube-service-host-fqdn",
        ),
        Additions(
            variables=("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"),
            source="AKS documentation, HTTP proxy support",
        ),
    ),
    signs=Signs(node_labels=("kubernetes.azure.com/cluster",), webhooks=("aks-node-mutating-webhook",)),
)

_GKE: Final = Profile(
    name="GKE",
    writers=(
        _writes(
            "Listing of a GKE cluster: system:cloud-controller-manager",
            "user:system:cloud-controller-manager",
            *_LOAD_BALANCERS,
        ),
        _writes(
            "Listing of a GKE cluster: system:gcp-controller-manager",
            "user:system:gcp-controller-manager",
            *_LOAD_BALANCERS,
            _POD_STATUS,
            "delete pods",
        ),
        _writes(
            "kubernetes/kubernetes: cluster/addons/rbac/cluster-loadbalancing/glbc; listing of a GKE cluster",
            "user:system:controller:glbc user:system:l7-lb-controller user:system:l7-lb-controller-neg "
            "user:system:l4-lb-controller",
            f"update ingresses.networking.k8s.io {_METADATA}",
            _INGRESS_STATUS,
            *_LOAD_BALANCERS,
            _POD_STATUS,
            "create,update,delete servicenetworkendpointgroups.networking.gke.io",
        ),
        _writes(
            "Listing of a GKE cluster: cluster-autoscaler",
            "user:cluster-autoscaler user:system:cluster-autoscaler",
            _POD_STATUS,
        ),
        _writes(
            "Listing of a GKE cluster: system:gke-hpa-actor",
            "user:system:vpa-recommender",
            "scale deployments.apps,statefulsets.apps",
            "update horizontalpodautoscalers.autoscaling/status",
        ),
        _writes(
            "Listing of a GKE cluster: pdcsi-resizer-role",
            "user:system:pdcsi-controller",
            "update persistentvolumeclaims/status",
        ),
        _writes(
            "Listing of a GKE cluster: system:managed-certificate-controller",
            "user:system:managed-certificate-controller",
            "update managedcertificates.networking.gke.io",
            f"update ingresses.networking.k8s.io {_METADATA}",
        ),
    ),
    administrators=(
        _administrators("Listing of a GKE cluster", "user:kube-apiserver user:kubelet user:cluster-autoscaler"),
    ),
    additions=(Additions(security_context=("seccompProfile", "capabilities"), source="GKE documentation, Autopilot"),),
    signs=Signs(git_versions=("*-gke.*",), node_labels=("cloud.google.com/gke-nodepool",)),
)

# For namespaces with the label argocd.argoproj.io/managed-by. A refusal in one stops the operator's work on Argo CD.
_ARGO_CD_ROLES: Final = (
    "create,update,delete roles.rbac.authorization.k8s.io,rolebindings.rbac.authorization.k8s.io own "
    "names=*-argocd-application-controller,*-argocd-server"
)
_ARGO_CD_OPERATOR_SOURCE: Final = "argoproj-labs/argocd-operator: controllers/argocd/role.go, rolebinding.go"

_OPENSHIFT_LOG: Final = "Published audit log of a new namespace on OpenShift"
_OPENSHIFT: Final = Profile(
    name="OpenShift",
    writers=(
        _writes(
            "openshift/openshift-controller-manager: pkg/internalregistry/controllers",
            "serviceaccount:openshift-infra:serviceaccount-pull-secrets-controller",
            "create,update,delete secrets own marked=openshift.io/internal-registry-auth-token.*",
            "update serviceaccounts only=secrets,imagePullSecrets,annotation:openshift.io/*",
            # The registry takes tokens for the API server, so no audience can be required.
            "create serviceaccounts/token",
        ),
        _writes(
            "openshift/openshift-controller-manager: pkg/cmd/controller/serviceaccount.go",
            "serviceaccount:openshift-infra:serviceaccount-controller",
            "create serviceaccounts names=builder,deployer",
        ),
        _writes(
            "openshift/openshift-controller-manager: pkg/authorization/defaultrolebindings",
            "serviceaccount:openshift-infra:default-rolebindings-controller",
            "create rolebindings.rbac.authorization.k8s.io "
            "names=system:image-pullers,system:image-builders,system:deployers",
        ),
        _writes(
            _OPENSHIFT_LOG,
            "serviceaccount:kube-system:service-ca-cert-publisher",
            "create,update configmaps names=openshift-service-ca.crt",
        ),
        _writes(
            "openshift/service-ca-operator: pkg/controller/api, bindata",
            "serviceaccount:openshift-service-ca:service-ca",
            "create,update,delete secrets own marked=service.*.openshift.io/originating-service-name",
            "update services only=annotation:service.*",
            "update configmaps names=openshift-service-ca.crt",
            "update configmaps marked=service.*.openshift.io/inject-cabundle only=data,annotation:*",
        ),
        _writes(
            _OPENSHIFT_LOG,
            "serviceaccount:openshift-operator-lifecycle-manager:olm-operator-serviceaccount",
            "create,update,delete clusterserviceversions.operators.coreos.com marked=olm.copiedFrom",
            "update clusterserviceversions.operators.coreos.com/status",
        ),
        _writes(
            "openshift/cluster-network-operator: pkg/controller/configmap_ca_injector",
            "serviceaccount:openshift-network-operator:cluster-network-operator",
            "update configmaps marked=config.openshift.io/inject-trusted-cabundle only=data,annotation:*",
        ),
        _writes(
            "openshift/router: deploy/router_rbac.yaml",
            "serviceaccount:openshift-ingress:router",
            "update routes.route.openshift.io/status",
        ),
        _writes(
            "openshift/cluster-openshift-controller-manager-operator: bindata, ingress-to-route-controller",
            "serviceaccount:openshift-infra:ingress-to-route-controller",
            "create,update,delete routes.route.openshift.io own",
            _INGRESS_STATUS,
        ),
        _writes(
            "openshift/cluster-network-operator: bindata/network/ovn-kubernetes/common",
            "group:system:ovn-nodes serviceaccount:openshift-ovn-kubernetes:ovn-kubernetes-control-plane",
            "update pods/status only=annotation:k8s.ovn.org/*",
        ),
        _writes(
            "openshift/cluster-network-operator: bindata/network/node-identity",
            "group:system:multus",
            "update pods/status only=annotation:k8s.v1.cni.cncf.io/*",
        ),
        _writes(
            f"redhat-developer/gitops-operator: config/default; {_ARGO_CD_OPERATOR_SOURCE}",
            "serviceaccount:openshift-gitops-operator:openshift-gitops-operator-controller-manager "
            "serviceaccount:openshift-operators:openshift-gitops-operator-controller-manager",
            _ARGO_CD_ROLES,
        ),
    ),
    administrators=(_administrators("OpenShift documentation, default cluster roles", "group:system:cluster-admins"),),
    additions=(
        Additions(
            security_context=(
                "runAsUser",
                "runAsNonRoot",
                "fsGroup",
                "seLinuxOptions",
                "seccompProfile",
                "allowPrivilegeEscalation",
                "capabilities",
                "readOnlyRootFilesystem",
                "supplementalGroups",
            ),
            source="openshift/apiserver-library-go: pkg/securitycontextconstraints/sccmatching/provider.go",
        ),
        Additions(
            pull_secrets=("*-dockercfg-*",),
            source="openshift/openshift-controller-manager: pkg/internalregistry/controllers",
        ),
    ),
    signs=Signs(api_groups=("security.openshift.io", "config.openshift.io"), node_labels=("node.openshift.io/os_id",)),
)

_K3S_CONTROLLERS: Final = "user:k3s-cloud-controller-manager user:rke2-cloud-controller-manager"
_K3S: Final = Profile(
    name="K3S",
    writers=(_writes("k3s-io/k3s: manifests/ccm.yaml", _K3S_CONTROLLERS, *_LOAD_BALANCERS),),
    administrators=(_administrators("k3s-io/k3s: manifests", f"user:kube-apiserver {_K3S_CONTROLLERS}"),),
    signs=Signs(
        api_groups=("k3s.cattle.io", "helm.cattle.io"),
        git_versions=("*+k3s*", "*+rke2*"),
        provider_ids=("k3s://*", "rke2://*"),
    ),
)

# Kubernetes WithOut Kubelet, which simulates kubelets in the embedded cluster.
_KWOK: Final = Profile(
    name="KWOK",
    writers=(_writes("Lockflight: devcluster/kwok-rbac.yaml", "user:kwok", "update pods,pods/status", "delete pods"),),
    signs=Signs(provider_ids=("kwok://*",)),
)

_CALICO: Final = Profile(
    name="Calico",
    namespace="calico-system",
    writers=(
        _writes(
            "projectcalico/calico: charts/calico/templates/calico-node-rbac.yaml",
            "serviceaccount:calico-system:calico-cni-plugin serviceaccount:calico-system:calico-node "
            "serviceaccount:kube-system:calico-cni-plugin serviceaccount:kube-system:calico-node "
            "serviceaccount:kube-system:canal",
            "update pods/status only=annotation:cni.projectcalico.org/*",
        ),
    ),
    signs=Signs(api_groups=("crd.projectcalico.org",), workloads=("calico-node", "canal", "rke2-canal")),
)

_CILIUM: Final = Profile(
    name="Cilium",
    namespace="kube-system",
    writers=(
        _writes(
            "cilium/cilium: install/kubernetes/cilium/templates/cilium-agent/clusterrole.yaml",
            "serviceaccount:kube-system:cilium",
            "create,update,delete ciliumendpoints.cilium.io",
            "update ciliumendpoints.cilium.io/status,ciliumnetworkpolicies.cilium.io/status",
        ),
        _writes(
            "cilium/cilium: install/kubernetes/cilium/templates/cilium-operator/clusterrole.yaml",
            "serviceaccount:kube-system:cilium-operator",
            "delete ciliumendpoints.cilium.io",
            "update ciliumnetworkpolicies.cilium.io/status,services/status",
            _INGRESS_STATUS,
            _GATEWAY_STATUS,
        ),
    ),
    signs=Signs(api_groups=("cilium.io",), workloads=("cilium", "anetd")),
)

_ISTIO: Final = Profile(
    name="Istio",
    namespace="istio-system",
    writers=(
        _writes(
            "istio/istio: manifests/charts/istio-control/istio-discovery/templates/clusterrole.yaml",
            "serviceaccount:istio-system:istiod",
            "create,update configmaps names=istio-ca-root-cert,istio-ca-crl",
            "update services/status,serviceentries.networking.istio.io/status,"
            "virtualservices.networking.istio.io/status,destinationrules.networking.istio.io/status,"
            "gateways.networking.istio.io/status,authorizationpolicies.security.istio.io/status",
            _INGRESS_STATUS,
            _GATEWAY_STATUS,
        ),
        _writes(
            "istio/istio: manifests/charts/istio-cni/templates/clusterrole.yaml, cni/pkg/util/podutil.go",
            "serviceaccount:istio-system:istio-cni",
            "update pods/status only=annotation:ambient.istio.io/*,label:cni.istio.io/*",
            "delete pods",
        ),
    ),
    stateless=(
        _stateless("istio/api: networking", "networking.istio.io", "*"),
        _stateless("istio/api: security", "security.istio.io", "*"),
    ),
    signs=Signs(api_groups=("networking.istio.io",), workloads=("istiod*",), webhooks=("istio-sidecar-injector*",)),
)

_LINKERD: Final = Profile(
    name="Linkerd",
    namespace="linkerd",
    writers=(
        _writes(
            "linkerd/linkerd2: charts/linkerd-control-plane/templates/destination-rbac.yaml",
            "serviceaccount:linkerd:linkerd-destination",
            "update httproutes.policy.linkerd.io/status,httplocalratelimitpolicies.policy.linkerd.io/status,"
            "egressnetworks.policy.linkerd.io/status",
            _GATEWAY_STATUS,
        ),
    ),
    signs=Signs(
        api_groups=("policy.linkerd.io",), workloads=("linkerd-destination",), webhooks=("linkerd-proxy-injector-*",)
    ),
)

_CERT_MANAGER: Final = Profile(
    name="CertManager",
    namespace="cert-manager",
    writers=(
        _writes(
            "cert-manager/cert-manager: deploy/charts/cert-manager/templates/rbac.yaml",
            "serviceaccount:cert-manager:cert-manager",
            "create,update,delete secrets own",
            "create,update,delete certificates.cert-manager.io,certificaterequests.cert-manager.io,"
            "orders.acme.cert-manager.io,challenges.acme.cert-manager.io own",
            "update certificates.cert-manager.io/status,certificaterequests.cert-manager.io/status,"
            "issuers.cert-manager.io/status,orders.acme.cert-manager.io/status,challenges.acme.cert-manager.io/status",
        ),
        _writes(
            "cert-manager/cert-manager: internal/vault/vault.go",
            "serviceaccount:cert-manager:cert-manager",
            "create serviceaccounts/token audiences=vault://*,https://vault*,*:8200,sts.amazonaws.com",
        ),
    ),
    stateless=(
        _stateless(
            "cert-manager/cert-manager: pkg/apis/certmanager", "cert-manager.io", "Certificate Issuer ClusterIssuer"
        ),
    ),
    signs=Signs(api_groups=("cert-manager.io",), workloads=("cert-manager",)),
)

_EXTERNAL_SECRETS: Final = Profile(
    name="ExternalSecrets",
    namespace="external-secrets",
    writers=(
        _writes(
            "external-secrets/external-secrets: deploy/charts/external-secrets/templates/rbac.yaml",
            "serviceaccount:external-secrets:external-secrets",
            "create,update,delete secrets own",
            f"update externalsecrets.external-secrets.io,secretstores.external-secrets.io {_METADATA}",
            "update externalsecrets.external-secrets.io/status,secretstores.external-secrets.io/status",
            "create,update,delete generatorstates.generators.external-secrets.io",
            "create serviceaccounts/token audiences=sts.amazonaws.com,api://AzureADTokenExchange,*.svc.id.goog,vault",
        ),
    ),
    # Not PushSecret, whose finalizer deletes the secret in the provider.
    stateless=(
        _stateless(
            "external-secrets/external-secrets: pkg/controllers",
            "external-secrets.io",
            "ExternalSecret SecretStore ClusterSecretStore",
        ),
    ),
    signs=Signs(api_groups=("external-secrets.io",), workloads=("external-secrets",)),
)

_VAULT: Final = Profile(
    name="Vault",
    additions=(
        Additions(
            volumes=("vault-secrets", "vault-secrets-custom-*"),
            mounts=("/vault/*",),
            source="hashicorp/vault-k8s: agent-inject/agent/container_volume.go",
        ),
    ),
    stateless=(
        _stateless(
            "hashicorp/vault-secrets-operator: controllers",
            "secrets.hashicorp.com",
            "VaultAuth VaultConnection VaultDynamicSecret VaultStaticSecret HCPVaultSecretsApp",
        ),
    ),
    signs=Signs(workloads=("*vault-agent-injector",), webhooks=("*vault-agent-injector-cfg",)),
)

_RELOADED: Final = "reloader.stakater.com/last-reloaded-from"
_RELOADER: Final = Profile(
    name="Reloader",
    namespace="reloader",
    writers=(
        _writes(
            "stakater/Reloader: deployments/kubernetes/manifests/clusterrole.yaml, internal/pkg/handler/upgrade.go",
            "serviceaccount:reloader:reloader-reloader",
            "update deployments.apps,statefulsets.apps,daemonsets.apps "
            f"only=variable:STAKATER_*,podAnnotation:{_RELOADED}",
        ),
    ),
    additions=(
        Additions(
            variables=("STAKATER_*",),
            annotations=(_RELOADED,),
            managers=("Reloader",),
            source="stakater/Reloader: internal/pkg/constants/constants.go",
        ),
    ),
    signs=Signs(workloads=("*reloader-reloader",)),
)

_KEDA: Final = Profile(
    name="KEDA",
    namespace="keda",
    writers=(
        _writes(
            "kedacore/keda: config/rbac/role.yaml, controllers/keda",
            "serviceaccount:keda:keda-operator",
            "scale deployments.apps,statefulsets.apps",
            "create,update,delete horizontalpodautoscalers.autoscaling own",
            # It writes these back whole, with empty fields that the chart left out. They hold no pod template.
            "update scaledobjects.keda.sh,triggerauthentications.keda.sh",
            "update scaledobjects.keda.sh/status,triggerauthentications.keda.sh/status",
        ),
    ),
    stateless=(_stateless("kedacore/keda: controllers/keda", "keda.sh", "*"),),
    signs=Signs(api_groups=("keda.sh",), workloads=("keda-operator",)),
)

_SNAPSHOTS: Final = "volumesnapshots.snapshot.storage.k8s.io"
_VELERO: Final = Profile(
    name="Velero",
    namespace="velero",
    writers=(
        _writes(
            "vmware-tanzu/velero: pkg/install/resources.go, pkg/backup/actions/csi",
            "serviceaccount:velero:velero serviceaccount:velero:velero-server",
            f"create,update,delete {_SNAPSHOTS} own",
        ),
        _writes(
            "kubernetes-csi/external-snapshotter: deploy/kubernetes/snapshot-controller",
            "serviceaccount:kube-system:snapshot-controller user:system:snapshot-controller",
            f"update {_SNAPSHOTS},{_SNAPSHOTS}/status",
            "update persistentvolumeclaims only=finalizers",
        ),
    ),
    signs=Signs(api_groups=("velero.io",), workloads=("velero",)),
)

_ISTIO_ROUTES: Final = "virtualservices.networking.istio.io,destinationrules.networking.istio.io"
_OTHER_ROUTES: Final = (
    "httproutes.gateway.networking.k8s.io,trafficsplits.split.smi-spec.io,traefikservices.traefik.io,"
    "apisixroutes.apisix.apache.org"
)
_SCALE_DOWN: Final = "update deployments.apps only=spec.replicas"
_ARGO_ROLLOUTS: Final = Profile(
    name="ArgoRollouts",
    namespace="argo-rollouts",
    writers=(
        _writes(
            "argoproj/argo-rollouts: manifests/role/argo-rollouts-clusterrole.yaml, rollout",
            "serviceaccount:argo-rollouts:argo-rollouts",
            # It writes a Rollout back whole, with empty fields that the chart left out.
            "update rollouts.argoproj.io,rollouts.argoproj.io/status",
            "create,update,delete replicasets.apps,jobs.batch,analysisruns.argoproj.io,experiments.argoproj.io own",
            "create,update,delete services,ingresses.networking.k8s.io,trafficsplits.split.smi-spec.io own",
            "update services only=spec.selector,annotation:argo-rollouts.argoproj.io/*",
            "update ingresses.networking.k8s.io only=annotation:*",
            f"update {_ISTIO_ROUTES},{_OTHER_ROUTES}",
            "update pods only=label:*,annotation:*",
            _SCALE_DOWN,
        ),
        _writes(
            "argoproj/argo-rollouts: docs/features/hpa-support.md",
            "serviceaccount:kube-system:horizontal-pod-autoscaler",
            "scale rollouts.argoproj.io",
        ),
    ),
    signs=Signs(workloads=("argo-rollouts",)),
)

_FLAGGER: Final = Profile(
    name="Flagger",
    namespace="flagger-system",
    writers=(
        _writes(
            "fluxcd/flagger: kustomize/base/flagger/rbac.yaml, pkg/canary, pkg/router",
            "serviceaccount:flagger-system:flagger",
            "update canaries.flagger.app,canaries.flagger.app/status,metrictemplates.flagger.app/status",
            "create,update deployments.apps,configmaps,secrets own names=*-primary",
            "create,update horizontalpodautoscalers.autoscaling own names=*-primary",
            "create,update scaledobjects.keda.sh",
            f"create,update services,ingresses.networking.k8s.io,httpproxies.projectcontour.io,{_OTHER_ROUTES} own",
            f"create,update {_ISTIO_ROUTES}",
            "update services only=spec.selector,spec.ports,annotation:*",
            _SCALE_DOWN,
        ),
    ),
    stateless=(_stateless("fluxcd/flagger: pkg/controller/finalizer.go", "flagger.app", "Canary"),),
    signs=Signs(api_groups=("flagger.app",), workloads=("flagger",)),
)

_ARGO_CD_OPERATOR: Final = Profile(
    name="ArgoCDOperator",
    namespace="argocd-operator-system",
    writers=(
        _writes(
            _ARGO_CD_OPERATOR_SOURCE,
            "serviceaccount:argocd-operator-system:argocd-operator-controller-manager",
            _ARGO_CD_ROLES,
        ),
    ),
    signs=Signs(workloads=("argocd-operator-controller-manager",)),
)

COMMON: Final = Profile(
    name="Common",
    stateless=(
        _stateless("aws/aws-application-networking-k8s: pkg/controllers", "gateway.networking.k8s.io", "*"),
        _stateless("kubernetes/kubernetes: pkg/controller/resourceclaim", "resource.k8s.io", "*"),
        _stateless(
            "prometheus-operator/prometheus-operator: pkg/operator",
            "monitoring.coreos.com",
            "AlertmanagerConfig PodMonitor Probe PrometheusRule ScrapeConfig ServiceMonitor",
        ),
        _stateless(
            "VictoriaMetrics/operator: internal/controller",
            "operator.victoriametrics.com",
            "VMPodScrape VMRule VMServiceScrape",
        ),
        # Not GrafanaFolder, which takes along what people have stored in it.
        _stateless(
            "grafana/grafana-operator: controllers",
            "grafana.integreatly.org",
            "GrafanaAlertRuleGroup GrafanaContactPoint GrafanaDashboard GrafanaDatasource",
        ),
        _stateless(
            "open-telemetry/opentelemetry-operator", "opentelemetry.io", "Instrumentation OpenTelemetryCollector"
        ),
        _stateless("1Password/onepassword-operator", "onepassword.com", "OnePasswordItem"),
    ),
)
"""For controllers that have no profile. It allows no write, so nobody has to choose it."""

_PLATFORMS: Final = (_EKS, _AKS, _GKE, _OPENSHIFT, _K3S, _KWOK)
_ADD_ONS: Final = (
    _CALICO,
    _CILIUM,
    _ISTIO,
    _LINKERD,
    _CERT_MANAGER,
    _EXTERNAL_SECRETS,
    _VAULT,
    _RELOADER,
    _KEDA,
    _VELERO,
    _ARGO_ROLLOUTS,
    _FLAGGER,
    _ARGO_CD_OPERATOR,
)
PROFILES: Final[Mapping[str, Profile]] = {profile.name: profile for profile in (*_PLATFORMS, *_ADD_ONS)}
"""By the name that ``guard.platforms`` takes."""
STATELESS_KINDS: Final = frozenset(kind for each in (*PROFILES.values(), COMMON) for kind in each.stateless_kinds)
"""These count even if their profile is not chosen: what a kind holds is the same in every cluster."""
