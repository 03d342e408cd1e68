"""Decisions on behalf of others: deputies and relay accounts."""

from datetime import timedelta
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.changerequest import Approval
from lockflight.api.common import RoleCount
from lockflight.api.delegation import Delegation
from lockflight.policy.approvals.counting import Authority
from lockflight.policy.approvals.required import Count
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS
from tests.unit.policy.builders import NOW, STACK, approval, ballot, digest, meta

PLAN = digest("p")
TWO = (RoleCount(role="cab", count=2),)
RELAY = "system:serviceaccount:itsm:servicenow"


def delegation(
    principal: str = "alice",
    deputy: str = "dan",
    *,
    creator: str | None = None,
    made: timedelta = timedelta(0),
    **spec: Any,
) -> Delegation:
    """Alice's for dan, around NOW."""
    full = {
        "from": principal,
        "to": deputy,
        "roles": ["cab"],
        "start": NOW - timedelta(days=1),
        "end": NOW + timedelta(days=1),
        "reason": "leave",
        **spec,
    }
    created = NOW - timedelta(days=2) + made
    return Delegation.model_validate(
        {"metadata": meta("d", creator=creator or principal, created=created), "spec": full}
    )


def counted(*entries: tuple[str, str | None], barred: dict[str, str] | None = None, **authority: Any) -> Count:
    """Who counts, of approvals written by the first in the name of the second, seen now."""
    rows = [
        approval(by, plan_digest=PLAN, generation=1, **({"on_behalf_of": name} if name else {})) for by, name in entries
    ]
    return _count(rows, barred=barred or {}, **authority)


def _count(rows: list[Approval], barred: dict[str, str], **authority: Any) -> Count:
    seen = dict.fromkeys(range(len(rows)), NOW)
    may = Authority(namespace=STACK, **authority)
    return ballot(rows, TWO, PLAN, barred=barred, authority=may, first_seen=seen).count(ASSUMED_RIGHTS, NOW)


def test_a_deputys_decision_counts_as_the_principals() -> None:
    found = counted(("dan", "alice"), ("bob", None), delegations=[delegation()])
    assert found.complete
    assert found.people == ("alice", "bob")


def test_a_deputys_decision_needs_a_delegation() -> None:
    found = counted(("dan", "alice"), ("bob", None))
    assert not found.complete
    assert found.ignored == ("dan for alice (cab) has no delegation for this role and time",)


def test_a_delegation_is_limited_to_its_time_roles_and_people() -> None:
    late = delegation(start=NOW + timedelta(seconds=1))
    over = delegation(end=NOW)
    role = delegation(roles=["ecab"])
    other = delegation(deputy="eve")
    revoked = delegation(revoke={"reason": "back"})
    forged = delegation(creator="dan")
    backdated = delegation(made=timedelta(days=2, seconds=1))
    for each in (late, over, role, other, revoked, forged, backdated):
        assert not counted(("dan", "alice"), ("bob", None), delegations=[each]).complete
    assert counted(("dan", "alice"), ("bob", None), delegations=[delegation(start=NOW)]).complete


def test_a_deputy_and_the_principal_count_as_one_person() -> None:
    delegations = [delegation(), delegation("carol")]
    assert not counted(("dan", "alice"), ("dan", None), delegations=delegations).complete
    assert not counted(("dan", "alice"), ("dan", "carol"), delegations=delegations).complete
    assert counted(("dan", "alice"), ("dan", "carol"), ("bob", None), delegations=delegations).complete


def test_separation_of_duties_applies_to_deputy_and_principal() -> None:
    for who in ("alice", "dan"):
        barred = {who: "an editor of the change"}
        found = counted(("dan", "alice"), ("bob", None), delegations=[delegation()], barred=barred)
        assert found.ignored == ("dan for alice (cab) is an editor of the change",)


def test_the_principals_later_decision_replaces_the_deputys() -> None:
    rows = [
        approval("dan", plan_digest=PLAN, on_behalf_of="alice"),
        approval("bob", plan_digest=PLAN),
        approval("alice", decision="Withdrawn", plan_digest=PLAN),
    ]
    found = _count(rows, {}, delegations=[delegation()])
    assert found.people == ("bob",)


def test_an_entry_without_a_delegation_does_not_replace_the_principals_approval() -> None:
    for forged in (("dan", "alice"), (RELAY, "alice")):
        found = counted(("alice", None), ("bob", None), forged)
        assert found.complete
        assert len(found.ignored) == 1


def test_an_entry_without_a_delegation_does_not_restore_a_withdrawn_approval() -> None:
    rows = [
        approval("alice", plan_digest=PLAN),
        approval("alice", decision="Withdrawn", plan_digest=PLAN),
        approval("dan", plan_digest=PLAN, on_behalf_of="alice"),
    ]
    assert _count(rows, {}).people == ()


def test_relay_accounts_count_where_the_environment_allows_them() -> None:
    entries = ((RELAY, "alice"), (RELAY, "bob"))
    assert counted(*entries, relays={RELAY}).complete
    refused = counted(*entries)
    assert not refused.complete
    assert "is not among the relay accounts" in refused.ignored[0]
    robots = counted((RELAY, RELAY), ("bob", None), relays={RELAY})
    assert not robots.complete


HANDS = st.sampled_from(("dan", "eve"))
NAMES = st.sampled_from((None, "alice", "bob", "carol"))


@given(st.lists(st.tuples(HANDS, NAMES), max_size=8))
def test_approvals_never_count_for_more_people_than_wrote_them(entries: list[tuple[str, str | None]]) -> None:
    delegations = [delegation(p, d) for p in ("alice", "bob", "carol") for d in ("dan", "eve")]
    if counted(*entries, delegations=delegations).complete:
        assert len({by for by, _ in entries}) == 2
