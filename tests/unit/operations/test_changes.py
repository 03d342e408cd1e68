"""Naming, editing, answering, and canceling a change."""

from lockflight.api.changerequest import Strategy
from lockflight.operations.changes import raising
from lockflight.policy.changes.dead_end_steps import can_become_normal
from tests.unit.cli.fakes import DIGEST
from tests.unit.operations.desk import (
    BY_HAND,
    CAB,
    EMERGENCY,
    PATTERN,
    Desk,
    Refused,
    ago,
    cases,
    change,
    deployment_record,
    edited,
    entry,
    environment,
    expect,
    irreversible,
    model,
    release,
    row,
    says,
    uncounted,
    use,
)

USUAL = "payments-2.0.0-production"
STACK = [environment(changeControl={"standard": {"catalog": CAB}}), release("2.0.0")]
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patches"}}
EXCEEDED = {
    "type": "Approved",
    "status": "False",
    "reason": "PatternExceeded",
    "message": "create a normal change",
    "lastTransitionTime": ago(1),
}


@cases(
    "existing standard name",
    {
        "the first": ([], None, USUAL),
        "an open change keeps its name": ([change(USUAL)], None, USUAL),
        "so does a new one": ([change(USUAL, phase=None)], None, USUAL),
        "and one that has begun": ([change(USUAL, phase="Implement")], None, USUAL),
        "after an ended one": ([change(USUAL, phase="Expired")], None, f"{USUAL}-2"),
        "after one in review": ([change(USUAL, phase="Review")], None, f"{USUAL}-2"),
        "after a used one": ([change(USUAL, phase="Implement", usedBy=[use()])], None, f"{USUAL}-2"),
        "one that waits for the same pattern": ([change(USUAL, spec=STANDARD)], "patches", USUAL),
        "one that waits for another": ([change(USUAL, spec=STANDARD)], None, f"{USUAL}-2"),
    },
)
def test_the_default_name(existing, standard, name):
    assert raising.default_name(Desk(*STACK, *existing), "payments-2.0.0", "production", standard) == name


@cases("standard name", {"a normal change": (None, f"{USUAL}-2"), "the same pattern": ("patches", USUAL)})
def test_the_default_name_after_a_change_that_only_the_operator_finds_to_exceed_its_pattern(standard, name):
    existing = change(USUAL, spec=STANDARD, conditions=[EXCEEDED], observedGeneration=3)
    assert raising.default_name(Desk(existing), "payments-2.0.0", "production", standard) == name


@cases(
    "spec refusal note",
    {
        "a normal change": ({}, None, None),
        "a removal": ({"action": "Remove"}, None, None),
        "one without a release": (BY_HAND, None, None),
        "one that waits for its pattern": (STANDARD, None, "nothing starts under this change"),
        "a type that the environment does not accept": (
            {**STANDARD, "environments": ["asia"]},
            Refused("could not be used"),
            None,
        ),
    },
)
def test_a_change_that_could_never_be_used_is_refused(spec, refusal, note):
    desk = Desk(*STACK, PATTERN, edited(environment(), metadata={"name": "asia"}))
    expect(refusal, lambda: raising.check_fit(desk, model(change(spec=spec)).spec, "chg"))
    assert says(desk.notes, note)


RUNS = environment("production", row("1.0.0"))
HALF_EMPTY = environment(
    "production", row("1.0.0", namespace="east/payments-production"), target={"clusters": ["east", "west"]}
)


@cases(
    "target made is_first strategy",
    {
        "nothing runs": (environment(), release("2.0.0"), True, Strategy.UNINSTALL),
        "something runs": (RUNS, release("2.0.0"), False, Strategy.HELM_ROLLBACK),
        "in one of two clusters": (HALF_EMPTY, release("2.0.0"), False, None),
        "an irreversible release": (RUNS, irreversible(release("2.0.0")), False, None),
    },
)
def test_how_helm_would_undo_a_deployment(target, made, is_first, strategy):
    desk = Desk(target, made, release("1.0.0", deployment_record("1.0.0", 2)))
    assert raising.is_first_deployment(model(made), model(target)) is is_first
    assert raising.strategy_of_helm(desk, model(made), model(target)) == strategy
    assert raising.possible_draft(desk, model(made), model(target)).get("rollbackPlan", {}).get("strategy") == strategy


@cases(
    "strategy steps expected",
    {
        "Helm needs no steps": ("HelmRollback", [], []),
        "people have theirs": ("Manual", ["restore"], ["restore"]),
        **{
            f"{each} without steps": (each, [], Refused("at least one step"))
            for each in ("Manual", "Restore", "RollForward")
        },
    },
)
def test_people_need_steps(strategy, steps, expected):
    expect(expected, lambda: raising.rollback_plan(strategy, steps)["steps"])


def test_empty_statements_leave_the_draft_as_it_is():
    spec = raising.completed(change()["spec"], {"title": "", "reason": "new limits"})
    assert (spec.title, spec.reason) == (change()["spec"]["title"], "new limits")


def ticket(**given):
    record = {"key": "k", "system": "jira", "generation": 3, "planDigest": DIGEST, **given}
    return {"changeSystem": {"name": "jira"}, "tickets": [record]}


@cases(
    "status voided",
    {
        "approvals of two people": ({"approvals": [entry(), entry("bob", generation=None)]}, ["of alice", "of bob"]),
        "a deputy's counts beside her own": ({"approvals": [entry(), entry(onBehalfOf="bob")]}, ["of alice", "of bob"]),
        "not a withdrawn one": ({"approvals": [entry(), entry(decision="Withdrawn")]}, []),
        "not one before the last edit": ({"approvals": [entry(generation=2)]}, []),
        "not one that does not count": ({"approvals": [entry()], "uncountedApprovals": uncounted(0)}, []),
        "a ticket": (ticket(id="7", number="CHG-7"), ["CHG-7"]),
        "not one that is being created": (ticket(), []),
    },
)
def test_what_an_edit_voids(status, voided):
    found = raising.voided_by_edit(model(change(**status)))
    assert all(phrase in text for phrase, text in zip(voided, found, strict=True))


@cases(
    "statements patch",
    {
        "the same text": ({"reason": "Refund limits"}, {}),
        "another text": ({"reason": "limits"}, {"reason": "limits"}),
        "a nested field leaves its neighbors": (
            {"rollbackPlan": {"strategy": "Manual"}},
            {"rollbackPlan": {"strategy": "Manual"}},
        ),
        "a list is emptied": ({"rollbackPlan": {"steps": []}}, {"rollbackPlan": {"steps": []}}),
        "a new section": ({"hold": {"reason": "wait"}}, {"hold": {"reason": "wait"}}),
        "its last field removes a section": ({"risk": {"assessment": None}}, {"risk": None}),
        "a removed field returns to its default": ({"rollbackPlan": {"steps": None}}, {"rollbackPlan": {"steps": []}}),
        "an invalid value": ({"type": "Odd"}, Refused("type")),
    },
)
def test_only_what_differs_is_patched(statements, patch):
    expect(patch, lambda: raising.edited_fields(model(change()), statements))


def test_a_new_section_is_patched_without_its_defaults():
    statements = {"rollbackPlan": {"strategy": "Uninstall"}}
    assert raising.edited_fields(model(change(spec={"rollbackPlan": None})), statements) == statements


@cases(
    "made can_become expected",
    {
        "a standard change": (change(spec=STANDARD), True, "Normal"),
        "one on which somebody has decided": (change(spec=STANDARD, approvals=[entry()]), False, Refused("cancel it")),
        "a normal one stays so": (change(approvals=[entry()]), False, "Normal"),
        "also without decisions": (change(), False, "Normal"),
        "an emergency": (change(spec=EMERGENCY), False, Refused("cancel it")),
    },
)
def test_which_change_becomes_normal(made, can_become, expected):
    assert can_become_normal(model(made)) is can_become
    expect(expected, lambda: raising.as_normal(model(made))["type"])


def written(desk, result):
    """Whether something was written, which the result has to say, too."""
    assert result[1] is bool(desk.api.writes)
    return result[1]


RETITLE, APPROVED = {"title": "New"}, change(approvals=[entry()])


def until(hours):
    return {"schedule": {"start": ago(5), "end": ago(hours)}}


@cases(
    "shown stored statements expected",
    {
        "an edit": (change(), change(), RETITLE, True),
        "nothing new": (change(), change(), {"reason": "Refund limits"}, False),
        "an approval that she has seen": (APPROVED, APPROVED, RETITLE, True),
        "one that came since": (change(), APPROVED, RETITLE, Refused("a moment ago")),
        "a schedule that ends later": (change(), change(), until(-1), True),
        "one that ends now": (change(), change(), until(0), Refused("has passed")),
        "a used change": (change(), change(usedBy=[use()]), RETITLE, Refused("has been used")),
    },
)
def test_editing(shown, stored, statements, expected):
    desk = Desk(stored)
    expect(expected, lambda: written(desk, raising.edit_change(desk, model(shown), statements)))


DEFERRAL = entry("bob", "Deferred")


def answers(*texts, index=0):
    return [{"role": "requester", "by": "jo", "comment": text, "answers": [index]} for text in texts]


@cases(
    "status text expected",
    {
        "the first answer": ({}, "tested", True),
        "the same again": ({"submissions": answers("soon", "tested")}, " tested ", False),
        "another one": ({"submissions": answers("soon")}, "tested", True),
        "the same for a new deferral": (
            {"approvals": [DEFERRAL, entry("eve", "Deferred")], "submissions": answers("tested")},
            "tested",
            True,
        ),
        "no words": ({}, " ", Refused("must not be empty")),
        "no deferral": ({"approvals": []}, "tested", Refused("nothing to answer")),
        "somebody else has approved": ({"approvals": [DEFERRAL, entry("eve")]}, "tested", True),
        "she has approved": ({"approvals": [DEFERRAL, entry("eve"), entry()]}, "tested", Refused("you have approved")),
        "as a deputy": ({"approvals": [DEFERRAL, entry(onBehalfOf="eve")]}, "tested", Refused("you have approved")),
        "through a deputy": (
            {"approvals": [DEFERRAL, entry("eve", onBehalfOf="alice")]},
            "tested",
            Refused("you have approved"),
        ),
    },
)
def test_answering(status, text, expected):
    desk = Desk(change(**{"approvals": [DEFERRAL], **status}))
    expect(expected, lambda: written(desk, raising.answer_deferrals(desk, "chg", text)))


@cases(
    "made expected",
    {
        "an open change": (change(), True),
        "a canceled one": (change(spec={"cancel": {"reason": "obsolete"}}), False),
        "one that was carried out": (change(phase="Review"), Refused("change review")),
        "a closed one": (change(phase="Closed"), Refused("has ended")),
    },
)
def test_canceling(made, expected):
    desk = Desk(made)
    expect(expected, lambda: written(desk, raising.cancel_change(desk, "chg", "not needed")))
