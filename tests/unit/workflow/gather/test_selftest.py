"""The admission self-test of the hub: what is tried, when, and what a result says."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any

from lockflight.api.common import Tier, condition
from lockflight.policy.targets.access.selftest import NO_FILES, AdmissionStatus, StaticPolicies
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.targets.access import selftest
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import PRODUCTION, TARGET, Installation, cases, failing, row, showing

POLICY = {"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "lockflight-guard"}, "spec": {}}
PASSED, DOWN = AdmissionStatus(), UnreachableError("no answer")


def hub(*objects: Any, **options: Any) -> Installation:
    site = Installation(*(objects or [PRODUCTION]), policies=lambda _: [POLICY], **options)
    site.admission.objects = [POLICY]
    return site


def gauges(site: Installation) -> tuple[float, ...]:
    failures = (site.metrics.of("self_test_failures", half=half)[-1] for half in ("compare", "probe"))
    return (*failures, site.metrics.of("other_mutators")[-1])


@cases(
    "tier, guarded, namespace, is_tried",
    {
        "production": ("Production", Tier, {}, True),
        "UAT": ("UAT", Tier, {}, True),
        "below UAT": ("SystemTest", Tier, {}, False),
        "a tier that the installation does not guard": ("UAT", [Tier.PRODUCTION], {}, False),
        "the guard only reports": ("Production", Tier, {"guard": "Audit"}, False),
        "terminating": ("Production", Tier, {"terminating": True}, False),
        "in another cluster": ("Production", Tier, {"name": f"eu/{TARGET}"}, False),
    },
)
def test_a_guarded_namespace_is_tried(tier: str, guarded: Any, namespace: dict[str, Any], is_tried: bool) -> None:
    environment = b.environment(tier=tier)
    site = hub(environment, guarded=frozenset(guarded))
    s = b.world(environment=environment, namespace=site.namespace(**namespace))
    for forgeries in (selftest.guard_forgeries(site.deps, b.STACK), selftest.target_forgeries(site.deps, s)):
        assert [each.namespace for each in forgeries] == ([TARGET] if is_tried else [])


def test_a_namespace_in_which_something_runs_is_tried_even_without_its_labels() -> None:
    site = hub(showing(row(), row(namespace="deleted", application="cards")))
    site.namespace(stack="", environment="")
    site.namespace("payments-local", environment="local")
    assert [each.namespace for each in selftest.guard_forgeries(site.deps, b.STACK)] == [TARGET]
    assert selftest.target_forgeries(site.deps, b.world(namespace=None)) == ()
    assert selftest.target_forgeries(site.deps, b.world(effective=None)) == ()


async def test_a_new_stack_is_tested_once_and_nothing_is_known_before() -> None:
    site = hub()
    site.admission.let_through = {selftest.FOUR_EYES}
    assert selftest.last_result(site.deps, b.STACK) is None
    results = [await selftest.last_or_first_result(site.deps, b.STACK) for _ in range(2)]
    assert (results[0], len(site.admission.forged)) == (results[1], 1)
    assert "let through" in results[0].problems[0]
    assert selftest.last_result(site.deps, "other") is None


async def test_policies_that_could_never_be_compared_are_unknown_and_no_tampering() -> None:
    site = hub()
    site.admission.problem = DOWN
    assert await selftest.check_everything(site.deps) == {b.STACK}
    result = selftest.last_result(site.deps, b.STACK)
    assert result is not None
    assert (result.problems, len(result.unknown), gauges(site), site.cluster.records()) == ((), 2, (1, 1, 0), [])


async def test_tampering_is_counted_and_recorded_once_for_as_long_as_it_lasts() -> None:
    site = hub()
    site.namespace()
    for is_broken, records in ((False, 0), (True, 2), (True, 2), (False, 2), (True, 4)):
        site.admission.objects = [{**POLICY, "spec": {"edited": True}}] if is_broken else [POLICY]
        site.admission.let_through = {selftest.GUARD} if is_broken else set()
        site.clock.advance(timedelta(seconds=2))
        await selftest.check_everything(site.deps)
        assert (gauges(site), len(site.cluster.records())) == ((is_broken, is_broken, 0), records)
    assert {each.spec.stack for each in site.cluster.records()} == {b.ROOT, b.STACK}


async def test_the_failure_of_a_namespace_or_stack_that_is_gone_is_forgotten() -> None:
    site = hub()
    site.namespace()
    site.admission.let_through = {selftest.GUARD}
    await selftest.check_everything(site.deps)
    site.store.remove_namespace(TARGET)
    await selftest.check_everything(site.deps)
    assert selftest.last_result(site.deps, b.STACK) == PASSED
    site.delete(PRODUCTION)
    await selftest.check_everything(site.deps)
    assert selftest.last_result(site.deps, b.STACK) is None


def enforced(holds: bool, name: str = "uat", tier: str = "UAT") -> Any:
    shown = condition("AdmissionEnforced", holds, "Tested", "", generation=1, now=b.NOW)
    return showing(environment=b.environment(name, tier), conditions=[shown])


@cases(
    "environments, let_through, wakes",
    {
        "its status says the same": ([enforced(True), b.FIVE[0]], set(), False),
        "its status shows a failure": ([enforced(False), enforced(True, "production", "Production")], set(), True),
        "its status shows nothing": ([b.FIVE[3]], set(), True),
        "the test fails": ([enforced(True)], {selftest.FOUR_EYES}, True),
        "no gate asks for it": ([b.FIVE[2]], {selftest.FOUR_EYES}, False),
        "a baseline is no stack": ([b.environment(namespace=b.ROOT)], {selftest.FOUR_EYES}, False),
    },
)
async def test_the_first_result_wakes_a_stack(environments: list[Any], let_through: set[str], wakes: bool) -> None:
    site = hub(*environments)
    site.admission.let_through = let_through
    assert bool(await selftest.check_everything(site.deps)) == wakes
    assert not await selftest.check_everything(site.deps)


async def test_a_recovery_wakes_a_stack_whatever_its_status_shows() -> None:
    site = hub(enforced(True))
    site.admission.let_through = {selftest.FOUR_EYES}
    await selftest.check_everything(site.deps)
    site.admission.let_through = set()
    assert await selftest.check_everything(site.deps) == {b.STACK}


async def test_only_a_deployment_compares_again_within_a_second() -> None:
    site = hub()
    assert await selftest.check_change(site.deps, b.change()) == PASSED
    site.admission.objects = []
    site.clock.advance(timedelta(seconds=1))
    assert await selftest.check_change(site.deps, b.change()) == PASSED
    assert "is missing" in (await selftest.check_promotion(site.deps, b.world())).problems[0]


@cases(
    "change, is_reused",
    {
        "nothing changes": (lambda site: site.clock.advance(timedelta(seconds=9)), True),
        "ten seconds pass": (lambda site: site.clock.advance(timedelta(seconds=10)), False),
        "a CRD changes": (lambda site: setattr(site.admission, "crds", "2"), False),
        "a policy is added": (lambda site: site.admission.objects.append({**POLICY, "metadata": {"name": "x"}}), False),
        "the CRD cannot be read": (lambda site: setattr(site.admission, "crd_version", failing(DOWN)), False),
        "the policies cannot be read": (lambda site: setattr(site.admission, "account", failing(DOWN)), False),
    },
)
async def test_a_refused_forgery_counts_for_the_next_promotion(change: Any, is_reused: bool) -> None:
    site = hub()
    for _ in range(2):
        assert await selftest.check_promotion(site.deps, b.world()) == PASSED
    change(site)
    site.admission.let_through = {selftest.APPROVALS, selftest.SIGN_OFFS}
    for _ in range(2):
        assert len((await selftest.check_promotion(site.deps, b.world())).problems) == (0 if is_reused else 2)


async def test_a_forgery_is_never_reused_while_the_versions_are_unknown() -> None:
    site = hub()
    site.admission.crd_version = failing(DOWN)
    await selftest.check_promotion(site.deps, b.world())
    site.admission.let_through = {selftest.APPROVALS}
    assert (await selftest.check_promotion(site.deps, b.world())).problems


class Loop:
    """``check_forever`` on the fake clock."""

    def __init__(self, site: Installation) -> None:
        self.site, self.changed = site, asyncio.Event()
        self.woken: list[frozenset[str]] = []

    async def after(self, *steps: float) -> list[str]:
        """The namespaces that are tried while these numbers of seconds pass."""
        self.site.admission.forged.clear()
        for seconds in steps:
            self.site.clock.advance(timedelta(seconds=seconds))
            for _ in range(40):
                await asyncio.sleep(0)
        return [each.namespace for each in self.site.admission.forged]


@asynccontextmanager
async def running(site: Installation) -> AsyncIterator[Loop]:
    loop = Loop(site)
    task = asyncio.ensure_future(selftest.check_forever(site.deps, loop.changed, loop.woken.append))
    try:
        await loop.after(0)
        yield loop
        assert not task.done()
    finally:
        task.cancel()


def three_stacks() -> Installation:
    return hub(*(b.environment(namespace=name) for name in "abc"))


async def test_stacks_take_turns_within_a_minute_and_a_failure_is_repeated_after_five_seconds() -> None:
    async with running(three_stacks()) as loop:
        assert [await loop.after(19), await loop.after(1), await loop.after(20, 20)] == [[], ["a"], ["b", "c"]]
        loop.site.admission.let_through = {selftest.FOUR_EYES}
        assert (await loop.after(20), loop.woken[-1]) == (["a"], {"a"})
        assert (await loop.after(5), loop.woken[-1]) == (["a", "b"], {"b"})
        assert await loop.after(5) == ["a", "b", "c"]


async def test_a_changed_policy_has_everything_tested_as_soon_as_the_rest_has_arrived() -> None:
    async with running(three_stacks()) as loop:
        loop.changed.set()
        assert [await loop.after(0), await loop.after(0.5), await loop.after(1)] == [[], ["a", "b", "c"], []]


async def test_a_namespace_whose_labels_have_changed_comes_first() -> None:
    site = three_stacks()
    site.deps.self_test.suspects.add("c")
    async with running(site) as loop:
        assert await loop.after(20, 20, 20, 20) == ["c", "a", "b", "a"]


@cases(
    "fault, at_start",
    {
        "a policy is missing": (lambda admission: admission.objects.clear(), True),
        "the policies were never read": (lambda admission: setattr(admission, "account", failing(DOWN)), True),
        "the policies can no longer be read": (lambda admission: setattr(admission, "account", failing(DOWN)), False),
    },
)
async def test_a_failed_comparison_is_repeated_after_five_seconds(fault: Any, at_start: bool) -> None:
    site = three_stacks()
    if not at_start:
        await selftest.check_everything(site.deps)
        site.clock.advance(timedelta(seconds=2))
    fault(site.admission)
    async with running(site) as loop:
        assert [await loop.after(5), await loop.after(5)] == [["a", "b"], ["a", "c"]]


async def test_without_stacks_the_policies_are_compared_every_minute_and_a_new_stack_is_no_failure() -> None:
    site = hub(b.FIVE[0])
    async with running(site) as loop:
        await loop.after(59)
        assert site.admission.listed == 1
        site.put(PRODUCTION)
        assert (await loop.after(1, 5), site.admission.listed) == ([], 2)
        assert await loop.after(55) == [b.STACK]


async def test_policies_from_files_are_compared_every_time() -> None:
    site = hub()
    site.admission.objects = []
    for static, words in ((NO_FILES, "is missing"), (StaticPolicies(b.digest("other")), "from files")):
        site.admission.static = static
        assert words in (await selftest.check_promotion(site.deps, b.world(changes=()))).problems[0]
