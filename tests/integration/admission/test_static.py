"""Policies that the API server loads from files."""

import asyncio
import json
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.kube import KubeAdmission
from lockflight.admission.shipped import FOLDER, installed, policies
from lockflight.api.common import STATIC_SUFFIX
from lockflight.assets import asset
from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.state import private_folder
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.targets.access import selftest
from tests.apiserver import connected
from tests.unit.workflow.deps import make_deps

from . import attacks_pins, attacks_tickets
from .attacks import ATTACKS, Attack
from .attacks_guard import WRITERS, named
from .conftest import CRDS, EXTRA, PEOPLE, VALUES, apply, apply_when_known, await_roles, template
from .world import MERGE_PATCH, POLICIES, ROOT, STACK, TARGET, Caller, RefusedError, World, attempts, documents, entry

pytestmark = [pytest.mark.embedded, pytest.mark.cluster(own=True)]

SHIPPED = asset("manifests/policies-static")
ONE_OF_EACH = tuple({attack.policy: attack for attack in ATTACKS if attack.who != "robot"}.values())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """An API server with the policies from files."""
    state = private_folder(tmp_path_factory.mktemp("static") / "cluster")
    (state / "admission.yaml").write_text((SHIPPED / "admission.yaml").read_text().replace(FOLDER, str(SHIPPED)))
    started = Cluster.up(state, people=PEOPLE)
    try:
        yield started
        started.check()
    finally:
        started.down()


@pytest.fixture(scope="module")
def guarded(cluster: Cluster) -> World:
    """A stack on this API server, whose API does not show the policies."""
    apply(cluster, "\n---\n".join(path.read_text() for path in sorted(CRDS.glob("*.yaml"))))
    apply(cluster, attacks_pins.CRDS)
    connected(cluster.kubeconfig()).wait_for_crds()
    annotations = {WRITERS: "user:lockflight-dev-admin create serviceaccounts/token"}
    root = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": ROOT, "annotations": annotations}}
    apply(cluster, json.dumps(root))
    parts = [f"--show-only=templates/{name}.yaml" for name in ("access", "rbac", "roles", "serviceaccount")]
    apply(cluster, template(cluster, "lockflight", *parts))
    await_roles(cluster)
    apply_when_known(cluster, template(cluster, "lockflight-stack", values=VALUES))
    apply(cluster, EXTRA + "---" + attacks_pins.RIGHTS)
    apply(cluster, attacks_tickets.RIGHTS)
    cluster.kubectl("annotate", "namespace", TARGET, f"{WRITERS}={named(TARGET)}")
    callers = {name: Caller(cluster.kubeconfig(name)) for name in ("admin", *(person.name for person in PEOPLE))}
    for who, account in (("operator", "lockflight"), ("connector", "lockflight-connector")):
        callers[who] = Caller(cluster.service_account_kubeconfig(ROOT, account, cluster.token(ROOT, account)))
    world = World(callers)
    for _ in attempts("jo creates and the operator plans"):
        try:
            world.planned()
        except RefusedError:
            continue
        break
    return world


def test_loaded_policies_equal_the_shipped_ones() -> None:
    for stem, text in policies().items():
        folder = "stamping" if stem.startswith("stamp") else "validating"
        loaded, ours = documents((SHIPPED / folder / stem).read_text()), documents(text)
        for obj in loaded:
            assert obj["metadata"]["name"].endswith(STATIC_SUFFIX)
            assert "paramKind" not in obj["spec"]
            obj["metadata"]["name"] = obj["metadata"]["name"].removesuffix(STATIC_SUFFIX)
            if "policyName" in obj["spec"]:
                obj["spec"]["policyName"] = obj["spec"]["policyName"].removesuffix(STATIC_SUFFIX)
        assert loaded == ours
    folders = {Path(match).name for match in re.findall(r"Dir: (\S+)", (SHIPPED / "admission.yaml").read_text())}
    assert folders == {path.name for path in SHIPPED.iterdir() if path.is_dir()}


def test_approvals_are_stamped_without_policies_in_the_api(guarded: World) -> None:
    for plural in ("validatingadmissionpolicies", "mutatingadmissionpolicies"):
        names = [obj["metadata"]["name"] for obj in guarded.send("admin", "GET", f"{POLICIES}/{plural}")["items"]]
        assert not [name for name in names if name.startswith("lockflight")]
    change = guarded.planned()
    guarded.append_entries("alice", change, entry())
    assert guarded.entries(change)[0]["by"] == "alice"


def test_the_self_test_passes_without_policies_in_the_api(guarded: World, cluster: Cluster) -> None:
    del guarded
    assert _self_test(cluster) == AdmissionStatus()


def test_the_self_test_fails_if_the_operator_needs_other_policies(guarded: World, cluster: Cluster) -> None:
    del guarded
    validating, *others = _self_test(cluster, guard='{"breakGlass": {"group": "oncall"}}').problems
    assert "shows that the API server loaded other policies from files" in validating
    assert [text.split()[0] for text in others] == ["MutatingAdmissionPolicy"]


def _self_test(cluster: Cluster, guard: str = "{}") -> AdmissionStatus:
    """The result of the self-test for the stack, with the operator's token."""
    account = ("lockflight-system", "lockflight")
    kubeconfig = cluster.service_account_kubeconfig(*account, cluster.token(*account))

    async def run() -> AdmissionStatus:
        client = await KubeClient.connect(str(kubeconfig))
        try:
            options = Options(root_namespace=ROOT, policies=partial(installed, guard=guard))
            return await selftest.last_or_first_result(
                make_deps(admission=KubeAdmission(client), options=options), STACK
            )
        finally:
            await client.close()

    return asyncio.run(run())


@pytest.mark.parametrize("attack", ONE_OF_EACH, ids=lambda attack: attack.name)
def test_attacks_are_refused(guarded: World, attack: Attack) -> None:
    with pytest.raises(RefusedError) as refused:
        attack.act(guarded, attack.who)
    assert f"ValidatingAdmissionPolicy 'lockflight-{attack.policy}{STATIC_SUFFIX}'" in refused.value.message


@pytest.mark.parametrize("kind", ["validatingadmissionpolicies", "validatingadmissionpolicybindings"])
def test_system_masters_cannot_delete_or_replace_them(guarded: World, kind: str) -> None:
    name = f"lockflight-status{STATIC_SUFFIX}"
    with pytest.raises(RefusedError, match="not found"):
        guarded.send("admin", "DELETE", f"{POLICIES}/{kind}/{name}")
    policy, binding = documents((SHIPPED / "validating/status.yaml").read_text())
    obj = policy if kind == "validatingadmissionpolicies" else binding
    with pytest.raises(RefusedError, match=re.escape(STATIC_SUFFIX)):
        guarded.send("admin", "POST", f"{POLICIES}/{kind}", obj)
    release = guarded.make("releases", who="jo")
    with pytest.raises(RefusedError, match="in status, people can only write evidence"):
        guarded.send("admin", "PATCH", release.status, {"status": {"observedGeneration": 9}}, MERGE_PATCH)
