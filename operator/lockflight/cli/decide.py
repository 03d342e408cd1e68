"""``approve``, ``reject``, ``withdraw``, ``rule``, ``sign-off``, and ``delegate``: decisions, and deputies for them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache, partial
from typing import Any, Final, TypeVar
from zoneinfo import ZoneInfo

import click
import yaml

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import Reason
from lockflight.api.delegation import Delegation, DelegationSpec
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import (
    CHANGE_REQUEST,
    CHANGE_SYSTEM,
    DELEGATION,
    ENVIRONMENT,
    FREEZE_WINDOW,
    PROMOTION,
    RELEASE_CALENDAR,
    STANDARD_CHANGE,
    Kind,
)
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.cli import output, views
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.client import Manifest
from lockflight.cli.commands import CliError, Command, Group
from lockflight.cli.objects import create, edit, first_problem, get, parse, signed_entry
from lockflight.cli.options import (
    RoleType,
    behalf_option,
    change_argument,
    changes_argument,
    comment_option,
    confirm,
    parse_moment,
    promotion_argument,
    role_option,
    yes_option,
)
from lockflight.cli.stack_objects import readable_objects, zone_of_stack
from lockflight.insight.decisions import Choice, comment_with_condition, decision_fields
from lockflight.policy.approvals.conditions import list_conditions
from lockflight.policy.gates.rules import changes_since_approval
from lockflight.policy.terms.persons import Kind as NameKind
from lockflight.policy.terms.persons import persons_of

F = TypeVar("F", bound=Callable[..., Any])
Decision = Choice
Rule = Environment | FreezeWindow | ReleaseCalendar | StandardChange | ChangeSystem

_VERBS: Final[dict[Decision, str]] = {
    "Approved": "approve",
    "Rejected": "reject",
    "Withdrawn": "withdraw from",
    "Deferred": "defer",
}
_RULES: Final[dict[Kind, type[Rule]]] = {
    ENVIRONMENT: Environment,
    FREEZE_WINDOW: FreezeWindow,
    RELEASE_CALENDAR: ReleaseCalendar,
    STANDARD_CHANGE: StandardChange,
    CHANGE_SYSTEM: ChangeSystem,
}
_RULE_KINDS: Final = {word: kind for kind in _RULES for word in (kind.name.lower(), kind.plural, kind.short)}


@dataclass(frozen=True, slots=True)
class DecisionOptions:
    """Options of a decision."""

    role: str
    comment: str | None
    yes: bool
    on_behalf_of: str | None = None
    condition: str | None = None
    plan: str | None = None
    """The digest of the plan that was decided on, if that was earlier or elsewhere."""
    confirms: Sequence[int] = ()
    """The indexes of the approvals whose condition is confirmed."""

    @property
    def text(self) -> str | None:
        """The comment, which begins with the condition if there is one."""
        return comment_with_condition(self.condition, self.comment)


condition_option = click.option(
    "--condition", metavar="TEXT", help="Approve under this condition. Nothing starts until it is confirmed."
)
_plan_option = click.option(
    "--plan",
    metavar="DIGEST",
    help="Decide only if this is still the plan (status.planDigest). A relay account has to give it.",
)


@dataclass(frozen=True, slots=True)
class Subject:
    """The object of a decision, as shown to the user."""

    kind: Kind
    name: str
    generation: int
    digest: str
    """The digest of the plan or rule, to which the decision is bound."""
    show: Callable[[], None]
    field: str = "approvals"


def decide(
    app: App,
    subject: Subject,
    decision: Decision,
    options: DecisionOptions,
    *,
    question: str,
    result: str | None = None,
) -> Manifest | None:
    """Show the object, ask, and append the decision. None if the user declines."""
    _check_plan(app, subject, options)
    if not app.as_data:
        subject.show()
    if not confirm(app, f"{question} as {options.role}, plan {output.short(subject.digest)}?", yes=options.yes):
        output.note(f"{subject.name}: nothing was changed")
        return None
    fields = decision_fields(
        options.role, decision, subject.digest, options.text, options.on_behalf_of, options.confirms
    )
    entry = signed_entry(app, subject.generation, **fields)
    written = app.api.append(subject.kind, app.namespace, subject.name, subject.field, entry)
    if not app.as_data:
        on_behalf_text = f" for {options.on_behalf_of}" if options.on_behalf_of else ""
        message = (
            f"{result or decision.lower()} as {options.role} by {entry['by']}{on_behalf_text}, plan {subject.digest}"
        )
        output.show_object(app, written, subject.kind.plural, message)
    return written


def _is_relay(app: App) -> bool:
    persons = persons_of(readable_objects(app, Environment, app.namespace))
    return persons.identify(app.api.whoami().user).kind is NameKind.PROGRAM


def _check_plan(app: App, subject: Subject, options: DecisionOptions) -> None:
    """Raises CliError if the decision is about another plan, or if a relay does not say which one it is about."""
    if options.plan is None and options.on_behalf_of and _is_relay(app):
        msg = (
            f"a relay must name the plan that {options.on_behalf_of} decided on: give --plan with the value that "
            "status.planDigest had then"
        )
        raise CliError(msg)
    if options.plan not in (None, subject.digest):
        msg = (
            f"the decision is for plan {options.plan!r}, but the plan of {subject.name} is {subject.digest}: it has to "
            f"be reviewed again: {app.command(f'diff {subject.name}')}"
        )
        raise CliError(msg)


def decide_on_changes(app: App, changes: Sequence[str], decision: Decision, options: DecisionOptions) -> None:
    """Decide on each change. After an error, continues with the others. Raises CliError if any failed."""
    failed: list[CliError] = []
    results: list[Manifest] = []
    zone = cache(partial(zone_of_stack, app))
    for name in dict.fromkeys(changes):
        try:
            question = f"{_VERBS[decision].capitalize()} {name}"
            written = decide(app, _change(app, name, decision, zone), decision, options, question=question)
        except CliError as problem:
            failed.append(problem)
            if len(changes) > 1:
                output.note(f"{name}: {problem.message}")
            continue
        if written is not None:
            results.append(written)
    if app.as_data:
        output.show_data(app, results[0] if len(changes) == 1 and results else results)
    if failed and len(changes) == 1:
        raise failed[0]
    if failed:
        msg = f"{len(failed)} of {len(changes)} decisions failed"
        raise CliError(msg)


def _check_not_deferred(app: App, change: ChangeRequest) -> None:
    """Raises CliError for another deferral: a person has few entries per generation, and needs one to approve."""
    user = app.api.whoami().user
    own = [entry for entry in change.status.approvals if entry.by == user and not entry.on_behalf_of]
    if own and own[-1].choice == "Deferred" and own[-1].generation == change.metadata.generation:
        msg = f"nothing was recorded, because your deferral still stands: {own[-1].comment}"
        raise CliError(msg)


def _change(app: App, name: str, decision: Decision, zone: Callable[[], ZoneInfo | None]) -> Subject:
    change = get(app, ChangeRequest, name)
    status, generation = change.status, change.metadata.generation
    if status.plan_digest is None or status.observed_generation != generation:
        problem = status.waits_for or "the operator has not planned this generation yet"
        msg = f"change {name} has no plan to {_VERBS[decision]}: {problem}; check {app.command(f'diff {name}')}"
        raise CliError(msg)
    if decision == "Deferred":
        _check_not_deferred(app, change)

    def show() -> None:
        views.show_change_diff(views.read_change_diff(app, change), zone())
        for statement in (status.missing_statements or ()) if decision == "Approved" else ():
            output.note(f"{name} is not complete, and an edit voids your approval: {statement.message}")
        for each in status.unmet_conditions or ():
            output.line(f"condition {each.index} of {each.by} ({each.role}), not confirmed yet: {each.text}")
        click.echo()

    return Subject(CHANGE_REQUEST, name, generation, status.plan_digest, show)


def _unchanged(command: F) -> F:
    return command


def _on_changes(name: str, decision: Decision, text: str) -> click.Command:
    @click.command(name, cls=Command, help=text)
    @changes_argument
    @role_option
    @comment_option
    @(condition_option if decision == "Approved" else _unchanged)
    @behalf_option
    @_plan_option
    @yes_option
    @command_options
    @pass_app
    def command(app: App, /, *, changes: Sequence[str], **given: Any) -> None:
        decide_on_changes(app, changes, decision, DecisionOptions(**given))

    return command


approve = _on_changes(
    "approve",
    "Approved",
    "Approve changes.\n\nShows exactly what would be applied, and asks. The approval binds to the plan shown: if that "
    "changed meanwhile, the API server refuses it.",
)
reject = _on_changes("reject", "Rejected", "Reject changes; a rejection is final.")
withdraw = _on_changes("withdraw", "Withdrawn", "Withdraw your approval of changes.")


@click.command("confirm", cls=Command)
@change_argument
@role_option
@click.option(
    "--only", type=click.IntRange(min=0), metavar="NUMBER", help="Confirm only the condition with this number."
)
@comment_option
@behalf_option
@_plan_option
@yes_option
@command_options
@pass_app
def confirm_conditions(app: App, /, *, change: str, role: str, only: int | None, **given: Any) -> None:
    """Confirm that the conditions of a change's approvals are met.

    Shows the change and its conditions, and asks. You need the role in which they were set. A confirmation is also
    your approval of the plan shown.
    """
    unmet = get(app, ChangeRequest, change).status.unmet_conditions or ()
    chosen = [each for each in unmet if each.role == role and only in (None, each.index)]
    if not chosen:
        others = "; ".join(f"number {each.index} for role {each.role}: {each.text}" for each in unmet)
        msg = f"change {change} has no such condition to confirm: {f'it has {others}' if others else 'none is open'}"
        raise CliError(msg)
    subject = _change(app, change, "Approved", partial(zone_of_stack, app))
    options = DecisionOptions(role, confirms=[each.index for each in chosen], **given)
    question = f"Confirm {list_conditions(chosen)}, and approve {change}"
    written = decide(app, subject, "Approved", options, question=question, result="confirmed")
    if app.as_data and written is not None:
        output.show_data(app, written)


@click.group(cls=Group)
def rule() -> None:
    """Approve the rules themselves: environments, calendars, edited freezes, and standard changes.

    Rules for all stacks are in the operator's namespace: -n lockflight-system.
    """


class _RuleType(click.ParamType[tuple[Kind, str]]):
    """A parameter of the form KIND/NAME."""

    name = "rule"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> tuple[Kind, str]:
        """Parse kind and name."""
        kind_name, slash, name = str(value).partition("/")
        kind = _RULE_KINDS.get(kind_name.lower())
        if kind is None or not slash or not name:
            allowed = ", ".join(f"{kind.short}/NAME" for kind in _RULES)
            self.fail(f"{value!r} is not a rule: write {allowed}", param, ctx)
        return kind, name


def _on_rule(name: str, decision: Decision, text: str) -> None:
    @rule.command(name, help=text)
    @click.argument("which", metavar="KIND/NAME", type=_RuleType())
    @role_option
    @comment_option
    @yes_option
    @command_options
    @pass_app
    def command(app: App, /, *, which: tuple[Kind, str], **given: Any) -> None:
        subject = _rule(app, *which)
        question = f"{_VERBS[decision].capitalize()} {subject.kind.short} {subject.name}"
        written = decide(app, subject, decision, DecisionOptions(**given), question=question)
        if app.as_data and written is not None:
            output.show_data(app, written)


_on_rule(
    "approve",
    "Approved",
    "Approve the current version of a rule.\n\nShows what has changed since the last approved version, or a new rule "
    "as a whole, and asks.",
)
_on_rule(
    "reject",
    "Rejected",
    "Reject the current version of a rule. Gates that depend on it stay closed until it is edited.",
)
_on_rule("withdraw", "Withdrawn", "Withdraw your approval of a rule.")


def _rule(app: App, kind: Kind, name: str) -> Subject:
    rule_object: Rule = parse(_RULES[kind], app.api.get(kind, app.namespace, name))  # type: ignore[type-var]
    meta, status = rule_object.metadata, rule_object.status
    if status.plan_digest is None or status.observed_generation != meta.generation:
        problem = "the operator has not processed its latest version, or it needs no approval"
        command = f"kubectl -n {app.namespace} describe {kind.short} {name}"
        msg = f"{kind.short} {name} cannot be decided on: {problem}; see {command}"
        raise CliError(msg)

    def show() -> None:
        output.heading(f"{rule_object.kind} {meta.namespace}/{meta.name}")
        output.line(f"created by {meta.creator or '?'}, edited by {', '.join(sorted(meta.editors)) or 'nobody'}", 2)
        for approval in status.approvals:
            output.line(
                f"{approval.role}: {approval.choice} by {approval.by or '?'}, generation {approval.generation or '?'}",
                2,
            )
        changes = changes_since_approval(rule_object)
        if changes:
            output.line("changed since the last approved version:", 2)
            for change in changes:
                output.line(str(change), 4)
            return
        for text in yaml.safe_dump(rule_object.spec.dump(), sort_keys=False, allow_unicode=True).splitlines():
            output.line(text, 2)

    return Subject(kind, name, meta.generation, status.plan_digest, show)


@click.command("sign-off", cls=Command)
@promotion_argument
@role_option
@click.option(
    "--reject",
    "refuse",
    is_flag=True,
    help="Reject it: the release keeps running here, but cannot be promoted further.",
)
@click.option(
    "--withdraw", "revoke", is_flag=True, help="Withdraw your own sign-off, even after the promotion has succeeded."
)
@comment_option
@yes_option
@command_options
@pass_app
def sign_off(app: App, /, *, promotion: str, refuse: bool, revoke: bool, **given: Any) -> None:
    """Sign off on what a promotion deployed, or reject it.

    Shows what runs and the result of its verification, and asks. If too few sign-offs are left after --withdraw,
    the release cannot be promoted further.
    """
    if refuse and revoke:
        msg = "give either --reject or --withdraw, not both"
        raise click.UsageError(msg)
    decision: Decision = "Withdrawn" if revoke else "Rejected" if refuse else "Approved"
    verb = {"Approved": "Sign off", "Rejected": "Reject", "Withdrawn": "Withdraw your sign-off of"}[decision]
    result = "signed off" if decision == "Approved" else None
    subject = _promotion(app, promotion, decision)
    written = decide(app, subject, decision, DecisionOptions(**given), question=f"{verb} {promotion}", result=result)
    if app.as_data and written is not None:
        output.show_data(app, written)


def _promotion(app: App, name: str, decision: Decision) -> Subject:
    promotion = get(app, Promotion, name)
    phase, plan = promotion.status.phase or Phase.WAITING, promotion.status.plan
    is_too_late = phase is Phase.SUCCEEDED and decision != "Approved"
    if (phase.final and not is_too_late) or plan is None:
        problem = "it has ended" if phase.final else "nothing is planned yet"
        msg = f"promotion {name} is {phase.value}: {problem}; see {app.command(f'why {name}')}"
        raise CliError(msg)
    return Subject(
        PROMOTION,
        name,
        promotion.metadata.generation,
        plan.digest,
        lambda: _show_promotion(promotion, phase),
        "signOffs",
    )


def _show_promotion(promotion: Promotion, phase: Phase) -> None:
    status = promotion.status
    output.heading(f"{promotion.metadata.name}: {phase.value}")
    output.line(f"release {promotion.spec.release_ref.name}, digest {output.short(status.release_digest)}", 2)
    output.line(f"environment {promotion.spec.environment_ref.name}", 2)
    for result in status.verification:
        output.line(f"verification {result.name}: {result.state}{' ' + result.message if result.message else ''}", 2)
    for entry in status.sign_offs:
        output.line(f"{entry.role}: {entry.choice} by {entry.by or '?'}", 2)


@click.group(cls=Group)
def delegate() -> None:
    """Let a deputy decide for you in a role, for a limited time."""


@delegate.command("to")
@click.argument("deputy", metavar="USER")
@click.option("--role", "roles", required=True, multiple=True, type=RoleType(), help="One of your roles; repeat.")
@click.option("--reason", required=True, help="Reason, such as vacation.")
@click.option("--start", metavar="TIME", help="RFC 3339, such as 2026-12-01T00:00:00Z. [default: now]")
@click.option("--end", required=True, metavar="TIME|DURATION", help="RFC 3339, or a duration such as 2w; at most 30d.")
@click.option("--name", help="Name of the object. [default: generated]")
@command_options
@pass_app
def delegate_to(
    app: App, *, deputy: str, roles: Sequence[str], reason: str, start: str | None, end: str, name: str | None
) -> None:
    """Delegate your roles to USER, named as in kubectl auth whoami.

    Decisions of the deputy count as yours. If both of you decide, it counts once.
    """
    from pydantic import ValidationError

    person = app.api.whoami().user
    begins = _instant("--start", start) if start else app.now()
    try:
        spec = DelegationSpec.model_validate(
            {
                "from": person,
                "to": deputy,
                "roles": list(roles),
                "start": begins,
                "end": _instant("--end", end, begins),
                "reason": reason,
            }
        )
    except ValidationError as problem:
        raise click.UsageError(first_problem(problem)) from problem
    created = create(app, Delegation, name, spec.dump(), prefix="delegation-")
    output.show_object(app, created, DELEGATION.plural, f"{deputy} decides for {person} as {', '.join(roles)}")


@delegate.command("revoke")
@click.argument("name")
@click.option("--reason", required=True, help="Reason, stored in the object.")
@command_options
@pass_app
def revoke_delegation(app: App, name: str, reason: str) -> None:
    """End a delegation. Approvals by the deputy that were not used yet no longer count."""
    manifest = app.api.get(DELEGATION, app.namespace, name)
    if parse(Delegation, manifest).spec.revoke:
        output.show_object(app, manifest, DELEGATION.plural, "unchanged")
        return
    ended = edit(app, DELEGATION, manifest, {"revoke": Reason(reason=reason).dump()})
    output.show_object(app, ended, DELEGATION.plural, "revoked")


def _instant(option: str, text: str, start: datetime | None = None) -> datetime:
    advice = "write RFC 3339 such as 2026-12-01T00:00:00Z"
    instant = parse_moment(option, text, advice, start)
    if instant.tzinfo is None:
        msg = f"{option} {text!r} has no offset: {advice}"
        raise click.UsageError(msg)
    return instant.astimezone(UTC)
