"""Reads what decides whether a release still gets to an environment by itself."""

from collections.abc import Hashable
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.stack_objects import StackObjects
from lockflight.operations.errors import ForbiddenError, NotFoundError
from lockflight.operations.objects import LEASE, list_all
from lockflight.operations.session import Session
from lockflight.policy.promotion.dead_ends import DeadEnd, Way, find_dead_end

_READ_AGAIN_AFTER: Final = timedelta(seconds=15)


def read_way(app: Session, name: str, root: str) -> Way | None:
    """The release in its stack. None if the user cannot see all of that, such as the baselines in ``root``."""
    stack = app.namespace
    try:
        environments = {each.metadata.name: each for each in list_all(app, Environment, stack)}
        if not environments:
            return None
        baselines = list_all(app, Environment, root) if root != stack else ()
        # Promotions are read before releases, whose status follows from them.
        promotions, releases = list_all(app, Promotion, stack), list_all(app, Release, stack)
        changes = list_all(app, ChangeRequest, stack)
    except ForbiddenError:
        return None
    release = next((each for each in releases if each.metadata.name == name), None)
    if release is None or any(kind == "Environment" for kind, _, _ in app.unreadable):
        return None
    rules = StackObjects(stack, root, [*environments.values(), *baselines], app.now())
    siblings = [each for each in releases if each.spec.application == release.spec.application]
    return Way(release, environments, rules.effective_environments, promotions, siblings, changes)


class DeadEnds:
    """For a command that polls: the stack is read again when something has moved, and otherwise now and then."""

    def __init__(self, app: Session, root: str) -> None:
        self._app, self._root = app, root
        self._read: tuple[Hashable, datetime] | None = None
        self._found: DeadEnd | None = None
        self.is_known = False
        """Whether the user could see everything that decides it."""

    def find(self, release: str, environment: str, progress: Hashable) -> DeadEnd | None:
        """``progress`` is what the command itself sees of the release."""
        now = self._app.now()
        if self._read is None or self._read[0] != progress or now - self._read[1] >= _READ_AGAIN_AFTER:
            way = None if self._is_operator_elsewhere() else read_way(self._app, release, self._root)
            self._found = find_dead_end(way, environment, now) if way else None
            self._read, self.is_known = (progress, now), way is not None
        return self._found

    def _is_operator_elsewhere(self) -> bool:
        """Then so are the baselines, which may let an environment take releases automatically."""
        try:
            with suppress(ForbiddenError):
                self._app.api.lease(self._root, LEASE)
        except NotFoundError:
            return True
        return False
