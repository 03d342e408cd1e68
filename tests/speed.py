"""Tunes the interpreter for scenarios, which make and drop millions of small objects. No result depends on it."""

import gc
import os
import sysconfig
from collections.abc import Iterator

import pytest

import lockflight.api.models  # noqa: F401 - it defines the models
from lockflight.api.common import Copied

_HUGE_PAGES = {"PYTHONMALLOC": "mimalloc", "MIMALLOC_ALLOW_LARGE_OS_PAGES": "1"}
"""Python's own allocator does not ask for them. It can only be chosen before a process starts."""


def pytest_configure(config: pytest.Config) -> None:
    _announce_fields(Copied)
    if hasattr(config, "workerinput") and _HUGE_PAGES.items() <= os.environ.items():
        # The programs that tests start use memory as they do for users.
        for name in _HUGE_PAGES:
            del os.environ[name]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes() -> None:
    if sysconfig.get_config_var("WITH_MIMALLOC") and "PYTHONMALLOC" not in os.environ:
        os.environ |= _HUGE_PAGES


def _announce_fields(model: type[Copied]) -> None:
    """Python has a fast way to read only those attributes that it has seen being set, and Pydantic sets ``__dict__``.

    The operator does without this, because each instance gets larger.
    """
    instance = object.__new__(model)
    for name in model.__pydantic_fields__:
        object.__setattr__(instance, name, None)
    for each in model.__subclasses__():
        _announce_fields(each)


@pytest.fixture(scope="session", autouse=True)
def _garbage_is_not_frozen() -> Iterator[None]:
    """The operator and the pages freeze all objects after their start. Here, that would keep earlier tests' garbage."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(gc, "freeze", lambda: None)
        yield
