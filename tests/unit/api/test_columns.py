"""Tables of ``kubectl get`` fit on a screen, whatever the objects contain."""

import re
from collections.abc import Mapping
from itertools import takewhile
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.common import listed
from lockflight.api.kinds import KINDS, Kind

WIDTH = 160
RELEASE = "customer-notifications-12.10.3"
SENTENCE = "ChangeControl: 0 of 2 approvals as cab are there, and whoever approves looks at the plan first. " * 5


def _said(kind: str) -> list[dict[str, str]]:
    """A condition with the longest reason that there is."""
    longest = max((v for v in vars(reasons).values() if isinstance(v, str) and v.isalnum()), key=len)
    return [{"type": kind, "status": "Unknown", "reason": longest, "message": SENTENCE}]


WIDEST: Mapping[str, tuple[str, Mapping[str, Any], Mapping[str, Any]]] = {
    "Environment": (
        "system-test-2",
        {"tier": "SystemTest", "promotesFrom": ["integration", "integration-2"]},
        {
            "running": listed([RELEASE] * 12),
            "conditions": [*_said("Ready"), *_said("ConfigurationPending"), *_said("Approved")],
        },
    ),
    "Release": (
        RELEASE,
        {"application": "customer-notifications", "version": "12.10.3"},
        {
            "passedSummary": "integration, system-test, uat, production",
            "train": "2026-12-01",
            "conditions": _said("Ready"),
        },
    ),
    "Promotion": (
        f"{RELEASE}-system-test-2",
        {"releaseRef": {"name": RELEASE}, "environmentRef": {"name": "system-test-2"}},
        {"phase": "AwaitingVerification", "waitsFor": SENTENCE, "conditions": _said("Succeeded")},
    ),
    "ChangeRequest": (
        f"{RELEASE}-production",
        {"type": "Emergency", "schedule": {"start": "2026-12-01T09:00:00Z"}},
        {
            "subject": RELEASE,
            "approvalsSummary": "1/2 cab, 0/1 security",
            "phase": "Implement",
            "waitsFor": SENTENCE,
            "conditions": _said("Approved"),
        },
    ),
    "FreezeWindow": (
        "quarter-end-2026-4",
        {"timeZone": "America/New_York", "reason": "Quarter end: finance closes the books"},
        {
            "phase": "Upcoming",
            "active": {"end": "2026-12-01T09:00:00Z"},
            "next": {"start": "2026-12-01T09:00:00Z"},
            "conditions": _said("Ready"),
        },
    ),
    "ReleaseCalendar": (
        "quarterly-releases",
        {"timeZone": "America/New_York"},
        {"train": "2026-12-01", "cutOff": "2026-12-01T09:00:00Z", "conditions": _said("Ready")},
    ),
    "Delegation": (
        "delegation-x7k2p",
        {"from": "alice.baker@example.com", "to": "bob.carter@example.com", "roles": ["cab", "security"],
         "end": "2026-12-01T09:00:00Z"},
        {"phase": "Active"},
    ),
    "Cluster": (
        "production-eu-central-1",
        {"kubeconfigSecretRef": {"name": "production-eu-central-1-kubeconfig"}},
        {
            "kubernetesVersion": "v1.37.2-gke.1234567",
            "lastContact": "2026-12-01T09:00:00Z",
            "conditions": [*_said("Ready"), *_said("Guarded")],
        },
    ),
    "ChangeSystem": (
        "servicenow-production",
        {"type": "ServiceNow", "url": "https://northwind-bank.service-now.com", "secretRef": {"name": "login"}},
        {"conditions": [*_said("Ready"), *_said("Connected")]},
    ),
    "Notifier": (
        "customer-notifications-channel",
        {"to": {"slack": {"secretRef": {"name": "channel"}}}, "asks": ["business", "security"],
         "news": ["Deployed", "Failed", "Decided"]},
        {"lastMessage": "2026-12-01T09:00:00Z", "conditions": _said("Ready")},
    ),
    "StandardChange": (
        "restart-notifications",
        {"title": "Restart after a change of certificates", "securityImpact": "none", "validUntil": "2026-12-01"},
        {"approvalsSummary": "1/2 cab, 0/1 security", "used": 128, "conditions": _said("Ready")},
    ),
    "AuditRecord": (
        "customer-notifications-0000001234",
        {"stack": "customer-notifications", "action": "SignOffWithdrawn", "by": "alice.baker@example.com",
         "subject": {"kind": "ChangeRequest", "name": f"{RELEASE}-uat"}, "at": "2026-12-01T09:00:00Z"},
        {},
    ),
}  # fmt: skip


def _shown(found: Mapping[str, Any], path: str) -> str:
    """What a printer column shows of an object, for the paths that ours have."""
    value: Any = found
    for name, kind in re.findall(r"\.(\w+)(?:\[\?\(@\.type==\"(\w+)\"\)\])?", path):
        value = value.get(name)
        if kind:
            value = next((row for row in value if row["type"] == kind), {})
        if value is None:
            return ""
    return str(value).replace("'", '"').replace(", ", ",") if isinstance(value, list) else str(value)


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.name)
def test_the_widest_row_fits_on_a_screen(kind: Kind) -> None:
    """Up to the action and the next step. They come last, so that they can wrap without moving anything else."""
    name, spec, status = WIDEST[kind.name]
    found = {"metadata": {"creationTimestamp": "364d"}, "spec": spec, "status": status}
    before_step = takewhile(lambda column: column.name not in ("Action", "Who"), kind.columns)
    columns = [column for column in before_step if not column.priority]
    cells = [(column.name, _shown(found, column.path)) for column in columns]
    assert all(text for _, text in cells), cells
    assert len(name) + sum(3 + max(map(len, cell)) for cell in cells) <= WIDTH, cells


def test_a_long_list_says_how_many_more_there_are() -> None:
    assert listed(["payments-1.0.0", "ledger-2.1.0"]) == "payments-1.0.0, ledger-2.1.0"
    assert listed(["payments-1.0.0", "ledger-2.1.0", "cards-7.0.0", "fx-1.2.3"]) == (
        "payments-1.0.0, ledger-2.1.0, cards-7.0.0 and 1 more"
    )
    assert listed([]) == ""
