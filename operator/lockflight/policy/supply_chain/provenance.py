"""Judges whether each chart and image has the signatures, provenance, and SBOM that the environment's rules require.

The signatures were verified before, and are in the Release's status. Provenance has to name the release's commit, or
that of an earlier release that has been checked, because an unchanged image need not be built again. Gate Provenance
asks here.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from typing import Final

from lockflight.api import reasons
from lockflight.api.artifacts import (
    MAX_SIGNATURES,
    Artifact,
    ArtifactFacts,
    ArtifactSignature,
    CheckedArtifact,
    Statement,
)
from lockflight.api.common import Tier
from lockflight.api.environment_rules import Trust
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Outcome
from lockflight.api.release import DeploymentRecord, Release, ReleaseType
from lockflight.policy.common.commands import edit_environment_command, promote_command
from lockflight.policy.common.gate_steps import (
    in_progress,
    new_version,
    platform_repairs,
    team_repairs,
)
from lockflight.policy.common.verdicts import Verdict, denied, format_utc, waiting
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import GateInput, PartialInput, is_complete
from lockflight.policy.releases.build_steps import (
    edit_rules,
    restore_base,
)
from lockflight.policy.releases.versions import parse_version
from lockflight.policy.supply_chain.artifacts import facts
from lockflight.policy.supply_chain.artifacts.listing import image_artifact, original_names, plan_artifacts
from lockflight.policy.supply_chain.artifacts.rules import Requirement, artifact_rules, requirements
from lockflight.policy.supply_chain.git import is_fix_branch, matches_branch, repository_name
from lockflight.policy.supply_chain.reviews.judgment import history_of
from lockflight.policy.supply_chain.reviews.origin import origin_of
from lockflight.policy.supply_chain.trusted_signers import signer_names

_COMMANDS: Final = {
    Statement.SIGNATURE: "cosign sign",
    Statement.PROVENANCE: "cosign attest --type slsaprovenance1 --predicate FILE",
    Statement.SBOM: "cosign attest --type cyclonedx --predicate FILE",
}
_WORST_FIRST: Final = (
    reasons.PROVENANCE_MISMATCH,
    reasons.ARTIFACT_NOT_PINNED,
    reasons.BASE_MISSING,
    reasons.NO_MATCHING_RULE,
    reasons.SIGNER_NOT_TRUSTED,
    reasons.SIGNATURES_NOT_READ,
    reasons.SIGNATURES_UNREADABLE,
    reasons.SIGNATURE_MISSING,
    reasons.PROVENANCE_MISSING,
    reasons.SBOM_MISSING,
)
"""What an emergency may skip comes last, so that it never hides anything else."""


@dataclass(frozen=True, slots=True)
class ProvenanceJudgment:
    """The signatures that count for an artifact, and everything that keeps it out."""

    checked: CheckedArtifact
    problems: tuple[Verdict, ...] = ()


def worst_first(problems: Iterable[Verdict]) -> list[Verdict]:
    """Return each problem once, in the order in which they decide the verdict of the gate."""
    distinct = dict.fromkeys(problems)
    return sorted(distinct, key=lambda each: (each.outcome is not Outcome.DENIED, _WORST_FIRST.index(each.reason)))


def judge_artifacts(inputs: GateInput, artifacts: Iterable[Artifact], now: datetime) -> tuple[ProvenanceJudgment, ...]:
    """Return the judgment of each artifact; none if the environment has no rules for them."""
    return tuple(map(_Judge(inputs, now).judge, artifacts)) if artifact_rules(inputs.effective) else ()


def checked_artifacts(s: PartialInput, now: datetime) -> tuple[CheckedArtifact, ...]:
    """Return what a start in the input's cluster relies on, also if it skips the gate."""
    if not is_complete(s) or not isinstance(s.observed.plan, Plan):
        return ()
    if not artifact_rules(s.effective):
        return ()
    return tuple(each.checked for each in judge_artifacts(s, plan_artifacts(s.release, s.observed.plan), now))


def deployed_artifacts(s: PartialInput, now: datetime) -> tuple[CheckedArtifact, ...]:
    """Return the charts and images of a start, with those of the clusters before."""
    earlier, here = s.request.status.artifacts or (), checked_artifacts(s, now)
    return tuple({each.artifact: each for each in (*earlier, *here)}.values())


class _Judge:
    """Judges the artifacts of one release in one environment."""

    def __init__(self, inputs: GateInput, now: datetime) -> None:
        self._inputs, self._now = inputs, now
        trust = (inputs.effective.spec.entry.trust if inputs.effective.spec.entry else None) or Trust()
        self._roots = facts.root_digests(trust, inputs.settings.trust_roots)
        self._trust_digest = facts.trust_digest(trust, inputs.settings.trust_roots)
        self._built = origin_of(inputs.release, inputs.objects.releases_by_name)
        # A Config release has the charts and images of its base, so it need not wait for the registry.
        self._releases = (inputs.release, *([self._built] if self._built and self._built is not inputs.release else []))

    @cached_property
    def _is_full(self) -> bool:
        return facts.is_full(self._inputs.release)

    def judge(self, artifact: Artifact) -> ProvenanceJudgment:
        results = list(self._results(artifact))
        problems = worst_first(each for each in results if isinstance(each, Verdict))
        signatures = tuple(dict.fromkeys(each for each in results if isinstance(each, ArtifactSignature)))
        checked = CheckedArtifact(
            **artifact.dump(), signatures=signatures[:MAX_SIGNATURES], problem=problems[0].reason if problems else None
        )
        provenance = next((each for each in signatures if facts.statement_of(each) is Statement.PROVENANCE), None)
        if provenance is not None and (owner := self._owner(artifact, provenance)) is not None:
            repository, commit = provenance.origin
            is_own = self._built is not None and commit == revision_of(self._built)
            built_for = None if is_own else owner.metadata.name
            checked = checked.with_fields(repository=repository, commit=commit, built_for=built_for)
        return ProvenanceJudgment(checked, tuple(problems))

    def _results(self, artifact: Artifact) -> Iterator[ArtifactSignature | Verdict]:
        """For everything that the rules ask of the artifact: the signature that meets it, or what is wrong."""
        if artifact.digest is None:
            yield _not_pinned(self._inputs, artifact)
            return
        for name in original_names(artifact, self._inputs.release, self._inputs.settings.image_mirrors, self._has_rule):
            required = requirements(name, self._inputs.effective)
            if not required:
                yield self._no_rule(artifact, name)
            for requirement in required:
                yield from (self._result(artifact, requirement, each) for each in requirement.statements)

    def _has_rule(self, name: str) -> bool:
        return bool(requirements(name, self._inputs.effective))

    def _result(self, artifact: Artifact, required: Requirement, statement: Statement) -> ArtifactSignature | Verdict:
        signers = required.signers(statement)
        if (nobody := _without_signers(self._inputs, required, signers, statement, self._now)) is not None:
            return nobody
        signatures = self._signatures(artifact, signers, statement)
        if not signatures:
            return self._unknown(artifact) or self._missing(artifact, required, statement)
        if statement is not Statement.PROVENANCE:
            return signatures[0]
        if self._built is None:
            name, base = self._inputs.release.metadata.name, self._inputs.release.spec.based_on
            message = f"the release that {name} is based on does not exist, and only that names the commit"
            restoring = restore_base(self._inputs.request, base.name if base else "RELEASE")
            return waiting(reasons.BASE_MISSING, message, restoring)
        revision = revision_of(self._built)
        own_first = sorted(signatures, key=lambda each: each.origin[1] != revision)
        accepted = next((each for each in own_first if self._owner(artifact, each) is not None), None)
        return accepted or self._mismatch(artifact, self._built, signatures)

    def _signatures(self, artifact: Artifact, signers: Trust, statement: Statement) -> list[ArtifactSignature]:
        """Return the artifact's signatures by these signers. A key counts by its fingerprint, a root by its content."""
        return [
            signature.with_fields(signer=min(names))
            for release in self._releases
            for row in facts.facts_about(release, artifact)
            for signature in row.signatures
            if facts.statement_of(signature) is statement
            and (signature.root is None or self._roots.get(signature.root, "") == signature.root_digest)
            and (names := signer_names(signature, signers, self._now))
        ]

    def _owner(self, artifact: Artifact, provenance: ArtifactSignature) -> Release | None:
        """The release whose commit the provenance names; None if it names none that counts."""
        (repository, commit), built = provenance.origin, self._built
        if built is None or commit is None or not is_repository_of(built, repository):
            return None
        if commit == revision_of(built):
            return built
        return vouching_release(self._inputs, built, artifact, commit)

    def _current_facts(self, artifact: Artifact) -> ArtifactFacts | None:
        rows = facts.facts_about(self._inputs.release, artifact)
        return next((each for each in rows if each.trust == self._trust_digest), None)

    def _unknown(self, artifact: Artifact) -> Verdict | None:
        """Return a verdict if the artifact may have more signatures than the status shows; None if all are known.

        The registry is asked again for each promotion, so that none is denied or skips the gate on an older answer.
        """
        if self._is_full:
            return waiting(
                reasons.SIGNATURES_UNREADABLE,
                f"the status of {self._inputs.release.metadata.name} has no room for more signatures",
                self._new_version("split the application, or keep large values out of the release"),
            )
        current, request = self._current_facts(artifact), self._inputs.request
        if current is None or artifact in self._inputs.observed.unchecked_artifacts:
            message = f"the signatures of {artifact} are being read"
            return waiting(reasons.SIGNATURES_NOT_READ, message, in_progress(request, "the registry to answer"))
        if current.problem is not None:
            return waiting(
                reasons.SIGNATURES_UNREADABLE,
                f"cannot read the signatures of {artifact}: {current.problem}",
                platform_repairs(request, "make the signatures readable; the operator asks again within five minutes"),
            )
        return None

    def _missing(self, artifact: Artifact, required: Requirement, statement: Statement) -> Verdict:
        current = self._current_facts(artifact)
        ignored = f"; not counted: {current.ignored}" if current and current.ignored else ""
        lack = f"{artifact} has no {statement.noun} by {' or '.join(required.rule.signers)}"
        what = f"have CI add the {statement.noun} of {artifact}"
        adding = team_repairs(self._inputs.request, what, f"{_COMMANDS[statement]} {artifact.name}@{artifact.digest}")
        if statement is Statement.SBOM:
            return waiting(reasons.SBOM_MISSING, f"{lack}{ignored}", adding)
        if statement is Statement.PROVENANCE:
            return waiting(reasons.PROVENANCE_MISSING, f"{lack}{ignored}", adding)
        if self._signatures(artifact, required.signers(Statement.PROVENANCE), Statement.PROVENANCE):
            lack += "; if its provenance is enough, the rule needs signature: false"
        return waiting(reasons.SIGNATURE_MISSING, f"{lack}{ignored}", adding)

    def _new_version(self, first: str) -> NextStep:
        return new_version(self._inputs.request, self._inputs.release.spec.application, first)

    def _mismatch(self, artifact: Artifact, built: Release, signatures: Sequence[ArtifactSignature]) -> Verdict:
        """Return the verdict for provenance that names another commit than the release does.

        It is denied, unless the right provenance may be unread, or the release of that commit may still be checked.
        """
        claims = (
            (signature.origin, release)
            for signature in signatures
            if is_repository_of(built, signature.origin[0])
            for release in earlier_releases(self._inputs, built, signature.origin[1])
        )
        origin, claimant = next(claims, (signatures[0].origin, None))
        source = built.spec.source
        expected = _describe_origin(source.repository if source else None, revision_of(built))
        message = f"{artifact} was built from {_describe_origin(*origin)}, but {built.metadata.name} names {expected}"
        if claimant is not None:
            name, request = claimant.metadata.name, self._inputs.request
            what = f"promote {name} first, or build it again and release a new version"
            checking = team_repairs(request, what, promote_command(request.stack, name, request.environment))
            message += f"; {name} names that commit, but has not been checked"
            return waiting(reasons.PROVENANCE_MISMATCH, message, checking)
        if (unknown := self._unknown(artifact)) is not None:
            return waiting(reasons.PROVENANCE_MISMATCH, f"{message}; {unknown.message}", *unknown.steps)
        return denied(reasons.PROVENANCE_MISMATCH, message, self._new_version("build it again from its commit"))

    def _no_rule(self, artifact: Artifact, name: str) -> Verdict:
        effective = self._inputs.effective
        baseline = effective.baseline.spec.entry if effective.baseline else None
        owner = f"the baseline of tier {effective.spec.tier}" if baseline and baseline.artifacts else effective.name
        return waiting(
            reasons.NO_MATCHING_RULE,
            f"no rule in entry.artifacts of {owner} matches {artifact.kind.lower()} {name}",
            _edit_rules_of(
                self._inputs,
                f"add a rule for {name} to {owner}, unless the team uses one that may enter",
                in_baseline=owner != effective.name,
            ),
        )


def _edit_rules_of(inputs: GateInput, what: str, *, in_baseline: bool) -> NextStep:
    if (baseline := inputs.effective.baseline) is None or not in_baseline:
        return edit_rules(inputs.request, what)
    meta = baseline.metadata
    return platform_repairs(inputs.request, what, edit_environment_command(meta.namespace, meta.name))


def _not_pinned(inputs: GateInput, artifact: Artifact) -> Verdict:
    if artifact.kind == "Chart":
        first = "push the chart to an OCI registry, sign it there"
        return denied(
            reasons.ARTIFACT_NOT_PINNED,
            f"{artifact} is in a chart repository, whose signatures are not read",
            new_version(inputs.request, inputs.release.spec.application, first),
        )
    return waiting(
        reasons.ARTIFACT_NOT_PINNED,
        f"the digest of {artifact} is not known, and a signature cannot vouch for a tag",
        team_repairs(inputs.request, f"make the registry of {artifact} answer, or name it by digest in a new version"),
    )


def _without_signers(
    inputs: GateInput, required: Requirement, signers: Trust, statement: Statement, now: datetime
) -> Verdict | None:
    """Why no signature can meet the rule; None if one can."""
    if signers.sigstore is not None or any(key.not_after is None or now < key.not_after for key in signers.keys):
        return None
    expired = [f"key {key.name} expired at {format_utc(key.not_after)}" for key in signers.keys if key.not_after]
    trust = "entry.trust of the baseline" if required.in_baseline else "entry.trust"
    names = " or ".join(required.rule.signers)
    cause = ", ".join(expired) or f"{trust} has no signer {names} whose types allow {statement}"
    return waiting(
        reasons.SIGNER_NOT_TRUSTED,
        f"nobody can sign for {required.rule.match}, because {cause}",
        _edit_rules_of(inputs, f"correct {trust}", in_baseline=required.in_baseline),
    )


def _describe_origin(repository: str | None, commit: str | None) -> str:
    """Name a commit and its repository, without the address itself, which may contain a password."""
    return f"{f'commit {commit}' if commit else 'no commit'} of {repository_name(repository or '') or 'no repository'}"


# From which commits the charts and images of a release may have been built.
#
# Anybody who may create a Release can claim a commit for it, so an earlier release vouches for its own only after
# somebody has checked it.


def revision_of(release: Release) -> str:
    """Return the commit that the release claims; empty if it names none."""
    return ((release.spec.source.revision if release.spec.source else None) or "").strip().lower()


def is_repository_of(release: Release, address: str | None) -> bool:
    """Return whether ``address`` is the repository that the release names, however both are spelled."""
    own = repository_name((release.spec.source.repository if release.spec.source else None) or "")
    return own is not None and own == repository_name(address or "")


def earlier_releases(inputs: GateInput, built: Release, commit: str | None) -> tuple[Release, ...]:
    """Return the earlier releases of the same application and repository that claim the commit."""
    return tuple(
        each
        for each in _up_to(inputs, built)
        if each.spec.type is not ReleaseType.CONFIG
        and each.spec.source is not None
        and revision_of(each) == commit
        and is_repository_of(built, each.spec.source.repository)
    )


def vouching_release(inputs: GateInput, built: Release, artifact: Artifact, commit: str) -> Release | None:
    """Return the release that vouches for an artifact from another commit than that of ``built``, or None."""
    checked = (each for each in earlier_releases(inputs, built, commit) if _is_checked(inputs, each, artifact))
    # What this gate has accepted here stays accepted when the release of that commit is deleted.
    heirs = (each for each in _up_to(inputs, built) if commit in _commits_accepted_here(inputs, each))
    return next(checked, None) or next(heirs, None)


def _up_to(inputs: GateInput, built: Release) -> list[Release]:
    version, releases = parse_version(built.spec.version), inputs.objects.releases_by_name
    return [each for _, each in sorted(releases.items()) if parse_version(each.spec.version) <= version]


def _is_checked(inputs: GateInput, earlier: Release, artifact: Artifact) -> bool:
    """Whether the earlier release ran here with this artifact, or the Git server has confirmed its commit.

    If the rules ask for no reviews, a sign-off elsewhere will do.
    """
    deployment_records = [each for each in earlier.status.environments if _ran_with(earlier, each, artifact)]
    if any(each.environment_uid == inputs.environment.metadata.uid for each in deployment_records):
        return True
    entry, source = inputs.effective.spec.entry, earlier.spec.source
    if entry is None or source is None or earlier.hold is not None:
        return False
    if entry.reviews is not None:
        return _is_earlier_merge(inputs, revision_of(earlier))
    own = inputs.release.spec.source
    continues_fix = own is not None and own.branch == source.branch and is_fix_branch(own.branch, entry)
    is_from_allowed_branch = not entry.branches or matches_branch(source.branch, entry.branches) or continues_fix
    with_sign_offs = {e.metadata.uid for e in inputs.objects.environments if e.spec.tier.rank >= Tier.SYSTEM_TEST.rank}
    return is_from_allowed_branch and any(
        each.signed and each.environment_uid in with_sign_offs for each in deployment_records
    )


def _is_earlier_merge(inputs: GateInput, commit: str) -> bool:
    """Whether the commit is in the release's history, and not inside a rebased pull request, where nobody saw it."""
    releases = inputs.objects.releases_by_name
    history = history_of(inputs.release, releases)
    readings = filter(None, (each.status.source for each in (inputs.release, *releases.values())))
    merges = (merge for reading in readings for each in reading.ranges for merge in each.merges)
    return history is not None and history.reaches(commit) and not any(commit in each.commits[1:] for each in merges)


def _ran_with(release: Release, deployment_record: DeploymentRecord, artifact: Artifact) -> bool:
    """Whether this very Release was verified with the artifact. One that was created again may name any commit."""
    created_at = release.metadata.creation_timestamp
    if (
        created_at is None
        or min(deployment_record.deployed_at, deployment_record.signed_off_at or deployment_record.deployed_at)
        < created_at
    ):
        return False
    charts = (each.chart_digest for each in release.status.components)
    images = (image_artifact(each).digest for each in deployment_record.images)
    return deployment_record.verified_at is not None and artifact.digest in (*charts, *images)


def _commits_accepted_here(inputs: GateInput, release: Release) -> tuple[str, ...]:
    here = (each for each in release.status.environments if each.environment_uid == inputs.environment.metadata.uid)
    return tuple(commit for each in here if each.verified_at is not None for commit in each.commits or ())
