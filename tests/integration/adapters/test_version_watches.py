"""Watches of a real API server confirm what a deployer has read, and nothing that has changed or is in doubt."""

import asyncio
from contextlib import closing, suppress
from datetime import timedelta

import pytest
import yaml
from yarl import URL

from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.helm_storage import HelmStorage
from lockflight.adapters.target import LiveObjects
from lockflight.adapters.version_watches import VersionWatches
from lockflight.policy.plans.model import Ref, deployer_user
from lockflight.ports.errors import RefusedError
from tests.fakes.clock import FakeClock
from tests.real import new_namespace
from tests.waiting import MAX_WAIT

SETTINGS, ABSENT = Ref("v1", "ConfigMap", "settings"), Ref("v1", "ConfigMap", "absent")


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
async def watches(clock):
    with closing(VersionWatches(clock)) as made:
        yield made


@pytest.fixture
def namespace(cluster):
    name = new_namespace(cluster)
    cluster.kubectl("-n", name, "create", "configmap", "settings")
    return name


async def read(watches, client, namespace, *refs):
    reads = watches.new_reads()
    with reads.recording():
        await LiveObjects(client).read(namespace, refs or [SETTINGS], pods=False)
    return reads


async def becomes(reads, *, current):
    async with asyncio.timeout(MAX_WAIT):
        while await reads.are_current() is not current:  # noqa: ASYNC110 - a watch announces nothing
            await asyncio.sleep(0.01)
    return reads


async def confirmed(*arguments):
    reads = await read(*arguments)
    await reads.watch()
    return await becomes(reads, current=True)


@pytest.mark.parametrize(
    ("refs", "change"),
    [
        ([SETTINGS], "label configmap settings by=hand"),
        ([SETTINGS], "delete configmap settings"),
        ([ABSENT], "create configmap absent"),
        ([SETTINGS, ABSENT], "create configmap absent"),
    ],
)
async def test_a_change_ends_it_until_the_objects_are_read_again(cluster, watches, client, namespace, refs, change):
    reads = await confirmed(watches, client, namespace, *refs)

    cluster.kubectl("-n", namespace, *change.split())

    await confirmed(watches, client, namespace, *refs)
    assert not await reads.are_current()


async def test_a_change_before_the_watch_counts_and_one_of_another_object_does_not(cluster, watches, client, namespace):
    unchanged, changed = await read(watches, client, namespace), await read(watches, client, namespace, ABSENT)
    cluster.kubectl("-n", namespace, "create", "configmap", "absent")

    await unchanged.watch()
    await changed.watch()

    await confirmed(watches, client, namespace, SETTINGS, ABSENT)
    assert (await unchanged.are_current(), await changed.are_current()) == (True, False)


async def test_an_empty_list_of_helm_revisions_is_followed(cluster, watches, client, namespace):
    reads = watches.new_reads()
    with reads.recording():
        await HelmStorage(client).list(namespace)
    cluster.kubectl("-n", namespace, "create", "secret", "generic", "revision")
    await reads.watch()
    await becomes(reads, current=True)

    cluster.kubectl("-n", namespace, "label", "secret", "revision", "owner=helm")

    await becomes(reads, current=False)


async def test_a_silent_watch_confirms_nothing_and_an_old_one_is_replaced(cluster, watches, client, namespace, clock):
    reads = await confirmed(watches, client, namespace)
    clock.advance(timedelta(seconds=60))
    await becomes(reads, current=True)
    clock.advance(timedelta(seconds=70))
    assert not await reads.are_current()
    cluster.kubectl("-n", namespace, "create", "configmap", "news")
    await becomes(reads, current=True)

    clock.advance(timedelta(minutes=75))

    await confirmed(watches, client, namespace)
    assert not await reads.are_current()


async def test_a_repeated_bookmark_is_no_sign_of_life_and_an_error_ends_the_watch(watches, client, namespace, clock):
    reads = await confirmed(watches, client, namespace)
    (watch,) = watches._watches.values()
    for version, is_current in ((7, True), (7, False), (8, True)):
        clock.advance(timedelta(seconds=70))
        assert watch.on_line(b'{"type": "BOOKMARK", "object": {"metadata": {"resourceVersion": "%d"}}}' % version)
        await becomes(reads, current=is_current)

    assert not watch.on_line(b'{"type": "ERROR", "object": {"kind": "Status", "metadata": {}, "code": 410}}')


async def test_watches_end_with_the_credentials_of_their_client(cluster, watches, client, namespace):
    reads = await confirmed(watches, client, namespace)

    await client.log_in_again(str(cluster.kubeconfig()))

    assert not await reads.are_current()


async def test_no_watch_confirms_a_dry_run(watches, client, namespace):
    reads, manifest = await read(watches, client, namespace), {"apiVersion": "v1", "kind": "ConfigMap"}
    with reads.recording():
        await LiveObjects(client).reapplied(namespace, manifest | {"metadata": {"name": "settings"}})
    await reads.watch()

    await confirmed(watches, client, namespace)
    assert not await reads.are_current()


async def test_a_watch_has_only_the_rights_of_the_deployer(cluster, watches, client, namespace):
    closed = new_namespace(cluster, deploys=False)
    refused = await read(watches, client, namespace)
    with refused.recording(), pytest.raises(RefusedError):
        await LiveObjects(client).read(closed, [SETTINGS], pods=False)
    cluster.kubectl("-n", closed, "create", "role", "get", "--verb=get", "--resource=configmaps")
    cluster.kubectl("-n", closed, "create", "rolebinding", "get", "--role=get", f"--user={deployer_user(closed)}")
    cluster.kubectl("-n", closed, "create", "configmap", "settings")
    unwatched = await read(watches, client, closed)

    await refused.watch()
    await unwatched.watch()

    await confirmed(watches, client, namespace)
    assert (await refused.are_current(), await unwatched.are_current()) == (False, False)


async def test_it_works_with_the_token_and_the_ca_file_of_a_pod(cluster, watches, namespace, tmp_path, monkeypatch):
    name, user = f"{namespace}-operator", f"--resource-name={deployer_user(namespace)}"
    cluster.kubectl("-n", namespace, "create", "serviceaccount", name)
    cluster.kubectl("create", "clusterrole", name, "--verb=impersonate", "--resource=users", user)
    cluster.kubectl(
        "create", "clusterrolebinding", name, f"--clusterrole={name}", f"--serviceaccount={namespace}:{name}"
    )
    (tmp_path / "ca.crt").write_bytes(cluster.ca.read_bytes())
    (tmp_path / "token").write_text(cluster.token(namespace, name, "1h"))
    monkeypatch.setattr("lockflight.adapters.kubeconfig_files.SERVICE_ACCOUNT", tmp_path)
    monkeypatch.delenv("KUBECONFIG", raising=False)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", URL(cluster.server).host)
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(URL(cluster.server).port))
    in_pod = await KubeClient.connect()
    try:
        await confirmed(watches, in_pod, namespace)
    finally:
        await in_pod.close()
        cluster.kubectl("delete", "clusterrole,clusterrolebinding", name)


class Firewall:
    """Relays connections to the API server, and can forget them without telling anybody."""

    def __init__(self, server):
        self.server, self.writers, self.forgotten = URL(server), [], set()

    async def relay(self, reader, writer):
        answers, requests = await asyncio.open_connection(self.server.host, self.server.port)
        self.writers += (writer, requests)
        await asyncio.gather(self._copy(reader, requests), self._copy(answers, writer))

    async def _copy(self, reader, writer):
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(65_536):
                if writer not in self.forgotten:
                    writer.write(data)

    def forget(self):
        self.forgotten.update(self.writers)

    def reset(self):
        for writer in self.writers:
            writer.close()


@pytest.fixture
async def firewall(cluster, tmp_path):
    made = Firewall(cluster.server)
    with closing(await asyncio.start_server(made.relay, "127.0.0.1")) as server:
        kubeconfig = yaml.safe_load(cluster.kubeconfig().read_text())
        kubeconfig["clusters"][0]["cluster"]["server"] = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        (tmp_path / "kubeconfig").write_text(yaml.safe_dump(kubeconfig))
        made.client = await KubeClient.connect(str(tmp_path / "kubeconfig"))
        yield made
        await made.client.close()
        made.reset()


@pytest.mark.parametrize("fault", [Firewall.forget, Firewall.reset])
async def test_a_broken_connection_is_noticed_at_the_next_turn(watches, firewall, namespace, clock, fault):
    reads, later = await confirmed(watches, firewall.client, namespace), await read(watches, firewall.client, namespace)

    fault(firewall)
    clock.advance(timedelta(seconds=2))

    assert not await reads.are_current()
    clock.advance(timedelta(minutes=10))
    await later.watch()
    await becomes(later, current=True)


async def test_a_hundred_watches_share_a_connection(watches, firewall, namespace):
    reads, path = watches.new_reads(), f"/api/v1/namespaces/{namespace}/configmaps"
    with reads.recording():
        for number in range(110):
            query = {"labelSelector": f"number!={number}", "fieldSelector": "metadata.name=settings"}
            await firewall.client.get(path, query, impersonate=deployer_user(namespace))
    before = len(firewall.writers) // 2

    await reads.watch()

    await becomes(reads, current=True)
    assert len(firewall.writers) // 2 == before + 2
