"""Defines ``Deployment``, one entry in the history of a target.

It has the same form whether it was read from a Promotion, from the audit trail, or from a Release's status.
"""

from datetime import datetime
from typing import NamedTuple

from lockflight.api.change_records import Incident
from lockflight.api.common import ChangeType
from lockflight.api.promotion import Action, Phase, Promotion, WaveStatus
from lockflight.api.release import DeploymentRecord, ReleaseType
from lockflight.api.release_record import RecordedPromotion
from lockflight.api.routes import RouteStatus
from lockflight.api.running import RunningComponent


class Origin(NamedTuple):
    """What is known of a release, even if it was deleted."""

    type: ReleaseType | None = None
    created_at: datetime | None = None
    committed_at: datetime | None = None
    train: str | None = None


class Deployment(NamedTuple):
    """A deployment, a rollback, or a removal that has started. What its sources do not tell has the default.

    It is a tuple because each reconciliation makes several, and a frozen dataclass takes four times as long.
    """

    # What it is.

    release: str
    started_at: datetime
    uid: str = ""
    """The UID of its promotion."""
    environment: str = ""
    application: str = ""
    version: str = ""
    digest: str = ""
    """The digest of the release."""
    origin: Origin = Origin()
    action: Action = Action.DEPLOY
    rolls_back: bool = False
    """Whether it is a rollback, or a removal that takes back a first deployment."""
    hands_over: bool = False
    removes_old_copy: bool = False
    """Whether it removes what a move has left behind, and so does not touch what runs."""
    is_adoption: bool = False
    reversible: bool | None = None
    """Whether a rollback may cross it. None if that is no longer known."""

    # How far it has come.

    deployed_at: datetime | None = None
    verified_at: datetime | None = None
    finished_at: datetime | None = None
    backed_out_at: datetime | None = None
    """When a deployment that had changed its target had taken that back."""
    phase: Phase | None = None
    remediation: str | None = None
    has_left_changes: bool = True
    """False once it has taken everything back, or has failed before it had changed anything."""
    waves: tuple[WaveStatus, ...] = ()
    left: tuple[RunningComponent, ...] = ()
    """The components that were running after it had failed, and had backed out if it could."""
    is_checked: bool = False
    """Whether one of its verifications has passed."""
    unhealthy_at: datetime | None = None
    """When it failed its watch period."""
    has_failed: bool = False
    """Whether it has ended as Failed or RolledBack, or has failed its watch period."""
    is_unproven: bool = False
    """Whether only records from after a restored backup say that it may have gone live."""
    untracked_since: datetime | None = None
    """When a restore found that what it had deployed was lost or changed."""

    # Who asked for it, and why.

    creator: str | None = None
    is_automatic: bool = False
    """Whether it is the operator's rollback after a failed watch period."""
    reason: str | None = None
    """Why a rollback or a removal was asked for. This may be somebody's text."""
    failure: str | None = None
    change: str | None = None
    change_type: ChangeType | None = None
    incident: Incident | None = None
    route: RouteStatus | None = None
    is_covered: bool = False
    """Whether it is a rollback under the change of the deployment that it undoes."""

    # Its source.

    promotion: Promotion | None = None
    summary: RecordedPromotion | None = None
    """Only if the promotion was deleted: what the operator's summary of the audit trail says."""
    deployment_record: DeploymentRecord | None = None
    """Only if no promotion explains this deployment record of the release."""

    @property
    def arrived_at(self) -> datetime:
        """When it was deployed or, if it never was or nothing tells, when it started."""
        return self.deployed_at or self.started_at

    @property
    def is_undone(self) -> bool:
        """Whether it has ended with everything as it was before."""
        return self.finished_at is not None and not self.has_left_changes

    @property
    def is_undone_where_it_stopped(self) -> bool:
        """Whether its last cluster is as it was before. Earlier ones may keep the release."""
        return self.is_undone or any(wave.state == "RolledBack" for wave in self.waves)

    @property
    def has_settled(self) -> bool:
        """Whether it no longer works on its target."""
        has_ended = self.phase is not None and self.phase.final
        return has_ended or self.verified_at is not None or self.phase is Phase.AWAITING_VERIFICATION

    @property
    def is_emergency(self) -> bool:
        """Whether it had an emergency change of its own."""
        return self.change_type is ChangeType.EMERGENCY and not self.is_covered

    def ran_within(self, second: datetime) -> bool:
        """Whether the deployment started in ``second``, and made all its changes within that second."""
        return self.started_at == second == (self.finished_at or self.deployed_at)
