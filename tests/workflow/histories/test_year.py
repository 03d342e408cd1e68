"""Two teams in Germany work through 2027 under the unedited generated rules, and each release goes live on its day."""

from collections import defaultdict
from datetime import date, timedelta

from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.workflow.bank import BOARD
from tests.workflow.company import Company

TEAMS = ("payments", "cards")
TRAINS = (
    "2027-01-26", "2027-02-23", "2027-03-23", "2027-04-20", "2027-05-18", "2027-06-15", "2027-07-13",
    "2027-08-10", "2027-09-07", "2027-10-05", "2027-11-02", "2027-11-30", "2028-01-04",
)  # fmt: skip
"""Every fourth Tuesday. December 28 lies in the year-end freeze."""
THURSDAY = 3
WHOLE_BOARD = (*BOARD, "chris")
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
PATCHED_IMAGE = "registry.example/app@sha256:" + "b" * 64
CONFIRMED = {"change": {"hotfix": {"defect": "PAY-1"}}}

EXPECTED = {
    "payments": [
        ("2027-01-26", "1.1.0"),
        ("2027-02-23", "1.2.1"),  # The late fix keeps the train.
        ("2027-03-23", "1.3.0"),
        ("2027-04-20", "1.4.0"),
        ("2027-05-11", "1.4.1"),  # It has soaked on Wednesday, May 5, but Thursday's window is on Ascension Day.
        ("2027-05-18", "1.5.0"),
        ("2027-06-15", "1.6.0"),
        ("2027-07-08", "1.6.1"),  # The hotfix soaks for a day.
        ("2027-07-13", "1.7.1"),  # The candidate is rebuilt with it.
        ("2027-08-10", "1.8.0"),
        ("2027-09-07", "1.9.0"),
        ("2027-10-05", "1.10.0"),
        ("2027-11-02", "1.11.0"),
        ("2027-11-30", "1.12.0"),
        ("2028-01-04", "1.12.1"),  # The first window after the freeze.
    ],
    "cards": [
        ("2027-02-23", "1.2.0"),
        ("2027-03-23", "1.3.0"),
        ("2027-03-30", "1.2.0"),  # The way back needs no lead time, only its approval.
        ("2027-04-20", "1.4.0"),
        ("2027-06-15", "1.6.0"),  # Built on Monday, May 10. Whit Monday has moved the cut-off to the Friday before.
        ("2027-08-10", "1.8.0"),
        ("2027-08-19", "1.8.0_cfg.1"),  # Three business days after Monday.
        ("2027-11-30", "1.12.0"),
        ("2027-12-21", "1.12.1"),  # The emergency passes the freeze.
        ("2028-01-04", "1.13.0"),
    ],
}


async def build(company, version, **spec):
    """All builds share one chart, so the one after a patch names the patched image, or it would undo the patch."""
    if (company.stack, version) == ("payments", "1.5.0"):
        spec["values"] = {"app": {"image": PATCHED_IMAGE}}
    await company.tested(version, **spec)


async def accept_and_ask(company, version):
    release = f"{company.stack}-{version}"
    await company.accept(release, "business")
    await company.ask(f"chg-{version}", release, "HelmRollback" if await company.running("production") else "Uninstall")
    await company.promote(release, "production")


async def fix(company, version, change, **spec):
    """Its change comes first, and then it passes each environment that it is not promoted to automatically."""
    release = await company.release(version, name=f"{company.stack}-{version.replace('+', '-')}", **spec)
    await company.ask(f"chg-{release}", release, "HelmRollback", **change)
    if change is not STANDARD:
        company.decide("ChangeRequest", company.stack, f"chg-{release}", *WHOLE_BOARD)
    if "hotfix" in change:
        await company.promote(release, "system-test")
    await company.settle()
    await pass_uat(company, release)
    await company.promote(release, "production")


async def pass_uat(company, release):
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.promote(release, "uat")
    await company.settle()
    await company.accept(release, "business")


async def roll_back(company, version):
    release, change = f"{company.stack}-{version}", {"name": f"back-to-{version}"}
    await company.ask(change["name"], release, "Manual")
    await company.promote(release, "production", name="back", action="Rollback", changeRequestRef=change)


async def approve_rollback(company, version):
    company.decide("ChangeRequest", company.stack, f"back-to-{version}", *WHOLE_BOARD)


async def emergency(company, version, **spec):
    release = await company.build(company.stack, version, **spec)
    line = f"emergency deploy {release} --env production --incident INC-1 --severity Sev1 --security-impact none"
    await company.run("jo", f"{line} --name inc-1")
    await company.approve("inc-1", "erin", role="ecab")


async def make_up_for_emergency(company, version):
    await pass_uat(company, f"{company.stack}-{version}")
    company.decide("ChangeRequest", company.stack, "inc-1", *BOARD)


def patch_of(version):
    values = {"greeting": version, "image": PATCHED_IMAGE}
    return {"change": STANDARD, "values": {"app": values}}


def replacing(candidate, train):
    return {"change": {"replaces": {"release": candidate, "train": train}}}


def based_on(kind, release):
    return {"type": kind, "basedOn": {"name": release}}


BETWEEN_TRAINS = (
    ("2027-02-19", "payments", fix, "1.2.1", replacing("payments-1.2.0", "2027.02")),
    ("2027-03-25", "cards", roll_back, "1.2.0", {}),
    ("2027-03-30", "cards", approve_rollback, "1.2.0", {}),
    ("2027-05-04", "payments", fix, "1.4.1", patch_of("1.4.0")),
    ("2027-05-10", "cards", build, "1.6.0", {}),
    ("2027-06-08", "cards", accept_and_ask, "1.6.0", {}),
    ("2027-07-07", "payments", fix, "1.6.1", based_on("Hotfix", "payments-1.6.0") | CONFIRMED),
    ("2027-07-09", "payments", fix, "1.7.1", replacing("payments-1.7.0", "2027.07") | {"includes": ["payments-1.6.1"]}),
    ("2027-08-16", "cards", fix, "1.8.0+cfg.1", based_on("Config", "cards-1.8.0") | {"change": {}}),
    ("2027-12-20", "payments", fix, "1.12.1", patch_of("1.12.0")),
    ("2027-12-21", "cards", emergency, "1.12.1", based_on("Hotfix", "cards-1.12.0")),
    ("2027-12-22", "cards", make_up_for_emergency, "1.12.1", {}),
    ("2027-12-23", "cards", build, "1.13.0", {"includes": ["cards-1.12.1"]}),
    ("2027-12-28", "cards", accept_and_ask, "1.13.0", {}),
)
USUAL_TRAINS = {"payments": range(1, 13), "cards": (2, 3, 4, 8, 12)}
"""The trains for which a team builds two weeks ahead, and asks one week ahead."""


def work_by_day():
    work = defaultdict(list)
    for number, day in enumerate(map(date.fromisoformat, TRAINS), 1):
        for team in (each for each in TEAMS if number in USUAL_TRAINS[each]):
            work[day - timedelta(days=13)].append((team, build, f"1.{number}.0", {}))
            work[day - timedelta(days=7)].append((team, accept_and_ask, f"1.{number}.0", {}))
    for day, *step in BETWEEN_TRAINS:
        work[date.fromisoformat(day)].append(step)
    return work


def days_to_play(work):
    """Days with work, each expected day and the one before, and the meeting before a train. The others cost time."""
    expected = {date.fromisoformat(day) for each in EXPECTED.values() for day, _ in each}
    meetings = {date.fromisoformat(day) - timedelta(days=5) for day in TRAINS}
    further_thursdays = {date(2027, 5, 6), date(2028, 1, 6)}
    return sorted({*work, *expected, *(day - timedelta(days=1) for day in expected), *meetings, *further_thursdays})


def changes_of(company):
    return [each for each in company.cluster.everything() if each.kind == "ChangeRequest"]


async def board_meets(company):
    for change in changes_of(company):
        team, name = change.metadata.namespace, change.metadata.name
        if change.status.phase == "Authorize":
            company.decide("ChangeRequest", team, name, *WHOLE_BOARD)
        elif change.status.phase == "Review":
            with company.team(team):
                await company.review(name)


def new_company(folder):
    return Company(folder, "2027-01-11T09:00", "--first-release", TRAINS[0], teams=TEAMS)


async def play_year(company, work):
    """Yields each day when its work is done."""
    await company.settle()
    await company.approve_rules()
    went_live = {team: [] for team in TEAMS}
    for day in days_to_play(work):
        # What was begun at ten, and takes whole days, is over at eleven.
        await company.until(str(day), 10 if work[day] else 11)
        if day.weekday() == THURSDAY:
            await board_meets(company)
            await company.settle()
        for team, step, version, spec in work[day]:
            with company.team(team):
                await step(company, version, **spec)
                await company.settle()
        for team, known in went_live.items():
            with company.team(team):
                known.extend((str(day), version) for version, _ in (await company.history("production"))[len(known) :])
            assert known == [each for each in EXPECTED[team] if each[0] <= str(day)], team
        yield day
    assert went_live == EXPECTED


async def test_each_release_of_a_year_goes_live_on_its_day(tmp_path):
    company = new_company(tmp_path)
    async for _ in play_year(company, work_by_day()):
        pass

    assert {
        each.metadata.name: each.status.waits_for for each in changes_of(company) if not each.status.phase.ended
    } == {}
    await RecordComparer(company.process.deps, company.process.deps.audit).round()
    await company.run("audrey", "audit verify")
