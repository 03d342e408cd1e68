"""Errors when a cluster cannot be opened, and what becomes of its state folder."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from lockflight.cli.dev import demo, dev
from lockflight.demo.bank import opening
from lockflight.devcluster import state
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.external import open_cluster
from lockflight.devcluster.state import DevClusterError, Layout, ToolsMissingError
from lockflight.devcluster.supervisor import Record


def test_an_unknown_kind_of_cluster_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LOCKFLIGHT_CLUSTER", "minikube")
    with pytest.raises(DevClusterError, match="use embedded, kubeconfig or kind"):
        open_cluster(tmp_path)


def test_missing_programs_are_named_with_what_to_do(tmp_path: Path) -> None:
    (tmp_path / "etcd").touch()
    with pytest.raises(ToolsMissingError, match=r"kube-apiserver, .*run `make setup`") as caught:
        Cluster.up(tmp_path / "state", tools=tmp_path)
    assert "etcd," not in str(caught.value)


@pytest.mark.parametrize("command", ["status", "down"])
def test_commands_on_no_cluster_say_what_to_do(command: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr("lockflight.devcluster.state.project_root", lambda: tmp_path)
    outcome = CliRunner().invoke(dev, [command, "--name", "nowhere"])
    assert outcome.exit_code == 1
    assert "run `lockflight dev up`" in outcome.output
    assert not list(tmp_path.iterdir())


@pytest.fixture
def clusters(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """The folder of all clusters. Each one writes its record, and fails before it starts a program."""

    def start(cluster: Cluster, **_: object) -> None:
        cluster._supervisor.record.save(Layout(cluster.state))
        raise DevClusterError("it has started")

    monkeypatch.setattr(state, "_work_folder", lambda: tmp_path)
    monkeypatch.setattr("lockflight.devcluster.cluster.require_tools", lambda *_: None)
    monkeypatch.setattr(Cluster, "_start", start)
    monkeypatch.setattr(opening.signal, "signal", lambda *_: None)
    monkeypatch.setattr(opening.structlog, "configure", lambda **_: None)
    monkeypatch.delenv("LOCKFLIGHT_CLUSTER", raising=False)
    return tmp_path / "dev"


@pytest.mark.parametrize(
    ("up", "name", "options"),
    [
        ("--name mine", "mine", "--name mine"),
        ("--name mine", "mine", "--bank --name mine"),
        ("--clusters demo-prod,other", "demo-prod", ""),
    ],
)
def test_the_demo_deletes_no_cluster_that_dev_up_has_created(clusters: Path, up: str, name: str, options: str) -> None:
    assert "it has started" in CliRunner().invoke(dev, ["up", *up.split()]).output
    (work := clusters / name / "work").touch()
    outcome = CliRunner().invoke(demo, options.split())
    assert work.exists()
    assert outcome.exit_code == 1
    assert f"lockflight dev down --name {name} --purge" in outcome.output


def test_the_demo_replaces_its_own_cluster_even_if_dev_up_has_started_that_again(clusters: Path) -> None:
    CliRunner().invoke(demo)
    CliRunner().invoke(dev, ["up", "--name", "demo"])
    (work := clusters / "demo/work").touch()
    assert "it has started" in CliRunner().invoke(demo).output
    assert not work.exists()


@pytest.mark.parametrize("options", [(), ("--purge",)])
def test_down_deletes_the_credentials_that_the_demo_kept_of_a_chosen_cluster(
    clusters: Path, options: tuple[str, ...]
) -> None:
    layout = Layout(clusters / "demo")
    state.private_folder(layout.kubeconfig("admin").parent)
    layout.kubeconfig("admin").touch()
    Record(clusters, 0, {"registry": 20_000}).save(layout)
    assert "is not an embedded one" in CliRunner().invoke(dev, ["status", "--name", "demo"]).output
    assert "demo is down" in CliRunner().invoke(dev, ["down", "--name", "demo", *options]).output
    assert not layout.kubeconfig("admin").exists()
    assert layout.root.exists() == (not options)


def test_down_keeps_the_credentials_of_an_embedded_cluster(clusters: Path) -> None:
    CliRunner().invoke(dev, ["up"])
    assert "default is down" in CliRunner().invoke(dev, ["down"]).output
    assert (clusters / "default/pki/ca.key").exists()
