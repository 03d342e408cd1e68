"""Defines what became of a deployment (it runs, or was replaced, rolled back, or removed), and puts that into words.

A promotion's phase stays Succeeded whatever happens later, so pages, commands, and reports show its ``Outcome``.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime, tzinfo
from enum import StrEnum

from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.policy.history.deployment import Deployment


class State(StrEnum):
    """What became of a deployment. If its clusters differ, the first of these counts."""

    ROLLED_BACK = "RolledBack"
    """By a rollback, which returned to a release before it, or by a removal that counts as one."""
    REMOVED = "Removed"
    HANDED_OVER = "HandedOver"
    """By a removal that kept it running."""
    BACKED_OUT = "BackedOut"
    """By a deployment that failed or was aborted, and returned to what was last verified."""
    RUNS = "Runs"
    REPLACED = "Replaced"
    UNKNOWN = "Unknown"
    """After a restore, or in a cluster that the environment no longer has."""

    @classmethod
    def after(cls, deployment: Deployment) -> State:
        """What becomes of a release that runs when this one takes its place, or removes it."""
        if deployment.rolls_back:
            return cls.ROLLED_BACK
        if deployment.action is Action.REMOVE:
            return cls.HANDED_OVER if deployment.hands_over else cls.REMOVED
        return cls.REPLACED

    @property
    def is_removed(self) -> bool:
        """Whether it was uninstalled or handed over."""
        return self in (State.REMOVED, State.HANDED_OVER)

    @property
    def is_on_request(self) -> bool:
        """Whether the state results from a rollback or a removal, as opposed to a deployment or its back-out."""
        return self is State.ROLLED_BACK or self.is_removed


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of one deployment of a release to an environment."""

    environment: str
    release: str
    version: str
    state: State
    at: datetime
    """Since when it is in that state."""
    deployment: Deployment | None = field(default=None, repr=False)
    """The deployment of the release. None if a back-out returned to it, or only the environment's status tells."""
    cause: Deployment | None = field(default=None, repr=False)
    """The deployment that rolled back, removed, or replaced the release. None if its promotion was deleted."""
    successor: str | None = None
    """The version that came after it, if that is known."""
    clusters: tuple[str, ...] = ()
    """Where it is in that state, if that is not so in all clusters."""
    still_runs_in: tuple[str, ...] = ()
    """The clusters in which it runs, although it was taken back in others."""
    is_partial: bool = False
    """Whether a failure, or a removal that did not finish, has left only some of its components."""

    @property
    def promotion(self) -> Promotion | None:
        """The promotion that has brought it."""
        return self.deployment and self.deployment.promotion

    @property
    def ended_by(self) -> Promotion | None:
        """The promotion that has rolled it back, removed it, or replaced it."""
        return self.cause and self.cause.promotion

    @property
    def _request(self) -> Deployment | None:
        return self.cause if self.state.is_on_request else None

    @property
    def is_automatic(self) -> bool:
        """Whether the operator rolled it back, because it failed its watch period."""
        return self._request is not None and self._request.is_automatic

    @property
    def is_emergency(self) -> bool:
        """Whether the rollback or the removal had an emergency change of its own."""
        return self._request is not None and self._request.is_emergency

    @property
    def by(self) -> str | None:
        """Who asked for the rollback or the removal."""
        return None if self._request is None or self.is_automatic else self._request.creator

    @property
    def reason(self) -> str | None:
        """Why it was rolled back, backed out, or removed. This may be somebody's text."""
        if self.cause is None or not self.is_taken_back:
            return None
        return self.cause.failure if self.state is State.BACKED_OUT else self.cause.reason

    @property
    def runs(self) -> bool:
        """Whether it runs, at least in part."""
        return self.state is State.RUNS or bool(self.still_runs_in)

    @property
    def is_rolled_back(self) -> bool:
        """Whether it was rolled back, by anybody, or backed out."""
        return self.state in (State.ROLLED_BACK, State.BACKED_OUT)

    @property
    def is_taken_back(self) -> bool:
        """Whether it was rolled back, backed out, or removed."""
        return self.is_rolled_back or self.state.is_removed

    def describe(self, zone: tzinfo | None = UTC, now: datetime | None = None) -> str:
        """Such as "Rolled back by jo at 22:38". Without ``now``, for what is read later: with day and time zone."""
        if self.state is State.UNKNOWN:
            return "Not known to run"
        where, when = ", ".join(self.clusters), _when(self.at, zone, now)
        if self.state is State.RUNS:
            return "Runs" + " in part" * self.is_partial + (f" only in {where}" if where else "")
        text = f"{self._event()} {when}" + " in an emergency" * self.is_emergency
        if where:
            text += f" (in {where})"
        return f"{text}; still runs in {', '.join(self.still_runs_in)}" if self.still_runs_in else text

    def explain(self, zone: tzinfo | None = UTC, now: datetime | None = None) -> str:
        """Like ``describe``, followed by the reason if there is one."""
        return f"{self.describe(zone, now)}: {self.reason}" if self.reason else self.describe(zone, now)

    def _event(self) -> str:
        if self.state is State.REPLACED:
            by = f" by {self.successor}" if self.successor else ""
            return "Deployed again" if self.successor == self.version else f"Replaced{by}"
        if self.state is State.BACKED_OUT:
            was_aborted = self.cause is not None and self.cause.phase is Phase.ABORTED
            return "Rolled back after an abort" if was_aborted else "Rolled back after a failure"
        verb = {State.REMOVED: "Removed", State.HANDED_OVER: "Kept running and handed over"}.get(
            self.state, "Rolled back"
        )
        if self.is_automatic:
            return f"{verb} automatically"
        return f"{verb} by {self.by}" if self.by else verb

    def dump(self) -> dict[str, object]:
        """The outcome as data for programs."""
        data = {
            "environment": self.environment,
            "release": self.release,
            "version": self.version,
            "state": self.state.value,
            "at": f"{self.at.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}",
            "promotion": self.promotion and self.promotion.metadata.name,
            "endedBy": self.ended_by and self.ended_by.metadata.name,
            "successor": self.successor,
            "by": self.by,
            "automatic": self.is_automatic,
            "emergency": self.is_emergency,
            "reason": self.reason,
            "clusters": list(self.clusters),
            "stillRunsIn": list(self.still_runs_in),
            "partial": self.is_partial,
        }
        return {key: value for key, value in data.items() if value}


def _when(instant: datetime, zone: tzinfo | None, now: datetime | None) -> str:
    local = instant.astimezone(zone)
    if now is None:
        return f"on {local:%Y-%m-%d at %H:%M %Z}"
    today = now.astimezone(zone)
    if local.date() == today.date():
        return f"at {local:%H:%M}"
    year = f", {local.year}," if local.year != today.year else ""
    return f"on {local:%b} {local.day}{year} at {local:%H:%M}"
