"""The changed fields that approvers see, and the plans of activities."""

import itertools
from dataclasses import replace

import pytest

from lockflight.api.changerequest import MAX_ALL_CHANGES, ChangePhase, FieldChange
from lockflight.api.common import RiskLevel
from lockflight.api.environment_rules import Debt
from lockflight.api.reviews import Reviews
from lockflight.formats import digests as former_digests
from lockflight.policy.changes import activities
from lockflight.policy.changes.bound_rules import rules_of
from lockflight.policy.plans.values.secrecy import MASKED
from lockflight.policy.plans.whole_difference import WholeChange
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import Rendered
from lockflight.workflow.changes import assess as module
from lockflight.workflow.changes.assess import activity_plans, add_field_changes
from lockflight.workflow.changes.authorized import gather_targets
from tests.fakes import FakeHelm
from tests.fakes.helm import rendering
from tests.unit.policy.builders import (
    PLAN_DIGEST,
    STACK,
    change,
    component,
    digest,
    emergency,
    environment,
    plan_status,
    promotion,
    revision,
    use,
)
from tests.unit.policy.tables.cases import ago, with_spec, with_status
from tests.unit.workflow.changes.objects import (
    BROKEN,
    OLD,
    PRODUCTION,
    RELEASE,
    activity,
    assessment,
    effective_of,
    holding,
    install,
    pinned,
    put,
    running,
)
from tests.unit.workflow.changes.test_assess import EU, REGIONS, US, assessed, fields_of, plan_in, with_values
from tests.unit.workflow.plans.test_removals_and_generated import Generating


def shown(plan):
    return [(each.object, each.old, each.new) for each in plan.changes if "replicas" in (each.field or "")]


@pytest.mark.parametrize(
    ("in_us", "expected"),
    [
        pytest.param(2, [("", "2")], id="the same in both"),
        pytest.param(1, [("eu: ", "2"), ("us: ", "1")], id="different"),
    ],
)
async def test_changed_fields_name_their_cluster_only_if_the_clusters_differ(in_us, expected):
    deps = holding(REGIONS, OLD, with_values(replicaCount=3))
    install(deps, namespace=EU, replicaCount=2)
    install(deps, namespace=US, replicaCount=in_us)
    plan = await fields_of(deps, await assessed(deps, REGIONS))
    assert shown(plan) == [(f"{prefix}Deployment payments-app", old, "3") for prefix, old in expected]
    assert (plan.more_changes, plan.all_changes) == (0, None)


@pytest.mark.parametrize(
    ("uses_secrets", "in_release", "is_shown"),
    [
        pytest.param(None, False, False, id="its promotion is gone"),
        pytest.param(True, False, False, id="its promotion used Secrets"),
        pytest.param(False, False, True, id="its promotion used none"),
        pytest.param(None, True, True, id="the value is in a release"),
    ],
)
async def test_a_running_value_is_only_shown_if_it_cannot_be_a_secret(uses_secrets, in_release, is_shown):
    before = with_values("2.3.1", image="hunter2-hunter2") if in_release else OLD
    deps = holding(running(PRODUCTION, before), before, RELEASE)
    install(deps, image="hunter2-hunter2")
    if uses_secrets is not None:
        plan = plan_status()
        app = plan.components[0].with_fields(values_from=("Secret db",) if uses_secrets else ())
        plan = plan.with_fields(components=(app,))
        put(deps, with_status(promotion("payments-2.3.1-production", release_name="payments-2.3.1"), plan=plan))
    plan = await fields_of(deps, await assessed(deps))
    assert plan.changes
    assert ("hunter2" in str(plan.dump())) == is_shown


@pytest.mark.parametrize(
    ("text", "expected"),
    [("known\nsecret", f"known\n{MASKED}"), ("true\n512Mi\n123", "true\n512Mi\n123"), ("1234", MASKED), ("", "")],
)
def test_only_known_and_harmless_lines_stay_readable(text, expected):
    assert module._mask_unknown_lines(frozenset({"known"}), text) == expected


async def test_a_comparison_that_fails_says_why_within_the_size_of_the_field():
    deps = holding(PRODUCTION, RELEASE)
    found = replace(await assessed(deps), revisions=(revision(helm_release="x" * 600),))
    plan = await fields_of(deps, found)
    assert plan.changes_problem.startswith("the deployed revision of xxx")
    assert (len(plan.changes_problem), plan.more_changes) == (512, None)


STORED = plan_in(changes=(FieldChange(object="Deployment stored", how="Added"),), more_changes=0)
USED = {"used_by": [use("uid-1")]}


@pytest.mark.parametrize(
    ("given", "before", "is_kept"),
    [
        pytest.param({}, {}, True, id="same plan and base"),
        pytest.param({}, {"digest": digest("other")}, False, id="another plan"),
        pytest.param({}, {"base": digest("other")}, False, id="something else runs"),
        pytest.param({}, {"more_changes": None}, False, id="the comparison had failed"),
        pytest.param({}, {"more_changes": 3}, False, id="an older version has cut the list"),
        pytest.param({}, {"more_changes": 3, "all_changes": "packed"}, True, id="the rest is stored"),
        pytest.param(USED, {"base": digest("other")}, True, id="used"),
        pytest.param(USED, {"more_changes": None}, False, id="used, but never compared"),
        pytest.param(USED | {"action": "Remove"}, {"base": digest("other")}, False, id="a removal shows what is left"),
    ],
)
async def test_changed_fields_are_kept_while_they_are_true_and_once_they_were_deployed(given, before, is_kept):
    previous = STORED.with_fields(**before)
    made = with_status(change(**given), plans=(previous,))
    (plan,) = await add_field_changes(holding(), made, [plan_in()], {"production": assessment(adopts=True)})
    kept = previous.changes, previous.more_changes, previous.all_changes
    assert (plan.changes, plan.more_changes, plan.all_changes) == (kept if is_kept else ((), 0, None))


async def test_a_plan_without_an_assessment_stays_as_it_is():
    assert await add_field_changes(holding(), change(), [plan_in()], {"production": BROKEN}) == (plan_in(),)


@pytest.mark.parametrize(("environments", "listed"), [(1, 64), (4, 48), (193, 1)])
async def test_the_environments_share_the_room_for_changed_fields(environments, listed):
    deps = holding(PRODUCTION, OLD, with_values(envFrom=[{"prefix": f"P{n}"} for n in range(70)]))
    install(deps, envFrom=[{"prefix": "old"}] * 70)
    plans = [plan_in(), *(plan_in(f"other-{n}") for n in range(environments - 1))]
    plan, *_ = await add_field_changes(deps, change(), plans, {"production": await assessed(deps)})
    assert (len(plan.changes), plan.more_changes) == (listed, 70 - listed)
    assert environments > 4 or 0 < len(plan.all_changes) <= MAX_ALL_CHANGES


def test_a_long_value_is_stored_whole_although_every_change_is_listed():
    short = WholeChange("ConfigMap a", "Changed", "data.a", "1", "2")
    plan = module._with_changes(plan_in(), [short, replace(short, new="x" * 5000)], 64, MAX_ALL_CHANGES)
    assert (len(plan.changes), plan.more_changes, plan.all_changes is not None) == (2, 0, True)


def with_chart(deps, objects):
    """The chart also renders these objects for a job."""
    deps.helm = FakeHelm(lambda job: Rendered((*rendering(job).objects, *objects(job))))


def config(name="settings", kind="ConfigMap", annotations=None, **data):
    return {
        "apiVersion": "v1",
        "kind": kind,
        "metadata": {"name": name, "annotations": annotations or {}},
        "data": data,
    }


@pytest.mark.parametrize(("runs", "expected"), [(False, "ConfigMap first"), (True, "ConfigMap upgrade")])
async def test_the_chart_is_shown_as_an_upgrade_where_it_runs(runs, expected):
    deps = holding(PRODUCTION, OLD, RELEASE)
    with_chart(
        deps, lambda job: [config({1: "first", 2: "upgrade"}[job.revision])] * (job.values.get("greeting") == "2.4.0")
    )
    if runs:
        install(deps)
    found = await assessed(deps)
    assert [each.object for each in (await fields_of(deps, found)).changes if "Map" in each.object] == [expected]


async def test_a_value_that_differs_each_time_is_shown_as_random():
    deps, numbers = holding(PRODUCTION, OLD, RELEASE), itertools.count()
    with_chart(deps, lambda _: [config(salt=f"salt-{next(numbers)}")])
    install(deps)
    found = await assessed(deps)
    assert [(each.field, each.random) for each in (await fields_of(deps, found)).changes] == [("data.salt", True)]


@pytest.mark.parametrize(("looks_up", "is_kept"), [("db", True), ("", False)])
async def test_a_generated_password_that_stays_does_not_look_like_one_that_is_replaced(looks_up, is_kept):
    target = Generating(looks_up)
    planned = await target.planned()
    found = assessment(plan=planned.plan, planned=planned, release=target.release(), revisions=tuple(target.revisions))
    (password,) = (await fields_of(target.deps, found)).changes
    assert (password.new == "(kept)", bool(password.random)) == (is_kept, not is_kept)


async def test_what_a_chart_has_made_of_a_secret_is_masked_in_every_component():
    subject = pinned(components=[component(values={"plain": "public-value"}), component("worker")])
    deps = holding(PRODUCTION, OLD, subject)
    with_chart(deps, lambda job: [config(job.helm_release, text=job.values.get("password", "eulav-cilbup")[::-1])])
    install(deps, password="2retnuh-2retnuh")
    install(deps, helm_release="payments-worker")
    plan = await fields_of(deps, await assessed(deps, subject=subject))
    assert [(each.old, each.new) for each in plan.changes] == [(MASKED, "public-value")]


@pytest.mark.parametrize(("source", "is_shown"), [("ConfigMap", True), ("Secret", False)])
async def test_a_running_value_is_shown_if_the_plan_has_it_and_not_from_a_secret(source, is_shown):
    deps = holding(environment(promotesFrom=[], valuesFrom=[{"kind": source, "name": "values"}]), OLD, RELEASE)
    deps.hub.configs[source, STACK, "values", "values.yaml"] = b"other: hunter2-hunter2"
    install(deps, image="hunter2-hunter2")
    plan = await fields_of(deps, await assessed(deps))
    assert (bool(plan.changes), "hunter2" in str(plan.dump())) == (True, is_shown)


async def test_what_a_chart_has_made_of_a_secret_is_masked_although_the_plan_has_the_same_secret():
    deps = holding(environment(promotesFrom=[], valuesFrom=[{"kind": "Secret", "name": "values"}]), OLD, RELEASE)
    deps.hub.configs["Secret", STACK, "values", "values.yaml"] = b"password: 2retnuh-2retnuh"
    with_chart(deps, lambda job: [config(text=job.values.get("greeting") or job.values["password"][::-1])])
    install(deps, password="2retnuh-2retnuh")
    assert [each.old for each in (await fields_of(deps, await assessed(deps))).changes] == [MASKED]


async def test_a_value_for_an_environment_in_a_release_is_no_secret():
    before = pinned("2.3.1", environments={"production": {"values": {"image": "public-image"}}})
    deps = holding(PRODUCTION, before, RELEASE)
    install(deps, image="public-image")
    assert [each.old for each in (await fields_of(deps, await assessed(deps))).changes] == ["public-image"]


async def test_nothing_unknown_is_shown_of_a_release_that_was_deleted():
    deps = holding(PRODUCTION, RELEASE)
    with_chart(deps, lambda job: [config(text=job.values.get("greeting", "hunter2-hunter2"))])
    install(deps)
    assert [each.old for each in (await fields_of(deps, await assessed(deps))).changes] == [MASKED]


async def test_an_object_that_helm_keeps_is_not_shown_as_removed():
    deps = holding(PRODUCTION, OLD, RELEASE)
    dropped = [config("kept", annotations={"helm.sh/resource-policy": "keep"}), config("deleted")]
    with_chart(deps, lambda job: [] if job.values else dropped)
    install(deps)
    deps.hub.lives = deps.helm.live
    plan = await fields_of(deps, await assessed(deps))
    assert [(each.object, each.how) for each in plan.changes] == [("ConfigMap deleted", "Removed")]


async def test_no_difference_is_shown_while_it_is_not_known_whether_data_is_deleted():
    deps = holding(PRODUCTION, OLD, RELEASE)
    with_chart(deps, lambda job: [] if job.values else [config("data", "PersistentVolumeClaim")])
    install(deps)
    deps.hub.refused["get", "PersistentVolumeClaim"] = UnreachableError("timeout")
    found = await assessed(deps)
    assert ("whether the release deletes data" in found.delta, found.risk.level) == (True, RiskLevel.HIGH)


async def test_the_plans_of_a_change_share_the_room_for_all_changes():
    deps = holding(PRODUCTION, OLD, with_values(envFrom=[{"prefix": f"P{n}"} for n in range(70)]))
    install(deps, envFrom=[{"prefix": "old"}] * 70)
    large = plan_in("uat", more_changes=1, all_changes="x" * (MAX_ALL_CHANGES - 300))
    made, plans = with_status(change(), plans=(large,)), [plan_in("uat"), plan_in()]
    found = await add_field_changes(deps, made, plans, {"production": await assessed(deps)})
    assert sum(len(each.all_changes or "") for each in found) <= MAX_ALL_CHANGES


# Activities.


def test_an_activity_has_a_plan_for_each_environment_that_exists():
    made = activity(environments=["production", "typo"])
    plans, problems = activity_plans(made, made.spec.activity, effective_of(holding(PRODUCTION)))
    assert [each.environment for each in plans] == ["production"]
    assert ["environment typo does not exist" in each for each in problems] == [True]


START = {"startingCommits": [{"application": "payments", "commit": "a" * 40}]}
REVIEWED = environment(promotesFrom=[], entry={"repositories": ["https://git.example/bank/payments"], "reviews": START})


def digest_of(made, target):
    return activity_plans(made, made.spec.activity, effective_of(holding(target)))[0][0].digest


def test_starting_commits_are_only_in_the_digest_of_an_activity_that_an_earlier_version_has_stored():
    made, without = activity(), with_spec(REVIEWED, entry=REVIEWED.spec.entry.with_fields(reviews=Reviews()))
    assert digest_of(made, REVIEWED) == digest_of(made, without)
    effective = effective_of(holding(REVIEWED))["production"]
    earlier = activities.activity_plan(made, made.spec.activity, effective, rules_of(effective)).digest
    assert digest_of(activity(plans={"uat": PLAN_DIGEST, "production": earlier}), REVIEWED) == earlier
    assert earlier != digest_of(made, REVIEWED)


def test_an_approved_activity_keeps_its_digest_from_the_first_version_and_no_other():
    made, target = activity(), environment(promotesFrom=[], data={"allowed": ["Anonymized"]})
    effective = effective_of(holding(target))["production"]
    former = activities.activity_plan(
        made, made.spec.activity, effective, former_digests.rules(rules_of(effective))
    ).digest
    assert digest_of(activity(plans={"production": former}), target) == former != digest_of(made, target)


@pytest.mark.parametrize(("applications", "owes"), [(["payments"], True), (["cards"], False)])
async def test_an_activity_is_judged_with_the_debts_of_its_applications(applications, owes):
    debt = Debt(gate="Review", since=ago(9), due_by=ago(1))
    owing = with_status(emergency(used_by=[use("uid-1", finished=True)], phase=ChangePhase.REVIEW), debts=(debt,))
    made = activity(applications=applications)
    (target,) = await gather_targets(holding(PRODUCTION, RELEASE, owing, made), made)
    assert bool(target.objects.changes_with_debts) == owes
