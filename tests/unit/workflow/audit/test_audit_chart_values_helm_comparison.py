"""The records that the operator writes by itself: the values of its chart, and comparisons with Helm's storage."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.git_servers import GitServerEntry
from lockflight.policy.audit.chain import Head
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.ports.audit import Span
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.workflow.audit.helm_comparison import ROUND, RecordComparer, is_due, keep_comparing_records
from lockflight.workflow.rules import chart_values
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.state import CheckedInputs
from tests.unit.policy.builders import NOW, ROOT, STACK, digest, hours, revision
from tests.unit.policy.retained import place, target
from tests.unit.workflow.archived_hub import ArchivedHub, after_first_call, entry

GIT = GitServerEntry(host="git.example", type="GitHub", secret_name="login")
METRICS = MetricsServer(name="main", url="https://metrics.example")


async def start_with(hub: ArchivedHub, *, may_be_first: bool = False, **values: Any) -> None:
    hub.deps.options, hub.deps.checked = Options(**values), CheckedInputs()
    for _ in range(2):
        await chart_values.seal_identities(hub.deps)
        await chart_values.seal_git_servers(hub.deps)
        await chart_values.seal_trust_roots(hub.deps)
        await chart_values.seal_metrics_servers(hub.deps, may_be_first=may_be_first)


async def test_values_of_the_chart_are_recorded_when_they_change() -> None:
    hub = ArchivedHub()
    values = {"git_servers": (GIT,), "trust_roots": {"company": "{}"}, "metrics_servers": (METRICS,)}
    await start_with(hub, may_be_first=True)
    assert not hub.specs(stack=ROOT)
    await start_with(hub, **values)
    assert len(hub.specs(stack=ROOT)) == 2, "an upgrade alone records no metrics servers"
    await chart_values.seal_metrics_servers(hub.deps)
    git, roots, metrics = (each.facts["spec"] for each in hub.specs(stack=ROOT))
    assert (git, metrics) == ({"servers": ["git.example GitHub"]}, {"servers": ["main https://metrics.example"]})
    assert roots["company"].startswith("sha256:")

    hub.cluster.refused["get", "AuditRecord"] = UnreachableError("unchanged values need no record")
    await start_with(hub, **values)
    hub.cluster.refused.clear()
    await start_with(hub)
    assert [each.facts["spec"] for each in hub.specs(stack=ROOT)[3:]] == [{}, {}, {}]


def test_the_approvals_of_a_baseline_cover_the_servers_of_the_chart() -> None:
    with_server, without = (ArchivedHub(git_servers=each).deps for each in ((GIT,), ()))
    assert chart_values.with_chart_values(with_server, place("uat")).status.git_servers == ("git.example GitHub",)
    assert chart_values.with_chart_values(without, place("uat")).status.git_servers is None


@pytest.mark.parametrize(
    ("age", "fields", "expected"),
    [
        pytest.param(0, {"compared_at": None}, True, id="never compared"),
        pytest.param(0, {"has_first_deployment": True}, True, id="a first deployment"),
        pytest.param(0.99, {"compared_up_to": 4}, False, id="new records within the hour"),
        pytest.param(1, {"compared_up_to": 4}, True, id="new records after an hour"),
        pytest.param(23.99, {}, False, id="none within the day"),
        pytest.param(24, {}, True, id="none for a day"),
    ],
)
def test_when_a_comparison_is_due(age: float, fields: dict[str, Any], expected: bool) -> None:
    span = Span(1, Head(5, digest("head")), None, compared_at=NOW - hours(age), compared_up_to=5)
    assert is_due(replace(span, **fields), NOW) is expected


class Comparing(ArchivedHub):
    """``stored`` has the revisions of each target namespace, or why they cannot be read."""

    def __init__(self, *objects: Any, **stored: Any) -> None:
        super().__init__(*objects)
        self.stored, self.reads = stored, 0
        self.deps.helm = self
        self.add_namespace(STACK)
        for name in stored:
            self.add_namespace(name, environment=name)
        self.comparer = RecordComparer(self.deps, self.trail)

    def add_namespace(self, name: str, **labels: str) -> None:
        self.cluster.put_namespace(name, stack=STACK, **labels)
        self.deps.store.put_namespace(self.cluster.namespaces[name])

    async def revisions(self, namespace: str, _: None) -> Any:
        self.reads += 1
        if isinstance(self.stored[namespace], Exception):
            raise self.stored[namespace]
        return self.stored[namespace]

    def results(self) -> list[tuple[list[str], list[str], int]]:
        """Of each recorded comparison: what was read, what was not, and the number of findings."""
        facts = [each.facts for each in self.specs(AuditAction.COMPARED)]
        unread = [[row["namespace"] for row in each.get("notCompared", ())] for each in facts]
        return [(f.get("namespaces", []), u, len(f.get("findings", ()))) for f, u in zip(facts, unread, strict=True)]


UNRECORDED = [revision(created_at=NOW + hours(1))]


async def test_stacks_are_compared_when_due_but_not_right_after_the_start() -> None:
    hub = Comparing(uat=[])
    await hub.seal()
    await hub.seal(stack=ROOT)
    await hub.run_for(keep_comparing_records(hub.comparer), ROUND - timedelta(seconds=1))
    assert not hub.reads
    await hub.run_for(keep_comparing_records(hub.comparer), ROUND, ROUND)
    assert (hub.results(), hub.reads, hub.actions(ROOT)) == ([(["uat"], [], 0)], 1, ["Started"])


@pytest.mark.parametrize(
    ("first", "second", "result"),
    [
        pytest.param(UNRECORDED, UNRECORDED, (["uat"], [], 1), id="seen twice"),
        pytest.param(UNRECORDED, [], (["uat"], [], 0), id="gone at the second look"),
        pytest.param(UNRECORDED, [revision(2, created_at=NOW + hours(1))], (["uat"], [], 0), id="another one"),
        pytest.param(UNRECORDED, UnreachableError("no answer"), ([], ["uat"], 0), id="read only once"),
        pytest.param([revision()], [revision()], (["uat"], [], 1), id="without a time, it counts as new"),
        pytest.param(*[[revision(created_at=NOW - hours(1))]] * 2, (["uat"], [], 0), id="older than the trail"),
    ],
)
async def test_only_a_difference_that_is_seen_twice_is_a_finding(first: Any, second: Any, result: Any) -> None:
    hub = Comparing(uat=first)
    await hub.seal()
    hub.clock.advance(hours(2))
    after_first_call(hub, "revisions", lambda: hub.stored.update(uat=second))
    await hub.comparer.round()
    assert hub.results() == [result]
    assert hub.gauge("audit_findings") == len(result[1]) + result[2]


async def test_a_namespace_that_answers_only_the_second_time_was_not_compared() -> None:
    hub = Comparing(production=UNRECORDED, uat=[])
    await hub.seal()
    hub.stored["production"], hub.stored["uat"] = UnreachableError("no answer"), UNRECORDED
    answer = hub.revisions

    async def recovering(namespace: str, application: None) -> Any:
        if namespace == "uat":
            hub.stored["production"] = []
        return await answer(namespace, application)

    hub.revisions = recovering
    await hub.comparer.round()
    assert hub.results() == [(["uat"], ["production"], 1)]


async def test_an_unread_namespace_is_tried_every_hour_also_after_a_restart_and_only_news_is_recorded() -> None:
    hub = Comparing(uat=RefusedError("forbidden"))
    await hub.seal()
    await hub.comparer.round()
    assert "lockflight-stack" in hub.specs()[-1].facts["notCompared"][0]["problem"]
    hub.comparer = RecordComparer(hub.deps, hub.trail)
    hub.deps.metrics.values.clear()
    for pause, reads in ((0.5, 1), (0.5, 2), (0.5, 2), (0.5, 3)):
        hub.clock.advance(hours(pause))
        await hub.comparer.round()
        assert (hub.reads, hub.gauge("audit_findings"), len(hub.results())) == (reads, 1, 1)
    hub.clock.advance(hours(22))
    await hub.comparer.round()
    hub.stored["uat"] = []
    for _ in range(2):
        hub.clock.advance(hours(1))
        await hub.comparer.round()
    assert (hub.results(), hub.reads) == ([([], ["uat"], 0), ([], ["uat"], 0), (["uat"], [], 0)], 5)


async def test_a_cluster_of_a_later_wave_that_has_not_answered_is_named() -> None:
    rows = [target(1, namespace=name) for name in ("east/payments-uat", "west/payments-uat", "former/payments-uat")]
    waves = {"clusters": ["east", "west"]}
    hub = Comparing(place("uat", *rows, target=waves), place("integration", target(1, namespace="here")))
    await hub.seal()
    await hub.comparer.round()
    assert hub.results() == [([], ["east/payments-uat", "west/payments-uat"], 0)]


async def test_a_first_deployment_to_another_cluster_is_compared_once_that_has_answered() -> None:
    there = "east/payments-uat"
    hub = Comparing(place("uat", target(1, namespace=there), target={"cluster": "east"}))
    await hub.seal()
    await hub.comparer.round()
    assert hub.results() == [([], [there], 0)]
    assert "lockflight clusters" in hub.specs()[-1].facts["notCompared"][0]["problem"]
    await hub.trail.seal(STACK, entry(AuditAction.FINISHED, namespace=there, phase="Succeeded"))
    hub.clock.advance(hours(0.1))
    await hub.comparer.compare_first_deployments()
    assert len(hub.results()) == 1

    hub.stored[there] = []
    hub.add_namespace(there, environment="uat")
    hub.cluster.problems.append(UnreachableError("no answer"))
    await hub.run_for(keep_comparing_records(hub.comparer), hours(0.01))
    assert hub.reads == 1, "after a failure, it is left to the next round"
    await hub.comparer.round()
    await hub.comparer.compare_first_deployments()
    assert (hub.results()[1:], hub.reads) == ([([there], [], 0)], 2)
