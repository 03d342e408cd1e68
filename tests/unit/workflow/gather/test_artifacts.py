"""Which documents of an image count, when a registry is asked, and where the facts are written."""

import asyncio
import base64
from typing import Any

from lockflight.api.artifacts import MAX_PLATFORMS, MAX_SIGNATURES, Artifact
from lockflight.api.signatures import SIGNATURE, SLSA_V1
from lockflight.policy.supply_chain.artifacts.listing import planned_artifacts
from lockflight.ports.errors import ConflictError, UnreachableError
from lockflight.ports.signatures import VerifierError
from lockflight.workflow.supply_chain import artifacts
from tests.fakes.signatures import FakeArtifactSignatures
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import NEW, Installation, cases, failing, with_meta

KEY, SECOND_KEY = (
    f"-----BEGIN PUBLIC KEY-----\n{base64.b64encode(name).decode()}\n-----END PUBLIC KEY-----\n"
    for name in (b"a", b"b")
)
SBOM, IMAGE_DIGEST = "https://cyclonedx.org/bom", b.IMAGE.partition("@")[2]
PLATFORMS = tuple(b.digest(f"{number}.") for number in range(MAX_PLATFORMS + 1))
SCAN = {"failOn": "High", "maxAge": "24h"}
IDENTITY = {"name": "ci", "issuer": "https://issuer.example", "subject": "https://ci.example/build"}
TRUST = {
    "keys": [{"name": "build", "pem": KEY}, {"name": "other", "pem": SECOND_KEY}],
    "sigstore": {"identities": [{**IDENTITY, "root": "public"}]},
}


def signed(**rule: Any) -> dict[str, Any]:
    return {"trust": TRUST, "artifacts": [{"match": "registry.example/*", "signers": ["build", "ci"], **rule}]}


class Registry(Installation):
    def __init__(self, entry: Any, release: Any = NEW) -> None:
        self.environment = b.environment(entry=entry)
        super().__init__(b.FIVE[0], self.environment, trust_roots={"public": "{}"})
        self.deps.artifact_signatures = self.registry = FakeArtifactSignatures()
        self.gate_input = b.world(environment=self.environment, release=self.put(release))

    async def look_up(self, kind: str = "Image", *, may_ask: bool = True, **given: Any) -> Any:
        chosen = [each for each in planned_artifacts(self.gate_input) if each.kind == kind]
        return await artifacts.with_artifact_facts(
            self.deps, b.altered(self.gate_input, **given), chosen, may_ask=may_ask
        )

    async def facts(self, kind: str = "Image") -> Any:
        (row,) = (await self.look_up(kind)).release.status.artifacts
        return row

    def written(self) -> Any:
        return self.cluster.raw("Release", b.STACK, NEW.metadata.name)["status"].get("artifacts")


KEYLESS = {"root": "public", "issuer": IDENTITY["issuer"]}


@cases(
    "predicate, signer, ignored",
    {
        "a trusted key": (SIGNATURE, {"pem": KEY}, None),
        "a trusted identity": (SIGNATURE, {**KEYLESS, "subject": IDENTITY["subject"]}, None),
        "a stranger with a certificate": (SIGNATURE, {**KEYLESS, "subject": "https://x.example"}, "not an identity"),
        "an unknown root": (SIGNATURE, {"root": "private"}, "not signed by a trusted"),
        "an unknown type": ("https://x.example/test", {"pem": KEY}, "an attestation of type"),
    },
)
async def test_only_documents_that_count_are_kept_and_archived(predicate: str, signer: Any, ignored: Any) -> None:
    site, kept = Registry(signed()), []

    class Archive:
        async def keep(self, _stack: str, document: bytes, _now: Any) -> None:
            kept.append(document)

    site.deps.documents = Archive()
    document = site.registry.sign(b.IMAGE, predicate, **signer)
    row = await site.facts()
    assert (len(row.signatures), kept, row.problem) == ((0, [], None) if ignored else (1, [document], None))
    assert ignored in row.ignored if ignored else row.ignored is None
    assert all(bool(each.root_digest) == ("root" in signer) for each in row.signatures)


def on_platform(index: int) -> str:
    return f"registry.example/payments@{PLATFORMS[index]}"


@cases(
    "rule, documents, asked, kept",
    {
        "the index has one": ({"sbom": True}, [(b.IMAGE, SBOM)], 1, [None]),
        "the first platform has one": ({"sbom": True}, [(on_platform(0), SBOM)], 2, [PLATFORMS[0]]),
        "the second has one": ({"sbom": True}, [(on_platform(1), SBOM)], 3, [PLATFORMS[1]]),
        "a platform's signature is not that of the index": ({"sbom": True}, [(on_platform(0), SIGNATURE)], 3, []),
        "nor is its provenance": ({"sbom": True}, [(on_platform(0), SLSA_V1)], 3, []),
        "none is required": ({}, [(on_platform(0), SBOM)], 1, []),
    },
)
async def test_platforms_are_asked_only_for_an_sbom(rule: Any, documents: Any, asked: int, kept: Any) -> None:
    entry = signed(**rule)
    entry["artifacts"].append({"match": "other.example/*", "signers": ["build"]})
    for scan in (None, SCAN):
        site = Registry({**entry, "scan": scan})
        site.registry.indexes[IMAGE_DIGEST] = PLATFORMS[:2]
        for reference, predicate in documents:
            site.registry.sign(reference, predicate, pem=KEY)
        row = await site.facts()
        assert (len(site.registry.asked), [each.platform for each in row.signatures]) == (asked, kept)
        assert row.platforms == (PLATFORMS[:2] if scan or asked > 1 else None)


async def test_a_chart_has_no_platforms() -> None:
    assert (await Registry({**signed(sbom=True), "scan": SCAN}).facts("Chart")).platforms is None
    assert (await Registry({"scan": SCAN}).look_up("Chart")).release.status.artifacts is None


@cases("count, fits", {"as many as fit": (MAX_PLATFORMS, True), "one more": (MAX_PLATFORMS + 1, False)})
async def test_a_scan_rule_needs_all_platforms_and_no_signatures(count: int, fits: bool) -> None:
    site = Registry({"scan": SCAN, "trust": TRUST})
    site.registry.indexes[IMAGE_DIGEST] = PLATFORMS[:count]
    row = await site.facts()
    assert (row.platforms, row.problem is None) == (PLATFORMS[:count] if fits else None, fits)
    assert (site.registry.asked, row.trust) == ([], None)


@cases(
    "method, error, words",
    {
        "the registry": ("find", UnreachableError("no answer"), "no answer"),
        "a timeout": ("find", TimeoutError(), "took more than 90 seconds"),
        "the verifier": ("verify", VerifierError("it is not installed"), "not installed"),
        "a fault": ("verify", ValueError("secret"), "an error in Lockflight (ValueError)"),
    },
)
async def test_what_could_not_be_read_is_not_taken_for_unsigned(method: str, error: Any, words: str) -> None:
    site = Registry(signed())
    site.registry.sign(b.IMAGE, pem=KEY)
    setattr(site.registry, method, failing(error))
    assert words in (await site.facts()).problem


async def test_of_too_many_provenances_that_of_the_commit_of_the_release_is_kept() -> None:
    source = {"repository": "https://git.example/payments", "revision": "f" * 40, "branch": "main"}
    site = Registry(signed(provenance=True), b.release(source=source))
    for commit in (*(f"{number:040}" for number in range(MAX_SIGNATURES)), "f" * 40):
        site.registry.sign(b.IMAGE, SLSA_V1, pem=KEY, stated_repository=source["repository"], stated_commit=commit)
    site.registry.sign(b.IMAGE, pem=KEY)
    assert {"f" * 40, None} <= {each.stated_commit for each in (await site.facts()).signatures}


@cases(
    "entry, given",
    {
        "no rules": ({"trust": TRUST}, {}),
        "a rollback": (signed(), {"promotion": b.promotion(action="Rollback")}),
        "no release": (signed(), {"release": None}),
        "no environment": (signed(), {"environment": None}),
        "no effective environment": (signed(), {"effective": None}),
        "right before a start": (signed(), {"may_ask": False}),
    },
)
async def test_no_registry_is_asked(entry: Any, given: dict[str, Any]) -> None:
    site = Registry(entry)
    s = await site.look_up(**given)
    assert (site.registry.asked, site.written(), len(s.observed.unchecked_artifacts)) == ([], None, "may_ask" in given)


@cases(
    "rule, documents, asks_again",
    {
        "everything is there": ({}, [SIGNATURE], False),
        "the signature is missing": ({}, [], True),
        "the SBOM is": ({"sbom": True}, [SIGNATURE], True),
        "the provenance is": ({"provenance": True}, [SIGNATURE], True),
        "it is for another commit": ({"provenance": True}, [SIGNATURE, SLSA_V1], True),
        "the registry did not answer": ({}, None, True),
    },
)
async def test_a_registry_is_asked_again_after_a_pause(rule: Any, documents: Any, asks_again: bool) -> None:
    source = {"repository": "https://git.example/payments", "revision": "f" * 40, "branch": "main"}
    site = Registry(signed(**rule), b.release(source=source))
    site.registry.down = documents is None
    for predicate in documents or ():
        site.registry.sign(b.IMAGE, predicate, pem=KEY, stated_repository=source["repository"], stated_commit="0" * 40)
    for hours, count in ((0, 1), (0, 1), (1, 1 + asks_again)):
        site.clock.advance(b.hours(hours))
        site.gate_input = await site.look_up()
        await asyncio.sleep(0)
        assert (len(site.registry.asked), site.gate_input.observed.unchecked_artifacts) == (count, set())


async def test_an_image_without_a_digest_is_not_looked_up() -> None:
    site = Registry({**signed(), "scan": SCAN})
    await artifacts.with_artifact_facts(
        site.deps, site.gate_input, [Artifact(kind="Image", name="registry.example/a:1")]
    )
    assert site.written() is None


@cases("is_seen", {"the watch has delivered it": (True,), "it has not": (False,)})
async def test_facts_are_never_written_to_another_release_of_the_same_name(is_seen: bool) -> None:
    site = Registry(signed())
    site.cluster.delete("Release", b.STACK, NEW.metadata.name)
    (site.put if is_seen else site.cluster.put)(with_meta(NEW, uid="uid-another"))
    await site.look_up()
    assert site.written() is None


async def test_facts_of_another_release_of_the_same_name_do_not_count() -> None:
    site = Registry(signed())
    await site.look_up()
    other = with_meta(NEW, uid="uid-another")
    assert (await site.look_up(release=other)).release == other
    site.delete(NEW)
    site.clock.advance(b.hours(1))
    assert (await site.look_up()).release == site.gate_input.release


async def test_facts_are_added_to_the_release_as_it_is_now_or_read_again() -> None:
    site = Registry(signed())
    site.cluster.refused["patch", "Release"] = ConflictError("it was modified")
    assert (await site.look_up()).observed.unchecked_artifacts
    await asyncio.sleep(0)
    site.cluster.refused.clear()
    await site.cluster.patch_status("Release", b.STACK, NEW.metadata.name, {"observedGeneration": 7})
    assert (await site.look_up()).release.status.artifacts
    assert site.cluster.raw("Release", b.STACK, NEW.metadata.name)["status"]["observedGeneration"] == 7
    assert ("get", "Release", b.STACK, NEW.metadata.name) in site.cluster.requests


async def test_signatures_are_read_before_there_is_a_promotion() -> None:
    site = Registry(signed())
    site.registry.sign(b.IMAGE, pem=KEY)
    arguments: Any = site.deps, NEW, site.environment, site.gate_input.effective, b.planned()
    assert await artifacts.look_up_ahead(*arguments) == ()
    assert {each.kind: len(each.signatures) for each in artifacts.checked_ahead(*arguments)} == {"Chart": 0, "Image": 1}


async def test_the_platforms_of_an_image_are_read_once() -> None:
    site = Registry({"scan": SCAN})
    site.gate_input = await site.look_up()
    site.registry.down = True
    site.clock.advance(b.hours(1))
    assert (await site.facts()).problem is None
    assert not (await site.look_up(promotion=b.promotion("next"), may_ask=False)).observed.unchecked_artifacts
