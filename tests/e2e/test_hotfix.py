"""A hotfix on the shorter path of the calendar."""

import re
from datetime import UTC, datetime

import pytest

from lockflight.api import reasons
from tests.e2e.stack import EVIDENCE, Stack, eventually

pytestmark = pytest.mark.real_pods

FOLLOWS = {"calendarRef": {"name": "yearly"}}


def _environments(**follows: object) -> list[dict[str, object]]:
    control = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
    return [
        {"name": "integration", "tier": "Integration"},
        {"name": "uat", "tier": "UAT", "spec": {"promotesFrom": ["integration"], **follows}},
        {
            "name": "production",
            "tier": "Production",
            "spec": {"promotesFrom": ["uat"], "changeControl": control, **follows},
        },
    ]


def _calendar(stack: Stack) -> None:
    """The next train is far away, and hotfixes may skip integration."""
    spec = {
        "timeZone": "UTC",
        "sprint": {"start": f"{datetime.now(UTC).date()}"},
        "train": {"sprints": 26},
        "hotfix": {"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}], "backMergeWithin": "120h"},
    }
    stack.create("ReleaseCalendar", "yearly", spec, person="petra")


def _said(stack: Stack, *arguments: str, person: str = "jo") -> str:
    done = stack.lockflight(*arguments, person=person)
    assert done.returncode == 0, done.stderr
    return done.stdout


def _through_uat(stack: Stack, release: str) -> None:
    promotion = stack.promote(release, "uat")
    stack.wait_for_phase(promotion, "AwaitingSignOff")
    stack.sign_off("carol", promotion, "business")
    stack.wait_for_phase(promotion, "Succeeded")


def test_a_hotfix_takes_the_shorter_path_and_later_releases_must_contain_it(stack: Stack) -> None:
    stack.install(_environments())
    running = stack.release("1.0.0")
    stack.wait_for_phase(f"{running}-integration", "Succeeded")
    _through_uat(stack, running)
    stack.change("chg-1", running)
    stack.approve("chg-1", "alice")
    stack.wait_for_phase(stack.promote(running, "production"), "Succeeded")
    _calendar(stack)
    stack.install(_environments(**FOLLOWS))

    place, digest = stack.chart("1.0.1")
    evidence = [word for kind in EVIDENCE for word in ("--evidence", f"{kind}=Passed")]
    _said(
        stack, "release", "create", "--application", stack.name, "--version", "1.0.1", "--hotfix-of", running,
        "--component", f"app={place}:1.0.1@{digest}", "--branch", "main", "--tag", "v1.0.1", *evidence,
    )  # fmt: skip
    fix = f"{stack.name}-1.0.1"
    promotion = stack.promote(fix, "uat")
    # The type alone gains nothing.
    message = stack.wait_for_gate(promotion, "Cadence", reasons.TRAIN_NOT_DUE)
    assert "not exempt as a hotfix: no open change confirms" in message
    _said(
        stack, "change", "new", "--release", fix, "--env", "production", "--hotfix", "PAY-512",
        "--assessment", "one line", "--security-impact", "none", "--name", "chg-2",
    )  # fmt: skip
    _said(stack, "approve", "chg-2", "--role", "cab", "--yes", person="alice")
    stack.wait_for_phase(promotion, "AwaitingSignOff")
    assert "exempts hotfixes from trains" in stack.gate(promotion, "Cadence")["message"]
    assert stack.gate(promotion, "Order")["message"].endswith(
        "skipped integration as a hotfix: change chg-2 (PAY-512), approved by alice"
    )
    stack.sign_off("carol", promotion, "business")
    stack.wait_for_phase(promotion, "Succeeded")
    stack.wait_for_phase(stack.promote(fix, "production"), "Succeeded")
    message = stack.wait_for_condition("lfrel", fix, "BackMerged", reasons.BACK_MERGE_DUE)
    assert re.search(r"merge it by \d{4}-\d\d-\d\d", message)

    later = stack.release("1.1.0")
    refused = stack.promote(later, "production")
    stack.wait_for_phase(refused, "Rejected")
    assert stack.gate(refused, "Version")["reason"] == reasons.HOTFIX_NOT_INCLUDED
    whole = stack.release("1.2.0", includes=[fix])
    stack.wait_for_condition("lfrel", fix, "BackMerged", reasons.MERGED)
    held = stack.promote(whole, "production")
    eventually(lambda: stack.gate(held, "Version").get("reason") == reasons.PASSED, "gate Version to pass")
