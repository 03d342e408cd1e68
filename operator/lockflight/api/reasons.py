"""Condition types, and the names of gates and reasons that several modules use. Programs match on them.

A reason that only one gate uses is declared in the file of that gate.
"""

from enum import StrEnum
from typing import Final, Self


class Awaits(StrEnum):
    """What a reason makes a promotion wait for."""

    CONNECTION = "Connection"
    HOLD = "Hold"
    FREEZE = "Freeze"
    DRIFT = "Drift"
    REPAIR = "Repair"
    PEOPLE = "People"
    UPSTREAM = "Upstream"
    APPROVAL = "Approval"
    TIME = "Time"
    OTHER_GATE = "OtherGate"
    NOTHING = "Nothing"
    """It is a setback, which says more than the phase."""


class Reason(str):
    """The name of a reason for which a promotion stops, with what the board and the pages make of it.

    ``detail`` replaces ``words`` once its places can be filled: ``{time}`` and ``{on}`` if ``retry_at`` is when the
    gate opens, ``{evidence}``, and ``{approvals}``. Beside the reason that it ``echoes``, it goes without saying.
    """

    __slots__ = ("awaits", "detail", "echoes", "words")
    words: str
    awaits: Awaits
    detail: str | None
    echoes: str | None

    def __new__(
        cls,
        name: str,
        words: str = "",
        awaits: Awaits = Awaits.REPAIR,
        detail: str | None = None,
        *,
        echoes: str | None = None,
    ) -> Self:
        """It equals ``name``. Copies are made from the name alone, and then get the rest."""
        self = super().__new__(cls, name)
        self.words, self.awaits, self.detail, self.echoes = words, awaits, detail, echoes
        return self


# Condition types
READABLE = "Readable"
AUDIT_TRAIL_READABLE = "AuditTrailReadable"
ARCHIVED = "Archived"
READY = "Ready"
SUCCEEDED = "Succeeded"
RECONCILING = "Reconciling"
RECONCILED = "Reconciled"
STALLED = "Stalled"
APPROVED = "Approved"
AUTHORIZED = "Authorized"
BASE_CHANGED = "BaseChanged"
CONFIGURATION_PENDING = "ConfigurationPending"
ADMISSION_ENFORCED = "AdmissionEnforced"
LIVE_OBJECTS_MATCH = "LiveObjectsMatch"
DRIFTED = "Drifted"
BREAK_GLASS_ACTIVE = "BreakGlassActive"
BACK_MERGED = "BackMerged"
ACCESS_MATCHES_SPEC = "AccessMatchesSpec"
PROMOTABLE = "Promotable"
KEEPS_WHAT_RUNS = "KeepsWhatRuns"
NAMES_KNOWN = "NamesKnown"
TRAINS_FROZEN = "TrainsFrozen"
GUARDED = "Guarded"
DEPLOYER_READY = "DeployerReady"
SELF_HEALING = "SelfHealing"
TOKEN_RENEWED = "TokenRenewed"  # noqa: S105

# Gates, in the order in which they are shown
BINDING = "Binding"
RULES = "Rules"
ORDER = "Order"
SOAK = "Soak"
SOURCE = "Source"
ARTIFACTS = "Artifacts"
PROVENANCE = "Provenance"
EVIDENCE = "Evidence"
HOLD = "Hold"
VERSION = "Version"
REQUIRES = "Requires"
CADENCE = "Cadence"
FREEZE = "Freeze"
CHANGE_WINDOW = "ChangeWindow"
CHANGE_CONTROL = "ChangeControl"
TICKET = "Ticket"
STANDARD_PATTERN = "StandardPattern"
RISK = "Risk"
ROLLBACK_PLAN = "RollbackPlan"
REVIEW_DEBT = "ReviewDebt"
DATA_POLICY = "DataPolicy"
ACCESS_LADDER = "AccessLadder"
CONCURRENCY = "Concurrency"
DRIFT = "Drift"
ADMISSION = "Admission"

# Reasons of gates. What each means, and what to do, is in docs/gates/.
PASSED = "Passed"
NOT_APPLICABLE = "NotApplicable"
CANNOT_EVALUATE = Reason("CannotEvaluate", "Cannot be evaluated")
BYPASSED = "Bypassed"
RELEASE_MISSING = Reason("ReleaseMissing", "Release not found")
ENVIRONMENT_MISSING = Reason("EnvironmentMissing", "Environment not found")
PLAN_MISSING = Reason("PlanMissing", "Being planned", Awaits.OTHER_GATE)

CLUSTER_MISSING = Reason("ClusterMissing", "Cluster not found")
CLUSTER_NOT_READY = Reason("ClusterNotReady", "Cluster unreachable", Awaits.CONNECTION)
DEPLOYER_LACKS_PERMISSIONS = Reason("DeployerLacksPermissions", "Deployer lacks rights")
TOOL_NOT_INSTALLED = Reason("ToolNotInstalled", "Deployer is not installed")
TOOL_TOO_OLD = Reason("ToolTooOld", "Deployer is too old")
TOOL_UNREADABLE = Reason("ToolUnreadable", "Deployer is unreadable")
TOOL_SUSPENDED = Reason("ToolSuspended", "Deployer is suspended")
TOOL_MISCONFIGURED = Reason("ToolMisconfigured", "Deployer has wrong settings")
TOOL_BYPASSES_GATES = Reason("ToolBypassesGates", "Deployer can skip gates")
SYNC_WINDOW_CLOSED = Reason("SyncWindowClosed", "Sync window is closed")
SELF_HEALING_OFF = "SelfHealingOff"
TOOL_OBJECT_MISSING = Reason("ToolObjectMissing", "Deployer has no object")
TOOL_OBJECT_WITHOUT_CONSENT = Reason("ToolObjectWithoutConsent", "Deployer has not consented")
TOOL_OBJECT_INVALID = Reason("ToolObjectInvalid", "Deployer is misconfigured")
TOOL_OBJECT_IGNORED = Reason("ToolObjectIgnored", "Deployer ignores its object")
DESTINATION_UNKNOWN = Reason("DestinationUnknown", "Deployer lacks the cluster")
DESTINATION_UNREACHABLE = Reason("DestinationUnreachable", "Deployer cannot connect")
UNSUPPORTED_BY_TOOL = Reason("UnsupportedByTool", "Deployer cannot apply it")
ADOPTED_ELSEWHERE = Reason("AdoptedElsewhere", "Adopted elsewhere")
ADOPTION_MISMATCH = Reason("AdoptionMismatch", "Not what runs")
SECRET_WITHHELD = Reason("SecretWithheld", "Lacks a secret value")
STARTING_POINT_LOST = Reason("StartingPointLost", "Starting point is gone")
DELETES_DATA = Reason("DeletesData", "Would delete data")
VALUES_FOR_UNKNOWN_ENVIRONMENT = Reason("ValuesForUnknownEnvironment", "Values under a wrong name")
VALUES_FOR_UNKNOWN_APPLICATION = Reason("ValuesForUnknownApplication", "Values under a wrong name")
VALUES_FOR_MANIFESTS = Reason("ValuesForManifests", "Manifests take no values")
VALUES_FROM_IN_BASELINE = Reason("ValuesFromInBaseline", "valuesFrom is not inherited")
SECRETS_OVERLAP = Reason("SecretsOverlap", "Shared Secrets overlap")
VALUES_DROPPED = Reason("ValuesDropped", "Would drop values")
FIX_CHANGES_NOTHING = Reason("FixChangesNothing", "Would change nothing")
VALUES_OVERRIDDEN = "ValuesOverridden"
LOST_VALUES = (
    VALUES_FOR_UNKNOWN_ENVIRONMENT,
    VALUES_FOR_UNKNOWN_APPLICATION,
    VALUES_FOR_MANIFESTS,
    VALUES_FROM_IN_BASELINE,
    SECRETS_OVERLAP,
    VALUES_DROPPED,
    FIX_CHANGES_NOTHING,
)
CLAIMED_BY_OTHER_APPLICATION = Reason("ClaimedByOtherApplication", "Helm release name taken")
NO_LONGER_MANAGED = Reason("NoLongerManaged", "No longer managed here")
TARGET_MOVED = Reason("TargetMoved", "Target has moved")

ENVIRONMENT_INVALID = Reason("EnvironmentInvalid", "Environment is invalid")
QUERY_INVALID = Reason("QueryInvalid", "Query is invalid")
RULE_APPROVALS_MISSING = Reason("RuleApprovalsMissing", "Rules need approval", Awaits.PEOPLE)
RULES_REJECTED = Reason("RulesRejected", "Rules rejected")
RETIRED = Reason("Retired", "Environment is retired")

NO_UPSTREAM = "NoUpstream"
ALREADY_RUNNING = "AlreadyRunning"
ALREADY_MANAGED = Reason("AlreadyManaged", "Too late to adopt")
STARTING_POINT = "StartingPoint"
RELEASE_NOT_READY = Reason("ReleaseNotReady", "Release not ready")
UPSTREAM_MISSING = Reason("UpstreamMissing", "Upstream not found")
UPSTREAM_IS_LOCAL = Reason("UpstreamIsLocal", "Upstream is local")
UPSTREAM_RETIRED = Reason("UpstreamRetired", "Upstream is retired")
UPSTREAM_NOT_PASSED = Reason("UpstreamNotPassed", "Not passed upstream", Awaits.UPSTREAM)
VALUES_NOT_UPSTREAM = Reason("ValuesNotUpstream", "Values not passed upstream", Awaits.UPSTREAM)
UPSTREAM_RESULT_WITHDRAWN = Reason("UpstreamResultWithdrawn", "Upstream result withdrawn", Awaits.PEOPLE)
UPSTREAM_SIGN_OFF_REJECTED = Reason("UpstreamSignOffRejected", "Rejected upstream")
REJECTION_STANDS = Reason("RejectionStands", "Sign-off rejected")
NEVER_VERIFIED_IN_ENVIRONMENT = Reason("NeverVerifiedInEnvironment", "Never verified here")

SOAKING = Reason("Soaking", "Soaking", Awaits.TIME, "Soaks until {time}")
SOAK_NOT_MEASURED = Reason("SoakNotMeasured", "Soak is not measured", Awaits.TIME)
UNHEALTHY_UPSTREAM = Reason("UnhealthyUpstream", "Unhealthy upstream")
NOT_RUNNING_UPSTREAM = Reason("NotRunningUpstream", "Not running upstream", Awaits.PEOPLE, echoes=UPSTREAM_NOT_PASSED)
CRASHES_UNSEEN = Reason("CrashesUnseen", "Crashes need a decision")

BRANCH_NOT_ALLOWED = Reason("BranchNotAllowed", "Wrong branch")
NOT_TAGGED = Reason("NotTagged", "Not tagged")
REPOSITORY_NOT_ALLOWED = Reason("RepositoryNotAllowed", "Wrong repository")
REVISION_MISSING = Reason("RevisionMissing", "Commit not named")
SOURCE_NOT_READ = Reason("SourceNotRead", "Waits for the Git server", Awaits.TIME)

IMAGE_NOT_PINNED = Reason("ImageNotPinned", "Image not pinned")
IMAGE_NOT_RESOLVED = Reason("ImageNotResolved", "Image not resolved")
IMAGE_NOT_TESTED_UPSTREAM = Reason("ImageNotTestedUpstream", "Image not tested upstream")
BASE_MISSING = Reason("BaseMissing", "Base release not found")
CONTENT_DIFFERS_FROM_BASE = Reason("ContentDiffersFromBase", "Differs from its base")

ARTIFACT_NOT_PINNED = Reason("ArtifactNotPinned", "Artifact not pinned")
NO_MATCHING_RULE = Reason("NoMatchingRule", "No rule for an artifact", Awaits.PEOPLE)
SIGNER_NOT_TRUSTED = Reason("SignerNotTrusted", "Signer not trusted", Awaits.PEOPLE)
SIGNATURES_NOT_READ = Reason("SignaturesNotRead", "Signatures are being read", Awaits.TIME)
SIGNATURES_UNREADABLE = Reason("SignaturesUnreadable", "Cannot read signatures")
SIGNATURE_MISSING = Reason("SignatureMissing", "Needs a signature", Awaits.PEOPLE)
PROVENANCE_MISSING = Reason("ProvenanceMissing", "Needs provenance", Awaits.PEOPLE)
SBOM_MISSING = Reason("SbomMissing", "Needs an SBOM", Awaits.PEOPLE)
PROVENANCE_MISMATCH = Reason("ProvenanceMismatch", "Built from another commit")

EVIDENCE_MISSING = Reason("EvidenceMissing", "Needs evidence", Awaits.PEOPLE, "Needs {evidence}")
EVIDENCE_FAILED = Reason("EvidenceFailed", "Evidence failed")
EVIDENCE_UNSIGNED = Reason("EvidenceUnsigned", "Needs signed evidence", Awaits.PEOPLE, "Needs signed {evidence}")
SCAN_MISSING = Reason("ScanMissing", "Needs a scan", Awaits.PEOPLE)
SCAN_OUTDATED = Reason("ScanOutdated", "Needs a new scan", Awaits.PEOPLE)
FINDINGS_NOT_WAIVED = Reason("FindingsNotWaived", "Has vulnerabilities")
REVIEWS_NOT_READ = Reason("ReviewsNotRead", "Reviews are being read", Awaits.TIME)
REVIEW_MISSING = Reason("ReviewMissing", "Code not reviewed", Awaits.PEOPLE)
STARTING_COMMIT_MISSING = Reason("StartingCommitMissing", "Needs a starting commit", Awaits.PEOPLE)

RELEASE_HELD = Reason("ReleaseHeld", "Release on hold", Awaits.HOLD)
REPLACEMENT_REQUESTED = Reason("ReplacementRequested", "Stopped by its late fix", Awaits.HOLD)
CHANGE_HELD = Reason("ChangeHeld", "Change on hold", Awaits.HOLD)
TRAIN_HELD = Reason("TrainHeld", "Train on hold", Awaits.HOLD)
ENVIRONMENT_HELD = Reason("EnvironmentHeld", "Environment on hold", Awaits.HOLD)
APPLICATION_HELD = Reason("ApplicationHeld", "Application on hold", Awaits.HOLD)
HOLD_UNPLACED = Reason("HoldUnplaced", "A hold has a wrong name", Awaits.HOLD)

DOWNGRADE = Reason("Downgrade", "A newer version runs")
MIGRATION_IGNORED = "MigrationIgnored"
BASE_NOT_RUNNING = Reason("BaseNotRunning", "Hotfix has the wrong base")
HOTFIX_NOT_INCLUDED = Reason("HotfixNotIncluded", "Lacks a hotfix")
FIX_NOT_INCLUDED = Reason("FixNotIncluded", "Would undo a fix", Awaits.PEOPLE)
FIX_UNDONE = "FixUndone"
ROLLBACK_UNSEEN = Reason("RollbackUnseen", "Approve anew after rollback", Awaits.PEOPLE)

REQUIREMENT_CHANGING = Reason("RequirementChanging", "Dependency is deploying", Awaits.TIME)
REQUIREMENT_IGNORED = "RequirementIgnored"
REQUIREMENT_NOT_VERIFIED = Reason("RequirementNotVerified", "Dependency not verified", Awaits.PEOPLE)
BREAKS_DEPENDENT = Reason("BreaksDependent", "Would break a dependent", Awaits.PEOPLE)
REQUIRED_BY_DEPENDENT = Reason("RequiredByDependent", "Others still need it", Awaits.PEOPLE)
DEPENDENT_GOES_FIRST = Reason("DependentGoesFirst", "Waits for another rollback", Awaits.TIME)
NOT_TESTED_TOGETHER = "NotTestedTogether"
COMPANION_NOT_READY = Reason("CompanionNotReady", "Waits for its group", Awaits.PEOPLE)
COMPANION_GOES_FIRST = Reason("CompanionGoesFirst", "Waits for its turn", Awaits.PEOPLE)
COMPANION_FAILED = Reason("CompanionFailed", "Failure in its group", Awaits.PEOPLE)
COMPANIONS_WITHOUT_ORDER = Reason("CompanionsWithoutOrder", "Group lacks a dependency", Awaits.PEOPLE)
WAITS_FOR_COMPANIONS = (COMPANION_NOT_READY, COMPANION_GOES_FIRST, COMPANION_FAILED, COMPANIONS_WITHOUT_ORDER)

CALENDAR_INVALID = Reason("CalendarInvalid", "Calendar is invalid")
TRAIN_UNKNOWN = Reason("TrainUnknown", "Train not found")
TRAIN_NOT_DUE = Reason("TrainNotDue", "Waits for its train", Awaits.TIME, "Train {on} {time}")
TRAIN_MISSED = Reason("TrainMissed", "Takes the next train", Awaits.TIME, "Next train {on} {time}")
POSTPONEMENT_PENDING = Reason("PostponementPending", "Train may be postponed", Awaits.HOLD)
MOVED_TRAIN_UNKNOWN = Reason("MovedTrainUnknown", "Moved train not found")
TRAIN_TIMES_CHANGE = "TrainTimesChange"
DROPPED_FROM_TRAIN = Reason("DroppedFromTrain", "Dropped from its train", Awaits.HOLD)
CANDIDATE_REPLACED = Reason("CandidateReplaced", "Replaced", Awaits.PEOPLE)
LEAD_TIME_NOT_MET = Reason("LeadTimeNotMet", "Waits for lead time", Awaits.TIME, "Lead time until {time}")

FREEZE_ACTIVE = Reason("FreezeActive", "Frozen until lifted", Awaits.FREEZE, "Frozen until {time}")
FREEZE_STARTS_TOO_SOON = Reason("FreezeStartsTooSoon", "Freeze begins soon", Awaits.FREEZE, "Frozen until {time}")
FREEZE_UNPLACED = Reason("FreezeUnplaced", "Freeze has a wrong name")

WINDOW_CLOSED = Reason("WindowClosed", "Change window closed", Awaits.TIME, "Window opens {time}")
WINDOW_TOO_SHORT = Reason("WindowTooShort", "Window too short", Awaits.TIME)
SCHEDULE_NOT_STARTED = Reason("ScheduleNotStarted", "Scheduled", Awaits.TIME, "Scheduled for {time}")
SCHEDULE_ENDED = Reason("ScheduleEnded", "Schedule has ended")

BACK_OUT = "BackOut"
NO_MATCHING_CHANGE = Reason("NoMatchingChange", "Needs a change", Awaits.PEOPLE)
CHANGE_MISSING = Reason("ChangeMissing", "Change not found", Awaits.PEOPLE)
AMBIGUOUS_CHANGE = Reason("AmbiguousChange", "Several changes match", Awaits.PEOPLE)
CHANGE_TYPE_NOT_ALLOWED = Reason("ChangeTypeNotAllowed", "Change type not allowed")
SEVERITY_NOT_ALLOWED = Reason("SeverityNotAllowed", "Severity too low", Awaits.PEOPLE)
INCIDENT_IN_FUTURE = Reason("IncidentInFuture", "Incident time is wrong", Awaits.PEOPLE)
CHANGE_REJECTED = Reason("ChangeRejected", "Change rejected")
CREATOR_UNKNOWN = Reason("CreatorUnknown", "Change has no creator")
PLAN_CHANGED = Reason("PlanChanged", "Plan has changed", Awaits.PEOPLE)
APPROVALS_MISSING = Reason("ApprovalsMissing", "Needs approval", Awaits.APPROVAL, "Needs {approvals}")
CONDITION_UNMET = Reason("ConditionUnmet", "Condition not confirmed", Awaits.PEOPLE)
CHANGE_DEFERRED = Reason("ChangeDeferred", "Question not answered", Awaits.PEOPLE)
OTHER_CHANGE_HELD = Reason("OtherChangeHeld", "Held in another change", Awaits.PEOPLE)
APPROVAL_EXPIRED = Reason("ApprovalExpired", "Approval expired")
APPROVAL_USED = Reason("ApprovalUsed", "Approval already used")

STANDARD_CHANGE_MISSING = Reason("StandardChangeMissing", "Standard change not found", Awaits.PEOPLE)
CATALOG_APPROVALS_MISSING = Reason("CatalogApprovalsMissing", "Pattern needs approval", Awaits.PEOPLE)
CATALOG_REJECTED = Reason("CatalogRejected", "Pattern rejected", Awaits.PEOPLE)
STANDARD_CHANGE_EXPIRED = Reason("StandardChangeExpired", "Standard change expired", Awaits.PEOPLE)
STANDARD_CHANGE_SUSPENDED = Reason("StandardChangeSuspended", "Standard change suspended", Awaits.PEOPLE)
PATTERN_EXCEEDED = Reason("PatternExceeded", "Needs a normal change", Awaits.PEOPLE)
NO_RUNNING_RELEASE = Reason("NoRunningRelease", "Needs a normal change", Awaits.PEOPLE)
RUNNING_CHART_UNAVAILABLE = Reason("RunningChartUnavailable", "Running chart unavailable", Awaits.PEOPLE)

ASSESSMENT_MISSING = Reason("AssessmentMissing", "Needs a risk assessment", Awaits.PEOPLE)
SECURITY_IMPACT_MISSING = Reason("SecurityImpactMissing", "Needs security impact", Awaits.PEOPLE)
ANALYSIS_SKIPPED = Reason("AnalysisSkipped", "Skips its canary's analysis")

NO_ROLLBACK_PLAN = Reason("NoRollbackPlan", "Needs a rollback plan", Awaits.PEOPLE)
FIRST_DEPLOYMENT = Reason("FirstDeployment", "Rollback plan does not fit", Awaits.PEOPLE)
NOT_FIRST_DEPLOYMENT = Reason("NotFirstDeployment", "Rollback plan does not fit", Awaits.PEOPLE)
NO_ROLLBACK_TARGET = Reason("NoRollbackTarget", "Nothing to roll back to", Awaits.PEOPLE)
IRREVERSIBLE = Reason("Irreversible", "Cannot be rolled back", Awaits.PEOPLE)


OPERATIONS_MAY_RELEASE = Reason("OperationsMayRelease", "Duties not separated")

TARGET_BUSY = Reason("TargetBusy", "Queued", Awaits.TIME)
QUEUED_BEHIND_PROMOTION = Reason("QueuedBehindPromotion", "Queued", Awaits.TIME)
INCIDENT_GOES_FIRST = Reason("IncidentGoesFirst", "Waits for an incident", Awaits.TIME)
TEST_IN_PROGRESS = Reason("TestInProgress", "Waits for another test", Awaits.TIME)
WOULD_DISPLACE = Reason("WouldDisplace", "Would displace a newer one", Awaits.TIME)
GIVES_WAY = (TEST_IN_PROGRESS, WOULD_DISPLACE)
PAUSE_BETWEEN_CLUSTERS = Reason(
    "PauseBetweenClusters", "Pause between clusters", Awaits.TIME, "Next cluster {on} {time}"
)
OVERTAKEN = Reason("Overtaken", "Overtaken")

DRIFT_DETECTED = Reason("DriftDetected", "Blocked by drift", Awaits.DRIFT)
DRIFT_CHANGED = Reason("DriftChanged", "Drift has changed", Awaits.DRIFT)
DRIFT_ACCEPTED = "DriftAccepted"
REDEPLOY_REMOVES_DRIFT = "RedeployRemovesDrift"

POLICIES_NOT_ENFORCED = Reason("PoliciesNotEnforced", "Policies not enforced")
SELF_TEST_PENDING = Reason("SelfTestPending", "Operator is starting", Awaits.TIME)
POLICIES_ENFORCED = "PoliciesEnforced"
UNCHANGED = "Unchanged"
CHANGED = "Changed"

# Reasons of a promotion's condition Succeeded while it is carried out, beside those of the gates
DEPLOYING = "Deploying"
DEPLOYMENT_QUEUED = Reason("DeploymentQueued", "Queued", Awaits.TIME)
ROLLING_BACK = Reason("RollingBack", "Failed, rolling back", Awaits.NOTHING)
ABORTING = Reason("Aborting", "Aborting", Awaits.NOTHING)
REMOVING = "Removing"
UPSTREAM_WITHDRAWN = "UpstreamWithdrawn"
MEASURING = Reason("Measuring", "Last measurements", Awaits.TIME)
METRICS_UNAVAILABLE = Reason("MetricsUnavailable", "Cluster was not watched")
UNHEALTHY = Reason("Unhealthy", "Unhealthy in a cluster", Awaits.NOTHING)
CRASHING = "Crashing"
DEGRADED = "Degraded"
WORKLOADS_GONE = "WorkloadsGone"
METRICS_VALID = "MetricsValid"
QUERIES_ACCEPTED = "QueriesAccepted"
AWAITING_VERIFICATION = "AwaitingVerification"
AWAITING_SIGN_OFF = "AwaitingSignOff"
SIGN_OFF_REJECTED = Reason("SignOffRejected", "Sign-off rejected")
REPLACED_BY_HAND = Reason("ReplacedByHand", "Replaced by hand", Awaits.NOTHING)

# Reasons of promotions that end before they start
ABORTED = "Aborted"
SUPERSEDED = "Superseded"

# Reasons of changes
REJECTED = "Rejected"
CANCELED = "Canceled"
NO_PLAN = "NoPlan"
NOT_AUTHORIZED = "NotAuthorized"
NOT_SUBMITTED = Reason("NotSubmitted", "Change not submitted", Awaits.PEOPLE)
INVALID_TRANSITION = "InvalidTransition"
UNAUTHORIZED = "Unauthorized"
NO_APPROVAL_RULE = "NoApprovalRule"
IN_IMPLEMENTATION = "InImplementation"
IMPLEMENTED = "Implemented"
REVIEW_OUTSTANDING = "ReviewOutstanding"
CLOSED = "Closed"

# Reasons of a hotfix's condition BackMerged
MERGED = "Merged"
HOTFIX_BACKED_OUT = "HotfixBackedOut"
BACK_MERGE_DUE = "BackMergeDue"
BACK_MERGE_OVERDUE = "BackMergeOverdue"

# Reasons of rule objects
EDIT_INVALID = "EditInvalid"
EFFECTIVE_IMMEDIATELY = "EffectiveImmediately"
TRAIN_INSIDE_FREEZE = "TrainInsideFreeze"
NAME_UNKNOWN = "NameUnknown"
ENVIRONMENT_UNKNOWN = "EnvironmentUnknown"

# Reasons of the condition Promotable
NO_OBSTACLES = "NoObstacles"
OBSTACLES_FOUND = "ObstaclesFound"
CHART_UNUSABLE = "ChartUnusable"
LOWER_VERSION = "LowerVersion"
LOSSES_FOUND = "LossesFound"

# Further reasons why a release does not get to an environment by itself
NOT_AUTOMATIC = "NotAutomatic"
PROMOTION_ENDED = "PromotionEnded"

# Reasons of the condition AccessMatchesSpec
MATCHES_SPEC = "MatchesSpec"
UNDECLARED_ACCESS = "UndeclaredAccess"

# Reasons of a cluster's condition Ready
CONNECTED = "Connected"
UNREACHABLE = "Unreachable"
KUBECONFIG_MISSING = "KubeconfigMissing"
KUBECONFIG_INVALID = "KubeconfigInvalid"
RENEWED = "Renewed"
RENEWAL_FAILED = "RenewalFailed"
CLUSTER_REPLACED = "ClusterReplaced"
OTHER_OPERATOR = "OtherOperator"
NOT_IN_ROOT_NAMESPACE = "NotInRootNamespace"

# Reasons of a notifier's condition Ready, and its events
CHANNEL_READY = "ChannelReady"
SECRET_MISSING = "SecretMissing"  # noqa: S105
ADDRESS_REFUSED = "AddressRefused"
TIME_ZONE_UNKNOWN = "TimeZoneUnknown"
DELIVERY_FAILING = "DeliveryFailing"
RECIPIENTS_REFUSED = "RecipientsRefused"
PERSON_WITHOUT_RIGHTS = "PersonWithoutRights"
NEWS_DROPPED = "NewsDropped"

# Reasons of gate Ticket
CHANGE_SYSTEM_UNAVAILABLE = Reason("ChangeSystemUnavailable", "Change system unavailable", Awaits.CONNECTION)
ROLLBACK_WITHOUT_TICKET = "RollbackWithoutTicket"
TICKET_MISSING = Reason("TicketMissing", "Waits for its ticket", Awaits.TIME)
TICKET_NOT_DUE = Reason("TicketNotDue", "Ticket is planned later", Awaits.TIME, "Planned for {time}")
TICKET_ON_HOLD = Reason("TicketOnHold", "Ticket on hold", Awaits.HOLD)
TICKET_READING_DUE = Reason("TicketReadingDue", "Ticket is being read", Awaits.TIME)
TICKET_ROLES_UNPROVABLE = Reason("TicketRolesUnprovable", "Ticket roles not set up")

# Reasons of a change system's condition Connected, besides those that the connector reports
CONNECTOR_SILENT = "ConnectorSilent"

# Problems and warnings that the connector reports
LOGIN_REFUSED = "LoginRefused"
RATE_LIMIT_REACHED = "RateLimitReached"
NO_USABLE_ANSWER = "NoUsableAnswer"
REQUEST_REFUSED = "RequestRefused"
FILTER_IGNORED = "FilterIgnored"
FIELDS_MISSING = "FieldsMissing"
TICKET_NOT_FOUND = "TicketNotFound"
TICKET_MOVED = "TicketMoved"
APPROVALS_HIDDEN = "ApprovalsHidden"
MEMBERS_UNREADABLE = "MembersUnreadable"
PLAN_NOT_ATTACHED = "PlanNotAttached"
DECISION_NOT_RELAYED = "DecisionNotRelayed"
NOT_WRITTEN_BACK = "NotWrittenBack"
BLACKOUTS_NOT_IMPORTED = "BlackoutsNotImported"
CONNECTOR_FAILED = "ConnectorFailed"

# Events of environments
BREAK_GLASS_ENDED = "BreakGlassEnded"
ON_CALL_NOT_GRANTED = "OnCallNotGranted"
JOB_REFUSED = "JobRefused"
ACCESS_REFUSED_TO_APPROVER = "AccessRefusedToApprover"

# Reasons of plans that cannot be made
CLUSTER_SCOPED = Reason("ClusterScoped", "Has cluster-wide objects")
NAMESPACE_NOT_ALLOWED = Reason("NamespaceNotAllowed", "Uses another namespace")
WILDCARD_ROLE = Reason("WildcardRole", "Has a wildcard role")
GRANT_NOT_ALLOWED = Reason("GrantNotAllowed", "Grants rights to others")
HELM_STORAGE_SECRET = Reason("HelmStorageSecret", "Has a forbidden Secret")
DEPENDS_ON_SECRET = Reason("DependsOnSecret", "Depends on a Secret")
SECRETS_NOT_READ = Reason("SecretsNotRead", "Not passed upstream", Awaits.OTHER_GATE)
NOTHING_TO_REMOVE = Reason("NothingToRemove", "Nothing to remove")
STEPS_IN_SEVERAL_CLUSTERS = Reason("StepsInSeveralClusters", "Step needs a single cluster")
CLUSTER_NOT_LISTED = Reason("ClusterNotListed", "Cluster no longer listed")
RELEASE_NOT_DEPLOYED = Reason("ReleaseNotDeployed", "Another release runs here")
NOT_CANONICAL = Reason("NotCanonical", "Invalid values or manifests")

# Reasons of releases and plans whose charts or values cannot be used
CACHE_FULL = Reason("CacheFull", "Operator's disk is full")
CHART_NOT_FOUND = Reason("ChartNotFound", "Chart not found")
CHART_TOO_LARGE = Reason("ChartTooLarge", "Chart too large")
CHART_UNREADABLE = Reason("ChartUnreadable", "Chart unreadable")
DIGEST_MISMATCH = Reason("DigestMismatch", "Chart digest differs")
SCHEMA_REFERENCE = Reason("SchemaReference", "Chart schema unusable")
REGISTRY_REFUSED = Reason("RegistryRefused", "Registry refuses access")
REGISTRY_UNREACHABLE = Reason("RegistryUnreachable", "Registry unreachable", Awaits.CONNECTION)
VALUES_MISSING = Reason("ValuesMissing", "Values not found")
VALUES_NOT_CANONICAL = Reason("ValuesNotCanonical", "Invalid values")
VALUES_TOO_LARGE = Reason("ValuesTooLarge", "Values too large")
VALUES_UNREADABLE = Reason("ValuesUnreadable", "Values unreadable")
RELEASE_TAMPERED = Reason("ReleaseTampered", "Release was tampered with")
RENDER_FAILED = Reason("RenderFailed", "Chart does not render")
NO_OVERLAY = Reason("NoOverlay", "No overlay for it")
HELM_STORAGE_UNREADABLE = Reason("HelmStorageUnreadable", "Helm storage unreadable")

# Reasons of conditions that say that all is well, or what differs
ACCEPTING_RELEASES = "AcceptingReleases"
BASELINE = "Baseline"
BASE_UNCHANGED = "BaseUnchanged"
BREAK_GLASS_OPEN = "BreakGlassOpen"
CONFIGURATION_CHANGED = "ConfigurationChanged"
HELD = "Held"
RESOLVED = "Resolved"
NOT_PROCESSED = "NotProcessed"
UP_TO_DATE = "UpToDate"
UPSTREAM_RESULTS_VALID = "UpstreamResultsValid"
VALID = "Valid"

# Reasons of events
AUDIT_RECORD_MISSING = "AuditRecordMissing"
AUTO_PROMOTED = "AutoPromoted"
AUTO_PROMOTION_REFUSED = "AutoPromotionRefused"
CHANGE_DRAFTED = "ChangeDrafted"
DRAFT_REFUSED = "DraftRefused"
DRIFT_CORRECTION = "DriftCorrection"
HELM_LOCK_CLEARED = "HelmLockCleared"
HOOK_REPEATED = "HookRepeated"
INTERNAL_ERROR = "InternalError"
OBJECT_UNREADABLE = "ObjectUnreadable"
RECORD_UNREADABLE = Reason("RecordUnreadable", "Audit record is unreadable")
ARCHIVE_FAILING = "ArchiveFailing"
CANARY_PAUSED = "CanaryPaused"
PODS_NOT_READY = "PodsNotReady"
PROMOTION_DELETED = "PromotionDeleted"
REMOVAL_FAILED = "RemovalFailed"
LEFT_BEHIND = "LeftBehind"
COPY_REMAINS = "CopyRemains"
NOTHING_LEFT_BEHIND = "NothingLeftBehind"
VERIFICATION_REPEATED = "VerificationRepeated"

# Findings of lockflight upgrade check
NOT_CHECKED = "NotChecked"
UNREADABLE = "Unreadable"
OLD_SPELLING = "OldSpelling"
DECIDER_NOT_A_PERSON = "DeciderNotAPerson"
FAILURE_STANDS = "FailureStands"
STATEMENT_MISSING = "StatementMissing"
DEPLOYMENT_RUNNING = "DeploymentRunning"
MEASURES_LATER = "MeasuresLater"
SKIPS_EARLIER_SIGN_OFFS = "SkipsEarlierSignOffs"
STANDARD_TEMPLATE_MISSING = "StandardTemplateMissing"
VALUES_READ_DIFFERENTLY = "ValuesReadDifferently"
CHANGE_SYSTEM_STRICTER = "ChangeSystemStricter"
OLDER_CHART = "OlderChart"
POLICIES_FROM_FILES = "PoliciesFromFiles"
IMAGE_KEPT = "ImageKept"

SHARED: Final = frozendict({str(each): each for each in tuple(globals().values()) if isinstance(each, Reason)})
"""The reasons whose words every reader of a status knows. The words of the others are stored with them."""
