"""Pinning and unpinning, and Helm's deployments after those of a tool."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.deployer import DeployerType, ToolStatus
from lockflight.api.promotion import ComponentStatus, WaveStatus
from lockflight.policy.plans.model import HelmStatus, PlanProblem
from lockflight.policy.targets.deployers.artifact import TOOL_LABELS
from lockflight.policy.targets.deployers.central import DeliveredObjects, stamped
from lockflight.policy.targets.deployers.objects import Failed, Pending
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import ConflictError, RefusedError, UnreachableError
from lockflight.ports.helm import ApplyOptions, HelmOutcome, HelmResult
from lockflight.workflow.targets.deployers import deployers
from lockflight.workflow.targets.deployers.pin import ActionError, Transfer, action_on, request_for
from tests.unit.policy.builders import NOW, digest
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    ARGO,
    BY_ARGO,
    CLAIM,
    DB,
    FAILED,
    FLUX,
    REPOSITORY,
    ROUTE,
    SETTINGS,
    SPARED,
    TARGET,
    TIMEOUT,
    WEB,
    Bench,
    Pin,
    annotated,
    edited,
    hook,
    obj,
    ref,
)

SUSPENDED, INVALID = PlanProblem("ToolSuspended", "it is suspended"), PlanProblem("ToolObjectInvalid", "it is invalid")
MISSING = PlanProblem("ToolObjectMissing", "it is missing")
FIRST, NEW = digest(f"1 {APP}"), digest("new artifact")
KEY = (APP, ARGO.type)


def by_argo(*objects, has_failed=False):
    """Argo CD has deployed revision 1, and perhaps failed at revision 2."""
    bench = Bench()
    bench.ran(APP, *objects, tool=ARGO)
    if has_failed:
        bench.ran(APP, *objects, tool=ARGO, status=FAILED)
    return bench


def acting(bench, timeout=TIMEOUT, **transfer):
    return action_on(bench.deps, replace(bench.run().component(APP), transfer=Transfer(**transfer)), timeout)


def answering(*answers):
    """A check that gives the last answer forever."""
    left = list(answers)

    async def check():
        answer = left.pop(0) if len(left) > 1 else left[0]
        if isinstance(answer, Exception):
            raise answer
        return answer

    return check


def elapsed(bench):
    return bench.deps.now() - NOW


async def test_a_step_ends_with_its_failure_or_soon_after_the_timeout():
    bench, timeout = Bench(), timedelta(seconds=45)
    with acting(bench, timeout) as steps:
        await steps.until("sync", answering(Pending("it runs"), None))
        with pytest.raises(ActionError, match=r"sync: it broke$"):
            await steps.until("sync", answering(Failed("it broke")))
        assert timedelta() < elapsed(bench) < timedelta(seconds=1)
        with pytest.raises(ActionError, match="gave up"):
            await steps.until("sync", answering(Pending("it runs")))
    assert timeout <= elapsed(bench) <= timeout + timedelta(seconds=3)
    assert not bench.deps.tool_actions


async def test_hooks_do_not_use_up_the_time_of_the_other_steps():
    bench = Bench()

    async def hooks():
        bench.deps.clock.advance(TIMEOUT)
        return HelmResult(HelmOutcome.SUCCEEDED)

    with acting(bench) as steps:
        await steps.apart("hooks", hooks)
        await steps.until("sync", answering(Pending("it runs"), None))
        bench.deps.clock.advance(TIMEOUT - (elapsed(bench) - TIMEOUT))
        with pytest.raises(ActionError, match="gave up"):
            await steps.until("sync", answering(Pending("it runs"), None))


async def test_an_outage_is_sat_out_only_on_request_and_only_until_the_timeout():
    bench, outage = Bench(), UnreachableError("no answer")
    with acting(bench) as steps:
        with pytest.raises(UnreachableError):
            await steps.until("sync", answering(outage, None))
        steps.sit_out_outages()
        await steps.until("sync", answering(outage, None))
        bench.deps.clock.move_to(NOW + TIMEOUT)
        with pytest.raises(UnreachableError):
            await steps.until("sync", answering(outage, None))


STEPS = {
    "wait": lambda steps: steps.until("sync", answering(None)),
    "hooks": lambda steps: steps.apart("hooks", answering(None)),
    "transfer": lambda steps: steps.transfer_objects(DeployerType.HELM),
}


@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
async def test_no_step_begins_after_an_abort(step):
    bench = Bench()
    with acting(bench) as steps:
        bench.deps.cancel_action(TARGET, APP)
        with pytest.raises(ActionError) as raised:
            await step(steps)
    assert raised.value.outcome is HelmOutcome.CANCELED


async def test_an_abort_ends_a_wait():
    bench = Bench()
    with acting(bench) as steps:
        asyncio.get_running_loop().call_soon(bench.deps.cancel_action, TARGET, APP)
        with pytest.raises(ActionError, match="canceled"):
            await steps.until("sync", answering(Pending("it runs"), None))


async def test_nothing_is_pinned_after_an_abort_during_the_read():
    bench = by_argo()
    observe = bench.tools.observe

    async def observe_and_abort(site):
        bench.deps.cancel_action(TARGET, APP)
        return await observe(site)

    bench.tools.observe = observe_and_abort
    with acting(bench) as steps, pytest.raises(ActionError, match="canceled"):
        await steps.deliver(ARGO, APP, request_for(bench.deps, REPOSITORY, NEW), DeliveredObjects([ref(WEB)], "stamp"))
    assert not bench.changes


PINS = {
    "a suspended tool is pinned, but has not applied it": (Pin(APP, trouble=SUSPENDED), None, "suspended", True),
    "one that would apply something else is not pinned": (Pin(APP, trouble=INVALID), None, "invalid", False),
    "its object is gone": (MISSING, None, "missing$", False),
    "somebody else keeps writing": (Pin(APP), ConflictError("changed"), "keeps changing", False),
}


@pytest.mark.parametrize(("found", "error", "message", "is_pinned"), PINS.values(), ids=PINS)
async def test_a_pin_fails(found, error, message, is_pinned):
    bench = Bench()
    bench.tools.pins[KEY], bench.tools.errors = replace(found), {"patch": error} if error else {}
    with acting(bench, timedelta()) as steps, pytest.raises(ActionError, match=message):
        await steps.pin(ARGO, APP, request_for(bench.deps, REPOSITORY, NEW))
    assert bench.changes == [f"pin {APP}"] * is_pinned


BROKE = Failed("it broke")
DELIVERIES = {
    "it has arrived": (NEW, None, [WEB], None),
    "the sync has succeeded elsewhere": (NEW, None, [], "reports a successful sync"),
    "it has failed before it changed anything": (NEW, BROKE, [], "it broke; Argo CD has changed nothing"),
    "it has failed halfway": (NEW, BROKE, [WEB], "it broke$"),
    "a new artifact has failed after it arrived": (NEW, BROKE, [WEB, SETTINGS], "it broke$"),
    "a return to what was never changed needs no sync": (FIRST, BROKE, [WEB, SETTINGS], None),
    "a return to what was changed does": (FIRST, BROKE, [WEB], "it broke$"),
}


async def deliver(bench, artifact):
    with acting(bench) as steps:
        delivery = DeliveredObjects([ref(WEB), ref(SETTINGS)], "stamp")
        await steps.deliver(ARGO, APP, request_for(bench.deps, REPOSITORY, artifact), delivery)


@pytest.mark.parametrize(("artifact", "sync", "arrived", "message"), DELIVERIES.values(), ids=DELIVERIES)
async def test_with_a_central_argo_cd_only_the_target_counts(artifact, sync, arrived, message):
    bench = by_argo(*(stamped(each, "stamp") for each in arrived), has_failed=True)
    pin = bench.tools.pins[KEY]
    pin.sync = sync
    if message:
        with pytest.raises(ActionError, match=message):
            await deliver(bench, artifact)
    else:
        await deliver(bench, artifact)
    assert pin.request.waits_for_destination is not (artifact == FIRST and message is None)


@pytest.mark.parametrize("event", ["earlier sync runs", "objects change", "objects return", "Application goes"])
async def test_a_failed_return_counts_only_if_nothing_else_has_arrived_or_can_arrive(event):
    bench = by_argo(stamped(WEB, "stamp"), SETTINGS, has_failed=True)
    pin, patch = bench.tools.pins[KEY], bench.tools.patch
    bench.put(SETTINGS if event == "objects return" else stamped(SETTINGS, "stamp"))
    pin.sync = BROKE

    async def patch_and_change(site, changes):
        await patch(site, changes)
        bench.put(SETTINGS if event == "objects change" else stamped(SETTINGS, "stamp"))
        pin.applied = NEW if event == "earlier sync runs" else pin.applied
        bench.tools.pins[KEY] = MISSING if event == "Application goes" else pin

    bench.tools.patch = patch_and_change
    with pytest.raises(ActionError):
        await deliver(bench, FIRST)


async def test_an_abort_of_a_delivery_stays_an_abort():
    bench = by_argo()
    bench.tools.pins[KEY].sync = Pending("it runs")
    asyncio.get_running_loop().call_soon(bench.deps.cancel_action, TARGET, APP)
    with pytest.raises(ActionError) as raised:
        await deliver(bench, NEW)
    assert raised.value.outcome is HelmOutcome.CANCELED


@pytest.mark.parametrize(("timeout", "wait", "seconds"), [(300, True, 60), (20, True, 10), (300, False, 0)])
async def test_a_tool_that_does_not_confirm_its_stop_is_taken_to_be_down(timeout, wait, seconds):
    bench = by_argo()
    bench.tools.pins[KEY].confirms = False
    with acting(bench, timedelta(seconds=timeout)) as steps:
        await steps.unpin_tools(wait=wait)
    assert not bench.pinned()
    assert seconds <= elapsed(bench).total_seconds() <= seconds * 1.1


async def test_the_tool_that_deploys_next_stays_pinned():
    bench = by_argo()
    bench.ran(APP, tool=FLUX, status=FAILED)
    with acting(bench) as steps:
        await steps.unpin_tools(keep=replace(FLUX, repository=REPOSITORY))
    assert (bool(bench.pinned()), bool(bench.pinned(tool=FLUX))) == (False, True)


@pytest.mark.parametrize(("found", "calls"), [(MISSING, [("uninstall", APP)]), (INVALID, [])])
async def test_nothing_is_uninstalled_while_a_tool_may_be_pinned(found, calls):
    bench = by_argo()
    bench.tools.pins[KEY] = found
    options = ApplyOptions(may_delete=("Secret/a", "Secret/b"))
    result = await deployers.uninstall(bench.deps, bench.run().component(APP), TIMEOUT, options)
    assert (bench.helm.calls, result.outcome is HelmOutcome.SUCCEEDED) == (calls, bool(calls))
    assert bench.helm.may_delete == (("Secret/a", "Secret/b") if calls else None)


def applied_by(manifest, manager="argocd-controller"):
    return edited(manifest, metadata={"managedFields": [{"manager": manager, "operation": "Apply", "fieldsV1": {}}]})


def manager(bench, manifest):
    return bench.live(manifest)["metadata"]["managedFields"][0]["manager"]


@pytest.mark.parametrize("error", [ConflictError("changed"), RefusedError("forbidden")])
async def test_taking_fields_is_repeated_only_after_a_conflict(error):
    bench = by_argo(applied_by(WEB), applied_by(SETTINGS, "helm"))
    own, errors = bench.cluster.own_fields, [error]

    async def own_fields(*arguments):
        if errors:
            raise errors.pop()
        await own(*arguments)

    bench.cluster.own_fields = own_fields
    with acting(bench) as steps:
        taking = steps.take_fields([ref(WEB), ref(SETTINGS), ref(CLAIM)], DeployerType.HELM)
        if isinstance(error, RefusedError):
            with pytest.raises(RefusedError):
                await taking
        else:
            assert (len(await taking), bench.changes) == (2, ["patch web"])


@pytest.mark.parametrize("field", ["spared", "delayed", "taken"])
@pytest.mark.parametrize("deployer", DeployerType)
async def test_what_must_outlast_the_action_is_marked_and_argo_cd_is_stopped_for_that(deployer, field):
    bench = by_argo(SETTINGS)
    with acting(bench, **{field: {ref(SETTINGS): APP}}) as steps:
        await steps.transfer_objects(deployer)
    is_marked = field != "taken"
    assert bench.changes == [*[f"unpin {APP}"] * (deployer is DeployerType.ARGO_CD), "patch settings"] * is_marked
    assert (SPARED.items() <= bench.annotations(SETTINGS).items()) is is_marked


@pytest.mark.parametrize(("field", "calls"), [("spared", []), ("delayed", [("upgrade", APP)])])
async def test_helm_does_not_start_if_data_cannot_be_spared(field, calls):
    bench = Bench()
    bench.ran(APP, SETTINGS)
    bench.refuse("patch", "ConfigMap")
    await deploy(bench, bench.job(WEB), **{field: (ref(SETTINGS),)})
    assert ([verb for verb, *_ in bench.cluster.requests].count("patch"), bench.helm.calls) == (1, calls)


async def deploy(bench, action, **transfer):
    component = replace(bench.run().component(APP), transfer=Transfer(**transfer))
    return await deployers.deploy(bench.deps, component, bench.effective, action)


@pytest.mark.parametrize(
    ("owner", "is_rollback", "expected"), [(DB, False, APP), (DB, True, DB), ("books-app", False, "books-app")]
)
async def test_an_object_is_taken_from_the_expected_owner_after_its_tool_has_stopped(owner, is_rollback, expected):
    bench = Bench()
    first, _ = bench.ran(APP, applied_by(ROUTE, "kustomize-controller")), bench.ran(DB, tool=ARGO)
    bench.put(applied_by(annotated(SETTINGS, SPARED)), owner)
    action = Rollback(first, TIMEOUT) if is_rollback else bench.job(SETTINGS)
    await deploy(bench, action, taken={ref(SETTINGS): DB}, donors=(bench.run().component(DB),))
    assert (bench.changes[0], bench.owner(SETTINGS), manager(bench, SETTINGS)) == (f"unpin {DB}", expected, "helm")
    assert ("lockflight.dev/spared" in bench.annotations(SETTINGS)) is (owner != DB)
    assert "patch route" not in bench.changes


async def test_helm_takes_the_fields_that_a_tool_has_applied():
    generated = obj("Job", "", metadata={"generateName": "seed-"})
    bench = by_argo(applied_by(WEB), applied_by(hook(SETTINGS)), applied_by(generated), has_failed=True)
    del bench.helm.records[APP, 2]
    assert (await deploy(bench, bench.job(WEB))).outcome is HelmOutcome.SUCCEEDED
    assert bench.changes == [f"unpin {APP}", "patch web"]


@pytest.mark.parametrize(("tool", "number"), [(None, 2), (ARGO, 1)])
async def test_a_revision_that_inherits_no_labels_of_a_tool_clears_none(tool, number):
    bench = Bench()
    bench.ran(APP, tool=tool, status=FAILED)
    job = bench.job(WEB, revision=number)
    await deploy(bench, job)
    assert bench.helm.deployed(TARGET, APP).job.labels == job.labels


async def test_helm_does_not_start_after_an_abort_during_the_handover():
    bench = by_argo(applied_by(WEB))

    async def abort(*_):
        bench.deps.cancel_action(TARGET, APP)

    bench.cluster.own_fields = abort
    assert ((await deploy(bench, bench.job(WEB))).outcome, bench.helm.calls) == (HelmOutcome.CANCELED, [])


@pytest.mark.parametrize(
    ("outcome", "history", "goes_on"),
    [
        ("FAILED", "unchanged", True),
        ("CANCELED", "unchanged", True),
        ("SUCCEEDED", "unchanged", False),
        ("FAILED", "longer", False),
        ("FAILED", "gone", False),
    ],
)
async def test_a_tool_goes_on_only_if_helm_has_ended_without_changing_anything(outcome, history, goes_on):
    bench = by_argo(WEB)

    async def upgrade(_):
        if history == "longer":
            bench.ran(APP, status=FAILED)
        elif history == "gone":
            await bench.helm.uninstall(TARGET, APP, TIMEOUT, options=ApplyOptions())
        return HelmResult(HelmOutcome[outcome])

    bench.helm.upgrade = upgrade
    await deploy(bench, bench.job(WEB))
    assert bench.pinned() == (FIRST if goes_on else "")


async def test_helm_records_that_no_tool_deploys_anymore_and_clears_its_labels_from_the_second_revision():
    bench, recorded = by_argo(WEB), []

    async def record(tool):
        recorded.append(tool)

    await deployers.deploy(bench.deps, bench.run().component(APP), None, bench.job(WEB), record)
    assert recorded == [None]
    assert {bench.helm.deployed(TARGET, APP).job.labels[each] for each in TOOL_LABELS} == {"null"}


@pytest.mark.parametrize(("found", "counts"), [(Pin(APP, FIRST), 1), (Pin(APP, NEW), 0), (Pin(APP), 0), (MISSING, 0)])
async def test_only_a_pin_of_the_deployed_revision_is_ever_restored(found, counts):
    bench = by_argo(has_failed=True)
    bench.tools.pins[KEY] = found
    component = bench.run().component(APP)
    assert len(await deployers.pinned_tools(bench.deps, component)) == counts
    assert await deployers.pinned_tools(bench.deps, replace(component, revisions=component.revisions[1:])) == []


HALTS = {
    "nothing has failed": (False, Pin(APP, NEW), 0, ""),
    "it is pinned to the deployed revision": (True, Pin(APP, FIRST), 1, ""),
    "it is pinned to what has failed": (True, Pin(APP, NEW, confirms=False), 0, "no longer applies"),
    "it is pinned to the recorded way back": (True, Pin(APP, digest(f"2 {APP}")), 2, ""),
    "its object cannot be judged": (True, INVALID, 0, "may still apply"),
}


@pytest.mark.parametrize(("has_failed", "found", "returns_to", "note"), HALTS.values(), ids=HALTS)
async def test_after_a_failure_a_tool_is_stopped_at_once_unless_it_is_harmless(has_failed, found, returns_to, note):
    bench = by_argo(has_failed=has_failed)
    bench.tools.pins[KEY] = replace(found)
    said = await deployers.halt_tools(bench.deps, bench.run().component(APP), returns_to)
    assert (note in said, bool(said), elapsed(bench)) == (True, bool(note), timedelta())
    assert bench.changes == [f"unpin {APP}"] * (note == "no longer applies")


async def test_a_tool_is_stopped_after_a_failed_first_revision():
    bench = Bench()
    bench.ran(APP, tool=ARGO, status=FAILED)
    await deployers.halt_tools(bench.deps, bench.run().component(APP), returns_to=0)
    assert not bench.pinned()


@pytest.mark.parametrize("applied_by", [None, FLUX])
async def test_helm_rolls_back_across_a_switch_of_deployers(applied_by):
    bench = Bench(environment=BY_ARGO)
    first, _ = bench.ran(APP, WEB, tool=applied_by), bench.ran(APP, WEB, tool=ARGO)
    await deploy(bench, Rollback(first, TIMEOUT))
    assert (bench.helm.calls, bench.pinned()) == ([("rollback", APP)], "")
    assert bench.helm.history(TARGET, APP)[-1].revision.tool is None


async def test_a_rollback_that_helm_refuses_relabels_no_revision():
    bench = by_argo(WEB)
    component = bench.run().component(APP)
    await deployers.deploy(bench.deps, component, None, Rollback(bench.revisions[0], TIMEOUT, digest("other")))
    assert bench.helm.history(TARGET, APP)[-1].revision.tool == ARGO


def row(helm_release, repository):
    tool = ToolStatus.of(ARGO, helm_release, f"oci://registry.example/{repository}", FIRST) if repository else None
    return ComponentStatus(name="app", helm_release=helm_release, revision=1, state="deployed", tool=tool)


def wave(cluster, *rows):
    return WaveStatus.model_construct(cluster=cluster, state="Deployed", plan_digest=FIRST, components=rows)


REPOSITORIES = {
    "where it was pushed": ({"components": (row(DB, "db"), row(APP, "app"))}, "app"),
    "where it was pushed for this cluster": ({"waves": (wave("west", row(APP, "w")), wave("", row(APP, "e")))}, "e"),
    "a cluster that is not done yet": ({"waves": (wave(""),), "components": (row(APP, "app"),)}, "app"),
    "that is not recorded": ({"components": (row(APP, ""),)}, "deployments"),
    "its promotion was deleted": (None, "deployments"),
}


@pytest.mark.parametrize(("status", "expected"), REPOSITORIES.values(), ids=REPOSITORIES)
async def test_from_where_a_tool_pulls_an_earlier_artifact(status, expected):
    bench = Bench(environment=BY_ARGO)
    first = bench.ran(APP, WEB, tool=ARGO)
    if status is None:
        first = replace(first, promotion_uid="uid-deleted")
    else:
        earlier = bench.deps.store.promotion(first.promotion_uid)
        bench.deps.store.put(earlier.model_copy(update={"status": earlier.status.model_copy(update=status)}))
    rollback = Rollback(first, TIMEOUT)
    deployer = await deployers.deployer_for(bench.deps, bench.run().component(APP), bench.effective, rollback)
    assert (await deployer.intent(rollback)).repository == f"oci://registry.example/{expected}"


def test_a_revision_that_is_gone_is_left_to_the_tool_to_report():
    component = by_argo(has_failed=True).run().component(APP)
    assert component.tools == (ARGO,)
    assert (component.revision(7).status, component.revision(7).tool) == (HelmStatus.UNKNOWN, ARGO)
