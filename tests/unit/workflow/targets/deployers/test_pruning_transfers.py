"""Which objects a component gives up and gets, and which components a back-out has to apply again."""

from dataclasses import replace

import pytest

from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.pruning import identity
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import NotLeaderError
from lockflight.ports.helm import ApplyOptions, HelmOutcome
from lockflight.workflow.targets.deployers import pruning
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    ARGO,
    BY_ARGO,
    CLAIM,
    CRD,
    DATABASE,
    DB,
    FAILED,
    GENERATED,
    KEEP,
    OLD,
    ROUTE,
    SECRET,
    SETTINGS,
    SPARED,
    STORE,
    TARGET,
    TIMEOUT,
    WEB,
    Bench,
    annotated,
    edited,
    hook,
    obj,
    packed,
    ref,
)

ELSEWHERE = edited(DATABASE, metadata={"namespace": "shared"})
OWNED_CLAIM = edited(
    CLAIM, metadata={"ownerReferences": [{"apiVersion": "db.example/v1", "kind": "Database", "name": "main"}]}
)
WITHOUT_PASSWORD = edited(SECRET, data={"password": None})


async def transfer_of(bench, *app, db=()):
    return (await pruning.plan_transfer(bench.planned_run(*app, db=db), APP, bench.job(*app), ())).transfer


def outcome(transfer):
    return "spared" if transfer.spared else "delayed" if transfer.delayed else "left to the deployer"


DROPPED = {
    "an ordinary object waits for the rollout": (SETTINGS, {}, "delayed"),
    "one that can block new pods does not": (ROUTE, {}, "left to the deployer"),
    "a claim has data": (CLAIM, {}, "spared"),
    "so have the keys of others": (SETTINGS, {"live": edited(SETTINGS, data={"token": "x"})}, "spared"),
    "so has a generated password": (SECRET, {"generated": GENERATED}, "spared"),
    "a given password has none": (SECRET, {}, "delayed"),
    "a custom resource that owns a claim has data": (DATABASE, {"live": OWNED_CLAIM}, "spared"),
    "one beside the claim of another has none": (DATABASE, {"live": CLAIM}, "delayed"),
    "an owner is in the namespace of its claim": (ELSEWHERE, {"live": OWNED_CLAIM}, "delayed"),
    "another component gets it": (ROUTE, {"db": [ROUTE]}, "spared"),
    "another component has got it": (ROUTE, {"db": [ROUTE], "live": ROUTE, "owner": DB}, "spared"),
    "it becomes a hook": (SETTINGS, {"app": [hook(SETTINGS)]}, "spared"),
    "it is not dropped": (CLAIM, {"app": [CLAIM]}, "left to the deployer"),
    "another application has it now": (CLAIM, {"live": CLAIM, "owner": "books-app"}, "left to the deployer"),
}


@pytest.mark.parametrize(("before", "given", "expected"), DROPPED.values(), ids=DROPPED)
async def test_what_becomes_of_a_dropped_object(before, given, expected):
    bench = Bench()
    bench.ran(APP, before, generated=given.get("generated"))
    if "live" in given:
        bench.put(given["live"], given.get("owner", APP))
    assert outcome(await transfer_of(bench, *given.get("app", ()), db=given.get("db", ()))) == expected


async def test_a_key_that_a_failed_revision_has_added_is_no_data():
    bench = Bench()
    bench.ran(APP, SETTINGS)
    bench.ran(APP, edited(SETTINGS, data={"size": "1"}), status=FAILED)
    assert outcome(await transfer_of(bench)) == "delayed"


@pytest.mark.parametrize(("installed", "expected"), [(True, "spared"), (False, "left to the deployer")])
async def test_a_chart_may_have_an_object_only_in_upgrades(installed, expected):
    bench = Bench()
    bench.ran(APP, ROUTE)
    if installed:
        bench.ran(DB)
    run = bench.planned_run(approved={"db": packed([], upgrade=[ROUTE])})
    assert outcome((await pruning.plan_transfer(run, APP, bench.job(), ())).transfer) == expected


@pytest.mark.parametrize(("returns", "expected"), [(True, "spared"), (False, "left to the deployer")])
@pytest.mark.parametrize("has_plan", [True, False])
async def test_in_a_back_out_the_earlier_revisions_count_instead_of_the_plan(has_plan, returns, expected):
    bench = Bench()
    db, first = bench.ran(DB, ROUTE) if returns else Revision(DB, 0, HelmStatus.UNKNOWN), bench.ran(APP)
    bench.ran(APP, ROUTE, status=FAILED)
    run = bench.planned_run(db=[ROUTE]) if has_plan else bench.run(release=None, effective=None)
    if has_plan:
        run.status = run.status.with_fields(execution=run.status.execution.with_fields(remediation="Rollback"))
    component = await pruning.plan_transfer(run, APP, Rollback(first, TIMEOUT), (first, db))
    assert outcome(component.transfer) == expected


KEYS = {
    "a deployment keeps a generated key": ({}, True),
    "unless the release names the Secret": ({"named": True}, False),
    "a rollback keeps it anyway": ({"named": True, "action": "Rollback"}, True),
    "a deployment does not guess": ({"unknown": True}, False),
    "a rollback keeps what may be generated": ({"unknown": True, "action": "Rollback"}, True),
    "the chart still has the key": ({"app": [SECRET]}, False),
    "the Secret is dropped": ({"app": []}, True),
    "another component gets the Secret": ({"app": [], "db": [SECRET]}, False),
}


@pytest.mark.parametrize(("given", "is_left"), KEYS.values(), ids=KEYS)
async def test_which_generated_keys_outlast_the_action(given, is_left):
    bench, app = Bench(action=given.get("action", "Deploy")), given.get("app", [WITHOUT_PASSWORD])
    made = bench.ran(APP, SECRET, ROUTE, generated=GENERATED)
    if "unknown" in given:
        bench.revisions[:] = [replace(made, promotion_uid="uid-deleted")]
    job = bench.job(*app, options=ApplyOptions(may_delete=("Secret/login",) * ("named" in given)))
    await pruning.plan_transfer(bench.planned_run(*app, db=given.get("db", ())), APP, job, ())
    assert bench.annotations(SECRET).get("lockflight.dev/generated") == ("password" if is_left else None)


async def test_the_deployer_gives_up_a_generated_key_but_only_the_leader_says_so():
    bench = Bench()
    bench.ran(APP, SECRET, generated=GENERATED)
    entry = {"manager": "helm", "fieldsV1": {"f:data": {"f:user": {}, "f:password": {}}}}
    bench.put(edited(SECRET, metadata={"managedFields": [entry]}))
    await transfer_of(bench, WITHOUT_PASSWORD)
    assert bench.live(SECRET)["metadata"]["managedFields"][0]["fieldsV1"] == {"f:data": {"f:user": {}}}
    bench.lose_leadership()
    with pytest.raises(NotLeaderError):
        await transfer_of(bench, WITHOUT_PASSWORD)


TAKEN = {
    "from another component": (SETTINGS, DB, {}, DB),
    "not if that one keeps it, too": (SETTINGS, DB, {"db": [SETTINGS]}, None),
    "from a component that is uninstalled": (SETTINGS, OLD, {}, OLD),
    "its own that was spared": (annotated(SETTINGS, SPARED), APP, {}, APP),
    "its own that a failure has left needs nothing": (SETTINGS, APP, {}, None),
    "nobody's is left to Helm": (SETTINGS, "", {}, None),
    "so is that of another application": (SETTINGS, "books-app", {}, None),
    "with a tool, the owner is gone": (SETTINGS, "gone-app", {"environment": BY_ARGO}, None),
    "with a tool, a CRD is shared": (CRD, "books-app", {"environment": BY_ARGO}, None),
}


@pytest.mark.parametrize(("live", "owner", "given", "expected"), TAKEN.values(), ids=TAKEN)
async def test_which_existing_object_a_component_takes(live, owner, given, expected):
    bench = Bench(environment=given.get("environment"))
    for name in (APP, DB, "books-app"):
        bench.ran(name)
    bench.put(live, owner)
    transfer = await transfer_of(bench, live, db=given.get("db", ()))
    assert transfer.taken.get(ref(live)) == expected


@pytest.mark.parametrize(("owner", "namespace"), [("books-app", TARGET), ("app", "books-production")])
@pytest.mark.parametrize("is_rollback", [False, True])
async def test_an_object_of_another_application_fails_a_tool_and_a_rollback(owner, namespace, is_rollback):
    bench = Bench(environment=None if is_rollback else BY_ARGO)
    first, _ = bench.ran(APP, SETTINGS), bench.ran(APP)
    bench.ran("books-app")
    bench.put(SETTINGS, owner, namespace=namespace)
    action = Rollback(first, TIMEOUT) if is_rollback else bench.job(SETTINGS)
    result = await pruning.plan_transfer(bench.run(), APP, action, ())
    assert result.outcome is HelmOutcome.FAILED
    assert "of another application" in result.message


@pytest.mark.parametrize("left", [CLAIM, SETTINGS, STORE, DATABASE, annotated(ROUTE, KEEP)], ids=lambda o: o["kind"])
async def test_a_first_installation_takes_what_a_removal_has_left(left):
    bench = Bench()
    bench.put(annotated(left, SPARED))
    assert (await transfer_of(bench, left)).taken == {ref(left): APP}


async def test_a_first_installation_reads_nothing_that_no_removal_leaves():
    bench = Bench()
    await transfer_of(bench, WEB)
    assert (bench.cluster.requests, bench.helm.reads) == ([], 0)


async def test_an_object_that_moves_between_components_of_helm_needs_no_history():
    bench = Bench()
    bench.ran(DB, WEB)
    assert ((await transfer_of(bench, WEB)).taken, bench.helm.reads) == ({ref(WEB): DB}, 0)


async def test_a_first_installation_with_a_tool_checks_every_owner():
    bench = Bench(environment=BY_ARGO)
    bench.ran("books-app", WEB)
    assert (await pruning.plan_transfer(bench.run(), APP, bench.job(WEB), ())).outcome is HelmOutcome.FAILED


@pytest.mark.parametrize(("is_rollback", "expected"), [(True, {ref(WEB): DB}), (False, {})])
async def test_a_rollback_gets_back_what_was_taken_from_the_running_revision(is_rollback, expected):
    bench = Bench()
    first = bench.ran(APP, WEB)
    bench.ran(DB, WEB, status=FAILED)
    action = Rollback(first, TIMEOUT) if is_rollback else bench.job(WEB)
    assert (await pruning.plan_transfer(bench.run(), APP, action, (first,))).transfer.taken == expected


async def test_a_rollback_of_the_only_component_does_not_look_for_other_owners_of_what_runs():
    bench = Bench()
    first, run = bench.ran(APP, WEB), bench.run()
    run.status = run.status.with_fields(components=(bench.rows[APP],))
    await pruning.plan_transfer(run, APP, Rollback(first, TIMEOUT), (first,))
    assert bench.cluster.requests == []


@pytest.mark.parametrize(("still_has", "expected"), [((), {ref(CLAIM): "books-app"}), ((CLAIM,), {})])
@pytest.mark.parametrize("environment", [None, BY_ARGO], ids=["Helm", "Argo CD"])
async def test_a_takeover_gets_only_what_another_application_has_let_go(environment, still_has, expected):
    bench = Bench(release={"takeOver": True}, environment=environment)
    bench.ran("books-app", *still_has)
    bench.put(CLAIM, "books-app")
    result = await pruning.plan_transfer(bench.run(), APP, bench.job(CLAIM), ())
    if still_has and environment:
        assert result.outcome is HelmOutcome.FAILED
    else:
        assert result.transfer.taken == expected


HOOKS = {
    "an own hook": (APP, hook(SETTINGS), hook(SETTINGS), True),
    "a Job would count as done": (APP, hook(obj("Job", "migrate")), hook(obj("Job", "migrate")), False),
    "so would a pod": (APP, hook(obj("Pod", "migrate")), hook(obj("Pod", "migrate")), False),
    "the hook of another application": ("payments-other", hook(SETTINGS), hook(SETTINGS), False),
    "no revision had it as a hook": (APP, SETTINGS, hook(SETTINGS), False),
    "somebody has created it since": (APP, hook(SETTINGS), SETTINGS, False),
}


@pytest.mark.parametrize(("owner", "recorded", "live", "is_taken"), HOOKS.values(), ids=HOOKS)
async def test_which_former_hook_becomes_an_ordinary_object(owner, recorded, live, is_taken):
    bench = Bench()
    bench.ran(owner, recorded)
    bench.revisions[:] = [replace(each, promotion_uid="") for each in bench.revisions]
    bench.ran(APP)
    bench.put(live, "")
    transfer = await transfer_of(bench, annotated(live, {"helm.sh/hook": None}))
    assert transfer.taken == ({ref(live): ""} if is_taken else {})


async def test_only_tools_that_have_a_taken_object_are_stopped():
    bench = Bench()
    bench.ran(APP, WEB, tool=ARGO)
    bench.ran(DB, WEB, CLAIM)
    bench.ran(OLD, SETTINGS, ROUTE, tool=ARGO)

    async def donors(taken):
        found = await pruning.donors_with_tools(bench.run(), APP, {identity(taken, TARGET)})
        return [each.helm_release for each in found]

    assert [await donors(each) for each in (SETTINGS, WEB, CLAIM)] == [[OLD], [], []]
    assert [each.helm_release for each in (await transfer_of(bench, SETTINGS)).donors] == [OLD]


@pytest.mark.parametrize(("owner", "has_lost"), [(DB, True), (APP, False), ("books-app", False)])
async def test_a_revision_has_lost_what_another_component_has_applied_since(owner, has_lost):
    bench = Bench()
    made = bench.ran(APP, WEB, SETTINGS)
    bench.put(SETTINGS, owner)
    assert await pruning.has_lost_objects(bench.run(), made) is has_lost


DONORS = {
    "another component has its object": ({"since": [WEB]}, True),
    "even in its first revision": ({"since": [WEB], "is_new": True}, True),
    "another component has other objects": ({"since": [SETTINGS]}, False),
    "both had it when they were verified": ({"verified": [WEB]}, False),
    "another component has replaced it": ({"replaced_by": DB}, True),
    "it has replaced it itself": ({"replaced_by": APP}, False),
    "its own later revision has it": ({"since": [WEB], "by": APP}, False),
    "a Helm release that somebody else has installed": ({"since": [WEB], "by": "payments-other"}, False),
}


@pytest.mark.parametrize(("given", "is_donor"), DONORS.values(), ids=DONORS)
async def test_which_verified_component_is_applied_again(given, is_donor):
    bench = Bench()
    verified = {APP: bench.ran(APP, WEB), DB: None if "is_new" in given else bench.ran(DB, *given.get("verified", ()))}
    if "since" in given:
        bench.ran(given.get("by", DB), *given["since"], status=FAILED)
        bench.revisions[-1] = replace(bench.revisions[-1], promotion_uid="")
    if "replaced_by" in given:
        bench.note(given["replaced_by"], replaced=("Deployment/web",))
    assert await pruning.find_donors(bench.run(), verified) == [verified[APP]] * is_donor


@pytest.mark.parametrize(("moved", "expected"), [([WEB], True), ([SETTINGS], False), ([], False)])
async def test_only_a_workload_that_returns_to_another_component_counts(moved, expected):
    bench = Bench()
    bench.ran(DB, WEB, SETTINGS)
    bench.ran(APP, *moved, status=FAILED)
    bench.note(DB, previous_revision=1)
    assert await pruning.takes_workloads(bench.run(), APP) is expected
