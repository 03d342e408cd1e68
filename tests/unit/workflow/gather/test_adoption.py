"""A release is only adopted if it describes exactly what runs."""

from dataclasses import replace
from typing import Any

from lockflight.policy.plans.model import HelmStatus, PlanProblem
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import Difference
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.ports.tools import ChartFacts
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.plans import adoption
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.targets.drift.workloads import describe_with_remedy
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import PRODUCTION, TARGET, Installation, cases

APP = "payments-app"
BY_HAND = b.revision(promotion_uid="", release_digest="", plan="", version="")


def config(name: str = "settings", size: Any = 1, **metadata: Any) -> dict[str, Any]:
    metadata = {"name": name, "namespace": TARGET, **metadata}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"size": str(size)}}


HOOK = config("migration", annotations={"helm.sh/hook": "pre-upgrade"})


def written_by(manager: str, name: str = "settings") -> dict[str, Any]:
    return config(name, managedFields=[{"manager": manager, "operation": "Update", "fieldsV1": {"f:data": {}}}])


def owned_by(name: str) -> dict[str, Any]:
    return config(annotations={"meta.helm.sh/release-name": name, "meta.helm.sh/release-namespace": TARGET})


class Target(Installation):
    """The chart has a ConfigMap, a hook, and ``more``. The objects ``live`` exist."""

    def __init__(self, *live: Any, more: Any = ()) -> None:
        super().__init__(PRODUCTION)

        def render(job: HelmJob) -> Rendered:
            return Rendered((config(size=job.values.get("size", 1)), HOOK, *more))

        self.helm._render = render
        self.cluster.lives = lambda _: {ref_of(each, TARGET): each for each in live}

    async def arguments(self, **spec: Any) -> Any:
        release, effective = self.release(adopts="production", **spec), effective_environment(self.deps, PRODUCTION)
        planned = await plan_for(self.deps, b.STACK, release, PRODUCTION, effective, TARGET, secrets=True)
        return self.deps, release, effective, planned, await self.helm.revisions(TARGET, "payments")

    async def problem(self, **spec: Any) -> str:
        found = await adoption.find_adoption_problem(*await self.arguments(**spec))
        return f"{found.reason}: {found.message}" if found else "none"


@cases(
    "live, words",
    {
        "the same": ([config()], "none"),
        "annotated by Helm": ([owned_by(APP)], "none"),
        "written by an older Helm": ([written_by("helm")], "none"),
        "missing": ([], "is missing: undo that"),
        "edited": ([config(size=2)], "undo that"),
        "of another Helm release": ([owned_by("other")], "belongs to another"),
    },
)
async def test_live_objects_have_to_be_those_of_the_release(live: list[Any], words: str) -> None:
    from_helm = Target(*live)
    from_helm.install(BY_HAND)
    assert words in await from_helm.problem()
    assert words in await Target(*live).problem(takeOver=True)


@cases(
    "history, spec, words",
    {
        "no Helm release": ([], {}, "helm history"),
        "an unreadable one": ([(BY_HAND, None)], {}, "helm history"),
        "a failed installation": ([(replace(BY_HAND, status=HelmStatus.FAILED), None)], {}, "helm history"),
        "a failed upgrade": (
            [(BY_HAND, 1), (replace(BY_HAND, revision=2, status=HelmStatus.FAILED), None)],
            {},
            f"rollback {APP} 1",
        ),
        "other values": ([(BY_HAND, 2)], {}, "Draft the release again"),
        "which takeOver does not excuse": ([(BY_HAND, 2)], {"takeOver": True}, "Draft the release again"),
    },
)
async def test_helms_record_has_to_be_that_of_the_release(history: Any, spec: Any, words: str) -> None:
    site = Target(config())
    for revision, size in history:
        if size is None:
            site.helm.put(TARGET, revision)
        else:
            site.install(revision, size=size)
    assert words in await site.problem(**spec)


async def test_a_chart_that_uses_its_revision_is_compared_as_of_the_last_one_that_others_made() -> None:
    site = Target(config(size=2))
    site.helm._render = lambda job: Rendered((config(size=job.values.get("size", job.revision)),))
    for revision in (BY_HAND, replace(BY_HAND, revision=2), b.revision(3)):
        site.install(revision, size=2)
    site.install(replace(BY_HAND, revision=7, helm_release="payments-db"), size=7)
    assert await site.problem() == "none"


async def test_what_a_controller_owns_is_not_taken_over() -> None:
    site = Target(config(ownerReferences=[{"kind": "Operator", "name": "a", "controller": True}]))
    assert "belongs to another" in await site.problem(takeOver=True)


async def test_hooks_and_definitions_are_not_taken_over() -> None:
    site, definition = Target(config(), more=[config("definition")]), config("definition")

    async def read_chart(*_: Any) -> ChartFacts:
        return ChartFacts("app", "1.0.0", [definition])

    site.tools.read_chart = read_chart
    found = await adoption.read_adopted(*await site.arguments(takeOver=True))
    assert not isinstance(found, PlanProblem)
    assert [(list(each.objects), each.is_from_helm) for each in found] == [([config()], False)]
    assert (found[0].metadata_for(config()) or {})["annotations"] == owned_by(APP)["metadata"]["annotations"]


async def test_fields_of_an_older_helm_are_assigned_to_the_new_one() -> None:
    site = Target(config())
    site.install(BY_HAND)
    (found,) = await adoption.read_adopted(*await site.arguments())
    edit: Any = found.metadata_for(written_by("helm"))
    assert ([each["operation"] for each in edit.pop("managedFields")], edit) == (["Apply"], {})
    assert found.metadata_for(config()) is None


@cases(
    "manager, annotations, words",
    {
        "Argo CD has run it as a hook": ("argocd-controller", {"argocd.argoproj.io/hook": "PreSync"}, "only Argo CD"),
        "kubectl has applied it": ("kubectl", {"argocd.argoproj.io/hook": "PreSync"}, "none"),
        "it is no hook": ("argocd-controller", {}, "none"),
    },
)
async def test_a_hook_that_only_argo_cd_knows_is_not_lost(manager: str, annotations: Any, words: str) -> None:
    job, live = config("job", annotations=annotations), written_by(manager)
    live["metadata"]["managedFields"].append({"manager": "other", "operation": "Update", "fieldsV1": {}})
    assert words in await Target(live, job, more=[job]).problem(takeOver=True)


async def test_pods_have_to_run_what_the_release_describes() -> None:
    def pod(image: str) -> dict[str, Any]:
        return {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "app", "image": image}]}}

    spec = {"selector": {"matchLabels": {"app": "a"}}, "template": pod(b.IMAGE)}
    workload = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": config("a")["metadata"], "spec": spec}
    site = Target(config(), workload, more=[workload])
    site.install(BY_HAND)
    for image, words in ((b.IMAGE, "none"), (b.OTHER_IMAGE, "Pod a-1")):
        metadata = {
            "name": "a-1",
            "labels": {"app": "a", "pod-template-hash": "1"},
            "ownerReferences": [{"kind": "ReplicaSet", "name": "a-1", "controller": True}],
        }
        site.cluster.pods = [{**pod(image), "kind": "Pod", "metadata": metadata, "status": {"phase": "Running"}}]
        assert words in await site.problem()


async def test_what_cannot_be_read_is_no_mismatch() -> None:
    site = Target(config())
    site.cluster.refused["get", "ConfigMap"] = UnreachableError("no answer")
    assert (await site.problem(takeOver=True)).startswith("CannotEvaluate")


def test_differences_are_cut_to_fit_into_a_status() -> None:
    ref = ref_of(config())
    room = 1024 - len(Difference(ref, "", "").readable)
    texts = [describe_with_remedy([Difference(ref, "", "x" * length)]) for length in (room, room + 1)]
    assert [(len(each), each[-1]) for each in texts] == [(1024, "x"), (1024, "…")]


async def test_a_field_that_the_old_deployer_has_left_becomes_helms_so_that_a_release_can_remove_it() -> None:
    live = written_by("kubectl-client-side-apply")
    found = await adoption.read_adopted(*await Target(live).arguments(takeOver=True))
    assert [each["manager"] for each in found[0].metadata_for(live)["managedFields"]] == ["helm"]
