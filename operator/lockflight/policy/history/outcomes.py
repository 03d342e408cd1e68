"""Tells pages, commands, and reports what became of each deployment among the objects that they have read.

It groups the objects by target, and builds a ``History`` for each. A "setback" is a rollback, back-out, or removal.
"""

from collections import defaultdict
from collections.abc import Iterable
from copy import copy
from typing import Self

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.history.history import History
from lockflight.policy.history.order import in_start_order
from lockflight.policy.history.outcome import Outcome, State

type _Target = tuple[str, str, str]
"""Stack, application, and environment."""


class Outcomes:
    """What became of the deployments among some objects, which may be of several stacks. Other kinds are ignored.

    Promotions are enough. Releases add the versions. Releases and Environments add the deployments whose promotions
    were deleted. ChangeRequests add the reasons for rollbacks that had a change of their own.
    """

    def __init__(self, objects: Iterable[object] = ()) -> None:
        self._releases = defaultdict[tuple[str, str], dict[str, Release]](dict)
        """By stack and application, and then by name."""
        self._applications: dict[tuple[str, str], str] = {}
        """By stack and release."""
        self._environments: dict[tuple[str, str], Environment] = {}
        self._changes: dict[tuple[str, str], ChangeRequest] = {}
        promotions: dict[tuple[str, str], Promotion] = {}
        for each in objects:
            if isinstance(each, Promotion):
                promotions[each.metadata.namespace, each.metadata.name] = each
            elif isinstance(each, Release):
                self._releases[each.metadata.namespace, each.spec.application][each.metadata.name] = each
                self._applications[each.metadata.namespace, each.metadata.name] = each.spec.application
            elif isinstance(each, Environment):
                self._environments[each.metadata.namespace, each.metadata.name] = each
            elif isinstance(each, ChangeRequest):
                self._changes[each.metadata.namespace, each.metadata.name] = each
        self._by_uid = {each.metadata.uid: each for each in promotions.values()}
        self._promotions = defaultdict[_Target, list[Promotion]](list)
        for (stack, _), promotion in promotions.items():
            if promotion.status.execution is not None and not promotion.spec.left_in:
                self._applications.setdefault((stack, promotion.spec.release_ref.name), promotion.application)
                self._promotions[self._target(promotion)].append(promotion)
        self._histories: dict[_Target, History] = {}

    def with_release(self, release: Release) -> Self:
        """Return a copy that knows this release in full, if it was first given without its deployment records."""
        key, name = (release.metadata.namespace, release.spec.application), release.metadata.name
        ended = (each for each in release.status.environments if each.replaced_at or each.rolled_back_at)
        if self._releases[key].get(name) is release or all(each.promotion_uid in self._by_uid for each in ended):
            return self
        more = copy(self)
        more._releases, more._histories = copy(self._releases), {}  # noqa: SLF001
        more._releases[key] = self._releases[key] | {name: release}  # noqa: SLF001
        return more

    def history(self, stack: str, application: str, environment: str) -> History:
        """The history of one target."""
        target = stack, application, environment
        if target not in self._histories:
            promotions = self._promotions.get(target, ())
            names = filter(None, (each.status.change for each in promotions))
            self._histories[target] = History(
                self._environments.get((stack, environment), environment),
                promotions,
                self._releases.get((stack, application), {}),
                changes={name: change for name in names if (change := self._change(stack, name))},
                application=application,
            )
        return self._histories[target]

    def _change(self, stack: str, name: str) -> ChangeRequest | None:
        """Return the change that a promotion names. A bulk change is named as ``namespace/name``."""
        namespace, _, name = name.rpartition("/")
        return self._changes.get((namespace or stack, name))

    def _target(self, promotion: Promotion) -> _Target:
        stack, spec = promotion.metadata.namespace, promotion.spec
        application = self._applications.get((stack, spec.release_ref.name)) or promotion.application
        return stack, application, spec.environment_ref.name

    def of_application(self, stack: str, application: str, environment: str) -> tuple[Outcome, ...]:
        """The outcome of each deployment of the application to the environment, the earliest first."""
        return self.history(stack, application, environment).outcomes

    def _of_each(self, stack: str, release: str, environment: str) -> Iterable[Outcome]:
        history = self.history(stack, self._applications.get((stack, release), ""), environment)
        return history.outcomes_by_release.get(release, ())

    def of_release(self, stack: str, release: str, environment: str) -> Outcome | None:
        """How the release stands in the environment now; None if no deployment there is known."""
        latest_first = reversed([*self._of_each(stack, release, environment)])
        return max(latest_first, key=lambda each: (each.runs, each.at), default=None)

    def of_promotion(self, promotion: Promotion) -> Outcome | None:
        """What became of what a promotion brought; None if it has brought nothing."""
        return self.history(*self._target(promotion)).outcomes_by_uid.get(promotion.metadata.uid)

    def of_change(self, change: ChangeRequest) -> tuple[Outcome, ...]:
        """Return the outcomes of the change's deployments, the earliest first, without its own rollbacks."""
        used = filter(None, map(self._by_uid.get, {use.promotion_uid for use in change.status.used_by}))
        brought = filter(None, map(self.of_promotion, in_start_order(used)))
        return tuple(each for each in brought if not (each.deployment and each.deployment.is_covered))

    def undone_by(self, promotion: Promotion) -> tuple[Outcome, ...]:
        """See ``History.undone_by``."""
        return self.history(*self._target(promotion)).undone_by(promotion)

    def setbacks(self, stack: str, release: str, environment: str) -> tuple[Outcome, ...]:
        """Each time that the release was rolled back or removed there, even if it runs again. The earliest first."""
        return tuple(_setbacks(self._of_each(stack, release, environment)))

    def setbacks_in(self, stack: str, environment: str) -> list[Outcome]:
        """Like ``setbacks``, for all releases in the environment."""
        applications = sorted({name for (namespace, _), name in self._applications.items() if namespace == stack})
        return _setbacks(each for name in applications for each in self.of_application(stack, name, environment))

    def places_with_setbacks(self, stack: str) -> list[tuple[str, str]]:
        """Application and environment of each rollback or removal that was started in a stack."""
        return sorted(
            (application, environment)
            for (namespace, application, environment), promotions in self._promotions.items()
            if namespace == stack and any(each.spec.action is not Action.DEPLOY for each in promotions)
        )

    def last_setback(self, stack: str, application: str, environment: str) -> Outcome | None:
        """The release that was last rolled back or removed on request, unless another deployment has come since."""
        for each in reversed(self.of_application(stack, application, environment)):
            if each.state.is_on_request:
                return each
            was_deployed = each.promotion is not None and each.promotion.spec.action is Action.DEPLOY
            has_stayed = each.state is not State.BACKED_OUT or each.runs
            if has_stayed and (was_deployed or each.state is State.REPLACED):
                return None
        return None


def _setbacks(outcomes: Iterable[Outcome]) -> list[Outcome]:
    """Return the outcomes that were taken back. One rollback past several deployments of a release counts once."""
    once = {(each.release, each.cause and each.cause.uid): each for each in outcomes if each.is_taken_back}
    return sorted(once.values(), key=lambda each: (each.at, each.release))
