"""Builds the gates' input for ``lockflight plan``, which runs with a person's rights instead of the operator's.

What the person cannot read, such as access and the admission policies, comes from the status that the operator wrote.
The rest is assumed to be fine and listed in ``ForecastInput.not_checked``. This is never used for decisions. ``as_of``
turns an object back to an earlier time.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final, Protocol

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, DeclaredRisk
from lockflight.api.common import ENVIRONMENT_LABEL, STACK_LABEL, TIER_LABEL, ChangeType, find
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.next_steps import StepObject, meaning_of
from lockflight.api.promotion import Outcome, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.rights import AssumedRights, Signature, UntrustedSignature
from lockflight.policy.changes.risk import declared_risk
from lockflight.policy.changes.tickets import required_system
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import NamedVerdict, Verdict, passed, waiting
from lockflight.policy.gates import evaluate_all, gates_where
from lockflight.policy.gates.assumed_change import assumed_digest
from lockflight.policy.plans.building import external_steps
from lockflight.policy.plans.model import Plan, PlannedComponent, PlanProblem, Revision, deployer_user
from lockflight.policy.promotions.gate_input import (
    Assumption,
    EffectiveEnvironment,
    PartialInput,
    with_objects,
    with_observed,
)
from lockflight.policy.promotions.observed import RelatedApplication
from lockflight.policy.releases.evidence import attestations_to_verify
from lockflight.policy.supply_chain.artifacts.rules import artifact_rules
from lockflight.policy.supply_chain.scans.judgment import scan_rule
from lockflight.policy.targets.access.grants import permanent_grants
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.policy.targets.access.ladder import Ladder, access_to_target, operations_subjects, recorded_holding
from lockflight.policy.targets.access.rbac import RbacSubject
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.policy.targets.drift.manifest_comparison import Drift

_FORECAST_FROM_STATUS: Final = gates_where(lambda gate: gate.forecasts_from_status)


@dataclass(frozen=True, slots=True)
class ReadableTarget:
    """What the person could read about a target."""

    namespace: TargetNamespace | None
    revisions: tuple[Revision, ...]
    drift: Drift | PlanProblem
    neighbors: Mapping[str, RelatedApplication] = field(default_factory=dict)
    upstream: Mapping[str, Environment] = field(default_factory=dict)
    """The environments directly upstream."""
    break_glass: str = ""
    """The group with emergency access, which gate AccessLadder ignores."""
    unread: Mapping[str, str] = field(default_factory=dict)
    """What the person may not read, by gate."""


@dataclass(frozen=True, slots=True)
class ForecastInput:
    """An input, and what in it was not checked."""

    gate_input: PartialInput
    not_checked: Mapping[str, str] = field(default_factory=dict)
    """What was assumed to be fine, by gate. The verdicts of an open promotion take precedence."""

    def verdicts(self, at: datetime, evaluated: Sequence[NamedVerdict] = ()) -> tuple[NamedVerdict, ...]:
        """Return every gate's verdict at ``at``; its message says what was not checked.

        ``evaluated`` is the result of ``evaluate_all``, if that is known already.
        """
        return tuple(self._verdict(row) for row in evaluated or evaluate_all(self.gate_input, at))

    @property
    def not_evaluated(self) -> frozenset[str]:
        """Gates that only the operator can evaluate. Forecasts ignore them."""
        return frozenset(self.not_checked).difference(_FORECAST_FROM_STATUS)

    def by_operator(self, gate: str) -> Verdict | None:
        """Return the operator's stored verdict on a gate in ``not_evaluated``; None if there is none."""
        if gate not in self.not_evaluated:
            return None
        request, release = self.gate_input.request, self.gate_input.release
        for row in request.status.gates:
            if row.name == gate:
                reason = meaning_of(row.reason, row.meaning)
                verdict = Verdict(row.outcome, reason, row.message, row.retry_at, steps=row.steps or ())
                return verdict.behind(*row.blockers or ()) if row.behind_blockers else verdict
        for obstacle in release.status.obstacles if release is not None else ():
            if obstacle.gate == gate and request.environment in obstacle.environments:
                return Verdict(Outcome.DENIED, reasons.OBSTACLES_FOUND, obstacle.message)
        return None

    def _verdict(self, row: NamedVerdict) -> NamedVerdict:
        missing, verdict = self.not_checked.get(row.gate), self.by_operator(row.gate)
        if verdict is not None:
            return NamedVerdict(row.gate, verdict)
        if missing is not None and row.gate == reasons.PROVENANCE and row.verdict.outcome is not Outcome.NOT_APPLICABLE:
            # Without the images, roots, and mirrors that the operator has, a closed gate would mean nothing.
            return NamedVerdict(row.gate, passed(f"not checked: {missing}"))
        if (
            missing is not None
            and row.verdict.reason == reasons.NO_RUNNING_RELEASE
            and self.gate_input.observed.revisions
        ):
            # Something runs, but only the operator can compare the release with it.
            return NamedVerdict(
                row.gate, _exceeded_pattern(self.gate_input.change) or passed(f"not checked: {missing}")
            )
        if missing is None or row.verdict.outcome is not Outcome.PASSED:
            return row
        message = f"{row.verdict.message}; not checked: {missing}"
        return NamedVerdict(row.gate, replace(row.verdict, message=message))


def _exceeded_pattern(change: ChangeRequest | None) -> Verdict | None:
    approved = find(change.status.conditions, reasons.APPROVED) if change is not None else None
    if approved is None or approved.reason != reasons.PATTERN_EXCEEDED:
        return None
    return waiting(approved.reason, approved.message)


class ReadableStack(Protocol):
    """The objects of a stack that a person can read."""

    @property
    def effective_environments(self) -> Mapping[str, EffectiveEnvironment]:
        """All environments with their effective rules, by name."""

    def open_promotion(self, release: str, environment: str) -> Promotion | None:
        """Return the open promotion of the release to the environment."""

    def changes_of(self, release: Release) -> Sequence[ChangeRequest]:
        """Return the changes that bring the release, in any phase."""

    def release_of(self, name: StepObject) -> Release | None:
        """Return the release of this stack with that name, or that of the promotion with that name."""

    def forecast_input(self, release: Release, environment: str, request: Request | None = None) -> ForecastInput:
        """Return the input for the gates. ``release`` may carry assumed proofs of passing."""


def forecast_input(s: PartialInput, target: ReadableTarget) -> ForecastInput:
    """Complete ``s`` with what could be read about the target and what the operator wrote to status."""
    release, environment, effective = s.release, s.environment, s.effective
    if release is None or environment is None or effective is None:
        return ForecastInput(s)
    name, namespace = effective.name, environment.target_namespace(release.spec.application)
    unbound = f"{target.unread[reasons.BINDING]}; " if reasons.BINDING in target.unread else ""
    not_checked = {
        **target.unread,
        reasons.BINDING: f"{unbound}whether the charts render with the values of {name}, and whether "
        f"{deployer_user(namespace)} may apply them",
        reasons.ARTIFACTS: f"the images that the charts name with the values of {name}",
        reasons.DATA_POLICY: f"the data class labels in {namespace}",
    }
    if artifact_rules(effective):
        not_checked[reasons.PROVENANCE] = "the signatures of the charts and images"
    if scan_rule(effective.spec) is not None:
        not_checked[reasons.EVIDENCE] = f"the scans of the images that the charts name with the values of {name}"
    change = s.change
    if change is not None:
        recorded = any(row.environment == name and row.risk is not None for row in change.status.plans)
        source = "taken from the change" if recorded else "not computed yet"
        not_checked[reasons.RISK] = f"what would change in {namespace}: its risk is {source}"
        if change.spec.type is ChangeType.STANDARD:
            not_checked[reasons.STANDARD_PATTERN] = f"whether the pattern covers what would change in {namespace}"
        s = with_objects(s, changes=(_as_recorded(change, name),))
    admission = _admission(environment)
    ladder = _ladder(environment, effective, release.spec.application, target)
    if admission is None:
        not_checked[reasons.ADMISSION] = "whether the admission policies are in force"
    if ladder is None:
        not_checked[reasons.ACCESS_LADDER] = f"who has access to {namespace}"
    elif operations_subjects(effective.spec.access or ()):
        not_checked[reasons.ACCESS_LADDER] = "whether subjects with purpose Operations may create Releases"
    if change is not None and change.status.approvals and isinstance(s.observed.rights, AssumedRights):
        not_checked[reasons.CHANGE_CONTROL] = "whether the approvers still have their roles"
    if required_system(effective) is not None:
        not_checked[reasons.TICKET] = "whether the ticket still says so"
    s = with_observed(
        s.assuming(Assumption.LAST_READING),
        namespace=target.namespace,
        deployer_has_access=True,
        revisions=target.revisions,
        drift=target.drift,
        related_applications=target.neighbors,
        plan=_plan(s, release, name, namespace),
        running_footprints=(),
        data_labels={},
        admission=admission or AdmissionStatus(),
        ladder=ladder or Ladder(()),
        signatures=_unverified(release, effective),
    )
    return ForecastInput(s, not_checked)


def join_clusters(forecast_inputs: Sequence[ForecastInput]) -> ForecastInput:
    """Return the forecast's input for all clusters of an environment, given that of each."""
    first, *others = forecast_inputs
    if not others:
        return first
    missing: dict[str, dict[str, None]] = {}
    for each in forecast_inputs:
        for gate, text in each.not_checked.items():
            missing.setdefault(gate, {})[text] = None
    gate_input = replace(first.gate_input, other_clusters=tuple(each.gate_input for each in others))
    return ForecastInput(gate_input, {gate: "; ".join(texts) for gate, texts in missing.items()})


def expected_namespace(environment: Environment, application: str) -> TargetNamespace:
    """Return the target namespace with the labels that it should have."""
    meta = environment.metadata
    labels = {STACK_LABEL: meta.namespace, ENVIRONMENT_LABEL: meta.name, TIER_LABEL: environment.spec.tier.value}
    return TargetNamespace(environment.target_namespace(application), labels)


def _plan(s: PartialInput, release: Release, environment: str, namespace: str) -> Plan:
    """Return a stand-in for the plan, without images and objects, which are not known here."""
    digests = {row.name: row.chart_digest for row in release.status.components}
    components = tuple(
        PlannedComponent(
            name=each.name,
            helm_release=each.helm_release(release.spec.application),
            chart_digest=digests[each.name],
            values_digest="",
            manifest_digest="",
            reversible=each.reversible,
        )
        for each in release.spec.parts(environment)
        if each.name in digests
    )
    return Plan(namespace, components, assumed_digest(s), steps=external_steps(release))


def _admission(environment: Environment) -> AdmissionStatus | None:
    """Return the result of the operator's self-test from the environment's status, or None."""
    enforced = find(environment.status.conditions, reasons.ADMISSION_ENFORCED)
    if enforced is None:
        return None
    if enforced.status == "True":
        return AdmissionStatus()
    if enforced.reason == reasons.POLICIES_NOT_ENFORCED:
        return AdmissionStatus(problems=(enforced.message,))
    return AdmissionStatus(unknown=(enforced.message,))


def _ladder(
    environment: Environment, effective: EffectiveEnvironment, application: str, target: ReadableTarget
) -> Ladder | None:
    """Return who has access, from the status of this environment and those upstream, or None."""
    stages = (environment, *target.upstream.values())
    if any(find(each.status.conditions, reasons.ACCESS_MATCHES_SPEC) is None for each in stages):
        return None
    declared = {grant.binding for grant in permanent_grants(effective.spec.access or ())}
    rows = access_to_target(environment, application)
    return Ladder(
        target=tuple(map(recorded_holding, rows)),
        upstream={
            name: tuple(map(recorded_holding, access_to_target(e, application))) for name, e in target.upstream.items()
        },
        temporary=frozenset(
            (recorded_holding(row).subject, row.via) for row in rows if not row.foreign and row.via not in declared
        ),
        exempt=frozenset({RbacSubject("Group", target.break_glass)}),
    )


def _unverified(release: Release, effective: EffectiveEnvironment) -> dict[str, Signature]:
    """Return all signatures as not verified, because only the operator does that."""
    untrusted = UntrustedSignature(
        "has a signature that only the operator can verify: see gate Evidence of the promotion"
    )
    return dict.fromkeys(attestations_to_verify(release, effective.spec), untrusted)


def _as_recorded(change: ChangeRequest, name: str) -> ChangeRequest:
    """Return the change with the computed risk as its declared one, if that is higher."""
    row = next((p for p in change.status.plans if p.environment == name), None)
    declared = declared_risk(change.spec.risk)
    if row is None or row.risk is None or (declared is not None and declared.rank >= row.risk.rank):
        return change
    assessment = change.spec.risk.assessment if change.spec.risk else None
    risk = DeclaredRisk(impact=row.risk, likelihood=row.risk, assessment=assessment)
    return change.with_fields(spec=change.spec.with_fields(risk=risk))


def as_of(obj: AnyObject, when: datetime) -> AnyObject | None:
    """Return an object as of ``when``, or None if it did not exist. Edits of its spec since then are not undone."""
    created = obj.metadata.creation_timestamp
    match obj:
        case Release() | Promotion() | ChangeRequest() | FreezeWindow() if created is not None and created > when:
            return None
        case Release():
            return _release_then(obj, when)
        case ChangeRequest():
            return _change_then(obj, when)
        case _:
            return obj


def _release_then(release: Release, when: datetime) -> Release:
    rows = tuple(
        row.with_fields(
            verified_at=row.verified_at if row.verified_at and row.verified_at <= when else None,
            signed_off_at=row.signed_off_at if row.signed_off_at and row.signed_off_at <= when else None,
        )
        for row in release.status.environments
        if row.deployed_at <= when
    )
    return release.with_fields(status=release.status.with_fields(environments=rows))


def _change_then(change: ChangeRequest, when: datetime) -> ChangeRequest:
    """Remove later decisions and uses, and the phase that resulted from them."""
    seen_at = {o.index: o.at for o in change.status.observed}
    count = next((i for i in range(len(change.status.approvals)) if seen_at.get(i, when) > when), None)
    approvals = change.status.approvals[:count]
    uses = tuple(use for use in change.status.used_by if use.at <= when)
    phase = change.status.phase if len(uses) == len(change.status.used_by) else None
    update = {"approvals": approvals, "used_by": uses, "phase": phase}
    return change.with_fields(status=change.status.with_fields(**update))
