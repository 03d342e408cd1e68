"""Collects what approvers see of a change: what it would modify, why, how to roll it back, and the decisions so far.

``change_diff`` puts the change's plan beside what runs in each environment. The other functions turn that into lines,
rows, and data. The "account" is the change's list of statements from ``policy/changes/account/``.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, tzinfo
from itertools import groupby

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.analysis import AnalysisState
from lockflight.api.changerequest import ChangePlan, ChangeRequest, FieldChange
from lockflight.api.common import Schema
from lockflight.api.environment import Environment, TargetStatus, UnknownTarget
from lockflight.api.environment_rules import DriftStatus
from lockflight.api.history import ChangeHistory
from lockflight.api.promotion import GateStatus, Outcome, Phase, PlanStatus, Promotion
from lockflight.api.release import Release
from lockflight.api.services import Departure
from lockflight.insight.changes.immutable import describe_immutable
from lockflight.insight.common.wording import Fact, one_line, short
from lockflight.insight.promotions.measurements import Series, dump_series, series_of_release, summary_of
from lockflight.insight.targets.drift import drift_in, drift_lines
from lockflight.policy.approvals.counted import describe_count
from lockflight.policy.approvals.decisions import change_approvals
from lockflight.policy.approvals.persons import BUILT_IN, Persons, persons_of
from lockflight.policy.approvals.ratifications import VOID_WITHDRAWAL, decision_words, describe_decision
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.decisions import Act, decision_acts
from lockflight.policy.changes.account.statements import Account, Part, Statement, detail, unusual
from lockflight.policy.changes.background.collecting import decision_events, in_order
from lockflight.policy.changes.bulk import with_all_targets
from lockflight.policy.changes.obstacles import describe_closed_gates
from lockflight.policy.changes.removal_text import removal_notes
from lockflight.policy.changes.unauthorized import change_application
from lockflight.policy.history.outcome import Outcome as DeploymentOutcome
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.plans.whole_difference import WholeChange, WholeDifference, unpack
from lockflight.policy.releases.services import describe_absence, service_of


@dataclass(frozen=True, slots=True)
class EnvironmentDiff:
    """The differences in one environment."""

    name: str
    digest: str | None
    summary: str
    running: TargetStatus | None
    running_plan: PlanStatus | None
    planned: PlanStatus | None
    """The complete plan, if a promotion has it. Its digest equals ``digest``."""
    changes: ChangePlan | None = None
    """The differences by field, from the change's status."""
    drift: tuple[DriftStatus, ...] = ()
    """How live objects differ from the release that runs there."""
    by_cluster: Mapping[str, TargetStatus | None] = field(default_factory=dict, kw_only=True)
    """What runs in each cluster, if they differ. ``running`` is then the release that came last."""
    is_elsewhere: bool = field(default=False, kw_only=True)
    """Whether ``running`` is in another namespace or cluster than the change's target, as after a move."""
    absence: Departure | None = field(default=None, kw_only=True)
    """How the application has left, if it has."""
    is_used: bool = field(default=False, kw_only=True)
    """Whether the change was carried out there, so that its old values are no longer those that run."""
    unknown: UnknownTarget | None = field(default=None, kw_only=True)
    """Set if it is not known what runs there."""

    @property
    def secrets(self) -> str | None:
        """Whether the values of Secrets change, which are never shown."""
        before, after = (p.secrets_digest if p else None for p in (self.running_plan, self.planned))
        if not before and not after:
            return None
        planned = short(after) if self.planned is not None else "known once it is promoted"
        cluster = next(cluster_of(each.namespace) for each in (self.planned, self.running_plan) if each)
        where = f" in {cluster}" if cluster else ""
        return f"Secret values{where}, by digest: {short(before)} -> {planned} (recorded, not binding)"


@dataclass(frozen=True, slots=True)
class ChangeDiff:
    """A change and everything that an approver needs to see."""

    change: ChangeRequest
    release: Release | None
    environments: tuple[EnvironmentDiff, ...]
    counted_evidence: Mapping[str, str]
    """By environment: which evidence counts there, or what is missing. Empty before the first promotion."""
    persons: Persons = BUILT_IN
    measured: tuple[Series, ...] = ()
    """The analyses of the release, in all environments."""
    needs_no_evidence: frozenset[str] = frozenset()
    """The environments in ``counted_evidence`` where the gate does not apply."""
    promotions: tuple[Promotion, ...] = field(default=(), kw_only=True, repr=False)
    outcomes: tuple[DeploymentOutcome, ...] = field(default=(), kw_only=True)
    """What became of the deployments under the change."""

    def account(self, zone: tzinfo | None) -> Account:
        """The account of the change, with what only the objects of its stack tell. Times are in ``zone``."""
        account = account_of(
            self.change,
            zone,
            release=self.release,
            promotions=self.promotions,
            outcomes=self.outcomes,
            persons=self.persons,
        )
        return replace(account, statements=(*account.statements, *self._from_stack()))

    def _from_stack(self) -> Iterator[Statement]:
        change, status = self.change, self.change.status
        is_ahead = not status.used_by and change.spec.unauthorized is None
        for drifted in (each for each in self.environments if each.drift and is_ahead):
            yield unusual(Part.CONTENT, "Drift", f"what runs in {drifted.name} was changed by hand")
        for series in self.measured:
            statement = unusual if series.analysis.state is AnalysisState.FAILED else detail
            yield statement(Part.WAY, "Metrics", summary_of(series).text)
        for name, text in self.counted_evidence.items():
            if name in change.spec.environments and name not in self.needs_no_evidence:
                yield detail(Part.WAY, f"Gate Evidence in {name}", text)
        if self.release is not None:
            yield detail(Part.CONTENT, "Release", f"{change.spec.release}, digest {short(self.release.status.digest)}")
        elif change.spec.release:
            yield unusual(Part.CONTENT, "Release", f"{change.spec.release}, which is not in the cluster")
        if change.spec.unauthorized is None:
            yield detail(
                Part.TIME, "Plan digest", status.plan_digest or f"none yet: {status.waits_for or 'not planned'}"
            )

    def dump(self) -> Mapping[str, object]:
        return _dump(self)


def change_diff(
    change: ChangeRequest,
    release: Release | None,
    environments: Mapping[str, Environment],
    promotions: Sequence[Promotion],
) -> ChangeDiff:
    """Return everything that is shown about a change, from the objects of its stack.

    For each environment, it puts the change's plan beside what runs there. An environment that does not exist, or may
    not be read, still gets its row.
    """
    plans = {p.environment: p for p in change.status.plans}
    # An earlier promotion can have the same plan with other secret values.
    uses = {use.promotion_uid for use in change.status.used_by}
    waiting = (None, Phase.WAITING, Phase.ON_HOLD)
    own_promotions = [p for p in promotions if p.metadata.uid in uses or p.status.phase in waiting]
    application = release.spec.application if release else change_application(change)
    rows = []
    for name in with_all_targets(change).spec.environments:
        plan, environment = plans.get(name), environments.get(name)
        targets = environment.targets_of(application) if environment else ()
        # Of several clusters, the one that was deployed last stands for all. `by_cluster` has any differences.
        running = max(targets, key=lambda target: target.deployed_at, default=None)
        planned = _plan_of(own_promotions, digest=plan.digest) if plan else None
        rows.append(
            EnvironmentDiff(
                name,
                plan.digest if plan else None,
                plan.summary if plan else "",
                running,
                _plan_of(promotions, uid=running.promotion_uid, beside=planned) if running else None,
                planned,
                plan,
                drift_in(environment, application) if environment else (),
                by_cluster=_differing_clusters(environment, application) if environment else {},
                is_elsewhere=bool(change.spec.left_in or (environment and running and environment.has_moved(running))),
                absence=service_of(environment, release or application).absence if environment else None,
                unknown=environment.unknown_target(application) if environment else None,
                is_used=any(use.environment == name and use.finished for use in change.status.used_by),
            )
        )
    gates = _evidence_gates(release, promotions) if release else {}
    evidence = {name: gate.message for name, gate in gates.items()}
    exempt = frozenset(name for name, gate in gates.items() if gate.outcome is Outcome.NOT_APPLICABLE)
    measured = series_of_release(change.spec.release or "", promotions)
    outcomes = Outcomes((change, release, *environments.values(), *promotions)).of_change(change) if uses else ()
    persons = persons_of(environments.values())
    return ChangeDiff(
        change,
        release,
        tuple(rows),
        evidence,
        persons,
        measured,
        exempt,
        promotions=tuple(promotions),
        outcomes=outcomes,
    )


def _evidence_gates(release: Release, promotions: Sequence[Promotion]) -> Mapping[str, GateStatus]:
    """What gate Evidence says about the release. Only the operator can decide whose evidence counts."""
    return {
        promotion.spec.environment_ref.name: gate
        for promotion in sorted(promotions, key=lambda p: str(p.metadata.creation_timestamp))
        if promotion.spec.release_ref.name == release.metadata.name
        for gate in promotion.status.gates
        if gate.name == reasons.EVIDENCE and gate.message
    }


def _differing_clusters(environment: Environment, application: str) -> Mapping[str, TargetStatus | None]:
    targets = {each.cluster: each.target_of(application) for each in environment.by_cluster()}
    return targets if len({each and (each.digest, each.shown_version) for each in targets.values()}) > 1 else {}


def _plan_of(
    promotions: Sequence[Promotion],
    *,
    uid: str | None = None,
    digest: str | None = None,
    beside: PlanStatus | None = None,
) -> PlanStatus | None:
    """Return a promotion's plan, by its UID or else by digest. With ``beside``, return it for that plan's cluster."""
    for promotion in promotions:
        plan = promotion.status.plan
        if plan and (promotion.metadata.uid == uid if uid else plan.digest == digest):
            return promotion.status.plan_at(beside.namespace) if beside else plan
    return None


def title(change: ChangeRequest) -> str:
    phase = change.status.phase.value if change.status.phase else "New"
    return f"{change.metadata.name}: {change.spec.title} ({change.spec.type.value}, {phase})"


def fact_of(statement: Statement) -> Fact:
    """A statement as a terminal prints it."""
    label = statement.label[0].lower() + statement.label[1:]
    return Fact(label, statement.text, statement.more, statement.url)


def dump_history(change: ChangeRequest) -> dict[str, object]:
    """``status.history`` with the decisions on the change itself, as data for programs."""
    history = change.status.history or ChangeHistory()
    events = in_order((*history.events, *decision_events(change)))
    return {**history.with_fields(seen=None).dump(), "events": [event.dump() for event in events]}


def obstacles(change: ChangeRequest) -> list[Fact]:
    """What would still hold an emergency after its approval, with the ways past it."""
    return [Fact("also held by", text, ways_past) for text, ways_past in describe_closed_gates(change)]


# What it would modify

FIELD_HEADERS = ("object", "field", "running", "planned")
_RANDOM_NOTE = "Fields marked (differs each time) get a new value every time the chart is rendered."


def environment_title(row: EnvironmentDiff, change: ChangeRequest) -> str:
    """The environment, what runs there, and the digest of the plan."""
    runs = runs_there(row, change)
    if change.spec.unauthorized is not None:
        return f"{row.name}: {runs}"
    return f"{row.name}: {f'{runs}, ' if runs else ''}plan {row.digest or 'none yet'}"


def runs_there(row: EnvironmentDiff, change: ChangeRequest) -> str:
    """Say what runs in the environment, and so is replaced; empty for an activity, a bulk change, or an adoption."""
    is_adoption = any(plan.adoption for plan in change.status.plans)
    if change.spec.activity is not None or change.spec.releases is not None or is_adoption:
        return ""
    if row.unknown is not None:
        return f"what runs there is {row.unknown}"
    if row.by_cluster:
        versions = {cluster: each.shown_version if each else "nothing" for cluster, each in row.by_cluster.items()}
        return ", ".join(f"{version} runs in {cluster}" for cluster, version in versions.items())
    if (running := row.running) is None:
        return "nothing runs there" if row.absence is None else describe_absence(row.absence)
    place = f"in {running.namespace}" if row.is_elsewhere else "there"
    return f"{running.shown_version} runs {place} ({'left by a failure' if running.components else running.release})"


def immutable_notes(row: EnvironmentDiff) -> list[str]:
    """One note for each object that cannot be updated."""
    return [describe_immutable(change) for change in row.changes.immutable] if row.changes else []


def removed_notes(row: EnvironmentDiff) -> list[str]:
    """What the changed objects do not show: the data that stays, and what a rollback removes."""
    return list(removal_notes(row.changes.removals)) if row.changes else []


def drift_note(row: EnvironmentDiff) -> str:
    """What somebody has changed there by hand; empty if nothing."""
    lines = [line for drift in row.drift for line in drift_lines(drift)]
    consequence = "A deployment resets such fields, and removes those that were added."
    return f"What runs there now was changed by hand: {'; '.join(lines)}. {consequence}" if lines else ""


def field_headers(row: EnvironmentDiff) -> tuple[str, ...]:
    """Return the headers of the table of fields. After drift, the old values are "promoted", not "running"."""
    if row.is_used:
        return *FIELD_HEADERS[:2], "before", "after"
    return tuple("promoted" if row.drift and header == "running" else header for header in FIELD_HEADERS)


def field_rows(plan: ChangePlan) -> list[tuple[str, str, str, str]]:
    """The objects and fields that would change, with the values that run and those planned."""
    return [_field_row(row) for row in plan.changes]


def diff_command(change: ChangeRequest) -> str:
    """The command that shows the whole difference."""
    return f"lockflight -n {change.metadata.namespace} diff {change.metadata.name}"


def field_notes(plan: ChangePlan, change: ChangeRequest | None = None) -> Iterator[str]:
    """What the table of fields does not show, and how to see it."""
    command = diff_command(change) if change is not None else "lockflight -n STACK diff CHANGE"
    if plan.more_changes is None:
        yield f"The fields cannot be compared: {plan.changes_problem or 'the operator has not done so yet'}"
    elif not plan.changes:
        yield "No object changes."
    elif plan.all_changes:
        left_out = f"and {plan.more_changes} more" if plan.more_changes else "Long values are cut"
        yield f"{left_out}: to see the whole difference, run {command}"
    elif plan.more_changes:
        yield f"and {plan.more_changes} more, which are not stored in the change's status"
    if any(row.random for row in plan.changes):
        yield _RANDOM_NOTE


def whole_difference(plan: ChangePlan | None) -> WholeDifference | None:
    """All changes of a plan; None if the table of fields has them all, or if they are not stored."""
    return unpack(plan.all_changes) if plan is not None and plan.all_changes else None


def whole_lines(changes: Iterable[WholeChange]) -> Iterator[tuple[int, str]]:
    """The changes by object, as lines with their depth. Nothing is cut."""
    for name, of_object in groupby(changes, key=object_name):
        first, *others = of_object
        if first.how != "Changed":
            yield from ((0, f"{name}: {change.how.lower()}") for change in (first, *others))
            continue
        yield 0, name
        for change in (first, *others):
            yield from _whole_field(change)


def _whole_field(change: WholeChange) -> Iterator[tuple[int, str]]:
    values = [text for text in (change.old, change.new) if text is not None]
    if not values:
        yield 1, change.field or change.how.lower()
    elif not change.lines and not any("\n" in text for text in values):
        old, new = ("(none)" if text is None else text for text in (change.old, change.new))
        yield 1, f"{change.field}: {old} -> {new}"
    else:
        sides = ((sign, text) for sign, text in (("-", change.old), ("+", change.new)) if text is not None)
        yield 1, f"{change.field}:"
        lines = change.lines or (f"{sign}{line}" for sign, text in sides for line in text.splitlines())
        yield from ((2, line) for line in lines)


def whole_notes(difference: WholeDifference) -> Iterator[str]:
    """What even the whole difference does not show."""
    left_out = {"Excerpts": "long values are cut", "Fields": "values are left out"}.get(difference.detail)
    if left_out is not None:
        more = f", and so are {difference.more} more changes" if difference.more else ""
        yield (
            f"The difference is too large for one change, so {left_out}{more}: to see everything, raise one change "
            "per environment, or split the release into smaller steps."
        )
    if any(change.random for change in difference.changes):
        yield _RANDOM_NOTE


def object_name(change: FieldChange | WholeChange) -> str:
    """Kind and name. A test of the chart is marked, because a deployment does not create it."""
    return f"{change.object} (only in a Helm test)" if change.test else change.object


def _field_row(row: FieldChange) -> tuple[str, str, str, str]:
    if row.how != "Changed":
        return object_name(row), "", "-" if row.how == "Added" else "runs", "added" if row.how == "Added" else "removed"
    old, new = ("-" if text is None else one_line(text) for text in (row.old, row.new))
    return object_name(row), row.field or "", old, new


# Who decided


def approvals_title(change: ChangeRequest) -> str:
    """How many approvals there are."""
    return f"Approvals: {describe_count(change) or 'none yet'}"


def describe_act(act: Act) -> str:
    """Such as "cab: Approved by alice: Looks good"."""
    decision = ", ".join(filter(None, (describe_decision(act.what, act.who), act.terms)))
    return ": ".join(filter(None, (act.role, decision, act.comment)))


def approvals(change_diff: ChangeDiff) -> Iterator[str]:
    """Each decision so far, with why it does not count, or what else has ended it."""
    change = change_diff.change
    status, acts = change.status, [act for act in decision_acts(change) if act.what != "Submitted"]
    notes = {each.index: f"does not count: {each.message}" for each in status.uncounted_approvals or ()}
    for act in acts:
        if act.index in notes:
            yield f"{describe_act(act)} ({notes[act.index]})"
        elif ends := "; ".join(each.cause for each in act.ends if not each.is_use):
            yield f"{describe_act(act)} ({ends})"
        else:
            yield describe_act(act)
    if status.required_approvals or status.uncounted_approvals:
        return
    # An earlier version wrote the status. Without current roles and delegations, only some reasons are known.
    ballot = change_approvals(change, (), (), release=change_diff.release, plan_digest=change.status.plan_digest)
    own = [entry for entry in ballot.entries if entry.on_behalf_of is None]
    rights = AssumedRights(persons=change_diff.persons)
    tally = replace(ballot, entries=own, void={}, valid_for=None, closes=None).count(rights)
    for ignored in tally.ignored:
        yield f"does not count: {ignored}"


def _dump_changes(plan: ChangePlan | None) -> Mapping[str, object]:
    whole = whole_difference(plan)
    if whole is not None:
        changes = [change.dump() for change in whole.changes]
        return {"changes": changes, "moreChanges": whole.more, "detail": whole.detail}
    if plan is None:
        return {"changes": [], "moreChanges": None}
    return {"changes": [change.dump() for change in plan.changes], "moreChanges": plan.more_changes}


def _ratifications(change: ChangeRequest) -> list[dict[str, object]]:
    """Return the decisions that are called otherwise than they are stored, such as an approval that ratifies."""
    entries = enumerate(zip(change.status.approvals, decision_words(change), strict=True))
    named = ((index, each, word) for index, (each, word) in entries if word not in (each.choice, VOID_WITHDRAWAL))
    return [{"index": index, "by": each.by, "called": word} for index, each, word in named]


def _dump(change_diff: ChangeDiff) -> Mapping[str, object]:
    change, release = change_diff.change, change_diff.release
    spec, status = change.spec, change.status
    return {
        "change": change.metadata.name,
        "type": spec.type.value,
        "phase": status.phase.value if status.phase else None,
        "generation": change.metadata.generation,
        "planDigest": status.plan_digest,
        "creator": change.metadata.creator,
        "requestedBy": spec.requested_by,
        "release": {
            "name": spec.release,
            "digest": release.status.digest if release else None,
            "source": _dump_one(release.spec.source) if release else None,
            "evidence": _dump_all(release.spec.evidence) if release else [],
            "attested": _dump_all(release.status.evidence) if release else [],
            "replacedFailures": _dump_all(status.replaced_failures),
            "scans": _dump_all(status.scans or ()),
            "countedEvidence": dict(change_diff.counted_evidence),
        },
        "releases": _dump_all(spec.releases),
        **dump_series(change_diff.measured),
        "mayReplace": list(release.spec.replace or ()) if release else [],
        "activity": _dump_one(spec.activity),
        "risk": _dump_one(status.risk),
        "assessment": spec.risk.assessment if spec.risk else None,
        "rollbackPlan": _dump_one(spec.rollback_plan),
        "externalRefs": _dump_all(spec.external_refs),
        "changeSystem": _dump_one(status.change_system),
        "schedule": _dump_one(spec.schedule),
        "environments": [_dump_environment(each) for each in change_diff.environments],
        "covers": _dump_all(status.covers),
        "custody": _dump_all(status.custody),
        "obstacles": _dump_all(status.obstacles),
        "findings": _dump_all(status.findings),
        "history": dump_history(change),
        "train": _dump_one(status.train),
        "route": _dump_one(status.route),
        "replaces": _dump_one(change.spec.replaces),
        "approvals": _dump_all(status.approvals),
        **({"ratifications": named} if (named := _ratifications(change)) else {}),
        "submissions": _dump_all(status.submissions),
        "review": _dump_all(status.review),
        "spec": spec.dump(),
        "account": [_dump_statement(each) for each in change_diff.account(UTC).statements],
    }


def _dump_statement(statement: Statement) -> dict[str, str]:
    """A statement as data for programs. Its label and its text are wording, which may change."""
    return {
        "part": statement.part.value,
        "weight": statement.weight.value,
        "label": statement.label,
        "text": statement.whole,
    }


def _dump_environment(environment: EnvironmentDiff) -> Mapping[str, object]:
    changes = environment.changes
    by_cluster = {cluster: _dump_one(target) for cluster, target in environment.by_cluster.items()}
    return {
        "name": environment.name,
        "planDigest": environment.digest,
        "summary": environment.summary,
        **_dump_changes(changes),
        "immutable": _dump_all(changes.immutable) if changes else [],
        "removals": _dump_all(changes.removals) if changes else [],
        "running": _dump_one(environment.running),
        **({"runningByCluster": by_cluster} if by_cluster else {}),
        "drift": _dump_all(environment.drift),
        "runningPlan": _dump_one(environment.running_plan),
        "planned": _dump_one(environment.planned),
    }


def _dump_one(model: Schema | None) -> object:
    return model.dump() if model is not None else None


def _dump_all(models: Iterable[Schema] | None) -> list[object]:
    return [model.dump() for model in models or ()]
