"""The debts of an emergency, according to the status of its change."""

from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment_rules import Debt
from lockflight.policy.terms.verdicts import format_utc


def open_debts(change: ChangeRequest) -> tuple[Debt, ...]:
    """Return the debts that are not settled yet."""
    return tuple(row for row in change.status.debts if row.settled_by is None)


def describe_debt(row: Debt, now: datetime) -> str:
    """Return a debt as text."""
    upstream = f" of {row.upstream}" if row.upstream else ""
    return f"{row.gate}{upstream} {'(overdue since' if row.due_by <= now else '(due by'} {format_utc(row.due_by)})"
