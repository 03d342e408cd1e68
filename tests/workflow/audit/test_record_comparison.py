"""The operator compares its records with what Helm deployed, so that auditors need not read Secrets."""

import asyncio
from collections.abc import Collection
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL
from lockflight.insight.audit.queries import Checked, Observed, period, statement
from lockflight.policy.audit.record_comparison import ActualState, compare, last_comparison
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.ports.errors import PortError, RefusedError, UnreachableError
from lockflight.workflow.audit.helm_comparison import FIRST_DEPLOYMENT_POLL, RecordComparer, keep_comparing_records
from lockflight.workflow.audit.trail import AuditTrail
from tests.trails import check_chain
from tests.waiting import until
from tests.workflow.promotions.test_waves import approved, regions
from tests.workflow.tickets import waiting_for_ticket
from tests.workflow.world import INTEGRATION, SMOKE, FakeWorld

TARGET = "payments-integration"


async def running() -> tuple[FakeWorld, RecordComparer]:
    """A world with one deployment."""
    fake = FakeWorld()
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    trail = fake.process.deps.audit
    assert isinstance(trail, AuditTrail)
    return fake, RecordComparer(fake.process.deps, trail)


async def test_the_result_is_sealed_after_deployments_and_every_day() -> None:
    fake, comparer = await running()
    await comparer.round()
    (record,) = fake.records(AuditAction.COMPARED)
    assert record.spec.facts["namespaces"] == [TARGET]
    assert (record.spec.facts["helmReleases"], "findings" in record.spec.facts) == (1, False)
    fake.clock.advance(timedelta(hours=23))
    await comparer.round()
    assert len(fake.records(AuditAction.COMPARED)) == 1
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    await comparer.round()
    assert len(fake.records(AuditAction.COMPARED)) == 2
    fake.clock.advance(timedelta(hours=25))
    await comparer.round()
    assert len(fake.records(AuditAction.COMPARED)) == 3


async def test_the_namespace_of_the_stack_itself_is_not_compared() -> None:
    fake, comparer = await running()
    fake.process.deps.store.put_namespace(TargetNamespace("payments", {STACK_LABEL: "payments"}))
    await comparer.round()
    (record,) = fake.records(AuditAction.COMPARED)
    assert record.spec.facts["namespaces"] == [TARGET]


async def test_manually_installed_releases_are_found_and_sealed() -> None:
    fake, comparer = await running()
    by_hand = Revision("payments-app", 2, HelmStatus.DEPLOYED, created_at=fake.clock.now())
    fake.helm.put(TARGET, by_hand)
    await comparer.round()
    found = last_comparison(fake.records())
    assert found is not None
    (finding,) = found.findings
    assert finding.flaw.value == "DeploymentWithoutRecord"
    assert "payments-app revision 2 was not made by Lockflight" in finding.message
    assert fake.metrics.of("audit_findings", stack="payments") == [1.0]


async def test_a_new_leader_with_nothing_to_do_writes_nothing() -> None:
    fake, comparer = await running()
    await comparer.round()
    await fake.restart()
    trail = fake.process.deps.audit
    assert isinstance(trail, AuditTrail)
    before = len(fake.records())
    await RecordComparer(fake.process.deps, trail).round()
    assert len(fake.records()) == before


OTHER = "payments-uat"
FORBIDDEN = RefusedError("secrets is forbidden")


def lose(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch, namespace: str, problem: PortError) -> None:
    """Let every request for Helm's storage in that namespace fail."""
    read = fake.helm.revisions

    async def revisions(
        name: str, application: str | None, *, fresh: bool = True, adopted: Collection[str] = ()
    ) -> tuple[Revision, ...]:
        if name == namespace:
            raise problem
        return await read(name, application, fresh=fresh, adopted=adopted)

    monkeypatch.setattr(fake.helm, "revisions", revisions)


def put_target(fake: FakeWorld, namespace: str) -> None:
    """Another target namespace of the stack."""
    labels = {STACK_LABEL: "payments", ENVIRONMENT_LABEL: "uat"}
    fake.process.deps.store.put_namespace(TargetNamespace(namespace, labels))


def as_auditor(fake: FakeWorld, *unread: str, ended: datetime | None = None, due: datetime | None = None) -> Checked:
    """What somebody finds who may not read Secrets."""
    observed = Observed(ActualState(unread=dict.fromkeys(unread or (TARGET, OTHER), "forbidden")))
    return check_chain("payments", fake.records(), observed, ended=ended, due=due)


async def test_a_namespace_that_cannot_be_read_is_named_and_the_others_are_compared(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fake, comparer = await running()
    put_target(fake, OTHER)
    fake.helm.put(TARGET, Revision("payments-app", 2, HelmStatus.DEPLOYED, created_at=fake.clock.now()))
    with monkeypatch.context() as lost:
        lose(fake, lost, OTHER, FORBIDDEN)
        await comparer.round()
        checked = as_auditor(fake)
        assert checked.namespaces == {TARGET}
        assert [finding.flaw.value for finding in checked.findings] == ["NotCompared", "DeploymentWithoutRecord"]
        assert (
            f"could not read Helm's storage in {OTHER}: secrets is forbidden. Install the chart lockflight-stack"
            in (checked.findings[0].message)
        )
        assert fake.metrics.of("audit_findings", stack="payments") == [2.0]
        fake.clock.advance(timedelta(hours=2))
        await comparer.round()
        assert len(fake.records(AuditAction.COMPARED)) == 1, "the same result is not recorded every hour"
    fake.clock.advance(timedelta(hours=2))
    await comparer.round()
    checked = as_auditor(fake)
    assert checked.namespaces == {TARGET, OTHER}
    assert [finding.flaw.value for finding in checked.findings] == ["DeploymentWithoutRecord"]


async def test_what_runs_in_another_cluster_is_complete_only_if_the_operator_compared_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fake, comparer = await running()
    put_target(fake, "prod/payments-uat")
    lose(fake, monkeypatch, "prod/payments-uat", UnreachableError("cluster prod does not answer"))
    await comparer.round()
    # An administrator can read everything on the hub, but nothing there.
    deployed = ActualState(namespaces=frozenset({TARGET}))
    found = check_chain("payments", fake.records(), Observed(deployed)).findings
    assert "prod/payments-uat: cluster prod does not answer. Check the cluster: lockflight clusters" in found[0].message


def verified(fake: FakeWorld) -> list[str]:
    """What ``audit verify`` finds in a stack whose targets are all in other clusters."""
    records = [record for record in fake.records() if record.spec.stack == fake.stack]
    checked = check_chain(fake.stack, records, Observed(ActualState()), due=fake.clock.now() - timedelta(hours=2))
    return [finding.message for finding in checked.findings]


async def test_the_first_deployment_to_each_other_cluster_is_compared_at_once(fake: FakeWorld) -> None:
    async def comparisons() -> int:
        fake.clock.advance(FIRST_DEPLOYMENT_POLL)
        await until(lambda: fake.clock.sleepers == 1)
        return len(fake.records(AuditAction.COMPARED))

    await regions(fake)
    loop = asyncio.create_task(keep_comparing_records(RecordComparer(fake.process.deps, fake.process.deps.audit)))
    assert await comparisons() == 0
    await approved(fake)
    assert (await comparisons(), verified(fake), await comparisons()) == (1, [], 1)
    loop.cancel()

    comparer = RecordComparer(fake.process.deps, fake.process.deps.audit)
    await fake.advance(days=1)
    await comparer.compare_first_deployments()
    assert last_comparison(fake.records()).up_to > fake.records(AuditAction.FINISHED)[-1].spec.sequence - 1
    await approved(fake, "1.1.0", strategy="HelmRollback")
    await comparer.compare_first_deployments()
    assert (len(fake.records(AuditAction.COMPARED)), verified(fake)) == (2, []), "later ones wait for their hour"


async def test_a_cluster_that_has_not_answered_since_a_restart_is_not_left_out(fake: FakeWorld) -> None:
    await regions(fake)
    await approved(fake)
    await fake.advance(days=1)
    fake.clusters.clusters["us"].problem = "connection refused"
    await fake.restart()
    fake.process.store.remove_namespace("us/payments-production")
    comparer = RecordComparer(fake.process.deps, fake.process.deps.audit)
    await comparer.compare_first_deployments()
    assert fake.records(AuditAction.COMPARED) == []
    await comparer.round()
    (finding,) = verified(fake)
    assert "us/payments-production: its cluster has not answered yet" in finding


async def test_a_period_is_complete_after_a_comparison_that_was_made_after_its_end() -> None:
    fake, comparer = await running()
    await comparer.round()
    end = fake.clock.now() + timedelta(hours=3)
    (finding,) = as_auditor(fake, TARGET, ended=end).findings
    assert "was before the period ended: it compares every day, so try again tomorrow" in finding.message
    fake.clock.advance(timedelta(days=1))
    await comparer.round()
    assert as_auditor(fake, TARGET, ended=end).findings == ()


async def test_a_deployment_is_compared_soon_and_until_then_a_period_can_end_before_it() -> None:
    fake, comparer = await running()
    await comparer.round()
    compared = fake.clock.now()
    fake.clock.advance(timedelta(minutes=5))
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    (finding,) = as_auditor(fake, TARGET).findings
    assert f"end the period before it, with --to {compared:%Y-%m-%dT%H:%M:%SZ}" in finding.message
    assert as_auditor(fake, TARGET, ended=compared).findings == ()
    now = fake.clock.now()
    assert as_auditor(fake, TARGET, due=now - timedelta(hours=2)).findings == (), "the operator has time until then"
    (overdue,) = as_auditor(fake, TARGET, due=now + timedelta(hours=1)).findings
    assert (overdue.record, "--to" in overdue.message) == (finding.record, False), "audit verify has no such option"


async def test_the_advised_end_of_a_period_is_before_what_the_comparison_left_out() -> None:
    fake, comparer = await running()
    await comparer.round()
    fake.clock.advance(timedelta(minutes=5))
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    fake.clock.advance(timedelta(minutes=5))
    # As if the operator had compared now, up to the same record as before.
    sealed = replace(last_comparison(fake.records()), at=fake.clock.now())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("lockflight.policy.audit.record_comparison._sealed", lambda _: sealed)
        (finding,) = as_auditor(fake, TARGET).findings
        advised = datetime.fromisoformat(finding.message.rpartition("--to ")[2])
        assert as_auditor(fake, TARGET, ended=advised).findings == ()


async def test_a_namespace_that_is_newer_than_the_comparison_is_not_called_complete() -> None:
    fake, comparer = await running()
    await comparer.round()
    (finding,) = as_auditor(fake, TARGET, OTHER).findings
    assert f"{OTHER} was not in the stack yet" in finding.message


async def test_a_manual_deployment_is_remembered_after_helm_has_forgotten_it() -> None:
    fake, comparer = await running()
    begin = fake.clock.now()
    with pytest.MonkeyPatch.context() as storage:
        by_hand = Revision("payments-app", 2, HelmStatus.DEPLOYED, created_at=begin)
        kept = await fake.helm.revisions(TARGET, None)

        async def revisions(*_: object, **__: object) -> tuple[Revision, ...]:
            return (*kept, by_hand)

        storage.setattr(fake.helm, "revisions", revisions)
        await comparer.round()
    fake.clock.advance(timedelta(days=2))
    await comparer.round()
    checked = as_auditor(fake, TARGET)
    assert checked.findings == ()
    end = begin + timedelta(days=1)
    found = period({"payments": fake.records()}, [checked], begin - timedelta(days=1), end, unreadable=())
    assert [finding.flaw.value for finding in found.findings] == ["DeploymentWithoutRecord"]
    assert "NOT shown to be complete" in statement((), found, begin, end, None)


async def test_nothing_is_complete_without_any_namespace_to_compare() -> None:
    fake, _ = await running()
    (finding,) = check_chain("payments", fake.records(), Observed(ActualState())).findings
    assert finding.message == "no namespace belongs to payments, so nothing was compared with Helm's storage"


async def test_a_ticket_may_be_read_again_and_replaced_but_not_become_another_one(fake: FakeWorld) -> None:
    def findings() -> list[str]:
        records = [record for record in fake.records() if record.spec.stack == fake.stack]
        change = ChangeRequest.model_validate(raw)
        return [finding.message for finding in compare(records, ActualState(changes=[change]))]

    connector = await waiting_for_ticket(fake)
    await connector.approve()
    raw = await fake.raw("ChangeRequest", "chg-1")
    assert findings() == []
    await fake.edit("ChangeRequest", "chg-1", title="another title")
    await fake.settle()
    await connector.open()
    raw = await fake.raw("ChangeRequest", "chg-1")
    assert findings() == []
    raw["status"]["tickets"][0]["number"] = "CHG9"
    assert {message.split()[-1] for message in findings()} == {"number", "relayedFrom"}
    del raw["status"]["tickets"][0]
    assert findings() == []


async def test_a_restart_does_not_end_the_alert_about_findings() -> None:
    fake, comparer = await running()
    fake.helm.put(TARGET, Revision("payments-app", 2, HelmStatus.DEPLOYED, created_at=fake.clock.now()))
    await comparer.round()
    await fake.restart()
    trail = fake.process.deps.audit
    assert isinstance(trail, AuditTrail)
    await RecordComparer(fake.process.deps, trail).recall()
    assert fake.metrics.of("audit_findings", stack="payments") == [1.0, 1.0]


async def _flaws(fake: FakeWorld, comparer: RecordComparer) -> list[str]:
    await fake.advance(hours=1)
    await comparer.compare("payments")
    return [finding.flaw.value for finding in last_comparison(fake.records()).findings]


@pytest.mark.parametrize(
    ("by_hand", "flaw"), [("rollback", "DeploymentWithoutRecord"), ("uninstall", "RecordWithoutDeployment")]
)
async def test_helm_by_hand_is_found_after_revisions_have_begun_anew(by_hand: str, flaw: str) -> None:
    fake, comparer = await running()
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    await fake.promote("payments-1.1.0", "integration", name="remove", action="Remove")
    await fake.settle()
    await fake.promote(await fake.release("2.0.0"), "integration")
    await fake.settle()
    assert await _flaws(fake, comparer) == []
    if by_hand == "rollback":
        # Helm copies the labels of the revision to which it returns.
        (first,) = await fake.helm.revisions(TARGET, None)
        fake.helm.put(TARGET, replace(first, revision=2, created_at=fake.clock.now()))
    else:
        await fake.uninstalled_by_hand()
    assert await _flaws(fake, comparer) == [flaw]
