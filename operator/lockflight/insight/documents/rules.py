"""The rules that were changed in a period, from the audit trail."""

from collections.abc import Iterable, Sequence

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.environment import Environment
from lockflight.insight.documents.model import Block, table
from lockflight.insight.population import approvers
from lockflight.policy.audit.events import Decided, Event, RulesChanged, TookEffect


def author_of(record: AuditRecord) -> str | None:
    """Who made an edit or a decision, or else everybody who may have; None if the record names nobody."""
    spec = record.spec
    editors: Sequence[str] = [spec.by] if spec.by else Event.of(spec).one_of
    if not spec.by and (edit := RulesChanged.at(spec)) and edit.editors:
        # The API server does not list a rule's creator among its editors, so the creator is always a possible one.
        editors = [*filter(None, [edit.creator]), *edit.editors]
    if not editors:
        return None
    return f"one of {', '.join(editors)}" if len(editors) > 1 else editors[0]


def changed_rules(in_period: Iterable[AuditRecord], all_records: Sequence[AuditRecord], empty: str = "") -> Block:
    """New versions of environments, calendars, freezes, and standard changes, with their approvers and effect.

    An approval may come after the period, so it is looked for in ``all_records``.
    """
    approvals = [
        r for r in all_records if r.spec.action is AuditAction.APPROVED and r.spec.subject.kind != "ChangeRequest"
    ]
    effects = list(TookEffect.among(all_records))
    rows = []
    for record in sorted(in_period, key=lambda r: (r.spec.at, r.spec.stack, r.spec.sequence)):
        spec = record.spec
        if (edit := RulesChanged.at(spec)) is None:
            continue
        generation, changed = edit.generation, [row["path"] for row in edit.diff or ()]
        given = Decided.among(r for r in approvals if r.spec.subject.uid == spec.subject.uid)
        without_diff = "new" if generation in (None, 1) else "not known"
        change_text = "deleted" if edit.deleted else ", ".join(changed) or without_diff
        name = f"{spec.subject.kind} {spec.subject.namespace}/{spec.subject.name}"
        people = author_of(record), approvers(each for each in given if each.generation == generation)
        rows.append((spec.instant, name, generation, change_text, *people, _effect(edit, effects)))
    headers = ("At", "Rule", "Version", "Changed", "By", "Approved by", "Effect")
    return table(headers, rows, empty or "No rules were changed.")


def _effect(edit: RulesChanged, effects: Sequence[TookEffect]) -> str | None:
    """What has become of an edit that had to wait for its approval; None for any other version."""
    if (before := edit.stays_in_force) is None:
        return None
    ends = (each for each in effects if (each.record.subject.uid, each.replaces) == (edit.record.subject.uid, before))
    end = next((each for each in ends if (each.generation or 0) >= (edit.generation or 0)), None)
    if end is None:
        return f"Not approved: version {before} stayed in force"
    when = f"{end.record.instant:%Y-%m-%d %H:%M} UTC"
    if end.record.key == edit.record.key:
        return f"Took effect on {when}"
    return f"Not approved by itself: version {before} stayed in force until version {end.generation}, {when}"


def rules_of_environment(environment: Environment, records: Iterable[AuditRecord]) -> frozenset[str]:
    """The UIDs of the rules that applied to an environment in any version, from its stack's and the operator's records.

    Those are itself, the baselines of its tier, the freezes that select it, and all calendars and standard changes.
    """
    meta, tier = environment.metadata, environment.spec.tier.value

    def applies(version: RulesChanged) -> bool:
        subject, spec = version.record.subject, version.spec
        if subject.kind == "Environment":
            return subject.name == meta.name if subject.namespace == meta.namespace else spec.get("tier") == tier
        selector = (spec.get("environments") if subject.kind == "FreezeWindow" else None) or {}
        return tier in (selector.get("tiers") or [tier]) and meta.name in (selector.get("names") or [meta.name])

    # The record of a deletion may have no spec.
    return frozenset(each.record.subject.uid for each in RulesChanged.among(records) if each.spec and applies(each))
