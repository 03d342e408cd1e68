"""Only make's command line leads the demo and the tests to an existing cluster."""

import os
import subprocess

import pytest

from lockflight.devcluster.access import Access
from lockflight.devcluster.state import Layout, default_tools
from tests.documents import ROOT

PRINT_CHOICE = """sh -c 'echo "uses $$LOCKFLIGHT_CLUSTER $${KUBECONFIG-nothing}"'"""


@pytest.fixture
def kubeconfig(tmp_path):
    file = tmp_path / "kubeconfig"
    file.write_text("current-context: bank-production\n")
    return str(file)


def make(*arguments, **environment):
    command = ["make", *arguments, "PYTHON=true", f"RUN={PRINT_CHOICE}"]
    environment["PATH"] = f"{default_tools()}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)
    return (done.stdout + done.stderr).splitlines()


@pytest.mark.parametrize("target", ["demo", "test"])
@pytest.mark.parametrize("flags", ["", "e"])
def test_exported_variables_choose_no_cluster(target, flags, kubeconfig):
    hint, choice = make(
        target, MAKEFLAGS=flags, KUBECONFIG=kubeconfig, CLUSTER="kubeconfig", LOCKFLIGHT_CLUSTER="kubeconfig"
    )
    assert hint.endswith(f"make {target} CLUSTER=kubeconfig")
    assert choice == "uses embedded nothing"


@pytest.mark.parametrize("target", ["demo", "test"])
@pytest.mark.parametrize("argument", ["CLUSTER=kubeconfig", "LOCKFLIGHT_CLUSTER=kubeconfig", "KUBECONFIG={}"])
def test_a_chosen_context_is_printed_first(target, argument, kubeconfig):
    first, choice = make(target, argument.format(kubeconfig), KUBECONFIG=kubeconfig)
    assert "context bank-production" in first
    assert choice == f"uses kubeconfig {kubeconfig}"


@pytest.mark.parametrize("argument", ["KIND=1", "CLUSTER=kind"])
def test_kind_can_be_chosen(argument):
    assert make("test", argument) == ["uses kind nothing"]


@pytest.mark.parametrize("target", ["test", "test-core", "test-slow"])
def test_only_tests_that_opted_in_run_on_kind(target):
    assert "-m 'real_pods'" in make("--dry-run", target, "KIND=1")[-1]


def test_an_unknown_cluster_is_refused():
    (message,) = make("demo", "CLUSTER=production")
    assert "use embedded, kubeconfig, or kind" in message


def test_helms_variables_do_not_lead_past_the_embedded_cluster(tmp_path, monkeypatch):
    names = {"HELM_KUBEAPISERVER", "HELM_KUBETOKEN", "HELM_KUBECONTEXT"}
    for name in names:
        monkeypatch.setenv(name, "bank-production")
    assert names.isdisjoint(Access(Layout(tmp_path), tmp_path, "https://127.0.0.1", tmp_path).env)
