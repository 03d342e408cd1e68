"""Words the messages about a failed migration: an irreversible release has failed, so there is no way back.

Commands, pages, and notifications all use these texts.
"""

from lockflight.api.migrations import FailedMigration


def describe_failure(failed: FailedMigration, environment: str) -> str:
    """Return the sentence that says so, without a period."""
    return f"there is no way back in {environment}: {failed.release} is irreversible, and did not get through"


def describe_plan(failed: FailedMigration) -> str | None:
    """The strategy of the approved rollback plan, or where to find it. None if there was no change."""
    if failed.rollback_plan is not None:
        return f"approved rollback plan of change {failed.change}: {failed.rollback_plan.strategy}"
    return f"see the rollback plan of change {failed.change}" if failed.change else None


def way_on(failed: FailedMigration) -> list[str]:
    """The rollback plan with its steps, and the command for a fix."""
    steps = failed.rollback_plan.steps if failed.rollback_plan else ()
    lines = (
        describe_plan(failed),
        *(f"{number}. {text}" for number, text in enumerate(steps, 1)),
        failed.how_to_fix and f"a fix starts from {failed.release}: {failed.how_to_fix}",
    )
    return [each for each in lines if each]
