"""The commands with which people decide: ``approve``, ``reject``, ``withdraw``, ``rule``, and ``sign-off``.

Each goes through ``decide``, which shows the object, asks, and records a decision for exactly the version shown.
``delegate`` names a deputy. A "relay" is a program that enters what people have decided in another system.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from typing import Any, Final, cast
from zoneinfo import ZoneInfo

import click

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import StatedReason
from lockflight.api.delegation import Delegation, DelegationSpec
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import as_written
from lockflight.api.kinds import BY_NAME, CHANGE_REQUEST, DELEGATION, PROMOTION, Kind
from lockflight.api.models import RULE_MODELS, Rule
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.approvals.sign_off_result import check_that_it_counts
from lockflight.cli.changes.diff import read_change_diff, show_change_diff
from lockflight.cli.commands import Command, Group
from lockflight.cli.objects import show_unchanged
from lockflight.cli.options import (
    RoleType,
    behalf_option,
    change_argument,
    changes_argument,
    combined,
    comment_option,
    confirm,
    parse_moment,
    promotion_argument,
    yes_option,
)
from lockflight.insight.approvals.decisions import Choice
from lockflight.insight.calendar.train_move import pending_moves
from lockflight.insight.common.wording import short
from lockflight.insight.rules.rule import describe_settings, describe_versions
from lockflight.operations.approvals.decisions import Decider, Vote, change_of, conditions_to_confirm, require_valid
from lockflight.operations.approvals.delegations import overlapping_delegations
from lockflight.operations.approvals.rejections import rejections_to_accept, roles_to_take_back
from lockflight.operations.approvals.subjects import (
    APPROVALS,
    APPROVED,
    REJECTED,
    SIGN_OFFS,
    VERBS,
    WITHDRAWN,
    ToDecide,
    why_closed,
)
from lockflight.operations.approvals.vote_effects import warnings_for
from lockflight.operations.calendar.under_way import note_too_late_for_change
from lockflight.operations.common.errors import CliError, ForbiddenError, InputError, NotFoundError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import create, edit, get, list_all, parse, validated
from lockflight.operations.common.reading import readable_objects, readable_release, zone_of_stack
from lockflight.operations.common.successors import require_no_successor
from lockflight.policy.approvals.answers import open_deferrals
from lockflight.policy.approvals.conditions import list_conditions
from lockflight.policy.approvals.standing_rejections import accept_options, describe_accepted
from lockflight.policy.common.kubectl import approve_arguments
from lockflight.policy.releases.fixes.undone_text import accept_command, awaiting_acceptance
from lockflight.policy.releases.routes.status import route_lines
from lockflight.policy.rules.upstream_environments import declared_upstream
from lockflight.policy.targets.health.text import health_of_promotion
from lockflight.writers.notes import note

_MOMENT: Final = timedelta(minutes=10)
"""Within this time, the same approval or delegation is a repeated command. Later, it is meant to last longer."""


@dataclass(frozen=True, slots=True)
class DecisionOptions:
    """Options of a decision."""

    role: str | None
    """None: the caller's only role that counts."""
    comment: str | None
    yes: bool
    on_behalf_of: str | None = None
    condition: str | None = None
    plan: str | None = None
    """The digest of the plan that was decided on, if that was earlier or elsewhere."""
    confirms: Sequence[int] = ()
    """The indexes of the approvals whose condition is confirmed."""
    accepts_loss_of: Sequence[str] = ()
    """The fixes that production may lose."""
    takes_back: Sequence[int] = ()
    """The numbers of the person's own conditions that no longer apply."""
    generation: int | None = None
    """The generation that was decided on, like ``plan``."""

    def vote(self, decision: Choice) -> Vote:
        """The decision with these options."""
        comment, condition = self.comment or "", self.condition or ""
        return Vote(
            decision,
            self.role or "",
            comment,
            condition,
            self.confirms,
            self.on_behalf_of,
            self.accepts_loss_of,
            self.takes_back,
        )


own_role_option = click.option(
    "--role", type=RoleType(), help="Role in which you decide. [default: your only role that counts here]"
)
_reason_option = click.option(
    "--comment", "--reason", "comment", metavar="TEXT", help="Reason, kept permanently. Asked for if it is missing."
)
condition_option = click.option(
    "--condition", metavar="TEXT", help="Approve under this condition. Nothing starts until it is confirmed."
)
_accept_loss_option = click.option(
    "--accept-loss",
    "accepts_loss_of",
    metavar="NAME",
    multiple=True,
    help="Accept this lost fix, loss of values, undone rollback, or rejected sign-off. Can be repeated.",
)
_take_back_option = click.option(
    "--take-back",
    "takes_back",
    type=click.IntRange(min=0),
    metavar="NUMBER",
    multiple=True,
    help="Take back your own condition with this number. Can be repeated.",
)


_version_options = combined(
    click.option(
        "--generation",
        type=click.IntRange(min=1),
        metavar="NUMBER",
        help="The metadata.generation that was read. No other is approved.",
    ),
    click.option("--plan", metavar="DIGEST", help="The status.planDigest that was read. No other is approved."),
)


@dataclass(frozen=True, slots=True)
class Subject:
    """The object of a decision, who decides on it, and how it is shown to them."""

    decider: Decider
    to_decide: ToDecide
    show: Callable[[], None]


def decide(
    app: App,
    subject: Subject,
    decision: Choice,
    options: DecisionOptions,
    *,
    question: str,
    result: str | None = None,
) -> Manifest | None:
    """Check the decision, show the object, ask, and append the decision. None if the user declines."""
    decider, to_decide = subject.decider, subject.to_decide
    if _is_repeated(decider, to_decide, options, decision, app.now()):
        require_no_successor(app, to_decide.subject)
        if not app.as_data:
            show_unchanged(app, to_decide.subject)
        return to_decide.subject.dump()
    vote = decider.check(to_decide, options.vote(decision))
    generation, digest = to_decide.subject.metadata.generation, to_decide.digest or ""
    if to_decide.is_no(decision):
        digest = to_decide.digest_for(decision, options.plan) or ""
        named = {"--generation": (options.generation, generation), "--plan": (options.plan, digest)}
        for option in (option for option, (given, current) in named.items() if given not in (None, current)):
            note(f"warning: {option} has no effect, because this counts for {to_decide.name} as it is now")
    elif to_decide.policy.is_versioned:
        _check_version(app, to_decide, options, vote.role, is_relay=decider.is_program(to_decide))
    if not vote.lacks_reason:
        require_valid(vote.errors)
    if not app.as_data:
        subject.show()
    for warning in warnings_for(app, to_decide, vote, decider.name):
        note(f"! {warning}")
    if vote.lacks_reason:
        vote = _with_reason(app, vote, yes=options.yes)
    plan = f", plan {short(digest)}" if digest else ""
    if not confirm(app, f"{question} as {vote.role}{plan}?", yes=options.yes):
        note(f"{to_decide.name}: nothing was changed")
        return None
    written = decider.record(to_decide, generation, vote.fields(digest))
    if not app.as_data:
        who = f"{decider.name} for {vote.on_behalf_of}" if vote.on_behalf_of else decider.name
        message = f"{result or decision.lower()} as {vote.role} by {who}{f', plan {digest}' if digest else ''}"
        output.show_object(app, written, to_decide.kind.plural, message)
    return written


def _is_repeated(
    decider: Decider, to_decide: ToDecide, options: DecisionOptions, decision: Choice, now: datetime
) -> bool:
    """Whether the person has decided exactly this already.

    An approval that is older than a moment is renewed instead, because approvals expire. One of something that has
    failed since is refused.
    """
    subject, vote, digest = to_decide.subject, options.vote(decision), to_decide.digest or ""
    has_succeeded = isinstance(subject, Promotion) and subject.status.phase is Phase.SUCCEEDED
    is_refused = decider.name in to_decide.barred or (not has_succeeded and why_closed(to_decide, decision))
    is_same_version = options.plan in (None, digest) and options.generation in (None, subject.metadata.generation)
    seen = () if isinstance(subject, Promotion) else subject.status.observed
    last = to_decide.last_index(decider.name, options.role)
    is_renewal = any(each.index == last and each.at < now - _MOMENT for each in seen)
    # A deferral can be renewed after its answer, which Decider.check knows.
    if (decision == APPROVED and (is_refused or is_renewal)) or not is_same_version or decision == "Deferred":
        return False
    return decider.has_recorded(to_decide, lambda role: replace(vote, role=role).fields(digest), options.role)


def _with_reason(app: App, vote: Vote, *, yes: bool) -> Vote:
    """Ask for the reason of a rejection. Raises InputError if there is none, except for a script."""
    if yes:
        # If a script that gives none failed, what it rejects could still be approved.
        note("a rejection needs a reason, and this one is recorded without: add --comment REASON next time")
        return replace(vote, comment="")
    if not app.terminal():
        msg = "A rejection needs a reason, which the team reads: add --comment REASON"
        raise InputError(msg)
    vote = replace(vote, comment=click.prompt("Reason (the team reads it)").strip())
    require_valid(vote.errors)
    return vote


def _check_version(app: App, to_decide: ToDecide, options: DecisionOptions, role: str, *, is_relay: bool) -> None:
    """Raises CliError if an approval is for another version, or if a relay does not say which one it is for."""
    subject = cast("ChangeRequest | Rule", to_decide.subject)
    generation = subject.metadata.generation
    is_named = options.plan is not None and (options.generation is not None or generation == 1)
    if options.on_behalf_of and is_relay and not is_named:
        msg = (
            f"a relay must name the plan that {options.on_behalf_of} decided on: give --generation and --plan with the "
            "values that metadata.generation and status.planDigest had then"
        )
        raise CliError(msg)
    if options.plan not in (None, to_decide.digest):
        problem = f"the decision is for plan {options.plan!r}, but the plan of {to_decide.name} is {to_decide.digest}"
    elif options.generation not in (None, generation):
        problem = f"the decision is for generation {options.generation}, but {to_decide.name} is at {generation}"
    else:
        return
    if isinstance(subject, ChangeRequest):
        # Only the person knows the other options, such as a condition.
        diff = app.command(f"diff {to_decide.name}")
        advice = f"{diff}, and then give --generation {generation} --plan {to_decide.digest}"
    else:
        advice = app.command(approve_arguments(subject, f"--role {role}"))
    msg = f"{problem}: it has to be reviewed again: {advice}"
    raise CliError(msg)


def decide_on_changes(
    app: App,
    changes: Sequence[str],
    decision: Choice,
    options: DecisionOptions,
    is_left_out: Callable[[ChangeRequest], bool] | None = None,
) -> None:
    """Decide on each change. After an error, continues with the others. Raises CliError if any failed.

    ``is_left_out`` is asked about the very version to which the decision would be bound.
    """
    if not options.vote(decision).lacks_reason:
        require_valid(options.vote(decision).errors)
    failed: list[CliError | InputError] = []
    results: list[Manifest] = []
    decider, zone = Decider(app), cache(partial(zone_of_stack, app))
    for name in dict.fromkeys(changes):
        try:
            subject = _change(app, decider, name, decision, zone)
            if is_left_out is not None and is_left_out(change_of(subject.to_decide)):
                continue
            written = _decide_on_change(app, subject, decision, options)
        except (CliError, InputError) as error:
            failed.append(error)
            if len(changes) > 1:
                note(f"{name}: {error.message}")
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


def _decide_on_change(app: App, subject: Subject, decision: Choice, options: DecisionOptions) -> Manifest | None:
    name, change = subject.to_decide.name, change_of(subject.to_decide)
    if decision == APPROVED and subject.to_decide.is_ratification:
        return decide(app, subject, decision, options, question=f"Ratify {name}", result="ratified")
    if options.accepts_loss_of:
        accepted = describe_accepted(options.accepts_loss_of)
        question, result = f"Accept {accepted}, and approve {name}", f"approved despite {accepted}"
        return decide(app, subject, decision, options, question=question, result=result)
    question, result = f"{VERBS[decision].capitalize()} {name}", decision.lower()
    if numbers := ", ".join(map(str, options.takes_back)):
        question = f"Take back condition {numbers}, and {VERBS[decision]} {name}"
        result = f"condition {numbers} taken back, and {decision.lower()}"
    written = decide(app, subject, decision, options, question=question, result=result)
    if written and decision in (REJECTED, WITHDRAWN):
        note_too_late_for_change(app, change)
    if not written or decision != APPROVED:
        return written
    # An approval is all that a rollback asks for.
    if waiting := [each for each in awaiting_acceptance(change) if not each.is_rollback]:
        loss = "values" if all(each.reason for each in waiting) else "a fix"
        note(f"! this does not accept the loss of {loss}, for which it still waits: {accept_command(change, waiting)}")
    if rejections := rejections_to_accept(subject.to_decide):
        command = app.command(approve_arguments(change, accept_options(rejections)))
        note(f"! {rejections[0]}, and this approval does not end that: to accept it, run {command}")
    return written


def _change(app: App, decider: Decider, name: str, decision: Choice, zone: Callable[[], ZoneInfo | None]) -> Subject:
    to_decide = decider.read(CHANGE_REQUEST, name, APPROVALS)
    change = change_of(to_decide)

    def show() -> None:
        show_change_diff(read_change_diff(app, change), zone())
        for statement in (change.status.missing_statements or ()) if decision == APPROVED else ():
            note(f"{name} is not complete, and an edit voids your approval: {statement.message}")
        for each in change.status.unmet_conditions or ():
            place = f", from change {each.change}" if each.change else ""
            output.line(f"condition {each.index} of {each.by} ({each.role}){place}, not confirmed yet: {each.text}")
        for deferral in open_deferrals(change) if decision != REJECTED else ():
            if deferral.by == decider.name:
                output.line(f"this takes back your deferral: {deferral.entry.comment or 'no reason given'}")
        click.echo()

    return Subject(decider, to_decide, show)


def _on_changes(name: str, decision: Choice, text: str, *own_options: Callable[[Any], Any]) -> click.Command:
    @click.command(name, cls=Command, help=text)
    @changes_argument
    @own_role_option
    @combined(*own_options)
    @behalf_option
    @_version_options
    @yes_option
    @command_options
    @pass_app
    def command(app: App, /, *, changes: Sequence[str], **given: Any) -> None:
        if given.get("takes_back") and len(set(changes)) > 1:
            msg = "--take-back names a condition of one change: give only that change"
            raise click.UsageError(msg)
        decide_on_changes(app, changes, decision, DecisionOptions(**given))

    return command


approve = _on_changes(
    "approve",
    "Approved",
    "Approve changes, or ratify emergencies.\n\nShows exactly what would be applied, and asks. The approval binds to "
    "the generation and the plan shown: if either changed meanwhile, the API server refuses it.",
    comment_option,
    condition_option,
    _accept_loss_option,
    _take_back_option,
)
reject = _on_changes("reject", "Rejected", "Reject changes, with a reason; a rejection is final.", _reason_option)
withdraw = _on_changes(
    "withdraw",
    "Withdrawn",
    "Withdraw your approval or your deferral of changes.\n\nYour conditions stay, unless you name them.",
    comment_option,
    _take_back_option,
)


@click.command("confirm", cls=Command)
@change_argument
@own_role_option
@click.option(
    "--only", type=click.IntRange(min=0), metavar="NUMBER", help="Confirm only the condition with this number."
)
@comment_option
@behalf_option
@_version_options
@yes_option
@command_options
@pass_app
def confirm_conditions(app: App, /, *, change: str, role: str | None, only: int | None, **given: Any) -> None:
    """Confirm that the conditions of a change's approvals are met.

    Shows the change and its conditions, and asks. You need the role in which they were set. A confirmation is also
    your approval of the plan shown.
    """
    subject = _change(app, Decider(app), change, APPROVED, partial(zone_of_stack, app))
    decider, to_decide = subject.decider, subject.to_decide
    options = DecisionOptions(role, **given)
    role = role or decider.confirming_role(to_decide, options.on_behalf_of, only)
    chosen = conditions_to_confirm(to_decide, role, only)
    options = replace(options, role=role, confirms=[each.index for each in chosen])
    question = f"Confirm {list_conditions(chosen)}, and approve {change}"
    written = decide(app, subject, APPROVED, options, question=question, result="confirmed")
    if app.as_data and written is not None:
        output.show_data(app, written)


@click.group(cls=Group)
def rule() -> None:
    """Approve the rules themselves: environments, calendars, edited freezes, standard changes, and ticket systems.

    Rules for all stacks are in the operator's namespace: -n lockflight-system.
    """


class _RuleType(click.ParamType[tuple[Kind, str]]):
    """A parameter of the form KIND/NAME."""

    name = "rule"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> tuple[Kind, str]:
        """Parse kind and name."""
        kind_name, slash, name = str(value).partition("/")
        kinds = [BY_NAME[model.__name__] for model in RULE_MODELS]
        kind = next((k for k in kinds if kind_name.lower() in (k.name.lower(), k.plural, k.short)), None)
        if kind is None or not slash or not name:
            allowed = ", ".join(f"{kind.short}/NAME" for kind in kinds)
            self.fail(f"{value!r} is not a rule: write {allowed}", param, ctx)
        return kind, name


def _on_rule(name: str, decision: Choice, text: str) -> None:
    @rule.command(name, help=text)
    @click.argument("which", metavar="KIND/NAME", type=_RuleType())
    @own_role_option
    @(_reason_option if decision == REJECTED else comment_option)
    @_version_options
    @yes_option
    @command_options
    @pass_app
    def command(app: App, /, *, which: tuple[Kind, str], **given: Any) -> None:
        kind, rule_name = which
        question = f"{VERBS[decision].capitalize()} {kind.short} {rule_name}"
        written = decide(app, _rule(app, kind, rule_name), decision, DecisionOptions(**given), question=question)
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
    "Reject the current version of a rule. If that is an edit, the last approved version stays in force.",
)
_on_rule("withdraw", "Withdrawn", "Withdraw your approval of a rule.")


def _implied_upstream(app: App, rule_object: Rule) -> list[str]:
    """Say which environments come before one that does not name them, since an approval covers that, too."""
    stack = rule_object.metadata.namespace
    if not isinstance(rule_object, Environment) or rule_object.spec.promotes_from is not None or stack == app.root:
        return []
    environments = readable_objects(app, Environment, stack)
    upstream = ", ".join(declared_upstream(rule_object, environments)) or "no other environment"
    return [f"releases come here from {upstream}; an approval covers that, too"] if environments else []


def _rule(app: App, kind: Kind, name: str) -> Subject:
    decider = Decider(app)
    to_decide = decider.read(kind, name, APPROVALS)
    rule_object = cast("Rule", to_decide.subject)
    meta, status = rule_object.metadata, rule_object.status

    def show() -> None:
        output.heading(f"{rule_object.kind} {meta.namespace}/{meta.name}")
        # The creator is never listed among the editors.
        editors = ", ".join(sorted(meta.editors)) or "nobody else"
        is_edited = bool(meta.editors) or meta.generation > 1
        output.line(f"created by {meta.creator or '?'}{f', edited by {editors}' if is_edited else ''}", 2)
        for approval in status.approvals:
            output.line(
                f"{approval.role}: {approval.choice} by {approval.by or '?'}, generation {approval.generation or '?'}",
                2,
            )
        if versions := describe_versions(rule_object):
            output.line(versions, 2)
        for text in (*describe_settings(rule_object), *_implied_upstream(app, as_written(rule_object))):
            output.line(text, 2)
        if isinstance(rule_object, ReleaseCalendar):
            _show_moves(app, rule_object)

    return Subject(decider, to_decide, show)


def _show_moves(app: App, calendar: ReleaseCalendar) -> None:
    if not pending_moves(calendar, (), app.now()):
        return
    freezes: list[FreezeWindow] = []
    for namespace in dict.fromkeys((app.root, calendar.metadata.namespace)):
        try:
            freezes += list_all(app, FreezeWindow, namespace)
        except ForbiddenError:
            output.line(f"! you may not read the freezes in {namespace}, so conflicts with them are not shown", 2)
    for move in pending_moves(calendar, freezes, app.now()):
        output.line(f"the dates of train {move.train} after this edit:", 2)
        for text in (*move.date_lines(), *(f"! {each}" for each in move.conflicts)):
            output.line(text, 4)


@click.command("sign-off", cls=Command)
@promotion_argument
@own_role_option
@click.option(
    "--reject",
    "refuse",
    is_flag=True,
    help="Reject it: the release keeps running here, but cannot be promoted further.",
)
@click.option(
    "--withdraw",
    "revoke",
    is_flag=True,
    help="Take back your own sign-off or rejection, even after the promotion has ended.",
)
@comment_option
@yes_option
@command_options
@pass_app
def sign_off(app: App, /, *, promotion: str, refuse: bool, revoke: bool, **given: Any) -> None:
    """Sign off on what a promotion deployed, or reject it.

    Shows what runs and the result of its verification, and asks. If too few sign-offs are left after --withdraw,
    the release cannot be promoted further. Fails if somebody has replaced the release by hand.
    """
    if refuse and revoke:
        msg = "give either --reject or --withdraw, not both"
        raise click.UsageError(msg)
    decision: Choice = "Withdrawn" if revoke else "Rejected" if refuse else "Approved"
    verb = {"Approved": "Sign off", "Rejected": "Reject", "Withdrawn": "Withdraw your sign-off of"}[decision]
    result = "signed off" if decision == "Approved" else None
    decider = Decider(app)
    to_decide = decider.read(PROMOTION, promotion, SIGN_OFFS)
    signed = cast("Promotion", to_decide.subject)
    if revoke and roles_to_take_back(to_decide, decider.name):
        verb, result = "Permit a new test, and take back your rejection of", "rejection taken back"
    subject = Subject(decider, to_decide, partial(_show_promotion, app, signed))
    written = decide(app, subject, decision, DecisionOptions(**given), question=f"{verb} {promotion}", result=result)
    if app.as_data and written is not None:
        output.show_data(app, written)
    if written is not None and decision == APPROVED:
        check_that_it_counts(app, signed)


def _show_promotion(app: App, promotion: Promotion) -> None:
    status, phase = promotion.status, promotion.status.phase or Phase.WAITING
    output.heading(f"{promotion.metadata.name}: {phase.value}")
    output.line(f"release {promotion.spec.release_ref.name}, digest {short(status.release_digest)}", 2)
    output.line(f"environment {promotion.spec.environment_ref.name}", 2)
    for text in route_lines(readable_release(app, promotion.spec.release_ref.name), promotion):
        output.line(text, 2)
    with suppress(NotFoundError, ForbiddenError):
        for text in health_of_promotion(promotion, get(app, Environment, promotion.spec.environment_ref.name)):
            output.line(text, 2)
    for result in status.verification:
        output.line(f"verification {result.name}: {result.outcome}{' ' + result.message if result.message else ''}", 2)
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
    person = app.api.whoami().user
    begins = _instant("--start", start) if start else app.now()
    spec = validated(
        DelegationSpec,
        {
            "from": person,
            "to": deputy,
            "roles": list(roles),
            "start": begins,
            "end": _instant("--end", end, begins),
            "reason": reason,
        },
    )
    for each in readable_objects(app, Delegation, app.namespace):
        is_same = each.spec.with_fields(start=spec.start, end=spec.end) == spec and name in (None, each.metadata.name)
        if is_same and each.spec.start <= spec.start < each.spec.end >= spec.end - _MOMENT:
            show_unchanged(app, each)
            if each.spec.end > spec.end:
                revoke = app.command(f"delegate revoke {each.metadata.name} --reason WHY")
                note(f"! it lasts until {each.spec.end:%Y-%m-%d}: to end it earlier, first run {revoke}")
            return
    created = create(app, Delegation, name, spec.dump(), prefix="delegation-")
    output.show_object(app, created, DELEGATION.plural, f"{deputy} decides for {person} as {', '.join(roles)}")


@delegate.command("revoke")
@click.argument("name")
@click.option("--reason", required=True, help="Reason, stored in the object.")
@command_options
@pass_app
def revoke_delegation(app: App, name: str, reason: str) -> None:
    """End a delegation. That withdraws the deputy's approvals, and so also stops a deployment that relies on them."""
    manifest = app.api.get(DELEGATION, app.namespace, name)
    delegation = parse(app, Delegation, manifest)
    if delegation.spec.revoke:
        output.show_object(app, manifest, DELEGATION.plural, "unchanged")
    else:
        ended = edit(app, DELEGATION, manifest, {"revoke": StatedReason(reason=reason).dump()})
        output.show_object(app, ended, DELEGATION.plural, "revoked")
    for other in overlapping_delegations(app, delegation):
        command = f"lockflight -n {other.metadata.namespace} delegate revoke {other.metadata.name} --reason WHY"
        note(f"! approvals of {other.spec.to} still count under another delegation: to end it, run {command}")


def _instant(option: str, text: str, start: datetime | None = None) -> datetime:
    advice = "write RFC 3339 such as 2026-12-01T00:00:00Z"
    instant = parse_moment(option, text, advice, start)
    if instant.tzinfo is None:
        msg = f"{option} {text!r} has no offset: {advice}"
        raise click.UsageError(msg)
    return instant.astimezone(UTC)
