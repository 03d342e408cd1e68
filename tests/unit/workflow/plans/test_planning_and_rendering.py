"""What goes into a plan, what keeps one from being made, and which digest it keeps after an upgrade."""

import itertools
from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.common import STACK_LABEL, StoredDigest, condition
from lockflight.api.promotion import Action
from lockflight.api.release import WITHHELD
from lockflight.api.removals import RemovalOptions
from lockflight.api.rollbacks import SecretsOutcome
from lockflight.formats import digests as former_digests
from lockflight.formats.statuses import VERSION_1
from lockflight.policy.changes.bound_rules import rules_of, with_starting_commit_of
from lockflight.policy.plans.model import HelmStatus, short_digest
from lockflight.policy.plans.pattern_fields import chart_effects
from lockflight.policy.promotions.rollback import order_of_promotion
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.charts import ChartError
from lockflight.ports.helm import HelmJob, RenderError
from lockflight.workflow.plans.kept_digest import with_kept_digest
from lockflight.workflow.plans.planning import check_values_size, planned_removal
from lockflight.workflow.plans.rendering import Source, comparable_objects, read_examples, redact
from lockflight.workflow.plans.rollback import plan_rollback
from lockflight.workflow.plans.running_charts import with_running_charts
from tests.unit.policy.builders import NOW, STACK, change, deployment_record, digest, environment, promotion, world
from tests.unit.workflow.target import (
    NAMESPACE,
    PRODUCTION,
    Object,
    Target,
    deployment,
    effective,
    manifest,
    with_status,
)

SOURCES = [{"kind": kind, "name": name, "key": "values.yaml"} for kind, name in (("ConfigMap", "c"), ("Secret", "s"))]
WITH_SOURCES, PUBLIC = environment(valuesFrom=SOURCES), environment(valuesFrom=SOURCES[:1])
FLUX = {"type": "Flux", "repository": "oci://registry.example/plans"}
PASSWORD, IMAGE = "correct-horse-battery", "registry.example/app:1"


def with_sources(*objects: Object) -> Target:
    target = Target(*objects)
    target.cluster.configs["ConfigMap", STACK, "c", "values.yaml"] = b"region: europe"
    target.cluster.configs["Secret", STACK, "s", "values.yaml"] = f"password: {PASSWORD}".encode()
    return target


def config(**data: Any) -> Object:
    return manifest("ConfigMap", "app", data=data)


async def test_only_values_from_secrets_are_replaced_and_kept_out_of_messages() -> None:
    target = with_sources()
    planned = await target.planned(where=WITH_SOURCES)
    assert planned.secrets == ({"password": PASSWORD},)
    assert {(job.values["region"], job.values["password"] == PASSWORD) for job in target.jobs} == {("europe", False)}
    target.cluster.configs["ConfigMap", STACK, "c", "values.yaml"] = b"region: asia"
    assert (await target.planned(where=WITH_SOURCES)).plan.digest != planned.plan.digest


async def test_the_same_values_get_another_plan_once_they_come_from_a_secret() -> None:
    target = with_sources()
    target.cluster.configs["Secret", STACK, "c", "values.yaml"] = b"region: europe"
    assert (await target.planned(where=PUBLIC)).secrets == ()
    hidden = environment(valuesFrom=[{**SOURCES[0], "kind": "Secret"}])
    assert (await target.planned(where=hidden)).secrets == ({"region": "europe"},)


async def test_no_secret_is_read_for_a_release_that_may_not_be_deployed_yet() -> None:
    target = with_sources()
    assert (await target.plan(where=WITH_SOURCES, secrets=False)).reason == "SecretsNotRead"
    assert target.cluster.requests == []
    assert await target.planned(where=PUBLIC, secrets=False)


def test_a_masked_secret_keeps_only_its_shape() -> None:
    assert Source("s", {"a": {"b": [1, "x"]}}, secret=True).masked() == {"a": {"b": ["<s>", "<s>"]}}


async def test_a_chart_that_demands_a_format_is_planned_with_the_example_of_the_secret() -> None:
    def chart(job: HelmJob) -> list[Object]:
        if job.values.get("password") != "postgres://example":
            raise RenderError("not a URL")
        return []

    target = with_sources()
    target.chart = chart
    assert ".example" not in (await target.plan(where=PUBLIC)).message
    advice = (await target.plan(where=WITH_SOURCES)).message
    assert "values of Secret s" in advice
    assert ".example" in advice
    target.cluster.configs["ConfigMap", STACK, "c", "values.yaml.example"] = b"region: example"
    assert await read_examples(target.deps, STACK, effective(WITH_SOURCES), application="") == {}
    target.cluster.configs["Secret", STACK, "s", "values.yaml.example"] = b"password: postgres://example"
    assert (await target.planned(where=WITH_SOURCES)).values["app"]["password"] == PASSWORD


async def test_the_name_of_something_that_gates_check_cannot_come_from_a_secret() -> None:
    target = with_sources()
    target.chart = lambda job: [deployment(envFrom=[{"secretRef": {"name": job.values["password"]}}])]
    assert (await target.plan(where=WITH_SOURCES)).reason == "DependsOnSecret"


async def test_no_registry_is_asked_for_an_image_that_comes_from_a_secret() -> None:
    target = with_sources()
    target.chart = lambda job: [deployment(image=f"registry.example/app:{job.values['password']}")]
    await target.plan(where=WITH_SOURCES)
    assert target.images.asked == []


async def test_an_adopted_release_has_a_plan_only_where_it_runs_and_as_it_runs() -> None:
    target = Target(deployment(image=IMAGE))
    adopted = target.release(adopts="production", values={"password": WITHHELD})
    planned = await target.planned(adopted, WITH_SOURCES)
    assert (planned.plan.images, target.images.asked) == ((IMAGE,), [])
    assert (await target.plan(adopted, environment("uat", "UAT"))).reason == "AdoptedElsewhere"
    assert (await target.plan(target.release(values={"password": WITHHELD}))).reason == "SecretWithheld"


async def test_an_image_is_pinned_once_it_exists_unless_a_deployment_has_begun_with_its_tag() -> None:
    target = Target(deployment(image=IMAGE))
    release = target.release()
    missing = await target.planned(release)
    assert list(missing.plan.unresolved_images) == [IMAGE]
    pinned = target.images.push(IMAGE)
    assert await target.planned(release, kept_images=[pinned]) is missing
    target.clock.move_to(missing.images.ask_again_at)
    assert (await target.planned(release)).plan.images == (pinned,)
    assert (await target.planned(release, kept_images=[IMAGE])).plan.images == (IMAGE,)


@pytest.mark.parametrize("spec", [{"replace": ["Deployment/app"]}, {"deleteData": ["PersistentVolumeClaim/data"]}])
async def test_a_permission_to_replace_or_delete_needs_its_own_approval(spec: Object) -> None:
    target = Target(config())
    plain, permitting = target.release(), target.release(version="2.5.0", **spec)
    assert (await target.planned(plain)).plan.digest != (await target.planned(permitting)).plan.digest


async def test_the_data_that_a_verification_job_uses_is_part_of_the_plan() -> None:
    pod = {"containers": [{"name": "load", "image": IMAGE, "envFrom": [{"secretRef": {"name": "customers"}}]}]}
    job = {"name": "load", "job": {"timeout": "5m", "template": {"spec": {"template": {"spec": pod}}}}}
    external = {"name": "pen", "external": {"role": "qa", "timeout": "1h"}}
    planned = await Target().planned(where=environment(exit={"verification": [external, job]}))
    assert [use.ref.name for use in planned.plan.data] == ["customers"]


async def test_each_component_is_compared_with_its_own_archive() -> None:
    target = Target()
    release = target.release("api", "web")
    api, web = release.status.components
    problem = await target.plan(with_status(release, components=(api, web.with_fields(archive_digest=digest("x")))))
    assert (problem.reason, "component web" in problem.message) == ("DigestMismatch", True)


@pytest.mark.parametrize("own_only", [True, None])
async def test_only_the_plan_of_an_old_release_depends_on_other_starting_commits(own_only: bool | None) -> None:
    target = Target()
    release = with_status(target.release(), own_starting_commit_only=own_only)
    commits = [[{"application": "ledger", "commit": letter * 40}] for letter in "ab"]
    places = [environment(entry={"reviews": {"startingCommits": each}}) for each in commits]
    digests = {(await target.planned(release, where)).plan.digest for where in places}
    assert len(digests) == (1 if own_only else 2)


@pytest.mark.parametrize(("deployer", "is_hook"), [({"type": "Helm"}, False), ({**FLUX, "type": "ArgoCD"}, True)])
async def test_a_hook_of_argo_cd_is_planned_as_one_only_for_a_tool(deployer: Object, is_hook: bool) -> None:
    target = Target(manifest("Job", "migrate", {"argocd.argoproj.io/hook": "PreSync"}, "batch/v1"))
    (job,) = (await target.planned(where=environment(deployer=deployer))).approved["app"].of(1).planned
    assert ("helm.sh/hook" in job["metadata"]["annotations"]) is is_hook


async def test_the_keys_that_a_chart_generates_are_named_in_its_plan() -> None:
    target, numbers = Target(), itertools.count()
    target.chart = lambda _: [manifest("Secret", "db", stringData={"user": "app", "password": f"p{next(numbers):020}"})]
    (component,) = (await target.planned()).plan.components
    assert {name: list(keys) for name, keys in dict(component.generated).items()} == {"Secret/db": ["password"]}


async def test_the_problems_of_all_components_are_named_at_once() -> None:
    target = Target(manifest("ClusterRole", "all", version="rbac.authorization.k8s.io/v1"))
    problem = await target.plan(target.release("api", "web"))
    assert "api" in problem.message
    assert "web" in problem.message


@pytest.mark.parametrize(("labels", "is_allowed"), [(None, True), ({}, True), ({STACK_LABEL: "shop"}, False)])
async def test_a_further_namespace_must_not_be_the_target_of_a_stack(labels: Object | None, is_allowed: bool) -> None:
    target = Target(manifest("ConfigMap", "dashboard", metadata={"namespace": "monitoring"}))
    if labels is not None:
        target.deps.store.put_namespace(TargetNamespace("monitoring", labels))
    where = environment(target={"furtherNamespaces": [{"name": "monitoring", "resources": ["configmaps"]}]})
    assert ("stack shop" in getattr(await target.plan(where=where), "message", "")) is not is_allowed


async def test_a_release_that_is_not_resolved_gives_its_own_reason() -> None:
    target = Target()
    rows = tuple(condition(name, False, "Any", f"of {name}", generation=1, now=NOW) for name in ("Other", "Ready"))
    assert "of Ready" in (await target.plan(with_status(target.release(), digest=None, conditions=rows))).message


async def test_a_status_with_another_chart_than_the_pinned_one_is_refused_whatever_its_digest() -> None:
    target = Target()
    release = target.release()
    rows = (release.status.components[0].with_fields(chart_digest=digest("other")),)
    assert "does not match spec" in (await target.plan(with_status(release, components=rows))).message


async def test_what_only_an_upgrade_renders_is_part_of_the_plan() -> None:
    target = Target()
    target.chart = lambda job: [config(upgrade=str(job.revision > 1))]
    plan = (await target.planned()).plan
    assert (plan.components[0].unstable, plan.parts[0].upgrade is not None) == (False, True)
    (part,) = (await target.planned(where=environment(deployer=FLUX))).plan.parts
    assert (part.tool.type, part.upgrade.tool.type, part.chart) == ("Flux", "Flux", "payments")


async def test_a_chart_with_random_values_is_marked_and_all_that_it_may_use_is_known() -> None:
    target, numbers = Target(), itertools.count()
    target.chart = lambda _: [deployment(envFrom=[{"secretRef": {"name": f"s{next(numbers)}"}}])]
    plan = (await target.planned()).plan
    assert plan.components[0].unstable
    assert {use.ref.name for use in plan.data} == {"s0", "s1", "s2", "s3"}


async def test_a_tool_cannot_deploy_values_from_a_secret_without_the_engine() -> None:
    target = with_sources(config())
    target.options(helm_program=True)
    assert (await target.planned(where=environment(deployer=FLUX, valuesFrom=SOURCES[:1]))).unsupported == ""
    where = environment(deployer=FLUX, valuesFrom=SOURCES)
    assert "Flux cannot deploy" in (await target.planned(where=where)).unsupported


async def test_a_tool_cannot_deploy_hooks_without_the_engine_but_can_adopt_them() -> None:
    target = Target(manifest("Job", "migrate", {"helm.sh/hook": "pre-upgrade"}, "batch/v1"))
    target.options(helm_program=True)
    where = environment(deployer=FLUX)
    assert "migrate" in (await target.planned(where=where)).unsupported
    assert (await target.planned(target.release(adopts="production"), where)).unsupported == ""


@pytest.mark.parametrize(("key", "leaks"), [("region", False), ("password", True)])
async def test_a_tool_gets_nothing_that_is_computed_from_a_secret(key: str, leaks: bool) -> None:
    target = with_sources()
    target.chart = lambda job: [config(backwards=job.values[key][::-1])]
    planned = await target.planned(where=environment(deployer=FLUX, valuesFrom=SOURCES))
    assert ("backwards" in planned.unsupported) is leaks


async def test_a_tool_gets_nothing_that_only_an_upgrade_computes_from_a_secret() -> None:
    target = with_sources()
    target.chart = lambda job: [config(backwards=job.values["password" if job.revision > 1 else "region"][::-1])]
    planned = await target.planned(where=environment(deployer=FLUX, valuesFrom=SOURCES))
    assert "backwards" in planned.unsupported


@pytest.mark.parametrize("is_same_chart", [True, False])
async def test_what_a_chart_changes_is_known_without_the_running_release_if_it_is_the_same(is_same_chart: bool) -> None:
    target = Target(config())
    planned = await target.planned()
    running = replace(planned.plan.parts[0], chart_digest=target.digest if is_same_chart else digest("earlier"))
    completed = await with_running_charts(target.deps, [running], [target.stores()], planned, {}, "production")
    assert bool(chart_effects(completed, planned.plan).unknown) is not is_same_chart


def test_tests_of_a_chart_are_not_compared_with_the_cluster() -> None:
    test = manifest("Pod", "test", {"helm.sh/hook": "test"}, spec={"containers": []})
    assert comparable_objects([deployment(), test, manifest("Service", "app")]) == (deployment(),)


@pytest.mark.parametrize(
    ("secret", "message", "shown"),
    [
        ("hunter22", "bad hunter22 here", "bad … here"),
        ("1234", "pin 1234 or 123", "pin … or 123"),
        ("abc", "abc is too short to hide", "abc is too short to hide"),
        (["long", "longer-one"], "a longer-one b", "a … b"),
        ({"port": 54321}, "port 54321 is closed", "port … is closed"),
        ([True, None], "a True or None b", "a True or None b"),
        ("pä\tss", r"a p\u00e4\tss b pä\tss c pä ss d", "a … b … c … d"),
        ("first\n  second", "a second b", "a … b"),
        ("hunter22", "er22 was cut at hunt", "… was cut at …"),
        ("hunter22", "r22 was cut at hun", "r22 was cut at hun"),
    ],
)
def test_a_message_shows_no_secret_in_any_form(secret: Any, message: str, shown: str) -> None:
    assert redact(message, [{"key": secret}]) == shown


def test_values_may_be_exactly_as_large_as_the_limit_in_bytes() -> None:
    check_values_size({"a": "ä"}, "values", 10)
    for values, reason in (({"a": "äb"}, "ValuesTooLarge"), ({"a": float("nan")}, "ValuesNotCanonical")):
        with pytest.raises(ChartError) as raised:
            check_values_size(values, "values", 10)
        assert (raised.value.reason, raised.value.final) == (reason, True)


def test_a_plan_depends_only_on_the_starting_commit_of_its_own_application() -> None:
    own, other = {"application": "payments"}, {"application": "ledger"}
    rules = {"entry": {"reviews": {"startingCommits": [own, other]}}}
    assert with_starting_commit_of("payments", rules) == {"entry": {"reviews": {"startingCommits": [own]}}}
    assert with_starting_commit_of("web", rules) == {"entry": {"reviews": {}}}


def test_a_removal_of_something_that_does_not_run_has_no_plan() -> None:
    target = Target()
    release = target.release()
    runs = (target.stores(release_digest=short_digest(release.status.digest)),)
    assert planned_removal(target.deps, release, PRODUCTION, effective(), runs, options=None).plan.removes
    for revisions, options in (((), None), (runs, RemovalOptions(left_in="elsewhere"))):
        problem = planned_removal(target.deps, release, PRODUCTION, effective(), revisions, options)
        assert (problem.reason, problem.final) == ("NothingToRemove", True)


async def from_history(target: Target, release: Any, where: Any = PRODUCTION, **ordered: Any) -> Any:
    """The plan of a rollback to a release whose first promotion was verified."""
    verified = with_status(release, environments=(deployment_record("production", digest=release.status.digest),))
    s = world(release=verified, revisions=target.revisions, promotion=promotion("back", action=Action.ROLLBACK))
    order = replace(order_of_promotion(s), **ordered)
    return await plan_rollback(target.deps, order, verified, where, effective(where), secrets=True)


def ran_before(target: Target, release: Any, *objects: Object, values: Object | None = None) -> None:
    own = {"release_digest": short_digest(release.status.digest), "status": HelmStatus.SUPERSEDED}
    target.stores(*objects, values=values, version=release.spec.version, **own)


async def test_a_rollback_without_charts_restores_the_verified_revision_of_its_release() -> None:
    target = Target()
    release = target.release()
    own = {"release_digest": short_digest(release.status.digest), "status": HelmStatus.SUPERSEDED}
    target.stores(deployment(image=IMAGE), values={"password": PASSWORD}, version="2.4.0", **own)
    target.stores(deployment(image="failed"), promotion_uid="failed", **{**own, "status": HelmStatus.FAILED})
    target.stores(deployment(image="later"))
    planned = await from_history(target, release)
    assert (planned.plan.images, planned.secrets) == ((IMAGE,), ({"password": PASSWORD},))
    assert not planned.plan.components[0].unstable
    assert (await from_history(target, with_status(release, components=()))).reason == "ReleaseTampered"


@pytest.mark.parametrize(
    ("stored", "reason"),
    [({"readable": False}, "HelmStorageUnreadable"), ({"object": manifest("Namespace", "x")}, "ClusterScoped")],
    ids=["unreadable", "not allowed today"],
)
async def test_a_rollback_has_no_plan_if_its_revision_cannot_be_used(stored: Object, reason: str) -> None:
    target, fields = Target(), dict(stored)
    release = target.release()
    target.stores(
        fields.pop("object", config()), version="2.4.0", release_digest=short_digest(release.status.digest), **fields
    )
    assert (await from_history(target, release)).reason == reason


@pytest.mark.parametrize("is_random", [False, True])
async def test_a_rollback_keeps_a_rotated_password_even_if_the_chart_has_random_values(is_random: bool) -> None:
    target, numbers = with_sources(), itertools.count(step=int(is_random))
    target.chart = lambda _: [config(nonce=str(next(numbers)))]
    release = target.release()
    ran_before(target, release, config(), values={"password": "revoked"})
    target.stores(config(), values={"password": PASSWORD})
    planned = await from_history(target, release, WITH_SOURCES)
    assert (planned.plan.rollback.secrets, planned.values["app"]["password"]) == (SecretsOutcome.KEPT, PASSWORD)


async def test_a_rollback_takes_the_digest_of_a_deployment_with_the_same_values_only_if_that_was_approved() -> None:
    target = Target(config())
    release = target.release()
    ran_before(target, release, config())
    target.stores(config(later="yes"))
    own = (await from_history(target, release, change=None)).plan.digest
    of_deployment = (await target.planned(release)).plan.digest
    assert own != of_deployment
    for approved, expected in ((of_deployment, of_deployment), (digest("another plan"), own)):
        planned = await from_history(target, release, change=change(plans={"production": approved}))
        assert planned.plan.digest == expected


async def kept(target: Target, where: Any = PRODUCTION, plan: Object | None = None, **spec: Any) -> tuple[Any, str]:
    """The plan for somebody who has stored the digest of version 1, and that digest."""
    release = target.release(**spec)
    planned = await target.planned(release, where)
    objects = tuple(target.chart(target.jobs[0]))
    stored = former_digests.plan_digest(
        planned.plan,
        [former_digests.component(planned.plan.components[0], (objects, objects), objects)],
        target=(STACK, "production", "Production", "payments", NAMESPACE),
        former_rules=former_digests.rules(rules_of(effective())),
        requires=(),
    )
    changed = replace(planned, plan=replace(planned.plan, **(plan or {})))
    return await with_kept_digest(target.deps, changed, release, effective(where), StoredDigest(stored)), stored


async def test_an_approval_from_before_the_upgrade_holds_for_the_same_plan() -> None:
    target = Target(config())
    planned, stored = await kept(target)
    assert (planned.plan.digest, planned.plan.digest_version) == (stored, VERSION_1)
    target.helm.render_error = "not again"
    assert (await kept(target))[0].plan.digest == stored


@pytest.mark.parametrize(
    "given",
    [
        {"replace": ["Deployment/app"]},
        {"deleteData": ["PersistentVolumeClaim/data"]},
        {"plan": {"hands_over": True}},
        {"where": environment(helm={"unknownFields": "Ignore"})},
        {"where": environment(soak="1h")},
    ],
    ids=["replaces", "deletes data", "hands over", "a new kind of rule", "another rule"],
)
async def test_an_approval_from_before_the_upgrade_covers_nothing_that_it_did_not_show(given: Object) -> None:
    planned, stored = await kept(Target(config()), **given)
    assert planned.plan.digest != stored


async def test_an_approval_of_a_removal_from_before_the_upgrade_holds() -> None:
    target = Target()
    release = target.release()
    runs = (target.stores(release_digest=short_digest(release.status.digest)),)
    planned = planned_removal(target.deps, release, PRODUCTION, effective(), runs, options=None)
    stored = former_digests.removal_digest(
        planned.plan,
        target=(STACK, "production", "Production", "payments", NAMESPACE),
        former_rules=former_digests.rules(rules_of(effective())),
    )
    found = await with_kept_digest(target.deps, planned, release, effective(), StoredDigest(stored, is_version_1=True))
    assert (found.plan.digest, found.plan.digest_version) == (stored, VERSION_1)


async def test_an_approval_from_before_the_upgrade_does_not_cover_what_only_an_upgrade_renders() -> None:
    target = Target()
    target.chart = lambda job: [config(upgrade=str(job.revision > 1))]
    planned, stored = await kept(target)
    assert planned.plan.digest != stored


async def test_an_earlier_digest_is_checked_only_if_it_differs_and_never_quotes_helm() -> None:
    target = Target(config())
    release = target.release()
    planned = await target.planned(release)
    target.helm.render_error = PASSWORD

    async def check(given: Any, stored: str) -> Any:
        return await with_kept_digest(target.deps, given, release, effective(), StoredDigest(stored))

    assert await check(planned, planned.plan.digest) is planned
    problem = await check(planned, digest("earlier"))
    assert (problem.reason, PASSWORD in problem.message) == ("CannotEvaluate", False)
    without_charts = replace(planned, charts={})
    assert await check(without_charts, digest("earlier")) is without_charts
