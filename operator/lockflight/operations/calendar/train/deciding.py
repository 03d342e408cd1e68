"""Lists what ``train sign-off`` and ``train review`` would do for each release on a train.

Each ``Item`` (see ``listing.py``) has the action that records the decision, or says why that is not possible.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from lockflight.api.change_records import ReviewOutcome
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION
from lockflight.api.promotion import Phase, Promotion
from lockflight.insight.promotions.headline import not_yet
from lockflight.operations.approvals.decisions import Assessment, Decider, Vote, require_valid
from lockflight.operations.approvals.subjects import (
    APPROVED,
    REJECTED,
    REVIEW,
    SIGN_OFFS,
    foreseen_refusal,
    offered_outcomes,
    review_warning,
)
from lockflight.operations.calendar.train.deploying import on_board, rollback_under_way, withdrawal_in
from lockflight.operations.calendar.train.listing import Answers, Item, Member, Train
from lockflight.operations.calendar.train.topics import health_topics, topics_of
from lockflight.operations.common.errors import CliError, InputError, UnreachableError
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.plans.model import short_digest
from lockflight.policy.promotions.replaced_results import describe_replacement
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.releases.routes.status import route_warnings


def _deciders(train: Train) -> dict[str, Decider]:
    """Return a ``Decider`` for each stack, which remembers the person's rights there."""
    return {stack: Decider(app) for stack, app in {each.app.namespace: each.app for each in train.members}.items()}


def to_sign_off(train: Train, answers: Answers) -> Iterator[Item]:
    """The deployments that wait for a sign-off, and those that the person has signed off."""
    deciders = _deciders(train)
    for member in on_board(train):
        decider = deciders[member.app.namespace]
        for promotion in member.promotions:
            name, status = promotion.metadata.name, promotion.status
            if answers.get("env") not in (None, "", promotion.spec.environment_ref.name):
                continue
            item = member.item("", name, ("sign-off", member.app.namespace, name))
            has_decided = any(each.by == decider.name for each in status.sign_offs)
            if status.phase is Phase.AWAITING_SIGN_OFF or (status.phase is Phase.SUCCEEDED and has_decided):
                try:
                    yield _sign_off(member, promotion, item, decider, answers.get("role", ""))
                except UnreachableError:
                    raise
                except (CliError, InputError) as error:
                    yield replace(item, text=error.message)


def _sign_off(member: Member, promotion: Promotion, item: Item, decider: Decider, role: str) -> Item:
    """Return the item that signs off a promotion. Raises CliError and InputError if that would not count."""
    to_decide = decider.to_decide(promotion, SIGN_OFFS, member.release)
    own, environment = to_decide.own_decision(decider.name), promotion.spec.environment_ref.name
    if own is not None and own.choice == APPROVED:
        return replace(item, text=f"you have signed off as {own.role}", is_done=True)
    if promotion.status.phase is Phase.SUCCEEDED:
        if withdrawal_in(member, environment) is not None:
            again = member.app.command(f"promote {member.name} --env {environment}")
            return replace(item, text=f"its sign-off was withdrawn, so it has to pass again: {again}", is_done=True)
        text = "you have rejected it" if own is not None and own.choice == REJECTED else "others have signed off"
        return replace(item, text=text, is_done=True)
    vote, digest = decider.check(to_decide, Vote(APPROVED, role)), to_decide.digest or ""
    if refusal := foreseen_refusal(to_decide, decider.name):
        raise CliError(refusal)

    def act(answers: Answers, _chosen: Sequence[Item]) -> str:
        commented = replace(vote, comment=answers.get("comment", ""))
        require_valid(commented.errors)
        current = decider.read(PROMOTION, item.name, SIGN_OFFS)
        decider.check(current, commented)
        decider.record(current, promotion.metadata.generation, commented.fields(digest))
        return f"signed off as {vote.role}, plan {short_digest(digest)[:12]}"

    checks = ", ".join(f"{each.name} {each.outcome.lower()}" for each in promotion.status.verification)
    text = f"sign off in {environment} as {vote.role}" + (f" ({checks})" if checks else "")
    basis = (promotion.metadata.uid, promotion.metadata.generation, digest)
    return replace(
        item, text=text, act=act, topics=tuple(dict.fromkeys(_sign_off_topics(member, promotion))), basis=basis
    )


def _sign_off_topics(member: Member, promotion: Promotion) -> Iterator[str]:
    yield from topics_of(member)
    if member.passenger.replaces:
        yield f"is late, in place of {member.passenger.replaces}"
    yield from route_warnings(member.release, promotion)
    yield from health_topics(member, [promotion.spec.environment_ref.name])
    yield from map(describe_replacement, replaced_failures(member.release, (promotion,)))
    yield from (f"{each.by} ({each.role}) said not yet: {each.comment}" for each in not_yet(promotion))


def to_review(train: Train, answers: Answers) -> Iterator[Item]:
    """The changes under which the train's releases were deployed."""
    deciders = _deciders(train)
    for member in on_board(train):
        for change in (each for each in member.changes if each.status.used_by):
            item = member.item("", change.metadata.name, ("changes", member.app.namespace, change.metadata.name))
            try:
                yield _review(member, change, item, deciders[member.app.namespace], answers.get("role", ""))
            except UnreachableError:
                raise
            except (CliError, InputError) as error:
                yield replace(item, text=error.message)


def _review(member: Member, change: ChangeRequest, item: Item, decider: Decider, role: str) -> Item:
    """Return the item that reviews a change. Raises CliError and InputError if that would not count."""
    if change.status.phase is ChangePhase.CLOSED:
        return replace(item, text=f"is closed as {change.status.outcome}", is_done=True)
    to_decide, passenger = decider.to_decide(change, REVIEW, member.release), member.passenger
    outdated = max(use.earlier_reviews or 0 for use in change.status.used_by)
    if (index := to_decide.last_index(decider.name)) is not None and index >= outdated:
        return replace(item, text="you have reviewed it", is_done=True)
    outcome = offered_outcomes(change, [passenger.outcome] if passenger.outcome else [])[0]
    role = decider.check(to_decide, Vote(APPROVED, role)).role
    if refusal := foreseen_refusal(to_decide, decider.name):
        raise CliError(refusal)

    def act(answers: Answers, _chosen: Sequence[Item]) -> str:
        current = decider.read(CHANGE_REQUEST, item.name, REVIEW)
        assessment = decider.check_review(current, Assessment(outcome, answers["summary"], role))
        decider.record(current, change.metadata.generation, assessment.fields())
        return f"reviewed as {role}: {outcome}"

    topics = [outcome.explain(member.view.zone) for outcome in passenger.earlier]
    topics += health_topics(member, change.spec.environments)
    if passenger.replaces:
        topics.append(f"was late, in place of {passenger.replaces}")
    if outcome is not ReviewOutcome.SUCCESSFUL:
        topics.append(passenger.why or "it did not go as planned")
    for rollback in filter(None, (rollback_under_way(member, each) for each in change.spec.environments)):
        topics.append(f"promotion {rollback.metadata.name} is to roll it back, which a closed change no longer covers")
    topics += (each.message for each in change.status.consequences or ())
    if debts := open_debts(change):
        topics.append(f"still owes {', '.join(dict.fromkeys(each.gate for each in debts))}")
    basis = (change.metadata.uid, change.metadata.generation, len(change.status.used_by))
    warnings = tuple(filter(None, [review_warning(change, decider.name)]))
    text = f"review as {role}: {outcome}"
    return replace(item, text=text, act=act, topics=tuple(topics), warnings=warnings, basis=basis)
