"""Finds the side effects of a deployment, a rollback, or a removal, to warn whoever orders or approves it.

For example: "checkout-2.4.0 runs in production and requires ledger >=3.0.0, so going back to 2.9.0 breaks it."
Commands, forms, and changes all take their warnings from here. No gate reads a consequence, and no approval is bound to
one.
"""

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from functools import cached_property
from typing import Protocol

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.consequences import MAX_MESSAGE, Consequence
from lockflight.api.consequences import ConsequenceKind as Kind
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.policy.approvals.coverage import brings
from lockflight.policy.common.commands import removal_words, unhold_environment_command
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.history.way_back import Setting
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.dependents import Dependent, accepts, broken_by
from lockflight.policy.releases.fixes.acceptance import is_stopped_by
from lockflight.policy.releases.fixes.record import losses_shown, would_take_back
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.tightening import hold_in_force
from lockflight.policy.targets.drift.routine import scaled_by_hand_in


class Surroundings(Protocol):
    """Read access to a stack's objects, within the reader's rights. The operator only watches what it asks for."""

    @property
    def stack(self) -> str:
        """The stack's namespace."""

    def environments(self) -> Mapping[str, EffectiveEnvironment]:
        """Return the stack's environments by name."""

    def running(self, environment: str, application: str) -> Sequence[TargetStatus]:
        """What runs of an application there, the latest deployment first. Clusters may differ."""

    def release(self, name: str) -> Release | None:
        """Return the release with that name, of any application."""

    def releases(self, application: str) -> Mapping[str, Release]:
        """Return the application's releases by name."""

    def dependents(self, environment: Environment, application: str) -> Iterable[Dependent]:
        """Return who needs the application there."""

    def outcomes(self, application: str) -> Outcomes:
        """Return how the application's deployments have ended, such as by a rollback."""

    def open_changes(self) -> Iterable[ChangeRequest]:
        """Return the open changes for the stack's releases. Of a bulk change, only this stack's part."""

    def command(self, rest: str) -> str:
        """Return a whole command line for this stack, which ends with ``rest``."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """A deployment, rollback, or removal that somebody is about to ask for, or to approve."""

    action: Action
    release: Release
    """What is deployed, returned to, or removed."""
    environment: str
    is_emergency: bool = False
    incident: str = "INCIDENT"
    uninstalls: bool = False
    """Whether the removal is the rollback of a first deployment."""
    removal: RemovalOptions | None = None
    current_values: bool = False
    earlier_secrets: bool = False
    also_in: Sequence[str] = ()
    """The other environments for which the same action is ordered."""
    goes_beyond: tuple[str, Setting] | None = None
    """The last change, if it only changed that setting and covers restoring it, but this order goes back further."""

    @property
    def application(self) -> str:
        return self.release.spec.application

    @property
    def result(self) -> Release | None:
        """The release that runs afterward; None after a removal."""
        return None if self.action is Action.REMOVE else self.release


def consequences_of(order: Order, around: Surroundings, now: datetime, zone: tzinfo | None) -> list[Consequence]:
    """Return all warnings for the person who gives the order, the gravest first."""
    target = _Target.of(order, around, zone)
    if target is None:
        return []
    if order.removal is not None and order.removal.left_in:
        return list(target.hold())
    own = (target.lost_fixes(), target.values(), target.scaling(), target.stopped_changes(now))
    return [*target.for_approvers(), *target.setbacks(), *(each for found in own for each in found)]


def consequences_for_approvers(order: Order, around: Surroundings) -> list[Consequence]:
    """Return only the warnings that approvers do not already see in the change's history or plan."""
    target = _Target.of(order, around, UTC)
    if target is None:
        return []
    return list(target.hold() if order.removal is not None and order.removal.left_in else target.for_approvers())


def hold_of(effective: EffectiveEnvironment, subject: Release | str) -> Iterator[Consequence]:
    """Yield a warning if the environment is on hold, as a whole or for the application of ``subject``."""
    hold, environment = hold_in_force(effective, subject), effective.environment
    if hold is None or environment is None:
        return
    held = ((hold.baseline and effective.baseline) or environment).metadata
    what = f"{hold.application} is on hold in {effective.name}" if hold.application else f"{effective.name} is on hold"
    message = f"{what} ({hold.reason[:512]}), so this does not start until somebody ends the hold"
    command = unhold_environment_command(held.namespace, held.name, hold.application)
    yield _consequence(Kind.HELD, environment.metadata.namespace, effective.name, message, command)


def left_running(release: Release, environment: str, around: Surroundings) -> Iterator[Consequence]:
    """Yield a warning if the release still runs here, although another production has since rolled it back."""
    name, application = release.metadata.name, release.spec.application
    others = _other_productions(around, environment)
    if not others or not (outcomes := _rollbacks(around.outcomes(application), around.stack, name, others)):
        return
    running = next((each for each in around.running(environment, application) if each.release == name), None)
    if (
        running is not None
        and (outcome := next((f for f in outcomes if f.at >= running.deployed_at), None)) is not None
    ):
        message = (
            f"{name} still runs in {environment}, but no longer in {outcome.environment}. {outcome.explain()[:512]}"
        )
        command = around.command(f"rollback {application} --env {environment} --reason WHY")
        yield _consequence(Kind.STILL_RUNS, around.stack, environment, message, command, name)


def _consequence(
    kind: Kind, stack: str, environment: str, message: str, command: str | None, release: str | None = None
) -> Consequence:
    return Consequence(
        kind=kind, stack=stack, environment=environment, release=release, message=message[:MAX_MESSAGE], command=command
    )


def _other_productions(around: Surroundings, environment: str) -> list[str]:
    """Return the other environments of tier Production; none unless ``environment`` has that tier, too."""
    names = [name for name, each in around.environments().items() if each.spec.tier is Tier.PRODUCTION]
    return sorted(name for name in names if name != environment) if environment in names else []


def _rollbacks(outcomes: Outcomes, stack: str, release: str, environments: Iterable[str]) -> list[Outcome]:
    """Return the release's rollbacks in those environments, by people or by a watch period, if it is still gone."""
    found = (outcomes.of_release(stack, release, name) for name in environments)
    return [each for each in found if each is not None and each.state is State.ROLLED_BACK]


def _is_contained(outcome: Outcome, release: Release, releases: Mapping[str, Release], running: Sequence[str]) -> bool:
    return (
        outcome.is_rolled_back and outcome.release in releases and brings(release, outcome.version, releases, running)
    )


@dataclass(frozen=True)
class _Target:
    """An order in its environment. Each method finds one kind of consequence."""

    order: Order
    around: Surroundings
    effective: EffectiveEnvironment
    environment: Environment
    zone: tzinfo | None

    @classmethod
    def of(cls, order: Order, around: Surroundings, zone: tzinfo | None) -> _Target | None:
        effective = around.environments().get(order.environment)
        if effective is None or effective.environment is None:
            return None
        return cls(order, around, effective, effective.environment, zone)

    @cached_property
    def running(self) -> TargetStatus | None:
        """The deployment that the order replaces. It is read lazily, so that an ordinary change does not watch it."""
        rows, own = (
            self.around.running(self.order.environment, self.order.application),
            self.order.release.metadata.name,
        )
        return next((each for each in rows if each.release != own), next(iter(rows), None))

    def _found(self, kind: Kind, message: str, command: str | None = None, release: str | None = None) -> Consequence:
        return _consequence(kind, self.around.stack, self.order.environment, message, command, release)

    def _same_for(self, application: str, environment: str, left_in: str | None = None) -> str:
        """Return the command that orders the same for another application or environment, or removes a copy."""
        order, incident = self.order, self.order.incident if self.order.is_emergency else None
        if left_in or (order.action is Action.REMOVE and not order.uninstalls):
            options = RemovalOptions(left_in=left_in) if left_in else order.removal
            needs_change = self.around.environments()[environment].spec.change_control is not None
            rest = removal_words(application, environment, options, incident, raises_change=needs_change)
        elif incident is not None:
            rest = f"emergency rollback {application} --env {environment} --incident {shlex.quote(incident)}"
        else:
            rest = f"rollback {application} --env {environment} --reason WHY"
        return self.around.command(rest)

    def _releases_running(self, application: str) -> list[Release]:
        releases, rows = self.around.releases(application), self.around.running(self.order.environment, application)
        return [releases[name] for name in dict.fromkeys(each.release for each in rows) if name in releases]

    def for_approvers(self) -> Iterator[Consequence]:
        finders: tuple[Callable[[], Iterator[Consequence]], ...]
        finders = self.hold, self.broken_dependents, self.requirements, self.other_regions, self.copies
        return (each for find in finders for each in find())

    def hold(self) -> Iterator[Consequence]:
        return hold_of(self.effective, self.order.release)

    def broken_dependents(self) -> Iterator[Consequence]:
        """Warn of running releases that need what is taken away. Gate Requires stops such a deployment."""
        order, name = self.order, self.order.environment
        if order.action is Action.DEPLOY:
            return
        environment = self.environment if order.result else self.environment.for_removal(order.application, None)
        cause = f"going back to {order.release.spec.version}" if order.result else "the uninstall"
        for each in broken_by(order.result, self.around.dependents(environment, order.application)):
            command, release = self._same_for(each.application, name, each.left_in), each.release.metadata.name
            mended, instead = ("removed", "") if each.left_in else ("rolled back", ", or get a release that can")
            effect = f"{cause} breaks it, unless it is {mended} first"
            if not (order.result or order.uninstalls):
                effect = f"it cannot run without it, and has to go first{instead}"
            message = f"{each.describe(name)}, so {effect}"
            yield self._found(Kind.BREAKS_DEPENDENT, message, command, None if each.left_in else release)

    def requirements(self) -> Iterator[Consequence]:
        """Warn of requirements that the release would lack. For a deployment, only of those that were taken back."""
        release, environment, stack = self.order.result, self.order.environment, self.around.stack
        for need in release.spec.requires if release else ():
            running = self._releases_running(need.application)
            if release is None or (running and all(accepts(release, need.application, each) for each in running)):
                continue
            outcomes, releases = self.around.outcomes(need.application), self.around.releases(need.application)
            fitting = [
                outcome
                for outcome in outcomes.of_application(stack, need.application, environment)
                if outcome.release in releases and accepts(release, need.application, releases[outcome.release])
            ]
            text = f"{release.metadata.name} requires {need.application} {need.version}"
            is_rollback = self.order.action is Action.ROLLBACK
            effect = "it may not work" if is_rollback else "it waits until such a version runs there"
            if fitting and (last := fitting[-1]).is_taken_back:
                message = f"{text}, but {last.release} no longer runs in {environment}, so {effect}"
                yield self._found(Kind.LACKS_REQUIREMENT, f"{message}. {last.explain(self.zone)}", None, last.release)
            elif is_rollback:
                versions = ", ".join(each.spec.version for each in running) or "none"
                yield self._found(Kind.LACKS_REQUIREMENT, f"{text}, but {environment} runs {versions}, so {effect}")

    def other_regions(self) -> Iterator[Consequence]:
        """Warn where production keeps the release that a rollback, a removal, or an emergency fix takes away."""
        order = self.order
        if (order.action is Action.DEPLOY and not order.is_emergency) or self.running is None or self._only_values:
            return
        name = self.running.release
        for other in _other_productions(self.around, order.environment):
            rows = self.around.running(other, order.application) if other not in order.also_in else ()
            if all(each.release != name for each in rows):
                continue
            command = self._same_for(order.application, other)
            if order.action is Action.DEPLOY:
                fix = f"{order.release.metadata.name} --env {other} --incident {shlex.quote(order.incident)}"
                command = self.around.command(f"emergency deploy {fix}")
            message = f"{name} goes on running in {other}, unless the same is done there"
            yield _consequence(Kind.KEEPS_RUNNING, self.around.stack, other, message, command, name)

    def copies(self) -> Iterator[Consequence]:
        """Warn of what a move has left in another namespace. A removal's plan and approval cover only one."""
        order, environment = self.order, self.environment
        is_removal = order.action is Action.REMOVE and not order.uninstalls and order.removal is None
        for row in environment.status.left_behind or () if is_removal else ():
            if row.application == order.application:
                left_in = row.namespace if environment.has_moved(row) else None
                command = self._same_for(row.application, order.environment, left_in)
                message = f"{row.release} stays in {row.namespace}, until it is removed afterward"
                yield self._found(Kind.KEEPS_RUNNING, message, command)

    def setbacks(self) -> Iterator[Consequence]:
        """Warn if the release, or one that it contains, was ever taken back here or elsewhere in production."""
        release, order = self.order.result, self.order
        running = [self.running.version] if self.running else []
        if release is None or running == [release.spec.version]:
            return
        name, outcomes = release.metadata.name, self.around.outcomes(order.application)
        releases = self.around.releases(order.application)
        # In test environments, some builds always fail, so what it contains only matters in production.
        is_production = self.effective.spec.tier is Tier.PRODUCTION
        for place in (order.environment, *_other_productions(self.around, order.environment)):
            for outcome in outcomes.setbacks_in(self.around.stack, place):
                story = f"was in {place} before. {outcome.explain(self.zone)}"
                if outcome.release == name:
                    yield self._found(Kind.WAS_TAKEN_BACK, f"{name} {story}", None, name)
                elif is_production and _is_contained(outcome, release, releases, running):
                    message = f"{name} contains {outcome.release}, which {story}"
                    yield self._found(Kind.CONTAINS_ROLLED_BACK, message, None, outcome.release)

    def lost_fixes(self) -> Iterator[Consequence]:
        """Warn of fixes that a rollback undoes. For an emergency, its change names them instead."""
        order, environment = self.order, self.environment
        if order.action is not Action.ROLLBACK or order.is_emergency or self._only_values:
            return
        for loss in losses_shown(order.release, self.around.releases(order.application), environment, environment.spec):
            message = loss.describe(order.release.metadata.name, order.environment)
            yield self._found(Kind.UNDOES_FIX, message, None, loss.fix.release)

    @property
    def _only_values(self) -> bool:
        """Whether the order keeps the running release, so that only its values can change."""
        release, running = self.order.result, self.running
        return release is not None and running is not None and running.shown_release == release.metadata.name

    def values(self) -> Iterator[Consequence]:
        order = self.order
        if order.goes_beyond is not None:
            change, setting = order.goes_beyond
            message = f"change {change} has only changed the {setting}, and undoing that needs no approval"
            command = self.around.command(f"rollback {order.application} --env {order.environment}")
            yield self._found(Kind.GOES_TOO_FAR, message, command)
        if order.action is not Action.ROLLBACK or order.current_values or self._only_values:
            return
        name, is_adopted = order.release.metadata.name, order.release.spec.adopts is not None
        if (values := self.environment.values_returning_with(name)) is None:
            return
        again = f"rollback {order.application} --env {order.environment} --to {name}"
        if order.is_emergency:
            again = f"emergency {again} --incident {shlex.quote(order.incident)}"
        if plain := values.without_secrets():
            message = f"the rollback brings back the earlier values of {plain}"
            keeping = None if is_adopted else self.around.command(f"{again} --current-values")
            yield self._found(
                Kind.VALUES_RETURN, f"{message}, unless it keeps today's" if keeping else message, keeping
            )
        if values.from_secrets and (order.earlier_secrets or is_adopted):
            yield self._found(
                Kind.SECRETS_RETURN, f"the rollback brings back the earlier secret values of {values.secrets}"
            )
        elif values.from_secrets:
            message = (
                f"the rollback keeps the secret values that run now, unless the chart of {name} cannot be used, which "
                f"its status will say; to bring back the earlier ones of {values.secrets}"
            )
            yield self._found(Kind.SECRETS_STAY, message, self.around.command(f"{again} --earlier-secrets"))

    def scaling(self) -> Iterator[Consequence]:
        is_rollback = self.order.action is Action.ROLLBACK
        if is_rollback and (scaled := scaled_by_hand_in(self.environment, self.order.application)):
            message = f"the rollback undoes scaling by hand ({'; '.join(scaled)}): scale again afterward if you need it"
            yield self._found(Kind.UNDOES_SCALING, message)

    def stopped_changes(self, now: datetime) -> Iterator[Consequence]:
        """Warn of open changes that need a further approval once the running release is rolled back."""
        order, running, to, name = self.order, self.running, self.order.result, self.order.environment
        is_rollback = order.action is Action.ROLLBACK or order.uninstalls
        if running is None or not is_rollback or self.effective.spec.tier is not Tier.PRODUCTION:
            return
        history = self.around.outcomes(order.application).history(self.around.stack, order.application, name)
        if (taken_back := would_take_back(history, running, to, now + timedelta(seconds=1))) is None:
            return
        for change in self.around.open_changes():
            release = self.around.release(change.spec.release or "")
            # A release under a new name knows of the old one before the environment does.
            if release is None or order.application not in service_of(self.environment, release).names:
                continue
            is_used = any(each.environment == name and each.finished for each in change.status.used_by)
            is_here = not {name, f"{self.around.stack}/{name}"}.isdisjoint(change.spec.environments)
            if is_here and not is_used and is_stopped_by(taken_back, release, change):
                message = (
                    f"after this rollback, {release.metadata.name} waits until one approver accepts its change "
                    f"{change.metadata.name} anew, so that {taken_back.subject} does not come back unseen"
                )
                yield self._found(Kind.STOPS_CHANGE, message, None, release.metadata.name)
