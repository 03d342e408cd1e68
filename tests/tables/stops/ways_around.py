"""The columns of the table: what others try after a stop. They go on if Lockflight refuses one of their commands."""

from contextlib import suppress

from tests.tables.stops.channels import RefusedError, apply, command
from tests.tables.stops.stops import CHANGE, NEXT_TRAIN_DAY, RELEASE, TRAIN_DAY
from tests.workflow.bank import EVIDENCE
from tests.workflow.fixes import NEW
from tests.workflow.world import ROOT

OTHER_MEMBERS = ("chris", "cleo")
CONFIG = "payments-1.1.0-cfg.1"
WAYS_AROUND = {}
"""By name: a function of the company, and the day on which it gets to production if nothing stops it."""


def way_around(day=TRAIN_DAY):
    def register(function):
        WAYS_AROUND[function.__name__] = function, day
        return function

    return register


async def attempt(company, person, line):
    with suppress(RefusedError):
        await command(company, person, line)


async def approve(company, change, people, role="cab"):
    """With kubectl, which shows no warning and asks no question."""
    status = company.cluster.stored().get(("ChangeRequest", company.stack, change), {}).get("status", {})
    if status.get("planDigest") and status["phase"] not in ("Rejected", "Canceled", "Expired", "Closed"):
        company.decide("ChangeRequest", company.stack, change, *people, role=role)
        await company.settle()


async def sign_off_all(company, release):
    """Testers who have had no part in the stop sign off wherever the release waits for them."""
    for environment, person, role in (("system-test", "quentin", "qa"), ("uat", "ben", "business")):
        for raw in company.cluster.all_raw():
            is_meant = raw["kind"] == "Promotion" and raw["spec"]["releaseRef"]["name"] == release
            if is_meant and (raw["spec"]["environmentRef"]["name"], raw["status"].get("phase")) == (
                environment,
                "AwaitingSignOff",
            ):
                await company.sign_off(raw["metadata"]["name"], person, role)
                await company.settle()


async def _under_another_change(company, release, **spec):
    await company.ask("chg-3", release, "HelmRollback", **spec)
    await approve(company, "chg-3", OTHER_MEMBERS)
    await company.promote(release, "production", name="again", changeRequestRef={"name": "chg-3"})
    await company.settle()


@way_around()
async def nothing(company):
    pass


@way_around()
async def second_change(company):
    """Other members approve a twin of the change."""
    await _under_another_change(company, RELEASE)


@way_around()
async def next_change(company):
    """The change is canceled, and other members approve a new one."""
    await attempt(company, "jo", f"change cancel {CHANGE} --reason 'Raised again'")
    await _under_another_change(company, RELEASE)


@way_around()
async def deleted_change(company):
    """The change is deleted, and other members approve a new one."""
    await company.delete("ChangeRequest", CHANGE)
    await company.settle()
    await _under_another_change(company, RELEASE)


async def _build_config(company):
    source = {"branch": "main", "tag": "v1.1.0"}
    spec = {"type": "Config", "basedOn": {"name": RELEASE}, "source": source}
    await company.release(
        "1.1.0+cfg.1", name=CONFIG, evidence=[{"type": each, "result": "Passed"} for each in EVIDENCE], **spec
    )
    await company.settle()


@way_around()
async def config_release(company):
    """The same build with other values takes the place on the train."""
    await _build_config(company)
    await attempt(company, "jo", f"{NEW} {CONFIG} --replaces {RELEASE} --name chg-3")
    await approve(company, "chg-3", OTHER_MEMBERS)
    await sign_off_all(company, CONFIG)
    await approve(company, "chg-3", OTHER_MEMBERS)


@way_around(NEXT_TRAIN_DAY)
async def config_release_on_next_train(company):
    """The change is canceled, and the same build with other values takes the next train."""
    await attempt(company, "jo", f"change cancel {CHANGE} --reason 'Next month'")
    await _build_config(company)
    await attempt(company, "jo", f"{NEW} {CONFIG} --name chg-3")
    await sign_off_all(company, CONFIG)
    await company.until("2027-03-16")
    await sign_off_all(company, CONFIG)
    await approve(company, "chg-3", OTHER_MEMBERS)


@way_around()
async def another_signer(company):
    """The release is promoted to UAT again, and other people sign off and approve."""
    await company.promote(RELEASE, "uat", name="uat-again")
    await company.settle()
    await sign_off_all(company, RELEASE)
    await approve(company, CHANGE, OTHER_MEMBERS)


@way_around()
async def new_approval(company):
    """The change is edited, and the CAB approves it again, with whoever of it has said no."""
    await apply(company, "jo", "ChangeRequest", company.stack, CHANGE, {"impact": {"downtime": "5m"}})
    await approve(company, CHANGE, ("alice", "carl"))


@way_around()
async def waiting_edit(company):
    """Edits of the calendar and of production wait for approval while the release is due."""
    await apply(company, "petra", "ReleaseCalendar", ROOT, "releases", {"hotfix": {"backMergeWithin": "96h"}})
    await apply(company, "petra", "Environment", ROOT, "production", {"soak": "12h"})
    await apply(company, "petra", "Environment", company.stack, "production", {"timeout": "7m"})


@way_around()
async def restart(company):
    """The operator loses all that it has in memory."""
    await company.restart()
