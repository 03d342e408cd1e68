"""Releases whose manifests would get around their canary."""

from collections.abc import Sequence
from typing import Any

import pytest

from lockflight.api.environment import EnvironmentSpec
from lockflight.policy.plans.canary_problems import dropped_analyses
from lockflight.policy.plans.footprint import build_footprint
from lockflight.policy.plans.model import Plan
from lockflight.ports.helm import Rendered
from tests.canaries import canary, deployment, rollout
from tests.workflow.world import PRODUCTION, FakeWorld

IMAGE = f"registry.example/app@sha256:{'a' * 64}"
ERRORS = {"templates": [{"templateName": "errors"}]}
SERVICE = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {}}
EMERGENCIES = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "cab"}]}}
WEB = deployment(IMAGE)


def argo(**strategy: Any) -> dict[str, Any]:
    return {**rollout(), "spec": {"template": WEB["spec"]["template"], "strategy": strategy}}


def flagger(analysis: Any = None, **spec: Any) -> list[Any]:
    obj = canary()
    obj["spec"]["analysis"] |= {"metrics": [{"name": "request-success-rate"}], **(analysis or {})}
    return [{**obj, "spec": obj["spec"] | spec}, WEB, deployment(IMAGE, primary=True)]


ANALYZED = [argo(canary={"steps": [{"setWeight": 20}, {"analysis": ERRORS}]})]
BLUE_GREEN = argo(blueGreen={"activeService": "web", "prePromotionAnalysis": ERRORS})


def dropped(before: Any, after: Any, **rules: Any) -> list[str]:
    old, new = (
        build_footprint(name="app", chart="app", chart_version="1.0.0", values={}, objects=objects)
        for objects in (before, after)
    )
    spec = EnvironmentSpec.model_validate({"tier": "Production", "target": {"namespace": "shop"}, **rules})
    return list(dropped_analyses([old], Plan("shop", (), "", parts=(new,)), spec))


async def promote(fake: FakeWorld, version: str, *, emergency: bool = False, **components: Sequence[Any]) -> str:
    """Each component renders the given objects, which already have the status of a complete canary."""
    fake.helm._render = lambda job: Rendered(tuple(job.values["objects"]))
    release = await fake.release(version, values={name: {"objects": list(each)} for name, each in components.items()})
    strategy = "Uninstall" if version == "1.0.0" else "HelmRollback"
    await (fake.emergency if emergency else fake.change)(release, release, strategy=strategy)
    await fake.settle()
    await fake.approve(release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    return promotion


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (flagger(), flagger(skipAnalysis=True)),
        (flagger(), flagger({"skipAnalysis": True})),
        (flagger(), flagger({"metrics": []})),
        (flagger(), [WEB]),
        (ANALYZED, [argo(canary={"steps": [{"setWeight": 20}]})]),
        (ANALYZED, [argo(canary={"steps": [{"analysis": {**ERRORS, "dryRun": [{"metricName": ".*"}]}}]})]),
        (ANALYZED, [WEB]),
        ([argo(canary={"steps": [{"pause": {}}]})], [argo(canary={})]),
        ([BLUE_GREEN], [argo(blueGreen={"activeService": "web"})]),
    ],
)
def test_what_drops_an_analysis(before: Any, after: Any) -> None:
    assert dropped(before, after)


async def test_a_release_that_drops_the_analysis_needs_an_emergency(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    assert await fake.phase(await promote(fake, "1.0.0", app=flagger(skipAnalysis=True))) == "Succeeded"
    promotion = await promote(fake, "1.1.0", app=flagger(skipAnalysis=True))
    assert (await fake.phase(promotion), await fake.gate(promotion, "Risk")) == ("Waiting", "AnalysisSkipped")


@pytest.mark.parametrize(
    ("after", "rules"),
    [
        ([argo(canary={"analysis": ERRORS, "steps": [{"pause": {"duration": 1}}]})], {}),
        ([BLUE_GREEN], {}),
        (flagger(), {}),
        ([SERVICE], {}),
        ([WEB], {"helm": {"noWaitFor": ["Rollout/web"]}}),
    ],
    ids=["background", "blue-green", "another controller", "no workload", "the environment agrees"],
)
def test_what_keeps_an_analysis(after: Any, rules: Any) -> None:
    assert dropped(ANALYZED, after, **rules) == []


async def test_an_emergency_may_switch_the_analysis_off_and_the_record_says_so(fake: FakeWorld) -> None:
    await fake.environment("production", {**PRODUCTION, "changeControl": EMERGENCIES})
    await promote(fake, "1.0.0", app=flagger())
    status = await fake.status(
        "Promotion", await promote(fake, "1.1.0", emergency=True, app=flagger(skipAnalysis=True))
    )
    assert (status["phase"], status["canaries"][0].get("skipped")) == ("Succeeded", True)


@pytest.mark.parametrize(
    ("components", "cause"),
    [
        ({"net": [SERVICE], "app": [BLUE_GREEN]}, "move Service/web from component net to app"),
        ({"app": flagger(targetRef={"kind": "DaemonSet", "name": "web"})}, "Canary/web is not for a Deployment"),
        ({"app": [{**ANALYZED[0], "metadata": {"name": f"web-{n}"}} for n in range(33)]}, "33 canaries"),
    ],
)
async def test_a_canary_that_cannot_be_followed_is_refused_when_it_is_planned(
    fake: FakeWorld, components: Any, cause: str
) -> None:
    await fake.environment("production", PRODUCTION)
    promotion = await promote(fake, "1.0.0", **components)
    assert (await fake.phase(promotion), await fake.gate(promotion, "Binding")) == ("Waiting", "CanaryUnsupported")
    (obstacle,) = (await fake.status("Release", "payments-1.0.0"))["obstacles"]
    assert cause in obstacle["message"]


@pytest.mark.parametrize(
    ("before", "reverts", "expected"),
    [([WEB], False, "Waiting"), ([WEB], True, "Succeeded"), (flagger(), False, "Succeeded")],
    ids=["it is new", "it scales its workload up again", "it runs already"],
)
async def test_a_helm_rollback_must_not_leave_a_workload_of_flagger_without_pods(fake, before, reverts, expected):
    await fake.environment("production", PRODUCTION)
    await promote(fake, "1.0.0", app=before)
    promotion = await promote(fake, "1.1.0", app=flagger(revertOnDeletion=reverts))
    assert await fake.phase(promotion) == expected
    assert expected == "Succeeded" or await fake.gate(promotion, "RollbackPlan") == "NoRollbackTarget"
