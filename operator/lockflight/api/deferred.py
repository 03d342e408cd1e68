"""Lets a command define a model only when it meets an object of it.

Defining and building all models takes half of a command's time, and the objects that it reads have few of them. So
if ``cli/loading.py`` has loaded this module, a class statement only leaves a *sketch*. Pydantic finishes the same class
at its first use. A field whose model is still a sketch hands its value over to that model's own validator and
serializer. That is slower, so a command that reads many objects changes to ordinary models, like the operator's.
Until then, a model with such a field has no JSON Schema.
"""

from abc import ABCMeta
from itertools import count
from typing import Any, Final

from pydantic import BaseModel
from pydantic._internal._mock_val_ser import set_model_mocks
from pydantic._internal._model_construction import ModelMetaclass
from pydantic.main import _rebuild_lock
from pydantic_core import CoreSchema, core_schema, to_json

_DUMP_OPTIONS: Final = ("mode", "include", "exclude", "by_alias", "exclude_unset", "exclude_defaults", "exclude_none")
_FROM_PYDANTIC: Final = ("__pydantic", "__private_attributes__", "__class_vars__")
MOST_HANDOVERS: Final = 30_000
"""These take about as long as building all models."""

_has_sketches = "__lazy_modules__" in globals()
_handovers: Final = count(1)
_finished: Final[list[Any]] = []
_namespaces: Final[dict[type, dict[str, Any]]] = {}
"""What the class statement of each sketch has defined."""


class _SameClass(ABCMeta):
    """Gives pydantic the sketch when it asks for a new class."""

    def __new__(mcs, name: str, bases: tuple[type, ...], namespace: dict[str, Any], sketch: Any = None) -> Any:
        if sketch is None:
            return super().__new__(mcs, name, bases, namespace)
        for key in ("model_config", "__class_vars__", "__private_attributes__"):
            setattr(sketch, key, namespace[key])
        for key in vars(sketch).keys() & namespace["__private_attributes__"].keys():
            delattr(sketch, key)
        return sketch


class Deferrable(ModelMetaclass, _SameClass):
    """The metaclass of models."""

    def __new__(mcs, name: str, bases: tuple[type, ...], namespace: dict[str, Any]) -> Any:
        """Define a model, or only a sketch."""
        if not _has_sketches:
            return _define(name, bases, namespace)
        if bases == (BaseModel,):
            namespace["model_validate"] = classmethod(_validate)
        sketch = ABCMeta.__new__(_Sketch, name, bases, namespace)
        _namespaces[sketch] = namespace
        return sketch


class _Sketch(Deferrable):
    """The metaclass of a model until its first use."""

    def __getattribute__(cls, name: str) -> Any:
        if name == "__get_pydantic_core_schema__":
            return lambda *_: _handing_over(cls)
        # Pydantic asks for the generic metadata of each model that a field names. Ours have none.
        if name[0] != "_" or (name.startswith(_FROM_PYDANTIC) and name != "__pydantic_generic_metadata__"):
            _finish(cls)
        return type.__getattribute__(cls, name)

    def __call__(cls, *args: Any, **kwargs: Any) -> Any:
        _finish(cls)
        return type.__call__(cls, *args, **kwargs)


def _define(name: str, bases: tuple[type, ...], namespace: dict[str, Any], **options: Any) -> type:
    # The "parent namespace" would be the variables of this function.
    return ModelMetaclass.__new__(
        Deferrable, name, bases, namespace, __pydantic_reset_parent_namespace__=False, **options
    )


def _finish(sketch: type) -> None:
    if sketch in _namespaces:
        for base in sketch.__bases__:
            _finish(base)
        # This may import modules, for which a thread must not wait while it holds the lock.
        sketch.__annotations__  # noqa: B018
    with _rebuild_lock:
        if (namespace := _namespaces.pop(sketch, None)) is not None:
            _define(sketch.__name__, sketch.__bases__, namespace, sketch=sketch)
            sketch.__class__ = Deferrable
            _finished.append(sketch)


def _count_handover() -> None:
    global _has_sketches
    if next(_handovers) != MOST_HANDOVERS:
        return
    _has_sketches = False
    for sketch in list(_namespaces):
        _finish(sketch)
    with _rebuild_lock:
        for model in _finished:
            # It is built again at its next use.
            model.__pydantic_complete__ = False
            set_model_mocks(model)


def _validate(model: type[BaseModel], /, value: Any, **options: Any) -> Any:
    """``model_validate``, with options such as ``extra`` also as the context, in which they reach the sketches."""
    return model.__pydantic_validator__.validate_python(value, context=options, **options)


def _handing_over(model: Any) -> CoreSchema:
    def validate(value: Any, info: core_schema.ValidationInfo) -> Any:
        _count_handover()
        if info.mode == "json":
            return model.model_validate_json(to_json(value))
        return model.__pydantic_validator__.validate_python(value, context=info.context, **(info.context or {}))

    def serialize(value: Any, info: core_schema.SerializationInfo) -> Any:
        _count_handover()
        return model.__pydantic_serializer__.to_python(value, **{name: getattr(info, name) for name in _DUMP_OPTIONS})

    serialization = core_schema.plain_serializer_function_ser_schema(serialize, info_arg=True)
    return core_schema.with_info_plain_validator_function(validate, serialization=serialization)
