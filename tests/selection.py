"""Options that select whole modules. Unlike ``-m``, they import no others, which costs each worker many seconds.

``--part core`` runs what ``tests/slow.py`` assigns to ``make test-core``. ``--shard 2/3`` runs the second of three
shares of the selected tests, for parallel jobs.

PYTEST_DONT_REWRITE, because ``conftest.py`` imports this module before it names it as a plugin.
"""

import argparse
import re
from pathlib import Path

import pytest

from tests.slow import PARTS, part_of


def shard(text: str) -> tuple[int, int]:
    """The number of a share, from 1, and how many there are."""
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if found is None or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"{text} is not a share of the tests: write 2/3 for the second of three")
    return int(found[1]), int(found[2])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", action="append", choices=PARTS, help="run only these modules; can be repeated")
    parser.addoption("--shard", type=shard, default=(1, 1), help="run only this share of the modules, such as 2/3")


def is_selected(module: Path, config: pytest.Config) -> bool:
    """Whether a test module is in one of the parts that were asked for."""
    parts = config.getoption("part")
    return not parts or part_of(module.relative_to(config.rootpath).as_posix()) in parts


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    is_left_out = collection_path.match("test_*.py") and not is_selected(collection_path, config)
    return True if is_left_out else None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deal out whole modules in the order of their paths, which is the same in all jobs, whatever their seed."""
    number, count = config.getoption("shard")
    if count > 1:
        modules = set(sorted({item.path for item in items})[number - 1 :: count])
        config.hook.pytest_deselected(items=[item for item in items if item.path not in modules])
        items[:] = [item for item in items if item.path in modules]
