"""The admission self-test."""

import asyncio
from datetime import timedelta

import pytest

from lockflight.admission.shipped import installed
from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.policy.common.request import Request
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.selftest import policy_digests, static_policies
from lockflight.ports.errors import GoneError, PortError, RefusedError, UnreachableError
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.targets.access import selftest
from tests.fakes import FakeAdmission, FakeClock
from tests.unit.policy.builders import asking, environment, promotion
from tests.unit.workflow.deps import make_deps
from tests.workflow.world import PRODUCTION, ROOT, UAT, FakeWorld

SIGN_OFFS = "lockflight-people-promotions-signoffs"
APPROVALS = "lockflight-people-changerequests-approvals"
FOUR_EYES = "lockflight-four-eyes"
GUARD = "lockflight-guard"

BOUND = {"lockflight.dev/stack": "payments", "lockflight.dev/environment": "production"}


async def test_the_self_test_forges_the_objects_of_the_promotion(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    fake.admission.forged.clear()
    fake.admission.listed = 0
    fake.clock.advance(timedelta(seconds=2))
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    tried = [(f.policy, f.kind, f.namespace, f.name) for f in fake.admission.forged]
    once = [
        (SIGN_OFFS, "Promotion", "payments", promotion),
        (APPROVALS, "ChangeRequest", "payments", "chg-1"),
        (GUARD, "ConfigMap", "payments-production", ""),
    ]
    assert (tried[:3], sorted(tried[3:])) == (once, sorted(once)), "before Helm's action, and after it"
    assert fake.admission.listed == 2


@pytest.mark.parametrize("policy", [SIGN_OFFS, APPROVALS, GUARD])
async def test_an_accepted_forgery_prevents_the_deployment(fake: FakeWorld, policy: str) -> None:
    promotion = await fake.approved()
    fake.admission.let_through.add(policy)
    await fake.settle()
    assert fake.helm.calls == []
    assert await fake.gate(promotion, "Admission") == "PoliciesNotEnforced"
    assert await fake.uses("chg-1") == []


@pytest.mark.parametrize(
    "problem",
    [RefusedError("promotions is forbidden: no RBAC"), GoneError("not found"), UnreachableError("no answer")],
)
async def test_a_forged_request_that_no_policy_refused_is_a_failure(fake: FakeWorld, problem: PortError) -> None:
    promotion = await fake.approved()
    fake.admission.problem = problem
    fake.clock.advance(timedelta(seconds=2))
    await fake.settle()
    assert fake.helm.calls == []
    assert await fake.gate(promotion, "Admission") == "CannotEvaluate"


async def test_environments_below_uat_are_not_tested(fake: FakeWorld) -> None:
    await fake.environment("integration", {"tier": "Integration", "autoPromote": False})
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    assert (fake.admission.forged, fake.admission.listed) == ([], 0)


async def test_environments_show_the_result_of_the_self_test(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await fake.settle()
    fake.admission.let_through.add(FOUR_EYES)
    assert await selftest.check_everything(fake.process.deps)
    fake.process.listen()
    await fake.settle()
    rows = (await fake.status("Environment", "uat"))["conditions"]
    said = next(row for row in rows if row["type"] == "AdmissionEnforced")
    assert (said["status"], said["reason"]) == ("False", "PoliciesNotEnforced")
    assert FOUR_EYES in said["message"]


async def test_a_round_costs_one_listing_and_a_probe_for_each_guarded_stack_and_namespace(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await fake.environment("production", PRODUCTION)
    await fake.environment("integration", {"tier": "Integration"})
    await fake.settle()
    fake.admission.forged.clear()
    fake.admission.listed = 0
    fake.clock.advance(timedelta(minutes=1))
    await selftest.check_everything(fake.process.deps)
    assert fake.admission.listed == 1
    assert [(f.policy, f.namespace, f.user) for f in fake.admission.forged] == [
        (FOUR_EYES, "payments", None),
        (GUARD, "payments-production", "lockflight:probe"),
        (GUARD, "payments-uat", "lockflight:probe"),
    ]


async def _probed(world: FakeWorld) -> list[str]:
    """The namespaces whose guard the round tried."""
    await world.settle()
    world.admission.forged.clear()
    await selftest.check_everything(world.process.deps)
    return [f.namespace for f in world.admission.forged if f.policy == GUARD]


async def test_a_namespace_without_labels_is_tested_while_in_use(fake: FakeWorld) -> None:
    await fake.approved()
    await fake.settle()
    fake.cluster.namespaces["payments-production"] = TargetNamespace("payments-production", {})
    assert await _probed(fake) == ["payments-production"]


@pytest.mark.parametrize(
    "namespace",
    [
        TargetNamespace("payments-production", {**BOUND, "lockflight.dev/guard": "Audit"}),
        TargetNamespace("payments-production", BOUND, terminating=True),
    ],
)
async def test_audited_and_terminating_namespaces_are_not_tested(fake: FakeWorld, namespace: TargetNamespace) -> None:
    await fake.environment("production", PRODUCTION)
    fake.cluster.namespaces["payments-production"] = namespace
    assert await _probed(fake) == []


async def test_a_guard_that_fails_in_one_namespace_closes_the_stack_within_a_minute(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.settle()
    fake.admission.let_through.add(GUARD)
    assert timedelta(minutes=1) >= selftest.INTERVAL
    assert await selftest.check_everything(fake.process.deps)
    (said,) = (await selftest.last_or_first_result(fake.process.deps, "payments")).problems
    assert said == "a forged ConfigMap in payments-production was let through, not refused by policy lockflight-guard"


async def test_promotions_that_start_together_share_a_comparison(fake: FakeWorld) -> None:
    deps = fake.process.deps
    await asyncio.gather(*(selftest.last_or_first_result(deps, f"stack-{n}") for n in range(5)))
    assert fake.admission.listed == 1
    fake.clock.advance(timedelta(seconds=2))
    await selftest.last_or_first_result(deps, "stack-6")
    assert fake.admission.listed == 2


async def test_missing_and_restored_policies_are_noticed() -> None:
    admission = FakeAdmission()
    admission.objects = list(installed("system:serviceaccount:lockflight-system:lockflight"))
    clock = FakeClock()
    deps = make_deps(admission=admission, clock=clock, options=Options(root_namespace=ROOT, policies=installed))
    deps.store.put(environment(namespace="payments"))
    assert (await selftest.last_or_first_result(deps, "payments")).problems == ()
    gone = admission.objects.pop()
    clock.advance(timedelta(minutes=1))
    await selftest.check_everything(deps)
    assert (await selftest.last_or_first_result(deps, "payments")).problems == (
        f"{gone['kind']} {gone['metadata']['name']} is missing",
    )
    admission.objects.append(gone)
    clock.advance(timedelta(minutes=1))
    assert await selftest.check_everything(deps)
    assert (await selftest.last_or_first_result(deps, "payments")).problems == ()


async def test_policies_from_files_are_asked_for_only_if_the_api_lacks_some() -> None:
    admission = FakeAdmission()
    account = await admission.account()
    admission.static = static_policies(policy_digests(installed(account), stamps=True))
    deps = make_deps(admission=admission, options=Options(root_namespace=ROOT, policies=installed))
    assert (await selftest.last_or_first_result(deps, "payments")).problems == ()
    assert admission.asked_for_files == 1
    admission.objects = list(installed(account))
    deps.self_test.compared_at = None
    await selftest.check_everything(deps)
    assert admission.asked_for_files == 1


async def test_a_modified_policy_is_recorded_once(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await fake.settle()
    deps = fake.process.deps

    async def sealed() -> list[tuple[str, str]]:
        records = [r for r in await fake.cluster.list("AuditRecord", ROOT) if isinstance(r, AuditRecord)]
        tampered = [r.spec for r in records if r.spec.action is AuditAction.POLICY_TAMPERED]
        return [(spec.stack, str(spec.facts["problem"])) for spec in tampered]

    fake.admission.let_through.add(FOUR_EYES)
    for _ in range(3):
        fake.clock.advance(timedelta(minutes=1))
        await selftest.check_everything(deps)
    ((stack, problem),) = await sealed()
    assert stack == "payments"
    assert FOUR_EYES in problem
    fake.admission.let_through.clear()
    await selftest.check_everything(deps)
    fake.admission.let_through.add(FOUR_EYES)
    fake.clock.advance(timedelta(minutes=1))
    await selftest.check_everything(deps)
    assert len(await sealed()) == 2


def _forged(world: FakeWorld) -> list[str]:
    return [f.policy for f in world.admission.forged if f.name]


@pytest.mark.parametrize(
    ("seconds", "change", "repeated"),
    [(1, "", False), (11, "", True), (1, "policy", True), (1, "crd", True)],
)
async def test_a_forged_approval_counts_for_ten_seconds_while_nothing_changes(
    fake: FakeWorld, seconds: int, change: str, repeated: bool
) -> None:
    deps, admission = fake.process.deps, fake.admission
    admission.objects = [{"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "other"}, "spec": {}}]
    gate_inputs = [asking(Request.of(promotion(name))) for name in ("one", "two", "three")]
    # The versions are only read once there is a result that could be reused.
    for gate_input in gate_inputs[:2]:
        await selftest.check_promotion(deps, gate_input)
    assert _forged(fake) == [SIGN_OFFS, SIGN_OFFS]
    if change == "policy":
        admission.objects = []
    if change == "crd":
        admission.crds = "2"
    fake.clock.advance(timedelta(seconds=seconds))
    assert await selftest.check_promotion(deps, gate_inputs[2]) == selftest.AdmissionStatus()
    assert len(_forged(fake)) == (3 if repeated else 2)


async def test_a_forged_approval_that_was_let_through_is_tried_again_for_everybody(fake: FakeWorld) -> None:
    deps = fake.process.deps
    fake.admission.let_through.add(SIGN_OFFS)
    for name in ("one", "two", "three"):
        found = await selftest.check_promotion(deps, asking(Request.of(promotion(name))))
        assert SIGN_OFFS in found.problems[0]
    assert len(_forged(fake)) == 3


async def test_stacks_are_tested_in_turn_and_all_together_after_a_policy_change() -> None:
    clock, admission = FakeClock(), FakeAdmission()
    deps = make_deps(admission=admission, clock=clock)
    for number in range(50):
        deps.store.put(environment("uat", "UAT", f"stack-{number}"))
    changed = asyncio.Event()
    testing = asyncio.create_task(selftest.check_forever(deps, changed, lambda _: None))
    await _rest()
    assert len(admission.forged) == 50
    for minute in range(1, 6):
        for _ in range(60):
            clock.advance(timedelta(seconds=1))
            await _rest()
        assert len(admission.forged) <= 50 + 20 * minute
    assert {f.namespace for f in admission.forged[50:]} == {f"stack-{n}" for n in range(50)}
    deps.self_test.suspects.add("stack-49")
    admission.forged.clear()
    for _ in range(70):
        clock.advance(timedelta(seconds=1))
        await _rest()
    assert "stack-49" in {f.namespace for f in admission.forged}
    admission.forged.clear()
    changed.set()
    await _rest()
    clock.advance(timedelta(seconds=1))
    await _rest()
    assert len(admission.forged) >= 50
    testing.cancel()


async def test_the_other_stacks_are_still_tested_while_one_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, admission = FakeClock(), FakeAdmission()
    deps, refused_by = make_deps(admission=admission, clock=clock), admission.refused_by
    stacks = {f"stack-{number}" for number in range(10)}
    for stack in stacks:
        deps.store.put(environment("uat", "UAT", stack))

    async def with_one_gap(forgery):
        policies = await refused_by(forgery)
        return () if forgery.namespace == "stack-3" else policies

    monkeypatch.setattr(admission, "refused_by", with_one_gap)
    testing = asyncio.create_task(selftest.check_forever(deps, asyncio.Event(), lambda _: None))
    await _rest()
    admission.forged.clear()
    for _ in range(60):
        clock.advance(timedelta(seconds=1))
        await _rest()
    testing.cancel()
    assert {forgery.namespace for forgery in admission.forged} == stacks


async def _rest() -> None:
    for _ in range(400):
        await asyncio.sleep(0)


async def test_concurrent_requests_for_a_stack_share_one_test(fake: FakeWorld) -> None:
    deps = fake.process.deps
    await asyncio.gather(*(selftest.last_or_first_result(deps, "payments") for _ in range(100)))
    assert len(fake.admission.forged) == 1
