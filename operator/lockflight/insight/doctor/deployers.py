"""Checks for ``lockflight doctor`` that Argo CD or Flux (the "tool") can deploy the environments that name it.

Lockflight deploys through a tool by "pinning": it points the tool's object at the digest of an artifact.
"""

from collections.abc import Iterator
from datetime import timedelta

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.common import find
from lockflight.api.deployer import DeployerType, tool_account
from lockflight.api.environment import Environment
from lockflight.api.schema import at
from lockflight.insight.doctor.installations import installation_findings
from lockflight.insight.doctor.survey import Finding, Level, Survey, ToolTarget, first_few
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.objects import Site, ToolObjects, describe, is_pinned
from lockflight.policy.targets.deployers.settings import judgment
from lockflight.policy.targets.deployers.settings.windows import closure, describe_windows, exempting_command

_CHECK = "deployer"
_PIN_ROLE = "lockflight-pin-"
_UPGRADE_STACK = "apply the stack again, from the chart lockflight-stack with this spec.deployer"


def tools(survey: Survey) -> Iterator[Finding]:
    """Whether each tool can deploy. Nothing for a cluster on which Helm deploys everything."""
    findings = {(f.message, f.fix): f for target in survey.tool_targets for f in _findings(survey, target)}
    yield from findings.values()
    if survey.tool_targets and not findings:
        ready = (f"{target.namespace} ({target.tool.type.product})" for target in survey.tool_targets)
        yield Finding(_CHECK, Level.OK, f"ready to deploy: {first_few(ready)}")
    yield from _other_clusters(survey)
    yield from _unused_roles(survey)


def _unused_roles(survey: Survey) -> Iterator[Finding]:
    """Warn of leftover rights to pin. The stack's chart keeps them for the promotion that switches the deployer."""
    in_use = {target.tool.target_name(target.namespace): target.tool.namespace for target in survey.tool_targets}
    owners = {
        f"{namespace_in(each.namespace)}.{cluster_of(each.namespace)}": (e.metadata.namespace, e.metadata.name)
        for e in survey.environments
        for each in e.status.targets
    } | dict(survey.targets)
    for role in survey.rbac:
        name, place = role["metadata"]["name"], role["metadata"].get("namespace")
        target = name.removeprefix(_PIN_ROLE)
        if role["kind"] != "Role" or target == name or in_use.get(target) == place:
            continue
        environment = _environment(survey, *owners.get(target, ("", "")))
        pending = find(environment.status.conditions, reasons.CONFIGURATION_PENDING) if environment else None
        if pending is not None and pending.status == "False":
            kinds = "role,rolebinding" if target in in_use else "role,rolebinding,clusterrole,clusterrolebinding"
            message = f"{target} has switched to another deployer, so its rights to pin in {place} are no longer needed"
            yield Finding(_CHECK, Level.WARNING, message, f"kubectl -n {place} delete {kinds} {name}")


def _environment(survey: Survey, stack: str, name: str) -> Environment | None:
    return next((e for e in survey.environments if (e.metadata.namespace, e.metadata.name) == (stack, name)), None)


def _upgrade_stack(survey: Survey, target: ToolTarget) -> str:
    environment, tool = _environment(survey, target.stack, target.environment), target.tool
    if environment is None or environment.spec.deployer is not None:
        return _UPGRADE_STACK
    deployer = f'{{type: {tool.type.value}, namespace: {tool.namespace}, repository: "{tool.repository}"}}'
    return (
        f"only the baseline names the deployer, which the chart lockflight-stack cannot see: add deployer: {deployer} "
        f"to the spec of environment {target.environment} in the values of stack {target.stack}, and apply it again"
    )


def _findings(survey: Survey, target: ToolTarget) -> Iterator[Finding]:
    tool, product = target.tool, target.tool.type.product
    if not target.is_installed:
        message = f"{product} is not installed, but deploys environment {target.stack}/{target.environment}"
        yield Finding(_CHECK, Level.PROBLEM, message, "install it, or correct spec.deployer")
        return
    if not target.is_recent:
        yield Finding(
            _CHECK, Level.PROBLEM, f"{product} is too old", f"upgrade it to {tool.type.oldest_version} or later"
        )
        return
    yield from _settings(survey, target)
    if target.missing_rights:
        message = f"rights are missing: {first_few(target.missing_rights)}"
        yield Finding(_CHECK, Level.PROBLEM, message, _upgrade_stack(survey, target))
    yield from _account(target)
    yield from _objects(survey, target)
    yield from installation_findings(survey, target)


def rights_at(site: Site) -> Iterator[tuple[str, dict[str, str]]]:
    """Users, and a sample of what each of them has to be allowed in the tool's cluster."""
    tool = site.tool
    for kind in argocd.KINDS if tool.type is DeployerType.ARGO_CD else flux.KINDS:
        group = kind.api_version.partition("/")[0]
        for verb in ("list", "patch"):
            yield site.pin_user, {"verb": verb, "group": group, "resource": kind.plural, "namespace": tool.namespace}
    if not tool.is_central:
        account = f"system:serviceaccount:{tool.home}:{tool_account(site.namespace)}"
        yield account, {"verb": "patch", "group": "", "resource": "secrets", "namespace": site.namespace}


def _settings(survey: Survey, target: ToolTarget) -> Iterator[Finding]:
    site = target.site()
    found: list[ToolObjects] = [argocd.Application(site, obj) for obj in target.objects.get(argocd.APPLICATION, ())]
    found += (flux.Kustomization(site, obj, {}) for obj in target.objects.get(flux.KUSTOMIZATION, ()))
    judged = judgment.judge(site, target.argo_cd, found)
    for flaw in judged.flaws:
        yield Finding(_CHECK, Level.WARNING if flaw in judged.warnings else Level.PROBLEM, flaw.message, flaw.fix)
    if (closed := closure(judged.windows, survey.now, timedelta())) is not None:
        until = f"until {format_utc(closed.opens)}" if closed.opens else "and no opening is in sight"
        message = f"{describe_windows(closed.windows)} block syncs to {target.namespace} now, {until}"
        fix = f"run {exempting_command(closed.windows)}"
        yield Finding(_CHECK, Level.WARNING if closed.opens else Level.PROBLEM, message, fix)


def _other_clusters(survey: Survey) -> Iterator[Finding]:
    """Yield the problems that environments' conditions report for other clusters, which only the operator reads."""
    checked = {(each.stack, each.environment, cluster_of(each.namespace)) for each in survey.tool_targets}
    for environment in survey.environments:
        meta = environment.metadata
        if all((meta.namespace, meta.name, each.cluster) in checked for each in environment.by_cluster()):
            continue
        for kind, level in ((reasons.DEPLOYER_READY, Level.PROBLEM), (reasons.SELF_HEALING, Level.WARNING)):
            if (found := find(environment.status.conditions, kind)) is not None and found.status == "False":
                yield Finding(_CHECK, level, f"environment {meta.namespace}/{meta.name}: {found.message}")


def _account(target: ToolTarget) -> Iterator[Finding]:
    account = target.tool.project(target.namespace)
    for kind, field in ((argocd.APPLICATION, "project"), (flux.KUSTOMIZATION, "serviceAccountName")):
        for obj in target.objects.get(kind, ()):
            if is_pinned(obj) and at(obj, "spec", field) != account:
                message = f"{describe(kind, obj)} is pinned, but deploys with another account"
                yield Finding(_CHECK, Level.PROBLEM, message, f"set spec.{field} to {account}")


def _objects(survey: Survey, target: ToolTarget) -> Iterator[Finding]:
    """Check the tool's objects for the components of each application's newest release, if there is one."""
    find_objects = argocd.find if target.tool.type is DeployerType.ARGO_CD else flux.find
    newest = {
        release.spec.application: release
        for release in sorted(survey.releases, key=lambda release: release.metadata.creation_timestamp or survey.now)
        if release.metadata.namespace == target.stack and release.spec.application in target.applications
    }
    for application, release in newest.items():
        for part in release.spec.parts(target.environment):
            found = find_objects(target.site(part.helm_release(application)), target.objects)
            problem = found if isinstance(found, PlanProblem) else found.problem()
            if problem is None and isinstance(found, argocd.Application):
                problem = found.delivery_problem()
            if problem is not None:
                yield Finding(_CHECK, Level.PROBLEM, problem.message)
    if not newest and not all(target.objects.values()):
        message = f"{target.tool.type.product} has no objects for {target.namespace} yet"
        fix = "create what lockflight stack tool-objects --stack-values FILE prints"
        yield Finding(_CHECK, Level.WARNING, message, fix)
