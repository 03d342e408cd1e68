"""What the account of a change says about its release and its decisions."""

import pytest

from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.policy.changes.account.content import content_statements
from lockflight.policy.changes.account.decisions import decision_acts
from tests.unit.policy.builders import approval, change, release
from tests.unit.policy.tables.cases import with_status


@pytest.mark.parametrize(
    ("source", "texts"),
    [({"branch": "main", "authors": ["ann", "bo"]}, ["main by ann, bo"]), ({"startedBy": "sid"}, [])],
)
def test_the_source_is_stated_only_if_it_has_a_place_or_authors(source, texts):
    statements = content_statements(change(), release(source=source), None)
    assert [each.text for each in statements if each.label == "Source"] == texts


def test_only_the_decision_that_takes_back_a_condition_says_so():
    entries = (approval("alice", comment="Condition: a backup"), approval("bob"), approval("alice", takes_back=[0]))
    taken_back = ApprovalCondition(index=0, role="cab", by="alice", text="a backup", taken_back_by="alice")
    made = with_status(change(approvals=entries), approval_conditions=(taken_back,))
    assert [each.terms for each in decision_acts(made)] == [
        'under the condition "a backup"',
        "",
        'taking back the condition "a backup"',
    ]
