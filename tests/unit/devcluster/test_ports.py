import socket

import pytest

from lockflight.devcluster import Cluster, programs
from lockflight.devcluster.state import LOOPBACK, DevClusterError, Layout, free_port, free_ports, listening
from lockflight.devcluster.supervisor import Record


def test_ports_are_distinct_and_nothing_listens_on_them() -> None:
    ports = free_ports(20)
    assert len(set(ports)) == 20
    assert not any(listening(port) for port in ports)


def test_ports_are_outside_the_range_of_outgoing_connections() -> None:
    assert all(port < 32_768 for port in free_ports(50))


def test_a_port_in_use_is_not_offered(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket() as taken:
        taken.bind((LOOPBACK, 0))
        taken.listen()
        port = taken.getsockname()[1]
        monkeypatch.setattr("lockflight.devcluster.state._FIRST", port)
        monkeypatch.setattr("lockflight.devcluster.state._LAST", port + 1)
        assert listening(port)
        with pytest.raises(OSError, match="fewer than 1 free ports"):
            free_port()


def test_a_chosen_port_is_not_offered_again_before_its_program_starts(monkeypatch: pytest.MonkeyPatch) -> None:
    port = free_port()
    monkeypatch.setattr("lockflight.devcluster.state._FIRST", port)
    monkeypatch.setattr("lockflight.devcluster.state._LAST", port + 1)
    with pytest.raises(OSError, match="fewer than 1 free ports"):
        free_port()
    with socket.socket() as program:
        program.bind((LOOPBACK, port))


@pytest.fixture
def ports_changed_by_restart(tmp_path, monkeypatch):
    monkeypatch.setattr(Cluster, "_start", lambda *_, **__: None)
    monkeypatch.setattr("lockflight.devcluster.node.requirements.check_machine", lambda: None)

    def restart(taken, *, real_node):
        record, layout = Record(tmp_path, 1, {}, real_node=real_node).with_ports(programs.PORTS), Layout(tmp_path)
        record.save(layout)
        layout.logs.mkdir()
        layout.log(programs.NODE).touch()
        monkeypatch.setattr("lockflight.devcluster.cluster.listening", lambda port: port == record.ports[taken])
        monkeypatch.setattr("lockflight.devcluster.state._LAST", 20_000)
        monkeypatch.setattr("lockflight.devcluster.state._FIRST", 19_000)
        cluster = Cluster.up(tmp_path)
        return [name for name, port in record.ports.items() if cluster.port(name) != port]

    return restart


@pytest.mark.parametrize(("taken", "real_node"), [("kwok", True), ("etcd", False), ("kube-apiserver", False)])
def test_a_restart_changes_only_the_port_that_is_taken(ports_changed_by_restart, taken, real_node):
    assert ports_changed_by_restart(taken, real_node=real_node) == [taken]


@pytest.mark.parametrize("taken", ["kube-apiserver", "registry"])
def test_a_real_node_names_the_port_that_it_needs(ports_changed_by_restart, taken):
    with pytest.raises(DevClusterError, match=rf"port \d+, where the real node expects {taken}"):
        ports_changed_by_restart(taken, real_node=True)
