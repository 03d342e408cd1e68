"""Reads the rules in force for the document of the release process."""

from collections.abc import Sequence
from zoneinfo import ZoneInfo

from lockflight.api.changesystem import ChangeSystem
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.insight.documents.model import Document
from lockflight.insight.process.rules import Process, Rule
from lockflight.insight.strategy.document import strategy_document
from lockflight.operations.errors import ForbiddenError, NotFoundError
from lockflight.operations.objects import T, list_all
from lockflight.operations.session import Session


def process_document(app: Session, stacks: Sequence[str] = ()) -> tuple[Document, ZoneInfo]:
    """The document of these stacks, or of all, and its time zone. Raises CliError.

    It refuses to describe a stack without the rules for all stacks, which would be laxer than what is enforced.
    """
    stacks = [stack for stack in stacks if stack != app.root]
    namespaces = list(dict.fromkeys((app.root, *stacks))) if stacks else [None]

    def listed(model: type[T]) -> list[T]:
        return [rule for namespace in namespaces for rule in list_all(app, model, namespace)]

    try:
        rules: list[Rule] = [
            *listed(Environment),
            *listed(ReleaseCalendar),
            *listed(FreezeWindow),
            *listed(StandardChange),
        ]
    except ForbiddenError as error:
        advice = "ask for the ClusterRole lockflight-auditor" if stacks else "name one with -n STACK"
        msg = f"you may not read the rules of {', '.join(filter(None, namespaces)) or 'all stacks'}: {advice} ({error})"
        raise ForbiddenError(msg) from error
    process = Process(rules, app.root, app.now())
    if not process.stages:
        msg = f"{', '.join(stacks) or 'the cluster'} has no environments: name a stack with -n, or a folder with rules"
        raise NotFoundError(msg)
    controls = (stage.effective.spec.change_control for stage in process.stages)
    systems, unread = list[ChangeSystem](), list[str]()
    if any(control and control.change_system_ref for control in controls):
        try:
            systems += list_all(app, ChangeSystem, app.root)
        except ForbiddenError:
            unread.append("the ticket systems")
    unread += [f"{kind} {namespace}/{name}" for kind, namespace, name in app.unreadable]
    return strategy_document(process, systems, unread=unread)
