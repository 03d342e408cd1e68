"""Answers questions about a stack from the store, for the code that works out the consequences of an action.

For example, a rollback's consequences depend on which applications require this one, and on what runs. Does no I/O.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.dependents import Dependent
from lockflight.workflow.audit.adverse_events import outcomes_of
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.releases.related_applications import dependents_of, running_targets
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.keys import Index


@dataclass(frozen=True, slots=True)
class StoredSurroundings:
    """One stack in the store. A caller is reconciled again only for the applications that it has asked about."""

    context: ReadContext
    stack: str
    write_command: Callable[[str], str] | None = None
    """Formats a command line, for callers that need more options than ``-n``."""

    def environments(self) -> Mapping[str, EffectiveEnvironment]:
        environments = self.context.store.list(Environment, self.stack)
        return {each.metadata.name: effective_environment(self.context, each) for each in environments}

    def running(self, environment: str, application: str) -> Sequence[TargetStatus]:
        """What runs of an application there, the latest deployment first."""
        store = self.context.store
        store.promotions_of(self.stack, application)
        found = store.get(Environment, self.stack, environment)
        # Only the promotions that were read above change these rows.
        with store.without_tracking():
            rows = running_targets(self.context, found) if found else ()
        own = (part for each in rows if each.application == application for part in each.parts)
        return sorted(own, key=lambda each: each.deployed_at, reverse=True)

    def release(self, name: str) -> Release | None:
        return self.context.store.get(Release, self.stack, name)

    def releases(self, application: str) -> Mapping[str, Release]:
        # They explain what promotions have done, and those are tracked.
        with self.context.store.without_tracking():
            return self.context.store.siblings(self.stack, application)

    def dependents(self, environment: Environment, application: str) -> list[Dependent]:
        return dependents_of(self.context, environment, application)

    def outcomes(self, application: str) -> Outcomes:
        """Return what became of each deployment of the application."""
        self.context.store.by_index(Promotion, Index.ROLLBACKS_OF_APPLICATION, self.stack, application)
        return outcomes_of(self.context.store, self.stack, application)

    def open_changes(self) -> Iterator[ChangeRequest]:
        """Yield the open changes that deploy a release of the stack. Of a bulk change, yield the stack's part."""
        for change in self.context.store.list_cached(ChangeRequest, self.stack, self.context.options.root_namespace):
            part = part_for_stack(change, self.stack)
            is_of_stack = change.metadata.namespace == self.stack or change.spec.releases is not None
            if part is not None and is_of_stack and not (change.spec.removes or change.status.has_ended):
                yield part

    def command(self, rest: str) -> str:
        """A command for this stack."""
        return self.write_command(rest) if self.write_command else f"lockflight -n {self.stack} {rest}"
