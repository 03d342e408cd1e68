"""ReleaseCalendar: sprints, release trains, change windows and critical dates."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from lockflight.api.common import (
    API_VERSION,
    SET,
    Cel,
    ChangeType,
    Conditions,
    Label,
    Meta,
    ObjectName,
    RoleCount,
    Schema,
    Text,
    Tier,
    Time,
    Timeout,
    keyed,
    rules,
    validations,
)
from lockflight.api.freezewindow import Exempt, Override, RRule, WallClock
from lockflight.api.governance import RuleStatus
from lockflight.api.in_force import Versioned

DEFAULT_LENGTH = "2w"
DEFAULT_SPRINTS = 2
DEFAULT_CUT_OFF = "-3bd 17:00"
DEFAULT_CANDIDATE = "+0bd 09:00"
DEFAULT_PRODUCTION = "+1bd 09:00"
DEFAULT_PRODUCTION_FOR = "2bd"
DEFAULT_BACK_MERGE = "120h"
MAX_TIME_ZONES = 32
EPOCH = "2024-01-01"
"""Recurrence rules of a calendar without sprints start on this Monday."""

Day = Annotated[
    str,
    Field(
        pattern=r"^2[0-9]{3}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])$",
        max_length=40,
        json_schema_extra=validations(
            Cel(
                "size(self) == 10 && !self.matches('-(02-3|(04|06|09|11)-31)') && (!self.contains('-02-29') || "
                "int(self.substring(0, 4)) % 4 == 0 && (int(self.substring(0, 4)) % 100 != 0 || "
                "int(self.substring(0, 4)) % 400 == 0))",
                "this date does not exist, or has a time: use the form 2026-11-02",
            )
        ),
    ),
]
"""A date without time and time zone."""

Offset = Annotated[
    str,
    Field(
        pattern=r"^(\+(0|[1-9][0-9]?)|-[1-9][0-9]?)(bd|d) ([01][0-9]|2[0-3]):[0-5][0-9]$",
        max_length=11,
    ),
]
"""Days (d) or business days (bd) relative to the day after a train's last sprint, and a time on that day."""

Span = Annotated[str, Field(pattern=r"^([1-9][0-9]?(bd|d)|[1-9][0-9]{0,2}h)$", max_length=4)]
"""A duration in business days (bd), days (d) or hours (h)."""


class Every(StrEnum):
    """Trains per month or quarter instead of per number of sprints."""

    MONTH = "Month"
    QUARTER = "Quarter"


class HolidayRule(Schema):
    """The days that are not business days."""

    model_config = rules(
        Cel(
            "!has(self.subdivision) || has(self.country)",
            "subdivision needs a country: set country",
            "subdivision",
        )
    )

    country: Annotated[str, Field(pattern=r"^[A-Z]{2}$", max_length=2)] | None = Field(
        None, description="ISO 3166-1 country code, such as DE, for public holidays and weekends."
    )
    subdivision: Annotated[str, Field(pattern=r"^[A-Z0-9]{1,3}$", max_length=3)] | None = Field(
        None, description="ISO 3166-2 subdivision code without the country, such as BY."
    )
    dates: Annotated[tuple[Day, ...], Field(max_length=64, json_schema_extra=SET)] = Field(
        (), description="Additional holidays."
    )


class Sprint(Schema):
    """Start and length of the sprints."""

    start: Day = Field(description="First day of any sprint. All other sprints are calculated from it.")
    length: Annotated[str, Field(pattern=r"^[1-9][0-9]?[dw]$", max_length=3)] | None = Field(
        None, description=f"Length in weeks (w) or days (d). Default {DEFAULT_LENGTH}."
    )


def _order(first: str, first_default: str, second: str, then_default: str) -> Cel:
    """The rule that one offset is not after another. Only the operator can compare days with business days."""

    def given(name: str, default: str) -> str:
        return f"(has(self.{name}) ? self.{name} : '{default}')"

    def minutes(text: str) -> str:
        parts = f"{text}.replace('bd', 'd').split('d ')"
        return f"(int({parts}[0]) * 1440 + int({parts}[1].substring(0, 2)) * 60 + int({parts}[1].substring(3)))"

    first_value, two = given(first, first_default), given(second, then_default)
    return Cel(
        f"{first_value}.contains('bd') != {two}.contains('bd') || {minutes(first_value)} <= {minutes(two)}",
        f"{first} must not be after {second}: the order is cutOff, candidate, production (defaults {DEFAULT_CUT_OFF}, "
        f"{DEFAULT_CANDIDATE}, {DEFAULT_PRODUCTION})",
        first,
    )


class TrainRule(Schema):
    """Which sprints form a release train, and its times relative to the day after its last sprint."""

    model_config = rules(
        Cel(
            "!has(self.sprints) || !has(self.every)",
            "a train is defined by sprints or every: remove one of them",
            "every",
        ),
        _order("cutOff", DEFAULT_CUT_OFF, "candidate", DEFAULT_CANDIDATE),
        _order("candidate", DEFAULT_CANDIDATE, "production", DEFAULT_PRODUCTION),
        Cel(
            "!has(self.name) || self.name.contains('{year}') && (self.name.contains('{number}') || "
            "has(self.every) && (self.every == 'Month' ? self.name.contains('{month}') : "
            "self.name.contains('{quarter}')))",
            "every train needs a unique name: use {year} and {number}, or {month} with every: Month, or {quarter} "
            "with every: Quarter",
            "name",
        ),
    )

    sprints: Annotated[int, Field(ge=1, le=26)] | None = Field(
        None, description=f"Number of sprints per train. Default {DEFAULT_SPRINTS}."
    )
    every: Every | None = Field(
        None, description="Alternative to sprints: one train per month or quarter, with all sprints that end in it."
    )
    name: (
        Annotated[
            str, Field(pattern=r"^([A-Za-z0-9._-]|\{(year|number|month|quarter)\})+$", min_length=1, max_length=48)
        ]
        | None
    ) = Field(
        None,
        description="Name of each train. {year}, {number} (within the year), {month} and {quarter} refer to its "
        "last day and have two digits. Default {year}.{number}.",
    )
    cut_off: Offset | None = Field(
        None, description=f"Releases created before this time are on the train. Default {DEFAULT_CUT_OFF}."
    )
    candidate: Offset | None = Field(
        None, description=f"When the train may enter tier UAT. Default {DEFAULT_CANDIDATE}."
    )
    production: Offset | None = Field(
        None, description=f"When the train may enter tier Production. Default {DEFAULT_PRODUCTION}."
    )
    production_for: Span | None = Field(
        None,
        description="How long the train may enter tier Production. Releases that have not started by then move to "
        f"the next train. Default {DEFAULT_PRODUCTION_FOR}.",
    )


class MovedTrain(Schema):
    """One release train that does not follow the rules in train. Releases that are on it move with it."""

    model_config = rules(
        Cel(
            "!has(self.candidate) || self.candidate <= self.production",
            "candidate must not be after production",
            "candidate",
        ),
        Cel(
            "!has(self.cutOff) || self.cutOff <= (has(self.candidate) ? self.candidate : self.production)",
            "cutOff must not be after candidate and production",
            "cutOff",
        ),
    )

    name: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]+$", min_length=1, max_length=64)] = Field(
        description="Name of the train, as shown by lockflight calendar."
    )
    production: WallClock = Field(
        description="When the train may enter tier Production, in timeZone, such as 2027-03-22T09:00:00."
    )
    cut_off: WallClock | None = Field(None, description="Its cut-off. Default: moved by as many days as production.")
    candidate: WallClock | None = Field(
        None, description="When it may enter tier UAT. Default: moved by as many days as production."
    )
    reason: Text = Field(description="Why it was moved.")


class CabMeeting(Schema):
    """A recurring meeting of the CAB."""

    model_config = rules(
        Cel(
            "!has(self.submitBy) || self.submitBy.startsWith('-') || "
            "self.submitBy.startsWith('+0') && self.submitBy.substring(size(self.submitBy) - 5) <= self.at",
            "submitBy must be before the meeting: use a negative offset, such as -2bd 12:00",
            "submitBy",
        ),
        Cel(
            "!self.rrule.matches('BY(HOUR|MINUTE|SECOND)=')",
            "the time of day is set in at: remove BYHOUR, BYMINUTE and BYSECOND",
            "rrule",
        ),
    )

    name: Label = Field(description="Name of the meeting.")
    rrule: Annotated[str, Field(pattern=r"^[A-Z]+=[A-Z0-9,+-]+(;[A-Z]+=[A-Z0-9,+-]+)*$", max_length=256)] = Field(
        description="Days of the meeting, as an RFC 5545 recurrence rule starting on sprint.start, or without sprint "
        f"on {EPOCH}."
    )
    at: Annotated[str, Field(pattern=r"^([01][0-9]|2[0-3]):[0-5][0-9]$", max_length=5)] = Field(
        description="Start time in timeZone."
    )
    submit_by: Offset | None = Field(
        None,
        description="Deadline for changes on the agenda, relative to the day of the meeting. Default: the start of "
        "the meeting.",
    )


class Cab(Schema):
    """Meetings of the CAB, and minimum lead times for changes."""

    model_config = rules(
        Cel(
            "!has(self.minLeadTime) || self.minLeadTime.all(t, t in ['Standard', 'Normal'])",
            "lead times are only possible for the change types Standard and Normal: remove the others",
            "minLeadTime",
        )
    )

    meetings: Annotated[tuple[CabMeeting, ...], Field(max_length=8, json_schema_extra=keyed("name"))] = ()
    min_lead_time: Annotated[
        dict[str, Span],
        Field(
            max_length=2,
            description="Minimum time between the creation of a change and its start, by change type, such as "
            "Normal: 3bd.",
        ),
    ] = Field(default_factory=dict)
    exempt_rollbacks: bool | None = Field(
        None,
        description="true: a rollback to the verified release before the running one needs no lead time. Approvals, "
        "freezes, and change windows still apply.",
    )


class OnHolidays(StrEnum):
    """Whether a change window opens on a holiday."""

    OPEN = "Open"
    CLOSED = "Closed"


class ChangeWindow(Schema):
    """A time during which changes of certain types may start. One open window is sufficient."""

    name: Label = Field(description="Name in messages.")
    types: Annotated[tuple[ChangeType, ...], Field(min_length=1, max_length=3, json_schema_extra=SET)] = Field(
        description="Change types that may start in this window."
    )
    rrule: RRule
    duration: Timeout = Field(description="How long the window stays open, at most 366d.")
    on_holidays: OnHolidays | None = Field(
        None, description="Closed: the window does not open on holidays. Default Open."
    )


Around = Annotated[str, Field(pattern=r"^[1-9][0-9]?(bd|d)$", max_length=4)]
"""Whole days (d) or business days (bd)."""


class CriticalFreeze(Schema):
    """The extent of a freeze around a critical date. The date itself is always included."""

    before: Around | None = Field(None, description="How long before the date the freeze starts. Default: on the date.")
    after: Around | None = Field(None, description="How long after the date the freeze ends. Default: on the date.")


class CriticalDate(Schema):
    """A date around which deployments are frozen. Without a year, it recurs annually."""

    name: Label = Field(description="Name to use in freezeOverride.")
    date: Annotated[
        str,
        Field(
            pattern=r"^(2[0-9]{3}-)?(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])$",
            max_length=10,
            json_schema_extra=validations(
                Cel(
                    "!self.matches('(02-3[01]|(04|06|09|11)-31)$')",
                    "this date does not exist: use the form 12-31 or 2027-03-15",
                )
            ),
        ),
    ] = Field(description="An annual date such as 12-31, or a single one such as 2027-03-15.")
    freeze: CriticalFreeze = CriticalFreeze.model_construct()
    tiers: Annotated[tuple[Tier, ...], Field(max_length=5, json_schema_extra=SET)] = Field(
        (),
        description="Affected tiers, also in environments that follow no calendar. Default: all that follow this one.",
    )
    exempt: Exempt | None = Field(None, description="Changes that are exempt from the freeze.")
    override: Override | None = Field(
        None, description="Who may approve exceptions for individual changes. Default: no exceptions."
    )


class HotfixRule(Schema):
    """The path of hotfixes, which do not follow the release trains, and who must approve them."""

    model_config = rules(
        Cel(
            "self.tiers.exists(t, t == 'UAT') && self.tiers.exists(t, t == 'Production')",
            "a hotfix must pass the last tier before production: include UAT and Production in tiers",
            "tiers",
        ),
        Cel(
            "!self.tiers.exists(t, t == 'Local')",
            "a Local environment does not count as tested: remove Local from tiers",
            "tiers",
        ),
    )

    tiers: Annotated[tuple[Tier, ...], Field(min_length=2, max_length=4, json_schema_extra=SET)] = Field(
        description="Tiers that a hotfix must pass. It may skip the others."
    )
    approvals: Annotated[tuple[RoleCount, ...], Field(min_length=1, max_length=8, json_schema_extra=keyed("role"))] = (
        Field(
            description="Approvals for the change that declares the hotfix, in addition to those of its environments."
        )
    )
    back_merge_within: Timeout | None = Field(
        None,
        description="Deadline for including the hotfix in a Scheduled release after it was deployed to production. "
        f"Default {DEFAULT_BACK_MERGE}.",
    )


_DAYS = (
    "(!has(self.sprint.length) ? 14 : int(self.sprint.length.substring(0, size(self.sprint.length) - 1)) * "
    "(self.sprint.length.endsWith('w') ? 7 : 1))"
)


class ReleaseCalendarSpec(Schema):
    """When releases go to production."""

    model_config = rules(
        Cel(
            f"!has(self.sprint) || !has(self.train) || !has(self.train.every) || {_DAYS} <= "
            "(self.train.every == 'Month' ? 28 : 84)",
            "every month or quarter needs the end of a sprint: use sprints of at most 4w with every: Month, or at "
            "most 12w with every: Quarter",
            "sprint.length",
        ),
        Cel(
            "has(self.sprint) || !has(self.train) && (!has(self.movedTrains) || size(self.movedTrains) == 0)",
            "release trains consist of sprints: set sprint, or remove train and movedTrains",
            "train",
        ),
    )

    time_zone: Annotated[
        str,
        Field(
            pattern=r"^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$",
            max_length=64,
            description="IANA time zone, such as Europe/Berlin. Applies to all times in this calendar.",
        ),
    ]
    sprint: Sprint | None = Field(
        None,
        description="The sprints, which form release trains. Without sprints there are no trains: releases may enter "
        "UAT and Production in any change window.",
    )
    train: TrainRule | None = None
    moved_trains: Annotated[tuple[MovedTrain, ...], Field(max_length=64, json_schema_extra=keyed("name"))] = Field(
        (), description="Single trains at other times, for example because of a freeze."
    )
    holidays: HolidayRule | None = Field(None, description="Holidays in addition to weekends. Default: none.")
    cab: Cab | None = None
    change_windows: Annotated[tuple[ChangeWindow, ...], Field(max_length=32, json_schema_extra=keyed("name"))] = Field(
        (),
        description="When changes may start. Recurrence rules are calculated from midnight on sprint.start, or "
        f"without sprint on {EPOCH}.",
    )
    critical_dates: Annotated[tuple[CriticalDate, ...], Field(max_length=32, json_schema_extra=keyed("name"))] = Field(
        (), description="Dates around which deployments are frozen."
    )
    hotfix: HotfixRule | None = Field(
        None, description="Path of hotfixes. Default: the same as for all other releases."
    )

    @property
    def first_day(self) -> str:
        """The day from which recurrence rules are calculated."""
        return self.sprint.start if self.sprint else EPOCH


class SprintStatus(Schema):
    """The current sprint."""

    number: int = Field(description="Number of the sprint within its train.")
    start: Annotated[str, Field(max_length=10)] = Field(description="First day.")
    end: Annotated[str, Field(max_length=10)] = Field(description="Last day.")
    train: ObjectName = Field(description="Train that the sprint belongs to.")


class TrainStatus(Schema):
    """The times of a release train."""

    name: ObjectName = Field(description="Name of the train.")
    cut_off: Time = Field(description="Cut-off: releases created before this time are on the train.")
    candidate: Time = Field(description="When the train may enter tier UAT.")
    production: Time = Field(description="When the train may enter tier Production.")
    production_until: Time = Field(description="When the train's time to enter production ends.")
    postponed: bool | None = Field(
        None, description="true: its time has come, but it is held by an edit of the calendar that would delay it."
    )


class FrozenTrain(Schema):
    """A release train that cannot enter production, because freezes cover all of its time there."""

    name: ObjectName = Field(description="Name of the train.")
    production: Time = Field(description="When it would enter tier Production.")
    production_until: Time = Field(description="When its time to enter production ends.")
    freezes: Annotated[tuple[ObjectName, ...], Field(max_length=16)] = Field(
        description="The freezes, as namespace/name. Critical dates of the calendar have their name in its namespace."
    )
    scope: Annotated[str, Field(max_length=256)] | None = Field(
        None, description="The environment or application, if this is not the case for all."
    )


class MeetingStatus(Schema):
    """A meeting of the CAB."""

    name: ObjectName = Field(description="Name of the meeting.")
    at: Time = Field(description="Start of the meeting.")
    submit_by: Time = Field(description="Deadline for changes on the agenda.")


class Period(Schema):
    """The time range of a freeze or change window. The start is included, the end is not."""

    name: ObjectName = Field(description="Name of the critical date or change window.")
    start: Time = Field(description="Start time.")
    end: Time = Field(description="End time.")


class HotfixCount(Schema):
    """Hotfixes deployed to production in all stacks whose production environment uses this calendar."""

    count: int = Field(description="Number of hotfix Releases.")
    not_merged: Annotated[tuple[Annotated[str, Field(max_length=512)], ...], Field(max_length=64)] = Field(
        (), description="Hotfixes not yet included in another release, as namespace/name, earliest deadline first."
    )


class TimeZoneUse(Schema):
    """A time zone that the calendar has or had."""

    name: Annotated[str, Field(max_length=64)] = Field(description="IANA time zone.")
    until: Time | None = Field(None, description="When the next one came into force.")


class ReleaseCalendarStatus(RuleStatus):
    """Current state and approvals. Gates evaluate only the spec."""

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = ()
    sprint: SprintStatus | None = Field(None, description="The current sprint. Absent before the first one.")
    train: ObjectName | None = Field(None, description="Train of releases created now.")
    cut_off: Time | None = Field(None, description="Cut-off of that train.")
    trains: Annotated[tuple[TrainStatus, ...], Field(max_length=6)] = Field((), description="The next six trains.")
    past_trains: Annotated[tuple[TrainStatus, ...], Field(max_length=53)] = Field(
        (),
        description="Trains that have entered production. They keep their names when the rules change.",
    )
    frozen_trains: Annotated[tuple[FrozenTrain, ...], Field(max_length=32)] = Field(
        (), description="Trains of the next 12 months that freezes keep out of production completely."
    )
    next_meeting: MeetingStatus | None = Field(None, description="Next meeting of the CAB.")
    freezes: Annotated[tuple[Period, ...], Field(max_length=6)] = Field(
        (), description="Current or next freezes around critical dates."
    )
    windows: Annotated[tuple[Period, ...], Field(max_length=32)] = Field(
        (), description="Current or next period of each change window."
    )
    hotfixes: HotfixCount | None = Field(None, description="Hotfixes in production. Absent if there were none.")
    time_zones: Annotated[tuple[TimeZoneUse, ...], Field(max_length=MAX_TIME_ZONES)] = Field(
        (), description="Its time zones so far, oldest first. The CAB's minutes count each day in the one of its time."
    )
    in_use: bool | None = Field(
        None, description="true: it cannot be deleted, because it is approved and approved environments follow it."
    )


class ReleaseCalendar(Versioned):
    """Sprints and release trains. In the operator's namespace all stacks can use it, elsewhere only its own."""

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["ReleaseCalendar"] = "ReleaseCalendar"
    metadata: Meta
    spec: ReleaseCalendarSpec
    status: ReleaseCalendarStatus = ReleaseCalendarStatus.model_construct()
