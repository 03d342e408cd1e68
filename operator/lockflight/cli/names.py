"""Lets a release or an application stand for the change, promotion, release, or application that a command takes.

An object with exactly the given name always wins. Otherwise, the name stands for the only object that fits the command.
Which one that is depends on the moment, so a command that changes something asks first. One that lets something go on
does not take --yes for an answer: when its job is run again, it must not approve the next build.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

import click

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION, RELEASE, Kind
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.operations.changes.raising import is_usable
from lockflight.operations.changes.states import is_ahead
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.objects import exists, get, list_all
from lockflight.operations.common.session import Session
from lockflight.operations.promotions.running import runs_there
from lockflight.operations.releases.builds import (
    application_of,
    list_for_application,
    list_present,
    releases_of_application,
)
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.releases.versions import version_order

_MAX_CHOICES: Final = 8


@dataclass(frozen=True, slots=True)
class Takes:
    """What a command takes in one of its parameters."""

    parameter: str
    kind: Kind | None
    """None: an application."""
    fits: Callable[[Any], bool] | None = None
    """Whether the command can do something with an object. By default, a release has to be current, and others open."""
    adjective: str = "open"
    """The same in words."""
    permits: bool = False
    """Whether the command lets something go on."""
    asks: bool = False
    """Whether the command names its object and asks anyway."""

    def describe(self) -> str:
        """The sentence for the command's help."""
        other = {None: "a release", RELEASE: "an application"}.get(self.kind, "a release or an application")
        limit = ", except in scripts and with --yes" if self.permits else ""
        return f"You can also give {other} if that is unambiguous{limit}."


def _has_lapsed(change: ChangeRequest) -> bool:
    return change.status.phase in (ChangePhase.REJECTED, ChangePhase.EXPIRED, ChangePhase.CANCELED)


def _can_be_verified_again(promotion: Promotion) -> bool:
    has_failed = any(row.state == "Failed" for row in promotion.status.verification)
    return has_failed or promotion.status.phase in (Phase.AWAITING_VERIFICATION, Phase.AWAITING_SIGN_OFF)


_APPLICATION: Final = Takes("application", None)
_RELEASE: Final = Takes("release", RELEASE, adjective="current")
_CHANGE: Final = Takes("change", CHANGE_REQUEST, is_ahead)
_DECIDED: Final = Takes("changes", CHANGE_REQUEST, lambda each: is_ahead(each) or owes_ratification(each), asks=True)
_IN_REVIEW: Final = Takes("change", CHANGE_REQUEST, lambda each: each.status.phase is ChangePhase.REVIEW, "unreviewed")
_STARTED: Final = Takes(
    "promotion",
    PROMOTION,
    lambda each: each.status.execution is not None and not each.status.has_ended,
    "running",
    permits=True,
)

TAKES: Final[Mapping[str, Takes]] = {
    **dict.fromkeys(("rollback", "remove", "emergency rollback", "emergency remove"), _APPLICATION),
    **dict.fromkeys(("bring-back", "drift show", "drift revert", "retention"), _APPLICATION),
    **dict.fromkeys(("plan", "values", "report release", "hold"), _RELEASE),
    **dict.fromkeys(("promote", "emergency deploy"), replace(_RELEASE, permits=True)),
    "unhold": Takes("release", RELEASE, lambda each: each.spec.hold is not None, "held", permits=True),
    "attest": replace(_RELEASE, parameter="name", permits=True),
    "change new": replace(_RELEASE, parameter="release_name", permits=True),
    **dict.fromkeys(("diff", "change edit", "change hold", "change cancel"), _CHANGE),
    **dict.fromkeys(("report change", "audit show"), replace(_CHANGE, fits=lambda _: True)),
    **dict.fromkeys(("change submit", "change answer", "change unhold"), replace(_CHANGE, permits=True)),
    **dict.fromkeys(("change override", "wait"), replace(_CHANGE, permits=True)),
    "change reopen": Takes("change", CHANGE_REQUEST, _has_lapsed, "rejected, expired, or canceled"),
    "change review": replace(_IN_REVIEW, permits=True, asks=True),
    "change regularize": _IN_REVIEW,
    # Withdrawing a deferral lets a change go on.
    **dict.fromkeys(("approve", "withdraw"), replace(_DECIDED, permits=True)),
    **dict.fromkeys(("reject", "cab defer"), _DECIDED),
    "confirm": replace(_DECIDED, parameter="change", permits=True),
    "abort": Takes("promotion", PROMOTION),
    **dict.fromkeys(("canary resume", "canary skip"), _STARTED),
    "sign-off": replace(_STARTED, asks=True),
    "verify rerun": replace(_STARTED, fits=_can_be_verified_again, adjective="deployed or failed"),
}
"""By command. ``why`` and ``status`` call ``release_meant`` once they have found nothing else, to save a request."""


def with_names_resolved(
    app: Session, command: str, given: Mapping[str, Any], *, only_reads: bool, yes: bool, can_ask: bool
) -> Mapping[str, Any]:
    """The parameters of a command, with the exact name of its object. Raises click.UsageError and CliError."""
    takes = _takes_with(command, given)
    if takes is None or not (value := given.get(takes.parameter)):
        return given
    if takes.kind is None:
        environment = None if only_reads else given.get("environment")
        return {**given, takes.parameter: _application_meant(app, value, environment)}
    resolve = partial(_meant, app, takes=takes, only_reads=only_reads, yes=yes, can_ask=can_ask)
    return {**given, takes.parameter: tuple(map(resolve, value)) if isinstance(value, tuple) else resolve(value)}


def _takes_with(command: str, given: Mapping[str, Any]) -> Takes | None:
    """The options of a few commands say what their argument is."""
    if command in ("attest", "wait") and (given["step"] is not None or given.get("condition_type") == "SignOff"):
        return replace(_STARTED, parameter=TAKES[command].parameter)
    if command == "emergency deploy" and (given["application"] or not given["content"].is_empty):
        return None  # It may create a release with that name.
    if command in ("hold", "unhold") and given["environment"]:
        return None  # It is about the environment.
    return TAKES.get(command)


def release_meant(app: Session, name: str) -> str:
    """The current release, if ``name`` is an application; otherwise ``name``. Raises click.UsageError for several."""
    return _meant(app, name, _RELEASE, only_reads=True, yes=False, can_ask=False)


def _meant(app: Session, name: str, takes: Takes, *, only_reads: bool, yes: bool, can_ask: bool) -> str:
    """A name that stands for nothing is returned as it is, because the command knows best what to say about it."""
    kind = takes.kind or RELEASE
    try:
        if exists(app, kind, name) or not (releases := _releases_named(app, name)):
            return name
        related = _related(app, kind, releases)
        fitting = [each for each in related if takes.fits(each)] if takes.fits else _open(app, related)
    except ForbiddenError:
        return name
    noun = "change" if kind is CHANGE_REQUEST else kind.name.lower()
    choices = fitting or (related if only_reads else [])
    if not choices and only_reads:
        return name
    if not choices:
        others = f", only:{_describe_all(related)}" if related else ""
        msg = f"{name} has no {takes.adjective} {noun}{others}"
        raise NotFoundError(msg)
    if len(choices) > 1:
        msg = f"{name} can mean several {noun}s, so name one of them:{_describe_all(choices)}"
        raise click.UsageError(msg)
    meaning = f"{name} means {noun} {_describe(choices[0])}"
    lacks_consent = takes.permits if yes else not can_ask
    if lacks_consent and not only_reads:
        or_yes = "" if takes.permits else ", or add --yes"
        msg = f"{meaning} now, but may mean another one later: give that name{or_yes}"
        raise click.UsageError(msg)
    app.note(meaning)
    if not (only_reads or takes.asks or yes or click.confirm(f"Go on with {choices[0].metadata.name}?", err=True)):
        msg = "nothing was changed"
        raise CliError(msg)
    return str(choices[0].metadata.name)


def _releases_named(app: Session, name: str) -> list[Release]:
    """All releases of the application with this name, and the release with this name."""
    releases = releases_of_application(app, name)
    if name not in releases and exists(app, RELEASE, name):
        releases[name] = get(app, Release, name)
    return list(releases.values())


def _related(app: Session, kind: Kind, releases: Sequence[Release]) -> list[Any]:
    """The objects of this kind that belong to the releases, the latest first."""
    names = {each.metadata.name for each in releases}
    found: list[Any]
    if kind is RELEASE:
        return sorted(releases, key=lambda each: version_order(each.spec.version), reverse=True)
    if kind is PROMOTION:
        promotions = list_for_application(app, Promotion, releases[0].spec.application)
        found = [each for each in promotions if each.spec.release_ref.name in names]
    else:
        found = [each for each in list_all(app, ChangeRequest, app.namespace) if each.spec.release in names]
    return sorted(found, key=lambda each: str(each.metadata.creation_timestamp), reverse=True)


def _open(app: Session, objects: Sequence[Any]) -> list[Any]:
    """Those that have not ended. Of releases, the highest version and all with an open promotion or change."""
    if not objects or not isinstance(objects[0], Release):
        return [each for each in objects if not each.status.has_ended]
    under_way = {each.spec.release_ref.name for each in _open(app, list_present(app, Promotion, app.namespace))}
    under_way |= {each.spec.release for each in list_all(app, ChangeRequest, app.namespace) if is_usable(each)}
    return [objects[0], *(each for each in objects[1:] if each.metadata.name in under_way)]


def _describe(obj: Release | Promotion | ChangeRequest) -> str:
    if isinstance(obj, Release):
        return obj.metadata.name
    what = obj.spec.title if isinstance(obj, ChangeRequest) else obj.spec.action
    return f"{obj.metadata.name} ({' '.join(what.split())}: {obj.status.phase or 'New'})"


def _describe_all(objects: Sequence[Release | Promotion | ChangeRequest]) -> str:
    more = [f"and {len(objects) - _MAX_CHOICES} more"] if objects[_MAX_CHOICES:] else []
    return "".join(f"\n  {text}" for text in (*map(_describe, objects[:_MAX_CHOICES]), *more))


def _application_meant(app: Session, name: str, environment: str | None) -> str:
    """The application of the release with this name, which has to run in the ``environment``; otherwise ``name``."""
    application = application_of(app, name)
    if application is None or releases_of_application(app, name):
        return name
    running = runs_there(app, get(app, Environment, environment), application) if environment else None
    if running is not None and name not in running.running_releases:
        msg = (
            f"{environment} runs {running.shown_release}, not {name}: give the application {application}, and for a "
            f"rollback to {name}, add --to {name}"
        )
        raise click.UsageError(msg)
    app.note(f"{name} means its application {application}")
    return application
