"""Finds the releases that retention must keep, besides those in ``needs.py``, because gates read them for others.

For example, without the highest version, a lower one would be promoted automatically. People may delete such a release,
and the gates then stay on the safe side. Retention, which moves old releases to the archive, must change no answer.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import cached_property
from hashlib import sha256

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import Tier, grouped
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.standardchange import MOST_USES, StandardChange
from lockflight.policy.approvals.coverage import KnownAuthors, deciding_environments
from lockflight.policy.audit.retention.finished import (
    changes_used,
    has_lapsed_debts,
    is_managed,
    latest_promotions,
    removal_is_needed,
    rolled_back,
)
from lockflight.policy.audit.retention.needs import (
    Need,
    Reasons,
    StackObjects,
    first_reasons,
    needs,
    with_dependencies,
)
from lockflight.policy.changes.debts import is_open_or_owes, named_releases
from lockflight.policy.plans.values.secrecy import secrets_by_path
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.at_rest import waits_for_train
from lockflight.policy.releases.builds import built_on
from lockflight.policy.releases.fixes.undoing import Build
from lockflight.policy.releases.relevant_builds import ApplicationHistory
from lockflight.policy.releases.routes.status import successor_of
from lockflight.policy.releases.versions import version_order
from lockflight.policy.supply_chain.artifacts.facts import platform_digests
from lockflight.policy.supply_chain.scans.keeping import scan_origin


@dataclass(frozen=True, kw_only=True)
class Stack(StackObjects):
    """All objects of a stack, with its rules."""

    effective: Mapping[str, EffectiveEnvironment]
    standard_changes: Sequence[StandardChange] = ()
    """Its own, and those of the company."""
    revisions: int = 0
    """How many revisions Helm keeps. A rollback has to know the releases of all that it goes back across."""
    known_secrets: MutableMapping[tuple[str, int], bytes] = field(default_factory=dict)
    """What ``digest_of_secrets`` has found, by UID and generation. Whoever plans repeatedly passes the same one."""

    def digest_of_secrets(self, release: Release) -> bytes:
        """Return a digest of the secrets in the release's values; empty without any. Cached, as the search is slow."""
        key = release.metadata.uid, release.metadata.generation
        if (digest := self.known_secrets.get(key)) is None:
            secrets = sorted(secrets_by_path(release.spec.dump()).items())
            digest = self.known_secrets[key] = sha256(repr(secrets).encode()).digest() if secrets else b""
        return digest

    @cached_property
    def promotions_of(self) -> Mapping[str, list[Promotion]]:
        """By name of the release, which need not exist."""
        return grouped(self.promotions, lambda each: each.spec.release_ref.name)

    @cached_property
    def promotions_by_target(self) -> Collection[list[Promotion]]:
        """Those of each application into each environment."""
        targets = defaultdict(list)
        for promotion in self.promotions:
            release = self.releases.get(promotion.spec.release_ref.name)
            application = release.spec.application if release else promotion.status.application
            targets[promotion.spec.environment_ref.name, application].append(promotion)
        return targets.values()

    @cached_property
    def changes_of(self) -> Mapping[str, list[ChangeRequest]]:
        """By name of the release, which need not exist."""
        return grouped((each for each in self.changes if each.spec.release), lambda each: each.spec.release)


def reasons_to_stay(stack: Stack, young: Iterable[str], now: datetime, builds: timedelta) -> dict[str, Need]:
    """By name, all releases that stay with their promotions and changes. ``young`` are those that are not due yet.

    ``builds`` is for how long after a deployment the builds that it has brought stay, in case it is rolled back.
    """
    found = needs(stack)
    first_reasons(found, _managed(stack))
    first_reasons(found, ((name, Need.YOUNG) for name in young))
    first_reasons(found, _for_changes(stack))
    first_reasons(found, _for_promotions(stack))
    for application, releases in stack.by_application.items():
        first_reasons(found, _for_application(stack, application, releases, now))
        first_reasons(found, ((name, Need.UNRELEASED) for name in _unreleased(stack, releases, now - builds)))
        first_reasons(found, ((name, Need.AUTHORS) for name in _with_unknown_authors(stack, releases)))
    changes = {each.metadata.name: each for each in stack.changes}
    late_fixes = [each for each in stack.releases.values() if each.status.route and each.status.route.replaces]
    returned_to = defaultdict[str, list[str]](list)
    for outcome in (each for target in stack.promotions_by_target for each in rolled_back(target, stack.releases)):
        returned_to[outcome.release] += (outcome.ended_by.spec.release_ref.name,) if outcome.ended_by else ()

    def dependencies(name: str) -> Iterator[str]:
        if (release := stack.releases.get(name)) is not None:
            yield from built_on(release)
            yield from filter(None, (each.replaces for each in release.status.trains))
            yield from filter(None, (each.displaced for each in release.status.environments))
            # Without the late fix that has taken its place, it would be a candidate again.
            if (successor := successor_of(release, late_fixes)) is not None:
                yield successor.metadata.name
        # A rollback leaves with the release to which it has returned, and this one would then seem to be replaced.
        yield from returned_to.get(name, ())
        # A rollback runs under the change of the release that it undoes.
        used = (
            changes.get(each or "")
            for promotion in stack.promotions_of.get(name, ())
            for each in changes_used(promotion)
        )
        yield from (each.spec.release for each in used if each is not None and each.spec.release)

    with_dependencies(found, dependencies, Need.RELATED)
    for releases in stack.by_application.values():
        first_reasons(found, [(name, Need.SECRETS) for name in _last_with_secrets(stack, releases, found)])
    with_dependencies(found, dependencies, Need.RELATED)
    for releases in stack.by_application.values():
        first_reasons(found, [(name, Need.RELATED) for name in _witnesses(releases, found)])
    with_dependencies(found, dependencies, Need.RELATED)
    return found


def _last_with_secrets(stack: Stack, releases: Sequence[Release], staying: Collection[str]) -> Iterable[str]:
    """Return the last release with each set of secrets, from which ``release restore`` fills in archived ones."""
    last = {stack.digest_of_secrets(each): each.metadata.name for each in releases if each.metadata.name not in staying}
    last.pop(b"", None)
    for each in releases:
        if last and each.metadata.name in staying:
            last.pop(stack.digest_of_secrets(each), None)
    return last.values()


def _managed(stack: Stack) -> Reasons:
    for name in {*stack.releases, *stack.promotions_of, *stack.changes_of}:
        objects = (stack.releases.get(name), *stack.promotions_of.get(name, ()), *stack.changes_of.get(name, ()))
        if any(is_managed(each.metadata) for each in objects if each is not None):
            yield name, Need.MANAGED


def _for_changes(stack: Stack) -> Reasons:
    release_of = {each.metadata.uid: each.spec.release_ref.name for each in stack.promotions}
    outcomes = {use.promotion_uid: use.outcome for each in stack.standard_changes for use in each.status.uses}
    with_room = {each.metadata.name for each in stack.standard_changes if len(each.status.uses) < MOST_USES}

    def counts_on_its_own(change: ChangeRequest) -> bool:
        """Whether a standard change must stay, because its use has failed, or its StandardChange has not counted it."""
        if change.spec.standard_change_ref is None:
            return False
        may_be_missing = change.spec.standard_change_ref.name in with_room
        for use in (each for each in change.status.used_by if not each.rollback):
            outcome = outcomes.get(use.promotion_uid)
            has_failed = outcome == "Failed" or use.failed_later or not use.finished
            if has_failed or outcome == "Running" or (outcome is None and may_be_missing):
                return True
        return False

    for change in stack.changes:
        if change.spec.release and has_lapsed_debts(change):
            yield change.spec.release, Need.LAPSED_TESTS
        if (is_open_or_owes(change) and not _is_abandoned(stack, change)) or counts_on_its_own(change):
            own = Need.DRAFT if is_open_or_owes(change) else Need.STANDARD_CHANGE
            used = filter(None, (release_of.get(use.promotion_uid) for use in change.status.used_by))
            named = (name for namespace, name in named_releases(change) if namespace == change.metadata.namespace)
            for name in (*named, *used):
                yield name, own if name == change.spec.release else Need.RELATED


def _is_abandoned(stack: Stack, change: ChangeRequest) -> bool:
    """Whether it is a draft that higher versions have overtaken everywhere. Nothing else would ever end it."""
    release = stack.releases.get(change.spec.release or "")
    if change.status.phase is not ChangePhase.NEW or release is None:
        return False
    own, targets = version_order(release.spec.version), {e.metadata.name: e.status.targets for e in stack.environments}

    def is_overtaken(environment: str) -> bool:
        running = [each for each in targets.get(environment, ()) if each.application == release.spec.application]
        return bool(running) and all(version_order(each.version) > own for each in running)

    return all(map(is_overtaken, change.spec.environments))


def _for_promotions(stack: Stack) -> Reasons:
    for promotions in stack.promotions_by_target:
        yield from (
            (each.spec.release_ref.name, Need.RECENT) for each in latest_promotions(promotions, stack.revisions)
        )
        yield from (
            (each.spec.release_ref.name, Need.REMOVAL) for each in promotions if removal_is_needed(each, promotions)
        )


def _for_application(stack: Stack, application: str, releases: Sequence[Release], now: datetime) -> Reasons:
    """``releases`` are those of the application, lowest version first."""
    by_name = {each.metadata.name: each for each in releases}
    yield from ((name, Need.TRAIN) for name, each in by_name.items() if waits_for_train(each, stack.effective, now))
    promotions = (each for name in by_name for each in stack.promotions_of.get(name, ()))
    # Without these, a lower version would be promoted automatically, or get a draft.
    highest = (releases[-1], *ApplicationHistory(promotions, by_name).highest_releases)
    passed = {
        deployment_record.name: each
        for each in releases
        for deployment_record in each.status.environments
        if deployment_record.signed
    }
    yield from ((each.metadata.name, Need.HIGHEST) for each in (*highest, *passed.values()))
    records = (each for environment in stack.environments for each in environment.status.fixes or ())
    for record in (each for each in records if each.application == application):
        yield from ((name, Need.FIX) for name in (record.release, *(each.release for each in record.fixes)))
    yield from ((name, Need.ADOPTED) for name, each in by_name.items() if each.spec.adopts)
    yield from ((name, Need.IRREVERSIBLE) for name in _latest_irreversible(stack, releases))
    failed = (each.failed_migration(application) for each in stack.environments)
    yield from ((each.release, Need.IRREVERSIBLE) for each in failed if each is not None)
    for name, release in by_name.items():
        if any(each.all_releases and each.until and each.until > now for each in release.status.evidence):
            yield name, Need.WAIVER
    named = {
        (False, helm_release): name for name, each in by_name.items() for helm_release in each.spec.helm_releases()
    }
    named |= {(True, taken): name for name, each in by_name.items() for taken in each.spec.adopted_helm_releases()}
    yield from ((name, Need.HELM_RELEASE) for name in named.values())


def _with_unknown_authors(stack: Stack, releases: Sequence[Release]) -> Iterator[str]:
    if deciding := deciding_environments(stack.effective.values()):
        known = KnownAuthors({each.metadata.name: each for each in releases}, deciding)
        yield from (each.metadata.name for each in releases if not known.covers(each))


def _latest_irreversible(stack: Stack, releases: Sequence[Release]) -> set[str]:
    """Return, for each environment, the irreversible release applied there last, even partly, and the highest one."""
    last: dict[str, tuple[datetime, str]] = {}
    highest: dict[str, str] = {}
    for release in releases:
        name = release.metadata.name
        promotions = stack.promotions_of.get(name, ())
        if not (release.spec.irreversible() or any(each.status.irreversible for each in promotions)):
            continue
        times = [(each.name, each.deployed_at) for each in release.status.environments]
        times += [
            (p.spec.environment_ref.name, p.status.execution.started_at) for p in promotions if p.status.execution
        ]
        for environment, at in times:
            last[environment] = max(last.get(environment, (at, name)), (at, name))
            highest[environment] = name
    return {*highest.values(), *(name for _, name in last.values())}


def _unreleased(stack: Stack, in_order: Sequence[Release], replaced_after: datetime) -> Iterator[str]:
    """Yield the releases whose work items or reviews a later decision needs, also after a rollback that is likely."""
    application, releases = in_order[0].spec.application, {each.metadata.name: each for each in in_order}
    with_reviews = {name for name, each in stack.effective.items() if each.spec.entry and each.spec.entry.reviews}
    judging = {*deciding_environments(stack.effective.values()), *with_reviews}
    running = [
        (environment.spec.tier, Build(releases[target.release], releases).bases[-1].spec.version)
        for environment in stack.environments
        for target in environment.status.targets
        if environment.metadata.name in judging and target.application == application and target.release in releases
    ]
    has_production = any(stack.tiers.get(name) is Tier.PRODUCTION for name in judging)
    is_everywhere = bool(running) and (not has_production or any(tier is Tier.PRODUCTION for tier, _ in running))
    just_replaced = (
        Build(release, releases).bases[-1].spec.version
        for release in in_order
        for each in release.status.environments
        if each.name in judging and each.replaced_at is not None and each.replaced_at > replaced_after
    )
    versions = (*(version for _, version in running), *just_replaced)
    released = min(map(version_order, versions)) if is_everywhere else None
    work_items: set[str] = set()
    for name, release in releases.items() if judging else ():
        if released is None or version_order(release.spec.version) > released:
            new_items = {each.id for each in release.spec.scope} - work_items
            work_items |= new_items
            if new_items or release.status.source is not None:
                yield name
        if any(release.spec.version == version for _, version in running):
            # Without a rollback, the next change only shows what comes after it.
            work_items = set()


def _witnesses(releases: Sequence[Release], staying: Collection[str]) -> Iterator[str]:
    """Yield the releases that hold facts about the ``staying`` ones, which gates would miss without them.

    For example, 1.4.1 stays and has the same content as 1.4.0. Only 1.4.0 shows how old that content is, or that it was
    unhealthy after a deployment. Others have the latest scan of a shared image, or are built from a recorded commit.
    """
    kept = [each for each in releases if each.metadata.name in staying]
    contents = {each.status.digest for each in kept} - {None}
    commits = {
        commit
        for each in kept
        for deployment_record in each.status.environments
        for commit in deployment_record.commits or ()
    }
    commits -= {each.spec.source.revision for each in kept if each.spec.source}
    images = {digest for each in kept for digest in _image_digests(each)}
    first_with: dict[str | None, tuple[datetime, str]] = {}
    last_scan: dict[tuple[str, ...], tuple[datetime, bool, str]] = {}
    for release in releases:
        name, created_at = release.metadata.name, release.metadata.creation_timestamp
        if release.spec.source and release.spec.source.revision in commits:
            yield name
        if release.status.digest in contents and created_at is not None:
            first_with[release.status.digest] = min(
                first_with.get(release.status.digest, (created_at, name)), (created_at, name)
            )
        for scan in (each for each in release.status.scans or () if each.image in images):
            own = scan.scanned_at, name in staying, name
            last_scan[scan_origin(scan)] = max(last_scan.get(scan_origin(scan), own), own)
        has_failed_watch = any(each.unhealthy for each in release.status.environments)
        if release.status.scan_reports or (has_failed_watch and release.status.digest in contents):
            yield name
    yield from (name for _, name in first_with.values())
    yield from (name for _, _, name in last_scan.values())


def _image_digests(release: Release) -> Iterator[str]:
    status = release.status
    deployed = (image for deployment_record in status.environments for image in deployment_record.images)
    for image in (*deployed, *(each.reference for each in status.images)):
        digest = image.partition("@")[2]
        yield from (digest, *(platform_digests(release, digest) or ()))
