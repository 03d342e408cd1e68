"""Defines the question that the gates answer: may this release be deployed, rolled back to, or removed here?

A promotion asks it for real. A change, a forecast, or a command asks it in advance, without a promotion.
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Final, Self

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.next_steps import StepObject
from lockflight.api.promotion import Action, ChangeRef, Promotion, PromotionStatus
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions

_NOTHING_YET: Final = PromotionStatus.model_construct()


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """One release, one environment, and an action."""

    stack: str
    release: str
    environment: str
    action: Action = Action.DEPLOY
    removal: RemovalOptions | None = None
    change: ChangeRef | None = None
    """The change that it names. Without one, the gates look for one."""
    promotion: Promotion | None = None
    """The promotion that asks. None if a change, a forecast, or a command asks in advance."""
    previewed_at: datetime | None = None
    """In a forecast or a command: people are shown what a promotion would meet if they created it at this time."""

    @classmethod
    def of(cls, promotion: Promotion) -> Self:
        """Return the request of a promotion."""
        spec = promotion.spec
        return cls(
            stack=promotion.metadata.namespace,
            release=spec.release_ref.name,
            environment=spec.environment_ref.name,
            action=spec.action,
            removal=spec.removal,
            change=spec.change_request_ref,
            promotion=promotion,
        )

    @classmethod
    def ahead(cls, release: Release, environment: str) -> Self:
        """Return the request to deploy a release, which nobody has made yet."""
        return cls(stack=release.metadata.namespace, release=release.metadata.name, environment=environment)

    @classmethod
    def under(cls, change: ChangeRequest, release: str, environment: str) -> Self:
        """Return the request that a change makes for one of its environments."""
        return cls(
            stack=change.metadata.namespace,
            release=release,
            environment=environment,
            action=Action.REMOVE if change.spec.removes else Action.DEPLOY,
            removal=change.spec.removal,
            change=ChangeRef(name=change.metadata.name),
        )

    @property
    def subject(self) -> StepObject:
        """The object that waits for the answer: the promotion or, until there is one, the release."""
        if self.promotion is None:
            return StepObject.model_construct(kind="Release", namespace=self.stack, name=self.release)
        return StepObject.model_construct(kind="Promotion", namespace=self.stack, name=self.promotion.metadata.name)

    @property
    def actual_promotion(self) -> Promotion:
        """The promotion, for code that never runs without one. No gate may rely on that."""
        if self.promotion is None:
            msg = f"no promotion asks for {self.release} in {self.environment}"
            raise LookupError(msg)
        return self.promotion

    @property
    def name(self) -> str:
        """The promotion's name or, until there is one, the name that it would get."""
        return self.promotion.metadata.name if self.promotion else f"{self.release}-{self.environment}"

    @property
    def own_uids(self) -> frozenset[str]:
        """The UID of the promotion, if there is one. A set, because many records lack a UID, too."""
        return frozenset((self.promotion.metadata.uid,) if self.promotion else ())

    @property
    def created_at(self) -> datetime | None:
        """When it was asked for. None if the operator asks in advance, which has no place in any queue."""
        return self.promotion.metadata.creation_timestamp if self.promotion else self.previewed_at

    @property
    def status(self) -> PromotionStatus:
        """The promotion's status; empty until there is one."""
        return self.promotion.status if self.promotion else _NOTHING_YET

    @property
    def has_begun(self) -> bool:
        """Whether its promotion has begun to change the target, in any cluster."""
        return self.status.execution is not None

    @property
    def rolls_back(self) -> bool:
        """Whether it is a rollback, or a removal that has started as the rollback of a first deployment."""
        return self.action is Action.ROLLBACK or (self.promotion is not None and self.promotion.rolls_back)

    @property
    def current_values(self) -> bool:
        """Whether it is a rollback with the environment's values of today."""
        return self.promotion is not None and bool(self.promotion.spec.current_values)

    @property
    def only_follows(self) -> bool:
        """Whether nobody has asked for it, except by raising a change."""
        return self.promotion is not None and self.promotion.spec.only_follows

    @property
    def hands_over(self) -> bool:
        """Whether it is a removal that keeps everything running."""
        return self.removal is not None and bool(self.removal.keep_running)

    @property
    def left_in(self) -> str | None:
        """The namespace of the copy that it removes, if it leaves the application's target alone."""
        return self.removal.left_in if self.removal is not None else None
