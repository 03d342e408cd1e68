"""Counts the decisions that people record: approvals, sign-offs, ratifications, reviews, and attestations.

People append entries to a list in an object's status. Admission policies stamp the author and check the author's rights
at that moment. Both can change later, so every entry is checked again each time it is counted. An approval counts while

1. it is that person's latest entry in that role, under any of their names,
2. it was written by that person, or by a deputy or relay account that may write for them,
3. the person is not barred from deciding, for example as an author of the release (see ``required``),
4. it refers to the current generation and plan,
5. the person still holds the role, and no right that must be kept separate from it,
6. it has not expired.

Enough different people must then fill every required role (see ``has_quorum``). One rejection of the current version is
enough to reject it, whoever wrote it: rejecting requires no role. A condition keeps the count incomplete until an
approval in the same role confirms it, or its author takes it back by name.

Where it is not certain whether two names belong to one person, the answer that lets less through applies.

The complete approval of a rule is sealed (see ``in_force``): from then on, 2, 3, and 5 are not checked again.

The lists themselves, and what each binds its entries to, are in ``decisions``.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from itertools import combinations, takewhile
from typing import Final

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.ballots import (
    MAX_MESSAGE,
    UncountedDecision,
    UncountedReason,
)
from lockflight.api.change_records import Review
from lockflight.api.changerequest import Approval
from lockflight.api.common import Decision, RoleCount
from lockflight.api.delegation import Delegation
from lockflight.api.promotion import Attestation
from lockflight.policy.approvals.persons import Kind, Persons
from lockflight.policy.approvals.required import Count, assign_roles, has_quorum
from lockflight.policy.approvals.rights import (
    APPROVAL_ROLES,
    APPROVE,
    BEYOND_ON_CALL,
    DEPUTIZE,
    RELAY,
    RESPOND,
    NamedRight,
    Question,
    Rights,
    is_only_on_call,
)
from lockflight.policy.approvals.separation_of_duties import is_certainly, is_person, same_person, why_barred
from lockflight.policy.calendar.windows import FOREVER

Entry = Decision | Review | Attestation


@dataclass(frozen=True, slots=True)
class Objection:
    """Why an entry does not count. The text is phrased to follow the name of its author."""

    reason: UncountedReason
    text: str

    def __str__(self) -> str:
        return self.text


_BEFORE_UPGRADE = (
    "the plan from before the upgrade of Lockflight, which differs from what would be applied now: rules or values "
    "were edited, or this version renders the chart more exactly; read the new difference, and approve again"
)
_EXPIRED: Final = Objection(UncountedReason.EXPIRED, "approved too long ago")


@dataclass(frozen=True, slots=True, kw_only=True)
class Authority:
    """The right that an entry requires, and who may write it on behalf of someone else."""

    namespace: str
    """Namespace in which the person must hold the role."""
    verb: str = APPROVE
    resource: str = APPROVAL_ROLES
    not_releasing_in: tuple[str, ...] = ()
    """Namespaces in which the person must not be able to create releases or promotions, except by being on call."""
    delegations: Sequence[Delegation] = ()
    relays: Collection[str] = ()
    """Accounts through which an external system, such as a ticket system, records decisions made there."""

    def questions(self, user: str, groups: tuple[str, ...], role: str, verb: str) -> Iterator[Question]:
        """The access reviews needed to check ``user`` in ``role``."""
        yield from self._right(user, groups, role, verb).questions
        yield from (
            question for namespace in self.not_releasing_in for question in _release_questions(namespace, user, groups)
        )

    def objection(self, user: str, groups: tuple[str, ...], role: str, verb: str, rights: Rights) -> str | None:
        """Why the rights of ``user`` are insufficient, phrased to follow the user's name; None if they suffice."""
        lacking = self._right(user, groups, role, verb).objection(rights)
        if lacking is not None:
            return lacking
        for namespace in self.not_releasing_in:
            known = {
                (each.verb, each.resource): rights.may(each) for each in _release_questions(namespace, user, groups)
            }
            if is_only_on_call(lambda *right, known=known: known[right]):
                continue
            answers = [known["create", "releases"], known["create", "promotions"]]
            if any(answers):
                return f"may create releases or promotions in {namespace}"
            if None in answers:
                return f"could not be checked for create on releases and promotions in {namespace}"
        return None

    def _right(self, user: str, groups: tuple[str, ...], role: str, verb: str) -> NamedRight:
        return NamedRight(self.namespace, user, groups, verb, self.resource, role)


@dataclass(frozen=True, slots=True, kw_only=True)
class Ballot[E: Entry]:
    """A list of entries written by people, with everything needed to decide which of them count."""

    entries: Sequence[E]
    needs: Sequence[RoleCount]
    generation: int
    plan_digest: str | None
    """The plan that entries must refer to; None if there is no plan, in which case no entry counts."""
    barred: Mapping[str, str]
    """People who may not decide, each with the reason; built by the functions in ``required``."""
    authority: Authority
    void: Mapping[int, Objection | str] = field(default_factory=dict)
    """Entries that do not count for a reason specific to this list, by index."""
    first_seen: Mapping[int, datetime] = field(default_factory=dict)
    """When the operator first saw each entry, by index."""
    valid_for: timedelta | None = None
    """How long an entry counts after the operator first saw it."""
    closes: datetime | None = None
    """When all entries expire; replaces ``valid_for``."""
    people_only: bool = True
    plan_before_upgrade: str | None = None
    """The plan that entries referred to before an upgrade of Lockflight, if it is another one now."""
    rejected_elsewhere: str = ""
    """What has rejected the current version without an entry, such as a ticket."""
    approved_persons: Persons | None = None
    """For a baseline, the last approved ``identities``. The approvals must suffice under the old and the new ones."""
    conditions: Sequence[tuple[ApprovalCondition, int]] = ()
    """The conditions, each with the index of the first entry that can confirm it."""
    sealed: Collection[int] = ()
    """The indexes of the approvals that have put a rule in force. Their authors are not checked again."""
    unrelated: Collection[int] = ()
    """The indexes of the entries that neither count nor replace another.

    These are decisions on a waiting edit while the version in force is counted, and withdrawals that somebody wrote for
    another person without a delegation.
    """

    def questions(self, persons: Persons) -> Iterator[Question]:
        """The access reviews needed before counting, without those for entries that cannot count anyway."""
        for index, entry in enumerate(self.entries):
            if index in self.sealed:
                continue
            # Only programs are skipped: other settings for identities could make any other name a person's.
            user = _decider(entry) and (not self.people_only or not _is_program(_decider(entry), persons))
            if not user or not _approves(entry) or entry.generation != self.generation:
                continue
            yield from self.authority.questions(entry.by or "", entry.groups, entry.role, self._verb(entry, persons))
            for delegation in _delegations(entry, self.authority.delegations, persons):
                yield from self.authority.questions(*_principal(delegation), entry.role, self.authority.verb)

    def count(self, rights: Rights, now: datetime = FOREVER) -> Count:
        """Count the approvals. Without ``now``, entries that expire at any time do not count."""
        count = self._with_conditions(self._count(rights, now), rights)
        if not count.complete or self.approved_persons is None:
            return count
        as_before = self._count(replace(rights, persons=self.approved_persons), now)
        return count if as_before.complete else as_before

    def _count(self, rights: Rights, now: datetime) -> Count:
        objections = self._objections(rights)
        starts = [self.first_seen.get(index, now) for index in range(len(self.entries))]
        ends = [self._end(start) for start in starts]

        def at(when: datetime, length: int = len(self.entries)) -> Count:
            # Only approvals expire. What was withdrawn stays withdrawn.
            expired = {
                n: _EXPIRED
                for n, end in enumerate(ends[:length])
                if end is not None and end <= when and _approves(self.entries[n])
            }
            return self._tally(self.entries[:length], {**expired, **objections}, rights.persons)

        count = at(now)
        if all(end is None for end in ends):
            return count
        if count.complete:
            change_times = sorted({end for end in ends if end is not None})
            return replace(count, until=next((end for end in change_times if not at(end).complete), None))

        def would_suffice(length: int) -> bool:
            return self._tally(self.entries[:length], objections, rights.persons).complete

        # The count has "expired" only if enough approvals were once valid at the same time; otherwise, there were just
        # too few. Only the time since the last withdrawal is searched, or the next approval would make the count
        # expire.
        since_withdrawal = takewhile(would_suffice, range(len(starts), 0, -1))
        return replace(
            count,
            expired=any(at(starts[length - 1], length).complete for length in since_withdrawal),
            next_expiry=min((end for end in ends if end is not None and end > now), default=None),
        )

    def _with_conditions(self, count: Count, rights: Rights) -> Count:
        """Add the conditions to the count. A condition outlasts its approval, through edits, new plans, and expiry."""
        if not self.conditions:
            return count
        objections = {*self._objections(rights), *(e.index for e in count.uncounted if e.reason is _EXPIRED.reason)}
        conditions = tuple(self._confirmed(each, start, objections, rights.persons) for each, start in self.conditions)
        count = replace(count, conditions=conditions)
        # Only the change's own conditions make the count incomplete. Inherited ones are left to the gate, because a
        # rollback does not wait for them.
        if count.complete and any(each.change is None for each in count.unmet):
            return replace(count, complete=False, lacks_only_conditions=True, next_expiry=count.until)
        return count

    def _in_role(self, role: str, start: int) -> Iterator[tuple[int, Approval]]:
        for index, entry in enumerate(self.entries):
            if index >= start and index not in self.unrelated and isinstance(entry, Approval) and entry.role == role:
                yield index, entry

    def _confirmed(
        self, condition: ApprovalCondition, start: int, objections: Collection[int], persons: Persons
    ) -> ApprovalCondition:
        """The condition with who has confirmed it, if anybody has in a valid approval that was not withdrawn."""
        for index, entry in self._in_role(condition.role, start) if condition.ended_by is None else ():
            if condition.index in (entry.confirms or ()) and self._still_stands(index, objections, persons):
                return condition.with_fields(confirmed_by=_decider(entry), ended_at=self.first_seen.get(index))
        return condition

    def accepted_losses(self, roles: Collection[str], rights: Rights, now: datetime) -> dict[str, str]:
        """Who has accepted the loss of which fix, in a valid approval in one of ``roles`` that was not withdrawn."""
        accepted: dict[str, str] = {}
        for entry, _ in self._standing(roles, rights, now):
            accepted = dict.fromkeys(entry.accepts_loss_of or (), _decider(entry)) | accepted
        return accepted

    def approver_since(self, since: datetime, name: str, roles: Collection[str], rights: Rights, now: datetime) -> str:
        """Who has approved after that time, or has accepted the loss of ``name`` in that second. Empty if nobody."""
        for entry, seen_at in self._standing(roles, rights, now):
            if seen_at > since or (seen_at == since and name in (entry.accepts_loss_of or ())):
                return _decider(entry)
        return ""

    def _standing(self, roles: Collection[str], rights: Rights, now: datetime) -> Iterator[tuple[Approval, datetime]]:
        """The valid approvals in these roles that were not withdrawn, each with the time when it was first seen."""
        objections = self._objections(rights)
        for index, entry in enumerate(self.entries):
            end = self._end(self.first_seen.get(index, now))
            is_valid = entry.role in roles and (end is None or now < end)
            if isinstance(entry, Approval) and is_valid and self._still_stands(index, objections, rights.persons):
                yield entry, self.first_seen.get(index, now)

    def _still_stands(self, index: int, objections: Collection[int], persons: Persons) -> bool:
        """Whether the entry is a valid approval that its person has not withdrawn.

        A later approval does not replace it.
        """
        entry = self.entries[index]
        later = self._in_role(entry.role, index + 1)
        retracted_by = (_decider(each) for _, each in later if not _approves(each))
        is_retracted = any(persons.same(name, _decider(entry)) for name in retracted_by)
        return _approves(entry) and index not in objections and not is_retracted

    def evaluate_entries(self, rights: Rights) -> tuple[tuple[E, ...], tuple[str, ...]]:
        """For lists where one person decides: the entries that count, oldest first, and why the others do not."""
        objections = self._objections(rights)
        counted = tuple(entry for index, entry in enumerate(self.entries) if index not in objections)
        return counted, tuple(f"{_author(self.entries[index])} {reason}" for index, reason in objections.items())

    def _tally(self, entries: Sequence[E], objections: Mapping[int, Objection], persons: Persons) -> Count:
        """Count ``entries``, leaving out those with ``objections`` and repeated approvals by one person."""
        approvals = _standing_approvals(entries, objections, persons, self.unrelated)
        objections = {**objections, **_counted_before(entries, [i for i in approvals if i not in objections], persons)}
        valid = [index for index in approvals if index not in objections]
        counted = [entries[index] for index in valid]
        by_role: dict[str, list[str]] = {}
        for entry in counted:
            by_role.setdefault(entry.role, []).append(_decider(entry))
        voter = _voters(counted, persons)
        distinct = {role: [voter[name] for name in sorted(people)] for role, people in by_role.items()}
        rejected = next((_author(e) for e in entries if self._is_rejection(e)), self.rejected_elsewhere)
        ignored = {
            n: f"{_author(entries[n])} ({entries[n].role}) {objections[n]}" for n in approvals if n in objections
        }
        filled, required = assign_roles(distinct, self.needs), {need.role for need in self.needs}
        # Whoever approves beyond the required number counts, too.
        index_of_voter: dict[str, int] = {}
        for index in valid:
            person, role = voter[_decider(entries[index])], entries[index].role
            if role in required and filled.get(person, role) == role:
                index_of_voter.setdefault(person, index)
        return Count(
            counted=tuple(index_of_voter.values()),
            needs=tuple(self.needs),
            by_role={role: tuple(sorted(people)) for role, people in by_role.items()},
            complete=bool(self.needs) and not rejected and has_quorum(distinct, self.needs),
            rejected_by=rejected,
            ignored=tuple(ignored.values()),
            uncounted=tuple(
                UncountedDecision(
                    index=index, role=entries[index].role, reason=objections[index].reason, message=text[:MAX_MESSAGE]
                )
                for index, text in ignored.items()
            ),
        )

    def _objections(self, rights: Rights) -> dict[int, Objection]:
        """Why approvals do not count, apart from expiry, by index."""
        objections = (
            (i, self._objection(i, entry, rights)) for i, entry in enumerate(self.entries) if _approves(entry)
        )
        return {index: objection for index, objection in objections if objection is not None}

    def _objection(self, index: int, entry: E, rights: Rights) -> Objection | None:
        if index in self.sealed and self._bound(entry):
            return None
        if objection := self._entry_objection(index, entry, rights.persons):
            return objection
        verb = self._verb(entry, rights.persons)
        if lacking := self.authority.objection(entry.by or "", entry.groups, entry.role, verb, rights):
            return Objection(UncountedReason.NO_RIGHT, lacking)
        lacking = self._delegation_objection(index, entry, rights)
        return Objection(UncountedReason.NO_DELEGATION, lacking) if lacking else None

    def _entry_objection(self, index: int, entry: E, persons: Persons) -> Objection | None:
        """Why an entry does not count, regardless of its author's rights."""
        author, person = entry.by or "", _decider(entry)
        if not author:
            return Objection(UncountedReason.INVALID, "has no stamped identity")
        if self.people_only and _is_program(person, persons):
            return Objection(UncountedReason.NOT_A_PERSON, f"is not a human user: {person}")
        for user in (person, author):
            cause = persons.identify(user).cause
            if self.people_only and cause is not None and cause.kind is Kind.UNATTRIBUTED:
                return Objection(UncountedReason.NOT_A_PERSON, f"{cause.text}: {cause.fix}")
            if reason := why_barred(user, self.barred, persons):
                return Objection(UncountedReason.BARRED, f"is {reason}")
        if not self._bound(entry):
            edited = entry.generation not in (None, self.generation)
            outdated = UncountedReason.EDITED if edited else UncountedReason.OTHER_PLAN
            return Objection(outdated, f"refers to {self._decided_on(entry)}{' from before an edit' if edited else ''}")
        void = self.void.get(index)
        return Objection(UncountedReason.INVALID, void) if isinstance(void, str) else void

    def _is_rejection(self, entry: E) -> bool:
        return isinstance(entry, Decision) and entry.rejects(self.generation, self.plan_digest)

    def _bound(self, entry: E) -> bool:
        """Whether the entry refers to the ballot's generation and, unless it is a review, to its plan."""
        if isinstance(entry, Review):
            return entry.generation == self.generation
        planned = self.plan_digest is not None and entry.plan_digest == self.plan_digest
        return planned and entry.generation == self.generation

    def _decided_on(self, entry: E) -> str:
        if entry.generation is None or (not isinstance(entry, Review) and entry.plan_digest is None):
            return "no specific generation and plan"
        if entry.generation != self.generation:
            return f"generation {entry.generation}"
        is_former = not isinstance(entry, Review) and entry.plan_digest == self.plan_before_upgrade
        return _BEFORE_UPGRADE if is_former else "another plan"

    def _end(self, first_seen: datetime) -> datetime | None:
        if self.closes is not None or self.valid_for is None:
            return self.closes
        return min(first_seen, FOREVER - self.valid_for) + self.valid_for

    def _verb(self, entry: E, persons: Persons) -> str:
        """Return the verb of the required right. Deputies and relay accounts, who write for others, have their own."""
        if _on_behalf_of(entry) is None:
            return self.authority.verb
        return RELAY if _is_program(entry.by or "", persons) else DEPUTIZE

    def _delegation_objection(self, index: int, entry: E, rights: Rights) -> str | None:
        """Return why the author may not write the entry for somebody else; None if they may, or wrote their own."""
        name, author, seen_at = _on_behalf_of(entry), entry.by or "", self.first_seen.get(index)
        if name is None:
            return None
        if _is_program(author, rights.persons):
            return None if author in self.authority.relays else "is not among the relay accounts (changeControl.relays)"
        objection = "has no delegation for this role and time"
        for delegation in _delegations(entry, self.authority.delegations, rights.persons):
            if seen_at is None or not is_in_force(delegation, seen_at):
                continue
            # A deputy's decision only counts while the person who delegated still has the right to decide.
            lacking = self.authority.objection(*_principal(delegation), entry.role, self.authority.verb, rights)
            if lacking is None:
                return None
            objection = f"decides for somebody who {lacking}"
        return objection

    def was_delegated(self, index: int, persons: Persons) -> bool:
        """Whether the author of an entry in somebody else's name could write for them when it was first seen."""
        entry, seen_at = self.entries[index], self.first_seen.get(index)
        if _is_program(entry.by or "", persons):
            return entry.by in self.authority.relays
        return has_delegation(entry, seen_at, self.authority.delegations, persons)


def has_delegation(entry: Entry, seen_at: datetime | None, delegations: Sequence[Delegation], persons: Persons) -> bool:
    """Whether a deputy's entry was first seen under a delegation that has not been revoked or deleted since."""
    return seen_at is not None and any(is_in_force(d, seen_at) for d in _delegations(entry, delegations, persons))


def _delegations(entry: Entry, delegations: Sequence[Delegation], persons: Persons) -> Iterator[Delegation]:
    """Delegations from the person named in the entry to its author, in force or not."""
    name, author = _on_behalf_of(entry), entry.by or ""
    if name is not None and is_person(author, persons):
        yield from (each for each in delegations if appoints(each, name, author, entry.role, persons))


def appoints(delegation: Delegation, person: str, deputy: str, role: str, persons: Persons) -> bool:
    """Whether the delegation is from ``person`` to ``deputy`` for that role, in force or not."""
    spec = delegation.spec
    # The creator is stamped by the API server; spec.from is only a claim.
    is_own = all(is_certainly(name, person, persons) for name in (delegation.metadata.creator or "", spec.from_))
    return is_own and is_certainly(spec.to, deputy, persons) and role in spec.roles


def _release_questions(namespace: str, user: str, groups: tuple[str, ...]) -> Iterator[Question]:
    for verb, resource in (*BEYOND_ON_CALL, ("create", "promotions"), RESPOND):
        yield Question(namespace, user, groups, verb, resource)


def _principal(delegation: Delegation) -> tuple[str, tuple[str, ...]]:
    return delegation.metadata.creator or "", delegation.metadata.creator_groups


def is_in_force(delegation: Delegation, when: datetime) -> bool:
    """Whether the delegation existed and was valid at ``when``."""
    spec, created = delegation.spec, delegation.metadata.creation_timestamp
    return spec.revoke is None and created is not None and max(created, spec.start) <= when < spec.end


def _approves(entry: Entry) -> bool:
    """Whether the entry approves. Reviews and attestations have no decision field and always do."""
    return not isinstance(entry, Decision) or entry.decision == "Approved"


def _on_behalf_of(entry: Entry) -> str | None:
    return entry.on_behalf_of if isinstance(entry, Approval) else None


def _decider(entry: Entry) -> str:
    """The person whose decision it is; empty if unknown."""
    return _on_behalf_of(entry) or entry.by or ""


def _author(entry: Entry) -> str:
    name, author = _on_behalf_of(entry), entry.by or "an unknown user"
    return f"{author} for {name}" if name else author


def _is_program(name: str, persons: Persons) -> bool:
    return persons.identify(name).kind is Kind.PROGRAM


def _standing_approvals(
    entries: Sequence[Entry], objections: Collection[int], persons: Persons, unrelated: Collection[int]
) -> list[int]:
    """The indexes of the approvals that no later entry of the same person in the same role replaces."""

    def replaces(later: int, earlier: int) -> bool:
        new, old = entries[later], entries[earlier]
        if later in unrelated:
            return False
        if not _approves(new):
            return persons.same(_decider(new), _decider(old))
        if later in objections:
            # An invalid approval only replaces an earlier one that the same user wrote under the same name.
            return not _on_behalf_of(new) and same_person(_decider(new)) == same_person(_decider(old))
        return is_certainly(_decider(new), _decider(old), persons)

    return [
        index
        for index, entry in enumerate(entries)
        if _approves(entry)
        and index not in unrelated
        and not any(entries[n].role == entry.role and replaces(n, index) for n in range(index + 1, len(entries)))
    ]


def _counted_before(entries: Sequence[Entry], valid: Sequence[int], persons: Persons) -> dict[int, Objection]:
    """Return an objection to each approval whose person has approved in that role before, also as a deputy."""
    repeated: dict[int, Objection] = {}
    voter = _voters([entries[index] for index in valid], persons)
    for first, second in combinations(valid, 2):
        name, other = _decider(entries[first]), _decider(entries[second])
        if first in repeated or entries[first].role != entries[second].role:
            continue
        if persons.same(name, other):
            text = f"may be the same person as {name}, and one person counts once: ask somebody else"
            repeated[second] = Objection(UncountedReason.SAME_PERSON, text)
        elif voter[name] == voter[other] and any(_on_behalf_of(entries[index]) for index in valid):
            text = f"counts as one person with {_author(entries[first])}, because of a deputy: ask somebody else"
            repeated[second] = Objection(UncountedReason.SAME_PERSON, text)
    return repeated


def _voters(entries: Sequence[Entry], persons: Persons) -> Mapping[str, str]:
    """Map each name to the one that represents its group: a person's names, a deputy, and whom the deputy decided for.

    The group counts as one person, so a deputy cannot add a second vote of their own or vote for two absent people.
    """
    leader: dict[str, str] = {}

    def find(person: str) -> str:
        while leader.setdefault(person, person) != person:
            person = leader[person]
        return person

    for entry in entries:
        author, person = entry.by or "", find(_decider(entry))
        if not _is_program(author, persons):
            leader[find(author)] = person
    for name, other in combinations(tuple(leader), 2):
        if persons.same(name, other):
            leader[find(name)] = find(other)
    return {person: find(person) for person in tuple(leader)}
