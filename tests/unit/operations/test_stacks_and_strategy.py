"""Which calendars a stack has, and what is read for its gates and for the document of its process."""

import pytest

from lockflight.operations.common import stacks
from lockflight.operations.common.errors import ForbiddenError, NotFoundError, UnreachableError
from lockflight.operations.rules.strategy import process_document
from tests.unit.cli.fakes import STACK
from tests.unit.operations.desk import (
    ROOT,
    Desk,
    Refused,
    calendar,
    cases,
    edited,
    environment,
    expect,
    in_root,
    model,
    release,
    says,
)
from tests.unit.operations.records import in_stack

CALENDARS = [calendar("own"), calendar("both"), in_root(calendar("both")), in_root(calendar("shared"))]
STAGES = [
    environment("local", tier="Local"),
    environment("a-uat", calendarRef={"name": "own"}),
    environment(calendarRef={"name": "shared"}),
]


@cases(
    "name expected",
    {
        "those that are followed": (None, [f"{ROOT}/shared", f"{STACK}/own"]),
        "the stack's before the operator's": ("both", [f"{STACK}/both"]),
        "the operator's": ("shared", [f"{ROOT}/shared"]),
        "an unknown one": ("other", Refused("is neither in")),
    },
)
def test_the_calendars_of_a_stack(name, expected):
    def found():
        calendars = stacks.calendars_of_stack(Desk(*CALENDARS), name, ROOT, map(model, STAGES))
        return [f"{each.metadata.namespace}/{each.metadata.name}" for each in calendars]

    expect(expected, found)


def test_the_calendar_of_production_comes_first():
    stack = stacks.read_stack(Desk(*CALENDARS, *STAGES), ROOT, scope=None)
    assert [each.metadata.name for each in stacks.calendars_of_production(stack)] == ["shared", "own"]


IN_BULK = edited(release("2.0.0"), status={"bulkChanges": [{"name": "bulk", "environments": ["production"]}]})
NO_BULK = [f"{ROOT}/ChangeRequest"]


@cases(
    "made hidden note",
    {
        "unread, and needed": (IN_BULK, NO_BULK, "skipped the changerequests"),
        "unread, but not needed": (release("2.0.0"), NO_BULK, None),
        "read": (IN_BULK, [], None),
    },
)
def test_unread_bulk_changes_are_mentioned_if_they_matter(made, hidden, note):
    desk = Desk(environment(), made, hidden=hidden)
    stacks.read_stack(desk, ROOT, scope=None)
    assert says(desk.notes, note)


def test_an_outage_is_not_taken_for_a_missing_right():
    desk = Desk(hidden=NO_BULK)
    desk.api.failure = UnreachableError
    with pytest.raises(UnreachableError):
        stacks.read_stack(desk, ROOT, scope=None)


RULES = [environment(), in_stack("cards", environment("cards-only"))]
TICKETS = environment(changeControl={"changeSystemRef": {"name": "jira"}})


@cases(
    "named objects hidden phrase is_there",
    {
        "all stacks": ((), [], [], "cards-only", True),
        "the operator's namespace stands for all": ([ROOT], [], [], "cards-only", True),
        "one stack": ([STACK], [], [], "cards-only", False),
        "a trail that may not be read": ((), [], ["AuditRecord"], "no right to read the audit trail", True),
        "ticket systems that may not be read": ((), [TICKETS], ["ChangeSystem"], "the ticket systems", True),
        "which nobody needs": ((), [], ["ChangeSystem"], "the ticket systems", False),
    },
)
def test_what_the_process_document_is_about(named, objects, hidden, phrase, is_there):
    document, _ = process_document(Desk(*RULES, *objects, hidden=hidden), named)
    assert (phrase in str(document)) is is_there


def test_the_process_document_names_what_is_not_installed():
    desk = Desk(*RULES, TICKETS, hidden=["ChangeSystem"])
    desk.api.failure = NotFoundError
    assert "the ticket systems" in str(process_document(desk, stacks=())[0])


def test_the_process_document_says_if_the_holders_of_roles_may_not_be_read():
    def forbidden(path):
        raise ForbiddenError(path)

    desk = Desk(*RULES)
    desk.api.items = forbidden
    assert "no right to read who holds which role" in str(process_document(desk, stacks=())[0])


def test_no_process_is_described_without_environments_or_without_the_rules_for_all_stacks():
    expect(Refused("has no environments"), lambda: process_document(Desk(), stacks=()))
    expect(
        Refused("lockflight-auditor"), lambda: process_document(Desk(*RULES, hidden=[f"{ROOT}/Environment"]), [STACK])
    )
