"""Says in a few words how far a release on a train has come in each environment, and how far its change is approved."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release, ScopeItem
from lockflight.insight.promotions.headline import Headline, Tone, headline
from lockflight.insight.steps.wording import role_name
from lockflight.policy.promotions.gate_input import EffectiveEnvironment

_APPROVED: Final = Headline("Approved", Tone.GOOD)
_CHANGE_STATES: Final = {
    ChangePhase.SCHEDULED: _APPROVED,
    ChangePhase.IMPLEMENT: _APPROVED,
    ChangePhase.REVIEW: Headline("To review", Tone.PEOPLE),
    ChangePhase.CLOSED: Headline("Closed", Tone.GOOD),
    ChangePhase.REJECTED: Headline("Rejected", Tone.BAD),
    ChangePhase.EXPIRED: Headline("Expired", Tone.BAD),
    ChangePhase.CANCELED: Headline("Canceled", Tone.QUIET),
    ChangePhase.ON_HOLD: Headline("On hold", Tone.HELD),
}


@dataclass(frozen=True, slots=True)
class TrainStage:
    """A release in one environment."""

    environment: str
    tier: Tier
    state: Headline | None
    """None if it has not come there."""
    promotion: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """What a go/no-go meeting asks about a release."""

    stages: tuple[TrainStage, ...] = ()
    approval: Headline | None = None
    """None if it needs no change."""
    change: tuple[str, str] | None = None
    """The namespace and the name of its change."""
    needs_review: bool = False
    work_items: tuple[ScopeItem, ...] = ()
    group: tuple[str, ...] = ()
    """The releases that start together, with this one. Empty if it goes alone."""
    undoes: tuple[str, ...] = ()
    """The fixes that production loses with it."""

    def data(self) -> dict[str, Any]:
        return {
            "progress": {each.environment: each.state.text if each.state else None for each in self.stages},
            "approval": self.approval.text if self.approval else None,
            "workItems": [each.dump() for each in self.work_items],
            "group": list(self.group),
            "undoes": list(self.undoes),
        }


def stages_before_production(
    release: Release,
    environments: Mapping[str, EffectiveEnvironment],
    promotions: Mapping[str, Promotion],
    now: datetime,
) -> list[TrainStage]:
    """The stages from Integration to UAT. ``promotions`` are its last ones, by environment."""
    stages = []
    for name, environment in sorted(environments.items(), key=lambda each: each[1].spec.tier.rank):
        if environment.spec.tier not in (Tier.LOCAL, Tier.PRODUCTION):
            promotion = promotions.get(name)
            state = _state_of_deployment_record(release, environment, promotion) or state_of_promotion(promotion, now)
            stages.append(
                TrainStage(name, environment.spec.tier, state, promotion.metadata.name if promotion else None)
            )
    return stages


def _state_of_deployment_record(
    release: Release, environment: EffectiveEnvironment, promotion: Promotion | None
) -> Headline | None:
    """Return the state according to the release's status, which outlasts the promotion; None if never deployed."""
    deployment_record = next((each for each in release.status.environments if each.name == environment.name), None)
    if deployment_record is None:
        return None
    if deployment_record.withdrawn or deployment_record.unhealthy:
        return Headline("Withdrawn" if deployment_record.withdrawn else "Unhealthy", Tone.BAD)
    if deployment_record.needs_check:
        return Headline("No check ran", Tone.BAD)
    if not deployment_record.signed:
        return None
    was_signed_off = promotion is not None and promotion.status.phase is Phase.SUCCEEDED and promotion.status.sign_offs
    return Headline("Signed off" if was_signed_off else "Passed", Tone.GOOD)


def state_of_promotion(promotion: Promotion | None, now: datetime) -> Headline | None:
    """Return the promotion's headline, without the reason for which it waits."""
    if promotion is None:
        return None
    if promotion.status.phase in (None, Phase.WAITING):
        return Headline("Waiting", Tone.TIME)
    if promotion.status.phase is Phase.ON_HOLD:
        return Headline("On hold", Tone.HELD)
    # Only a promotion that waits has a time in its headline.
    return headline(promotion, now, UTC)


def state_of_change(change: ChangeRequest | None, *, has_started: bool) -> Headline:
    """Return how far the change is approved. If the release ``has_started``, a missing change counts as approved."""
    if change is None:
        return _APPROVED if has_started else Headline("Not raised", Tone.PEOPLE)
    status = change.status
    if status.phase in _CHANGE_STATES:
        return _CHANGE_STATES[status.phase]
    missing = status.roles_asked
    if status.phase is not ChangePhase.AUTHORIZE or not missing:
        return Headline("Not approved", Tone.PEOPLE)
    lacking = sum(need.count for need in missing)
    required = max(lacking, sum(need.count for need in status.required_approvals or ()))
    roles = ", ".join(role_name(need.role) for need in missing)
    return Headline(f"{required - lacking} of {required} ({roles})", Tone.PEOPLE)


def last_change(changes: Sequence[ChangeRequest], name: str | None) -> ChangeRequest | None:
    """The change with that name. Without a name, the newest."""
    if name is not None:
        return next((each for each in changes if each.metadata.name == name), None)
    return max(changes, key=lambda each: str(each.metadata.creation_timestamp or ""), default=None)
