"""The audit trail of a quarter with everything that auditors ask about, as the operator seals it."""

import asyncio
import json
import re
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, AuditSubject, record_name
from lockflight.api.common import API_VERSION, CREATOR_ANNOTATION
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from tests.fakes.kube_api import READ, FakeUser, KubeApi, Manifest
from tests.unit.web.bank import NOW, ROOT, environment
from tests.workflow.world import PRODUCTION, FakeWorld

AUDITOR = {"ines-token": FakeUser("ines", ("auditors",), READ | {"list auditrecords"})}
"""She may not read Helm's storage, so she relies on the operator's comparisons."""
OPERATOR = f"system:serviceaccount:{ROOT}:lockflight"
_BOARDS = {
    "normal": {"approvals": [{"role": "cab", "count": 1}]},
    "emergency": {"approvals": [{"role": "ecab"}], "ratify": {"approvals": [{"role": "cab", "count": 2}]}},
}
_EARLIER = timedelta(days=62)
"""The story begins on September 30, and goes on in the fourth quarter."""


async def _story() -> list[AuditRecord]:
    world = FakeWorld()

    async def then() -> None:
        await world.settle()
        await world.advance(hours=1)

    async def release_to_integration(version: str) -> str:
        name = await world.release(version)
        spec = {"releaseRef": {"name": name}, "environmentRef": {"name": "integration"}}
        metadata = {"name": name, "namespace": world.stack, "annotations": {CREATOR_ANNOTATION: OPERATOR}}
        await world.write({"apiVersion": API_VERSION, "kind": "Promotion", "metadata": metadata, "spec": spec})
        await then()
        return name

    async def approve_and_deploy(change: str, version: str, person: str) -> None:
        await world.change(change, f"payments-{version}", "HelmRollback" if version != "1.0.0" else "Uninstall")
        await then()
        await world.approve(change, person)
        await world.promote(f"payments-{version}", "production", changeRequestRef={"name": change})
        await then()

    await world.environment("integration", {"tier": "Integration", "promotesFrom": [], "autoPromote": False})
    await world.environment("production", PRODUCTION | {"promotesFrom": ["integration"], "changeControl": _BOARDS})
    await release_to_integration("1.0.0")
    await approve_and_deploy("first", "1.0.0", "alice")
    await world.advance(days=2)

    release = await release_to_integration("1.1.0")
    await world.change("rejected", release, "HelmRollback")
    await then()
    await world.approve("rejected", "alice", "Rejected", comment="No <b>load</b> test")
    await then()
    await approve_and_deploy("again", "1.1.0", "bob")

    await release_to_integration("1.2.0")
    await approve_and_deploy("third", "1.2.0", "alice")
    freeze = {"reason": "Year end", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
    await world.create("FreezeWindow", "year-end", freeze | {"override": {"approvals": [{"role": "ecab"}]}})
    override = {"windows": ["year-end"], "justification": "Customers get no refunds"}
    await world.emergency("inc-77", release, "HelmRollback", freezeOverride=override)
    await then()
    await world.approve("inc-77", "erin", role="ecab")
    back = {"action": "Rollback", "changeRequestRef": {"name": "inc-77"}, "reason": "Refunds fail"}
    await world.promote(release, "production", name="back", **back)
    await then()
    for person in ("alice", "bob"):
        await world.approve("inc-77", person)
    await then()
    await world.review("inc-77", "alice")
    await world.review("again", "bob")
    await then()
    return world.records()


def sealed(stack: str, entries: list[tuple[datetime, AuditEntry]]) -> list[Manifest]:
    """A chain that the operator compared with Helm's storage an hour ago."""
    namespaces = [f"{stack}-integration", f"{stack}-production"]
    facts = {"upTo": {"sequence": len(entries), "hash": ""}, "namespaces": namespaces}
    comparison = AuditEntry(AuditAction.COMPARED, _subject("Namespace", "", stack), facts=facts)
    head, manifests = genesis(stack), []
    for at, entry in [*entries, (NOW - timedelta(hours=1), comparison)]:
        spec = next_record(stack, head, entry, at)
        head, metadata = head_of(spec), {"name": record_name(stack, spec.sequence), "namespace": ROOT}
        manifests.append({"kind": "AuditRecord", "metadata": metadata, "spec": spec.dump()})
    return manifests


def _subject(kind: str, namespace: str, name: str) -> AuditSubject:
    return AuditSubject(kind=kind, namespace=namespace, name=name, uid=f"uid-{namespace}-{name}")


def _entry(spec: AuditRecordSpec) -> AuditEntry:
    """The same, with the times of its stages moved like that of the record."""

    def moved(time: re.Match[str]) -> str:
        return f"{datetime.fromisoformat(time[0]) - _EARLIER:%FT%TZ}"

    stages = json.dumps({name: value for name, value in spec.facts.items() if name in ("history", "course")})
    facts = spec.facts | json.loads(re.sub(r"\d{4}-\d\d-\d\dT[\d:]{8}Z", moved, stages))
    return AuditEntry(spec.action, spec.subject, spec.key, spec.by, spec.groups, facts)


@cache
def payments() -> list[Manifest]:
    """A deployment in the third quarter. In the fourth: a plan that was rejected, and then approved; and an emergency
    rollback during a freeze, which erin approved, and alice and bob ratified.
    """
    with ThreadPoolExecutor(1) as thread:
        records = thread.submit(asyncio.run, _story()).result()
    return sealed("payments", [(record.spec.instant - _EARLIER, _entry(record.spec)) for record in records])


def deployments(stack: str, count: int) -> list[Manifest]:
    """That many deployments to production in November. Every tenth has failed."""
    entries = []
    for number in range(count):
        at = datetime(2026, 11, 1, tzinfo=UTC) + timedelta(minutes=10 * number)
        subject = _subject("Promotion", stack, f"{stack}-2.{number}.0")
        facts: dict[str, Any] = {"environment": "production", "namespace": f"{stack}-production", "action": "Deploy"}
        facts["release"] = subject.name
        start = {"tier": "Production", "application": stack, "version": f"2.{number}.0", "creator": OPERATOR}
        end = {"phase": "RolledBack" if number % 10 == 9 else "Succeeded"}
        entries.append((at, AuditEntry(AuditAction.APPLIED, subject, facts=facts | start)))
        entries.append((at, AuditEntry(AuditAction.FINISHED, subject, facts=facts | end)))
    return sealed(stack, entries)


def quarter(in_ledger: int = 2) -> KubeApi:
    """An API server with the records of two stacks, and of the operator."""
    rule = AuditEntry(
        AuditAction.RULES_CHANGED, _subject("ReleaseCalendar", ROOT, "bank"), by="petra", facts={"generation": 1}
    )
    own = sealed(ROOT, [(NOW - timedelta(days=100), rule)])
    production = environment("payments", "production", "Production", {})
    return KubeApi(*payments(), *deployments("ledger", in_ledger), *own, production, people=AUDITOR)
