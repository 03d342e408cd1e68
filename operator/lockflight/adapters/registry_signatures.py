"""Implements the ArtifactSignatures port: finds signed documents among referrers, and under the tags of cosign 2."""

import asyncio
import json
import re
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress
from http import HTTPStatus
from typing import Any, Final

from lockflight.adapters.answers import Answer
from lockflight.adapters.cosign_layers import ATTESTATION_LAYER, SIGNATURE_LAYER, layer_document
from lockflight.adapters.registry_client import (
    MAX_MANIFEST_BYTES,
    REFUSALS,
    PageError,
    RegistryClient,
    RegistryConnection,
)
from lockflight.adapters.signed_documents import MALFORMED, verify_document
from lockflight.adapters.sigstore_verifier import MAX_AT_ONCE
from lockflight.api.schema import map_at
from lockflight.api.signatures import PROVENANCE_TYPES, SIGNATURE, is_sbom
from lockflight.memory.places import Places
from lockflight.policy.common.digests import content_digest
from lockflight.policy.plans.images import ImageName, parse_image
from lockflight.policy.supply_chain.trusted_signers import Anchors
from lockflight.ports.errors import PortError
from lockflight.ports.signatures import SignedDocuments, Verification

MAX_DOCUMENTS: Final = 64
MAX_REFERRERS: Final = 128
"""The manifests that are opened. Referrers of other types do not count."""
MAX_PAGES: Final = 20
MAX_DOCUMENT_BYTES: Final = 16 * 1_048_576
MAX_TOTAL_BYTES: Final = 64 * 1_048_576
_LAYERS_AT_FIRST: Final = 16
"""Of one manifest. An image that builds reproducibly gets more with every run, which must not crowd out other types."""
_SECONDS: Final = 120.0
_MAX_PER_STACK_AND_REGISTRY: Final = 2
_DIGEST: Final = re.compile(r"sha256:[0-9a-f]{64}")
_NEXT_PAGE: Final = re.compile(r'<[^>?]*\?([^>]*)>[^,]*;\s*rel="?next\b')
_CREATED: Final = "org.opencontainers.image.created"
_BUNDLE: Final = "application/vnd.dev.sigstore.bundle"
_LAYER_TYPES: Final = (_BUNDLE, SIGNATURE_LAYER, ATTESTATION_LAYER)
_REFERRER_TYPES: Final = (
    *_LAYER_TYPES,
    "application/vnd.dev.cosign.",
    # Some lists show the type of the manifest's config instead of its own.
    "application/vnd.oci.empty.",
    "application/vnd.oci.image.config.",
)
_NO_REFERRERS_API: Final = (
    HTTPStatus.NOT_FOUND,
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.METHOD_NOT_ALLOWED,
    HTTPStatus.NOT_ACCEPTABLE,
)


class RegistrySignatures:
    """Finds and verifies signatures. It caches nothing, because signatures may be added at any time."""

    def __init__(self, client: RegistryClient) -> None:
        self._client = client
        self._places: defaultdict[str, Places] = defaultdict(lambda: Places(_MAX_PER_STACK_AND_REGISTRY))
        self._verifying = Places(1, size=MAX_AT_ONCE)

    async def find(self, reference: str) -> SignedDocuments:
        """See ports.ArtifactSignatures."""
        async with self._open(reference) as (repository, digest):
            return await _Search(repository, digest).run()

    async def platforms(self, reference: str) -> tuple[str, ...]:
        """See ports.ArtifactSignatures."""
        async with self._open(reference) as (repository, digest):
            manifest = await repository.artifact(digest)
        # BuildKit lists its own attestations as the platform unknown/unknown.
        unknown = {"architecture": "unknown", "os": "unknown"}
        return tuple(each["digest"] for each in _descriptors(manifest, "manifests") if each.get("platform") != unknown)

    async def verify(self, document: bytes, digest: str, anchors: Anchors) -> Verification:
        """See ports.ArtifactSignatures."""
        async with self._verifying.taken():
            return await asyncio.to_thread(verify_document, document, digest, anchors)

    @asynccontextmanager
    async def _open(self, reference: str) -> AsyncIterator[tuple[_Repository, str]]:
        name, digest = parse_image(reference.removeprefix("oci://")), reference.rpartition("@")[2]
        if name is None or not _DIGEST.fullmatch(digest):
            msg = f"{reference[:400]} is not a digest in a registry, so it cannot have signatures"
            raise PortError(msg)
        login = await self._client.logins.for_registry(name.registry, name.repository, any_port=True)
        place = self._places[name.registry].taken()
        async with place, self._client.connect(name.registry, login, _SECONDS) as connection:
            yield _Repository(self._client, connection, name, login.advice), digest


class _Repository:
    """Reads one repository. Only "not found" means that something is absent; any other failure raises PortError."""

    def __init__(
        self, client: RegistryClient, connection: RegistryConnection, name: ImageName, login_advice: str
    ) -> None:
        self._client = client
        self._connection = connection
        self._name = name
        self._login_advice = login_advice

    def __str__(self) -> str:
        return f"{self._name.registry}/{self._name.repository}"

    async def get(
        self, what: str, limit: int = MAX_MANIFEST_BYTES, absent: tuple[int, ...] = (HTTPStatus.NOT_FOUND,)
    ) -> Answer | None:
        """None if the answer's status is one of ``absent``."""
        api = self._client.registry_url(self._name.registry)
        answer = await self._connection.ask_registry("GET", api, self._name.repository, what, limit)
        if answer.status == HTTPStatus.OK:
            return answer
        if answer.status in absent:
            return None
        if answer.status in REFUSALS:
            self._client.logins.refused(self._name.registry)
            msg = f"the registry refuses access to {self}: {self._login_advice}"
        else:
            msg = f"{self} answers with HTTP {answer.status} for {what[:100]}: check the registry"
        raise PortError(msg)

    async def content(self, kind: str, digest: str, limit: int = MAX_MANIFEST_BYTES) -> bytes | None:
        """One of the ``manifests`` or ``blobs``; None if it is gone, and cut off if it is longer than ``limit``."""
        answer = await self.get(f"{kind}/{digest}", limit)
        if answer is not None and len(answer.body) <= limit and content_digest(answer.body) != digest:
            msg = f"{self} sent other content than {digest}: check the registry, and any proxy before it"
            raise PortError(msg)
        return answer.body if answer is not None else None

    async def artifact(self, digest: str) -> Mapping[str, Any]:
        """The manifest of the chart or image itself."""
        content = await self.content("manifests", digest)
        if content is None:
            msg = f"{self}@{digest} does not exist: push it with its signatures, or {self._login_advice}"
            raise PortError(msg)
        return self.manifest_in(content)

    def manifest_in(self, content: bytes) -> Mapping[str, Any]:
        """A manifest or an index."""
        with suppress(*MALFORMED):
            manifest = json.loads(content) if len(content) <= MAX_MANIFEST_BYTES else {}
            if manifest.keys() & {"schemaVersion", "manifests"}:
                return dict(manifest)
        msg = f"{self} sent something other than a manifest: check the registry, and any proxy before it"
        raise PortError(msg)


class _Search:
    """One search for the documents of a digest."""

    def __init__(self, repository: _Repository, digest: str) -> None:
        self._repository = repository
        self._digest = digest
        self._tag = digest.replace(":", "-")
        self._documents: dict[bytes, None] = {}
        self._older_layers: list[Mapping[str, Any]] = []
        self._layers_read = 0
        self._bytes_read = 0
        self._limit = ""
        self._errors: list[PortError] = []

    async def run(self) -> SignedDocuments:
        """Looks in all layouts: a pipeline may sign in one and attest in another."""
        for suffix in ("sig", "att"):
            with self._place():
                if answer := await self._repository.get(f"manifests/{self._tag}.{suffix}"):
                    await self._read_manifest(answer.body, is_referrer=False)
        referrers = await self._referrers()
        if len(referrers) > MAX_REFERRERS:
            self._limit = f"more than {MAX_REFERRERS} referrers that may be signatures"
        with self._place():
            for referrer in referrers[:MAX_REFERRERS]:
                if content := await self._repository.content("manifests", referrer):
                    await self._read_manifest(content, is_referrer=True)
        with self._place():
            for layer in self._older_layers:
                await self._read_layer(layer)
        if self._errors and not self._documents:
            raise self._errors[0]
        if self._errors:
            return SignedDocuments(tuple(self._documents), f"not everything was read, because {self._errors[0]}")
        if not self._documents and not self._limit:
            # Registries also say "not found" to hide a repository from a wrong login.
            await self._repository.artifact(self._digest)
        artifact = f"{self._repository}@{self._digest}"
        incomplete = f"{artifact} has {self._limit}, so not everything was read: delete what is not needed"
        return SignedDocuments(tuple(self._documents), incomplete if self._limit else "")

    @contextmanager
    def _place(self) -> Iterator[None]:
        """Note an error in the block and go on, because some registries refuse one of the layouts."""
        try:
            yield
        except PortError as error:
            self._errors.append(error)

    async def _referrers(self) -> list[str]:
        """The digests of the referrers that may be signatures."""
        referrers: list[Mapping[str, Any]] = []
        with self._place():
            await self._list_referrers(referrers)
        # Also if the API answers: the tag may be older than the API, or come from another registry.
        with self._place():
            if index := await self._repository.get(f"manifests/{self._tag}"):
                referrers += self._candidates(index)
        referrers.sort(key=lambda each: str(map_at(each, "annotations").get(_CREATED, "")), reverse=True)
        return list(dict.fromkeys(each["digest"] for each in sorted(referrers, key=_claims_other_type)))

    async def _list_referrers(self, referrers: list[Mapping[str, Any]]) -> None:
        """Add those that the API lists, page by page."""
        try:
            page = await self._repository.get(f"referrers/{self._digest}", absent=_NO_REFERRERS_API)
        except PageError as error:
            # The registry has just answered for the tags, so this is its own page for a path that it does not know.
            if error.status not in _NO_REFERRERS_API:
                raise
            page = None
        for _ in range(MAX_PAGES):
            if page is None:
                break
            referrers += self._candidates(page)
            # Only the query is taken, so that the login never follows a link to another address.
            query = _NEXT_PAGE.search(page.headers.get("Link", ""))
            page = await self._repository.get(f"referrers/{self._digest}?{query[1]}", absent=()) if query else None
        if page is not None:
            self._limit = f"more than {MAX_PAGES} pages of referrers"

    def _candidates(self, index: Answer) -> list[Mapping[str, Any]]:
        if len(index.body) > MAX_MANIFEST_BYTES:
            self._limit = f"a list of referrers of more than {MAX_MANIFEST_BYTES >> 20} MiB"
            return []
        return [
            each
            for each in _descriptors(self._repository.manifest_in(index.body), "manifests")
            if not each.get("artifactType") or str(each["artifactType"]).startswith(_REFERRER_TYPES)
        ]

    async def _read_manifest(self, content: bytes, *, is_referrer: bool) -> None:
        if len(content) > MAX_MANIFEST_BYTES:
            self._limit = f"a manifest of more than {MAX_MANIFEST_BYTES >> 20} MiB next to it"
            return
        try:
            manifest = self._repository.manifest_in(content)
        except PortError:
            # A referrer matches its digest, so it is junk, and not a broken answer.
            if is_referrer:
                return
            raise
        # cosign appends, and the latest signature is the most likely to be trusted.
        latest_first = _descriptors(manifest, "layers")[::-1]
        layers = [each for each in latest_first if str(each.get("mediaType")).startswith(_LAYER_TYPES)]
        layers.sort(key=_claims_other_type)
        self._older_layers += layers[_LAYERS_AT_FIRST:]
        for layer in layers[:_LAYERS_AT_FIRST]:
            await self._read_layer(layer)

    async def _read_layer(self, layer: Mapping[str, Any]) -> None:
        size = layer.get("size")
        if limit := self._exceeded_limit(size if isinstance(size, int) else 0):
            self._limit = limit
            return
        content = await self._repository.content("blobs", layer["digest"], MAX_DOCUMENT_BYTES)
        # The size in the manifest may be wrong.
        limit = self._exceeded_limit(len(content or b""))
        self._limit = limit or self._limit
        self._layers_read += 1
        self._bytes_read += len(content or b"")
        if content is None or limit:
            return
        with suppress(*MALFORMED):
            if not layer["mediaType"].startswith(_BUNDLE):
                content = layer_document(layer["mediaType"], layer.get("annotations") or {}, content)
            self._documents[content] = None

    def _exceeded_limit(self, size: int) -> str:
        if self._layers_read >= MAX_DOCUMENTS:
            return f"more than {MAX_DOCUMENTS} signatures and attestations"
        if size > MAX_DOCUMENT_BYTES:
            return f"an attestation of more than {MAX_DOCUMENT_BYTES >> 20} MiB"
        if self._bytes_read + size > MAX_TOTAL_BYTES:
            return f"more than {MAX_TOTAL_BYTES >> 20} MiB of attestations"
        return ""


def _claims_other_type(descriptor: Mapping[str, Any]) -> bool:
    """Whether it claims to be no signature, provenance, or SBOM. Such documents, like scans, are read last."""
    annotations = map_at(descriptor, "annotations")
    claimed = str(annotations.get("dev.sigstore.bundle.predicateType") or annotations.get("predicateType") or SIGNATURE)
    return claimed not in (SIGNATURE, *PROVENANCE_TYPES) and not is_sbom(claimed)


def _descriptors(manifest: Mapping[str, Any], field: str) -> list[Mapping[str, Any]]:
    """The entries of a list in a manifest that have a digest."""
    entries = manifest.get(field)
    if not isinstance(entries, list):
        return []
    return [each for each in entries if isinstance(each, dict) and _DIGEST.fullmatch(str(each.get("digest")))]
