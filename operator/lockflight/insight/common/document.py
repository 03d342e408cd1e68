"""Defines the blocks of a document, such as tables and paragraphs, and builds the tables that reports share.

All text is plain; ``writers/`` escapes it for each file format. ``Material`` holds the objects and audit records of a
stack from which a report is made.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from enum import StrEnum
from itertools import compress
from typing import Any, Final, Self
from zoneinfo import ZoneInfo

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Attestation, Phase, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.insight.approvals.ratifications import Ratifications, ratification_of
from lockflight.insight.audit.population import HEADERS, people
from lockflight.insight.common.one_line import on_one_line
from lockflight.policy.audit.losses import Gap
from lockflight.policy.changes.account.course import seen_in
from lockflight.policy.changes.account.decisions import Seen, decision_acts
from lockflight.policy.changes.tickets import relayed_from
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.promotions.progress import failed_watch

NOTHING: Final = "-"
AS_OF_TODAY: Final = "As of today: "
_UTC: Final = ZoneInfo("UTC")
_DIGEST: Final = re.compile(r"sha256:[0-9a-f]{64}")
_SHORT: Final = 12
"""How many characters of a digest are shown outside the appendix."""


@dataclass(frozen=True, slots=True)
class Facts:
    """Names with their values. Empty ones are omitted."""

    rows: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class Table:
    """A table with at least one row."""

    headers: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]


@dataclass(frozen=True, slots=True)
class Paragraph:
    """The text of one paragraph."""

    text: str


@dataclass(frozen=True, slots=True)
class Listed:
    """Items in order."""

    items: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Heading:
    """A heading inside a section."""

    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Station:
    """A box in the picture of a flow, with what goes in and what comes out."""

    name: str
    inputs: tuple[str, ...]
    outputs: tuple[str, ...]
    arrow: str
    """The words on the arrow that leads to it."""
    follows: bool
    """Whether that arrow starts at the box before."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Flow:
    """A picture of stations, from top to bottom."""

    stations: tuple[Station, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Planner:
    """A calendar with a row for each month, and a column for each of 31 days."""

    months: tuple[tuple[str, tuple[str | None, ...]], ...]
    """The name of each month, and the marks of each day; None if the day is not in the period."""
    legend: tuple[tuple[str, str], ...]
    """The marks and their meanings. The first mark of a day gives it its color."""


MARK_COLORS: Final = {
    "F": (248, 208, 208),
    "P": (178, 224, 190),
    "U": (196, 219, 245),
    "C": (253, 230, 168),
    "·": (232, 235, 238),
}
"""For the marks of a Planner."""
BREACH: Final = "A breach is"
BREACH_COLORS: Final = {
    "Prevented": MARK_COLORS["P"],
    "Detected": MARK_COLORS["U"],
    "Declared": MARK_COLORS["C"],
    "Not checked": MARK_COLORS["F"],
    "Unknown": MARK_COLORS["·"],
}
"""For the cells of the column ``BREACH``."""

Block = Facts | Table | Paragraph | Listed | Heading | Flow | Planner


class Purpose(StrEnum):
    """What a section is, if some channel gives it another place."""

    TRAIL = "Trail"
    """The audit records of the document's subject."""
    APPENDIX = "Appendix"


@dataclass(frozen=True, slots=True)
class Section:
    """A heading and its content."""

    title: str
    blocks: tuple[Block, ...]
    purpose: Purpose | None = None


@dataclass(frozen=True, slots=True)
class Document:
    """A complete document."""

    title: str
    subtitle: str
    sections: tuple[Section, ...]
    cover: Facts | None = None
    """What the cover says, beside title and subtitle; None: there is no cover."""
    opens_with_summary: bool = field(default=False, kw_only=True)
    """Whether the first page is a summary. What a cover would say then comes after the content."""
    is_prose: bool = field(default=False, kw_only=True)
    """Whether it is a text to read through: it gets a table of contents, upright pages, and no reading guide."""

    @property
    def cover_page(self) -> Facts | None:
        """The cover, unless the document opens with its summary."""
        return None if self.opens_with_summary else self.cover

    def data(self) -> dict[str, Any]:
        """The document as data for JSON and YAML."""
        return {
            "title": self.title,
            "subtitle": self.subtitle,
            **({"cover": dict(self.cover.rows)} if self.cover else {}),
            "sections": [
                {"title": each.title, "blocks": list(map(self._data_of, each.blocks))} for each in self.sections
            ],
        }

    def _data_of(self, block: Block) -> dict[str, Any]:
        if self.is_prose and isinstance(block, Facts):
            # Their names are wording, so they are no keys.
            return {"clauses": [{"subject": name, "text": value} for name, value in block.rows]}
        return _block(block)


def _block(block: Block) -> dict[str, Any]:
    match block:
        case Facts(rows):
            return {"facts": dict(rows)}
        case Table(headers, rows):
            return {"table": [dict(zip(headers, row, strict=True)) for row in rows]}
        case Paragraph(text):
            return {"text": text}
        case Listed(items):
            return {"items": list(items)}
        case Heading():
            return {"heading": block.text}
        case Planner():
            return {
                "months": [{"name": name, "days": list(days)} for name, days in block.months],
                "legend": [{"mark": mark, "meaning": meaning} for mark, meaning in block.legend],
            }
        case Flow():
            stations = [
                {"name": each.name, "arrow": each.arrow, "inputs": list(each.inputs), "outputs": list(each.outputs)}
                for each in block.stations
            ]
            return {"flow": stations}


class Instant(str):
    """A time as text in UTC, which ``document`` replaces with the time zone of the document."""

    __slots__ = ("seen",)
    seen: Seen

    def __new__(cls, seen: Seen) -> Self:
        """A time as text, together with its value."""
        instant = super().__new__(cls, f"{seen.at.astimezone(UTC):%Y-%m-%d %H:%M:%SZ}")
        instant.seen = seen
        return instant


def clean(value: object) -> str:
    """A value on one line, without control characters. A missing value becomes a dash."""
    if value is None or value == "":
        return NOTHING
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, Instant):
        return value
    if isinstance(value, datetime | Seen):
        return Instant(value if isinstance(value, Seen) else Seen(value))
    if isinstance(value, list | tuple | set | frozenset):
        return ", ".join(clean(item) for item in value) or NOTHING
    return on_one_line(str(value)) or NOTHING


def facts(*rows: tuple[str, object]) -> Facts:
    """Facts, without those that are absent."""
    texts = ((name, clean(value)) for name, value in rows)
    return Facts(tuple((name, text) for name, text in texts if text != NOTHING))


def table(headers: Sequence[str], rows: Iterable[Sequence[object]], empty: str) -> Block:
    """A table, or the sentence ``empty`` if it has no rows."""
    cells = tuple(tuple(clean(cell) for cell in row) for row in rows)
    return Table(tuple(headers), cells) if cells else Paragraph(clean(empty))


def without_columns(block: Block, *headers: str) -> Block:
    """The table without these columns."""
    if not isinstance(block, Table):
        return block
    is_shown = [header not in headers for header in block.headers]
    rows = tuple(tuple(compress(row, is_shown)) for row in block.rows)
    return Table(tuple(compress(block.headers, is_shown)), rows)


def text(words: object) -> Paragraph:
    return Paragraph(clean(words))


def section(title: str, *blocks: Block | None, purpose: Purpose | None = None) -> Section | None:
    """A section without empty blocks; None if all are empty."""
    shown_blocks = tuple(b for b in blocks if b is not None and b not in (Facts(()), Listed(())))
    return Section(clean(title), shown_blocks, purpose) if shown_blocks else None


def document(
    title: str, subtitle: str, *sections: Section | None, zone: ZoneInfo = _UTC, present: Collection[str] = ()
) -> Document:
    """Return a document without empty sections, with times in ``zone``, and an appendix of the shortened digests.

    ``present`` names the sections, columns, and facts that show today's state, and so get the remark "As of today". All
    else is about the past, and must never change. "Summary: Exceptions" names a column or fact in only one section.
    """
    digests: dict[str, None] = {}

    def printed(text: str) -> str:
        if isinstance(text, Instant):
            return text.seen.describe(zone)
        digests.update(dict.fromkeys(_DIGEST.findall(text)))
        return _DIGEST.sub(lambda match: match[0][: _SHORT + len("sha256:")], text)

    shown_sections = [
        replace(s, blocks=(*(_changed(b, printed) for b in s.blocks), *_as_of_today(s, present)))
        for s in sections
        if s is not None
    ]
    if digests:
        rows = tuple((digest[: _SHORT + len("sha256:")], digest) for digest in digests)
        shown_sections.append(
            Section(
                "Appendix: digests in full", (Table(("In this document", "Digest (SHA-256)"), rows),), Purpose.APPENDIX
            )
        )
    return Document(clean(title), clean(subtitle), tuple(shown_sections))


def _as_of_today(part: Section, present: Collection[str]) -> list[Paragraph]:
    if part.title in present:
        return [Paragraph(f"{AS_OF_TODAY}this section.")]
    names = [name for block in part.blocks if isinstance(block, Table) for name in block.headers]
    names += [name for block in part.blocks if isinstance(block, Facts) for name, _ in block.rows]
    named = ", ".join(dict.fromkeys(name for name in names if name in present or f"{part.title}: {name}" in present))
    return [Paragraph(f"{AS_OF_TODAY}{named}.")] if named else []


def _changed(block: Block, text_of: Callable[[str], str]) -> Block:
    """The block with every text replaced."""
    match block:
        case Facts(rows):
            return Facts(tuple((name, text_of(value)) for name, value in rows))
        case Table(headers, rows):
            return Table(headers, tuple(tuple(map(text_of, row)) for row in rows))
        case Paragraph(words):
            return Paragraph(text_of(words))
        case Listed(items):
            return Listed(tuple(map(text_of, items)))
        case _:
            return block


# Content that several documents share


MEANING = {
    ChangeType.STANDARD: "pre-approved pattern, inside agreed windows",
    ChangeType.NORMAL: "CAB, risk assessment, rollback plan",
    ChangeType.EMERGENCY: "incident, review afterwards",
}
"""The change types of the reference model."""


@dataclass(frozen=True, slots=True)
class Material:
    """The objects from which documents are generated. ``records`` is None if they could not be read."""

    stack: str
    now: datetime
    environments: Sequence[Environment] = ()
    baselines: Sequence[Environment] = ()
    releases: Sequence[Release] = ()
    promotions: Sequence[Promotion] = ()
    changes: Sequence[ChangeRequest] = ()
    freezes: Sequence[FreezeWindow] = ()
    records: Sequence[AuditRecord] | None = None
    zone: ZoneInfo = _UTC
    """The time zone of the document: that of the release calendar, if there is one."""
    has_promotions: bool = True
    """Whether the reader may list them."""
    unread: Sequence[str] = ()
    """The objects that could not be read, such as "the freezes in lockflight-system"."""
    tiers: Mapping[str, str] = field(init=False)
    others: Sequence[Release | Promotion | ChangeRequest] = ()
    """Objects that the document is not about. They tell what became of its releases."""
    outcomes: Outcomes = field(init=False, compare=False, repr=False)
    has_archive: bool = False
    """Whether what has moved to the archive is among the objects and records."""
    remarks: Sequence[str] = ()
    """What else a reader has to know about where the objects come from."""
    described_release: Release | None = None
    """What the audit trail has of the release of a deleted change."""
    archive_gaps: Sequence[Gap] = ()
    """The ranges of the stack's records that the archive lacks. Only set if ``records`` is None."""

    def __post_init__(self) -> None:
        """Build the lookup tables."""
        object.__setattr__(self, "tiers", {e.metadata.name: e.spec.tier.value for e in self.environments})
        objects = (*self.others, *self.environments, *self.releases, *self.promotions, *self.changes)
        object.__setattr__(self, "outcomes", Outcomes(objects))

    @property
    def subtitle(self) -> str:
        """The source and time of the data."""
        return f"Stack {self.stack}, as of {self.now.astimezone(self.zone):%Y-%m-%d %H:%M %Z}"

    def version(self, release: str) -> str:
        """Application and version of a release, or its name if it was deleted."""
        match = next((r for r in self.releases if r.metadata.name == release), None)
        return f"{match.spec.application} {match.spec.version}" if match else release

    def change(self, name: str | None) -> ChangeRequest | None:
        """The change that a promotion names: of the stack, or a bulk change with its namespace."""
        return next((c for c in self.changes if name in _called(c, self.stack)), None)

    def where(self, environment: str) -> str:
        """An environment with its tier."""
        tier = self.tiers.get(environment)
        return f"{environment} ({tier})" if tier else environment


def _called(change: ChangeRequest, stack: str) -> tuple[str, ...]:
    qualified = f"{change.metadata.namespace}/{change.metadata.name}"
    return (change.metadata.name, qualified) if change.metadata.namespace == stack else (qualified,)


def began(promotion: Promotion) -> datetime | None:
    """When the deployment started."""
    return promotion.status.execution.started_at if promotion.status.execution else None


def in_order(promotions: Iterable[Promotion]) -> list[Promotion]:
    """Sort by start of the deployment, then by creation."""
    return sorted(promotions, key=lambda p: (str(began(p) or p.metadata.creation_timestamp or ""), p.metadata.name))


def kind_of(change: ChangeRequest | None) -> str:
    """The type of a change; empty without a change."""
    return change.spec.type.value if change else ""


def kind_of_release(release: Release) -> str:
    """Scheduled, Hotfix or Config."""
    return (release.spec.type or ReleaseType.SCHEDULED).value


def deployments(material: Material, promotions: Iterable[Promotion], empty: str) -> Block:
    """A table of deployments with their changes and results."""
    rows = [
        (
            p.metadata.name,
            material.version(p.spec.release_ref.name),
            material.where(p.spec.environment_ref.name),
            "Adopt" if p.status.adoption else p.spec.action.value,
            began(p),
            p.status.finished_at,
            p.status.change,
            kind_of(material.change(p.status.change)),
            "Failed its watch period" if failed_watch(p) else (p.status.phase or Phase.WAITING).value,
            outcome.describe(material.zone) if (outcome := material.outcomes.of_promotion(p)) else None,
        )
        for p in in_order(promotions)
    ]
    headers = (
        "Promotion", "Release", "Environment", "Action", "Began", "Ended", "Change", "Type", "Outcome", "Since then",
    )  # fmt: skip
    return table(headers, rows, empty)


def verification(promotions: Iterable[Promotion], empty: str | None = None) -> Block:
    """The results of verifications and external steps."""
    ordered = in_order(promotions)
    rows: list[tuple[object, ...]] = [
        (p.spec.environment_ref.name, p.metadata.name, v.name, _result(p, v.outcome), v.finished_at, v.message)
        for p in ordered
        for v in p.status.verification
    ]
    rows += [
        (p.spec.environment_ref.name, p.metadata.name, f"step {s.name} ({s.role})", s.state, None, s.message)
        for p in ordered
        for s in p.status.steps
    ]
    headers = ("Environment", "Promotion", "Verification", "Result", "Ended", "Message")
    return table(headers, rows, empty or "Nothing was verified.")


def _result(promotion: Promotion, state: str) -> str:
    """Return a verification's state. Earlier versions left Running in ended promotions, which is shown as Canceled."""
    has_ended = promotion.status.has_ended
    return "Canceled" if has_ended and state in ("Pending", "Running") else state


def attestations(promotions: Iterable[Promotion]) -> Block | None:
    """Reported results of external steps and verifications; None if there are none."""
    rows = [
        (p.spec.environment_ref.name, p.metadata.name, _attested(a), a.role, a.result, a.by, a.comment)
        for p in in_order(promotions)
        for a in p.status.attestations
    ]
    headers = ("Environment", "Promotion", "Attested", "Role", "Result", "By", "Comment")
    return table(headers, rows, "") if rows else None


def _attested(entry: Attestation) -> str | None:
    if entry.canary is None:
        return entry.step or entry.verification
    return f"{entry.canary}: skip the analysis" if entry.skip else f"{entry.canary}: resume {entry.pause}"


def sign_offs(promotions: Iterable[Promotion], empty: str | None = None) -> Block:
    """A table of sign-offs."""
    rows = [
        (p.spec.environment_ref.name, p.metadata.name, s.role, s.choice, s.by, s.comment, s.plan_digest)
        for p in in_order(promotions)
        for s in p.status.sign_offs
    ]
    headers = ("Environment", "Promotion", "Role", "Decision", "By", "Comment", "Plan")
    return table(headers, rows, empty or "There are no sign-offs.")


def involved(material: Material, changes: Iterable[ChangeRequest]) -> Block | None:
    """Who raised, approved, released, and reviewed each change, and the ratification of an emergency."""
    rows = [
        (c.metadata.name, *people(c, material.promotions, material.records or ()), (r := ratification_of(c)) and r.cell)
        for c in changes
    ]
    headers = ("Change", *HEADERS, *(["Ratified by"] if any(cells[-1] for cells in rows) else []))
    return table(headers, (cells[: len(headers)] for cells in rows), "") if rows else None


def decisions(changes: Iterable[ChangeRequest], zone: ZoneInfo, end: datetime | None = None) -> Block:
    """All decisions on changes, or those before ``end``, and what has become of them."""
    rows = [
        (
            change.metadata.name, act.role, act.what, entry.by,
            ", ".join(filter(None, (entry.on_behalf_of, relayed_from(change, entry)))),
            act.seen, _version(change, entry), entry.plan_digest, entry.comment, act.describe_ends(zone),
        )
        for change in changes
        for act in decision_acts(change)
        if act.index is not None and not (end and act.seen and end <= act.seen.at)
        for entry in [change.status.attributed_approvals[act.index]]
    ]  # fmt: skip
    headers = (
        "Change", "Role", "Decision", "By", "On behalf of", "Recorded", "Refers to", "Plan", "Comment", "Since then",
    )  # fmt: skip
    return table(headers, rows, "There are no decisions.")


def _version(change: ChangeRequest, entry: Approval) -> str:
    is_current = (entry.generation, entry.plan_digest) == (change.metadata.generation, change.status.plan_digest)
    return "this version" if is_current else "an earlier version"


def not_included(m: Material, gaps: Iterable[str]) -> Section | None:
    """What may be missing in a document, because its reader may not read it; and the ``gaps`` without the archive."""
    note = f"This document may be incomplete, because you may not read {', '.join(m.unread)}."
    return section("Not included", text(note) if m.unread else None, *map(text, (*m.remarks, *gaps)))


def trail(records: Sequence[AuditRecord] | None, among: Sequence[AuditRecord] | None) -> Section | None:
    """The audit records, or a note that they could not be read. ``among`` are all, which tell ratifications apart."""
    if records is None:
        return section(
            "Audit trail",
            text("The audit records are missing, because whoever generated this document may not read them."),
        )
    ratifications = Ratifications(among or records)
    rows = [
        (
            r.metadata.name,
            seen_in(r.spec),
            ratifications.word_for(r.spec) or r.spec.action.value,
            f"{r.spec.subject.kind} {r.spec.subject.name}",
            r.spec.by or "Lockflight",
            r.spec.hash,
        )
        for r in records
    ]
    headers = ("Record", "Recorded", "Action", "Object", "By", "Hash")
    return section("Audit trail", table(headers, rows, "No step is on record so far."), purpose=Purpose.TRAIL)
