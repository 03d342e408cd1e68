"""Checks that a cluster still has Lockflight's admission policies exactly as they were shipped.

Those policies keep people from forging approvals or editing production by hand, so the operator compares their digests
regularly and reports any that is missing or modified. An API server can also load policies from files, which its API
does not show. It then reports one digest for all of them. A "stamp" is a policy or webhook that notes who wrote a
field.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.common import GROUP, STAMP_WEBHOOK, STATIC_POLICY, STATIC_SUFFIX
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import PolicyTampered
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.model import Advice

POLICY_KINDS: Final = (
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
)
_MUTATORS: Final = ("MutatingAdmissionPolicy", "MutatingWebhookConfiguration")
# Defaults of the API server, which mean the same as an absent field.
_DEFAULTS: Final[Mapping[str, tuple[Any, ...]]] = {
    "namespaceSelector": ({},),
    "objectSelector": ({},),
    "scope": ("*",),
    "matchPolicy": ("Equivalent",),
    "failurePolicy": ("Fail",),
}
# API groups of the objects that deployers apply, and of Lockflight's own objects.
_GUARDED_GROUPS: Final = frozenset({GROUP, "", "apps", "batch", "rbac.authorization.k8s.io", "*"})

Names = tuple[str, str]
"""Kind and name of a cluster-scoped object."""


@dataclass(frozen=True, slots=True)
class StaticPolicies:
    """Digests of the policies that the API server loaded from files; empty where there are none."""

    validating: str = ""
    mutating: str = ""


NO_FILES: Final = StaticPolicies()


@dataclass(frozen=True, slots=True)
class PolicyComparison:
    """Policies that differ from the shipped ones, and other policies that may modify Lockflight's objects."""

    differences: tuple[str, ...] = ()
    other_mutators: tuple[str, ...] = ()
    subjects: Mapping[str, Names] = frozendict()
    """What each difference is about."""


@dataclass(frozen=True, slots=True)
class AdmissionStatus:
    """The result of the last self-test for one promotion."""

    problems: tuple[str, ...] = ()
    """Failed checks: admission control is not reliable."""
    unknown: tuple[str, ...] = ()
    """Checks that could not be run."""
    other_mutators: tuple[str, ...] = ()
    """Other policies and webhooks that may modify Lockflight's objects."""
    outdated: bool = False
    """Whether a target cluster has the unmodified policies of the previous release."""
    fixes: tuple[Advice, ...] = ()
    """What to do about the problems in target clusters."""


def joined(*results: AdmissionStatus) -> AdmissionStatus:
    """All results together."""
    return AdmissionStatus(
        problems=tuple(text for each in results for text in each.problems),
        unknown=tuple(text for each in results for text in each.unknown),
        other_mutators=tuple(dict.fromkeys(text for each in results for text in each.other_mutators)),
        outdated=any(each.outdated for each in results),
        fixes=tuple(dict.fromkeys(fix for each in results for fix in each.fixes)),
    )


def spec_digest(spec: Mapping[str, Any]) -> str:
    """The digest of a policy's or binding's spec, without the API server's defaults."""
    return canonical_digest(_plain(spec))


def policy_digests(objects: Iterable[Mapping[str, Any]], *, stamps: bool) -> Mapping[Names, str]:
    """Spec digests by kind and name. Without ``stamps``, mutating policies are left out: the server has none."""
    return {
        (str(obj["kind"]), str(obj["metadata"]["name"])): spec_digest(obj.get("spec") or {})
        for obj in objects
        if obj.get("kind") in POLICY_KINDS and (stamps or not str(obj["kind"]).startswith("Mutating"))
    }


def stamped_by_webhook(registered: Iterable[Mapping[str, Any]]) -> bool:
    """Whether the chart was installed for a server without mutating policies.

    That stays valid when the cluster is upgraded to Kubernetes 1.36, until the chart is upgraded, too.
    """
    names = [(obj.get("kind", ""), obj["metadata"]["name"]) for obj in registered]
    return ("MutatingWebhookConfiguration", STAMP_WEBHOOK) in names and not any(
        kind.startswith("MutatingAdmissionPolicy") and name.startswith("lockflight-stamp-") for kind, name in names
    )


def static_policies(digests: Mapping[Names, str]) -> StaticPolicies:
    """Return the digests that an API server reports if it loaded exactly these policies from files."""
    validating, mutating = (
        canonical_digest({" ".join(names): digest for names, digest in digests.items() if names[0].startswith(kind)})
        for kind in ("Validating", "Mutating")
    )
    return StaticPolicies(validating, mutating)


def missing_policies(shipped: Mapping[Names, str], registered: Sequence[Mapping[str, Any]]) -> Collection[Names]:
    """Shipped policies and bindings that the API does not show. The API server may have loaded them from files."""
    return shipped.keys() - policy_digests(registered, stamps=True).keys()


def compare_policies(
    shipped: Mapping[Names, str], registered: Sequence[Mapping[str, Any]], static: StaticPolicies = NO_FILES
) -> PolicyComparison:
    """Find missing and modified policies, and others that may modify Lockflight's objects.

    Policies that the API server loaded from files are not missing.
    """
    digests = policy_digests(registered, stamps=True)
    loaded, differences = _compare_files(shipped, digests, static)
    for names in sorted(shipped.keys() - loaded):
        kind, name = names
        if names not in digests:
            differences[f"{kind} {name} is missing"] = names
        elif digests[names] != shipped[names]:
            differences[f"{kind} {name} is {digests[names][:19]}, shipped is {shipped[names][:19]}"] = names
    other_mutators = [
        f"{obj['kind']} {obj['metadata']['name']}"
        for obj in registered
        if obj.get("kind") in _MUTATORS and (obj["kind"], obj["metadata"]["name"]) not in shipped and _reaches(obj)
    ]
    return PolicyComparison(tuple(differences), tuple(sorted(other_mutators)), differences)


def _compare_files(
    shipped: Mapping[Names, str], registered: Mapping[Names, str], static: StaticPolicies
) -> tuple[set[Names], dict[str, Names]]:
    """Return the policies that the API server loaded from files, and what is wrong with those files.

    One digest covers all validating policies, and one all mutating ones. A policy that the API shows as well is left
    out of the result, so that the caller still compares it.
    """
    fakes = {
        f"{kind} {name} was created through the API": (kind, name)
        for kind, name in registered
        if name.endswith(STATIC_SUFFIX)
    }
    if fakes:
        # An old API server permits this, and whoever may create policies could answer in place of the files.
        return set(), fakes
    loaded: set[Names] = set()
    differences = {}
    expected = static_policies(shipped)
    for kind, digest, needed in (
        ("ValidatingAdmissionPolicy", static.validating, expected.validating),
        ("MutatingAdmissionPolicy", static.mutating, expected.mutating),
    ):
        missing = {names for names in shipped.keys() - registered.keys() if names[0].startswith(kind)}
        if not digest or not missing:
            continue
        loaded |= missing
        if digest != needed:
            name, versions = (
                f"{STATIC_POLICY}{STATIC_SUFFIX}",
                f"({digest[:19]}) than this operator needs ({needed[:19]})",
            )
            differences[f"{kind} {name} shows that the API server loaded other policies from files {versions}"] = (
                kind,
                name,
            )
    return loaded, differences


def tampering_entry(subject: Names, problem: str, since: datetime) -> AuditEntry:
    """The audit entry for a problem that began at ``since``. If it returns later, it is recorded again."""
    kind, name = subject
    return AuditEntry(
        AuditAction.POLICY_TAMPERED,
        AuditSubject(kind=kind, namespace="", name=name, uid=canonical_digest([kind, name])[7:47]),
        key=canonical_digest([problem, since.isoformat()])[7:47],
        facts=PolicyTampered(problem=problem).dump(),
    )


def _reaches(mutator: Mapping[str, Any]) -> bool:
    """Whether the rules match API groups that stacks and targets use. Selectors are ignored."""
    spec = mutator.get("spec") or {}
    rules = list((spec.get("matchConstraints") or {}).get("resourceRules") or ())
    for webhook in mutator.get("webhooks") or ():
        rules += webhook.get("rules") or ()
    return any(_GUARDED_GROUPS & set(rule.get("apiGroups") or ()) for rule in rules)


def _plain(value: Any) -> Any:
    """The value without empty fields and defaults."""
    if isinstance(value, Mapping):
        return {
            key: _plain(member)
            for key, member in value.items()
            if member is not None and member not in _DEFAULTS.get(key, ())
        }
    return [_plain(member) for member in value] if isinstance(value, list | tuple) else value
