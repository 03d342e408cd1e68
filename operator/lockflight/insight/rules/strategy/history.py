"""Builds the table of the rules' earlier versions for the process document, from the audit trail."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.common import counted
from lockflight.api.models import RULE_MODELS
from lockflight.insight.audit.rule_versions import rule_version, versions_that_took_effect
from lockflight.insight.common.document import Block, Heading, table, text
from lockflight.insight.rules.process.rules import RuleKey
from lockflight.insight.rules.rule import replaced_spec, settings_between, without_edit
from lockflight.insight.rules.strategy.words import series
from lockflight.policy.audit.events import Decided, RulesChanged
from lockflight.policy.audit.rule_edits import DELETED_RULE_KEY

_SPECS: Final[Mapping[str, Any]] = {model.__name__: model.model_fields["spec"].annotation for model in RULE_MODELS}
_MAX_VERSIONS: Final = 100
_SECOND: Final = timedelta(seconds=1)
_UNKNOWN: Final = "not known"


def describe_history(
    records: Sequence[AuditRecord] | None,
    namespaces: Collection[str],
    now: datetime,
    titles: Mapping[RuleKey, str] | None,
) -> Iterator[Block]:
    """The versions of each rule of these namespaces that was edited or deleted, newest first.

    ``titles`` has the names that the rest of the document gives to rules.
    """
    yield Heading(text="History of versions")
    if records is None:
        yield text("The earlier versions are unknown, because the audit trail was not read.")
        return
    edited = _edited_rules(records, namespaces, now)
    newest = sorted((_position(each) for own in edited.values() for each in own), reverse=True)
    rows = {
        _position(record): ((titles or {}).get(name) or "{} {}/{}".format(*name), *row)
        for name, own in edited.items()
        for record, row in _rows(own, newest[:_MAX_VERSIONS][-1], records, now)
    }
    if rows:
        yield text("These rules were edited or deleted. Edits that never took effect have no row of their own.")
    yield table(
        ("Rule", "Version", "Written", "Written by", "Approved by", "Approved on", "Changes"),
        (rows[each] for each in newest if each in rows),
        "The audit trail shows no edit that has taken effect.",
    )
    if earlier := len(newest[_MAX_VERSIONS:]):
        yield text(f"The audit trail also has {counted(earlier, 'earlier version')}.")
    first = {each.spec.stack: each.spec for each in sorted(records, key=lambda each: -each.spec.sequence)}
    if pruned := [each.instant for each in first.values() if each.sequence > 1]:
        yield text(
            f"Versions and approvals from before {max(pruned):%Y-%m-%d} may be missing, because their records have "
            "moved to the archive."
        )


def writers_of(records: Sequence[AuditRecord], uid: str, generation: int) -> str:
    """Who wrote a version of a rule. That includes the writers of earlier edits that only took effect with it."""
    own = {each.generation: each for each in RulesChanged.among(r for r in records if r.spec.subject.uid == uid)}
    if generation not in own:
        return _UNKNOWN
    replaced = own[generation].stays_in_force or generation - 1
    writers = (_writer(own[each]) if each in own else _UNKNOWN for each in range(replaced + 1, generation + 1))
    return "; ".join(dict.fromkeys(writers))


def _writer(edit: RulesChanged) -> str:
    """Name who made an edit, or all who may have. The creator is never listed among the editors, so is always added."""
    possible = list(filter(None, (edit.creator, *edit.editors)))
    if edit.record.by or len(possible) < 2:
        return edit.record.by or _UNKNOWN
    return f"{_UNKNOWN} ({series(possible, 'or')})"


def _position(record: AuditRecord) -> tuple[str, int, str]:
    return record.spec.at, record.spec.sequence, record.spec.stack


def _edited_rules(
    records: Sequence[AuditRecord], namespaces: Collection[str], now: datetime
) -> dict[RuleKey, list[AuditRecord]]:
    by_rule: dict[RuleKey, list[AuditRecord]] = {}
    for record in versions_that_took_effect(records, now):
        subject = record.spec.subject
        holds_train = subject.kind == "FreezeWindow" and "train" in RulesChanged.of(record.spec).spec
        if subject.kind in _SPECS and subject.namespace in namespaces and not holds_train:
            by_rule.setdefault((subject.kind, subject.namespace, subject.name), []).append(record)
    return {name: own for name, own in by_rule.items() if own[1:] or RulesChanged.of(own[0].spec).generation != 1}


def _rows(
    own: Sequence[AuditRecord], oldest: tuple[str, int, str], records: Sequence[AuditRecord], now: datetime
) -> Iterator[tuple[AuditRecord, tuple[object, ...]]]:
    """A row for each of a rule's usable versions from position ``oldest`` on, compared with the one before."""
    before = None
    for record, successor in zip(own, [*own[1:], None], strict=True):
        spec = record.spec
        if _position(record) < oldest:
            before = spec
            continue
        if spec.key == DELETED_RULE_KEY:
            yield record, (None, spec.instant, _UNKNOWN, None, None, "It was deleted.")
            continue
        # Its approvals count as they stood when it was replaced.
        until = now if successor is None else max(successor.spec.instant - _SECOND, spec.instant)
        version = rule_version(record, records, until)
        is_usable = version.is_in_force and (bool(version.approvers) or spec.subject.kind != "StandardChange")
        if not is_usable and version.took_effect is None:
            continue
        approvals = [
            each.spec.instant
            for each in records
            if each.spec.action is AuditAction.APPROVED
            and each.spec.subject.uid == spec.subject.uid
            and Decided.of(each.spec).generation == version.generation
            and each.spec.instant <= until
        ]
        approved_on = (version.took_effect or max(approvals, default=None)) if version.approvers else None
        writers = writers_of(records, spec.subject.uid, version.generation or 0)
        changes, before = _changes(RulesChanged.of(spec), before, records), spec
        yield record, (version.generation, spec.instant, writers, version.approvers or "nobody", approved_on, changes)


def _changes(version: RulesChanged, before: AuditRecordSpec | None, records: Sequence[AuditRecord]) -> str:
    """Describe what a version changed. If the record ``before`` is missing, the version's own diff is used."""
    generation, new, subject = version.generation or 1, version.spec, version.record.subject
    if generation == 1:
        return "It was new."
    if before is not None and before.subject.uid == subject.uid:
        old = replaced_spec(RulesChanged.of(before), version, records)
    elif version.diff and version.stays_in_force in (None, generation - 1):
        old = without_edit(new, version.diff)
    else:
        return "What changed is not known, because the records that were read lack the version before it."
    settings = settings_between(_SPECS[subject.kind], old, new)
    said = (f"{each.label} changed" if each.is_left_out else str(each) for each in settings)
    return " ".join(f"{each.removesuffix('.')}." for each in said) or "It is the same as the version before it."
