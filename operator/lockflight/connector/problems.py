"""Turns the connector's exceptions into the reasons and messages that a status shows."""

from typing import Final

from lockflight.api import reasons
from lockflight.api.tickets import MAX_PROBLEM_LENGTH, ConnectorProblem
from lockflight.ports.errors import BusyError, GoneError, PortError, RefusedError, UnreachableError
from lockflight.ports.tickets import FieldsError, FilterIgnoredError, LoginError, MovedError

_REASONS: Final = (
    (LoginError, reasons.LOGIN_REFUSED),
    (BusyError, reasons.RATE_LIMIT_REACHED),
    (FieldsError, reasons.FIELDS_MISSING),
    (FilterIgnoredError, reasons.FILTER_IGNORED),
    (MovedError, reasons.TICKET_MOVED),
    (GoneError, reasons.TICKET_NOT_FOUND),
    (RefusedError, reasons.REQUEST_REFUSED),
    (UnreachableError, reasons.NO_USABLE_ANSWER),
)


def problem(reason: str, message: str) -> ConnectorProblem:
    """A problem whose message fits into a status."""
    printable = "".join(character if character.isprintable() else " " for character in message)
    return ConnectorProblem(reason=reason, message=printable[:MAX_PROBLEM_LENGTH])


def problem_of(error: Exception, advice: str = "") -> ConnectorProblem:
    """Describe the error. Only a PortError is quoted: any other is a bug, whose text could contain anything."""
    for kind, cause in _REASONS:
        if isinstance(error, kind):
            return problem(cause, f"{error}{advice}")
    return problem(reasons.CONNECTOR_FAILED, f"the connector failed with {type(error).__name__}: see its log")


def concerns_all(error: Exception) -> bool:
    """Whether the error suggests that the whole system fails, and not one ticket."""
    return isinstance(error, LoginError | UnreachableError)


def bug_in(error: Exception) -> Exception | None:
    """The error, if its traceback belongs in the log."""
    return None if isinstance(error, PortError) else error
