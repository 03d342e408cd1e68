"""A promotion in a few words."""

import re
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.insight.promotions.headline import Headline, Tone, headline
from tests.documents import ROOT
from tests.gates import OWN_REASONS
from tests.unit.web.bank import NOW, at, change, promotion

BERLIN = ZoneInfo("Europe/Berlin")


def gate(name: str, reason: str, **more: Any) -> dict[str, Any]:
    return {"name": name, "outcome": "Waiting", "reason": reason, "message": "never shown", **more}


def said(phase: str, *changes: dict[str, Any], **status: Any) -> Headline:
    manifest = promotion("shop", "cart", "1.1.0", "production", phase, **status)
    return headline(Promotion.model_validate(manifest), NOW, BERLIN, map(ChangeRequest.model_validate, changes))


def test_every_reason_of_a_closed_gate_has_a_short_text() -> None:
    # test_gate_pages.py holds that these pages have every reason that the gates give.
    pages = "".join(page.read_text().partition("## Reasons")[2] for page in (ROOT / "docs" / "gates").glob("*.md"))
    rows = re.findall(r"^\| `(\w+)` \| (?!Passed |NotApplicable )", pages, re.MULTILINE)
    declared = [*reasons.SHARED.values(), *(reason for _, reason in OWN_REASONS)]
    assert len(set(rows)) > 100
    assert set(rows) - set(declared) == set()
    assert [each for each in declared if not 0 < len(each.words) <= 27] == []


TOO_NEW = {"words": "Not ripe", "awaits": "Time", "detail": "Ripe {on} {time}"}
APPROVALS = gate("ChangeControl", "ApprovalsMissing")
TRAIN = gate("Cadence", "TrainNotDue", retryAt=at(29))
FREEZE = gate("Freeze", "FreezeActive", retryAt="2027-01-05T23:00:00Z")


@pytest.mark.parametrize(
    ("gates", "text"),
    [
        ([TRAIN], "Train on Dec 30"),
        ([gate("Cadence", "TrainNotDue", retryAt=at(0.125))], "Train at 17:30"),
        ([TRAIN, FREEZE, APPROVALS], "Frozen until Jan 6"),
        ([gate("Freeze", "FreezeActive")], "Frozen until lifted"),
        ([gate("Freeze", "FreezeActive", retryAt=at(400))], "Frozen until Jan 5, 2028"),
        ([TRAIN, {**APPROVALS, "roles": ["cab"]}], "Needs CAB approval"),
        ([APPROVALS, gate("Risk", "AssessmentMissing")], "Needs a risk assessment"),
        ([gate("Soak", "Soaking", retryAt=at(2)), TRAIN], "Train on Dec 30"),
        ([gate("Binding", "PlanMissing"), gate("Order", "UpstreamNotPassed"), APPROVALS], "Not passed upstream"),
        ([gate("Binding", "ClusterNotReady"), FREEZE], "Cluster unreachable"),
        ([gate("Evidence", "EvidenceMissing")], "Needs evidence"),
        ([gate("Evidence", "EvidenceMissing", evidence=["unit-tests"])], "Needs unit-tests"),
        ([gate("Evidence", "EvidenceUnsigned", evidence=["sbom", "scan", "lint"])], "Needs signed sbom and 2 more"),
        ([gate("Binding", "NamespaceMissing")], "Namespace missing"),
        ([gate("Age", "TooNew", retryAt=at(29), meaning=TOO_NEW), TRAIN], "Ripe on Dec 30"),
        ([gate("Age", "TooNew", meaning=TOO_NEW)], "Not ripe"),
        ([gate("Age", "TooNew", meaning=TOO_NEW), APPROVALS], "Needs approval"),
    ],
)
def test_a_waiting_promotion_names_the_gate_that_matters_most(gates: list[dict[str, Any]], text: str) -> None:
    assert said("Waiting", gates=gates).text == text


def test_approvals_are_counted_from_the_change_also_if_an_older_operator_wrote_both() -> None:
    older = change("shop", "chg-1", "cart-1.1.0", "Cart")
    assert said("Waiting", older, gates=[APPROVALS]) == Headline("Needs 2 CAB approvals", Tone.PEOPLE)
    assert said("Waiting", change("other", "chg-1", "cart-1.1.0", "Cart"), gates=[APPROVALS]).text == "Needs approval"
    missing = [{"role": "cab", "count": 2}, {"role": "security", "count": 1}]
    newer = change("shop", "chg-2", "cart-1.1.0", "Cart", status={"missingApprovals": missing})
    assert said("Waiting", older, newer, gates=[{**APPROVALS, "change": "chg-2"}]).text == "Needs 3 approvals"


def ended(reason: str) -> list[dict[str, Any]]:
    return [{"type": "Succeeded", "status": "False", "reason": reason, "lastTransitionTime": at(0), "message": "x"}]


WAVES = [{"cluster": name, "state": state, "planDigest": f"sha256:{'0' * 64}"}
         for name, state in (("eu", "Deployed"), ("us", "Deploying"))]  # fmt: skip


@pytest.mark.parametrize(
    ("phase", "status", "text"),
    [
        ("AwaitingSignOff", {"missingSignOffs": [{"role": "qa"}]}, "Needs QA sign-off"),
        ("AwaitingSignOff", {}, "Needs sign-off"),
        ("AwaitingVerification", {"verification": [{"name": "pen", "state": "Running", "role": "x"}]},
         "Needs pen result"),
        ("Deploying", {"waitsFor": "Helm"}, "Deploying"),
        ("Deploying", {"waves": WAVES}, "Deploying, cluster 2 of 2"),
        ("Deploying", {"conditions": ended("RollingBack")}, "Failed, rolling back"),
        ("Waiting", {"conditions": ended("DeploymentQueued")}, "Queued"),
        ("RolledBack", {"verification": [{"name": "smoke", "state": "Failed"}]}, "Test failed, rolled back"),
        ("Rejected", {"conditions": ended("SignOffRejected")}, "Sign-off rejected"),
        ("Rejected", {"conditions": ended("TooNew"), "gates": [gate("Age", "TooNew", meaning=TOO_NEW)]}, "Not ripe"),
        ("Rejected", {"conditions": ended("VersionReused"), "gates": [gate("Version", "VersionReused")]},
         "Version reused"),
        ("Expired", {}, "Expired"),
    ],
)  # fmt: skip
def test_the_other_phases(phase: str, status: dict[str, Any], text: str) -> None:
    assert said(phase, **status).text == text


@pytest.mark.parametrize("stuck", [True, None])
def test_a_deployment_that_has_gone_on_since_an_error_is_no_longer_retrying(stuck: bool | None) -> None:
    execution = {
        "holder": "a",
        "fencing": 1,
        "attempt": 1,
        "startedAt": at(-1),
        "interruptedAt": at(-1),
        "stuck": stuck,
    }
    assert (said("Deploying", execution=execution).text == "Retrying after an error") == bool(stuck)
