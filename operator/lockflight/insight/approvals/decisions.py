"""Builds the entries that approvals, sign-offs, and reviews add to an object, for both commands and web pages.

The entries are "unsigned": they do not name their author yet. A deferral ("not now") is stored as a withdrawal with
``deferred: true``. A fourth value of ``decision`` would have to be understood by every policy and older program, and a
withdrawal is already known not to count.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final, Literal

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import DriftStatus
from lockflight.insight.targets.drift import drift_in
from lockflight.policy.approvals.conditions import CONDITION, REMARK
from lockflight.policy.changes.unauthorized import record_number

Choice = Literal["Approved", "Rejected", "Withdrawn", "Deferred"]
DEFERRED: Final = "Deferred"


def comment_with_condition(condition: str | None, comment: str | None) -> str | None:
    """The comment of an approval, which begins with the condition if there is one."""
    if not condition:
        return comment or None
    # Nothing in the condition may end it early.
    return REMARK.join(filter(None, [CONDITION + condition.replace(REMARK, REMARK.lower()), comment]))


def decision_fields(  # noqa: PLR0913
    role: str,
    choice: str,
    plan_digest: str,
    comment: str | None,
    on_behalf_of: str | None,
    confirms: Sequence[int],
    accepts_loss_of: Sequence[str],
    takes_back: Sequence[int],
) -> dict[str, Any]:
    """An entry for approvals or sign-offs, still unsigned. A deferral withdraws the person's own approval, if any."""
    return {
        "role": role,
        "decision": "Withdrawn" if choice == DEFERRED else choice,
        "deferred": choice == DEFERRED,
        "comment": comment,
        "onBehalfOf": on_behalf_of,
        "planDigest": plan_digest,
        **({"confirms": list(confirms)} if confirms else {}),
        **({"takesBack": list(dict.fromkeys(takes_back))} if takes_back else {}),
        **({"acceptsLossOf": list(dict.fromkeys(accepts_loss_of))} if accepts_loss_of else {}),
    }


def review_fields(
    role: str, outcome: str, summary: str, accepts: Iterable[str], revert_drift: str | None
) -> dict[str, Any]:
    """An entry for reviews, still unsigned. ``revert_drift`` is the digest of drift that the operator is to revert."""
    return {
        "role": role,
        "outcome": outcome,
        "summary": summary,
        "accepts": list(dict.fromkeys(accepts)),
        "revertDrift": revert_drift,
    }


def drift_of_record(record: ChangeRequest, environment: Environment) -> DriftStatus | None:
    """The current drift of the target that a record of unauthorized changes is about; None if there is none."""
    unauthorized = record.spec.unauthorized
    if unauthorized is None or environment.metadata.name not in record.spec.environments:
        return None
    for drift in drift_in(environment, unauthorized.application):
        number = record_number(record.metadata.name, environment.in_cluster_of(drift), drift.application)
        if drift.digest and (not environment.clusters or number):
            return drift
    return None


def accept_drift_spec(change: ChangeRequest, environment: str, drift: Sequence[DriftStatus]) -> dict[str, Any] | None:
    """The edit with which a change accepts exactly this drift in an environment; None if it does already."""
    before = [accepted.dump() for accepted in change.spec.accept_drift]
    after = [
        *(accepted for accepted in before if accepted["environment"] != environment),
        *({"environment": environment, "drift": each.digest} for each in drift),
    ]
    return None if after == before else {"acceptDrift": after}


def revert_drift_spec(drift: DriftStatus) -> dict[str, Any]:
    """The edit with which a record of unauthorized changes asks to revert exactly this drift."""
    return {"revertDrift": {"drift": drift.digest}}
