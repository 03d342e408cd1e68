"""Gives one interface, ``ToDecide``, to all that people decide on: a change, a sign-off, a review, or a rule.

It tells which roles are asked, who is barred from deciding, and why nobody can decide right now. It does no I/O.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.admission.people import LISTS, MAX_ENTRIES_PER_PERSON, PeopleList
from lockflight.api.change_records import Review, ReviewOutcome
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType, Decision
from lockflight.api.environment import Environment, Independence
from lockflight.api.kinds import BY_NAME, Kind
from lockflight.api.models import Rule
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.standardchange import StandardChange
from lockflight.insight.approvals.decisions import DEFERRED
from lockflight.insight.approvals.roles import required_roles
from lockflight.policy.approvals.asked_roles import DecisionRequest, roles_for_next_start, why_approval_is_useless
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.rights import APPROVE, RELEASE_MANAGER
from lockflight.policy.approvals.separation_of_duties import (
    barred_from_approving,
    barred_from_reviewing,
    barred_from_signing_off,
    editors_of,
    same_person,
)
from lockflight.policy.changes.approval_reasons import steps_to_complete
from lockflight.policy.changes.emergency_debts import APPROVER, emergency_approvers, owes_ratification
from lockflight.policy.changes.outcome import actual_outcome
from lockflight.policy.common.steps import add_command
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.rules.baselines import baseline_for_tier, merge_independence
from lockflight.policy.rules.edits import rejection_of
from lockflight.policy.rules.effective import merge_baseline

type Decidable = ChangeRequest | Promotion | Rule

APPROVALS: Final = "approvals"
SIGN_OFFS: Final = "signOffs"
REVIEW: Final = "review"
"""The lists in status that hold decisions."""
APPROVED: Final = "Approved"
REJECTED: Final = "Rejected"
WITHDRAWN: Final = "Withdrawn"
VERBS: Final = {APPROVED: "approve", REJECTED: "reject", WITHDRAWN: "withdraw from", DEFERRED: "defer"}
SETBACKS: Final = {
    ReviewOutcome.BACKED_OUT: "it was backed out",
    ReviewOutcome.FAILED: "it failed, was rolled back, or did not reach all its environments",
    ReviewOutcome.WITH_ISSUES: "its watch period has no result",
}
"""Why a change with this outcome cannot be closed as Successful."""

_POLICIES: Final = {(each.plural, each.field): each for each in LISTS}
_USUAL_REVIEWER: Final = "cab"


@dataclass(frozen=True, slots=True)
class ToDecide:
    """An object as it is now, and the list in its status to which a decision is added."""

    subject: Decidable
    field: str
    release: Release | None = None
    environments: Sequence[Environment] = ()
    """The environments of the subject's stack and the baselines, as far as the person may read them."""
    persons: Persons | None = None
    """Who is behind which name; None if that cannot be read."""

    @property
    def kind(self) -> Kind:
        return BY_NAME[self.subject.kind]

    @property
    def name(self) -> str:
        return self.subject.metadata.name

    @property
    def policy(self) -> PeopleList:
        """What the API server requires of an entry."""
        return _POLICIES[self.kind.plural, self.field]

    @property
    def digest(self) -> str | None:
        """The digest of the plan or rule, to which a decision is bound. A review has none."""
        if isinstance(self.subject, Promotion):
            return self.subject.status.plan.digest if self.subject.status.plan else None
        return None if self.field == REVIEW else self.subject.status.plan_digest

    def is_no(self, choice: str) -> bool:
        """Whether the choice is no approval, and so counts even if the object has changed since it was shown."""
        return self.policy.is_versioned and choice != APPROVED

    def digest_for(self, choice: str, shown: str | None) -> str | None:
        """Return the digest to record with a decision, which is usually that of the current plan or rule.

        A "no" to the version of a rule that is in force keeps the digest that was ``shown``. Any other "no" has no
        digest while the operator has not processed this generation.
        """
        subject = self.subject
        if not self.is_no(choice):
            return self.digest
        if isinstance(subject, Rule) and subject.status.in_force and shown == subject.status.in_force.plan_digest:
            return shown
        return self.digest if subject.status.observed_generation == subject.metadata.generation else None

    @property
    def entries(self) -> Sequence[Decision | Review]:
        """The decisions so far."""
        if isinstance(self.subject, Promotion):
            return self.subject.status.sign_offs
        if isinstance(self.subject, ChangeRequest) and self.field == REVIEW:
            return self.subject.status.review
        return self.subject.status.approvals

    @property
    def uncounted(self) -> Collection[int]:
        """The indexes of the entries that do not count."""
        if isinstance(self.subject, Promotion):
            return {each.index for each in self.subject.status.uncounted_sign_offs or ()}
        return () if self.field == REVIEW else {each.index for each in self.subject.status.uncounted_approvals or ()}

    @property
    def is_ratification(self) -> bool:
        """Whether an approval would ratify an emergency, and let nothing start."""
        subject = self.subject
        if not isinstance(subject, ChangeRequest) or self.field != APPROVALS:
            return False
        return owes_ratification(subject) and not roles_for_next_start(subject)

    @property
    def barred(self) -> Mapping[str, str]:
        """Who may not approve, sign off, or review, and why. They may still reject."""
        subject = self.subject
        if isinstance(subject, ChangeRequest) and self.field == REVIEW:
            return barred_from_reviewing(subject, self.release)
        if isinstance(subject, ChangeRequest):
            approvers = emergency_approvers(subject) if self.is_ratification else ()
            return {**dict.fromkeys(approvers, APPROVER), **barred_from_approving(subject, self.release)}
        if isinstance(subject, Promotion):
            return {**editors_of(subject.metadata, "this deployment"), **barred_from_signing_off(subject, self.release)}
        return editors_of(subject.metadata, "the rule")

    @property
    def excludes_developers(self) -> bool:
        """Whether those who may create releases or promotions cannot approve it."""
        if isinstance(self.subject, ChangeRequest) and self.policy.independent:
            rules = (each for pair in self._with_baselines(self.subject.spec.environments) for each in pair if each)
            return merge_independence(each.spec.change_control for each in rules) is Independence.FUNCTION
        return self.policy.never_by_developers

    @property
    def asked_roles(self) -> list[str]:
        """The roles whose decision is wanted most."""
        subject = self.subject
        if isinstance(subject, Promotion):
            pairs = self._with_baselines([subject.spec.environment_ref.name])
            exits = (merge_baseline(each, baseline, self._stack).spec.exit for each, baseline in pairs)
            return [need.role for exit_rules in exits if exit_rules for need in exit_rules.sign_offs]
        if isinstance(subject, ChangeRequest) and self.field == REVIEW:
            return list(dict.fromkeys([_USUAL_REVIEWER, *(need.role for need in subject.status.roles_required)]))
        return [need.role for need in subject.status.roles_asked]

    @property
    def other_roles(self) -> list[str]:
        """The roles that count, too. Any role may review, and RBAC cannot list them, so these are the rules' roles."""
        subject = self.subject
        if isinstance(subject, Promotion):
            return []
        if not isinstance(subject, ChangeRequest):
            return list(dict.fromkeys(entry.role for entry in subject.status.approvals))
        if self.field == REVIEW:
            roles = {role for each in self.environments for role in required_roles(each.spec.dump())}
            return sorted(roles if lacked_approval(subject) else {*roles, RELEASE_MANAGER})
        return [need.role for need in subject.status.roles_required]

    @property
    def _stack(self) -> list[Environment]:
        return [each for each in self.environments if each.metadata.namespace == self.subject.metadata.namespace]

    def _with_baselines(self, names: Collection[str]) -> list[tuple[Environment, Environment | None]]:
        baselines = [each for each in self.environments if each.metadata.namespace != self.subject.metadata.namespace]
        named = (each for each in self._stack if each.metadata.name in names)
        return [(each, baseline_for_tier(baselines, each.spec.tier)) for each in named]

    def last_index(self, user: str, role: str | None = None) -> int | None:
        """Return the index of the last entry that the user made in their own name, and not as a deputy."""
        own = (
            index
            for index, entry in enumerate(self.entries)
            if entry.by == user and not getattr(entry, "on_behalf_of", None) and role in (None, entry.role)
        )
        return max(own, default=None)

    def own_decision(self, user: str) -> Decision | None:
        """Somebody's last decision on the object as it is now, if it still stands."""
        index = self.last_index(user)
        entry = None if index is None or index in self.uncounted else self.entries[index]
        if not isinstance(entry, Decision) or entry.choice == WITHDRAWN:
            return None
        # A deferral outlasts a new plan, because the API server limits a person's entries per generation.
        is_current = entry.choice == DEFERRED or entry.plan_digest in (None, self.digest)
        return entry if is_current and entry.generation == self.subject.metadata.generation else None


def review_warning(change: ChangeRequest, user: str) -> str | None:
    """Return a warning if the reviewer's own approval counted for a start, since the audit will list that."""
    status, approvals = change.status, change.status.approvals
    counted = {n for use in status.used_by for n in status.approvals_of(use, {each.role for each in approvals})}
    given = (each for n, each in enumerate(approvals) if n in counted and each.choice == APPROVED)
    if all(user not in (each.by, each.on_behalf_of) for each in given):
        return None
    reviewer = "another approver" if lacked_approval(change) else "a release manager"
    return f"you approved this change, so the audit lists your review as an exception: leave it to {reviewer}"


def lacked_approval(change: ChangeRequest) -> bool:
    """Whether the change is an emergency or unauthorized, so that its review replaces the usual approval."""
    return change.spec.type is ChangeType.EMERGENCY or change.spec.unauthorized is not None


def release_name(subject: Decidable) -> str | None:
    """Return the name of the subject's release, whose authors may not decide; None if it has none."""
    if isinstance(subject, Promotion):
        return subject.spec.release_ref.name
    return subject.spec.release or None if isinstance(subject, ChangeRequest) else None


def why_closed(to_decide: ToDecide, choice: str) -> str | None:
    """Why nobody can make this decision now. A review counts as an approval."""
    subject = to_decide.subject
    if isinstance(subject, Promotion):
        return _why_no_sign_off(subject, choice)
    if not isinstance(subject, ChangeRequest):
        return _why_rule_is_closed(subject, choice)
    return _why_no_review(subject) if to_decide.field == REVIEW else _why_change_is_closed(subject, choice)


def _why_change_is_closed(change: ChangeRequest, choice: str) -> str | None:
    status, name = change.status, change.metadata.name
    has_ended = status.has_ended and not owes_ratification(change)
    if has_ended and choice in (APPROVED, DEFERRED):
        return f"change {name} is {status.phase}: it has ended"
    is_processed = status.observed_generation == change.metadata.generation
    needs_plan = choice == APPROVED or change.spec.unauthorized is not None
    if needs_plan and (status.plan_digest is None or not is_processed):
        cause = (is_processed and status.waits_for) or "the operator has not planned this generation yet"
        return f"change {name} has no plan to {VERBS[choice]}: {cause}"
    if choice == APPROVED and (obstacle := why_approval_is_useless(change)):
        return add_command(f"change {name} cannot be approved yet: {obstacle}", steps_to_complete(change, ()))
    return None


def _why_no_review(change: ChangeRequest) -> str | None:
    phase = change.status.phase or ChangePhase.NEW
    if phase is ChangePhase.REVIEW:
        return None
    cause = "it has ended" if phase.ended else "it can only be reviewed after it was carried out (phase Review)"
    return f"change {change.metadata.name} is {phase}: {cause}"


def _why_no_sign_off(promotion: Promotion, choice: str) -> str | None:
    phase = promotion.status.phase or Phase.WAITING
    was_rejected = any(each.decision == REJECTED for each in promotion.status.sign_offs)
    takes_back = (phase is Phase.SUCCEEDED and choice in (REJECTED, WITHDRAWN)) or (
        was_rejected and choice == WITHDRAWN
    )
    if phase.final and not takes_back:
        cause = "it has ended"
    elif promotion.status.plan is None:
        cause = "nothing is planned yet"
    elif choice == APPROVED and phase is not Phase.AWAITING_SIGN_OFF:
        cause = "it can be signed off once it is deployed and verified"
    else:
        return None
    return f"promotion {promotion.metadata.name} is {phase.value}: {cause}"


def _why_rule_is_closed(rule: Rule, choice: str) -> str | None:
    name = f"{rule.kind} {rule.metadata.name}"
    is_processed = rule.status.observed_generation == rule.metadata.generation
    if rule.status.plan_digest is None if is_processed else choice == APPROVED:
        return (
            f"{name} cannot be decided on: the operator has not processed its latest version, or it needs no approval"
        )
    rejection = rejection_of(rule)
    if rejection is not None and choice == APPROVED:
        return f"{rejection.by} has rejected this version of {name}: it has to be edited first"
    return None


def foreseen_refusal(to_decide: ToDecide, user: str) -> str | None:
    """Why the API server would refuse an approval by somebody who has the role, so that no page offers it."""
    subject, generation = to_decide.subject, to_decide.subject.metadata.generation
    if to_decide.policy.creator_known and subject.metadata.creator is None:
        return "its creator is not recorded, so it has to be created again"
    standing = [entry for entry in to_decide.entries if isinstance(entry, Decision) and entry.generation == generation]
    has_begun = any(entry.decision == APPROVED for entry in standing)
    if isinstance(subject, StandardChange) and subject.spec.security_impact is None and not has_begun:
        return "it does not state its impact on security, which its author has to add (spec.securityImpact)"
    missing = subject.status.missing_statements or () if isinstance(subject, ChangeRequest) else ()
    if to_decide.policy.needs_submission and any(each.field == "status.submissions" for each in missing):
        return "a person has to submit it first"
    own = [entry for entry in standing if entry.by == user]
    if to_decide.policy.never_by_developers:
        own = [entry for entry in own if entry.plan_digest == to_decide.digest]
    if len(own) >= MAX_ENTRIES_PER_PERSON:
        return f"you have decided on this version {len(own)} times, which is the limit"
    # The rest of the list is kept for withdrawing what stands, and for a rejection.
    if len(to_decide.entries) + len(standing) + 3 > to_decide.policy.max_entries:
        return "its list of decisions is full, so it has to be created again under another name"
    return None


def asked_to_approve_rule(rule: Rule) -> Iterator[DecisionRequest]:
    """The roles whose approval the current version of a rule still needs."""
    if not rule.status.how_to_approve or _why_rule_is_closed(rule, APPROVED):
        return
    to_decide = ToDecide(rule, APPROVALS)
    standing = list(filter(None, map(to_decide.own_decision, {entry.by or "" for entry in to_decide.entries})))
    for need in rule.status.roles_asked:
        approvals = (entry for entry in standing if (entry.role, entry.choice) == (need.role, APPROVED))
        decided = frozenset(same_person(entry.by or "") for entry in approvals)
        yield DecisionRequest(need.role, APPROVE, need.count, to_decide.barred, decided)


def offered_outcomes(change: ChangeRequest, deployed: Collection[Outcome]) -> list[ReviewOutcome]:
    """The outcomes that a review can have, the likely one first. ``deployed``: what became of its deployments."""
    actual = actual_outcome(change)
    likely = ReviewOutcome.BACKED_OUT if any(each.is_taken_back for each in deployed) else actual
    others = [each for each in ReviewOutcome if each is not ReviewOutcome.SUCCESSFUL]
    return list(dict.fromkeys([likely, *others, actual]))
