"""Computes how much of each limit is used: the memory of the operator and the web pods, etcd, backups, and the archive.

What the operator cannot measure is estimated from the number of objects.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from lockflight.policy.audit.backup.format import MAX_BYTES
from lockflight.policy.audit.limits.growth import Usage
from lockflight.policy.audit.limits.report import Limit

RECORDS: Final = "AuditRecord"

# Typical bytes for each object. Those in memory follow docs/performance.md.
_AS_JSON: Final = {"Release": 4_500, "Promotion": 6_700, "ChangeRequest": 12_000, "Environment": 8_000}
_RECORD_AS_JSON: Final = 4_400
_IN_MEMORY: Final = {"Release": 10_000, "Promotion": 5_000, "ChangeRequest": 16_000, "Environment": 30_000}
_RECORD_IN_OPERATOR: Final = 300
_EMPTY_WEB_POD: Final = 150 * 2**20
_ETCD_OVERHEAD: Final = 1.25
_BACKUP_COMPRESSION: Final = 10
_BACKUP_IN_MEMORY: Final = 3 / _BACKUP_COMPRESSION
"""Times its unpacked size."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Capacity:
    """What the installation was given. 0: there is no such limit, or nothing is removed."""

    operator_memory: float = 0
    web_memory: float = 0
    etcd: float = 0
    has_backups: bool = False
    backup: float = MAX_BYTES * _BACKUP_COMPRESSION
    """Unpacked."""
    build_days: int = 0
    release_days: int = 0
    object_days: int = 0
    record_days: int = 0

    def first_removals(self, began: datetime) -> dict[str, list[datetime]]:
        """For each kind: when each of its retention periods ends for an object from the first day."""
        periods = {
            "Release": (self.build_days, self.release_days),
            "Promotion": (self.build_days, self.release_days, self.object_days),
            "ChangeRequest": (self.release_days, self.object_days),
            RECORDS: (self.record_days,),
        }
        return {kind: [began + timedelta(days=days) for days in each if days] for kind, each in periods.items()}


@dataclass(frozen=True, slots=True, kw_only=True)
class Measures:
    """What there is now."""

    objects: Mapping[str, int]
    """By kind, with the audit records in the cluster."""
    peak_memory: int
    """Of the operator, since it started."""
    backup_bytes: int = 0
    """Of the last backup, unpacked; 0 if this process has made none."""
    volume: Mapping[Limit, tuple[int, int]]
    """What is used and what is free on the archive's volume."""

    def amounts(self) -> dict[str, int]:
        """What a sample keeps."""
        counts = {kind: self.objects.get(kind, 0) for kind in (*_AS_JSON, RECORDS)}
        return counts | {limit.value: used for limit, (used, _) in self.volume.items()}


def usages(capacity: Capacity, measures: Measures) -> Iterator[Usage]:
    """One for each limit that the installation has.

    Memory grows with the objects here, because the measured size also rises and falls with restarts and deployments.
    """

    def total(costs: Mapping[str, float]) -> float:
        return sum(cost * measures.objects.get(kind, 0) for kind, cost in costs.items())

    # A backup shows how large the objects of this installation really are.
    scale = measures.backup_bytes / total(_AS_JSON) if measures.backup_bytes and measures.objects.get("Release") else 1
    as_json = {kind: size * scale for kind, size in _AS_JSON.items()}
    in_etcd = {kind: size * _ETCD_OVERHEAD for kind, size in (*as_json.items(), (RECORDS, _RECORD_AS_JSON))}
    for_backup = _BACKUP_IN_MEMORY if capacity.has_backups else 0
    in_operator = {kind: size + as_json[kind] * for_backup for kind, size in _IN_MEMORY.items()}
    in_operator[RECORDS] = _RECORD_IN_OPERATOR
    possible = (
        Usage(Limit.OPERATOR_MEMORY, measures.peak_memory, capacity.operator_memory, in_operator),
        Usage(Limit.WEB_MEMORY, _EMPTY_WEB_POD + total(_IN_MEMORY), capacity.web_memory, _IN_MEMORY),
        Usage(Limit.ETCD, total(in_etcd), capacity.etcd, in_etcd),
        Usage(Limit.BACKUP_SIZE, total(as_json), capacity.backup if capacity.has_backups else 0, as_json),
        *(Usage(limit, used, used + free, {limit.value: 1}) for limit, (used, free) in measures.volume.items()),
    )
    return (usage for usage in possible if usage.size)
