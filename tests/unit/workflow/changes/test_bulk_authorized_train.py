"""The targets of a change: those of a bulk change, those that its gates judge, and their common train."""

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import find
from lockflight.api.promotion import Action
from lockflight.workflow.calendar.train import train_of
from lockflight.workflow.changes import bulk
from lockflight.workflow.changes.authorized import gather_targets
from lockflight.workflow.changes.reconcile import reconcile
from tests.unit.policy.builders import NOW, PLAN_DIGEST, ROOT, calendar, change, freeze, use
from tests.unit.policy.tables.cases import with_spec, with_status
from tests.unit.workflow.changes.objects import (
    FOLLOWS,
    MINUTE,
    NEXT,
    OLD,
    PRODUCTION,
    RELEASE,
    UAT,
    activity,
    bulk_change,
    during,
    holding,
    moved,
    put,
    stored,
)

CARDS = (moved(PRODUCTION, "cards"), moved(RELEASE, "cards"))


async def gathered(made, *objects):
    deps = holding(PRODUCTION, RELEASE, *objects)
    return await bulk.gather_bulk_change(deps, put(deps, made))


@pytest.mark.parametrize(
    ("namespace", "objects", "planned", "problem"),
    [
        pytest.param(ROOT, CARDS, ["payments", "cards"], None, id="complete"),
        pytest.param(ROOT, CARDS[:1], ["payments"], "payments-2.4.0 does not exist in cards", id="no release"),
        pytest.param("payments", CARDS, [], f"must be created in {ROOT}", id="in a stack"),
    ],
)
async def test_a_bulk_change_can_only_be_approved_whole_and_in_the_root_namespace(namespace, objects, planned, problem):
    inputs = await gathered(bulk_change("payments", "cards", namespace=namespace), *objects)
    status = inputs.change.status
    assert [each.environment for each in status.plans] == [f"{each}/production" for each in planned]
    assert [problem in each for each in inputs.problems] == ([True] if problem else [])
    assert (status.plan_digest is None) == bool(problem)


async def test_the_authors_of_all_its_releases_are_those_of_a_bulk_change():
    of_cards = with_spec(CARDS[1], source=CARDS[1].spec.source.with_fields(authors=("bob@example",)))
    inputs = await gathered(bulk_change("payments", "cards"), CARDS[0], of_cards)
    assert {"ann@example", "bob@example"} <= set(inputs.release.spec.source.authors)


async def test_a_target_without_its_environment_gets_no_plan():
    inputs = await gathered(bulk_change("payments", "cards"), CARDS[1])
    assert list(inputs.environments) == [each.environment for each in inputs.change.status.plans]
    assert list(inputs.environments) == ["payments/production"]


async def test_the_problem_of_one_target_names_it():
    inputs = await gathered(
        bulk_change("payments", "cards"), CARDS[0], with_status(CARDS[1], digest=None, components=())
    )
    assert [each.partition(":")[0] for each in inputs.problems] == ["cards/production"]


@pytest.mark.parametrize("finished", [True, False])
async def test_a_finished_target_keeps_its_plan(finished):
    name = "payments/production"
    inputs = await gathered(
        bulk_change(plans={name: PLAN_DIGEST}, used_by=[use("1", finished=finished, environment=name)])
    )
    assert (inputs.change.status.plans[0].digest == PLAN_DIGEST, not inputs.reversals) == (finished, finished)


@pytest.mark.parametrize(("given", "rivals", "listed"), [({"schedule": during(1, 3)}, 65, 65), ({}, 1, 0)])
async def test_conflicts_of_a_bulk_change_name_their_stack(given, rivals, listed):
    others = (change(f"rival-{n}", release_name="payments-2.5.0", schedule=during(0, 2)) for n in range(rivals))
    inputs = await gathered(bulk_change(**given), NEXT, *others)
    assert [each.environment for each in inputs.change.status.conflicts] == ["payments/production"] * listed


async def test_a_bulk_change_overrides_the_freezes_that_it_names_in_its_own_stacks():
    override = {"windows": ["of-root", "of-cards", "elsewhere", "four-weekly-close"], "justification": "urgent"}
    freezes = freeze("of-root"), freeze("of-cards", "cards"), freeze("elsewhere", "loans"), freeze("not-named")
    inputs = await gathered(bulk_change("payments", "cards", freezeOverride=override), *CARDS, *freezes)
    assert [each.metadata.name for each in inputs.overridden_freezes] == ["of-root", "of-cards"]


async def test_a_bulk_change_can_override_a_critical_date():
    dates = calendar(criticalDates=[{"name": "close", "date": "12-01", "freeze": {"before": "1d", "after": "1d"}}])
    made = bulk_change(freezeOverride={"windows": ["close", "four-weekly-close"], "justification": "urgent"})
    assert (await gathered(made, FOLLOWS, dates)).overridden_freezes


async def approve(deps, made, run):
    """The change after the board has approved the plan that the operator has made."""
    await run(deps, put(deps, with_status(made, approvals=(), observed=(), plans=(), plan_digest=None, phase=None)))
    planned = stored(deps, made)
    bound = tuple(each.with_fields(plan_digest=planned.status.plan_digest) for each in made.status.approvals)
    return put(deps, with_status(planned, approvals=bound))


async def test_an_approved_bulk_change_notices_within_a_minute_that_an_approver_has_left():
    deps = holding(PRODUCTION, RELEASE)
    made = await approve(deps, bulk_change(rollbackPlan={"strategy": "Uninstall"}), bulk.reconcile)
    assert await bulk.reconcile(deps, made) == NOW + MINUTE
    assert stored(deps, made).status.phase is ChangePhase.SCHEDULED
    deps.hub.leavers.add("alice@example")
    assert await bulk.reconcile(deps, stored(deps, made)) != NOW + MINUTE
    assert stored(deps, made).status.phase is ChangePhase.AUTHORIZE


@pytest.mark.parametrize(("let_through", "is_authorized"), [(False, "True"), (True, "False")])
async def test_a_change_is_only_authorized_if_admission_refuses_forgeries(let_through, is_authorized):
    deps = holding(PRODUCTION)
    made = await approve(deps, activity(rollbackPlan={"strategy": "Manual", "steps": ["ask"]}), reconcile)
    assert not deps.admission.forged
    await reconcile(deps, made)
    if let_through:
        deps.admission.let_through = {each.policy for each in deps.admission.forged}
    deps.self_test = type(deps.self_test)()
    await reconcile(deps, stored(deps, made))
    assert find(stored(deps, made).status.conditions, "Authorized").status == is_authorized


async def test_admission_is_not_tested_for_a_change_that_is_not_approved():
    deps = holding(PRODUCTION, RELEASE)
    await reconcile(deps, put(deps, change(approvals=())))
    assert not deps.admission.forged


async def test_a_change_without_a_release_or_an_activity_has_no_condition_authorized():
    assert await gather_targets(holding(PRODUCTION), bulk_change()) is None


@pytest.mark.parametrize(
    ("made", "expected"),
    [
        pytest.param(change(environments=["uat", "typo"]), [("uat", "payments", Action.DEPLOY)], id="deployment"),
        pytest.param(change(action="Remove"), [("production", "payments", Action.REMOVE)], id="removal"),
        pytest.param(activity(applications=["cards"]), [("production", "cards", Action.DEPLOY)], id="activity"),
        pytest.param(activity(environments=["uat", "typo"]), [], id="an activity needs all of its environments"),
    ],
)
async def test_the_gates_judge_each_target_of_a_change(made, expected):
    targets = await gather_targets(holding(PRODUCTION, UAT, RELEASE, with_spec(OLD, application="cards"), made), made)
    assert [(s.effective.name, s.release.spec.application, s.request.action) for s in targets] == expected


@pytest.mark.parametrize(
    ("made", "has_train"),
    [
        pytest.param(change(), True, id="on a train"),
        pytest.param(change(environments=["typo", "uat", "production"]), True, id="others need no change"),
        pytest.param(change(used_by=[use("1")]), True, id="in use"),
        pytest.param(change(used_by=[use("1", finished=True)]), False, id="finished"),
        pytest.param(change(release_name="gone"), False, id="no release"),
        pytest.param(bulk_change(), True, id="bulk"),
        pytest.param(bulk_change("payments", "cards"), False, id="bulk, and a release is missing"),
        pytest.param(bulk_change(namespace="loans"), False, id="a stack does not learn of another one"),
    ],
)
def test_a_change_takes_the_train_of_the_environments_that_still_need_it(made, has_train):
    assert (train_of(holding(FOLLOWS, UAT, calendar(), RELEASE, made), made) is not None) == has_train
