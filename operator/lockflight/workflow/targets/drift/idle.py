"""Finds the targets that the drift check of every minute can skip, which saves most of its requests.

A target is "idle" if its last comparison found nothing, its rules are the same, and watches show that none of the
objects that were read has changed since.
"""

from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftMode
from lockflight.policy.rules.tightening import drift_mode
from lockflight.policy.targets.drift.manifest_comparison import Drift
from lockflight.policy.targets.health.judgment import is_steady
from lockflight.ports.kubernetes import RecordedReads
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.targets.clusters.readiness import problem_with_cluster
from lockflight.workflow.targets.drift.own_work import work_stamp
from lockflight.workflow.targets.drift.revert import open_record


@dataclass(frozen=True, slots=True)
class _Beginning:
    """What was known of a target before it was read."""

    stamp: str
    inputs: object
    reads: RecordedReads


class IdleTargets:
    """For one comparison of an environment: the targets that are idle, and what is read of the others."""

    def __init__(self, deps: Deps, environment: Environment) -> None:
        self._deps = deps
        self._environment = environment
        self._rules = effective_environment(deps, environment).spec
        self._idle: set[tuple[str, str]] = set()
        self._beginnings: dict[tuple[str, str], _Beginning] = {}
        self._checked_for_drift: set[tuple[str, str]] = set()

    def __contains__(self, target: TargetStatus) -> bool:
        return _place(target) in self._idle

    def __len__(self) -> int:
        return len(self._idle)

    async def find(self) -> None:
        """Find out from the watches which targets are idle. Call it before anything is read."""
        for target in self._environment.status.targets:
            if (stamp := work_stamp(self._deps, self._environment, target)) is None:
                continue
            inputs = self._inputs(target)
            known_inputs, is_unchanged = self._deps.comparisons.idle.get((stamp, target.namespace), (None, None))
            if is_unchanged and inputs == known_inputs and self._is_in_order(target) and await is_unchanged():
                self._idle.add(_place(target))
            else:
                self._beginnings[_place(target)] = _Beginning(stamp, inputs, self._deps.new_reads())

    def recording(self, target: TargetStatus) -> AbstractContextManager[None]:
        """Note the reads in the block, to watch those objects. All reads for the target have to be inside."""
        beginning = self._beginnings.get(_place(target))
        return beginning.reads.recording() if beginning is not None else nullcontext()

    def recording_drift(self, target: TargetStatus) -> AbstractContextManager[None]:
        """Like ``recording``, for the full drift check, which reads more, but not at every turn."""
        self._checked_for_drift.add(_place(target))
        return self.recording(target)

    async def watch(self, target: TargetStatus, written: Environment) -> None:
        """Watch the objects that were read, so that later checks skip the target until one of them changes.

        That requires a complete comparison that found nothing, while Lockflight itself did not change the target.
        """
        self._environment, beginning = written, self._beginnings.get(_place(target))
        if beginning is None or beginning.stamp != work_stamp(self._deps, written, target):
            return
        has_read_all = not self._detects_drift or _place(target) in self._checked_for_drift
        if has_read_all and self._is_in_order(target) and self._inputs(target) == beginning.inputs:
            await beginning.reads.watch()
            self._deps.comparisons.idle[beginning.stamp, target.namespace] = (
                beginning.inputs,
                beginning.reads.are_current,
            )

    @property
    def _detects_drift(self) -> bool:
        return drift_mode(self._rules) is not DriftMode.OFF

    def _inputs(self, target: TargetStatus) -> object:
        """What the result depends on, besides Lockflight's own work and the live objects."""
        environment, store = self._environment, self._deps.store
        record = open_record(self._deps, environment.in_cluster_of(target), target.application)
        findings = record.status.findings if record is not None else ()
        scaled = environment.status.scaled
        return self._rules, store.namespace(target.namespace), target, environment.health_of(target), scaled, findings

    def _is_in_order(self, target: TargetStatus) -> bool:
        """Whether nothing is left to report, to correct, or to wait for."""
        selected, results = self._environment.in_cluster_of(target), self._deps.drift
        key = selected.target_key(target.application)
        check = results.last_check(key)
        has_no_drift = check is not None and isinstance(check.drift, Drift) and not check.drift.digest
        return (
            (has_no_drift or not self._detects_drift)
            and not (results.differences(key) or results.findings(key) or selected.drift_of(target.application))
            and is_steady(selected.health_of(target))
            and problem_with_cluster(self._deps, selected) is None
        )


def _place(target: TargetStatus) -> tuple[str, str]:
    return target.namespace, target.application
