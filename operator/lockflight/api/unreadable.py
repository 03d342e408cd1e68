"""Handles stored objects that this version cannot read completely: reads the known fields, and says what to do."""

from typing import Any, Final

from pydantic import BaseModel, ValidationError

from lockflight.api.kinds import AUDIT_RECORD, BY_NAME

_UNKNOWN_FIELD: Final = "extra_forbidden"
_FROM_NEWER_VERSION: Final = frozenset({_UNKNOWN_FIELD, "enum", "literal_error"})
"""The API server refuses unknown fields and values, so these errors mean that the CRDs are newer than this program."""


def advice(kind: str, namespace: str, name: str, error: ValidationError | None, program: str) -> str:
    """What to do about an object that ``program`` cannot read. Without ``error``, it is nested too deeply."""
    if error is not None and all(each["type"] in _FROM_NEWER_VERSION for each in error.errors()):
        return f"{program} is older than the version of Lockflight that stored it: upgrade {program}"
    if kind == AUDIT_RECORD.name:
        return "it was stored past the API server: compare it with the archive, and tell whoever audits the cluster"
    return f"correct it with kubectl -n {namespace} edit {BY_NAME[kind].short} {name}, or delete it"


def parse_known_fields[M: BaseModel](model: type[M], manifest: Any) -> tuple[M, tuple[str, ...]]:
    """The object without the fields of newer versions, and their paths. Raises ValidationError."""
    try:
        return model.model_validate(manifest), ()
    except ValidationError as error:
        unknown = (each["loc"] for each in error.errors() if each["type"] == _UNKNOWN_FIELD)
        return model.model_validate(manifest, extra="ignore"), tuple(".".join(map(str, path)) for path in unknown)


def stack_of_record(name: str) -> str:
    """The stack of an audit record, by its name: the content may be unreadable."""
    return name.rpartition("-")[0]
