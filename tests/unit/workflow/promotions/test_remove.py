"""A promotion that removes an application, or hands it over."""

from unittest.mock import AsyncMock

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.promotion import Phase, RemovedStatus
from lockflight.api.removals import HookObject
from lockflight.policy.plans.model import HelmStatus, Ref, Revision
from lockflight.ports.errors import NotLeaderError, RefusedError
from lockflight.ports.helm import HelmOutcome, HelmResult
from lockflight.workflow.promotions import remove
from lockflight.workflow.targets.deployers.remains import Remains
from tests.fakes.tools import FakeTools
from tests.unit.workflow.promotions.site import API, HOUR, NOW, OLD, TARGET, WEB, site_with, waves
from tests.workflow.targets.test_deployers import ARGO_CD

REMOVE = {"action": "Remove"}
HAND_OVER = {**REMOVE, "removal": {"keepRunning": True}}
FIRST, SECOND = f"uninstall {WEB}", f"uninstall {API}"


@pytest.fixture
async def site():
    return await site_with(until=FIRST, spec=REMOVE)


def states(site):
    return [each.state for each in site.state.components]


def planned_as_gone(site):
    removes = tuple(each.with_fields(gone=True) for each in site.state.plan.removes)
    site.set(plan=site.state.plan.with_fields(removes=removes))


def with_broken_tool(site):
    async def refuse(*_):
        raise RefusedError("forbidden")

    site.deps.tools = FakeTools(site.helm, site.faults.around)
    site.deps.tools.observe = refuse


async def test_components_are_removed_in_reverse_order_and_each_is_written_at_once():
    site, seen = await site_with(spec=REMOVE), []
    site.before(SECOND, lambda: seen.append(states(site)))
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED, f"removed from {TARGET}: {API}, {WEB}")
    assert (seen, states(site), await site.versions()) == ([["Pending", "Removed"]], ["Removed"] * 2, {})
    assert site.state.execution.remediation is None
    assert site.sealed(AuditAction.APPLIED)[0]["removes"] == [API, WEB]


async def test_a_handover_deletes_nothing():
    site = await site_with(spec=HAND_OVER)
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED, "handed over")
    assert (states(site), await site.versions()) == (["KeptRunning"] * 2, OLD)
    assert not site.sealed(AuditAction.APPLIED)[0].get("removes")


@pytest.mark.parametrize("state", ["Removed", "Pending"])
async def test_a_resumed_removal_repeats_nothing(site, state):
    api, web = site.state.components
    site.set(components=(api, web.with_fields(state=state)))
    if state == "Pending":
        site.helm.mark(TARGET, WEB, HelmStatus.UNINSTALLED)
    await site.step()
    assert (site.state.phase, [name for _, name in site.helm.calls]) == (Phase.SUCCEEDED, [API])


@pytest.mark.parametrize(
    ("failing", "at", "left", "remediation"),
    [
        pytest.param(WEB, "hook", f"removed: nothing; left: {API}, {WEB}", "None", id="nothing was deleted"),
        pytest.param(WEB, "apply", "removed: nothing", None, id="half of a component was deleted"),
        pytest.param(API, "hook", f"removed: {WEB}; left: {API};", None, id="another component was deleted"),
    ],
)
async def test_a_failed_removal_stops_and_says_whether_it_has_changed_anything(site, failing, at, left, remediation):
    site.helm.fail(failing, "no", at)
    site.set(waves=waves(eu="Deploying", us="Pending"))
    await site.step()
    assert site.has_ended(Phase.FAILED, left)
    row = next(each for each in site.state.components if each.helm_release == failing)
    assert (site.state.execution.remediation, row.state, row.revision) == (remediation, "Failed", 0)
    assert site.helm.calls[-1] == ("uninstall", failing)


@pytest.mark.parametrize("is_resumed", [False, True])
@pytest.mark.parametrize("phase", [Phase.ABORTED, Phase.FAILED])
async def test_an_abort_or_a_revoked_permission_stops_before_the_next_component(is_resumed, phase):
    site = await site_with(until=FIRST if is_resumed else "", spec=REMOVE)
    if is_resumed:
        site.abort() if phase is Phase.ABORTED else await site.freeze_all()
    else:
        site.before(FIRST, site.interrupt if phase is Phase.ABORTED else site.freeze_all)
    await site.step()
    assert site.has_ended(phase)
    assert (await site.versions(), states(site)[0]) == (OLD if is_resumed else {"api": "1.0.0"}, "Pending")


async def test_an_abort_right_before_helm_starts_deletes_nothing(site):
    run = await site.run()
    run.running.aborted.set()
    failure = await remove._remove_component(run, run.status.components[1], run.status.plan.removes[1])
    assert (failure.aborted, run.status.components[1].state, site.helm.calls) == (True, "Aborted", [])
    assert (await remove._uninstall(run, WEB)).outcome is HelmOutcome.CANCELED


async def test_only_the_leader_deletes(site):
    run = await site.run()
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await remove._remove_component(run, run.status.components[1], run.status.plan.removes[1])


@pytest.mark.parametrize("case", ["replaced", "not planned", "planned as gone"])
async def test_only_what_is_in_the_approved_plan_is_removed(site, case):
    if case == "replaced":
        site.relabel(WEB, plan="another")
    elif case == "not planned":
        site.set(plan=site.state.plan.with_fields(removes=site.state.plan.removes[:1]))
    else:
        planned_as_gone(site)
    await site.step()
    assert site.has_ended(Phase.FAILED, "in the approved plan: it is left as it is")
    assert site.helm.calls == []


@pytest.mark.parametrize(
    ("planned", "matches"),
    [
        pytest.param({"revision": 1, "plan": "p", "release_digest": "r"}, True, id="the same plan in another revision"),
        pytest.param({"revision": 2, "plan": "p", "release_digest": "s"}, False, id="another release"),
        pytest.param({"revision": 2}, True, id="without labels, the same revision"),
        pytest.param({"revision": 1}, False, id="without labels, another revision"),
    ],
)
def test_a_helm_release_is_recognized_by_its_labels_or_else_by_its_revision(planned, matches):
    top = Revision(API, 2, HelmStatus.DEPLOYED, release_digest="r", plan="p")
    assert remove._is_as_planned(top, RemovedStatus(helm_release=API, **planned)) is matches


@pytest.mark.parametrize(
    ("is_gone", "has_namespace", "phase", "phrase"),
    [
        (False, True, Phase.FAILED, "no longer belongs to this stack"),
        (True, True, Phase.FAILED, "no longer belongs to this stack"),
        (False, False, Phase.FAILED, "no longer belongs to this stack"),
        (True, False, Phase.SUCCEEDED, "the namespace no longer exists"),
    ],
)
async def test_nothing_is_deleted_outside_of_the_stack(site, is_gone, has_namespace, phase, phrase):
    if is_gone:
        planned_as_gone(site)
    site.cluster.put_namespace(TARGET, stack="shop") if has_namespace else site.cluster.namespaces.clear()
    await site.step()
    assert site.has_ended(phase, phrase)
    assert (site.helm.calls, site.state.execution.remediation) == ([], None)


@pytest.mark.parametrize(
    ("deployer", "left_in", "phase"),
    [(None, None, Phase.SUCCEEDED), (ARGO_CD, None, Phase.FAILED), (ARGO_CD, TARGET, Phase.SUCCEEDED)],
)
async def test_what_is_gone_is_only_recorded_once_its_tool_is_unpinned(site, deployer, left_in, phase):
    planned_as_gone(site)
    site.helm._kept.clear()
    with_broken_tool(site)
    await site.edit("Environment", "integration", deployer=deployer)
    await site.edit("Promotion", "new", removal=left_in and {"leftIn": left_in})
    await site.step()
    assert site.has_ended(phase, "no longer installed" if phase is Phase.SUCCEEDED else "could not remove")


async def test_a_handover_fails_if_the_tool_stays_pinned():
    site = await site_with(until="create AuditRecord", spec=HAND_OVER)
    await site.edit("Environment", "integration", deployer=ARGO_CD)
    run = await site.run()
    site.relabel(WEB, tool=remove.tool_in(run.effective.spec.deployer, "").without_repository)
    with_broken_tool(site)
    await site.step()
    assert site.has_ended(Phase.FAILED, "nothing was deleted, and it is still managed here")
    assert site.state.execution.remediation is None


async def test_the_next_cluster_follows_without_a_pause(site):
    site.set(waves=waves(eu="Deploying", us="Pending"))
    assert (await site.step(after=HOUR), site.state.phase) == (NOW + HOUR, Phase.WAITING)


async def test_a_component_that_is_locked_may_have_lost_objects(site):
    run = await site.run()
    run.revisions = (Revision(API, 1, HelmStatus.UNINSTALLING, earlier_status=HelmStatus.DEPLOYED),)
    assert not remove._is_intact(run, API)


async def test_only_the_leader_unpins_what_is_gone(site):
    await site.edit("Environment", "integration", deployer=ARGO_CD)
    run = await site.run()
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await remove._record_gone(run, run.status.components[0], has_namespace=False)


HOOKS, DATA = (HookObject(api_version="batch/v1", kind="Job", name="migrate"),), (Ref("v1", "Secret", "keys"),)


@pytest.mark.parametrize(("hooks", "staying"), [(HOOKS, DATA), (HOOKS, ()), ((), DATA)])
async def test_what_helm_leaves_is_written_first_so_that_another_operator_can_finish(monkeypatch, site, hooks, staying):
    monkeypatch.setattr(remove, "find_remains", AsyncMock(return_value=Remains(hooks, staying)))
    monkeypatch.setattr(remove, "delete_hooks", delete := AsyncMock(return_value=[]))
    await site.crash(FIRST)
    assert [(each.hooks_to_delete, each.revision) for each in site.state.components] == [(None, 0), (hooks or None, 0)]
    site.helm.mark(TARGET, WEB, HelmStatus.UNINSTALLED)
    await site.step()
    assert [call.args[1] for call in delete.call_args_list] == [hooks, hooks]
    assert ["Secret keys" in each.message for each in site.state.components] == [bool(staying)] * 2
    assert ("Secret keys" in site.outcome().message, site.outcome().message.endswith(WEB)) == (
        bool(staying),
        not staying,
    )


@pytest.mark.parametrize("left", ["everything", "a part", "nothing"])
async def test_a_failed_removal_pins_again_only_what_is_intact_and_names_what_helm_forgets(monkeypatch, site, left):
    async def uninstall(*_):
        if left == "a part":
            site.helm.mark(TARGET, WEB, HelmStatus.UNINSTALLING)
        elif left == "nothing":
            site.helm._kept[TARGET, WEB].clear()
        return HelmResult(HelmOutcome.FAILED, "no", repeated_hooks=("Job/backup",))

    monkeypatch.setattr(remove, "uninstall_component", uninstall)
    monkeypatch.setattr(remove, "find_remains", AsyncMock(return_value=Remains(HOOKS)))
    monkeypatch.setattr(remove, "pin_again", pin := AsyncMock())
    monkeypatch.setattr(remove, "settle", settle := AsyncMock())
    await site.step()
    is_intact = left == "everything"
    assert (pin.called, [call.kwargs["deletes"] for call in settle.call_args_list]) == (is_intact, [False] * is_intact)
    assert ("Job migrate" in site.outcome().message) is (left == "nothing")
    assert site.state.components[1].repeated_hooks == ("Job/backup",)


async def test_each_component_that_is_handed_over_is_written_at_once():
    site = await site_with(until="create AuditRecord", spec=HAND_OVER)
    run = await site.run()
    assert await remove._remove_component(run, run.status.components[1], run.status.plan.removes[1]) is None
    assert (states(site), site.state.components[1].revision) == (["Pending", "KeptRunning"], 0)


async def test_what_helm_has_forgotten_is_named_but_not_deleted(monkeypatch, site):
    monkeypatch.setattr(remove, "find_orphans", AsyncMock(return_value=DATA))
    planned_as_gone(site)
    site.helm._kept.clear()
    await site.step()
    assert (site.has_ended(Phase.SUCCEEDED, "not deleted: Secret keys"), site.cluster.deleted) == (True, [])
