"""The real values of Secrets may change nothing that approvers have not seen; fields of others go back to Helm."""

import itertools
from dataclasses import replace

import pytest

from lockflight.policy.plans.approved_objects import ApprovedObjects, pack_approval
from lockflight.policy.plans.values.merging import MergedValues
from lockflight.policy.plans.values.stand_ins import StandIns
from lockflight.workflow.plans.rendering import footprint_of
from lockflight.workflow.targets.deployers import prepare
from tests.unit.policy import builders, catalog
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    BY_ARGO,
    DB,
    ROUTE,
    SECRET,
    SETTINGS,
    TARGET,
    WEB,
    Bench,
    edited,
    obj,
)

STAND_IN, REAL = "a0123456789abcdef0123456789abcde", "correct horse"


def secret(value):
    return obj("Secret", "login", stringData={"password": value})


async def approve(
    chart, *, running=None, unstable=False, environment=None, planned_for_upgrades=None, bench=None, change=None
):
    """``chart`` renders the objects for a password. The second of two components has it."""
    bench = bench or Bench(parts=["db", "app"], environment=environment)
    if running is not None:
        bench.ran(DB)
        bench.ran("payments-api")
        bench.ran(APP, *running)

    def render(job):
        assert (job.helm_release, job.by_tool) == (APP, environment is not None)
        return chart(job.values["password"])

    bench.helm.renders = render
    values = {"values": {"app": {"password": REAL}}, "rendered_with": {"app": {"password": STAND_IN}}}
    run = bench.planned_run(*chart(STAND_IN), stand_ins=StandIns({STAND_IN: REAL}), **values)
    db, app = run.planned.plan.components
    app, none = replace(app, unstable=unstable), MergedValues({}, ())

    def footprint(objects):
        part = bench.release.spec.parts("production")[1]
        return footprint_of(part, app, none, none, (objects, objects), TARGET)

    own = replace(footprint(chart(STAND_IN)), upgrade=planned_for_upgrades and footprint(planned_for_upgrades))
    plan = replace(run.planned.plan, components=(db, app), parts=(run.planned.plan.parts[0], own))
    twice = chart(STAND_IN), chart(STAND_IN)
    approved = {**run.planned.approved, "app": pack_approval(twice, twice)}
    run = replace(run, planned=replace(run.planned, plan=plan, approved=approved), change=change)
    return await prepare.approve_component(run, app, 1 if running is None else 2)


def with_image(password):
    image = builders.OTHER_IMAGE if password == REAL else builders.IMAGE
    return [WEB, obj("Pod", "extra", spec={"containers": [{"name": "main", "image": image}]})]


def in_config_map(password):
    return [edited(SETTINGS, data={"password": password})]


def by_length(password):
    return [edited(SETTINGS, data={"length": str(len(password))})]


REFUSED = {
    "a field depends on the value": (by_length, {}, "depends on a value from a Secret"),
    "the artifact would have the value": (in_config_map, {"environment": BY_ARGO}, "Argo CD cannot deploy"),
    "a random chart renders another object": (
        lambda password: [SETTINGS, *[ROUTE] * (password == REAL)],
        {"unstable": True},
        "Ingress route is not in the plan",
    ),
    "a random chart renders another image": (with_image, {"unstable": True}, "not in the plan"),
    "an image is not among those of the component": (lambda _: with_image(REAL), {}, "not in the plan"),
    "a Secret changes that the plan leaves alone": (
        lambda password: [secret(password)],
        {"running": [secret(STAND_IN)]},
        "changes Secrets that are not in the plan",
    ),
    "the plan of an upgrade counts": (
        lambda password: [secret(password)],
        {"running": [secret("before")], "planned_for_upgrades": [secret("before")]},
        "changes Secrets that are not in the plan",
    ),
}


@pytest.mark.parametrize(("chart", "given", "message"), REFUSED.values(), ids=REFUSED)
async def test_the_real_values_are_not_applied_if(chart, given, message):
    refusal = await approve(chart, **given)
    assert isinstance(refusal, str)
    assert (message in refusal, REAL in refusal) == (True, False)


APPROVED = {
    "in a Secret": (lambda password: [WEB, secret(password)], {}),
    "in a Secret beside an artifact": (lambda password: [WEB, secret(password)], {"environment": BY_ARGO}),
    "in a Secret that the plan changes": (lambda password: [secret(password)], {"running": [secret("before")]}),
    "in an installation, whatever upgrades do": (lambda each: [secret(each)], {"planned_for_upgrades": [WEB]}),
    "anywhere with Helm": (in_config_map, {"running": in_config_map(STAND_IN)}),
    "in any field of a random chart": (by_length, {"unstable": True}),
}


@pytest.mark.parametrize(("chart", "given"), APPROVED.values(), ids=APPROVED)
async def test_the_real_values_are_applied(chart, given):
    approved = await approve(chart, **given)
    assert ([*approved.planned], [*approved.planned_again], approved.all_fields) == (chart(REAL), chart(REAL), True)


@pytest.mark.parametrize(("chart", "is_refused"), [(by_length, True), (in_config_map, False)])
async def test_under_a_standard_change_the_other_fields_of_a_random_chart_count(chart, is_refused):
    numbers = itertools.count()

    def salted(password):
        return [*chart(password), obj("ConfigMap", "salt", data={"salt": f"salt{next(numbers)}"})]

    found = await approve(salted, unstable=True, change=builders.change(**STANDARD))
    assert "depends on a value from a Secret" in found if is_refused else isinstance(found, ApprovedObjects)


async def test_the_number_of_the_revision_is_no_effect_of_a_secret():
    bench, numbers = Bench(parts=["app"]), itertools.count()

    def chart(password, revision):
        return [secret(password), obj("ConfigMap", "run", data={"salt": f"s{next(numbers)}", "n": str(revision)})]

    bench.helm.renders = lambda job: chart(job.values["password"], job.revision)
    values = {"values": {"app": {"password": REAL}}, "rendered_with": {"app": {"password": STAND_IN}}}
    run = bench.planned_run(*chart(STAND_IN, 2), stand_ins=StandIns({STAND_IN: REAL}), **values)
    twice = chart(STAND_IN, 2), chart(STAND_IN, 2)
    app = replace(run.planned.plan.components[0], unstable=True)
    plan = replace(run.planned.plan, components=(app,))
    planned = replace(run.planned, plan=plan, approved={"app": pack_approval(twice, twice)})
    run = replace(run, planned=planned, change=builders.change(**STANDARD))
    found = await prepare.approve_component(run, app, 7)
    assert isinstance(found, ApprovedObjects), found


async def test_nothing_is_approved_while_what_runs_cannot_be_read():
    bench = Bench(parts=["db", "app"])
    bench.ran(APP)
    bench.helm.records.clear()
    assert "not readable" in await approve(in_config_map, bench=bench)


STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
LIMITS = {
    "a pattern without Secrets": (STANDARD, ["Deployment"], [SECRET], [secret("before")]),
    "a pattern that was deleted": (STANDARD, None, [SECRET], [secret("before")]),
    "a pattern with Secrets": (STANDARD, ["Secret"], [SECRET], None),
    "a chart without Secrets": (STANDARD, ["Deployment"], [], None),
    "a normal change": ({}, ["Deployment"], [SECRET], None),
    "no change": (None, ["Deployment"], [SECRET], None),
}


@pytest.mark.parametrize(("change", "kinds", "secrets", "kept"), LIMITS.values(), ids=LIMITS)
@pytest.mark.parametrize("is_installed", [True, False])
async def test_under_a_standard_change_secrets_may_only_keep_their_data(is_installed, change, kinds, secrets, kept):
    bench = Bench()
    if is_installed:
        bench.ran(APP, WEB, secret("before"))
    if kinds:
        bench.deps.store.put(catalog.standard(pattern={"kinds": kinds}))
    run = replace(bench.planned_run(), change=None if change is None else builders.change(**change))
    limited = await prepare.limit_secrets(run, run.planned.plan.components[0], ApprovedObjects([WEB, *secrets]))
    assert limited.kept_secrets == (kept if is_installed or kept is None else [])


def with_key_by_hand(manifest):
    entry = {"manager": "kubectl-edit", "operation": "Update", "fieldsV1": {"f:data": {"f:debug": {}}}}
    return edited(manifest, data={"debug": "MQ=="}, metadata={"managedFields": [entry]})


RECLAIMED = {
    "all": ({}, False, ["patch settings", "patch login"]),
    "not the keys of Secrets, which no approver has seen go": ({}, True, ["patch settings"]),
    "not what the environment ignores": ({"drift": {"ignore": ["/data/debug"]}}, False, []),
}


@pytest.mark.parametrize(("environment", "keeps_secrets", "expected"), RECLAIMED.values(), ids=RECLAIMED)
async def test_which_added_fields_go_back_to_helm(environment, keeps_secrets, expected):
    bench = Bench(environment=environment)
    made = bench.ran(APP, SETTINGS, SECRET)
    bench.put(with_key_by_hand(SETTINGS))
    bench.put(with_key_by_hand(SECRET))
    await prepare.reclaim_fields(bench.deps, TARGET, APP, [made], bench.effective, keeps_secrets=keeps_secrets)
    assert bench.changes == expected
    assert bench.deps.now() == builders.NOW


async def test_a_field_that_was_changed_by_hand_goes_back_to_helm_without_an_environment_too():
    bench, desired = Bench(), edited(WEB, spec={"template": {"spec": {"hostname": "web"}}})
    made = bench.ran(APP, desired)
    fields = {"f:spec": {"f:template": {"f:spec": {"f:hostname": {}}}}}
    entry = {"manager": "kubectl-edit", "operation": "Update", "fieldsV1": fields}
    bench.put(edited(WEB, spec={"template": {"spec": {"hostname": "other"}}}, metadata={"managedFields": [entry]}))
    await prepare.reclaim_fields(bench.deps, TARGET, APP, [made], None)
    assert [each["manager"] for each in bench.live(WEB)["metadata"]["managedFields"]] == ["helm"]


@pytest.mark.parametrize("is_installed", [False, True])
async def test_without_a_record_of_what_runs_no_field_is_taken(is_installed):
    bench = Bench()
    made = bench.ran(APP, with_key_by_hand(SETTINGS))
    bench.helm.records.clear()
    await prepare.reclaim_fields(bench.deps, TARGET, APP, [made] * is_installed, None)
    assert not bench.changes


async def test_without_secret_values_the_plan_is_approved_as_it_is():
    run = Bench().planned_run(WEB)
    assert (await prepare.approve_component(run, run.planned.plan.components[0], 1)).planned == [WEB]
