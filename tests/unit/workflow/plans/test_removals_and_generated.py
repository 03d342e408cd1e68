"""What a promotion removes: objects, data, and the values that a chart has generated."""

import itertools
from base64 import b64decode, b64encode
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.deployer import DeployerType, Tool
from lockflight.api.promotion import Action, ComponentStatus
from lockflight.api.removals import GeneratedKeys
from lockflight.policy.plans.model import HelmStatus, PlanProblem
from lockflight.policy.plans.values.generated import _LEFT_BEHIND
from lockflight.ports.errors import RefusedError
from lockflight.ports.helm import HelmJob, Rendered, RenderError
from lockflight.workflow.plans.generated import find_outcomes
from lockflight.workflow.plans.removals import find_removals, read_claims, read_uninstallation
from tests.unit.policy.builders import environment, promotion
from tests.unit.workflow.target import KEEP, NAMESPACE, Object, Target, manifest, with_status

VOLUME, SERVICE = manifest("PersistentVolumeClaim", "data"), manifest("Service", "app")
LOSES_VOLUME = {"PersistentVolumeClaim/data": "NotAllowed"}
DATABASE = manifest("Cluster", "db", version="postgresql.cnpg.io/v1", metadata={"uid": "db"})


def running(*objects: Object) -> Target:
    """The plan has none of them."""
    target = Target()
    target.stores(*objects)
    target.live = list(objects)
    return target


async def removals(target: Target, action: Action = Action.DEPLOY, planned: Any = None, **options: Any) -> Any:
    release = target.release()
    planned, options = planned or await target.planned(release), {"fresh": False, **options}
    found = await find_removals(target.deps, release, planned, target.revisions, action, **options)
    return found.reason if isinstance(found, PlanProblem) else {each.object: each.effect for each in found}


@pytest.mark.parametrize(("seconds", "fresh", "is_read"), [(29, False, False), (30, False, True), (0, True, True)])
async def test_a_live_volume_counts_for_thirty_seconds(seconds: int, fresh: bool, is_read: bool) -> None:
    target = running(VOLUME)
    assert await removals(target) == LOSES_VOLUME
    target.live = [manifest("PersistentVolumeClaim", "data", KEEP)]
    target.clock.advance(timedelta(seconds=seconds))
    assert (await removals(target, fresh=fresh) != LOSES_VOLUME) is is_read


async def test_another_revision_is_read_at_once() -> None:
    target = running()
    assert await removals(target) == {}
    target.stores(VOLUME)
    target.live = [VOLUME]
    assert await removals(target) == LOSES_VOLUME


async def test_a_volume_that_the_deployer_may_not_read_counts_as_data() -> None:
    target = running(VOLUME)
    target.cluster.refused = dict.fromkeys(
        [(verb, "PersistentVolumeClaim") for verb in ("get", "list")], RefusedError("no")
    )
    assert await removals(target) == LOSES_VOLUME
    assert await read_claims(target.deps, NAMESPACE) == ((), {})


@pytest.mark.parametrize("action", Action)
async def test_only_a_deployment_waits_if_nobody_knows_what_it_deletes(action: Action) -> None:
    target = running(VOLUME)
    target.goes_down()
    assert await removals(target, action) == ("CannotEvaluate" if action is Action.DEPLOY else {})


async def test_a_handover_and_a_rollback_without_charts_remove_nothing() -> None:
    target = running(VOLUME)
    planned = await target.planned(target.release("app", "web"))
    assert await removals(target, planned=replace(planned, plan=replace(planned.plan, hands_over=True))) == {}
    assert await removals(target, planned=replace(planned, approved={"app": planned.approved["app"]})) == {}


@pytest.mark.parametrize("fields", [{"readable": False}, {"status": HelmStatus.UNINSTALLED}])
async def test_helm_deletes_nothing_because_of_an_unreadable_or_uninstalled_revision(fields: Object) -> None:
    target = Target()
    target.stores(VOLUME, **fields)
    target.live = [VOLUME]
    assert await removals(target) == {}


@pytest.mark.parametrize(("helm_program", "is_lost"), [(False, False), (True, True)])
async def test_only_the_engine_keeps_a_volume_that_becomes_a_hook(helm_program: bool, is_lost: bool) -> None:
    target = running(VOLUME)
    target.options(helm_program=helm_program)
    target.chart = lambda _: [manifest("PersistentVolumeClaim", "data", {"helm.sh/hook": "pre-install"})]
    assert (await removals(target) == LOSES_VOLUME) is is_lost


@pytest.mark.parametrize(("has_run", "effect"), [(True, "Kept"), (False, "NotAllowed")])
async def test_the_volume_of_a_failed_upgrade_stays_but_not_that_of_a_failed_installation(
    has_run: bool, effect: str
) -> None:
    target = running() if has_run else Target()
    target.stores(VOLUME, status=HelmStatus.FAILED)
    target.live = [VOLUME]
    assert await removals(target) == {"PersistentVolumeClaim/data": effect}


@pytest.mark.parametrize(("tool", "effect"), [(None, "NotAllowed"), (Tool(DeployerType.FLUX, "flux-system"), "Kept")])
async def test_only_helm_deletes_a_definition(tool: Tool | None, effect: str) -> None:
    target = Target()
    target.live = [manifest("CustomResourceDefinition", "a.example", version="apiextensions.k8s.io/v1")]
    target.stores(*target.live, tool=tool)
    assert await removals(target) == {"CustomResourceDefinition/a.example": effect}


async def test_a_removal_deletes_the_volumes_of_the_helm_releases_in_its_plan() -> None:
    target = Target()
    planned = await target.planned()
    leaving = target.stores(VOLUME, helm_release="payments-former")
    target.live = [VOLUME]
    planned = replace(planned, plan=replace(planned.plan, components=(), removes=(leaving,)))
    assert list(await removals(target, Action.REMOVE, planned)) == list(LOSES_VOLUME)


async def test_only_a_deployment_generates_a_password_again() -> None:
    assert await removals(Generating(), Action.ROLLBACK) == {}


async def test_a_custom_resource_holds_data_once_it_owns_a_volume() -> None:
    target = running(DATABASE)
    assert await removals(target) == {"Cluster/db": "Removed"}
    owner = {"apiVersion": DATABASE["apiVersion"], "kind": "Cluster", "name": "db", "uid": "db"}
    target.live.append(manifest("PersistentVolumeClaim", "db-1", metadata={"ownerReferences": [owner]}))
    assert await removals(target, fresh=True) == {"Cluster/db": "NotAllowed"}


async def test_a_removal_knows_the_hooks_that_other_helm_releases_have() -> None:
    hook = manifest("ServiceAccount", "migrate", {"helm.sh/hook": "pre-install"})
    target = running(hook, SERVICE)
    own = target.revisions
    target.stores(hook, helm_release="ledger-app")
    _, live = await read_uninstallation(target.deps, target.release(), NAMESPACE, own, {"payments-app"})
    assert live.of_others == {"ServiceAccount/migrate"}


def secret(name: str = "db", annotations: Object | None = None, **values: str) -> Object:
    data = {key: b64encode(value.encode()).decode() for key, value in values.items()}
    return manifest("Secret", name, annotations, data=data)


class Generating(Target):
    """A chart that generates a password unless it finds one in the Secret ``looks_up``."""

    def __init__(self, looks_up: str = "", annotations: Object | None = None) -> None:
        super().__init__()
        self.chart, self.looks_up, self.annotations = self._generate, looks_up, annotations
        self._numbers = itertools.count()
        self.live = [secret(annotations=annotations, password="in-use-by-the-database")]
        self.stores(*self.live)

    def _generate(self, job: HelmJob) -> Rendered:
        found = {obj["metadata"]["name"]: obj for obj in job.installed or ()}.get(self.looks_up)
        password = b64decode(found["data"]["password"]).decode() if found else f"random{next(self._numbers):021}"
        missed = () if found or not self.looks_up else ((NAMESPACE, self.looks_up),)
        return Rendered((secret(annotations=self.annotations, password=password),), missed_secrets=missed)

    async def lost(self, **options: Any) -> Any:
        outcomes = await find_outcomes(self.deps, await self.planned(**options), self.revisions)
        return outcomes and dict(outcomes.lost)


LOST = {"Secret/db": {"password"}}


@pytest.mark.parametrize(("looks_up", "lost"), [("", LOST), ("db", {}), ("missing", LOST), ("of-the-dba", {})])
async def test_a_generated_password_is_lost_unless_the_chart_finds_one(looks_up: str, lost: Object) -> None:
    target = Generating(looks_up)
    target.live.append(secret("of-the-dba", password="in-use-by-the-database"))
    assert await target.lost() == lost
    target.helm.render_error = "not again"
    assert await target.lost() == lost


async def test_each_component_with_a_secret_is_rehearsed_as_its_own_revision_with_the_earlier_apis() -> None:
    target = Generating("db")
    spec = {"group": "example.com", "names": {"kind": "Widget"}, "versions": [{"name": "v1", "served": True}]}
    definition = manifest("CustomResourceDefinition", "widgets.example.com", None, "apiextensions.k8s.io/v1", spec=spec)
    generate, others = target.chart, {"payments-crds": [definition], "payments-web": [secret("web", user="web")]}
    target.chart = lambda job: others.get(job.helm_release) or generate(job)
    where = environment(target={"clusterResources": ["customresourcedefinitions.apiextensions.k8s.io"]})
    assert await target.lost(release=target.release("crds", "app", "web"), where=where) == {}
    rehearsed = {(job.helm_release, job.revision, bool(job.apis)) for job in target.jobs if job.installed is not None}
    assert rehearsed >= {("payments-app", 2, True), ("payments-web", 1, True)}


async def test_a_password_is_lost_although_a_later_component_has_a_harmless_secret() -> None:
    target = Generating()
    generate = target.chart
    target.chart = lambda job: generate(job) if job.helm_release == "payments-app" else [secret("web", user="web")]
    assert await target.lost(release=target.release("app", "web")) == LOST


@pytest.mark.parametrize(("refused", "lost"), [("a-vault", {}), ("vault", LOST)])
async def test_a_namespace_that_may_not_be_read_hides_only_its_own_secrets(refused: str, lost: Object) -> None:
    target = Generating("of-the-dba")
    shared = secret("of-the-dba", password="in-use-by-the-database")
    target.live.append({**shared, "metadata": {"name": "of-the-dba", "namespace": "vault"}})
    generate, read, missed = target.chart, target.cluster.live, (("a-vault", "other"), ("vault", "of-the-dba"))
    target.chart = lambda job: replace(generate(job), missed_secrets=missed)

    async def live(namespace: str, refs: Any, *, pods: bool) -> Any:
        if any(ref.namespace == refused for ref in refs):
            raise RefusedError("forbidden")
        return await read(namespace, refs, pods=pods)

    target.cluster.live = live
    assert await target.lost() == lost


async def test_a_chart_that_refuses_the_secret_that_it_has_missed_still_loses_the_password() -> None:
    target = Generating("of-the-dba")
    target.live.append(secret("of-the-dba", password="in-use-by-the-database"))
    generate, renderings = target.chart, itertools.count()

    def chart(job: HelmJob) -> Any:
        if job.installed and next(renderings) >= 2:
            raise RenderError("malformed")
        return generate(job)

    target.chart = chart
    assert await target.lost() == LOST


@pytest.mark.parametrize(
    ("hook", "was_removed", "lost"),
    [("pre-install", False, {}), ("pre-upgrade", False, LOST), ("pre-install", True, LOST), ("pre-upgrade", True, {})],
)
async def test_a_hook_replaces_a_password_only_if_it_runs(hook: str, was_removed: bool, lost: Object) -> None:
    target = Generating(annotations={"helm.sh/hook": hook})
    if was_removed:
        target.helm.records.clear()
    assert await target.lost() == lost


async def test_a_secret_that_helm_deletes_after_its_hook_holds_no_data() -> None:
    hook = {"helm.sh/hook": "pre-upgrade", "helm.sh/hook-delete-policy": "hook-succeeded"}
    assert await Generating(annotations=hook).lost() == {}


async def test_a_hook_of_argo_cd_counts_as_a_hook_only_where_a_tool_deploys() -> None:
    never_now = {"argocd.argoproj.io/hook": "PostDelete"}
    by_tool = environment(deployer={"type": "ArgoCD", "repository": "oci://registry.example/plans"})
    assert await Generating(annotations=never_now).lost() == LOST
    assert await Generating(annotations=never_now).lost(where=by_tool) == {}


@pytest.mark.parametrize(
    ("planned", "lost"),
    [([], LOST), ([secret(password="fixed")], LOST), ([secret(password="in-use-by-the-database")], {})],
    ids=["dropped", "another value", "the same value"],
)
async def test_a_password_that_the_running_chart_has_generated_is_data(planned: list[Object], lost: Object) -> None:
    target, made = Generating(), promotion()
    (app,) = made.status.plan.components
    keys = (GeneratedKeys(object="Secret/db", keys=("password",)),)
    plan = made.status.plan.with_fields(components=(app.with_fields(unstable=True, generated=keys),))
    row = ComponentStatus(name="app", helm_release="payments-app", state="Pending")
    target.deps.store.put(with_status(made, plan=plan, components=(row,)))
    target.helm.records.clear()
    target.stores(*target.live, promotion_uid=made.metadata.uid)
    target.chart = lambda _: planned
    assert await target.lost() == lost


async def test_a_generated_password_that_was_left_behind_is_not_overwritten() -> None:
    target = Generating()
    target.live = [secret(annotations={_LEFT_BEHIND: "password"}, password="in-use-by-the-database")]
    target.helm.records.clear()
    target.chart = lambda _: [secret(password="fixed")]
    assert await target.lost() == LOST


async def test_secrets_without_generated_values_are_not_read() -> None:
    target = Target(secret(user="app"))
    target.stores(secret(user="other"))
    assert await find_outcomes(target.deps, await target.planned(), target.revisions) is None
    assert target.cluster.requests == []


async def test_a_promotion_is_not_stopped_halfway_by_the_password_that_it_has_just_generated() -> None:
    target = Generating()
    assert await removals(target) == {"Secret/db": "NotAllowed"}
    assert await removals(target, own_promotions=[target.revisions[0].promotion_uid]) == {}
