"""``change new`` and ``edit``: raise a change, and correct it."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any

import click

from lockflight.api.change_records import ActivityKind
from lockflight.api.changerequest import ChangeRequest, ChangeRequestSpec, Strategy
from lockflight.api.common import ChangeType, RiskLevel
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.changes import life_cycle
from lockflight.cli.changes.diff import read_change_diff, show_summary
from lockflight.cli.changes.reopen import reopen, schedule_of, schedule_options, stated_schedule
from lockflight.cli.commands import Group
from lockflight.cli.options import DURATION, change_argument, combined, confirm, environments_option, yes_option
from lockflight.operations.changes import raising as changes
from lockflight.operations.changes.raising import check_fit, completed, default_name, possible_draft, rollback_plan
from lockflight.operations.changes.states import why_not_editable
from lockflight.operations.common.objects import create as make
from lockflight.operations.common.objects import get, parse, wait_for
from lockflight.operations.common.reading import zone_of_stack
from lockflight.operations.releases.replacements import find_replacement, group_of_candidate, next_steps
from lockflight.policy.approvals.separation_of_duties import lacks_submission
from lockflight.writers.notes import note

activity_options = combined(
    click.option(
        "--activity",
        type=click.Choice([k.value for k in ActivityKind]),
        help="Kind of work, if the change does not deploy a release.",
    ),
    click.option("--description", help="Activity: exactly what will be done; the CAB approves this text."),
    click.option("--duration", metavar="DURATION", help="Activity: how long it takes, such as 2h."),
    click.option(
        "--application",
        "applications",
        multiple=True,
        help="Activity: an application that it affects; repeat. [default: all]",
    ),
    click.option(
        "--strategy",
        type=click.Choice([s.value for s in Strategy]),
        help="Rollback strategy. [default: that of the release, or with Helm; for an activity, Manual]",
    ),
    click.option("--step", "steps", multiple=True, help="A rollback step; repeat, in order."),
)


impact_options = combined(
    click.option(
        "--security-impact",
        "security",
        metavar="TEXT",
        help="Impact on security, or none. Required in production, except for standard changes.",
    ),
    click.option("--customer-impact", "customers", metavar="TEXT", help="Which customers are affected, and how."),
    click.option("--downtime", metavar="DURATION", help="Expected downtime, such as 15m."),
)


def _activity(
    fields: Mapping[str, Any], strategy: str | None, steps: Sequence[str], places: Sequence[str]
) -> dict[str, Any]:
    """The beginning of the spec of an activity, which is a change without a release. Raises click.UsageError."""
    if not (fields["kind"] and fields["description"] and fields["duration"] and steps):
        msg = "--activity also needs --description, --duration, and at least one rollback --step"
        raise click.UsageError(msg)
    return {
        "type": ChangeType.NORMAL.value,
        "title": f"{fields['kind']} in {', '.join(places)}"[:256],
        "reason": fields["description"][:1024],
        "environments": list(places),
        "activity": {name: value for name, value in fields.items() if value},
        "rollbackPlan": {"strategy": strategy or Strategy.MANUAL.value, "steps": list(steps)},
    }


def _impact(security: str | None, customers: str | None, downtime: str | None) -> dict[str, str] | None:
    fields = {"security": security, "customers": customers, "downtime": downtime}
    return {key: value for key, value in fields.items() if value} or None


_replaces_option = click.option(
    "--replaces", metavar="RELEASE", help="After the cut-off: the candidate whose place on its train the release takes."
)


_together_option = click.option(
    "--together",
    multiple=True,
    metavar="RELEASE",
    help="A release of this stack that belongs together with this one; repeat. Its own name alone means none.",
)


_bulk_option = click.option(
    "--bulk",
    "bulk",
    multiple=True,
    metavar="STACK/RELEASE",
    help="For one change in the operator's namespace that covers several stacks: a release of one; repeat.",
)


_LEVELS = click.Choice([r.value for r in RiskLevel])
_risk_options = combined(
    click.option(
        "--assessment",
        help="Risk assessment: what could go wrong, and how that was checked. Required for a normal change.",
    ),
    click.option("--impact", type=_LEVELS, help="Impact if it fails."),
    click.option("--likelihood", type=_LEVELS, help="Likelihood of failure."),
)


def _risk(assessment: str | None, impact: str | None, likelihood: str | None) -> dict[str, str] | None:
    if bool(impact) != bool(likelihood):
        msg = "--impact and --likelihood go together"
        raise click.UsageError(msg)
    fields = {"impact": impact, "likelihood": likelihood, "assessment": assessment}
    return {key: value for key, value in fields.items() if value} or None


_origin_options = combined(
    click.option(
        "--requested-by",
        metavar="USER",
        help="Person for whom you raise the change. That person cannot approve it.",
    ),
    click.option(
        "--ticket",
        metavar="NUMBER",
        help="Existing ticket to take over. It has to be approved again for this plan.",
    ),
    click.option("--external", multiple=True, metavar="SYSTEM=ID", help="Its ID in another system; repeat."),
)


@click.group(cls=Group)
def change() -> None:
    """Raise, edit, and review changes."""


for _command in (
    life_cycle.submit,
    life_cycle.answer,
    life_cycle.review,
    life_cycle.hold,
    life_cycle.unhold,
    life_cycle.override,
    life_cycle.cancel,
    life_cycle.regularize,
    reopen,
):
    change.add_command(_command)


def _no_hotfix_by_pattern(hotfix: str | None, standard: str | None) -> None:
    if hotfix and standard:
        msg = "--hotfix is only for normal changes: omit it or --standard"
        raise click.UsageError(msg)


def _of_stack(text: str) -> dict[str, str]:
    stack, _, name = text.partition("/")
    if not name:
        msg = f"--bulk {text!r}: write STACK/RELEASE, such as payments/payments-2.4.1"
        raise click.UsageError(msg)
    return {"stack": stack, "name": name}


def _external(text: str) -> dict[str, str]:
    system, _, number = text.partition("=")
    if not number:
        msg = f"--external {text!r}: write SYSTEM=ID, such as servicenow=CHG0031"
        raise click.UsageError(msg)
    return {"system": system, "id": number}


@change.command()
@click.option("--release", "release_name", help="Release to deploy.")
@_bulk_option
@activity_options
@environments_option
@click.option("--title", help="Title, on one line. [default: APPLICATION VERSION to ENVIRONMENT]")
@click.option("--reason", help="Reason. [default: that the release is to be deployed]")
@_risk_options
@impact_options
@click.option(
    "--standard", metavar="PATTERN", help="Base the change on this StandardChange. [default: a normal change]"
)
@click.option("--hotfix", metavar="DEFECT", help="Declare the release a hotfix for this defect.")
@_replaces_option
@_together_option
@schedule_options
@_origin_options
@click.option(
    "--name",
    help="Name of the object. [default: RELEASE-ENVIRONMENT, then numbered; without --release, generated]",
)
@click.option(
    "--timeout", type=DURATION, default="1m", show_default=True, help="How long to wait for the operator's assessment."
)
@command_options
@pass_app
def new(
    app: App,
    *,
    release_name: str | None,
    environments: Sequence[str],
    title: str | None,
    reason: str | None,
    assessment: str | None,
    security: str | None,
    customers: str | None,
    downtime: str | None,
    standard: str | None,
    hotfix: str | None,
    schedule_start: str | None,
    schedule_end: str | None,
    name: str | None,
    timeout: timedelta,
    activity: str | None,
    description: str | None,
    duration: str | None,
    applications: Sequence[str],
    strategy: str | None,
    steps: Sequence[str],
    replaces: str | None,
    together: Sequence[str],
    bulk: Sequence[str],
    impact: str | None,
    likelihood: str | None,
    requested_by: str | None,
    ticket: str | None,
    external: Sequence[str],
) -> None:
    """Raise a change with everything that a CAB asks for, and show it.

    The change deploys a release or describes an activity. The rollback plan is taken from the release, if it has
    one. The command waits until the operator has added plan, risk, and conflicts. You cannot approve the change
    yourself. Repeating the command raises no second change.

    With --bulk, or a release for several environments, give --title, --reason, and --strategy, too.
    """
    work = {"kind": activity, "description": description, "duration": duration, "applications": list(applications)}
    # With a release, --strategy and --step are its rollback plan, and must not be taken for signs of an activity.
    is_activity = any(work.values()) or bool((strategy or steps) and not (release_name or bulk))
    schedule = schedule_of(app, schedule_start, schedule_end)
    _no_hotfix_by_pattern(hotfix, standard)
    has_one_subject = sum(map(bool, (release_name, bulk, is_activity))) == 1
    # An activity has no release that a pattern could cover or a train could take, so it needs a schedule.
    if not has_one_subject or (is_activity and (standard or not (schedule_start and schedule_end))):
        msg = (
            "give --release, or --bulk once per stack, or --activity with --description, --duration, --step, and "
            "--schedule-start and -end"
        )
        raise click.UsageError(msg)
    if is_activity:
        drafted = _activity(work, strategy, steps, environments)
    # Only for a single target can title, reason, and rollback plan be drafted from the release.
    elif release_name and len(environments) == 1:
        drafted = possible_draft(app, get(app, Release, release_name), get(app, Environment, environments[0]), standard)
    elif title and reason and strategy:
        drafted = _for_several_targets(release_name, bulk, environments, standard)
    else:
        msg = "a change for several stacks or environments also needs --title, --reason, and --strategy"
        raise click.UsageError(msg)
    statements: dict[str, Any] = {
        "title": title,
        "reason": reason,
        "risk": _risk(assessment, impact, likelihood),
        "impact": _impact(security, customers, downtime),
        "hotfix": {"defect": hotfix} if hotfix else None,
        "requestedBy": requested_by,
        "ticket": ticket,
        "externalRefs": [_external(text) for text in external],
        "together": _existing_releases(app, together),
    }
    # Without these options, the drafted rollback plan stays.
    if strategy or steps:
        statements["rollbackPlan"] = _plan(drafted, strategy, steps)
    spec = completed(drafted, {**statements, "schedule": schedule})
    called = name or (default_name(app, release_name, environments[0], standard) if release_name else None)
    statements["schedule"] = stated_schedule(app, schedule_start, schedule_end)
    if (earlier := changes.raised_before(app, spec, called, statements)) is not None:
        called = earlier.metadata.name
        # For a change that replaces nothing so far, --replaces is refused with the edit that does it.
        replacement = _replacement(app, spec, replaces, called if earlier.spec.replaces else None)
        changes.require_same(app, earlier, replacement)
        note(f"change {called} was raised before, and is unchanged")
    else:
        spec = completed(spec.dump(), _replacement(app, spec, replaces))
        check_fit(app, spec, called)
        called = make(app, ChangeRequest, called, spec.dump(), prefix="chg-")["metadata"]["name"]

    def assessed() -> ChangeRequest | None:
        change_request = get(app, ChangeRequest, called)
        # Plan, risk, and conflicts are only there once the operator has seen this version of the change.
        judged = change_request.status.observed_generation == change_request.metadata.generation
        return change_request if judged and change_request.status.phase is not None else None

    change_request = wait_for(
        app, timeout, assessed, lambda: f"change {called} was created, but the operator has not assessed it yet"
    )
    if app.as_data:
        output.show_data(app, change_request.dump())
        return
    show_summary(read_change_diff(app, change_request).account(zone_of_stack(app)), max_lines=None)
    note(f"waiting for: {change_request.status.waits_for or 'nothing'}")
    note(f"to see all details, and what it modifies: {app.command(f'diff {called}')}")
    _note_next_steps(app, change_request)


def _replacement(app: App, spec: ChangeRequestSpec, candidate: str | None, change: str | None = None) -> dict[str, Any]:
    """Return the spec's fields for --replaces. ``change`` names the change that is being edited, if any."""
    if not candidate:
        return {} if candidate is None else {"replaces": None}
    is_ordinary = spec.type is ChangeType.NORMAL and spec.hotfix is None and not spec.removes
    if not (is_ordinary and spec.release and len(spec.environments) == 1):
        msg = "--replaces is only for a normal change without --hotfix that deploys one release to one environment"
        raise click.UsageError(msg)
    replacement = find_replacement(app, spec.release, spec.environments[0], candidate, change)
    is_new = change is None and not spec.together
    inherited = group_of_candidate(app, replacement.release, spec.environments[0]) if is_new else []
    return {"replaces": replacement.dump(), **({"together": inherited} if inherited else {})}


def _existing_releases(app: App, names: Sequence[str]) -> list[str]:
    """Return the names, sorted. Raises NotFoundError, because a typo would keep the whole group waiting."""
    return [get(app, Release, name).metadata.name for name in sorted(set(names))]


def _note_next_steps(app: App, change: ChangeRequest) -> None:
    for step in next_steps(app, change):
        note(f"next: {step}")


def _for_several_targets(
    release: str | None, bulk: Sequence[str], environments: Sequence[str], standard: str | None
) -> dict[str, Any]:
    """The beginning of a spec. Title, reason, and rollback plan cannot be drafted, because the targets differ."""
    subject = {"releaseRef": {"name": release}} if release else {"releases": [_of_stack(text) for text in bulk]}
    pattern = {"type": ChangeType.STANDARD.value, "standardChangeRef": {"name": standard}} if standard else {}
    return {"type": ChangeType.NORMAL.value, "environments": list(environments), **subject, **pattern}


def _plan(spec: Mapping[str, Any], strategy: str | None, steps: Sequence[str]) -> dict[str, Any]:
    """The rollback plan of a spec, with what the options replace. Raises InputError."""
    plan = spec.get("rollbackPlan") or {}
    chosen = strategy or plan.get("strategy") or Strategy.MANUAL
    # The steps for one strategy say nothing about another.
    return rollback_plan(chosen, steps or (plan.get("steps", ()) if chosen == plan.get("strategy") else ()))


@change.command()
@change_argument
@click.option("--title", help="Title, on one line.")
@click.option("--reason", help="Why.")
@click.option("--assessment", help="Risk assessment: what could go wrong, and how that was checked.")
@impact_options
@click.option("--strategy", type=click.Choice([s.value for s in Strategy]), help="Rollback strategy.")
@click.option("--step", "steps", multiple=True, help="A rollback step; repeat, in order. Replaces all steps.")
@schedule_options
@_replaces_option
@_together_option
@click.option("--normal", is_flag=True, help="Make a standard change a normal one, which people approve.")
@yes_option
@command_options
@pass_app
def edit(app: App, /, *, change: str, yes: bool, **given: Any) -> None:
    """Correct a change that has not been used. You cannot approve it afterwards.

    An edit voids all approvals, so the command names them and asks first. To answer a deferral without that, use
    change answer.
    """
    shown = get(app, ChangeRequest, change)
    statements = _edits(app, shown, given)
    if not statements:
        msg = "say what to edit, such as --assessment TEXT"
        raise click.UsageError(msg)
    is_edit = why_not_editable(shown) is None and changes.edited_fields(shown, statements)
    if is_edit and (voided := list(changes.voided_by_edit(shown))):
        note(f"the edit voids {', and '.join(voided)}")
        if not confirm(app, f"Edit {change}?", yes=yes):
            note(f"{change}: nothing was changed")
            return
    written, is_changed = changes.edit_change(app, shown, statements)
    output.show_object(app, written, CHANGE_REQUEST.plural, "edited" if is_changed else "unchanged")
    if given["replaces"] and not app.as_data:
        _note_next_steps(app, parse(app, ChangeRequest, written))
    if is_changed and lacks_submission(parse(app, ChangeRequest, written)):
        note(f"a program created it, so a person has to submit this version: {app.command(f'change submit {change}')}")


def _edits(app: App, shown: ChangeRequest, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the spec's fields for the options that were given. An empty text removes an optional field."""
    statements: dict[str, Any] = {name: given[name] for name in ("title", "reason") if given[name] is not None}
    if given["assessment"] is not None:
        statements["risk"] = {"assessment": given["assessment"] or None}
    if impact := {
        name: given[name] or None for name in ("security", "customers", "downtime") if given[name] is not None
    }:
        statements["impact"] = impact
    if given["together"]:
        statements["together"] = _existing_releases(app, given["together"])
    if given["strategy"] or given["steps"]:
        statements["rollbackPlan"] = _plan(shown.spec.dump(), given["strategy"], given["steps"])
    start, end = given["schedule_start"], given["schedule_end"]
    if end and not start and shown.spec.schedule is not None:
        statements["schedule"] = stated_schedule(app, None, end)
    elif schedule := schedule_of(app, start, end):
        statements["schedule"] = schedule
    spec = shown.spec.with_fields(type=ChangeType.NORMAL) if given["normal"] else shown.spec
    statements |= _replacement(app, spec, given["replaces"], shown.metadata.name)
    return statements | (changes.as_normal(shown) if given["normal"] else {})
