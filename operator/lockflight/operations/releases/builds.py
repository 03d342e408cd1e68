"""Reads releases and promotions, without the many old ones that a question is not about.

A "build" is a release with its promotions. The operator labels those that are "past"; the "present" ones include all
that are open, and each application's latest. Whatever has no label is read, so the labels only save work.
"""

import re
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final
from weakref import WeakKeyDictionary

from lockflight.api.common import LABEL
from lockflight.api.environment import Environment
from lockflight.api.kinds import RELEASE
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.policy.releases.past_labels import (
    PAST_LABEL,
    PAST_OF_LABEL,
    PRESENT,
    PRESENT_OR_NOTABLE,
    has_returned,
    needed_releases,
)
from lockflight.policy.releases.services import service_of

_MAX_LABEL: Final = 63
_MAX_LOOKUPS: Final = 50
"""If more releases are missing, whole lists are cheaper than a request for each."""
_PAST_LISTS: Final = WeakKeyDictionary[object, dict[Hashable, tuple[set[tuple[str, str]], Sequence[Any]]]]()
"""A cache for each API client: the lists of past objects, each with the keys of the objects present back then.

A list of past objects only grows when an object stops being present, so it is not read again until then.
"""


@dataclass(frozen=True, slots=True)
class Builds:
    """Releases with their promotions, each sorted by namespace and name."""

    promotions: Sequence[Promotion]
    releases: Sequence[Release]

    def __iter__(self) -> Iterator[Promotion | Release]:
        yield from self.promotions
        yield from self.releases


@dataclass(frozen=True, slots=True)
class Scope:
    """What a question needs besides the present builds."""

    subject: Release | str | None = None
    """A release or an application. All builds of its service are read, under each of its names."""
    for_train: bool = False
    """Whether it is about the next train, of all applications."""


def train_scope(day: str | None) -> Scope | None:
    """Return the scope for the next train. For a chosen day it is None, as any build may have been on that train."""
    return Scope(for_train=True) if day is None else None


def list_present[B: (Release, Promotion)](app: Session, model: type[B], namespace: str | None) -> Sequence[B]:
    """At least all that is open, and the latest release of each application. Raises CliError."""
    return list_all(app, model, namespace, PRESENT)


def list_for_application[B: (Release, Promotion)](
    app: Session, model: type[B], application: str | None, stack: str | None = None
) -> Sequence[B]:
    """At least all objects of the application in the stack, and the present ones of others. Raises CliError.

    None stands for any application. By default, the stack is the session's.
    """
    stack = stack or app.namespace
    if application is None:
        return list_all(app, model, stack)
    return _with_past(app, model, stack, list_present(app, model, stack), {application})


def releases_of_application(app: Session, application: str) -> dict[str, Release]:
    """Return all releases of the application, by name. Raises CliError."""
    releases = list_for_application(app, Release, application)
    return {each.metadata.name: each for each in releases if each.spec.application == application}


def application_of(app: Session, release: str) -> str | None:
    """Return a release's application; None if it does not exist, or may not be read. Raises CliError."""
    with suppress(ForbiddenError):
        return _application_of(app, app.namespace, release)
    return None


def promotions_of(app: Session, release: str) -> list[Promotion]:
    """All promotions of a release, which may have been deleted. Raises CliError."""
    promotions = list_for_application(app, Promotion, application_of(app, release))
    return [each for each in promotions if each.spec.release_ref.name == release]


def read_builds(app: Session, namespace: str | None, scope: Scope | None, known: Iterable[AnyObject] = ()) -> Builds:
    """The present builds and those in the scope; without a scope, all. Raises CliError.

    If a past build is needed again, the labels may lag behind. Then all builds of its application are read. The
    environments and changes among the ``known`` objects help to notice that.
    """
    selector = (PRESENT_OR_NOTABLE if scope.for_train else PRESENT) if scope else None
    # Promotions are read before releases, whose status follows from them.
    builds = Builds(list_all(app, Promotion, namespace, selector), list_all(app, Release, namespace, selector))
    if scope is None:
        return builds
    known = tuple(known)
    environments = [each for each in known if isinstance(each, Environment)]
    applications = _names_of_service(scope.subject, environments)
    # Of an unknown application, a past build may run.
    applications |= {row.application for each in environments for row in each.status.unknown_targets or ()}
    applications |= {each.metadata.labels[PAST_OF_LABEL] for each in builds if has_returned(each.metadata)}
    builds = _with_past_builds(app, namespace, builds, applications)
    # The promotions of a deleted release may be past, and then nothing is missing.
    current = (each for each in builds.promotions if PAST_LABEL not in each.metadata.labels)
    missing = needed_releases((*known, *current)) - set(map(_key, builds.releases))
    missing = {key for key in missing if namespace in (None, key[0])}
    if len(missing) <= _MAX_LOOKUPS:
        with suppress(ForbiddenError):
            further = {name for key in sorted(missing) if (name := _application_of(app, *key))}
            return _with_past_builds(app, namespace, builds, further - applications)
    return read_builds(app, namespace, None)


def _names_of_service(subject: Release | str | None, environments: Iterable[Environment]) -> set[str]:
    if subject is None:
        return set()
    names = {name for each in environments for name in service_of(each, subject).all_names}
    return names | {subject if isinstance(subject, str) else subject.spec.application}


def _with_past_builds(app: Session, namespace: str | None, builds: Builds, applications: Collection[str]) -> Builds:
    return Builds(
        _with_past(app, Promotion, namespace, builds.promotions, applications),
        _with_past(app, Release, namespace, builds.releases, applications),
    )


def _with_past[B: (Release, Promotion)](
    app: Session, model: type[B], namespace: str | None, present: Sequence[B], applications: Collection[str]
) -> Sequence[B]:
    # A name that is no valid label value, such as a mistyped one, would make the selector invalid.
    names = sorted(each for each in applications if re.fullmatch(LABEL, each) and len(each) <= _MAX_LABEL)
    if not names:
        return present
    selector, keys = f"{PAST_OF_LABEL} in ({','.join(names)})", set(map(_key, present))
    known = _PAST_LISTS.setdefault(app.api, {})
    earlier_keys, past = known.get((model, namespace, selector), (None, ()))
    if earlier_keys is None or not earlier_keys <= keys:
        past = list_all(app, model, namespace, selector)
    known[model, namespace, selector] = keys, past
    by_key: dict[tuple[str, str], B] = {_key(each): each for objects in (past, present) for each in objects}
    return sorted(by_key.values(), key=_key)


def _application_of(app: Session, namespace: str, release: str) -> str | None:
    """Return a release's application; None if the release does not exist."""
    with suppress(NotFoundError):
        return str(app.api.get(RELEASE, namespace, release)["spec"]["application"])
    return None


def _key(obj: Release | Promotion) -> tuple[str, str]:
    return obj.metadata.namespace, obj.metadata.name
