"""The board: what runs where, what waits for what, and what waits for the person who asks."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from aiohttp import web

from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.insight.views.board import Cell, Stack
from lockflight.web import waiting
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit

_MOST_ROWS: Final = 250
"""Number of applications that are shown without a filter. Applications that need an action are always shown."""


@dataclass(frozen=True, slots=True)
class Row:
    """An application, with one cell per environment."""

    stack: str
    application: str
    cells: tuple[Cell | None, ...]

    @property
    def urgency(self) -> int:
        """0: something was turned away or has drifted. 1: something is on its way. 2: quiet."""
        if any(cell and cell.drifted for cell in self.cells):
            return 0
        phases = {p.promotion.phase for cell in self.cells if cell for p in cell.parts if p.promotion}
        return 0 if phases & {"Rejected", "Failed", "RolledBack", "Expired"} else 1 if phases else 2


@dataclass(frozen=True, slots=True)
class Section:
    """The rows of a stack."""

    name: str
    environments: tuple[Environment, ...]
    rows: Sequence[Row]


async def show(visit: Visit) -> web.Response:
    """``/``: filters are ``stack``, ``find``, and ``show=open`` for open promotions and rejected versions."""
    query = visit.request.query
    all_stacks = await visit.stacks()
    selected = [name for name in all_stacks if name in query.getall("stack", all_stacks)]
    find, only_open = query.get("find", "").strip().lower(), query.get("show") == "open"
    limit, objects = None if "all" in query else _MOST_ROWS, await visit.objects(selected, partial=True)
    requested = () if visit.partial else (*selected, visit.site.root)
    sections, hidden_rows = _sections(objects, selected, find, only_open=only_open, limit=limit)
    return visit.page(
        "board.html",
        live=selected,
        title="Board",
        visible=all_stacks,
        chosen=selected if "stack" in query else [],
        find=query.get("find", ""),
        only_open=only_open,
        tasks=await waiting.for_person(visit, objects, requested),
        freezes=[f for f in objects.all(FreezeWindow, (*selected, visit.site.root)) if f.status.active],
        sections=sections,
        hidden=hidden_rows,
        command=f"lockflight -n {selected[0]} board" if len(selected) == 1 else "lockflight board -A",
    )


def _sections(
    objects: ReadableObjects, stacks: Sequence[str], find: str, *, only_open: bool, limit: int | None
) -> tuple[list[Section], int]:
    """The most urgent rows, by stack, and how many quiet ones are left out."""
    by_name = {name: stack for name in stacks if (stack := objects.stack(name)) is not None}
    rows = [
        row
        for stack in by_name.values()
        for row in _rows(stack)
        if (find in row.application or find in row.stack) and (not only_open or row.urgency < 2)
    ]
    rows.sort(key=lambda row: (row.urgency, row.stack, row.application))
    urgent = sum(row.urgency < 2 for row in rows)
    shown_rows = rows if limit is None else rows[: max(limit, urgent)]
    by_stack: dict[str, list[Row]] = {}
    for row in shown_rows:
        by_stack.setdefault(row.stack, []).append(row)
    empty = [] if find or only_open else [name for name, stack in by_name.items() if not stack.applications]
    sections = [Section(name, by_name[name].environments, by_stack[name]) for name in by_stack]
    sections += [Section(name, by_name[name].environments, ()) for name in empty]
    return sections, len(rows) - len(shown_rows)


def _rows(stack: Stack) -> list[Row]:
    cells, names = stack.cells(), [e.metadata.name for e in stack.environments]
    return [Row(stack.name, each, tuple(cells.get((each, n)) for n in names)) for each in stack.applications]
