"""``pytest --shard 2/3`` runs the second of three parts of the selected tests, so that parallel jobs can share them."""

import argparse
import re

import pytest


def shard(text: str) -> tuple[int, int]:
    """The number of a part, from 1, and how many there are."""
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if found is None or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"{text} is not a part of the tests: write 2/3 for the second of three")
    return int(found[1]), int(found[2])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shard", type=shard, default=(1, 1), help="run only this part of the modules, such as 2/3")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deal out whole modules in the order of their paths, which is the same in all jobs, whatever their seed."""
    number, count = config.getoption("shard")
    modules = set(sorted({item.path for item in items})[number - 1 :: count])
    config.hook.pytest_deselected(items=[item for item in items if item.path not in modules])
    items[:] = [item for item in items if item.path in modules]
