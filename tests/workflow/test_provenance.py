"""Gate Provenance in the operator: looking signatures up, waiting for them, and what the audit trail keeps."""

import asyncio
import base64
from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from itertools import count
from typing import Any

import pytest

from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.auditrecord import AuditAction
from lockflight.api.release import Release
from lockflight.api.signatures import SIGNATURE, SLSA_V1
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.artifacts import facts
from lockflight.policy.supply_chain.trusted_signers import fingerprint
from lockflight.ports.audit import DocumentArchive, read_document
from lockflight.ports.errors import TamperedError, UnreachableError
from lockflight.ports.helm import HelmJob, Rendered
from lockflight.ports.signatures import SignedDocuments
from lockflight.workflow.supply_chain import artifacts
from tests.fakes.archive import FakeArchive
from tests.fakes.helm import rendering
from tests.waiting import MAX_WAIT
from tests.workflow.hubs import backed_up_hub
from tests.workflow.plans.test_configuration import FROM_SECRET, store
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.reviews import URL, GitWorld
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.terminal import type_in
from tests.workflow.world import IMAGE, INTEGRATION, PRODUCTION, FakeWorld

REPOSITORY = "https://git.bank.example/bank/payments"
FIRST, SECOND = "1" * 40, "2" * 40
OTHER_IMAGE = "registry.example/other@sha256:" + "b" * 64
SBOM = "https://cyclonedx.org/bom"


def public_key(name: str) -> str:
    """The fake only compares fingerprints."""
    return f"-----BEGIN PUBLIC KEY-----\n{base64.b64encode(name.encode()).decode()}\n-----END PUBLIC KEY-----\n"


KEY = public_key("build")


def entry(pem: str = KEY, **rule: Any) -> dict[str, Any]:
    return {
        "trust": {"keys": [{"name": "build", "pem": pem}]},
        "artifacts": [{"match": "registry.example/*", "signers": ["build"], **rule}],
    }


async def chart_of(world: FakeWorld, release: str) -> str:
    await world.settle()
    return f"registry.example/app@{(await world.status('Release', release))['components'][0]['chartDigest']}"


async def build(world: FakeWorld, version: str = "1.0.0", commit: str = FIRST, **spec: Any) -> str:
    source = {"repository": REPOSITORY, "revision": commit, "branch": "main", "tag": f"v{version}"}
    return await world.release(version, source=source, **spec)


def sign(world: FakeWorld, *references: str, commit: str = FIRST, pem: str = KEY) -> None:
    for reference in references:
        world.artifact_signatures.sign(reference, pem=pem)
        world.artifact_signatures.sign(reference, SLSA_V1, pem=pem, stated_repository=REPOSITORY, stated_commit=commit)


async def signed_release(world: FakeWorld, version: str = "1.0.0", commit: str = FIRST, **spec: Any) -> str:
    release = await build(world, version, commit, **spec)
    sign(world, IMAGE, await chart_of(world, release), commit=commit)
    return release


async def promote(world: FakeWorld, release: str, environment: str = "integration", **spec: Any) -> str:
    promotion = await world.promote(release, environment, **spec)
    await world.settle()
    return promotion


def sealed(world: FakeWorld, index: int = -1) -> dict[str, CheckedArtifact]:
    """The artifacts in a record Applied, by kind."""
    rows = map(CheckedArtifact.model_validate, world.records(AuditAction.APPLIED)[index].spec.facts["artifacts"])
    return {each.kind: each for each in rows}


@pytest.fixture
async def world(fake: FakeWorld) -> FakeWorld:
    await fake.environment("integration", {**INTEGRATION, "entry": entry(provenance=True)})
    return fake


async def test_without_rules_no_registry_is_asked_and_nothing_is_recorded(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    promotion = await promote(fake, await build(fake))

    assert (await fake.phase(promotion), await fake.gate(promotion, "Provenance")) == ("Succeeded", "NotApplicable")
    assert fake.artifact_signatures.asked == []
    assert "artifacts" not in await fake.status("Release", "payments-1.0.0")
    assert "artifacts" not in fake.records(AuditAction.APPLIED)[0].spec.facts


async def test_a_promotion_that_an_earlier_version_left_waiting_goes_on(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    gates = (await fake.status("Promotion", promotion))["gates"]
    await fake.write_status("Promotion", promotion, {"gates": [each for each in gates if each["name"] != "Provenance"]})
    await fake.restart()
    assert await fake.phase(promotion) == "Succeeded"


async def test_what_a_deployment_relied_on_outlives_its_release(world: FakeWorld) -> None:
    archive = FakeArchive()
    world.process.deps.documents = DocumentArchive(archive, timedelta(days=2557))
    world.artifact_signatures.attach(IMAGE, b"junk")
    world.artifact_signatures.sign(IMAGE, pem=public_key("stranger"))
    release = await signed_release(world)
    assert await world.phase(await promote(world, release)) == "Succeeded"
    await world.delete("Release", release)

    image = sealed(world)["Image"]
    assert (f"{image.name}@{image.digest}", image.repository, image.commit) == (IMAGE, REPOSITORY, FIRST)
    assert [(each.predicate_type, each.signer, each.key) for each in image.signatures] == [
        (SIGNATURE, "build", fingerprint(KEY)),
        (SLSA_V1, "build", fingerprint(KEY)),
    ]
    digests = [signature.document for each in sealed(world).values() for signature in each.signatures]
    assert [content_digest(await read_document(archive, "payments", each) or b"") for each in digests] == digests
    assert len(archive.contents) == len(digests) == 4

    archive.contents[facts.document_path("payments", digests[0])] = b"{}"
    with pytest.raises(TamperedError):
        await read_document(archive, "payments", digests[0])


async def test_a_signature_that_cannot_be_archived_counts(world: FakeWorld) -> None:
    archive = FakeArchive()
    archive.problem = UnreachableError("the bucket does not answer")
    world.process.deps.documents = DocumentArchive(archive, timedelta(days=1))
    promotion = await promote(world, await signed_release(world))
    assert await world.phase(promotion) == "Succeeded"


async def test_it_asks_less_and_less_often_until_ci_has_signed(world: FakeWorld) -> None:
    release = await build(world)
    sign(world, await chart_of(world, release))
    promotion = await promote(world, release)
    assert await world.gate(promotion, "Provenance") == "SignatureMissing"
    asked, version = world.artifact_signatures.asked, (await world.raw("Release", release))["metadata"]
    asked.clear()

    for _ in range(20):
        await world.advance(seconds=30)
    assert asked == [IMAGE] * 5
    assert (await world.raw("Release", release))["metadata"] == version

    sign(world, IMAGE)
    await world.advance(minutes=5)
    assert await world.phase(promotion) == "Succeeded"


async def test_plan_and_why_say_only_what_the_operator_has_found(world: FakeWorld) -> None:
    release = await build(world)
    await world.settle()
    plan = await type_in(world, f"lockflight -n payments plan {release} --env integration -o json".split(), "jo")
    assert "not checked: the signatures of the charts and images" in plan

    promotion = await promote(world, release)
    why = await type_in(world, ["lockflight", "-n", "payments", "why", promotion], "jo")
    assert f"cosign sign {IMAGE}" in " ".join(why.split())
    waiting = await world.raw("Promotion", promotion)
    assert {each["who"] for each in waiting["status"]["forecast"]["waitingFor"]} == {"delivery team"}
    await world.advance(minutes=1)
    assert await world.raw("Promotion", promotion) == waiting


async def test_a_second_environment_with_the_same_key_does_not_ask_again(world: FakeWorld) -> None:
    await world.environment("other", {**INTEGRATION, "entry": entry()})
    release = await signed_release(world)
    await promote(world, release)
    world.artifact_signatures.down = True
    await world.restart()
    assert await world.phase(await promote(world, release, "other")) == "Succeeded"


async def test_a_config_release_needs_no_registry(world: FakeWorld) -> None:
    base = await signed_release(world)
    await promote(world, base)
    world.artifact_signatures.down = True
    config = await build(world, "1.0.0+cfg.1", SECOND, name="config", type="Config", basedOn={"name": base})
    assert await world.phase(await promote(world, config)) == "Succeeded"
    assert (sealed(world)["Image"].commit, sealed(world)["Image"].built_for) == (FIRST, None)


async def test_a_key_of_the_same_name_in_another_environment_proves_nothing(world: FakeWorld) -> None:
    other_key = public_key("other")
    await world.environment("other", {**INTEGRATION, "entry": entry(other_key)})
    release = await signed_release(world)
    await promote(world, release)
    promotion = await promote(world, release, "other")
    assert await world.gate(promotion, "Provenance") == "SignatureMissing"

    await world.edit("Environment", "other", entry=entry())
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"


async def test_signatures_are_verified_again_when_a_root_is_replaced(fake: FakeWorld) -> None:
    identity = {"issuer": "https://issuer.example", "subject": "https://ci.example/release"}
    trust = {"sigstore": {"identities": [{"name": "build", "root": "public", **identity}]}}
    for name in ("integration", "other"):
        await fake.environment(name, {**INTEGRATION, "entry": {**entry(), "trust": trust}})
    deps = fake.process.deps
    deps.options = replace(deps.options, trust_roots={"public": "old"})
    release = await build(fake)
    for reference in (IMAGE, await chart_of(fake, release)):
        fake.artifact_signatures.sign(reference, root="public", **identity)
        fake.artifact_signatures.sign(reference, root="public", issuer=identity["issuer"], subject="stranger")
    assert await fake.phase(await promote(fake, release)) == "Succeeded"
    assert "stranger" not in str([each["signatures"] for each in (await fake.status("Release", release))["artifacts"]])

    deps.options = replace(deps.options, trust_roots={"public": "new"})
    fake.artifact_signatures.has_verifier = False
    promotion = await promote(fake, release, "other")
    assert await fake.gate(promotion, "Provenance") == "SignaturesUnreadable"

    fake.artifact_signatures.has_verifier = True
    await fake.advance(seconds=30)
    assert sealed(fake)["Image"].signatures[0].root_digest == content_digest(b"new")


@pytest.mark.parametrize(
    ("fault", "cause"), [({"down": True}, "cannot be reached"), ({"incomplete": "too many referrers"}, "too many")]
)
async def test_an_error_never_reads_as_unsigned(world: FakeWorld, fault: Mapping[str, object], cause: str) -> None:
    vars(world.artifact_signatures).update(fault)
    promotion = await promote(world, await build(world))
    assert await world.gate(promotion, "Provenance") == "SignaturesUnreadable"
    assert cause in await world.succeeded_message(promotion)


async def test_a_registry_that_hangs_holds_up_nothing(world: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    answers, find = asyncio.Event(), world.artifact_signatures.find

    async def hang(reference: str) -> SignedDocuments:
        await answers.wait()
        return await find(reference)

    monkeypatch.setattr(artifacts, "LONG_SECONDS", 0)
    monkeypatch.setattr(world.artifact_signatures, "find", hang)
    release = await signed_release(world)
    aborted = await promote(world, release)
    assert await world.gate(aborted, "Provenance") == "SignaturesNotRead"
    await world.edit("Promotion", aborted, abort=True)
    await world.settle()
    assert await world.phase(aborted) == "Aborted"

    promotion = await promote(world, release, name="again")
    answers.set()
    async with asyncio.timeout(MAX_WAIT):
        while await world.phase(promotion) != "Succeeded":
            await asyncio.sleep(0)
            await world.settle()


async def test_a_registry_that_never_answers_is_given_up(world: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(artifacts, "LOOKUP_SECONDS", 0)
    monkeypatch.setattr(world.artifact_signatures, "find", lambda _: asyncio.Event().wait())
    promotion = await promote(world, await build(world))
    assert await world.gate(promotion, "Provenance") == "SignaturesUnreadable"


async def test_another_commit_is_reported_early_and_denied_until_ci_has_attested(world: FakeWorld) -> None:
    sign(world, IMAGE, commit=SECOND)
    release = await build(world)
    sign(world, await chart_of(world, release))
    (obstacle,) = (await world.status("Release", release))["obstacles"]
    assert (obstacle["gate"], obstacle["environments"]) == ("Provenance", ["integration"])
    promotion = await promote(world, release)
    assert (await world.phase(promotion), await world.gate(promotion, "Provenance")) == (
        "Rejected",
        "ProvenanceMismatch",
    )

    sign(world, IMAGE)
    assert await world.phase(await promote(world, release, name="again")) == "Succeeded"


async def test_an_image_that_was_not_rebuilt_stays_accepted_when_its_release_is_deleted(world: FakeWorld) -> None:
    first = await signed_release(world)
    await promote(world, first)
    second = await build(world, "1.1.0", SECOND)
    assert await world.phase(await promote(world, second)) == "Succeeded"
    assert (sealed(world)["Image"].commit, sealed(world)["Image"].built_for) == (FIRST, first)

    await world.delete("Release", first)
    assert await world.phase(await promote(world, await build(world, "1.2.0", "3" * 40))) == "Succeeded"
    assert sealed(world)["Image"].built_for == second


@pytest.mark.parametrize(("state", "reason"), [("merged", "Passed"), ("unmerged", "Mismatch"), ("between", "Mismatch")])
async def test_with_reviews_the_git_server_vouches_for_an_earlier_commit(
    fake: FakeWorld, state: str, reason: str
) -> None:
    git = GitWorld(fake)
    repository = git.repository
    await fake.environment("integration", {**INTEGRATION, "entry": git.entry(**entry(provenance=True))})
    commits = {"unmerged": repository.push("abandoned", "dana")}
    repository.push("feature", "dana")
    repository.push("feature", "dana")
    number = repository.open("feature", "dana", "main")
    repository.review(number, "rita")
    commits["merged"] = repository.merge(number, "rebase")
    repository.change(by="dana", approvers=["rita"])
    release = await git.release("1.1.0")
    await git.settle()
    commits["between"] = repository.pulls[number].merged.commits[1]
    await git.release("1.0.0", commits[state])
    for reference in (IMAGE, await chart_of(fake, release)):
        fake.artifact_signatures.sign(reference, pem=KEY)
        fake.artifact_signatures.sign(reference, SLSA_V1, pem=KEY, stated_repository=URL, stated_commit=commits[state])

    promotion = await fake.promote(release, "integration")
    await git.settle()
    assert (await fake.gate(promotion, "Provenance")).removeprefix("Provenance") == reason
    assert await fake.gate(promotion, "Evidence") == "Passed"


async def test_a_release_that_is_created_again_for_another_commit_does_not_vouch(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    first, unreviewed = await build(fake), "e" * 40
    await promote(fake, first)
    await promote(fake, await build(fake, "1.1.0", SECOND))
    await fake.delete("Release", first)
    await fake.advance(minutes=1)
    sign(fake, IMAGE, await chart_of(fake, await build(fake, commit=unreviewed)), commit=unreviewed)
    assert (await fake.status("Release", first))["passed"] == "integration"

    await fake.edit("Environment", "integration", entry=entry(provenance=True))
    promotion = await promote(fake, await build(fake, "1.2.0", "3" * 40))
    assert await fake.gate(promotion, "Provenance") == "ProvenanceMismatch"


async def test_a_release_that_is_created_again_has_no_facts(world: FakeWorld) -> None:
    release = await signed_release(world)
    await world.environment("other", {**INTEGRATION, "entry": entry()})
    await promote(world, release)
    await world.delete("Release", release)
    await world.settle()
    world.artifact_signatures.remove(IMAGE)
    assert await world.gate(await promote(world, await build(world), "other"), "Provenance") == "SignatureMissing"


async def test_the_sbom_of_a_platform_counts_for_its_index(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "entry": entry(sbom=True)})
    child, unlisted = "sha256:" + "c" * 64, "sha256:" + "d" * 64
    fake.artifact_signatures.indexes[IMAGE.partition("@")[2]] = (child,)
    release = await build(fake)
    chart = await chart_of(fake, release)
    sign(fake, chart, f"registry.example/app@{child}")
    for reference in (chart, f"registry.example/app@{unlisted}"):
        fake.artifact_signatures.sign(reference, SBOM, pem=KEY)
    promotion = await promote(fake, release)
    assert await fake.gate(promotion, "Provenance") == "SignatureMissing"

    sign(fake, IMAGE)
    await fake.advance(minutes=5)
    assert await fake.gate(promotion, "Provenance") == "SbomMissing"

    fake.artifact_signatures.sign(f"registry.example/app@{child}", SBOM, pem=KEY)
    await fake.advance(minutes=5)
    assert [each.platform for each in sealed(fake)["Image"].signatures] == [None, child]


async def test_scans_alone_make_it_read_the_platforms(fake: FakeWorld) -> None:
    index, child = IMAGE.partition("@")[2], "sha256:" + "c" * 64
    fake.artifact_signatures.indexes[index], fake.artifact_signatures.down = (child,), True
    await fake.environment("integration", {**INTEGRATION, "entry": {"scan": {"failOn": "High", "maxAge": "7d"}}})
    release = await build(fake)
    await promote(fake, release)
    assert facts.platform_digests(Release.model_validate(await fake.raw("Release", release)), index) is None

    fake.artifact_signatures.down = False
    await fake.advance(seconds=30)
    assert facts.platform_digests(Release.model_validate(await fake.raw("Release", release)), index) == (child,)
    assert fake.artifact_signatures.asked == []


async def test_facts_that_do_not_fit_close_the_gate(world: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(facts, "MAX_FACTS_BYTES", 100)
    release = await signed_release(world)
    promotion = await promote(world, release)
    assert "has no room for more signatures" in await world.succeeded_message(promotion)
    assert len((await world.status("Release", release))["artifacts"]) == 1


def pod(name: str, containers: str, image: str, **annotations: str) -> dict[str, Any]:
    spec = {containers: [{"name": name, "image": image}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "annotations": annotations}, "spec": spec}


@pytest.mark.parametrize("place", ["hook", "init container", "upgrade", "environment"])
async def test_every_image_that_may_run_needs_a_signature(world: FakeWorld, place: str) -> None:
    def render(job: HelmJob) -> Rendered:
        objects = rendering(job).objects
        if place == "hook":
            return Rendered(objects, (pod("migrate", "containers", OTHER_IMAGE, **{"helm.sh/hook": "pre-install"}),))
        has_pod = {"init container": True, "upgrade": job.revision > 1, "environment": "sidecar" in job.values}[place]
        return Rendered((*objects, pod("more", "initContainers", OTHER_IMAGE)) if has_pod else objects)

    world.helm._render = render
    await world.edit("Environment", "integration", values={"sidecar": True})
    promotion = await promote(world, await signed_release(world))
    assert await world.gate(promotion, "Provenance") == "SignatureMissing"
    assert "image registry.example/other@" in await world.succeeded_message(promotion)


async def test_a_signature_cannot_vouch_for_a_tag(world: FakeWorld) -> None:
    release = await signed_release(world, values={"app": {"image": "registry.example/app:1.0"}})
    promotion = await promote(world, release)
    assert await world.gate(promotion, "Artifacts") == "Passed"
    assert await world.gate(promotion, "Provenance") == "ArtifactNotPinned"

    sign(world, world.images.push("registry.example/app:1.0"))
    await world.advance(minutes=2)
    assert await world.phase(promotion) == "Succeeded"


async def test_an_image_of_the_second_rendering_is_not_applied(world: FakeWorld) -> None:
    renderings = count()

    def render(job: HelmJob) -> Rendered:
        # The plan is made of the first two, and the next two only show what is random.
        return rendering(replace(job, values={"image": OTHER_IMAGE} if next(renderings) >= 2 else {}))

    def with_noise(job: HelmJob) -> Rendered:
        (deployment,) = render(job).objects
        return Rendered(({**deployment, "noise": job.revision},))

    world.helm._render = with_noise
    promotion = await promote(world, await signed_release(world))
    assert await world.gate(promotion, "Provenance") == "Passed"
    assert f"has image {OTHER_IMAGE}, which is not in the plan" in await world.succeeded_message(promotion)
    assert await world.running("integration") == {}


async def test_with_secret_values_an_image_of_a_later_revision_is_not_applied(fake: FakeWorld) -> None:
    store(fake, "password: correct-horse-battery")
    await fake.environment("integration", {**INTEGRATION, **FROM_SECRET, "entry": entry()})
    fake.helm._render = lambda job: rendering(replace(job, values={"image": OTHER_IMAGE} if job.revision > 2 else {}))
    for version in ("1.0.0", "1.1.0", "1.2.0"):
        promotion = await promote(fake, await signed_release(fake, version))

    assert "renders an image that is not in the plan" in await fake.succeeded_message(promotion)
    assert "1.2.0" not in dict(await fake.history("integration"))


async def test_a_rollback_needs_neither_signatures_nor_the_registry(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    first = await build(fake)
    await promote(fake, first)
    await promote(fake, await build(fake, "1.1.0"))
    await fake.edit("Environment", "integration", entry=entry())
    await fake.settle()
    fake.artifact_signatures.asked.clear()

    assert await fake.phase(await promote(fake, first, name="back", action="Rollback")) == "Succeeded"
    assert fake.artifact_signatures.asked == []
    assert {each.problem for each in sealed(fake).values()} == {"SignaturesNotRead"}


async def emergency(world: FakeWorld, release: str, *bypass: str) -> str:
    control = {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "ecab"}], "bypass": list(bypass)}}
    await world.environment("production", {**PRODUCTION, "changeControl": control, "entry": entry(provenance=True)})
    await world.emergency("chg-77", release)
    promotion = await promote(world, release, "production")
    await world.approve("chg-77", "erin", role="ecab")
    await world.advance(seconds=10)
    return promotion


async def test_an_emergency_owes_the_signatures_that_it_skipped(fake: FakeWorld) -> None:
    async def debt() -> dict[str, Any]:
        return next(
            each for each in (await fake.status("ChangeRequest", "chg-77"))["debts"] if each["gate"] == "Provenance"
        )

    release = await build(fake)
    promotion = await emergency(fake, release, "Provenance")
    assert (await fake.phase(promotion), await fake.gate(promotion, "Provenance")) == ("Succeeded", "Bypassed")
    assert sealed(fake)["Image"].problem == "SignatureMissing"

    sign(fake, await chart_of(fake, release))
    await fake.advance(minutes=5)
    assert "settledBy" not in await debt()

    sign(fake, IMAGE)
    await fake.advance(minutes=5)
    assert "signed by build" in (await debt())["settledBy"]


async def test_an_emergency_that_may_skip_evidence_still_needs_signatures(fake: FakeWorld) -> None:
    promotion = await emergency(fake, await build(fake), "Evidence")
    assert (await fake.phase(promotion), await fake.gate(promotion, "Provenance")) == ("Waiting", "SignatureMissing")


async def test_an_emergency_never_skips_another_commit(fake: FakeWorld) -> None:
    sign(fake, IMAGE, commit=SECOND)
    fake.artifact_signatures.incomplete = "too many referrers"
    promotion = await emergency(fake, await build(fake), "Provenance")
    assert (await fake.phase(promotion), await fake.gate(promotion, "Provenance")) == ("Waiting", "ProvenanceMismatch")


async def test_no_cluster_starts_until_the_images_of_all_are_signed(fake: FakeWorld) -> None:
    def render(job: HelmJob) -> Rendered:
        return rendering(replace(job, values={"image": OTHER_IMAGE} if job.namespace.startswith("us/") else {}))

    fake.helm._render = render
    await regions(fake, INTEGRATION, entry=entry())
    promotion = await promote(fake, await signed_release(fake), "production")
    assert (await fake.gate(promotion, "Provenance"), versions(fake)) == ("SignatureMissing", {})

    sign(fake, OTHER_IMAGE)
    await fake.advance(seconds=30)
    await fake.advance(hours=2, minutes=1)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    records = [each.spec.facts["artifacts"] for each in fake.records(AuditAction.APPLIED)]
    assert [[each["name"] for each in record if each["kind"] == "Image"] for record in records] == [
        ["registry.example/app"],
        ["registry.example/other"],
    ]


async def test_argo_cd_gets_nothing_until_it_is_signed() -> None:
    world = ToolWorld()
    await world.environment("integration", {**INTEGRATION, "deployer": ARGO_CD, "entry": entry()})
    release = await build(world)
    promotion = await promote(world, release)
    assert (await world.gate(promotion, "Provenance"), await world.history("integration")) == ("SignatureMissing", [])

    sign(world, IMAGE, await chart_of(world, release))
    await world.advance(seconds=30)
    assert await world.phase(promotion) == "Succeeded"


async def test_a_restored_release_keeps_its_facts() -> None:
    old = await backed_up_hub()
    await old.environment("signed", {**INTEGRATION, "entry": entry()})
    release = await signed_release(old, "2.0.0")
    await promote(old, release, "signed")
    await old.back_up()

    new = await old.lose()
    await new.restore("latest")
    assert (await new.status("Release", release))["artifacts"] == (await old.status("Release", release))["artifacts"]
