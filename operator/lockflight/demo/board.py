"""Plays the second act of the demo: standard changes, emergencies, hotfixes, release trains, and freezes.

Each step of ``tell`` is a chapter, which runs real commands as sample people through ``narrator.py``.
"""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import yaml

from lockflight.demo.narrator import DemoError, Narrator, Steps

STACK = "cards"

CONTROL: dict[str, Any] = {
    "standard": {"catalog": [{"role": "cab", "count": 2}]},
    "normal": {"approvals": [{"role": "cab", "count": 1}]},
    "emergency": {
        "approvals": [{"role": "ecab", "count": 1}],
        "severities": ["Sev1"],
        "bypass": ["SignOffs"],
        "ratify": {"approvals": [{"role": "cab", "count": 1}], "within": "72h"},
        "reviewWithin": "120h",
    },
}
PEOPLE = {
    "releasers": [{"kind": "Group", "name": "developers"}, {"kind": "User", "name": "robot-ci"}],
    "approvers": {"cab": [{"kind": "Group", "name": "cab"}], "ecab": [{"kind": "Group", "name": "ecab"}]},
    "signers": {"business": [{"kind": "Group", "name": "business"}]},
    "governors": [{"kind": "Group", "name": "platform"}],
}
PATTERN = {
    "title": "Patch upgrade",
    "pattern": {
        "applications": [STACK],
        "environments": ["production"],
        "versionBump": "Patch",
        "mayChange": ["/message"],
        "kinds": ["Deployment", "ConfigMap"],
    },
    "maxUses": 20,
    "securityImpact": "none",
    "validUntil": "2099-12-31",
}
_NEW_TEXT = ("--set", "message=Welcome")
"""All that the pattern allows. A new chart would also change the version on the page."""


def tell(n: Narrator, work: Path) -> None:
    """Run this part of the demo. Raises DemoError if something unexpected happens."""
    s = Steps(n, STACK, work)
    _first(s)
    _standard(s)
    _beyond(s)
    _emergency(s)
    hotfix = _hotfix(s)
    _without_it(s)
    _late(s, hotfix)
    _recurring(s)


def _values(**follows: object) -> dict[str, Any]:
    """Three environments. ``follows`` sets their calendar."""
    uat = {"promotesFrom": ["integration"], **follows}
    production = {"promotesFrom": ["uat"], "changeControl": CONTROL, **follows}
    return {
        "stack": STACK,
        "environments": [
            {"name": "integration", "tier": "Integration"},
            {"name": "uat", "tier": "UAT", "spec": uat},
            {"name": "production", "tier": "Production", "spec": production},
        ],
        "people": PEOPLE,
    }


def _calendar() -> dict[str, Any]:
    """Two-week sprints with a train that ends tomorrow. Its cut-off was two days ago."""
    first_day = datetime.now(UTC).date() - timedelta(days=12)
    return {
        "timeZone": "UTC",
        "sprint": {"start": f"{first_day}", "length": "2w"},
        "train": {"sprints": 1, "cutOff": "-3d 00:00", "candidate": "+1d 09:00", "production": "+2d 09:00"},
        "hotfix": {"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}], "backMergeWithin": "120h"},
    }


SECURITY = ("--security-impact", "none")


def _change(s: Steps, name: str, release: str, *options: str) -> None:
    arguments = ("--release", release, "--env", "production", "--name", name)
    s.lockflight("jo", "change", "new", *arguments, *options)


def _first(s: Steps) -> None:
    s.n.chapter(
        "Second act: another team, and the CAB's rules",
        "cards 1.0.0 is in production, with a normal change approved by the CAB.",
    )
    s.install(_values())
    for version in ("1.0.0", "1.0.3", "1.0.4", "1.1.0", "1.2.0"):
        s.push(version)
    release = s.release("1.0.0")
    s.passed(f"{release}-integration", "Succeeded")
    s.through_uat(release)
    _change(s, "chg-1", release, "--assessment", "first release, no users depend on it yet", *SECURITY)
    s.approve("alice", "lfchg", "chg-1")
    s.passed(s.promote(release, "production"), "Succeeded")


def _standard(s: Steps) -> None:
    s.n.chapter(
        "A standard change is pre-approved",
        'The CAB approves the pattern "patch upgrade" once. Changes within the pattern need no further approval.',
    )
    s.write("petra", "StandardChange", "patch-upgrade", PATTERN)
    s.planned("lfstd", "patch-upgrade")
    for person in ("alice", "bob"):
        s.approve(person, "lfstd", "patch-upgrade")
    release = s.release("1.0.1", *_NEW_TEXT, chart_of="1.0.0")
    s.passed(f"{release}-integration", "Succeeded")
    s.through_uat(release)
    _change(s, "std-1", release, "--standard", "patch-upgrade")
    s.passed(s.promote(release, "production"), "Succeeded")
    s.kubectl("jo", "get", "lfstd")


def _beyond(s: Steps) -> None:
    s.n.chapter(
        "A change exceeds the pattern",
        "Lockflight compares the running and the new release, value by value and object by object.",
    )
    values = s.work / "more.yaml"
    values.write_text(yaml.safe_dump({"replicas": 3}))
    release = s.release("1.0.2", *_NEW_TEXT, "--values", str(values), chart_of="1.0.0")
    s.passed(f"{release}-integration", "Succeeded")
    s.through_uat(release)
    _change(s, "std-2", release, "--standard", "patch-upgrade")
    promotion = s.promote(release, "production")
    s.n.because(s.judged(promotion, "StandardPattern", "PatternExceeded"))
    s.lockflight("jo", "change", "cancel", "std-2", "--reason", "more replicas need a normal change")


def _emergency(s: Steps) -> None:
    s.n.chapter(
        "An emergency bypasses gates, but must catch up later",
        "INC-77 at night: one command creates everything, one member of the emergency CAB approves. The sign-off "
        "is still missing.",
    )
    release = s.release("1.0.3")
    s.passed(f"{release}-integration", "Succeeded")
    uat = s.promote(release, "uat")
    s.passed(uat, "AwaitingSignOff")
    s.lockflight("jo", "emergency", "deploy", release, "--env", "production", "--incident", "INC-77")
    change, promotion = f"inc-77-{release}-production", f"{release}-production"
    s.lockflight("erin", "approve", change, "--role", "ecab", "--yes")
    s.passed(promotion, "Succeeded")
    _owes(s, change)

    s.n.chapter(
        "The next morning", "The sign-off is given, and the CAB ratifies and reviews the change. Then it is closed."
    )
    s.sign("carol", uat, "business")
    s.approve("alice", "lfchg", change)
    outcome = ("--outcome", "Successful", "--summary", "cause found; we now get the alert earlier")
    s.n.until("the change to await its review", lambda: s.status("lfchg", change).get("phase") == "Review")
    s.lockflight("bob", "change", "review", change, "--role", "cab", *outcome, "--yes")
    s.n.until("the emergency to close", lambda: s.status("lfchg", change).get("phase") == "Closed")
    _owes(s, change)


def _owes(s: Steps, change: str) -> None:
    for row in s.status("lfchg", change).get("debts", []):
        s.n.because(row.get("settledBy") or f"{row['gate']}: due by {row['dueBy']}")


def _hotfix(s: Steps) -> str:
    s.n.chapter(
        "A hotfix takes a shorter path",
        "The calendar lets approved hotfixes skip integration and the release train.",
    )
    s.write("petra", "ReleaseCalendar", "two-weekly", _calendar())
    s.install(_values(calendarRef={"name": "two-weekly"}))
    release = s.release("1.0.4", "--hotfix-of", f"{STACK}-1.0.3")
    promotion = s.promote(release, "uat")
    s.n.because(s.judged(promotion, "Cadence", "TrainNotDue"))
    _change(s, "chg-2", release, "--hotfix", "CARD-512", "--assessment", "one-line fix, tested in UAT", *SECURITY)
    s.approve("alice", "lfchg", "chg-2")
    s.passed(promotion, "AwaitingSignOff")
    s.sign("carol", promotion, "business")
    s.passed(s.promote(release, "production"), "Succeeded")
    s.n.until("its back-merge deadline", lambda: s.condition("lfrel", release, "BackMerged") == "False")
    s.kubectl("jo", "get", "lfrel", release)
    return release


def _without_it(s: Steps) -> None:
    s.n.chapter(
        "The next release does not contain the hotfix", "A release without the hotfix cannot replace it in production."
    )
    s.lockflight("jo", "promote", s.release("1.1.0"), "--env", "production", refused=True)


def _late(s: Steps, hotfix: str) -> None:
    s.n.chapter("A late release takes the next train", "The release was created after the cut-off.")
    release = s.release("1.2.0", "--includes", hotfix)
    s.n.until("its train", lambda: bool(s.status("lfrel", release).get("train")))
    promotion = s.promote(release, "production")
    message = s.judged(promotion, "Cadence", "TrainNotDue")
    next_train, release_train = (
        s.status("lfcal", "two-weekly")["trains"][0]["name"],
        s.status("lfrel", release)["train"],
    )
    if next_train == release_train:
        msg = f"{release} was created after the cut-off of {next_train} but is on that train"
        raise DemoError(msg)
    s.n.because(f"train {next_train} leaves next; {message}")


def _recurring(s: Steps) -> None:
    s.n.chapter("A monthly freeze", "Promotions to production are paused during the freeze and continue automatically.")
    now = datetime.now(UTC) - timedelta(hours=1)
    freeze = {
        "reason": "Card settlement",
        "timeZone": "UTC",
        "start": f"{now:%Y-%m-%dT%H}:00:00",
        "recurrence": {"rrule": f"FREQ=MONTHLY;BYMONTHDAY={now.day}", "duration": "48h"},
        "environments": {"tiers": ["Production"]},
        "exempt": {"changeTypes": ["Emergency"], "hotfixes": True},
    }
    s.write("alice", "FreezeWindow", "settlement", freeze)
    s.n.until("it to be held", lambda: s.phase(f"{STACK}-1.2.0-production") == "OnHold")
    s.n.because(s.gate(f"{STACK}-1.2.0-production", "Freeze")["message"])
    s.kubectl("jo", "get", "lffw,lfpromo")
    s.lockflight("jo", "calendar")
