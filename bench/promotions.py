"""Compares Lockflight with plain Helm: the same chart, alternately in the same run.

Lockflight: from the moment the approval was sent until the API server answered Helm's last write, which marks the
revision as deployed. Plain Helm: from the start of its process to that same write.
"""

import statistics
import subprocess
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Any

from bench.audit import AuditLog, wait_until_quiet
from bench.processes import cpu_by_program, cpu_of, cpu_seconds
from bench.profile import profiling
from bench.world import ENVIRONMENT, World, approve, name, plans, propose

CONCURRENCY = 4
FLAGS = ("--install", "--disable-openapi-validation", "--history-max", "10", "--wait", "--timeout", "600s")


@dataclass(frozen=True)
class Promoted:
    """What some promotions took, from their approval on."""

    seconds: float
    """Until the last one was applied."""
    cpu: float
    """The seconds of all processes."""
    operator_cpu: float
    """The operator's seconds for each promotion, without those of its Helm engines."""
    operator_cpu_before: float
    """The same from the creation of the objects until the approval, so that moving work there gains nothing."""
    requests: Counter[str]


@dataclass(frozen=True)
class Measured:
    """Seconds on the clock and of CPU, with Lockflight and with plain Helm."""

    ours: Promoted
    plain: float
    plain_cpu: float

    @property
    def ratio(self) -> float:
        """On the clock."""
        return self.ours.seconds / self.plain

    @property
    def cpu_ratio(self) -> float:
        """Of the CPU time of all processes."""
        return self.ours.cpu / self.plain_cpu


def one_by_one(w: World, application: str, rounds: int) -> list[Measured]:
    """Promote to Production ``rounds`` times, each time followed by an upgrade with plain Helm."""
    found = []
    for number in range(1, rounds + 1):
        version = f"1.0.{number}"
        ours = promote(w, [application], version)
        plain, plain_cpu = _upgrade(w, [application], version)
        found.append(Measured(ours, plain, plain_cpu))
        print(f"  {number}/{rounds}  {ours.seconds:.3f} s, plain Helm {plain:.3f} s", flush=True)
    counts = [each.ours.requests for each in found]
    kinds = {key for count in counts for key in count}
    _print_requests("one at a time", {what: statistics.median(count[what] for count in counts) for what in kinds})
    return found


def at_once(w: World, applications: Sequence[str], version: str) -> Measured:
    """Approve a promotion of every application at the same time, then upgrade all of them with plain Helm."""
    ours = promote(w, applications, version)
    count = len(applications)
    print(f"  {count} at once: {ours.seconds:.1f} s", flush=True)
    plain, plain_cpu = _upgrade(w, applications, version)
    print(f"  {count} at once: plain Helm {plain:.1f} s", flush=True)
    return Measured(ours, plain, plain_cpu)


def promote(w: World, applications: Sequence[str], version: str) -> Promoted:
    """Promote a version of each application."""
    at_first = cpu_of(w.operator.process.pid)
    propose(w, applications, version)
    names = [name(a, version) for a in applications]
    seen = plans(w, names)
    # Neither side pays for what is left to do after the other one.
    pause = 1.2 if len(names) == 1 else 3
    wait_until_quiet(w.cluster.audit_log, pause)
    before, log = cpu_by_program(w.cluster, w.operator), AuditLog(w.cluster.audit_log)
    with profiling(w.cluster, f"{len(names)}-at-once-{version}") if w.profiled and len(names) > 1 else nullcontext():
        approve(w, seen)
        w.wait_for_all("promotions", names, _has_succeeded)
        wait_until_quiet(w.cluster.audit_log, pause)
        used = cpu_by_program(w.cluster, w.operator)
        requested = _counted(log)
    used.subtract(before)
    if len(names) > 1:
        shares = (f"{program} {1000 * seconds / len(names):.0f}" for program, seconds in (+used).most_common())
        print(f"  ms of CPU per promotion: {', '.join(shares)}", flush=True)
        _print_requests(f"{len(names)} at once", {what: number / len(names) for what, number in requested.items()})
    return Promoted(
        seconds=log.seconds_until_deployed([f"{a}-app" for a in applications]),
        cpu=sum(used.values()),
        operator_cpu=used["operator"] / len(names),
        operator_cpu_before=(before["operator"] - at_first) / len(names),
        requests=requested,
    )


def _print_requests(title: str, each: Mapping[str, float]) -> None:
    print(f"\nrequests per promotion, {title}")
    for what, number in sorted(each.items()):
        print(f"  {what:<58}{number:>6.1f}")
    print(f"  {'all':<58}{sum(each.values()):>6.1f}\n", flush=True)


def _upgrade(w: World, applications: Sequence[str], version: str) -> tuple[float, float]:
    used, log = cpu_seconds(w.cluster, w.operator), AuditLog(w.cluster.audit_log)
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        list(pool.map(lambda a: _helm(w, a, version), applications))
    used = cpu_seconds(w.cluster, w.operator) - used
    return log.seconds_until_deployed([_plain_release(a) for a in applications]), used


def _plain_release(application: str) -> str:
    """Its name must not begin with the application's, or Lockflight would count it as one of its components."""
    return f"bare-{application}"


def _helm(w: World, application: str, version: str) -> None:
    environment = {**w.cluster.env, "KUBECONFIG": str(w.cluster.kubeconfig("admin"))}
    target = f"{application}-{ENVIRONMENT}"
    place = (_plain_release(application), str(w.folder), "-n", target)
    user = ("--kube-as-user", f"lockflight:deployer:{target}")
    command = ["helm", "upgrade", *place, *FLAGS, "--set", f"message={version}", *user]
    subprocess.run(command, env=environment, check=True, capture_output=True)


def _has_succeeded(status: Mapping[str, Any]) -> bool:
    if status.get("phase") in ("Failed", "RolledBack", "Rejected", "Expired"):
        raise RuntimeError(f"a promotion did not succeed: {status['conditions']}")
    return status.get("phase") == "Succeeded"


def _counted(log: AuditLog) -> Counter[str]:
    """The requests of the operator and its Helm between approval and end."""
    counts: Counter[str] = Counter()
    for r in log.of_operator():
        if r.resource != "leases":
            deployer = r.acting_as.startswith("lockflight:deployer:")
            counts[f"{r.verb} {r.resource}{' as the deployer' if deployer else ''}"] += 1
    return counts
