"""Defines what the gates know from outside Lockflight's own objects: from the target, Helm, the audit trail, and RBAC.

The operator reads all of it before a start. A change or a forecast asks the same gates in advance, and has read less.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import TYPE_CHECKING

from lockflight.api.artifacts import Artifact
from lockflight.api.configuration import ReturningValues
from lockflight.api.promotion import Promotion, WaveStatus
from lockflight.api.release import Release
from lockflight.api.release_record import AdverseEvent, RecordedPromotion, UsedVersion
from lockflight.api.removals import Removal
from lockflight.api.replacing import ImmutableChange
from lockflight.policy.approvals.rights import Rights, Signature
from lockflight.policy.plans.model import Footprint, Plan, PlanProblem, Ref, Revision
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.ladder import Ladder
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.policy.targets.drift.manifest_comparison import Drift

if TYPE_CHECKING:
    from lockflight.policy.targets.deployers.settings.judgment import SettingsJudgment

NOT_READ = sentinel("NOT_READ")
"""Marks a field that nobody has read. None or an empty value would mean that it was read, and nothing was found."""


def if_read[T, U](value: T | NOT_READ, otherwise: U) -> T | U:
    """Return ``value``, or ``otherwise`` if it was not read. That only happens in advance: see ``Observed.unread``."""
    return otherwise if value is NOT_READ else value


@dataclass(frozen=True, slots=True)
class RelatedApplication:
    """Another application in the same environment. ``problem`` says why its running release cannot be determined."""

    application: str
    release: Release | None = None
    """The release that is running; None if there is none or if ``problem`` is set."""
    verified: bool = False
    problem: str = ""
    executing_promotion: str = ""
    """The promotion that is being executed for it."""
    pending_releases: tuple[tuple[str, Release], ...] = ()
    """Names of its open promotions, with their releases."""
    tested_together_in: tuple[str, ...] = ()
    """Other environments in which it was verified together with the release being promoted."""
    rollback_ahead: Promotion | None = None
    """If our rollback would break this application: its own rollback, if that is under way, and so goes first."""
    releases: Mapping[str, Release] = field(default_factory=dict, compare=False, repr=False)
    """All its releases, by name. Only for advice."""
    promotions: Sequence[Promotion] = field(default=(), compare=False, repr=False)
    """All its promotions into the environment. Only for advice."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    """What was read from outside. A field is ``NOT_READ``, None, or empty if whoever asks has not looked."""

    rights: Rights = field(default_factory=Rights)
    """Permissions of the people whose decisions and evidence are counted. What was not asked has no answer."""
    signatures: Mapping[str, Signature] = field(default_factory=dict)
    """By attestation: its signature, checked against the signers that the environment trusts."""
    unchecked_artifacts: frozenset[Artifact] = frozenset()
    """Those whose signatures this process has not yet looked up for this request."""
    context: str | None = None
    """The current context of the plan under its change: see policy.approvals.context. Only the operator knows it."""

    # The audit trail, which only the operator reads.

    recorded_promotions: tuple[RecordedPromotion, ...] | NOT_READ = NOT_READ
    """The latest promotions to the target."""
    used_versions: tuple[UsedVersion, ...] | NOT_READ = NOT_READ
    """The content that has reached UAT under the version of the release."""
    rejected_changes: tuple[str, ...] | NOT_READ = NOT_READ
    """For a standard change: a change for this content and environment that was rejected."""
    adverse_events: tuple[AdverseEvent, ...] = ()
    """Where people decide: what stands against the release. Others than the operator miss those of deleted objects."""

    # The target. If its namespace or Helm's storage was not read, there is no Plan, so gate Binding is closed.

    namespace: TargetNamespace | None = None
    deployer_has_access: bool | None = None
    """Whether the deployer may work in the target namespace; None if the API server could not be asked."""
    plan: Plan | PlanProblem | None = None
    revisions: tuple[Revision, ...] = ()
    """Helm revisions of this application in the target namespace, in any order."""
    running_releases: tuple[Release, ...] = ()
    """In tier Production: the releases of this application that are deployed in the target."""
    running_footprints: tuple[Footprint, ...] | PlanProblem | None = None
    """What is running in the target, read from Helm's storage; None if no gate needs it."""
    helm_release_owners: Mapping[str, str] | NOT_READ = NOT_READ
    """Helm releases in the target namespace that belong to other applications of the stack, with their owner."""
    related_applications: Mapping[str, RelatedApplication] = field(default_factory=dict)
    """Applications in this environment that the release requires, or that require it."""
    drift: Drift | PlanProblem | None = None
    """Differences between the target and what was last promoted; None if not checked."""
    admission: AdmissionStatus | None = None
    """The result of the admission self-test; None if it has not run yet."""
    ladder: Ladder | PlanProblem | None = None
    """Access of people and programs to the target and to upstream targets; None if not read."""
    data_labels: Mapping[Ref, str] | PlanProblem | None = None
    """Data class labels of the objects in ``plan.data``; None if not read."""
    waves: tuple[WaveStatus, ...] = ()
    """In an environment with several clusters: the deployments to them. All else is about one of the clusters."""
    running: str = ""
    """In an environment with several clusters: a digest of what runs in all of them."""

    # What may be in the way of applying the plan. The operator looks for it until the deployment begins.

    immutable: tuple[ImmutableChange, ...] | NOT_READ = NOT_READ
    """The objects of the plan that cannot be updated."""
    removals: tuple[Removal, ...] | PlanProblem | NOT_READ = NOT_READ
    """What the deployment and its rollback remove."""
    claimed_objects: PlanProblem | NOT_READ | None = NOT_READ
    """Why the release cannot take over objects that it asks for."""
    lost_values: tuple[LostValues, ...] | PlanProblem | NOT_READ = NOT_READ
    """The values that a chart would not get."""
    returning_values: ReturningValues | PlanProblem | NOT_READ | None = NOT_READ
    """For a rollback: how the values of its revisions differ from today's."""
    cannot_return: str | NOT_READ | None = NOT_READ
    """Why today's cluster cannot hold the objects of the way back."""
    tool_problem: PlanProblem | NOT_READ | None = NOT_READ
    """Before each cluster: why Argo CD or Flux cannot deploy the plan."""
    tool_settings: SettingsJudgment | NOT_READ | None = NOT_READ
    """Before each cluster: what the settings of Argo CD or Flux mean for it."""

    @property
    def unread(self) -> frozenset[str]:
        """The names of the fields that are NOT_READ. Nothing starts while there is one."""
        return frozenset(each.name for each in fields(self) if getattr(self, each.name) is NOT_READ)

    def with_nothing_in_the_way(self) -> Observed:
        """Return a copy without obstacles: an adoption applies nothing, and a begun deployment has passed them."""
        return replace(
            self,
            immutable=(),
            removals=(),
            claimed_objects=None,
            lost_values=(),
            returning_values=None,
            cannot_return=None,
            tool_problem=None,
            tool_settings=None,
        )
