"""Prints the long answers of ``why``: about a release or a change, or with more than a promotion's status."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

import click

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import abridged, find
from lockflight.api.environment import Environment
from lockflight.api.kinds import RELEASE
from lockflight.api.migrations import FailedMigration
from lockflight.api.models import Living
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Action, Outcome, Phase, Promotion
from lockflight.api.reasons import (
    APPROVED,
    AUTHORIZED,
    CHANGE_REJECTED,
    NOT_AUTOMATIC,
    SCHEDULE_ENDED,
    UPSTREAM_NOT_PASSED,
)
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.cli.names import release_meant
from lockflight.cli.objects import note_missing_operator
from lockflight.cli.steps.why_steps import is_at_rest, show_state, show_steps
from lockflight.insight.common.wording import one_line, when
from lockflight.insight.promotions import measurements
from lockflight.insight.promotions import view as promotion_view
from lockflight.insight.promotions.headline import since_then
from lockflight.insight.steps.wording import describe_standstill, dump_steps, steps_in_date
from lockflight.insight.targets.applied_artifacts import describe_tools
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.operations.common.objects import get, get_if_exists, if_archived, list_all, listing_once, parse
from lockflight.operations.common.reading import (
    read_displaced,
    read_outcomes,
    readable_objects,
    readable_release,
    releases_behind,
    zone_of_stack,
)
from lockflight.operations.promotions.next_steps import Standstills, read_next_steps
from lockflight.operations.releases.builds import list_present, promotions_of
from lockflight.policy.approvals.answers import quoted_objection
from lockflight.policy.changes.bulk import bulk_targets
from lockflight.policy.changes.debts import SETTLED_BY_REVIEW, acceptance, describe_debt, in_working_order, open_debts
from lockflight.policy.common.commands import schedule_command
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.common.object_names import promotion_name
from lockflight.policy.history.migration_text import describe_failure, way_on
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.releases.routes.status import route_lines, route_warnings
from lockflight.policy.rules.unknown_names import nearest_name
from lockflight.policy.steps.order import in_order
from lockflight.policy.targets.health.text import health_lines
from lockflight.writers.notes import note

_MAX_NAMED = 8
_COLOURS = {Outcome.PASSED: "green", Outcome.NOT_APPLICABLE: None, Outcome.WAITING: "yellow", Outcome.DENIED: "red"}


@listing_once()
def explain_in_detail(app: App, name: str, root: str, *, everything: bool) -> None:
    """Explain the promotion with this name, or else the release, the change, or the application's current release."""
    try:
        current = get(app, Promotion, name)
    except NotFoundError as error:
        if release := next((each for each in releases_behind(app, name) if _answers_to(each, name)), None):
            _explain_release(app, release.metadata.name, root, everything=everything)
            return
        changes = readable_objects(app, ChangeRequest, app.namespace)
        if change := next((each for each in changes if each.metadata.name == name), None):
            if problem := internal_error_of(change):
                raise NotFoundError(problem) from error
            _explain_change(app, change, root)
            return
        if (current_release := release_meant(app, name)) != name:
            _explain_release(app, current_release, root, everything=everything)
            return
        msg = f"{app.namespace} has no promotion, release, change, or application {name}"
        # An archived release is usually named like the one after it.
        advice = "; ".join(filter(None, (if_archived(app, name), _if_misspelled(app, name, changes))))
        raise NotFoundError(msg, advice=advice) from error
    errors = _internal_errors(app, current.spec.release_ref.name, [current])
    failed = _failed_migrations(app, current.spec.release_ref.name) if current.status.has_ended else {}
    if app.as_data:
        more = _dump_migrations(failed) | ({"internalErrors": errors} if errors else {})
        output.show_data(app, _dump(app, current, _outcomes_around(app, current)) | more)
    else:
        release = readable_release(app, current.spec.release_ref.name)
        # What comes after a promotion that has ended is a matter of its release.
        subject = release if current.status.has_ended else current
        steps = _steps_of(app, subject, root) if subject is not None else ()
        if not _leads_on(steps) and (instead := _steps_after_denial(app, current, release)):
            show_steps(f"{name} was rejected, and", instead, app.now())
        else:
            show_steps(_how_it_ended(app, current, steps) if current.status.has_ended else name, steps, app.now())
        _show_migrations(failed)
        if is_at_rest(current) and not everything:
            show_state(current, steps, route_lines(release, current))
            note_missing_operator(app, root)
        elif _leads_on(steps) and current.status.has_ended and current.status.execution is None and not everything:
            # A rejection still holds. The messages of the other gates advise what was right at the time.
            rejections = (each for each in current.status.gates if each.reason == CHANGE_REJECTED)
            _show_section("Why it has ended", list(dict.fromkeys(each.message for each in rejections)))
            note(f"to see the gates as they were when it ended: {app.command(f'why {name} --all')}")
        else:
            _explain(app, current, root, everything=everything)
        if not _cannot_go_on(steps):
            _show_displaced(app, current.spec.release_ref.name)
        _show_section("Internal errors", errors)


def _steps_after_denial(app: App, promotion: Promotion, release: Release | None) -> list[NextStep]:
    """Return the steps that the gates ask for after rejecting a rollback or a removal, until something is deployed.

    Its release has no steps for that, because nobody wants it to go further.
    """
    status, environment = promotion.status, _environment_of(app, promotion)
    if promotion.spec.action is Action.DEPLOY or release is None or environment is None or status.finished_at is None:
        return []
    targets = environment.targets_of(release.spec.application)
    if not targets or any(each.deployed_at > status.finished_at for each in targets):
        return []
    denied = (each for each in status.gates if each.outcome is Outcome.DENIED)
    return [each.with_fields(why=each.why or gate.message) for gate in denied for each in gate.steps or ()]


def _if_misspelled(app: App, name: str, changes: Iterable[ChangeRequest]) -> str:
    """The advice for a name that nothing has: the closest one, or else the applications."""
    releases, kinds = list_present(app, Release, app.namespace), dict[str, str]()
    with suppress(ForbiddenError):
        kinds |= {each.metadata.name: "promotion" for each in list_present(app, Promotion, app.namespace)}
    kinds |= {each.metadata.name: "change" for each in changes} | {each.metadata.name: "release" for each in releases}
    applications = sorted({each.spec.application for each in releases})
    kinds |= dict.fromkeys(applications, "application")
    if meant := nearest_name(name, kinds):
        return f"if you mean {kinds[meant]} {meant}, run {app.command(f'why {meant}')}"
    choices = f"; its applications are {abridged(applications, _MAX_NAMED)}" if applications else ""
    return f"check the name and --namespace{choices}"


def _how_it_ended(app: App, promotion: Promotion, steps: Sequence[NextStep]) -> str:
    """The beginning of a sentence about the steps of its release."""
    release = promotion.spec.release_ref.name
    if _leads_on(steps) and not (steps[0].instead_of and promotion.status.phase is Phase.SUCCEEDED):
        return f"{promotion.metadata.name} has ended ({promotion.status.phase}), and {release}"
    return f"{promotion_view.title(promotion, _outcomes_around(app, promotion).of_promotion(promotion))}; {release}"


def _leads_on(steps: Sequence[NextStep]) -> bool:
    """Whether the steps take a release further, and do not only close a change that was carried out."""
    closing = (StepAction.REVIEW, StepAction.RATIFY, StepAction.WAIT)
    return bool(steps) and (steps[0].gate is not None or steps[0].action not in closing)


def _cannot_go_on(steps: Sequence[NextStep]) -> bool:
    """Whether the release has to end, so that it is no use to bring it back to an environment."""
    return bool(steps) and steps[0].action is StepAction.END


def _steps_of(
    app: App, obj: Promotion | Release | ChangeRequest, root: str, promotions: Sequence[Promotion] | None = None
) -> Sequence[NextStep]:
    """The stored steps, unless those of a release are behind its ``promotions``, which are read if none are given.

    They are worked out here if the operator has yet to see the object.
    """
    stored: Sequence[NextStep] | None = obj.status.next_steps
    if stored and isinstance(obj, Release):
        stored = steps_in_date(stored, promotions_of(app, obj.metadata.name) if promotions is None else promotions)
    if stored:
        return stored
    return read_next_steps(app, obj, root)


def _answers_to(release: Release, name: str) -> bool:
    """Whether ``name`` is its own, or that of an automatic promotion that it was refused."""
    own = release.metadata.name
    return name == own or any(name == promotion_name(own, each.environment) for each in release.status.refusals or ())


def _explain_change(app: App, change: ChangeRequest, root: str) -> None:
    name, phase = change.metadata.name, change.status.phase or ChangePhase.NEW
    approved = find(change.status.conditions, APPROVED)
    message = approved.message if approved else "the operator has not processed it yet"
    debts, steps = open_debts(change), _steps_of(app, change, root) if not phase.ended else ()
    if change.spec.releases and not phase.ended:
        steps = _with_steps_of_releases(app, change, steps)
    failed = _failed_migrations(app, change.spec.release) if change.spec.release and change.status.used_by else {}
    if app.as_data:
        owed = [each.dump() for each in debts]
        output.show_data(
            app,
            {"change": name, "phase": phase.value, "message": message, "debts": owed, **dump_steps(steps)}
            | _dump_migrations(failed),
        )
        return
    release = readable_release(app, change.spec.release) if phase.ended and change.spec.release else None
    ahead = _steps_of(app, release, root) if release is not None else ()
    if release is not None and ahead:
        show_steps(f"change {name} has ended ({phase.value}), and {release.metadata.name}", ahead, app.now())
    show_steps(f"change {name}", steps, app.now())
    _show_migrations(failed)
    output.heading(f"change {name}: {phase.value}")
    output.line(message + (quoted_objection(change) if phase is ChangePhase.REJECTED else ""), 2)
    if not ahead and (again := _how_to_ask_again(app, change)):
        output.line(f"if it is still wanted, the requester {again}", 2)
    authorized = find(change.status.conditions, AUTHORIZED)
    if phase is ChangePhase.SCHEDULED and authorized is not None and authorized.status == "False":
        output.line(f"it may not be carried out now: {authorized.message}", 2)
    # In review, the message has listed them.
    if debts and phase is not ChangePhase.REVIEW:
        output.line(
            f"still to settle: {', '.join(describe_debt(each, app.now()) for each in in_working_order(debts))}", 2
        )
    if options := acceptance(each for each in debts if each.gate not in SETTLED_BY_REVIEW):
        note(f"a role that ratifies can accept what cannot be made up for, in a review with{options}")
    note(f"to see what it changes, and all decisions: {app.command(f'diff {name}')}")


def _with_steps_of_releases(app: App, change: ChangeRequest, own: Sequence[NextStep]) -> Sequence[NextStep]:
    """The steps of a bulk change, and those of its releases that the caller may read, until these have been deployed.

    The status of the change lacks them, because its readers may not be those of the stacks.
    """
    done, steps = {use.environment for use in change.status.used_by if use.finished}, list(own)
    for stack, name in dict.fromkeys(
        (each.stack, each.release) for each in bulk_targets(change) if each.name not in done
    ):
        with suppress(NotFoundError, ForbiddenError):
            stored = parse(app, Release, app.api.get(RELEASE, stack, name)).status.next_steps or ()
            steps += (each for each in stored if not each.is_on(change.kind, change.metadata))
    # The end of one release is not that of the others.
    return in_order(
        (
            each.with_fields(action=StepAction.REPAIR) if _cannot_go_on([each]) and each not in own else each
            for each in steps
        ),
        app.now(),
    )


def _how_to_ask_again(app: App, change: ChangeRequest) -> str | None:
    name, approved = change.metadata.name, find(change.status.conditions, APPROVED)
    if approved is not None and approved.reason == SCHEDULE_ENDED:
        return f"gives it a new schedule: {schedule_command(change.metadata.namespace, name, 'START')}"
    has_lapsed = change.status.phase in (ChangePhase.REJECTED, ChangePhase.EXPIRED)
    return f"asks again: {app.command(f'change reopen {name}')}" if has_lapsed else None


def _internal_errors(app: App, release: str, promotions: Sequence[Promotion]) -> list[str]:
    """What the operator fails to reconcile: the release, its changes, the promotions, or their environments."""
    objects: list[Living | None] = [*promotions, *(_environment_of(app, each) for each in promotions)]
    objects.append(readable_release(app, release))
    named = {each.change_name for each in promotions}
    objects += (each for each in _changes(app) if each.spec.release == release or each.metadata.name in named)
    return list(dict.fromkeys(error for each in objects if each is not None and (error := internal_error_of(each))))


def _changes(app: App) -> Sequence[ChangeRequest]:
    with suppress(ForbiddenError):
        return list_all(app, ChangeRequest, app.namespace)
    return ()


def _explain_release(app: App, release: str, root: str, *, everything: bool) -> None:
    """Print what a release waits for, with its open promotions, or else its last one.

    If its steps lead on, they are the answer, so the rest is brief, unless ``everything`` is asked for. Data for
    programs is always complete.
    """
    promotions = promotions_of(app, release)
    promotions.sort(key=lambda p: (str(p.metadata.creation_timestamp), str(p.status.finished_at)))
    open_promotions = [p for p in promotions if not p.status.has_ended]
    shown = open_promotions or promotions[-1:]
    stored, errors = get(app, Release, release), _internal_errors(app, release, shown)
    route, steps = stored.status.route, _steps_of(app, stored, root, promotions)
    migrations = _failed_migrations(app, release)
    is_brief = _leads_on(steps) and not everything and not app.as_data
    ends = () if is_brief else Standstills(app).find(stored, None)
    if app.as_data:
        stops = [
            {"environment": end.environment, "reason": end.reason, "message": describe_standstill(end)} for end in ends
        ]
        outcomes = read_outcomes(app, stored.spec.application)
        items = [_dump(app, each, outcomes) for each in shown]
        problems = {name: found for name, found in (("stops", stops), ("internalErrors", errors)) if found}
        output.show_data(
            app,
            {"release": release, "items": items, **dump_steps(steps), **problems, **_dump_migrations(migrations)}
            | ({"route": route.dump()} if route else {}),
        )
        return
    show_steps(release if _leads_on(steps) else f"{release} ({_where_it_is(stored)})", steps, app.now())
    _show_migrations(migrations)
    if not steps and not migrations:
        _show_standstill(app, stored, ends)
    # A promotion that has a route prints that itself.
    if not any(each.status.route for each in shown) and not open_promotions and route is not None:
        output.line(f"{release} {route.message}")
    # One open promotion is enough: that behind the first step. Without any, a failure explains the steps.
    if is_brief:
        failed = (each for each in shown if each.status.execution and each.status.phase is not Phase.SUCCEEDED)
        shown = _nearest(open_promotions, steps[0]) or list(failed)
    for index, each in enumerate(shown):
        if index:
            click.echo()
        if is_brief and is_at_rest(each):
            show_state(each, steps, route_lines(stored, each))
            _show_path_ahead(each, stored)
        else:
            _explain(app, each, root, everything=everything)
    explained = {each.spec.environment_ref.name for each in shown}
    # A brief answer about an open promotion leaves this out, unless the release has a warning.
    if not (is_brief and open_promotions) or route_warnings(stored):
        _show_section("Health elsewhere", _health_elsewhere(app, release, explained))
    _show_section("Where it stops", (describe_standstill(end) for end in ends if end.environment not in explained))
    # It is no use to bring back a release that has to end.
    if not _cannot_go_on(steps):
        _show_displaced(app, release)
    _show_section("Internal errors", errors)
    if is_brief and open_promotions:
        note_missing_operator(app, root)
        note(f"to see all promotions with all their gates: {app.command(f'why {release} --all')}")
    elif not open_promotions:
        # If there are steps, no advice about the last promotion may compete with them.
        note(_what_to_try(app, release, () if steps else shown))


def _show_standstill(app: App, release: Release, ends: Sequence[NextStep]) -> None:
    """Nobody is asked for a build that nothing wants, but whoever asks why it has stopped wants the step."""
    name = release.metadata.name
    if ends and ends[0].reason != NOT_AUTOMATIC:
        show_steps(name, ends[:1], app.now())
    else:
        output.heading(f"{name} waits for nothing: {next(map(describe_standstill, ends), _where_it_is(release))}")


def _what_to_try(app: App, release: str, last: Sequence[Promotion]) -> str:
    """Suggest a command for a release without an open promotion. ``last`` is its last one, if it has no steps."""
    if failed := next((p for p in last if any(check.state == "Failed" for check in p.status.verification)), None):
        command = app.command(f"verify rerun {failed.metadata.name}")
        return f"if the test was wrong, and no later version has followed, repeat it: {command}"
    command = app.command(f"plan {release} --env ENVIRONMENT")
    return f"{release} has no open promotion; to see what an environment needs: {command}"


def _where_it_is(release: Release) -> str:
    last = max(release.status.environments, key=lambda each: each.deployed_at, default=None)
    if last is not None and last.rolled_back_at is not None:
        return f"it was rolled back in {last.name}"
    running = [(each.deployed_at, each.name) for each in release.status.environments if each.running_since is not None]
    return f"it runs in {max(running)[1]}" if running else "it runs nowhere, and no change asks for it"


def _nearest(promotions: Sequence[Promotion], first: NextStep) -> list[Promotion]:
    """The open promotion that waits for the ``first`` step, and for none of the other promotions."""

    def distance(promotion: Promotion) -> tuple[bool, bool]:
        status = promotion.status
        waits_for_it = any(
            (each.action, each.object, each.who) == (first.action, first.object, first.who)
            for each in status.next_steps or ()
        )
        return not waits_for_it, any(gate.reason == UPSTREAM_NOT_PASSED for gate in status.gates)

    return sorted(promotions, key=distance)[:1]


def _outcomes_around(app: App, promotion: Promotion) -> Outcomes:
    return read_outcomes(app, promotion.application or None)


def _dump(app: App, promotion: Promotion, outcomes: Outcomes) -> dict[str, object]:
    outcome, environment = outcomes.of_promotion(promotion), _environment_of(app, promotion)
    rows = environment.status.health or () if environment is not None else ()
    health = [each.dump() for each in rows if each.promotion_uid == promotion.metadata.uid]
    more = ({"fate": outcome.dump()} if outcome is not None else {}) | ({"health": health} if health else {})
    return promotion_view.dump(promotion) | more


def _failed_migrations(app: App, release: str) -> dict[str, FailedMigration]:
    """Return, by environment, the failed migrations that are about this release."""
    return {
        environment.metadata.name: each
        for environment in readable_objects(app, Environment, app.namespace)
        for each in environment.status.failed_migrations or ()
        if each.release == release
    }


def _dump_migrations(failed: Mapping[str, FailedMigration]) -> dict[str, object]:
    rows = [{"environment": environment, **each.dump()} for environment, each in failed.items()]
    return {"failedMigrations": rows} if rows else {}


def _show_migrations(failed: Mapping[str, FailedMigration]) -> None:
    for environment, each in failed.items():
        output.heading(describe_failure(each, environment))
        for text in way_on(each):
            output.line(text, 2)
        click.echo()


def _health_elsewhere(app: App, release: str, explained: Collection[str]) -> Iterator[str]:
    with suppress(ForbiddenError):
        for environment in list_all(app, Environment, app.namespace):
            own = next((each for each in environment.status.targets if each.release == release), None)
            if own is not None and environment.metadata.name not in explained:
                yield from health_lines(environment, own.digest, own.application)


def _explain(app: App, current: Promotion, root: str, *, everything: bool) -> None:
    """Print one promotion in full: its state, its progress, its logs and metrics, and its closed gates.

    With ``everything``, the open gates, the forecast, and all measurements are printed, too.
    """
    outcomes, zone = _outcomes_around(app, current), zone_of_stack(app, root)
    output.heading(promotion_view.title(current, outcomes.of_promotion(current)))
    gates = promotion_view.gates(current, zone, everything=everything)
    for text in since_then(current, outcomes, zone):
        output.line(text, 2)
    summary = promotion_view.summary(current, _environment_of(app, current))
    for text in (*summary, *describe_tools(current)):
        output.line(text, 2)
    release = readable_release(app, current.spec.release_ref.name)
    for text in route_lines(release, current):
        output.line(text, 2)
    rows = promotion_view.progress(current)
    # Before the start, there is no progress to show.
    if current.status.execution is not None:
        click.echo()
        output.show_table(output.table(promotion_view.PROGRESS_HEADERS, rows))
    for title, lines in promotion_view.logs(current):
        _show_section(title, lines)
    for series in measurements.series_of(current):
        _show_section(f"Metrics: {series.title}", measurements.details(series, zone, last=None if everything else 10))
    # Once a promotion has ended, its gates are only of interest if one of them has denied it.
    is_denied = any(each.gate.outcome is Outcome.DENIED for each in gates)
    if everything or not current.status.has_ended or is_denied:
        _show_gates(
            "Closed when it ended" if current.status.has_ended else "Closed",
            [g for g in gates if g.closed],
            # The steps of an open promotion are printed at the top already.
            with_steps=everything or current.status.has_ended,
        )
    # An outage of the cluster closes many gates for one cause, so they are only listed by name.
    if not everything and (unjudged := promotion_view.waiting_for_cluster(current)):
        _show_section("Checked when the cluster is back", [", ".join(unjudged)])
    if everything:
        title = "Open" if current.status.execution is None else "Open when it started"
        _show_gates(title, [g for g in gates if not g.closed])
        start = current.status.forecast.earliest_start if current.status.forecast else None
        _show_section("Forecast", [f"earliest start: {when(start, zone)}"] if start else [])
    if release is not None:
        _show_path_ahead(current, release)
    # Without an operator, an open promotion would never go on, whatever its gates say.
    if not current.status.has_ended:
        note_missing_operator(app, root)


def _environment_of(app: App, promotion: Promotion) -> Environment | None:
    with suppress(ForbiddenError):
        return get_if_exists(app, Environment, promotion.spec.environment_ref.name)
    return None


def _show_displaced(app: App, name: str) -> None:
    """Where this release has displaced another one, or was displaced itself."""
    if (release := readable_release(app, name)) is None:
        return
    application, displaced = release.spec.application, []
    with suppress(ForbiddenError):
        displaced = read_displaced(app, application)
    own = [each for each in displaced if name in (each.fix.metadata.name, each.release.metadata.name)]
    _show_section("Displaced", map(str, own))
    if any(each.is_due for each in own):
        output.line(f"next: {app.command(f'bring-back {application}')}", 2)


def _show_path_ahead(promotion: Promotion, release: Release) -> None:
    verb = "stop" if any(obstacle.waits for obstacle in release.status.obstacles) else "reject"
    _show_section(f"Later environments will {verb} this release", promotion_view.ahead(promotion, release))


def _show_section(title: str, lines: Iterable[str]) -> None:
    for index, text in enumerate(lines):
        if not index:
            click.echo()
            output.heading(title)
        output.line(text, 2)


def _show_gates(title: str, rows: Sequence[promotion_view.GateView], *, with_steps: bool = False) -> None:
    if rows:
        click.echo()
        output.heading(title)
    for row in rows:
        outcome = row.gate.outcome
        click.echo(f"  {click.style(promotion_view.MARKS[outcome], fg=_COLOURS[outcome])} {one_line(row.text)}")
        if row.next_step and with_steps:
            output.line(f"next: {row.next_step}", 6)
        if row.next_check:
            output.line(f"next check: {row.next_check}", 6)
