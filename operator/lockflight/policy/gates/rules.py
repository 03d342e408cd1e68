"""Gate Rules: the environment is as strict as its tier requires, and its rules are approved where required.

"Rules" are the objects that say what a promotion needs: the Environment, its baseline, and its calendar, for example. A
"repair" is an emergency or a rollback, which goes on under the last approved rules when other releases have to wait.

An edit that lowers or removes ``governance`` needs the approvals that were last in force, or it would approve itself. A
GitOps tool counts as the editor of what it applies, so this gate cannot bar the author of the commit.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.models import Rule
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.reasons import Reason
from lockflight.policy.common.commands import edit_environment_command
from lockflight.policy.common.gate_steps import in_progress, platform_repairs
from lockflight.policy.common.steps import step
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, denied, passed, waiting
from lockflight.policy.gates.gate import Cause, Gate
from lockflight.policy.promotions.analysis.rules import invalid_queries
from lockflight.policy.promotions.gate_input import (
    GateInput,
)
from lockflight.policy.promotions.urgency import is_on_call_work
from lockflight.policy.rules.approved_versions import rule_statuses
from lockflight.policy.rules.repairs import Repair, repair_of, unapproved_servers, with_problems_for

NOT_AN_EMERGENCY = Reason("NotAnEmergency", "Not an emergency")


def _beyond_on_call(inputs: GateInput) -> Verdict | None:
    """Deny a promotion that somebody on call has ordered, unless it is work that people on call may order.

    The API server cannot check that, as it cannot read the change. It only makes them set ``spec.onCall``.
    """
    request = inputs.request
    if request.promotion is None or not request.promotion.spec.on_call or request.has_begun or is_on_call_work(inputs):
        return None
    if inputs.change is None and inputs.effective.spec.change_control is not None:
        # Gate ChangeControl is closed until there is exactly one change, which may be an emergency.
        return None
    what = f"have a developer or a release manager order it, if {request.release} is still wanted"
    command = f"lockflight -n {request.stack} why {request.release}"
    ending = step(StepAction.END, DELIVERY_TEAM, what, request.subject, command=command)
    return denied(NOT_AN_EMERGENCY, "somebody on call has ordered it, but it serves no open emergency", ending)


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/rules.md."""
    if (refusal := _beyond_on_call(inputs)) is not None:
        return refusal
    closed = _invalid(inputs, None) or _unapproved_rule(inputs, None)
    repair = repair_of(inputs, now) if closed is not None else None
    if repair is not None:
        closed = _invalid(inputs, repair) or _unapproved_rule(inputs, repair) or _unapproved_server(inputs, repair)
    if closed is not None:
        return closed
    if inputs.effective.spec.retired and not inputs.removal:
        request = inputs.request
        what, command = "promote to another environment", f"lockflight -n {request.stack} board"
        ending = step(StepAction.END, DELIVERY_TEAM, what, request.subject, command=command)
        return denied(reasons.RETIRED, f"environment {inputs.effective.name} is retired (spec.retired)", ending)
    # What cannot be verified is not deployed. A rollback is not measured, and an emergency can do without.
    invalid, change = invalid_queries(inputs.environment), inputs.change
    if invalid and not (inputs.rollback or inputs.removal or (change is not None and change.is_emergency)):
        message = f"environment {inputs.effective.name}: {invalid}"
        return waiting(reasons.QUERY_INVALID, message, _correcting(inputs, "the query"))
    rules = (
        inputs.effective.baseline,
        inputs.environment,
        inputs.objects.calendar,
        inputs.objects.standard_change,
        inputs.objects.change_system,
    )
    changing = next((rule for rule in rules if rule is not None and _is_about_to_change(rule)), None)
    if changing is not None and not inputs.request.has_begun:
        name = f"{changing.kind} {changing.metadata.namespace}/{changing.metadata.name}"
        message = f"the operator has yet to count the latest approvals of {name}"
        counting = in_progress(inputs.request, f"the operator to count the approvals of {name}")
        return waiting(reasons.CANNOT_EVALUATE, message, counting, retry_at=now + RECHECK_INTERVAL)
    if repair is not None:
        return passed("emergencies and rollbacks go on under the last approved rules, although other releases wait")
    return passed(f"meets the rules of tier {inputs.effective.spec.tier}")


def _invalid(inputs: GateInput, repair: Repair | None) -> Verdict | None:
    effective = with_problems_for(repair, inputs.environment, inputs.effective)
    if not effective.problems:
        return None
    message = f"environment {effective.name}: {'; '.join(effective.problems)}"
    return waiting(reasons.ENVIRONMENT_INVALID, message, _correcting(inputs, "the rules"))


def _correcting(inputs: GateInput, what: str) -> NextStep:
    request = inputs.request
    command = edit_environment_command(request.stack, request.environment)
    return platform_repairs(request, f"correct {what} of {request.environment}", command)


def _unapproved_server(inputs: GateInput, repair: Repair) -> Verdict | None:
    """Stop an emergency that needs a changed, unapproved server: the operator cannot reach the approved one."""
    servers = unapproved_servers(inputs) if repair is Repair.EMERGENCY else []
    closed = _unapproved_rule(inputs, None) if servers else None
    if closed is None:
        return None
    cause = f"this emergency depends on {' and '.join(servers)}, which changed in the operator's chart"
    return replace(closed, message=f"{cause}; unless the platform team undoes that, {closed.message}")


def _is_about_to_change(rule: Rule) -> bool:
    """Whether approvals that the operator has not seen yet may put another version in force."""
    status = rule.status
    if status.in_force is None or status.in_force.plan_digest == status.plan_digest:
        return False
    unseen = sum(entry.decision == "Approved" for entry in status.approvals[len(status.observed) :])
    return unseen >= max((need.count for need in status.missing_approvals or ()), default=1)


def _unapproved_rule(inputs: GateInput, repair: Repair | None) -> Verdict | None:
    """A verdict that blocks the promotion until each rule has an approved version; None if nothing is missing."""
    lacking = [row for row in rule_statuses(inputs, repair) if not row.approved]
    if not lacking:
        return None
    rejected = any(row.rejected_by for row in lacking)
    text = "; ".join(row.missing for row in lacking)
    message = f"environment {inputs.effective.name} is closed until its current rules are approved: {text}"
    steps = [each for row in lacking for each in row.steps]
    verdict = waiting(reasons.RULES_REJECTED if rejected else reasons.RULE_APPROVALS_MISSING, message, *steps)
    rules = [row.rule for row in lacking]
    needs_only_approvals = all(each.action is StepAction.APPROVE for each in steps)
    return verdict.behind(*rules) if needs_only_approvals else verdict.because_of(*rules)


GATE: Final = Gate(
    reasons.RULES,
    evaluate,
    is_told_ahead=True,
    lowest_tier=Tier.LOCAL,
    guards_activities=True,
    guards_authorized=True,
    guards_drift_reverts=True,
    stops_deployment=True,
    refuses_beforehand=Cause.RELEASE,
    may_open_during_tests=False,
)
