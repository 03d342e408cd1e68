"""Works out the next steps that no status has: those of a new object, and those toward a chosen environment."""

from collections.abc import Hashable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.operations.common.stacks import read_stack
from lockflight.operations.promotions.dry_run import read_for_gates
from lockflight.operations.releases.builds import Scope, application_of
from lockflight.policy.steps.entering import steps_after_refusals
from lockflight.workflow.steps.objects import next_steps_of, standstills_of

_READ_AGAIN_AFTER: Final = timedelta(seconds=15)


def read_next_steps(app: Session, obj: Release | Promotion | ChangeRequest, root: str) -> tuple[NextStep, ...]:
    """The steps of an object whose status has none, worked out from what the user may read."""
    reference = obj.metadata if isinstance(obj, Release) else obj.spec.release_ref
    application = application_of(app, reference.name) if reference else None
    objects = StackObjects(app.namespace, root, [obj], app.now())
    with suppress(ForbiddenError):
        objects = read_stack(app, root, scope=Scope(application) if application else None)
    # Whoever asks about a build that was refused wants to know what it takes.
    return next_steps_of(objects, obj, is_wanted=isinstance(obj, Release) and bool(obj.status.refusals))


class Standstills:
    """Finds the steps that people have to take before a release can get any further.

    For a command that polls, the stack is read again when the release has progressed, and otherwise every 15 seconds.
    """

    def __init__(self, app: Session) -> None:
        self._app = app
        self._read: tuple[Hashable, datetime] | None = None
        self._found: Sequence[NextStep] = ()
        self.is_known = False
        """Whether the user could read everything that decides it. Otherwise, only the recorded refusals are found."""

    def find(self, release: Release, destination: str | None, progress: Hashable = None) -> Sequence[NextStep]:
        """Return the steps up to ``destination``, or for None up to where the release should go.

        They are worked out again when the release or ``progress``, any value that the caller watches, has changed.
        """
        status, now = release.status, self._app.now()
        state = (destination, progress, release.metadata.generation, status.digest, status.passed, status.refusals)
        if self._read is None or self._read[0] != state or now - self._read[1] >= _READ_AGAIN_AFTER:
            objects = read_for_gates(self._app, release)
            if objects is not None and objects.effective_environments:
                current = objects.store.get(Release, self._app.namespace, release.metadata.name) or release
                self._found, self.is_known = standstills_of(objects, current, destination), True
            else:
                self._found, self.is_known = self._refusals_on_the_way(release, destination), False
            self._read = state, now
        return self._found

    def _refusals_on_the_way(self, release: Release, destination: str | None) -> list[NextStep]:
        refusals = list(steps_after_refusals(release))
        if not refusals or destination is None:
            return refusals
        tiers = {}
        with suppress(ForbiddenError):
            tiers = {
                each.metadata.name: each.spec.tier for each in list_all(self._app, Environment, self._app.namespace)
            }
        last = tiers.get(destination, Tier.PRODUCTION).rank
        aside = {name for name, tier in tiers.items() if tier is Tier.LOCAL or tier.rank >= last} - {destination}
        return [each for each in refusals if each.environment not in aside]
