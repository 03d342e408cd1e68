"""A bank's objects, as they are on an ordinary day: for the tests of the web pages."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from types import MappingProxyType
from typing import Any

from lockflight.api.auditrecord import AuditAction, AuditSubject, record_name
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from tests.fakes.kube_api import READ, FakeUser, Manifest

NOW = datetime(2026, 12, 1, 13, 30, tzinfo=UTC)
ROOT = "lockflight-system"
PEOPLE = {
    "jo-token": FakeUser("jo", ("developers", "system:authenticated"), READ),
    "alice-token": FakeUser("alice", ("cab", "system:authenticated"), READ | {"approve approvalroles/cab"}),
    "bob-token": FakeUser("bob", ("cab", "system:authenticated"), READ | {"approve approvalroles/cab"}),
    "carol-token": FakeUser("carol", ("business", "system:authenticated"), READ | {"sign-off approvalroles/business"}),
    "vera-token": FakeUser("vera@bank.example", ("cab", "auditors"), READ | {
        "approve approvalroles/cab", "sign-off approvalroles/business", "list auditrecords", "list namespaces",
        "list secrets", "create notifiers", "patch notifiers", "delete notifiers",
    }),
    "admin-token": FakeUser("admin", ("system:masters",), frozenset({"*"})),
    "stranger-token": FakeUser("mallory", ("system:authenticated",), frozenset()),
}  # fmt: skip


def digest(text: str) -> str:
    """A digest that looks like one, and is always the same."""
    from hashlib import sha256

    return f"sha256:{sha256(text.encode()).hexdigest()}"


def at(days: float) -> str:
    """A time, in days from now."""
    return f"{NOW + timedelta(days=days):%Y-%m-%dT%H:%M:%SZ}"


def obj(kind: str, stack: str, name: str, spec: dict[str, Any], status: dict[str, Any], **meta: Any) -> Manifest:
    """An object as the API server returns it."""
    given = {"uid": f"uid-{stack}-{name}", "generation": 1, "creationTimestamp": at(-3), **meta}
    return {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": kind,
        "metadata": {"name": name, "namespace": stack, **given},
        "spec": spec,
        "status": status,
    }


def environment(stack: str, name: str, tier: str, runs: dict[str, tuple[str, float]], **spec: Any) -> Manifest:
    """An environment, with version and age in days of each application."""
    targets = [
        {
            "application": application,
            "namespace": f"{application}-{name}",
            "release": f"{application}-{version}",
            "version": version,
            "digest": digest(f"{application}-{version}"),
            "planDigest": digest(f"plan {application}-{version}-{name}"),
            "promotionUID": f"uid-{stack}-{application}-{version}-{name}",
            "promotion": f"{application}-{version}-{name}",
            "state": "Succeeded",
            "revisions": [{"helmRelease": f"{application}-app", "revision": 3}],
            "deployedAt": at(-days),
        }
        for application, (version, days) in runs.items()
    ]
    return obj("Environment", stack, name, {"tier": tier, **spec}, {"targets": targets}, creationTimestamp=at(-400))


def release(
    stack: str,
    application: str,
    version: str,
    *scope: tuple[str, str],
    trains: Sequence[Manifest] = (),
    passed: Mapping[str, float] = MappingProxyType({}),
    days: float = 3,
    **spec: Any,
) -> Manifest:
    """A release with its work items. ``passed`` says how many days ago it passed an environment."""
    deployment_records = [
        {"name": name, "environmentUID": f"uid-{stack}-{name}", "digest": digest(f"{application}-{version}"),
         "deployedAt": at(-ago), "verifiedAt": at(-ago), "signedOffAt": at(-ago), "runningSince": at(-ago)}
        for name, ago in passed.items()
    ]  # fmt: skip
    chart = {"oci": f"oci://registry.example/charts/{application}", "version": version, "digest": digest(version)}
    return obj(
        "Release",
        stack,
        f"{application}-{version}",
        {
            "application": application,
            "version": version,
            "chart": chart,
            "scope": [{"id": number, "title": title} for number, title in scope],
            "evidence": [{"type": "unit-tests", "result": "Passed"}, {"type": "static-analysis", "result": "Passed"}],
            "source": {"revision": "4f0c2ab", "branch": "main", "tag": f"v{version}", "authors": ["jo"]},
            **spec,
        },
        {"digest": digest(f"{application}-{version}"), "trains": list(trains), "environments": deployment_records},
        creationTimestamp=at(-days),
        annotations={"lockflight.dev/creator": "robot-ci"},
    )


def promotion(stack: str, application: str, version: str, to: str, phase: str, **status: Any) -> Manifest:
    """A promotion with its plan."""
    name = f"{application}-{version}-{to}"
    plan = {"digest": digest(f"plan {name}"), "namespace": f"{application}-{to}", "components": []}
    return obj(
        "Promotion",
        stack,
        name,
        {"releaseRef": {"name": f"{application}-{version}"}, "environmentRef": {"name": to}, "action": "Deploy"},
        {"phase": phase, "plan": plan, "signOffs": [], "attestations": [], **status},
        creationTimestamp=at(-1),
    )


def change(stack: str, name: str, release_name: str, title: str, risk: str = "Low", **given: Any) -> Manifest:
    """A change for production that waits for the board."""
    status = given.pop("status", {})
    plan = {
        "environment": "production",
        "digest": digest(f"plan {name}"),
        "summary": "Deployment web: image and replicas",
        "changes": [
            {"object": "Deployment web", "how": "Changed", "field": "spec.replicas", "old": "4", "new": "6"},
            {
                "object": "Deployment web",
                "how": "Changed",
                "field": "spec.template.spec.containers[web].image",
                "old": "registry.example/web@sha256:77ab12",
                "new": "registry.example/web@sha256:1f3a90",
            },
            {"object": "ConfigMap limits", "how": "Added"},
        ],
        "moreChanges": 0,
    }
    return obj(
        "ChangeRequest",
        stack,
        name,
        {
            "type": "Normal",
            "title": title,
            "reason": "Customers can set their own refund limits from January on.",
            "releaseRef": {"name": release_name},
            "environments": ["production"],
            "schedule": {"start": at(1.8), "end": at(1.95)},
            "risk": {"assessment": "Refunds could be refused at the counter; tested with two branches."},
            "impact": {"security": "none"},
            "rollbackPlan": {"strategy": "HelmRollback", "steps": ["Tell the branches", "Helm rollback to 2.3.1"]},
            "externalRefs": [{"system": "servicenow", "id": "CHG0031", "url": "https://itsm.example/CHG0031"}],
            **given,
        },
        {
            "observedGeneration": 2,
            "phase": "Authorize",
            "plans": [plan],
            "planDigest": digest(f"plans {name}"),
            "risk": {"effective": risk, "computed": risk, "reasons": ["production: two objects change"]},
            "approvals": [],
            "submissions": [],
            "review": [],
            "approvalsSummary": "0/2 cab",
            "waitsFor": "2 more of role cab",
            **status,
        },
        generation=2,
        annotations={"lockflight.dev/creator": "jo"},
    )


def records(stack: str = "payments") -> list[Manifest]:
    """The audit trail of version 2.3.1, which went into production four weeks ago."""
    name, place = "payments-2.3.1-production", "payments-production"
    plan = digest(f"plan {name}")
    approvals = [{"role": "cab", "decision": "Approved", "by": "alice", "planDigest": plan}]
    common = {"environment": "production", "namespace": place, "planDigest": plan, "changeName": "chg-1031"}
    applied = {"tier": "Production", "application": "payments", "version": "2.3.1", "action": "Deploy",
               "release": "payments-2.3.1", "releaseDigest": digest("payments-2.3.1"),
               "components": [], "change": {"name": "chg-1031", "planDigest": plan, "approvals": approvals},
               "authorization": {"approvals": [{"index": 0, **approvals[0]}]},
               "evidence": [{"type": "unit-tests", "result": "Passed"}], "verdicts": []}  # fmt: skip
    rules = {"generation": 1, "digest": digest("rules"), "spec": {"tier": "Production"}}
    entries: list[tuple[AuditAction, str, str, str | None, dict[str, Any]]] = [
        (AuditAction.RULES_CHANGED, "Environment", "production", "petra", rules),
        (AuditAction.APPROVED, "ChangeRequest", "chg-1031", "alice", {"role": "cab", "planDigest": plan}),
        (AuditAction.APPLIED, "Promotion", name, None, {**common, **applied}),
        (AuditAction.FINISHED, "Promotion", name, None, {**common, "phase": "Succeeded", "components": []}),
        (AuditAction.VERIFIED, "Promotion", "payments-2.4.1-uat", None,
         {"environment": "uat", "planDigest": digest("plan payments-2.4.1-uat")}),
    ]  # fmt: skip
    head, found = genesis(stack), []
    for hours, (action, kind, subject, by, facts) in enumerate(entries):
        about = AuditSubject(kind=kind, namespace=stack, name=subject, uid=f"uid-{stack}-{subject}")
        spec = next_record(
            stack, head, AuditEntry(action, about, by=by, facts=facts), NOW - timedelta(days=28, hours=-hours)
        )
        head = head_of(spec)
        found.append(obj("AuditRecord", ROOT, record_name(stack, spec.sequence), spec.dump(), {}))
        del found[-1]["status"]
    return found


def analysis(name: str, state: str, *values: str | None, days: float = -0.9, **given: Any) -> Manifest:
    """An error rate that has to be at most 0.01, measured every minute. None is a measurement without data."""
    outcomes = ["NoData" if value is None else "Healthy" if float(value) <= 0.01 else "Unhealthy" for value in values]
    return {
        "name": name, "state": state, "server": "prometheus", "max": "0.01", "interval": "1m", "count": len(values),
        "query": 'sum(rate(errors_total{namespace="payments-uat"}[5m]))', "outageTimeout": "30m",
        "startedAt": at(days), "nextAt": at(days), "healthy": outcomes.count("Healthy"),
        "unhealthy": outcomes.count("Unhealthy"), "inconclusive": outcomes.count("NoData"),
        "message": f"{outcomes.count('Healthy')} measurements were at most 0.01",
        "measurements": [
            {"at": at(days + minute / 1440), "outcome": outcome, **({"value": value} if value else {})}
            for minute, (value, outcome) in enumerate(zip(values, outcomes, strict=True), 1)
        ],
        **given,
    }  # fmt: skip


def bank() -> list[Manifest]:
    """Two stacks and the organization's rules."""
    waits = "ChangeControl: 0/2 cab, needs 2 more of role cab"
    behind = {
        "behindBlockers": True,
        "blockers": [{"kind": "ChangeRequest", "namespace": "payments", "name": "chg-1042"}],
    }
    gates = [
        {"name": "ChangeControl", "outcome": "Waiting", "reason": "ApprovalsMissing", "message": waits, **behind},
        {
            "name": "ChangeWindow",
            "outcome": "Waiting",
            "reason": "ScheduleNotStarted",
            "message": "chg-1042 starts Thu 3 Dec 09:42 CET",
            "retryAt": at(1.8),
        },
        *(
            {"name": name, "outcome": "Passed", "reason": "Passed", "message": ""}
            for name in ("Order", "Soak", "Freeze")
        ),
    ]
    smoke = {"name": "smoke", "state": "Passed"}
    board = {
        "forecast": {"earliestStart": at(1.8), "waitingFor": [{"who": "cab", "what": "0 of 2 approvals of chg-1042"}]}
    }
    payments = {
        "integration": {"payments": ("2.5.0", 0.1), "refunds": ("1.2.0", 3)},
        "system-test": {"payments": ("2.4.1", 1), "refunds": ("1.2.0", 2)},
        "uat": {"payments": ("2.4.1", 0.9), "refunds": ("1.1.4", 30)},
        "production": {"payments": ("2.3.1", 28), "refunds": ("1.1.4", 27)},
    }
    tiers = {"integration": "Integration", "system-test": "SystemTest", "uat": "UAT", "production": "Production"}
    board_decides = {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}}
    url = {
        "uat": {"url": "https://{application}.uat.example"},
        "production": {"calendarRef": {"name": "bank"}, **board_decides},
    }
    new = (("PAY-381", "Customers set their own refund limits"), ("PAY-390", "Refunds show the branch that gave them"))
    failed = {"type": "Succeeded", "status": "False", "reason": "Failed", "lastTransitionTime": at(-0.1),
              "message": "verification smoke failed: 2 of 41 checks"}  # fmt: skip
    train = {"calendar": f"{ROOT}/bank", "name": "2026.12", "cutOff": at(-5.9), "candidate": at(-1.2),
             "production": at(-0.2), "productionUntil": at(1.8)}  # fmt: skip
    waiting = {**failed, "status": "Unknown", "reason": "Waiting", "message": waits}
    return [
        *(environment("payments", name, tiers[name], runs, **url.get(name, {})) for name, runs in payments.items()),
        release("payments", "payments", "2.5.0", ("PAY-402", "Statements as PDF")),
        release("payments", "payments", "2.4.1", *new, trains=[train], passed={"integration": 2, "system-test": 1}),
        release("payments", "payments", "2.3.1", days=40),
        release("payments", "refunds", "1.2.0", ("REF-12", "Refunds within a day")),
        promotion("payments", "payments", "2.4.1", "uat", "AwaitingSignOff", waitsFor="1 more of role business",
                  verifiedAt=at(-0.9), verification=[smoke, {"name": "regression", "state": "Passed"}],
                  soak=[analysis("errors", "Passed", "0.002", "0.004", None, "0.003", "0.012", "0.005", "0.004")],
                  execution={"startedAt": at(-0.95), "holder": "pod", "fencing": 1}),
        promotion("payments", "payments", "2.4.1", "production", "Waiting", waitsFor=waits, gates=gates,
                  change="chg-1042", conditions=[waiting], **board),
        promotion("payments", "payments", "2.3.1", "production", "Succeeded", deployedAt=at(-27.9), change="chg-1031",
                  verifiedAt=at(-27.8), finishedAt=at(-27.8), verification=[smoke],
                  execution={"startedAt": at(-27.95), "holder": "pod", "fencing": 1}),
        promotion("payments", "refunds", "1.2.0", "uat", "Deploying", waitsFor="Helm",
                  execution={"startedAt": at(-0.01), "holder": "pod", "fencing": 1}),
        change("payments", "chg-1042", "payments-2.4.1", "Refund limits for customers", "High", status={
            "conflicts": [{"change": "chg-1040", "environment": "production", "start": at(1.8), "end": at(1.9),
                           "goesFirst": True}],
            "nextFreeSlot": {"start": at(2.8), "end": at(2.95)},
        }),
        environment("ledger", "integration", "Integration", {"ledger": ("1.9.0", 0.2)}),
        environment("ledger", "production", "Production", {"ledger": ("1.8.2", 20)}, **board_decides),
        release("ledger", "ledger", "1.9.1"),
        release("ledger", "ledger", "1.9.0", ("LED-7", "Closing accounts in one step")),
        release("ledger", "ledger", "1.8.3", ("LED-9", "Faster statements")),
        promotion("ledger", "ledger", "1.9.1", "integration", "Failed", conditions=[failed]),
        *(change("ledger", f"chg-{n}", "ledger-1.8.3", f"Ledger patch {n - 1050}") for n in range(1051, 1057)),
        obj("FreezeWindow", ROOT, "year-end",
            {"reason": "Year end: no changes to production", "timeZone": "Europe/Berlin",
             "start": "2026-12-18T18:00:00", "end": "2027-01-05T00:00:00", "environments": {"tiers": ["Production"]}},
            {"phase": "Upcoming"}),
        obj("FreezeWindow", "ledger", "audit", {"reason": "Auditors are in the house", "timeZone": "Europe/Berlin",
            "start": "2026-12-01T08:00:00", "end": "2026-12-02T18:00:00"},
            {"phase": "Active", "active": {"start": at(-0.2), "end": at(1.1)}, "affected": ["ledger/ledger-1.8.3"]}),
        obj("ReleaseCalendar", ROOT, "bank",
            {"timeZone": "Europe/Berlin", "sprint": {"start": "2026-06-15", "length": "2w"},
             "cab": {"meetings": [{"name": "weekly", "rrule": "FREQ=WEEKLY;BYDAY=TU", "at": "14:00"}]},
             "changeWindows": []}, {}),
        *records(),
    ]  # fmt: skip
