"""Decides whether a release has passed the upstream environments, and keeps the record of that up to date.

The "proof" (``row`` in the code) is the release's ``DeploymentRecord`` for an environment, in ``status.environments``.
It says when the release was deployed, verified, and signed off there, and outlasts the promotion. A result stops
counting if a sign-off is withdrawn or rejected, or if required evidence fails.

The ``check_`` functions give the gates their verdicts, and ``updated_deployment_records`` computes the proofs.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState
from lockflight.api.common import RoleCount, Tier
from lockflight.api.environment import Environment, EnvironmentSpec, Require
from lockflight.api.evidence import EvidenceWord
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action, Phase, Promotion, SignOff
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.approvals.decisions import sign_offs
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.approvals.separation_of_duties import is_among, is_certainly
from lockflight.policy.changes.owed_checks import emergency_owing_checks, step_to_check, with_checks
from lockflight.policy.common.gate_steps import new_version
from lockflight.policy.common.reachable import reachable
from lockflight.policy.common.verdicts import Verdict, denied, passed, waiting
from lockflight.policy.history.history import History
from lockflight.policy.history.soak_time import with_soak
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, GateInput, PartialInput
from lockflight.policy.promotions.progress import failed_watch
from lockflight.policy.promotions.status_text import describe_missing_check, ways_to_a_check
from lockflight.policy.releases.build_steps import (
    after_ill_health,
    attest,
    edit_rules,
    environment_named,
    fixed_version,
    pass_first,
    promote_to,
    replace_failure,
)
from lockflight.policy.releases.evidence import evidence_failed_by, required_evidence
from lockflight.policy.releases.related_applications import merge_neighbors
from lockflight.policy.releases.routes.route import route_of

_REVOKED_RESULTS: Final = ("Failed", "Withdrawn")


def withdrawn_sign_off(
    promotion: Promotion, release: Release, needs: Sequence[RoleCount] | None, persons: Persons
) -> str | None:
    """Who withdrew their sign-off of a successful promotion, if too few are left; None if it is still signed off.

    ``needs`` are the sign-offs that the environment requires now; if None (unknown), every withdrawal counts. Losing a
    role later does not withdraw a sign-off.
    """
    entries = promotion.status.sign_offs
    plan = promotion.status.plan.digest if promotion.status.plan else None
    withdrawn = sorted(entry.by or "?" for entry in _withdrawals(entries, plan, persons))
    # Entries only need to match the deployed plan: a late abort changes the generation.
    applied = [entry.with_fields(generation=promotion.metadata.generation) for entry in entries]
    ballot = replace(sign_offs(promotion, None, release), entries=applied, needs=needs or ())
    count = ballot.count(AssumedRights(persons=persons))
    if count.rejected_by:
        return f"{count.rejected_by} rejected it later"
    if count.complete or needs == ():
        return None
    # The Git server may name further authors after they have signed off.
    found = release.status.source.authors if release.status.source else ()
    if authors := sorted({entry.by for entry in entries if entry.by and is_among(entry.by, found, persons)}):
        return (
            f"the Git server names {', '.join(authors)} as an author, so it needs {count.describe_missing('sign-off')}"
        )
    if not withdrawn:
        return None
    names = ", ".join(dict.fromkeys(withdrawn))
    return f"{names} withdrew, so it needs {count.describe_missing('sign-off')}" if needs else f"{names} withdrew"


def _withdrawals(entries: Sequence[SignOff], plan: str | None, persons: Persons) -> Iterator[SignOff]:
    """The entries that take back their person's sign-off of the plan, unless that person signed off again."""
    for index, entry in enumerate(entries):
        name = entry.by or ""
        given = [(n, e) for n, e in enumerate(entries) if e.role == entry.role and e.decision == "Approved"]
        if (
            entry.decision != "Approved"
            and is_among(name, (e.by or "" for n, e in given if n < index and e.plan_digest == plan), persons)
            and not any(is_certainly(name, e.by or "", persons) for n, e in given if n > index)
        ):
            yield entry


def revoked_evidence(release: Release, spec: EnvironmentSpec, persons: Persons) -> str | None:
    """Why evidence that the environment requires no longer holds; None if none was withdrawn or failed.

    Authors' rights and missing evidence are not checked here: gate Evidence does that.
    """
    return next((reason for _, reason in _revoked_types(release, spec, persons)), None)


def _revoked_types(release: Release, spec: EnvironmentSpec, persons: Persons) -> Iterator[tuple[str, str]]:
    for kind in required_evidence(spec):
        if failed := evidence_failed_by(release, kind):
            yield kind, f"evidence {kind} failed, reported by {failed}"
            continue
        latest: dict[str, EvidenceWord] = {}
        for entry in _evidence_entries(release, kind):
            author = entry.by or ""
            latest = {name: old for name, old in latest.items() if not persons.same(name, author)} | {author: entry}
        withdrawn = [author for author, entry in latest.items() if entry.result == "Withdrawn"]
        is_claimed = any(c.type == kind for c in release.spec.evidence) and not is_among(
            release.metadata.creator or "", latest, persons
        )
        if withdrawn and not is_claimed and len(withdrawn) == len(latest):
            yield kind, f"{withdrawn[-1]} withdrew evidence {kind}"


def _is_rejected(deployment_record: DeploymentRecord) -> bool:
    return deployment_record.rejected_in is not None and deployment_record.signed_off_at is None


def _has_to_pass_again(deployment_record: DeploymentRecord) -> bool:
    return bool(deployment_record.withdrawn or deployment_record.unhealthy) or _is_rejected(deployment_record)


def may_have_withdrawn_results(release: Release) -> bool:
    """A quick check whether ``withdrawn_results`` could return anything."""
    status = release.status
    has_revoked_evidence = any(entry.result in _REVOKED_RESULTS for entry in status.evidence)
    return has_revoked_evidence or bool(status.rejections) or any(map(_has_to_pass_again, status.environments))


def withdrawn_results(
    release: Release,
    start: Collection[str],
    effective_environments: Mapping[str, EffectiveEnvironment],
    rows: Mapping[str, DeploymentRecord],
    exempt: Collection[str] = (),
    *,
    persons: Persons,
) -> Iterator[tuple[str, str]]:
    """Name and message for each result in ``start`` and all upstream that was withdrawn, rejected, or has failed.

    ``rows`` are the valid proofs by environment. Sign-offs are not checked in the environments in ``exempt``.
    """

    def before(name: str) -> Sequence[str]:
        return effective_environments[name].promotes_from if name in effective_environments else ()

    for name in reachable(start, before):
        row, environment = rows.get(name), effective_environments.get(name)
        if row is not None and row.withdrawn and name not in exempt:
            yield name, f"the sign-off of {release.metadata.name} in {name} was withdrawn: {row.withdrawn}"
        if row is not None and _is_rejected(row) and name not in exempt:
            yield name, f"the sign-off of {release.metadata.name} in {name} was rejected"
        if row is not None and row.unhealthy:
            yield name, f"{release.metadata.name} failed its watch period in {name} ({row.unhealthy})"
        reason = (
            revoked_evidence(release, environment.for_release(release).spec, persons) if row and environment else None
        )
        if reason is not None:
            yield name, f"{release.metadata.name} no longer meets the entry rules of {name}: {reason}"


def _evidence_entries(release: Release, kind: str) -> Sequence[EvidenceWord]:
    digest = release.status.digest
    results = (entry for entry in release.status.evidence if not entry.findings)
    return [entry for entry in results if entry.type == kind and entry.release_digest == digest]


def with_deployment_record(release: Release, row: DeploymentRecord) -> Release:
    """Return the release with ``row`` as its proof for that environment."""
    rows = (*(r for r in release.status.environments if r.name != row.name), row)
    return release.with_fields(status=release.status.with_fields(environments=rows))


def find_deployment_record(s: PartialInput, environment: str) -> DeploymentRecord | None:
    """The proof that this digest was deployed to ``environment``; a deleted environment of that name does not count."""
    if s.release is None or s.release.status.digest is None:
        return None
    uid = s.objects.environment_uids.get(environment)
    return next(
        (
            row
            for row in s.release.status.environments
            if row.name == environment and row.digest == s.release.status.digest and row.environment_uid == uid
        ),
        None,
    )


@dataclass(frozen=True, slots=True)
class UpstreamPath:
    """The environments that must be passed before this one; empty for the first environment."""

    names: tuple[str, ...]
    any_of_them: bool = False
    """Whether passing one of them is enough."""
    skipped: tuple[str, ...] = ()
    """Environments that the release's route lets it skip."""
    is_proven_here: bool = False
    """Whether the release already runs in production, and so may skip upstream environments it never entered."""


def upstream_path(inputs: GateInput, now: datetime) -> UpstreamPath:
    """The upstream environments that must be passed. If any is skipped, all remaining ones must be.

    A hotfix may take the calendar's shorter path, but never skips those directly before Production. New values for
    what production runs skip those that the release has never been in, such as one that was added later.
    """
    direct, route = inputs.effective.promotes_from, route_of(inputs, now)
    is_production = inputs.effective.spec.tier is Tier.PRODUCTION
    is_proven_here = is_production and route.runs_here
    any_of_them = inputs.effective.spec.require is Require.ANY and bool(direct)

    def may_skip(environment: EffectiveEnvironment) -> bool:
        if environment.spec.tier is Tier.LOCAL:
            return False
        if is_production:
            return is_proven_here and find_deployment_record(inputs, environment.name) is None
        return route.shorter_path is not None and environment.spec.tier not in route.shorter_path.tiers

    path = with_skipped(inputs, UpstreamPath(direct), may_skip)
    return UpstreamPath(path.names, any_of_them and not path.skipped, path.skipped, is_proven_here)


def with_skipped(
    inputs: GateInput, path: UpstreamPath, may_skip: Callable[[EffectiveEnvironment], bool]
) -> UpstreamPath:
    """The path on which each environment that may be skipped is replaced with those before it."""
    names, skipped, remaining = list[str](), list(path.skipped), list(path.names)
    while remaining:
        name = remaining.pop(0)
        environment = inputs.objects.upstream.get(name)
        if name in names or name in skipped:
            continue
        if environment is not None and may_skip(environment):
            skipped.append(name)
            remaining += environment.promotes_from
        else:
            names.append(name)
    return replace(path, names=tuple(names), skipped=tuple(skipped))


def passed_environments(inputs: GateInput, path: UpstreamPath) -> Mapping[str, DeploymentRecord]:
    """The proofs of the upstream environments that the release has passed, by name."""
    rows = {name: find_deployment_record(inputs, name) for name in path.names if check_environment(inputs, name).open}
    return {name: row for name, row in rows.items() if row is not None}


def upstream_is_satisfied(proofs: Mapping[str, DeploymentRecord], path: UpstreamPath) -> bool:
    """Whether enough upstream environments were passed: all of them, or any if the environment allows that."""
    return bool(proofs) if path.any_of_them else set(path.names) <= set(proofs)


def check_whole_path(
    inputs: GateInput, upstream: str, exempt: Collection[Tier], visited: frozenset[str] = frozenset()
) -> Verdict:
    """Whether the release passed ``upstream`` and everything before it, except environments of ``exempt`` tiers."""
    environment = inputs.objects.upstream.get(upstream)
    is_exempt = environment is not None and environment.spec.tier in exempt and bool(visited)
    result = passed(f"{upstream} is exempt") if is_exempt else check_environment(inputs, upstream)
    if not result.open or environment is None:
        return result
    before = [
        check_whole_path(inputs, name, exempt, visited | {upstream})
        for name in environment.promotes_from
        if name not in visited
    ]
    closed = [verdict for verdict in before if not verdict.open]
    if not closed or (environment.spec.require is Require.ANY and len(closed) < len(before)):
        return result
    return closed[0]


def _deleted_namesake(s: GateInput, environment: str) -> str:
    """A note for the message if the release passed a deleted environment of the same name."""
    rows = s.release.status.environments
    is_recorded = any(row.name == environment for row in rows)
    return f" (it passed an earlier {environment}, which was deleted)" if is_recorded else ""


def skipped_sign_offs(s: GateInput, upstream: str) -> tuple[str, ...]:
    """The environments on the way here without whose sign-offs an emergency took the release to ``upstream``."""
    deployment_record = find_deployment_record(s, upstream)
    return (
        tuple(name for name in deployment_record.skipped_sign_offs or () if name in s.objects.upstream)
        if deployment_record
        else ()
    )


def check_environment(inputs: GateInput, upstream: str) -> Verdict:
    """Whether the release passed one upstream environment, and has the sign-offs that it skipped to get there."""
    verdicts = [check_deployment_record(inputs, name) for name in (*skipped_sign_offs(inputs, upstream), upstream)]
    closed = (each for each in verdicts if not each.open)
    # An emergency may go around what is merely missing, so that must not hide a "no".
    return min(closed, key=lambda each: each.reason == reasons.UPSTREAM_NOT_PASSED, default=passed())


def check_deployment_record(inputs: GateInput, upstream: str) -> Verdict:
    """Whether the release was verified and signed off in one upstream environment, and nothing was withdrawn."""
    release = inputs.release.metadata.name
    environment = inputs.objects.upstream.get(upstream)
    if environment is None:
        message = f"upstream environment {upstream} does not exist in {inputs.stack}"
        return waiting(reasons.UPSTREAM_MISSING, message, _correct_path(inputs, upstream, f"create {upstream}, or "))
    if environment.spec.tier is Tier.LOCAL:
        message = f"passing {upstream} does not count: its tier is Local"
        return waiting(reasons.UPSTREAM_IS_LOCAL, message, _correct_path(inputs, upstream))
    row = find_deployment_record(inputs, upstream)
    if environment.spec.retired and (row is None or row.verified_at is None):
        message = f"{release} did not pass {upstream}, which is retired and accepts no releases"
        return waiting(reasons.UPSTREAM_RETIRED, message, _correct_path(inputs, upstream))
    if row is None:
        before = _deleted_namesake(inputs, upstream)
        return _not_passed(inputs, upstream, f"{release} has not been deployed to {upstream} yet{before}")
    if (rejection := _rejection(inputs, row)) is not None:
        return rejection
    for promotion in inputs.objects.upstream_promotions:
        row = _with_watch(row, promotion)
    if row.unhealthy is not None:
        message = f"{release} failed its watch period in {upstream} ({row.unhealthy})"
        return waiting(reasons.UNHEALTHY_UPSTREAM, message, after_ill_health(inputs.release, upstream))
    if row.verified_at is None:
        return _not_passed(inputs, upstream, f"{release} is not verified in {upstream} yet")
    if row.needs_check and emergency_owing_checks(inputs) is None:
        message = f"{describe_missing_check(row)}: {ways_to_a_check(upstream)}"
        return _not_passed(inputs, upstream, message, step_to_check(inputs.release, environment))
    if row.signed_off_at is None and upstream not in inputs.owed.sign_offs:
        return _not_passed(inputs, upstream, f"{release} is not signed off in {upstream} yet")
    withdrawn_by = _sign_off_withdrawn_since(inputs, upstream, environment, row)
    if withdrawn_by is not None:
        message = f"the sign-off of {release} in {upstream} was withdrawn: {withdrawn_by}"
        return to_pass_again(inputs, upstream, message)
    return check_nothing_withdrawn(inputs, upstream)


def _not_passed(inputs: GateInput, upstream: str, message: str, own: NextStep | None = None) -> Verdict:
    request = inputs.request
    verdict = waiting(reasons.UPSTREAM_NOT_PASSED, message, own or pass_first(request, upstream))
    return verdict.behind(environment_named(request, upstream))


def _correct_path(inputs: GateInput, upstream: str, other_way: str = "") -> NextStep:
    """The step for the environment that names an ``upstream`` which no release can pass."""
    environments = (inputs.effective, *inputs.objects.upstream.values())
    name = next((each.name for each in environments if upstream in each.promotes_from), inputs.effective.name)
    return edit_rules(inputs.request, f"{other_way}correct promotesFrom of {name}", name)


def check_nothing_withdrawn(inputs: GateInput, upstream: str) -> Verdict:
    """Whether the results in ``upstream``, and in all environments before it, still stand."""
    rows = {
        name: deployment_record
        for name in inputs.objects.upstream
        if (deployment_record := find_deployment_record(inputs, name)) is not None
    }
    withdrawn = next(
        withdrawn_results(
            inputs.release, [upstream], inputs.objects.upstream, rows, persons=inputs.observed.rights.persons
        ),
        None,
    )
    if withdrawn is not None:
        name, message = withdrawn
        if _has_to_pass_again(rows[name]):
            return to_pass_again(inputs, name, message)
        return waiting(
            reasons.UPSTREAM_RESULT_WITHDRAWN,
            message,
            *_replacing_evidence(inputs, inputs.objects.upstream[name].for_release(inputs.release).spec),
        )
    return passed()


def _replacing_evidence(inputs: GateInput, spec: EnvironmentSpec) -> Iterator[NextStep]:
    """The steps for evidence that the environment with this ``spec`` requires, and that no longer holds."""
    release, signed = inputs.release, (spec.entry.signed or ()) if spec.entry else ()
    for kind, _ in _revoked_types(release, spec, inputs.observed.rights.persons):
        if account := evidence_failed_by(release, kind):
            yield fixed_version(release, "unless the test was wrong")
            yield replace_failure(release, kind, account, is_signed=kind in signed)
        else:
            yield attest(release, kind, is_signed=kind in signed)


def _rejection(inputs: GateInput, row: DeploymentRecord) -> Verdict | None:
    """Return the verdict for a rejected sign-off, which stands until a later test is signed off."""
    message = f"the sign-off of {inputs.release.metadata.name} in {row.name} was rejected"
    ends = [each.end for each in inputs.release.status.rejections or () if each.environment == row.name]
    if _is_rejected(row) and ends and all(ends):
        return to_pass_again(inputs, row.name, f"{message}, and the end of that rejection only permits a new test")
    for promotion in inputs.objects.upstream_promotions:
        if promotion.metadata.uid == row.promotion_uid and promotion.status.phase is Phase.REJECTED:
            return _rejected(inputs, f"{message} (promotion {promotion.metadata.name})")
    if not _is_rejected(row):
        return None
    if row.rejected_in == row.promotion_uid:
        return _rejected(inputs, message)
    message += ": its later promotion there has to be signed off"
    verdict = waiting(reasons.UPSTREAM_RESULT_WITHDRAWN, message, pass_first(inputs.request, row.name))
    return verdict.behind(environment_named(inputs.request, row.name))


def _rejected(inputs: GateInput, message: str) -> Verdict:
    another = new_version(inputs.request, inputs.release.spec.application)
    return denied(reasons.UPSTREAM_SIGN_OFF_REJECTED, message, another)


def to_pass_again(inputs: GateInput, upstream: str, problem: str) -> Verdict:
    """The verdict for a release whose result in ``upstream`` no longer counts."""
    message = f"{problem}; promote another version, or have this one pass {upstream} again"
    verdict = waiting(reasons.UPSTREAM_RESULT_WITHDRAWN, message, promote_to(inputs.release, upstream))
    return verdict.behind(environment_named(inputs.request, upstream))


def _sign_off_withdrawn_since(
    inputs: GateInput, upstream: str, effective: EffectiveEnvironment, row: DeploymentRecord
) -> str | None:
    """Check the promotion itself, because the release's status may not show the withdrawal yet."""
    needs = tuple(effective.spec.exit.sign_offs) if effective.spec.exit else ()
    for promotion in inputs.objects.upstream_promotions:
        status = promotion.status
        if (
            promotion.spec.environment_ref.name == upstream
            and status.phase is Phase.SUCCEEDED
            and promotion.spec.action is Action.DEPLOY
            and status.finished_at == row.signed_off_at
        ):
            return withdrawn_sign_off(promotion, inputs.release, needs, inputs.observed.rights.persons)
    return None


def updated_deployment_records(  # noqa: PLR0913
    rows: Sequence[DeploymentRecord],
    release: Release,
    promotions: Sequence[Promotion],
    environments: Mapping[str, Environment],
    now: datetime,
    needs: Mapping[str, Sequence[RoleCount]] | None = None,
    persons: Persons = BUILT_IN,
) -> tuple[DeploymentRecord, ...]:
    """The release's proofs, updated from ``promotions``, which ``ApplicationHistory`` selects for it.

    Proofs from a deleted environment or release of the same name are dropped. ``needs`` are the sign-offs that each
    environment requires now.
    """
    digest = release.status.digest
    if digest is None:
        return tuple(rows)
    current = {
        row.name: row for row in rows if row.digest == digest and _is_same_environment(row, environments.get(row.name))
    }
    result = {row.name: row for row in rows if row.name not in environments}
    for name in environments.keys() | current.keys():
        environment, stored = environments.get(name), current.get(name)
        there = [p for p in promotions if p.spec.environment_ref.name == name and _ran_in(p, environment)]
        if stored is None and not any(_is_of_release(each, release, digest) for each in there):
            continue
        history, row = History(name, there), stored
        uid = environment.metadata.uid if environment else ""
        for promotion in (each.promotion for each in history.known):
            if promotion is None or not _is_of_release(promotion, release, digest):
                continue
            if promotion.status.deployed_at is None:
                row = _with_unhealthy_cluster(row, promotion, uid, digest)
                continue
            row = with_checks(_with_deployment(row, promotion, uid), row, promotion, environment)
            row = _with_withdrawal(row, promotion, release, (needs or {}).get(name), persons)
            row = row and _with_watch(row, promotion)
        if row is not None:
            periods = history.running_periods(release.metadata.name, digest, stored)
            row = with_soak(_with_later_return(row, stored), periods, environment)
            rolled_back_at = _rolled_back_at(release, row, stored, history, now)
            result[name] = (
                row if rolled_back_at == row.rolled_back_at else row.with_fields(rolled_back_at=rolled_back_at)
            )
    return tuple(row for _, row in sorted(result.items()))


def _rolled_back_at(
    release: Release, row: DeploymentRecord, stored: DeploymentRecord | None, history: History, now: datetime
) -> datetime | None:
    """Return when the operator first saw that a rollback had replaced the release; None if none has.

    This is not the time of the rollback. Builds made after this time may be promoted automatically, and an upgrade of
    the operator must not cause that for builds that already exist.
    """
    if row.running_since is not None:
        return None
    if stored is not None and stored.rolled_back_at is not None and stored.deployed_at == row.deployed_at:
        return stored.rolled_back_at
    others = (each for each in history.known if (each.release, each.digest) != (release.metadata.name, row.digest))
    successor = next((each for each in others if each.deployed_at and each.deployed_at >= row.deployed_at), None)
    return now if successor is not None and successor.action is Action.ROLLBACK else None


def _with_later_return(deployment_record: DeploymentRecord, stored: DeploymentRecord | None) -> DeploymentRecord:
    """The deployment record with the times of a rollback to its release, which stay when that promotion is deleted."""
    if stored is None or stored.verified_at is None or deployment_record.verified_at is None:
        return deployment_record
    has_returned = (
        stored.verified_at > deployment_record.verified_at and stored.promotion_uid == deployment_record.promotion_uid
    )
    if not has_returned:
        return deployment_record
    return deployment_record.with_fields(deployed_at=stored.deployed_at, verified_at=stored.verified_at)


def _is_same_environment(row: DeploymentRecord, environment: Environment | None) -> bool:
    return environment is None or row.environment_uid == environment.metadata.uid


def _ran_in(promotion: Promotion, environment: Environment | None) -> bool:
    """Whether the promotion started in this environment, not in a deleted one of the same name."""
    execution, created = promotion.status.execution, environment.metadata.creation_timestamp if environment else None
    return execution is not None and (created is None or execution.started_at >= created)


def _is_of_release(promotion: Promotion, release: Release, digest: str) -> bool:
    return promotion.spec.release_ref.name == release.metadata.name and promotion.status.release_digest == digest


def _with_unhealthy_cluster(
    deployment_record: DeploymentRecord | None, promotion: Promotion, uid: str, digest: str
) -> DeploymentRecord | None:
    """The proof with a watch period that failed between two clusters, unless the release was deployed again since."""
    watch = failed_watch(promotion)
    deployed_at = max(filter(None, (wave.deployed_at for wave in promotion.status.waves)), default=None)
    if (
        watch is None
        or deployed_at is None
        or (deployment_record is not None and deployment_record.deployed_at > deployed_at)
    ):
        return deployment_record
    name, promotion_uid = promotion.spec.environment_ref.name, promotion.metadata.uid
    deployment_record = deployment_record or DeploymentRecord(
        name=name, environment_uid=uid, digest=digest, deployed_at=deployed_at, promotion_uid=promotion_uid
    )
    return deployment_record.with_fields(unhealthy=watch.message[:1024])


def _with_deployment(row: DeploymentRecord | None, promotion: Promotion, uid: str) -> DeploymentRecord | None:
    """Return the proof that a release has passed an environment, updated with what ``promotion`` has done there.

    A deployment creates the proof, a verification adds what was tested, and only a promotion that succeeds adds the
    sign-off. ``uid`` is that of the environment.
    """
    status = promotion.status
    if status.deployed_at is None or status.release_digest is None:
        return row
    # An older promotion must not overwrite what a later one has proved.
    if row is not None and row.promotion_uid != promotion.metadata.uid and row.deployed_at > status.deployed_at:
        return row
    base = row or DeploymentRecord(
        name=promotion.spec.environment_ref.name,
        environment_uid=uid,
        digest=status.release_digest,
        deployed_at=status.deployed_at,
        promotion_uid=promotion.metadata.uid,
    )
    fields: dict[str, object] = {}
    if (route := status.route) is not None:
        fields |= {"displaced": route.displaces or base.displaced, "warnings": route.warnings or base.warnings}
    # A deployment that was not verified adds nothing to what has been tested.
    if status.verified_at is None:
        return base.with_fields(**fields)
    # Sign-offs that an emergency has skipped are kept, so that later environments ask for them again.
    if promotion.spec.action is Action.DEPLOY and status.authorization is not None:
        fields["skipped_sign_offs"] = status.authorization.skipped_sign_offs
    fields |= {"beside": merge_neighbors(base.beside, status.beside), "no_tests": status.without_tests or None}
    fields |= {"deployed_at": status.deployed_at, "verified_at": status.verified_at}
    if status.phase is Phase.SUCCEEDED and promotion.spec.action is Action.ROLLBACK:
        # Rollbacks are not signed off, so the sign-off or rejection of the earlier promotion remains.
        return base.with_fields(**fields)
    commits = sorted({each.commit for each in status.artifacts or () if each.commit and each.problem is None})
    fields |= {"commits": tuple(commits) or None, "promotion_uid": promotion.metadata.uid}
    # An adoption was not tested here, so its success is no sign-off.
    if status.phase is Phase.SUCCEEDED and not status.adoption:
        fields |= {"signed_off_at": status.finished_at, "withdrawn": None, "rejected_in": None}
    elif status.phase is Phase.REJECTED:
        fields |= {"signed_off_at": None, "withdrawn": None, "rejected_in": promotion.metadata.uid}
    elif base.signed_off_at is not None:
        # The earlier sign-off does not cover the new deployment's images.
        return base.with_fields(**fields)
    components = status.planned_components
    images = sorted({image for each in components for image in each.images})
    others = sorted({image for each in components for image in each.other_images or ()})
    return base.with_fields(**fields, images=tuple(images), other_images=tuple(others) or None)


def _with_withdrawal(
    row: DeploymentRecord | None,
    promotion: Promotion,
    release: Release,
    needs: Sequence[RoleCount] | None,
    persons: Persons,
) -> DeploymentRecord | None:
    """The proof with any withdrawal of the sign-offs given in ``promotion``."""
    status = promotion.status
    gave = status.phase is Phase.SUCCEEDED and promotion.spec.action is Action.DEPLOY
    if row is None or not gave or row.signed_off_at is None or row.signed_off_at != status.finished_at:
        return row
    message = withdrawn_sign_off(promotion, release, needs, persons)
    return row.with_fields(withdrawn=message[:1024] if message else None)


def _with_watch(deployment_record: DeploymentRecord, promotion: Promotion) -> DeploymentRecord:
    """Return the proof with the result of the promotion's watch period. Without a result, an earlier failure stays."""
    status = promotion.status
    is_deployment = promotion.spec.action is Action.DEPLOY and status.verified_at is not None
    if promotion.metadata.uid != deployment_record.promotion_uid or not is_deployment:
        return deployment_record
    if (watch := failed_watch(promotion)) is not None:
        return deployment_record.with_fields(unhealthy=watch.message[:1024])
    is_healthy = status.watch is None or status.watch.state is AnalysisState.PASSED
    return (
        deployment_record.with_fields(unhealthy=None)
        if is_healthy and deployment_record.unhealthy is not None
        else deployment_record
    )
