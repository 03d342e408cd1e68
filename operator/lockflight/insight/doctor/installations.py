"""Checks for ``lockflight doctor`` the ApplicationSets of Argo CD, and the operator that may have installed Argo CD."""

from collections.abc import Iterator

from lockflight.api.common import Manifest
from lockflight.api.deployer import MANAGED_BY_LABEL, DeployerType
from lockflight.api.schema import at, text_at
from lockflight.insight.doctor.survey import Finding, Level, Survey, ToolTarget
from lockflight.policy.targets.access.rbac import OPERATORS_CONTROLLER, Holding, RbacObjects, holdings
from lockflight.policy.targets.deployers.application_sets import (
    APPLICATION_SET,
    KEEPS_APPLICATIONS,
    generating_set,
    may_delete,
    set_fix,
    threat,
)
from lockflight.policy.targets.deployers.argocd import APPLICATION
from lockflight.policy.targets.deployers.objects import describe, is_pinned, one_line

_CHECK = "deployer"


def installation_findings(survey: Survey, target: ToolTarget) -> Iterator[Finding]:
    """Yield the problems for one target; none for Flux, or for a plain Argo CD without ApplicationSets."""
    if target.tool.type is not DeployerType.ARGO_CD:
        return
    sets = {(each["metadata"]["namespace"], each["metadata"]["name"]): each for each in survey.application_sets}
    for application in target.objects.get(APPLICATION, ()):
        if application_set := sets.get((target.tool.namespace, generating_set(application))):
            yield from _generated(target, application, application_set)
    if not target.tool.is_central:
        yield from _managed_namespace(survey, target)


def _generated(target: ToolTarget, application: Manifest, application_set: Manifest) -> Iterator[Finding]:
    what, name = describe(APPLICATION_SET, application_set), application["metadata"]["name"]
    errors = (each for each in at(application_set, "status", "conditions") or () if each["type"] == "ErrorOccurred")
    error = next((text_at(each, "message") for each in errors if each["status"] == "True"), "")
    if fix := set_fix(target.site(), application, application_set):
        yield Finding(_CHECK, Level.PROBLEM, threat(application, application_set), fix)
    elif name in error:
        yield Finding(
            _CHECK, Level.PROBLEM, f"{what} is in error: {one_line(error)}", "take that change back in the set"
        )
    elif may_delete(application_set) and not is_pinned(application):
        message = f"{what} deletes Applications that it no longer generates, which is refused once they are pinned"
        yield Finding(_CHECK, Level.WARNING, message, f"add to its spec {KEEPS_APPLICATIONS}")


def _managed_namespace(survey: Survey, target: ToolTarget) -> Iterator[Finding]:
    """Check that a namespace-scoped Argo CD has a role in the target namespace, without which it cannot see it."""
    home = target.tool.home
    at_home = (each.subject for each in _holdings(survey, home) if each.subject.namespace == home)
    controllers = {subject for subject in at_home if subject.name.endswith(OPERATORS_CONTROLLER)}
    if controllers and not controllers & {each.subject for each in _holdings(survey, target.namespace)}:
        yield Finding(
            _CHECK,
            Level.PROBLEM,
            f"the Argo CD in {home} is namespace-scoped, and does not manage {target.namespace}",
            f"set argoCD.namespaceScoped: true in the values of stack {target.stack}, which labels its targets with "
            f"{MANAGED_BY_LABEL}={home}. The guard needs the profile OpenShift or ArgoCDOperator for that",
        )


def _holdings(survey: Survey, namespace: str) -> tuple[Holding, ...]:
    def rbac_in(place: str | None) -> RbacObjects:
        return RbacObjects(each for each in survey.rbac if each["metadata"].get("namespace") == place)

    return holdings(rbac_in(namespace), rbac_in(None))
