"""Reads what the checks of ``doctor`` need. All requests are reads, access reviews, or dry runs."""

import base64
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final
from urllib.parse import quote

from pydantic import ValidationError

from lockflight.adapters import network
from lockflight.api.common import API_VERSION, ENVIRONMENT_LABEL, GROUP, STACK_LABEL, TIER_LABEL
from lockflight.api.deployer import DeployerType
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.builders.release_spec import merged
from lockflight.cli.app import App
from lockflight.cli.client import Api
from lockflight.cli.doctor.deployers import tool_targets
from lockflight.cli.doctor.registries import probe_registries, registry_urls
from lockflight.cli.doctor.tool_settings import SettingsReader
from lockflight.insight.doctor.pods import sample_pods
from lockflight.insight.doctor.survey import ChartValues, DryRun, Survey, ToolTarget, installed_values
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError, UnreachableError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import first_problem, list_all, missing_operator
from lockflight.operations.releases.builds import list_present
from lockflight.policy.audit.backup.orders import BACKUP_ANSWER, parse_answer
from lockflight.policy.audit.limits.report import ANNOTATION, LEASE, parse_limits_report
from lockflight.policy.targets.deployers.application_sets import APPLICATION_SET, generating_set
from lockflight.policy.targets.deployers.argocd import APPLICATION
from lockflight.policy.targets.deployers.objects import Site

_RBAC: Final = "rbac.authorization.k8s.io"
_ADMISSION: Final = "admissionregistration.k8s.io"
_TO_INSTALL: Final = (
    ("create", "apiextensions.k8s.io", "customresourcedefinitions"),
    ("create", _ADMISSION, "validatingadmissionpolicies"),
    ("create", _RBAC, "clusterrolebindings"),
    ("escalate", _RBAC, "clusterroles"),
    ("create", "", "namespaces"),
)
_TO_OPERATE: Final = (
    ("watch", GROUP, "promotions"),
    ("create", GROUP, "promotions"),
    ("watch", "", "namespaces"),
    ("list", _RBAC, "rolebindings"),
    ("list", _ADMISSION, "validatingadmissionpolicies"),
    ("create", "authorization.k8s.io", "subjectaccessreviews"),
)


@dataclass(slots=True)
class _Reader:
    """Remembers what the caller may not read, so that the other checks still run."""

    api: Api
    unread: list[str] = field(default_factory=list)

    def one(self, path: str) -> Manifest:
        """An object or a list; empty if it does not exist or is refused."""
        try:
            return self.api.read(path)
        except ForbiddenError:
            self.unread.append(path.partition("?")[0].split("/v1/")[-1])
        except NotFoundError:
            pass
        return {}

    def may(self, user: str, attributes: Mapping[str, str]) -> bool:
        """Whether the user has a right; also True if the caller may not ask."""
        try:
            answer = self.api.review("SubjectAccessReview", {"user": user, "resourceAttributes": attributes})
        except ForbiddenError:
            self.unread.append(f"the rights of {user}")
            return True
        return bool(answer.get("status", {}).get("allowed"))

    def all(self, path: str) -> list[Manifest]:
        """The objects of a list, each with its kind."""
        answer = self.one(path)
        return [{"kind": answer["kind"].removesuffix("List"), **item} for item in answer.get("items") or ()]


def take_survey(
    app: App, root: str, planned: Mapping[str, Any], registries: Sequence[str], namespaces: Sequence[str]
) -> Survey:
    """Read the cluster. ``planned`` are chart values on top of the installed ones. Raises CliError."""
    api, reader, in_root = app.api, _Reader(app.api), f"namespaces/{quote(root, safe='')}"
    git_version = api.read("/version")["gitVersion"]
    groups = [group["name"] for group in api.read("/apis")["groups"]]
    deployment = reader.one(f"/apis/apps/v1/{in_root}/deployments/lockflight")
    account = deployment["spec"]["template"]["spec"]["serviceAccountName"] if deployment else ""
    chart = _chart_values(reader, in_root, deployment, account, planned)
    environments, releases = _own_objects(app, reader) if GROUP in groups else ((), ())
    labels = {
        each["metadata"]["name"]: each["metadata"]["labels"]
        for each in reader.all(f"/api/v1/namespaces?labelSelector={STACK_LABEL},{ENVIRONMENT_LABEL}")
    }
    # The guard refuses the caller's pods, also in a dry run.
    unguarded = [name for name, own in labels.items() if own.get(TIER_LABEL) not in chart.guard.tiers("Deny")]
    workloads = [each for kind in ("deployments", "daemonsets") for each in reader.all(f"/apis/apps/v1/{kind}")]
    bundle, bundle_problem = _bundle(reader, in_root, chart)
    targets = {name: (own[STACK_LABEL], own[ENVIRONMENT_LABEL]) for name, own in labels.items()}
    with_tools = _with_settings(reader, tool_targets(reader.one, reader.may, root, environments, releases, targets))
    registries = [*registries, *(target.tool.repository for target in with_tools)]
    urls = registry_urls(registries, releases, chart.get("settings.plainHttpRegistries", ()))
    annotations = reader.one(f"/api/v1/{in_root}").get("metadata", {}).get("annotations") or {}
    limits = reader.one(f"/apis/coordination.k8s.io/v1/{in_root}/leases/{LEASE}") if deployment else {}
    kinds = ("clusterroles", "clusterrolebindings", "roles", "rolebindings")
    return Survey(
        root=root,
        chart=chart,
        git_version=git_version,
        caller=api.whoami().user,
        now=app.now(),
        is_installed=bool(deployment),
        operator_problem=(deployment and missing_operator(app, root)) or "",
        api_groups=groups,
        nodes=reader.all("/api/v1/nodes?limit=20"),
        workloads=workloads,
        webhooks=[
            each["metadata"]["name"] for each in reader.all(f"/apis/{_ADMISSION}/v1/mutatingwebhookconfigurations")
        ],
        rbac=[each for kind in kinds for each in reader.all(f"/apis/{_RBAC}/v1/{kind}")],
        environments=environments,
        releases=releases,
        targets=targets,
        tool_targets=with_tools,
        application_sets=_application_sets(reader, [obj for t in with_tools for obj in t.objects.get(APPLICATION, ())]),
        pods=[_try_pod(api, *sample) for sample in sample_pods(namespaces or unguarded or ["default"], workloads)],
        stamp=_try_stamp(reader, root) if deployment else None,
        missing_rights=_missing_rights(reader, f"system:serviceaccount:{root}:{account}" if account else ""),
        aws_auth=(reader.one("/api/v1/namespaces/kube-system/configmaps/aws-auth").get("data") or {}).get(
            "mapRoles", ""
        ),
        cluster_proxy=reader.one("/apis/config.openshift.io/v1/proxies/cluster")
        if "config.openshift.io" in groups
        else {},
        registries=probe_registries(urls, bundle),
        bundle_problem=bundle_problem,
        unread=reader.unread,
        last_backup=parse_answer(annotations.get(BACKUP_ANSWER, "")),
        limits_report=parse_limits_report(limits.get("metadata", {}).get("annotations", {}).get(ANNOTATION, "")),
    )


def _with_settings(reader: _Reader, targets: Iterable[ToolTarget]) -> list[ToolTarget]:
    """Return the targets, with Argo CD's settings added to those that it deploys."""
    settings, completed = SettingsReader(reader.api), []
    for target in targets:
        site, argo_cd = Site(target.stack, target.environment, target.namespace, "", target.tool), None
        try:
            argo_cd = settings.settings(site) if target.tool.type is DeployerType.ARGO_CD else None
        except ForbiddenError:
            reader.unread.append(f"the settings of Argo CD in {target.tool.home}")
        completed.append(replace(target, argo_cd=argo_cd))
    return completed


def _chart_values(
    reader: _Reader, in_root: str, deployment: Manifest, account: str, planned: Mapping[str, Any]
) -> ChartValues:
    installed = {}
    if deployment:
        policy = reader.one(f"/apis/networking.k8s.io/v1/{in_root}/networkpolicies/lockflight")
        installed = installed_values(
            deployment, reader.one(f"/api/v1/{in_root}/serviceaccounts/{account}"), policy or None
        )
    chart = ChartValues(merged([installed, planned]))
    try:
        chart.validate()
    except ValueError as error:
        problem = first_problem(error) if isinstance(error, ValidationError) else error
        msg = f"the chart's values are invalid: {problem}; correct them with --values"
        raise CliError(msg) from error
    return chart


def _own_objects(app: App, reader: _Reader) -> tuple[Sequence[Environment], Sequence[Release]]:
    try:
        return list_all(app, Environment, None), list_present(app, Release, None)
    except ForbiddenError:
        reader.unread += ("environments", "releases")
        return (), ()


def _application_sets(reader: _Reader, applications: Sequence[Mapping[str, Any]]) -> list[Manifest]:
    owners = {(obj["metadata"]["namespace"], name) for obj in applications if (name := generating_set(obj))}
    root = f"/apis/{APPLICATION_SET.api_version}/namespaces"
    found = (reader.one(f"{root}/{place}/{APPLICATION_SET.plural}/{quote(name, safe='')}") for place, name in owners)
    return list(filter(None, found))


def _bundle(reader: _Reader, in_root: str, chart: ChartValues) -> tuple[str, str]:
    """The certificates of the value ``caBundle``, and why it cannot be used."""
    content, source = chart.get("caBundle.pem", "").encode(), "caBundle.pem"
    if not content and (name := chart.get("caBundle.configMapName")):
        key = chart.get("caBundle.key", "ca-bundle.crt")
        source = f"key {key} of ConfigMap {name}"
        config_map = reader.one(f"/api/v1/{in_root}/configmaps/{quote(name, safe='')}")
        if key in (texts := config_map.get("data") or {}):
            content = texts[key].encode()
        elif key in (binaries := config_map.get("binaryData") or {}):
            content = base64.b64decode(binaries[key])
        else:
            return "", f"{source} does not exist, so the operator's pod cannot start"
    try:
        return network.read_certificates(content, source) if content else "", ""
    except network.NetworkError as error:
        return "", str(error)


def _try_pod(api: Api, namespace: str, subject: str, pod: Mapping[str, Any]) -> DryRun:
    path = f"/api/v1/namespaces/{quote(namespace, safe='')}/pods"
    try:
        return DryRun(namespace, subject, pod, api.dry_run(path, pod))
    except CliError as error:
        return DryRun(namespace, subject, pod, refusal=_refusal(error))


def _try_stamp(reader: _Reader, root: str) -> DryRun | None:
    sent = {
        "apiVersion": API_VERSION,
        "kind": "Environment",
        "metadata": {"name": "lockflight-doctor"},
        "spec": {"tier": "Local"},
    }
    path = f"/apis/{API_VERSION}/namespaces/{quote(root, safe='')}/environments"
    try:
        return DryRun(root, "Environment", sent, reader.api.dry_run(path, sent))
    except ForbiddenError:
        reader.unread.append("a dry run of an Environment")
        return None
    except UnreachableError:
        raise
    except CliError as error:
        return DryRun(root, "Environment", sent, refusal=_refusal(error))


def _refusal(error: CliError) -> str:
    return error.format_message()[:400]


def _missing_rights(reader: _Reader, operator: str) -> list[str]:
    """Return the rights that the operator's account lacks, or before the installation, those the caller lacks."""
    kind, who = ("SubjectAccessReview", {"user": operator}) if operator else ("SelfSubjectAccessReview", {})
    missing = []
    for verb, group, resource in _TO_OPERATE if operator else _TO_INSTALL:
        attributes = {"verb": verb, "group": group, "resource": resource}
        try:
            answer = reader.api.review(kind, {**who, "resourceAttributes": attributes})
        except ForbiddenError:
            reader.unread.append("the operator's rights")
            break
        if not answer.get("status", {}).get("allowed"):
            missing.append(f"{verb} {resource}")
    return missing
