"""Records in a change's status what has happened to it after an approval, so that people see why they are asked again.

A ``Revision`` is an edit with its fields, or a new plan with its causes. "Covers" are the releases since the running
one that the change would bring. The API server keeps no earlier spec, so while the change is open, the status has the
last one that the operator saw (``SeenVersion``). Approvals are not bound to any of this.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from itertools import zip_longest
from typing import Any, Final

from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestStatus
from lockflight.api.common import EDITORS_ANNOTATION, Meta, shortened
from lockflight.api.coverage import Coverage
from lockflight.api.history import (
    MAX_EDITED_FIELDS,
    MAX_EDITED_TEXT,
    MAX_FORMER_COVERS,
    MAX_FORMER_ENVIRONMENTS,
    MAX_REVISIONS,
    MAX_SEEN_SPEC,
    ChangeHistory,
    EditedField,
    FormerCoverage,
    Revision,
    SeenVersion,
)
from lockflight.policy.audit.rule_edits import json_differences
from lockflight.policy.changes.background.collecting import stamped
from lockflight.policy.changes.bound_rules import BoundSettings
from lockflight.policy.common.digests import canonical_digest, change_base
from lockflight.policy.common.pointers import pointer_segments
from lockflight.policy.rules.edits import editor_since
from lockflight.policy.rules.effects_of_decisions import differing

FAILURES: Final = "knownFailures"
"""Among the causes of a new plan: a failure was reported for one of its releases."""
_MAX_BYTES: Final = 32_768
"""The size of all revisions together. Beyond that, the oldest are left out."""
_CONTEXT: Final = 40
"""Characters that a shortened text keeps before its first difference."""


def revisions_of(change: ChangeRequest) -> tuple[Revision, ...]:
    """Return the revisions in the status, and an edit that the operator has not seen yet."""
    history = change.status.history or ChangeHistory()
    unseen = _edit(change, history.seen, None) if history.seen else None
    return (*(history.revisions or ()), *filter(None, [unseen]))


def with_revisions(
    history: ChangeHistory, change: ChangeRequest, settings: Iterable[BoundSettings], now: datetime
) -> ChangeHistory:
    """Return ``history`` with the edit or the new plan that has happened since the last pass, if any.

    ``change`` already has its new plan, but still its old history. ``settings`` are those of the environments in which
    it is still planned.
    """
    status, before = change.status, change.status.history or ChangeHistory()
    seen, revisions = _seen(change, before.seen, list(settings)), list(before.revisions or ())
    if before.seen is not None:
        revisions += filter(None, [_edit(change, before.seen, now) or _new_plan(change, before.seen, seen, now)])
    count = len(revisions) + (before.more_revisions or 0)
    del revisions[:-MAX_REVISIONS]
    while revisions[1:] and len(json.dumps([each.dump() for each in revisions])) > _MAX_BYTES:
        del revisions[0]
    # An expired change goes on after an edit.
    is_over = status.has_ended and status.phase is not ChangePhase.EXPIRED
    more = count - len(revisions) or None
    return history.with_fields(revisions=tuple(revisions) or None, more_revisions=more, seen=None if is_over else seen)


def with_former_covers(change: ChangeRequest, status: ChangeRequestStatus) -> ChangeRequestStatus:
    """Return ``status``, the change's next one, with the covers that approvers saw if those have changed since."""
    before, decisions = change.status, max((each.index + 1 for each in change.status.observed), default=0)
    former = list(_former_covers(change))
    was_decided = decisions > (former[-1].decisions if former else 0)
    if was_decided and before.covers and _brought(before.covers) != _brought(status.covers):
        covers = tuple(each.with_fields(authors=()) for each in before.covers)
        former.append(
            FormerCoverage(decisions=decisions, covers=covers if len(covers) <= MAX_FORMER_ENVIRONMENTS else ())
        )
        # To save space, the oldest entries lose their covers, but keep their count of decisions.
        while len(former) > MAX_FORMER_COVERS or len(json.dumps([each.dump() for each in former])) > _MAX_BYTES:
            count = 1 if former[0].covers else 2
            former[:count] = [FormerCoverage(decisions=former[count - 1].decisions)]
    history = status.history or ChangeHistory()
    return status.with_fields(history=history.with_fields(former_covers=tuple(former))) if former else status


def _former_covers(change: ChangeRequest) -> tuple[FormerCoverage, ...]:
    return (change.status.history.former_covers if change.status.history else None) or ()


def _brought(covers: Iterable[Coverage]) -> list[tuple[object, ...]]:
    return [(each.environment, each.since, each.versions) for each in covers]


def covers_at(change: ChangeRequest, decision: int) -> tuple[Coverage, ...]:
    """What the change covered at the decision with this index in its approvals; empty if that is not on record."""
    status = change.status
    if former := [each for each in _former_covers(change) if decision < each.decisions]:
        return former[0].covers
    # Older operators kept no former covers. Today's are only right if the same releases still run as at the decision.
    bases = {each.base for each in status.observed if each.index == decision and each.required is None}
    return status.covers if bases <= {None, change_base(status.plans, {})} else ()


def covers_on_record(change: ChangeRequest) -> tuple[Coverage, ...]:
    """Return what the change covers now or, if it has ended unused, what it covered at the last decision."""
    status = change.status
    is_past = status.has_ended and not status.used_by and status.approvals
    return covers_at(change, len(status.approvals) - 1) if is_past else status.covers


def _seen(change: ChangeRequest, before: SeenVersion | None, settings: list[BoundSettings]) -> SeenVersion:
    """Return what the next pass compares with: the spec, the plan's digest, and a digest for each input of the plan."""
    meta, status = change.metadata, change.status
    spec = json.dumps(change.spec.dump(), ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    seen = SeenVersion(generation=meta.generation, spec=spec if len(spec) <= MAX_SEEN_SPEC else None)
    seen = seen.with_fields(editors=len(_editors(meta)) or None)
    if status.plan_digest is None:
        # The next plan is compared with the last one that there was.
        is_same = before is not None and before.generation == meta.generation
        return seen.with_fields(plan_digest=before.plan_digest, inputs=before.inputs) if before and is_same else seen
    inputs: dict[str, list[Any]] = {FAILURES: list(status.known_failures or ())}
    for each in settings:
        for name, value in (*each.certain.items(), *each.possible.items()):
            inputs.setdefault(name, []).append(value)
    digests = {name: canonical_digest(values)[-8:] for name, values in sorted(inputs.items()) if any(values)}
    return seen.with_fields(plan_digest=status.plan_digest, inputs=digests)


def _edit(change: ChangeRequest, seen: SeenVersion, now: datetime | None) -> Revision | None:
    meta, approvals = change.metadata, change.status.approvals
    earlier = (each for each in approvals if each.decision == "Approved" and (each.generation or 0) < meta.generation)
    if meta.generation <= seen.generation or seen.spec is None or not any(earlier):
        return None
    fields = [_field(each) for each in _differences(json.loads(seen.spec), change.spec.dump())]
    editor = editor_since(meta, seen.generation, _editors(meta)[: seen.editors or 0])
    if change.restored is not None:
        # A restore writes the object again, with the stamps that it had.
        editor = editor if editor == meta.last_editor else None
        if not fields:
            return None
    return Revision(
        generation=meta.generation,
        former_generation=seen.generation,
        at=now,
        by=stamped(editor),
        fields=tuple(fields[:MAX_EDITED_FIELDS]),
        more_fields=len(fields[MAX_EDITED_FIELDS:]) or None,
    )


def _editors(meta: Meta) -> list[str]:
    """Return the editors in the order of their first edits: the API server only appends."""
    return meta.annotations.get(EDITORS_ANNOTATION, "").splitlines()


def _new_plan(change: ChangeRequest, before: SeenVersion, seen: SeenVersion, now: datetime) -> Revision | None:
    former = before.plan_digest
    was_approved = any(each.decision == "Approved" and each.plan_digest == former for each in change.status.approvals)
    if former in (None, seen.plan_digest) or before.generation != seen.generation or not was_approved:
        return None
    causes = tuple(sorted(differing(before.inputs or {}, seen.inputs or {})))
    return Revision(generation=seen.generation, former_plan=former, at=now, causes=causes or None)


def _differences(old: Mapping[str, Any], new: Mapping[str, Any], path: str = "") -> Iterator[Mapping[str, Any]]:
    """Yield the differences between two specs. An object that is added or removed is listed field by field."""
    for each in json_differences(old, new, path):
        before: Any = each.get("from", {})
        after: Any = each.get("to", {})
        is_object = isinstance(before, Mapping) and isinstance(after, Mapping) and (before or after)
        yield from _differences(before, after, each["path"]) if is_object else [each]


def _field(difference: Mapping[str, Any]) -> EditedField:
    """Describe an edited field. Long texts are cut to where they begin to differ."""
    old, new = (_text(difference.get(side)) for side in ("from", "to"))
    same = next((n for n, (a, b) in enumerate(zip_longest(old or "", new or "")) if a != b), 0)
    start = max(same - _CONTEXT, 0) if max(len(old or ""), len(new or "")) > MAX_EDITED_TEXT else 0

    def cut(text: str | None) -> str | None:
        rest = f"…{text[start:]}" if text and start else text
        return rest and shortened(rest, MAX_EDITED_TEXT)

    return EditedField(field=".".join(pointer_segments(difference["path"]))[:256], old=cut(old), new=cut(new))


def _text(value: object) -> str | None:
    return None if value is None else json.dumps(value, ensure_ascii=False)
