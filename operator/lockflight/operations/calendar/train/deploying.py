"""Lists what it would take to promote the releases on a train, to raise their changes, or to roll them back.

Each ``Item`` (see ``listing.py``) has the action for one release, or says why there is none. A "group" is releases
whose changes list each other in ``spec.together``, so that none starts until all may.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.consequences import Consequence, ConsequenceKind
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.insight.calendar.train import Standing
from lockflight.operations.calendar.train.holding import not_live
from lockflight.operations.calendar.train.listing import Answers, Item, Member, Train
from lockflight.operations.calendar.train.topics import topics_of
from lockflight.operations.changes import raising as changes
from lockflight.operations.changes.consequences import consequences_in
from lockflight.operations.common.errors import CliError, InputError, NotFoundError, UnreachableError
from lockflight.operations.common.objects import KeptLists, create, get, listing_once
from lockflight.operations.promotions import rollbacks
from lockflight.operations.promotions.promoting import ensure_promotion, requires_change
from lockflight.operations.promotions.repeated_rollbacks import describe_order, rolled_back_already
from lockflight.operations.promotions.rollback_changes import (
    RollbackRequest,
    ensure_change,
)
from lockflight.operations.promotions.running import runs_there
from lockflight.policy.promotions.rollback_order import GoingBack, all_ahead_of
from lockflight.policy.releases.groups import can_wait_for_others, group_of
from lockflight.policy.targets.absence import left_since

_STOPPED = (Phase.ABORTED, Phase.REJECTED, Phase.FAILED, Phase.ROLLED_BACK, Phase.EXPIRED)
_OFF = (Standing.MISSED, Standing.DROPPED)


def on_board(train: Train) -> Iterator[Member]:
    """The releases that have neither missed the train nor been dropped from it."""
    return (each for each in train.members if each.passenger.standing not in _OFF)


def to_promote(train: Train, answers: Answers) -> Iterator[Item]:
    """Return an item for each release whose stack has the environment. Raises NotFoundError if none has."""
    environment, members = answers["env"], list(on_board(train))
    names = dict.fromkeys(name for each in members for name in each.objects.effective_environments)
    if members and environment not in names:
        msg = f"no stack on this train has an environment {environment}: they have {', '.join(names)}"
        raise NotFoundError(msg)
    # Each promotion changes what the next one finds, but not the rules.
    rules = KeptLists(renewed=(Promotion, Release, ChangeRequest))
    concerned = (each for each in members if environment in each.objects.effective_environments)
    return (_promotion(each, environment, rules) for each in concerned)


def _promotion(member: Member, environment: str, rules: KeptLists) -> Item:
    there = [each for each in member.promotions if each.spec.environment_ref.name == environment]
    under_way = next((each for each in there if not each.status.has_ended and not each.spec.abort), None)
    gives_way = under_way is not None and any(each.reason in reasons.GIVES_WAY for each in under_way.status.gates)
    if under_way and not gives_way:
        return replace(member.item(f"promotion {under_way.metadata.name} exists"), is_done=True)
    withdrawal = withdrawal_in(member, environment)
    has_succeeded = bool(there) and there[-1].status.phase is Phase.SUCCEEDED and withdrawal is None
    if has_succeeded or any(each.name == environment and each.signed for each in member.release.status.environments):
        outcome = member.passenger.outcome
        if outcome is not None and outcome.is_taken_back and outcome.environment == environment:
            return member.item(outcome.explain(member.view.zone))
        return replace(member.item(f"has passed {environment}"), is_done=True)
    if why := _why_retired(member, environment):
        return member.item(why)
    topics = [*topics_of(member), *(["cuts short the test of another release"] if gives_way else ())]
    if there and (last := there[-1]).status.phase in _STOPPED:
        topics.append(f"promotion {last.metadata.name} has ended as {last.status.phase}")
    if withdrawal is not None:
        topics.append(f"its sign-off was withdrawn: {withdrawal}")

    def act(_answers: Answers, _chosen: Sequence[Item]) -> str:
        with listing_once(rules):
            promotion, result = ensure_promotion(member.app, member.name, environment, None, Action.DEPLOY)
        return f"promotion {promotion['metadata']['name']} {result}"

    basis = (member.release.metadata.uid, member.release.status.digest)
    item = member.item(f"promote to {environment}")
    return replace(item, act=act, topics=tuple(topics), basis=basis, promotes_to=environment)


def withdrawal_in(member: Member, environment: str) -> str | None:
    """Who has withdrawn a sign-off, if the release has to pass that environment again because of that."""
    return next((each.withdrawn for each in member.release.status.environments if each.name == environment), None)


def _why_retired(member: Member, environment: str) -> str | None:
    """Why the train leaves out a release whose service has left that environment, or all of production, since."""

    def left(name: str) -> str | None:
        return left_since(member.release, _environment(member, name))

    departures = [left(name) for name in member.production]
    departure = left(environment) or (departures[0] if departures and all(departures) else None)
    # A removal ends the earlier changes, so somebody has asked for an open one since.
    if departure is None or any(each.is_open and environment in each.spec.environments for each in member.changes):
        return None
    command = member.app.command(f"plan {member.name} --env {environment}")
    return f"{departure}, after {member.name} was created: to bring it back, see {command}"


def to_raise(train: Train, answers: Answers) -> Iterator[Item]:
    """Yield an item that raises a change for each release and each production environment."""
    members = list(on_board(train))
    for member in members:
        others = [each.name for each in members if each.app.namespace == member.app.namespace and each is not member]
        for environment in member.production:
            yield _change(member, environment, others if answers.get("together") else ())


def _outside_of_group(member: Member, change: ChangeRequest, environment: str, others: Sequence[str]) -> str:
    """Return a hint to append if an existing change is in no group, but should be in one with ``others``."""
    is_listed = change.spec.together or any(
        member.name in (each.spec.together or ()) for each in _raised_together(member, environment)
    )
    if not others or is_listed or change.status.used_by or not can_wait_for_others(change):
        return ""
    options = " ".join(f"--together {name}" for name in others)
    command = member.app.command(f"change edit {change.metadata.name} {options}")
    return f", which is in no group: to add it, run {command}"


def _change(member: Member, environment: str, others: Sequence[str]) -> Item:
    app, name = member.app, f"{member.name}-{environment}"
    for change in (each for each in member.changes if environment in each.spec.environments):
        if change.status.used_by or change.is_open:
            page = ("changes", app.namespace, change.metadata.name)
            text = f"has change {change.metadata.name}{_outside_of_group(member, change, environment, others)}"
            return replace(member.item(text, name, page), is_done=True)
    for bulk in (each for each in member.release.status.bulk_changes or () if environment in each.environments):
        return replace(member.item(f"has bulk change {bulk.name}", name), is_done=True)
    if why := _why_retired(member, environment):
        return member.item(why, name)
    target = _environment(member, environment)
    drafted = changes.possible_draft(app, member.release, target)
    if "rollbackPlan" not in drafted:
        options = "--assessment RISK --security-impact IMPACT --strategy STRATEGY --step STEP"
        command = app.command(f"change new --release {member.name} --env {environment} {options}")
        return member.item(f"Helm cannot roll it back, so its change needs a rollback plan: {command}", name)

    def act(answers: Answers, chosen: Sequence[Item]) -> str:
        group = _group(member, environment, chosen) if answers.get("together") else None
        statements = {
            "reason": f"{member.name} goes to {environment} with train {member.view.train.name}.",
            "risk": {"assessment": answers["assessment"]},
            "impact": {"security": answers["security-impact"]},
            "together": group,
        }
        spec, called = changes.completed(drafted, statements), changes.default_name(app, member.name, environment)
        changes.check_fit(app, spec, called)
        create(app, ChangeRequest, called, spec.dump())
        if not group:
            return f"change {called} raised"
        _extend_lists(member, environment, group)
        others = ", ".join(each for each in group if each != member.name)
        return f"change {called} raised" + (f", together with {others}" if others else "")

    text = f"raise a normal change for {environment}, with rollback plan {drafted['rollbackPlan']['strategy']}"
    if earlier := sorted(each.spec.release for each in _raised_together(member, environment)):
        text += f"; if they belong together, it joins {', '.join(earlier)}"
    topics = (*topics_of(member), *(["cannot be rolled back"] if member.release.spec.irreversible() else ()))
    basis = (member.release.metadata.uid, member.release.status.digest, drafted)
    return replace(member.item(text, name), act=act, topics=topics, basis=basis)


def _group(member: Member, environment: str, chosen: Sequence[Item]) -> list[str]:
    """The chosen releases of its stack, and those on the train that an earlier run has raised together.

    A release that is alone lists itself, so that a later run finds it.
    """
    earlier = _raised_together(member, environment)
    names = [each.release for each in chosen if each.stack == member.app.namespace]
    return sorted(group_of([member.name], [*names, *(each.spec.release for each in earlier)], earlier))


def _raised_together(member: Member, environment: str) -> list[ChangeRequest]:
    """The open changes that have a group, of the other releases that its stack has on the train."""
    stack = member.app.namespace
    aboard = {each.release for each in member.view.passengers if each.stack == stack and each.standing not in _OFF}
    of_stack = (each for each in member.objects.store.list(ChangeRequest, stack) if each.spec.release in aboard)
    return [each for each in of_stack if each.spec.together and each.is_open and environment in each.spec.environments]


def _extend_lists(member: Member, environment: str, group: Sequence[str]) -> None:
    """Write the whole group into the earlier changes, except approved ones, whose approvals an edit would void."""
    for shown in _raised_together(member, environment):
        current = get(member.app, ChangeRequest, shown.metadata.name)
        if current.is_open and not current.status.approvals and not set(group) <= set(current.spec.together or ()):
            changes.edit_change(member.app, current, {"together": list(group)})


def _environment(member: Member, name: str) -> Environment:
    return member.objects.store.get(Environment, member.app.namespace, name) or get(member.app, Environment, name)


def to_roll_back(train: Train, _answers: Answers) -> Iterator[Item]:
    """What the train has brought to production, in the order in which the operator rolls it back."""
    deployed = [
        (promotion.status.execution.started_at, member, promotion.spec.environment_ref.name)
        for member in on_board(train)
        for promotion in member.promotions
        if promotion.status.execution is not None and promotion.spec.environment_ref.name in member.production
    ]
    # A deployment record outlasts its promotion.
    deployed += [
        (deployment_record.promoted_at, member, deployment_record.name)
        for member in on_board(train)
        for deployment_record in member.release.status.environments
        if deployment_record.name in member.production
    ]
    deployed.sort(key=lambda each: each[0], reverse=True)
    targets = {(member.app.namespace, member.name, environment): member for _, member, environment in deployed}
    items, ways = list[tuple[Item, tuple[str, str]]](), defaultdict[tuple[str, str], dict[str, GoingBack]](dict)
    listed = {key: _way_back(member, key[2]) for key, member in targets.items()}
    along = {key for key, found in listed.items() if not isinstance(found, Item)}
    still_coming = tuple(_still_coming(train))
    for (stack, name, environment), found in listed.items():
        member = targets[stack, name, environment]
        if isinstance(found, Item):
            items.append((found, (stack, environment)))
            continue
        item = _rollback(member, environment, *found, along)
        items.append((replace(item, warnings=(*item.warnings, *still_coming)), (stack, environment)))
        ways[stack, environment][name] = GoingBack(
            member.release, found[1].order(_environment(member, environment)).result
        )

    def turn(entry: tuple[Item, tuple[str, str]]) -> int:
        there = ways[entry[1]]
        way = there.get(entry[0].release)
        return len(all_ahead_of(way, list(there.values()))) if way else 1

    # The operator only knows of a rollback once it exists, so those that go first are created first.
    return (item for item, _ in sorted(items, key=turn))


def _still_coming(train: Train) -> Iterator[str]:
    """A warning if releases of the train have not started, and nothing holds them."""
    free = [each for each in not_live(train) if not each.passenger.stops and each.release.hold is None]
    if not free:
        return
    first, has_other_stacks = free[0], any(each.app.namespace != free[0].app.namespace for each in free)
    names = f"{first.name} and {len(free) - 1} more" if free[1:] else first.name
    hold = first.app.command(f"train hold{' -A' * has_other_stacks} --train {first.view.train.name} --reason WHY")
    yield f"{names} may still start with this train: to stop that, run {hold}"


def _way_back(member: Member, environment: str) -> tuple[TargetStatus, rollbacks.Retreat] | Item:
    """What runs and how it goes back, or else the item that says why it does not. Raises UnreachableError."""
    app, application = member.app, member.release.spec.application
    item = partial(member.item, name=f"{member.name}-{environment}")
    try:
        target = _environment(member, environment)
        under_way = rollback_under_way(member, environment)
        earlier = describe_order(app, target, application, under_way) if under_way else None
        earlier = earlier or rolled_back_already(app, target, application)
        if earlier is not None and (under_way or earlier.undone == member.name):
            text = "; ".join(filter(None, (earlier.describe(member.view.zone), earlier.way_further(app))))
            return replace(item(text), is_done=not earlier.has_failed)
        if member.passenger.standing in (Standing.ROLLED_BACK, Standing.REMOVED, Standing.HANDED_OVER):
            return replace(item(member.passenger.why), is_done=True)
        if member.passenger.standing is Standing.DEPLOYING:
            command = app.command(f"abort {member.promotions[-1].metadata.name}")
            return item(f"it is being deployed: to stop that and undo it, run {command}")
        running = runs_there(app, target, application)
        if not running.runs(application, member.release.spec.version):
            return replace(item(f"{environment} runs {running.shown_release}"), is_done=member.passenger.has_failed)
        return running, rollbacks.choose_retreat(app, target, running)
    except UnreachableError:
        raise
    except CliError as error:
        return item(error.message)


def _rollback(
    member: Member,
    environment: str,
    running: TargetStatus,
    retreat: rollbacks.Retreat,
    along: Collection[tuple[str, str, str]],
) -> Item:
    """Return the item for one rollback. ``along`` has the stack, release, and environment of each one on the list."""
    app, application, target = member.app, member.release.spec.application, _environment(member, environment)
    release, change = retreat.release, retreat.change
    needs_change = change is None and requires_change(target)

    def act(answers: Answers, _chosen: Sequence[Item]) -> str:
        by_now = runs_there(app, get(app, Environment, environment), application)
        if not by_now.runs(application, member.release.spec.version):
            msg = f"{environment} runs another release by now: look again"
            raise CliError(msg)
        if needs_change and not answers.get("assessment"):
            msg = "its rollback needs a change of its own, and that needs a risk assessment"
            raise InputError(msg, field="assessment")
        reason = answers["reason"]
        request = RollbackRequest(retreat.action, release, target, reason, answers.get("assessment"))
        name = change or ensure_change(app, request)[0]
        promotion, result = ensure_promotion(app, release.metadata.name, environment, name, retreat.action, reason)
        waits = f"; it waits for the approval of change {name}" if needs_change else ""
        return f"promotion {promotion['metadata']['name']} {result}{waits}"

    text = f"roll {environment} back {retreat.describe(target, running)}"
    text += f", under change {change}" if change else ""
    topics = ("no change covers its rollback anymore, so a new one has to be approved",) if needs_change else ()
    consequences = consequences_in(app, member.objects, retreat.order(target), member.view.zone)

    def warning(each: Consequence) -> str:
        is_of_other = each.kind in (ConsequenceKind.BREAKS_DEPENDENT, ConsequenceKind.KEEPS_RUNNING)
        if is_of_other and (each.stack, each.release, each.environment) in along:
            return f"{each.message}: that is on this list"
        return str(each)

    # Consequences are warnings, not topics: a topic would deselect the item, and a script would skip the rollback.
    of_values = (ConsequenceKind.VALUES_RETURN, ConsequenceKind.SECRETS_RETURN)
    values = (each.message for each in consequences if each.kind in of_values)
    return replace(
        member.item(text, f"{member.name}-{environment}"),
        act=act,
        topics=topics,
        warnings=tuple(map(warning, consequences)),
        basis=(running.promotion_uid, release.metadata.uid, *values),
        rights=(("create", CHANGE_REQUEST.plural),) if needs_change else (),
        promotes_to=environment,
    )


def rollback_under_way(member: Member, environment: str) -> Promotion | None:
    """The promotion that waits to take its application back in that environment, or does so."""
    store, stack = member.objects.store, member.app.namespace
    own_changes = {each.status.change for each in member.promotions if each.status.change}
    for promotion in store.list(Promotion, stack):
        spec, release = promotion.spec, store.get(Release, stack, promotion.spec.release_ref.name)
        is_uninstall = spec.action is Action.REMOVE and promotion.change_name in own_changes
        is_wanted = (
            (spec.action is Action.ROLLBACK or is_uninstall) and not promotion.status.has_ended and not spec.abort
        )
        is_its = release is not None and release.spec.application == member.release.spec.application
        if is_wanted and is_its and spec.environment_ref.name == environment:
            return promotion
    return None
