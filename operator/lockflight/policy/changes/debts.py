"""Reads and describes the debts in a change's status.

An emergency may skip gates, such as the soak time. Each skipped gate becomes a debt with a due date, and so do the
CAB's ratification and the review. ``emergency.py`` creates and settles debts.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import RATIFICATION, REVIEW, Debt
from lockflight.api.release import Release
from lockflight.policy.common.verdicts import format_utc

SETTLED_BY_REVIEW: Final = frozenset({Bypass.CADENCE, Bypass.CHANGE_WINDOW, Bypass.PAUSE_BETWEEN_CLUSTERS})
"""Gates about time. Nothing can make up for them later, so the review settles them."""


def open_debts(change: ChangeRequest) -> tuple[Debt, ...]:
    return tuple(row for row in change.status.debts if row.settled_by is None)


def lost_release_digest(change: ChangeRequest, name: str, found: Release | None) -> str | None:
    """Return the digest of the release ``name`` if a restored change owes tests of it, and it is not there.

    ``found`` has that name now. The tests of other content make up for nothing.
    """
    digest = change.debts_only.release_digest if change.debts_only and name == change.spec.release else None
    return None if found is not None and found.status.digest == digest else digest


def in_working_order(debts: Sequence[Debt]) -> list[Debt]:
    """Return the debts so that none needs a later one. The review is last, because it ends the cover for a rollback."""
    stages = ((Bypass.ORDER, Bypass.SIGN_OFFS), (Bypass.SOAK,), (RATIFICATION,), (REVIEW, *SETTLED_BY_REVIEW))
    ranks = {gate: rank for rank, gates in enumerate(stages, 1) for gate in gates}
    # Skipped environments are recorded from the last to the first.
    earliest_first = reversed(debts)
    return sorted(earliest_first, key=lambda debt: ranks.get(debt.gate, 0))


def acceptance(rows: Iterable[Debt]) -> str:
    """Return the options of ``change review`` that accept what may never be made up for; empty if there is nothing."""
    gates = dict.fromkeys(row.gate for row in rows if row.gate not in (RATIFICATION, REVIEW))
    return "".join(f" --accept {gate}" for gate in gates)


def debt_title(debt: Debt) -> str:
    """Return what is owed, such as "Order of uat"."""
    upstream = f" of {debt.upstream}" if debt.upstream else ""
    return f"{debt.gate}{upstream} for {debt.release}" if debt.release else f"{debt.gate}{upstream}"


def describe_debt(row: Debt, now: datetime) -> str:
    """Return the title of a debt with its due date."""
    return f"{debt_title(row)} {'(overdue since' if row.due_by <= now else '(due by'} {format_utc(row.due_by)})"


# Whether a change still needs its releases, and which ones. Retention and the labels of past builds ask here.


def is_open_or_owes(change: ChangeRequest) -> bool:
    """Whether the change has not ended, or still owes something."""
    return not change.status.has_ended or bool(open_debts(change))


def named_releases(change: ChangeRequest) -> set[tuple[str, str]]:
    """Stack and name of the releases that a change deploys, replaces, or waits for."""
    spec = change.spec
    own = (spec.release, spec.replaces.release if spec.replaces else None, *(spec.together or ()))
    in_bulk = {(each.stack, each.name) for each in spec.releases or ()}
    return in_bulk | {(change.metadata.namespace, name) for name in own if name}
