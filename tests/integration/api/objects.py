"""Test objects: the examples of the documentation with changed fields."""

import copy
from typing import Any

from tests.documents import ROOT, examples

Json = dict[str, Any]
Path = tuple[str | int, ...]

DROP = object()
"""A value that removes the field."""


def path(text: str) -> Path:
    """``spec.components.0.name`` as a list of keys."""
    return tuple(int(step) if step.isdigit() else step for step in text.split("."))


def at(obj: Any, steps: Path) -> Any:
    """The value of the field."""
    for step in steps:
        obj = obj[step]
    return obj


def put(obj: Json, steps: Path, value: object) -> Json:
    """A copy of ``obj`` with a changed field. Missing parents are created."""
    made: Any = copy.deepcopy(obj)
    node = made
    for step in steps[:-1]:
        node = node.setdefault(step, {}) if isinstance(node, dict) and isinstance(step, str) else node[step]
    if value is DROP:
        del node[steps[-1]]
    else:
        node[steps[-1]] = copy.deepcopy(value)
    result: Json = made
    return result


def change(obj: Json, fields: Json) -> Json:
    """``put`` for several fields, by their path as text."""
    for name, value in fields.items():
        obj = put(obj, path(name), value)
    return obj


def documented(kind: str) -> list[Json]:
    """The examples on the kind's own page, the most complete one first."""
    page = f"docs/kinds/{kind.lower()}.md"
    first, *others = (copy.deepcopy(e.obj) for e in examples() if e.kind == kind and e.page == page)
    begins_with_a_short_one = "## Most fields in one example" in (ROOT / page).read_text(encoding="utf-8")
    return [*others, first] if begins_with_a_short_one else [first, *others]


_RELATIVE = {"maxIncreasePercent": 20, "maxDecreasePercent": 20, "tolerance": 0.001, "window": "1h"}
METRIC: Json = {
    "server": "main",
    "query": 'up{namespace="{namespace}"}',
    "threshold": {"min": 0, "max": 0.5, "relative": _RELATIVE},
    "interval": "1m",
    "initialDelay": "2m",
    "allowedFailures": 1,
    "outageTimeout": "1h",
}
HANDOVER: Json = {
    "spec.action": "Remove",
    "spec.removal": {"keepRunning": True, "writers": ["user:ci update services"]},
}
OLD_COPY: Json = {"spec.action": "Remove", "spec.removal": {"leftIn": "prod-eu/payments-production"}}
MEASURED: Json = {
    "spec.exit.verification": [{"name": "up", "metrics": {**METRIC, "count": 5}}],
    "spec.soakMetrics": [{"name": "up", **METRIC}],
    "spec.watch": {"duration": "1h", "metrics": [{"name": "up", **METRIC}]},
}


_VENDORS = {"charts": ["https://charts.example/db"], "images": ["registry.example/db"]}
_NEEDS = {"scan": {"failOn": "High", "maxAge": "30d"}, "evidence": ["license"], "verification": ["smoke"]}
BOUGHT: Json = {"spec.entry.bought": [{"application": "db", **_VENDORS, **_NEEDS}]}


def full(kind: str) -> list[Json]:
    """Examples that together have every field of the kind's spec."""
    found = documented(kind)
    match kind:
        case "ChangeRequest":
            canceled = put(found[0], path("spec.cancel.reason"), "no longer needed")
            canceled = put(canceled, path("spec.ticket"), "CHG0030001")
            # Written by the operator, so no page shows people how.
            incident = {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-12-01T03:12:00Z"}
            marked = {
                "spec.releaseRef": DROP,
                "spec.type": "Emergency",
                "spec.incident": incident,
                "spec.unauthorized.application": "payments",
                "spec.revertDrift.drift": "sha256:" + "a" * 64,
            }
            others = (marked, HANDOVER, OLD_COPY, {"spec.earlierSecrets": True})
            return [*found, canceled, *(change(found[0], each) for each in others)]
        case "ChangeSystem":
            types = dict.fromkeys(("standard", "normal", "emergency"), "12")
            blackouts = {
                "names": ["Year end"],
                "timeZone": "UTC",
                "environments": {"tiers": ["Production"], "names": ["production"]},
                "exempt": {"changeTypes": ["Emergency"], "hotfixes": True},
                "override": {key: [{"role": "cab", "count": 1}] for key in ("approvals", "emergency")},
            }
            states = ("open", "ready", "implementing", "onHold", "done", "failed", "rejected", "canceled", "draft")
            fields = ("type", "risk", "start", "end", "rollbackPlan", "correlation", "hold")
            mapped = {
                "spec.serviceNow": {"standardTemplate": "12", "changeModels": types, "blackouts": blackouts},
                "spec.fields": dict.fromkeys(fields, "u_a"),
                "spec.extraFields": {"assignment_group": "Platform"},
                "spec.states": {state: [state] for state in states},
                "spec.defaultRole": "cab",
                "spec.people": [{"account": "a", "person": "alice@bank.example"}],
                "spec.members": [{"role": "cab", "groups": ["CAB Approval"], "accounts": ["a"]}],
                "spec.serviceNow.risks": {"low": "4", "medium": "3", "high": "2"},
                "spec.pagesUrl": "https://lockflight.bank.example",
            }
            jira = {"serviceDeskId": "1", "requestTypeId": "2", "requestTypes": types, "internalPlan": True}
            jira |= {"apiUrl": "https://api.atlassian.com/ex/jira/1", "standardTransition": "Ready"}
            return [*found, change(found[0], mapped), change(found[0], {"spec.type": "Jira", "spec.jira": jira})]
        case "Promotion":
            rollback = {"spec.action": "Rollback", "spec.currentValues": True}
            secrets = {"spec.action": "Rollback", "spec.earlierSecrets": True}
            following = {"spec.follows": {"change": "chg-1", "raisedBy": ["jo"]}, "spec.confirmed": True}
            aborted = {"spec.onCall": True, "spec.abort": True, "spec.abortReason": "It loses orders"}
            edits = (HANDOVER, OLD_COPY, rollback, secrets, following, aborted)
            return [*found, *(change(found[0], each) for each in edits)]
        case "Cluster":
            more = change(found[0], {"spec.mode": "Pull", "spec.kubeconfigSecretRef": DROP})
        case "Delegation":
            more = put(found[0], path("spec.revoke.reason"), "back early")
        case "Environment":
            more = put(found[0], path("spec.target.clusterResources"), ["clusterroles.rbac.authorization.k8s.io"])
            additions = ("variables", "volumes", "tokenVolumes", "mounts", "securityContext", "pullSecrets")
            flux = {"type": "Flux", "repository": "oci://r.example/a", "namespace": "cd", "url": "https://cd.example"}
            central = {
                **flux,
                "type": "ArgoCD",
                "runsIn": "hub",
                "destination": "{cluster}",
                "controlPlaneNamespace": "argocd",
            }
            add_on = {
                "spec.changeControl.changeSystemRef": {"name": "servicenow"},
                "spec.drift.additions": {name: ["a*"] for name in (*additions, "annotations", "managers")},
                "spec.applications.loans": {"hold": {"reason": "Not licensed yet", "future": True}},
                "spec.canary": {"role": "sre", "resumeWithin": "2h"},
                "spec.entry.images.registries": ["released.example/shop"],
                "spec.helm": {"unknownFields": "Ignore", "noWaitFor": ["Deployment/worker-*"]},
                "spec.deployer": {**central, "clusters": [{**central, "name": "prod-us"}]},
                "spec.target.furtherNamespaces": [{"name": "kube-system", "resources": ["services"]}],
                "spec.target.namespaces": {"invoices": "billing-production"},
                "spec.target.wildcardRoles": ["ClusterRole/controller"],
            }
            more = change(more, add_on)
            regions = {
                "spec.target.cluster": DROP,
                "spec.target.clusters": ["prod-eu", "prod-us"],
                "spec.target.pauseBetweenClusters": "2h",
            }
            own = {"values": {"a": 1}, "valuesFrom": [{"kind": "Secret", "name": "eu", "key": "a", "targetPath": "a"}]}
            regions |= {"spec.clusters": {"prod-eu": {**own, "applications": {"payments": own}}}}
            job = {"template": {"spec": {"template": {}}}, "ignoreFailure": True}
            may_fail = [{"name": "smoke", "helmTest": {"ignoreFailure": True}}, {"name": "lint", "job": job}]
            flaky = put(found[0], path("spec.exit.verification"), may_fail)
            return [
                *found,
                more,
                change(found[0], MEASURED),
                change(found[0], regions),
                flaky,
                change(found[0], BOUGHT),
            ]
        case "FreezeWindow":
            more = put(found[0], path("spec.lift.reason"), "no longer needed")
            drop = {"applications": ["web"], "train": {"name": "2027.02", "excluded": ["api"], "drop": True}}
            drop["futureNames"] = ["web"]
            times = {"timeZone": "UTC", "start": "2027-02-23T09:00:00"}
            return [*found, more, put(found[0], path("spec"), {"reason": "Not ready", **times, **drop})]
        case "Release":
            more = put(found[1], path("spec.chart"), found[0]["spec"]["components"][1]["chart"])
            more = put(more, path("spec.values"), {"replicas": 2})
            more = put(more, path("spec.source.committedAt"), "2026-12-01T09:00:00Z")
            more = put(more, path("spec.source.runUrl"), "https://ci.example/runs/7")
            more = put(more, path("spec.source.startedBy"), "sam")
            more = put(more, path("spec.reversible"), False)
            adopted = next(each.obj for each in examples() if each.page == "docs/adopt.md")
            hotfix = next(each for each in found if each["spec"].get("type") == "Hotfix")
            return [
                *found,
                more,
                put(hotfix, path("spec.currentImages"), True),
                copy.deepcopy(adopted),
                put(found[0], path("spec.components.0.manifests.environments"), ["production"]),
            ]
        case "Notifier":
            secret = {"secretRef": {"name": "channel"}}
            channels = {
                **dict.fromkeys(("slack", "teams", "webhook", "cloudEvents"), secret),
                "email": {**secret, "to": ["cab@bank.example"]},
            }
            daily = {"at": "08:30", "timeZone": "Europe/Berlin"}
            every = {"spec.digest": daily, "spec.asks": ["cab"], "spec.news": ["Failed"], "spec.tiers": ["Production"]}
            personal = {"spec.to": {"slack": {**secret, "channel": "U024BE7LH"}}, "spec.person": "alice@bank.example"}
            return [
                *found,
                *(change(found[0], {"spec.to": {name: to}, **every}) for name, to in channels.items()),
                change(found[0], personal),
            ]
        case _:
            return found
    return [*found, more]
