"""Which signers of entry.trust a signature belongs to, and which commit provenance names."""

import json
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from lockflight.api.environment_rules import Trust
from lockflight.api.signatures import SIGNATURE, SLSA_V02, SLSA_V1, VerifiedSignature, is_sbom
from lockflight.policy.releases.evidence import merge_trust
from lockflight.policy.supply_chain.signed_statements import IN_TOTO, read_statement
from lockflight.policy.supply_chain.trusted_signers import anchors_of, fingerprint, signer_names
from tests.signing import ISSUER, about, p256, pem

NOW = datetime(2027, 1, 4, tzinfo=UTC)
DIGEST = "sha256:" + "a" * 64
SHOP, TOOLS, COMMIT = "https://git.example/bank/shop", "https://git.example/bank/tools", "c" * 40
BUILD = f"{TOOLS}/build.yaml"
IDENTITY = {"name": "ci", "root": "github", "issuer": ISSUER, "subject": f"{BUILD}@refs/tags/v*"}


def trusting(**fields: str) -> Trust:
    return Trust.model_validate({"sigstore": {"identities": [IDENTITY | fields]}})


def signature(**facts: str | None) -> VerifiedSignature:
    certificate = {"root": "github", "issuer": ISSUER, "subject": f"{BUILD}@refs/tags/v2.4.0", "repository": SHOP}
    return VerifiedSignature(document=DIGEST, predicate_type=SIGNATURE, **certificate | facts)


@pytest.mark.parametrize(
    ("rule", "facts", "counts"),
    [
        ({}, {}, True),
        ({}, {"root": "public"}, False),
        ({}, {"issuer": f"{ISSUER}/other"}, False),
        ({}, {"subject": f"{BUILD}@refs/heads/v2"}, False),
        ({}, {"subject": f"https://other.example/{BUILD}@refs/tags/v2"}, False),
        ({"subject": f"{TOOLS}/*@refs/heads/main"}, {"subject": f"{BUILD}@refs/heads/main"}, True),
        ({"subject": f"{TOOLS}/*@refs/heads/main"}, {"subject": f"{BUILD}@refs/heads/x@refs/heads/main"}, False),
        ({"subject": "*"}, {}, False),
        ({"subject": "*@bank.example"}, {"subject": "jo@bank.example"}, True),
        ({"subject": "j?[o]@bank.example"}, {"subject": "joo@bank.example"}, False),
        ({"subject": "j?[o]@bank.example"}, {"subject": "j?[o]@bank.example"}, True),
        ({"repository": "https://git.example/Bank/Shop.git/"}, {}, True),
        ({"repository": "https://git.example/bank/*"}, {}, True),
        ({"repository": SHOP}, {"repository": f"{SHOP}-fork"}, False),
        ({"repository": "https://*"}, {"repository": None, "stated_repository": SHOP}, False),
    ],
)
def test_an_identity_needs_its_root_issuer_subject_and_repository(
    rule: dict[str, str], facts: dict[str, str | None], counts: bool
) -> None:
    assert signer_names(signature(**facts), trusting(**rule), NOW) == ({"ci"} if counts else set())


def test_a_key_counts_until_it_expires() -> None:
    key = pem(p256())
    keys = [{"name": "intake", "pem": key, "notAfter": "2027-01-04T00:00:00Z"}, {"name": "other", "pem": pem(p256())}]
    trust = Trust.model_validate({"keys": keys})
    signed = VerifiedSignature(document=DIGEST, predicate_type=SIGNATURE, key=fingerprint(key))
    assert signer_names(signed, trust, NOW - timedelta(seconds=1)) == {"intake"}
    assert not signer_names(signed, trust, NOW)


def test_an_inline_root_vouches_only_for_identities_without_a_named_one() -> None:
    inline = {"name": "old", "issuer": ISSUER, "subject": IDENTITY["subject"]}
    trust = Trust.model_validate({"sigstore": {"trustedRoot": "{}", "identities": [IDENTITY, inline]}})
    anchors = anchors_of([trust], {"unused": "[]"})
    ((name, content),) = anchors.roots.items()
    assert (content, anchors.missing_roots) == ("{}", ("github",))
    assert signer_names(signature(root=name), trust, NOW) == {"old"}


def test_a_stack_cannot_change_the_root_or_repository_of_its_baselines_identity() -> None:
    base, refused = trusting(repository=SHOP), []
    for own in (base, trusting(), trusting(repository=SHOP, root="public")):
        assert merge_trust(own, base, lambda field, *_: refused.append(field)) == base
    assert refused == ["entry.trust.sigstore.identities"] * 2


def git(uri: str, algorithm: str = "gitCommit", commit: str = COMMIT, **more: str) -> dict[str, Any]:
    return {"uri": uri, "digest": {algorithm: commit}, **more}


def v1(*dependencies: Any, build_type: str = "https://builder.example", **parameters: Any) -> tuple[str, Any]:
    definition = {"buildType": build_type, "externalParameters": parameters, "resolvedDependencies": dependencies}
    return SLSA_V1, {"buildDefinition": definition}


def v02(configuration: Any, *materials: Any, build_type: str = "https://builder.example") -> tuple[str, Any]:
    return SLSA_V02, {"buildType": build_type, "invocation": {"configSource": configuration}, "materials": materials}


PIPELINE = git(f"git+{TOOLS}.git", "sha1", "d" * 40, name="pipeline")
BASE_IMAGE = git("oci://registry.example/base", "sha256", "e" * 64)
TEKTON = "https://tekton.dev/chains/v2/slsa"
NAMES_THE_COMMIT = {
    "GitHub": v1(PIPELINE, git(f"git+{SHOP}@refs/tags/a@1"), workflow={"repository": SHOP}),
    "GitLab": v1(git(SHOP, "sha256"), source=SHOP),
    "Cloud Build": v1(PIPELINE, BASE_IMAGE, git(f"git+{SHOP}@main"), buildConfigSource={"repository": f"git+{SHOP}"}),
    "Tekton": v1(PIPELINE, BASE_IMAGE, git(f"git+{SHOP}.git", "sha1", name="inputs/result"), build_type=TEKTON),
    "BuildKit": v1(PIPELINE, configSource=git(f"{SHOP}.git#refs/tags/v1", "sha1")),
    "another builder": v1(BASE_IMAGE, git("https://files.example/a.jar", "sha1", "f" * 40), git(SHOP)),
    "a login": v1(git("git+https://ci:secret@git.example/bank/shop.git@main")),
    "SSH": v1(git("git+ssh://git@git.example:22/bank/shop.git")),
    "short SSH": v1(git("git+git@git.example:bank/shop.git")),
    "generator v0.2": v02(git(f"git+{SHOP}@refs/heads/main", "sha1"), PIPELINE),
    "GitLab v0.2": v02(git(SHOP, "sha256")),
    "Tekton v0.2": v02(PIPELINE, PIPELINE, git(f"git+{SHOP}.git", "sha1"), build_type="tekton.dev/v1/PipelineRun"),
}
NAMES_NONE = {
    "two repositories": v1(PIPELINE, git(SHOP)),
    "two commits": v1(git(SHOP), git(SHOP, commit="d" * 40), source=SHOP),
    "only Tekton's pipeline": v1(PIPELINE, build_type=TEKTON),
    "a short commit": v1(git(SHOP, commit="c" * 7)),
    "junk": v1(None, 7, {"uri": [], "digest": "x"}, workflow=[], source={"uri": 1}),
    "another type": ("https://scanner.example/v1", v1(git(SHOP))[1]),
}


@pytest.mark.parametrize("name", [*NAMES_THE_COMMIT, *NAMES_NONE])
def test_provenance_names_a_commit_only_if_it_is_clear(name: str) -> None:
    claim = read_statement(IN_TOTO, json.dumps(about(DIGEST, *(NAMES_THE_COMMIT | NAMES_NONE)[name])).encode())
    assert (claim.repository, claim.commit) == ((None, None) if name in NAMES_NONE else (SHOP, COMMIT))


def test_the_type_of_an_sbom_may_have_a_version() -> None:
    assert all(map(is_sbom, ("https://cyclonedx.org/bom", "https://spdx.dev/Document/v2.3")))
    assert not is_sbom("https://cyclonedx.org/bomb")
