"""Says which roles must approve, how many people in each, and who may not decide (separation of duties).

``Count`` is the result of counting approvals against these needs, such as "1/2 cab". A baseline's ``governance`` says
who approves edits of rules. The ``barred_from_…`` functions list those who made or asked for the thing to be decided.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from email.utils import parseaddr
from functools import lru_cache

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.ballots import MAX_ROLES, UncountedDecision
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import Meta, RoleCount
from lockflight.api.coverage import MAX_AUTHORS, UNLISTED_AUTHORS, Coverage
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.governance import Governance
from lockflight.api.in_force import as_approved
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.approvals.conditions import list_conditions
from lockflight.policy.approvals.persons import BUILT_IN, Persons, fold
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput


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
        return ", ".join(f"{min(self._have(n), n.count)}/{n.count} {n.role}" for n in self.needs)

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
        """The quorums that are not reached. All of them if only one person's second role is the problem."""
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

    def missing_roles(self) -> tuple[tuple[str, str], ...]:
        """The roles that still need approvals, with their progress, such as ``('cab', '1 of 2')``."""
        return tuple((n.role, f"{min(self._have(n), n.count)} of {n.count}") for n in self.lacking)

    def missing_counts(self) -> tuple[RoleCount, ...]:
        """How many approvals each role lacks. If only one person's second role is the problem, any role can help."""
        roles = {role for role, _ in self.missing_roles()} if not self.rejected_by else set()
        missing = (n.with_fields(count=max(n.count - self._have(n), 1)) for n in self.needs if n.role in roles)
        return tuple(missing)[:MAX_ROLES]

    def given_toward(self, needs: Iterable[RoleCount]) -> tuple[RoleCount, ...]:
        """As much of ``needs`` as has been given, whether or not by different people."""
        return tuple(need.with_fields(count=min(self._have(need), need.count)) for need in needs if self._have(need))

    def _have(self, need: RoleCount) -> int:
        return len(self.by_role.get(need.role, ()))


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

RuleObject = Environment | FreezeWindow | ReleaseCalendar | ChangeSystem
"""Objects whose edits require approval under governance. StandardChanges have their own approvals."""

Refuse = Callable[[str, object, str], None]


def merge_governance(own: Governance | None, base: Governance | None, refuse: Refuse) -> Governance | None:
    """Merge an environment's governance with its baseline's. Calls ``refuse`` for anything less strict.

    Governance without a baseline is refused, too: whoever edits the environment could simply remove it again.
    """
    if own is None:
        return base
    if base is None:
        refuse("governance", "given", "absent unless the baseline of the tier sets it")
        return own
    required = {need.role: need.count for need in base.approvals}
    for need in own.approvals:
        if need.count < required.get(need.role, 0):
            refuse(f"governance.approvals[{need.role}].count", need.count, f"at least {required[need.role]}")
    return Governance(approvals=merge_role_counts([base.approvals, own.approvals]))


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


def _approvals(rule: Governance | None) -> tuple[RoleCount, ...]:
    return rule.approvals if rule else ()


# Who may not decide. The functions below collect names; ``why_barred`` compares the persons behind them.


def is_person(user: str, persons: Persons) -> bool:
    """Whether the name belongs to one person: it is not that of a program, shared, or chosen by its holder."""
    return persons.identify(user).is_person


def same_person(user: str) -> str:
    """The name as a key, without differences in case and Unicode composition. ``Persons.same`` compares two names."""
    return fold(user)


def is_among(user: str, names: Iterable[str], persons: Persons) -> bool:
    """Whether the person behind ``user`` may hold one of the names."""
    return any(persons.same(user, name) for name in names)


def is_certainly(user: str, other: str, persons: Persons) -> bool:
    """Whether both names belong to one person beyond doubt, so that one may act for the other."""
    pairs = ((each.identify(user), each.identify(other)) for each in persons.versions)
    return same_person(user) == same_person(other) or all(
        first.is_person and second.is_person and first.id == second.id for first, second in pairs
    )


def why_barred(user: str, barred: Mapping[str, str], persons: Persons) -> str | None:
    """What bars the person behind ``user``, such as ``the requester``, and under which name; None if nothing does."""
    if (key := same_person(user)) in barred:
        return barred[key]
    if UNLISTED_AUTHORS in barred:
        return (
            f"possibly an author, because the releases that it brings have more than {MAX_AUTHORS:,}: promote a lower "
            "version first, or name them with release create --from-git"
        )
    return next((f"{reason} (as {name})" for name, reason in barred.items() if persons.same(user, name)), None)


def authors_of(release: Release | None) -> Mapping[str, str]:
    """The creator of a release, who started its CI run, and the authors of its source, claimed or found."""
    barred: dict[str, str] = {}
    if release is None:
        return barred
    if release.metadata.creator:
        barred[same_person(release.metadata.creator)] = "the creator of the release"
    if release.spec.source and release.spec.source.started_by:
        barred[same_person(release.spec.source.started_by)] = "who started the CI run of the release"
    for author in release.spec.source.authors if release.spec.source else ():
        barred |= dict.fromkeys(_user_names(author), "an author of the release")
    for author in release.status.source.authors if release.status.source else ():
        for name in _user_names(author):
            barred.setdefault(name, "an author of the release's commits")
    return barred


def authors_of_covered(*covers: Coverage | None) -> Mapping[str, str]:
    """The creators and authors of all releases that a change or a promotion brings."""
    return {
        name: f"an author of {', '.join(author.versions)}, which the new release contains"
        for each in filter(None, covers)
        for author in each.authors
        for name in _user_names(author.name)
    }


@lru_cache(maxsize=4096)
def _user_names(author: str) -> tuple[str, ...]:
    """The names of a Git author: as written, such as ``Jo <jo@example>``, and the address."""
    return tuple(same_person(name) for name in (author, parseaddr(author)[1]) if name)


def editors_of(meta: Meta, noun: str) -> Mapping[str, str]:
    """Everyone who created or edited an object; ``noun`` names it in the reason, such as ``the change``."""
    barred = {same_person(editor): f"an editor of {noun}" for editor in meta.editors}
    if meta.creator:
        barred[same_person(meta.creator)] = f"the creator of {noun}"
    return barred


def barred_from_approving(change: ChangeRequest, release: Release | None) -> Mapping[str, str]:
    """People who made any release that it covers, or who requested, submitted, or edited the change."""
    barred = {**authors_of_covered(*change.status.covers), **authors_of(release)}
    if change.spec.requested_by:
        barred[same_person(change.spec.requested_by)] = "the requester"
    barred |= {same_person(entry.by): "who submitted it" for entry in change.status.submissions if entry.by}
    return {**barred, **editors_of(change.metadata, "the change")}


def barred_from_reviewing(change: ChangeRequest, release: Release | None) -> Mapping[str, str]:
    """People who may not approve the change, plus everyone who carried it out."""
    barred = dict(barred_from_approving(change, release))
    if change.spec.implementer:
        barred[same_person(change.spec.implementer)] = "the implementer"
    return barred | {same_person(f.changed_by): "who changed it" for f in change.status.findings if f.changed_by}


def barred_from_signing_off(promotion: Promotion, release: Release | None) -> Mapping[str, str]:
    """People who made any release that it brings, or who set it off by raising a change."""
    raisers = promotion.spec.follows.raised_by if promotion.spec.follows else ()
    barred = dict.fromkeys(map(same_person, raisers), "who raised the change that this deployment follows")
    return {**barred, **authors_of_covered(promotion.status.covers), **authors_of(release)}


def _approved_without_submitter(change: ChangeRequest, creator: str) -> bool:
    """Whether this generation was fully approved while its creator counted as a person, as before an upgrade."""
    status, generation = change.status, change.metadata.generation
    return (
        not creator.startswith(("system:", "lockflight:"))
        and status.phase in (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT, ChangePhase.REVIEW)
        and any(entry.generation == generation and entry.decision == "Approved" for entry in status.approvals)
    )


def lacks_submission(change: ChangeRequest, persons: Persons = BUILT_IN) -> bool:
    """Whether the change may come from automation, such as GitOps, and no person has submitted this generation yet."""
    creator, generation = change.metadata.creator, change.metadata.generation
    return (
        creator is not None
        and any(each.identify(creator).needs_submitter for each in persons.versions)
        and not _approved_without_submitter(change, creator)
        and not any(e.generation == generation and is_person(e.by or "", persons) for e in change.status.submissions)
    )
