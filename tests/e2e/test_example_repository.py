"""The example repository, with kubectl and Helm alone."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.example_repository import PEOPLE, Example
from tests.e2e.operators import Operator, start_cluster


@pytest.fixture(scope="module")
def operator(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Operator]:
    with start_cluster(tmp_path_factory.mktemp("example"), clocked=True, people=PEOPLE) as started:
        yield started


def test_two_services_get_through_the_year_end_with_their_own_secrets(operator: Operator, tmp_path: Path) -> None:
    Example(operator, tmp_path / "work").play()
