"""Reads and updates ``status.artifacts`` of a Release: the verified signatures that registries have for its artifacts.

An artifact is a chart or an image. Its facts are stored for each "trust", the set of keys and identities that an
environment accepts. The signed documents themselves go into the archive.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain, zip_longest
from typing import Final

from lockflight.api.artifacts import MAX_SIGNATURES, Artifact, ArtifactFacts, ArtifactSignature, Statement
from lockflight.api.common import Schema
from lockflight.api.environment_rules import Trust
from lockflight.api.release import Release
from lockflight.api.signatures import PROVENANCE_TYPES, SIGNATURE, VerifiedSignature, is_sbom
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.trusted_signers import anchors_of

MAX_FACTS_BYTES: Final = 256 * 1024
"""Enough for more than a hundred images with a signature, provenance, and an SBOM each."""
MAX_RELEASE_BYTES: Final = 1024 * 1024
"""etcd takes 1.5 MiB, and the rest of the status has to be able to grow."""


def statement_of(signature: VerifiedSignature) -> Statement | None:
    """Return what was signed; None for any other attestation, such as a scan."""
    if signature.predicate_type == SIGNATURE:
        return Statement.SIGNATURE
    if signature.predicate_type in PROVENANCE_TYPES:
        return Statement.PROVENANCE
    return Statement.SBOM if is_sbom(signature.predicate_type) else None


def root_digests(trust: Trust, named_roots: Mapping[str, str]) -> Mapping[str, str]:
    """Return the digest of each root of ``trust`` by its name, which stays when the root is replaced."""
    return {name: content_digest(root.encode()) for name, root in anchors_of([trust], named_roots).roots.items()}


def trust_digest(trust: Trust, named_roots: Mapping[str, str]) -> str:
    """Return a digest that changes with the signers and the content of their roots."""
    roots = sorted(root_digests(trust, named_roots).items())
    return content_digest(f"{trust.model_dump_json(exclude_none=True)}{roots}".encode())


def facts_about(release: Release, artifact: Artifact) -> tuple[ArtifactFacts, ...]:
    """Return the stored facts about the artifact, for all trusts with which it was checked."""
    rows = release.status.artifacts or ()
    return tuple(each for each in rows if each.digest == artifact.digest and each.artifact == artifact)


def platform_digests(release: Release, digest: str) -> tuple[str, ...] | None:
    """Return the images that an index lists: empty if it is no index, and None if that is not known yet."""
    rows = release.status.artifacts or ()
    return next((each.platforms for each in rows if each.digest == digest and each.platforms is not None), None)


def is_full(release: Release) -> bool:
    """Return whether the status may not take more facts."""
    return _size(release.status.artifacts or ()) >= _room(release)


def with_findings(
    release: Release, findings: Iterable[ArtifactFacts], trusts: Collection[str]
) -> tuple[ArtifactFacts, ...]:
    """Return the facts with ``findings``, as far as they fit. ``trusts`` are the digests of those in use.

    Facts for other trusts only go when there is no room, because a key that is still trusted may have made them.
    """
    rows = {(each.artifact, each.trust): each for each in release.status.artifacts or ()}
    room, size = _room(release), _size(rows.values())
    for found in findings:
        if size >= room:
            rows = {key: each for key, each in rows.items() if each.trust is None or each.trust in trusts}
            size = _size(rows.values())
        earlier = rows.get((found.artifact, found.trust))
        size_of_others = size - _size([earlier] if earlier else [])
        if size_of_others < room:
            merged = rows[found.artifact, found.trust] = _merged(found, earlier) if earlier else found
            size = size_of_others + _size([merged])
    return tuple(rows.values())


def _merged(found: ArtifactFacts, earlier: ArtifactFacts) -> ArtifactFacts:
    """Combine new facts with earlier ones. What was verified stays true, also if the registry no longer answers."""
    signatures = distinct_signatures((*found.signatures, *earlier.signatures))
    is_unchanged = set(signatures) == set(earlier.signatures)
    return found.with_fields(
        signatures=earlier.signatures if is_unchanged else signatures,
        platforms=earlier.platforms if found.platforms is None else found.platforms,
    )


def distinct_signatures(signatures: Sequence[ArtifactSignature]) -> tuple[ArtifactSignature, ...]:
    """Return the first ones that differ in more than their document: CI may have signed the same many times.

    Signers and types take turns, because each run has another certificate, and its signatures alone may be too many.
    """
    distinct: dict[ArtifactSignature, ArtifactSignature] = {}
    for each in signatures:
        distinct.setdefault(each.with_fields(document="", platform=None), each)
    groups: defaultdict[object, list[ArtifactSignature]] = defaultdict(list)
    for each in distinct.values():
        workflow = (each.subject or "").partition("@")[0]
        groups[each.predicate_type, each.key, each.root_digest, workflow].append(each)
    return tuple(filter(None, chain.from_iterable(zip_longest(*groups.values()))))[:MAX_SIGNATURES]


def _room(release: Release) -> int:
    rest = release.with_fields(status=release.status.with_fields(artifacts=None))
    return min(MAX_FACTS_BYTES, MAX_RELEASE_BYTES - _size([rest]))


def _size(objects: Iterable[Schema]) -> int:
    return sum(len(each.model_dump_json(by_alias=True, exclude_none=True).encode()) for each in objects)


def document_path(stack: str, digest: str) -> str:
    """Return the name of a signed document in the archive."""
    return f"signatures/{stack}/{digest.removeprefix('sha256:')}.json"


def missing_documents_folder(stack: str) -> str:
    """Return the folder with a note for each document that was not in the archive when its deployment's record was."""
    return f"signatures/{stack}/missing/"
