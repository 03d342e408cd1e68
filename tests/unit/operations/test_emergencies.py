"""Which emergency is raised, under which name, and which one is a repetition."""

from dataclasses import replace

from lockflight.api.promotion import Action
from lockflight.operations.changes import emergencies
from lockflight.operations.changes.emergencies import Emergency
from tests.unit.operations.desk import (
    CAB,
    INCIDENT,
    Desk,
    Refused,
    ago,
    cases,
    change,
    deployment_record,
    edited,
    environment,
    expect,
    irreversible,
    model,
    promotion,
    release,
    row,
    use,
)

NAME = "inc-7-payments-2.0.0-production"
RUNS = [environment("production", row("1.0.0")), release("1.0.0", deployment_record("1.0.0", 2)), release("2.0.0")]
PICKY = environment("uat", entry={"branches": ["release/*"]})
BY_HELM = {"strategy": "HelmRollback"}


def forward(step):
    return {"strategy": "RollForward", "steps": [step]}


REMOVAL = {"version": "1.0.0", "action": Action.REMOVE, "rollback_plan": forward("promote it")}
BACK = {**REMOVAL, "action": Action.ROLLBACK}


def emergency(desk, version="2.0.0", **given):
    made, target = desk.read("Release", f"payments-{version}"), desk.read("Environment", "production")
    return replace(Emergency(made, target, Action.DEPLOY, INCIDENT, BY_HELM), **given)


@cases(
    "given name fields",
    {
        "a deployment": ({}, NAME, {"type": "Emergency", "reason": "INC-7", "action": None, "freezeOverride": None}),
        "with a name and a reason": ({"name": "mine", "reason": "it is down"}, "mine", {"reason": "it is down"}),
        "past a freeze": (
            {"freezes": ["year-end"]},
            NAME,
            {"freezeOverride": {"windows": ["year-end"], "justification": "INC-7"}},
        ),
        "a rollback": (BACK, "inc-7-payments-1.0.0-production", {"action": None}),
        "a removal": (REMOVAL, "inc-7-payments-1.0.0-production-remove", {"action": "Remove"}),
        "an incident without letters or digits": (
            {"incident": {**INCIDENT, "id": "#"}},
            "emergency-payments-2.0.0-production",
            {},
        ),
    },
)
def test_what_is_raised(given, name, fields):
    desk = Desk(*RUNS)
    created, result = emergencies.ensure_emergency_change(desk, emergency(desk, **given))
    assert (created["metadata"]["name"], result) == (name, "created")
    assert {key: created["spec"].get(key) for key in fields} == fields


OTHER_CONTENT = Refused("has other content")


@cases(
    "first patch second expected",
    {
        "the same": ({}, {}, {}, "unchanged"),
        "an open one": ({}, {"status": {"phase": "Authorize"}}, {}, "unchanged"),
        "a minute later": ({}, {}, {"incident": {**INCIDENT, "openedAt": ago(0)}}, "unchanged"),
        "another impact": ({}, {}, {"security": "opens a port"}, OTHER_CONTENT),
        "another reason": ({}, {}, {"reason": "other"}, OTHER_CONTENT),
        "another incident": ({}, {"spec": {"incident": {"id": "INC-8"}}}, {}, OTHER_CONTENT),
        "a change without one": ({}, {"spec": {"type": "Normal", "incident": None}}, {}, Refused("already exists")),
        "another plan for a deployment": (
            {"rollback_plan": forward("fix")},
            {},
            {"rollback_plan": forward("wait")},
            OTHER_CONTENT,
        ),
        "a drafted plan that names another release": (
            REMOVAL,
            {},
            {"rollback_plan": forward("promote that")},
            "unchanged",
        ),
        "also for a rollback": (BACK, {}, {"rollback_plan": forward("promote that")}, "unchanged"),
        "a plan of her own": (
            REMOVAL,
            {},
            {"rollback_plan": {"strategy": "Restore", "steps": ["call"]}},
            OTHER_CONTENT,
        ),
        "an ended one": ({}, {"status": {"phase": "Closed"}}, {}, Refused("ended")),
        "a used one": ({}, {"status": {"phase": "Implement", "usedBy": [use()]}}, {}, Refused("used up")),
    },
)
def test_repeating_the_command(first, patch, second, expected):
    desk = Desk(*RUNS)
    created, _ = emergencies.ensure_emergency_change(desk, emergency(desk, **first))
    desk.api.put(edited(created, **patch))
    expect(expected, lambda: emergencies.ensure_emergency_change(desk, emergency(desk, **first | second))[1])


def test_an_ended_change_is_no_repetition_even_if_the_rules_cannot_be_read():
    desk = Desk(*RUNS, hidden=["ReleaseCalendar"])
    created, _ = emergencies.ensure_emergency_change(desk, emergency(desk))
    desk.api.put(edited(created, status={"phase": "Closed"}))
    expect(Refused("has ended"), lambda: emergencies.ensure_emergency_change(desk, emergency(desk)))


def under(name):
    return promotion("2.0.0", spec={"changeRequestRef": {"name": name}})


@cases(
    "objects given expected",
    {
        "an ordinary one": ([], {}, None),
        "too low a severity": (
            [],
            {"incident": {**INCIDENT, "severity": "Sev3"}},
            Refused("only accepts emergencies of severity Sev1"),
        ),
        "an environment that takes no emergencies": (
            [edited(RUNS[0], spec={"changeControl": {"emergency": None}})],
            {},
            Refused("has type Emergency"),
        ),
        "an existing release that a test environment rejects": ([PICKY], {}, None),
        "a promotion under another change": ([under("chg")], {}, Refused("abort")),
        "its own promotion": ([under(NAME), change(NAME, phase="Implement", usedBy=[use()])], {}, None),
        "a rollback to what never ran": ([], {"action": Action.ROLLBACK}, Refused("cannot go back")),
        "a rollback that needs no emergency": (
            [environment("production", row("2.0.0")), promotion("2.0.0", 1)],
            {"action": Action.ROLLBACK},
            Refused("nothing to roll back"),
        ),
        "an environment that does not say": (
            [environment(tier="UAT", changeControl=None)],
            {"incident": {**INCIDENT, "severity": "Sev3"}},
            None,
        ),
    },
)
def test_what_is_refused_before_anybody_is_woken(objects, given, expected):
    desk = Desk(*RUNS, *objects)
    expect(expected, lambda: emergencies.check_emergency(desk, emergency(desk, **given)))


def on_its_way(*upstream, **production):
    """A release that does not exist yet, and has to pass the environments before production."""
    desk = Desk(environment(**production), *upstream)
    planned = model(edited(release("2.0.0"), metadata={"uid": None}, status=None))
    return desk, Emergency(planned, desk.read("Environment", "production"), Action.DEPLOY, INCIDENT, BY_HELM)


def test_a_new_release_is_not_created_if_an_environment_on_its_way_would_reject_it():
    expect(Refused("promoted to uat"), lambda: emergencies.check_emergency(*on_its_way(PICKY)))
    emergencies.check_emergency(*on_its_way(PICKY, environment("uat-2"), require="Any"))
    higher = [environment("uat", row("3.0.0", place="uat")), release("3.0.0"), promotion("3.0.0", 2, place="uat")]
    emergencies.check_emergency(*on_its_way(*higher))


def test_only_a_deployment_has_to_pass_the_tests():
    desk = Desk(*RUNS, environment("uat"))
    assert emergencies.environments_to_pass(desk, emergency(desk)) == ("uat",)
    assert emergencies.environments_to_pass(desk, emergency(desk, action=Action.ROLLBACK)) == ()
    assert emergencies.environments_to_pass(desk, emergency(desk, action=Action.REMOVE)) == ()


def test_a_refused_test_promotion_does_not_stop_the_others():
    desk = Desk(*RUNS, PICKY, environment("other"))
    promotions = emergencies.promote_for_tests(desk, "payments-2.0.0", ["uat", "other"])
    assert [each["spec"]["environmentRef"]["name"] for each, _ in promotions] == ["other"]
    assert "still has to pass uat" in desk.notes


@cases(
    "existing name",
    {
        "an open change keeps its name": (change(NAME), NAME),
        "so does a new one": (change(NAME, phase=None), NAME),
        "a canceled one does not": (change(NAME, spec={"cancel": {"reason": "no"}}), f"{NAME}-2"),
        "nor a used one": (change(NAME, usedBy=[use()]), f"{NAME}-2"),
        "nor an ended one": (change(NAME, phase="Expired"), f"{NAME}-2"),
    },
)
def test_the_name_of_a_second_attempt(existing, name):
    assert (
        emergencies.free_change_name(Desk(existing), "INC-7", "payments-2.0.0", "production", action=Action.DEPLOY)
        == name
    )


@cases(
    "target severities",
    {
        "its own": (environment(changeControl={"emergency": {"severities": ["Sev1", "Sev2"]}}), ["Sev1", "Sev2"]),
        "a rule without any": (environment("uat", changeControl={"emergency": {"approvals": CAB}}), ["Sev1"]),
        "production without a rule": (environment(changeControl=None), ["Sev1"]),
        "a test environment without one": (environment("local", tier="Local"), []),
    },
)
def test_the_accepted_severities(target, severities):
    assert list(emergencies.accepted_severities(model(target))) == severities


def test_only_people_plan_the_way_back_of_an_irreversible_release():
    made, target = release("2.0.0"), model(RUNS[0])
    assert emergencies.drafted_rollback_plan(model(made), target, reversals=()).strategy == "HelmRollback"
    assert emergencies.drafted_rollback_plan(model(irreversible(made)), target, reversals=()) is None
