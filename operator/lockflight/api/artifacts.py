"""Who has to sign the charts and images of a plan, what the operator found about them, and what a start relied on."""

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import Field

from lockflight.api.common import SET, Cel, Digest, Image, Label, ObjectName, Schema, rules, validations
from lockflight.api.signatures import VerifiedSignature

MAX_RULES: Final = 32
"""Of an environment and its baseline together."""
MAX_SIGNATURES: Final = 16
"""For one chart or image."""
MAX_PLATFORMS: Final = 32
MAX_ARTIFACTS: Final = 2048
"""The limit in bytes is reached earlier: see policy.supply_chain.artifacts.facts."""
MAX_NOTE: Final = 512

_HOST: Final = "(localhost|[A-Za-z0-9-]+([.][A-Za-z0-9-]+)+|[A-Za-z0-9.-]+:[0-9]+)"
_PATTERN: Final = f"^([*]|(oci://)?{_HOST}(/[a-z0-9][a-z0-9._-]*)*/([*]|[a-z0-9][a-z0-9._-]*))$"


class ArtifactRule(Schema):
    """What has to be signed for some charts and images, and by whom."""

    model_config = rules(
        Cel(
            "!has(self.signature) || self.signature || (has(self.provenance) && self.provenance)",
            "without a signature, provenance has to vouch: set provenance to true, or remove signature",
            "signature",
        )
    )

    match: Annotated[
        str,
        Field(
            max_length=256,
            json_schema_extra=validations(
                Cel(
                    f"self.matches('{_PATTERN}')",
                    "match must be REGISTRY/REPOSITORY, REGISTRY/PATH/*, or *, without a tag: such as "
                    "docker.io/library/nginx or registry.example/payments/*",
                )
            ),
        ),
    ] = Field(
        description="A repository with its registry; PATH/* for all below a path; or * for all. An image from a "
        "mirror has its original name."
    )
    signers: Annotated[tuple[Label, ...], Field(min_length=1, max_length=16, json_schema_extra=SET)] = Field(
        description="Names of keys and identities in entry.trust. Any of them may sign."
    )
    signature: bool | None = Field(
        None, description="false: provenance needs no separate signature, as with GitHub's attestations. Default true."
    )
    provenance: bool | None = Field(
        None, description="true: signed SLSA provenance has to name the release's repository and commit."
    )
    sbom: bool | None = Field(None, description="true: a signed SBOM in the format CycloneDX or SPDX is required.")


class Statement(StrEnum):
    """What can be signed about a chart or image, as ``types`` of a signer names it."""

    SIGNATURE = "signature"
    PROVENANCE = "provenance"
    SBOM = "sbom"

    @property
    def noun(self) -> str:
        """Its name in messages."""
        return "SBOM" if self is Statement.SBOM else self.value


class Artifact(Schema):
    """A chart or an image of a plan."""

    kind: Literal["Chart", "Image"] = Field(description="Chart or Image.")
    name: Image = Field(description="Its repository with the registry, as it is deployed. Without a digest: as named.")
    digest: Digest | None = Field(
        None, description="Digest of its manifest. Absent for a tag, and for a chart in a chart repository."
    )

    def __str__(self) -> str:
        return f"{self.kind.lower()} {self.name}" + (f"@{self.digest[:19]}" if self.digest else "")

    @property
    def artifact(self) -> Artifact:
        """Without the fields of a subclass, to compare it."""
        return Artifact(kind=self.kind, name=self.name, digest=self.digest)


class ArtifactSignature(VerifiedSignature):
    """A valid signature of a trusted signer on a chart or image."""

    root_digest: Digest | None = Field(None, description="With a certificate: digest of the root that vouched for it.")
    platform: Digest | None = Field(None, description="For the SBOM of one platform of an index: that image's digest.")
    signer: Label | None = Field(None, description="In a promotion: the name of the signer in entry.trust.")

    @property
    def origin(self) -> tuple[str | None, str | None]:
        """Repository and commit of the build. The certificate beats the statement, which the build job writes."""
        return self.repository or self.stated_repository, self.commit or self.stated_commit


_Signatures = Annotated[tuple[ArtifactSignature, ...], Field(max_length=MAX_SIGNATURES)]
_Note = Annotated[str, Field(max_length=MAX_NOTE)]


class ArtifactFacts(Artifact):
    """What the registry has for a chart or image, as verified with the trust of some environments."""

    trust: Digest | None = Field(
        None, description="Digest of entry.trust and its roots. Absent if no signatures were looked for."
    )
    signatures: _Signatures = Field(
        (), description="What its keys and identities have signed: at most 16, which take turns."
    )
    platforms: Annotated[tuple[Digest, ...], Field(max_length=MAX_PLATFORMS)] | None = Field(
        None, description="The images that an index lists; empty if it is no index. Absent if not read."
    )
    ignored: _Note | None = Field(None, description="Why other documents do not count.")
    problem: _Note | None = Field(None, description="Why not everything could be read. There may be more signatures.")


class CheckedArtifact(Artifact):
    """A chart or image of a deployment, with the signatures that met the rules."""

    signatures: _Signatures = Field((), description="The first 16 signatures that counted.")
    repository: Annotated[str, Field(max_length=512)] | None = Field(
        None, description="Repository in the provenance that counted."
    )
    commit: Annotated[str, Field(max_length=64)] | None = Field(None, description="Commit in that provenance.")
    built_for: ObjectName | None = Field(
        None, description="If it was not built again for this release: the earlier release that vouches for the commit."
    )
    problem: Annotated[str, Field(max_length=64)] | None = Field(
        None, description="In a rollback or an emergency: the reason that gate Provenance would have given."
    )
