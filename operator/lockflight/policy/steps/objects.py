"""Defines how the code for next steps looks up releases, changes, and rules, without knowing where they are kept.

The operator implements ``Objects`` with its store, and commands with what their user has read.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.next_steps import StepObject
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, GateInput, PartialInput
from lockflight.policy.releases.routes.automatic import ReleaseInStack


class Objects(Protocol):
    """What the steps are worked out from. Nothing in it changes meanwhile, and nothing is fetched."""

    @property
    def root(self) -> str:
        """The operator's namespace."""

    @property
    def persons(self) -> Persons:
        """How names are attributed to persons."""

    def find(self, name: StepObject) -> AnyObject | None:
        """The object, if it exists."""

    def environments(self, stack: str) -> Mapping[str, EffectiveEnvironment]:
        """The environments of a stack, by name."""

    def calendar(self, stack: str, environment: EffectiveEnvironment) -> ReleaseCalendar | None:
        """The calendar that an environment follows."""

    def freezes(self, stack: str) -> Sequence[FreezeWindow]:
        """The freezes of the stack, and those for all stacks."""

    def siblings(self, release: Release) -> Iterable[Release]:
        """All releases of its application."""

    def in_stack(self, release: Release) -> ReleaseInStack:
        """The release with its promotions and changes."""

    def open_rollbacks(self, stack: str, environment: str) -> Iterable[Promotion]:
        """The rollbacks of all applications in the environment that have not ended."""

    def planned(self, release: Release, environment: str, action: Action = Action.DEPLOY) -> GateInput | None:
        """The input of the gates for a promotion that does not exist, with the target as its status shows it."""

    def with_neighbors(self, inputs: GateInput) -> GateInput:
        """A ``planned`` input with what the status shows of the applications that its release requires."""

    def activity(self, change: ChangeRequest) -> Iterable[PartialInput]:
        """The input of the gates for each application that the activity of the change affects, in each environment."""


def look_up(objects: Objects, kind: str, namespace: str, name: str) -> AnyObject | None:
    """The object with this kind and name, if it exists. The name is not validated, so it may be empty."""
    return objects.find(StepObject.model_construct(kind=kind, namespace=namespace, name=name))


def environments_of(objects: Objects, change: ChangeRequest) -> Iterator[tuple[str, EffectiveEnvironment]]:
    """The environments of a change that exist, each with its stack. A bulk change has them in each of its stacks."""
    for stack in [each.stack for each in change.spec.releases or ()] or [change.metadata.namespace]:
        known = objects.environments(stack)
        yield from ((stack, known[name]) for name in change.spec.environments if name in known)


def release_named(objects: Objects, stack: str, name: str) -> Release | None:
    """The release, if it exists."""
    found = look_up(objects, "Release", stack, name)
    return found if isinstance(found, Release) else None


def release_of(objects: Objects, obj: Promotion | ChangeRequest) -> Release | None:
    """The release that it names, if that exists."""
    return release_named(objects, obj.metadata.namespace, obj.spec.release_ref.name if obj.spec.release_ref else "")
