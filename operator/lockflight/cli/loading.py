"""Makes a command load only what it uses, because loading takes most of its time."""

import dataclasses
import gc
import os
import sys
from copy import copy
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any, Final

_LAZY_PACKAGES: Final = frozenset({"lockflight", "cel"})
"""Those whose imports are lazy. The library for CEL would load its own command line, with typer and rich."""
_EXTRAS: Final = frozenset({"fpdf", "minio"})
"""Libraries that may be missing, which commands find out by importing the module that needs them."""


def load_on_demand() -> None:
    """From now on, modules, models (see ``api/deferred.py``), and the methods of dataclasses wait for their first use.

    So a module must not rely on what another one does while it is imported.
    """
    # Most of what a command loads stays in memory until it ends: looking for garbage takes a tenth of its time.
    # The commands create 100,000 to 250,000 such objects, so the first search has to come later than that.
    gc.set_threshold(400_000, 5, 20)
    # Otherwise pydantic reads the metadata of all installed packages, to look for plugins.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    sys.meta_path.insert(0, _Finder())
    # The builder is private, so try a newer Python before you add it here.
    if sys.version_info[:2] == (3, 15):
        builder = vars(dataclasses)["_FuncBuilder"]
        _Method.add, builder.add_fns_to_class = builder.add_fns_to_class, _add_methods_later


class _Finder:
    """``sys.set_lazy_imports`` would not do: with a filter, what other packages declare as lazy is loaded at once."""

    def find_spec(self, name: str, path: Any, target: ModuleType | None = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path, target) if name.partition(".")[0] in _LAZY_PACKAGES else None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path)
        return spec


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__lazy_modules__"] = _AllButExtras()
        super().exec_module(module)


class _AllButExtras:
    def __contains__(self, name: str) -> bool:
        return name.partition(".")[0] not in _EXTRAS


def _add_methods_later(builder: Any, cls: type) -> None:
    for name, source in zip(builder.names, builder.src, strict=True):
        if name in builder.unconditional_adds or name not in vars(cls):
            setattr(cls, name, _Method(builder, cls, name, source))


class _Method:
    """A method of a dataclass that is compiled at its first call. Of the six that most have, few are ever called."""

    add: Any

    def __init__(self, builder: Any, owner: type, name: str, source: str) -> None:
        self._builder, self._owner, self._name, self._source = builder, owner, name, source

    def __set_name__(self, owner: type, _name: str) -> None:
        # For slots, the class is created a second time.
        self._owner = owner

    def __get__(self, instance: object, _owner: type | None = None) -> Any:
        return self if instance is None else self._compiled().__get__(instance)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._compiled()(*args, **kwargs)

    def _compiled(self) -> Any:
        one = copy(self._builder)
        one.names, one.src, one.unconditional_adds = [self._name], [self._source], {self._name: True}
        one.locals = one.locals | {"__class__": self._owner}
        _Method.add(one, self._owner)
        return vars(self._owner)[self._name]
