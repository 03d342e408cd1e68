"""What the process document calls prevented is tried under the generated rules. See test_controls.py."""

from pathlib import Path
from typing import Any

import pytest

from tests.fakes.git_server import FakeGitServer
from tests.workflow.bank import BOARD
from tests.workflow.company import Company, live
from tests.workflow.fixes import candidate_accepted, candidate_in_uat
from tests.workflow.histories.test_routes import HOTFIX, PATCH, STANDARD
from tests.workflow.reviews import URL, GitWorld

RELEASE = "payments-1.1.0"
TRAIN_DAY = "2027-02-23"


@pytest.fixture
async def company(tmp_path: Path) -> Company:
    return await live(tmp_path)


async def stopped_by(company: Company, release: str, environment: str = "production") -> set[str]:
    """Ask for the promotion. Returns the reasons of its closed gates, if it was not deployed."""
    promotion = f"{release}-{environment}"
    if not any((each.kind, each.metadata.name) == ("Promotion", promotion) for each in await company.objects()):
        await company.promote(release, environment)
    await company.settle()
    assert (await company.running(environment)).get("app") != release.removeprefix("payments-")
    gates = (await company.status("Promotion", promotion))["gates"]
    return {each["reason"] for each in gates if each["outcome"] in ("Waiting", "Denied")}


async def raised(company: Company, *approvers: str, **spec: Any) -> None:
    await company.change("chg-2", RELEASE, "HelmRollback", **spec)
    await company.settle()
    company.decide("ChangeRequest", "payments", "chg-2", *approvers)
    await company.settle()


async def test_a_release_that_breaches_nothing_waits_only_for_its_train(company: Company) -> None:
    await candidate_accepted(company)
    await raised(company, *BOARD)
    await company.until("2027-02-22")
    assert await stopped_by(company, RELEASE) == {"TrainNotDue"}
    await company.until(TRAIN_DAY)
    assert await company.running("production") == {"app": "1.1.0"}


@pytest.mark.parametrize(
    ("approvers", "spec", "reason"),
    [
        pytest.param(BOARD[:1], {}, "ApprovalsMissing", id="one approval"),
        pytest.param(("jo", "carl"), {}, "ApprovalsMissing", id="its own approval"),
        pytest.param(BOARD, {"rollbackPlan": None}, "NoRollbackPlan", id="no rollback plan"),
        pytest.param(BOARD, {"risk": None}, "AssessmentMissing", id="no risk assessment"),
    ],
)
async def test_a_deficient_change_misses_the_train(
    company: Company, approvers: tuple[str, ...], spec: dict[str, Any], reason: str
) -> None:
    await candidate_accepted(company)
    await raised(company, *approvers, **spec)
    await company.until(TRAIN_DAY)
    assert reason in await stopped_by(company, RELEASE)


async def test_a_release_without_a_change_misses_the_train(company: Company) -> None:
    await candidate_accepted(company)
    await company.until(TRAIN_DAY)
    assert "NoMatchingChange" in await stopped_by(company, RELEASE)


async def test_an_approved_release_without_the_sign_off_of_uat_misses_the_train(company: Company) -> None:
    await candidate_in_uat(company)
    await raised(company, *BOARD)
    await company.until(TRAIN_DAY)
    assert await stopped_by(company, RELEASE) == {"UpstreamNotPassed", "NotRunningUpstream"}
    assert await company.phase(f"{RELEASE}-uat") == "AwaitingSignOff"


async def test_an_image_that_was_not_tested_does_not_enter_production(company: Company) -> None:
    await candidate_accepted(company)
    await company.edit_rule("Environment", "production", values={"image": PATCH["app"]["image"]})
    await company.approve_rules()
    assert "ImageNotTestedUpstream" in await stopped_by(company, RELEASE)


async def test_a_namespace_of_another_environment_takes_no_release(company: Company) -> None:
    company.cluster.put_namespace("payments-integration", stack="payments", environment="uat", tier="UAT")
    await company.build("payments", "1.1.0")
    assert "NamespaceBoundElsewhere" in await stopped_by(company, RELEASE, "integration")


@pytest.mark.parametrize("environment", ["system-test", "uat", "production"])
async def test_a_release_that_has_not_passed_integration_enters_nothing_later(
    company: Company, environment: str
) -> None:
    company.unreported = {"regression"}
    await company.build("payments", "1.1.0")
    await stopped_by(company, RELEASE, environment)
    assert await company.gate(f"{RELEASE}-{environment}", "Order") == "UpstreamNotPassed"


async def test_a_release_without_the_sign_off_of_system_test_does_not_enter_uat(company: Company) -> None:
    await company.build("payments", "1.1.0")
    await company.until("2027-02-16")
    assert await stopped_by(company, RELEASE, "uat") == {"UpstreamNotPassed"}
    assert await company.phase(f"{RELEASE}-system-test") == "AwaitingSignOff"


async def test_a_release_that_fails_a_check_of_lockflight_goes_no_further(company: Company) -> None:
    company.helm.fail_test("payments-app")
    await company.build("payments", "1.1.0")
    assert await company.phase(f"{RELEASE}-system-test") == "RolledBack"
    assert "UpstreamNotPassed" in await stopped_by(company, RELEASE, "uat")


@pytest.mark.parametrize(
    ("built", "asked", "spec"),
    [
        pytest.param("2027-02-01", "2027-02-15", {}, id="before the date for candidates"),
        pytest.param("2027-02-16", "2027-02-17", {}, id="after the cut-off"),
        pytest.param("2027-02-01", "2027-02-02", HOTFIX, id="a hotfix that nobody has confirmed"),
    ],
)
async def test_a_release_does_not_enter_uat_ahead_of_its_train(
    company: Company, built: str, asked: str, spec: dict[str, Any]
) -> None:
    await company.until(built, 11)
    release = await company.tested("1.0.1", **spec)
    await company.until(asked)
    assert await stopped_by(company, release, "uat") == {"TrainNotDue"}


async def test_a_standard_change_that_exceeds_its_pattern_is_not_deployed(company: Company) -> None:
    await candidate_accepted(company)
    await raised(company, **STANDARD)
    await company.until(TRAIN_DAY)
    assert "PatternExceeded" in await stopped_by(company, RELEASE)


async def test_a_standard_change_waits_for_its_window(company: Company) -> None:
    release = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", release, "HelmRollback", **STANDARD)
    await company.accept(release, "business")
    await company.until("2027-02-03")
    assert await stopped_by(company, release) == {"WindowClosed"}


async def test_an_edit_that_lowers_the_quorum_does_not_count_until_it_is_approved(company: Company) -> None:
    await candidate_accepted(company)
    control = company.cluster.raw("Environment", "lockflight-system", "production")["spec"]["changeControl"]
    one = {"approvals": [{"role": "cab", "count": 1}], "validForTrain": True}
    await company.edit_rule("Environment", "production", changeControl=control | {"normal": one})
    await raised(company, "carl")
    await company.until(TRAIN_DAY)
    assert await stopped_by(company, RELEASE) == {"ApprovalsMissing"}


async def test_with_reviews_the_git_server_refutes_a_direct_push_a_branch_and_a_tag(tmp_path: Path) -> None:
    start = FakeGitServer().create().first
    options = ("--reviews", URL, "--starting-commit", f"payments={start}")
    company = Company(tmp_path, "2027-01-11T09:00", *options)
    git = GitWorld(company)
    repository = git.repository
    await company.settle()
    await company.approve_rules()

    async def build(version: str, commit: str, *, is_tagged: bool = True) -> str:
        if is_tagged:
            repository.tag(f"v{version}", commit)
        source = {"repository": URL, "revision": commit, "branch": "main", "tag": f"v{version}"}
        release = await company.build("payments", version, source=source)
        await git.settle()
        return release

    reviewed = repository.change()
    await build("1.0.0", reviewed)
    assert await company.running("system-test") == {"app": "1.0.0"}
    untagged = await build("1.1.0", reviewed, is_tagged=False)
    assert await stopped_by(company, untagged, "system-test") == {"TagNotConfirmed"}
    elsewhere = await build("1.2.0", repository.push("feature/x", "dana"))
    assert "NotOnBranch" in await stopped_by(company, elsewhere, "system-test")
    pushed = await build("1.3.0", repository.push("main", "dana"))
    assert await stopped_by(company, pushed, "system-test") == {"ReviewMissing"}
