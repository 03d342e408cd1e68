"""Drafts, edits, and cancels changes, and answers approvers who have deferred one, for the commands and the pages.

"Statements" are the fields of the spec that a person fills in. A "spent" change is one under which nothing can start
anymore.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from lockflight.api.change_records import REQUESTER
from lockflight.api.changerequest import ChangePhase, ChangeRequest, ChangeRequestSpec, Strategy
from lockflight.api.common import ChangeType
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.operations.changes.states import (
    is_ahead,
    why_no_hold_to_end,
    why_not_answerable,
    why_not_cancelable,
    why_not_editable,
)
from lockflight.operations.common.errors import CliError, InputError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import edit, edit_by_name, list_all, parse, signed_entry, validated
from lockflight.operations.common.session import Session
from lockflight.operations.common.successors import require_no_successor
from lockflight.operations.promotions.dry_run import DryRun, new_change_command
from lockflight.operations.promotions.promoting import free_name
from lockflight.operations.promotions.running import expected_reversals
from lockflight.policy.approvals.answers import inherited_holds, standing_deferrals
from lockflight.policy.approvals.counted import approvals_at_stake
from lockflight.policy.changes.dead_end_steps import can_become_normal
from lockflight.policy.changes.drafting import draft_change
from lockflight.policy.changes.review import review_command_for
from lockflight.policy.changes.rollback_strategies import Reversal, advised_strategy, is_target_empty
from lockflight.policy.changes.tickets import current_ticket
from lockflight.policy.common.placeholders import placeholder_error
from lockflight.policy.gates.in_advance.refusals import exceeded_by_plan, only_waits

BY_PEOPLE: Final = (Strategy.MANUAL, Strategy.RESTORE, Strategy.ROLL_FORWARD)
"""The rollback strategies that people carry out, so that the plan has to list steps."""
_SUBJECT: Final = ("type", "releaseRef", "releases", "activity", "environments", "standardChangeRef", "removal")
"""The fields that say what a change is for."""


def default_name(app: Session, release: str, environment: str, standard: str | None = None) -> str:
    """``<release>-<environment>``, then ``…-2`` and so on after changes that are spent or have ended.

    The name of a usable change stays, so that repeating the command raises no second one. So does that of a change
    that waits for the pattern ``standard``.
    """
    changes = list_all(app, ChangeRequest, app.namespace)
    patterns = {each.metadata.name: ref.name for each in changes if (ref := each.spec.standard_change_ref)}
    over = {each.metadata.name for each in changes if not is_ahead(each)}
    if standard is None:
        # Gate StandardPattern asks for a normal change, although another deployment may yet make this one fit.
        over |= {each.metadata.name for each in changes if exceeded_by_plan(each) is not None}
    if free_name(release, environment, Action.DEPLOY, over) in {each.metadata.name for each in changes}:
        spent = DryRun(app, release, environment).foreseen().spent
        repeated = {name for name, refusal in spent.items() if only_waits(refusal) and patterns.get(name) == standard}
        over |= spent.keys() - repeated
    return free_name(release, environment, Action.DEPLOY, over)


def is_usable(change: ChangeRequest) -> bool:
    """Whether something may still start under it."""
    return is_ahead(change) and not change.spec.cancel


def raised_before(
    app: Session, spec: ChangeRequestSpec, name: str | None, statements: Mapping[str, Any]
) -> ChangeRequest | None:
    """The change that an earlier run of the same command has raised, under this ``name`` or a generated one.

    ``statements`` are what the person has given. Raises CliError if the change with this name says something else.
    """
    subject = {key: value for key, value in spec.dump().items() if key in _SUBJECT}
    for each in list_all(app, ChangeRequest, app.namespace):
        is_same = is_usable(each) and subject == {key: v for key, v in each.spec.dump().items() if key in _SUBJECT}
        if is_same and each.metadata.name == name:
            require_same(app, each, statements)
            return each
        if is_same and name is None and not _differing(each, statements):
            return each
    return None


def require_same(app: Session, change: ChangeRequest, statements: Mapping[str, Any]) -> None:
    """Raise CliError if a change that exists already differs from the ``statements``, which would be lost."""
    if differing := _differing(change, statements):
        name = change.metadata.name
        msg = f"change {name} is open for this already, and differs in {', '.join(differing)}"
        raise CliError(msg, advice=f"see {app.command(f'diff {name}')}, and correct it with change edit")


def _differing(change: ChangeRequest, statements: Mapping[str, Any]) -> list[str]:
    return list(edited_fields(change, {key: value for key, value in statements.items() if value}))


def check_fit(app: Session, spec: ChangeRequestSpec, name: str | None) -> None:
    """Raise CliError if nothing could ever start under a new change. Warn if it would wait for its pattern."""
    action = Action.REMOVE if spec.removes else Action.DEPLOY
    for environment in spec.environments if spec.release else ():
        misfit = DryRun(app, spec.release, environment, action, spec.removal).misfit(spec, name)
        if misfit is not None and only_waits(misfit):
            app.note(f"! nothing starts under this change in {environment} for now: {misfit.verdict.message}")
        elif misfit is not None:
            msg = f"the change could not be used in {environment}: {misfit.verdict.message}"
            raise CliError(msg, advice=f"run {new_change_command(app, spec.release, environment)}")


def is_first_deployment(release: Release, target: Environment) -> bool:
    """Whether Lockflight has installed nothing where the release would go, under its name or under another."""
    return all(is_target_empty(release, each) for each in target.by_cluster())


def strategy_of_helm(app: Session, release: Release, target: Environment) -> Strategy | None:
    """How Helm would undo a deployment of the release; None if it cannot, so that people have to."""
    strategy = advised_strategy(expected_reversals(app, release, target))
    return None if strategy in BY_PEOPLE else strategy


def possible_draft(app: Session, release: Release, target: Environment, standard: str | None = None) -> dict[str, Any]:
    """Like ``draft``, but without a plan that gate RollbackPlan would refuse once people have approved it."""
    return draft(release, target, standard, expected_reversals(app, release, target))


def rollback_plan(strategy: str, steps: Sequence[str]) -> dict[str, Any]:
    """A plan for a change's spec. Raises InputError."""
    if strategy in BY_PEOPLE and not steps:
        msg = "people carry this out, so describe at least one step"
        raise InputError.at(msg, field="rollbackPlan.steps")
    return {"strategy": str(strategy), "steps": list(steps)}


def draft(
    release: Release, target: Environment, standard: str | None, reversals: Sequence[Reversal] = ()
) -> dict[str, Any]:
    """The part of a change's spec that follows from the release. ``standard`` names a StandardChange."""
    irreversible = bool(release.spec.irreversible())
    return draft_change(
        release,
        target.metadata.name,
        None,
        first=is_first_deployment(release, target),
        irreversible=irreversible,
        pattern=standard,
        reversals=reversals,
    ).dump()


def completed(drafted: Mapping[str, Any], statements: Mapping[str, Any]) -> ChangeRequestSpec:
    """A draft with the fields that a person has given. Raises InputError."""
    return validated(ChangeRequestSpec, {**drafted, **{k: value for k, value in statements.items() if value}})


def voided_by_edit(change: ChangeRequest) -> Iterator[str]:
    """What no longer counts after an edit, in words."""
    for entry in approvals_at_stake(change):
        yield f"the approval of {entry.on_behalf_of or entry.by} ({entry.role})"
    if (ticket := current_ticket(change)) is not None and ticket.id is not None:
        yield f"whatever was decided in ticket {ticket.number or ticket.id} in {ticket.system}"


def edited_fields(change: ChangeRequest, statements: Mapping[str, Any]) -> dict[str, Any]:
    """The merge patch of what differs from the change's spec. None removes a field. Raises InputError."""
    before = change.spec.dump()
    after = validated(ChangeRequestSpec, _merged(before, statements)).dump()
    return _difference(before, after)


def _merged(current: Mapping[str, Any], statements: Mapping[str, Any]) -> dict[str, Any]:
    merged = dict(current)
    for key, value in statements.items():
        merged[key] = (_merged(current.get(key) or {}, value) or None) if isinstance(value, Mapping) else value
    return {key: value for key, value in merged.items() if value is not None}


def _difference(before: Mapping[str, Any], after: Mapping[str, Any]) -> dict[str, Any]:
    patch = {}
    for key in dict.fromkeys([*before, *after]):
        old, new = before.get(key), after.get(key)
        is_default = old is None and new == []
        if old != new and not is_default:
            patch[key] = _difference(old or {}, new) if isinstance(new, Mapping) else new
    return patch


def as_normal(change: ChangeRequest) -> dict[str, Any]:
    """The statements that make a normal change of a standard one. Raises CliError if that is too late."""
    if change.spec.type is not ChangeType.NORMAL and not can_become_normal(change):
        msg = "only a standard change on which nobody has decided can become a normal one: cancel it, and raise another"
        raise CliError(msg)
    return {"type": ChangeType.NORMAL.value, "standardChangeRef": None}


def edit_change(app: Session, shown: ChangeRequest, statements: Mapping[str, Any]) -> tuple[Manifest, bool]:
    """Edit the change that the person was shown. Also returns False if it says all that already.

    Raises CliError, also if the edit would undo an approval or an edit that they did not know of, and InputError.
    """
    manifest = app.api.get(CHANGE_REQUEST, app.namespace, shown.metadata.name)
    change = parse(app, ChangeRequest, manifest)
    if (refusal := why_not_editable(change)) is not None:
        raise CliError(refusal)
    patch = edited_fields(change, statements)
    if not patch:
        return manifest, False
    if (end := (patch.get("schedule") or {}).get("end")) and datetime.fromisoformat(end) <= app.now():
        msg = "this has passed, so the change would expire at once"
        raise InputError.at(msg, field="schedule.end")
    if both := sorted(patch.keys() & _difference(shown.spec.dump(), change.spec.dump()).keys()):
        msg = f"somebody has edited {', '.join(both)} of change {change.metadata.name} a moment ago: look at it again"
        raise CliError(msg)
    if not set(voided_by_edit(change)) <= set(voided_by_edit(shown)):
        msg = f"change {change.metadata.name} was approved a moment ago, and the edit would void that: look at it again"
        raise CliError(msg)
    return edit_by_name(app, CHANGE_REQUEST, manifest, patch), True


def submit_change(app: Session, name: str, generation: int, role: str = REQUESTER, **fields: object) -> Manifest:
    """Add the person's entry to ``status.submissions``. Raises CliError."""
    entry = signed_entry(app, generation, role=role, **fields)
    return app.api.append(CHANGE_REQUEST, app.namespace, name, "submissions", entry)


def answer_deferrals(app: Session, name: str, text: str) -> tuple[Manifest, bool]:
    """Answer those who have deferred a change. That is no edit, so it voids nothing.

    Also returns False if they have this answer already. Raises CliError and InputError.
    """
    manifest = app.api.get(CHANGE_REQUEST, app.namespace, name)
    change, text = parse(app, ChangeRequest, manifest), text.strip()
    if (refusal := why_not_answerable(change)) is not None:
        raise CliError(refusal)
    if problem := placeholder_error(text) if text else "it must not be empty":
        raise InputError.at(problem, field="comment")
    _require_no_own_approval(app, change, "answer")
    deferrals = standing_deferrals(change)
    if all(any(answer.comment == text for answer in deferral.answers) for deferral in deferrals):
        return manifest, False
    indexes = [deferral.index for deferral in deferrals]
    return submit_change(app, name, change.metadata.generation, comment=text, answers=indexes), True


def end_inherited_holds(app: Session, change: ChangeRequest) -> Manifest:
    """End the holds that a change has inherited from changes that have ended. That voids nothing. Raises CliError."""
    if (refusal := why_no_hold_to_end(change)) is not None:
        raise CliError(refusal)
    _require_no_own_approval(app, change, "end the hold")
    numbers = [each.number for each in inherited_holds(change) if not each.open_in]
    return submit_change(app, change.metadata.name, change.metadata.generation, answers=numbers)


def _require_no_own_approval(app: Session, change: ChangeRequest, action: str) -> None:
    """Raise CliError if the user has approved the change: a submission would make them an author, and void that."""
    if any(app.api.whoami().user in (entry.by, entry.on_behalf_of) for entry in approvals_at_stake(change)):
        msg = f"you have approved change {change.metadata.name}, and that would no longer count if you {action}"
        raise CliError(msg, advice=f"ask its author to {action}")


def cancel_change(app: Session, name: str, reason: str) -> tuple[Manifest, bool]:
    """Cancel a change. Also returns False if somebody has done so already. Raises CliError and InputError."""
    manifest = app.api.get(CHANGE_REQUEST, app.namespace, name)
    change = parse(app, ChangeRequest, manifest)
    require_no_successor(app, change)
    if change.spec.cancel is not None:
        return manifest, False
    if (refusal := why_not_cancelable(change)) is not None:
        review = f"run {review_command_for(change)}" if change.status.phase is ChangePhase.REVIEW else ""
        raise CliError(refusal, advice=review)
    return edit(app, CHANGE_REQUEST, manifest, edited_fields(change, {"cancel": {"reason": reason}})), True
