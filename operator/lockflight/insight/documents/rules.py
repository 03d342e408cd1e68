"""The rules that were changed in a period, from the audit trail."""

from collections.abc import Iterable, Sequence

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.environment import Environment
from lockflight.insight.documents.model import Block, table
from lockflight.insight.population import approvers
from lockflight.policy.audit.chain import STAYS_IN_FORCE


def author_of(record: AuditRecord) -> str | None:
    """Who made an edit or a decision, or else everybody who may have; None if the record names nobody."""
    spec = record.spec
    editors = [spec.by] if spec.by else spec.facts.get("oneOf")
    if not spec.by and spec.action is AuditAction.RULES_CHANGED and spec.facts.get("editors"):
        # The API server does not list a rule's creator among its editors, so the creator is always a possible one.
        editors = [*filter(None, [spec.facts.get("creator")]), *spec.facts["editors"]]
    if not editors:
        return None
    return f"one of {', '.join(editors)}" if len(editors) > 1 else str(editors[0])


def changed_rules(in_period: Iterable[AuditRecord], all_records: Sequence[AuditRecord], empty: str = "") -> Block:
    """New versions of environments, calendars, freezes, and standard changes, with their approvers and effect.

    An approval may come after the period, so it is looked for in ``all_records``.
    """
    approvals = [
        r for r in all_records if r.spec.action is AuditAction.APPROVED and r.spec.subject.kind != "ChangeRequest"
    ]
    effects = [r.spec for r in all_records if r.spec.action is AuditAction.TOOK_EFFECT]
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
        people = author_of(record), approvers({"approvals": given_rows})
        rows.append((spec.instant, name, generation, change_text, *people, _effect(spec, effects)))
    headers = ("At", "Rule", "Version", "Changed", "By", "Approved by", "Effect")
    return table(headers, rows, empty or "No rules were changed.")


def _effect(edit: AuditRecordSpec, effects: Sequence[AuditRecordSpec]) -> str | None:
    """What has become of an edit that had to wait for its approval; None for any other version."""
    if (before := edit.facts.get(STAYS_IN_FORCE)) is None:
        return None
    ends = (each for each in effects if (each.subject.uid, each.facts.get("replaces")) == (edit.subject.uid, before))
    end = next((each for each in ends if each.facts.get("generation", 0) >= edit.facts["generation"]), None)
    if end is None:
        return f"Not approved: version {before} stayed in force"
    when = f"{end.instant:%Y-%m-%d %H:%M} UTC"
    if end.key == edit.key:
        return f"Took effect on {when}"
    return f"Not approved by itself: version {before} stayed in force until version {end.facts['generation']}, {when}"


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
