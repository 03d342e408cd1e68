"""FreezeWindow: a period without deployments, and the exceptions from it."""

from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Annotated, Literal

from pydantic import Field

from lockflight.api import reasons
from lockflight.api.common import (
    API_VERSION,
    SET,
    WALL_CLOCK,
    WALL_CLOCK_ADVICE,
    Cel,
    ChangeType,
    Conditions,
    Label,
    Meta,
    RoleCount,
    Schema,
    StatedReason,
    Text,
    Tier,
    Time,
    Timeout,
    keyed,
    rules,
    validations,
)
from lockflight.api.governance import RuleStatus, is_edit_rejected
from lockflight.api.in_force import Versioned, as_approved, as_written, has_edit
from lockflight.api.known_names import KnownNames, SelectedName

WallClock = Annotated[
    str,
    Field(
        pattern=WALL_CLOCK,
        # With room for a zone: for a text that is too long, the API server would not show the advice.
        max_length=40,
        description="Local date and time in timeZone, such as 2026-12-18T18:00:00.",
        json_schema_extra=validations(
            Cel(
                "self.matches('-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])T([01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]$') "
                "&& !self.matches('-(02-3|(04|06|09|11)-31)') && (!self.contains('-02-29') || "
                "int(self.substring(0, 4)) % 4 == 0 && (int(self.substring(0, 4)) % 100 != 0 || "
                "int(self.substring(0, 4)) % 400 == 0))",
                f"this date or time does not exist, or has a zone: {WALL_CLOCK_ADVICE}",
            )
        ),
    ),
]
"""A local date and time in the freeze's time zone, without an offset."""


class Selector(Schema):
    """Environments to select. They must match both lists; an empty list matches all."""

    tiers: Annotated[tuple[Tier, ...], Field(max_length=5, json_schema_extra=SET)] = ()
    names: Annotated[tuple[Label, ...], Field(max_length=32, json_schema_extra=SET)] = Field(
        (), description="Names of environments."
    )


class Exempt(Schema):
    """Deployments that are exempt from the freeze."""

    change_types: Annotated[tuple[ChangeType, ...], Field(max_length=3, json_schema_extra=SET)] = ()
    hotfixes: bool | None = Field(
        None,
        description="true: hotfix releases are exempt if an approved change declares them hotfixes. Default false.",
    )


RRule = Annotated[
    str,
    Field(
        pattern=r"^[A-Z]+=[-+A-Z0-9,]+(;[A-Z]+=[-+A-Z0-9,]+)*$",
        max_length=256,
        description="RFC 5545 recurrence rule, such as FREQ=MONTHLY;BYDAY=-1FR. At most hourly.",
        json_schema_extra=validations(
            Cel(
                "self.matches('(^|;)FREQ=(HOURLY|DAILY|WEEKLY|MONTHLY|YEARLY)(;|$)')",
                "FREQ must be HOURLY, DAILY, WEEKLY, MONTHLY or YEARLY",
            ),
            Cel(
                "!(self.contains('COUNT=') && self.contains('UNTIL='))",
                "COUNT and UNTIL cannot be combined: remove one of them",
            ),
        ),
    ),
]
"""A recurrence rule in local time."""


class Recurrence(Schema):
    """A recurring freeze: first at ``start``, then according to the rule."""

    rrule: RRule
    duration: Timeout = Field(description="Duration of each occurrence, at most 366d.")


class Override(Schema):
    """Approvals required for exceptions: for a change that lists this freeze in freezeOverride, and for lifting the
    freeze."""

    approvals: Annotated[tuple[RoleCount, ...], Field(min_length=1, max_length=8, json_schema_extra=keyed("role"))] = (
        Field(description="Approvals required on the change, or on this object to lift the freeze.")
    )
    emergency: (
        Annotated[tuple[RoleCount, ...], Field(min_length=1, max_length=8, json_schema_extra=keyed("role"))] | None
    ) = Field(None, description="Approvals required instead for an emergency change.")


class OnRunning(StrEnum):
    """What happens to promotions that are running when the freeze starts."""

    FINISH = "Finish"
    ABORT = "Abort"


class TrainStop(Schema):
    """The release train that is held, or from which applications are dropped. Its day is that of start."""

    name: SelectedName = Field(description="Name of the train, as shown by lockflight train.")
    excluded: Annotated[tuple[Label, ...], Field(max_length=256, json_schema_extra=SET)] | None = Field(
        None, description="Applications that may leave although the train is held."
    )
    drop: bool | None = Field(
        None, description="true: the applications stay off this train, and may take the next one. Default: a hold."
    )


_ONLY_FOR_FREEZES = ("end", "recurrence", "environments", "exempt", "override", "onRunning")


class FreezeWindowSpec(Schema):
    """When deployments are frozen. The start is included, the end is not."""

    model_config = rules(
        Cel(
            f"!has(self.train) || !({' || '.join(f'has(self.{each})' for each in _ONLY_FOR_FREEZES)})",
            f"the hold of a train applies in production until it is lifted: remove {', '.join(_ONLY_FOR_FREEZES)}",
            "train",
        ),
        Cel(
            "!has(self.train) || !has(self.train.drop) || !self.train.drop || "
            "has(self.applications) && size(self.applications) > 0",
            "a drop needs the applications that stay off the train: set applications",
            "applications",
        ),
        Cel(
            "has(self.train) == has(oldSelf.train) && (!has(self.train) || self.reason == oldSelf.reason && "
            "(has(self.train.drop) && self.train.drop) == (has(oldSelf.train.drop) && oldSelf.train.drop))",
            "train cannot be added or removed, and with it, only the applications can change: create another one",
            "train",
        ),
        Cel(
            "!has(self.end) || self.start < self.end",
            "end must be after start: remove it for a freeze that lasts until it is lifted",
            "end",
        ),
        Cel(
            "!has(self.end) || !has(self.recurrence)",
            "end and recurrence cannot be combined: each occurrence ends after recurrence.duration",
            "end",
        ),
        Cel(
            "!has(oldSelf.lift) || has(self.lift)", "a lifted freeze cannot be reactivated: create another one", "lift"
        ),
    )

    reason: Text = Field(description="Reason for the freeze.")
    time_zone: Annotated[
        str,
        Field(
            pattern=r"^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$",
            max_length=64,
            description="IANA time zone, such as Europe/Berlin.",
        ),
    ]
    start: WallClock
    end: WallClock | None = Field(
        None, description="End of the freeze. Without end and recurrence, it lasts until it is lifted."
    )
    recurrence: Recurrence | None = Field(None, description="Makes the freeze recurring. Cannot be combined with end.")
    environments: Selector | None = Field(None, description="Affected environments. Default: all.")
    applications: Annotated[
        tuple[Label, ...],
        Field(max_length=64, json_schema_extra=SET, description="Affected applications. Default: all."),
    ] = ()
    future_names: Annotated[tuple[SelectedName, ...], Field(max_length=128, json_schema_extra=SET)] | None = Field(
        None,
        description="Names of its environments, applications, or train that are yet to come. Any other unknown name "
        "matches all planned work in UAT and Production.",
    )
    exempt: Exempt | None = Field(None, description="Deployments that are exempt from the freeze.")
    override: Override | None = Field(
        None, description="Who may approve exceptions for individual changes. Default: no exceptions."
    )
    on_running: OnRunning | None = Field(
        None,
        description="Finish: promotions that are running when the freeze starts may finish or back out. Abort: "
        "they are canceled and backed out. Rollbacks are never canceled. Default Finish.",
    )
    lift: StatedReason | None = Field(
        None,
        description="Ends the freeze: immediately or, if override is set, once its approvals are on this object. "
        "The object remains as a record.",
    )
    train: TrainStop | None = Field(
        None,
        description="Makes this the hold of the release train on the day of start. It applies at once, and only to "
        "what would go to production with that train. Lifting it needs no approval.",
    )


class FreezePhase(StrEnum):
    """A summary for people."""

    UPCOMING = "Upcoming"
    ACTIVE = "Active"
    ENDED = "Ended"
    LIFTED = "Lifted"
    INVALID = "Invalid"
    FOR_TRAIN = "ForTrain"
    NO_STACK = "NoStack"


class Occurrence(Schema):
    """The time range of one occurrence. The start is included, the end is not."""

    start: Time = Field(description="Start time.")
    end: Time | None = Field(None, description="End time. Absent: until the freeze is lifted.")


class FreezeWindowStatus(RuleStatus):
    """Current state and approvals."""

    observed_generation: int = Field(0, description="Generation of the spec that this status describes.")
    conditions: Conditions = ()
    phase: FreezePhase | None = None
    active: Occurrence | None = Field(
        None, description="The current occurrence. If several overlap, the one that ends last."
    )
    next: Occurrence | None = Field(None, description="The next occurrence.")
    lifted_at: Time | None = Field(
        None, description="When the approvals for lifting were complete. The freeze has no effect from then on."
    )
    next_transition: Time | None = Field(None, description="When phase, active or next will change.")
    environments: Annotated[
        tuple[Annotated[str, Field(max_length=512)], ...],
        Field(max_length=64, description="Selected environments, as namespace/name, and how many more."),
    ] = ()
    affected: Annotated[
        tuple[Annotated[str, Field(max_length=512)], ...],
        Field(max_length=64, description="Promotions waiting because of this freeze, as namespace/name."),
    ] = ()
    known_names: KnownNames | None = Field(None, description="The selected names that something has, or had.")


class FreezeWindow(Versioned):
    """A period without deployments. In the operator's namespace it applies to all stacks, elsewhere to its own."""

    model_config = rules(
        Cel(
            "!has(self.spec.train) || !has(oldSelf.spec.train) || "
            "self.spec.start == oldSelf.spec.start && self.spec.train.name == oldSelf.spec.train.name || "
            "has(oldSelf.status) && has(oldSelf.status.conditions) && "
            f"oldSelf.status.conditions.exists(c, c.reason == '{reasons.TRAIN_UNKNOWN}')",
            "the name and the day of a train can only be corrected while no train has them: create another one",
            "spec.train",
        )
    )

    api_version: Literal["lockflight.dev/v1alpha1"] = API_VERSION  # type: ignore[assignment]
    kind: Literal["FreezeWindow"] = "FreezeWindow"
    metadata: Meta
    spec: FreezeWindowSpec
    status: FreezeWindowStatus = FreezeWindowStatus.model_construct()


def versions_in_force(freezes: Iterable[FreezeWindow]) -> Iterator[FreezeWindow]:
    """Each freeze, followed by its edit if one waits. Both apply, so a wider freeze counts at once."""
    for freeze in freezes:
        yield as_approved(freeze)
        if not has_edit(freeze) or freeze.spec.lift is not None:
            continue
        written = as_written(freeze)
        # Who rejects a lift wants the freeze to stay as it is.
        is_rejected = is_edit_rejected(freeze.status, freeze.metadata.generation) and written.spec.lift is None
        spec = written.spec.with_fields(lift=None)
        if not is_rejected and spec.with_fields(reason=freeze.spec.reason).dump() != freeze.spec.dump():
            yield written.with_fields(spec=spec)
