"""All commands take names, --yes, and --reason in the same way, can be repeated, and answer briefly."""

import shlex

import click
import pytest

from lockflight.cli.main import cli
from lockflight.cli.names import TAKES
from lockflight.cli.reference import _commands
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.company import Company, beginning, live
from tests.workflow.terminal import reading

COMMANDS = {ctx.command_path.removeprefix("lf "): each for ctx, each in _commands(click.Context(cli, info_name="lf"))}
RELEASE, CHANGE, TESTED = "payments-1.1.0", "payments-1.1.0-production", "payments-1.1.0-system-test"
NEW = f"change new --release {RELEASE} --env production --assessment Small --security-impact none"
ACTIVITY = (
    "change new --activity Other --description Reindex --duration 1h --step Stop --env production --assessment Small "
    "--security-impact none --schedule-start 2027-02-23T10:00:00Z --schedule-end 2027-02-23T12:00:00Z"
)
SCREEN = 25


@beginning
async def raised(company: Company) -> None:
    """1.0.0 runs in production, and its change is to be reviewed. 1.1.0 waits for QA, and has a change."""
    await company.build("payments", "1.1.0")
    await company.run("jo", NEW)


@pytest.fixture
async def company(tmp_path) -> Company:
    company = await live(tmp_path)
    await raised(company)
    return company


def in_script(company: Company, line: str):
    """Without a terminal. Returns the result, and what it has written."""
    api = reading(company)
    return run(api, *shlex.split(line)), api.writes


def written(company: Company) -> dict:
    """All that people have written."""
    lists = ("approvals", "signOffs", "review", "submissions")
    return {
        (raw["kind"], raw["metadata"]["name"]): [raw["spec"], *(raw.get("status", {}).get(each) for each in lists)]
        for raw in company.cluster.all_raw()
        if raw["kind"] != "AuditRecord"
    }


def test_every_command_takes_yes_and_a_reason_wherever_it_takes_a_comment():
    options = {name: {option for each in command.params for option in each.opts} for name, command in COMMANDS.items()}
    assert [name for name, own in options.items() if "--yes" not in own] == ["train", "clusters"]
    assert [name for name, own in options.items() if "--comment" in own and "--reason" not in own] == []


def test_every_command_that_names_a_release_or_its_like_resolves_the_name():
    kinds = {"release", "application", "promotion", "change", "changes"}
    arguments = {
        name for name, command in COMMANDS.items()
        if any(isinstance(each, click.Argument) and each.name in kinds for each in command.params)
    }  # fmt: skip
    # What is restored is not in the cluster, and `why` resolves by itself.
    assert arguments - TAKES.keys() == {"release restore", "why"}
    assert "You can also give a release or an application" in run(FakeApi(), "abort", "--help").output
    for name, takes in TAKES.items():
        assert takes.parameter in [each.name for each in COMMANDS[name].params], name


@pytest.mark.parametrize(
    ("line", "meant"),
    [
        ("why payments", f"{RELEASE} waits for QA"),
        ("status payments", f"{RELEASE} waits for QA"),
        ("plan payments --env production", f"{RELEASE} to production"),
        ("values payments --env uat", f"means release {RELEASE}"),
        ("report release payments", f"means release {RELEASE}"),
        ("diff payments", f"means change {CHANGE}"),
        ("diff payments-1.0.0", "means change chg-1"),
        (f"report change {RELEASE}", f"means change {CHANGE}"),
        ("audit show payments-1.0.0", "means change chg-1"),
        (f"drift show {RELEASE} --env production", "means its application payments"),
        (f"bring-back {RELEASE}", "no release of payments is displaced"),
        (f"sign-off {RELEASE} --role qa", f"{TESTED} signed off"),
        ("sign-off payments --role qa", f"{TESTED} signed off"),
        ("approve payments --role cab", f"{CHANGE} approved"),
        (f"reject {RELEASE} --role cab --reason No", f"{CHANGE} rejected"),
        ("cab defer payments --role cab --reason Later", f"{CHANGE} deferred"),
        ("change cancel payments --reason No", f"{CHANGE} canceled"),
        ("change hold payments --reason Wait --yes", f"{CHANGE} held"),
        ("change edit payments --title Limits", f"{CHANGE} edited"),
        ("change review payments --role cab --outcome Successful --summary Fine", "chg-1 reviewed"),
        ("hold payments --reason Wait", f"{RELEASE} held"),
        ("promote payments --env uat", f"{RELEASE}-uat"),
        ("attest payments --type licenses --result Passed", f"{RELEASE} licenses: Passed"),
        ("verify rerun payments", f"to verify {RELEASE} in system-test again"),
        (f"rollback {RELEASE} --env system-test", "payments-1.0.0-system-test-rollback created"),
    ],
)
async def test_a_release_or_an_application_stands_for_the_only_object_that_fits(company, line, meant):
    assert meant in await company.run("alice", line)


@pytest.mark.parametrize(
    ("line", "code", "texts"),
    [
        ("abort payments --yes", 2, ["several promotions", TESTED, f"{RELEASE}-uat"]),
        (f"sign-off {RELEASE} --role qa --yes", 2, [TESTED, "give that name"]),
        (f"approve {RELEASE} --role cab --yes", 2, [CHANGE, "give that name"]),
        ("promote payments --env uat", 2, [RELEASE, "give that name"]),
        ("promote payments --env uat --yes", 2, [RELEASE, "give that name"]),
        ("attest payments --type licenses --result Passed", 2, [RELEASE]),
        (f"attest {RELEASE} --step regression --result Passed", 2, [TESTED]),
        (f"wait {RELEASE}", 2, [CHANGE]),
        ("emergency deploy payments --env production --incident INC-1 --yes", 2, [RELEASE]),
        ("change cancel payments --reason No", 2, [CHANGE, "or add --yes"]),
        ("unhold payments", 3, ["payments has no held release"]),
        ("approve payments-1.0.0 --role cab --yes", 3, ["has no open change", "chg-1"]),
        ("rollback payments-1.0.0 --env system-test", 2, [f"runs {RELEASE}", "--to payments-1.0.0"]),
        (f"remove {RELEASE} --env production", 2, ["production runs payments-1.0.0"]),
        ("why pyaments-1.1.0", 3, [f"if you mean release {RELEASE}"]),
        ("why pyaments", 3, ["if you mean application payments"]),
        (f"sign-off {TESTED} {RELEASE}-uat", 2, ["train sign-off"]),
        (f"unhold {RELEASE} --reason Mended", 2, ["no place to record a reason"]),
    ],
)
async def test_a_script_is_told_the_exact_name_and_writes_nothing(company, line, code, texts):
    result, writes = in_script(company, line)
    assert (result.exit_code, writes) == (code, []), result.output
    assert [text for text in texts if text not in result.output] == [], result.output


async def test_a_no_to_the_meaning_of_a_name_changes_nothing(company):
    api = reading(company)
    result = run(api, "promote", "payments", "--env", "uat", stdin="n\n", terminal=True)
    assert (result.exit_code, api.writes) == (1, [])
    assert f"Go on with {RELEASE}?" in result.output


async def test_two_releases_under_way_are_listed(company):
    await company.build("payments", "1.2.0")
    said = await company.run("jo", "why payments", exit_code=2)
    assert said.split("name one of them:")[1].split() == ["payments-1.2.0", RELEASE]


@pytest.mark.parametrize(
    "lines",
    [
        [NEW],
        [ACTIVITY],
        [f"approve {CHANGE} --role cab --yes"],
        [f"approve {CHANGE} --condition 'After the backup' --role cab --yes"],
        [f"reject {CHANGE} --role cab --reason No --yes"],
        [f"sign-off {TESTED} --role qa --yes"],
        ["change review chg-1 --role cab --outcome Successful --summary Fine --yes"],
        [f"change submit {CHANGE}"],
        [f"change edit {CHANGE} --title Limits --yes"],
        [f"change hold {CHANGE} --reason Wait"],
        [f"change hold {CHANGE} --reason Wait", f"change unhold {CHANGE}"],
        [f"change cancel {CHANGE} --reason No --yes"],
        [f"change cancel {CHANGE} --reason No", f"change reopen {CHANGE}"],
        [f"abort {TESTED} --reason Wrong --yes"],
        [f"verify rerun {TESTED}"],
        [f"promote {RELEASE} --env uat --yes"],
        [f"hold {RELEASE} --reason Wait --yes"],
        [f"hold {RELEASE} --reason Wait", f"unhold {RELEASE} --yes"],
        ["rollback payments --env system-test --yes"],
        ["freeze now --reason Outage --time-zone UTC --yes"],
        ["delegate to bob --role cab --reason Vacation --end 1w"],
    ],
    ids=lambda lines: lines[-1][:40],
)
async def test_repeating_a_command_succeeds_and_changes_nothing(company, lines):
    for line in lines:
        await company.run("alice", line)
    before = written(company)
    await company.run("alice", lines[-1])
    assert written(company) == before


async def test_canceling_an_ended_change_names_the_one_that_goes_on(company):
    await company.run("alice", f"change cancel {CHANGE} --reason No")
    await company.run("alice", f"change reopen {CHANGE}")
    said = await company.run("alice", f"change cancel {CHANGE} --reason No", exit_code=1)
    assert f"{CHANGE} is over, but {CHANGE}-2 is open for the same" in said


async def test_a_schedule_takes_the_local_time_of_the_calendar(company):
    line = ACTIVITY.replace("2027-02-23T10:00:00Z", "2027-07-06T10:00").replace(
        "2027-02-23T12:00:00Z", "2027-07-06T12:00"
    )
    await company.run("jo", f"{line} --name summer")
    await company.run("jo", f"{line} --name summer")
    await company.run("jo", "change edit summer --schedule-end 2027-07-06T13:00")
    schedule = (await company.raw("ChangeRequest", "summer"))["spec"]["schedule"]
    assert schedule == {"start": "2027-07-06T08:00:00Z", "end": "2027-07-06T11:00:00Z"}


async def test_a_second_change_that_says_something_else_is_not_dropped_silently(company):
    before = written(company)
    said = await company.run("jo", NEW.replace("Small", "Large"), exit_code=1)
    assert f"change {CHANGE} is open for this already, and differs in risk" in said
    assert written(company) == before


@pytest.mark.parametrize(
    "line",
    [
        f"abort {TESTED}",
        f"verify rerun {TESTED}",
        f"sign-off {TESTED} --role qa",
        "train sign-off payments --env system-test --role qa",
        f"approve {CHANGE} --role cab",
        f"change submit {CHANGE}",
        f"change hold {CHANGE}",
        f"hold {RELEASE}",
        "rollback payments --env system-test",
    ],
)
async def test_a_reason_is_in_the_audit_trail(company, line):
    await company.run("alice", f"{line} --reason 'Agreed with Sam'")
    records = [raw["spec"] for raw in company.cluster.all_raw() if raw["kind"] == "AuditRecord"]
    assert any("Agreed with Sam" in str(each) for each in records)


@pytest.mark.parametrize("line", [NEW, f"plan {RELEASE} --env production", "cab agenda", f"why {RELEASE}", "board"])
async def test_an_ordinary_answer_fits_on_one_screen(company, line):
    said = await company.run("jo", line)
    assert 3 < len(said.splitlines()) <= SCREEN, said


async def test_the_usage_line_of_process_approve_is_its_own(company):
    await company.edit_rule("Environment", "production", soak="2d")
    result, writes = in_script(company, "process approve")
    assert (result.exit_code, writes) == (2, [])
    assert "Usage: lockflight process approve [OPTIONS]" in result.output


async def test_the_mails_to_one_person_are_no_rule(company):
    to = {"email": {"secretRef": {"name": "mail"}, "to": ["cab@bank.example"]}}
    await company.create("Notifier", "own", {"to": to, "asks": ["cab"], "person": "carl"})
    await company.create("Notifier", "team", {"to": to, "asks": ["cab"]})
    await company.settle()
    for line in ("audit overview 2027-Q1", "audit rules --env production --on 2027-02-01"):
        said = await company.run("ines", line, exit_code=None)
        assert ("payments/team" in said, "payments/own" in said) == (True, False), said


@pytest.mark.parametrize(
    ("first", "then", "successor"),
    [
        (f"abort {TESTED}", f"promote {RELEASE} --env system-test", f"{TESTED}-2"),
        (f"reject {CHANGE} --role cab --reason No --yes", f"change reopen {CHANGE}", f"{CHANGE}-2"),
    ],
)
async def test_a_repeated_stop_fails_if_another_attempt_goes_on(company, first, then, successor):
    await company.run("alice", first)
    await company.run("jo", then)
    assert f"{successor} is open" in await company.run("alice", first, exit_code=1)


async def test_a_repeated_sign_off_fails_if_another_deployment_waits_for_it(company):
    await company.run("alice", line := f"sign-off {TESTED} --role qa --yes")
    await company.promote(RELEASE, "system-test", name="again")
    await company.settle()
    assert "again is open" in await company.run("alice", line, exit_code=1)


async def test_a_shorter_delegation_is_told_that_the_longer_one_lasts(company):
    await company.run("alice", "delegate to bob --role cab --reason Vacation --end 3w")
    assert "delegate revoke" in await company.run("alice", "delegate to bob --role cab --reason Vacation --end 1w")


async def test_a_release_with_an_open_change_is_under_way_also_without_a_promotion(company):
    await company.build("payments", "1.2.0")
    for kind, name in written(company):
        if kind == "Promotion" and name.startswith(RELEASE):
            await company.run("jo", f"abort {name}", exit_code=None)
    result, writes = in_script(company, "hold payments --reason Broken --yes")
    assert (result.exit_code, writes) == (2, []), result.output
    assert result.output.split("name one of them:")[1].split() == ["payments-1.2.0", RELEASE]
