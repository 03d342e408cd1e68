"""Collects the signed documents, such as provenance, on which deployments have relied, for an evidence pack."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

from lockflight.api.signatures import is_sbom
from lockflight.insight.supply_chain.deployments import Deployment
from lockflight.memory import MIB
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.artifacts.facts import document_path
from lockflight.policy.supply_chain.artifacts.listing import reference_of
from lockflight.ports.audit import Archive, read_document
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.ports.signatures import ArtifactSignatures

MAX_BYTES: Final = 256 * MIB
"""The limit for all documents of a pack together: half of what ``audit verify-pack`` reads."""

OpenRegistries = Callable[[Collection[str]], ArtifactSignatures]
"""Opens a client for registries, given the hosts that it may ask."""


@dataclass(frozen=True, slots=True)
class _Wanted:
    stack: str
    digest: str
    reference: str

    @property
    def host(self) -> str:
        return self.reference.removeprefix("oci://").partition("/")[0]


@dataclass(slots=True)
class Documents:
    """The documents that were found and those that are missing, by their file names in the pack."""

    found: dict[str, bytes] = field(default_factory=dict)
    missing: dict[str, str] = field(default_factory=dict)
    """With the cause."""


async def collect_documents(
    deployments: Iterable[Deployment], archive: Archive | None, open_registries: OpenRegistries | None
) -> Documents:
    """Read each document from the archive, or else from its registry. Raises PortError if the archive fails."""
    signatures = [(d.first.record.spec.stack, a, s) for d in deployments for a in d.artifacts for s in a.signatures]
    # If not all fit, SBOMs are left out: they are the largest, and prove the least.
    signatures.sort(key=lambda each: is_sbom(each[2].predicate_type))
    wanted = {
        document_path(stack, each.document): _Wanted(stack, each.document, reference_of(artifact, each.platform))
        for stack, artifact, each in signatures
    }
    registries = _Registries(open_registries({w.host for w in wanted.values()}) if open_registries and wanted else None)
    documents, size = Documents(), 0
    for path, each in wanted.items():
        if size >= MAX_BYTES:
            documents.missing[path] = f"a pack takes {MAX_BYTES // MIB} MiB: choose a shorter period or one stack"
            continue
        archived = await read_document(archive, each.stack, each.digest) if archive else None
        content = archived or await registries.read(each)
        if isinstance(content, str):
            documents.missing[path] = content
        else:
            documents.found[path], size = content, size + len(content)
    return documents


class _Registries:
    """Reads documents from registries. It remembers the last answer, and the hosts that give none."""

    def __init__(self, signatures: ArtifactSignatures | None) -> None:
        self._signatures = signatures
        self._silent: dict[str, str] = {}
        self._last: tuple[str, dict[str, bytes]] = "", {}

    async def read(self, wanted: _Wanted) -> bytes | str:
        """The document, or why it is missing."""
        if self._signatures is None:
            return "only the command line reads the archive and the registries"
        if wanted.host in self._silent:
            return self._silent[wanted.host]
        if self._last[0] != wanted.reference:
            try:
                answer = await self._signatures.find(wanted.reference)
            except PortError as error:
                problem = f"{error}; log in with docker login {wanted.host}"
                self._silent |= {wanted.host: problem} if isinstance(error, UnreachableError) else {}
                return problem
            self._last = wanted.reference, {content_digest(each): each for each in answer.documents}
        return self._last[1].get(wanted.digest) or f"{wanted.reference} no longer has it"
