"""Conditions that follow from what is not watched: values in Secrets, and the objects of Argo CD."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION
from lockflight.api.deployer import PIN_ANNOTATION
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.ports.errors import ConflictError, RefusedError, UnreachableError
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.keys import key_of
from lockflight.workflow.targets.deployers.tool_conditions import refresh_tool_conditions
from lockflight.workflow.targets.drift.compare import find_foreign_revisions
from lockflight.workflow.targets.drift.pending_values import (
    check_configuration,
    last_returning_values,
    next_configuration_check,
    refresh_configuration_pending,
)
from tests.comparing import compare_targets
from tests.fakes.tools import merged
from tests.unit.operations.train.trains import cases, edited
from tests.unit.policy.builders import environment
from tests.workflow.targets.test_deployers import ARGO_CD, TARGET
from tests.workflow.targets.test_tool_settings import SettingsWorld
from tests.workflow.world import INTEGRATION, FakeWorld

SECRET, APP = ("Secret", "payments", "keys", "values.yaml"), "payments-app"
FROM_SECRET = {"valuesFrom": [{"kind": "Secret", "name": "keys"}]}
HALF_A_MINUTE = timedelta(seconds=30)


def current(world):
    return world.process.store.get(Environment, world.stack, "integration")


def arguments(world):
    return world.process.deps, current(world), effective_environment(world.process.deps, current(world))


def put(world, obj):
    world.process.store.put(world.cluster.put(obj))


def promotion(world):
    return world.process.store.promotion(current(world).targets[0].promotion_uid)


async def running(*versions, spec=FROM_SECRET):
    world = FakeWorld()
    world.cluster.configs[SECRET] = b"token: hunter2"
    await world.environment("integration", INTEGRATION | spec)
    for version in versions or ("1.0.0",):
        await world.promote(await world.release(version), "integration")
        await world.settle()
    return world


async def states(world, seconds=30):
    world.clock.advance(timedelta(seconds=seconds))
    return [each.state for each in await check_configuration(*arguments(world), current(world).targets)]


def rotate(world, content=b"token: hunter3"):
    world.cluster.configs[SECRET] = content


def ask(world):
    put(world, edited(promotion(world), "metadata", annotations={CHECK_CONFIGURATION_ANNOTATION: "now"}))


def cut_off(world, error=UnreachableError("timeout")):  # noqa: B008
    def reach(_):
        if error:
            raise error

    world.helm.reach = reach


def forget_record(world):
    history = world.helm._kept[TARGET, APP]
    history[-1] = replace(history[-1], job=None, chart_digest="other")


def delete(world, obj):
    world.process.store.remove(key_of(obj))


def mark_as_adopted(world):
    put(world, edited(world.process.store.get(Release, world.stack, "payments-1.0.0"), "spec", adopts="integration"))


@cases(
    ("event", "state"),
    {
        "it cannot be used": (lambda w: rotate(w, b"- a list"), "Pending"),
        "it cannot be read": (lambda w: w.cluster.refused.update({("get", "Secret"): RefusedError("no")}), "Unknown"),
        "Helm's storage cannot be read": (cut_off, "Unknown"),
        "Helm's record cannot be read": (forget_record, "Unknown"),
        "somebody has replaced the release": (lambda w: w.helm.upgrade_by_hand(TARGET, APP), "Unknown"),
        "the release was deleted": (lambda w: delete(w, w.process.store.get(Release, w.stack, "payments-1.0.0")), None),
        "the promotion was deleted": (lambda w: delete(w, promotion(w)), "Pending"),
        "an adopted release takes no values": (mark_as_adopted, None),
    },
)
async def test_whether_values_are_pending(event, state):
    world = await running()
    rotate(world)
    event(world)
    assert await states(world) == [state] * bool(state)


@pytest.mark.parametrize("renders", [True, False])
async def test_an_edited_value_is_pending_with_the_objects_that_it_would_change(renders):
    world = await running(spec={})
    world.helm.render_error = None if renders else "bad"
    put(world, edited(current(world), "spec", values={"replicaCount": 2}))
    (status,) = await check_configuration(*arguments(world), current(world).targets)
    assert (status.state, "/replicaCount" in status.message) == ("Pending", True)
    assert ("Deployment payments-app" in status.message) == renders
    assert next_configuration_check(*arguments(world)) is None


async def test_an_edit_of_the_baseline_is_compared_at_once():
    world = await running(spec={})
    deps, target, effective = arguments(world)
    for generation, values, count in ((1, None, 0), (2, {"replicaCount": 2}, 1)):
        baseline = edited(environment("baseline", "Integration"), "metadata", generation=generation)
        merged_rules = replace(effective, baseline=baseline, spec=effective.spec.with_fields(values=values))
        assert len(await check_configuration(deps, target, merged_rules, target.targets)) == count


async def test_after_a_restart_a_comparison_that_status_shows_as_failed_is_repeated():
    world = await running(spec={})
    cut_off(world)
    ask(world)
    put(
        world,
        edited(current(world), configuration=await check_configuration(*arguments(world), current(world).targets)),
    )
    world.process.deps.checked.record_configuration(current(world).metadata.uid, None)
    assert next_configuration_check(*arguments(world)) is not None


async def test_secrets_are_read_every_30_seconds_and_helm_only_after_a_change_or_a_failure():
    world = await running()
    reads = world.helm.reads
    assert (await states(world), world.helm.reads) == ([], reads)
    assert next_configuration_check(*arguments(world)) == world.clock.now() + HALF_A_MINUTE
    rotate(world)
    cut_off(world)
    assert [await states(world, 29), await states(world, 1)] == [[], ["Unknown"]]
    cut_off(world, None)
    assert await states(world) == ["Pending"]
    put(world, edited(current(world), targets=()))
    assert next_configuration_check(*arguments(world)) is None


async def test_without_secrets_only_a_request_or_a_failure_needs_a_check():
    world = await running(spec={})
    cut_off(world)
    assert (await states(world), next_configuration_check(*arguments(world))) == ([], None)
    ask(world)
    assert await refresh_configuration_pending(*arguments(world)) is current(world)
    assert await states(world, 0) == ["Unknown"]
    assert next_configuration_check(*arguments(world)) == world.clock.now() + HALF_A_MINUTE


async def test_values_that_a_rollback_would_bring_back_are_written_once_and_not_over_a_newer_status():
    world = await running("1.0.0", "1.1.0")
    rotate(world)
    world.clock.advance(HALF_A_MINUTE)
    world.cluster.put(current(world))
    with pytest.raises(ConflictError):
        await refresh_configuration_pending(*arguments(world))
    put(world, current(world))
    written = await refresh_configuration_pending(*arguments(world))
    assert "payments-1.0.0" in [each.release for each in written.status.returning_values]
    assert "objects" not in written.status.configuration[0].message

    rotate(world, b"- a list")
    await states(world)
    assert last_returning_values(world.process.deps, written) == written.status.returning_values
    await check_configuration(*arguments(world), ())
    assert last_returning_values(world.process.deps, written) is None


async def test_the_values_that_a_rollback_brings_back_are_known_after_their_promotion_was_deleted():
    world = await running("1.0.0", spec={"values": {"color": "red"}})
    first = promotion(world)
    await world.edit("Environment", "integration", values={"color": "blue"})
    await world.promote(await world.release("1.1.0"), "integration")
    await world.settle()
    delete(world, first)
    put(world, edited(current(world), "spec", timeout="9m"))
    await states(world)
    assert [each.pointers for each in last_returning_values(*arguments(world)[:2])] == [("/color",)]


async def test_earlier_values_that_could_not_be_read_are_read_again():
    world = await running("1.0.0", spec={"values": {"color": "red"}})
    await world.edit("Environment", "integration", values={"color": "blue"})
    await world.promote(await world.release("1.1.0"), "integration")
    await world.settle()
    put(world, edited(current(world), "spec", timeout="9m"))
    cut_off(world)
    assert (await states(world), last_returning_values(*arguments(world)[:2])) == ([], None)
    assert next_configuration_check(*arguments(world)) is not None
    cut_off(world, None)
    await states(world)
    assert [each.pointers for each in last_returning_values(*arguments(world)[:2])] == [("/color",)]
    assert next_configuration_check(*arguments(world)) is None


async def with_argo_cd(tier="Integration"):
    world = SettingsWorld()
    await world.environment("integration", {**INTEGRATION, "tier": tier, "promotesFrom": [], "deployer": ARGO_CD})
    await world.deploy("1.0.0")
    return world


async def conditions(world):
    written = await refresh_tool_conditions(*arguments(world))
    return [each.status for each in written.status.conditions if each.type in ("DeployerReady", "SelfHealing")]


def application(world, **patch):
    world.tools.applications[TARGET] = merged(world.tools.applications[TARGET], patch)


def annotate(world, name, value):
    application(world, metadata={"annotations": {name: value}})


def set_tool(world, **fields):
    (component,) = promotion(world).status.components
    tool = component.tool.with_fields(**fields) if fields else None
    put(world, edited(promotion(world), components=[component.with_fields(tool=tool)]))


def before_reading(world, action):
    original = world.tools.observe

    async def observe(*given, **options):
        action()
        return await original(*given, **options)

    world.tools.observe = observe


def refuse(error):
    raise error


def reserve(world):
    world.process.deps.executions._holders[TARGET, "payments"] = "promotion"


@cases(
    ("event", "expected"),
    {
        "it does not heal itself": (lambda w: application(w, spec={"syncPolicy": None}), ["True", "False"]),
        "Argo CD bypasses the gates": (lambda w: setattr(w.settings, "impersonating_server", "s"), ["False", "True"]),
        "the Application is gone": (lambda w: w.tools.applications.clear(), ["False", "Unknown"]),
        "it is not pinned": (lambda w: annotate(w, PIN_ANNOTATION, None), ["True", "False"]),
        "it is suspended": (lambda w: annotate(w, "argocd.argoproj.io/skip-reconcile", "true"), ["False", "False"]),
        "it would replace objects": (
            lambda w: application(w, spec={"syncPolicy": {"syncOptions": ["Replace=true"]}}),
            ["False", "True"],
        ),
        "it cannot be read": (lambda w: before_reading(w, lambda: refuse(UnreachableError("no"))), ["Unknown"] * 2),
        "Helm has deployed it": (set_tool, []),
        "another Argo CD has deployed it": (lambda w: set_tool(w, namespace="other"), []),
        "its promotion was deleted": (lambda w: delete(w, promotion(w)), []),
        "it is being deployed": (reserve, []),
        "a deployment starts meanwhile": (lambda w: before_reading(w, lambda: reserve(w)), []),
    },
)
async def test_the_conditions_of_a_tool(event, expected):
    world = await with_argo_cd()
    event(world)
    world.events.events.clear()
    assert [await conditions(world), await conditions(world)] == [expected] * 2
    assert len(world.events.events) == expected.count("False")


async def test_after_a_switch_to_helm_only_the_conditions_of_the_tool_go_and_its_pins_are_still_compared():
    world = await with_argo_cd()
    others = current(world).status.conditions
    await conditions(world)
    put(world, edited(current(world), "spec", deployer=None))
    world.cluster.put(current(world))
    with pytest.raises(ConflictError):
        await conditions(world)
    put(world, current(world))
    assert (await conditions(world), current(world).status.conditions) == ([], others)
    application(world, spec={"source": {"targetRevision": "sha256:" + "b" * 64}})
    assert await find_foreign_revisions(*arguments(world), current(world).targets[0], promotion(world))


async def test_a_tool_that_may_not_be_read_leaves_the_comparison_open():
    world = await with_argo_cd("UAT")
    before_reading(world, lambda: refuse(RefusedError("forbidden")))
    await compare_targets(world.process.deps)
    (match,) = (each for each in current(world).status.conditions if each.type == "LiveObjectsMatch")
    assert (match.status, match.reason, "forbidden" in match.message) == ("Unknown", "CannotEvaluate", True)
    assert world.metrics.of("comparisons_total") == []
