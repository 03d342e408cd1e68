"""Making the plan of a release."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.policy.common.digests import release_digest
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.rules.effective import merge_baseline
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.runtime.caches import PlanCache, Planned
from lockflight.workflow.runtime.deps import Deps
from tests.fakes import FakeCharts, FakeCluster, FakeHelm
from tests.unit.policy.builders import component, environment, meta
from tests.unit.workflow.deps import make_deps

SECRET = "correct-horse-battery"
STACK, TARGET = "payments", "payments-production"
FROM_SECRET = {"kind": "Secret", "name": "db", "key": "values.yaml"}


class Scene:
    """One release to production, resolved."""

    def __init__(self) -> None:
        self.charts, self.cluster, self.helm = FakeCharts(), FakeCluster(), FakeHelm()
        self.digest = self.charts.publish("oci://registry.example/charts/payments", "2.4.0")
        self.deps: Deps = make_deps(charts=self.charts, cluster=self.cluster, helm=self.helm)

    def release(self, name: str = "payments-2.4.0", *, application: str = "payments", **part: Any) -> Release:
        spec = {"application": application, "version": "2.4.0", "components": [component("app", **part)]}
        spec["components"][0]["chart"]["digest"] = self.digest
        made = Release.model_validate({"metadata": meta(name), "spec": spec})
        digest = release_digest(made, {"app": self.digest})
        status = {"digest": digest, "components": [{"name": "app", "chartDigest": self.digest}]}
        return Release.model_validate({**made.dump(), "status": status})

    def secret(self, text: str) -> None:
        self.cluster.configs["Secret", STACK, "db", "values.yaml"] = text.encode()

    async def plan(self, release: Release | None = None, where: Environment | None = None) -> Planned | PlanProblem:
        where = where or environment()
        effective = merge_baseline(where, None, (where,))
        return await plan_for(self.deps, STACK, release or self.release(), where, effective, TARGET, secrets=True)

    async def planned(self, release: Release | None = None, where: Environment | None = None) -> Planned:
        made = await self.plan(release, where)
        assert isinstance(made, Planned), made
        return made

    async def problem(self, release: Release | None = None, where: Environment | None = None) -> PlanProblem:
        made = await self.plan(release, where)
        assert isinstance(made, PlanProblem), made
        return made


@pytest.fixture
def scene() -> Scene:
    return Scene()


def _with_secret() -> Environment:
    return environment(valuesFrom=[FROM_SECRET])


async def test_secret_values_are_applied_but_not_part_of_the_plan(scene: Scene) -> None:
    scene.secret(f"password: {SECRET}")
    first = await scene.planned(where=_with_secret())
    assert first.values["app"]["password"] == SECRET
    assert SECRET not in repr(first.plan)
    scene.secret("password: another-one-entirely")
    second = await scene.planned(where=_with_secret())
    assert second.values["app"]["password"] == "another-one-entirely"
    assert second.plan.digest == first.plan.digest


async def test_the_keys_from_secrets_are_part_of_the_plan(scene: Scene) -> None:
    scene.secret(f"password: {SECRET}")
    first = await scene.planned(where=_with_secret())
    scene.secret(f"password: {SECRET}\nuser: app")
    assert (await scene.planned(where=_with_secret())).plan.digest != first.plan.digest


async def test_plans_are_rendered_without_secret_values(scene: Scene) -> None:
    scene.secret(f"password: {SECRET}")
    seen = []
    render = scene.helm.render

    async def watched(job: HelmJob) -> Rendered:
        seen.append(repr(job.values))
        return await render(job)

    scene.helm.render = watched  # type: ignore[method-assign]
    scene.helm.render_error = "template: app/secret.yaml: too weak"
    problem = await scene.problem(where=_with_secret())
    assert problem.reason == "RenderFailed"
    assert "too weak" in problem.message
    assert seen
    assert not any(SECRET in values for values in seen)


@pytest.mark.parametrize("text", [f"- {SECRET}", f"{SECRET}: [", f"{SECRET}"])
async def test_an_unreadable_secret_is_not_quoted(scene: Scene, text: str) -> None:
    scene.secret(text)
    problem = await scene.problem(where=_with_secret())
    assert (problem.reason, problem.final) == ("ValuesUnreadable", False)
    assert SECRET not in problem.message


async def test_a_missing_secret_is_a_temporary_problem(scene: Scene) -> None:
    problem = await scene.problem(where=_with_secret())
    assert (problem.reason, problem.final) == ("ValuesMissing", False)
    assert "Secret db key values.yaml" in problem.message


async def test_values_over_the_size_limit_are_a_final_problem(scene: Scene) -> None:
    scene.deps.options = replace(scene.deps.options, values_max_bytes=64)
    problem = await scene.problem(scene.release(values={"text": "x" * 100}))
    assert (problem.reason, problem.final) == ("ValuesTooLarge", True)
    assert "component app" in problem.message


async def test_the_digest_of_a_release_is_computed_again(scene: Scene) -> None:
    made = scene.release()
    other = "sha256:" + "f" * 64
    forged = made.model_copy(update={"status": made.status.model_copy(update={"digest": other})})
    resolved = made.status.components[0].model_copy(update={"chart_digest": other})
    swapped = made.model_copy(update={"status": made.status.model_copy(update={"components": (resolved,)})})
    missing = made.model_copy(update={"status": made.status.model_copy(update={"components": ()})})
    for tampered in (forged, swapped, missing):
        problem = await scene.problem(tampered)
        assert (problem.reason, problem.final) == ("ReleaseTampered", True)
    assert scene.charts.pulls == []


async def test_a_release_without_a_digest_has_no_plan_yet(scene: Scene) -> None:
    made = scene.release()
    young = made.model_copy(update={"status": made.status.model_copy(update={"digest": None})})
    problem = await scene.problem(young)
    assert (problem.reason, problem.final) == ("ReleaseNotReady", False)


async def test_an_unreachable_registry_is_a_temporary_problem(scene: Scene) -> None:
    scene.charts.down = True
    problem = await scene.problem()
    assert (problem.reason, problem.final) == ("RegistryUnreachable", False)


async def test_identical_inputs_are_rendered_once(scene: Scene) -> None:
    first = await scene.planned()
    scene.helm.render_error = "not again"
    assert await scene.planned() is first


async def test_applications_with_identical_content_have_separate_plans(scene: Scene) -> None:
    first = await scene.planned()
    second = await scene.planned(scene.release("web-2.4.0", application="web"))
    assert [c.helm_release for c in first.plan.components] == ["payments-app"]
    assert [c.helm_release for c in second.plan.components] == ["web-app"]


async def test_irreversible_components_make_another_plan(scene: Scene) -> None:
    first = await scene.planned()
    second = await scene.planned(scene.release(reversible=False))
    assert [c.reversible for c in second.plan.components] == [False]
    assert second.plan.digest != first.plan.digest


async def test_the_least_recently_used_plan_is_dropped(scene: Scene) -> None:
    made, cache = await scene.planned(), PlanCache(2)
    for key in ("a", "b"):
        cache.put(key, made)
    cache.get("a")
    cache.put("c", made)
    assert [key for key in "abc" if cache.get(key)] == ["a", "c"]


async def test_other_chart_bytes_under_the_same_digest_are_refused(scene: Scene) -> None:
    made = scene.release()
    resolved = made.status.components[0].model_copy(update={"archive_digest": scene.digest})
    frozen = made.model_copy(update={"status": made.status.model_copy(update={"components": (resolved,)})})
    assert isinstance(await scene.planned(frozen), Planned)
    # The operator starts anew, and the registry serves something else by then.
    scene.deps.plan_cache = PlanCache()
    scene.charts.archives[scene.digest] = "sha256:" + "e" * 64
    problem = await scene.problem(frozen)
    assert (problem.reason, problem.final) == ("DigestMismatch", True)


async def test_comments_do_not_count_for_the_size_of_values(scene: Scene) -> None:
    scene.secret("# A copy of the chart's values.yaml, with its documentation.\n" * 5000 + "replicas: 2\n---\n")
    assert await scene.planned(where=_with_secret())
