"""Work by hand that is permitted or recorded: routine work of the on-call team, and times when the guard was open."""

from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import GROUP, MAX_TARGETS, Digest, ObjectName, Schema, Time

ON_CALL_ROLE: Final = "lockflight-access-on-call"
"""The ClusterRole that purpose OnCall adds to level Operate. The policy ``ON_CALL_POLICY`` limits what it grants."""
ON_CALL_POLICY: Final = "lockflight-on-call"
ON_CALL_VERB: Final = "operate"
"""On ``targetnamespaces``: by this permission, the policies know who has the role."""

RESTARTED_ANNOTATION: Final = "kubectl.kubernetes.io/restartedAt"
"""What `kubectl rollout restart` leaves in a pod template. It changes nothing of what runs."""
RESTARTED_BY_ANNOTATION: Final = f"{GROUP}/restarted-by"
"""On a workload: the value of ``RESTARTED_ANNOTATION``, a space, and the user who has set it."""
STARTED_BY_ANNOTATION: Final = f"{GROUP}/started-by"
"""On a Job: the on-call user who has created it from a CronJob."""

MAX_SCALED: Final = MAX_TARGETS
MAX_OPENINGS: Final = 32
MAX_WRITES: Final = 128


class ScaledWorkload(Schema):
    """A workload that was scaled by hand, as the rules permit. The next deployment or rollback undoes that."""

    application: ObjectName = Field(description="The application.")
    namespace: ObjectName = Field(description="Target namespace.")
    object: Annotated[str, Field(max_length=512)] = Field(description="Kind and name of the workload.")
    replicas: int = Field(description="Its number of replicas.")
    promoted: int = Field(description="The number in the release.")


class Write(Schema):
    """Something that was created, changed, or deleted while the guard was open."""

    object: Annotated[str, Field(max_length=512)] = Field(description="Kind and name of the object.")
    what: Annotated[str, Field(max_length=1024)] = Field(description="What happened to it.")
    changed_by: ObjectName | None = Field(None, description="User who wrote it last, if known.")
    difference: Digest | None = Field(
        None, description="For an activity: digest of this difference from the release, which is not unauthorized."
    )

    def __str__(self) -> str:
        return f"{self.object} {self.what}{f' (by {self.changed_by})' if self.changed_by else ''}"


class Opening(Schema):
    """A time in which the guard of a target namespace was open."""

    namespace: ObjectName = Field(description="Target namespace.")
    opened_by: ObjectName | None = Field(None, description="User who opened it.")
    since: Time = Field(description="When it was opened.")
    until: Time = Field(description="When it was due to close.")
    ended_at: Time | None = Field(None, description="When it was closed, if the operator or guard close did that.")
    closed_at: Time | None = Field(None, description="When it was found closed, and writes was completed.")
    writes: Annotated[tuple[Write, ...], Field(max_length=MAX_WRITES)] = Field(
        (), description="What was written meanwhile."
    )
    incomplete: Annotated[str, Field(max_length=1024)] | None = Field(None, description="What writes lacks, and why.")
