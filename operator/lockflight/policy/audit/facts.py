"""Turns the JSON content of an audit record (its "facts") into typed attributes, and back. ``events.py`` has the types.

Each fact is checked when it is first used. A record cannot be corrected, so damage to one fact must not close a gate
that relies only on others. Whoever uses a damaged fact gets an UnreadableRecordError, and never its default. The types
are plain classes, because a pydantic model takes time to define, and most commands read no record.
"""

from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import asdict, is_dataclass
from datetime import UTC, datetime
from enum import Enum
from functools import cache, partial
from types import NoneType
from typing import (
    TYPE_CHECKING,
    Any,
    ClassVar,
    Final,
    Self,
    dataclass_transform,
    get_args,
    get_origin,
    get_type_hints,
)

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic.alias_generators import to_camel

from lockflight.api.auditrecord import AuditRecordSpec, record_name
from lockflight.api.common import Manifest, Schema

_MAX_PATH: Final = 48
UPGRADE_ADVICE: Final = "if a newer version of Lockflight wrote it, upgrade the operator"
USE_NEWER: Final = "if a newer version of Lockflight wrote it, use that version"
LOST_KEY: Final = "lost"
"""The key of what stands in for a record that the archive lacks."""

_SCALARS: Final = frozenset({str, int, bool, NoneType})
_EMPTY: Final[tuple[object, ...]] = (None, [], {}, "")
_stored_name = cache(to_camel)


class UnreadableRecordError(ValueError):
    """The facts of a record are not what this version expects. No caller may go on as if there were no record."""


@dataclass_transform(kw_only_default=True, eq_default=False, frozen_default=True)
class Facts:
    """JSON whose keys are the annotated attributes in camelCase. It may have further keys, and may only gain some."""

    required: ClassVar[tuple[str, ...]] = ()
    """Inherited facts that have no default in this type."""
    must_fit_whole: ClassVar[bool] = False
    """Whether an unknown field, which might restrict more, makes it unreadable: in its models, or if it is nested."""
    _defaults: ClassVar[dict[str, Any]] = {}
    _readers: ClassVar[dict[str, tuple[str, Callable[..., Any] | None]]]

    def __init_subclass__(cls) -> None:
        """Take the defaults out of the class, so that ``__getattr__`` is asked for each fact."""
        own = {name: value for name, value in vars(cls).items() if name[0] != "_" and not hasattr(value, "__get__")}
        own = {name: value for name, value in own.items() if name not in vars(Facts)}
        for name in own:
            delattr(cls, name)
        inherited = {name: value for base in cls.__bases__ for name, value in vars(base)["_defaults"].items()}
        cls._defaults = {name: value for name, value in (inherited | own).items() if name not in cls.required}
        cls._readers = {}

    def __init__(self, **facts: Any) -> None:
        self._json: Manifest = {_stored_name(n): v if type(v) in _SCALARS else _as_json(v) for n, v in facts.items()}
        self._record: AuditRecordSpec | None = None
        self._path = ""

    @classmethod
    def like(cls, value: Schema | Manifest, record: AuditRecordSpec | None = None, path: str = "") -> Self:
        """Wrap all fields of a model, or some JSON, as this type.

        An error names the ``record``, and the ``path`` in it.
        """
        facts = object.__new__(cls)
        facts._json = value if type(value) is dict else _as_json(value)
        facts._record, facts._path = record, path
        return facts

    @classmethod
    def like_each(cls, values: Iterable[Schema | Manifest]) -> tuple[Self, ...]:
        return tuple(map(cls.like, values))

    def dump(self) -> dict[str, Any]:
        """The facts that were given, as a record stores them."""
        return dict(self._json)

    def if_readable(self, name: str) -> Any:
        """Return a fact, or None if it is damaged or missing without a default.

        For callers that must not fail on it.
        """
        try:
            return getattr(self, name)
        except UnreadableRecordError:
            return None

    def without_empty(self) -> Self:
        """A copy without the facts that say nothing."""
        return self.like({name: value for name, value in self._json.items() if value or value not in _EMPTY})

    def only(self, *names: str) -> dict[str, Any]:
        """Return the named facts as they are stored, without the empty ones."""
        return self.like({key: self._json.get(key) for key in map(_stored_name, names)}).without_empty().dump()

    def __or__(self, other: Facts | Schema) -> Self:
        """With the facts of another, or the fields of a model, too."""
        return self.like({**self._json, **other.dump()})

    def as_model[M: Schema](self, model: type[M], without: Container[str] = ()) -> M:
        """The model whose fields are among these facts."""
        given = {name: value for name, value in self._json.items() if value is not None and name not in without}
        return read_part(partial(model.model_validate, extra="ignore"), given, self._record)

    def require(self, *names: str) -> None:
        """Raise UnreadableRecordError if one of these facts is missing."""
        for key in map(_stored_name, names):
            if self._json.get(key) is None:
                raise _unreadable(self._record, self._path + key, "missing")

    def check(self) -> None:
        """Raise UnreadableRecordError if any fact cannot be read."""
        cls: Any = type(self)
        if cls.must_fit_whole and self._path and (unknown := self._json.keys() - _names_by_key(cls).keys()):
            raise _unreadable(self._record, self._path + min(unknown), "unknown")
        for key, name in _names_by_key(cls).items():
            if key in self._json or name not in cls._defaults:
                self._check(name)

    def salvaged(self) -> Self:
        """Return a copy without the facts, and the entries of lists, that cannot be read.

        Use it only to show the past, or to report the damage. Never use it in a decision: a dropped fact may be a
        restriction.
        """
        cls: Any = type(self)
        names, kept = _names_by_key(cls), dict(self._json)
        for key, value in self._json.items():
            if key in names and not self._can_read(names[key], value):
                nested, _ = _facts_in(_annotations(cls)[names[key]])
                if isinstance(value, list):
                    value = [each for each in value if self._can_read(names[key], [each])]
                elif nested is not None and isinstance(value, dict):
                    value = nested.like(value).salvaged().dump()
                kept[key] = value if self._can_read(names[key], value) else None
        return self.like({key: value for key, value in kept.items() if value is not None}, self._record, self._path)

    def _can_read(self, name: str, value: object) -> bool:
        try:
            self.like({_stored_name(name): value})._check(name)  # noqa: SLF001
        except UnreadableRecordError:
            return False
        return True

    def _check(self, name: str) -> None:
        value = self._read(name)
        for each in value if type(value) is tuple else (value,):
            if isinstance(each, Facts):
                each.check()

    def _read(self, name: str) -> Any:
        cls: Any = type(self)
        key, validate = cls._readers.get(name) or cls._readers.setdefault(name, _reader(cls, name))
        value = self._json.get(key)
        if value is None:
            if name not in cls._defaults:
                raise _unreadable(self._record, self._path + key, "missing")
            value = cls._defaults[name]
        elif validate is None:
            value = self._nested(_annotations(cls)[name], value, self._path + key)
        else:
            try:
                value = validate(value, extra=None if cls.must_fit_whole else "ignore")
            except ValidationError as error:
                raise _invalid(error, self._record, self._path + key) from error
        self.__dict__[name] = value
        return value

    if not TYPE_CHECKING:
        __getattr__ = _read

    def _nested(self, annotation: Any, value: Any, path: str) -> Any:
        model, is_list = _facts_in(annotation)
        rows = value if is_list else (value,)
        if model is None or type(rows) not in (list, tuple) or any(type(each) is not dict for each in rows):
            raise _unreadable(self._record, path, "invalid")
        found = tuple([model.like(each, self._record, f"{path}.") for each in rows])
        return found if is_list else found[0]


@cache
def _annotations(cls: Any) -> dict[str, Any]:
    return {name: each for name, each in get_type_hints(cls, include_extras=True).items() if name not in _NO_FACTS}


@cache
def _names_by_key(cls: Any) -> dict[str, str]:
    return {_stored_name(name): name for name in _annotations(cls)}


_NO_FACTS: Final = ("required", "must_fit_whole", "_defaults", "_readers")


@cache
def _facts_in(annotation: Any) -> tuple[type[Facts] | None, bool]:
    """The type in ``T``, ``T | None``, or ``tuple[T, ...]`` if it is one of these, and whether it is a list."""
    inner = next(iter(get_args(annotation)), annotation)
    return inner if isinstance(inner, type) and issubclass(inner, Facts) else None, get_origin(annotation) is tuple


def _reader(cls: Any, name: str) -> tuple[str, Callable[..., Any] | None]:
    """The stored name of a fact, and what validates it; None for nested facts."""
    if name[0] == "_" or (annotation := _annotations(cls).get(name)) is None:
        raise AttributeError(f"{cls.__name__} has no fact {name}")
    if _facts_in(annotation)[0] is not None:
        return _stored_name(name), None
    return _stored_name(name), _validator(annotation)


@cache
def _validator(annotation: Any) -> Callable[..., Any]:
    adapter = TypeAdapter[Any](annotation)
    adapter.rebuild()
    return adapter.validator.validate_python


def _as_json(value: Any) -> Any:
    if type(value) in _SCALARS:
        return value
    if isinstance(value, tuple | list):
        return [_as_json(each) for each in value]
    if hasattr(value, "dump"):
        return value.dump()
    if isinstance(value, Mapping) or is_dataclass(value):
        fields = value if isinstance(value, Mapping) else asdict(value)  # type: ignore[arg-type]
        return {name: _as_json(each) for name, each in fields.items()}
    if isinstance(value, datetime):
        return f"{value.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
    return value.value if isinstance(value, Enum) else value


def read_part[T](validate: Callable[[Any], T], part: object, record: AuditRecordSpec | None) -> T:
    """A part of the facts of a record. Raises UnreadableRecordError."""
    try:
        return validate(part)
    except ValidationError as error:
        raise _invalid(error, record, "") from error


def _invalid(error: ValidationError, record: AuditRecordSpec | None, path: str) -> UnreadableRecordError:
    first = error.errors()[0]
    fault = {"missing": "missing", "extra_forbidden": "unknown"}.get(first["type"], "invalid")
    return _unreadable(record, ".".join(filter(None, (path, *map(str, first["loc"])))), fault)


def _unreadable(record: AuditRecordSpec | None, path: str, fault: str) -> UnreadableRecordError:
    cause = f"{path[:_MAX_PATH] or 'an entry'} is {fault}"
    if record is None:
        return UnreadableRecordError(cause)
    cause = "the archive lacks it" if record.key == LOST_KEY else cause
    return UnreadableRecordError(describe_unreadable(record.stack, record.sequence, cause))


def describe_unreadable(stack: str, sequence: int, cause: str) -> str:
    """Short enough to be kept when the record is archived."""
    return f"audit record {record_name(stack, sequence)} cannot be read ({cause})"


def salvage(part: object, name: str, model: type[BaseModel]) -> Any:
    """One field of what cannot be read as ``model``, to tell what it concerns; None if that is damaged, too."""
    field = model.model_fields[name]
    value = part.get(field.alias or name) if isinstance(part, Mapping) else None
    try:
        return TypeAdapter(field.rebuild_annotation()).validate_python(value)
    except ValidationError:
        return None
