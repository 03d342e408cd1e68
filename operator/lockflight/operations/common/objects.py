"""Reads, writes, and waits for Lockflight objects with a person's rights, and turns manifests into models."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, ValidationError

from lockflight.api.ballots import signed
from lockflight.api.common import WALL_CLOCK, WALL_CLOCK_ADVICE, abridged, listed, too_many
from lockflight.api.kinds import BY_NAME, PROMOTION, RELEASE, Kind
from lockflight.api.promotion import Phase
from lockflight.api.schema import MOST_LEVELS, TOO_DEEP
from lockflight.api.unreadable import advice, parse_known_fields
from lockflight.insight.common.wording import when
from lockflight.operations.common.errors import CliError, InputError, NotFoundError, TimedOutError, UnreachableError
from lockflight.operations.common.manifests import (
    SIGNED,
    Manifest,
    creator_annotations,
    edit_patch,
    last_edit,
    manifest,
)
from lockflight.operations.common.session import Session
lazy from lockflight.api.environment import Environment
lazy from lockflight.policy.releases.past_labels import PRESENT

if TYPE_CHECKING:
    from lockflight.api.models import AnyObject

_MAX_NAMED = 5


LEASE = "lockflight"


INTERVAL, PATIENT_INTERVAL = 1.0, 5.0
"""Polling interval in seconds: during the first minute, and later."""


_IF_TOO_MANY = {
    "scope": "name larger work items, such as epics, or give --scope-since with --from-git",
    "components": "split the application, or make one chart of several",
}
"""The advice for a list that is too long, by the name of its field."""
_ADVICE = {
    "^[a-z0-9]([-a-z0-9": "{} is not a valid name: use lower-case letters, digits, and -, such as mobile-api",
    "^sha256:": "{} is not a digest: write sha256: and 64 hexadecimal digits",
    "^([0-9]{1,4}[wd]": "{} is not a duration: use numbers with w, d, h, m or s, such as 24h or 2w",
    "^[12][0-9]{3}-": "{} is not a time: write one such as 2026-12-01T09:00:00+01:00",
    WALL_CLOCK: f"{{}} is not a local time: {WALL_CLOCK_ADVICE}",
    "^2[0-9]{3}-(": "{} is not a date: write one such as 2026-11-02",
    "^https?://": "write an address that begins with https://, without spaces or a password",
    r"\S": "it must not be empty",
}
"""What to say instead of a regular expression, by its beginning."""


def kind_of[T: AnyObject](model: type[T]) -> Kind:
    return BY_NAME[model.__name__]


def parse[T: AnyObject](app: Session, model: type[T], manifest: Manifest) -> T:
    """Convert a manifest to a model, with a warning if it has fields of a newer version. Raises CliError."""
    obj, unknown = _parse(model, manifest)
    _note_unknown_fields(app, model, {obj.metadata.name: unknown} if unknown else {})
    return obj


def _note_unknown_fields[T: AnyObject](app: Session, model: type[T], unknown: Mapping[str, Sequence[str]]) -> None:
    """One warning for all objects, which are given by name with the paths of their unknown fields."""
    if unknown:
        fields = listed(sorted({path for paths in unknown.values() for path in paths}), 80)
        app.note(
            f"{model.__name__} {listed(sorted(unknown))}: this lockflight does not know {fields}, so what it shows "
            "may be incomplete or wrong: upgrade it"
        )


def _parse[T: AnyObject](model: type[T], manifest: Manifest) -> tuple[T, Sequence[str]]:
    if manifest.get(TOO_DEEP):
        name = manifest["metadata"]["name"]
        msg = f"{model.__name__} {name} is nested more than {MOST_LEVELS} levels deep: simplify or delete it"
        raise CliError(msg)
    try:
        return parse_known_fields(model, manifest)
    except ValidationError as error:
        namespace, name = (manifest.get("metadata", {}).get(field, "?") for field in ("namespace", "name"))
        what_to_do = advice(model.__name__, namespace, name, error, "this lockflight")
        msg = f"{model.__name__} {name} cannot be read ({first_problem(error)}): {what_to_do}"
        raise CliError(msg) from error


def get[T: AnyObject](app: Session, model: type[T], name: str) -> T:
    """Read an object in the current namespace. Raises NotFoundError, with the most similar names that exist."""
    kind = kind_of(model)
    try:
        return parse(app, model, app.api.get(kind, app.namespace, name))
    except NotFoundError as error:
        similar = _similar_names(app, kind, name)
        msg = f"{error}; {app.namespace} has {abridged(similar, _MAX_NAMED)}" if similar else str(error)
        raise NotFoundError(msg, advice=if_archived(app, name) if kind is RELEASE else "") from error


def get_if_exists[T: AnyObject](app: Session, model: type[T], name: str, namespace: str | None = None) -> T | None:
    """Read an object, by default in the current namespace; None if there is none. Raises CliError."""
    try:
        return parse(app, model, app.api.get(kind_of(model), namespace or app.namespace, name))
    except NotFoundError:
        return None


def exists(app: Session, kind: Kind, name: str) -> bool:
    """Whether the current namespace has the object, even if this version cannot parse it. Raises CliError."""
    with suppress(NotFoundError):
        return bool(app.api.get(kind, app.namespace, name))
    return False


def if_archived(app: Session, name: str) -> str:
    """The advice for the name of a release that is not in the cluster; empty if retention has removed nothing."""
    with suppress(CliError):
        if any(each.status.pruned for each in list_all(app, Environment, app.namespace)):
            command = app.command(f"release restore {name}")
            return f"if it is a release that retention has archived, run {command}"
    return ""


def _similar_names(app: Session, kind: Kind, name: str) -> Sequence[str]:
    """The names in the namespace, except past builds: a near match, open promotions, then the most similar ones."""
    try:
        items = {str(item["metadata"]["name"]): item for item in app.api.list(kind, app.namespace, PRESENT)}
    except CliError:
        return ()
    by_similarity = get_close_matches(name, items, n=len(items) or 1, cutoff=0)
    near_match = get_close_matches(name, by_similarity[:1], cutoff=0.9)
    open_promotions = [each for each in by_similarity if kind is PROMOTION and not _has_ended(items[each])]
    return list(dict.fromkeys((*near_match, *open_promotions, *by_similarity)))


def _has_ended(promotion: Manifest) -> bool:
    return any(phase.final and phase == (promotion.get("status") or {}).get("phase") for phase in Phase)


@dataclass(frozen=True, slots=True)
class KeptLists:
    """What ``list_all`` has read. It reads the models in ``renewed`` again each time."""

    renewed: tuple[type[AnyObject], ...] = ()
    lists: dict[object, Any] = field(default_factory=dict)


_kept_lists: ContextVar[KeptLists] = ContextVar("kept_lists")


@contextmanager
def listing_once(kept: KeptLists | None = None) -> Iterator[None]:
    """Within the block, ``list_all`` reads each list only once. Not for lists that it writes to, or waits for.

    Blocks with the same ``kept`` share their lists.
    """
    token = _kept_lists.set(kept or KeptLists())
    try:
        yield
    finally:
        _kept_lists.reset(token)


def list_all[T: AnyObject](
    app: Session, model: type[T], namespace: str | None, selector: str | None = None
) -> Sequence[T]:
    """All objects of a namespace, or of all namespaces for None, sorted by name. Skips invalid ones with a warning.

    ``selector`` is a label selector.
    """
    kept, key = _kept_lists.get(KeptLists()), (id(app), model, namespace, selector)
    if key not in kept.lists or model in kept.renewed:
        kept.lists[key] = _read_list(app, model, namespace, selector)
    objects, unknown = kept.lists[key]
    _note_unknown_fields(app, model, unknown)
    return sorted(objects, key=lambda o: (o.metadata.namespace, o.metadata.name))


def _read_list[T: AnyObject](
    app: Session, model: type[T], namespace: str | None, selector: str | None
) -> tuple[Sequence[T], Mapping[str, Sequence[str]]]:
    """The valid objects, and the paths of their unknown fields by name."""
    unknown: dict[str, Sequence[str]] = {}
    return list(_valid(app, model, app.api.list(kind_of(model), namespace, selector), unknown)), unknown


def stream_all[T: AnyObject](
    app: Session, model: type[T], namespace: str, is_needed: Callable[[Manifest], bool] = bool
) -> Iterator[T]:
    """The needed objects of a namespace, with only one page in memory at a time. Skips invalid ones with a warning."""
    unknown: dict[str, Sequence[str]] = {}
    yield from _valid(app, model, filter(is_needed, app.api.stream(kind_of(model), namespace)), unknown)
    _note_unknown_fields(app, model, unknown)


def _valid[T: AnyObject](
    app: Session, model: type[T], items: Iterable[Manifest], unknown: dict[str, Sequence[str]]
) -> Iterator[T]:
    for item in items:
        meta = item["metadata"]
        try:
            obj, fields = _parse(model, item)
        except CliError as error:
            key = (model.__name__, meta.get("namespace", ""), meta["name"])
            if key not in app.unreadable:
                app.note(f"skipped: {error}")
            app.unreadable[key] = str(error)
            continue
        unknown |= {meta["name"]: fields} if fields else {}
        yield obj


def first_problem(problem: Any) -> str:
    """The first error of a pydantic ValidationError, as ``field: what is wrong``."""
    return _invalid(problem).message


def validated[M: BaseModel](model: type[M], fields: Mapping[str, Any]) -> M:
    """A model of what a person has given. Raises InputError."""
    try:
        return model.model_validate(fields)
    except ValidationError as error:
        raise _invalid(error) from error


def _invalid(problem: ValidationError) -> InputError:
    """The first error in what a person has given."""
    error = problem.errors()[0]
    field = ".".join(str(part) for part in error["loc"])
    if error["type"] == "string_pattern_mismatch" and field.endswith("version"):
        return InputError.at(f"{error['input']!r} is not a semantic version, such as 1.4.0", field=field)
    if error["type"] == "too_long" and isinstance(error["input"], Sized):
        instead = _IF_TOO_MANY.get(field.rpartition(".")[2], "give fewer")
        return InputError.at(too_many(len(error["input"]), error["ctx"]["max_length"], instead), field=field)
    is_mismatch = error["type"] == "string_pattern_mismatch"
    advice = pattern_advice(error["ctx"]["pattern"], error["input"]) if is_mismatch else None
    return InputError.at(advice or error["msg"], field=field)


def pattern_advice(pattern: str, value: str) -> str | None:
    """What to write instead of a value that does not match a regular expression; None if there are no words for it."""
    return next((text.format(repr(value)) for start, text in _ADVICE.items() if pattern.startswith(start)), None)


def signed_entry(app: Session, generation: int, **fields: object) -> dict[str, Any]:
    """An entry for a list in status, signed with the current user, without empty fields.

    It contains the authenticated user and the generation that was shown. The API server verifies both, and requires
    them if it is too old to add them itself (strict client mode).
    """
    person = app.api.whoami()
    return signed(person.user, person.groups, generation, **fields)


def create(
    app: Session,
    model: type[AnyObject],
    name: str | None,
    spec: dict[str, Any],
    prefix: str = "",
    *,
    annotations: Mapping[str, str] | None = None,
) -> Manifest:
    """Create an object, with a generated name if ``name`` is None. Raises AlreadyExistsError."""
    kind = kind_of(model)
    body = manifest(model, app.namespace, name, spec, prefix)
    if kind in SIGNED:
        person = app.api.whoami()
        body["metadata"]["annotations"] = creator_annotations(kind, person.user, person.groups)
    if annotations:
        body["metadata"]["annotations"] = {**body["metadata"].get("annotations", {}), **annotations}
    return app.api.create(kind, app.namespace, body)


def edit(app: Session, kind: Kind, current: Manifest, spec: dict[str, Any]) -> Manifest:
    """Merge ``spec`` into the object ``current``, and record the current user as an editor."""
    patch = edit_patch(kind, current, spec, app.api.whoami().user if kind in SIGNED else None)
    return app.api.merge(kind, app.namespace, current["metadata"]["name"], patch)


def edit_by_name(app: Session, kind: Kind, current: Manifest, spec: dict[str, Any]) -> Manifest:
    """Like ``edit``, so that the audit trail can name the user for this very edit. ``spec`` has to change something."""
    user = app.api.whoami().user
    patch = edit_patch(kind, current, spec, user)
    patch.setdefault("metadata", {}).setdefault("annotations", {}).update(last_edit(current, user))
    return app.api.merge(kind, app.namespace, current["metadata"]["name"], patch)


def missing_operator(app: Session, root: str) -> str | None:
    """Why no operator is running; None if one is running, or if this cannot be checked."""
    try:
        lease = app.api.lease(root, LEASE)
        spec = lease["spec"]
        if not spec.get("holderIdentity"):
            return "no operator is running"
        renewed = spec.get("renewTime") or "1970-01-01T00:00:00Z"
        lasts = timedelta(seconds=spec.get("leaseDurationSeconds") or 0)
        if abs(app.now() - datetime.fromisoformat(renewed)) < lasts:
            return None
        # The Lease seems to be expired, but this machine's clock may be wrong. A running operator renews it meanwhile.
        app.sleep(lasts.total_seconds() / 3)
        if _version(app.api.lease(root, LEASE)) != _version(lease):
            return None
    except NotFoundError:
        return f"no operator has ever run in namespace {root}"
    except CliError:
        # The operator may be installed in another namespace, or users may not be allowed to read its Lease.
        return None
    return f"no operator has been running since {when(datetime.fromisoformat(renewed))}"


def _version(lease: Manifest) -> str:
    return str(lease["metadata"].get("resourceVersion"))


def wait_for[R](app: Session, timeout: timedelta, look: Callable[[], R | None], waiting: Callable[[], str]) -> R:
    """Call ``look`` repeatedly until it returns a result.

    Tolerates a temporarily unreachable API server. Raises TimedOutError with the text from ``waiting``, or
    UnreachableError if the server is unreachable at the end.
    """
    start = app.now()
    while True:
        away: UnreachableError | None = None
        try:
            result = look()
        except UnreachableError as error:
            result, away = None, error
        if result is not None:
            return result
        waited = app.now() - start
        if waited >= timeout:
            if away is not None:
                raise away
            msg = f"timed out: {waiting()}"
            raise TimedOutError(msg)
        app.sleep(INTERVAL if waited < timedelta(minutes=1) else PATIENT_INTERVAL)
