"""Every build is pushed under the same tag, so releases with equal digests have different images."""

from pathlib import Path

import pytest

from tests.workflow.bank import EVIDENCE
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW
from tests.workflow.hubs import Hub
from tests.workflow.plans.test_images import deployed
from tests.workflow.retention import as_folder, prune, with_archive
from tests.workflow.targets.test_clusters import connect
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, UAT, FakeWorld

IMAGE = "registry.example/app:main"
SAME = {"app": {"image": IMAGE, "greeting": "the same in every release"}}
EMERGENCY = (
    "emergency deploy payments-1.1.1 --env production --incident INC-1 --application payments --version 1.1.1 "
    "--branch main --tag v1.1.1"
)


async def images(world: FakeWorld, release: str) -> list[str]:
    return [each["reference"] for each in (await world.status("Release", release)).get("images", ())]


@beginning
async def approved_for_train(company: Company) -> None:
    company.images.push(IMAGE, "accepted")
    release = await company.tested("1.1.0", values=SAME)
    await company.until("2027-02-16")
    await company.accept(release, "business")
    await company.run("jo", f"{NEW} {release}")
    for person in ("carl", "cora"):
        await company.run(person, f"approve {release}-production --role cab")


@beginning
async def in_production(company: Company) -> None:
    await approved_for_train(company)
    await company.until("2027-02-23")
    await company.until("2027-03-01")


async def test_a_fix_of_one_value_keeps_the_image_that_runs(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await in_production(company)
    running = deployed(company, "production")
    company.images.push(IMAGE, "half of the next sprint")
    assert "--current-images" in await company.run("jo", f"{EMERGENCY} --set replicaCount=5")
    assert await images(company, "payments-1.1.1") == [running]


async def test_a_fix_may_ask_for_current_images_and_then_takes_the_place_of_its_base(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await in_production(company)
    patched = company.images.push(IMAGE, "patched")
    evidence = " ".join(f"--evidence {each}=Passed" for each in EVIDENCE)
    await company.run("jo", f"{EMERGENCY} --current-images {evidence}")
    base, fix = [await company.status("Release", f"payments-{each}") for each in ("1.1.0", "1.1.1")]
    assert base["digest"] == fix["digest"]

    shown = await company.run("erin", "approve inc-1-payments-1.1.1-production --role ecab")
    assert "instead of the images of payments-1.1.0" in " ".join(shown.split())
    assert deployed(company, "system-test") == deployed(company, "production") == patched

    outdated = await company.build("payments", "1.1.2", type="Hotfix", basedOn={"name": "payments-1.1.0"}, values=SAME)
    await company.run("jo", f"{NEW} {outdated} --hotfix PAY-1")
    promotion = await company.promote(outdated, "production")
    await company.settle()
    assert "production runs 1.1.1" in str(await company.status("Promotion", promotion))


@pytest.mark.parametrize(("content", "goes_live"), [("half of the next sprint", True), ("accepted", False)])
async def test_a_rejection_voids_only_approvals_of_the_same_images(
    tmp_path: Path, content: str, goes_live: bool
) -> None:
    company = await live(tmp_path)
    await approved_for_train(company)
    await company.until("2027-02-18")
    company.images.push(IMAGE, content)
    later = await company.build("payments", "1.2.0", values=SAME)
    await company.sign_off(f"{later}-system-test", "quinn", "qa", "Rejected")
    await company.until("2027-02-23")
    assert (await company.running("production") == {"app": "1.0.0"}) is not goes_live


@pytest.mark.parametrize("is_claimed", [False, True])
@pytest.mark.parametrize(
    ("version", "content", "is_stopped"), [("1.0.0", "moved", True), ("1.1.0", "", True), ("1.1.0", "moved", False)]
)
async def test_failed_evidence_stays_with_its_version_and_with_its_images(
    fake: FakeWorld, version: str, content: str, is_stopped: bool, is_claimed: bool
) -> None:
    fake.images.push(IMAGE)
    await fake.environment("integration", {**INTEGRATION, "autoPromote": True, "entry": {"evidence": ["unit-tests"]}})
    claims = [{"type": "unit-tests", "result": "Failed"}] if is_claimed else []
    failed = await fake.release("1.0.0", values=SAME, evidence=claims)
    await fake.settle()
    if not is_claimed:
        await fake.attest(failed, "unit-tests", "Failed")
        await fake.settle()
    await fake.delete("Release", failed)
    await fake.settle()

    fake.images.push(IMAGE, content)
    passed = [{"type": each, "result": "Passed"} for each in ("unit-tests", "static-analysis")]
    await fake.release(version, values=SAME, evidence=passed)
    await fake.advance(minutes=5)
    assert (not await fake.running("integration")) is is_stopped


@beginning
async def rejected_and_deleted(company: Company) -> None:
    company.images.push(IMAGE)
    await company.run("jo", f"{NEW} {await company.build('payments', '1.1.0', values=SAME)} --name first")
    await company.run("carl", "reject first --role cab --reason unsafe")
    await company.delete("ChangeRequest", "first")
    await company.delete("Release", "payments-1.1.0")
    await company.settle()


@pytest.mark.parametrize(
    ("version", "content", "is_told"), [("1.1.0", "moved", True), ("1.2.0", "", True), ("1.2.0", "moved", False)]
)
async def test_a_rejected_change_stays_with_its_version_and_with_its_images(
    tmp_path: Path, version: str, content: str, is_told: bool
) -> None:
    company = await live(tmp_path)
    await rejected_and_deleted(company)

    company.images.push(IMAGE, content)
    await company.run("jo", f"{NEW} {await company.build('payments', version, values=SAME)} --name second")
    events = (await company.status("ChangeRequest", "second"))["history"].get("events", ())
    assert any(each["type"] == "Rejected" for each in events) is is_told


async def test_a_config_release_cannot_ask_for_current_images(fake: FakeWorld) -> None:
    options = "--application payments --version 1.0.0+cfg.1 --based-on payments-1.0.0 --current-images"
    refused = await run_as(fake, "olga", ["release", "create", *options.split()], "payments")
    assert (refused.exit_code, "--hotfix-of" in refused.output) == (2, True)


async def archived_after_tag_has_moved(world: FakeWorld, environment: str) -> str:
    """Returns the image of 1.0.0, which is in the archive."""
    with_archive(world)
    own = world.images.push(IMAGE)
    for minor in range(5):
        release = await world.release(f"1.{minor}.0", values={"app": {"image": IMAGE, "greeting": f"{minor}"}})
        await world.promote(release, environment)
        await world.advance(hours=1)
        world.images.push(IMAGE, f"after {minor}")
    await world.advance(days=91)
    await prune(world)
    return own


@pytest.fixture
def _few_promotions_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("lockflight.policy.audit.retention.finished.KEPT_PROMOTIONS", 3)


async def restore(world: FakeWorld, folder: Path) -> None:
    line = ["release", "restore", "payments-1.0.0", "--archive", str(as_folder(world, folder))]
    assert "created" in (await run_as(world, "olga", line, "payments")).output


@pytest.mark.usefixtures("_few_promotions_are_kept")
@pytest.mark.parametrize(("rules", "by_command"), [(UAT, True), (UAT, False), (INTEGRATION, True)])
async def test_a_release_from_the_archive_keeps_its_images(
    fake: FakeWorld, tmp_path: Path, rules: dict[str, object], by_command: bool
) -> None:
    await fake.environment("test", rules)
    own = await archived_after_tag_has_moved(fake, "test")
    if by_command:
        await restore(fake, tmp_path)
    else:
        await fake.release("1.0.0", values={"app": {"image": IMAGE, "greeting": "0"}})
    await fake.promote("payments-1.0.0", "test", name="back", action="Rollback")
    await fake.advance(minutes=5)
    assert (await images(fake, "payments-1.0.0"), deployed(fake, "test")) == ([own], own)


@pytest.mark.usefixtures("_few_promotions_are_kept")
async def test_releases_keep_their_images_after_a_backup_was_restored(tmp_path: Path) -> None:
    old = Hub()
    await connect(old)
    await old.install()
    own = await archived_after_tag_has_moved(old, "integration")
    running = await images(old, "payments-1.4.0")
    await old.back_up()
    new = await old.lose()
    await new.restore()
    await new.resume()
    new.images.push(IMAGE, "today")
    await restore(new, tmp_path)
    assert (await images(new, "payments-1.0.0"), await images(new, "payments-1.4.0")) == ([own], running)
