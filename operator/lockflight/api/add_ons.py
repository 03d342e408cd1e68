"""Models of what an Environment can allow the charts of cluster add-ons: more namespaces, and roles with wildcards."""

from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import SET, Cel, Schema, rules

Resource = Annotated[str, Field(pattern=r"^[a-z0-9]+(\.[-a-z0-9]+)*$", min_length=1, max_length=253)]
"""A resource as ``kubectl api-resources -o name`` prints it."""

RoleName = Annotated[str, Field(pattern=r"^(Cluster)?Role/[^/%]+$", max_length=265)]
"""``Role/NAME`` or ``ClusterRole/NAME``."""

WORKLOADS: Final = (
    "pods",
    "replicationcontrollers",
    "daemonsets.apps",
    "deployments.apps",
    "replicasets.apps",
    "statefulsets.apps",
    "cronjobs.batch",
    "jobs.batch",
)
"""Resources that no further namespace can allow, because a pod can use every account and Secret of its namespace."""

SECRET_TYPES: Final = ("bootstrap.kubernetes.io/token", "kubernetes.io/service-account-token", "helm.sh/release.v1")
"""Secrets that no further namespace can have, because they let nodes join, get a token, or record a release."""

AUTOSCALER_ACCOUNT: Final = ("kube-system", "horizontal-pod-autoscaler")
"""Charts that serve metrics, such as KEDA's, let Kubernetes' autoscaler read them. No release can act as it."""

IMPERSONATION_ROLES: Final = "^lockflight-stack-.*-impersonate$"
"""The names of the roles with which the operator acts as the deployers of a stack."""


class FurtherNamespace(Schema):
    """A namespace besides the target namespace in which charts may have objects."""

    model_config = rules(
        Cel(
            f"!self.resources.exists(r, r in {list(WORKLOADS)})",
            "pods can only run in the target namespace: remove workloads from resources",
            "resources",
        )
    )

    name: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", max_length=63)] = Field(
        description="Name of the namespace, such as kube-system. It cannot belong to a stack or to Lockflight."
    )
    resources: Annotated[tuple[Resource, ...], Field(min_length=1, max_length=32, json_schema_extra=SET)] = Field(
        description="Resources that charts may have there: names from kubectl api-resources -o name, such as "
        "roles.rbac.authorization.k8s.io. No workloads."
    )
