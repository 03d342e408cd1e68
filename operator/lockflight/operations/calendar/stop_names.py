"""Catches misspelled names in a freeze, a hold, or an override, and corrects those that were already stored.

A freeze for the environment "prodution" would stop nothing, so it is refused. Whoever may not read what a name could
stand for is not refused. The operator checks the name then, and stops more to be safe.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from lockflight.api.common import Meta, listed
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec, Selector, versions_in_force
from lockflight.api.in_force import as_written
from lockflight.api.kinds import FREEZE_WINDOW
from lockflight.api.known_names import KnownName, NameKind
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.operations.calendar.freezes import calendars_in_scope, environments_in_scope
from lockflight.operations.common.errors import CliError, ForbiddenError, InputError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import edit_by_name, get, list_all
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import list_present
from lockflight.policy.calendar.unplaced import (
    Mistake,
    corrected,
    mistakes_in,
    names_in,
    selected_names,
    trains_in,
    unknown_names,
)
from lockflight.policy.rules.unknown_names import applications_in, nearest_name

_MAX_LISTED: Final = 400
"""Characters of a list of names."""
_FIELDS: Final = {NameKind.ENVIRONMENT: "environments", NameKind.APPLICATION: "applications", NameKind.TRAIN: "train"}


def check_freeze(app: Session, spec: FreezeWindowSpec, *, advice: str) -> None:
    """Raise InputError if a new freeze would miss what it names. ``advice`` is for a name that is yet to come."""
    freeze = FreezeWindow(metadata=Meta(name="planned", namespace=app.namespace), spec=spec)
    _require_selected(freeze, spec.future_names or ())
    with suppress(ForbiddenError):
        environments, selector = _environments_of_stack(app), spec.environments or Selector()
        tiers = {each.spec.tier for each in environments}
        if tiers and selector.tiers and not selector.names and tiers.isdisjoint(selector.tiers):
            msg = f"no environment is in tier {' or '.join(selector.tiers)}, only in {listed(sorted(tiers))}"
            raise InputError.at(msg, field="tiers")
        # First without applications, for those who may not read releases.
        known = names_in(freeze.with_fields(spec=spec.with_fields(applications=())), environments, ())
        _refuse(mistakes_in(spec.with_fields(applications=()), known), known, advice)
        if spec.applications:
            known = names_in(freeze, environments, _applications(app, environments))
            _refuse(mistakes_in(spec, known), known, advice)


def check_held_application(app: Session, held: Environment, application: str, *, advice: str) -> None:
    """Raise InputError unless the stack, or for a baseline any stack, has or had the application."""
    with suppress(ForbiddenError):
        environments = environments_in_scope(app)
        known = {*names_in(held, environments, _applications(app, environments)), *(held.status.known_names or ())}
        _refuse(list(unknown_names(NameKind.APPLICATION, [application], known)), known, advice)


def correct_freeze(
    app: Session, name: str, replacements: Mapping[str, str], future: Sequence[str]
) -> tuple[Manifest, bool]:
    """Replace names in a FreezeWindow, and mark others as yet to come. Also returns False if that changes nothing.

    Only a wrong name can be replaced, because anything else would narrow the freeze. Raises InputError.
    """
    stored = get(app, FreezeWindow, name)
    *_, freeze = versions_in_force([stored])
    _require_selected(freeze, replacements)
    known = {*_names_for(app, freeze), *(stored.status.known_names or ())}
    wrong = {each.name: each.kind for each in mistakes_in(freeze.spec.with_fields(future_names=None), known)}
    if right := [each for each in replacements if each not in wrong]:
        msg = f"{', '.join(right)}: that name is not wrong: to freeze something else, declare another freeze"
        raise InputError(msg)
    pairs = [(old, _named(wrong[old], new, known, future)) for old, new in replacements.items()]
    patch = corrected(freeze.spec, pairs)
    if future:
        patch["futureNames"] = sorted({*(freeze.spec.future_names or ()), *future})
    written = as_written(stored).spec.dump()
    merged = {key: written.get(key, {}) | new if isinstance(new, dict) else new for key, new in patch.items()}
    after = freeze.with_fields(spec=FreezeWindowSpec.model_validate(written | merged))
    _require_selected(after, future)
    _refuse([each for each in mistakes_in(after.spec, known) if each.name in replacements.values()], known, "")
    manifest = app.api.get(FREEZE_WINDOW, app.namespace, name)
    if after.spec.dump() == written:
        return manifest, False
    return edit_by_name(app, FREEZE_WINDOW, manifest, patch), True


def freezes_to_ask_for(app: Session, earlier: Sequence[str], wanted: Sequence[str]) -> list[str]:
    """The names for ``freezeOverride``, without earlier ones that nothing has. Raises InputError for a wanted one."""
    names = list(dict.fromkeys((*earlier, *wanted)))
    if not wanted:
        return names
    try:
        known = _overridable_names(app)
    except ForbiddenError:
        return names
    if unknown := next((each for each in wanted if each not in known), None):
        nearest, existing = nearest_name(unknown, known), listed(sorted(known), _MAX_LISTED) or "none"
        advice = f"did you mean {nearest}?" if nearest else f"known: {existing}"
        msg = f"there is no freeze or critical date {unknown} ({advice})"
        raise InputError(msg, field="freezeOverride")
    return [each for each in names if each in known]


def _overridable_names(app: Session) -> set[str]:
    """Return the names of the freezes and critical dates. In the operator's namespace, those of all stacks count."""
    names = set[str]()
    for namespace in (None,) if app.namespace == app.root else (app.namespace, app.root):
        names.update(each.metadata.name for each in list_all(app, FreezeWindow, namespace) if each.spec.train is None)
        for calendar in list_all(app, ReleaseCalendar, namespace):
            names.update(
                each.name for each in (*calendar.spec.critical_dates, *as_written(calendar).spec.critical_dates)
            )
    return names


def _environments_of_stack(app: Session) -> Sequence[Environment]:
    """Return the environments in scope. Raises InputError if the namespace is neither a stack nor the operator's."""
    environments = environments_in_scope(app)
    if environments or app.namespace == app.root:
        return environments
    stacks = set[str]()
    with suppress(ForbiddenError):
        stacks = {each.metadata.namespace for each in list_all(app, Environment, None)} - {app.root}
    choices = f"one of {listed(sorted(stacks), _MAX_LISTED)}" if stacks else "the namespace of a stack"
    msg = f"{app.namespace} has no environments, so it is no stack: choose {choices}, or {app.root} for all"
    raise InputError.at(msg, field="stack")


def readable_namespaces(app: Session, environments: Iterable[Environment]) -> dict[str, Sequence[str]]:
    """The target namespaces by stack. Most people may not list them, and know an application from its first release."""
    with suppress(CliError):
        return {stack: app.api.bound_namespaces(stack) for stack in {e.metadata.namespace for e in environments}}
    return {}


def _applications(app: Session, environments: Sequence[Environment]) -> Iterator[tuple[str, str]]:
    releases = list_present(app, Release, None if app.namespace == app.root else app.namespace)
    yield from ((each.metadata.namespace, each.spec.application) for each in releases)
    bound = readable_namespaces(app, environments)
    for environment in environments:
        stack = environment.metadata.namespace
        yield from ((stack, name) for name in applications_in(environment, bound.get(stack, ())))


def _names_for(app: Session, freeze: FreezeWindow) -> set[KnownName]:
    environments = environments_in_scope(app)
    known = names_in(freeze, environments, _applications(app, environments) if freeze.spec.applications else ())
    if freeze.spec.train is not None:
        known |= trains_in(calendars_in_scope(app, environments), (), freeze, app.now())
    return known


def _named(kind: NameKind, name: str, known: Collection[KnownName], future: Sequence[str]) -> KnownName:
    """Return the known environment, application, or train with this name. Raises InputError if there is none."""
    if kind is not NameKind.TRAIN and name in future:
        return KnownName(kind=kind, name=name)
    _refuse(list(unknown_names(kind, [name], known)), known, "")
    return min((each for each in known if (each.kind, each.name) == (kind, name)), key=lambda each: each.day or "")


def _require_selected(freeze: FreezeWindow, names: Iterable[str]) -> None:
    selected = {name for _, name in selected_names(freeze)}
    if others := [each for each in names if each not in selected]:
        names = listed(sorted(selected), _MAX_LISTED) or "nothing"
        msg = f"{', '.join(others)}: the freeze has no such name, only {names}"
        raise InputError(msg, field="futureNames")


def _refuse(mistakes: Sequence[Mistake], known: Collection[KnownName], advice: str) -> None:
    """Raise InputError for the first mistake, if there is one."""
    for mistake in mistakes[:1]:
        field, names = _FIELDS[mistake.kind], sorted({each.name for each in known if each.kind is mistake.kind})
        choices = "" if mistake.nearest else f" (known: {listed(names, _MAX_LISTED) or 'none'})"
        otherwise = f"; {advice.format(name=mistake.name)}" if advice and not mistake.is_contradiction else ""
        raise InputError.at(f"{mistake}{choices}{otherwise}", field=field)
