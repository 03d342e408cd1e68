"""Lets commands and pages evaluate gates as the operator does, from the objects that their user may read.

``StackObjects`` puts the objects of a stack into a store like the operator's, so that the same code builds the gates'
input, forecasts, and next steps. What the user may not read, such as Helm's storage, is taken from statuses.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cached_property

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.ballots import UncountedReason
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import INDEPENDENCE_LABEL, Tier, find
from lockflight.api.environment import Environment, Independence
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.api.next_steps import NextStep, StepAction, StepObject
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.insight.calendar.train import StackContent
from lockflight.insight.calendar.train_steps import whole_steps
from lockflight.insight.steps.wording import steps_in_date
from lockflight.policy.approvals.decisions import questions
from lockflight.policy.approvals.persons import persons_of
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS, Question, Rights
from lockflight.policy.common.request import Request
from lockflight.policy.gates.forecast.forecast_input import (
    ForecastInput,
    ReadableTarget,
    as_of,
    expected_namespace,
    forecast_input,
    join_clusters,
)
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.plans.model import Revision
from lockflight.policy.promotions.gate_input import (
    ApplicationReleases,
    EffectiveEnvironment,
    PartialInput,
    TargetPromotions,
    with_objects,
    with_observed,
)
from lockflight.policy.promotions.waves import current_cluster, promotions_in, recorded_deployment
from lockflight.policy.releases.routes.expected import expected_change
from lockflight.policy.releases.routes.replacement import replacement_of
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.gates.stored_input import (
    build_gate_input,
    effective_environment,
    in_cluster,
    releases_in_production,
)
from lockflight.workflow.releases import related_applications
from lockflight.workflow.rules.lookup import calendar_of
from lockflight.workflow.runtime.context import Options
from lockflight.workflow.runtime.keys import Index, Key, key_of
from lockflight.workflow.runtime.store import Store
from lockflight.workflow.steps.objects import next_steps_of, stored_steps
from lockflight.workflow.targets.claims import own_revisions
from lockflight.workflow.targets.drift import live_objects


class Reader:
    """Reads what gates need besides our objects.

    This default reads nothing, and assumes that people keep their roles.
    """

    def namespace(self, name: str) -> TargetNamespace | str | None:
        """The namespace, None if it does not exist, or a text that says what could not be read."""
        return f"how namespace {name} is labeled, {_why_unread(name)}"

    def revisions(self, namespace: str) -> tuple[Revision, ...] | str:
        """The revisions in Helm's storage, or a text that says what could not be read."""
        return f"Helm's storage in {namespace}, {_why_unread(namespace)}"

    def rights(self, questions: Iterable[Question]) -> Rights:
        """Answer which permissions other people have. This default grants them all."""
        del questions
        return ASSUMED_RIGHTS


def _why_unread(address: str) -> str:
    return "which is in another cluster" if cluster_of(address) else "which you may not read"


def _lost_roles(s: PartialInput) -> dict[Question, bool]:
    """What the operator has found out about approvers, for a person who may not check the rights of others."""
    entries = (
        change.status.approvals[each.index]
        for change in (*s.objects.changes, *s.objects.route_changes)
        for each in change.status.uncounted_approvals or ()
        if each.reason in (UncountedReason.NO_RIGHT, UncountedReason.NO_DELEGATION)
    )
    lost = {(entry.by, entry.groups, entry.role) for entry in entries}
    return {each: False for each in questions(s) if (each.user, each.groups, each.name) in lost} if lost else {}


def _clusters_to_deploy(s: PartialInput, environment: Environment, release: Release) -> tuple[str, ...]:
    """The clusters of the environment, without those in which an earlier promotion has done everything."""
    pending = find(environment.status.conditions, reasons.CONFIGURATION_PENDING)
    if not environment.clusters or (pending is not None and pending.status == "True"):
        return environment.clusters or (environment.cluster,)
    recorded = {
        each.cluster: recorded_deployment(
            each, release, promotions_in(each, s.objects.other_promotions), s.objects.releases_by_name
        )
        for each in environment.by_cluster()
    }
    left = [cluster for cluster, found in recorded.items() if found is None or found.row.verified_at is None]
    return tuple(left) or environment.clusters


class StackObjects:
    """Stores objects like the operator does, so that the same code selects changes, calendars, and so on."""

    def __init__(
        self,
        stack: str,
        root: str,
        objects: Iterable[AnyObject],
        now: datetime,
        reader: Reader | None = None,
        *,
        unreadable: Mapping[tuple[str, str, str], str] | None = None,
    ) -> None:
        """``objects`` are from the stack and from the operator's namespace ``root``.

        ``unreadable`` has the problems of those that are left out, by kind, namespace, and name.
        """
        self._objects, self._now, self._reader = tuple(objects), now, reader or Reader()
        persons = persons_of(obj for obj in self._objects if isinstance(obj, Environment))
        self.stack, self.store, self.options = stack, Store(), Options(root_namespace=root, persons=persons)
        self.store.unreadable_objects |= {Key(*key): problem for key, problem in (unreadable or {}).items()}
        for obj in self._objects:
            self.store.put(obj)
        namespace = self._reader.namespace(stack)
        # Do not report a missing label if the namespace could not be read.
        assumed = TargetNamespace(stack, {INDEPENDENCE_LABEL: Independence.FUNCTION})
        self.store.put_namespace(namespace if isinstance(namespace, TargetNamespace) else assumed)

    @cached_property
    def effective_environments(self) -> Mapping[str, EffectiveEnvironment]:
        """Every environment merged with its baseline, by name."""
        return {e.metadata.name: effective_environment(self, e) for e in self.store.list(Environment, self.stack)}

    def now(self) -> datetime:
        """The time for which the objects were read."""
        return self._now

    def as_of(self, when: datetime) -> StackObjects:
        """The objects that existed at ``instant``, but with their current content."""
        objects_then = [adjusted for obj in self._objects if (adjusted := as_of(obj, when)) is not None]
        return StackObjects(self.stack, self.options.root_namespace, objects_then, when, self._reader)

    def including(self, *planned: AnyObject) -> StackObjects:
        """The objects with some that do not exist yet, or that take the place of those with their names."""
        objects = {key_of(each): each for each in (*self._objects, *planned)}.values()
        return StackObjects(self.stack, self.options.root_namespace, objects, self._now, self._reader)

    def after_steps(self, release: Release, steps: Sequence[NextStep]) -> StackObjects:
        """Return the objects for a forecast.

        If a step is to replace another release on a train, assume it was asked.
        """
        for each in steps:
            candidate = self.store.get(Release, self.stack, each.displaces or "")
            place = replacement_of(candidate, next(self.train_calendars(), None), self._now) if candidate else None
            change = self.store.get(ChangeRequest, each.object.namespace, each.object.name)
            if each.action is StepAction.RAISE_CHANGE and each.is_on(release.kind, release.metadata):
                change = expected_change(release, each.environment, self._now) if each.environment else None
            elif each.action is not StepAction.EDIT_CHANGE:
                continue
            if place and change and change.spec.release == release.metadata.name and not change.spec.replaces:
                meta = change.metadata.with_fields(generation=change.metadata.generation + 1)
                return self.including(change.with_fields(metadata=meta, spec=change.spec.with_fields(replaces=place)))
        return self

    def promotions(self, release: str, environment: str) -> list[Promotion]:
        """Promotions of the release to the environment."""
        of_release = self.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, self.stack, release)
        return [p for p in of_release if p.spec.environment_ref.name == environment]

    def open_promotion(self, release: str, environment: str) -> Promotion | None:
        """The promotion of the release to the environment that has not ended."""
        deployments = (p for p in self.promotions(release, environment) if p.spec.action is Action.DEPLOY)
        return next((p for p in deployments if not p.status.has_ended), None)

    def changes_of(self, release: Release) -> Sequence[ChangeRequest]:
        """The changes that bring the release, in any phase."""
        return self.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, self.stack, release.metadata.name)

    def release_of(self, name: StepObject) -> Release | None:
        """The release of this stack with that name, or that of the promotion with that name."""
        if name.kind == "Promotion" and (promotion := self.store.get(Promotion, name.namespace, name.name)):
            name = name.with_fields(kind="Release", name=promotion.spec.release_ref.name)
        is_release = (name.kind, name.namespace) == ("Release", self.stack)
        return self.store.get(Release, self.stack, name.name) if is_release else None

    def next_steps(self, release: Release) -> Sequence[NextStep]:
        """Return the release's steps as the operator has stored them, or work them out if those are outdated.

        The operator can read more than a user. It stores no steps for a build that nobody has asked to promote, so that
        gets the steps of a release that is wanted.
        """
        promotions = self.store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, self.stack, release.metadata.name)
        return steps_in_date(stored_steps(release), promotions) or next_steps_of(self, release, is_wanted=True)

    def waiting_promotions(self) -> Iterator[PartialInput]:
        """The gates' input for each promotion that has yet to start, without the state of its target."""
        for each in TargetPromotions(self.store.list(Promotion, self.stack)).open:
            if each.status.execution is None and not each.spec.abort:
                yield build_gate_input(self, Request.of(each))

    def forecast_input(self, release: Release, environment: str, request: Request | None = None) -> ForecastInput:
        """The gates' input for ``release`` and an environment. In a forecast, the release may have progressed.

        Without ``request``, it is for the open deployment, or for a new one.
        """
        name = release.metadata.name
        if request is None and (promotion := self.open_promotion(name, environment)) is not None:
            request = Request.of(promotion)
        request = request or Request(stack=self.stack, release=name, environment=environment, previewed_at=self._now)
        s = build_gate_input(self, request, release)
        s = with_objects(s, releases_by_name=ApplicationReleases({**s.objects.releases_by_name, name: release}))
        rights = self._reader.rights(questions(s))
        s = with_observed(
            s, rights=replace(rights, answers={**_lost_roles(s), **rights.answers}, persons=s.observed.rights.persons)
        )
        if s.environment is None:
            return ForecastInput(s)
        begun = bool(request.status.waves) and request.has_begun
        clusters = (current_cluster(request),) if begun else _clusters_to_deploy(s, s.environment, release)
        return join_clusters([self._forecast_input_of_cluster(release, in_cluster(s, cluster)) for cluster in clusters])

    def _forecast_input_of_cluster(self, release: Release, s: PartialInput) -> ForecastInput:
        if s.environment is None or s.effective is None:
            return ForecastInput(s)
        target = self._target(release, s.environment)
        s = with_observed(s, running_releases=releases_in_production(s, target.revisions, s.effective))
        return forecast_input(s, replace(target, neighbors=related_applications.neighbors_from_status(self, s)))

    def _target(self, release: Release, environment: Environment) -> ReadableTarget:
        """The state of the target. What the user cannot read is taken from the operator's status."""
        name, application, unread = environment.metadata.name, release.spec.application, dict[str, str]()
        target_namespace = environment.target_namespace(application)
        namespace = self._reader.namespace(target_namespace)
        if isinstance(namespace, str):
            unread[reasons.BINDING], namespace = namespace, expected_namespace(environment, application)
        stored = self._reader.revisions(target_namespace)
        if isinstance(stored, str):
            unread[reasons.CONCURRENCY] = f"whether somebody runs Helm in {target_namespace} by hand"
            row = next(
                (
                    r
                    for r in related_applications.running_targets(self, environment)
                    if r.application == application and environment.concerns(r)
                ),
                None,
            )
            revisions, drift = (
                revisions_from_status(row) if row is not None else (),
                live_objects.last_reported_drift(environment, application),
            )
        else:
            adopted = self.store.siblings(self.stack, application).adopted_helm_releases
            names = adopted | release.spec.adopted_helm_releases()
            of_application = [
                r for r in stored if r.helm_release.startswith(f"{application}-") or r.helm_release in names
            ]
            labeled = live_objects.without_labels_of_others(self, self.stack, name, target_namespace, of_application)
            revisions = own_revisions(self, release, name, target_namespace, labeled)
            drift = live_objects.last_reported_drift(environment, application, revisions)
        upstream = {
            before: environment_before
            for before in self.effective_environments[name].promotes_from
            if (environment_before := self.store.get(Environment, self.stack, before)) is not None
        }
        return ReadableTarget(
            namespace, revisions, drift, upstream=upstream, break_glass=self.options.break_glass, unread=unread
        )

    # Release trains

    def train_calendars(self) -> Iterator[ReleaseCalendar]:
        """The calendars with release trains that production environments follow."""
        for effective in self.effective_environments.values():
            calendar = calendar_of(self, self.stack, effective) if effective.spec.tier is Tier.PRODUCTION else None
            if calendar is not None and calendar.spec.sprint is not None:
                yield calendar

    def train_content(self) -> StackContent:
        """What a train may carry from this stack."""
        store, name = self.store, self.stack
        return StackContent(
            name,
            self,
            tuple(store.list(Release, name)),
            tuple(store.list(Promotion, name)),
            tuple(store.list(ChangeRequest, name)),
            store.list_cached(FreezeWindow, self.options.root_namespace, name),
            tuple(store.list(Environment, name)),
            steps_of=lambda release: whole_steps(release) or next_steps_of(self, release),
        )
