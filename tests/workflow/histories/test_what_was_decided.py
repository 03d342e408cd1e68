"""An approved release keeps its place until somebody decides, and one that was given up delays no other."""

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW
from tests.workflow.histories.test_precedence import board, runs
from tests.workflow.reader import Reader

OLDER, NEWER = "payments-1.1.0", "payments-1.2.0"
REJECT = f"reject {NEWER}-production --role cab --reason Later"


@beginning
async def two_candidates(company: Company) -> None:
    """February 8. Both wait for UAT, which opens on the 16th, and only the older one is approved."""
    for release in (OLDER, NEWER):
        await company.build("payments", release.removeprefix("payments-"))
        await company.run("quinn", f"sign-off {release}-system-test --role qa")
        await company.run("jo", f"{NEW} {release}")
        if release == OLDER:
            await board(company, f"{OLDER}-production")
            await company.until("2027-02-08")


@pytest.fixture
async def company(tmp_path) -> Company:
    company = await live(tmp_path)
    await two_candidates(company)
    return company


async def steps(company: Company, release: str) -> list[dict]:
    return (await company.status("Release", release))["nextSteps"]


@pytest.mark.parametrize("is_rejected", [False, True])
async def test_an_approved_release_goes_live_although_a_newer_one_has_a_change(company, is_rejected):
    assert {each["action"] for each in await steps(company, OLDER)} == {"Wait"}
    if is_rejected:
        await company.run("carl", REJECT)
    await company.until("2027-02-16")
    assert await runs(company, "uat") == "1.1.0"
    await Reader(company, OLDER).follow()
    await company.until("2027-02-23")
    assert await runs(company) == "1.1.0"


@pytest.mark.parametrize("day", ["2027-02-11", "2027-02-16"], ids=["before its test", "during its test"])
async def test_the_newer_release_takes_over_with_its_approval_and_says_so(company, day):
    await company.until(day)
    assert [each.get("displaces") for each in await steps(company, NEWER) if each["action"] == "Approve"] == [OLDER]
    await board(company, f"{NEWER}-production")
    await company.until("2027-02-17")
    assert (await runs(company, "uat"), await company.phase(f"{OLDER}-uat")) == ("1.2.0", "Superseded")


async def test_a_newer_release_does_not_pass_an_approved_one_that_waits_for_something_else(company):
    await company.run("quinn", f"sign-off {OLDER}-system-test --role qa --withdraw --comment Wrong")
    await company.until("2027-02-16")
    assert (await runs(company, "uat"), await company.gate(f"{NEWER}-uat", "Concurrency")) == (
        "1.0.0",
        "TestInProgress",
    )


async def test_an_approved_release_returns_when_what_a_person_put_in_its_place_is_rejected(company):
    assert f"{OLDER} is approved, and has yet to be tested in uat" in await company.run(
        "jo", f"promote {NEWER} --env uat"
    )
    await company.until("2027-02-16")
    await company.advance(minutes=1)
    assert await runs(company, "uat") == "1.2.0"
    await company.run("carl", REJECT)
    await Reader(company, OLDER).follow()
    await company.until("2027-02-23")
    assert await runs(company) == "1.1.0"


@beginning
async def built_before_the_cut_off(company: Company) -> None:
    """The regression test of 1.1.0 in integration has no result yet."""
    company.unreported.add("regression")
    await company.until("2027-02-15", 16)
    await company.advance(minutes=30)
    await company.run("jo", f"{NEW} {await company.build('payments', '1.1.0')}")


@pytest.mark.parametrize(
    ("person", "line", "version"),
    [
        ("jo", f"why {OLDER}", "1.1.0"),
        ("jo", f"hold {OLDER} --reason 'Given up'", "1.2.0"),
        ("jo", f"change cancel {OLDER}-production --reason 'Given up'", "1.2.0"),
        ("carl", f"reject {OLDER}-production --role cab --reason Risky", "1.2.0"),
        ("rita", "train drop payments --reason Later", "1.2.0"),
    ],
)
async def test_the_next_build_waits_for_a_test_only_until_that_release_is_given_up(tmp_path, person, line, version):
    company = await live(tmp_path)
    await built_before_the_cut_off(company)
    await company.advance(minutes=40)
    await company.build("payments", "1.2.0")
    await company.run(person, line)
    assert await runs(company, "integration") == version


async def test_a_release_that_was_given_up_supersedes_no_other(tmp_path):
    company = await live(tmp_path)
    for version in ("1.1.0", "1.2.0"):
        await company.run("quinn", f"sign-off {await company.build('payments', version)}-system-test --role qa")
    await company.run("jo", f"hold {NEWER} --reason 'Given up'")
    for release in (OLDER, NEWER):
        await company.promote(release, "uat")
    await company.until("2027-02-16")
    assert await runs(company, "uat") == "1.1.0"
