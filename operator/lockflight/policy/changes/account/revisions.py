"""Tells approvers why earlier approvals of a change no longer count.

An approval is bound to one version of the change and to one plan. These statements name each edit since, with its
author and fields, and each cause of a new plan, such as a failure that was reported for the release.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import tzinfo
from typing import Final

from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.history import EditedField, Revision
from lockflight.policy.changes.account.statements import Part, Statement, moment, unusual
from lockflight.policy.changes.revisions import FAILURES, revisions_of

_FAILURE: Final = "a failure or a rejection was reported for its release"


def revision_statements(change: ChangeRequest, zone: tzinfo | None) -> Iterator[Statement]:
    """Yield what has voided approvals of the change: failures, new plans, and each edit."""
    status, revisions = change.status, revisions_of(change)
    approvals = [each for each in status.approvals if each.decision == "Approved"]
    # While the change has no plan, no approval counts as outdated: the same plan may come back.
    outdated = [each for each in approvals if status.plan_digest not in (None, each.plan_digest)]
    # A reported failure changes the plan's digest, but not what is deployed, so it gets a statement of its own.
    for failure in (each for each in revisions if each.causes == (FAILURES,)):
        if voided := [each for each in outdated if each.plan_digest == failure.former_plan]:
            text = f"{_FAILURE} {_after(voided)}{_time(failure, zone)}"
            yield unusual(Part.WAY, "Approvals void", text, "a failure has voided an approval")
            outdated = [each for each in outdated if each not in voided]
    if outdated:
        plans = {each.plan_digest for each in outdated}
        causes = (describe_causes(e) + _time(e, zone) for e in revisions if e.causes and e.former_plan in plans)
        plan = unusual(Part.WAY, "Plan changed", _after(outdated), "its plan changed after an approval")
        yield replace(plan, more=tuple(causes))
    # Canceling is an edit, too, but nobody is asked again.
    if change.spec.cancel is not None:
        return
    edits = [each for each in revisions if each.former_generation is not None]
    known_since = min((each.former_generation or 0 for each in edits), default=change.metadata.generation)
    # These approvals are older than the first edit that the status has kept, so only the fact can be told.
    if before := [each for each in approvals if (each.generation or known_since) < known_since]:
        editor = f", last by {change.metadata.last_editor}" if change.metadata.last_editor and not edits else ""
        yield unusual(Part.WAY, "Edited or held", f"{_after(before)}{editor}; the fields are not recorded")
    for edit in edits:
        after = _after(each for each in approvals if (each.generation or 0) < edit.generation)
        who = f"by {edit.by} {after}" if edit.by else f"{after}; by whom is not recorded"
        rest = [f"and {edit.more_fields} more fields"] if edit.more_fields else []
        # An edit without fields has raised the generation, and so voided approvals, although nothing differs.
        lines = (*map(_describe_field, edit.fields or ()), *rest) or ("the edit was undone at once",)
        yield replace(unusual(Part.WAY, "Edited", f"{who}{_time(edit, zone)}"), more=lines)


def _after(approvals: Iterable[Approval]) -> str:
    return f"after the approval of {', '.join(dict.fromkeys(str(each.on_behalf_of or each.by) for each in approvals))}"


def _time(revision: Revision, zone: tzinfo | None) -> str:
    return f" ({moment(revision.at, zone)})" if revision.at else ""


def _describe_field(edited: EditedField) -> str:
    if edited.old is None:
        return f"{edited.field} was added: {edited.new}"
    if edited.new is None:
        return f"{edited.field} was removed: {edited.old}"
    return f"{edited.field} from {edited.old} to {edited.new}"


def describe_causes(revision: Revision) -> str:
    """Say why the change got a new plan."""
    causes = revision.causes or ()
    settings = [each for each in causes if each != FAILURES]
    texts = [f"the settings of its environment changed: {', '.join(settings)}"] if settings else []
    texts += [_FAILURE] if FAILURES in causes else []
    return ", and ".join(texts)
