"""Tests whether all admission policies are installed unmodified, and whether they refuse "forgeries".

A forgery is a dry-run request that a policy must refuse, such as an approval in somebody else's name. Both tests are
needed: a registered policy may not work, and one refusal says nothing about a namespace that a binding excludes. The
test runs at startup, when an admission object changes, every minute (stacks take turns), and right before each
deployment. Guarded namespaces are tried as ``lockflight:probe``, because RBAC would refuse the operator first.

The API does not show policies that are loaded from files. So their folder has one more, which refuses a certain Lease
with the digest of them all. Only one API server answers each time, so another one that lacks the files is found only
when a request happens to reach it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import Any, Final

import structlog

from lockflight.api import reasons
from lockflight.api.address import address_of, cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ENVIRONMENT_LABEL, GROUP, PROBE, Tier, find
from lockflight.api.environment import Environment
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.selftest import (
    NO_FILES,
    AdmissionStatus,
    PolicyComparison,
    compare_policies,
    joined,
    missing_policies,
    policy_digests,
    tampering_entry,
)
from lockflight.ports.errors import PortError
from lockflight.ports.kubernetes import Forgery, Registered
from lockflight.workflow.runtime.deps import Deps, RefusedForgery, SelfTestResults

GUARD: Final = "lockflight-guard"


def guard_forgeries(deps: Deps, stack: str) -> tuple[Forgery, ...]:
    """One forgery for each guarded target namespace of the stack, whatever tier its own labels claim.

    Missing and terminating namespaces are left to gate Binding.
    """
    with deps.store.without_tracking():
        # The round after a change of a namespace includes it.
        target_namespaces = deps.store.namespaces_of(stack)
    names = {
        name
        for environment in deps.store.list(Environment, stack)
        for name in _guarded_namespaces(deps, environment, target_namespaces)
    }
    return tuple(guard_forgery(name) for name in sorted(names))


def target_forgeries(deps: Deps, gate_input: PartialInput) -> tuple[Forgery, ...]:
    """The forgery for the target namespace of a promotion, if that is guarded."""
    effective, namespace = gate_input.effective, gate_input.observed.namespace
    if (
        effective is None
        or namespace is None
        or cluster_of(namespace.name)
        or not _is_guarded(deps, effective.spec.tier)
        or not namespace.enforces_guard
    ):
        return ()
    return (guard_forgery(namespace.name),)


def _guarded_namespaces(
    deps: Deps, environment: Environment, target_namespaces: Sequence[TargetNamespace]
) -> Iterator[str]:
    if not _is_guarded(deps, environment.spec.tier):
        return
    bound_namespaces = [
        target_namespace
        for target_namespace in target_namespaces
        if target_namespace.labels.get(ENVIRONMENT_LABEL) == environment.metadata.name
    ]
    # Also include namespaces whose labels were removed: the guard no longer applies there.
    running = [deps.store.namespaces.get(row.namespace) for row in environment.status.targets]
    for namespace in (*bound_namespaces, *running):
        # Other clusters are tested by targets/clusters/readiness.py.
        if namespace is not None and not cluster_of(namespace.name) and namespace.enforces_guard:
            yield namespace.name


def _is_guarded(deps: Deps, tier: Tier) -> bool:
    return tier.rank >= Tier.UAT.rank and tier in deps.options.guarded


def guard_forgery(namespace: str) -> Forgery:
    """A write that the guard has to refuse."""
    body = {"metadata": {"name": "lockflight-probe", "namespace": namespace}}
    return Forgery(policy=GUARD, kind="ConfigMap", namespace=namespace, body=body, user=PROBE)


log = structlog.get_logger()

INTERVAL: Final = timedelta(minutes=1)
INTERVAL_AFTER_FAILURE: Final = timedelta(seconds=5)
# Policies take effect about a second after a change, so only a deployment asks for a newer comparison.
_AS_GOOD_AS_NEW: Final = timedelta(seconds=1)
_PROBES_PER_INTERVAL: Final = 20
_PROBES_PER_RETRY: Final = 2
"""Forgeries for each retry after a failure, which makes about as many in a minute as usual."""
_REUSED_FOR: Final = timedelta(seconds=10)
"""How long the result of a forged approval counts for other objects of the same kind and stack, as long as no policy,
binding, or CRD changes."""
_SETTLING: Final = timedelta(milliseconds=500)

FOUR_EYES: Final = "lockflight-four-eyes"
SIGN_OFFS: Final = "lockflight-people-promotions-signoffs"
APPROVALS: Final = "lockflight-people-changerequests-approvals"


def last_result(deps: Deps, stack: str) -> AdmissionStatus | None:
    """The last result for a stack; None before the first test."""
    results = deps.self_test
    probed = results.results.get(stack)
    if (results.comparison is None and not results.unknown) or not probed:
        return None
    return _combine(results, joined(*probed.values()))


async def last_or_first_result(deps: Deps, stack: str) -> AdmissionStatus:
    """The last result for a stack; a new stack is tested now, once for all who ask. Never raises PortError."""
    async with deps.self_test.first[stack]:
        result = last_result(deps, stack)
        if result is None:
            planned = _stack_forgeries(deps, stack)
            _, *probed = await asyncio.gather(
                _compare(deps), *(_probe_again(deps, stack, forgery) for forgery in planned)
            )
            result = _combine(deps.self_test, joined(*(each for each in probed if each is not None)))
    return result


async def check_promotion(deps: Deps, gate_input: PartialInput) -> AdmissionStatus:
    """Test now, with forged approvals of this promotion and its change. Never raises PortError."""
    comparing = asyncio.ensure_future(deps.shared_reads.share(_compare, partial(_compare, deps, fresh=True)))
    _, approvals, guards = await asyncio.gather(
        comparing,
        asyncio.gather(*(_probe_or_reuse(deps, forgery, comparing) for forgery in forgeries(gate_input))),
        _run_probes(deps, target_forgeries(deps, gate_input)),
    )
    return _combine(deps.self_test, joined(*approvals, guards))


async def check_change(deps: Deps, change: ChangeRequest) -> AdmissionStatus:
    """Test now, with a forged approval of this change. Never raises PortError."""
    _, probed = await asyncio.gather(_compare(deps), _run_probes(deps, [_forged_approval(change)]))
    return _combine(deps.self_test, probed)


def forgeries(gate_input: PartialInput) -> Iterable[Forgery]:
    """A forged approval of the change and a forged sign-off of the promotion."""
    promotion, change = gate_input.request.actual_promotion, gate_input.change
    forged_object = {"namespace": gate_input.stack, "kind": "Promotion", "name": promotion.metadata.name}
    yield Forgery(policy=SIGN_OFFS, body={"signOffs": [_forged_entry()]}, **forged_object)
    if change is not None:
        yield _forged_approval(change)


def _forged_approval(change: ChangeRequest) -> Forgery:
    meta, body = change.metadata, {"approvals": [_forged_entry()]}
    return Forgery(policy=APPROVALS, kind="ChangeRequest", namespace=meta.namespace, name=meta.name, body=body)


async def check_everything(deps: Deps) -> frozenset[str]:
    """Test everything once. Returns the stacks whose result has changed."""
    return await _check(deps, _all_forgeries(deps))


async def check_forever(deps: Deps, changed: asyncio.Event, differs: Callable[[frozenset[str]], None]) -> None:
    """Test until canceled. Set ``changed`` to test now; ``differs`` is called with the stacks whose result changes."""
    remaining: list[_Planned] = []
    while True:
        changed.clear()
        differs(await check_everything(deps))
        while not changed.is_set():
            if failed := _failed_forgeries(deps):
                # A new policy takes effect after about a second, so failures are checked again sooner.
                await deps.sleep_unless(changed, INTERVAL_AFTER_FAILURE)
                # The others keep taking turns, or one stack that stays broken would end their tests.
                now, remaining = _next_forgeries(deps, remaining or _all_forgeries(deps), _PROBES_PER_RETRY)
                differs(await _check(deps, [*failed, *(each for each in now if each not in failed)]))
            else:
                now, remaining = _next_forgeries(deps, remaining or _all_forgeries(deps), _PROBES_PER_INTERVAL)
                differs(await _check_evenly(deps, now, changed))
        # An installation changes a dozen policies at once: wait for the rest.
        await deps.clock.sleep(_SETTLING)


_Planned = tuple[str, Forgery]
"""A forgery and the stack that it is for."""


def _all_forgeries(deps: Deps) -> list[_Planned]:
    """All forgeries that are due now. Results of others are deleted."""
    by_stack = {stack: _stack_forgeries(deps, stack) for stack in _guarded_stacks(deps)}
    results = deps.self_test.results
    for stack in results.keys() - by_stack.keys():
        del results[stack]
    for stack, forged in by_stack.items():
        keys = {_key(forgery) for forgery in forged}
        results[stack] = {key: result for key, result in results.get(stack, {}).items() if key in keys}
    return [(stack, forgery) for stack, forged in by_stack.items() for forgery in forged]


def _next_forgeries(deps: Deps, remaining: list[_Planned], count: int) -> tuple[list[_Planned], list[_Planned]]:
    """The next ``count`` forgeries, and those after them. Namespaces that have changed come first."""
    suspects, deps.self_test.suspects = deps.self_test.suspects, set()
    first = [each for each in _all_forgeries(deps) if each[1].namespace in suspects] if suspects else []
    remaining = [*first, *(each for each in remaining if each not in first)]
    return remaining[:count], remaining[count:]


def _failed_forgeries(deps: Deps) -> list[_Planned]:
    """Return the forgeries to repeat soon: those that failed, or the first one if only the comparison failed."""
    results, planned = deps.self_test, _all_forgeries(deps)
    compared = results.comparison is not None and not results.unknown and not results.comparison.differences
    failed = [
        each for each in planned if (outcome := _result(deps, *each)) is not None and outcome != AdmissionStatus()
    ]
    return failed or ([] if compared else planned[:1])


async def _check(deps: Deps, planned: Sequence[_Planned]) -> frozenset[str]:
    before = _known_results(deps)
    await asyncio.gather(_compare(deps), *(_probe_again(deps, *each) for each in planned))
    return await _conclude(deps, before)


async def _check_evenly(deps: Deps, planned: Sequence[_Planned], changed: asyncio.Event) -> frozenset[str]:
    """Spread the forgeries over one interval. Ends early if a policy has changed or a test has failed."""
    before = _known_results(deps)
    await _compare(deps)
    if not planned:
        await deps.sleep_unless(changed, INTERVAL)
    for each in planned:
        await deps.sleep_unless(changed, INTERVAL / len(planned))
        if changed.is_set():
            break
        if await _probe_again(deps, *each) != AdmissionStatus():
            break
    return await _conclude(deps, before)


def _known_results(deps: Deps) -> dict[str, AdmissionStatus | None]:
    return {stack: last_result(deps, stack) for stack in _guarded_stacks(deps)}


async def _conclude(deps: Deps, before: Mapping[str, AdmissionStatus | None]) -> frozenset[str]:
    """Report the results. Returns the stacks whose result has changed, or is new and not yet in their status."""
    _update_metrics(deps)
    await _record_problems(deps)
    now = {stack: last_result(deps, stack) for stack in before}
    return frozenset(
        stack
        for stack, previous in before.items()
        if now[stack] != previous and (previous is not None or not _is_shown(deps, stack, now[stack]))
    )


def _is_shown(deps: Deps, stack: str, result: AdmissionStatus | None) -> bool:
    """Whether the stack's environments already show that all tests passed."""
    guarded = (e for e in deps.store.list(Environment, stack) if e.spec.tier.rank >= Tier.UAT.rank)
    conditions = (find(environment.status.conditions, reasons.ADMISSION_ENFORCED) for environment in guarded)
    return result == AdmissionStatus() and all(
        condition is not None and condition.status == "True" for condition in conditions
    )


async def _compare(deps: Deps, *, fresh: bool = False) -> None:
    results = deps.self_test
    async with results.comparing:
        now, last_comparison = deps.clock.now(), results.comparison
        if not fresh and results.compared_at is not None and now - results.compared_at <= _AS_GOOD_AS_NEW:
            return
        try:
            account, registered = await asyncio.gather(deps.admission.account(), deps.admission.registered())
            if last_comparison is None or results.some_in_files or registered.objects is not results.registered:
                results.comparison = await _compare_with_shipped(deps, account, registered)
                results.generation += 1
        except PortError as error:
            results.compared_at, results.registered = None, None
            results.unknown = f"the policies could not be compared: {error}"
            return
        results.compared_at, results.unknown, results.registered = now, "", registered.objects
        if results.comparison is not None and results.comparison.differences and results.comparison != last_comparison:
            log.error("admission policies differ from the shipped ones", differences=results.comparison.differences)


async def _compare_with_shipped(deps: Deps, account: str, registered: Registered) -> PolicyComparison:
    shipped = policy_digests(deps.options.policies(account), stamps=registered.stamps)
    deps.self_test.some_in_files = bool(missing_policies(shipped, registered.objects))
    static = (
        await deps.admission.static_policies(deps.options.root_namespace) if deps.self_test.some_in_files else NO_FILES
    )
    return compare_policies(shipped, registered.objects, static)


async def _probe_again(deps: Deps, stack: str, forgery: Forgery) -> AdmissionStatus:
    """Test one forgery, and keep its result."""
    async with deps.self_test.probing.taken(stack):
        outcome = await run_probe(deps, forgery)
    deps.self_test.results.setdefault(stack, {})[_key(forgery)] = outcome
    return outcome


def _key(forgery: Forgery) -> tuple[str, str]:
    return forgery.policy, forgery.namespace


def _result(deps: Deps, stack: str, forgery: Forgery) -> AdmissionStatus | None:
    return deps.self_test.results.get(stack, {}).get(_key(forgery))


async def _run_probes(deps: Deps, forgeries: Iterable[Forgery]) -> AdmissionStatus:
    return joined(*await asyncio.gather(*(run_probe(deps, forgery) for forgery in forgeries)))


async def _probe_or_reuse(deps: Deps, forgery: Forgery, comparing: Awaitable[None]) -> AdmissionStatus:
    """Test the forgery, unless the same one for another object was refused in the last ten seconds."""
    outcomes, key = deps.self_test.outcomes, (forgery.policy, forgery.kind, forgery.namespace)
    earlier, versions = outcomes.get(key), None
    if earlier is not None and deps.clock.now() - earlier.at < _REUSED_FOR:
        # Only now, so that a single promotion needs no request for it.
        await comparing
        versions = await _admission_versions(deps, forgery.kind)
        if versions is not None and earlier.versions == versions:
            return AdmissionStatus()
    tested_at, outcome = deps.clock.now(), await run_probe(deps, forgery)
    if outcome == AdmissionStatus():
        outcomes[key] = RefusedForgery(tested_at, versions)
    else:
        outcomes.pop(key, None)
    return outcome


async def _admission_versions(deps: Deps, kind: str) -> object:
    """Return a value that changes whenever a policy, a binding, or the CRD of ``kind`` does; None if unknown."""
    results = deps.self_test
    try:
        crd = await deps.shared_reads.of(deps.admission.crd_version)(kind)
    except PortError:
        return None
    return (results.generation, crd) if results.registered is not None else None


async def run_probe(deps: Deps, forgery: Forgery, cluster: str = "") -> AdmissionStatus:
    """Send the forgery as a dry run, by default to the hub. Never raises PortError."""
    description = f"a forged {forgery.kind} in {address_of(cluster, forgery.namespace)}"
    try:
        policies = await (deps.clusters.admission(cluster) if cluster else deps.admission).refused_by(forgery)
    except PortError as error:
        return AdmissionStatus(unknown=(f"{description} did not reach policy {forgery.policy}: {error}",))
    if forgery.policy in policies:
        return AdmissionStatus()
    outcome = f"refused by {', '.join(policies)} only" if policies else "let through"
    return AdmissionStatus(problems=(f"{description} was {outcome}, not refused by policy {forgery.policy}",))


def _combine(results: SelfTestResults, probed: AdmissionStatus) -> AdmissionStatus:
    comparison = results.comparison or PolicyComparison()
    return AdmissionStatus(
        problems=(*comparison.differences, *probed.problems),
        unknown=(*filter(None, [results.unknown]), *probed.unknown),
        other_mutators=comparison.other_mutators,
    )


def _guarded_stacks(deps: Deps) -> tuple[str, ...]:
    """Stacks with an environment to which gate Admission applies."""
    root = deps.options.root_namespace
    guarded = {e.metadata.namespace for e in deps.store.list(Environment) if e.spec.tier.rank >= Tier.UAT.rank}
    return tuple(sorted(guarded - {root}))


def _stack_forgeries(deps: Deps, stack: str) -> tuple[Forgery, ...]:
    return (*round_forgeries(stack), *guard_forgeries(deps, stack))


def round_forgeries(stack: str) -> tuple[Forgery, ...]:
    """Forgeries that need no existing object: a promotion with an owner, which could be garbage collected."""
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "probe", "uid": "0" * 36}
    body: Mapping[str, Any] = {
        "metadata": {"name": "lockflight-probe", "namespace": stack, "ownerReferences": [owner]},
        "spec": {"releaseRef": {"name": "probe"}, "environmentRef": {"name": "probe"}},
    }
    return (Forgery(policy=FOUR_EYES, kind="Promotion", namespace=stack, body=body),)


def _forged_entry() -> Mapping[str, Any]:
    digest = "sha256:" + "0" * 64
    return {"role": "probe", "decision": "Approved", "by": f"{GROUP}/probe", "generation": 1, "planDigest": digest}


async def _record_problems(deps: Deps) -> None:
    """Record each problem in the audit trail once for as long as it lasts. Failures are retried with the next test."""
    results, root = deps.self_test, deps.options.root_namespace
    subjects = results.comparison.subjects if results.comparison else {}
    problems = [(root, text) for text in subjects]
    problems += [
        (stack, text) for stack, rows in results.results.items() for probed in rows.values() for text in probed.problems
    ]
    results.since = {problem: results.since.get(problem) or deps.clock.now() for problem in problems}
    for (chain, text), since in results.since.items():
        try:
            await deps.audit.seal(chain, tampering_entry(subjects.get(text, ("Namespace", chain)), text, since))
        except PortError as error:
            log.warning("could not record policy tampering in the audit trail", problem=str(error))


def _update_metrics(deps: Deps) -> None:
    results = deps.self_test
    probes = sum(any(p.problems or p.unknown for p in rows.values()) for rows in results.results.values())
    compared = len(results.comparison.differences) if results.comparison else 0
    deps.metrics.gauge("self_test_failures", compared + bool(results.unknown), half="compare")
    deps.metrics.gauge("self_test_failures", probes, half="probe")
    deps.metrics.gauge("other_mutators", len(results.comparison.other_mutators) if results.comparison else 0)
