"""Renders the board, the first page: what runs where, what is waiting, and what waits for the visitor."""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from aiohttp import web

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import grouped
from lockflight.api.environment import Environment
from lockflight.insight.promotions.board import Cell, Stack
from lockflight.insight.promotions.pipeline import Pipeline, PipelineTarget
from lockflight.policy.changes.background.collecting import releases_of
from lockflight.web import offers, waiting
from lockflight.web.pipelines import banners, pipeline_of
from lockflight.web.visit import Visit

_MAX_ROWS: Final = 250
"""Number of applications that are shown without a filter. Applications that need an action are always shown."""
_MAX_COLUMNS: Final = 7
_MAX_CHANGES: Final = 10
"""Number of changes that a search lists."""


@dataclass(frozen=True, slots=True)
class Row:
    """An application, with one cell per environment."""

    stack: str
    application: str
    cells: tuple[Cell | None, ...]
    places: tuple[PipelineTarget, ...] = ()
    """What the cells say."""

    @property
    def urgency(self) -> int:
        """0: something went wrong. 1: something is on its way, or worth knowing. 2: quiet."""
        return min((place.urgency for place in self.places), default=2)


@dataclass(frozen=True, slots=True)
class Section:
    """The rows of a stack."""

    name: str
    environments: tuple[Environment, ...]
    rows: Sequence[Row]
    gaps: tuple[int, ...] = ()
    """The number of empty columns before each environment, and after the last, which align the tiers of all stacks."""


async def show(visit: Visit) -> web.Response:
    """``/``: filters are ``stack``, ``find``, and ``show=open`` for applications that are not quiet."""
    query = visit.request.query
    all_stacks = await visit.stacks()
    chosen = [name for name in query.getall("stack", ()) if name]
    selected = [name for name in all_stacks if not chosen or name in chosen]
    words, only_open = query.get("find", "").lower().split(), query.get("show") == "open"
    limit, objects = None if "all" in query else _MAX_ROWS, await visit.objects(selected, partial=True)
    namespaces = (*selected, visit.site.root)
    pipelines = {name: pipeline for name in selected if (pipeline := pipeline_of(visit, objects, name))}
    changes = _changes_with(words, objects.all(ChangeRequest, namespaces), selected) if words else []
    sections, hidden_rows = _sections(pipelines, words, changes, only_open=only_open, limit=limit)
    return visit.page(
        "board.html",
        live=selected,
        title="Board",
        visible=all_stacks,
        chosen=chosen,
        find=query.get("find", ""),
        only_open=only_open,
        tasks=await waiting.for_person(visit, objects, () if visit.partial else namespaces),
        offers=await offers.for_stacks(visit, selected),
        banners=await banners(visit, objects, list(pipelines.values()), namespaces),
        pipelines=pipelines,
        sections=sections,
        hidden=hidden_rows,
        changes=changes[:_MAX_CHANGES],
        more_changes=len(changes[_MAX_CHANGES:]),
        command=f"lockflight -n {selected[0]} board" if len(selected) == 1 else "lockflight board -A",
    )


def _changes_with(words: Sequence[str], changes: Iterable[ChangeRequest], stacks: Sequence[str]) -> list[ChangeRequest]:
    """The changes for these stacks in which all of the words are found, the newest first."""
    found = []
    for change in changes:
        spec, status = change.spec, change.status
        texts = (
            change.metadata.name,
            spec.title,
            spec.incident.id if spec.incident else "",
            (status.change_system.ticket or "") if status.change_system else "",
            *(ref.id for ref in spec.external_refs),
            *(f"{item.id} {item.title or ''}" for covers in status.covers for item in covers.work_items),
        )
        text = " ".join(texts).lower()
        own_stacks = {stack for stack, _ in releases_of(change)} or {change.metadata.namespace}
        if all(word in text for word in words) and not own_stacks.isdisjoint(stacks):
            found.append(change)
    return sorted(found, key=lambda change: str(change.metadata.creation_timestamp), reverse=True)


def _sections(
    pipelines: Mapping[str, Pipeline],
    words: Sequence[str],
    changes: Iterable[ChangeRequest],
    *,
    only_open: bool,
    limit: int | None,
) -> tuple[list[Section], int]:
    """The most urgent rows, by stack, and how many quiet ones are left out."""
    releases = {release for change in changes for release in releases_of(change)}
    found = (row for each in pipelines.values() for row in _rows(each, words, releases))
    rows = [row for row in found if not only_open or row.urgency < 2]
    rows.sort(key=lambda row: (row.urgency, row.stack, row.application))
    urgent = sum(row.urgency < 2 for row in rows)
    shown_rows = rows if limit is None else rows[: max(limit, urgent)]
    by_stack = grouped(shown_rows, lambda each: each.stack)
    if not words and not only_open:
        by_stack |= {name: [] for name, pipeline in pipelines.items() if not pipeline.stack.applications}
    sections = [Section(name, pipelines[name].stack.environments, own) for name, own in by_stack.items()]
    return _aligned(sections), len(rows) - len(shown_rows)


def _aligned(sections: Sequence[Section]) -> list[Section]:
    """Align the tiers of all stacks in the same columns. A stack with very many environments keeps its own."""
    ranks = {each.name: [environment.spec.tier.rank for environment in each.environments] for each in sections}
    columns = Counter[int]()
    for own in sorted(ranks.values(), key=len):
        if (wider := columns | Counter(own)).total() <= _MAX_COLUMNS:
            columns = wider

    def gaps(own: Sequence[int]) -> tuple[int, ...]:
        if Counter(own) - columns or list(own) != sorted(own):
            return (0,) * (len(own) + 1)
        free, found = sorted(columns.elements()), []
        for position, rank in enumerate(own):
            # Its environments take the last columns of their tier.
            found.append(free.index(rank) + free.count(rank) - own[position:].count(rank))
            del free[: found[-1] + 1]
        return *found, len(free)

    return [replace(each, gaps=gaps(ranks[each.name])) for each in sections]


def _rows(pipeline: Pipeline, words: Sequence[str], in_changes: Container[tuple[str, str]]) -> Iterator[Row]:
    """The applications in which all of the words are found, and those with a release that is among ``in_changes``."""
    stack = pipeline.stack
    changed = {
        each.spec.application for each in stack.releases if words and (stack.name, each.metadata.name) in in_changes
    }
    releases = _release_words(stack) if words else {}
    for application in stack.applications:
        places = tuple(pipeline.place(application, environment) for environment in stack.environments)
        if words and application not in changed:
            shown = (text for place in places for text in (place.versions, *(n.headline.text for n in place.notes)))
            text = " ".join((stack.name, application, *shown, *releases.get(application, ()))).lower()
            if not all(word in text for word in words):
                continue
        cells = tuple(pipeline.cells.get((application, e.metadata.name)) for e in stack.environments)
        yield Row(stack.name, application, cells, places)


def _release_words(stack: Stack) -> Mapping[str, Sequence[str]]:
    """The names and work items of the releases, by application."""
    words = defaultdict[str, list[str]](list)
    for release in stack.releases:
        items = (f"{item.id} {item.title or ''}" for item in release.spec.scope)
        words[release.spec.application] += (release.metadata.name, release.spec.version, *items)
    return words
