"""How the pods of a release are doing, and the times that do not count as its soak."""

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import Digest, ObjectName, Schema, Time, Uid

MAX_INTERRUPTIONS: Final = 8
MAX_HEALTH_MESSAGE: Final = 512
MAX_UNREADY_WORKLOADS: Final = 16
EVICTED: Final = "Evicted"
"""The kubelet's reason for an eviction."""


class HealthState(StrEnum):
    """The health of a target, worst first. Degraded: replicas have not been ready for five minutes."""

    GONE = "Gone"
    CRASHING = "Crashing"
    DEGRADED = "Degraded"
    UNKNOWN = "Unknown"
    HEALTHY = "Healthy"


class InterruptionCause(StrEnum):
    """Why time does not count as soak, worst first. After Unknown and Restarting, it counts if nothing was wrong."""

    GONE = "Gone"
    CRASHING = "Crashing"
    NOT_READY = "NotReady"
    BRIEFLY_NOT_READY = "BrieflyNotReady"
    UNKNOWN = "Unknown"
    RESTARTING = "Restarting"

    @property
    def is_certain(self) -> bool:
        """Whether something is wrong, so that it is not expected to end by itself."""
        return self in (InterruptionCause.GONE, InterruptionCause.CRASHING, InterruptionCause.NOT_READY)


class Interruption(Schema):
    """Time that does not count as soak."""

    cause: InterruptionCause
    since: Time = Field(description="When it began.")
    until: Time | None = Field(None, description="When it ended. Absent while it lasts.")


Interruptions = Annotated[tuple[Interruption, ...], Field(max_length=MAX_INTERRUPTIONS)]


class Crash(Schema):
    """A container that has ended although it should run."""

    at: Time = Field(description="When it ended.")
    pod: ObjectName = Field(description="Name of the pod.")
    container: ObjectName = Field(
        description="Name of the container; all, with exit code 0, if an eviction has left no status."
    )
    exit_code: int = Field(description="Its exit code.")
    reason: ObjectName | None = Field(None, description="The kubelet's reason, such as OOMKilled or Evicted.")


class CrashSeries(Schema):
    """Crashes that follow each other."""

    since: Time = Field(description="The first crash. Estimated if several happened between two checks.")
    count: int = Field(description="Number of crashes.")
    is_lasting: bool = Field(alias="lasting", description="Whether one container keeps crashing.")
    ends_at: Time = Field(description="When the series is over, unless there is another crash.")


class Outage(Schema):
    """Time in which a workload that should have replicas has no ready one."""

    since: Time = Field(description="When it began.")
    is_lasting: bool = Field(alias="lasting", description="Whether it has lasted for five minutes.")
    workloads: Annotated[tuple[Annotated[str, Field(max_length=320)], ...], Field(max_length=MAX_UNREADY_WORKLOADS)] = (
        Field(description="Kind and name of each such workload.")
    )


class TargetHealth(Schema):
    """The health of one application in one cluster."""

    application: ObjectName = Field(description="Name of the application.")
    namespace: ObjectName = Field(description="Target namespace.")
    digest: Digest = Field(description="Digest of the Release.")
    promotion_uid: Uid = Field(alias="promotionUID", description="UID of the Promotion that deployed it.")
    state: HealthState
    since: Time = Field(description="Since when it has been in this state.")
    message: Annotated[str, Field(max_length=MAX_HEALTH_MESSAGE)] | None = Field(
        None, description="What is missing or not ready, or why it could not be read."
    )
    ready_replicas: int = Field(0, description="Ready replicas of all its workloads, without surplus ones.")
    replicas: int = Field(0, description="Desired replicas of all its workloads.")
    incomplete_since: Time | None = Field(None, description="Since when replicas or workloads have been missing.")
    restarts: int = Field(
        0, description="Restarts of all containers in its current pods, and evictions for exceeding their limits."
    )
    last_crash: Crash | None = Field(None, description="The latest crash since it was deployed.")
    crashes: CrashSeries | None = Field(None, description="The current series of crashes.")
    interruptions: Interruptions = Field((), description="Earlier times in which it did not serve.")
    outage: Outage | None = Field(None, description="The current outage.")
