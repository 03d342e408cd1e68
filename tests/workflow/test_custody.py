"""``audit custody`` tells which commits reached production, and those who decide see one line of it before."""

import csv
import io
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.auditrecord import AuditSubject
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.identities import Identities
from lockflight.connector import content
from lockflight.insight.approvals import agenda, brief
from lockflight.policy.audit.rule_edits import IDENTITIES_KIND, IDENTITIES_NAME, chart_values_changed
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.workflow import hubs
from tests.workflow import test_provenance as provenance
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.changes.test_emergency import RULE
from tests.workflow.custody import QUARTER, Audited, brought, exceptions, with_own
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_waves import regions
from tests.workflow.reviews import URL
from tests.workflow.supply_chain import test_scans as scans
from tests.workflow.targets.test_clusters import IN_PROD, connect
from tests.workflow.world import IMAGE, PRODUCTION, ROOT, UAT, FakeWorld


@pytest.fixture
@played_once
async def bank(fake: FakeWorld) -> Audited:
    """Production runs 1.0.0, with one pull request after the starting commit."""
    made = Audited(fake)
    await fake.environment("production", made.production())
    made.repository.change()
    await made.ship("1.0.0")
    return made


def head(bank: Audited) -> str:
    return bank.repository.branches["main"]


async def test_every_commit_is_listed_with_its_review_and_approval_after_its_objects_are_gone(bank: Audited) -> None:
    first, merged = head(bank), bank.repository.change("sam", ["rita", "ravi"])
    await bank.release("1.1.0")
    await bank.settle()
    squashed = bank.repository.change("rita", ["sam"], style="squash")
    await bank.ship("1.2.0")
    await bank.world.delete("Promotion", "chg-payments-1.0.0")
    for name in ("payments-1.0.0", "payments-1.1.0"):
        await bank.world.delete("Release", name)

    report = await bank.report()
    assert (report["exitCode"], exceptions(report)) == (0, [])
    assert brought(report) == with_own(bank, ("1.0.0", [first]), ("1.2.0", [squashed, merged]))
    (span,) = report["ranges"]
    assert (span["from"], span["to"], span["commits"], span["state"]) == (bank.repository.first, squashed, 5, "Joined")
    last = report["deployments"][-1]
    assert (last["approvers"], last["change"], last["images"]) == (["alice (cab)"], "chg-payments-1.2.0", [IMAGE])
    commit = last["commits"][1]
    assert (commit["pullRequest"], commit["review"], commit["reviewers"]) == (2, "Reviewed", ["rita", "ravi"])

    text = (await bank.command("audit", "custody", QUARTER)).stdout
    assert text.index("StartingCommit") < text.index("Commit ranges") < text.index(merged[:12])
    assert "5 commits in 2 deployments" in text
    rows = list(csv.DictReader(io.StringIO((await bank.command("audit", "custody", QUARTER, "-o", "csv")).stdout)))
    listed = [row["Exception"] or row["Commit"] for row in rows]
    assert listed == ["StartingCommit", "NotChecked", *bank.repository.with_own(first, squashed, merged)]
    assert (rows[-1]["Reviewers"], rows[-1]["Charts and images"]) == ("rita, ravi", f"{IMAGE}: not checked")


async def test_ranges_join_through_a_failure_a_rollback_a_roll_forward_and_a_config_release(bank: Audited) -> None:
    first, second = head(bank), bank.repository.change()
    bank.world.helm.fail("payments-app")
    assert await bank.deploy(await bank.release("1.1.0"), strategy="HelmRollback") == "RolledBack"
    third = bank.repository.change()
    await bank.ship("1.2.0")
    await bank.roll_back("payments-1.0.0", "chg-payments-1.2.0")
    fourth = bank.repository.change()
    await bank.ship("1.3.0")
    config = await bank.world.release("1.3.0+cfg.1", name="config", type="Config", basedOn={"name": "payments-1.3.0"})
    assert await bank.deploy(config) == "Succeeded"

    report = await bank.report()
    assert (report["exitCode"], exceptions(report)) == (0, [])
    assert brought(report) == with_own(
        bank,
        ("1.0.0", [first]),
        ("1.1.0", [second]),
        ("1.2.0", [third, second]),
        ("1.0.0", []),
        ("1.3.0", [fourth, third, second]),
        ("1.3.0+cfg.1", []),
    )
    assert report["deployments"][1]["starts"][0]["outcome"] == "RolledBack"
    # A period that begins with the rollback joins what ran before it.
    later = await bank.report("--from", report["deployments"][3]["at"], "--to", "2026-12-31")
    assert (later["exitCode"], later["ranges"][0]["from"], brought(later)) == (0, third, brought(report)[3:])


async def test_a_rollback_to_a_release_that_was_created_again_cannot_claim_another_commit(bank: Audited) -> None:
    first = head(bank)
    bank.repository.change()
    await bank.ship("1.1.0")
    await bank.world.delete("Release", "payments-1.0.0")
    await bank.release("1.0.0", bank.repository.push("main", "dana"))
    await bank.settle()
    await bank.roll_back("payments-1.0.0", "chg-payments-1.1.0")

    report = await bank.report()
    assert (report["deployments"][-1]["revision"], report["ranges"][0]["to"]) == (first, first)


@pytest.mark.parametrize("back_merge", ["merge", "squash"])
async def test_a_hotfix_joins_and_is_only_dropped_if_its_commit_is_not_merged_back(bank: Audited, back_merge) -> None:
    world, repository = bank.world, bank.repository
    await world.edit("Environment", "production", entry=bank.entry(branches=["main", "hotfix"]))
    repository.move("hotfix", head(bank), "dana")
    feature, fix = repository.change(), repository.change(base="hotfix")
    hotfix = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}, "source": {"branch": "hotfix"}}
    await emergency(bank, await bank.release("1.0.1", fix, **hotfix))
    number = repository.open("hotfix", "dana")
    repository.review(number, "rita")
    merged = repository.merge(number, back_merge)
    await bank.ship("1.1.0", includes=["payments-1.0.1"])

    report = await bank.report()
    expected = [("1.0.1", repository.with_own(fix)), ("1.1.0", [merged, *repository.with_own(feature)])]
    assert (report["exitCode"], brought(report)[1:]) == (0, expected)
    assert report["deployments"][-1]["dropped"] == (repository.with_own(fix) if back_merge == "squash" else [])


async def emergency(bank: Audited, release: str) -> None:
    change = await bank.world.emergency("urgent", release, "Manual")
    await bank.world.promote(release, "production", name="urgent")
    await bank.settle()
    await bank.world.approve(change, "erin", role="ecab")
    await bank.settle()
    assert await bank.world.phase("urgent") == "Succeeded", await bank.world.succeeded_message("urgent")


async def test_an_emergency_is_a_gap_until_the_git_server_has_answered(bank: Audited) -> None:
    pushed = bank.repository.push("main", "dana")
    bank.server.error = UnreachableError("git.example cannot be reached")
    await emergency(bank, await bank.release("1.1.0"))
    report = await bank.report()
    assert (report["exitCode"], [kind for kind, _ in exceptions(report)]) == (1, ["Gap", "Emergency"])
    assert brought(report)[-1] == ("1.1.0", [])

    bank.server.error = None
    await bank.retry()
    report = await bank.report()
    assert (report["exitCode"], [kind for kind, _ in exceptions(report)]) == (0, ["DirectPush", "Emergency"])
    assert [(each["id"], each["review"]) for each in report["deployments"][-1]["commits"]] == [(pushed, "Unreviewed")]


async def test_the_middle_of_a_rebase_is_not_reviewed_although_no_gate_has_judged_it(bank: Audited) -> None:
    repository = bank.repository
    for _ in range(2):
        repository.push("work", "dana")
    number = repository.open("work", "dana")
    repository.review(number, "rita")
    middle = repository.commits[repository.merge(number, "rebase")].parents[0]
    await bank.release("1.2.0")
    await bank.settle()
    bank.server.error = UnreachableError("git.example cannot be reached")
    await emergency(bank, await bank.release("1.1.0", middle))
    (commit,) = (await bank.report())["deployments"][-1]["commits"]
    assert (commit["id"], commit["review"]) == (middle, "Unreviewed")


async def test_waivers_of_evidence_and_of_findings_are_counted_and_listed(bank: Audited) -> None:
    world, rules = bank.world, {"evidence": ["pen-test"], "waivable": ["pen-test", "image-scan"]}
    await world.edit("Environment", "production", entry=bank.entry(**rules, scan={"failOn": "High", "maxAge": "7d"}))
    bank.repository.change()
    release = await bank.release("1.1.0")
    await bank.settle()
    await scans.scan(world, {"CVE-1": "High"}, release=release)
    await scans.waive(world, "CVE-1", release=release)
    await world.attest(release, "pen-test", "NotApplicable", "walter", role="cab", reason="no new endpoint")
    assert await bank.deploy(release) == "Succeeded"

    assert brief.what_changes(await stored(bank, f"chg-{release}"))[-1].endswith("all reviewed; 2 waivers.")
    evidence, findings = exceptions(await bank.report())
    assert evidence == ("Waiver", "evidence pen-test: walter, no new endpoint")
    assert (findings[0], "CVE-1" in findings[1], "tess" in findings[1]) == ("Waiver", True, True)


async def test_a_direct_push_and_its_waiver_come_first(bank: Audited) -> None:
    ran, pushed = head(bank), bank.repository.push("main", "dana")
    bank.repository.change(approvers=[])
    release = await bank.release("1.1.0")
    await bank.settle()
    await bank.waive(release, ran)
    assert await bank.deploy(release) == "Succeeded"

    report, waived = await bank.report(), bank.repository.added(ran)
    assert (report["exitCode"], exceptions(report)) == (
        0,
        [
            ("DirectPush", f"{pushed[:12]} by dana <dana@bank.example>"),
            ("Unreviewed", "pull request #2 by dana has 0 of 1 approvals"),
            ("Waiver", f"review of {', '.join(each[:12] for each in waived)}: walter"),
        ],
    )
    assert {each["review"] for each in report["deployments"][-1]["commits"]} == {"Waived"}


async def test_a_force_push_is_a_gap_even_if_it_was_waived_and_names_what_it_dropped(bank: Audited) -> None:
    kept, dropped = head(bank), bank.repository.change()
    await bank.ship("1.1.0")
    bank.repository.move("main", kept, "dana")
    instead = bank.repository.change()
    release = await bank.release("1.2.0")
    await bank.settle()
    await bank.waive(release, dropped)
    assert await bank.deploy(release) == "Succeeded"

    report = await bank.report()
    assert (report["exitCode"], [kind for kind, _ in exceptions(report)]) == (1, ["Gap", "Waiver", "Dropped"])
    assert report["deployments"][-1]["dropped"] == bank.repository.with_own(dropped)
    assert brought(report)[-1:] == with_own(bank, ("1.2.0", [instead]))


async def test_what_got_in_while_the_rule_was_off_is_a_gap(bank: Audited) -> None:
    await bank.world.edit("Environment", "production", entry={})
    unread = bank.repository.push("main", "dana")
    await bank.ship("1.1.0")
    await bank.world.edit("Environment", "production", entry=bank.entry())
    last = bank.repository.change()
    await bank.ship("1.2.0")

    report = await bank.report()
    assert (report["exitCode"], report["ranges"][0]["state"]) == (1, "Gap")
    assert brought(report)[1:] == with_own(bank, ("1.1.0", []), ("1.2.0", [last]))
    ((kind, details),) = exceptions(report)
    assert (kind, unread[:12] in details) == ("Gap", True)
    # The next period is whole again, and says on which unchecked commit it builds.
    later = await bank.report("--from", report["deployments"][-1]["at"], "--to", "2026-12-31")
    assert (later["exitCode"], later["exceptions"][0]["kind"]) == (0, "StartingCommit")


async def test_without_rules_nothing_is_called_reviewed_and_the_command_fails(fake: FakeWorld) -> None:
    bank = Audited(fake)
    await fake.environment("production", PRODUCTION)
    assert (await bank.report())["exitCode"] == 0, "nothing was deployed"
    await bank.ship("1.0.0", evidence=[{"type": "pull-request", "result": "Passed", "reviewers": ["rita"]}])

    report = await bank.report()
    assert (report["exitCode"], brought(report), report["ranges"][0]["state"]) == (1, [("1.0.0", [])], "NotChecked")
    assert report["failure"].startswith("nothing was checked")
    assert "custody" not in await fake.status("ChangeRequest", "chg-payments-1.0.0")


async def test_a_trail_that_lacks_a_record_fails(bank: Audited) -> None:
    await bank.compare()
    result = await bank.command("audit", "custody", QUARTER, without={"action": "Approved"})
    assert (result.exit_code, "may be incomplete" in result.stderr, "Gap: " in result.stdout) == (1, True, True)


async def test_several_clusters_get_one_list_of_commits(fake: FakeWorld) -> None:
    bank = Audited(fake)
    await regions(fake, bank.production(), target={"clusters": ["eu", "us"]})
    commits = []
    for version in ("1.0.0", "1.1.0"):
        commits.append((version, [bank.repository.change()]))
        await bank.ship(version)

    report = await bank.report()
    assert (report["exitCode"], exceptions(report), brought(report)) == (0, [], with_own(bank, *commits))
    assert [each["cluster"] for each in report["deployments"][-1]["starts"]] == ["eu", "us"]


async def test_ranges_join_across_a_restore(monkeypatch: pytest.MonkeyPatch) -> None:
    old = Audited(hubs.Hub())
    monkeypatch.setattr(hubs, "ENVIRONMENTS", {"production": old.production() | IN_PROD})
    await connect(old.world)
    await old.world.install()
    first = old.repository.change()
    await old.ship("1.0.0")
    await old.world.back_up()

    new = Audited(await old.world.lose())
    new.server, new.repository = old.server, old.repository
    await new.world.restore()
    await new.world.resume()
    second = new.repository.change()
    await new.ship("1.1.0")

    report = await new.report()
    assert (report["exitCode"], exceptions(report)) == (0, [])
    assert brought(report) == with_own(new, ("1.0.0", [first]), ("1.1.0", [second]))


async def test_a_modification_by_hand_and_an_image_that_an_emergency_left_unsigned_are_exceptions(
    bank: Audited,
) -> None:
    world, rules = bank.world, bank.production(**provenance.entry())
    rules["changeControl"]["emergency"] = {**RULE, "bypass": ["Provenance"]}
    await world.edit("Environment", "production", **rules)
    bank.repository.change()
    release = await bank.release("1.1.0")
    world.artifact_signatures.sign(await provenance.chart_of(world, release), pem=provenance.KEY)
    await emergency(bank, release)
    environment = Environment.model_validate(await world.raw("Environment", "production"))
    by_hand = UnauthorizedWrite("Deployment/payments-app", "replicas is 5", "hank")
    await record_findings(world.process.deps, environment, "payments", [by_hand])

    assert exceptions(await bank.report()) == [
        ("Emergency", "change urgent, which skipped Provenance"),
        ("Unsigned", f"image {IMAGE[:40]}: SignatureMissing"),
        ("Unauthorized", "Deployment/payments-app: replicas is 5, by hank"),
    ]


async def test_one_person_in_two_roles_is_an_exception(bank: Audited) -> None:
    world = bank.world
    await world.environment("uat", UAT)
    await world.edit("Environment", "production", promotesFrom=["uat"])
    bank.repository.change("dana", ["rita"])
    release = await bank.release("1.1.0")
    in_uat = await world.promote(release, "uat")
    await bank.settle()
    await world.sign_off(in_uat, "jo")
    await bank.settle()
    await world.sign_off(in_uat, "rita@bank.example")
    await bank.settle()
    assert await bank.deploy(release, by="rita") == "Succeeded"

    report = await bank.report()
    assert report["deployments"][-1]["signOffs"] == ["rita@bank.example (business)"], "jo's did not count"
    assert [details for _, details in exceptions(report)] == [
        "rita@bank.example reviewed code and signed off",
        "rita reviewed code and approved the change",
        "rita signed off and approved the change",
    ]


async def test_two_roles_are_found_under_the_aliases_of_that_time(bank: Audited) -> None:
    aliases = Identities.model_validate({"aliases": [{"person": "alice", "names": ["rita"]}]})
    await bank.world.advance(minutes=1)
    subject = AuditSubject(kind=IDENTITIES_KIND, namespace=ROOT, name=IDENTITIES_NAME, uid=IDENTITIES_NAME)
    await bank.world.process.deps.audit.seal(ROOT, chart_values_changed(subject, aliases.as_written(), None, ()))
    bank.repository.change()
    await bank.ship("1.1.0")
    found = [
        (each["version"], each["details"]) for each in (await bank.report())["exceptions"] if each["kind"] == "TwoRoles"
    ]
    assert found == [("1.1.0", "alice reviewed code and approved the change")]


# The line for those who decide


async def stored(bank: Audited, change: str) -> ChangeRequest:
    await bank.settle()
    return ChangeRequest.model_validate(await bank.world.raw("ChangeRequest", change))


async def test_those_who_decide_see_one_line_that_follows_the_facts_and_voids_nothing(bank: Audited) -> None:
    world = bank.world
    await world.edit("Environment", "production", entry=bank.entry(**provenance.entry(provenance=True)))
    ran = head(bank)
    bank.repository.change()
    bank.repository.push("main", "dana")
    bank.server.error = UnreachableError("git.example cannot be reached")
    world.artifact_signatures.down = True
    release = await bank.release("1.1.0")
    name = await bank.propose(release)
    unknown = await stored(bank, name)
    assert brief.what_changes(unknown)[-1] == (
        "The commits are not known yet; 2 charts or images whose signatures are not known."
    )

    bank.server.error, world.artifact_signatures.down = None, False
    for reference in (IMAGE, await provenance.chart_of(world, release)):
        world.artifact_signatures.sign(reference, pem=provenance.KEY)
        origin = {"stated_repository": URL, "stated_commit": head(bank)}
        world.artifact_signatures.sign(reference, provenance.SLSA_V1, pem=provenance.KEY, **origin)
    await bank.retry()
    await bank.waive(release, ran)
    change = await stored(bank, name)
    line = "3 commits in 1 pull request, 1 not reviewed; 1 image built from them; 1 waiver."
    assert change.status.plan_digest == unknown.status.plan_digest
    assert brief.what_changes(change)[-1] == line
    assert ("Custody for production", line) in agenda.agenda_facts(change, ZoneInfo("UTC"))
    assert "not all commits are shown to be reviewed" in agenda.topics_of(change)
    assert f"Custody for production: {line}" in agenda.from_history(change), "cab approve --yes leaves it out"
    assert line in content.draft(change, "key", pages_url=None).description
    assert content.history_name(change) != content.history_name(unknown), "an open ticket gets a comment"
    assert line in content.history_comment(change)
    assert line in " ".join((await bank.command("diff", name)).stdout.split())

    await world.approve(name)
    await world.promote(release, "production")
    await bank.settle()
    await world.advance(minutes=5)
    assert await world.phase(f"{release}-production") == "Succeeded"
    assert (await stored(bank, name)).status.custody == change.status.custody, "it stays as the board saw it"


async def test_the_line_says_all_reviewed_only_if_they_are(bank: Audited) -> None:
    for style in ("merge", "squash", "rebase"):
        bank.repository.change(style=style)
    change = await stored(bank, await bank.propose(await bank.release("1.1.0")))
    assert brief.what_changes(change)[-1] == "4 commits in 3 pull requests, all reviewed."
    assert agenda.topics_of(change) == ()


async def test_a_bulk_change_has_a_line_for_each_stack_that_asks(fake: FakeWorld) -> None:
    for name in ("cards", "loans"):
        bulk.stack(fake, name)
    spec = fake.cluster.raw("Environment", "cards", "production")["spec"]
    bulk.put(fake, "Environment", "cards", "production", spec | {"entry": provenance.entry()})
    bulk.raised(fake, "cards", "loans")
    await fake.settle()
    await fake.advance(minutes=1)
    change = ChangeRequest.model_validate(fake.cluster.raw("ChangeRequest", ROOT, "cve"))
    assert agenda.from_history(change) == (
        "Custody for cards/production: 2 charts or images without the required signatures.",
    )
