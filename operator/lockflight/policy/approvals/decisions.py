"""Builds the ballot for each list of decisions: approvals of changes and rules, reviews, sign-offs, and attestations.

A ballot says which version and plan the entries must refer to, who is barred (such as the release's authors), which
right they need, and when they expire. ``counting.py`` counts all ballots in the same way. ``s`` is the gates' input.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.ballots import UncountedReason
from lockflight.api.change_records import Review
from lockflight.api.changerequest import Approval, ChangePlan, ChangeRequest, Observed
from lockflight.api.common import INDEPENDENCE_LABEL, RiskLevel, RoleCount, parse_duration
from lockflight.api.delegation import Delegation
from lockflight.api.environment import ChangeControl, Environment, Independence
from lockflight.api.in_force import as_approved
from lockflight.api.promotion import Action, Attestation, Phase, Promotion, SignOff
from lockflight.api.release import Release
from lockflight.api.standardchange import StandardChange
from lockflight.api.tickets import TicketApproval, TicketRecord
from lockflight.policy.approvals.conditions import conditions_to_count
from lockflight.policy.approvals.counting import Authority, Ballot, Objection
from lockflight.policy.approvals.coverage import coverage_of_target, with_coverage
from lockflight.policy.approvals.required import RuleObject, required_rule_approvals, rules_needing_approval
from lockflight.policy.approvals.rights import ATTEST, EVIDENCE_TYPES, SIGN_OFF, Question
from lockflight.policy.approvals.separation_of_duties import (
    barred_from_approving,
    barred_from_reviewing,
    barred_from_signing_off,
    editors_of,
    same_person,
)
from lockflight.policy.approvals.train_window import CLOCK_SKEW, DEFAULT_VALID_FOR, TrainWindow, train_window_of_target
from lockflight.policy.common.digests import canonical_digest, change_digest
from lockflight.policy.common.kubectl import append_command
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.releases import evidence
from lockflight.policy.rules.chart_values import approved_persons
from lockflight.policy.rules.in_force import with_seal

RISK_ROSE: Final = "approved at a lower risk level, and the running release has changed since"
_RISK_UNKNOWN: Final = "approved while the risk could not be computed"


def change_approvals(  # noqa: PLR0913
    change: ChangeRequest,
    needs: Sequence[RoleCount],
    effective_environments: Collection[EffectiveEnvironment],
    *,
    release: Release | None,
    plan_digest: str | None,
    delegations: Sequence[Delegation] = (),
    stack: str | None = None,
    risk: RiskLevel = RiskLevel.LOW,
    base: str | None = None,
    train: TrainWindow | None = None,
) -> Ballot[Approval]:
    """Approvals of a change, under the strictest rules of the environments in ``effective_environments``.

    An approval expires at the end of the change's schedule or, without a schedule, some time after it was first seen.
    Without a schedule, it also has to be of use for the ``train``, which may keep it until its own end.
    ``stack`` limits a bulk change to one of its stacks. An approval no longer counts if ``risk`` (the current level) is
    higher than when it was given and the running release (``base``) has changed since.
    """
    barred = barred_from_approving(change, release)
    namespace, schedule = change.metadata.namespace, change.spec.schedule
    controls = [each.spec.change_control for each in effective_environments]
    stacks = (stack,) if stack else tuple(each.stack for each in change.spec.releases or ())
    ticket = _ticket_for(change, effective_environments, plan_digest)
    train = train if schedule is None else None
    period = train if train is not None and train.keeps_approvals else schedule
    return Ballot(
        entries=change.status.approvals,
        needs=needs,
        generation=change.metadata.generation,
        plan_digest=plan_digest,
        barred=barred,
        authority=Authority(
            namespace=namespace,
            not_releasing_in=(stacks or (namespace,)) if separates_functions(effective_environments) else (),
            delegations=delegations,
            relays=_common_relays(controls) | _connectors(change),
        ),
        void={
            **_not_for_train(change, train),
            **_given_for_lower_risk(change, risk, base),
            **_given_before_restore(change),
            **dict(_refused_in_ticket(change, ticket, barred)),
            **_without_ticket(change, ticket, controls),
        },
        rejected_elsewhere=_rejecting_ticket(ticket) or _rejected_before_edit(change),
        first_seen={seen.index: seen.at for seen in change.status.observed},
        valid_for=_shortest_validity(controls),
        closes=period.end if period else None,
        plan_before_upgrade=_digest_before_upgrade(change.status.plans),
        conditions=tuple(conditions_to_count(change)),
        unrelated=change.status.void_withdrawals,
    )


def _common_relays(controls: Sequence[ChangeControl | None]) -> frozenset[str]:
    relays = [frozenset(control.relays if control else ()) for control in controls]
    return frozenset.intersection(*relays) if relays else frozenset()


def _shortest_validity(controls: Sequence[ChangeControl | None]) -> timedelta:
    periods = [control.normal.valid_for or DEFAULT_VALID_FOR for control in controls if control and control.normal]
    return min(map(parse_duration, periods or [DEFAULT_VALID_FOR]))


def _not_for_train(change: ChangeRequest, train: TrainWindow | None) -> dict[int, Objection]:
    """Object to approvals that the train cannot use. People are asked again, and a move may make them count again."""
    return {
        seen.index: Objection(UncountedReason.EXPIRED, cause)
        for seen in change.status.observed
        if train is not None and (cause := train.why_unusable(seen.at))
    }


def _given_for_lower_risk(change: ChangeRequest, risk: RiskLevel, base: str | None) -> dict[int, Objection]:
    return {
        seen.index: Objection(UncountedReason.RISK_ROSE, _RISK_UNKNOWN if seen.had_no_plans else RISK_ROSE)
        for seen in change.status.observed
        if _risk_rose_since(seen, risk, base)
    }


def _given_before_restore(change: ChangeRequest) -> dict[int, Objection]:
    """Object to approvals that a backup has restored with the status: they were for the deleted object."""
    created = change.metadata.creation_timestamp
    if created is None:
        return {}
    message = "approved before this object was restored from a backup: approve again"
    earlier = (seen for seen in change.status.observed if seen.at < created - CLOCK_SKEW)
    return {seen.index: Objection(UncountedReason.RESTORED, message) for seen in earlier}


def _rejecting_ticket(ticket: TicketRecord | None) -> str | None:
    if ticket is None or ticket.reading is None or ticket.reading.approval is not TicketApproval.REJECTED:
        return None
    return f"ticket {ticket.number or ticket.id}"


def _rejected_before_edit(change: ChangeRequest) -> str:
    """Who has rejected an earlier generation. An edit is possible while the change is in use, or no operator runs."""
    rejections = (entry for entry in change.status.approvals if entry.decision == "Rejected")
    earlier = (entry for entry in rejections if entry.generation not in (None, change.metadata.generation))
    return next((entry.decider or "an unknown user" for entry in earlier), "")


def _ticket_for(
    change: ChangeRequest, environments: Collection[EffectiveEnvironment], plan_digest: str | None
) -> TicketRecord | None:
    """The last ticket, if it is for this generation and plan, in a system that these environments require."""
    controls = (each.spec.change_control for each in environments)
    systems = {control.change_system_ref.name for control in controls if control and control.change_system_ref}
    wanted = change.metadata.generation, plan_digest
    tickets = (t for t in change.status.tickets[-1:] if (t.generation, t.plan_digest) == wanted and t.by)
    return next((ticket for ticket in tickets if ticket.system in systems), None) if plan_digest else None


def _connectors(change: ChangeRequest) -> frozenset[str]:
    """Return the accounts that have written the change's tickets. ``_without_ticket`` limits what they can relay."""
    return frozenset(ticket.by for ticket in change.status.tickets if ticket.by)


def _refused_in_ticket(
    change: ChangeRequest, ticket: TicketRecord | None, barred: Mapping[str, str]
) -> Iterator[tuple[int, Objection]]:
    """Object to approvals relayed from a ticket if, by its last reading, the person lacks the role or is barred."""
    if ticket is None or ticket.reading is None or ticket.reading.approvers is None:
        return
    holders = {(each.person, each.role): each for each in ticket.reading.approvers if each.refusal is None}
    # An author can give their account another email address, but not another user name.
    barred_accounts = {name.rpartition(":")[2].partition("@")[0]: why for name, why in barred.items()} | dict(barred)
    for index, entry in enumerate(change.status.approvals):
        if entry.ticket != ticket.key:
            continue
        holder = holders.get((entry.on_behalf_of, entry.role))
        if holder is None:
            yield index, Objection(UncountedReason.NO_RIGHT, f"does not hold this role in {ticket.system}")
        elif holder.name_is_editable and (why := barred_accounts.get(same_person(holder.account))):
            text = (
                f"has the account {holder.account}, and so may be {why}: ask somebody else, or name the account's "
                "person in spec.people of the ChangeSystem"
            )
            yield index, Objection(UncountedReason.BARRED, text)


def _without_ticket(
    change: ChangeRequest, ticket: TicketRecord | None, controls: Sequence[ChangeControl | None]
) -> Mapping[int, Objection]:
    """Objections to the connector's entries, unless they rest on ``ticket`` and all environments accept its system."""
    connectors, source = _connectors(change), (ticket.by, ticket.key) if ticket is not None and ticket.id else None
    objection = Objection(UncountedReason.OTHER_PLAN, "was decided in a ticket that does not stand for this plan")
    systems = {control.change_system_ref for control in controls if control is not None}
    if None in systems or len(systems) > 1:
        text = "was decided in a change system that not every environment of the change has: approve it in the cluster"
        source, objection = None, Objection(UncountedReason.INVALID, text)
    return {
        index: objection
        for index, entry in enumerate(change.status.approvals)
        if (entry.ticket is not None or entry.by in connectors) and (entry.by, entry.ticket) != source
    }


def change_approvals_for_target(  # noqa: PLR0913
    s: PartialInput,
    change: ChangeRequest,
    needs: Sequence[RoleCount],
    plan_digest: str | None,
    *,
    risk: RiskLevel = RiskLevel.LOW,
    base: str | None = None,
    now: datetime | None = None,
) -> Ballot[Approval]:
    """Approvals of a change, under the rules of the promotion's environment.

    Who made the releases that it brings there is found out again, because the status of the change may lag behind.
    Without ``now``, its train is not considered.
    """
    effective_environments = [s.effective] if s.effective else []
    change = with_coverage(change, coverage_of_target(s, change))
    return change_approvals(
        change,
        needs,
        effective_environments,
        release=s.release,
        plan_digest=plan_digest,
        delegations=s.objects.delegations,
        stack=s.stack,
        risk=risk,
        base=base,
        train=train_window_of_target(s, change, now) if now is not None else None,
    )


def reviews(change: ChangeRequest, release: Release | None) -> Ballot[Review]:
    """Post-implementation reviews of a change, open to anyone who was not involved in it."""
    outdated = max((use.earlier_reviews or 0 for use in change.status.used_by), default=0)
    return Ballot(
        entries=change.status.review,
        needs=(),
        generation=change.metadata.generation,
        plan_digest=None,
        barred=barred_from_reviewing(change, release),
        authority=Authority(namespace=change.metadata.namespace),
        void=dict.fromkeys(range(outdated), "reviewed it before it was last used"),
    )


def sign_offs(promotion: Promotion, effective: EffectiveEnvironment | None, release: Release) -> Ballot[SignOff]:
    exit_rules = effective.spec.exit if effective else None
    return Ballot(
        entries=promotion.status.sign_offs,
        needs=exit_rules.sign_offs if exit_rules else (),
        generation=promotion.metadata.generation,
        plan_digest=promotion.status.plan.digest if promotion.status.plan else None,
        barred=barred_from_signing_off(promotion, release),
        authority=Authority(namespace=promotion.metadata.namespace, verb=SIGN_OFF),
    )


def attestations(promotion: Promotion, role: str, *, step: str = "", verification: str = "") -> Ballot[Attestation]:
    """Results that people or their tools report for an external step or an external verification."""
    entries = [
        entry
        for entry in promotion.status.attestations
        if (entry.step or "", entry.verification or "") == (step, verification)
    ]
    return attested_in_role(promotion, role, entries)


def attested_in_role(promotion: Promotion, role: str, entries: Sequence[Attestation]) -> Ballot[Attestation]:
    """Some of a promotion's attestations, which count if they were made in ``role``."""
    return Ballot(
        entries=entries,
        needs=(),
        generation=promotion.metadata.generation,
        plan_digest=promotion.status.plan.digest if promotion.status.plan else None,
        barred={},
        authority=Authority(namespace=promotion.metadata.namespace, verb=ATTEST, resource=EVIDENCE_TYPES),
        void={n: f"reported as role {e.role}, not {role}" for n, e in enumerate(entries) if e.role != role},
        people_only=False,
    )


def rule_approvals(rule: RuleObject, needs: Sequence[RoleCount], digest: str, *stacks: str) -> Ballot[Approval]:
    """Approvals of the version of a rule that has ``digest``: the one in force, or else the current generation."""
    return with_seal(new_rule_approvals(rule, needs, digest, *stacks), rule.status.in_force)


def new_rule_approvals(rule: RuleObject, needs: Sequence[RoleCount], digest: str, *stacks: str) -> Ballot[Approval]:
    """Approvals of the current generation of an environment's rules, a freeze, or a calendar.

    Approvers must not be able to create releases or promotions in its namespace or in ``stacks``.
    """
    home = rule.metadata.namespace
    return Ballot(
        entries=rule.status.approvals,
        needs=needs,
        generation=rule.metadata.generation,
        plan_digest=digest,
        barred=editors_of(rule.metadata, "the rule"),
        authority=Authority(namespace=home, not_releasing_in=tuple(dict.fromkeys((home, *stacks)))),
        approved_persons=approved_persons(rule) if isinstance(rule, Environment) else None,
    )


def pattern_approvals(
    standard: StandardChange,
    needs: Sequence[RoleCount],
    stack: str | None = None,
    effective: EffectiveEnvironment | None = None,
) -> Ballot[Approval]:
    """Approvals of a StandardChange, under the rules of the environment ``effective`` if one is given."""
    stacks = [stack or standard.metadata.namespace] if effective is not None and separates_catalog(effective) else []
    return with_seal(new_pattern_approvals(standard, needs, *stacks), standard.status.in_force)


def separates_catalog(effective: EffectiveEnvironment) -> bool:
    """Whether approvers of the environment's standard changes must not be able to create releases or promotions."""
    return bool(required_rule_approvals(effective)) or separates_functions([effective])


def new_pattern_approvals(standard: StandardChange, needs: Sequence[RoleCount], *stacks: str) -> Ballot[Approval]:
    """Approvals of the current generation of a StandardChange, by people who cannot release in ``stacks``."""
    home = standard.metadata.namespace
    return Ballot(
        entries=standard.status.approvals,
        needs=needs,
        generation=standard.metadata.generation,
        plan_digest=spec_digest(standard),
        barred=editors_of(standard.metadata, "the pattern"),
        authority=Authority(namespace=home, not_releasing_in=tuple(dict.fromkeys((home, *stacks))) if stacks else ()),
    )


def questions(s: PartialInput) -> Iterator[Question]:
    """All access reviews needed to evaluate a promotion."""
    promotion, release, effective = s.request.promotion, s.release, s.effective
    changes = {change.metadata.uid: change for change in (s.change, *s.objects.route_changes) if change is not None}
    for change in changes.values():
        destinations = (each for each in s.objects.destinations if each.effective.name != s.request.environment)
        for rules in (s, *map(s.under_rules_of, destinations)):
            yield from change_approvals_for_target(rules, change, (), None).questions(s.observed.rights.persons)
    if release is not None and promotion is not None and promotion.status.phase is Phase.AWAITING_SIGN_OFF:
        yield from sign_offs(promotion, effective, release).questions(s.observed.rights.persons)
    for rule in rules_needing_approval(s):
        yield from _rule_questions(rule, s)
    if s.objects.change_system is not None and effective is not None and required_rule_approvals(effective):
        yield from _rule_questions(s.objects.change_system, s)
    if s.objects.standard_change is not None:
        yield from pattern_approvals(s.objects.standard_change, (), s.stack, effective).questions(
            s.observed.rights.persons
        )
    if release is not None and effective is not None and s.request.action is not Action.ROLLBACK:
        yield from evidence.questions(release, effective.spec)
        # Its plan may yet show an image that is not bought.
        yield from evidence.questions(release, effective.as_ordinary().spec) if effective.is_bought else ()


def _rule_questions(rule: RuleObject, s: PartialInput) -> Iterator[Question]:
    in_force = rule.status.in_force
    return rule_approvals(rule, (), in_force.plan_digest if in_force else "", s.stack).questions(
        s.observed.rights.persons
    )


def spec_digest(standard: StandardChange) -> str:
    """The digest that approvals of a StandardChange refer to."""
    return canonical_digest(as_approved(standard).spec.dump())


def separates_functions(effective_environments: Collection[EffectiveEnvironment]) -> bool:
    """Whether any of these environments requires approvers who cannot create releases or promotions."""
    controls = (e.spec.change_control for e in effective_environments)
    return any(control is not None and control.independence is Independence.FUNCTION for control in controls)


def separation_unenforced(effective: EffectiveEnvironment, labels: Mapping[str, str]) -> tuple[str, ...]:
    """The problem to report if the namespace lacks the label that makes admission enforce separation of functions."""
    if not separates_functions([effective]) or labels.get(INDEPENDENCE_LABEL) == Independence.FUNCTION:
        return ()
    return (
        "spec.changeControl.independence is Function, but the API server does not enforce it: the platform team must "
        f"label the stack's namespace with {INDEPENDENCE_LABEL}={Independence.FUNCTION}",
    )


def how_to_sign_off(promotion: Promotion, role: str) -> str:
    """A kubectl command that signs off exactly what the promotion has deployed."""
    plan = {"planDigest": promotion.status.plan.digest} if promotion.status.plan else {}
    return append_command(promotion, "signOffs", {"role": role, "decision": "Approved", **plan})


def how_to_review(
    change: ChangeRequest, role: str, outcome: str, *, with_security_impact: bool, accepts: Sequence[str] = ()
) -> str:
    """A kubectl command that reviews this generation of a change. The reviewer replaces the words in capitals."""
    security = {"securityImpact": "IMPACT"} if with_security_impact else {}
    review: dict[str, object] = {"role": role, "outcome": outcome, "summary": "SUMMARY", **security}
    review |= {"accepts": list(dict.fromkeys(accepts))} if accepts else {}
    return append_command(change, "review", {**review, "generation": change.metadata.generation})


def _risk_rose_since(observation: Observed, risk: RiskLevel, base: str | None) -> bool:
    if observation.risk is None or observation.base is None or base is None:
        return False
    return observation.base != base and observation.risk.rank < risk.rank


def _digest_before_upgrade(plans: Sequence[ChangePlan]) -> str | None:
    """The digest that a change had before an upgrade; None if it still has that."""
    if not any(plan.former_digest for plan in plans):
        return None
    return change_digest([ChangePlan(environment=p.environment, digest=p.former_digest or p.digest) for p in plans])
