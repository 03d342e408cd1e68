"""Approvers see of a chart's folder crds exactly what changes, although Helm's record does not have it."""

import copy
from collections.abc import Mapping
from typing import Any

from lockflight.policy.plans.definitions import with_digest_label
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.world import PRODUCTION, FakeWorld

NAME = "CustomResourceDefinition gadgets.shop.example"


def definition(scope: str) -> Mapping[str, Any]:
    spec = {"group": "shop.example", "names": {"kind": "Gadget", "plural": "gadgets"}, "scope": scope}
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return {**head, "metadata": {"name": "gadgets.shop.example"}, "spec": spec}


async def plan_after_first_release(fake: FakeWorld, version: str, scope: str) -> dict[str, Any]:
    """The plan of a change to ``version``, while 1.1.0 runs with a CRD of scope Namespaced."""

    def render(job: HelmJob) -> Rendered:
        return Rendered((definition(job.values["scope"]), *rendering(job).objects))

    fake.helm._render, fake.helm._applied = render, lambda job: rendering(job).objects
    target = {"clusterResources": ["customresourcedefinitions.apiextensions.k8s.io"]}
    await fake.environment("production", {**PRODUCTION, "target": target})
    release = await fake.release("1.1.0", values={"app": {"scope": "Namespaced"}})
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    first = (await fake.status("ChangeRequest", "chg-1"))["plans"][0]
    assert {"object": NAME, "how": "Added"} in first["changes"]
    await fake.approve("chg-1")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"

    live = copy.deepcopy(dict(with_digest_label(definition("Namespaced"))))
    live["spec"] |= {"conversion": {"strategy": "None"}, "names": {**live["spec"]["names"], "singular": "gadget"}}
    fake.cluster.labeled[fake.target("production"), ref_of(live)] = live["metadata"]["labels"]
    lives = fake.cluster.lives
    fake.cluster.lives = lambda namespace: {**lives(namespace), ref_of(live): live}
    await fake.change("chg-2", await fake.release(version, values={"app": {"scope": scope}}), "HelmRollback")
    await fake.settle()
    return (await fake.status("ChangeRequest", "chg-2"))["plans"][0]


async def test_an_unchanged_crd_is_not_shown(fake: FakeWorld) -> None:
    plan = await plan_after_first_release(fake, "1.2.0", "Namespaced")
    assert "gadgets" not in f"{plan['summary']} {plan.get('changes')}"


async def test_a_changed_crd_is_compared_with_the_live_one(fake: FakeWorld) -> None:
    plan = await plan_after_first_release(fake, "1.2.0", "Cluster")
    assert f"{NAME} changed" in plan["summary"]
    assert [change for change in plan["changes"] if change["object"] == NAME] == [
        {"object": NAME, "how": "Changed", "field": "spec.scope", "old": "Namespaced", "new": "Cluster"}
    ]


async def test_a_rollback_does_not_show_the_crd_that_it_leaves(fake: FakeWorld) -> None:
    plan = await plan_after_first_release(fake, "1.0.0", "Cluster")
    assert "gadgets" not in f"{plan['summary']} {plan.get('changes')}"
