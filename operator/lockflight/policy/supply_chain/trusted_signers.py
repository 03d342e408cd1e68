"""Matches verified signatures against ``entry.trust``, the keys and Sigstore identities that an Environment trusts."""

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from fnmatch import fnmatchcase

from lockflight.api.environment_rules import SignerIdentity, SigstoreTrust, Trust
from lockflight.api.signatures import VerifiedSignature
from lockflight.policy.common.digests import content_digest


@dataclass(frozen=True, slots=True)
class Anchors:
    """The keys and roots that signatures are verified against."""

    keys: tuple[str, ...] = ()
    """Public keys in PEM format."""
    roots: Mapping[str, str] = field(default_factory=dict)
    """The content of trusted_root.json, by the name that ``VerifiedSignature.root`` gets."""
    missing_roots: tuple[str, ...] = ()
    """The roots that identities name, and that the operator's chart lacks."""


def anchors_of(trusts: Iterable[Trust], named_roots: Mapping[str, str]) -> Anchors:
    """Everything that these rules trust. ``named_roots`` is the chart value ``trustRoots``."""
    keys: set[str] = set()
    roots: dict[str, str | None] = {}
    for trust in trusts:
        keys.update(key.pem for key in trust.keys)
        if sigstore := trust.sigstore:
            for identity in sigstore.identities:
                content = named_roots.get(identity.root) if identity.root else sigstore.trusted_root
                roots[root_name(identity, sigstore)] = content
    return Anchors(
        tuple(sorted(keys)),
        {name: content for name, content in roots.items() if content},
        tuple(sorted(name for name, content in roots.items() if not content)),
    )


def fingerprint(pem: str) -> str:
    """The digest of a public key in DER format; empty if the text is damaged."""
    try:
        return content_digest(base64.b64decode("".join(line for line in pem.splitlines() if "-----" not in line)))
    except ValueError:
        return ""


def root_name(identity: SignerIdentity, sigstore: SigstoreTrust) -> str:
    """The root that has to vouch for an identity. An inline root goes by its digest, which no name can equal."""
    return identity.root or content_digest((sigstore.trusted_root or "").encode())


def matching_identities(signature: VerifiedSignature, trust: Trust) -> tuple[SignerIdentity, ...]:
    """The identities in ``trust`` that the signature's certificate belongs to."""
    if (sigstore := trust.sigstore) is None:
        return ()
    return tuple(
        identity
        for identity in sigstore.identities
        if signature.root == root_name(identity, sigstore)
        and signature.issuer == identity.issuer
        and _matches(signature.subject, identity.subject)
        and (identity.repository is None or _is_repository(signature.repository, identity.repository))
    )


def signer_names(signature: VerifiedSignature, trust: Trust, now: datetime) -> frozenset[str]:
    """The names of the keys and identities in ``trust`` that made the signature, and are still trusted."""
    current_keys = (key for key in trust.keys if key.not_after is None or now < key.not_after)
    keys = (key.name for key in current_keys if signature.key == fingerprint(key.pem))
    identities = (identity.name for identity in matching_identities(signature, trust) if identity.name)
    return frozenset((*keys, *identities))


def _is_repository(url: str | None, pattern: str) -> bool:
    """Whether the URL matches the pattern, ignoring case, and the .git of a URL that was copied for cloning."""
    return _matches((url or "").lower(), pattern.lower().rstrip("/").removesuffix(".git"))


def _matches(text: str | None, pattern: str) -> bool:
    """Match with ``*``, which stops at @. Otherwise, a branch x@refs/heads/main would match …/*@refs/heads/main."""
    if not text:
        return False
    parts, patterns = text.split("@"), pattern.replace("[", "[[]").replace("?", "[?]").split("@")
    return len(parts) == len(patterns) and all(map(fnmatchcase, parts, patterns, strict=True))
