"""Defines the operator's forecast of what runs out when: memory, storage, and rules that expire.

The operator keeps it as JSON in an annotation of a Lease, from where ``lockflight doctor`` reads it.
"""

from datetime import date, timedelta
from enum import StrEnum
from typing import Final

from pydantic import AwareDatetime, BaseModel, ConfigDict, ValidationError

from lockflight.api.common import GROUP

LEASE: Final = "lockflight-limits"
ANNOTATION: Final = f"{GROUP}/limits"
WARNING_PERIOD: Final = timedelta(days=45)
"""A new rate shows only after a week or two, and 30 days have to be left then. The chart's alerts have it, too."""


class Limit(StrEnum):
    """What can run out."""

    OPERATOR_MEMORY = "OperatorMemory"
    WEB_MEMORY = "WebMemory"
    ETCD = "Etcd"
    BACKUP_SIZE = "BackupSize"
    ARCHIVE_SPACE = "ArchiveSpace"
    ARCHIVE_INODES = "ArchiveInodes"


class _Stored(BaseModel):
    model_config = ConfigDict(frozen=True)


class Sample(_Stored):
    """What there was on one day: objects by kind, and bytes and inodes on the archive's volume."""

    at: AwareDatetime
    amounts: dict[str, int]


class LimitForecast(_Stored):
    """How much of a limit is used, and when all of it will be."""

    limit: Limit
    percent: int
    reached_on: date | None
    """None: not within ten years, or the rate is not known yet."""


class RuleEnd(_Stored):
    """When a rule stops working unless somebody edits it."""

    kind: str
    namespace: str
    name: str
    day: date
    """The last one on which it works."""
    what: str
    """Phrased to follow the rule's name."""
    fix: str


class LimitsReport(_Stored):
    """The measurements, and what follows from them."""

    samples: tuple[Sample, ...] = ()
    """One for each day, oldest first."""
    limits: tuple[LimitForecast, ...] = ()
    rules: tuple[RuleEnd, ...] = ()
    """Those that end first."""


def parse_limits_report(text: str) -> LimitsReport:
    """Parse the report. If there is none, or it cannot be read, return an empty one: measuring begins again."""
    try:
        return LimitsReport.model_validate_json(text)
    except ValidationError:
        return LimitsReport()
