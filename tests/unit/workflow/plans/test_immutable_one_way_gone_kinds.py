"""Which objects of a plan cannot be updated, and what a rollback cannot bring back."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.promotion import Action
from lockflight.policy.plans.model import HelmStatus, short_digest
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.ports.kubernetes import RefusedUpdate
from lockflight.workflow.plans.gone_kinds import check_revisions, check_way_back
from lockflight.workflow.plans.immutable import find_immutable_changes, find_kept_values
from tests.unit.policy.builders import change, promotion, world
from tests.unit.workflow.target import NAMESPACE, Object, Target, deployment, manifest

OLD, NEW = deployment(), deployment(selector="b")
REFUSED = [("Deployment/app", "NotAllowed")]


def claim(size: str, **spec: Any) -> Object:
    return manifest("PersistentVolumeClaim", "data", spec={"resources": {"requests": {"storage": size}}, **spec})


class Upgrade(Target):
    """A release with ``objects``, in a cluster that refuses another selector or size."""

    def __init__(self, *objects: Object, **spec: Any) -> None:
        super().__init__(*objects)
        self.made = self.release(*spec.pop("components", ()), **spec)
        self.cluster.immutable = {"Deployment": "selector", "PersistentVolumeClaim": "resources"}

    def runs(self, *objects: Object, **fields: Any) -> None:
        self.stores(*objects, **fields)
        self.live = list(objects)

    async def changes(self, **options: bool) -> list[tuple[str, str]]:
        planned, options = await self.planned(self.made), {"fresh": False, **options}
        found = await find_immutable_changes(self.deps, self.made, planned, self.revisions, **options)
        return [(each.object, each.replacement) for each in found]


async def test_objects_that_may_not_be_replaced_come_first() -> None:
    target = Upgrade(deployment("named", selector="b"), NEW, deployment("same"), replace=["Deployment/named"])
    assert await target.changes() == []
    target.runs(deployment("named"), OLD, deployment("same"))
    assert await target.changes() == [*REFUSED, ("Deployment/named", "Allowed")]


@pytest.mark.parametrize(
    ("seconds", "options", "is_repeated"),
    [(29, {}, False), (30, {}, True), (0, {"fresh": True}, True), (0, {"rollback": True}, True)],
)
async def test_a_dry_run_counts_for_thirty_seconds(seconds: int, options: Object, is_repeated: bool) -> None:
    target = Upgrade(NEW)
    target.runs(OLD)
    assert await target.changes() == REFUSED
    target.live = []
    target.clock.advance(timedelta(seconds=seconds))
    assert await target.changes(**options) == ([] if is_repeated else REFUSED)


async def test_another_revision_is_checked_again() -> None:
    target = Upgrade(NEW)
    target.runs(NEW)
    assert await target.changes() == []
    assert await target.changes(fresh=True) == []
    assert [request for request in target.cluster.requests if request[0] == "dry run"] == []
    target.runs(OLD, status=HelmStatus.FAILED)
    assert await target.changes() == REFUSED


@pytest.mark.parametrize("has_run_before", [False, True])
async def test_an_object_that_comes_from_a_dropped_component_is_checked(has_run_before: bool) -> None:
    target = Upgrade(NEW)
    earlier = short_digest(target.release("former", version="2.0.0").status.digest)
    if has_run_before:
        target.stores(manifest("Service", "app"))
    target.runs(OLD, helm_release="payments-former", release_digest=earlier)
    assert await target.changes() == REFUSED


async def test_an_object_is_found_in_any_of_several_dropped_components() -> None:
    target = Upgrade(NEW)
    earlier = short_digest(target.release("a", "b", version="2.0.0").status.digest)
    target.stores(helm_release="payments-a", release_digest=earlier)
    target.runs(OLD, helm_release="payments-b", release_digest=earlier)
    assert await target.changes() == REFUSED


async def test_a_rollback_replaces_what_it_may_instead_of_keeping_its_fields() -> None:
    old, new = (manifest("Widget", "app", version="example.com/v1", spec={"size": size}) for size in (1, 2))
    for spec, result in (({}, "Kept"), ({"replace": ["Widget/app"]}, "Allowed")):
        target = Upgrade(new, **spec)
        target.cluster.immutable = {"Widget": "size"}
        target.runs(old)
        assert await target.changes(rollback=True) == [("Widget/app", result)]


async def test_an_object_is_not_compared_with_its_copy_in_another_component() -> None:
    target = Upgrade(NEW, manifest("Service", "new"))
    earlier = short_digest(target.release("former", version="2.0.0").status.digest)
    target.stores(NEW)
    target.runs(OLD, helm_release="payments-former", release_digest=earlier)
    assert await target.changes() == []


async def test_an_object_that_is_named_after_the_revision_is_not_updated_but_created() -> None:
    target, names = Upgrade(), ("run-1", "s3", "app")
    target.chart = lambda job: [
        deployment(name, selector="b") for name in (f"run-{job.revision if job.installed else 1}", *names[1:])
    ]
    target.runs(*map(deployment, names))
    assert [name for name, _ in await target.changes()] == ["Deployment/s3", "Deployment/app"]


async def test_an_object_without_a_number_is_reported_although_the_chart_omits_it_in_place() -> None:
    target = Upgrade()
    target.chart = lambda job: [] if job.installed else [deployment(name, selector="b") for name in ("run-1", "app")]
    target.runs(deployment("run-1"), OLD)
    assert await target.changes() == REFUSED


async def test_a_rollback_to_a_stored_revision_reports_an_object_with_a_number_in_its_name() -> None:
    target = Upgrade(deployment("s3", selector="b"), replace=["Deployment/s3"])
    target.runs(deployment("s3"))
    planned = replace(await target.planned(target.made), charts={}, rendered_with={})
    found = await find_immutable_changes(target.deps, target.made, planned, target.revisions, fresh=True, rollback=True)
    assert [(each.object, each.replacement) for each in found] == [("Deployment/s3", "Allowed")]


async def test_what_cannot_be_read_or_tried_is_no_obstacle() -> None:
    target = Upgrade(NEW)
    target.runs(OLD, readable=False)
    assert await target.changes() == []
    target.runs(OLD)
    target.cluster.refused["dry run", "Deployment"] = UnreachableError("no answer")
    assert await target.changes() == []
    target.runs(OLD)
    target.goes_down()
    assert await target.changes() == []


async def test_a_rollback_whose_charts_are_gone_has_nothing_to_try() -> None:
    target = Upgrade(NEW)
    target.runs(OLD)
    planned = replace(await target.planned(target.made), approved={})
    assert await find_immutable_changes(target.deps, target.made, planned, target.revisions, fresh=True) == ()


@pytest.mark.parametrize(
    ("rollback", "helm_program", "result"), [(True, False, "Kept"), (False, False, "Never"), (True, True, "Never")]
)
async def test_only_a_rollback_by_the_engine_keeps_a_larger_volume(
    rollback: bool, helm_program: bool, result: str
) -> None:
    target = Upgrade(claim("1Gi"), NEW)
    target.options(helm_program=helm_program)
    target.runs(claim("2Gi"), OLD)
    volume = [("PersistentVolumeClaim/data", result)]
    assert await target.changes(rollback=rollback) == (REFUSED + volume if result == "Kept" else volume + REFUSED)


@pytest.mark.parametrize(("rollback", "result"), [(True, "Allowed"), (False, "NotAllowed")])
async def test_only_a_rollback_replaces_an_immutable_config_map_without_being_told(rollback: bool, result: str) -> None:
    old, new = (manifest("ConfigMap", "app", immutable=True, data={"a": text}, spec={"a": text}) for text in "12")
    target = Upgrade(new)
    target.cluster.immutable = {"ConfigMap": "a"}
    target.cluster.refused["apply", "ConfigMap"] = RefusedError("immutable")
    target.runs(old)
    assert await target.changes(rollback=rollback) == [("ConfigMap/app", result)]


@pytest.mark.parametrize("fixed", [("resources",), ("storageClassName",), ("resources", "storageClassName"), (), None])
async def test_a_rollback_keeps_the_fewest_values(
    fixed: tuple[str, ...] | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    target, live = Target(), claim("2Gi", storageClassName="fast")

    async def reapplied(_: str, obj: Mapping[str, Any]) -> None:
        if fixed is None or any(obj["spec"][field] != live["spec"][field] for field in fixed):
            raise RefusedError("immutable")

    monkeypatch.setattr(target.cluster, "reapplied", reapplied)
    kept = await find_kept_values(
        target.deps, NAMESPACE, claim("1Gi", storageClassName="slow"), RefusedUpdate((), live)
    )
    if fixed == ():
        assert len(kept) == 1, "the API server has refused it without any"
    else:
        assert sorted(each.path[1] for each in kept) == sorted(fixed or ())


ROLLOUT = {**deployment(), "apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout"}
MONITOR = manifest("ServiceMonitor", "app", version="monitoring.coreos.com/v1")
GONE = {("argoproj.io", "Rollout"), ("monitoring.coreos.com", "ServiceMonitor")}


async def test_a_way_back_is_closed_only_by_a_missing_kind_that_it_needs() -> None:
    target = Target()
    revisions = [None, target.stores(readable=False), target.stores(OLD, MONITOR), target.stores(ROLLOUT)]
    assert await check_revisions(target.deps, NAMESPACE, revisions) is None
    target.helm.gone = GONE
    assert "kind of Rollout/app, without" in await check_revisions(target.deps, NAMESPACE, revisions)
    assert await check_revisions(target.deps, NAMESPACE, revisions[:3]) is None
    target.goes_down()
    assert await check_revisions(target.deps, NAMESPACE, revisions) is None


BACK = {"promotion": promotion(action=Action.ROLLBACK)}
WAYS_BACK = {
    "a change that promises a rollback": ({}, ROLLOUT, OLD, True),
    "a change that promises something else": (
        {"changes": (change(rollbackPlan={"strategy": "RollForward", "steps": ["fix it"]}),)}, ROLLOUT, OLD, False
    ),
    "a deployment without a change": ({"changes": ()}, ROLLOUT, OLD, False),
    "a rollback from charts": (BACK, OLD, ROLLOUT, True),
}  # fmt: skip


@pytest.mark.parametrize(("given", "running", "in_chart", "is_closed"), WAYS_BACK.values(), ids=WAYS_BACK)
async def test_whose_way_back_is_checked(given: Object, running: Object, in_chart: Object, is_closed: bool) -> None:
    target = Target(in_chart)
    target.stores(running)
    target.helm.gone = GONE
    assert bool(await check_way_back(target.deps, world(**given), await target.planned())) is is_closed


@pytest.mark.parametrize(("recorded", "in_chart", "is_closed"), [(ROLLOUT, OLD, True), (OLD, ROLLOUT, False)])
async def test_a_rollback_to_a_revision_is_judged_by_that_revision(
    recorded: Object, in_chart: Object, is_closed: bool
) -> None:
    target = Target(in_chart)
    target.stores(recorded, status=HelmStatus.SUPERSEDED)
    target.stores(OLD, version="2.4.0")
    target.helm.gone = GONE
    s = world(release=world().objects.releases_by_name["payments-2.3.1"], revisions=target.revisions, **BACK)
    assert bool(await check_way_back(target.deps, s, await target.planned())) is is_closed
