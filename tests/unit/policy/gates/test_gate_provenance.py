"""Gate Provenance: which rules apply, whose signatures count, and for which commits."""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.artifacts import Artifact, ArtifactFacts, ArtifactSignature
from lockflight.api.promotion import Outcome
from lockflight.api.release import Release, ResolvedImage
from lockflight.api.signatures import SIGNATURE, SLSA_V02, SLSA_V1
from lockflight.policy.common.digests import content_digest
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.gates import evaluate_one
from lockflight.policy.promotions.gate_input import PartialInput, with_observed
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.supply_chain.artifacts import facts
from lockflight.policy.supply_chain.artifacts.listing import image_artifact, original_names, planned_artifacts
from lockflight.policy.supply_chain.artifacts.rules import requirements
from lockflight.policy.supply_chain.trusted_signers import fingerprint
from tests.unit.policy.builders import (
    IMAGE,
    NOW,
    OTHER_IMAGE,
    altered,
    component,
    deployment_record,
    digest,
    environment,
    planned,
    release,
    world,
)

REPOSITORY = "https://git.bank.example/bank/payments"
COMMIT, EARLIER = "1" * 40, "2" * 40
SBOM = "https://spdx.dev/Document"
IDENTITY = {"issuer": "https://issuer.example", "subject": "https://ci.example/release"}
ROOTS = {"public": "{}"}
CHART = Artifact(kind="Chart", name="registry.example/charts/payments", digest=digest("chart"))
CHART_RULE = {"match": "oci://registry.example/charts/*", "signers": ["build"]}


def key(name: str, material: str = "", **more: Any) -> dict[str, Any]:
    content = base64.b64encode((material or name).encode()).decode()
    return {"name": name, "pem": f"-----BEGIN PUBLIC KEY-----\n{content}\n-----END PUBLIC KEY-----\n", **more}


TRUST = {
    "keys": [key("build"), key("vendor")],
    "sigstore": {"identities": [{"name": "workflow", "root": "public", **IDENTITY}]},
}


def signed(predicate_type: str = SIGNATURE, by: str = "build", **said: str) -> ArtifactSignature:
    certificate = {"root": "public", "root_digest": content_digest(b"{}"), **IDENTITY}
    signer = certificate if by == "workflow" else {"key": fingerprint(key(by)["pem"])}
    return ArtifactSignature(document=digest(f"{by} {predicate_type}"), predicate_type=predicate_type, **signer | said)


def built(commit: str = COMMIT, repository: str = REPOSITORY, by: str = "build", **said: str) -> ArtifactSignature:
    return signed(SLSA_V1, by, stated_repository=repository, stated_commit=commit, **said)


def from_commit(version: str = "2.4.0", commit: str = COMMIT, source: Mapping[str, str] = {}, **spec: Any) -> Release:
    return release(version, source={"repository": REPOSITORY, "revision": commit, "branch": "main", **source}, **spec)


def gate_input(
    *signatures: ArtifactSignature,
    rule: Mapping[str, Any] = {},
    entry: Mapping[str, Any] = {},
    baseline: Mapping[str, Any] | None = None,
    releases: Sequence[Release] = (),
) -> PartialInput:
    """A signed chart, and an image with ``signatures``. The first of ``releases`` is promoted."""
    rules = [CHART_RULE, {"match": "registry.example/*", "signers": ["build", "workflow"], **rule}]
    production = environment(entry={"trust": TRUST, "artifacts": rules, **entry})
    base = environment("baseline", namespace="lockflight-system", entry=baseline) if baseline else None
    effective = merge_baseline(production, base, [production])
    trust = facts.trust_digest(effective.spec.entry.trust, ROOTS) if effective.spec.entry.trust else None
    rows = (
        ArtifactFacts(**CHART.dump(), trust=trust, signatures=(signed(),)),
        ArtifactFacts(**image_artifact(IMAGE).dump(), trust=trust, signatures=signatures),
    )
    promoted = releases[0] if releases else from_commit()
    return world(
        environment=production,
        effective=effective,
        release=promoted.with_fields(status=promoted.status.with_fields(artifacts=rows)),
        releases_by_name={each.metadata.name: each for each in releases},
        trust_roots=ROOTS,
    )


def verdict(s: PartialInput) -> Verdict:
    return evaluate_one(reasons.PROVENANCE, s, NOW)


def result(s: PartialInput) -> tuple[str, str]:
    return verdict(s).outcome, verdict(s).reason


OPEN = (Outcome.PASSED, reasons.PASSED)
DENIED = (Outcome.DENIED, reasons.PROVENANCE_MISMATCH)
UNCHECKED = (Outcome.WAITING, reasons.PROVENANCE_MISMATCH)
EVERYTHING = {"provenance": True, "sbom": True}


@pytest.mark.parametrize(
    ("signatures", "reason"),
    [
        ([signed(), built(), signed(SBOM)], "Passed"),
        ([signed(by="workflow"), built(), signed("https://cyclonedx.org/bom/v1.6", "workflow")], "Passed"),
        ([signed(), built().with_fields(predicate_type=SLSA_V02), signed(SBOM)], "Passed"),
        ([built(), signed(SBOM)], "SignatureMissing"),
        ([signed("https://cosign.sigstore.dev/attestation/vuln/v1"), built(), signed(SBOM)], "SignatureMissing"),
        ([signed(), signed(SBOM)], "ProvenanceMissing"),
        ([signed(), built()], "SbomMissing"),
        # The environment trusts this key, but the rule does not name it.
        ([signed(by="vendor"), built(), signed(SBOM)], "SignatureMissing"),
        ([signed(), built(by="vendor"), signed(SBOM)], "ProvenanceMissing"),
        ([signed(), built(EARLIER, by="vendor"), signed(SBOM)], "ProvenanceMissing"),
        ([signed(), built(), signed(SBOM, "vendor")], "SbomMissing"),
        # Another root had this name, and another subject has this root.
        ([signed(by="workflow", root_digest=digest("old")), built(), signed(SBOM)], "SignatureMissing"),
        ([signed(by="workflow", subject="https://ci.example/test"), built(), signed(SBOM)], "SignatureMissing"),
    ],
)
def test_each_statement_needs_a_signer_of_the_rule(signatures: list[ArtifactSignature], reason: str) -> None:
    found = verdict(gate_input(*signatures, rule=EVERYTHING))
    assert (found.reason, found.outcome) == (reason, Outcome.PASSED if reason == "Passed" else Outcome.WAITING)


def test_provenance_stands_in_for_the_signature_only_where_the_rule_says_so() -> None:
    assert "the rule needs signature: false" in verdict(gate_input(built(), rule={"provenance": True})).message
    assert result(gate_input(built(), rule={"provenance": True, "signature": False})) == OPEN


@pytest.mark.parametrize(
    ("limits", "cause"),
    [
        ({"notAfter": "2020-01-01T00:00:00Z"}, "key build expired at 2020-01-01"),
        ({"types": ["unit-tests"]}, "has no signer build whose types allow signature"),
        ({"types": ["signature"]}, "has no signer build whose types allow provenance"),
        ({"types": ["signature", "provenance"], "notAfter": "2099-01-01T00:00:00Z"}, "signed by build"),
    ],
)
def test_the_limits_of_a_key_apply(limits: dict[str, Any], cause: str) -> None:
    rule, trust = {"signers": ["build"], "provenance": True}, {"keys": [key("build", **limits)]}
    found = verdict(gate_input(signed(), built(), rule=rule, entry={"trust": trust}))
    assert cause in found.message
    assert found.open == (cause == "signed by build")


def test_an_expired_key_does_not_count_beside_a_current_one() -> None:
    trust = {"keys": [key("build"), key("old", notAfter="2020-01-01T00:00:00Z")]}
    s = gate_input(signed(by="old"), rule={"signers": ["build", "old"]}, entry={"trust": trust})
    assert verdict(s).reason == reasons.SIGNATURE_MISSING


@pytest.mark.parametrize(
    ("provenance", "expected"),
    [
        ([built(repository="git+ssh://git@GIT.bank.example/bank/payments.git")], OPEN),
        ([built(EARLIER)], DENIED),
        ([built(repository=f"{REPOSITORY}-fork")], DENIED),
        ([signed(SLSA_V1)], DENIED),
        ([built(EARLIER), built()], OPEN),
        ([built(EARLIER, by="vendor"), built()], OPEN),
        ([built(by="workflow").with_fields(repository=REPOSITORY, commit=EARLIER)], DENIED),
        ([built(by="workflow").with_fields(repository=f"{REPOSITORY}-fork", commit=COMMIT)], DENIED),
        ([built(EARLIER, "elsewhere", "workflow").with_fields(repository=REPOSITORY, commit=COMMIT)], OPEN),
    ],
)
def test_provenance_names_the_commit_and_the_certificate_decides(
    provenance: list[ArtifactSignature], expected: tuple[str, str]
) -> None:
    assert result(gate_input(signed(), *provenance, rule={"provenance": True})) == expected


@pytest.mark.parametrize("source", [{"revision": ""}, {"revision": COMMIT[:12]}, {"repository": ""}])
def test_a_release_has_to_name_its_repository_and_its_whole_commit(source: dict[str, str]) -> None:
    s = gate_input(signed(), built(), rule={"provenance": True}, releases=[from_commit(source=source)])
    assert result(s) == DENIED


def test_a_password_in_the_address_is_never_shown() -> None:
    address = "https://ci:hunter2@git.bank.example/bank/payments"
    s = gate_input(signed(), built(EARLIER, address), rule={"provenance": True})
    assert "git.bank.example/bank/payments" in verdict(s).message
    assert "hunter2" not in verdict(s).message


def test_nothing_is_denied_before_the_registry_was_asked_for_this_promotion() -> None:
    s = gate_input(signed(), built(EARLIER), rule={"provenance": True})
    assert result(with_observed(s, unchecked_artifacts=frozenset({image_artifact(IMAGE)}))) == UNCHECKED


def earlier(*deployment_records: Any, version: str = "2.3.0", **spec: Any) -> Release:
    return from_commit(version, EARLIER, passed=deployment_records, **spec)


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (earlier(deployment_record("production")), OPEN),
        (earlier(deployment_record("uat")), OPEN),
        (from_commit("2.3.5", "3" * 40, passed=[deployment_record("production", commits=(EARLIER,))]), OPEN),
        (earlier(), UNCHECKED),
        (earlier(deployment_record("integration")), UNCHECKED),
        (earlier(deployment_record("uat", signed_off_at=None)), UNCHECKED),
        (earlier(deployment_record("uat", withdrawn="bob")), UNCHECKED),
        (earlier(deployment_record("uat"), hold={"reason": "malware"}), UNCHECKED),
        (earlier(deployment_record("uat"), source={"branch": "feature"}), UNCHECKED),
        (earlier(deployment_record("production", verified_at=None, signed_off_at=None)), UNCHECKED),
        (earlier(deployment_record("production", images=(OTHER_IMAGE,))), UNCHECKED),
        (earlier(deployment_record("production", environment_uid="deleted")), UNCHECKED),
        (earlier(deployment_record("production"), source={"repository": f"{REPOSITORY}-fork"}), DENIED),
        (earlier(deployment_record("uat"), version="2.5.0"), DENIED),
        (from_commit("2.3.5", "3" * 40, passed=[deployment_record("uat", commits=(EARLIER,))]), DENIED),
    ],
)
def test_an_earlier_release_vouches_only_if_it_was_checked(other: Release, expected: tuple[str, str]) -> None:
    given = {"rule": {"provenance": True}, "entry": {"branches": ["main"]}, "releases": [from_commit(), other]}
    assert result(gate_input(signed(), built(EARLIER), **given)) == expected


def test_a_config_release_has_the_commit_of_its_base() -> None:
    config = from_commit("2.4.0+cfg.1", EARLIER, type="Config", basedOn={"name": "payments-2.4.0"})
    rule = {"provenance": True}
    assert result(gate_input(signed(), built(), rule=rule, releases=[config, from_commit()])) == OPEN
    assert result(gate_input(signed(), built(EARLIER), rule=rule, releases=[config, from_commit()])) == DENIED
    assert verdict(gate_input(signed(), built(EARLIER), rule=rule, releases=[config])).reason == reasons.BASE_MISSING


def test_a_hotfix_may_keep_an_image_of_its_base() -> None:
    hotfix = from_commit("2.3.1", type="Hotfix", basedOn={"name": "payments-2.3.0"})
    s = gate_input(
        signed(), built(EARLIER), rule={"provenance": True}, releases=[hotfix, earlier(deployment_record("production"))]
    )
    assert verdict(s).message.endswith(f"1 built from {EARLIER[:12]}, as in payments-2.3.0")


def test_a_chart_in_a_chart_repository_is_denied() -> None:
    chart = {"repository": "https://charts.example", "name": "payments", "version": "2.4.0"}
    s = gate_input(signed(), releases=[from_commit(components=[component(chart=chart)])])
    assert result(s) == (Outcome.DENIED, reasons.ARTIFACT_NOT_PINNED)


@pytest.mark.parametrize("image", ["registry.example/payments:2.4.0", f"registry.example/x@y@{digest('image')}"])
def test_an_image_without_a_digest_cannot_enter_even_if_it_is_local(image: str) -> None:
    s = gate_input(signed(), entry={"images": {"local": [image]}})
    assert result(altered(s, plan=planned(images=[IMAGE, image]))) == (Outcome.WAITING, reasons.ARTIFACT_NOT_PINNED)


def test_a_copy_in_another_repository_needs_its_own_signatures() -> None:
    s = altered(gate_input(signed()), plan=planned(images=[IMAGE.replace("/payments", "/copy")]))
    assert verdict(s).reason == reasons.SIGNATURES_NOT_READ


def test_the_artifacts_of_all_clusters_are_listed_once() -> None:
    s = gate_input()
    s = replace(s, other_clusters=(altered(s, plan=planned(images=[IMAGE, OTHER_IMAGE])), altered(s, plan=None)))
    assert planned_artifacts(s) == (CHART, image_artifact(IMAGE), image_artifact(OTHER_IMAGE))


# Baselines

ALL = [{"match": "*", "signers": ["build"]}]


@pytest.mark.parametrize(
    ("baseline", "own", "reason"),
    [
        ({"trust": TRUST, "artifacts": ALL}, {"artifacts": None}, "Passed"),
        ({"trust": TRUST, "artifacts": ALL}, {"artifacts": [CHART_RULE]}, "Passed"),
        ({"trust": TRUST, "artifacts": ALL}, {"artifacts": [ALL[0] | {"sbom": True}]}, "SbomMissing"),
        ({"trust": TRUST, "artifacts": [ALL[0] | {"sbom": True}]}, {"artifacts": ALL}, "SbomMissing"),
        ({"trust": TRUST, "artifacts": [CHART_RULE]}, {"artifacts": ALL}, "NoMatchingRule"),
        ({"trust": TRUST}, {"artifacts": ALL, "trust": None}, "Passed"),
        # The stack has a key of its own under the name that the baseline uses.
        ({"artifacts": ALL}, {"artifacts": None}, "SignerNotTrusted"),
        ({"trust": {"keys": [key("build", "another")]}, "artifacts": ALL}, {"artifacts": None}, "SignatureMissing"),
    ],
)
def test_the_rules_of_a_baseline_apply_in_addition(baseline: dict[str, Any], own: dict[str, Any], reason: str) -> None:
    assert verdict(gate_input(signed(), baseline=baseline, entry=own)).reason == reason


def test_a_stack_cannot_put_an_identity_of_its_own_under_the_name_of_the_baseline() -> None:
    rules = [CHART_RULE, {"match": "*", "signers": ["workflow"]}]
    own = {"identities": [{"name": "workflow", "root": "public", **IDENTITY, "subject": "mine"}]}
    entry = {"trust": {**TRUST, "sigstore": own}, "artifacts": None}
    s = gate_input(signed(by="workflow", subject="mine"), baseline={"trust": TRUST, "artifacts": rules}, entry=entry)
    assert verdict(s).reason == reasons.SIGNATURE_MISSING


def test_too_many_rules_are_refused() -> None:
    s = gate_input(baseline={"trust": TRUST, "artifacts": ALL * 31})
    assert "spec.entry.artifacts is 33 rules with those of the baseline: must be at most 32" in s.effective.problems


# Names


def rule_for(image: str, *patterns: str, written: str = "", mirrors: Mapping[str, str] = {}) -> list[str]:
    """The patterns of the rules that apply. ``written`` is the name in the chart, if the operator has replaced it."""
    image = f"{image}@{digest('image')}"
    where = environment(entry={"artifacts": [{"match": each, "signers": ["build"]} for each in patterns]})
    resolved = (ResolvedImage(name=written, reference=image),) if written else ()
    made = release()
    names = original_names(
        image_artifact(image), made.with_fields(status=made.status.with_fields(images=resolved)), mirrors, has_rule=bool
    )
    return [each.rule.match for name in names for each in requirements(name, merge_baseline(where, None, [where]))]


@pytest.mark.parametrize(
    ("pattern", "image", "matches"),
    [
        ("registry.example/payments/*", "registry.example/payments/team/api:1.0", True),
        ("registry.example/payments/*", "REGISTRY.example.:443/payments/api", True),
        ("Registry.Example:443/payments/api", "registry.example/payments/api", True),
        ("registry.example:5000/*", "registry.example:05000/api", True),
        ("registry.example/payments/*", "registry.example/payments-test/api", False),
        ("registry.example/payments/*", "registry.example/payments", False),
        ("registry.example/payments/api", "registry.example/payments/api/debug", False),
        ("registry.example/*", "registry.example.other.example/api", False),
        ("registry.example/*", "registry.example:5000/api", False),
        ("registry.example/*", "other.example/registry.example/api", False),
        ("docker.io/library/nginx", "nginx:1.27", True),
        ("docker.io/nginx", "index.docker.io/library/nginx", True),
        ("docker.io/library/*", "registry-1.docker.io/nginx", True),
        ("docker.io/*", "bitnami/redis", True),
        ("docker.io/library/*", "bitnami/redis", False),
        ("docker.io/*", "localhost/redis", False),
    ],
)
def test_a_pattern_matches_whole_parts_of_a_name_however_it_is_spelled(pattern: str, image: str, matches: bool) -> None:
    assert rule_for(image, pattern, "*") == [pattern if matches else "*"]


@pytest.mark.parametrize("path", ["vendor/../charts/payments", "vendor/%2e%2e/charts/payments", "charts/Payments"])
def test_a_chart_cannot_choose_its_rule_with_an_odd_path(path: str) -> None:
    chart = {"oci": f"oci://registry.example/{path}", "version": "2.4.0"}
    s = gate_input(signed(), releases=[from_commit(components=[component(chart=chart)])])
    assert verdict(s).reason == reasons.NO_MATCHING_RULE


def test_a_mirror_does_not_change_the_rule() -> None:
    patterns, mirrors = ("registry.example/*", "docker.io/library/*"), {"docker.io": "registry.example/hub"}
    mirrored = "registry.example/hub/library/nginx:1.27"
    assert rule_for(mirrored, *patterns, written="nginx:1.27", mirrors=mirrors) == ["docker.io/library/*"]
    assert rule_for(mirrored, *patterns, mirrors=mirrors) == ["docker.io/library/*"]
    assert rule_for("registry.example/hub/evil/nginx", *patterns, mirrors=mirrors) == []
    assert rule_for("registry.example/hubble", *patterns, mirrors=mirrors) == ["registry.example/*"]


def test_a_mirror_inside_another_stands_only_for_its_own_registry() -> None:
    mirrors = {"docker.io": "registry.example/hub", "quay.io": "registry.example/hub/quay"}
    assert rule_for("registry.example/hub/quay/team/api", "docker.io/*", "quay.io/*", mirrors=mirrors) == ["quay.io/*"]


def test_a_mirror_without_a_path_keeps_its_own_images() -> None:
    patterns, mirrors = ("registry.example/*", "docker.io/*"), {"docker.io": "registry.example"}
    assert rule_for("registry.example/library/nginx", *patterns, written="nginx", mirrors=mirrors) == ["docker.io/*"]
    assert rule_for("registry.example/payments/api", *patterns, mirrors=mirrors) == ["registry.example/*"]


# The size of the status


def many_facts(trust: str, count: int) -> list[ArtifactFacts]:
    signatures = (signed(by="workflow"), built(by="workflow"), signed(SBOM, "workflow"))
    images = (Artifact(kind="Image", name=f"registry.example/{n}", digest=digest("image")) for n in range(count))
    return [ArtifactFacts(**each.dump(), trust=digest(trust), signatures=signatures) for each in images]


def with_facts(made: Release, findings: Sequence[ArtifactFacts], *trusts: str) -> Release:
    rows = facts.with_findings(made, findings, {digest(each) for each in trusts})
    return made.with_fields(status=made.status.with_fields(artifacts=rows))


def test_facts_stop_at_the_limit_and_those_of_a_former_trust_make_room() -> None:
    full = with_facts(release(), many_facts("old", 400), "old")
    assert facts.is_full(full)
    assert 100 < len(full.status.artifacts) < 400
    assert len(full.status.model_dump_json(by_alias=True, exclude_none=True)) < facts.MAX_FACTS_BYTES + 4096
    assert with_facts(full, many_facts("new", 3), "old", "new") == full
    assert len(with_facts(full, many_facts("new", 3), "new").status.artifacts) == 3


def test_a_release_that_is_large_already_takes_no_facts() -> None:
    large = release(components=[component(values={"file": "x" * facts.MAX_RELEASE_BYTES})])
    assert with_facts(large, many_facts("new", 1), "new").status.artifacts == ()


def test_an_outage_takes_no_facts_away() -> None:
    (found,) = many_facts("new", 1)
    failed = found.with_fields(signatures=(), problem="no answer")
    (row,) = with_facts(with_facts(release(), [found], "new"), [failed], "new").status.artifacts
    assert (row.signatures, row.problem) == (found.signatures, "no answer")
