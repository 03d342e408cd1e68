"""Regularly compares the audit trail with Helm's storage, to find deployments that have no record.

For example, somebody may have run ``helm upgrade`` by hand. The result is sealed, so auditors need no right to read
Helm's Secrets.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final

import structlog

from lockflight.api.address import cluster_of
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.policy.audit.chain import Finding
from lockflight.policy.audit.record_comparison import ActualState, ChainComparison, Deployed, comparison_entry
from lockflight.ports.audit import ChainStore, Span
from lockflight.ports.errors import PortError, RefusedError, UnreachableError
from lockflight.workflow.audit.reading import stream_records
from lockflight.workflow.runtime.deps import Deps

log = structlog.get_logger()

ROUND: Final = timedelta(minutes=10)
FIRST_DEPLOYMENT_POLL: Final = timedelta(seconds=1)
"""How often to look for first deployments to other clusters, which takes no request."""
AFTER_NEW_RECORDS: Final = timedelta(hours=1)
"""How long after the last comparison a stack with new records, or with unread namespaces, is compared again."""
WITHOUT_NEW_RECORDS: Final = timedelta(days=1)
"""The interval for a stack without new records, in which somebody may have used Helm by hand."""


@dataclass(frozen=True, slots=True)
class _Incomplete:
    """A comparison without some namespaces."""

    at: datetime
    unread: frozenset[str]


@dataclass(frozen=True, slots=True)
class RecordComparer:
    """Compares the records of each stack with what Helm deployed."""

    deps: Deps
    trail: ChainStore
    _incomplete: dict[str, _Incomplete] = field(default_factory=dict)
    """By stack: its last comparison, unless every namespace could be read."""
    _known: set[str] = field(default_factory=set)
    """The stacks whose last result this process has."""
    _attempted: dict[str, int] = field(default_factory=dict)
    """By stack: its last record when a first deployment caused a comparison. A failed one waits for the next round."""

    async def recall(self) -> None:
        """Continue from the last recorded comparisons, so that a restart does not end an alert. Raises PortError."""
        for stack, span in (await self.trail.spans()).items():
            if stack not in self._known and span.compared_at is not None:
                self._known.add(stack)
                self.deps.metrics.gauge("audit_findings", span.findings, stack=stack)
                if span.unread:
                    self._incomplete[stack] = _Incomplete(span.compared_at, span.unread)

    async def round(self) -> None:
        """Compare all stacks that are due. If one cannot be compared, the others continue. Raises PortError."""
        await self.recall()
        for stack, span in (await self.trail.spans()).items():
            now, incomplete = self.deps.clock.now(), self._incomplete.get(stack)
            due = is_due(span, now)
            if stack == self.deps.options.root_namespace or not (
                due or (incomplete is not None and now - incomplete.at >= AFTER_NEW_RECORDS)
            ):
                continue
            await self.compare(stack, due=due)

    async def compare_first_deployments(self) -> None:
        """Compare the stacks with a first deployment to a namespace of another cluster. Raises PortError."""
        for stack, span in (await self.trail.spans()).items():
            is_new = span.has_first_deployment and self._attempted.get(stack) != span.head.sequence
            # Right after a start, the clusters have had no time to answer.
            if is_new and not self._without_contact(stack):
                self._attempted[stack] = span.head.sequence
                await self.compare(stack)

    async def compare(self, stack: str, *, due: bool = True) -> None:
        """Compare one stack. The result is sealed if it is ``due``, or other namespaces are unread than before."""
        try:
            await self._compare(stack, due=due)
        except (PortError, ValueError) as error:
            log.warning("could not compare the audit trail with Helm's storage", stack=stack, problem=str(error))

    async def _compare(self, stack: str, *, due: bool) -> None:
        head = (await self.trail.spans())[stack].head
        findings, observed, has_records = await self._findings(stack)
        first, before = findings, observed
        if findings:
            # A deployment between reading Helm's storage and the records looks like a difference, but not twice.
            head = (await self.trail.spans())[stack].head
            findings, observed, has_records = await self._findings(stack)
        confirmed = [finding for finding in findings if finding in first]
        # What was read only once was not compared: nothing in it could be confirmed.
        unread = {**before.unread, **observed.unread}
        observed = replace(observed, namespaces=observed.namespaces - unread.keys(), unread=unread)
        self.deps.metrics.gauge("audit_findings", len(confirmed) + len(unread), stack=stack)
        self._known.add(stack)
        previous = self._incomplete.pop(stack, None)
        if unread:
            self._incomplete[stack] = _Incomplete(self.deps.clock.now(), frozenset(unread))
            log.warning("could not compare all namespaces with the audit trail", stack=stack, unread=unread)
        if has_records and (due or previous is None or previous.unread != unread.keys()):
            entry = comparison_entry(stack, head, observed, confirmed, self.deps.clock.now())
            await self.trail.seal(stack, entry)

    async def _findings(self, stack: str) -> tuple[Sequence[Finding], ActualState, bool]:
        """The differences, what is in Helm's storage, and whether the stack has records."""
        # Read the records last: those of a deployment are written before Helm starts.
        observed = await self._observed(stack)
        comparison = ChainComparison(observed)
        async for record in stream_records(self.deps.hub, self.deps.options.root_namespace, f"{STACK_LABEL}={stack}"):
            comparison.add(record)
        return comparison.findings(observed), observed, comparison.has_records

    async def _observed(self, stack: str) -> ActualState:
        """What is in Helm's storage. A namespace that cannot be read does not affect the others."""
        # The namespace of the stack itself has its label, too, but no deployer.
        names = sorted(each.name for each in self.deps.store.namespaces_of(stack) if ENVIRONMENT_LABEL in each.labels)
        deployed: list[Deployed] = []
        silence = UnreachableError("its cluster has not answered yet, or has no target namespace")
        unread = {name: _advice(name, silence) for name in self._without_contact(stack)}
        for name in names:
            try:
                revisions = await self.deps.helm.revisions(name, None)
            except PortError as error:
                unread[name] = _advice(name, error)
                continue
            deployed += [Deployed(name, each, each.created_at or self.deps.clock.now()) for each in revisions]
        environments = tuple(self.deps.store.list(Environment, stack))
        return ActualState(deployed, frozenset(names) - unread.keys(), unread=unread, environments=environments)

    def _without_contact(self, stack: str) -> set[str]:
        """Return the target namespaces in other clusters that have not answered since the operator started."""
        store = self.deps.store
        answered = {"", *map(cluster_of, store.namespaces)}
        return {
            target.namespace
            for environment in store.list(Environment, stack)
            for target in environment.status.targets
            if cluster_of(target.namespace) in {environment.cluster, *environment.clusters} - answered
        }


def _advice(namespace: str, problem: PortError) -> str:
    """Why a namespace could not be read, and what to do."""
    if isinstance(problem, RefusedError):
        return f"{problem}. Install the chart lockflight-stack again: it grants the deployer the right to read it"
    if cluster_of(namespace):
        return f"{problem}. Check the cluster: lockflight clusters"
    return f"{problem}. The operator tries again in an hour"


def is_due(span: Span, now: datetime) -> bool:
    """Whether the stack has to be compared again."""
    if span.compared_at is None or span.has_first_deployment:
        return True
    unchanged = span.head.sequence == span.compared_up_to
    return now - span.compared_at >= (WITHOUT_NEW_RECORDS if unchanged else AFTER_NEW_RECORDS)


async def keep_comparing_records(comparer: RecordComparer) -> None:
    """Compare regularly, forever. The first time is not right after the start, when there is enough to do."""
    clock, step = comparer.deps.clock, comparer.recall
    while True:
        try:
            await step()
            next_round = clock.now() + ROUND
            while clock.now() < next_round:
                await comparer.compare_first_deployments()
                await clock.sleep(FIRST_DEPLOYMENT_POLL)
        except PortError as error:
            log.warning("could not read the audit trail; trying again", problem=str(error))
            await clock.sleep(ROUND)
        step = comparer.round
