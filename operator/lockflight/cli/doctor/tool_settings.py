"""Reads the settings of Argo CD with the caller's rights, for ``doctor`` and ``upgrade check``."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache

from lockflight.api.deployer import DeployerType, tool_in
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.api.schema import at
from lockflight.cli.client import Api
from lockflight.cli.doctor.deployers import deployer_of
from lockflight.operations.common.errors import NotFoundError
from lockflight.operations.common.manifests import Manifest
from lockflight.policy.targets.deployers import argocd
from lockflight.policy.targets.deployers.objects import Site, for_cluster
from lockflight.policy.targets.deployers.settings import installation
from lockflight.policy.targets.deployers.settings.installation import (
    CONFIG,
    RBAC_CONFIG,
    ArgoSettings,
    config_path,
    project_path,
)
from lockflight.policy.targets.deployers.settings.judgment import SettingsJudgment, judge, unreadable


class SettingsReader:
    """Reads Argo CD's settings. Methods raise ForbiddenError, as half of them would lead to false findings."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._get = cache(self._read)

    def settings(self, site: Site) -> ArgoSettings:
        """Return the settings that concern the site's target namespace."""
        config, project = self._get(config_path(site, CONFIG)), self._get(project_path(site, site.project))
        names = installation.global_project_names(config, project)
        return ArgoSettings(
            config=config,
            rbac=self._get(config_path(site, RBAC_CONFIG)),
            project=project,
            global_projects=tuple(self._get(project_path(site, name)) for name in names),
            impersonating_server=self._impersonating_server(site),
        )

    def as_operator(self, site: Site, root: str) -> SettingsJudgment:
        """What the operator would find, which reads as the user that pins."""
        selector = ",".join(f"{key}%3D{value}" for key, value in site.tool.labels(site.namespace).items())
        path = f"/apis/{argocd.APPLICATION.api_version}/namespaces/{site.tool.namespace}/applications"
        listed = self._get(f"{path}?labelSelector={selector}").get("items") or ()
        judgment = judge(
            site, self.settings(site), [argocd.Application(site, each) for each in for_cluster(site, listed)]
        )
        rights = installation.rights_to_read(site)
        if all(self._allows({"user": site.pin_user, "resourceAttributes": each}) for each in rights):
            return judgment
        lacking = unreadable(site, f"{site.pin_user} lacks the rights", root)
        return replace(judgment, flaws=(lacking, *judgment.flaws))

    def _impersonating_server(self, site: Site) -> str:
        deployments = self._get(installation.deployments_path(site)).get("items") or ()
        if site.tool.is_central:
            return installation.central_server(deployments, self._get(installation.SCHEMAS_PATH))
        for account in installation.server_accounts(deployments):
            if any(map(self._allows, installation.impersonation_reviews(site, account))):
                return account
        return ""

    def _allows(self, spec: Manifest) -> bool:
        return bool(at(self._api.review("SubjectAccessReview", spec), "status", "allowed"))

    def _read(self, path: str) -> Manifest:
        try:
            return self._api.read(path)
        except NotFoundError:
            return {}


def argo_cd_sites(environments: Sequence[Environment], releases: Sequence[Release], root: str) -> Iterator[Site]:
    """Yield a site for each target namespace to which Argo CD deploys, in any cluster."""
    for environment in environments:
        stack, name = environment.metadata.namespace, environment.metadata.name
        if stack == root or environment.spec.retired:
            continue
        applications = {each.spec.application for each in releases if each.metadata.namespace == stack}
        for selected in environment.by_cluster():
            tool = tool_in(deployer_of(environment, environments, root), selected.cluster)
            if tool is not None and tool.type is DeployerType.ARGO_CD:
                targets = sorted(set(map(selected.target_namespace, applications)))
                yield from (Site(stack, name, target, "", tool) for target in targets)
