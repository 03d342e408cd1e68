"""Computes the "context" of a plan: a digest of what approvers rely on besides the objects that would be applied.

That is how the release is measured after its deployment, and which failures were reported for it. The context is part
of the digest to which approvals are bound, so a shorter watch period or a new failure voids them. See ADR 0217.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.promotions.analysis.rules import metric_rules
from lockflight.policy.promotions.analysis.servers import MetricsServer, describe_servers
from lockflight.policy.promotions.progress import failed_watch
from lockflight.policy.releases.failed_evidence import evidence_failures

RULES_IN_CONTEXT: Final[dict[str, Any]] = {
    "soak_metrics": True,
    "watch": True,
    "canary": True,
    "calendar_ref": True,
    "target": {"pause_between_clusters"},
}
"""The fields of an environment that the context covers. Those of the plan are in ``bound_rules.rules_of``."""


def rules_in_context(spec: EnvironmentSpec) -> dict[str, Any]:
    """Return the fields of ``RULES_IN_CONTEXT`` that the environment sets."""
    rules = spec.model_dump(mode="json", by_alias=True, exclude_none=True, include=RULES_IN_CONTEXT)
    return {name: rule for name, rule in rules.items() if rule}


def context_digest(spec: EnvironmentSpec, stack: str, servers: Sequence[MetricsServer], failures: Iterable[str]) -> str:
    """The context of a plan for an environment of ``stack``. ``failures`` are those of ``known_failures``."""
    asked = {rule.server for _, rule in metric_rules(spec)}
    return canonical_digest(
        {
            "rules": rules_in_context(spec),
            "servers": describe_servers((server for server in servers if server.name in asked), stack),
            "failures": sorted(failure for failure in failures if failure.partition("/")[0] == stack),
        }
    )


def known_failures(
    change: ChangeRequest, releases: Iterable[Release], promotions: Collection[Promotion]
) -> tuple[str, ...]:
    """All failures that were ever reported for the releases of a change, as ``stack/id``, replaced or not.

    Those of a promotion to the change's own environments are left out: the change allows another attempt.
    """
    if change.spec.removes:
        return ()
    failures = [
        f"{release.metadata.namespace}/{each.id}" for release in releases for each in evidence_failures(release)
    ]
    own = {name.rpartition("/")[2] for name in change.spec.environments}
    for promotion in promotions:
        has_failed = any(entry.result == "Failed" for entry in promotion.status.attestations)
        is_failure = (promotion.status.has_ended and has_failed) or failed_watch(promotion) is not None
        if is_failure and promotion.spec.environment_ref.name not in own:
            failures.append(f"{promotion.metadata.namespace}/{promotion.metadata.uid}")
    return tuple(dict.fromkeys((*(change.status.known_failures or ()), *sorted(failures))))
