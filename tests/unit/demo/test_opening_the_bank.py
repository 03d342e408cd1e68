"""The bank replaces and deletes its cluster, and nothing else."""

import fcntl

import pytest

from lockflight.demo.bank import opening
from lockflight.devcluster import DevClusterError, state
from lockflight.operations.common.errors import CliError


@pytest.fixture(autouse=True)
def _work_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(state, "_work_folder", lambda: tmp_path)
    monkeypatch.setattr(opening, "install_programs", lambda _: None)
    monkeypatch.setattr(opening, "_run", lambda *_, **__: pytest.fail("it has started"))


@pytest.mark.parametrize("name", ["", "..", "/home/jo/bank"])
def test_a_path_is_no_name(name):
    with pytest.raises(DevClusterError, match="is no name for a cluster"):
        opening.open_bank(name, keep=False, opens_browser=False)


def test_a_bank_that_is_open_is_not_replaced(tmp_path):
    with (state.private_folder(tmp_path / "dev") / "twice.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(CliError, match="open in another terminal"):
            opening.open_bank("twice", keep=False, opens_browser=False)
