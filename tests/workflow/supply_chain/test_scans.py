"""Every image needs a fresh scan, and a finding blocks until it is fixed or waived."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.scans import MAX_LISTED_FINDINGS, ScanReliance
from lockflight.connector import content
from lockflight.insight.approvals.agenda import from_history, to_discuss
from lockflight.policy.supply_chain.scans.summary import scan_rows
from tests.fakes.helm import rendering
from tests.scans import DIGEST, stored_findings, trivy
from tests.workflow.changes.test_bulk import ONE, raised, stack
from tests.workflow.hubs import backed_up_hub
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.terminal import type_in
from tests.workflow.world import PRODUCTION, ROOT, UAT, FakeWorld

ENTRY = {"entry": {"scan": {"failOn": "High", "maxAge": "7d"}}}
RELEASE = "payments-1.0.0"
OTHER = "sha256:" + "b" * 64
CONTROL = PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "ecab"}], "bypass": ["Evidence"]}}
HIGH = {"CVE-1": "High"}


async def scan(world, findings=None, *, by="ci", release=RELEASE, days=0, **given):
    """Report a scan that is dated ``days`` from now."""
    raw = await world.raw("Release", release)
    at = world.clock.now() + timedelta(days=days)
    report = {"type": "image-scan", "image": DIGEST, "scanner": "trivy", "scannedAt": at.isoformat(), "by": by, **given}
    await world._append(raw, "scanReports", report | {"findings": stored_findings(findings or {})})
    await world.advance(seconds=1)


async def waive(world, *names, by="tess", release=RELEASE, days=30, **given):
    until = (world.clock.now() + timedelta(days=days)).isoformat()
    waiver = {"role": "security", "reason": "not reachable", "findings": list(names), "until": until}
    await world.attest(release, "image-scan", "NotApplicable", by, **waiver, **given)
    await world.advance(seconds=1)


async def withdraw(world, *names, by="tess", release=RELEASE):
    await world.attest(release, "image-scan", "Withdrawn", by, role="security", findings=list(names))
    await world.advance(seconds=1)


async def evidence(world, promotion=f"{RELEASE}-production"):
    return next(gate for gate in (await world.status("Promotion", promotion))["gates"] if gate["name"] == "Evidence")


async def reason(world, promotion=f"{RELEASE}-production"):
    return (await evidence(world, promotion))["reason"]


async def read_change(world, name="chg"):
    return ChangeRequest.model_validate(await world.raw("ChangeRequest", name))


def relied_on(world):
    return ScanReliance.model_validate(world.records(AuditAction.APPLIED)[-1].spec.facts["scans"])


async def waiting(world, version="1.0.0", change="chg", strategy="Uninstall", **spec):
    release = await world.release(version, **spec)
    await world.change(change, release, strategy)
    promotion = await world.promote(release, "production")
    await world.settle()
    return promotion


@pytest.fixture
@played_once
async def world():
    """1.0.0 waits for its scan and for the approval of chg."""
    made = FakeWorld()
    await made.environment("production", PRODUCTION | ENTRY)
    await waiting(made, source={"authors": ["dana"]})
    return made


async def test_a_scan_of_the_image_opens_the_gate_and_voids_no_approval(world):
    await world.approve("chg")
    await scan(world, image=OTHER)
    assert await reason(world) == "ScanMissing"
    await scan(world, {"CVE-2": "Medium"})
    assert await world.running("production") == {"app": "1.0.0"}
    (relied,) = relied_on(world).scans
    assert (relied.image, relied.by, [each.count for each in relied.findings]) == (DIGEST, "ci", [1])


async def test_a_scan_goes_stale_while_the_promotion_waits(world):
    await scan(world, days=-6)
    assert await reason(world) == "Passed"
    await world.advance(days=1)
    assert await reason(world) == "ScanOutdated"
    await world.approve("chg")
    await world.advance(seconds=1)
    assert await world.running("production") == {}
    await scan(world)
    assert await world.running("production") == {"app": "1.0.0"}


async def test_a_scan_from_the_future_ages_from_its_arrival(world):
    await scan(world, days=8)
    await world.advance(days=9)
    assert await reason(world) == "ScanOutdated"


async def test_without_the_right_a_scan_can_only_close_the_gate(world):
    world.cluster.leavers.add("gone")
    await scan(world, by="gone")
    assert "gone does not hold attest on evidencetypes/image-scan" in (await evidence(world))["message"]
    await scan(world)
    await scan(world, HIGH, by="gone")
    assert await reason(world) == "FindingsNotWaived"


@pytest.mark.parametrize("other", [{"by": "other"}, {"scanner": "grype"}, {"platform": "arm64"}, {"days": -1}])
async def test_only_a_newer_scan_of_the_same_kind_and_account_replaces_findings(world, other):
    await scan(world, HIGH)
    await scan(world, **other)
    assert await reason(world) == "FindingsNotWaived"
    await scan(world)
    assert await reason(world) == "Passed"
    assert len(world.records(AuditAction.SCANNED)) == 2


async def test_the_scans_of_an_index_are_those_of_its_platforms_once_they_are_known(fake):
    fake.artifact_signatures.indexes[DIGEST] = (OTHER,)
    fake.artifact_signatures.down = True
    await fake.environment("production", PRODUCTION | ENTRY)
    await waiting(fake)
    await scan(fake, days=-6)
    assert await reason(fake) == "Passed"
    await scan(fake, HIGH, image=OTHER)
    assert await reason(fake) == "ScanMissing"
    await waive(fake, "CVE-1", days=0.5)
    assert await reason(fake) == "Passed"
    fake.artifact_signatures.down = False
    await fake.advance(days=2)
    assert await reason(fake) == "FindingsNotWaived"
    await scan(fake, image=OTHER)
    assert await reason(fake) == "Passed"


async def test_rescans_fill_neither_the_release_nor_the_audit_trail(world):
    for number in range(20):
        await scan(world, HIGH | {f"LOW-{number}": "Low"})
    status = await world.status("Release", RELEASE)
    assert (len(status["scans"]), status.get("scanReports", []), status.get("evidence", [])) == (1, [], [])
    assert len(world.records(AuditAction.SCANNED)) == 1


async def test_digests_that_begin_alike_have_their_own_records(world):
    for digest in (DIGEST[:-1] + "0", DIGEST):
        await scan(world, HIGH, image=digest)
    assert len(world.records(AuditAction.SCANNED)) == len((await world.status("Release", RELEASE))["scans"]) == 2


async def test_findings_beyond_the_list_block_even_if_all_listed_ones_are_waived(world):
    findings = {f"CVE-{number:03}": "High" for number in range(MAX_LISTED_FINDINGS + 1)}
    await scan(world, findings)
    await waive(world, *list(findings)[:MAX_LISTED_FINDINGS])
    assert await reason(world) == "FindingsNotWaived"
    assert "too many to list" in (await evidence(world))["message"]


async def test_a_waiver_covers_its_findings_until_it_ends(world):
    await scan(world, HIGH | {"CVE-2": "Critical"})
    await waive(world, "CVE-1", days=1)
    assert "1 Critical (CVE-2) in" in (await evidence(world))["message"]
    await waive(world, "CVE-2", "CVE-9")
    assert await reason(world) == "Passed"
    await world.advance(days=1)
    assert "tess waived it only until" in (await evidence(world))["message"]
    await waive(world, "CVE-1", by="theo")
    await world.approve("chg")
    await world.advance(seconds=1)
    assert [(each.by, each.findings) for each in relied_on(world).waivers] == [
        ("theo", ("CVE-1",)),
        ("tess", ("CVE-2",)),
    ]
    assert [record.spec.by for record in world.records(AuditAction.WAIVED)] == ["tess", "tess", "theo"]


async def test_waivers_that_do_not_count(world):
    world.cluster.leavers.add("gone")
    await scan(world, HIGH)
    for person in ("dana", "jo", "gone", "system:serviceaccount:payments:ci"):
        await waive(world, "CVE-1", by=person)
    await waive(world, "CVE-1", by="theo", days=91)
    await waive(world, "CVE-1")
    await withdraw(world, "CVE-1", by="theo2")
    assert await reason(world) == "Passed"
    await withdraw(world, "CVE-1")
    assert await reason(world) == "FindingsNotWaived"
    assert (await evidence(world))["message"].partition("not counted: ")[2].count("; ") == 4


async def test_a_waiver_of_findings_says_nothing_about_other_evidence_of_that_name(fake):
    await fake.environment(
        "production", PRODUCTION | {"entry": {"evidence": ["image-scan"], "waivable": ["image-scan"]}}
    )
    await waiting(fake)
    await waive(fake, "CVE-1")
    assert await reason(fake) == "EvidenceMissing"
    await fake.attest(RELEASE, "image-scan", "Failed", "tess")
    await waive(fake, "CVE-1")
    assert await reason(fake) == "EvidenceFailed"


async def test_findings_outlive_their_release(world):
    await scan(world, HIGH, by="security")
    await world.delete("Promotion", f"{RELEASE}-production")
    await world.delete("Release", RELEASE)
    await world.restart()
    promotion = await waiting(world, "1.0.1", "again")
    await scan(world, release="payments-1.0.1")
    assert "according to security" in (await evidence(world, promotion))["message"]


async def test_deleting_another_release_that_got_the_findings_opens_no_gate(world):
    await scan(world)
    other = await world.release("1.1.0")
    await world.settle()
    await scan(world, HIGH, by="security", release=other)
    await world.delete("Release", other)
    await world.restart()
    assert await reason(world) == "FindingsNotWaived"


async def test_a_config_release_has_the_scans_and_waivers_of_its_base_but_a_new_version_no_waivers(world):
    await scan(world, HIGH)
    await waive(world, "CVE-1")
    based = {"type": "Config", "basedOn": {"name": RELEASE}, "name": "config"}
    assert await reason(world, await waiting(world, "1.0.0+cfg.1", "cfg", **based)) == "Passed"
    assert await reason(world, await waiting(world, "1.1.0", "next")) == "FindingsNotWaived"


async def test_a_waiver_for_all_releases_covers_a_new_version_until_it_ends_or_is_withdrawn(world):
    await scan(world, HIGH, unfixed=["CVE-1"])
    await waive(world, "CVE-1", days=1, allReleases=True)
    later = await waiting(world, "1.1.0", "next")
    assert await reason(world, later) == "Passed"
    await world.advance(days=1)
    assert "tess waived it only until" in (await evidence(world, later))["message"]
    for person, release in (("tess", RELEASE), ("theo", "payments-1.1.0")):
        await waive(world, "CVE-1", by=person, allReleases=True)
        assert await reason(world, later) == "Passed"
        await withdraw(world, "CVE-1", by=person, release=release)
        assert await reason(world, later) == "FindingsNotWaived"


@pytest.mark.parametrize("scanner", ["trivy", "grype"])
async def test_a_waiver_for_all_releases_covers_only_its_own_once_there_is_a_fix(world, scanner):
    await scan(world, HIGH, unfixed=["CVE-1"])
    await waive(world, "CVE-1", allReleases=True)
    await scan(world, HIGH, scanner=scanner)
    assert await reason(world) == "Passed"
    gate = await evidence(world, await waiting(world, "1.1.0", "next"))
    assert gate["reason"] == "FindingsNotWaived"
    assert gate["message"].endswith("tess waived CVE-1 for all releases only while scans show no fix")
    assert "unfixed" not in world.records(AuditAction.SCANNED)[-1].spec.facts["scans"][0]


async def test_a_rollback_needs_no_scan_and_its_record_says_what_was_known(world):
    await scan(world)
    await world.approve("chg")
    await waiting(world, "1.1.0", "next", "HelmRollback")
    await world.approve("next")
    await world.advance(seconds=10)
    await scan(world, HIGH)
    back = await world.promote(RELEASE, "production", name="back", action="Rollback", changeRequestRef={"name": "next"})
    await world.advance(seconds=10)
    assert await world.phase(back) == "Succeeded", await world.succeeded_message(back)
    assert [each.ids for each in relied_on(world).blocking] == [("CVE-1",)]


async def is_settled(world):
    debts = (await world.status("ChangeRequest", "chg"))["debts"]
    return "settledBy" in next(debt for debt in debts if debt["gate"] == "Evidence")


@played_once
async def emergency(world):
    entry = ENTRY["entry"] | {"evidence": ["pen-test"]}
    await world.environment("production", PRODUCTION | {"changeControl": CONTROL, "entry": entry})
    await world.emergency("chg", await world.release("1.0.0"))
    await world.promote(RELEASE, "production")
    await world.settle()


async def test_an_emergency_skips_a_missing_scan_and_owes_it(fake):
    await emergency(fake)
    await fake.approve("chg", "erin", role="ecab")
    await fake.settle()
    assert await reason(fake) == "Bypassed"
    assert relied_on(fake).unscanned == (f"registry.example/app@{DIGEST}",)
    await fake.attest(RELEASE, "pen-test")
    await fake.advance(minutes=1)
    assert not await is_settled(fake)
    await scan(fake)
    assert await is_settled(fake)


async def test_an_emergency_skips_no_finding_but_can_have_it_waived(fake):
    await emergency(fake)
    await scan(fake, HIGH, days=-30)
    await fake.approve("chg", "erin", role="ecab")
    await fake.settle()
    assert await reason(fake) == "FindingsNotWaived"
    await waive(fake, "CVE-1")
    assert await fake.running("production") == {"app": "1.0.0"}


async def test_an_emergency_does_not_skip_the_findings_of_a_deleted_release(fake):
    await fake.release("0.9.0")
    await fake.settle()
    await scan(fake, HIGH, release="payments-0.9.0")
    await fake.delete("Release", "payments-0.9.0")
    await emergency(fake)
    await fake.approve("chg", "erin", role="ecab")
    await fake.settle()
    assert await reason(fake) == "FindingsNotWaived"
    assert (await read_change(fake)).status.scans[0].blocking


async def test_an_emergency_owes_the_scans_of_all_clusters(fake):
    def render(job):
        return rendering(replace(job, values={"image": f"app@{OTHER}"} if job.namespace.startswith("eu/") else {}))

    fake.helm._render = render
    await regions(fake, changeControl=CONTROL, **ENTRY)
    await fake.emergency("chg", await fake.release("1.0.0"))
    await fake.promote(RELEASE, "production")
    await fake.settle()
    await fake.approve("chg", "erin", role="ecab")
    await fake.advance(seconds=10)
    await fake.advance(hours=2)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    await scan(fake)
    assert not await is_settled(fake)
    await scan(fake, image=OTHER)
    assert await is_settled(fake)


async def test_a_change_does_not_keep_the_findings_of_its_former_release(world):
    await scan(world, HIGH)
    await world.edit("ChangeRequest", "chg", releaseRef={"name": "missing"})
    await world.settle()
    assert (await read_change(world)).status.scans is None


async def test_a_scan_that_goes_stale_between_two_clusters_holds_up_the_second(fake):
    await regions(fake, PRODUCTION | {"entry": {"scan": {"failOn": "High", "maxAge": "5m"}}})
    await waiting(fake)
    await scan(fake)
    await fake.approve("chg")
    await fake.advance(seconds=10)
    await fake.advance(hours=2)
    assert (versions(fake), await reason(fake)) == ({"eu": "1.0.0"}, "ScanOutdated")
    await scan(fake)
    assert versions(fake) == {"eu": "1.0.0", "us": "1.0.0"}
    assert (len(fake.records(AuditAction.APPLIED)), relied_on(fake).unscanned) == (2, ())


@pytest.mark.parametrize(("findings", "phase"), [(None, "AwaitingSignOff"), (HIGH, "RolledBack")])
async def test_a_new_finding_stops_a_deployment_but_time_does_not(fake, findings, phase):
    await fake.environment("uat", UAT | {"entry": {"scan": {"failOn": "High", "maxAge": "1m"}}})
    await fake.release("1.0.0", values={"app": {}, "worker": {}})
    await fake.settle()
    await scan(fake)
    promotion = await fake.promote(RELEASE, "uat")
    await fake.until_hanging()
    fake.clock.advance(timedelta(minutes=2))
    if findings:
        report = {"type": "image-scan", "image": DIGEST, "scanner": "trivy", "scannedAt": fake.clock.now().isoformat()}
        report["findings"] = stored_findings(findings)
        await fake._append(await fake.raw("Release", RELEASE), "scanReports", report)
    fake.may_continue.set()
    await fake.task
    await fake.settle()
    assert await fake.phase(promotion) == phase, await fake.succeeded_message(promotion)


async def test_a_restore_keeps_later_findings_and_withdrawals():
    old, release = await backed_up_hub(), "payments-1.1.0"
    await scan(old, HIGH, release=release)
    await waive(old, "CVE-1", release=release)
    await old.back_up()
    await scan(old, {"CVE-2": "Critical"}, release=release, by="security")
    await old.edit("Release", release, hold={"reason": "vulnerable"})
    await withdraw(old, "CVE-1", release=release)
    new = await old.lose()
    await new.restore()
    await new.resume()
    await new.edit("Environment", "production", **ENTRY)
    promotion = await new.promote(release, "production")
    await new.settle()
    assert "1 Critical (CVE-2), 1 High (CVE-1)" in (await evidence(new, promotion))["message"]
    assert await new.gate(promotion, "Hold") == "ReleaseHeld"


async def test_the_board_sees_new_fixed_and_waived_findings_and_has_to_discuss_them(world, tmp_path):
    async def run(person, words):
        return await type_in(world, ["lockflight", "-n", "payments", *words.split()], person, with_notes=True)

    await scan(world, {"CVE-OLD": "Medium", "CVE-BOTH": "Low"})
    await world.approve("chg")
    await waiting(world, "1.1.0", "next", "HelmRollback", values={"app": {"image": f"registry.example/app@{OTHER}"}})
    assert "1 of 1 image(s) NOT SCANNED" in await run("alice", "cab agenda")
    report = trivy({"cve-1": "HIGH", "CVE-BOTH": "LOW"}, CreatedAt=world.clock.now().isoformat())
    report["Metadata"]["RepoDigests"] = [f"registry.example/app@{OTHER}"]
    (tmp_path / "scan.json").write_text(json.dumps(report))
    await run("ci", f"attest payments-1.1.0 --scan {tmp_path}/scan.json")
    await world.settle()
    told = content.history_name(await read_change(world, "next"))
    await run("tess", "attest payments-1.1.0 --waive cve-1 --until 30d --role security --reason unused")
    await world.settle()

    change = await read_change(world, "next")
    ((_, text),) = scan_rows(change)
    assert text.startswith("new: 1 High (cve-1); fixed: 1 Medium (CVE-OLD); in all: 1 High, 1 Low; waived: cve-1 until")
    for command in ("cab agenda --all", "diff next", "report change next --format md"):
        assert "fixed: 1 Medium" in " ".join((await run("alice", command)).split()), command
    assert text in content.draft(change, "key", pages_url=None).description
    assert text in content.history_comment(change)
    assert content.history_name(change) != told
    assert any(text in line for line in from_history(change)), "cab approve --yes and the pages leave it out"
    assert "has waived vulnerabilities" in to_discuss(change)

    await world.approve("next")
    await world.advance(seconds=10)
    assert await world.running("production") == {"app": "1.1.0"}
    assert list(scan_rows(await read_change(world, "next"))) == list(scan_rows(change))


async def test_a_bulk_change_shows_each_stack_only_its_own_scans(fake):
    for name in ("cards", "loans"):
        stack(fake, name, ONE | ENTRY)
    raised(fake, "cards", "loans")
    await fake.settle()
    (change,) = fake.process.store.list(ChangeRequest, ROOT)
    assert len(list(scan_rows(change))) == 2
    assert [name for name, _ in scan_rows(change, "cards")] == ["Vulnerabilities in cards/production"]
