"""Checks the cluster for ``lockflight doctor``: its version, the operator, the platform, and other controllers.

The guard refuses writers that it does not know. A "profile" names those of a platform or add-on, such as OpenShift, so
the checks look for signs of platforms whose profile is not turned on.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final

from lockflight.admission.writers import Guard
from lockflight.api.common import CREATOR_ANNOTATION, Manifest, find, listed
from lockflight.api.environment_rules import AccessLevel
from lockflight.api.profiles import Profile
from lockflight.api.reasons import APPROVED
from lockflight.insight.doctor.survey import Finding, Level, Survey, first_few
from lockflight.policy.targets.access.profiles import PROFILES
from lockflight.policy.targets.access.rbac import access_level, binding_subjects, role_rules

_OLDEST: Final = (1, 31)
_FIRST_WITH_MUTATING_POLICIES: Final = (1, 36)
_BUILT_IN_BINDING: Final = "kubernetes.io/bootstrapping"
_READS: Final = frozenset({"get", "list", "watch"})


def version(survey: Survey) -> Iterator[Finding]:
    """Whether the server is supported, and whether something fills in creators and approvers."""
    name = f"Kubernetes {survey.git_version}"
    found = re.match(r"v?(\d+)\.(\d+)", survey.git_version)
    if found is None:
        yield Finding("version", Level.WARNING, f"{name} has no version number", "check that it is 1.31 or later")
        return
    minor = int(found[1]), int(found[2])
    needs_webhook = minor < _FIRST_WITH_MUTATING_POLICIES
    if minor < _OLDEST:
        yield Finding("version", Level.PROBLEM, f"{name} is not supported", "upgrade the cluster to 1.31 or later")
    elif survey.stamp is not None and not _has_creator(survey.stamp.admitted):
        yield _not_stamped(survey, name, needs_webhook=needs_webhook)
    elif needs_webhook and survey.chart.get("admission.webhook.enabled") is False:
        message = f"{name} needs Lockflight's webhook for approvals and for releases from Git, but it is turned off"
        yield Finding("version", Level.PROBLEM, message, "remove admission.webhook.enabled from the values")
    elif needs_webhook and _autopilot_refuses_webhook(survey):
        message = "GKE Autopilot refuses webhooks for all resources, like the one that marks emergency access"
        values = {"admission": {"webhook": {"markBreakGlass": False}}}
        yield Finding("version", Level.PROBLEM, message, "turn off admission.webhook.markBreakGlass", values)
    elif needs_webhook:
        state = "which answers" if survey.stamp else "which the chart installs"
        yield Finding("version", Level.OK, f"{name} needs Lockflight's webhook, {state}")
    else:
        yield Finding("version", Level.OK, name)


def _autopilot_refuses_webhook(survey: Survey) -> bool:
    is_autopilot = any(node["metadata"]["name"].startswith("gk3-") for node in survey.nodes)
    is_marking = survey.chart.get("admission.webhook.markBreakGlass", default=True)
    return is_autopilot and is_marking and not survey.is_installed


def _has_creator(obj: Manifest | None) -> bool:
    return obj is not None and CREATOR_ANNOTATION in (obj["metadata"].get("annotations") or {})


def _not_stamped(survey: Survey, name: str, *, needs_webhook: bool) -> Finding:
    refusal = survey.stamp.refusal if survey.stamp else ""
    message = f"{name} does not fill in who creates or approves an object{f' ({refusal})' if refusal else ''}"
    if not needs_webhook:
        fix = "upgrade the chart with admission.enabled=true, which installs the mutating policies"
    elif "lockflight-stamps" not in survey.webhooks:
        fix = "upgrade the chart without admission.webhook.enabled=false, which installs the webhook"
    else:
        fix = (
            f"the webhook does not answer: kubectl -n {survey.root} describe deployment lockflight-webhook. If the API "
            "server cannot reach pods, as on EKS with an overlay network, set admission.webhook.hostNetwork and "
            "another port. Pod Security refuses such pods, so first let it only warn of privileged pods there: kubectl "
            f"label --overwrite namespace {survey.root} pod-security.kubernetes.io/enforce=privileged "
            "pod-security.kubernetes.io/warn=restricted"
        )
    return Finding("version", Level.PROBLEM, message, fix)


def operator(survey: Survey) -> Iterator[Finding]:
    """Whether an installed operator runs."""
    if not survey.is_installed:
        yield Finding("operator", Level.OK, f"not installed in {survey.root} yet")
    elif survey.operator_problem:
        fix = f"kubectl -n {survey.root} describe deployment lockflight"
        yield Finding("operator", Level.PROBLEM, survey.operator_problem, fix)
    else:
        yield Finding("operator", Level.OK, f"runs in {survey.root}")


def unapproved_rules(survey: Survey) -> Iterator[Finding]:
    """The environments and baselines of which no approved version is in force. That is usual right after the setup."""
    names = [
        f"{each.metadata.namespace}/{each.metadata.name}"
        for each in survey.environments
        if each.status.in_force is None and (approved := find(each.status.conditions, APPROVED))
        if approved.status == "False"
    ]
    if names:
        message = f"nothing is deployed under these environments until their rules are approved: {listed(names)}"
        yield Finding("rules", Level.WARNING, message, "their approvers run: lockflight -n NAMESPACE process approve")


def profiles(survey: Survey) -> Iterator[Finding]:
    """Whether the guard knows the platform and the add-ons that the cluster shows signs of."""
    guard, detected = survey.chart.guard, detected_profiles(survey)
    if missing := [name for name in detected if name not in guard.platforms]:
        yield Finding(
            "platform",
            Level.PROBLEM,
            f"{', '.join(f'{name} ({detected[name]})' for name in missing)}: without their profiles, the guard refuses "
            "what they write in UAT and Production, and what they add to pods fails promotions",
            "add them to guard.platforms",
            {"guard": {"platforms": [*guard.platforms, *missing]}},
        )
    else:
        yield Finding("platform", Level.OK, f"profiles for {', '.join(detected)}" if detected else "needs no profile")
    for name in detected:
        profile = PROFILES[name]
        expected = guard.namespaces.get(name, profile.namespace)
        if actual := _other_namespace(profile.moved_to(expected), survey.workloads):
            message = f"{name} runs in {actual}, but its profile is for {expected}"
            values = {"guard": {"namespaces": {name: actual}}}
            yield Finding("platform", Level.PROBLEM, message, "set guard.namespaces", values)


def detected_profiles(survey: Survey) -> dict[str, str]:
    """The built-in profiles that fit the cluster, each with the first sign of it."""
    labels = {key for node in survey.nodes for key in node["metadata"].get("labels") or ()}
    providers = {node.get("spec", {}).get("providerID", "") for node in survey.nodes}
    workloads = {workload["metadata"]["name"] for workload in survey.workloads}
    detected = {}
    for name, profile in PROFILES.items():
        signs = profile.signs
        for what, patterns, seen in (
            ("version", signs.git_versions, {survey.git_version}),
            ("workload", signs.workloads, workloads),
            ("API", signs.api_groups, survey.api_groups),
            ("node label", signs.node_labels, labels),
            ("node", signs.provider_ids, providers),
            ("webhook", signs.webhooks, survey.webhooks),
        ):
            if matches := _matching(patterns, seen):
                detected[name] = f"{what} {matches[0]}"
                break
    return detected


def advised_guard(survey: Survey) -> Guard:
    """The guard with the detected profiles, so that other checks do not repeat what these are going to fix."""
    guard = survey.chart.guard
    return guard.model_copy(update={"platforms": tuple(dict.fromkeys((*guard.platforms, *detected_profiles(survey))))})


def _matching(patterns: Sequence[str], names: Iterable[str]) -> list[str]:
    return sorted(name for name in names if any(fnmatchcase(name, pattern) for pattern in patterns))


def _other_namespace(profile: Profile, workloads: Sequence[Manifest]) -> str:
    """Where the add-on runs if that is one namespace, and none that the profile's lines name."""
    actual = {
        workload["metadata"]["namespace"]
        for workload in workloads
        if _matching(profile.signs.workloads, [workload["metadata"]["name"]])
    }
    named = {line.split(":")[1] for line in profile.lines if line.startswith("serviceaccount:")}
    return actual.pop() if profile.namespace and len(actual) == 1 and not actual & named else ""


def other_controllers(survey: Survey) -> Iterator[Finding]:
    """Service accounts that may write in every namespace, and that no profile accounts for."""
    expected = advised_guard(survey)
    known = expected.subjects()
    homes = {survey.root, *(profile.namespace for profile in expected.active_profiles())} - {"kube-system"}
    rules_of = role_rules((), survey.rbac)
    unknown = sorted(
        f"{subject.namespace}/{subject.name}"
        for binding in survey.rbac
        if binding["kind"] == "ClusterRoleBinding"
        and _BUILT_IN_BINDING not in (binding["metadata"].get("labels") or {})
        and _writes_in_namespaces(rules_of(binding))
        for subject in binding_subjects(binding)
        if subject.kind == "ServiceAccount"
        and subject.key not in known
        and subject.namespace not in homes
        # OpenShift's many operators have wide roles, but work in their own namespaces.
        and not ("OpenShift" in expected.platforms and subject.namespace.startswith("openshift-"))
    )
    if unknown:
        yield Finding(
            "controllers",
            Level.WARNING,
            f"{first_few(unknown)} may write in every namespace, which the guard will refuse in UAT and Production",
            "if they need to, set guard.enforcement to Audit, and see: lockflight guard try NAMESPACE",
        )
    else:
        yield Finding("controllers", Level.OK, "all that may write in every namespace have a profile")


def _writes_in_namespaces(rules: Iterable[Manifest]) -> bool:
    level = access_level({**rule, "verbs": set(rule.get("verbs") or ()) - _READS} for rule in rules)
    return level is not None and level is not AccessLevel.VIEW
