"""Today's version and the manual agree with the list of released commits."""

import re
import tomllib

import pytest
from packaging.version import Version

from tests.compatibility.upgrade.releases import RELEASED, VERSIONS
from tests.documents import ROOT


@pytest.mark.parametrize("commit", RELEASED)
def test_todays_version_is_higher_than_that_of_a_released_commit(commit: str) -> None:
    today = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
    problem = "an upgrade with the default tag would not get the new image: raise the version as CONTRIBUTING.md says"
    assert Version(today) > Version(VERSIONS[commit]), problem


def test_the_manual_lists_every_released_commit() -> None:
    page = (ROOT / "docs/versions.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| (\S+) \| ([0-9a-f]+) \| (\d+) \|$", page, re.MULTILINE)
    assert rows == [(VERSIONS[commit], commit, str(format_)) for commit, format_ in RELEASED.items()]
