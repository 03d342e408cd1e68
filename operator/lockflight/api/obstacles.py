"""Models of what would still keep a change from starting after its approval."""

from typing import Annotated

from pydantic import Field

from lockflight.api.common import ObjectName, RoleCount, Schema, Time

MAX_BLOCKING_FREEZES = 16
MAX_OBSTACLES = 32

_Approvals = Annotated[tuple[RoleCount, ...], Field(max_length=16)]


class BlockingFreeze(Schema):
    """A freeze that holds the change, and the ways past it."""

    namespace: ObjectName = Field(description="Namespace of the freeze. In the operator's, it applies to all stacks.")
    name: ObjectName = Field(description="Name of the FreezeWindow, or of the critical date.")
    reason: Annotated[str, Field(max_length=256)] = Field(description="Reason for the freeze.")
    start: Time | None = Field(None, description="Start of the freeze, if it begins before a deployment would end.")
    end: Time | None = Field(None, description="End of the freeze. Absent: until it is lifted.")
    override: _Approvals = Field((), description="Approvals that override it. Empty: it cannot be overridden.")
    override_requested: bool = Field(False, description="True if spec.freezeOverride names it.")
    liftable: bool = Field(True, description="False for a critical date of a calendar.")
    lift: _Approvals = Field((), description="Approvals required to lift it.")


class ClosedGate(Schema):
    """A gate that the approval of a change does not open."""

    environment: ObjectName = Field(description="Name of the environment.")
    gate: Annotated[str, Field(max_length=32)] = Field(description="Name of the gate.")
    reason: Annotated[str, Field(max_length=64)] = Field(description="Machine-readable reason in CamelCase.")
    message: Annotated[str, Field(max_length=1024)] = Field(description="What the gate reports.")
    freezes: Annotated[tuple[BlockingFreeze, ...], Field(max_length=MAX_BLOCKING_FREEZES)] = Field(
        (), description="For gate Freeze: the freezes that close it."
    )
