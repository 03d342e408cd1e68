"""A release goes through an operator that has no stored password, only the identity that each cloud gives its pod."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from lockflight.devcluster.external import ClusterLike, open_cluster
from lockflight.devcluster.operator import install, start
from tests import clouds
from tests.clouds import HANG_UP, Response
from tests.e2e.operators import PEOPLE
from tests.e2e.stack import Stack
from tests.waiting import eventually


@pytest.fixture(scope="module")
def hub(tmp_path_factory) -> Iterator[ClusterLike]:
    cluster = open_cluster(tmp_path_factory.mktemp("clouds") / "cluster", people=PEOPLE)
    try:
        yield cluster
    finally:
        cluster.down()


@pytest.fixture(params=["eks", "aks", "gke"])
def cloud(request, hub, tmp_path) -> Iterator[clouds.Cloud]:
    with ExitStack() as running:
        if request.param == "eks":
            cloud = clouds.Aws(tmp_path, hub.registry, running.enter_context(clouds.moto()))
        else:
            cloud = {"aks": clouds.Azure, "gke": clouds.Google}[request.param](tmp_path, hub.registry)
        running.enter_context(cloud).drop_registry_tls()
        yield cloud


def values_for(cloud: clouds.Cloud) -> dict:
    values = {
        "registryCredentials": {"workloadIdentity": [{"host": cloud.registry.host, "cloud": cloud.name}]},
        "settings": {"logLevel": "debug", "planRetrySeconds": 2},
    }
    if isinstance(cloud, clouds.Aws):
        cloud.create_bucket("trail")
        bucket = {"endpoint": cloud.s3.url, "bucket": "trail", "workloadIdentity": True, "lock": "Compliance"}
        values["archive"] = {"kind": "S3", "s3": bucket, "seconds": 1}
    return values


def release_from(registry: str, stack: Stack, version: str) -> str:
    """Chart and image are in the cloud's registry. Any manifest with a tag will do for an image."""
    repository = f"{registry}/{stack.name}/app"
    _, digest = stack.chart(version, image=f"{repository}:{version}")
    name = f"{stack.name}-{version}"
    spec = {
        "application": stack.name,
        "version": version,
        "chart": {"oci": f"oci://{repository}", "version": version, "digest": digest},
        "evidence": [{"type": kind, "result": "Passed"} for kind in ("static-analysis", "unit-tests")],
    }
    stack.create("Release", name, spec)
    return name


def test_a_release_needs_no_password_and_waits_out_an_outage(hub, cloud, tmp_path):
    host = cloud.registry.host
    install(hub, values_for(cloud), sets=[f"settings.plainHttpRegistries={{{host}}}"])
    operator = start(hub, tmp_path / "operator", extra_env={**cloud.environment, "LOCKFLIGHT_CA_BUNDLE": str(cloud.ca)})
    try:
        operator.wait_ready(180)
        stack = Stack(hub, cloud.name.lower(), tmp_path)
        stack.install([{"name": "integration", "tier": "Integration"}])

        cloud.tokens.instead = HANG_UP
        first = release_from(host, stack, "1.0.0")
        down = stack.wait_for_condition("lfrel", first, "Ready", "RegistryUnreachable", words=cloud.tokens.host)
        assert f"no login for {host} (registryCredentials.workloadIdentity)" in down
        cloud.tokens.instead = Response(429, headers={"Retry-After": "1"})
        stack.wait_for_condition("lfrel", first, "Ready", "RegistryUnreachable", words="rate limit")
        cloud.tokens.instead = None
        stack.wait_for_phase(f"{first}-integration", "Succeeded")
        (image,) = stack.status("lfrel", first)["images"]
        assert image["reference"].startswith(f"{host}/{stack.name}/app:1.0.0@sha256:")

        cloud.passwords.clear()
        cloud.registry.instead = Response(429, headers={"Retry-After": "1"})
        second = release_from(host, stack, "1.0.1")
        stack.wait_for_condition("lfrel", second, "Ready", "RegistryUnreachable", words=f"{host} has a rate limit")
        cloud.registry.instead = None
        stack.wait_for_phase(f"{second}-integration", "Succeeded")

        if isinstance(cloud, clouds.Aws):
            stored = f"/trail/records/{stack.name}/"
            eventually(
                lambda: any(each.method == "PUT" and stored in each.path for each in cloud.s3.requests), "the archive"
            )
        shown = hub.kubectl("get", "lockflight,events", "-A", "-o", "json") + operator.log.read_text()
        assert [secret for secret in cloud.secrets if secret in shown] == []
        stack.remove()
    finally:
        operator.stop()
