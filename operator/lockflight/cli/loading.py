"""Makes a command load only what it uses, because loading takes most of its time."""

import gc
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any, Final

_LAZY_PACKAGES: Final = frozenset({"lockflight", "cel"})
"""Those whose imports are lazy. The library for CEL would load its own command line, with typer and rich."""
_EXTRAS: Final = frozenset({"fpdf", "minio"})
"""Libraries that may be missing, which commands find out by importing the module that needs them."""


def load_on_demand() -> None:
    """From now on, a module that ours import is only loaded at its first use.

    So a module must not rely on what another one does while it is imported.
    """
    # Most of what a command loads stays in memory until it ends: looking for garbage takes a tenth of its time.
    # The commands create 100,000 to 250,000 such objects, so the first search has to come later than that.
    gc.set_threshold(400_000, 5, 20)
    # Otherwise pydantic reads the metadata of all installed packages, to look for plugins.
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")
    sys.meta_path.insert(0, _Finder())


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
