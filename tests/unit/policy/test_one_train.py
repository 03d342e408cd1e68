"""Only ``place_of`` says who is on a train. A lint rule bans ``assign_train``, but cannot ban a field."""

from pathlib import Path

import lockflight

READS_THE_STATUS = {
    "assigns, stores, or watches it": (
        "policy/calendar/on_train.py",
        "policy/calendar/boarding.py",
        "policy/releases/routes/replacement.py",
        "policy/releases/at_rest.py",
        "workflow/releases/route.py",
        "workflow/releases/reconcile.py",
        "workflow/rules/approvals.py",
        "workflow/runtime/keys.py",
    ),
    "asks only which candidate was replaced": (
        "policy/releases/groups.py",
        "policy/audit/retention/reasons.py",
    ),
    "asks only whether it may still be needed": ("policy/releases/past_builds.py",),
    "raises one alarm for each recorded train": ("policy/notifications/alarms.py",),
    "asks only whether it has a train": ("policy/releases/fixes/undone_text.py",),
    "asks only which calendars it follows": ("workflow/changes/background.py",),
    "compares the times of two releases": (
        "policy/releases/routes/advice.py",
        "policy/promotions/queue.py",
    ),
    "shows what is recorded": (
        "policy/releases/routes/status.py",
        "insight/releases/note.py",
        "policy/notifications/message.py",
    ),
    "reads the field of that name in a calendar": ("policy/calendar/trains.py", "insight/rules/rule.py"),
    "asks only which name a train had": ("policy/calendar/unplaced.py",),
}


def test_no_further_module_reads_the_train_from_the_status_of_a_release():
    package = Path(lockflight.__file__).parent
    found = {str(each.relative_to(package)) for each in package.rglob("*.py") if "status.trains" in each.read_text()}
    assert found == {name for names in READS_THE_STATUS.values() for name in names}, "ask place_of instead"
