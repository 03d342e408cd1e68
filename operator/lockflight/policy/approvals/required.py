"""Says which roles must approve a change or a rule, and how many people in each.

``Count`` is the result of counting approvals against these needs, such as "1/2 cab". A baseline's ``governance`` says
who approves edits of rules.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.ballots import MAX_ROLES, UncountedDecision
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import RoleCount, listed
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.governance import Governance, RequiredApprovals
from lockflight.api.in_force import as_approved
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.approvals.conditions import list_conditions
from lockflight.policy.approvals.separation_of_duties import same_person
from lockflight.policy.plans.model import Refuse
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.rules.long_sections import merged_section

_SUMMARY_WIDTH: Final = 240
"""``status.approvalsSummary`` holds 256 characters, including the number of roles that it leaves out."""


@dataclass(frozen=True, slots=True)
class Count:
    """The result of counting a ballot."""

    needs: tuple[RoleCount, ...]
    by_role: Mapping[str, tuple[str, ...]]
    """The people whose approval counts, by role. Someone listed in several roles still counts only once."""
    complete: bool
    rejected_by: str = ""
    ignored: tuple[str, ...] = ()
    """Approvals that do not count, each with the reason."""
    until: datetime | None = None
    """If complete, when approvals expire so that it no longer is."""
    expired: bool = False
    """There were enough approvals, but some have expired."""
    uncounted: tuple[UncountedDecision, ...] = ()
    """The same as ``ignored``, as data."""
    next_expiry: datetime | None = None
    """If not complete, when the next approval expires."""
    counted: tuple[int, ...] = ()
    """The indexes of the approvals that count: one for each person, in the required role that the person fills."""
    conditions: tuple[ApprovalCondition, ...] = ()
    """The conditions, open or not. An inherited one does not keep the count from being complete."""
    lacks_only_conditions: bool = False
    """It is not complete, but would be if all conditions were confirmed."""

    @property
    def unmet(self) -> tuple[ApprovalCondition, ...]:
        """The conditions that nobody has confirmed or taken back."""
        return tuple(each for each in self.conditions if each.ended_by is None)

    @property
    def people(self) -> tuple[str, ...]:
        """Everyone whose approval counts in a required role, without duplicates."""
        roles = [need.role for need in self.needs] or self.by_role
        people_by_name = {same_person(person): person for role in roles for person in self.by_role.get(role, ())}
        return tuple(sorted(people_by_name.values()))

    @property
    def summary(self) -> str:
        """Such as ``1/2 cab``."""
        return summarize_count({role: len(people) for role, people in self.by_role.items()}, self.needs)

    @property
    def missing(self) -> str:
        """Such as ``1 more approval from cab``."""
        return self.describe_missing("approval")

    @property
    def shortfall(self) -> str:
        """Such as ``needs 2 approvals from cab``, and which approvals do not count."""
        return self.describe_shortfall("approval")

    @property
    def lacking(self) -> tuple[RoleCount, ...]:
        """The roles that lack approvals. All roles, if each has enough but only because one person is counted twice."""
        short = tuple(need for need in self.needs if self._have(need) < need.count)
        return short if short or self.complete or self.lacks_only_conditions else tuple(self.needs)

    def describe_missing(self, decision: str) -> str:
        """What is missing. ``decision`` is what people give, such as an approval or a sign-off."""
        if self.lacks_only_conditions:
            return f"a confirmation of the condition {list_conditions(self.unmet)}"
        parts = []
        for need in self.needs:
            given = self._have(need)
            if (lacking := need.count - given) > 0:
                more, plural = "more " if given else "", "s" if lacking > 1 else ""
                parts.append(f"{lacking} {more}{decision}{plural} from {need.role}")
        return " and ".join(parts) or "other people: one person counts once across roles"

    def describe_shortfall(self, decision: str) -> str:
        """What is missing, and which decisions do not count."""
        ignored = f"; not counted: {', '.join(self.ignored)}" if self.ignored else ""
        return f"needs {self.describe_missing(decision)}{ignored}"

    def missing_counts(self) -> tuple[RoleCount, ...]:
        """How many approvals each role lacks. If one person is counted in two roles, one more in any role helps."""
        lacking = () if self.rejected_by else self.lacking
        missing = (need.with_fields(count=max(need.count - self._have(need), 1)) for need in lacking)
        return tuple(missing)[:MAX_ROLES]

    def given_toward(self, needs: Iterable[RoleCount]) -> tuple[RoleCount, ...]:
        """As much of ``needs`` as has been given, whether or not by different people."""
        return tuple(need.with_fields(count=min(self._have(need), need.count)) for need in needs if self._have(need))

    def _have(self, need: RoleCount) -> int:
        return len(self.by_role.get(need.role, ()))


def summarize_count(given: Mapping[str, int], needs: Iterable[RoleCount]) -> str:
    """Such as ``1/2 cab`` for the number of approvals ``given`` in each role, with as many roles as fit."""
    return listed([f"{min(given.get(n.role, 0), n.count)}/{n.count} {n.role}" for n in needs], _SUMMARY_WIDTH)


def merge_role_counts(rules: Iterable[Sequence[RoleCount]]) -> tuple[RoleCount, ...]:
    """The roles of all lists, each with its largest count."""
    counts: dict[str, int] = {}
    for need in (need for rule in rules for need in rule):
        counts[need.role] = max(need.count, counts.get(need.role, 0))
    return tuple(RoleCount(role=role, count=count) for role, count in counts.items())


def has_quorum(by_role: Mapping[str, Sequence[str]], needs: Sequence[RoleCount]) -> bool:
    """Whether different people can fill every required role."""
    return len(assign_roles(by_role, needs)) == sum(need.count for need in needs)


def assign_roles(by_role: Mapping[str, Sequence[str]], needs: Sequence[RoleCount]) -> Mapping[str, str]:
    """The role that each person fills, for as many of the required approvals as possible.

    Each person counts once, in whichever role helps most: this is a maximum bipartite matching by augmenting paths.
    """
    seats = [need.role for need in needs for _ in range(need.count)]
    seat_of_person: dict[str, int] = {}

    def seat(seat_index: int, tried: set[str]) -> bool:
        for person in by_role.get(seats[seat_index], ()):
            if person in tried:
                continue
            tried.add(person)
            if person not in seat_of_person or seat(seat_of_person[person], tried):
                seat_of_person[person] = seat_index
                return True
        return False

    for seat_index in range(len(seats)):
        seat(seat_index, set())
    return {person: seats[seat_index] for person, seat_index in seat_of_person.items()}


# Approval of an environment's own rules (spec.governance).

type RuleObject = Environment | FreezeWindow | ReleaseCalendar | ChangeSystem
"""Objects whose edits require approval under governance. StandardChanges have their own approvals."""


def merge_governance(own: Governance | None, base: Governance | None, refuse: Refuse) -> Governance | None:
    """Merge an environment's governance with its baseline's. Calls ``refuse`` for anything less strict.

    Governance without a baseline is refused, too: whoever edits the environment could simply remove it again.
    """
    if own is None:
        return base
    if base is None:
        refuse("governance", "given", "absent unless the baseline of the tier sets it")
        return own
    approvals = merge_needs("governance.approvals", own.approvals, base.approvals, refuse)
    return merged_section(Governance, "governance", refuse, approvals=approvals)


def merge_needs(
    field: str, own: Sequence[RoleCount], base: Sequence[RoleCount], refuse: Refuse
) -> tuple[RoleCount, ...]:
    """The roles of an environment and its baseline, each with the larger count. Calls ``refuse`` for a smaller one."""
    required = {need.role: need.count for need in base}
    for need in own:
        if need.count < required.get(need.role, 0):
            refuse(f"{field}[{need.role}].count", need.count, f"at least {required[need.role]}")
    return merge_role_counts([base, own])


def required_rule_approvals(effective: EffectiveEnvironment) -> tuple[RoleCount, ...]:
    """The approvals that the rules of an environment need; empty if none.

    Combines the baseline's current governance with the last approved one, so that removing it needs approval, too.
    """
    return merge_role_counts([*baseline_rule_approvals(effective.baseline), _approvals(effective.spec.governance)])


def rules_needing_approval(gate_input: PartialInput) -> tuple[RuleObject, ...]:
    """The objects that apply to a promotion and need approval: environment, baseline, calendar, and edited freezes.

    An edited freeze counts whatever it selects now, because it may have selected this promotion before the edit.
    """
    effective = gate_input.effective
    if effective is None or gate_input.environment is None or not required_rule_approvals(effective):
        return ()
    rules = (effective.baseline, gate_input.environment, gate_input.objects.calendar)
    return (*(rule for rule in rules if rule is not None), *filter(freeze_was_edited, gate_input.objects.freezes))


def freeze_was_edited(freeze: FreezeWindow) -> bool:
    """Whether the version in force is an edit. A new freeze, and any hold of a train, needs no approval."""
    return as_approved(freeze).metadata.generation > 1 and freeze.spec.train is None


def baseline_rule_approvals(baseline: Environment | None) -> tuple[tuple[RoleCount, ...], ...]:
    """The approvals in a baseline's current governance and in the last approved one."""
    if baseline is None:
        return ()
    return _approvals(baseline.spec.governance), _approvals(baseline.status.governance)


def _approvals(rule: Governance | RequiredApprovals | None) -> tuple[RoleCount, ...]:
    return rule.approvals if rule else ()
