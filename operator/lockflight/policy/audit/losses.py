"""Finds the audit records that the archive lacks ("gaps"), and keeps the list of those that a person accepted as lost.

Each record with one of the ``LISTING_ACTIONS`` lists all accepted losses of its stack's chain, and only the last list
counts. That one is always in the cluster, where only the operator writes. Whenever the operator takes over records from
the archive, it adds a list of its own after them. So whoever can write to the archive cannot accept anything (ADR
0396).
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final

from pydantic import AwareDatetime, TypeAdapter, ValidationError

from lockflight.api.auditrecord import LINK_ACTIONS, AuditAction, AuditRecord, AuditRecordSpec, record_name
from lockflight.policy.audit.events import LossesListed
from lockflight.policy.common.digests import canonical_digest

LISTING_ACTIONS: Final = (AuditAction.LOSS_ACCEPTED, *LINK_ACTIONS, AuditAction.RESTORED)
_MAX_GAPS: Final = 500
"""How many separate gaps of a chain can be accepted. Their list has to fit into a record."""
_FILES_PER_RECORD: Final = 1_000
"""More than a record Pruned names."""


@dataclass(frozen=True, slots=True)
class Gap:
    """Consecutive records that are missing, by their numbers, or consecutive files, by their ``file_number``."""

    first: int
    last: int
    since: AwareDatetime | None = None
    """What is missing is from this time or later. None if that is not known, as at the start of a chain."""
    until: AwareDatetime | None = None
    files: bool = False
    previous: str = ""
    """The hash of the record before it. No other record vouches for that one anymore."""

    def describe(self, stack: str) -> str:
        """What is missing, as part of a sentence."""
        numbers = (each // _FILES_PER_RECORD if self.files else each for each in (self.first, self.last))
        names = list(dict.fromkeys(record_name(stack, each) for each in numbers))
        records = f"audit record{'s' if names[1:] else ''} {' to '.join(names)}"
        ends = (("from", self.since), ("until", self.until))
        period = " ".join(f"{word} {at.astimezone(UTC):%Y-%m-%d}" for word, at in ends if at)
        return f"{'files of releases named in ' if self.files else ''}{records}{f' ({period})' if period else ''}"

    def overlaps(self, begin: datetime | None, end: datetime | None) -> bool:
        """Whether something from [begin, end) may be missing. None stands for no limit."""
        return not (begin and self.until and self.until < begin) and not (end and self.since and end <= self.since)


@dataclass(frozen=True, slots=True)
class AcceptedGaps:
    """The gaps of one chain that a person has accepted together."""

    by: str
    at: AwareDatetime
    reason: str
    gaps: tuple[Gap, ...]


_LOSSES: Final = TypeAdapter(tuple[AcceptedGaps, ...])


def file_number(sequence: int, index: int) -> int:
    """Identifies a file by the record Pruned that names it, and by its position there."""
    return sequence * _FILES_PER_RECORD + index


def unaccepted(gap: Gap, losses: Iterable[AcceptedGaps]) -> list[Gap]:
    """The parts of a gap that nobody has accepted. Every check of the archive asks this."""
    accepted = sorted((each.first, each.last) for loss in losses for each in loss.gaps if each.files == gap.files)
    parts, first = [], gap.first
    for start, end in (*accepted, (gap.last + 1, gap.last)):
        if first <= (last := min(start - 1, gap.last)):
            parts.append(replace(gap, first=first, last=last, previous=gap.previous if first == gap.first else ""))
        first = max(first, end + 1)
    return parts


def is_lost(number: int, losses: Iterable[AcceptedGaps], *, files: bool = False) -> bool:
    """Whether the loss of this record, or of this file, was accepted."""
    return not unaccepted(Gap(number, number, files=files), losses)


def is_accepted(gap: Gap, losses: Sequence[AcceptedGaps]) -> bool:
    """Whether all of a gap in the records was accepted, and the record before it is still the same.

    A lost record that comes back is believed only if it links to those after it.
    """
    hashes = {each.previous for loss in losses for each in loss.gaps if each.first == gap.first and each.previous}
    is_same = not gap.previous or hashes <= {gap.previous}
    return is_same and not is_lost(gap.first - 1, losses) and not unaccepted(gap, losses)


class GapFinder:
    """Finds the numbers that are missing in a chain, while the existing ones are added in order."""

    def __init__(self, after: int = 0) -> None:
        self._last, self._hash = after, ""
        self._at: datetime | None = None
        self.found: list[Gap] = []
        """The gaps so far, including the accepted ones."""

    def add(self, sequence: int, spec: AuditRecordSpec | None = None) -> None:
        """Take in a record that exists, with its content if that was read."""
        at = spec.instant if spec else None
        if sequence > self._last + 1:
            self.found.append(Gap(self._last + 1, sequence - 1, self._at, at, previous=self._hash))
        self._last, self._at, self._hash = max(self._last, sequence), at, spec.hash if spec else ""

    def gaps(self, losses: Sequence[AcceptedGaps] = (), up_to: int = 0) -> list[Gap]:
        """Those that are not among the ``losses``, in a chain that is known to reach the number ``up_to``."""
        end = Gap(self._last + 1, up_to, self._at, previous=self._hash)
        return [part for gap in (*self.found, end) for part in unaccepted(gap, losses)]


def loss_code(gaps: Mapping[str, Sequence[Gap]]) -> str:
    """Identifies the gaps of all stacks, so that a person accepts exactly what they were shown."""
    places = {stack: [[each.first, each.last, each.files] for each in own] for stack, own in gaps.items() if own}
    return canonical_digest(places).removeprefix("sha256:")[:16]


def with_loss(losses: Sequence[AcceptedGaps], new: AcceptedGaps) -> tuple[AcceptedGaps, ...]:
    """All losses of a chain after one more. Raises ValueError if no record could list them."""
    if (count := sum(len(each.gaps) for each in (*losses, new))) > _MAX_GAPS:
        msg = f"a chain has {count} separate gaps, but at most {_MAX_GAPS} can be accepted: bring back what is missing"
        raise ValueError(msg)
    # An open end would concern every later report.
    return *losses, replace(new, gaps=tuple(replace(each, until=each.until or new.at) for each in new.gaps))


def dump_losses(losses: Sequence[AcceptedGaps]) -> dict[str, Any]:
    """The fact that lists them; nothing if there are none."""
    return {"losses": _LOSSES.dump_python(tuple(losses), mode="json", exclude_defaults=True)} if losses else {}


def read_losses(facts: Mapping[str, Any]) -> tuple[AcceptedGaps, ...]:
    """Read what ``dump_losses`` wrote. A list that cannot be read accepts nothing, so its gaps are reported again."""
    try:
        return _LOSSES.validate_python(facts.get("losses", ()))
    except ValidationError:
        return ()


def losses_after(spec: AuditRecordSpec, before: tuple[AcceptedGaps, ...]) -> tuple[AcceptedGaps, ...]:
    """The accepted losses of a chain after one more record."""
    return read_losses(LossesListed.of(spec).only("losses")) if spec.action in LISTING_ACTIONS else before


def losses_in(records: Iterable[AuditRecord], stack: str) -> tuple[AcceptedGaps, ...]:
    """The accepted losses of a stack, according to records that include the last ones in the cluster."""
    lists = (each.spec for each in records if each.spec.action in LISTING_ACTIONS and each.spec.stack == stack)
    last = max(lists, key=lambda spec: spec.sequence, default=None)
    return losses_after(last, ()) if last else ()


def without_losses(record: AuditRecord) -> AuditRecord:
    """Remove the list of losses from a record that no later one in the cluster vouches for. Its hash then fails."""
    facts = LossesListed.of(record.spec).dump()
    return (
        record if facts.pop("losses", None) is None else record.with_fields(spec=record.spec.with_fields(facts=facts))
    )


def describe_losses(
    stack: str, losses: Iterable[AcceptedGaps], begin: datetime | None = None, end: datetime | None = None
) -> Iterator[str]:
    """A clause for each loss that concerns the period."""
    for loss in losses:
        if gaps := [each for each in loss.gaps if each.overlaps(begin, end)]:
            accepted = f"which {loss.by} accepted on {loss.at:%Y-%m-%d} ({loss.reason})"
            yield f"the archive has lost {describe_gaps(stack, gaps)}, {accepted}"


def describe_gaps(stack: str, gaps: Sequence[Gap], limit: int = 3) -> str:
    """The first of them, as part of a sentence."""
    more = [f"and {len(gaps) - limit} more parts"] if gaps[limit:] else []
    return ", ".join([*(each.describe(stack) for each in gaps[:limit]), *more])
