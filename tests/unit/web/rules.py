"""Rules of every kind that wait for the bank's board."""

import json
from typing import Any

from tests.fakes.kube_api import KubeApi, Manifest
from tests.unit.web.bank import ROOT, digest, obj

PATTERN = {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"],
           "mayChange": ["/image"]}  # fmt: skip
RULES: dict[str, tuple[str, str, dict[str, Any]]] = {
    "Environment": (ROOT, "production", {"tier": "Production", "autoPromote": True,
                    "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}}}),
    "FreezeWindow": (ROOT, "easter", {"reason": "<b>Easter</b>", "timeZone": "UTC", "start": "2027-03-26T00:00:00"}),
    "ReleaseCalendar": ("ledger", "ledger", {"timeZone": "Europe/Berlin", "sprint": {"start": "2026-06-15"}}),
    "StandardChange": ("payments", "patch-upgrade", {"title": "Patch upgrade", "pattern": PATTERN,
                       "securityImpact": "none", "validUntil": "2027-06-30"}),
    "ChangeSystem": (ROOT, "itsm", {"type": "ServiceNow", "url": "https://itsm.example",
                     "secretRef": {"name": "itsm"}}),
}  # fmt: skip
APPROVED_BASELINE = {"tier": "Production", "soak": "2d",
                     "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}}  # fmt: skip


def rule(kind: str, generation: int = 2, **status: Any) -> Manifest:
    """A rule that petra has written, and that waits for two approvals."""
    namespace, name, spec = RULES[kind]
    waiting = {
        "observedGeneration": generation, "planDigest": digest(f"{name} {generation}"), "approvals": [],
        "approvalsSummary": "0/2 cab", "missingApprovals": [{"role": "cab", "count": 2}], "howToApprove": "kubectl",
        **({"approvedSpec": json.dumps(APPROVED_BASELINE)} if kind == "Environment" else {}),
    }  # fmt: skip
    annotations = {"lockflight.dev/creator": "petra"}
    return obj(kind, namespace, name, dict(spec), waiting | status, generation=generation, annotations=annotations)


def path_of(kind: str) -> str:
    """The page of that rule."""
    namespace, name, _ = RULES[kind]
    return f"/rules/{namespace}/{kind.lower()}s/{name}"


def add_rules(api: KubeApi) -> None:
    """Add one of each kind."""
    for kind in RULES:
        api.put(rule(kind))
