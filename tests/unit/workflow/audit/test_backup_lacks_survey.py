"""What a restore finds missing on the new hub and in the targets."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit.backup.format import DIGEST_KEY, Backup, ChainRange
from lockflight.policy.audit.chain import genesis
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.audit.backup.lacks import lacking
from lockflight.workflow.audit.backup.store import BackupStore
from lockflight.workflow.audit.backup.survey import compare_restored, survey_targets
from tests.fakes.clusters import FakeClusters, OtherCluster
from tests.fakes.manifests import FakeKey, FakeManifests
from tests.unit.policy.builders import NOW, ROOT, STACK, meta, revision
from tests.unit.policy.retained import place, target, with_meta
from tests.unit.workflow.archived_hub import ArchivedHub


def manifest(kind: str, namespace: str = STACK, name: str = "main", **spec: Any) -> dict[str, Any]:
    return {"kind": kind, "metadata": meta(name, namespace, created="2026-01-01T00:00:00Z"), "spec": spec}


def backup_of(*objects: Any, **values: str) -> Backup:
    manifests = [each if isinstance(each, dict) else each.dump() for each in objects]
    return Backup("b", NOW, ROOT, {stack: ChainRange(1, genesis(stack)) for stack in (STACK, ROOT)}, manifests, values)


async def notes(hub: ArchivedHub, backup: Backup, *absent: str, **values: str) -> list[str]:
    store = BackupStore(hub.deps, FakeManifests(hub.cluster), hub.archive, FakeKey(), values)
    return [each.text for each in await lacking(store, backup, absent)]


@pytest.mark.parametrize(
    ("name", "now", "phrase"),
    [("identities", "b", "differs"), ("identities", None, "lacks identities"), (DIGEST_KEY, "b", "new approvals")],
)
async def test_other_values_of_the_chart_are_listed(name: str, now: str | None, phrase: str) -> None:
    (note,) = await notes(ArchivedHub(), backup_of(**{name: "a"}, same="a"), same="a", **({name: now} if now else {}))
    assert phrase in note


WITH_VALUES = place("uat", valuesFrom=[{"kind": "ConfigMap", "name": "login", "key": "uat.yaml"}])
ONLY_US = {"applications": {"payments": {"valuesFrom": [{"kind": "ConfigMap", "name": "login", "key": "us.yaml"}]}}}
IN_A_CLUSTER = manifest("Environment", tier="UAT", target={"clusters": ["eu", "us"]}, clusters={"us": ONLY_US})
SLACK = {"secretRef": {"name": "login"}}
SERVICE_NOW = {"type": "ServiceNow", "url": "https://tickets.example", "secretRef": {"name": "login"}}


@pytest.mark.parametrize(
    ("obj", "key", "if_unreadable"),
    [
        (WITH_VALUES.dump(), "uat.yaml", "lockflight-stack"),
        (IN_A_CLUSTER, "us.yaml", "lockflight-stack"),
        (manifest("Notifier", to={"slack": SLACK}), "url", "lockflight-stack"),
        (manifest("Notifier", to={"slack": SLACK | {"channel": "C0123456789"}}), "token", "lockflight-stack"),
        (manifest("Notifier", ROOT, to={"teams": SLACK}), "url", "notifications.secretNames"),
        (manifest("ChangeSystem", ROOT, **SERVICE_NOW), "password", "connector.secretNames"),
    ],
)
async def test_a_missing_or_unreadable_source_is_listed(obj: Any, key: str, if_unreadable: str) -> None:
    hub, backup, namespace = ArchivedHub(), backup_of(obj), obj["metadata"]["namespace"]
    kind = "ConfigMap" if obj["kind"] == "Environment" else "Secret"
    (note,) = await notes(hub, backup)
    assert f"{kind} {namespace}/login" in note
    assert (f"with the key {key}, which this hub lacks" in note) is (obj["kind"] != "ChangeSystem")
    hub.cluster.configs[kind, namespace, "login", key] = b""
    assert await notes(hub, backup) == []
    hub.cluster.refused["get", kind] = RefusedError("forbidden")
    assert if_unreadable in (await notes(hub, backup))[0]
    assert "which this hub lacks" in (await notes(hub, backup, namespace))[0]


async def test_baselines_and_unreadable_objects_need_nothing() -> None:
    assert await notes(ArchivedHub(), backup_of(with_meta(WITH_VALUES, namespace=ROOT), manifest("Notifier"))) == []


THERE, HERE = "east/payments-production", "payments-uat"
EAST = manifest("Cluster", ROOT, "east", mode="Pull")
RUNNING = [{"helm_release": "payments-app", "revision": 1}]
UAT = place("uat", target(1, namespace=HERE, revisions=RUNNING))
PRODUCTION = place("production", target(1, namespace=THERE, revisions=RUNNING), target={"cluster": "east"})


class Targets(ArchivedHub):
    """``stored`` has the revisions of each target namespace. Others cannot be read."""

    def __init__(self, stored: dict[str, Any]) -> None:
        super().__init__()
        self.stored, self.east, self.deps.helm = stored, OtherCluster(), self
        clusters = self.deps.clusters = FakeClusters(self.cluster)
        clusters.clusters["east"], clusters.agents = self.east, {"east"}
        self.cluster.put_namespace(THERE, stack=STACK, environment="production")

    async def revisions(self, namespace: str, _: None) -> Any:
        if namespace not in self.stored:
            raise UnreachableError("forbidden")
        return self.stored[namespace]


@pytest.mark.parametrize(
    ("stored", "absent", "is_lost", "problems"),
    [
        pytest.param({HERE: [revision()]}, (), False, 0, id="it still runs"),
        pytest.param({HERE: [revision(helm_release="ledger-app")]}, (), True, 0, id="it was lost with the hub"),
        pytest.param({}, (), False, 1, id="its namespace cannot be read"),
        pytest.param({}, (STACK,), False, 0, id="its stack is missing anyway"),
    ],
)
async def test_what_ran_on_the_hub_is_looked_for(stored: Any, absent: Any, is_lost: bool, problems: int) -> None:
    backup = backup_of(UAT, PRODUCTION, manifest("Environment"))
    survey = await survey_targets(Targets(stored).deps, backup, absent)
    assert (survey.lost, len(survey.problems)) == ({(STACK, "uat", "payments")} if is_lost else set(), problems)


async def test_other_clusters_are_searched_for_deployments_unless_they_do_not_answer() -> None:
    hub = Targets({THERE: [revision()]})
    backup = backup_of(EAST, manifest("Cluster", STACK, "east", mode="Pull"), manifest("Cluster", ROOT, mode="?"))
    assert (await survey_targets(hub.deps, backup, absent_stacks=())).revisions == {(STACK, "production"): [revision()]}
    hub.east.problem = "no answer"
    survey = await survey_targets(hub.deps, backup, absent_stacks=())
    assert (survey.problems, ["Cluster east was not asked" in each.text for each in survey.notes]) == ([], [True])


@pytest.mark.parametrize(("seconds", "problems"), [(57, 0), (60, 1)])
async def test_the_old_operator_has_a_minute_to_lose_its_lease(seconds: int, problems: int) -> None:
    hub = Targets({THERE: []})
    hub.east.holder = "operator-1"
    surveying = asyncio.ensure_future(survey_targets(hub.deps, backup_of(EAST), absent_stacks=()))
    for pause in (0, seconds):
        hub.clock.advance(timedelta(seconds=pause))
        for _ in range(5):
            await asyncio.sleep(0)
    hub.east.holder = ""
    hub.clock.advance(timedelta(seconds=3))
    assert len((await surveying).problems) == problems


@pytest.mark.parametrize(
    ("problem", "cluster", "compared"),
    [("", EAST, [[THERE]]), ("no answer", EAST, []), ("", manifest("Cluster", STACK, "east", mode="Pull"), [])],
    ids=["it answers", "it does not", "it is not the operator's"],
)
async def test_a_restored_trail_is_compared_if_all_its_clusters_answer(
    problem: str, cluster: Any, compared: Any
) -> None:
    hub = Targets({THERE: []})
    hub.east.problem = problem
    for stack in (STACK, ROOT):
        await hub.seal(stack=stack)
    unreadable = manifest("Environment"), manifest("Cluster", ROOT, mode="?")
    await compare_restored(hub.deps, backup_of(UAT, PRODUCTION, cluster, *unreadable))
    assert [each.facts["namespaces"] for each in hub.specs(AuditAction.COMPARED)] == compared
    assert not hub.specs(AuditAction.COMPARED, ROOT)


async def test_a_restored_trail_is_not_compared_while_one_of_several_clusters_is_silent() -> None:
    hub = Targets({THERE: []})
    await hub.seal()
    await compare_restored(hub.deps, backup_of(place("production", target={"clusters": ["east", "west"]}), EAST))
    assert not hub.specs(AuditAction.COMPARED)
