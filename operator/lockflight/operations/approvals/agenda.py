"""Reads the changes and rules for the agenda of the change advisory board (CAB), for the commands and the pages."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING, Final, Protocol
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.models import RULE_MODELS, AnyObject, Rule
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.reading import readable_objects
from lockflight.operations.common.session import Session
lazy from lockflight.insight.approvals.agenda import agenda
lazy from lockflight.policy.calendar.former_zones import zones_of_day

if TYPE_CHECKING:
    from lockflight.insight.approvals.agenda import Agenda


ALL_NAMESPACES: Final = ""


class ObjectLister(Protocol):
    """Lists what a person may read: from the API server for a command, and from the watched objects for a page."""

    def all[T: AnyObject](self, model: type[T], namespaces: Iterable[str]) -> Sequence[T]:
        """Objects of a kind in these namespaces, sorted by namespace and name."""


@dataclass(frozen=True, slots=True)
class ServerListing:
    """Implements ``ObjectLister`` with requests. The label selector applies to changes."""

    app: Session
    selector: str | None = None

    def all[T: AnyObject](self, model: type[T], namespaces: Iterable[str]) -> Sequence[T]:
        """Raises CliError if changes cannot be read. Other kinds are left out then, with a note."""
        objects: list[T] = []
        for namespace in namespaces:
            if model is ChangeRequest:
                objects += list_all(self.app, model, namespace or None, self.selector)
            else:
                objects += readable_objects(self.app, model, namespace or None)
        return objects


def read_agenda(
    objects: ObjectLister,
    stacks: Sequence[str],
    root: str,
    day: date,
    zone: ZoneInfo,
    calendars: Iterable[ReleaseCalendar] = (),
) -> Agenda:
    """The agenda of these stacks for a day. The rules in ``root`` apply to all stacks, so they are on every agenda.

    If ``zone`` is that of one of the stacks' ``calendars``, a past day has the zone that the calendar had then.
    """
    before, own = zones_of_day(calendars, day, zone)
    changes, rules = objects.all(ChangeRequest, stacks), rules_of(objects, stacks, root)
    return agenda(changes, rules, day, own, before if before.key != own.key else None)


def rules_of(objects: ObjectLister, stacks: Sequence[str], root: str) -> list[Rule]:
    """The rules of every kind that apply to these stacks."""
    with_root = stacks if ALL_NAMESPACES in stacks else list(dict.fromkeys((*stacks, root)))
    return [rule for model in RULE_MODELS for rule in objects.all(model, with_root)]
