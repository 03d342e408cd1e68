"""Reads for ``doctor`` the objects and rights that this cluster's Argo CD and Flux have for their target namespaces."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache

from lockflight.api.address import cluster_of
from lockflight.api.deployer import Deployer, DeployerType, tool_in
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.api.schema import at
from lockflight.insight.doctor.deployers import rights_at
from lockflight.insight.doctor.survey import ToolTarget
from lockflight.operations.common.manifests import Manifest
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.objects import Site, for_cluster
from lockflight.policy.targets.deployers.settings.installation import rights_to_read


def tool_targets(
    read: Callable[[str], Manifest],
    may: Callable[[str, Mapping[str, str]], bool],
    root: str,
    environments: Sequence[Environment],
    releases: Sequence[Release],
    targets: Mapping[str, tuple[str, str]],
) -> Iterator[ToolTarget]:
    """Yield each namespace that a tool deploys to. ``targets`` has stack and environment by namespace.

    ``read`` returns an empty object for what does not exist.
    """
    read = cache(read)
    by_name = {(each.metadata.namespace, each.metadata.name): each for each in environments}
    for namespace, (stack, name) in {**targets, **dict(_remote_targets(environments, releases))}.items():
        if (stack, name) not in by_name:
            continue
        environment = by_name[stack, name].in_cluster(cluster_of(namespace))
        tool = tool_in(deployer_of(environment, environments, root), cluster_of(namespace))
        if tool is None or tool.cluster(namespace):
            continue
        is_argo_cd, place = tool.type is DeployerType.ARGO_CD, f"namespaces/{tool.namespace}"
        kinds = argocd.KINDS if is_argo_cd else flux.KINDS
        definitions = [
            read(
                f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{k.plural}.{k.api_version.partition('/')[0]}"
            )
            for k in kinds
        ]
        schemas = [
            at(version, "schema", "openAPIV3Schema")
            for kind, definition in zip(kinds, definitions, strict=True)
            for version in at(definition, "spec", "versions") or ()
            if kind.api_version.endswith(f"/{version['name']}") and version.get("served")
        ]
        site = Site(stack, name, namespace, "", tool)
        selected = "?labelSelector=" + ",".join(f"{key}%3D{value}" for key, value in tool.labels(namespace).items())
        listed = {k: read(f"/apis/{k.api_version}/{place}/{k.plural}{selected}").get("items") or () for k in kinds}
        rights = [*rights_at(site)]
        rights += ((site.pin_user, each) for each in rights_to_read(site) if is_argo_cd)
        applications = {release.spec.application for release in releases if release.metadata.namespace == stack}
        yield ToolTarget(
            stack=stack,
            environment=name,
            namespace=namespace,
            applications={each for each in applications if environment.target_namespace(each) == namespace},
            tool=tool,
            is_installed=all(definitions),
            is_recent=len(schemas) == len(kinds) and (not is_argo_cd or argocd.pulls_artifacts(schemas[0])),
            objects={kind: for_cluster(site, objects) for kind, objects in listed.items()},
            missing_rights=[
                f"{user} may not {right['verb']} {right['resource']} in {right['namespace']}"
                for user, right in rights
                if not may(user, right)
            ],
        )


def _remote_targets(
    environments: Sequence[Environment], releases: Sequence[Release]
) -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield each target in another cluster with its stack and environment. Only those with a release are known."""
    for environment in environments:
        stack, name = environment.metadata.namespace, environment.metadata.name
        applications = sorted({each.spec.application for each in releases if each.metadata.namespace == stack})
        for selected in (each for each in environment.by_cluster() if each.cluster):
            yield from ((selected.target_namespace(each), (stack, name)) for each in applications)


def deployer_of(environment: Environment, environments: Sequence[Environment], root: str) -> Deployer | None:
    """Return the environment's own deployer, or else that of its tier's baseline."""
    baselines = (e for e in environments if e.metadata.namespace == root and e.spec.tier is environment.spec.tier)
    return environment.spec.deployer or next((baseline.spec.deployer for baseline in baselines), None)
