"""Builds the table of the rules that were edited in a period, from the audit trail: who, what, and who approved."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC
from math import inf
from typing import Any, Final

from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec
from lockflight.api.common import grouped, shortened
from lockflight.api.environment import Environment
from lockflight.insight.audit.population import approvers, describe_approval
from lockflight.insight.common.document import Block, clean, table
from lockflight.policy.audit.events import Decided, Event, RulesChanged, TookEffect
from lockflight.policy.audit.rule_edits import json_differences
from lockflight.policy.changes.account.course import seen_in
from lockflight.policy.common.digests import canonical_json
from lockflight.policy.plans.values.secrecy import mask_secrets, numbered_mask
from lockflight.policy.rules.approved_versions import field_changes

_WITH_DETAILS: Final = ("Environment", "ReleaseCalendar", "FreezeWindow", "Delegation")
_OF_A_NEW_RULE: Final = ("reason", "from", "to", "roles", "start", "end", "applications")
_MAX_DETAIL: Final = 300


def author_of(record: AuditRecord) -> str | None:
    """Who made an edit or a decision, or else everybody who may have; None if the record names nobody."""
    return _author(record.spec)


def _author(spec: AuditRecordSpec) -> str | None:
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
    decisions = grouped(
        Decided.among(r for r in all_records if r.spec.subject.kind not in ("ChangeRequest", "Promotion")),
        lambda each: each.record.subject.uid,
    )
    versions = {(each.record.subject.uid, each.generation or 0): each for each in RulesChanged.among(all_records)}
    effects = list(TookEffect.among(all_records))
    # The record of a deletion may have no spec. A Notifier that was ever a team's stays in the list.
    personal = {uid for (uid, _), each in versions.items() if each.is_personal}
    personal -= {uid for (uid, _), each in versions.items() if each.spec and not each.is_personal}
    of_rules = (each for each in in_period if each.spec.subject.uid not in personal)
    rows = []
    for edit in RulesChanged.among(sorted(of_rules, key=lambda r: (r.spec.at, r.spec.stack, r.spec.sequence))):
        spec, generation = edit.record, edit.generation
        given = [each for each in decisions[spec.subject.uid] if each.generation == generation]
        without_diff = "new" if generation in (None, 1) else "not known"
        changed = "deleted" if edit.deleted else ", ".join(row["path"] for row in edit.diff or ()) or without_diff
        name = f"{spec.subject.kind} {spec.subject.namespace}/{spec.subject.name}"
        effect = _effect(edit, effects)
        # Whoever withdraws after it has taken effect has still approved it.
        took_effect = next(
            (
                e.record.sequence
                for e in effects
                if (e.record.subject.uid, e.record.key) == (spec.subject.uid, spec.key)
            ),
            None,
        )
        counted = approvers(each for each in given if each.record.sequence < (took_effect or inf))
        objections = [_objection(each) for each in given if each.decision != "Approved"]
        details = "; ".join(_details(edit, versions.get((spec.subject.uid, edit.stays_in_force or -1))))
        rows.append(
            (
                seen_in(spec),
                name,
                generation,
                changed,
                _author(spec),
                counted,
                ". ".join(filter(None, (*objections, effect))),
                details,
            )
        )
    headers = ("At", "Rule", "Version", "Changed", "By", "Approved by", "Effect", "Details")
    return table(headers, rows, empty or "No rules were changed.")


def _objection(decision: Decided) -> str:
    word = "Deferred" if decision.deferred else decision.decision
    text = f"{word} by {describe_approval(decision)} on {seen_in(decision.record).describe(UTC)}"
    return f"{text}: {decision.comment}" if decision.comment else text


def _details(edit: RulesChanged, in_force: RulesChanged | None) -> Iterator[str]:
    """What a new freeze or delegation says, and the old and new values of an edit. Helm's values are left out.

    The record has the difference from the edit before it, which may never have been ``in_force``.
    """
    kind = edit.record.subject.kind
    if kind not in _WITH_DETAILS or edit.deleted:
        return
    if edit.diff is None:
        yield from (f"{name}: {clean(edit.spec[name])}" for name in _OF_A_NEW_RULE if name in edit.spec)
    is_after_another = in_force is not None and (in_force.generation or 0) + 1 != edit.generation
    differences: Iterable[Mapping[str, Any]] = (
        json_differences(in_force.spec, edit.spec) if in_force and is_after_another else edit.diff or ()
    )
    for row in (each for each in differences if "/values" not in each["path"]):
        # Keys are sorted as in an evidence pack's files, so that the table can be computed again from those.
        old, new = mask_secrets(json.loads(canonical_json([row.get("from"), row.get("to")])), numbered_mask())
        yield from (shortened(str(each), _MAX_DETAIL) for each in field_changes(row["path"], old, new))


def _effect(edit: RulesChanged, effects: Sequence[TookEffect]) -> str | None:
    """Say whether and when an edit that waited for approval took effect; None if it did not have to wait."""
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
    """Return the UIDs of the rules that ever applied to an environment, from its stack's and the operator's records.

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
