"""Finds the settings of Argo CD or Flux (the "tool") that would bypass the gates or stall a deployment.

For example, with impersonation off, Argo CD applies with its own account instead of the target's. Each flaw comes with
its fix and its effect, from a warning to stopping even rollbacks. The gate Binding, the Environment's conditions, and
``lockflight doctor`` all use this judgment. Paths such as util/settings/… are files in Argo CD's source.
"""

import json
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum, auto
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import IN_CLUSTER, tool_account
from lockflight.api.next_steps import PLATFORM_TEAM
from lockflight.api.schema import at, text_at
from lockflight.policy.plans.model import Advice, PlanProblem
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.objects import Site, ToolObjects, describe
from lockflight.policy.targets.deployers.settings.installation import CONFIG, RBAC_CONFIG, ArgoSettings, listed_in
from lockflight.policy.targets.deployers.settings.patterns import ANY_TEXT, glob
from lockflight.policy.targets.deployers.settings.rbac import OWN_POLICY, missing_denials
from lockflight.policy.targets.deployers.settings.windows import (
    Windows,
    describe_windows,
    exempting_command,
    strict_windows,
    windows_for,
)

IMPERSONATION: Final = "application.sync.impersonation.enabled"

_ENFORCED: Final = "application.sync.impersonation.enforced"
_LABEL_KEY: Final = "application.instanceLabelKey"
_INSTANCE_LABEL: Final = "app.kubernetes.io/instance"
_HARMLESS_LABEL: Final = "argocd.argoproj.io/instance"
_EXCLUSIONS: Final = "resource.exclusions"
_INCLUSIONS: Final = "resource.inclusions"
_ALWAYS_EXCLUDED: Final = (
    {"apiGroups": ["events.k8s.io", "metrics.k8s.io"]},
    {"apiGroups": [""], "kinds": ["Event"]},
    {"apiGroups": ["coordination.k8s.io"], "kinds": ["Lease"]},
)
_MAX_TEXT: Final = 3500
"""A message in a status has at most 4096 characters."""


class Effect(IntEnum):
    """Which promotions a flawed setting keeps from starting. Each effect includes those before it."""

    WARNS = auto()
    STOPS_ORDINARY_DEPLOYMENTS = auto()
    """An approved emergency starts all the same, because nothing is known to be wrong."""
    STOPS_DEPLOYMENTS = auto()
    STOPS_EVERYTHING = auto()
    """A rollback would not work either."""


@dataclass(frozen=True, slots=True)
class FlawedSetting:
    """A setting that needs attention."""

    effect: Effect
    reason: str
    message: str
    fix: str
    advice: Advice | None = None
    """The fix as data, if it is one command."""

    @property
    def problem(self) -> PlanProblem:
        """The flaw as what keeps a promotion from starting."""
        if self.advice is None:
            return PlanProblem(self.reason, str(self))
        return PlanProblem.advising(self.reason, self.message, self.advice)

    def __str__(self) -> str:
        text = f"{self.message}: {self.fix}"
        return text if len(text) <= _MAX_TEXT else f"{self.message[:_MAX_TEXT]}: lockflight doctor prints the fix"


@dataclass(frozen=True, slots=True)
class SettingsJudgment:
    """The flaws in the tool's settings for one target. It does not depend on the time."""

    flaws: tuple[FlawedSetting, ...] = ()
    windows: tuple[Windows, ...] = ()
    """For each Application, the sync windows that apply to it."""

    def stopping(self, mildest: Effect = Effect.STOPS_ORDINARY_DEPLOYMENTS) -> list[FlawedSetting]:
        """The flaws that close the gate, given the mildest effect that does."""
        return [each for each in self.flaws if each.effect >= mildest]

    @property
    def warnings(self) -> list[FlawedSetting]:
        """The flaws that stop nothing."""
        return [each for each in self.flaws if each.effect is Effect.WARNS]


def judge(
    site: Site,
    settings: ArgoSettings | FlawedSetting | None,
    found: Sequence[ToolObjects],
    applied: Sequence[Manifest] = (),
) -> SettingsJudgment:
    """Judge the tool of a target. ``site`` is that of any of its components, and ``found`` are their objects.

    ``settings`` is a flaw if they cannot be read, and None for Flux, whose options cannot change what a pinned object
    does. ``applied`` is what the tool is to apply, if that is known.
    """
    flaws = [settings] if isinstance(settings, FlawedSetting) else []
    windows: tuple[Windows, ...] = ()
    applications = [each.obj for each in found if isinstance(each, argocd.Application)]
    if isinstance(settings, ArgoSettings):
        flaws += _installation(site, settings, applied)
        flaws += (flaw for each in applications for flaw in _respected_ignore_rules(each, settings))
        try:
            windows = tuple(dict.fromkeys(windows_for(each, settings.projects) for each in applications))
        except ValueError as error:
            flaws.append(_misconfigured(f"{error}, so Argo CD blocks every sync", "correct or remove that window"))
    if strict := strict_windows(windows):
        message = f"at times, {describe_windows(strict)} hold up deployments and rollbacks"
        fix = f"to leave that to Lockflight's freezes, run {exempting_command(strict)}"
        flaws.append(FlawedSetting(Effect.WARNS, reasons.SYNC_WINDOW_CLOSED, message, fix))
    flaws += (flaw for each in applications for flaw in _self_healing(each))
    flaws += (flaw for each in found if isinstance(each, flux.Kustomization) for flaw in _kustomization(each.obj))
    return SettingsJudgment(tuple(dict.fromkeys(flaws)), windows)


def unreadable(site: Site, cause: str, root: str = "") -> FlawedSetting:
    """The settings cannot be read, which holds up nothing urgent. ``root`` is given if rights are missing."""
    fix, advice = "they are read again every 30 seconds", None
    if root:
        where = f" in cluster {site.tool_cluster}" if site.tool_cluster else ""
        command = f"helm upgrade {site.stack} charts/lockflight-stack -n {root} --reset-then-reuse-values"
        fix = f"the platform team upgrades the stack's chart{where}: {command}"
        advice = Advice(PLATFORM_TEAM, f"upgrade the stack's chart{where}", command)
    message = f"the settings of {site.tool.type.product} in {site.tool.home} cannot be read ({cause})"
    return FlawedSetting(Effect.STOPS_ORDINARY_DEPLOYMENTS, reasons.TOOL_UNREADABLE, message, fix, advice)


def _misconfigured(message: str, fix: str, effect: Effect = Effect.STOPS_EVERYTHING) -> FlawedSetting:
    return FlawedSetting(effect, reasons.TOOL_MISCONFIGURED, message, fix)


def _installation(site: Site, settings: ArgoSettings, applied: Sequence[Manifest]) -> Iterator[FlawedSetting]:
    home = site.tool.home
    if not settings.config:
        yield _misconfigured(
            f"ConfigMap {home}/{CONFIG} does not exist, so Argo CD is not in {home}, or its impersonation is off",
            "name its namespace in spec.deployer, such as openshift-gitops",
        )
    elif settings.data.get(IMPERSONATION) != "true":
        yield _misconfigured(
            f"impersonation is off in ConfigMap {home}/{CONFIG}, so Argo CD applies with its own account",
            f'give all other AppProjects destinationServiceAccounts, or set {_ENFORCED}: "false" (3.5), then '
            + _setting_command(settings, IMPERSONATION, "true"),
        )
    yield from _account(site, settings)
    yield from _server(site, settings)
    yield from _tracking(site, settings, applied)
    yield from _exclusions(site, settings, applied)


def _account(site: Site, settings: ArgoSettings) -> Iterator[FlawedSetting]:
    """Yield a flaw unless the project's first matching entry names our account. See util/settings/impersonation.go."""
    wanted = f"{site.tool.account_namespace(site.namespace)}:{tool_account(site.namespace)}"
    is_enforced = settings.data.get(_ENFORCED) != "false"
    server, named, is_decided = _destination_server(site), set(), False
    for entry in (e for each in settings.projects for e in at(each, "spec", "destinationServiceAccounts") or ()):
        servers, namespaces = glob(text_at(entry, "server")), glob(text_at(entry, "namespace"))
        if not is_decided and servers.may_match(server) and namespaces.may_match(namespace_in(site.namespace)):
            named.add(entry.get("defaultServiceAccount"))
            is_decided = servers.covers(server) and namespaces.matches(namespace_in(site.namespace))
    if named == {wanted} and (is_decided or is_enforced):
        return
    message = f"AppProject {site.tool.home}/{site.project} is missing, or does not name the account {wanted}"
    if settings.project and not is_decided and not is_enforced:
        message += ", so Argo CD would apply with its own"
    yield _misconfigured(message, "apply the stack again, from the chart lockflight-stack with this spec.deployer")


def _destination_server(site: Site) -> str:
    """Return the destination's server. For a named cluster, only a Secret of Argo CD has it, so it may be any."""
    return site.tool.application_destination.get("server", ANY_TEXT) if site.tool.is_central else IN_CLUSTER


def _server(site: Site, settings: ArgoSettings) -> Iterator[FlawedSetting]:
    """Yield a flaw if users of Argo CD's API server could edit the target through it. Its terminal does not count.

    See ``getApplicationClusterConfig`` in server/application/application.go.
    """
    if not (settings.impersonating_server and settings.project):
        return
    rbac = settings.rbac.get("data") or {}
    if missing := missing_denials(rbac, settings.data, settings.project):
        home, kept = site.tool.home, rbac.get(OWN_POLICY, "").splitlines()
        rules = "\n".join([*kept, *(line for lines in missing.values() for line in lines)])
        yield FlawedSetting(
            Effect.STOPS_DEPLOYMENTS,
            reasons.TOOL_BYPASSES_GATES,
            f"Argo CD's server ({home}/{settings.impersonating_server}) may impersonate "
            f"{tool_account(site.namespace)}, so from Argo CD 3.5 on, {join_names(missing, 5)} can edit and delete "
            f"objects in {site.namespace} past all gates",
            f"to deny that, run {_patch_command(home, 'configmap', RBAC_CONFIG, {'data': {OWN_POLICY: rules}})}",
        )


def _tracking(site: Site, settings: ArgoSettings, applied: Sequence[Manifest]) -> Iterator[FlawedSetting]:
    """Yield a flaw if Argo CD's tracking would overwrite a label of the release. See util/argo/resource_tracking.go."""
    method, key = settings.data.get("application.resourceTrackingMethod"), settings.data.get(_LABEL_KEY)
    key = key or _INSTANCE_LABEL
    is_taken = key == _INSTANCE_LABEL or any(at(obj, "metadata", "labels", key) for obj in applied)
    if method in ("label", "annotation+label") and is_taken:
        yield _misconfigured(
            f"Argo CD in {site.tool.home} tracks objects by {method}, and so overwrites the label {key} of a release",
            "track by annotation, or with another label, which all its Applications get at their next sync: "
            + _setting_command(settings, _LABEL_KEY, _HARMLESS_LABEL),
            Effect.STOPS_DEPLOYMENTS,
        )


def _exclusions(site: Site, settings: ArgoSettings, applied: Sequence[Manifest]) -> Iterator[FlawedSetting]:
    """Yield a flaw if Argo CD would silently skip kinds of the release. See util/settings/resources_filter.go."""
    place, server = f"ConfigMap {site.tool.home}/{CONFIG}", _destination_server(site)
    kinds = {(text_at(obj, "apiVersion").rpartition("/")[0], text_at(obj, "kind")) for obj in applied}
    try:
        excluded, included = (_for_server(listed_in(settings.config, k), server) for k in (_EXCLUSIONS, _INCLUSIONS))
        skipped = sorted(
            kind
            for group, kind in kinds
            if _names(group, kind, (*_ALWAYS_EXCLUDED, *excluded)) or (included and not _names(group, kind, included))
        )
    except (ValueError, TypeError) as error:
        message = f"{_EXCLUSIONS} or {_INCLUSIONS} in {place} cannot be read ({error})"
        yield _misconfigured(message, "correct it", Effect.STOPS_DEPLOYMENTS)
        return
    if skipped:
        yield _misconfigured(
            f"Argo CD would leave out every {join_names(skipped, 5)} of the release",
            f"change {_EXCLUSIONS} or {_INCLUSIONS} in {place}, or create a release without them",
            Effect.STOPS_DEPLOYMENTS,
        )


def _for_server(filters: Sequence[Manifest], server: str) -> list[Manifest]:
    return [each for each in filters if any(glob(pattern).covers(server) for pattern in each.get("clusters") or ["*"])]


def _names(group: str, kind: str, filters: Sequence[Manifest]) -> bool:
    return any(
        any(glob(pattern or "").matches(group) for pattern in each.get("apiGroups") or ["*"])
        and {"*", kind} & set(each.get("kinds") or ["*"])
        for each in filters
    )


def _respected_ignore_rules(application: Manifest, settings: ArgoSettings) -> Iterator[FlawedSetting]:
    option = "RespectIgnoreDifferences=true"
    has_rules = at(application, "spec", "ignoreDifferences") or any(
        key.startswith("resource.customizations.ignoreDifferences.") for key in settings.data
    )
    if has_rules and option in (at(application, "spec", "syncPolicy", "syncOptions") or ()):
        message = f"{describe(argocd.APPLICATION, application)} has {option}, so no release changes an ignored field"
        yield _misconfigured(message, "remove that option, and leave those fields out of the chart", Effect.WARNS)


def _self_healing(application: Manifest) -> Iterator[FlawedSetting]:
    """Warn if self-healing is off. Argo CD's button Rollback switches it off before the rollback is refused."""
    automated = at(application, "spec", "syncPolicy", "automated")
    if not at(automated, "selfHeal") or at(automated, "enabled") is False:
        namespace, name = text_at(application, "metadata", "namespace"), text_at(application, "metadata", "name")
        patch = {"spec": {"syncPolicy": {"automated": {"enabled": None, "prune": True, "selfHeal": True}}}}
        yield FlawedSetting(
            Effect.WARNS,
            reasons.SELF_HEALING_OFF,
            f"{describe(argocd.APPLICATION, application)} does not heal itself, as after Argo CD's button Rollback",
            f"run {_patch_command(namespace, 'applications.argoproj.io', name, patch)}",
        )


def _kustomization(obj: Manifest) -> Iterator[FlawedSetting]:
    consequences = {
        "dependsOn": "so Flux holds up deployments and rollbacks while one of those is not ready",
        "ignore": "so Flux does not correct those fields",
    }
    for field, consequence in consequences.items():
        if at(obj, "spec", field):
            message = f"{describe(flux.KUSTOMIZATION, obj)} has spec.{field}, {consequence}"
            yield _misconfigured(message, "remove it, unless that is intended", Effect.WARNS)


def _setting_command(settings: ArgoSettings, key: str, value: str) -> str:
    """How to set a key of argocd-cm so that it lasts: the Argo CD operator and Helm overwrite that ConfigMap."""
    metadata = settings.config["metadata"]
    namespace = text_at(metadata, "namespace")
    for owner in metadata.get("ownerReferences") or ():
        if owner.get("kind") == "ArgoCD":
            return f"run {_patch_command(namespace, 'argocd', owner['name'], {'spec': {'extraConfig': {key: value}}})}"
    command = f"run {_patch_command(namespace, 'configmap', CONFIG, {'data': {key: value}})}"
    if at(metadata, "labels", "app.kubernetes.io/managed-by") == "Helm":
        return f"set it in configs.cm of Argo CD's chart, and until its next upgrade, {command}"
    return command


def _patch_command(namespace: str, resource: str, name: str, patch: dict[str, Any]) -> str:
    text = json.dumps(patch, separators=(",", ":"))
    return f"kubectl -n {namespace} patch {resource} {shlex.quote(name)} --type=merge -p {shlex.quote(text)}"
