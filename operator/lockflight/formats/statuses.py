"""Derives the fields that a status written by an earlier version of Lockflight lacks from those that it has.

Finished objects are never written again, so old statuses stay. The models offer these answers as properties, never as
fields, so that no status, backup, or audit record stores a guess. A "use" is a promotion's start under a change.
"""

import re
from collections.abc import Collection, Iterable
from datetime import datetime
from typing import TYPE_CHECKING, Final

from lockflight.api.common import RoleCount, StoredDigest

if TYPE_CHECKING:
    from lockflight.api.changerequest import ChangeRequest, ChangeRequestStatus, Use
    from lockflight.api.promotion import Promotion
    from lockflight.api.release import ReleaseStatus

VERSION_1: Final = 1
"""The first version of the computation of plan digests."""

NO_PLANS: Final = "sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"
"""The digest of ``{}``, which was the base of an approval that was first seen while the change had no plan."""

_SUMMARY: Final = re.compile(r"(\d+)/(\d+) ([-a-z0-9]+)")
"""A role in the ``approvalsSummary`` of versions that stored nothing else."""


def roles_required(summary: str | None) -> tuple[RoleCount, ...]:
    """``requiredApprovals`` for a status without it."""
    return tuple(RoleCount(role=role, count=int(need)) for _, need, role in _SUMMARY.findall(summary or ""))


def roles_missing(summary: str | None) -> tuple[RoleCount, ...]:
    """``missingApprovals`` for a status without it."""
    lacking = ((role, int(need) - int(given)) for given, need, role in _SUMMARY.findall(summary or ""))
    return tuple(RoleCount(role=role, count=count) for role, count in lacking if count > 0)


def approvals_of_use(status: ChangeRequestStatus, use: Use, roles: Collection[str]) -> tuple[int, ...]:
    """A guess at ``approvals`` for a use without it: those in ``roles`` that were seen by then, or all if none was."""
    if use.rollback:
        return ()
    earlier = {seen.index for seen in status.observed if seen.at <= use.at}
    given = (n for n, entry in enumerate(status.approvals) if entry.role in roles and entry.decision == "Approved")
    return tuple(index for index in given if index in earlier or not earlier)


def lacks_counted_approvals(change: ChangeRequest) -> bool:
    """Whether the change has begun, and its status does not say which approvals counted for that."""
    status = change.status
    if change.spec.activity is not None:
        return status.counted_approvals is None and status.phase in ("Implement", "Review", "Closed")
    return any(use.approvals is None for use in status.used_by)


def confirming_entry(status: ChangeRequestStatus, index: int) -> int | None:
    """The last approval that confirms the condition of another. Before 0.6.0, a status listed only unmet conditions."""
    role = status.approvals[index].role
    later = (n for n, entry in enumerate(status.approvals) if n > index and index in (entry.confirms or ()))
    approving = (n for n in later if (status.approvals[n].role, status.approvals[n].decision) == (role, "Approved"))
    return max(approving, default=None)


def first_approval(change: ChangeRequest) -> datetime | None:
    """Return when the oldest valid approval was seen. Without ``earlierEvents``, no event before that voids it."""
    status, version = change.status, (change.metadata.generation, change.status.plan_digest)
    latest = {(entry.by, entry.role): (index, entry) for index, entry in enumerate(status.approvals)}
    approvals = ((index, entry) for index, entry in latest.values() if entry.decision == "Approved")
    current = {index for index, entry in approvals if (entry.generation, entry.plan_digest) == version}
    return min((each.at for each in status.observed if each.index in current), default=None)


def application(promotion: Promotion) -> str:
    """``application`` for a status without it, in which Helm releases were always named <application>-<component>."""
    rows = promotion.status.components
    return rows[0].helm_release.removesuffix(f"-{rows[0].name}") if rows else ""


def has_older_chart(guarded: str) -> bool:
    """Whether an old message of a cluster's condition Guarded means what the reason OlderChart means today."""
    return ", but from an earlier version" in guarded


def legacy_evidence(status: ReleaseStatus, promotions: Iterable[Promotion]) -> int:
    """``legacyEvidence`` for a status without it.

    Earlier versions let a failure be replaced without a reason. That stays valid if a deployment has begun.
    """
    deployed = status.environments or any(promotion.status.execution for promotion in promotions)
    return len(status.evidence) if deployed else 0


# Which plan digests to keep (ADR 0189)


def digest_in_change(change: ChangeRequest, environment: str) -> StoredDigest | None:
    """The digest to keep for the change's plan of an environment; None if there is none."""
    status, generation = change.status, change.metadata.generation
    plan = next((plan for plan in status.plans if plan.environment == environment), None)
    if plan is None or status.observed_generation != generation:
        return None
    if plan.former_digest is not None:
        return StoredDigest(plan.former_digest)
    if plan.digest_version is not None:
        return StoredDigest(plan.digest, is_version_1=True) if plan.digest_version == VERSION_1 else None
    is_approved = status.phase in ("Scheduled", "Implement")
    if not (is_approved or status.used_by or any(entry.generation == generation for entry in status.approvals)):
        return None
    # Both versions can give the same digest, but only the first approved a change without this statement.
    return StoredDigest(plan.digest, is_version_1=is_approved and not change.spec.states_security_impact)


def digest_of_promotion(promotion: Promotion, change: ChangeRequest | None) -> StoredDigest | None:
    """The digest to keep for a promotion: its own once it has begun, before that the one of its change."""
    plan = promotion.status.plan
    if promotion.status.execution is None or plan is None:
        return digest_in_change(change, promotion.spec.environment_ref.name) if change is not None else None
    if plan.digest_version not in (None, VERSION_1):
        return None
    return StoredDigest(plan.digest, is_version_1=plan.digest_version == VERSION_1)


def predates_security_impact(status: ChangeRequestStatus) -> bool:
    """Whether the change was approved before that statement existed. Adding it would void those approvals."""
    return any(plan.digest_version == VERSION_1 for plan in status.plans)
