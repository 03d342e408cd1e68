"""One reconciliation of an Environment: its conditions, what it shows as running, and what it records."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.cluster import Cluster
from lockflight.api.common import Condition, find
from lockflight.api.environment import TargetStatus, UnknownTarget
from lockflight.api.health import TargetHealth
from lockflight.api.identities import Identities
from lockflight.api.promotion import Phase
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.targets.access.selftest import AdmissionStatus, PolicyComparison
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.rules.environment import reconcile, upstream_withdrawn_condition
from tests.fakes import FakeClock
from tests.unit.policy.builders import (
    NOW,
    PLAN_DIGEST,
    ROOT,
    STACK,
    deployment_record,
    digest,
    environment,
    meta,
    promotion,
    release,
    revision,
)
from tests.unit.workflow.archived_hub import ArchivedHub
from tests.unit.workflow.deps import make_deps
from tests.unit.workflow.releases.test_release_record_adverse_events import record

HOLD = {"hold": {"reason": "audit"}}
SERVERS = (MetricsServer(name="main", url="https://metrics.example"),)


def local(namespace=STACK, **spec):
    return environment("local", "Local", namespace, **spec)


def row(namespace="payments-local", application="payments"):
    return TargetStatus(
        application=application,
        namespace=namespace,
        release="payments-2.4.0",
        version="2.4.0",
        digest=digest("payments-2.4.0"),
        plan_digest=PLAN_DIGEST,
        promotion_uid=f"uid-{namespace}",
        promotion="earlier",
        state="Succeeded",
        deployed_at=NOW,
    )


def with_status(obj, **fields):
    return obj.with_fields(status=obj.status.with_fields(**fields))


def deps_with(*objects, **options):
    deps = make_deps(clock=FakeClock(NOW))
    deps.options = replace(deps.options, **options)
    for each in objects:
        deps.store.put(deps.hub.put(each))
    return deps


async def reconciled(deps, obj):
    await reconcile(deps, deps.hub.put(obj))
    return await deps.hub.get("Environment", obj.metadata.namespace, obj.metadata.name)


def condition(obj, name):
    found = find(obj.status.conditions, name)
    return found and (found.status, found.reason)


def cluster(ready):
    said = {"type": "Ready", "status": ready, "reason": "Tested", "message": "", "lastTransitionTime": NOW}
    status = {"conditions": [{**said, "observedGeneration": 1}]}
    return Cluster.model_validate({"metadata": meta("east", ROOT), "spec": {"mode": "Pull"}, "status": status})


IN_EAST = local(target={"cluster": "east"})
QUERY = {"server": "main", "query": "errors", "threshold": {"max": 1}}
MEASURED = local(exit={"verification": [{"name": "errors", "metrics": QUERY}]})
READY = {
    "an ordinary one": (local(), (), ("True", "AcceptingReleases")),
    "a held one": (local(**HOLD), (), ("False", "Held")),
    "one whose baseline is held": (local(), [local(ROOT, **HOLD)], ("False", "Held")),
    "a retired one": (local(retired=True), (), ("True", "Retired")),
    "a baseline": (environment(namespace=ROOT), (), ("True", "Baseline")),
    "a baseline with a field that nobody inherits": (local(ROOT, retired=True), (), ("False", "EnvironmentInvalid")),
    "a second baseline of a tier": (
        local(ROOT, **HOLD),
        [environment("first", "Local", ROOT)],
        ("False", "EnvironmentInvalid"),
    ),
    "a held baseline": (local(ROOT, **HOLD), (), ("False", "Held")),
    "one that promotes from a missing one": (
        environment(promotesFrom=["missing"]),
        (),
        ("False", "EnvironmentInvalid"),
    ),
    "its cluster does not exist": (IN_EAST, (), ("False", "EnvironmentInvalid")),
    "its cluster is only down": (IN_EAST, [cluster("False")], ("True", "AcceptingReleases")),
    "it names an unknown metrics server": (MEASURED, (), ("False", "EnvironmentInvalid")),
}


@pytest.mark.parametrize(("obj", "others", "expected"), READY.values(), ids=READY)
async def test_whether_an_environment_is_ready(obj, others, expected):
    result = await reconciled(deps_with(obj, *others), obj)
    assert condition(result, "Ready") == expected
    assert (condition(result, "ConfigurationPending") is None) is (obj.metadata.namespace == ROOT)


async def test_the_verdict_on_queries_goes_with_the_last_query():
    deps = deps_with(MEASURED)
    measured = await reconciled(deps, MEASURED)
    assert condition(measured, "MetricsValid")
    assert condition(await reconciled(deps, measured.with_fields(spec=local().spec)), "MetricsValid") is None


async def test_a_metrics_server_that_does_not_answer_blocks_nothing_and_is_asked_again():
    deps = deps_with(MEASURED, metrics_servers=SERVERS)
    first = await reconciled(deps, MEASURED)
    deps.clock.advance(timedelta(seconds=1))
    assert (condition(first, "Ready")[0], condition(first, "MetricsValid")[0]) == ("True", "Unknown")
    assert (await reconciled(deps, first)).status.conditions == first.status.conditions


async def test_a_reconciliation_keeps_the_conditions_of_others():
    other = Condition(
        type="AccessMatchesSpec", status="True", reason="MatchesSpec", message="", last_transition_time=NOW
    )
    obj = with_status(local(), conditions=(other,))
    assert other in (await reconciled(deps_with(obj), obj)).status.conditions


@pytest.mark.parametrize("has_release", [True, False])
async def test_a_removal_is_remembered_with_the_version_that_has_left(has_release):
    obj = environment()
    removal = promotion(action="Remove", phase=Phase.SUCCEEDED, started=NOW, finished=NOW)
    promotions = (with_status(each, application="payments") for each in (removal, promotion("waiting")))
    status = (await reconciled(deps_with(obj, *promotions, *[release()] * has_release), obj)).status
    assert [each.application for each in status.removed_targets] == ["payments"]
    assert [each.version for each in status.departures] == ["2.4.0" if has_release else None]


@pytest.mark.parametrize("namespace", [STACK, ROOT])
async def test_an_environment_from_which_another_promotes_is_in_use_but_no_baseline(namespace):
    obj = environment("integration", "Integration", namespace)
    status = (await reconciled(deps_with(obj, environment("test", "SystemTest", namespace)), obj)).status
    assert (status.in_use, "environment test" in (status.used_by or "")) == (namespace == STACK,) * 2


ADMISSION = {
    "all is well": ("UAT", AdmissionStatus(), ("True", "PoliciesEnforced")),
    "a forgery got through": ("UAT", AdmissionStatus(problems=("forged",)), ("False", "PoliciesNotEnforced")),
    "it could not be tested": ("UAT", AdmissionStatus(unknown=("no answer",)), ("False", "CannotEvaluate")),
    "below UAT": ("SystemTest", AdmissionStatus(problems=("forged",)), None),
}


@pytest.mark.parametrize(("tier", "result", "expected"), ADMISSION.values(), ids=ADMISSION)
async def test_what_an_environment_says_about_admission(tier, result, expected):
    obj = environment("test", tier)
    deps = deps_with(obj)
    deps.self_test.comparison = PolicyComparison(other_mutators=("injector",))
    deps.self_test.results[STACK] = {"probe": result}
    written = await reconciled(deps, obj)
    assert condition(written, "AdmissionEnforced") == expected
    if expected:
        assert ("injector" in find(written.status.conditions, "AdmissionEnforced").message) is (expected[0] == "True")


async def test_health_and_doubts_are_kept_only_for_the_applications_that_they_are_about():
    def health(target):
        fields = {name: getattr(target, name) for name in ("application", "namespace", "digest", "promotion_uid")}
        return TargetHealth(state="Crashing", since=NOW, **fields)

    unknown = tuple(UnknownTarget(application=each) for each in ("payments", "ledger"))
    healths = health(row()), health(row("books-local", "books"))
    obj = with_status(local(), targets=(row(),), health=healths, unknown_targets=unknown)
    status = (await reconciled(deps_with(obj), obj)).status
    assert (status.health, status.unknown_targets) == (healths[:1], unknown[1:])
    assert status.running == "payments-2.4.0 (Crashing), ledger: unknown"


@pytest.mark.parametrize(("deployed_by", "is_unknown"), [("9", True), ("uid-of-another-stack", False)])
async def test_a_new_environment_doubts_only_what_its_namesake_has_left_running(deployed_by, is_unknown):
    obj = environment("uat", "UAT", promotesFrom=[])
    hub = ArchivedHub(obj)
    await record(hub, 9)
    hub.clock.move_to(NOW)
    hub.deps.helm.put("payments-uat", revision(promotion_uid=deployed_by))
    doubts = (await reconciled(hub.deps, obj)).status.unknown_targets or ()
    assert [(each.application, each.last_started) for each in doubts] == ([("payments", "1.0.0")] if is_unknown else [])


COPIES = {
    "its namespace still belongs to the stack": ("old", {"stack": STACK}, (), True),
    "it belongs to another one": ("old", {"stack": "books"}, (), False),
    "it is gone": ("old", None, (), False),
    "it cannot be read": ("old", UnreachableError("no answer"), (), True),
    "its cluster is down": ("east/old", None, [cluster("False")], True),
    "its cluster was removed": ("east/old", {"stack": STACK}, (), False),
}


@pytest.mark.parametrize(("address", "namespace", "others", "is_named"), COPIES.values(), ids=COPIES)
async def test_a_copy_that_was_left_behind_is_named_as_long_as_it_may_exist(address, namespace, others, is_named):
    copy = row(address).with_fields(deployed_at=NOW.replace(day=1, hour=1))
    obj = with_status(local(), targets=(row(),), left_behind=(copy,))
    deps = deps_with(obj, *others)
    if isinstance(namespace, dict):
        deps.target.put_namespace(address, **namespace)
    elif namespace:
        deps.target.refused["get", "Namespace"] = namespace
    written = await reconciled(deps, obj)
    assert written.status.left_behind == ((copy,) if is_named else None)
    assert (condition(written, "LeftBehind") is not None) is is_named


WITHDRAWN = deployment_record("integration", withdrawn="a mistake")
UPSTREAM = {
    "the sign-off was withdrawn": (WITHDRAWN, {}, True),
    "it stands": (deployment_record("integration"), {}, False),
    "that of other contents": (WITHDRAWN.with_fields(digest=digest("other")), {}, False),
    "that in a former environment of the name": (WITHDRAWN.with_fields(environment_uid="uid-former"), {}, False),
    "that in an environment that is gone": (WITHDRAWN.with_fields(name="gone"), {}, False),
    "the release was deleted": (WITHDRAWN, {"release": "payments-2.3.1"}, False),
    "another release has its name now": (WITHDRAWN.with_fields(digest=digest("x")), {"digest": digest("x")}, False),
}


@pytest.mark.parametrize(("proof", "running", "is_withdrawn"), UPSTREAM.values(), ids=UPSTREAM)
def test_an_environment_says_if_what_runs_there_has_lost_a_proof(proof, running, is_withdrawn):
    obj = environment("test", "SystemTest")
    deps = deps_with(obj, environment("integration", "Integration"), release(passed=[proof]))
    effective = effective_environment(deps, obj)
    found = upstream_withdrawn_condition(deps, obj, effective, [row().with_fields(**running)])
    assert (found and (found.status, found.reason)) == (("True", "UpstreamResultWithdrawn") if is_withdrawn else None)
    if found:
        later = upstream_withdrawn_condition(deps, with_status(obj, conditions=(found,)), effective, [])
        assert (later.status, later.reason) == ("False", "UpstreamResultsValid")


def recorded(deps):
    return [each.spec.subject.kind for each in deps.hub.records()]


async def test_identities_are_recorded_and_shown_as_long_as_the_chart_has_any():
    identities = Identities(programs=("robot-*",))
    deps = deps_with(local(), persons=Persons(identities))
    written = await reconciled(deps, local())
    assert (written.status.identities, "Identities" in recorded(deps)) == (identities, True)
    deps.options = replace(deps.options, persons=Persons())
    assert (await reconciled(deps, written)).status.identities is None


SEALED = {
    "an edited baseline": (local(ROOT), True),
    "an upgrade alone": (with_status(local(ROOT), observed_generation=1), False),
    "other servers than before": (with_status(local(ROOT), observed_generation=1, metrics_servers=("old",)), True),
}


@pytest.mark.parametrize(("obj", "is_recorded"), SEALED.values(), ids=SEALED)
async def test_when_the_metrics_servers_are_recorded_for_the_first_time(obj, is_recorded):
    deps = deps_with(obj, metrics_servers=SERVERS, trust_roots={"public": "key"})
    written = await reconciled(deps, obj)
    assert ("MetricsServers" in recorded(deps), "TrustRoots" in recorded(deps)) == (is_recorded, True)
    assert deps.checked.git_servers_recorded
    if is_recorded:
        assert "metrics.example" in written.status.metrics_servers[0]
    else:
        await reconciled(deps, written)
        assert "MetricsServers" not in recorded(deps)


async def test_only_a_baseline_shows_the_servers():
    assert (await reconciled(deps_with(local(), metrics_servers=SERVERS), local())).status.metrics_servers is None


@pytest.mark.parametrize(
    ("obj", "options"),
    [
        (local(), {}),
        (local(), {"persons": Persons(Identities(programs=("a",)))}),
        (local(ROOT), {"metrics_servers": SERVERS}),
    ],
    ids=["status", "identities", "servers"],
)
async def test_nothing_is_written_on_top_of_what_was_not_read(obj, options):
    deps = deps_with(**options)
    outdated, current = deps.hub.put(obj), deps.hub.put(obj)
    with pytest.raises(ConflictError):
        await reconcile(deps, outdated)
    assert await deps.hub.get("Environment", obj.metadata.namespace, "local") == current
