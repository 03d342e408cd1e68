"""Commands refuse exactly what the operator would never start, and print a command that works."""

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.operations.common.errors import ForbiddenError
from tests.printed import commands_in
from tests.workflow import terminal
from tests.workflow import test_standard as catalog
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.changes.test_bulk import put
from tests.workflow.promotions.test_back_out_across_irreversible import failed_migration
from tests.workflow.promotions.test_metrics import EMERGENCIES, MeasuredWorld
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT

NEW = "payments-1.1.0"
PROMOTE = f"promote {NEW} --env production"


async def jo(world, command: str) -> str:
    """Raises AssertionError if the command fails."""
    output = await terminal.type_in(world, ["lockflight", "-n", "payments", *command.split()], "jo")
    await world.settle()
    return output


async def warned(world, command: str, person: str = "jo") -> str:
    """The warnings of a command that succeeds."""
    output = await terminal.type_in(world, ["lockflight", "-n", "payments", *command.split()], person, with_notes=True)
    await world.settle()
    return "\n".join(line for line in output.splitlines() if line.startswith("! "))


async def refused(world, command: str) -> str:
    before = len(world.cluster.all_raw())
    with pytest.raises(AssertionError, match="error: ") as failure:
        await jo(world, command)
    assert len(world.cluster.all_raw()) == before
    return str(failure.value).partition("error: ")[2].splitlines()[0]


async def follow(world, error: str) -> str:
    """Run the commands at the end of an error, and approve the change. Returns what runs then."""
    for words in commands_in(error.rpartition(": run ")[2].replace(", then ", "\n"), ("payments", "production")):
        await terminal.type_in(world, words, "jo")
        await world.settle()
    for change in [each for each in world.cluster.all_raw() if each["kind"] == "ChangeRequest"]:
        if change["status"]["phase"] == "Authorize":
            await world.approve(change["metadata"]["name"])
    await world.minutes(1)
    return (await world.running("production"))["app"]


async def production(*versions: str) -> MeasuredWorld:
    world = MeasuredWorld()
    await world.environment("production", PRODUCTION | EMERGENCIES)
    for version in versions:
        await world.deploy(version, "production")
        await world.minutes(1)
    return world


async def rolled_back() -> MeasuredWorld:
    world = await production("1.0.0", "1.1.0")
    await jo(world, "rollback payments --env production --reason Refunds")
    await world.minutes(1)
    return world


def hide_bulk_changes(monkeypatch) -> None:
    """As the roles of the charts do for a team."""
    list_all = terminal._Api.list

    def list_own(api, kind, namespace, selector=None):
        if (kind, namespace) == (CHANGE_REQUEST, ROOT):
            raise ForbiddenError("forbidden")
        return list_all(api, kind, namespace, selector)

    monkeypatch.setattr(terminal._Api, "list", list_own)


async def test_after_a_rollback_it_takes_a_new_change_also_during_a_freeze(monkeypatch):
    hide_bulk_changes(monkeypatch)
    world = await rolled_back()
    (applied,) = (r.spec.facts for r in world.records(AuditAction.APPLIED) if r.spec.facts["action"] == "Rollback")
    assert applied["statedReason"] == "Refunds"
    await world.freeze()
    error = await refused(world, PROMOTE)
    assert "already succeeded under change chg-1.1.0" in error
    await world.edit("FreezeWindow", "stop", lift={"reason": "over"})
    assert await follow(world, error) == "1.1.0"
    assert "nothing to deploy" in await jo(world, f"{PROMOTE} --wait")


async def test_a_bulk_change_that_the_team_cannot_read_is_used_once(monkeypatch):
    hide_bulk_changes(monkeypatch)
    world = await rolled_back()
    spec = dict((await world.raw("ChangeRequest", "chg-1.1.0"))["spec"])
    del spec["releaseRef"]
    put(world, "ChangeRequest", ROOT, "bulk", spec | {"releases": [{"stack": "payments", "name": NEW}]})
    await world.settle()
    await jo(world, PROMOTE)
    change = world.cluster.raw("ChangeRequest", ROOT, "bulk")
    approval = {"role": "cab", "decision": "Approved", "by": "alice", "generation": 1}
    change["status"]["approvals"] = [approval | {"planDigest": change["status"]["planDigest"]}]
    world.cluster.put(change)
    await world.minutes(1)
    assert await world.running("production") == {"app": "1.1.0"}
    await jo(world, "rollback payments --env production")
    await world.minutes(1)
    assert f"under bulk change {ROOT}/bulk" in await refused(world, PROMOTE)


@pytest.mark.parametrize("end", ["rejected", "canceled", "expired"])
async def test_an_ended_change_stops_only_the_promotion_that_names_it(end):
    world = await production("1.0.0")
    schedule = {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"} if end == "expired" else None
    await world.change(
        "chg", await world.release("1.1.0"), "HelmRollback", **{"schedule": schedule} if schedule else {}
    )
    await world.settle()
    if end == "rejected":
        await world.approve("chg", decision="Rejected")
    if end == "canceled":
        await jo(world, "change cancel chg --reason no")
    await world.minutes(1)
    assert "change new --release" in await refused(world, f"{PROMOTE} --change chg")
    await jo(world, PROMOTE)
    assert await world.gate(f"{NEW}-production", "ChangeControl") == "NoMatchingChange"


async def test_a_change_without_attempts_left_does_not_stand_in_the_way_of_the_next():
    world = await production("1.0.0")
    await world.edit("Environment", "production", changeControl=PRODUCTION["changeControl"] | {"attempts": 1})
    world.helm.fail("payments-app")
    await world.deploy("1.1.0", "production")
    await world.minutes(1)
    error = await refused(world, PROMOTE)
    assert "has been used for 1 promotions" in error
    assert await follow(world, error) == "1.1.0"


async def lower_version(world):
    await world.release("0.9.0")
    return "payments-0.9.0", {}


async def never_ran(world):
    await world.release("0.9.0")
    return "payments-0.9.0", {"action": "Rollback"}


async def wrong_branch(world):
    await world.edit("Environment", "integration", entry={"branches": ["main"]})
    return await world.release("1.1.0", source={"branch": "spike"}), {}


async def failed_test(world):
    await world.edit("Environment", "integration", entry={"evidence": ["unit-tests"]})
    return await world.release("1.1.0", evidence=[{"type": "unit-tests", "result": "Failed"}]), {}


async def retired(world):
    await world.edit("Environment", "integration", retired=True)
    return await world.release("1.1.0"), {}


@pytest.mark.parametrize("prepare", [lower_version, never_ran, wrong_branch, failed_test, retired])
async def test_what_no_change_can_mend_is_refused_with_the_words_of_the_gate(prepare):
    world = MeasuredWorld()
    await world.environment("integration", INTEGRATION)
    await world.deploy("1.0.0")
    release, spec = await prepare(world)
    await world.minutes(1)
    error = await refused(world, f"promote {release} --env integration {'--rollback' if spec else ''}")
    promotion = await world.promote(release, "integration", **spec)
    await world.settle()
    assert await world.phase(promotion) == "Rejected"
    assert error.split(": ")[1] in await world.succeeded_message(promotion)


async def test_a_rejected_sign_off_ends_the_way():
    world = MeasuredWorld()
    await world.environment("uat", UAT | {"exit": {"signOffs": [{"role": "business"}]}})
    await world.environment("production", PRODUCTION | {"promotesFrom": ["uat"]})
    await world.sign_off(await world.deploy("1.1.0", "uat"), "carol", decision="Rejected")
    await world.settle()
    assert "sign-off of payments-1.1.0 in uat was rejected" in await refused(world, PROMOTE)


async def test_nobody_is_woken_up_for_an_emergency_without_a_way_back():
    world = await failed_migration("production", PRODUCTION | EMERGENCIES)
    command = "emergency rollback payments --env production --to payments-1.0.0 --incident INC-1"
    assert "cannot be rolled back" in await refused(world, command)


async def test_a_rollback_after_its_time_needs_its_own_change_and_can_be_repeated():
    world = await production("1.0.0", "1.1.0")
    await world.advance(days=2)
    error = await refused(world, "promote payments-1.0.0 --env production --rollback --change chg-1.1.0")
    assert await follow(world, error) == "1.0.0"
    again = "rollback payments --env production --to payments-1.0.0 --reason again --assessment none"
    assert (await jo(world, again)).strip().endswith("payments-1.0.0-production-rollback unchanged")


async def test_a_rollback_is_covered_after_the_schedule_of_its_change():
    world = await production("1.0.0")
    release, now = await world.release("1.1.0"), world.clock.now()
    schedule = {"start": f"{now:%Y-%m-%d}T00:00:00Z", "end": f"{now:%Y-%m-%d}T23:00:00Z"}
    await world.change("chg", release, "HelmRollback", schedule=schedule)
    await world.settle()
    await world.approve("chg")
    await jo(world, PROMOTE)
    await world.advance(hours=24)
    await jo(world, "rollback payments --env production")
    assert await world.running("production") == {"app": "1.0.0"}


async def test_a_standard_change_beyond_its_pattern_waits_with_a_warning(fake):
    await catalog.stack(fake)
    await fake.release("1.1.0")
    await fake.release("1.0.1", values={"app": {"replicaCount": 7}})
    await fake.settle()
    new = "change new --env production --standard"
    assert "version 1.0.0 → 1.1.0 (Minor)" in await warned(fake, f"{new} patch --release {NEW}")
    assert "does not exist" in await warned(fake, f"{new} pacth --release {NEW} --name typo")

    # Only the operator knows which values change.
    await jo(fake, f"{new} patch --release payments-1.0.1 --name std")
    assert "values /replicaCount" in await warned(fake, "promote payments-1.0.1 --env production")
    await jo(fake, "change edit std --normal --assessment small --security-impact none")
    await fake.approve("std")
    await fake.settle()
    assert await fake.running("production") == {"app": "1.0.1"}


async def test_a_pipeline_may_be_faster_than_the_approval_of_its_pattern(fake):
    await catalog.stack(fake)
    await fake.release("1.0.1")
    spec = (await fake.raw("StandardChange", "patch"))["spec"]
    fake.cluster.delete("StandardChange", "payments", "patch")
    await fake.create("StandardChange", "patch", spec)
    await fake.settle()
    new = "change new --env production --standard patch --release payments-1.0.1"
    assert "! nothing starts under this change in production for now" in await warned(fake, new)
    before = len(fake.cluster.all_raw())
    assert (await jo(fake, new)).startswith("payments-1.0.1-production: ")
    assert len(fake.cluster.all_raw()) == before
    assert "! it will wait under change" in await warned(fake, "promote payments-1.0.1 --env production")
    await catalog.approve(fake, "alice", "bob")
    await fake.settle()
    assert await fake.running("production") == {"app": "1.0.1"}


async def test_a_bulk_change_that_went_well_is_reviewed_as_successful(fake):
    await bulk.day(fake)
    await bulk.approve(fake, "alice")
    review = "change review cve --role cab --outcome Successful --summary fine"
    await terminal.type_in(fake, ["lockflight", "-n", ROOT, *review.split()], "bob")
    await fake.settle()
    assert (bulk.whole(fake)["phase"], bulk.whole(fake)["outcome"]) == ("Closed", "Successful")


async def test_a_script_may_call_a_setback_successful_but_the_change_is_not_closed_as_that():
    world = await rolled_back()
    review = "change review chg-1.1.0 --role cab --outcome Successful --summary fine --yes"
    assert "it is closed as BackedOut" in await warned(world, review, "bob")
    assert (await world.status("ChangeRequest", "chg-1.1.0"))["outcome"] == "BackedOut"
