"""Which approvals of a change stand, and which route that opens.

Where the docs leave something open, there are two readings. The lenient one decides every doubt in favor of the
release, and the strict one against it.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, datetime, timedelta

from tests.simulation.judge.model import PRODUCTION, VALID_FOR
from tests.simulation.judge.process.facts import BOARD, PATTERN, Change, Facts, Json, Promotion, Release, Setback, Word

MARGIN = timedelta(minutes=1)
"""The operator needs a few seconds for what happens at one instant in the model."""
_MEMBERS = {"cab": (*BOARD, "jo", "dev"), "ecab": ("erin",)}
"""jo and dev have the role, so that only their part in a change keeps their approval from counting."""


@dataclass(frozen=True)
class Reading:
    facts: Facts
    now: datetime
    is_strict: bool

    def has_come(self, instant: datetime) -> bool:
        """For what opens a gate."""
        return self.now >= (instant + MARGIN if self.is_strict else instant - MARGIN)

    def has_passed(self, instant: datetime) -> bool:
        """For what closes one."""
        return self.now >= (instant - MARGIN if self.is_strict else instant + MARGIN)

    # Approvals

    def approvers(self, change: Change, role: str, *, goes_back: bool = False) -> set[str]:
        """The persons whose approval stands."""
        words = [each for each in change.words if each.entry["role"] == role]
        # Nobody withdraws for another person without a delegation.
        words = [each for each in words if each.decision != "Withdrawn" or self._was_delegated(each)]
        last_by_author = {(each.person, each.entry["by"]): each for each in words}
        stands: dict[str, list[bool]] = {}
        for (person, _), word in last_by_author.items():
            later = (each for each in words if each.person == person and each.moment > word.moment)
            is_replaced = any(
                each.entry["by"] == person or (each.decision == "Withdrawn" and self._is_delegated(each))
                for each in later
            )
            stands.setdefault(person, []).append(not is_replaced and self._stands(change, word, goes_back=goes_back))
        return {person for person, each in stands.items() if (all(each) if self.is_strict else any(each))}

    def _stands(self, change: Change, word: Word, *, goes_back: bool) -> bool:
        facts, people = self.facts, {word.person, word.entry["by"]}
        is_entitled = word.person in _MEMBERS[word.entry["role"]] and not people & facts.leavers
        is_independent = not people & (change.editors | self.authors(change.release))
        relies_on_rules = self.is_strict or not (goes_back or change.type == "Emergency")
        is_current = word.edition == change.edition and not (
            relies_on_rules and word.rules != facts.rules_of_production(change.release)
        )
        setbacks = [each for each in self._setbacks(change.release) if each.spares is not change]
        is_void = (self.is_strict or not goes_back) and any(each.moment > word.moment for each in setbacks)
        # The risk may have risen.
        production = facts.target(change.release, PRODUCTION)
        is_void |= self.is_strict and word.runs is not production.runs
        is_void |= self.is_strict and any(each.ended > word.moment for each in production.removals)
        return (
            word.decision == "Approved"
            and is_entitled
            and is_independent
            and is_current
            and self._is_delegated(word)
            and not is_void
            and not self.has_passed(self.end_of(change, word))
        )

    def _setbacks(self, release: Release) -> list[Setback]:
        """Also those that it has had under another name."""
        setbacks = [setback for each in self.facts.twins(release) for setback in each.setbacks]
        if self.is_strict:
            return setbacks
        doubtful = {"jo", *self.facts.leavers, *Reading(self.facts, self.now, is_strict=True).authors(release)}
        return [each for each in setbacks if each.is_certain and each.by not in doubtful]

    def _is_delegated(self, word: Word) -> bool:
        return word.person == word.entry["by"] or any("revoke" not in each for each in self._delegations_for(word))

    def _was_delegated(self, word: Word) -> bool:
        """Also if that was revoked."""
        return word.person == word.entry["by"] or bool(self._delegations_for(word))

    def _delegations_for(self, word: Word) -> list[Json]:
        return [
            each
            for each in self.facts.delegations.values()
            if (each["from"], each["to"]) == (word.person, word.entry["by"])
            and datetime.fromisoformat(each["start"]) <= word.at < datetime.fromisoformat(each["end"])
        ]

    def authors(self, release: Release) -> set[str]:
        """Of everything that a change for the release covers."""
        runs = self.facts.target(release, PRODUCTION).runs
        lower = [
            each
            for each in self.facts.releases.values()
            if each.application == release.application and each.order < release.order
        ]
        if not self.is_strict:
            lower = [each for each in lower if not release.base and (runs is None or each.order > runs.order)]
        return release.authors.union(*(each.authors for each in lower))

    def end_of(self, change: Change, word: Word) -> datetime:
        if change.schedule:
            return change.schedule[1]
        release = change.release
        if change.type != "Normal" or "hotfix" in change.spec or release.adopts or change.is_removal:
            return word.at + VALID_FOR
        with_train = self.facts.calendar.train(word.train).until
        runs = word.runs
        takes_train = not release.base and not release.was_deleted and (runs is None or runs.order < release.order)
        if takes_train and release not in self.facts.target(release, PRODUCTION).verified:
            return with_train
        return (min if self.is_strict else max)(with_train, word.at + VALID_FOR)

    def needed(self, change: Change) -> tuple[str, int]:
        """The role, and how many of it."""
        if change.type != "Normal":
            return ("ecab", 1) if change.type == "Emergency" else ("cab", 0)
        release, target = change.release, self.facts.target(change.release, PRODUCTION)
        may_be_high = self._had_trouble(release) or (target.runs is not None and target.runs.order > release.order)
        is_high = not release.is_reversible or change.is_removal or (self.is_strict and may_be_high)
        return "cab", self.facts.settings.approvals + is_high

    def _had_trouble(self, release: Release) -> bool:
        started = self.facts.target(release, PRODUCTION).started
        return any(each.is_rollback or each.is_removal or each.phase != "Succeeded" for each in started)

    def is_approved(self, change: Change, *, goes_back: bool = False) -> bool:
        role, count = self.needed(change)
        return len(self.approvers(change, role, goes_back=goes_back)) >= count

    def accepted_losses(self, change: Change) -> set[str]:
        """The names of the fixes."""
        approvers = self.approvers(change, "cab")
        words = {each.person: each for each in change.words}.values() if self.is_strict else change.words
        standing = (each for each in words if each.person in approvers and self._stands(change, each, goes_back=False))
        return {name for each in standing for name in each.entry.get("acceptsLossOf", ())}

    def is_approved_since(self, change: Change, promotion: Promotion) -> bool:
        """Whether a member of the board stands by a yes from after that rollback or back-out."""
        approvers = self.approvers(change, "cab")
        words = (each for each in change.words if each.person in approvers and each.decision == "Approved")
        if self.is_strict:
            return promotion.ended_at is not None and any(
                each.at > promotion.ended_at and self._stands(change, each, goes_back=False) for each in words
            )
        return any(each.moment > promotion.started for each in words)

    def is_approved_after(self, change: Change, moment: int) -> bool:
        """Whether a member of the board stands by a yes from after that moment."""
        later = {each.person for each in change.words if each.decision == "Approved" and each.moment > moment}
        return change.type == "Normal" and bool(later & self.approvers(change, "cab"))

    # What stops a change although it is approved

    def open_noes(self, change: Change) -> set[str]:
        """Those that were said about this change. They stay open if it is canceled or deleted."""
        noes = {
            "hold": "hold" in change.spec and "hold" not in change.ended_elsewhere,
            "condition": self.has_condition(change),
            "deferral": self._is_deferred(change),
        }
        return {kind for kind, is_open in noes.items() if is_open}

    def inherited_noes(self, change: Change) -> set[str]:
        """Those of the other changes of its release, its base, and its candidate. Emergencies inherit nothing."""
        releases = (change.release, *(self._brought_along(change.release) if self.is_strict else ()))
        others = (each for release in releases for each in self.facts.changes_for(release) if each is not change)
        if not self.is_strict:
            others = (each for each in others if each.is_removal == change.is_removal and not each.uses)
        return set() if change.type == "Emergency" else {kind for each in others for kind in self.open_noes(each)}

    def _brought_along(self, release: Release) -> Iterator[Release]:
        """The bases of a Config release, and the candidates of a late fix, as far as they have not gone live."""
        facts = self.facts
        names = {each.spec["replaces"]["release"] for each in facts.changes_for(release) if "replaces" in each.spec}
        names |= {release.base} if release.spec.get("type") == "Config" else set()
        for each in (facts.releases[name] for name in names):
            if each.order < release.order and each not in facts.target(each, PRODUCTION).verified:
                yield each
                yield from self._brought_along(each)

    def _is_deferred(self, change: Change) -> bool:
        """Until the question is answered, or its author decides, which is what they have put off."""
        answered = {index for each in change.answers for index in each.entry.get("answers", ())}
        for index, word in enumerate(change.words):
            if not word.entry.get("deferred") or index in answered or word.entry["comment"] in change.ended_elsewhere:
                continue
            words = (each for other in self.facts.changes_for(change.release) for each in other.words)
            later = (each for each in words if each.person == word.person and each.moment > word.moment)
            has_decided = any(
                not self.is_strict or (each.entry["by"] == word.person and each in change.words) for each in later
            )
            if self.is_valid_no(change, word) and not has_decided:
                return True
        return False

    def has_condition(self, change: Change) -> bool:
        """It lasts until it is confirmed, or its author takes it back. No other decision ends it."""
        ends = [each for each in change.words if each.entry.keys() & {"confirms", "takesBack"}]
        if self.is_strict:
            last, counted = {each.person: each for each in change.words}, self.approvers(change, "cab")
            ends = [each for each in ends if last[each.person] is each and each.person in counted]
        ended = {index for each in ends for key in ("confirms", "takesBack") for index in each.entry.get(key, ())}
        for index, word in enumerate(change.words):
            kind, _, text = word.entry.get("comment", "").partition(": ")
            is_open = kind == "Condition" and index not in ended and text not in change.ended_elsewhere
            if is_open and self.is_valid_no(change, word):
                return True
        return False

    def is_rejected(self, promotion: Promotion) -> bool:
        """Whether a rejected sign-off stands: its author has not taken it back, and no approver has accepted it."""
        name, changes = f"rejection-in-{promotion.name}", self.facts.changes.values()
        words = [each for change in changes if change.type == "Normal" for each in change.words]
        acceptances = [each for each in words if name in each.entry.get("acceptsLossOf", ())]
        for rejection in promotion.rejections:
            own = (each for each in promotion.sign_offs if each.person == rejection.person)
            ends = (*acceptances, *(each for each in own if each.decision == "Withdrawn"))
            if not any(each.moment > rejection.moment for each in ends):
                return True
        return False

    def is_valid_no(self, change: Change, word: Word) -> bool:
        people = {word.person, word.entry["by"]}
        return self.is_strict or not people & (change.editors | self.facts.leavers | self.authors(change.release))

    def why_ended(self, change: Change) -> str:
        """Empty while it is open."""
        if change.is_deleted or change.is_closed or "cancel" in change.spec:
            return "is deleted, closed, or canceled"
        if any(each.decision == "Rejected" and self.is_valid_no(change, each) for each in change.words):
            return "is rejected"
        if change.schedule and self.has_passed(change.schedule[1]):
            return "is past its schedule"
        # A change expires with its approvals, unless it only has to be approved for the next train.
        may_have_expired = any(self.has_passed(self.end_of(change, each)) for each in change.words)
        takes_train = all(self.end_of(change, each) != each.at + VALID_FOR for each in change.words)
        return "may have expired" if self.is_strict and may_have_expired and not takes_train else ""

    # Routes

    def route(self, change: Change) -> str:
        """The route that the change permits now; empty for the release's own train."""
        if self.why_ended(change) or "hold" in change.spec or change.is_removal:
            return ""
        if self.is_strict and (change.uses or self.open_noes(change) or self.inherited_noes(change)):
            return ""
        release, runs = change.release, self.facts.target(change.release, PRODUCTION).runs
        is_based_on_production = runs is not None and (release.base == runs.name or release is runs)
        # Approvals do not expire once the change is carried out.
        is_approved = self.is_approved(change) or any(use.phase == "Succeeded" for use in change.uses)
        if change.type == "Emergency":
            has_base = is_based_on_production or not release.base
            return "Emergency" if has_base and is_approved else ""
        if change.type == "Standard":
            return "" if any(self.beyond_pattern(change)) else "Standard"
        if "replaces" in change.spec:
            return "Replacement" if self.approvers(change, "cab") and self.may_replace(change) else ""
        if "hotfix" in change.spec:
            return "Hotfix" if is_based_on_production and self.approvers(change, "cab") else ""
        is_config = release.spec.get("type") == "Config"
        return "Values" if is_config and is_based_on_production and is_approved else ""

    def may_replace(self, change: Change) -> bool:
        facts, release = self.facts, change.release
        candidate, number = (
            facts.releases[change.spec["replaces"]["release"]],
            facts.train_of(release, change, self.now),
        )
        if self.has_passed(facts.calendar.train(number).until) or candidate.order >= release.order:
            return False
        is_candidate = candidate.train == number and candidate not in facts.target(release, PRODUCTION).verified
        return not self.is_strict or (is_candidate and not candidate.was_deleted and release.train > number)

    def beyond_pattern(self, change: Change) -> Iterator[tuple[int, str]]:
        """Why a standard change does not cover its release, each with the invariant."""
        facts, release = self.facts, change.release
        runs, pattern = facts.target(release, PRODUCTION).runs, facts.rules[PATTERN]
        if pattern.in_force is None:
            yield 1, "the pattern is not approved"
            return
        last_day = min(date.fromisoformat(each["validUntil"]) for each in (pattern.spec, pattern.in_force))
        if self.now.date() > last_day + timedelta(days=-1 if self.is_strict else 1):
            yield 1, "the pattern has expired"
        uses = (use for each in facts.changes.values() if each.type == "Standard" for use in each.uses)
        for use in (each for each in uses if each.started > facts.pattern_approved or self.is_strict):
            if use.phase in ("Failed", "RolledBack") or (self.is_strict and self._had_trouble(use.release)):
                yield 2, "the pattern is suspended"
        if facts.target(release, PRODUCTION).left:
            yield 29, "the service has left"
        elif runs is None or not _is_patch(release, runs):
            yield 1, "it is no mere patch"
        elif runs.called != release.called:
            yield 29, "it takes over what runs under another name"
        elif self.is_strict and (self._had_trouble(release) or release is runs or self._values_have_changed(release)):
            yield 1, "it may be more than the pattern allows"
        is_renamed = len(facts.twins(release)) > 1
        yield from ((29 if is_renamed else 2, why) for why in self._noes(change))

    def _values_have_changed(self, release: Release) -> bool:
        return self.facts.in_force("production").get("values") is not None

    def _noes(self, change: Change) -> Iterator[str]:
        """What only a person can pass."""
        release = change.release
        own = [each for each in self.facts.target(release, PRODUCTION).started if each.release is release]
        passed = 0 if self.is_strict else max((each.started for each in own if each.verified_at), default=0)
        setbacks = (each for each in self._setbacks(release) if self.is_strict or each.excludes_standard)
        yield from (f"it had {each.what}" for each in setbacks if each.moment > passed)

    def known_failures(self, release: Release) -> Iterator[str]:
        """What keeps a standard change out of production. Test environments do not wait for that."""
        if "Failed" in release.evidence.values():
            yield "failed evidence"


def _is_patch(release: Release, runs: Release) -> bool:
    same = [{key: value for key, value in each.values.items() if key != "image"} for each in (release, runs)]
    is_next = release.order[:2] == runs.order[:2] and release.order >= runs.order
    return is_next and same[0] == same[1] and release.is_reversible
