"""Finds the entries of ServiceNow's blackout schedules, also those of their parents and children."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from lockflight.adapters.tickets import schedules
from lockflight.api.changesystem import Blackouts
from lockflight.ports.errors import RefusedError
from lockflight.ports.tickets import Blackout, BlackoutList, FilterIgnoredError, LoginError, UnclearBlackout

_SCHEDULE_FIELDS: Final = ("sys_id", "name", "time_zone", "parent")
_LINK_FIELDS: Final = ("sys_id", "schedule", "child_schedule", "type")
_PROPERTY_FIELDS: Final = ("sys_id", "name", "value")

_Record = Mapping[str, str]
Lookup = Callable[[str, Sequence[str], str, Sequence[str] | None], Awaitable[tuple[list[_Record], bool]]]
"""Takes a table, the fields to read, a field, and its wanted values or None for all. Also says if none is hidden."""


class BlackoutReader:
    """Reads the blackout schedules once, and notes what the account may not see."""

    def __init__(self, lookup: Lookup, settings: Blackouts) -> None:
        self._lookup = lookup
        self._settings = settings
        self._problems: list[str] = []

    async def read(self) -> BlackoutList:
        """Raises PortError if not even the list of schedules can be read."""
        found = await self._with_relatives(await self._chosen())
        ids = list(dict.fromkeys(each["sys_id"] for each in found))
        entries = await self._records("cmn_schedule_span", schedules.FIELDS, "schedule", ids)
        counts_weekdays = any(each.get("monthly_type") == "nth" for each in entries)
        properties = await self._properties() if counts_weekdays else {}
        periods: list[Blackout | UnclearBlackout] = []
        for schedule in found:
            own = [each for each in entries if each["schedule"] == schedule["sys_id"]]
            periods += schedules.periods(schedule, own, properties, self._settings.time_zone)
        return BlackoutList(
            tuple(each for each in periods if isinstance(each, Blackout)),
            "; ".join(dict.fromkeys(self._problems)) or None,
            tuple(each for each in periods if isinstance(each, UnclearBlackout)),
        )

    async def _chosen(self) -> list[_Record]:
        names = self._settings.names
        found, is_complete = await self._lookup("cmn_schedule_blackout", _SCHEDULE_FIELDS, "sys_id", None)
        if not is_complete and not names:
            self._note_hidden("cmn_schedule_blackout")
        self._problems += [
            f"there is no blackout schedule {name!r}, or it is hidden: correct spec.serviceNow.blackouts.names"
            for name in names
            if all(each.get("name") != name for each in found)
        ]
        return [each for each in found if not names or each.get("name") in names]

    async def _with_relatives(self, chosen: Sequence[_Record]) -> list[_Record]:
        """A schedule also has the entries of its parent and of the children that it includes, in its time zone if they
        have none."""
        found: dict[tuple[str, str], _Record] = {}
        level = chosen
        while new := {_identity(each): each for each in level if _identity(each) not in found}:
            found |= new
            ids = [each["sys_id"] for each in new.values()]
            links = await self._records("cmn_other_schedule", _LINK_FIELDS, "schedule", ids)
            self._require("cmn_schedule", list(new.values()), _SCHEDULE_FIELDS)
            self._require("cmn_other_schedule", links, _LINK_FIELDS)
            zones = [(other, zone) for (_, zone), each in new.items() for other in _relatives(each, links)]
            relatives = await self._records("cmn_schedule", _SCHEDULE_FIELDS, "sys_id", [other for other, _ in zones])
            level = [
                {**each, "time_zone": zone} if each.get("time_zone") == "" else each
                for each in relatives
                for other, zone in zones
                if other == each["sys_id"]
            ]
        return list(found.values())

    async def _records(self, table: str, fields: Sequence[str], field: str, values: Sequence[str]) -> list[_Record]:
        """Return the records that can be read, and note if others are hidden."""
        try:
            records, is_complete = await self._lookup(table, fields, field, values)
        except LoginError:
            raise
        except RefusedError:
            records, is_complete = [], False
        if not is_complete:
            self._note_hidden(table)
        return records

    def _require(self, table: str, records: Sequence[_Record], fields: Sequence[str]) -> None:
        if any(field not in record for record in records for field in fields):
            self._note_hidden(table)

    def _note_hidden(self, table: str) -> None:
        self._problems.append(f"records or fields of the table {table} are hidden: let the account read them")

    async def _properties(self) -> Mapping[str, str]:
        """Return the system properties for schedules, or HIDDEN, because few accounts may read them."""
        hidden = dict.fromkeys(schedules.PROPERTIES, schedules.HIDDEN)
        try:
            found, is_complete = await self._lookup("sys_properties", _PROPERTY_FIELDS, "name", schedules.PROPERTIES)
        except LoginError:
            raise
        except RefusedError, FilterIgnoredError:
            return hidden
        values = {each["name"]: each.get("value", schedules.HIDDEN).lower() for each in found}
        return values if is_complete else hidden | values


def _identity(schedule: _Record) -> tuple[str, str]:
    return schedule["sys_id"], schedule.get("time_zone", "")


def _relatives(schedule: _Record, links: Sequence[_Record]) -> list[str]:
    included = (each for each in links if each["schedule"] == schedule["sys_id"] and each.get("type") != "exclude")
    return list(filter(None, (schedule.get("parent"), *(each.get("child_schedule") for each in included))))
