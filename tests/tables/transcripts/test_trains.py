"""Releases on their train. That of February has its cut-off on the 15th, UAT on the 16th, production on the 23rd."""

from tests.tables.transcripts.transcript import Transcript
from tests.workflow.company import Company
from tests.workflow.fixes import NEW


async def test_an_ordinary_release(story):
    release = await story.build("1.1.0")
    change = f"{release}-production"
    story.steps()
    await story.run("quinn", f"sign-off {release}-system-test --role qa")
    await story.run("jo", f"change new --env production --release {release}", exit_code=None)
    story.steps()
    await story.run("jo", f"change edit {change} --assessment small --security-impact none")
    story.steps()
    await story.until("2027-02-16")
    await story.run("bea", f"sign-off {release}-uat --role business")
    await story.run("carl", f"approve {change} --role cab")
    story.steps()
    story.account(change)
    await story.run("cora", f"approve {change} --role cab")
    story.steps()
    await story.until("2027-02-23")
    story.steps()
    await story.run("conrad", f"change review {change} --role cab --outcome Successful --summary Fine")
    story.steps()
    story.account(change)
    story.compare("ordinary_release")


async def test_the_deadlines_of_a_team_that_does_nothing(story):
    release = await story.build("1.1.0")
    await story.until("2027-02-16")
    story.steps()
    await story.run("quinn", f"sign-off {release}-system-test --role qa")
    story.steps()
    await story.run("jo", f"promote {release} --env uat")
    for day, hour in (("18", 13), ("18", 16), ("22", 10), ("23", 10), ("26", 10)):
        await story.until(f"2027-02-{day}", hour)
        story.steps()
    story.compare("deadlines")


async def test_a_board_that_hesitates(story):
    release = await story.candidate()
    change = f"{release}-production"
    await story.until("2027-02-16")
    await story.run("bea", f"sign-off {release}-uat --role business")
    await story.run("carl", f"cab defer {change} --role cab --reason Why?")
    story.steps()
    await story.run("jo", f"change answer {change} --comment Because")
    await story.run("carl", f"approve {change} --role cab --condition Backup")
    await story.run("jo", f"change hold {change} --reason Doubts")
    story.steps()
    story.account(change)
    await story.run("jo", f"change unhold {change}")
    await story.run("carl", f"approve {change} --role cab --condition Backup")
    await story.run("cora", f"approve {change} --role cab")
    story.steps()
    await story.run("carl", f"confirm {change} --role cab")
    await story.until("2027-02-23")
    story.account(change)
    story.compare("hesitating_board")


async def test_a_confirmation_that_is_the_last_approval(tmp_path):
    company = Company(tmp_path, "2027-02-01T09:00", "--first-release", "2027-01-26", "--approvals", "1")
    await company.settle()
    await company.approve_rules()
    story = Transcript(company)
    change = f"{await story.candidate('1.0.0')}-production"
    await story.until("2027-02-16")
    await story.run("bea", "sign-off payments-1.0.0-uat --role business")
    await story.run("carl", f"approve {change} --role cab --condition Backup")
    await story.run("jo", f"change edit {change} --assessment smaller")
    story.steps()
    await story.run("cora", f"confirm {change} --role cab")
    story.steps()
    story.compare("last_approval")


async def test_changes_that_end_unused(story):
    release = await story.candidate()
    await story.until("2027-02-16")
    await story.run("bea", f"sign-off {release}-uat --role business")
    await story.run("carl", f"reject {release}-production --role cab --reason Unclear")
    story.steps()
    await story.run("jo", f"{NEW} {release} --name second")
    await story.run("jo", "change cancel second --reason Typo")
    story.steps()
    story.account("second")
    schedule = "--schedule-start 2027-02-23T10:00:00Z --schedule-end 2027-02-23T12:00:00Z"
    await story.run("jo", f"{NEW} {release} --name third {schedule}")
    story.steps()
    await story.until("2027-02-24")
    story.steps()
    story.compare("unused_changes")


async def test_tests_that_fail(story):
    story.company.unreported = {"regression"}
    release = await story.build("1.1.0")
    story.steps()
    await story.run("ci", f"attest {release}-integration --step regression --role regression --result Failed")
    story.steps()
    story.company.unreported = {"performance"}
    await story.run("jo", f"promote {release} --env integration")
    repeated = f"{release}-integration-2 --step regression --role regression --result Passed --comment Flaky"
    await story.run("ci", f"attest {repeated}")
    await story.run("quinn", f"sign-off {release}-system-test --role qa")
    await story.run("jo", f"{NEW} {release}")
    await story.until("2027-02-16")
    story.steps()
    await story.run("ci", f"attest {release} --type performance --result Passed")
    await story.run("bea", f"sign-off {release}-uat --role business --reject --comment Wrong")
    story.steps()
    story.account(f"{release}-production")
    story.compare("failed_tests")


async def test_a_deployment_that_fails(story):
    release = await story.ready_candidate()
    story.note("Helm will fail")
    story.company.helm.fail("payments-app", "no room", at="wait")
    await story.until("2027-02-23")
    story.steps()
    story.account(f"{release}-production")
    await story.run("jo", f"change cancel {release}-production --reason Hopeless")
    assert "covers a rollback" not in await story.company.run("jo", f"why {release}-production --all")
    story.steps()
    story.compare("failed_deployment")


async def test_a_late_fix(story):
    release = await story.ready_candidate()
    fix = await story.build("1.1.1")
    story.steps()
    await story.run("jo", f"{NEW} {fix} --replaces {release}")
    story.steps()
    await story.run("quinn", f"sign-off {fix}-system-test --role qa")
    await story.approve(f"{fix}-production")
    story.steps()
    story.account(f"{fix}-production")
    await story.run("jo", f"change cancel {fix}-production --reason Worse")
    story.steps()
    story.compare("late_fix")


async def test_a_candidate_that_is_overtaken(story):
    await story.candidate()
    await story.candidate("1.1.1")
    story.steps()
    await story.until("2027-02-16")
    story.steps()
    story.compare("overtaken_candidate")


async def test_a_team_that_promotes_by_hand(story):
    story.note("the rules no longer promote for a change")
    await story.company.promotes_by_hand()
    release = await story.candidate()
    story.steps()
    await story.run("jo", f"promote {release} --env uat")
    await story.until("2027-02-16")
    await story.run("bea", f"sign-off {release}-uat --role business")
    await story.approve(f"{release}-production")
    story.steps()
    story.compare("promoting_by_hand")


async def test_services_that_go_together(tmp_path):
    company = Company(tmp_path, "2027-02-01T09:00", "--first-release", "2027-01-26", teams=["payments=payments,ledger"])
    await company.settle()
    await company.approve_rules()
    story = Transcript(company)
    payments, ledger = await story.build("1.1.0"), await story.build("1.0.0", "ledger")
    await story.run("quinn", "train sign-off --role qa")
    await story.run("jo", "train raise --assessment small --security-impact none --together")
    await story.until("2027-02-16")
    await story.run("bea", f"sign-off {payments}-uat --role business")
    await story.approve(f"{payments}-production")
    story.steps()
    await story.run("bea", f"sign-off {ledger}-uat --role business --reject --comment Wrong")
    story.steps()
    story.account(f"{payments}-production")
    story.compare("together")


async def test_a_release_whose_chart_cannot_be_read(story):
    story.note("the registry is down")
    story.company.charts.down = True
    await story.build("1.1.0")
    story.steps()
    story.compare("unresolved_chart")
