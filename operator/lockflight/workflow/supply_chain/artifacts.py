"""Look up the signatures of charts and images, verify them, and write the facts to the status of the Release.

It runs in the background, because a registry may take long to answer. The new status wakes whoever waits for it.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

import structlog

from lockflight.api import reasons
from lockflight.api.artifacts import (
    MAX_NOTE,
    MAX_PLATFORMS,
    Artifact,
    ArtifactFacts,
    ArtifactSignature,
    CheckedArtifact,
    Statement,
)
from lockflight.api.common import shortened
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import Trust
from lockflight.api.release import Obstacle, Release
from lockflight.policy.gates import applies
from lockflight.policy.gates.in_advance.obstacles import input_ahead, provenance_obstacles
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    GateInput,
    PartialInput,
    is_complete,
    with_objects,
    with_observed,
)
from lockflight.policy.supply_chain.artifacts import facts
from lockflight.policy.supply_chain.artifacts.listing import planned_artifacts, reference_of
from lockflight.policy.supply_chain.artifacts.rules import artifact_rules
from lockflight.policy.supply_chain.provenance import checked_artifacts, judge_artifacts
from lockflight.policy.supply_chain.reviews.origin import claimed_commit
from lockflight.policy.supply_chain.trusted_signers import Anchors, anchors_of, fingerprint, matching_identities
from lockflight.ports.errors import ConflictError, PortError
from lockflight.ports.signatures import VerifierError
from lockflight.workflow.gates.stored_input import effective_environment, settings_of
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.lookups import Lookup
from lockflight.workflow.runtime.slots import LONG_SECONDS
from lockflight.workflow.runtime.status import write_status

log = structlog.get_logger()

LOOKUP_SECONDS: Final = 90.0
"""The time limit for all charts and images of a plan. The next attempt begins with those that are left."""
_AT_ONCE: Final = 4
"""How many artifacts of one plan are read at once. SBOMs can have many megabytes."""
_WRITE_ATTEMPTS: Final = 8
_REGISTRY_CAN_HELP: Final = frozenset(
    {
        reasons.SIGNATURES_NOT_READ,
        reasons.SIGNATURES_UNREADABLE,
        reasons.SIGNATURE_MISSING,
        reasons.PROVENANCE_MISSING,
        reasons.SBOM_MISSING,
        reasons.PROVENANCE_MISMATCH,
    }
)


@dataclass(frozen=True, slots=True)
class _Order:
    """What to find out for one environment."""

    release: Release
    trust: Trust | None
    revision: str | None
    needs_sbom: bool
    needs_platforms: bool


async def with_artifact_facts(
    deps: Deps, s: PartialInput, artifacts: Sequence[Artifact] | None = None, *, may_ask: bool = True
) -> PartialInput:
    """Start to look up what is missing for the artifacts of the plan; returns the input with what is known by then.

    It waits only for a moment. Without ``may_ask``, as right before a start, nothing is looked up.
    """
    if not is_complete(s):
        return s
    entry = s.effective.spec.entry
    has_rules = entry is not None and (entry.artifacts or entry.scan)
    if not has_rules or not applies(reasons.PROVENANCE, s.request.action, s.effective.spec.tier):
        return s
    order, asker, now = _order(s), _asker(s), deps.clock.now()
    open_lookups = _open_lookups(deps, s, order, planned_artifacts(s) if artifacts is None else artifacts)
    due = [each for each in open_lookups if may_ask and deps.lookups.is_due(each, asker, now)]
    if due:
        await asyncio.wait({deps.lookups.start(due, _look_up(deps, order, due, asker))}, timeout=LONG_SECONDS)
    not_read = frozenset(each.artifact for each in open_lookups if not deps.lookups.was_tried(each, asker))
    release = _with_latest_facts(deps, s.release) if may_ask else s.release
    return with_observed(replace(s, release=release), unchecked_artifacts=not_read)


def _asker(s: PartialInput) -> str:
    """Return who is asking, because each promotion, and each change in each environment, has its own pauses."""
    if s.request.promotion is not None:
        return s.request.promotion.metadata.uid
    return f"{s.change.metadata.uid}/{s.request.environment}" if s.change else "ahead"


async def look_up_ahead(
    deps: Deps, release: Release, environment: Environment, effective: EffectiveEnvironment, plan: Plan
) -> tuple[Obstacle, ...]:
    """Look up signatures before there is a promotion. Returns the obstacles that no further signature resolves."""
    s = await with_artifact_facts(deps, _input_ahead(deps, release, environment, effective, plan))
    return provenance_obstacles(s, deps.clock.now())


def checked_ahead(
    deps: Deps, release: Release, environment: Environment, effective: EffectiveEnvironment, plan: Plan
) -> tuple[CheckedArtifact, ...]:
    """What a deployment of the plan would rely on now, as far as the signatures were read."""
    s = _input_ahead(deps, _with_latest_facts(deps, release), environment, effective, plan)
    return checked_artifacts(s, deps.clock.now())


def _input_ahead(
    deps: Deps, release: Release, environment: Environment, effective: EffectiveEnvironment, plan: Plan
) -> PartialInput:
    s, stack = input_ahead(release, environment, effective, plan), release.metadata.namespace
    if not artifact_rules(effective):
        return s
    siblings = deps.store.siblings(stack, release.spec.application)
    s = with_objects(s, releases_by_name=siblings, environments=tuple(deps.store.list(Environment, stack)))
    return replace(s, settings=settings_of(deps))


def _order(inputs: GateInput) -> _Order:
    entry, rules = inputs.effective.spec.entry, artifact_rules(inputs.effective)
    return _Order(
        release=inputs.release,
        trust=entry.trust if entry and rules else None,
        revision=claimed_commit(inputs.release, inputs.objects.releases_by_name),
        needs_sbom=any(rule.sbom for rule in rules),
        needs_platforms=entry is not None and entry.scan is not None,
    )


def _open_lookups(deps: Deps, inputs: GateInput, order: _Order, artifacts: Sequence[Artifact]) -> list[Lookup]:
    """The artifacts that lack something which a registry may have."""
    release, pinned = inputs.release, [each for each in artifacts if each.digest is not None]
    lacking = [
        judgment.checked.artifact
        for judgment in judge_artifacts(inputs, pinned, deps.clock.now())
        if any(problem.reason in _REGISTRY_CAN_HELP for problem in judgment.problems)
    ]
    if order.needs_platforms:
        images = (each for each in pinned if each.kind == "Image")
        lacking += [each for each in images if facts.platform_digests(release, each.digest or "") is None]
    trust = facts.trust_digest(order.trust, deps.options.trust_roots) if order.trust else None
    return [Lookup(release.metadata.uid, each, trust) for each in dict.fromkeys(lacking)]


def _with_latest_facts(deps: Deps, release: Release) -> Release:
    stored = deps.store.get(Release, release.metadata.namespace, release.metadata.name)
    if stored is None or stored.metadata.uid != release.metadata.uid:
        return release
    return release.with_fields(status=release.status.with_fields(artifacts=stored.status.artifacts))


async def _look_up(deps: Deps, order: _Order, lookups: Sequence[Lookup], asker: str) -> None:
    slots = asyncio.Semaphore(_AT_ONCE)
    readings = (_Reading(deps, order, each).facts(slots) for each in lookups)
    try:
        with deps.store.without_tracking():
            await _write(deps, order.release, await asyncio.gather(*readings))
    except PortError as error:
        log.warning("could not write the facts about signatures; trying again", problem=str(error))
    else:
        deps.lookups.record(lookups, asker, deps.clock.now())


async def _write(deps: Deps, release: Release, findings: Sequence[ArtifactFacts]) -> None:
    """Add the findings to the release as it is now, unless it was replaced. Raises PortError."""
    meta = release.metadata
    current: object = deps.store.get(Release, meta.namespace, meta.name)
    for _ in range(_WRITE_ATTEMPTS):
        if not isinstance(current, Release) or current.metadata.uid != meta.uid:
            return
        rows = facts.with_findings(current, findings, _trusts_in_use(deps, meta.namespace))
        try:
            await write_status(deps, current, current.status.with_fields(artifacts=rows or None), guarded=True)
        except ConflictError:
            current = await deps.hub.get("Release", meta.namespace, meta.name)
        else:
            return
    msg = f"release {meta.name} keeps changing"
    raise ConflictError(msg)


def _trusts_in_use(deps: Deps, stack: str) -> set[str]:
    entries = (effective_environment(deps, each).spec.entry for each in deps.store.list(Environment, stack))
    return {facts.trust_digest(entry.trust, deps.options.trust_roots) for entry in entries if entry and entry.trust}


@dataclass(slots=True)
class _Reading:
    """Collects the facts about one artifact. What was verified before an error still counts."""

    deps: Deps
    order: _Order
    lookup: Lookup
    signatures: list[ArtifactSignature] = field(default_factory=list)
    platforms: tuple[str, ...] | None = None
    ignored: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    async def facts(self, slots: asyncio.Semaphore) -> ArtifactFacts:
        try:
            async with asyncio.timeout(LOOKUP_SECONDS), slots:
                await self._read()
        except PortError as error:
            self.problems.append(str(error))
        except TimeoutError:
            self.problems.append(f"that took more than {LOOKUP_SECONDS:.0f} seconds: check the registry")
        except Exception as error:
            log.exception("reading signatures failed", artifact=str(self.lookup.artifact))
            self.problems.append(f"an error in Lockflight ({type(error).__name__}), see the operator's log")
        # An image that builds reproducibly has provenance for many commits, and not all of them fit.
        ordered = sorted(self.signatures, key=self._is_for_other_commit)
        return ArtifactFacts(
            **self.lookup.artifact.dump(),
            trust=self.lookup.trust,
            signatures=facts.distinct_signatures(ordered),
            platforms=self.platforms,
            ignored=_note(self.ignored),
            problem=_note(self.problems),
        )

    def _is_for_other_commit(self, signature: ArtifactSignature) -> bool:
        return facts.statement_of(signature) is Statement.PROVENANCE and signature.origin[1] != self.order.revision

    @property
    def _lacks_sbom(self) -> bool:
        return self.order.needs_sbom and Statement.SBOM not in map(facts.statement_of, self.signatures)

    async def _read(self) -> None:
        artifact, trust = self.lookup.artifact, self.order.trust
        if artifact.kind == "Image" and self.order.needs_platforms:
            await self._read_platforms()
        if trust is None:
            return
        await self._read_documents(trust, None)
        if artifact.kind == "Image" and self._lacks_sbom and self.platforms is None:
            await self._read_platforms()
        for platform in self.platforms or ():
            if self._lacks_sbom:
                await self._read_documents(trust, platform)

    async def _read_platforms(self) -> None:
        platforms = await self.deps.artifact_signatures.platforms(reference_of(self.lookup.artifact))
        if len(platforms) > MAX_PLATFORMS:
            self.problems.append(f"its index lists more than {MAX_PLATFORMS} platforms: build it for fewer")
        else:
            self.platforms = platforms

    async def _read_documents(self, trust: Trust, platform: str | None) -> None:
        """Verify the documents of the artifact, or the SBOMs of one of its platforms. Raises PortError."""
        port, artifact, roots = self.deps.artifact_signatures, self.lookup.artifact, self.deps.options.trust_roots
        anchors, root_digests = anchors_of([trust], roots), facts.root_digests(trust, roots)
        found = await port.find(reference_of(artifact, platform))
        self.problems += filter(None, [found.incomplete])
        for document in found.documents:
            signatures = await self._verify(document, platform, anchors, root_digests)
            signatures = [each for each in signatures if self._counts(each, trust)]
            self.signatures += signatures
            if signatures:
                await self._keep(document)

    async def _keep(self, document: bytes) -> None:
        """Archive a verified document. If that fails, it counts anyway, and is archived later."""
        try:
            if self.deps.documents is not None:
                await self.deps.documents.keep(self.order.release.metadata.namespace, document, self.deps.clock.now())
        except PortError as error:
            log.warning("could not archive a signed document yet", problem=str(error))

    async def _verify(
        self, document: bytes, platform: str | None, anchors: Anchors, root_digests: Mapping[str, str]
    ) -> list[ArtifactSignature]:
        try:
            digest = platform or self.lookup.artifact.digest or ""
            verification = await self.deps.artifact_signatures.verify(document, digest, anchors)
        except VerifierError as error:
            # A stranger's document must not hide the others.
            self.problems.append(str(error))
            return []
        if verification.problem:
            self.ignored.append(f"a document {verification.problem}")
        return [
            ArtifactSignature(**each.dump(), root_digest=root_digests.get(each.root or ""), platform=platform)
            for each in verification.signatures
        ]

    def _counts(self, signature: ArtifactSignature, trust: Trust) -> bool:
        """Whether a trusted key or identity has signed. Anybody can get a certificate from a public root."""
        statement = facts.statement_of(signature)
        has_trusted_key = any(signature.key == fingerprint(key.pem) for key in trust.keys)
        if not has_trusted_key and not matching_identities(signature, trust):
            self.ignored.append(f"{signature.subject} is not an identity in entry.trust")
            return False
        if statement is None:
            self.ignored.append(f"an attestation of type {signature.predicate_type}")
        return statement is Statement.SBOM if signature.platform else statement is not None


def _note(texts: Iterable[str]) -> str | None:
    return shortened("; ".join(sorted(set(texts))), MAX_NOTE) or None
