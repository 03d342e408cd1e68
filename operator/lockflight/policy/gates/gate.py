"""Defines ``Gate``, the declaration of one check that must be open before a promotion starts.

Each gate's file ends with such a declaration, ``GATE``. Besides the function that evaluates it, it has the traits that
other code asks about instead of naming gates: where it applies, whether an emergency may skip it, and how a forecast
gets past it.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from enum import Enum, StrEnum, auto
from typing import Final, NamedTuple

from lockflight.api.change_records import Bypass
from lockflight.api.common import Tier
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.promotion import GateStatus, Outcome
from lockflight.api.routes import RouteKind
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.gate_input import GateInput, PartialInput


class PromotionKind(StrEnum):
    """What a promotion does, as far as gates distinguish it."""

    DEPLOY = "Deploy"
    ROLLBACK = "Rollback"
    BACK_OUT = "Back-out"
    """A rollback that the change it reverts still covers: see policy.changes.covered_rollback."""
    REMOVE = "Remove"


ALWAYS: Final = frozenset(PromotionKind)
ONLY_DEPLOY: Final = frozenset({PromotionKind.DEPLOY})
UNLESS_REMOVE: Final = ALWAYS - {PromotionKind.REMOVE}
UNLESS_BACK_OUT: Final = ALWAYS - {PromotionKind.BACK_OUT}


class Cause(Enum):
    """What a gate's denials depend on. Commands use it to decide whether they can refuse before the operator does."""

    RELEASE = auto()
    """The release and the rules."""
    TARGET = auto()
    """Also what runs, which people know only from the status."""
    CHANGE = auto()
    """The change, so another change avoids them."""


class Opening(Enum):
    """How a forecast gets past the closed gate."""

    TIME = auto()
    """Its ``retry_at`` says when it opens, and it is evaluated again then."""
    TIME_OR_PEOPLE = auto()
    """Its ``retry_at`` says when it opens. Without one, it is assumed to open when somebody acts."""
    PEOPLE = auto()
    """It is assumed to open when somebody acts. Its ``retry_at`` only says when to check again."""


class Bearing(Enum):
    """How the reason of a closed gate changes the advice that ``lockflight why`` gives about other things."""

    ONLY_TODAY = auto()
    """Something is ahead in the queue, which says nothing to a promotion that waits for a later time anyway."""
    CHANGES_ITS_TIME = auto()
    """Resolving it changes when the promotion is due, as when a standard change becomes a normal one."""
    STARTS_WITH_BLOCKERS = auto()
    """The promotion starts together with its blockers, so their wait takes the place of its own."""
    HAS_LEFT_ITS_TRAIN = auto()
    """It waits for a later train already, so nobody has to be warned that it misses this one."""
    UNSETTLES_ITS_TRAIN = auto()
    """It is not certain when the train leaves."""
    OUTLASTS_UNSETTLED_TRAIN = auto()
    """A train's hold is ended only once its date is settled, or a rejected move would let it leave early."""
    IS_BEHIND = auto()
    """A higher version runs in the target. That alone is no reason to advise a rollback."""
    MAY_FOLLOW_MIGRATION = auto()
    """After a failed migration, its steps lead to the fix, so the release's change is not canceled for it."""
    VOIDS_ROLLBACK = auto()
    """A rollback was overtaken by a deployment of which its approvers could not know, so it needs a new order."""
    VOIDS_CHANGE = auto()
    """The promotion's change cannot be used again, even if its phase is still Implement."""
    ENDS_RELEASE = auto()
    """The fault is in the release, and shows only in a promotion. Each further one would be rejected, too."""
    HIDES_WHAT_RUNS = auto()
    """The plan is compared with what somebody has changed by hand, so it may differ more than it will."""
    DEPENDS_ON_WHAT_RUNS = auto()
    """It may go away when drift is reverted, so its step waits for that."""
    NEEDS_REPAIR = auto()
    """The fault shows only in a promotion, and rejects each further one until people remove its cause."""
    CANNOT_BE_MADE_UP = auto()
    """Only a reviewer can settle the debt of an emergency that has skipped the gate."""


class Foreseen(NamedTuple):
    """What a gate will say, and whether the promotion then waits instead of being rejected."""

    message: str
    waits: bool = False


def denials(
    evaluate: Callable[[GateInput, datetime], Verdict], *also: str
) -> Callable[[GateInput, datetime], Iterable[Foreseen]]:
    """For ``Gate.foresees``: each denial of the gate is known ahead, and so are its waits for the reasons ``also``."""

    def foresee(inputs: GateInput, now: datetime) -> Iterable[Foreseen]:
        verdict = evaluate(inputs, now)
        waits = verdict.reason in also
        return [Foreseen(verdict.with_command, waits)] if waits or verdict.outcome is Outcome.DENIED else []

    return foresee


@dataclass(frozen=True, slots=True, kw_only=True)
class Skip:
    """How an emergency skips a gate."""

    owed_as: Bypass
    """What the environment has to permit, and the name of the debt."""
    reasons: frozenset[str]
    """The reasons that are skipped. Never failures, rejections, or that the gate cannot be evaluated."""
    is_settled_once_open: bool = False
    """Whether the gate is evaluated again to settle the debt. Other debts take the review, or a rule of their own."""


@dataclass(frozen=True, slots=True)
class Gate:
    """A gate, where it counts, and what it means that it is closed.

    With the defaults, it guards every promotion from tier Integration on, no emergency skips it, and people open it.
    """

    name: str
    evaluate: Callable[[GateInput, datetime], Verdict]
    _: KW_ONLY
    kinds: frozenset[PromotionKind] = ALWAYS
    """The promotions that it applies to."""
    lowest_tier: Tier = Tier.INTEGRATION
    guards_activities: bool = False
    """Whether it has to be open for a change without a release."""
    guards_authorized: bool = False
    """Whether it has to be open for the condition Authorized, on which others carry out a change themselves."""
    guards_drift_reverts: bool = False
    """Whether it has to be open to revert drift."""
    guards_adoptions: bool = True
    """Whether it has to be open to adopt what already runs, which applies nothing."""
    stops_deployment: bool = False
    """Whether people revoke a deployment that has begun by closing it."""
    revocations: frozenset[str] = frozenset()
    """Without ``stops_deployment``: the reasons that still revoke a deployment, such as a withdrawn sign-off."""
    puts_on_hold: bool = False
    """Whether the promotion is OnHold instead of Waiting."""
    refuses_beforehand: Cause | None = None
    """None if commands and forms leave its denials to the operator, instead of refusing to create the promotion."""
    foresees: Callable[[GateInput, datetime], Iterable[Foreseen]] = lambda _inputs, _now: ()
    """What a new release reports ahead, as no test or approval changes it. Only the plan and the rights are read."""
    asks_for: Callable[[EnvironmentSpec], tuple[str, str] | None] = lambda _spec: None
    """Its row in the requirements of an environment: what is needed, and from whom."""
    skip: Skip | None = None
    """None if no emergency skips it."""
    compares_with_upstream: bool = False
    """Whether it is evaluated again with the environments that an emergency did pass, if that skips others."""
    no_obstacles: frozenset[str] = frozenset()
    """Reasons of which an emergency's approvers are not warned, since their approval or a short wait ends them."""
    leads_upstream: bool = False
    """Whether an Environment among its blockers is one that the release has to pass, and not a rule to approve."""
    may_open_during_tests: bool = True
    """Whether the release's way through earlier environments may open it, so that its steps come after that."""
    is_told_ahead: bool = False
    """Whether its steps are named before a promotion exists. Its verdict must not depend on the plan."""
    depends_on_others: bool = False
    """Whether it waits for other releases. Before a promotion exists, only their setbacks are mentioned."""
    opens_on_route: Callable[[GateStatus, RouteKind], bool] = lambda _status, _route: False
    """Whether a stored verdict can be ignored once the release is granted a route, such as that of a hotfix."""
    bearings: Mapping[str, Bearing] = frozendict()
    """For some of its reasons: how they change the advice on other things."""
    once_due: Callable[[GateInput, datetime, datetime], Verdict | None] | None = None
    """For a gate that only closes when the promotion is due: its verdict then, so that people can act in time.

    It gets the present time, and the one at which the promotion is due.
    """
    ends_early_if: str | None = None
    """What would end its wait before the time, in words that follow "unless"."""
    opens_by: Opening = Opening.PEOPLE
    assume_done: Callable[[PartialInput, Verdict, datetime, datetime], PartialInput | None] | None = None
    """For forecasts, never to decide: the input after people have taken the verdict's steps; None if they cannot.

    It gets the time at which they act, and that of the verdict. A gate needs none if no other gate sees its steps.
    """
    forecasts_from_status: bool = False
    """Whether a forecast believes its verdict even if a part of its input could not be checked."""
    delay: str | None = None
    """What a timeline waits for. None names the gate."""
    misses_train: str | None = None
    """Why a release misses its train, with a place for ``{time}``. None says only that it cannot start in time."""
