"""The specs that people write, made from the model's plain facts."""

from datetime import datetime, timedelta
from typing import Any

from lockflight.api.change_records import Bypass
from lockflight.api.environment import EnvironmentSpec
from tests.simulation import reviews, signatures
from tests.simulation.judge.model import (
    LEAD_TIME,
    MEASUREMENTS,
    PAUSE,
    RANGE,
    SCAN_AGE,
    SOAK,
    THRESHOLD,
    WATCH,
    Change,
    Release,
    Rules,
)

SCAN = "static-analysis"
"""The evidence that production requires."""
PATTERN = {"versionBump": "Patch", "mayChange": ["/greeting"], "kinds": ["Deployment"], "maxRisk": "Medium"}
_VALUES_OF_FLAW = {"install": {"failHook": True}, "test": {"failTest": True}}


def _duration(length: timedelta) -> str:
    return f"{length // timedelta(minutes=1)}m"


def _instant(at: datetime) -> str:
    return f"{at:%Y-%m-%dT%H:%M:%SZ}"


def _metric(check: str, interval: str) -> dict[str, Any]:
    labels = f'check="{check}",environment="{{environment}}",cluster="{{cluster}}",version="{{version}}"'
    query = f"errors{{{labels}}}"
    if check == "verification":
        query = f"max_over_time({query}[{RANGE.seconds}s])"
    return {"server": "main", "query": query, "threshold": {"max": THRESHOLD}, "interval": interval}


def _exit(rules: Rules) -> dict[str, Any]:
    checks = [{"name": "smoke", "helmTest": {"timeout": "1m"}}] if rules.smoke_test else []
    if rules.metrics:
        metrics = _metric("verification", "20s") | {"count": MEASUREMENTS, "outageTimeout": "5m"}
        checks.append({"name": "errors", "metrics": metrics})
    return {"exit": {"verification": checks}} if checks else {}


def uat(rules: Rules) -> dict[str, Any]:
    spec = {"tier": "UAT", "promotesFrom": [], **_exit(rules)}
    if rules.system_test:
        spec |= {"tier": "SystemTest", "autoPromote": False}
    return spec


def _entry(rules: Rules) -> dict[str, Any]:
    entry: dict[str, Any] = {"evidence": [SCAN], "branches": ["main"]}
    if rules.signatures:
        entry |= signatures.ENTRY
    if rules.reviews:
        entry |= reviews.entry("payments")
    if rules.scans:
        entry["scan"] = {"failOn": "High", "maxAge": _duration(SCAN_AGE)}
    return entry


def production(rules: Rules, *, held: bool) -> dict[str, Any]:
    # An earlier source does not know all of them.
    bypass = [each for each in rules.bypass if each in tuple(Bypass)]
    control: dict[str, Any] = {
        "normal": {"approvals": [{"role": "cab", "count": rules.quorum}]},
        "emergency": {"approvals": [{"role": rules.emergency_role}], "bypass": bypass},
    }
    spec: dict[str, Any] = {
        "tier": "Production",
        "promotesFrom": ["uat"] if rules.uat else [],
        "entry": _entry(rules),
        "data": {"allowed": ["Synthetic", "Production"]},
        "changeControl": control,
        "values": {"replicaCount": rules.replicas},
        "drift": {"mode": "Correct" if rules.corrects_drift else "Detect"},
        **_exit(rules),
    }
    if rules.standard_changes:
        control["standard"] = {"catalog": [{"role": "cab"}]}
    if rules.tickets:
        control["changeSystemRef"] = {"name": "itsm"}
    if len(rules.clusters) == 1:
        spec["target"] = {"cluster": rules.clusters[0]}
    elif rules.clusters:
        spec["target"] = {"clusters": list(rules.clusters), "pauseBetweenClusters": _duration(PAUSE)}
        # An earlier source has no values for single clusters. For the judge, an edit of the replicas concerns them all.
        if "clusters" in EnvironmentSpec.model_fields:
            common = spec.pop("values")
            spec["clusters"] = {name: {"values": common | {"region": name}} for name in rules.clusters}
    if rules.deployer != "Helm":
        tool = {"type": "ArgoCD", "runsIn": "hub"} if rules.deployer == "CentralArgoCD" else {"type": rules.deployer}
        spec["deployer"] = {**tool, "repository": "oci://registry.example/deployments"}
    if rules.watch:
        spec["watch"] = {"duration": _duration(WATCH), "metrics": [{"name": "errors", **_metric("watch", "5m")}]}
    if rules.uat and rules.soak:
        spec["soak"] = _duration(SOAK)
        if rules.soak_metrics:
            spec["soakMetrics"] = [{"name": "errors", **_metric("soak", "5m")}]
    if rules.lead_time:
        spec["calendarRef"] = {"name": "calendar"}
    if held:
        spec["hold"] = {"reason": "an incident"}
    return spec


def calendar() -> dict[str, Any]:
    return {"timeZone": "UTC", "cab": {"minLeadTime": {"Normal": f"{LEAD_TIME // timedelta(hours=1)}h"}}}


def standard_change(application: str) -> dict[str, Any]:
    pattern = {"applications": [application], "environments": ["production"], **PATTERN}
    return {"title": "Patch", "pattern": pattern, "securityImpact": "none", "validUntil": "2099-12-31"}


def release(application: str, chart: dict[str, Any], facts: Release) -> dict[str, Any]:
    """A flaw that concerns one component is in the last."""
    values = {"greeting": facts.version} | ({"farewell": f"build {facts.build}"} if facts.build else {})
    components = [
        {"name": name, "chart": chart, "values": values, "reversible": name not in facts.irreversible}
        for name in facts.components
    ]
    components[-1]["values"] = values | _VALUES_OF_FLAW.get(facts.flaw, {})
    spec = {
        "application": application,
        "version": facts.version,
        "source": {
            "branch": "feature" if facts.flaw == "branch" else "main",
            "authors": ["dev"],
            "startedBy": "stella",
        },
        "components": components,
        "evidence": [] if facts.flaw == "evidence" else [{"type": SCAN, "result": "Passed"}],
    }
    if facts.has_claim:
        components[0]["values"] = components[0]["values"] | {"claim": True}
    if facts.may_delete_claim:
        spec["deleteData"] = [f"PersistentVolumeClaim/{application}-app"]
    if facts.flaw == "data":
        components[-1]["data"] = [{"name": "customers", "class": "Anonymized"}]
    elif facts.flaw == "requires":
        spec["requires"] = [{"application": "ledger", "version": ">=1"}]
    elif facts.flaw == "image":
        spec["environments"] = {"production": {"values": {"image": f"registry.example/other@sha256:{'b' * 64}"}}}
    return spec


def change(application: str, facts: Change, environments: list[str], *, bulk: bool) -> dict[str, Any]:
    name = f"{application}-{facts.version}"
    spec: dict[str, Any] = {
        "type": facts.type,
        "title": facts.name,
        "reason": "a simulation",
        **({"releases": [{"stack": application, "name": name}]} if bulk else {"releaseRef": {"name": name}}),
        "environments": environments,
        "impact": {"security": "none"},
        "rollbackPlan": {"strategy": facts.strategy, "steps": ["ask"]},
    }
    if facts.assessed:
        spec["risk"] = {"assessment": "small"}
    if facts.removes:
        spec["action"] = "Remove"
    if facts.type == "Emergency":
        spec["incident"] = {
            "id": facts.name,
            "severity": "Sev1",
            "openedAt": _instant(facts.created - timedelta(hours=1)),
        }
    if facts.type == "Standard":
        spec["standardChangeRef"] = {"name": "patch"}
    if facts.schedule:
        spec["schedule"] = dict(zip(("start", "end"), map(_instant, facts.schedule), strict=True))
    if facts.overrides:
        spec["freezeOverride"] = {"windows": list(facts.overrides), "justification": "a law"}
    return spec
