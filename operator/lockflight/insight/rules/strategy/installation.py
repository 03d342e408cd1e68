"""Decides for the process document whether the guard and the other admission policies are really in force."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL, Manifest, Tier, find
from lockflight.insight.rules.process.rules import Stage
from lockflight.insight.rules.strategy.words import series
from lockflight.policy.plans.replacing import selector_matches
from lockflight.policy.targets.access.guard import TargetNamespace, writer_lines

_GUARD: Final = "lockflight-guard"
"""The name of the policy, and of its binding that refuses."""
_ROUTINE: Final = frozenset({"restart", "scale"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Installation:
    """What was read from a cluster besides its rules. A field is None if it was not read."""

    rbac: Sequence[Manifest] | None = None
    """Roles and bindings: those of the whole cluster, of the operator's namespace, and of the stacks."""
    policy_bindings: Sequence[Manifest] | None = None
    namespaces: Sequence[TargetNamespace] | None = None
    records: Sequence[AuditRecord] | None = None
    """The first record of each chain, and those about rules."""
    forbidden: Sequence[str] = ()
    """What the reader has no right to read, such as "the audit trail"."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Guarding:
    """What the guard does in the namespaces of an environment. Without a doubt or a gap, it refuses all people."""

    doubt: str | None = None
    """Why that is not known."""
    gap: str | None = None
    """How people can write there."""


def doubt_about_policies(stages: Iterable[Stage]) -> str | None:
    """Why the admission policies may not be in force for a stack, according to the operator's self-test."""
    tested = [each.environment for each in stages if each.effective.spec.tier.rank >= Tier.UAT.rank]
    results = [find(each.status.conditions, reasons.ADMISSION_ENFORCED) for each in tested]
    if any(each is not None and each.reason == reasons.POLICIES_NOT_ENFORCED for each in results):
        return "the operator's self-test has found that admission policies are missing or changed"
    if not results or any(each is None or each.status != "True" for each in results):
        return "the operator's self-test of the admission policies has no result yet"
    return None


def guarding_of(stage: Stage, stack: Sequence[Stage], installation: Installation) -> Guarding:
    """Judge an environment's guard from the installed policy bindings, and its namespaces' labels and writers."""
    target = stage.effective.spec.target
    if clusters := [name for name in ((target.clusters or [target.cluster]) if target else ()) if name]:
        return Guarding(doubt=f"the guard of the cluster {series(clusters)} cannot be read from this one")
    if installation.policy_bindings is None or installation.namespaces is None:
        return Guarding(doubt="the admission policies and namespaces were not read")
    bindings = [each for each in installation.policy_bindings if each["spec"].get("policyName") == _GUARD]
    if not bindings:
        return Guarding(doubt="the API server shows none; it may have loaded one from files")
    namespaces = _namespaces_of(stage, installation.namespaces)
    if not namespaces:
        return Guarding(doubt="it has no namespace yet")
    if gap := _gap(namespaces, bindings):
        return Guarding(gap=gap)
    return Guarding(doubt=doubt_about_policies(stack))


def _namespaces_of(stage: Stage, namespaces: Iterable[TargetNamespace]) -> list[TargetNamespace]:
    """Return an environment's namespaces, including those in which it runs although they have lost their labels."""
    running = {target.namespace for target in stage.environment.status.targets}
    labels = {STACK_LABEL: stage.stack, ENVIRONMENT_LABEL: stage.effective.name}
    return [each for each in namespaces if each.name in running or labels.items() <= each.labels.items()]


def _gap(namespaces: Sequence[TargetNamespace], bindings: Sequence[Manifest]) -> str | None:
    unguarded = [each.name for each in namespaces if not any(_refuses(binding, each) for binding in bindings)]
    if unguarded:
        return "No guard refuses writes" + (f" in {series(unguarded)}" if len(unguarded) < len(namespaces) else "")
    writers = set()
    for line in (line for each in namespaces for line in writer_lines(each.settings)):
        subject, _, rest = line.partition(" ")
        is_routine = _ROUTINE.issuperset(rest.partition(" ")[0].split(","))
        if not is_routine and not subject.startswith("serviceaccount:"):
            writers.add(subject.replace(":", " ", 1))
    return f"The guard lets {series(sorted(writers))} write" if writers else None


def _refuses(binding: Manifest, namespace: TargetNamespace) -> bool:
    spec = binding["spec"]
    selector = (spec.get("matchResources") or {}).get("namespaceSelector") or {}
    is_refusing = binding["metadata"]["name"] == _GUARD and "Deny" in (spec.get("validationActions") or ())
    return is_refusing and selector_matches(selector, namespace.labels)
