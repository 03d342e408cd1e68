"""What a release is told of the way ahead, and the changes that are drafted for it."""

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import find
from lockflight.api.promotion import Phase
from lockflight.api.release import Obstacle
from lockflight.policy.calendar.boarding import assign_train
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.ports.helm import Rendered, RenderError
from lockflight.workflow.releases import reconcile as module
from lockflight.workflow.releases.reconcile import draft_changes, set_promotable_condition
from lockflight.workflow.rules.reconcile import reconcile_standard_change
from lockflight.workflow.runtime.keys import key_of
from tests.fakes import FakeArtifactSignatures, FakeHelm
from tests.fakes.helm import rendering
from tests.unit.policy.builders import (
    NOW,
    STACK,
    calendar,
    change,
    component,
    deployment_record,
    environment,
    promotion,
)
from tests.unit.policy.tables.cases import ago, controlled, with_metadata, with_spec, with_status
from tests.unit.workflow.changes.objects import (
    FIXED,
    FOLLOWS,
    HOTFIX,
    NEXT,
    OLD,
    PRODUCTION,
    RELEASE,
    UAT,
    approve_rule,
    bulk_change,
    effective_of,
    holding,
    install,
    pinned,
    put,
    running,
    said,
    standard,
    stored,
)
from tests.unit.workflow.gather.test_tools_and_tool_settings import ARGO_CD
from tests.unit.workflow.releases.test_release import AUTOMATIC, REGIONS, RETRY, new
from tests.workflow.test_provenance import entry

STRICT = environment(promotesFrom=[], entry={"branches": ["stable"]})
YOUNG = with_metadata(RELEASE, creation_timestamp=NOW)


async def promotable(deps, subject=YOUNG, promotions=()):
    subject = stored(deps, subject) or put(deps, subject)
    return (await set_promotable_condition(deps, subject, effective_of(deps), promotions)).status


@pytest.mark.parametrize(
    ("subject", "objects", "promotions", "expected"),
    [
        pytest.param(YOUNG, [PRODUCTION], [], ("True", reasons.NO_OBSTACLES), id="no obstacles"),
        pytest.param(YOUNG, [STRICT], [], ("False", reasons.OBSTACLES_FOUND), id="production will refuse it"),
        pytest.param(RELEASE, [STRICT], [], None, id="at rest"),
        pytest.param(RELEASE, [STRICT], [promotion()], ("False", reasons.OBSTACLES_FOUND), id="old, but promoted"),
        pytest.param(new(), [STRICT], [], None, id="no digest yet"),
        pytest.param(with_spec(YOUNG, adopts="production"), [STRICT], [], None, id="an adoption"),
        pytest.param(
            YOUNG,
            [AUTOMATIC, pinned("2.5.0", [deployment_record("integration")])],
            [],
            ("False", reasons.LOWER_VERSION),
            id="an automatic environment has a higher version",
        ),
        pytest.param(
            YOUNG,
            [with_spec(AUTOMATIC, auto_promote=False), pinned("2.5.0", [deployment_record("integration")])],
            [],
            ("True", reasons.NO_OBSTACLES),
            id="another one has",
        ),
        pytest.param(
            YOUNG,
            [AUTOMATIC, STRICT, pinned("2.5.0", [deployment_record("integration")])],
            [],
            ("False", reasons.OBSTACLES_FOUND),
            id="obstacles come first",
        ),
        pytest.param(
            YOUNG,
            [AUTOMATIC, promotion("payments-2.4.0-integration", to="integration", phase=Phase.FAILED)],
            [],
            ("True", reasons.NO_OBSTACLES),
            id="a failed promotion speaks for itself",
        ),
    ],
)
async def test_a_moving_release_says_early_what_will_stop_it(subject, objects, promotions, expected):
    deps = holding(*objects)
    status = await promotable(deps, subject, promotions)
    assert said(status, reasons.PROMOTABLE) == expected
    assert deps.events.reasons == ([expected[1]] if expected and expected[0] == "False" else [])


async def test_the_obstacles_follow_the_rules_and_each_is_announced_once():
    deps = holding(STRICT)
    assert [each.environments for each in (await promotable(deps)).obstacles] == [("production",)]
    put(deps, with_spec(STRICT, url="https://payments.example"))
    await promotable(deps)
    put(deps, environment(promotesFrom=[], entry={"branches": ["other"]}))
    await promotable(deps)
    put(deps, PRODUCTION)
    status = await promotable(deps)
    assert (status.obstacles, said(status, reasons.PROMOTABLE)[0], len(deps.events.events)) == ((), "True", 2)


@pytest.mark.parametrize(("error", "is_planned_again"), [(None, False), ("no such template", True)])
async def test_only_an_unusable_chart_is_planned_again_without_a_change(error, is_planned_again):
    deps = holding(PRODUCTION)
    deps.helm.render_error = error
    assert (said(await promotable(deps), reasons.PROMOTABLE)[1] == reasons.CHART_UNUSABLE) == is_planned_again
    stale = put(
        deps, with_status(stored(deps, YOUNG), obstacles=(Obstacle(environments=("uat",), gate="X", message="x"),))
    )
    assert ((await promotable(deps)).obstacles != stale.status.obstacles) == is_planned_again


LACKS = Obstacle(environments=("production",), gate=reasons.VERSION, message="lacks the fix")
CANDIDATE = with_status(pinned(passed=[deployment_record("uat")]), trains=(assign_train(RELEASE, calendar(), NOW).row,))


@pytest.mark.parametrize(
    ("subject", "objects", "is_told"),
    [
        pytest.param(YOUNG, [FIXED], True, id="new"),
        pytest.param(with_status(RELEASE, in_use=True), [FIXED], True, id="it runs somewhere"),
        pytest.param(RELEASE, [FIXED, change()], True, id="it has an open change"),
        pytest.param(CANDIDATE, [FIXED, UAT], True, id="it waits for its train"),
        pytest.param(RELEASE, [FIXED], False, id="nothing waits for it"),
        pytest.param(with_status(RELEASE, obstacles=(LACKS,)), [FIXED], True, id="it was told before"),
        pytest.param(with_status(RELEASE, obstacles=(LACKS,)), [PRODUCTION], False, id="the fix is gone"),
        pytest.param(
            with_status(RELEASE, obstacles=(LACKS.with_fields(gate="Data"),)), [FIXED], False, id="another gate"
        ),
    ],
)
async def test_a_release_that_is_awaited_is_told_of_a_fix_that_it_lacks(subject, objects, is_told):
    status = await promotable(holding(OLD, HOTFIX, *objects), subject)
    assert any(each.gate == reasons.VERSION for each in status.obstacles) == is_told


@pytest.mark.parametrize(
    ("gate", "runs", "is_judged_again"),
    [(reasons.BINDING, OLD, True), (reasons.BINDING, with_spec(OLD, application="cards"), False), ("Data", OLD, False)],
)
def test_an_obstacle_of_the_plan_may_end_when_another_release_runs(gate, runs, is_judged_again):
    subject = with_status(RELEASE, obstacles=(LACKS.with_fields(gate=gate),))
    before, after = (
        module._promotable_inputs(subject, {"production": each}) for each in (PRODUCTION, running(PRODUCTION, runs))
    )
    assert (before != after) == is_judged_again


async def test_a_new_process_keeps_the_condition_until_the_rules_change():
    before = holding(STRICT)
    deps = holding(STRICT, with_status(YOUNG, **dict(await promotable(before))))
    await promotable(deps)
    assert not deps.hub.requests
    put(deps, PRODUCTION)
    assert (await promotable(deps)).obstacles == ()


@pytest.mark.parametrize(
    ("passed", "is_looked_up"),
    [
        ([], True),
        ([deployment_record("uat")], True),
        ([deployment_record("production", signed_off_at=None)], True),
        ([deployment_record("uat"), deployment_record("production")], False),
    ],
)
async def test_signatures_are_looked_up_early_for_environments_that_the_release_has_not_passed(passed, is_looked_up):
    deps = holding(environment(promotesFrom=[], entry=entry()))
    deps.artifact_signatures = FakeArtifactSignatures()
    status = await promotable(deps, with_metadata(pinned(passed=passed), creation_timestamp=NOW))
    assert bool(status.artifacts) == is_looked_up


@pytest.mark.parametrize(("deployer", "reason"), [(ARGO_CD, reasons.UNSUPPORTED_BY_TOOL), (None, reasons.NO_OBSTACLES)])
async def test_a_release_says_early_that_the_tool_of_an_environment_cannot_deploy_it(deployer, reason):
    deps = holding(environment(promotesFrom=[], deployer=deployer))
    metadata = {"name": "alarm", "annotations": {"argocd.argoproj.io/hook": "SyncFail"}}
    deps.helm = FakeHelm(lambda _: Rendered(({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata},)))
    status = await promotable(deps)
    assert (said(status, reasons.PROMOTABLE)[1], len(status.obstacles)) == (reason, bool(deployer))


@pytest.mark.parametrize("cluster", ["eu", "us"])
async def test_a_chart_that_fails_in_one_cluster_is_an_obstacle(cluster):
    def render(job):
        if job.namespace.startswith(cluster):
            msg = "no such kind"
            raise RenderError(msg)
        return rendering(job)

    deps = holding(REGIONS)
    deps.helm = FakeHelm(render)
    assert said(await promotable(deps), reasons.PROMOTABLE) == ("False", reasons.CHART_UNUSABLE)


async def test_an_outage_is_no_obstacle():
    deps = holding(environment(promotesFrom=[], valuesFrom=[{"kind": "ConfigMap", "name": "values"}]))
    deps.hub.refused["get", "ConfigMap"] = UnreachableError("timeout")
    assert said(await promotable(deps), reasons.PROMOTABLE) is None


async def test_the_condition_is_not_written_over_a_newer_status():
    deps = holding(STRICT, YOUNG)
    deps.hub.put(stored(deps, YOUNG))
    with pytest.raises(ConflictError):
        await promotable(deps)


async def test_a_long_list_of_obstacles_fits_into_the_status():
    strict = (environment(f"uat-{n}", "UAT", promotesFrom=[], entry={"branches": [f"{n}" * 60]}) for n in range(33))
    status = await promotable(holding(*strict))
    assert (len(status.obstacles), len(find(status.conditions, reasons.PROMOTABLE).message)) == (32, 2048)


def test_a_release_that_was_created_again_under_its_name_is_another_one():
    assert module._latest(holding(with_metadata(RELEASE, uid="another")), RELEASE) is RELEASE
    assert module._latest(holding(), RELEASE) is RELEASE


PLACE = assign_train(RELEASE, calendar(), NOW).row


@pytest.mark.parametrize(("passed", "is_candidate"), [("uat", True), ("production", False)])
def test_a_candidate_is_looked_at_again_when_another_release_is_promoted(passed, is_candidate):
    subject = with_status(pinned(passed=[deployment_record(passed)]), trains=(PLACE,))
    deps, hotfix = holding(UAT, FOLLOWS, NEXT, subject), promotion(release_name="payments-2.5.0")
    environments = effective_of(deps)
    with deps.store.tracking_reads(key_of(subject)):
        assert module._follow_candidate(deps, subject, environments) is is_candidate
    assert (key_of(subject) in deps.store.readers(key_of(hotfix), None, hotfix)) == is_candidate


@pytest.mark.parametrize(
    ("phases", "is_open"),
    [([], False), ([None], True), ([ChangePhase.CLOSED], False), ([ChangePhase.CLOSED, ChangePhase.AUTHORIZE], True)],
)
def test_a_release_is_awaited_while_one_of_its_changes_is_open(phases, is_open):
    deps = holding(*(change(f"chg-{n}", phase=phase) for n, phase in enumerate(phases)))
    assert module._has_open_change(deps, RELEASE) is is_open


# Drafts.

DRAFTS = with_spec(controlled(draft=True), promotes_from=())
WAITING = promotion()


async def drafted(deps, subject=RELEASE):
    next_check = await draft_changes(deps, stored(deps, subject))
    return next(deps.store.list(ChangeRequest, STACK), None), next_check


@pytest.mark.parametrize(("runs", "strategy"), [(False, "Uninstall"), (True, "HelmRollback")])
async def test_a_change_is_drafted_once_for_a_promotion_that_needs_one(runs, strategy):
    before = pinned("2.3.1", [deployment_record("production")])
    deps = holding(DRAFTS, environment("local", "Local"), before, RELEASE, WAITING)
    if runs:
        install(deps)
    await drafted(deps)
    draft, next_check = await drafted(deps)
    assert (draft.spec.type, draft.spec.rollback_plan.strategy, next_check) == ("Normal", strategy, None)
    assert deps.events.reasons == [reasons.CHANGE_DRAFTED]


@pytest.mark.parametrize("objects", [[PRODUCTION, WAITING], [DRAFTS], [DRAFTS, WAITING, bulk_change()]])
async def test_no_change_is_drafted_that_nobody_needs(objects):
    assert await drafted(holding(RELEASE, *objects)) == (None, None)


@pytest.mark.parametrize(("fault", "next_check"), [("render", RETRY), ("create", RETRY), ("exists", None)])
async def test_a_draft_that_could_not_be_made_is_tried_again(fault, next_check):
    deps = holding(DRAFTS, RELEASE, WAITING)
    if fault == "render":
        deps.helm.render_error = "no such template"
    elif fault == "create":
        deps.hub.refused["create", "ChangeRequest"] = UnreachableError("timeout")
    else:
        deps.hub.put(change("payments-2.4.0-production"))
    assert await drafted(deps) == (None, next_check)
    assert deps.events.reasons == [reasons.DRAFT_REFUSED] * (fault == "create")


ACCEPTS = with_spec(controlled(draft=True, standard={"catalog": [{"role": "cab"}]}), promotes_from=())
FITS = {"versionBump": "Minor", "maxRisk": "Medium"}
SAME_CHART = pinned(
    components=[component(chart=component()["chart"] | {"oci": "oci://registry.example/app", "version": "1.0.0"})]
)


async def approve_pattern(deps, pattern):
    await reconcile_standard_change(deps, put(deps, pattern))
    await reconcile_standard_change(deps, put(deps, approve_rule(stored(deps, pattern))))


@pytest.mark.parametrize(
    ("objects", "pattern"),
    [
        pytest.param([], "b-fits", id="the first that fits"),
        pytest.param([DRAFTS], None, id="production accepts none"),
        pytest.param(
            [
                promotion(
                    "failed",
                    phase=Phase.ROLLED_BACK,
                    started=ago(2),
                    finished=ago(1),
                    release_digest=SAME_CHART.status.digest,
                )
            ],
            None,
            id="the release has failed there",
        ),
    ],
)
async def test_a_draft_is_a_standard_change_if_an_approved_pattern_covers_it(objects, pattern):
    deps = holding(ACCEPTS, pinned("2.3.1", [deployment_record("production")]), SAME_CHART, WAITING)
    install(deps)
    for name, application in (("c-fits", "payments"), ("a-other", "cards"), ("b-fits", "payments")):
        await approve_pattern(deps, standard(name, applications=[application], **FITS))
    for each in objects:
        put(deps, each)
    draft, _ = await drafted(deps)
    assert (draft.spec.standard_change_ref and draft.spec.standard_change_ref.name) == pattern


@pytest.mark.parametrize(
    ("eu", "us", "kind"), [("2.3.1", "2.3.1", "Standard"), ("2.3.1", "1.0.0", "Normal"), ("1.0.0", "2.3.1", "Normal")]
)
async def test_a_draft_is_only_a_standard_change_if_the_pattern_covers_every_cluster(eu, us, kind):
    target = with_spec(ACCEPTS, target=REGIONS.spec.target)
    deps = holding(target, *(pinned(each, [deployment_record("production")]) for each in (eu, us)), SAME_CHART, WAITING)
    install(deps, eu, "eu/payments-production")
    install(deps, us, "us/payments-production")
    await approve_pattern(deps, standard(**FITS))
    assert (await drafted(deps))[0].spec.type == kind
