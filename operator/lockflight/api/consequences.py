"""Models of the consequences of a deployment, a rollback, or a removal, which people read before they decide on it."""

from enum import StrEnum
from typing import Annotated, Final

from pydantic import Field

from lockflight.api.common import ObjectName, Schema

MAX_CONSEQUENCES: Final = 64
MAX_MESSAGE: Final = 1024


class ConsequenceKind(StrEnum):
    """What a consequence is about. A change has only the first five, and tells the rest in other fields."""

    HELD = "Held"
    BREAKS_DEPENDENT = "BreaksDependent"
    LACKS_REQUIREMENT = "LacksRequirement"
    KEEPS_RUNNING = "KeepsRunning"
    STILL_RUNS = "StillRuns"
    WAS_TAKEN_BACK = "WasTakenBack"
    CONTAINS_ROLLED_BACK = "ContainsRolledBack"
    UNDOES_FIX = "UndoesFix"
    VALUES_RETURN = "ValuesReturn"
    SECRETS_STAY = "SecretsStay"
    SECRETS_RETURN = "SecretsReturn"
    UNDOES_SCALING = "UndoesScaling"
    STOPS_CHANGE = "StopsChange"
    GOES_TOO_FAR = "GoesTooFar"


class Consequence(Schema):
    """Something that stops the change anyway, that it breaks, or that it leaves undone."""

    kind: ConsequenceKind = Field(description="What it is about.")
    stack: ObjectName = Field(description="Namespace of the environment.")
    environment: ObjectName = Field(description="Where it applies.")
    release: ObjectName | None = Field(None, description="The release that it is about, which may be another one.")
    message: Annotated[str, Field(max_length=MAX_MESSAGE)] = Field(description="The consequence in words.")
    command: Annotated[str, Field(max_length=2048)] | None = Field(
        None, description="The command that ends or avoids it. Replace the words in capitals."
    )

    def __str__(self) -> str:
        """The message, followed by the command."""
        return f"{self.message}: {self.command}" if self.command else self.message


Consequences = Annotated[tuple[Consequence, ...], Field(max_length=MAX_CONSEQUENCES)]
