"""Which standard change a change follows, and what became of each use."""

from typing import Any

from lockflight.api.promotion import Phase
from lockflight.policy.rules.effective import merge_baseline
from lockflight.workflow.rules import lookup
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import Installation, cases, standard_change, with_meta, with_status

FOLLOWS: dict[str, Any] = {"type": "Standard", "standardChangeRef": {"name": "patches"}}
USE = b.use("uid-first")


def listed(outcome: str = "Running", uid: str = "uid-first", **given: Any) -> dict[str, Any]:
    fields = {"stack": b.STACK, "change": "chg-1042", "generation": 1, "at": b.TWO_HOURS_AGO}
    return {**fields, "promotion_uid": uid, "outcome": outcome, **given}


def first(phase: Phase | None = Phase.SUCCEEDED, watch: str = "", **given: Any) -> Any:
    made = b.promotion("first", phase=phase, **{"verified": b.ONE_HOUR_AGO, **given})
    return with_status(made, watch={"state": watch, "until": b.NOW}) if watch else made


def used(*uses: Any, **given: Any) -> Any:
    return b.change(used_by=uses, **FOLLOWS, **given)


def rolled_back(environment: str) -> Any:
    return b.use("uid-back", environment=environment).with_fields(rollback=True)


@cases(
    "recorded, objects, outcome",
    {
        "verified": ("Running", [first()], "Succeeded"),
        "verified, and awaits a sign-off": ("Running", [first(Phase.AWAITING_SIGN_OFF)], "Succeeded"),
        "not seen yet": ("Running", [first(None)], "Running"),
        "deploying": ("Running", [first(Phase.DEPLOYING)], "Running"),
        "waiting": ("Running", [first(Phase.WAITING)], "Running"),
        "awaits a verification": ("Running", [first(Phase.AWAITING_VERIFICATION)], "Running"),
        "still watched": ("Running", [first(watch="Running")], "Running"),
        "failed": ("Running", [first(Phase.FAILED)], "Failed"),
        "rolled back": ("Running", [first(Phase.ROLLED_BACK)], "Failed"),
        "aborted": ("Running", [first(Phase.ABORTED)], "Failed"),
        "its watch failed": ("Running", [first(watch="Failed")], "Failed"),
        "its watch saw nothing": ("Running", [first(watch="Inconclusive")], "Unknown"),
        "never verified": ("Running", [first(Phase.SUPERSEDED, verified=None)], "Unknown"),
        "a failure is never forgotten": ("Failed", [first()], "Failed"),
        "deleted while it ran": ("Running", [], "Unknown"),
        "deleted after its success": ("Succeeded", [], "Succeeded"),
        "a promotion of another stack": ("Running", [with_meta(first(), namespace="other")], "Unknown"),
        "the change saw it turn unhealthy": ("Succeeded", [used(USE.with_fields(unhealthy=True))], "Failed"),
        "rolled back under the change": ("Succeeded", [used(USE, rolled_back("production"))], "Failed"),
        "rolled back elsewhere": ("Succeeded", [used(USE, rolled_back("uat"))], "Succeeded"),
        "the change does not list it": ("Succeeded", [used(rolled_back("production"))], "Succeeded"),
        "the change does not know of the rollback yet": (
            "Succeeded",
            [used(USE, b.use("uid-back")), b.promotion("back", action="Rollback")],
            "Failed",
        ),
    },
)
def test_the_outcome_of_a_use(recorded: str, objects: list[Any], outcome: str) -> None:
    site = Installation(*objects)
    uses = lookup.uses_of(site.deps, site.put(standard_change(uses=[listed(recorded)])))
    assert [each.outcome for each in uses] == [outcome]


def test_uses_that_only_changes_know_count_too_oldest_first() -> None:
    earlier = b.use("uid-second", at=b.NOW - b.hours(3))
    site = Installation(used(USE, earlier), b.promotion("second"))
    uses = lookup.uses_of(site.deps, site.put(standard_change(uses=[listed()])))
    assert [each.promotion_uid for each in uses] == ["uid-second", "uid-first"]


def test_a_use_that_has_left_the_list_does_not_come_back_and_a_listed_one_stays() -> None:
    site = Installation(used(USE, b.use("uid-second")))
    standard = site.put(standard_change(uses=[listed()], uses_removed_until=b.ONE_HOUR_AGO))
    assert [each.promotion_uid for each in lookup.uses_of(site.deps, standard)] == ["uid-first"]


def test_a_standard_change_of_the_platform_wins_and_gets_the_uses_of_all_stacks() -> None:
    site = Installation(used(USE), with_meta(used(b.use("uid-second")), namespace="other"))
    own, central = site.put(standard_change()), site.put(standard_change(b.ROOT))
    assert lookup.standard_change_of(site.deps, used()) == central
    assert {each.stack for each in lookup.uses_of(site.deps, central)} == {b.STACK, "other"}
    assert lookup.uses_of(site.deps, own) == ()


def test_only_a_change_of_type_standard_with_a_reference_follows_one() -> None:
    site = Installation(
        *(made(used_by=[USE], standardChangeRef={"name": "patches"}) for made in (b.change, b.emergency))
    )
    assert lookup.uses_of(site.deps, site.put(standard_change())) == ()
    assert lookup.standard_change_of(site.deps, b.change(type="Standard")) is None


def test_the_calendar_of_the_platform_is_found_if_the_stack_has_none() -> None:
    environment = b.environment(calendarRef={"name": "four-weekly"})
    site, effective = Installation(), merge_baseline(environment, None, [environment])
    assert lookup.calendar_of(site.deps, b.STACK, effective) is None
    assert lookup.critical_date_freezes(site.deps, b.STACK, [effective], b.NOW) == ()
    calendar = site.put(b.calendar(namespace=b.ROOT, criticalDates=[{"name": "close", "date": "12-01"}]))
    assert lookup.critical_date_freezes(site.deps, b.STACK, [effective], b.NOW)
    assert lookup.calendar_of(site.deps, b.STACK, effective) == calendar
