"""Segregation of duties holds between persons, whatever the API server has let into a list."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.api.common import RoleCount
from lockflight.insight.audit.population import approvers
from lockflight.policy.approvals.asked_roles import DecisionRequest
from lockflight.policy.approvals.counting import Authority
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.approvals.rights import AssumedRights, Rights
from lockflight.policy.audit.chain import AuditEntry, attributed, genesis, hash_of, next_record
from lockflight.policy.audit.events import RecordedDecision
from tests.names import CAB, DEVELOPER, SAM, SETTINGS, STS
from tests.unit.policy.approvals.test_delegation import RELAY, delegation
from tests.unit.policy.builders import NOW, STACK, approval, ballot, digest

PLAN = digest("p")
BANK = Persons(SETTINGS)
NAMES_OF_SAM = (SAM, f"oidc:{SAM}", f"{DEVELOPER}/{SAM}", f"{CAB}/{SAM}", f"{CAB}/sam-bank.example")
CHOSEN = f"{STS}/Admin/{SAM}"


def said(by, decision="Approved", role="cab", **more):
    return approval(by, decision=decision, plan_digest=PLAN, generation=1, **more).with_fields(role=role)


def count(*entries, needs=(("cab", 2),), barred=None, persons=BUILT_IN, **authority):
    """Count with exactly the rights that the ballot asks for."""
    votes = ballot(
        entries,
        [RoleCount(role=role, count=number) for role, number in needs],
        PLAN,
        barred=barred or {},
        authority=Authority(namespace=STACK, **authority),
        first_seen=dict.fromkeys(range(len(entries)), NOW),
    )
    answers = {question: AssumedRights().may(question) for question in votes.questions(persons)}
    return votes.count(Rights(answers, persons=persons), NOW)


@given(st.lists(st.tuples(st.sampled_from(NAMES_OF_SAM), st.sampled_from(("Approved", "Withdrawn"))), min_size=1))
def test_one_person_counts_once_with_their_last_decision_under_any_name(decisions):
    found = count(*(said(*each) for each in decisions))
    assert found.summary == ("1/2 cab" if decisions[-1][1] == "Approved" else "0/2 cab")
    assert not found.complete
    assert count(*(said(*each) for each in decisions), said("alice")).complete is (decisions[-1][1] == "Approved")


def test_one_person_does_not_fill_two_roles_with_two_names():
    needs = (("cab", 1), ("security", 1))
    assert not count(said(f"{CAB}/{SAM}"), said(f"oidc:{SAM}", role="security"), needs=needs).complete
    assert count(said(f"{CAB}/{SAM}"), said("oidc:sam@partner.example", role="security"), needs=needs).complete


@pytest.mark.parametrize("name", [*NAMES_OF_SAM, CHOSEN])
def test_a_rejection_is_never_lost(name):
    found = count(said(name, "Rejected"), said(SAM, "Withdrawn"), said(SAM), said("alice"), said("bob"))
    assert (found.complete, found.rejected_by) == (False, name)


@pytest.mark.parametrize("name", NAMES_OF_SAM)
def test_a_barred_person_is_barred_under_every_name_and_through_others(name):
    barred = {f"sam <{SAM}>": "an author of the release"}
    for entry in (said(name), said(RELAY, on_behalf_of=name), said(name, on_behalf_of="alice")):
        (reason,) = count(entry, barred=barred, relays=(RELAY,), delegations=[delegation("alice", name)]).ignored
        assert reason.endswith(f"is an author of the release (as sam <{SAM}>)")
    assert "an author" in DecisionRequest("cab", "approve", 1, barred, frozenset()).excludes(name, persons=BUILT_IN)
    assert (
        DecisionRequest("cab", "approve", 1, {}, frozenset({SAM})).excludes(name, persons=BUILT_IN)
        == "you have decided already"
    )


def test_a_name_that_its_holder_chooses_counts_for_nothing_and_replaces_nothing():
    found = count(said(SAM), said(CHOSEN), said(f"{STS}/Admin/alice"))
    assert found.by_role == {"cab": (SAM,)}
    assert all("identities.federatedRoles" in reason for reason in found.ignored)
    assert not count(said(SAM), said(SAM, "Withdrawn"), said(CHOSEN)).by_role
    assert not count(said(CHOSEN, on_behalf_of="alice"), delegations=[delegation("alice", CHOSEN)]).by_role


def test_a_delegation_holds_for_every_name_of_the_deputy_but_not_for_a_namesake():
    delegations = [delegation("oidc:alice@bank.example", SAM)]
    assert count(said(f"{CAB}/{SAM}", on_behalf_of="alice@bank.example"), delegations=delegations).by_role
    assert not count(said("sam", on_behalf_of="alice@bank.example"), delegations=delegations).by_role
    deputy_and_self = (said(f"{CAB}/{SAM}", on_behalf_of="alice@bank.example"), said(f"oidc:{SAM}"))
    assert not count(*deputy_and_self, delegations=delegations).complete


def test_the_settings_of_the_platform_team_apply():
    federated, private = f"{STS}/Okta-CAB/{SAM}", {"sam <sam@home.example>": "an author of the release"}
    assert count(said(federated), said("alice"), persons=BANK).complete
    assert count(said(SAM), barred=private).by_role
    assert not count(said(SAM), barred=private, persons=BANK).by_role
    assert not count(said("oidc:jenkins"), persons=BANK).by_role
    relayed = said("oidc:jenkins", on_behalf_of="alice")
    assert count(relayed, relays=("oidc:jenkins",), persons=BANK).by_role == {"cab": ("alice",)}


def test_reports_list_a_person_once_and_not_after_a_withdrawal_under_another_name():
    entries = [said(f"oidc:{SAM}").dump(), said(f"{CAB}/{SAM}").dump(), said("alice").dump()]
    assert approvers(RecordedDecision.like_each(entries)) == (f"{CAB}/{SAM} (cab)", "alice (cab)")
    withdrawal = said("sam@home.example", "Withdrawn").dump() | {"person": SAM}
    assert approvers(RecordedDecision.like_each([*entries, withdrawal])) == ("alice (cab)",)


def test_a_record_keeps_the_name_and_the_id_and_the_hash_covers_both():
    subject = AuditSubject(kind="ChangeRequest", namespace=STACK, name="chg-1", uid="1b6a2f0e")
    entry = AuditEntry(AuditAction.APPROVED, subject, by=f"{CAB}/{SAM}", facts={"onBehalfOf": "oidc:Alice"})
    record = next_record(STACK, genesis(STACK), attributed(entry, BUILT_IN), NOW)
    assert (record.by, record.facts["person"], record.facts["onBehalfOfPerson"]) == (f"{CAB}/{SAM}", SAM, "alice")
    assert hash_of(record.with_fields(facts={**record.facts, "person": "bob"})) != record.hash
    by_program = AuditEntry(AuditAction.APPROVED, subject, by=RELAY)
    assert attributed(by_program, BUILT_IN) == by_program
