"""The removal of an application that is already gone is planned from what the environment shows."""

from typing import Any

from lockflight.api.promotion import Phase
from lockflight.api.removals import RemovalOptions
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.rules.effective import merge_baseline
from lockflight.workflow.plans.removal_plan import plan_removal
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    OLD,
    PRODUCTION,
    Installation,
    cases,
    deployed,
    handover,
    release_of,
    row,
    showing,
    with_status,
)

SHOWN, NOTHING = showing(row()), "NothingToRemove"


def removal(release: Any = OLD, *gone: bool | None, phase: Phase = Phase.DEPLOYING) -> Any:
    removes = [{"helm_release": f"payments-{n}", "revision": 1, "gone": each} for n, each in enumerate(gone)]
    made = b.promotion("removal", release_name=release.metadata.name, phase=phase, action="Remove")
    plan = {**dict(b.plan_status()), "removes": removes} if gone else None
    return with_status(made, plan=plan, application=release.spec.application)


def plan(*objects: Any, environment: Any = SHOWN, release: Any = OLD, revisions: Any = (), **given: Any) -> Any:
    effective, options = merge_baseline(environment, None, [environment]), given.pop("options", None)
    return plan_removal(Installation(OLD, *objects).deps, release, environment, effective, revisions, options, **given)


BY_HAND = b.revision(promotion_uid="", release_digest="", plan="", version="")
TWO = row(revisions=[{"helm_release": f"payments-{name}", "revision": 1} for name in ("app", "db")])


@cases(
    "objects, given, result",
    {
        "it runs": ([], {"revisions": (b.revision(),)}, "uninstalls"),
        "it is gone": ([], {}, "gone"),
        "another release runs": ([], {"revisions": (b.revision(version="9.0.0"),)}, "ReleaseNotDeployed"),
        "another release was there": ([], {"release": release_of("payments", "9.0.0")}, "ReleaseNotDeployed"),
        "it never was there": ([], {"environment": PRODUCTION}, NOTHING),
        "only another application is shown": ([], {"environment": showing(row(release_of("cards")))}, NOTHING),
        "the store knows that it was removed": ([PRODUCTION], {}, NOTHING),
        "a part was installed by hand since": ([], {"environment": showing(TWO), "revisions": (BY_HAND,)}, NOTHING),
        "it was handed over": (
            [],
            {"environment": showing(row(), removed_targets=[handover("payments", "payments-app")])},
            NOTHING,
        ),
        "what is gone cannot be kept running": (
            [],
            {"options": RemovalOptions(keep_running=True)},
            "ReleaseNotDeployed",
        ),
        "a copy that was left behind is gone": (
            [],
            {
                "environment": showing(row(), left_behind=[row(namespace="old")]).for_removal(
                    "payments", RemovalOptions(left_in="old")
                ),
                "options": RemovalOptions(left_in="old"),
            },
            "gone",
        ),
        "a removal is uninstalling it": ([removal(OLD, True, None)], {}, NOTHING),
        "a removal is recording that it is gone": ([removal(OLD, True)], {}, "gone"),
        "a removal has no plan": ([removal()], {}, "gone"),
        "another application is being removed": ([removal(release_of("cards"), None)], {}, "gone"),
        "its change has uninstalled it": (
            [removal(OLD, None, phase=Phase.FAILED), deployed()],
            {"used_by": ["uid-deleted", "uid-removal"]},
            NOTHING,
        ),
    },
)
def test_the_plan_of_a_removal(objects: list[Any], given: dict[str, Any], result: str) -> None:
    found = plan(*objects, **given)
    if isinstance(found, PlanProblem):
        assert (found.reason, found.final) == (result, True)
    else:
        assert ("gone" if found.plan.is_gone else "uninstalls") == result


def test_the_approval_to_delete_nothing_does_not_cover_what_a_backup_brings_back() -> None:
    assert plan().plan.digest != plan(revisions=(b.revision(),)).plan.digest
