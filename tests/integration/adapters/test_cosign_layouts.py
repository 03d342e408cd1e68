"""The commands of docs/signatures.md with the real cosign and the embedded registry, with and without referrers."""

import asyncio
import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from aiohttp import ClientSession, web
from aiohttp.test_utils import TestServer
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.adapters.registry_signatures import RegistrySignatures
from lockflight.api.signatures import SIGNATURE, SLSA_V1
from lockflight.devcluster.access import http_status
from lockflight.devcluster.state import free_port
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.trusted_signers import Anchors, fingerprint
from tests.documents import ROOT
from tests.fakes import FakeClock
from tests.waiting import eventually

TOOLS = ROOT / ".tools/bin"
RECIPE = re.findall(r"^\$ cosign (.*)", (ROOT / "docs/signatures.md").read_text(), re.MULTILINE)
SHOP, COMMIT = "https://git.example/shop", "c" * 40


def cosign(folder: Path, *arguments: str) -> None:
    environment = {"HOME": str(folder), "COSIGN_PASSWORD": ""}
    done = subprocess.run([TOOLS / "cosign", *arguments], cwd=folder, env=environment, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()


@pytest.fixture
def host(request: pytest.FixtureRequest) -> Iterator[str]:
    port = free_port()
    options = ["--addr=127.0.0.1", f"--port={port}", "--store-type=mem", f"--api-referrer={request.param}"]
    with subprocess.Popen([TOOLS / "registry", "serve", *options], stderr=subprocess.DEVNULL) as registry:
        try:
            eventually(lambda: http_status(port, "/v2/") == 200, "the registry to answer")
            yield f"127.0.0.1:{port}"
        finally:
            registry.kill()


def front(host: str) -> TestServer:
    """Without referrers, the embedded registry answers 405. cosign only writes their tag after a 404, as from GHCR."""

    async def forward(request: web.Request) -> web.Response:
        url, headers = f"http://{host}{request.path_qs}", request.headers
        async with (
            ClientSession() as session,
            session.request(request.method, url, headers=headers, data=await request.read()) as answer,
        ):
            status = 404 if answer.status == 405 else answer.status
            return web.Response(status=status, headers=answer.headers, body=await answer.read())

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", forward)
    return TestServer(app)


def push(host: str, version: str) -> str:
    """Returns the digest of a new image."""
    index = "application/vnd.oci.image.index.v1+json"
    body = json.dumps({"schemaVersion": 2, "mediaType": index, "manifests": [], "annotations": {"v": version}}).encode()
    urlopen(Request(f"http://{host}/v2/shop/manifests/{version}", body, {"Content-Type": index}, method="PUT")).close()
    return content_digest(body)


def follow_recipe(folder: Path, image: str, key_type: str, layout: str) -> str:
    """Returns the public key."""
    if key_type == "RSA":
        key = rsa.generate_private_key(65537, 2048).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        (folder / "rsa.pem").write_bytes(key)
        cosign(folder, "import-key-pair", "--key=rsa.pem", "--output-key-prefix=cosign")
    else:
        cosign(folder, "generate-key-pair")
    source = {"uri": f"git+{SHOP}@refs/heads/main", "digest": {"gitCommit": COMMIT}}
    definition = {"buildType": "https://ci.example", "externalParameters": {}, "resolvedDependencies": [source]}
    provenance = {"buildDefinition": definition, "runDetails": {"builder": {"id": "https://ci.example"}}}
    (folder / "provenance.json").write_text(json.dumps(provenance))
    (folder / "sbom.json").write_text('{"bomFormat": "CycloneDX"}')
    for command in RECIPE:
        arguments = command.replace('"$IMAGE"', image)
        cosign(folder, *shlex.split(arguments), f"--new-bundle-format={layout == 'cosign 3'}")
    return (folder / "cosign.pub").read_text()


@pytest.mark.parametrize(
    ("host", "layout", "key_type"),
    [(True, "cosign 3", "ECDSA"), (False, "cosign 3", "RSA"), (True, "cosign 2", "RSA"), (False, "cosign 2", "ECDSA")],
    indirect=["host"],
)
async def test_what_cosign_signs_is_found_and_verified(host: str, layout: str, key_type: str, tmp_path: Path) -> None:
    signed, unsigned = push(host, "1"), push(host, "2")
    async with front(host) as server:
        image = f"{server.host}:{server.port}/shop@{signed}"
        key = await asyncio.to_thread(follow_recipe, tmp_path, image, key_type, layout)
    clock, anchors = FakeClock(), Anchors((key,))
    signatures = RegistrySignatures(RegistryClient(clock, Logins(clock, tmp_path / "none"), [host]))

    found = await signatures.find(f"oci://{host}/shop:1@{signed}")
    verified = [
        each for document in found.documents for each in (await signatures.verify(document, signed, anchors)).signatures
    ]
    assert sorted((each.predicate_type, each.stated_repository, each.stated_commit) for each in verified) == [
        ("https://cyclonedx.org/bom", None, None),
        (SIGNATURE, None, None),
        (SLSA_V1, SHOP, COMMIT),
    ]
    assert ({each.key for each in verified}, found.incomplete) == ({fingerprint(key)}, "")
    assert await signatures.find(f"{host}/shop@{signed}") == found

    assert (await signatures.find(f"{host}/shop@{unsigned}")).documents == ()
    for document in found.documents:
        assert (await signatures.verify(document, unsigned, anchors)).problem == "is for another digest"
