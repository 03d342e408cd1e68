"""Finding signed documents in registries that page, fail, or are full of junk."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from lockflight.adapters import registry_signatures
from lockflight.adapters.cosign_layers import ATTESTATION_LAYER, SIGNATURE_LAYER
from lockflight.adapters.logins import Logins
from lockflight.adapters.registry_client import RegistryClient
from lockflight.adapters.registry_signatures import RegistrySignatures
from lockflight.api.signatures import SIGNATURE, SLSA_V1
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.trusted_signers import Anchors
from lockflight.ports.errors import BusyError, PortError
from lockflight.ports.signatures import SignedDocuments
from tests.fakes import FakeClock
from tests.signing import Sigstore, about, simple_signing

BUNDLE = "application/vnd.dev.sigstore.bundle.v0.3+json"
AMD64, BUILDKIT = "sha256:" + "a" * 64, "sha256:" + "b" * 64
PAGE = b"<!DOCTYPE html><html>Sign in</html>"


def listing(field: str, *entries: Any) -> bytes:
    return json.dumps({"schemaVersion": 2, field: entries}).encode()


INDEX = listing(
    "manifests",
    {"digest": AMD64, "platform": {"os": "linux", "architecture": "amd64"}},
    {"digest": BUILDKIT, "platform": {"os": "unknown", "architecture": "unknown"}},
)
IMAGE = content_digest(INDEX)
REFERRERS, TAG = f"referrers/{IMAGE}", f"manifests/{IMAGE.replace(':', '-')}"


class Registry:
    """Serves the repository shop, with one image."""

    signatures: RegistrySignatures
    reference: str

    def __init__(self) -> None:
        self.files = {f"manifests/{IMAGE}": INDEX}
        self.statuses: dict[str, int] = {}
        self.links: dict[str, str] = {}
        self.asked: list[str] = []
        self.token = ""
        """If set, every request needs it."""

    async def handle(self, request: web.Request) -> web.Response:
        path = request.path_qs.removeprefix("/v2/shop/")
        self.asked.append(path)
        if request.path == "/token":
            return web.json_response({"token": self.token})
        if self.token and request.headers.get("Authorization") != f"Bearer {self.token}":
            return web.Response(status=401, headers={"WWW-Authenticate": 'Bearer realm="/token"'})
        if self.token and path == REFERRERS:
            self.token = "renewed"
        headers = {"Link": self.links[path]} if path in self.links else {}
        status = self.statuses.get(path, 200 if path in self.files else 404)
        return web.Response(status=status, body=self.files.get(path, b'{"errors": []}'), headers=headers)

    def store(self, kind: str, content: bytes, **fields: Any) -> dict[str, Any]:
        self.files[f"{kind}/{content_digest(content)}"] = content
        return {"digest": content_digest(content), "size": len(content), **fields}

    def referrer(self, content: bytes, artifact_type: str = BUNDLE, **layer: Any) -> dict[str, Any]:
        manifest = listing("layers", self.store("blobs", content, **{"mediaType": BUNDLE, **layer}))
        return self.store("manifests", manifest, artifactType=artifact_type)

    async def find(self) -> SignedDocuments:
        return await self.signatures.find(self.reference)


@pytest.fixture
async def registry(tmp_path: Path) -> AsyncIterator[Registry]:
    registry, app, clock = Registry(), web.Application(), FakeClock()
    app.router.add_get("/{path:.*}", registry.handle)
    async with TestServer(app) as server:
        host = f"{server.host}:{server.port}"
        registry.signatures = RegistrySignatures(RegistryClient(clock, Logins(clock, tmp_path / "none"), [host]))
        registry.reference = f"{host}/shop@{IMAGE}"
        yield registry


async def test_keyless_documents_of_cosign_2_and_github_are_found_together(registry: Registry) -> None:
    public, github = Sigstore(), Sigstore(has_log=False)
    for suffix, kind, said in (
        ("sig", SIGNATURE_LAYER, simple_signing(IMAGE)),
        ("att", ATTESTATION_LAYER, about(IMAGE, "scan")),
    ):
        content, annotations = public.layer(said)
        layer = registry.store("blobs", content, mediaType=kind, annotations=annotations)
        registry.files[f"{TAG}.{suffix}"] = listing("layers", layer)
    # As GHCR lists them.
    attestation = json.dumps(github.bundle(about(IMAGE, SLSA_V1))).encode()
    registry.files[TAG] = listing("manifests", registry.referrer(attestation, "application/vnd.oci.empty.v1+json"))

    anchors = Anchors(roots={"public": public.trusted_root, "github": github.trusted_root})
    results = [await registry.signatures.verify(each, IMAGE, anchors) for each in (await registry.find()).documents]
    facts = [(each.root, each.predicate_type) for result in results for each in result.signatures]
    assert facts == [("public", SIGNATURE), ("public", "scan"), ("github", SLSA_V1)]


async def test_short_and_empty_pages_are_followed_on_the_same_host(registry: Registry) -> None:
    registry.files[REFERRERS] = listing("manifests", registry.referrer(b"one"))
    registry.links[REFERRERS] = f'<https://other.invalid/v2/shop/{REFERRERS}?last=1>; rel="next"'
    registry.files[f"{REFERRERS}?last=1"] = b'{"schemaVersion": 2, "manifests": null}'
    registry.links[f"{REFERRERS}?last=1"] = '<?last=0>; rel="prev", <?last=2&n=1>; rel=next'
    found = await registry.find()
    assert (found.documents, "HTTP 404" in found.incomplete) == ((b"one",), True)
    registry.files[f"{REFERRERS}?last=2&n=1"] = listing("manifests", registry.referrer(b"two"))
    assert await registry.find() == SignedDocuments((b"one", b"two"))


@pytest.mark.parametrize(("status", "body"), [(404, b"404 page not found"), (404, PAGE), (400, b"{}"), (405, b"")])
async def test_the_tag_stands_in_for_the_referrers_api(registry: Registry, status: int, body: bytes) -> None:
    registry.statuses[REFERRERS], registry.files[REFERRERS] = status, body
    registry.files[TAG] = listing("manifests", registry.referrer(b"one"))
    assert await registry.find() == SignedDocuments((b"one",))


async def test_a_token_is_used_until_it_expires(registry: Registry) -> None:
    registry.token = "first"
    registry.files[REFERRERS] = listing("manifests", registry.referrer(b"one"), registry.referrer(b"two"))
    assert await registry.find() == SignedDocuments((b"one", b"two"))
    assert sum(path.startswith("/token") for path in registry.asked) == 2


async def test_nightly_scans_do_not_crowd_out_a_signature(registry: Registry, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry_signatures, "MAX_DOCUMENTS", 1)
    scan = registry.referrer(b"scan") | {"annotations": {"dev.sigstore.bundle.predicateType": "https://scan.example"}}
    registry.files[REFERRERS] = listing("manifests", scan, registry.referrer(b"signature"))
    assert (await registry.find()).documents == (b"signature",)


async def test_signatures_of_earlier_runs_do_not_crowd_out_attestations(registry: Registry) -> None:
    signatures = [registry.store("blobs", b"run %d" % run, mediaType=BUNDLE) for run in range(70)]
    registry.files[f"{TAG}.sig"] = listing("layers", *signatures)
    registry.files[f"{TAG}.att"] = listing("layers", registry.store("blobs", b"provenance", mediaType=BUNDLE))
    assert {b"run 69", b"run 10", b"provenance"} <= set((await registry.find()).documents)


async def test_the_latest_referrers_are_read_first(registry: Registry, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry_signatures, "MAX_DOCUMENTS", 1)
    referrers = (
        registry.referrer(b"day %d" % day) | {"annotations": {"org.opencontainers.image.created": f"2026-12-0{day}"}}
        for day in (1, 3, 2)
    )
    registry.files[REFERRERS] = listing("manifests", *referrers)
    assert (await registry.find()).documents == (b"day 3",)


async def test_junk_is_skipped(registry: Registry) -> None:
    reports = [registry.referrer(b"%d" % number, "application/pdf") for number in range(200)]
    junk = (
        None,
        {"digest": "../../other/blobs/x"},
        {"digest": AMD64},
        registry.store("manifests", b"[]"),
        registry.store("manifests", listing("layers", 7, {"digest": AMD64, "mediaType": BUNDLE, "size": "x"})),
        registry.referrer(PAGE, "", mediaType="text/html"),
        registry.referrer(b"no annotations", mediaType=SIGNATURE_LAYER),
        registry.referrer(b"no envelope", mediaType=ATTESTATION_LAYER, annotations=[1]),
    )
    registry.files[REFERRERS] = listing("manifests", *reports, *junk, registry.referrer(b"one"))
    assert await registry.find() == SignedDocuments((b"one",))
    assert len(registry.asked) < 20


@pytest.mark.parametrize(
    ("limit", "value", "says"),
    [
        ("MAX_DOCUMENTS", 1, "more than 1 signatures"),
        ("MAX_REFERRERS", 1, "more than 1 referrers"),
        ("MAX_PAGES", 1, "more than 1 pages"),
        ("MAX_DOCUMENT_BYTES", 5, "an attestation of more than"),
        ("MAX_TOTAL_BYTES", 8, "MiB of attestations"),
    ],
)
async def test_a_limit_that_is_reached_is_said(
    registry: Registry, limit: str, value: int, says: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(registry_signatures, limit, value)
    registry.files[REFERRERS] = listing("manifests", registry.referrer(b"one"))
    registry.links[REFERRERS] = '<?page=2>; rel="next"'
    registry.files[f"{REFERRERS}?page=2"] = listing("manifests", registry.referrer(b"longer than it says", size=1))
    found = await registry.find()
    assert (found.documents, says in found.incomplete) == ((b"one",), True)


@pytest.mark.parametrize("place", ["sig", "referrers", "tag", "manifest", "blob"])
@pytest.mark.parametrize(
    ("status", "body"), [(401, b""), (403, b""), (418, b""), (429, b""), (503, b""), (200, PAGE), (200, b'{"a": 1}')]
)
async def test_an_error_never_reads_as_unsigned(registry: Registry, place: str, status: int, body: bytes) -> None:
    referrer = registry.referrer(b"one")
    registry.files[REFERRERS] = listing("manifests", referrer)
    path = {
        "sig": f"{TAG}.sig",
        "referrers": REFERRERS,
        "tag": TAG,
        "manifest": f"manifests/{referrer['digest']}",
        "blob": f"blobs/{content_digest(b'one')}",
    }[place]
    registry.statuses[path], registry.files[path] = status, body
    if place in ("sig", "tag"):
        found = await registry.find()
        assert (found.documents, "not everything was read" in found.incomplete) == ((b"one",), True)
        del registry.files[REFERRERS]
    with pytest.raises(BusyError if status == 429 else PortError):
        await registry.find()


async def test_only_an_image_that_can_be_seen_is_unsigned(registry: Registry) -> None:
    assert await registry.find() == SignedDocuments()
    registry.files.clear()
    with pytest.raises(PortError, match=r"does not exist.*registryCredentials"):
        await registry.find()
    with pytest.raises(PortError, match="is not a digest in a registry"):
        await registry.signatures.find(registry.reference.partition("@")[0])


async def test_the_platforms_of_an_index_leave_out_buildkits_attestations(registry: Registry) -> None:
    assert await registry.signatures.platforms(registry.reference) == (AMD64,)
    plain = registry.store("manifests", listing("layers"))["digest"]
    assert await registry.signatures.platforms(registry.reference.replace(IMAGE, plain)) == ()
