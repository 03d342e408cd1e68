"""Defines ``GateInput``, which is all that a gate may look at, and its parts. The code calls it ``s`` or ``inputs``.

It has the request (this release into this environment), the stack's objects that bear on it (``objects``), and what was
read from the target and the audit trail (``observed``). In a ``PartialInput``, the release or environment may be
missing.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field, replace
from datetime import timedelta
from enum import Flag, auto
from functools import cached_property, wraps
from typing import Any, NamedTuple, Self, TypeGuard, cast

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import Tier, grouped
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Entry, Environment, EnvironmentSpec, Exit
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.migrations import FailedMigration
from lockflight.api.promotion import Action, Phase, PlanStatus, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.routes import RouteKind, RouteRules
from lockflight.api.standardchange import StandardChange, StandardUse
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.calendar.unplaced import UnplacedStop
from lockflight.policy.common.request import Request
from lockflight.policy.history.running_revisions import replaced_revisions
from lockflight.policy.plans.model import Plan, Revision, short_digest, version_label
from lockflight.policy.promotions.incidents import OpenIncident
from lockflight.policy.promotions.observed import Observed
from lockflight.policy.releases.groups import Companions
from lockflight.policy.releases.routes.bought import (
    bought_entry,
    bought_exit,
    bought_rule,
    chart_sources,
    unlisted_artifacts,
)
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.baselines import calendar_namespaces

DEPLOYED_PHASES = (Phase.SUCCEEDED, Phase.AWAITING_SIGN_OFF)


class TargetPromotions(tuple[Promotion, ...]):
    """All promotions to one target, in any order, with cached lookups."""

    @classmethod
    def of(cls, promotions: Iterable[Promotion]) -> TargetPromotions:
        """Wrap ``promotions``, unless they already are a TargetPromotions."""
        return promotions if isinstance(promotions, cls) else cls(promotions)

    @cached_property
    def open(self) -> tuple[Promotion, ...]:
        """Promotions that have not reached a final phase."""
        return tuple(p for p in self if not p.status.has_ended)

    @cached_property
    def by_uid(self) -> Mapping[str, Promotion]:
        """Promotions by UID."""
        return {p.metadata.uid: p for p in self}

    @cached_property
    def rollbacks(self) -> frozenset[str]:
        """UIDs of the rollbacks."""
        return frozenset(p.metadata.uid for p in self if p.spec.action is Action.ROLLBACK)

    @cached_property
    def irreversible(self) -> tuple[Promotion, ...]:
        """Deployments that have begun, and cannot be rolled back."""
        return tuple(p for p in self if p.status.irreversible)

    @cached_property
    def durations(self) -> tuple[timedelta, ...]:
        """Durations of verified deployments, latest first; at least one second each."""
        rows = [
            (status.execution.started_at, max(status.verified_at - status.execution.started_at, timedelta(seconds=1)))
            for status in (p.status for p in self if not p.status.adoption)
            if status.execution is not None and status.execution.remediation is None and status.verified_at is not None
        ]
        return tuple(length for _, length in sorted(rows, reverse=True))


class BuildId(NamedTuple):
    """Equal for the same build: the same content with the same images. A digest does not cover what tags resolve to."""

    digest: str
    """The short one, as in the labels of Helm's storage."""
    images: frozenset[str] = frozenset()
    """The images that the release names by tag, with their digests. Empty if the release was deleted."""


class ApplicationReleases(dict[str, Release]):
    """The releases of one application by name, with cached lookups. Never modify it."""

    @classmethod
    def of(cls, releases: Mapping[str, Release]) -> ApplicationReleases:
        """Wrap ``releases``, unless they already are an ApplicationReleases."""
        return releases if isinstance(releases, cls) else cls(releases)

    @cached_property
    def by_digest(self) -> Mapping[str, Release]:
        """Releases by short digest, as in the labels of Helm's storage."""
        return {short_digest(r.status.digest): r for r in self.values() if r.status.digest}

    @cached_property
    def by_labels(self) -> Mapping[tuple[str, str], list[Release]]:
        """Releases by version and short digest, as in the labels of Helm's storage."""
        releases = defaultdict(list)
        for release in self.values():
            if release.status.digest is not None:
                releases[version_label(release.spec.version), short_digest(release.status.digest)].append(release)
        return dict(releases)

    def behind(self, revision: Revision) -> Release | None:
        """The release that a revision has deployed or, if that was deleted, another one with its digest."""
        own = self.by_labels.get((revision.version, revision.release_digest))
        return own[-1] if own else self.by_digest.get(revision.release_digest)

    def build_id(self, digest: str, version: str) -> BuildId:
        """The build with this digest and version, each in full or as a label."""
        digest = short_digest(digest)
        own = self.by_labels.get((version_label(version), digest))
        release = own[-1] if own else None if version else self.by_digest.get(digest)
        return BuildId(digest, frozenset(each.reference for each in release.status.images) if release else frozenset())

    def build_of(self, release: Release) -> BuildId:
        """The build of one of these releases."""
        return self.build_id(release.status.digest or "", release.spec.version)

    @cached_property
    def by_build(self) -> Mapping[BuildId, Release]:
        """Releases by build. Of several, the last."""
        return {self.build_of(each): each for each in self.values() if each.status.digest}

    def is_build(self, release: Release, digest: str, version: str) -> bool:
        """Whether this digest and version stand for the release's build."""
        return self.build_id(digest, version) == self.build_of(release)

    def has_deployed(self, release: Release, revision: Revision) -> bool:
        """Whether the Helm revision has deployed the release's build."""
        return self.is_build(release, revision.release_digest, revision.version)

    @cached_property
    def by_version(self) -> Mapping[str, list[Release]]:
        """Releases by version. Several can have the same one."""
        return grouped(self.values(), lambda each: each.spec.version)

    @cached_property
    def irreversible(self) -> tuple[Release, ...]:
        """The releases that cannot be rolled back."""
        return tuple(each for each in self.values() if each.spec.irreversible())

    @cached_property
    def adopted_helm_releases(self) -> frozenset[str]:
        """Existing Helm releases that any of the releases takes over."""
        return frozenset(name for r in self.values() for name in r.spec.adopted_helm_releases())

    def verified(self, environment: str, build: BuildId, promotion_uid: str = "") -> bool:
        """Whether a deployment record says that this build, or this promotion, was verified in the environment."""
        return (environment, build) in self._proofs or (environment, promotion_uid or None) in self._proofs

    @cached_property
    def _proofs(self) -> frozenset[tuple[str, BuildId | str]]:
        return frozenset(
            (deployment_record.name, proven)
            for release in self.values()
            for deployment_record in release.status.environments
            if deployment_record.verified_at is not None
            for proven in (
                self.build_id(deployment_record.digest, release.spec.version),
                deployment_record.promotion_uid,
            )
        )


@dataclass(frozen=True, slots=True)
class EffectiveEnvironment:
    """An Environment merged with the baseline of its tier. With ``problems``, all of its gates stay closed."""

    name: str
    spec: EnvironmentSpec
    promotes_from: tuple[str, ...]
    problems: tuple[str, ...] = ()
    calendar_in_root: bool = False
    """The baseline names the calendar, so a calendar with the same name in the stack is ignored."""
    baseline: Environment | None = None
    """The baseline of its tier."""
    path_problems: tuple[str, ...] = ()
    """Those of the ``problems`` that are about the upstream environments."""
    new_tier_problems: tuple[str, ...] = ()
    """The ``path_problems`` that are caused only by environments created after this one was approved."""
    environment: Environment | None = field(default=None, compare=False, repr=False)
    """The Environment itself."""
    ordinary: tuple[Entry, Exit | None] | None = None
    """If ``spec`` has the rules for bought software: the entry and exit rules that those have replaced."""
    unlisted: tuple[str, ...] = ()
    """If the baseline names the application as bought: the release's charts and images that the rule does not list."""

    @property
    def is_bought(self) -> bool:
        """Whether these are the rules for a release of bought software."""
        return self.ordinary is not None

    def as_ordinary(self) -> Self:
        """The rules for any release."""
        if self.ordinary is None:
            return replace(self, unlisted=()) if self.unlisted else self
        return replace(self, spec=self.spec.with_fields(entry=self.ordinary[0], exit=self.ordinary[1]), ordinary=None)

    def for_release(self, release: Release, images: Iterable[str] = ()) -> Self:
        """Return the rules for a release: those for bought software if it qualifies, or else the ordinary ones.

        ``images`` are the release's images, as far as they are known. The default is those of its last deployment here.
        """
        rule = bought_rule(self.spec.entry, release.spec.application)
        if rule is None or release.spec.adopts:
            return self.as_ordinary()
        records = (each for each in release.status.environments if each.name == self.name)
        known = tuple(images) or [image for each in records for image in (*each.images, *(each.other_images or ()))]
        if unlisted := unlisted_artifacts(rule, release, known):
            return replace(self.as_ordinary(), unlisted=unlisted)
        entry, exit_rules = self.spec.entry, self.spec.exit
        if self.is_bought or entry is None:
            return self
        spec = self.spec.with_fields(entry=bought_entry(entry, rule), exit=bought_exit(exit_rules, rule))
        return replace(self, spec=spec, ordinary=(entry, exit_rules), unlisted=())

    def names_of(self, subject: Release | str) -> tuple[str, ...]:
        """All names of a service here, its own first: see ``service_of``."""
        if self.environment is None:
            return (subject if isinstance(subject, str) else subject.spec.application,)
        return service_of(self.environment, subject).names

    def in_cluster(self, cluster: str) -> EffectiveEnvironment:
        """Return the environment with the values of one cluster. Until then, ``spec`` has only the common values."""
        spec = self.spec.in_cluster(cluster)
        return self if spec is self.spec else replace(self, spec=spec)

    def by_cluster(self) -> tuple[EffectiveEnvironment, ...]:
        """See ``EnvironmentSpec.by_cluster``."""
        return tuple(self if spec is self.spec else replace(self, spec=spec) for spec in self.spec.by_cluster())

    def calendar_namespaces(self, stack: str, root: str) -> tuple[str, ...]:
        """The namespaces in which its calendar may be, in search order."""
        return calendar_namespaces(stack, root, only_root=self.calendar_in_root)


@dataclass(frozen=True, slots=True, kw_only=True)
class Destination:
    """An environment of tier Production, as far as the routes to it depend on it."""

    effective: EffectiveEnvironment
    routes: RouteRules
    calendar: ReleaseCalendar | None
    deployed: frozenset[tuple[str, str]] = frozenset()
    """The application and digest of each release that is in place there, even if its verification has failed."""
    unused_change: str | None = None
    """An open change of the stack that would deploy the release there. Only for advice."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """What the gates need from the values of the operator's chart."""

    helm_program: bool = False
    """Whether the helm program would apply the plan, instead of the Helm engine."""
    metrics_delay: timedelta = timedelta()
    """The longest delay of the metrics servers that the environment names."""
    trust_roots: Mapping[str, str] = frozendict()
    """The content of each root for signatures, by name."""
    image_mirrors: Mapping[str, str] = frozendict()


@dataclass(frozen=True, slots=True, kw_only=True)
class OwedByEmergency:
    """What an emergency makes up for later. Its debts are judged by the gates that it has skipped."""

    sign_offs: frozenset[str] = frozenset()
    """The environments in which it may be signed off later."""
    replaced_commits: tuple[str, ...] | None = None
    """The commits that ran before it. None: those that run now."""
    images: tuple[str, ...] | None = None
    """The images whose scans it has skipped. A debt has no plan that could name them."""


class Assumption(Flag):
    """What a forecast takes for granted."""

    NONE = 0
    HEALTHY_SOAK = auto()
    """Measurements that are still missing will be healthy."""
    ROUTE = auto()
    """The change that asks for a route gets its approvals."""
    LAST_READING = auto()
    """The ticket says what it said last."""


@dataclass(frozen=True, kw_only=True)
class RelatedObjects:
    """Lockflight's own objects that bear on a request. None or an empty value means that there is no such object."""

    unreadable: Mapping[str, str] = frozendict()
    """By kind (Release, Environment, AuditRecord with scans): why the object exists but cannot be read."""

    # Environments.

    environments: tuple[Environment, ...] = ()
    """All of the stack."""
    upstream: Mapping[str, EffectiveEnvironment] = frozendict()
    """Those that lead here, directly or through others, by name."""
    destinations: tuple[Destination, ...] = ()
    """The production environments with ``routes`` to which this one leads. In production, at most this one."""
    productions_ahead: tuple[EffectiveEnvironment, ...] = ()
    """If the release has an emergency: those of tier Production to which this one leads."""

    # Rules.

    freezes: tuple[FreezeWindow, ...] = ()
    """Freezes of the stack and of the operator's namespace."""
    unplaced: tuple[UnplacedStop, ...] = ()
    """In tiers UAT and Production: the freezes and holds with a wrong name."""
    calendar: ReleaseCalendar | None = None
    """The calendar named by the environment's calendarRef."""
    tier_calendars: tuple[ReleaseCalendar, ...] = ()
    """Without a calendarRef: the calendars of the stack and for all stacks that have critical dates for its tier."""
    delegations: tuple[Delegation, ...] = ()
    """Delegations of the stack and of the operator's namespace."""
    standard_change: StandardChange | None = None
    """The StandardChange that the change follows."""
    standard_uses: tuple[StandardUse, ...] = ()
    """All recorded uses of the StandardChange."""
    change_system: ChangeSystem | None = None
    """The ChangeSystem that the environment requires."""

    # Changes.

    changes: tuple[ChangeRequest, ...] = ()
    """The change that the promotion names; otherwise all open changes for its release and environment."""
    bulk_change: ChangeRequest | None = None
    """The bulk change that ``change`` is one part of: see policy.changes.bulk."""
    followed_change: ChangeRequest | None = None
    """The change in the promotion's spec.follows."""
    route_changes: tuple[ChangeRequest, ...] = ()
    """The open changes of the stack that ask for a route for this release, for any environment."""
    environment_changes: tuple[ChangeRequest, ...] = ()
    """Changes of the stack that name this environment, including this promotion's own change."""
    changes_with_debts: tuple[ChangeRequest, ...] = ()
    """Changes of the stack with open debts for this target."""
    submitted_changes: tuple[ChangeRequest, ...] = ()
    """The open changes, for any environment, of the releases that run in the target or have an open promotion there."""
    replacement_requests: tuple[ChangeRequest, ...] = ()
    """In tier Production: the submitted changes of the stack that ask for the place of a candidate."""
    incidents: tuple[OpenIncident, ...] = ()
    """In tier Production: those of all services in the environment."""

    # Releases and promotions.

    releases_by_name: Mapping[str, Release] = frozendict()
    """The releases of this application, by name."""
    given_up: frozenset[str] = frozenset()
    """The releases that people have given up, among those that run in the target or have an open promotion there."""
    companions: Companions | None = None
    """Before the deployment: the releases that belong together with this one."""
    other_promotions: tuple[Promotion, ...] = ()
    """Other promotions of this application to this environment, in any phase."""
    upstream_promotions: tuple[Promotion, ...] = ()
    """Promotions of this release into all environments."""
    orphaned_promotions: tuple[Promotion, ...] = ()
    """The promotions into this environment whose Release was deleted, of any application."""
    rollback_tested_in: tuple[str, ...] = ()
    """Lower environments in which a rollback of this release was tested: see policy.changes.risk."""
    failed_migrations: Mapping[str, FailedMigration] = frozendict()
    """Those of the application, by environment of tier Production."""

    @cached_property
    def environment_uids(self) -> Mapping[str, str]:
        """The UIDs of the environments, by name. Proofs from a deleted environment do not count."""
        return {each.metadata.name: each.metadata.uid for each in self.environments}

    @cached_property
    def productions(self) -> tuple[Environment, ...]:
        """The environments of tier Production."""
        return tuple(each for each in self.environments if each.spec.tier is Tier.PRODUCTION)

    @cached_property
    def production_environments(self) -> frozenset[str]:
        """The names of the environments of tier Production."""
        return frozenset(each.metadata.name for each in self.productions)


@dataclass(frozen=True, slots=True)
class GateInput[
    R: Release | None = Release,
    E: Environment | None = Environment,
    F: EffectiveEnvironment | None = EffectiveEnvironment,
]:
    """Everything that a gate may look at: what is asked, the objects that bear on it, and what was observed."""

    request: Request
    release: R
    environment: E
    effective: F
    _: KW_ONLY
    objects: RelatedObjects = RelatedObjects()
    observed: Observed = Observed()
    settings: Settings = Settings()
    owed: OwedByEmergency = OwedByEmergency()
    assumed: Assumption = Assumption.NONE
    other_clusters: tuple[Self, ...] = ()
    """Before the first deployment to an environment with several clusters: the input for each further one."""
    answers: dict[object, Any] = field(default_factory=dict, init=False, compare=False, repr=False)
    """The results that ``once_per_input`` has cached. A copy of the input starts without them."""

    def __post_init__(self) -> None:
        """Give ``effective`` the rules for this release, again in each copy, because a plan may show other images."""
        effective, release = self.effective, self.release
        if effective is None or release is None or not (effective.spec.entry and effective.spec.entry.bought):
            return
        status = self.request.status if self.request.environment == effective.name else None
        images: list[str] = []
        for plan in (self.observed.plan, status.plan if status else None):
            parts = plan.components if isinstance(plan, Plan | PlanStatus) and not images else ()
            images += (image for part in parts for image in (*part.images, *(part.other_images or ())))
        # A deployment that began under the ordinary rules, because of an image in any cluster, also ends under them.
        is_ordinary = self.removal or (status is not None and status.execution is not None and not status.bought)
        own = effective.as_ordinary() if is_ordinary else effective.for_release(release, images)
        object.__setattr__(self, "effective", own)

    @property
    def is_meant_as_bought(self) -> bool:
        """Whether the release would count as bought but for unlisted charts or images, and names no branch or tag."""
        source = self.release.spec.source if self.release is not None else None
        return (
            self.effective is not None
            and bool(self.effective.unlisted)
            and not (source and (source.branch or source.tag))
        )

    @property
    def bought(self) -> tuple[str, ...] | None:
        """The charts of the release, if it is bought software in all clusters."""
        is_bought = all(each.effective is not None and each.effective.is_bought for each in self.in_each_cluster)
        return chart_sources(self.release) if is_bought and self.release is not None else None

    @property
    def stack(self) -> str:
        """The namespace of the request."""
        return self.request.stack

    @property
    def change(self) -> ChangeRequest | None:
        """The change for this promotion, or None unless exactly one qualifies."""
        return self.objects.changes[0] if len(self.objects.changes) == 1 else None

    @property
    def in_each_cluster(self) -> tuple[Self, ...]:
        """This input, and those for the further clusters."""
        return (self, *self.other_clusters)

    @property
    def rollback(self) -> bool:
        """Whether the promotion returns to an earlier release."""
        return self.request.action is Action.ROLLBACK

    @property
    def removal(self) -> bool:
        """Whether the promotion uninstalls the application."""
        return self.request.action is Action.REMOVE

    @property
    def failed_migration(self) -> FailedMigration | None:
        """The application's irreversible release that has failed in this environment, if it is of tier Production."""
        return self.objects.failed_migrations.get(self.request.environment)

    @property
    def removes_without_namespace(self) -> bool:
        """Whether it is a removal, and no namespace was found. It only has a plan if that is known not to exist."""
        return self.removal and self.observed.namespace is None

    @property
    def assumptions(self) -> frozenset[str]:
        """What is assumed or was not read, in any cluster. Nothing may start on such an input."""
        assumed = {str(each.name).lower() for each in self.assumed} | set(self.observed.unread)
        if type(self.observed.rights) is not Rights:
            # Each subclass answers questions that the API server was not asked.
            assumed.add("rights")
        return frozenset(assumed).union(*(each.assumptions for each in self.other_clusters))

    @property
    def adopts(self) -> bool:
        """Whether the promotion makes what already runs the starting point of its target."""
        if self.release is None or self.request.action is not Action.DEPLOY:
            return False
        return self.release.awaits_adoption and self.release.spec.adopts == self.request.environment

    @property
    def replaced_revisions(self) -> tuple[Revision, ...]:
        """What a deployment follows: ``revisions``, or those in the place from which the target has moved."""
        if self.environment is None or self.release is None:
            return self.observed.revisions
        return replaced_revisions(self.environment, self.release.spec.application, self.observed.revisions)

    def assuming(self, assumption: Assumption) -> Self:
        """The input with one more assumption."""
        return replace(self, assumed=self.assumed | assumption)

    def under_rules_of(self: PartialInput, destination: Destination) -> PartialInput:
        """The input in which approvals are counted as that environment counts them."""
        objects = replace(self.objects, calendar=destination.calendar)
        return replace(self, effective=destination.effective, objects=objects)

    def enables(self, route: RouteKind) -> bool:
        """Whether the rules of production let this route hold here."""
        return any(route in each.routes.enabled for each in self.objects.destinations)


type PartialInput = GateInput[Release | None, Environment | None, EffectiveEnvironment | None]
"""An input whose release or environment may not exist. No gate is asked until ``is_complete`` says that both do."""


def is_complete(s: PartialInput) -> TypeGuard[GateInput]:
    """Whether the release and the environment that the request names exist."""
    return s.release is not None and s.environment is not None and s.effective is not None


class _Updater[**Fields]:
    """Copies an input with other values in one of its parts. The type checker compares the arguments with the part."""

    def __init__(self, part: str, _type: Callable[Fields, object]) -> None:
        self._part = part

    def __call__[Input: PartialInput](self, s: Input, /, *_: Fields.args, **changes: Fields.kwargs) -> Input:
        return replace(s, **{self._part: replace(getattr(s, self._part), **changes)})


with_objects = _Updater("objects", RelatedObjects)
with_observed = _Updater("observed", Observed)
with_owed = _Updater("owed", OwedByEmergency)


def once_per_input[Question: Callable[..., Any]](question: Question) -> Question:
    """For a pure function of an input that many gates call, and whose result is immutable.

    The input keeps the last answer, which is used again only if all other arguments are equal, too.
    """

    @wraps(question)
    def answer(*arguments: Any, **named: Any) -> Any:
        if not arguments:
            return question(**named)
        answers = arguments[0].answers
        others, last = (arguments[1:], named), answers.get(question)
        if last is None or last[0] != others:
            last = answers[question] = others, question(*arguments, **named)
        return last[1]

    return cast("Question", answer)
