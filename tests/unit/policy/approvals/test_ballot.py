"""Property tests on generated ballots: an approval counts only if it meets every condition."""

from datetime import timedelta
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.changerequest import Approval
from lockflight.api.common import RoleCount
from lockflight.policy.approvals.counting import Authority
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.rights import Question, Rights
from tests.unit.policy.approvals.test_delegation import RELAY, delegation
from tests.unit.policy.builders import EVERYBODY, NOW, STACK, approval, ballot, digest

PLAN, OLDER = digest("p"), digest("older")
PEOPLE = ("alice", "bob", "carol", "dan")
DAY = timedelta(days=1)


class Without(Rights):
    """Some people have left every role, others may create releases."""

    def __init__(self, left: set[str], releasing: set[str]) -> None:
        super().__init__()
        object.__setattr__(self, "people", (left, releasing))

    def may(self, question: Question) -> bool | None:
        left, releasing = self.people  # type: ignore[attr-defined]
        if question.verb == "create":
            return question.user in releasing
        return question.user not in left and EVERYBODY.may(question)


entries = st.builds(
    lambda by, name, decision, generation, plan: approval(
        by, decision=decision, generation=generation, plan_digest=plan, on_behalf_of=name
    ),
    st.sampled_from((*PEOPLE, *PEOPLE, RELAY, "system:serviceaccount:ci:robot", None)),
    st.sampled_from((None, None, None, *PEOPLE)),
    st.sampled_from(("Approved", "Approved", "Approved", "Withdrawn")),
    st.sampled_from((1, 1, 1, 1, 2)),
    st.sampled_from((PLAN, PLAN, PLAN, PLAN, OLDER)),
)
some = st.sets(st.sampled_from(PEOPLE), max_size=1)


@given(
    st.lists(st.tuples(entries, st.sampled_from((0, 1, 30))), max_size=8),
    st.sets(st.tuples(st.sampled_from(PEOPLE), st.sampled_from(PEOPLE)), max_size=4),
    st.fixed_dictionaries({"barred": some, "left": some, "releasing": some, "relays": st.sampled_from(((), (RELAY,)))}),
)
def test_an_approval_counts_only_if_it_meets_every_condition(
    words: list[tuple[Approval, int]], delegated: set[tuple[str, str]], who: dict[str, Any]
) -> None:
    excluded = who["barred"] | who["left"] | who["releasing"]

    def decider(entry: Approval) -> str | None:
        return entry.on_behalf_of or entry.by

    def valid(entry: Approval, hours: int) -> bool:
        own = entry.on_behalf_of is None and entry.by in PEOPLE
        deputy = (entry.on_behalf_of, entry.by) in delegated and entry.on_behalf_of not in excluded
        relayed = entry.on_behalf_of is not None and entry.by in who["relays"] and decider(entry) not in who["barred"]
        current = (entry.decision, entry.generation, entry.plan_digest) == ("Approved", 1, PLAN)
        return current and hours < 24 and entry.by not in excluded and (own or deputy or relayed)

    def replaces(entry: Approval, hours: int) -> bool:
        """Whether the person's earlier decisions are replaced by this entry."""
        return entry.on_behalf_of is None or entry.decision != "Approved" or valid(entry, hours)

    by_hand = {
        decider(entry)
        for index, (entry, hours) in enumerate(words)
        if valid(entry, hours)
        and not any(decider(later) == decider(entry) and replaces(later, h) for later, h in words[index + 1 :])
    }

    given_ = ballot(
        [entry for entry, _ in words],
        [RoleCount(role="cab", count=1)],
        PLAN,
        barred=dict.fromkeys(who["barred"], "an editor"),
        authority=Authority(
            namespace=STACK,
            not_releasing_in=(STACK,),
            delegations=[delegation(principal, deputy, start=NOW - 3 * DAY) for principal, deputy in delegated],
            relays=who["relays"],
        ),
        first_seen={index: NOW - timedelta(hours=hours) for index, (_, hours) in enumerate(words)},
        valid_for=DAY,
    )
    rights = Without(who["left"], who["releasing"])
    found = given_.count(rights, NOW)
    assert set(found.people) == by_hand
    assert found.complete is bool(by_hand)
    # What the operator asks about is enough to count.
    asked = {question: rights.may(question) for question in given_.questions(BUILT_IN)}
    assert given_.count(Rights({q: a for q, a in asked.items() if a is not None}), NOW) == found


def test_two_names_that_may_be_one_person_count_once() -> None:
    def count(*names: str) -> Any:
        given_ = [approval(name, plan_digest=PLAN) for name in names]
        return ballot(given_, [RoleCount(role="cab", count=2)], PLAN).count(EVERYBODY, NOW)

    doubtful = count("sam", "sam@bank.example")
    assert (doubtful.complete, len(doubtful.people)) == (False, 1)
    assert "may be the same person as sam," in doubtful.ignored[0]
    assert count("sam@partner.example", "sam@bank.example").complete
