"""What a change would do in an environment, also in one with several clusters."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePlan, Strategy
from lockflight.api.cluster import Cluster
from lockflight.api.common import RiskLevel, condition
from lockflight.api.promotion import Phase
from lockflight.api.removals import RemovalOptions
from lockflight.policy.plans.model import HelmStatus, PlanProblem, RemovedHelmRelease, Revision
from lockflight.policy.promotions.waves import common_digest
from lockflight.ports.errors import UnreachableError
from lockflight.ports.helm import Rendered
from lockflight.workflow.changes import assess as module
from lockflight.workflow.changes.assess import add_field_changes, assess
from tests.fakes import FakeArtifactSignatures, FakeHelm
from tests.fakes.helm import rendering
from tests.unit.policy.builders import (
    NOW,
    PLAN_DIGEST,
    ROOT,
    change,
    component,
    deployment_record,
    digest,
    environment,
    meta,
    plan_status,
    planned,
    promotion,
    revision,
)
from tests.unit.policy.tables.cases import ago, wave, with_metadata, with_status
from tests.unit.workflow.changes.objects import (
    BROKEN,
    NEXT,
    OLD,
    PRODUCTION,
    RELEASE,
    UAT,
    assessment,
    effective_of,
    holding,
    in_clusters,
    install,
    pinned,
    put,
    running,
    stored,
)
from tests.workflow.test_provenance import entry

REGIONS = environment(promotesFrom=[], target={"clusters": ["eu", "us"]})
EU, US = "eu/payments-production", "us/payments-production"
NOTHING = PlanProblem(reasons.NOTHING_TO_REMOVE, "nothing runs", final=True)


def with_values(version="2.4.0", **values):
    return pinned(version, components=[component(values=values)])


async def assessed(deps, target=PRODUCTION, subject=RELEASE, own=(), **options):
    effective = effective_of(deps)[target.metadata.name]
    return await assess(deps, stored(deps, subject), stored(deps, target), effective, own, **options)


def plan_in(name="production", **given):
    return ChangePlan(**{"environment": name, "digest": PLAN_DIGEST, "base": digest("base")} | given)


async def fields_of(deps, found):
    (plan,) = await add_field_changes(deps, change(), [plan_in()], {"production": found})
    return plan


def fail_to_list(deps, *namespaces):
    """Helm's storage cannot be read there."""
    list_revisions = deps.helm.revisions

    async def revisions(namespace, *arguments, **options):
        if namespace in namespaces:
            msg = "forbidden"
            raise UnreachableError(msg)
        return await list_revisions(namespace, *arguments, **options)

    deps.helm.revisions = revisions


@pytest.mark.parametrize(
    ("runs", "removes", "first", "phrase"),
    [
        pytest.param(None, False, True, "payments-app: chart", id="first installation"),
        pytest.param("2.3.1", False, False, "2.3.1", id="upgrade"),
        pytest.param("2.4.0", True, False, "uninstalls what is running", id="removal"),
    ],
)
async def test_an_assessment_says_what_would_happen(runs, removes, first, phrase):
    deps = holding(PRODUCTION, OLD, RELEASE)
    if runs:
        install(deps, runs)
    found = await assessed(deps, removes=removes)
    assert (found.first, found.adopts, bool(found.plan.removes)) == (first, False, removes)
    assert phrase in found.summary
    assert [each.removes for each in found.reversals] == [removes]
    assert [each.environment for each in found.targets] == ["production"]
    assert ("2.3.1" in [each.version for each in found.replaced]) == (runs == "2.3.1")


@pytest.mark.parametrize(
    ("runs_in", "options", "phrase"),
    [
        ("payments-production", None, "uninstalls what is running"),
        ("payments-production", RemovalOptions(keep_running=True), "nothing is deleted"),
        ("former", RemovalOptions(left_in="former"), "the copy that was left behind in former"),
        ("elsewhere", None, "only records the removal"),
    ],
)
async def test_the_summary_of_a_removal_says_what_is_deleted_and_what_else_ends(runs_in, options, phrase):
    copy = running(PRODUCTION, RELEASE, namespace="former").status.targets
    deps = holding(with_status(running(PRODUCTION, RELEASE), left_behind=copy), RELEASE)
    install(deps, "2.4.0", runs_in)
    summary = (await assessed(deps, removes=True, removal=options)).summary
    assert (phrase in summary, "ends all that waits" in summary) == (True, options is None)


async def test_an_application_that_has_moved_is_removed_where_it_runs():
    deps = holding(running(PRODUCTION, RELEASE, namespace="former"), RELEASE)
    install(deps, "2.4.0", "former")
    assert (await assessed(deps, removes=True)).plan.namespace == "former"
    assert (await assessed(deps)).plan.namespace == "payments-production"


async def test_signatures_are_looked_up_before_anybody_approves():
    deps = holding(environment(promotesFrom=[], entry=entry()), RELEASE)
    deps.artifact_signatures = FakeArtifactSignatures()
    await assessed(deps)
    assert stored(deps, RELEASE).status.artifacts


async def test_a_renamed_application_is_assessed_with_the_releases_of_its_old_name():
    former = with_metadata(pinned("2.3.1", application="ledger"), name="ledger-2.3.1")
    subject = pinned(takeOver=True, components=[component(releaseName="ledger-app")])
    deps = holding(running(PRODUCTION, former, namespace="payments-production"), former, subject)
    assert set((await assessed(deps, subject=subject)).releases) == {"ledger-2.3.1", "payments-2.4.0"}


@pytest.mark.parametrize(
    ("runs", "removes", "is_foreign"), [("2.3.1", False, True), ("2.5.0", False, False), ("2.4.0", True, False)]
)
async def test_only_a_deployment_needs_a_way_back_for_what_somebody_else_has_installed(runs, removes, is_foreign):
    subject = pinned(components=[component(), component("worker")])
    deps = holding(PRODUCTION, OLD, NEXT, subject)
    install(deps, runs)
    deps.helm.put("payments-production", Revision("payments-worker", 1, HelmStatus.DEPLOYED))
    (way,) = (await assessed(deps, subject=subject, removes=removes)).reversals
    assert list(way.foreign) == ["payments-worker"] * is_foreign


async def test_no_way_back_is_worked_out_where_no_change_is_required():
    assert (await assessed(holding(UAT, RELEASE), UAT)).reversals == ()


async def test_unreadable_storage_leaves_the_plan_but_neither_a_difference_nor_a_way_back():
    deps = holding(PRODUCTION, RELEASE)
    fail_to_list(deps, "payments-production")
    found = await assessed(deps)
    assert "forbidden" in found.delta
    assert (found.revisions, found.reversals, found.risk.level) == ((), (), RiskLevel.HIGH)


async def test_what_is_irreversible_is_known_without_helms_storage():
    parts = tuple(each.with_fields(reversible=False) for each in RELEASE.spec.components)
    release = RELEASE.with_fields(spec=RELEASE.spec.with_fields(components=parts))
    deps = holding(PRODUCTION, release)
    fail_to_list(deps, "payments-production")
    (reversal,) = (await assessed(deps, subject=release)).reversals
    assert reversal.objection(Strategy.HELM_ROLLBACK).reason == "Irreversible"


async def test_a_revision_without_content_gives_no_difference():
    deps = holding(PRODUCTION, OLD, RELEASE)
    deps.helm.put("payments-production", revision())
    assert "not readable" in (await assessed(deps)).delta


async def test_a_chart_that_does_not_render_has_no_assessment():
    deps = holding(PRODUCTION, RELEASE)
    deps.helm.render_error = "no such template"
    assert "no such template" in (await assessed(deps)).message


@pytest.mark.parametrize(("exists", "is_planned"), [(True, False), (False, True)])
async def test_a_removal_takes_unreadable_storage_for_empty_only_if_the_namespace_is_gone(exists, is_planned):
    target = running(PRODUCTION, RELEASE)
    deps = holding(target, RELEASE)
    fail_to_list(deps, "payments-production")
    if exists:
        deps.hub.put_namespace("payments-production")
    found = await assessed(deps, target, removes=True)
    if is_planned:
        assert (found.plan.is_gone, found.first) == (True, False)
    else:
        assert found.reason == reasons.HELM_STORAGE_UNREADABLE


async def test_a_removal_cannot_be_judged_while_its_namespace_cannot_be_read():
    deps = holding(PRODUCTION, RELEASE)
    fail_to_list(deps, "payments-production")
    deps.hub.refused["get", "Namespace"] = UnreachableError("timeout")
    assert (await assessed(deps, removes=True)).reason == reasons.CANNOT_EVALUATE


async def test_a_copy_that_was_left_behind_is_removed_where_it_is():
    copy = running(PRODUCTION, RELEASE, namespace="former").status.targets
    target = with_status(REGIONS, left_behind=copy)
    deps = holding(target, RELEASE)
    install(deps, "2.4.0", "former")
    found = await assessed(deps, target, removes=True, removal=RemovalOptions(left_in="former"))
    assert (found.plan.namespace, found.by_cluster) == ("former", {})


async def test_a_handover_changes_no_field():
    deps = holding(PRODUCTION, RELEASE)
    install(deps, "2.4.0")
    handover = await assessed(deps, removes=True, removal=RemovalOptions(keep_running=True))
    assert (await fields_of(deps, handover)).changes == ()
    assert [each.how for each in (await fields_of(deps, await assessed(deps, removes=True))).changes] == ["Removed"]


@pytest.mark.parametrize(("runs", "is_deployment"), [("2.3.1", True), ("2.5.0", False)])
async def test_only_a_deployment_is_told_what_its_rollback_would_remove(runs, is_deployment):
    subject = pinned(components=[component(), component("worker")])
    deps = holding(PRODUCTION, OLD, NEXT, subject)
    install(deps, runs)
    found = await assessed(deps, subject=subject)
    assert any(each.effect.endswith("ByRollback") for each in found.removals) == is_deployment


@pytest.mark.parametrize(("own", "counts"), [((), True), (("uid-failed",), False)])
async def test_earlier_failures_raise_the_risk_unless_they_are_those_of_the_change(own, counts):
    failed = promotion("failed", phase=Phase.ROLLED_BACK, started=ago(2), finished=ago(1))
    deps = holding(PRODUCTION, OLD, RELEASE, failed)
    install(deps)
    assert any("failed" in each for each in (await assessed(deps, own=own)).risk.reasons) == counts


@pytest.mark.parametrize(("runs", "is_blocked"), [("2.3.1", True), ("2.5.0", False)])
async def test_a_deployment_is_told_that_the_cluster_cannot_return_to_what_runs(runs, is_blocked):
    before = pinned(runs, [deployment_record("production")])
    deps = holding(running(PRODUCTION, before), before, RELEASE)
    deps.options = replace(deps.options, helm_program=True)
    widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "old"}}
    deps.helm = FakeHelm(lambda job: rendering(job) if job.values else Rendered((widget,)))
    deps.helm.gone.add(("example.com", "Widget"))
    install(deps, runs)
    (way,) = (await assessed(deps)).reversals
    assert ("Widget" in (way.cannot_return or "")) == is_blocked


ADOPTED = pinned(adopts="production")


async def test_an_adoption_is_not_assessed_while_it_differs_from_what_runs():
    assert isinstance(await assessed(holding(PRODUCTION, ADOPTED), subject=ADOPTED), PlanProblem)


async def test_a_release_that_was_never_adopted_can_be_removed():
    deps = holding(PRODUCTION, ADOPTED)
    install(deps, "2.4.0")
    assert not (await assessed(deps, subject=ADOPTED, removes=True)).adopts


async def test_an_adoption_that_has_begun_changes_nothing_and_has_nothing_to_take_back():
    deps = holding(PRODUCTION, ADOPTED)
    found = await assessed(deps, subject=ADOPTED, own=("uid-adoption",))
    (way,) = found.reversals
    assert (found.adopts, found.first, way.adopts, way.is_empty, way.removes) == (True, False, True, False, False)
    assert (await fields_of(deps, found)).changes == ()


async def test_an_adoption_needs_helms_storage():
    deps = holding(PRODUCTION, ADOPTED)
    fail_to_list(deps, "payments-production")
    assert (await assessed(deps, subject=ADOPTED, own=("uid-adoption",))).reason == reasons.HELM_STORAGE_UNREADABLE


# Several clusters.


def combined(eu, us):
    return module._combine({"eu": eu, "us": us}, {})


def test_the_riskiest_cluster_decides_and_a_standard_change_has_to_match_each():
    for levels in ((RiskLevel.LOW, RiskLevel.HIGH), (RiskLevel.HIGH, RiskLevel.LOW)):
        found = combined(*(assessment(risk=level) for level in levels))
        assert found.risk.level is RiskLevel.HIGH
        assert tuple(each.risk for each in found.targets) == levels


@pytest.mark.parametrize(("eu", "us"), [(True, True), (True, False), (False, True)])
def test_it_is_a_first_installation_only_in_all_clusters(eu, us):
    assert combined(assessment(first=eu), assessment(first=us)).first == (eu and us)


def test_approvals_are_bound_to_the_plan_and_the_base_of_each_cluster():
    found = combined(assessment(), assessment(plan=planned(plan=digest("us")), base=digest("other")))
    assert found.plan.digest == common_digest({"eu": PLAN_DIGEST, "us": digest("us")})
    assert found.base == common_digest({"eu": digest("base"), "us": digest("other")})


@pytest.mark.parametrize(
    ("eu", "us", "expected"),
    [
        pytest.param(assessment(), BROKEN, BROKEN, id="one cluster without a plan"),
        pytest.param(NOTHING, BROKEN, BROKEN, id="a real problem comes first"),
        pytest.param(NOTHING, NOTHING, NOTHING, id="nothing to remove anywhere"),
    ],
)
def test_a_problem_of_one_cluster_is_that_of_the_environment(eu, us, expected):
    assert combined(eu, us) is expected


def test_there_is_no_plan_if_no_cluster_answers_although_all_have_the_release():
    found = {"eu": BROKEN, "us": BROKEN}
    assert module._combine(found, dict.fromkeys(found)) is BROKEN


def test_a_removal_leaves_out_clusters_in_which_nothing_runs():
    gone = assessment(plan=replace(planned(), removes=(RemovedHelmRelease("payments-app", 1, is_gone=True),)))
    assert list(combined(NOTHING, assessment()).by_cluster) == ["us"]
    assert combined(NOTHING, assessment()).plan.digest == common_digest({"us": PLAN_DIGEST})
    assert list(combined(gone, assessment()).by_cluster) == ["us"]


async def test_a_handover_is_assessed_in_every_cluster():
    deps = holding(REGIONS, RELEASE)
    for namespace in (EU, US):
        install(deps, "2.4.0", namespace)
    found = await assessed(deps, REGIONS, removes=True, removal=RemovalOptions(keep_running=True))
    assert [(name, each.plan.hands_over) for name, each in found.by_cluster.items()] == [("eu", True), ("us", True)]


def test_the_way_back_is_known_for_each_cluster_that_has_one():
    assert in_clusters(assessment(reversal="one"), assessment(reversal="other")).reversals == ("one", "other")
    assert in_clusters(assessment(), assessment(reversal="other")).reversals == ("other",)


def test_the_summary_of_several_clusters_fits_into_the_status():
    def summary(*parts):
        return combined(*(assessment(summary_parts=each) for each in parts)).summary

    assert summary(("same",), ("same",)) == "in eu, us: same"
    assert summary(("own", "same"), ("same",)) == "in eu, us: same; in eu: own"
    assert len(summary(("a" * 2000,), ("b" * 2000,))) == 2048


@pytest.mark.parametrize(
    ("phase", "to", "state", "is_covered"),
    [
        pytest.param(Phase.DEPLOYING, "production", "Deployed", True, id="emptied by the removal under way"),
        pytest.param(Phase.DEPLOYING, "production", "Pending", False, id="not reached yet"),
        pytest.param(Phase.FAILED, "production", "Deployed", False, id="the removal has ended"),
        pytest.param(Phase.DEPLOYING, "uat", "Deployed", False, id="another environment"),
    ],
)
async def test_the_approvals_of_a_removal_still_cover_the_clusters_that_it_has_emptied(phase, to, state, is_covered):
    removal = with_status(promotion("removal", to=to, phase=phase, action="Remove"), waves=(wave("eu", state),))
    deps = holding(REGIONS, RELEASE, removal)
    install(deps, "2.4.0", US)
    found = await assessed(deps, REGIONS, own=("uid-removal", "uid-deleted"), removes=True)
    emptied = {"eu": PLAN_DIGEST} if is_covered else {}
    assert found.plan.digest == common_digest(emptied | {"us": found.by_cluster["us"].plan.digest})


@pytest.mark.parametrize(
    ("state", "is_same_plan", "is_assessed"),
    [
        pytest.param("Deployed", True, True, id="it has the release with this plan"),
        pytest.param("Deployed", False, False, id="it has the release with another plan"),
        pytest.param("Pending", True, False, id="it still needs the release"),
    ],
)
@pytest.mark.parametrize("is_lost", [True, False])
async def test_a_cluster_without_a_plan_is_only_left_out_if_it_is_lost_and_done(
    state, is_same_plan, is_assessed, is_lost
):
    before = await assessed(holding(REGIONS, RELEASE), REGIONS)
    times = {"started_at": ago(2), "deployed_at": ago(2), "verified_at": ago(2)} if state == "Deployed" else {}
    eu = wave("eu", state, **times).with_fields(plan_digest=before.by_cluster["eu"].plan.digest)
    plan = plan_status(plan=before.plan.digest if is_same_plan else PLAN_DIGEST).with_fields(namespace=US)
    tried = promotion(phase=Phase.FAILED, started=ago(2), release_digest=RELEASE.status.digest)
    deps = holding(REGIONS, RELEASE, with_status(tried, waves=(eu, wave("us")), plan=plan))
    ready = condition(reasons.READY, not is_lost, "Contacted", "", generation=1, now=NOW)
    put(deps, with_status(Cluster.model_validate({"metadata": meta("eu", ROOT), "spec": {}}), conditions=(ready,)))
    render = deps.helm.render

    async def only_in_us(job):
        if job.namespace == EU:
            msg = "eu is down"
            raise UnreachableError(msg)
        return await render(job)

    deps.helm.render = only_in_us
    found = await assessed(deps, REGIONS)
    if is_assessed and is_lost:
        assert (found.plan.digest, list(found.by_cluster), found.first) == (before.plan.digest, ["us"], False)
    else:
        assert "eu is down" in found.message
