"""Which decisions in a ticket are relayed, and in which role."""

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase
from lockflight.api.changesystem import ChangeSystemSpec
from lockflight.api.common import RoleCount
from lockflight.api.tickets import TicketRecord, TicketStage
from lockflight.connector.readings import relay
from lockflight.ports.tickets import Reading, Ticket, Vote
from tests.unit.policy.builders import PLAN_DIGEST, approval, change, emergency, use

SPEC = ChangeSystemSpec.model_validate(
    {"type": "ServiceNow", "url": "https://itsm.example", "secretRef": {"name": "a"}}
)
RECORD = TicketRecord(key="k", system="itsm", generation=1, id="1", number="CHG1", plan_digest=PLAN_DIGEST)


def reading(*groups, **given):
    """A ticket in which Alice has approved for these groups."""
    votes = tuple(
        Vote(id=group, approves=True, account="alice", email="alice@example", group=group) for group in groups
    )
    ticket = Ticket(id="1", number="CHG1", url="https://itsm.example/1")
    return Reading(ticket=ticket, state="Scheduled", stage=TicketStage.READY, approval=None, votes=votes, **given)


def test_a_decision_for_a_group_without_a_role_is_not_relayed():
    found = relay(change(approvals=()), RECORD, reading("Network"), SPEC.with_fields(default_role=None))
    assert found.approvals == ()
    assert found.not_relayed == ("alice@example decided for Network, which has no role: add it to spec.roles",)


def test_an_approval_that_may_be_hidden_is_a_problem_and_no_withdrawal():
    approved = change(approvals=(approval("connector", on_behalf_of="alice@example", ticket="k"),))
    hidden = relay(approved, RECORD, reading(has_all_votes=False), SPEC)
    assert (hidden.problem.reason, hidden.objections) == (reasons.APPROVALS_HIDDEN, ())
    assert [entry.decision for entry in relay(approved, RECORD, reading(), SPEC).objections] == ["Withdrawn"]


def test_a_vote_approves_the_next_start_of_an_emergency_and_does_not_also_ratify_it():
    started = emergency(approvals=(), phase=ChangePhase.IMPLEMENT, used_by=(use("first", finished=True),))
    ecab, cab = RoleCount(role="ecab", count=1), RoleCount(role="cab", count=2)
    status = started.status.with_fields(required_approvals=(ecab,), missing_approvals=(ecab, cab))
    found = relay(started.with_fields(status=status), RECORD, reading("CAB Approval"), SPEC)
    assert [entry.role for entry in found.approvals] == ["ecab"]
