"""Makes up the change request that a promotion would have if people did their part now. Only forecasts use this.

A forecast of when a release can start has to get past the gates that wait for people. So these functions return a copy
of the gates' input ``s`` in which the change is created, submitted, completed, or approved by imaginary people named
``SOMEBODY``.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.change_records import Submission
from lockflight.api.changerequest import (
    Approval,
    ChangePlan,
    ChangeRequest,
    DeclaredRisk,
    Impact,
    RollbackPlan,
    Strategy,
)
from lockflight.api.common import MAX_ROLE_COUNT
from lockflight.policy.approvals.answers import open_deferrals
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS, Question, Rights
from lockflight.policy.changes.drafting import possible_rollback_plan
from lockflight.policy.changes.rollback_strategies import reversal_of
from lockflight.policy.common.digests import canonical_digest, change_digest
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import Assumption, PartialInput, with_objects, with_observed
from lockflight.policy.releases.routes.expected import SOMEBODY, expected_change


@dataclass(frozen=True, slots=True)
class _AssumedRights(Rights):
    """The known rights, and all rights for the people who are assumed to act."""

    known: Rights = field(default_factory=Rights)

    def may(self, question: Question) -> bool | None:
        """Return whether the person may do this."""
        if question.user.startswith(f"{SOMEBODY} "):
            return ASSUMED_RIGHTS.may(question)
        return self.known.may(question)


def assume_approved(s: PartialInput, verdict: Verdict, at: datetime, _now: datetime) -> PartialInput | None:
    """Return the input after the next missing step: the change is created, submitted, planned, or approved."""
    if verdict.reason == reasons.NO_MATCHING_CHANGE:
        return _new_change(s, at)
    change = s.change
    if change is None:
        return None
    if verdict.reason == reasons.NOT_SUBMITTED:
        entry = Submission(role="requester", by=f"{SOMEBODY} else", generation=change.metadata.generation)
        return with_status(s, change, submissions=(*change.status.submissions, entry))
    if not isinstance(plan := s.observed.plan, Plan):
        namespace = s.observed.namespace.name if s.observed.namespace else ""
        return with_observed(s, plan=Plan(namespace, (), assumed_digest(s)))
    if verdict.reason == reasons.PLAN_CHANGED:
        return _replans(s, change, plan)
    if verdict.reason == reasons.CONDITION_UNMET and any(each.enforces_condition for each in change.status.observed):
        as_met = tuple(each.with_fields(enforces_condition=None) for each in change.status.observed)
        return with_status(s, change, observed=as_met)
    is_paused = verdict.reason in (reasons.CONDITION_UNMET, reasons.CHANGE_DEFERRED, reasons.OTHER_CHANGE_HELD)
    if is_paused and (s.observed.adverse_events or change.status.inherited_pauses or open_deferrals(change)):
        answer = Submission(role="requester", by=f"{SOMEBODY} else", answers=tuple(range(len(change.status.approvals))))
        ended = with_status(s, change, submissions=(*change.status.submissions, answer), inherited_pauses=None)
        return with_observed(ended, adverse_events=())
    if verdict.reason == reasons.APPROVALS_MISSING:
        return with_approvals(s, change, verdict.roles)
    return None


def _new_change(s: PartialInput, at: datetime) -> PartialInput | None:
    """Return the input with a normal change that was created at ``at``; None if the environment accepts none."""
    control = s.effective.spec.change_control if s.effective else None
    release = s.release
    if control is None or control.normal is None or release is None or s.effective is None:
        return None
    plan = s.observed.plan if isinstance(s.observed.plan, Plan) else None
    irreversible = bool(plan and plan.irreversible)
    change = expected_change(release, s.effective.name, at, first=not s.observed.revisions, irreversible=irreversible)
    return with_objects(s.assuming(Assumption.ROUTE), changes=(completed(change, s),), bulk_change=None)


def assumed_digest(s: PartialInput) -> str:
    """Return the digest for a plan that is not known: the one that people approve in the change, if it has one."""
    environment, plans = s.request.environment, s.change.status.plans if s.change else ()
    planned = next((row.digest for row in plans if row.environment == environment), None)
    release = s.release.status.digest if s.release else None
    return planned or canonical_digest({"environment": environment, "release": release or ""})


def _replans(s: PartialInput, change: ChangeRequest, plan: Plan) -> PartialInput:
    """Return the input in which the change has the current plan."""
    environment = s.request.environment
    rows = (
        *(row for row in change.status.plans if row.environment != environment),
        ChangePlan(environment=environment, digest=plan.digest),
    )
    return with_status(s, change, plans=rows, plan_digest=change_digest(rows))


def with_approvals(s: PartialInput, change: ChangeRequest, asked: Iterable[str]) -> PartialInput | None:
    """Return the input with enough approvals in each of the ``asked`` roles; None if they are assumed already."""
    given = {each.by for each in change.status.approvals if each.generation == change.metadata.generation}
    roles = sorted(role for role in asked if f"{SOMEBODY} 1 of {role}" not in given)
    if not roles or s.objects.bulk_change is not None:
        return None
    entries = tuple(
        Approval(
            role=role,
            decision="Approved",
            by=f"{SOMEBODY} {number} of {role}",
            generation=change.metadata.generation,
            plan_digest=change.status.plan_digest,
        )
        for role in roles
        for number in range(1, MAX_ROLE_COUNT + 1)
    )
    # They approve for whatever runs then, so a risk that the forecast only estimates does not void their approvals.
    environment = s.request.environment
    plans = tuple(
        plan.with_fields(base=None) if plan.environment == environment else plan for plan in change.status.plans
    )
    s = with_status(s, change, approvals=(*change.status.approvals, *entries), plans=plans)
    return with_observed(s, rights=_AssumedRights(known=s.observed.rights, persons=s.observed.rights.persons))


def assume_complete(s: PartialInput, verdict: Verdict, _at: datetime, _now: datetime) -> PartialInput | None:
    """Return the input after the requester has added the missing statements, which voids earlier approvals."""
    change = s.change
    unhelped = (reasons.NO_MATCHING_CHANGE, reasons.PLAN_MISSING, reasons.CANNOT_EVALUATE, reasons.ANALYSIS_SKIPPED)
    if change is None or verdict.reason in unhelped or s.objects.bulk_change is not None:
        return None
    return with_objects(s, changes=(completed(change, s),))


def completed(change: ChangeRequest, s: PartialInput) -> ChangeRequest:
    """Return the change with a risk assessment and a rollback plan."""
    reversals = [reversal_of(each) for each in s.in_each_cluster]
    rollback = possible_rollback_plan(s.release, reversals) if s.release else None
    if rollback is None or (change.spec.rollback_plan and change.spec.rollback_plan.strategy is rollback.strategy):
        # The usual plan is there already. If it is not possible, people roll back by hand.
        rollback = RollbackPlan(strategy=Strategy.MANUAL, steps=(SOMEBODY,))
    risk = (change.spec.risk or DeclaredRisk()).with_fields(assessment=SOMEBODY)
    impact = (change.spec.impact or Impact()).with_fields(security=SOMEBODY)
    return edited(change, risk=risk, rollback_plan=rollback, impact=impact)


def edited(change: ChangeRequest, **fields: object) -> ChangeRequest:
    """Return the change with these fields in its spec. The new generation voids its approvals."""
    meta = change.metadata.with_fields(generation=change.metadata.generation + 1)
    return change.with_fields(metadata=meta, spec=change.spec.with_fields(**fields))


def with_status(s: PartialInput, change: ChangeRequest, **update: object) -> PartialInput:
    """Return the input with these fields in the status of its change."""
    return with_objects(s, changes=(change.with_fields(status=change.status.with_fields(**update)),))
