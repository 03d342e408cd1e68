"""The watch period and the soak of a promotion that is verified."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState as State
from lockflight.api.analysis import WatchStatus
from lockflight.api.auditrecord import AuditAction
from lockflight.api.authorization import Authorization
from lockflight.api.promotion import Phase
from lockflight.policy.audit.retention.in_use import is_active
from lockflight.policy.common.request import Request
from lockflight.policy.gates.start_decision import Finish, Wait
from lockflight.ports.errors import ConflictError, GoneError, NotLeaderError, RefusedError, UnreachableError
from lockflight.workflow.promotions import monitor
from lockflight.workflow.runtime.status import fresh_promotion
from tests.unit.policy.builders import asking
from tests.unit.workflow.deps import make_deps
from tests.unit.workflow.promotions.site import (
    API,
    HOUR,
    MINUTE,
    NOW,
    RETRY,
    ROLLBACK,
    SECOND,
    TARGET,
    analysis,
    site_with,
    waves,
)
from tests.workflow.measured import ERRORS

WATCH = {"watch": {"duration": "3m", "metrics": [{**ERRORS, "initialDelay": "30s", "interval": "30s"}]}}
SOAK = {"tier": "UAT", "autoPromote": False, "promotesFrom": ["integration"], "soak": "3m", "soakMetrics": [ERRORS]}
DEPLOYING = {"phase": Phase.DEPLOYING}
VERIFIED = {"phase": Phase.SUCCEEDED, "verified_at": NOW + 2 * MINUTE, "finished_at": NOW + 2 * MINUTE}
UNDONE = {"phase": Phase.ROLLED_BACK, "finished_at": NOW + 2 * MINUTE + SECOND / 2}
LEFT = {"phase": Phase.FAILED, "finished_at": NOW + 2 * MINUTE}


@pytest.fixture
async def site():
    return await site_with(WATCH, "rest")


async def look(site, after=0 * SECOND):
    site.clock.advance(after)
    return await monitor.monitor(site.deps, await site.seen())


def results(site):
    return [(each.get("state"), each.get("remediation")) for each in site.sealed(AuditAction.MEASURED)]


def rollbacks(site):
    return [each for each in site.cluster.all_raw() if each["spec"].get("action") == "Rollback"]


def owe_rollback(site, **status):
    failed = {"state": State.FAILED, "remediation": "Rollback", "rollback_to": "payments-1.0.0"}
    site.set(watch=site.state.watch.with_fields(**failed), **status)


async def test_a_healthy_watch_period_is_recorded_once_and_frees_the_promotion(site):
    assert await look(site, MINUTE) == NOW + 90 * SECOND
    assert (is_active(site.state), results(site)) == (True, [])
    assert await look(site, 2 * MINUTE) is None
    assert (is_active(site.state), results(site), site.events.reasons) == (False, [("Passed", None)], [])


async def test_an_unhealthy_release_is_rolled_back_and_kept_until_its_release_knows(site):
    site.prometheus.report(1)
    await look(site, MINUTE)
    (rollback,) = rollbacks(site)
    assert (rollback["spec"]["releaseRef"]["name"], "changeRequestRef" in rollback["spec"]) == ("payments-1.0.0", False)
    assert site.state.watch.rollback == rollback["metadata"]["name"]
    assert site.deps.store.promotion(rollback["metadata"]["uid"]) is not None
    assert (results(site), site.events.reasons) == ([("Failed", "Rollback")], [reasons.UNHEALTHY])
    assert (is_active(site.state), site.state.watch.unrecorded) == (True, True)
    await site.delete("Release", "payments-1.1.0")
    await look(site)
    assert (is_active(site.state), site.state.watch.unrecorded, len(rollbacks(site))) == (False, None, 1)


@pytest.mark.parametrize("namespace", ["", "lockflight-system"])
async def test_a_missing_result_is_kept_until_the_change_knows(namespace):
    site = await site_with(WATCH, "rest", place="production")
    if namespace:
        change = await site.raw("ChangeRequest", "chg")
        await site.delete("ChangeRequest", "chg")
        site.cluster.put(change | {"metadata": change["metadata"] | {"namespace": namespace}})
        site.set(change=f"{namespace}/chg")
    site.prometheus.report()
    await look(site, 5 * MINUTE)
    assert (site.state.watch.state, site.state.watch.unrecorded, is_active(site.state)) == (
        State.INCONCLUSIVE,
        True,
        True,
    )


async def test_a_blind_watch_period_is_reported_and_rolls_nothing_back(site):
    site.prometheus.go_down()
    await look(site, MINUTE)
    await look(site, 30 * MINUTE)
    await look(site, 2 * MINUTE)
    assert (results(site), rollbacks(site)) == ([("Running", None), ("Inconclusive", None)], [])
    assert site.events.reasons == [reasons.METRICS_UNAVAILABLE] * 2


@pytest.mark.parametrize(
    ("later", "state", "phrase", "again"),
    [
        (DEPLOYING, State.RUNNING, "paused until promotion later", NOW + 2 * MINUTE + RETRY),
        (VERIFIED, State.CANCELED, "promotion later ended", None),
        (LEFT, State.INCONCLUSIVE, "neither verified nor backed out", None),
        (UNDONE, State.RUNNING, "until 2026-12-01 10:04", NOW + 3 * MINUTE),
    ],
)
async def test_a_watch_period_only_measures_up_to_a_later_promotion(site, later, state, phrase, again):
    site.peer("even-later", NOW + 110 * SECOND, **UNDONE)
    site.peer("later", NOW + 70 * SECOND, **later)
    await look(site, 2 * MINUTE)
    assert await look(site) == again
    watch = site.state.watch
    assert (watch.state, phrase in watch.message, watch.analyses[0].healthy) == (state, True, 1)
    assert site.events.reasons == [reasons.METRICS_UNAVAILABLE] * (later is LEFT)


@pytest.mark.parametrize(("value", "result"), [(0, ("Passed", None)), (1, ("Failed", "Rollback"))])
async def test_it_goes_on_after_a_promotion_that_was_undone(site, value, result):
    site.peer("later", NOW + 70 * SECOND, **UNDONE)
    await look(site, 2 * MINUTE)
    site.prometheus.report(value)
    await look(site, 3 * MINUTE)
    assert results(site) == [result]


async def test_a_later_promotion_does_not_hide_a_failure_that_the_server_is_about_to_have(site):
    site.deps.options = replace(site.deps.options, metrics_delay=MINUTE)
    site.prometheus.report(1)
    site.peer("later", NOW + 70 * SECOND, **VERIFIED)
    await look(site, 90 * SECOND)
    assert site.state.watch.state is State.RUNNING
    await look(site, 30 * SECOND)
    assert (results(site), rollbacks(site)) == ([("Failed", "Hold")], [])


@pytest.mark.parametrize(
    ("case", "state"), [("by hand", "Inconclusive"), ("by a promotion", "Passed"), ("no environment", "Passed")]
)
async def test_it_does_not_pass_if_somebody_has_replaced_the_release(site, case, state):
    site.helm.upgrade_by_hand(TARGET, API, replicaCount=7)
    if case == "by a promotion":
        site.peer("later", NOW + 4 * MINUTE, **DEPLOYING)
    elif case == "no environment":
        await site.delete("Environment", "integration")
    await look(site, 5 * MINUTE)
    assert results(site) == [(state, None)]


@pytest.mark.parametrize(
    ("after", "has_successor", "state"),
    [(33 * MINUTE, False, State.RUNNING), (34 * MINUTE, False, State.INCONCLUSIVE), (HOUR, True, State.PASSED)],
)
async def test_a_cluster_gets_the_outage_timeout_to_say_what_runs(site, after, has_successor, state):
    def is_down(_):
        raise UnreachableError(TARGET)

    if has_successor:
        site.peer("later", NOW + 4 * MINUTE, **DEPLOYING)
    site.helm.reach = is_down
    await look(site, after)
    assert site.state.watch.state is state


async def test_a_promotion_that_begins_during_the_last_look_is_no_replacement_by_hand(site):
    site.helm.upgrade_by_hand(TARGET, API, replicaCount=7)
    site.helm.reach = lambda _: site.deps.store.put(site.peer("later", NOW + 4 * MINUTE, **DEPLOYING))
    await look(site, 5 * MINUTE)
    assert site.state.watch.state is State.PASSED


async def test_only_the_leader_records_a_result(site):
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await look(site, HOUR)
    assert (results(site), site.state.watch.state) == ([], State.RUNNING)


@pytest.mark.parametrize(
    ("change", "reference"),
    [("chg", {"name": "chg"}), ("lockflight-system/all", {"name": "all", "namespace": "lockflight-system"})],
)
async def test_the_rollback_is_created_under_the_same_change(site, change, reference):
    owe_rollback(site, change=change)
    await look(site)
    assert [each["spec"]["changeRequestRef"] for each in rollbacks(site)] == [reference]


@pytest.mark.parametrize("is_seen", [True, False])
async def test_a_crash_leads_to_no_second_rollback_and_to_no_denial_of_the_first(site, is_seen):
    owe_rollback(site)
    await monitor._create_rollback(site.deps, await site.seen(), site.state.watch)
    name = rollbacks(site)[0]["metadata"]["name"]
    site.process = site.start()
    promotion = await site.seen()
    if is_seen:
        site.clock.advance(HOUR)
    else:
        site.process.list_objects(each for each in site.cluster.everything() if each.metadata.name != name)
    await monitor.monitor(site.deps, promotion)
    assert (site.state.watch.rollback, site.state.watch.remediation, len(rollbacks(site))) == (name, "Rollback", 1)


@pytest.mark.parametrize(("after", "cause"), [(MINUTE, "promotion later came first"), (HOUR, "not be created in time")])
async def test_a_rollback_that_cannot_follow_corrects_the_record(site, after, cause):
    owe_rollback(site)
    if after == MINUTE:
        site.peer("later", NOW + SECOND, **DEPLOYING)
    await look(site, after)
    assert (results(site), rollbacks(site), cause in site.state.watch.message) == ([("Failed", "Hold")], [], True)


@pytest.mark.parametrize("after", [MINUTE, HOUR])
async def test_only_the_leader_creates_the_rollback_or_gives_it_up(site, after):
    owe_rollback(site)
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await look(site, after)
    assert site.cluster.writes == []


async def test_a_refused_rollback_is_reported_and_stays_owed(site):
    owe_rollback(site)
    site.cluster.refused["create", "Promotion"] = RefusedError("no")
    with pytest.raises(RefusedError):
        await look(site)
    assert (site.state.watch.rollback, site.events.reasons) == (None, [reasons.AUTO_PROMOTION_REFUSED])


@pytest.mark.parametrize(
    ("decision", "after", "again", "is_told"),
    [
        (Wait(Phase.WAITING, reasons.TARGET_BUSY, ""), 2 * MINUTE - SECOND, NOW + 2 * MINUTE, False),
        (Wait(Phase.WAITING, reasons.TARGET_BUSY, ""), 2 * MINUTE, None, True),
        (Finish(Phase.REJECTED, "Denied", ""), SECOND, None, True),
        (Finish(Phase.ABORTED, reasons.ABORTED, ""), SECOND, None, False),
        (Finish(Phase.REJECTED, reasons.OVERTAKEN, ""), SECOND, None, False),
    ],
)
async def test_people_learn_of_a_rollback_that_is_denied_or_waits_for_two_minutes(
    site, decision, after, again, is_told
):
    unhealthy = site.set(watch=site.state.watch.with_fields(rollback="back"))
    gate_input = asking(Request.of(site.peer("back", None, ROLLBACK)), other_promotions=(unhealthy,))
    site.clock.advance(after)
    assert await monitor.report_blocked_rollback(site.deps, gate_input, decision) == again
    assert bool(results(site)) is is_told


@pytest.mark.parametrize(
    ("cluster", "permit", "owes"),
    [("eu", True, True), ("eu", False, False), ("eu", None, False), (None, True, False)],
)
async def test_an_emergency_owes_the_metrics_of_a_cluster_that_it_leaves_unwatched(site, cluster, permit, owes):
    await site.under_emergency()
    site.prometheus.report()
    authorization = None if permit is None else Authorization(may_skip_metrics=permit or None)
    site.set(watch=site.state.watch.with_fields(cluster=cluster), authorization=authorization)
    await look(site)
    assert not await site.owes_metrics()
    await look(site, 5 * MINUTE)
    assert (site.state.watch.state, await site.owes_metrics()) == (State.INCONCLUSIVE, owes)


@pytest.mark.parametrize(
    ("phase", "clusters", "active"),
    [
        (Phase.WAITING, waves(eu="Deployed"), True),
        (Phase.FAILED, waves(eu="Deployed"), False),
        (Phase.WAITING, (), False),
    ],
)
async def test_between_two_clusters_the_promotion_stays_active_after_the_watch(site, phase, clusters, active):
    passed = WatchStatus(state=State.PASSED, until=NOW, finished_at=NOW, cluster="eu")
    status = monitor._with_watch(site.set(phase=phase, waves=clusters), passed)
    assert (is_active(status), [each.watched_at for each in status.waves]) == (active, [NOW] * len(clusters))


@pytest.mark.parametrize(
    ("permit", "is_short"), [(None, False), (Authorization(), False), (Authorization(may_skip_metrics=True), True)]
)
async def test_a_cluster_is_watched_alone_and_an_emergency_waits_for_no_long_range(permit, is_short):
    site = await site_with({"watch": {"duration": "3m", "metrics": [{**ERRORS, "query": "rate(e[1h])"}]}}, "rest")
    run = await site.run()
    run.promotion = site.set(waves=waves(eu="Deploying", us="Pending"), authorization=permit)
    run.namespace, run.status = f"eu/{TARGET}", run.promotion.status
    watch = monitor.begin_watch_of_cluster(run, run.gate_input, run.release, run.effective)
    assert (watch.cluster, [each.cluster for each in watch.analyses]) == ("eu", ["eu"])
    assert (watch.until == NOW + 3 * MINUTE) is is_short


@pytest.mark.parametrize("action", ["Rollback", "Remove"])
async def test_only_deployments_are_watched(site, action):
    run = await site.run()
    run.promotion = site.peer("other", NOW, {"action": action}, plan=site.state.plan)
    for begin in (monitor.begin_watch, monitor.begin_watch_of_cluster):
        assert begin(run, run.gate_input, run.release, run.effective) is None


@pytest.fixture
async def soaking():
    site = await site_with(until="rest")
    await site.environment("uat", SOAK)
    await site.environment("unrelated", SOAK | {"promotesFrom": [], "soak": "1h"})
    await look(site)
    return site


@pytest.mark.parametrize(("value", "state", "events"), [(0, "Passed", []), (1, "Failed", [reasons.UNHEALTHY])])
async def test_the_result_of_a_soak_is_recorded(soaking, value, state, events):
    soaking.prometheus.report(value)
    assert await look(soaking, HOUR) is None
    assert ([each.state for each in soaking.state.soak], soaking.events.reasons) == ([state], events)
    assert len(results(soaking)) == 1


@pytest.mark.parametrize(
    ("later", "state", "healthy"),
    [
        pytest.param(DEPLOYING, State.CANCELED, 1, id="one that runs"),
        pytest.param(UNDONE, State.CANCELED, 1, id="one that was undone"),
        pytest.param(UNDONE | {"finished_at": NOW}, State.PASSED, 3, id="not one that had ended when the soak began"),
    ],
)
async def test_a_later_promotion_ends_a_soak(soaking, later, state, healthy):
    soaking.peer("later", NOW + 70 * SECOND, **later)
    await look(soaking, HOUR)
    assert [(each.state, each.healthy) for each in soaking.state.soak] == [(state, healthy)]


@pytest.mark.parametrize(
    ("given", "started", "state"),
    [
        pytest.param({}, MINUTE, State.RUNNING, id="a measurement from before is still to be taken"),
        pytest.param({}, MINUTE - SECOND, State.CANCELED, id="all before are taken"),
        pytest.param({"outage": "down"}, MINUTE, State.CANCELED, id="the server does not answer"),
        pytest.param({"outage": "down"}, 3 * MINUTE, State.RUNNING, id="the whole soak lies before"),
        pytest.param({"state": State.FAILED}, SECOND, State.FAILED, id="a result stays"),
    ],
)
async def test_a_soak_keeps_what_came_before_the_later_promotion(site, given, started, state):
    later = site.peer("later", NOW + started, **DEPLOYING)
    assert monitor._interrupted(site.deps, analysis(**given), [later]).state is state


async def test_a_soak_ends_when_nobody_requires_it_but_not_when_the_release_is_gone(soaking):
    twin = soaking.copy()
    await soaking.delete("Environment", "uat")
    soaking.deps.options = replace(soaking.deps.options, metrics_servers=())
    await twin.delete("Release", "payments-1.1.0")
    for each in (soaking, twin):
        await look(each, HOUR)
    assert (soaking.state.soak, twin.state.soak[0].state) == (None, State.PASSED)


async def test_only_the_promotion_whose_release_runs_upstream_soaks(soaking):
    releases = [await soaking.cluster.get("Release", soaking.stack, f"payments-1.{minor}.0") for minor in (0, 1)]
    names = [[each.metadata.name for each in monitor.soaking_promotions(soaking.deps, one)] for one in releases]
    assert names == [[], ["new"]]
    await monitor.monitor(soaking.deps, await soaking.seen("old"))
    assert soaking.get("old").status.soak is None
    await soaking.delete("Environment", "uat")
    await soaking.watch()
    assert list(monitor.soaking_promotions(soaking.deps, releases[1])) == []


async def test_a_further_check_keeps_the_measurements_of_a_finished_one(soaking):
    await look(soaking, HOUR)
    await soaking.edit("Environment", "uat", soakMetrics=[ERRORS, {**ERRORS, "name": "more"}])
    await look(soaking)
    assert [len(each.measurements) for each in soaking.state.soak] == [3, 3]


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_soak_is_not_written_to_another_promotion_of_that_name(site, is_replaced):
    promotion, raw = site.get(), await site.raw("Promotion", "new")
    await site.delete("Promotion", "new")
    if is_replaced:
        site.cluster.put(raw | {"metadata": raw["metadata"] | {"uid": "another"}})
    with pytest.raises(GoneError):
        await fresh_promotion(site.deps, promotion)


async def test_measurements_do_not_overwrite_a_newer_status(site, soaking):
    for each in (site, soaking):
        each.before("patch Promotion new", each.set)
        with pytest.raises(ConflictError):
            await look(each, MINUTE)


@pytest.mark.parametrize(
    ("given", "wait"),
    [
        pytest.param({"count": 120}, 3 * MINUTE, id="a sixtieth of its length"),
        pytest.param({"count": 1440}, 11 * MINUTE, id="at most ten minutes"),
        pytest.param({"count": 1440, "healthy": 1438}, 2 * MINUTE, id="not beyond its end"),
        pytest.param({"count": 1440, "next_at": NOW}, 0 * MINUTE, id="not while it catches up"),
        pytest.param({"count": 1440, "outage": "down"}, RETRY, id="not during an outage"),
    ],
)
def test_a_soak_takes_its_measurements_in_batches(given, wait):
    deps = make_deps()
    deps.clock.move_to(NOW)
    assert monitor._next_soak_pass(deps, analysis(**given)) == NOW + wait


async def test_a_soak_is_continued_and_begins_when_the_release_last_returned(soaking):
    assert await look(soaking) == NOW + MINUTE + 3 * SECOND
    release = await soaking.raw("Release", "payments-1.1.0")
    release["status"]["environments"][0]["runningSince"] = "2026-12-01T11:00:00Z"
    soaking.cluster.put(release)
    await look(soaking, HOUR)
    assert [(each.started_at, each.healthy) for each in soaking.state.soak] == [(NOW + HOUR, 0)]


async def test_a_promotion_that_was_undone_when_the_watch_period_began_does_not_interrupt_it(site):
    site.peer("later", NOW + SECOND, **UNDONE | {"finished_at": NOW + SECOND / 2})
    await look(site, 3 * MINUTE)
    assert results(site) == [("Passed", None)]


async def test_a_watch_period_goes_on_after_an_undone_promotion_even_without_its_environment(site):
    site.peer("later", NOW + 70 * SECOND, **UNDONE)
    await site.delete("Environment", "integration")
    await look(site, 2 * MINUTE)
    assert (site.state.watch.state, site.state.watch.until > NOW + 3 * MINUTE) == (State.RUNNING, True)


async def test_a_later_promotion_ends_a_soak_although_another_check_began_after_it(soaking):
    await soaking.delete("Release", "payments-1.1.0")
    soaking.set(soak=(analysis(), analysis(name="more", started_at=NOW + 5 * MINUTE, next_at=NOW + 6 * MINUTE)))
    soaking.peer("later", NOW + 70 * SECOND, **UNDONE)
    await look(soaking, HOUR)
    assert soaking.state.soak[0].state is State.CANCELED


async def test_a_finished_soak_is_neither_read_nor_written_again(soaking):
    await look(soaking, HOUR)
    promotion, writes = await soaking.seen(), len(soaking.cluster.writes)
    soaking.cluster.get = AsyncMock(side_effect=UnreachableError("down"))
    assert (await monitor.monitor(soaking.deps, promotion), len(soaking.cluster.writes)) == (None, writes)
