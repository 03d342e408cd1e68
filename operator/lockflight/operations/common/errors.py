"""Defines the errors of operations.

The command line exits with their codes, and the web pages show them in the form.
"""

from typing import IO, Any

import click

OK, FAILED, USAGE, NOT_FOUND, TIMED_OUT, UNREACHABLE = range(6)


class CliError(click.ClickException):
    """An operation failed or was denied. The message says what to do next."""

    exit_code = FAILED

    def __init__(self, message: str, *, advice: str = "") -> None:
        """``advice`` ends the message, but only on the command line: it names commands or options."""
        super().__init__(f"{message}: {advice}" if advice else message)
        self.problem = message

    def show(self, file: IO[Any] | None = None) -> None:
        """Write ``error: message`` to standard error."""
        click.echo(f"error: {self.format_message()}", file=file, err=file is None)


class InputError(click.UsageError):
    """A value cannot be used."""

    def __init__(self, message: str, *, field: str = "", problem: str = "") -> None:
        """``field`` is its path in the spec, such as risk.assessment. A form shows ``problem`` beside that field."""
        super().__init__(message)
        self.field, self.problem = field, problem or message

    @classmethod
    def at(cls, problem: str, *, field: str) -> InputError:
        """The error whose message begins with its field."""
        return cls(f"{field}: {problem}" if field else problem, field=field, problem=problem)


class NotFoundError(CliError):
    """The object does not exist in the namespace."""

    exit_code = NOT_FOUND


class ForbiddenError(CliError):
    """The user lacks a permission."""


class TimedOutError(CliError):
    """The timeout was reached."""

    exit_code = TIMED_OUT


class UnreachableError(CliError):
    """The API server is not reachable."""

    exit_code = UNREACHABLE


class AlreadyExistsError(CliError):
    """An object with this name already exists."""


_RELEASERS = "developers (people.releasers), release managers, and"
_GOVERNORS = "the platform team (people.governors or people.platformAdmins) can"
_WRITERS = {
    "releases": "developers (people.releasers) can create releases; release managers and people on call can hold them",
    "promotions": f"{_RELEASERS} in an incident, people on call (people.onCall) can do this",
    "changerequests": f"{_RELEASERS} for an emergency, people on call (people.onCall) can do this",
    "freezewindows": f"{_RELEASERS} people on call can declare a freeze; the CAB (people.approvers) can lift it",
    "environments": f"{_GOVERNORS} do this; to stop deployments at once, declare a freeze",
    "releasecalendars": f"{_GOVERNORS} edit a calendar, and release managers can move its trains",
    "standardchanges": f"{_GOVERNORS} do this",
}


def with_who_can(refusal: str, resource: str) -> str:
    """A refusal of RBAC to write an object, followed by the jobs that may."""
    return f"{refusal}; {_WRITERS[resource]}" if resource in _WRITERS else refusal
