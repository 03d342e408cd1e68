"""The rules that were changed in a period, from the audit trail."""

from collections.abc import Iterable, Sequence

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.environment import Environment
from lockflight.insight.documents.model import Block, table
from lockflight.insight.population import approvers


def changed_rules(in_period: Iterable[AuditRecord], all_records: Sequence[AuditRecord], empty: str = "") -> Block:
    """New versions of environments, calendars, freezes, and standard changes, with their approvers.

    An approval may come after the period, so it is looked for in ``all_records``.
    """
    approvals = [
        r for r in all_records if r.spec.action is AuditAction.APPROVED and r.spec.subject.kind != "ChangeRequest"
    ]
    rows = []
    for record in sorted(in_period, key=lambda r: (r.spec.at, r.spec.stack, r.spec.sequence)):
        spec = record.spec
        if spec.action is not AuditAction.RULES_CHANGED:
            continue
        generation = spec.facts.get("generation")
        given_rows = [
            {**r.spec.facts, "by": r.spec.by, "decision": "Approved"}
            for r in approvals
            if r.spec.subject.uid == spec.subject.uid and r.spec.facts.get("generation") == generation
        ]
        changed = [str(row["path"]) for row in spec.facts.get("diff") or ()]
        without_diff = "new" if generation in (None, 1) else "not known"
        change_text = "deleted" if spec.facts.get("deleted") else ", ".join(changed) or without_diff
        name = f"{spec.subject.kind} {spec.subject.namespace}/{spec.subject.name}"
        rows.append((spec.instant, name, generation, change_text, spec.by, approvers({"approvals": given_rows})))
    return table(("At", "Rule", "Version", "Changed", "By", "Approved by"), rows, empty or "No rules were changed.")


def rules_of_environment(environment: Environment, records: Iterable[AuditRecord]) -> frozenset[str]:
    """The UIDs of the rules that applied to an environment in any version, from its stack's and the operator's records.

    Those are itself, the baselines of its tier, the freezes that select it, and all calendars and standard changes.
    """
    meta, tier = environment.metadata, environment.spec.tier.value

    def applies(record: AuditRecord) -> bool:
        subject, spec = record.spec.subject, record.spec.facts.get("spec") or {}
        if subject.kind == "Environment":
            return subject.name == meta.name if subject.namespace == meta.namespace else spec.get("tier") == tier
        selector = (spec.get("environments") if subject.kind == "FreezeWindow" else None) or {}
        return tier in (selector.get("tiers") or [tier]) and meta.name in (selector.get("names") or [meta.name])

    # The record of a deletion may have no spec.
    versions = (r for r in records if r.spec.action is AuditAction.RULES_CHANGED and r.spec.facts.get("spec"))
    return frozenset(record.spec.subject.uid for record in versions if applies(record))
