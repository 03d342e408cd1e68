"""Tells a person what an order would entail, such as the fixes that a rollback would undo, before they give it.

An "order" is a request to deploy, roll back, or remove a release. This file reads the objects, as far as the person
may, and ``policy`` works out the consequences.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, tzinfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.consequences import Consequence
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import Scope, read_builds
from lockflight.policy.changes.account.consequences import Order, consequences_of
from lockflight.workflow.changes.surroundings import StoredSurroundings


def read_consequences(app: Session, order: Order) -> list[Consequence]:
    """What whoever gives the order has to know first. Its release need not exist yet. Raises CliError."""
    stack, objects = app.namespace, list[AnyObject]()

    def read(what: str | None, objects_of: Callable[[], Iterable[AnyObject]]) -> None:
        try:
            objects.extend(objects_of())
        except ForbiddenError:
            if what is not None:
                app.note(f"not all consequences are known, because you may not list the {what} in {stack}")

    read("environments", lambda: list_all(app, Environment, stack))
    read("changes", lambda: list_all(app, ChangeRequest, stack))
    if app.root != stack:
        # Most people may not read bulk changes.
        read(None, lambda: list_all(app, Environment, app.root))
        read(None, lambda: list_all(app, ChangeRequest, app.root))
    read("releases and promotions", lambda: read_builds(app, stack, Scope(order.release), objects))
    with suppress(ForbiddenError):
        for need in order.release.spec.requires:
            objects += read_builds(app, stack, Scope(need.application), objects)
    return consequences_in(app, StackObjects(stack, app.root, objects, app.now()), order)


def consequences_in(app: Session, objects: StackObjects, order: Order, zone: tzinfo | None = UTC) -> list[Consequence]:
    """Return the consequences of an order in a stack that was read already."""
    return consequences_of(order, StoredSurroundings(objects, objects.stack, app.command), objects.now(), zone)
