"""One Gitea for all tests of this folder, and a repository for each."""

import pytest

from tests.external.gitea.server import running_gitea


@pytest.fixture(scope="session")
def gitea():
    with running_gitea() as server:
        yield server


@pytest.fixture
def repository(gitea, tmp_path):
    return gitea.create(tmp_path / "clone")
