"""The record of fixes in the status of production, and the obstacles of a release that would undo one."""

from typing import Any

from lockflight.api.changerequest import ChangePhase
from lockflight.api.promotion import Phase
from lockflight.policy.common.long_lists import within_limits
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.history.fixes import current_fixes, fix_obstacles
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    NEW,
    OLD,
    Installation,
    bulk_change,
    cases,
    deployed,
    failing,
    release_of,
    row,
    showing,
    with_status,
)

FIX = {"release": "payments-2.3.2", "version": "2.3.2", "route": "Emergency", "created_at": b.ONE_HOUR_AGO}


def record(application: str = "payments", *fixes: Any) -> dict[str, Any]:
    at = b.NOW - b.hours(24)
    return {"application": application, "release": f"{application}-2.3.2", "version": "2.3.2", "at": at, "fixes": fixes}


async def versions(site: Installation, environment: Any, *targets: Any) -> Any:
    found = await current_fixes(site.deps, environment, effective_environment(site.deps, environment), targets)
    return found and [(each.application, each.version) for each in found]


RENAME = {"former_name": "billing", "application": "payments", "renamed_at": b.ONE_HOUR_AGO}


@cases(
    "objects, environment, targets, expected",
    {
        "only production has one": ([], b.FIVE[3], [row(NEW)], None),
        "nothing runs": ([], showing(), [], None),
        "what ran last, if the status has not shown it": (
            [NEW, deployed(NEW)],
            showing(fixes=[record("payments", FIX)]),
            [],
            [("payments", "2.4.0")],
        ),
        "what runs": ([NEW], showing(), [row(NEW)], [("payments", "2.4.0")]),
        "although its release was deleted": ([], showing(), [row(NEW)], [("payments", "2.4.0")]),
        "the highest of several clusters": ([], showing(), [row(NEW), row(OLD)], [("payments", "2.4.0")]),
        "not while a deployment may still fail": (
            [NEW, deployed(NEW, phase=Phase.DEPLOYING)],
            showing(),
            [row(NEW)],
            None,
        ),
        "a removed application keeps its fixes, behind those that run": (
            [],
            showing(fixes=[record("billing", FIX), record("cards")]),
            [row(NEW)],
            [("payments", "2.4.0"), ("billing", "2.3.2")],
        ),
        "a renamed one passes them on": (
            [],
            showing(fixes=[record("billing", FIX)], renames=[RENAME]),
            [row(NEW)],
            [("payments", "2.4.0")],
        ),
        "not before it runs": (
            [],
            showing(fixes=[record("billing", FIX), record()], renames=[RENAME]),
            [],
            [("billing", "2.3.2")],
        ),
        "in the order of their names": (
            [],
            showing(fixes=[record()]),
            [row(NEW), row(release_of("cards"))],
            [("cards", "1.0.0"), ("payments", "2.4.0")],
        ),
    },
)
async def test_the_record(objects: list[Any], environment: Any, targets: list[Any], expected: Any) -> None:
    assert await versions(Installation(*objects), environment, *targets) == expected


async def test_removed_applications_make_room_for_one_that_runs_and_are_counted() -> None:
    environment, deps = showing(fixes=[record(f"app-{n}", FIX) for n in range(512)]), Installation(NEW).deps
    found = await current_fixes(deps, environment, effective_environment(deps, environment), [row(NEW)])
    status = within_limits(environment.status.with_fields(fixes=found), environment.status)
    assert (status.fixes[0].application, len(status.fixes), status.unlisted) == ("payments", 512, {"fixes": 1})


async def test_a_renamed_application_keeps_what_was_taken_back_under_its_former_name() -> None:
    taken_back = {"release": "billing-2.3.5", "version": "2.3.5", "at": b.NOW - b.hours(24)}
    environment = showing(fixes=[record("billing") | {"taken_back": [taken_back]}], renames=[RENAME])
    deps = Installation(NEW).deps
    found = await current_fixes(deps, environment, effective_environment(deps, environment), [row(NEW)])
    assert [(each.application, each.taken_back[0].release) for each in found] == [("payments", "billing-2.3.5")]


async def test_the_record_stands_still_while_the_audit_trail_cannot_be_read() -> None:
    site = Installation(NEW)
    site.cluster.reach = failing(UnreachableError("no answer"))
    environment = showing(fixes=[record()], pruned={"promotions_until": b.NOW})
    assert await versions(site, environment, row(NEW)) == [("payments", "2.3.2")]


def accepted(change: Any, environment: str = "production", route: str = "Emergency") -> Any:
    undone = {"environment": environment, "fix": FIX["release"], "route": route, "message": "it undoes the fix"}
    return with_status(change, undoes=[{**undone, "accepted_by": "alice@example"}])


@cases(
    "fixes, changes, waits",
    {
        "it lacks a fix": ([FIX], [], [True]),
        "a hotfix cannot be accepted": ([{**FIX, "route": "Hotfix", "is_hotfix": True}], [], [None]),
        "whatever else could be": (
            [{**FIX, "release": "payments-2.3.1", "version": "2.3.1"}, {**FIX, "route": "Hotfix", "is_hotfix": True}],
            [],
            [None],
        ),
        "there is no fix": ([], [], []),
        "it was built after the fix": ([{**FIX, "created_at": b.NOW - b.hours(72)}], [], []),
        "its change has not judged that yet": ([FIX], [b.change()], [True]),
        "its change accepts the loss": ([FIX], [accepted(b.change())], []),
        "it only accepts undoing a rollback": ([FIX], [accepted(b.change(), route="Rollback")], [True]),
        "before it has a phase": ([FIX], [accepted(with_status(b.change(), phase=None))], []),
        "that change has ended": ([FIX], [accepted(b.change(phase=ChangePhase.EXPIRED))], [True]),
        "it is for another environment": ([FIX], [accepted(b.change(environments=["uat"]))], [True]),
        "a bulk change accepts it": ([FIX], [accepted(bulk_change(), "payments/production")], []),
        "for another stack": ([FIX], [accepted(bulk_change(), "other/production")], [True]),
        "for another release": (
            [FIX],
            [accepted(bulk_change(release="payments-9.0.0"), "payments/production")],
            [True],
        ),
    },
)
def test_a_release_that_would_undo_a_fix_is_held_back(fixes: list[Any], changes: list[Any], waits: list[Any]) -> None:
    environment = showing(fixes=[record("cards"), record("payments", *fixes)])
    deps = Installation(environment, NEW, *changes).deps
    found = fix_obstacles(
        deps, NEW, {"production": environment}, {"production": effective_environment(deps, environment)}
    )
    assert [each.waits for each in found] == waits


def test_an_acceptance_in_its_change_wakes_a_release() -> None:
    environment, change = showing(fixes=[record("payments", FIX)]), bulk_change()
    site = Installation(environment, NEW, change)
    effective = {"production": effective_environment(site.deps, environment)}
    with site.store.tracking_reads(key_of(NEW)):
        list(fix_obstacles(site.deps, NEW, {"production": environment}, effective))
    assert site.store.readers(key_of(change), change, accepted(change)) == {key_of(NEW)}
