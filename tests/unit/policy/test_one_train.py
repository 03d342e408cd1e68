"""Only ``place_of`` says who is on a train. A lint rule bans ``assign_train``, but cannot ban a field."""

from pathlib import Path

import lockflight

READS_THE_STATUS = {
    "assigns, stores, or watches it": (
        "policy/calendar/aboard.py",
        "policy/calendar/boarding.py",
        "policy/changes/replacement.py",
        "policy/changes/rest.py",
        "workflow/change/route.py",
        "workflow/release.py",
        "workflow/gather/rule_objects.py",
        "workflow/runtime/keys.py",
    ),
    "asks only which candidate was replaced": (
        "policy/terms/companions.py",
        "policy/retention/reasons.py",
    ),
    "asks only whether it may still be needed": ("policy/changes/past_builds.py",),
    "raises one alarm for each recorded train": ("policy/notifications/alarms.py",),
    "asks only whether it has a train": ("policy/terms/undone_text.py",),
    "asks only which calendars it follows": ("workflow/change/past.py",),
    "compares the times of two releases": (
        "policy/changes/route_advice.py",
        "policy/environments/queue.py",
        "web/offers.py",
    ),
    "shows what is recorded": (
        "policy/changes/route_status.py",
        "insight/documents/release.py",
        "policy/notifications/appointments.py",
    ),
    "reads the field of that name in a calendar": ("policy/calendar/trains.py", "insight/views/rule.py"),
    "asks only which name a train had": ("policy/calendar/unplaced.py",),
}


def test_no_further_module_reads_the_train_from_the_status_of_a_release():
    package = Path(lockflight.__file__).parent
    found = {str(each.relative_to(package)) for each in package.rglob("*.py") if "status.trains" in each.read_text()}
    assert found == {name for names in READS_THE_STATUS.values() for name in names}, "ask place_of instead"
