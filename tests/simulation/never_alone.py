"""The reasons that no fixed seed has as the only obstacle, and why not. Take one off by adding a mistake or a seed."""

from tests.gates import examples
from tests.simulation.reasons import ANY_GATE, Reason


def _of(**names_by_gate: str) -> tuple[Reason, ...]:
    return tuple(
        Reason(ANY_GATE if gate == "any_gate" else gate, name)
        for gate, names in names_by_gate.items()
        for name in names.split()
    )


NEVER_ALONE = {
    "No history has hundreds of applications.": _of(Binding="TooManyTargets"),
    "No history has bought software, or people who are only on call.": _of(Rules="NotAnEmergency", Source="NotBought"),
    "No action deletes the chart that runs.": _of(StandardPattern="RunningChartUnavailable"),
    "It only repeats that another gate is closed.": _of(
        Artifacts="UpstreamNotPassed",
        ChangeWindow="NoMatchingChange",
        Order="ReleaseNotReady",
        RollbackPlan="NoMatchingChange",
        Ticket="NoMatchingChange",
        any_gate="PlanMissing",
    ),
    "Another gate closes with it in production: Binding, Order, Rules, or ChangeControl.": _of(
        Binding="AdoptedElsewhere SecretsNotRead",
        ChangeWindow="ScheduleEnded",
        Order="AdoptedElsewhere UpstreamMissing",
        Rules="EnvironmentInvalid",
    ),
    (
        "A promotion sees these faults of a chart only as ReleaseNotReady, unless the chart goes bad later, which "
        "no action does."
    ): _of(
        Binding="ChartNotFound DigestMismatch",
    ),
    "By itself, it lasts only until the operator's next pass or reading, and the status is read after that.": _of(
        Admission="SelfTestPending",
        ChangeControl="PlanChanged",
        Provenance="SignaturesNotRead",
        Ticket="TicketReadingDue",
    ),
    (
        "Argo CD and Flux in memory are always installed and set up correctly, except for the rights of Argo CD's "
        "server."
    ): _of(
        Binding="DestinationUnknown DestinationUnreachable SyncWindowClosed ToolMisconfigured "
        "ToolNotInstalled ToolObjectIgnored ToolObjectInvalid ToolObjectMissing "
        "ToolObjectWithoutConsent ToolSuspended ToolTooOld ToolUnreadable UnsupportedByTool",
    ),
    "The registry and Helm in memory have no real archives or storage, and tags are not resolved.": _of(
        Artifacts="ChartNotPinned ImageNotPinned",
        Binding="ChartTooLarge ChartUnreadable HelmEngineRequired HelmStorageUnreadable RegistryRefused "
        "SchemaReference",
        Provenance="ArtifactNotPinned",
    ),
    (
        "No history has canaries, external steps, overlays, immutable fields, or charts that use values from Secrets."
    ): _of(
        Binding="CanaryUnsupported DependsOnSecret ImmutableField NoOverlay StepsInSeveralClusters",
        Risk="AnalysisSkipped",
    ),
    (
        "People only approve, reject, and hold tickets. They set no states or dates, and the system is set up "
        "correctly."
    ): _of(
        Ticket="TicketApprovalsUnchecked TicketCanceled TicketClosed TicketDatesInvalid TicketNotDue "
        "TicketNotReady TicketRolesUnprovable TicketStateUnknown",
    ),
    "Only signatures and provenance are required, by one trusted key, under a rule that matches everything.": _of(
        Evidence="EvidenceUnverified",
        Provenance="BaseMissing NoMatchingRule SbomMissing SignerNotTrusted",
    ),
    "Where the Git server is asked, each release names its commit, and that is on its branch.": _of(
        Evidence="StartingCommitMissing",
        Source="BaseMissing NotOnBranch RevisionMissing TagNotConfirmed",
    ),
    "The only access that a history grants is above the ceiling.": _of(
        AccessLadder="AccessAboveUpstream OperationsMayRelease ProgramNotDeclared",
    ),
    "Only production has a watch period, and nothing comes after it.": _of(Order="UnhealthyUpstream"),
    "No history copies a withheld value, or deploys until the adopted revision is gone.": _of(
        Binding="SecretWithheld StartingPointLost"
    ),
    "In each history, values stand under the right names, and fixes change and keep them.": _of(
        Binding="FixChangesNothing SecretsOverlap ValuesDropped ValuesForManifests ValuesForUnknownApplication "
        "ValuesForUnknownEnvironment ValuesFromInBaseline"
    ),
    "No change brings new values to several environments.": _of(Order="ValuesNotUpstream"),
    "No target moves.": _of(Binding="TargetMoved"),
    "Nobody damages an audit record.": _of(Evidence="RecordUnreadable", RollbackPlan="RecordUnreadable"),
    "No action makes this mistake.": _of(
        Binding="ClusterNotListed NotCanonical ReleaseTampered",
        Requires="RequiredByDependent",
        Rules="RulesRejected",
        StandardPattern="CatalogRejected",
        any_gate="EnvironmentMissing",
    ),
    "No fixed seed happens to have it alone. New seeds may, but more fixed ones would make the tests too slow.": _of(
        Binding="ClusterNotReady DeletesData NoLongerManaged NothingToRemove PlanChanged RegistryUnreachable",
        Cadence="CandidateReplaced TrainMissed",
        ChangeControl="AmbiguousChange ApprovalExpired AttemptsExhausted ChangeRejected",
        ChangeWindow="WindowTooShort",
        Concurrency="Measuring MetricsUnavailable Overtaken QueuedBehindPromotion TestInProgress Unhealthy",
        Drift="DriftChanged",
        Evidence="HistoryDiverged ReviewsNotRead ScanOutdated",
        Order="AlreadyManaged NeverVerifiedInEnvironment",
        Provenance="ProvenanceMissing SignaturesUnreadable",
        Requires="BreaksDependent CompanionFailed CompanionGoesFirst CompanionsWithoutOrder "
        "DependentGoesFirst RequirementChanging RequirementNotMet RequirementNotVerified",
        RollbackPlan="FirstDeployment FixNotIncluded NoRollbackTarget NotARollback",
        Rules="RuleApprovalsMissing",
        Soak="CrashingUpstream NotRunningUpstream SoakNotMeasured UnhealthyUpstream",
        Source="SourceNotRead",
        StandardPattern="CatalogApprovalsMissing NoRunningRelease StandardChangeExpired StandardChangeSuspended",
        Ticket="ChangeSystemUnavailable TicketMissing TicketNotApproved TicketRejected TicketUnreadable",
        Version="BaseMissing NotAHotfix RollbackUnseen RouteNotPermitted VersionReused",
        any_gate="CannotEvaluate",
    ),
}
NEVER_ALONE |= {
    f"{each.gate}: {why}": _of(**{each.gate: names}) for each in examples() for why, names in each.never_alone.items()
}
