"""Checks the order of requests with the API server's audit log."""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from lockflight.api.auditrecord import AuditAction
from tests.on_demand.faults.world import ClusterWorld

_HELM = "sh.helm.release.v1."


def flaws(log: Path, world: ClusterWorld, environment: str) -> list[str]:
    """Helm revisions that were begun before the audit trail had the record that all gates were open.

    The operator writes that record after the last evaluation of the gates, and before Helm starts.
    """
    events = list(_events(log, world))
    recorded = {
        event["objectRef"]["name"]: event["stageTimestamp"] for event in events if _creates(event, "auditrecords")
    }
    allowed: dict[str, str] = {}
    for record in world.records():
        if record.spec.action in (AuditAction.APPLIED, AuditAction.ROLLED_BACK):
            allowed.setdefault(record.spec.subject.uid, recorded[record.metadata.name])
    promotions = {f"{r.helm_release}.v{r.revision}": r.promotion_uid for r in world.revisions(environment)}
    found = []
    for event in events:
        reference = event["objectRef"]
        if not _creates(event, "secrets") or not str(reference.get("name", "")).startswith(_HELM):
            continue
        if reference.get("namespace") != world.target(environment):
            continue
        revision = reference["name"].removeprefix(_HELM)
        promotion = promotions.get(revision)
        # Revisions that were uninstalled are not there anymore.
        if promotion is not None and not allowed.get(promotion, "~") <= event["requestReceivedTimestamp"]:
            found.append(f"{revision} in {world.target(environment)} was begun before its audit record")
    return found


def _creates(event: Mapping[str, Any], resource: str) -> bool:
    code = event.get("responseStatus", {}).get("code", 0)
    return event["verb"] == "create" and event.get("objectRef", {}).get("resource") == resource and code < 300


def _events(log: Path, world: ClusterWorld) -> Iterator[dict[str, Any]]:
    stack = world.stack.encode()
    with log.open("rb") as lines:
        lines.seek(world.log_begins)
        for line in lines:
            if stack in line and b'"create"' in line:
                yield json.loads(line)
