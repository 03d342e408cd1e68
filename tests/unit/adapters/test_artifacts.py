"""Pushing artifacts to a registry that asks for tokens, and finding the objects of a tool."""

import base64
import json
from dataclasses import replace
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.adapters.api_client import NotServedError
from lockflight.adapters.artifacts import push_artifact
from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.adapters.tools import AnyTools
from lockflight.api.deployer import CONSENT_ANNOTATION, TARGET_LABEL
from lockflight.policy.common.digests import content_digest
from lockflight.policy.targets.deployers.artifact import build_artifact
from lockflight.ports.errors import GoneError, RefusedError
from tests.fakes import FakeClock
from tests.unit.policy.targets.test_tools import ARGO_CD, FLUX, obj

ARTIFACT = build_artifact(FLUX, [obj("ConfigMap")], {})
LOGIN = base64.b64encode(b"operator:secret").decode()


class Registry:
    def __init__(self):
        self.stored, self.may_push = {}, True

    async def handle(self, request):
        authorization = request.headers.get("Authorization", "")
        if request.path == "/token":
            actions = request.query["scope"].rpartition(":")[2] if self.may_push else "pull"
            return web.json_response({"token": actions if authorization == f"Basic {LOGIN}" else "none"})
        if ("pull" if request.method == "HEAD" else "push") not in authorization:
            challenge = {"WWW-Authenticate": 'Bearer realm="/token",service="test"'}
            return web.json_response({"errors": [{"message": "read only"}]}, status=401, headers=challenge)
        if request.method == "HEAD":
            return web.Response(status=200 if request.path.rpartition("/")[2] in self.stored else 404)
        if request.method == "POST":
            return web.Response(status=202, headers={"Location": "/upload?state=a%3D"})
        content = await request.read()
        is_blob = request.raw_path == f"/upload?state=a%3D&digest={content_digest(content)}"
        self.stored[content_digest(content)] = "blob" if is_blob else request.path
        return web.Response(status=201)


@pytest.fixture
async def pushing(tmp_path):
    registry, app = Registry(), web.Application()
    app.router.add_route("*", "/{path:.*}", registry.handle)
    async with TestServer(app) as server:
        host, clock = f"{server.host}:{server.port}", FakeClock()
        (tmp_path / "logins").write_text(json.dumps({"auths": {host: {"auth": LOGIN}}}))
        client = RegistryClient(clock, Logins(clock, tmp_path / "logins"), [host])
        yield registry, lambda: push_artifact(client, f"oci://{host}/team/deployments", ARTIFACT)


async def test_only_what_is_missing_is_uploaded(pushing):
    registry, push = pushing
    await push()
    tag = f"/v2/team/deployments/manifests/lockflight-{ARTIFACT.digest[7:]}"
    complete = {content_digest(ARTIFACT.config): "blob", content_digest(ARTIFACT.layer): "blob", ARTIFACT.digest: tag}
    assert registry.stored == complete
    del registry.stored[content_digest(ARTIFACT.layer)]
    await push()
    assert registry.stored == complete
    registry.may_push = False
    await push()


async def test_a_refusal_names_the_cause_and_what_is_needed(pushing):
    registry, push = pushing
    registry.may_push = False
    with pytest.raises(RefusedError, match=r"to team/deployments \(HTTP 401; read only\): .* a login that may push"):
        await push()


def _served(api_version, *plurals):
    group = {"name": api_version.partition("/")[0], "versions": [{"groupVersion": api_version}]}
    return {"/apis": {"groups": [group]}, f"/apis/{api_version}": {"resources": [{"name": name} for name in plurals]}}


_ARGO_CD_3_0 = {
    "/apis/argoproj.io/v1alpha1/namespaces/cd/applications": {"items": []},
    "/openapi/v3/apis/argoproj.io/v1alpha1": {"components": {"schemas": {"io.argoproj.v1alpha1.Application": {}}}},
}


@pytest.mark.parametrize(
    ("site", "answers", "error", "reason"),
    [
        (ARGO_CD, _served("argoproj.io/v1alpha1", "rollouts"), RefusedError, "ToolNotInstalled"),
        (ARGO_CD, _served("argoproj.io/v1alpha1", "applications"), RefusedError, "ToolUnreadable"),
        (ARGO_CD, _ARGO_CD_3_0, NotServedError, "ToolTooOld"),
        (FLUX, _served("kustomize.toolkit.fluxcd.io/v1beta2", "kustomizations"), NotServedError, "ToolTooOld"),
    ],
)
async def test_a_tool_that_cannot_be_used(site, answers, error, reason):
    async def get(path, *_, **__):
        if path not in answers:
            raise error(path)
        return answers[path]

    tools = AnyTools(SimpleNamespace(client=SimpleNamespace(get=get)), None, None, FakeClock())
    assert (await tools.observe(site)).reason == reason


@pytest.mark.parametrize(
    ("target", "consent", "searches"),
    [("shop", ARGO_CD.consent, False), ("other", ARGO_CD.consent, True), ("shop", "other", True), (None, None, True)],
)
async def test_an_object_whose_name_is_known_is_only_searched_for_if_it_no_longer_fits(target, consent, searches):
    def named(name, target, consent):
        return {
            "metadata": {"name": name, "labels": {TARGET_LABEL: target}, "annotations": {CONSENT_ANNOTATION: consent}}
        }

    async def get(path, *_, **__):
        if path.endswith("/applications"):
            return {"items": [named("new", "shop", ARGO_CD.consent)]}
        if path.endswith("/applications/known") and target:
            return named("known", target, consent)
        raise GoneError(path)

    tools = AnyTools(SimpleNamespace(client=SimpleNamespace(get=get)), None, None, FakeClock())
    assert (await tools.observe(replace(ARGO_CD, name="known"))).name == ("new" if searches else "known")
