"""Builds the timeline of a release: a step for each environment, with what happened there or what is forecast."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Literal

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import DeploymentRecord, Refusal, Release
from lockflight.insight.promotions.headline import (
    Headline,
    Tone,
    not_yet,
    outcome_headline,
    refusal_headline,
    verdict_headline,
)
from lockflight.insight.promotions.pipeline import Pipeline
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.insight.steps.wording import role_name
from lockflight.policy.gates import GATES
from lockflight.policy.gates.forecast.path import PathStage, forecast_path
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.promotions.progress import failed_watch


@dataclass(frozen=True, slots=True)
class Bar:
    """A period in the chart."""

    kind: Literal["waited", "ran", "forecast"]
    start: datetime
    end: datetime


@dataclass(frozen=True, slots=True)
class TimelineStep:
    """The release in one environment."""

    environment: str
    headline: Headline
    at: datetime | None = None
    is_forecast: bool = False
    """Whether ``at`` is the earliest start if everybody acts now."""
    detail: str = ""
    promotion: Promotion | None = None
    bars: tuple[Bar, ...] = ()
    is_running: bool = False
    """Whether ``at`` is the start of a deployment that has not passed yet."""
    notes: tuple[str, ...] = ()
    """What else to know: why it was rolled back, whether it still runs, and what happened to it before."""


@dataclass(frozen=True, slots=True)
class Timeline:
    """A release from its creation to its last environment."""

    release: Release
    created: datetime
    now: datetime
    steps: tuple[TimelineStep, ...]

    @property
    def end(self) -> datetime:
        """The last time in the chart."""
        times = [time for step in self.steps for time in (step.at, *(bar.end for bar in step.bars)) if time]
        return max((self.created + timedelta(minutes=1), *times))

    def percent(self, instant: datetime) -> float:
        """Where a time is in the chart. Whole numbers, so that a page does not differ from one second to the next."""
        return round(100 * min(max((instant - self.created) / (self.end - self.created), 0), 1))


def timeline(pipeline: Pipeline, objects: StackObjects, release: Release, promotions: Iterable[Promotion]) -> Timeline:
    """The timeline, with the forecast of ``lockflight plan`` for each environment that the release has not passed."""
    stages: dict[str, PathStage] = {}
    environments = [e for e in pipeline.stack.environments if e.metadata.name in objects.effective_environments]
    next_steps = objects.next_steps(release)
    assumed = objects.after_steps(release, next_steps)
    for environment in reversed(environments):
        if environment.metadata.name not in stages and _is_on_the_way(environment):
            path = forecast_path(assumed, release, environment.metadata.name, pipeline.now).with_next_steps(next_steps)
            stages = {stage.environment: stage for stage in path.stages} | stages
    deployment_records, created = deployment_records_of(release), release.metadata.creation_timestamp or pipeline.now
    stays, steps = _stays(pipeline, release, promotions), []
    for environment in environments:
        name = environment.metadata.name
        stay = stays[name]
        if _is_on_the_way(environment) or name in deployment_records or stay.promotion is not None:
            upstream = (deployment_records.get(each) for each in objects.effective_environments[name].promotes_from)
            passed = [each.signed_off_at if each else None for each in upstream]
            reached = None if None in passed else max(filter(None, passed), default=created)
            step = _step(pipeline, stay, reached, stages.get(name))
            steps.append(replace(step, notes=tuple(_notes(pipeline, release, stay))))
    return Timeline(release, created, pipeline.now, tuple(steps))


def deployment_records_of(release: Release) -> Mapping[str, DeploymentRecord]:
    """Where the release was deployed with its present content, by environment."""
    return {row.name: row for row in release.status.environments if row.digest == release.status.digest}


def progress(pipeline: Pipeline, release: Release, promotions: Iterable[Promotion]) -> list[Headline | None]:
    """How far a release came, for each environment of the stack; None where it has not been."""
    return [_state(pipeline, stay) for stay in _stays(pipeline, release, promotions).values()]


def _stays(pipeline: Pipeline, release: Release, promotions: Iterable[Promotion]) -> dict[str, _Stay]:
    own = [each for each in promotions if each.spec.release_ref.name == release.metadata.name]
    deployment_records, stays = deployment_records_of(release), {}
    outcomes = pipeline.stack.outcomes.with_release(release)
    for name in (environment.metadata.name for environment in pipeline.stack.environments):
        promotion = _latest(each for each in own if each.spec.environment_ref.name == name)
        outcome = outcomes.of_release(pipeline.stack.name, release.metadata.name, name)
        stays[name] = _Stay(name, deployment_records.get(name), promotion, outcome, release.status.refusal_by(name))
    return stays


def earlier_setbacks(pipeline: Pipeline, release: Release, environment: str) -> list[Outcome]:
    """Return the release's rollbacks and removals in an environment, except the one that its state already shows."""
    place = pipeline.stack.name, release.metadata.name, environment
    outcomes = pipeline.stack.outcomes.with_release(release)
    outcome, setbacks = outcomes.of_release(*place), outcomes.setbacks(*place)
    is_on_its_way = any(
        (each.promotion.spec.release_ref.name, each.environment) == place[1:]
        and each.promotion.spec.action is Action.DEPLOY
        for each in pipeline.stack.moving
    )
    is_told = outcome is not None and outcome.is_taken_back and not is_on_its_way
    return [each for each in setbacks if not (is_told and outcome is not None and each.ended_by is outcome.ended_by)]


@dataclass(frozen=True, slots=True)
class _Stay:
    """What is known of a release in one environment."""

    environment: str
    deployment_record: DeploymentRecord | None
    promotion: Promotion | None
    """The open deployment, or else the last one."""
    outcome: Outcome | None
    refusal: Refusal | None

    @property
    def setback(self) -> Outcome | None:
        """The rollback or removal of the release here, unless it is on its way again."""
        is_on_its_way = self.promotion is not None and not self.promotion.status.has_ended
        return self.outcome if self.outcome is not None and self.outcome.is_taken_back and not is_on_its_way else None


def _notes(pipeline: Pipeline, release: Release, stay: _Stay) -> Iterator[str]:
    zone, now, outcome = pipeline.zone, pipeline.now, stay.outcome
    for answer in not_yet(stay.promotion) if stay.promotion is not None else ():
        yield f"{answer.by}: {answer.comment or 'not yet'}"
    if stay.refusal is not None and stay.promotion is None:
        yield stay.refusal.message
    if stay.setback is not None and stay.setback.reason:
        yield f"Reason: {stay.setback.reason}"
    if outcome is not None and not outcome.is_taken_back:
        yield outcome.describe(zone, now)
    yield from (f"Earlier: {each.explain(zone, now)}" for each in earlier_setbacks(pipeline, release, stay.environment))


def _is_on_the_way(environment: Environment) -> bool:
    return environment.spec.tier is not Tier.LOCAL and not environment.spec.retired


def _latest(promotions: Iterable[Promotion]) -> Promotion | None:
    deployments = (each for each in promotions if each.spec.action is Action.DEPLOY)
    return max(
        deployments, key=lambda p: (not p.status.has_ended, str(p.metadata.creation_timestamp or "")), default=None
    )


def _state(pipeline: Pipeline, stay: _Stay) -> Headline | None:
    deployment_record, promotion, outcome = stay.deployment_record, stay.promotion, stay.outcome
    if outcome is not None and outcome.is_taken_back:
        if promotion is not None and not promotion.status.has_ended:
            return pipeline.headline(promotion)
        # A deployment that has backed out by itself says what failed.
        if (
            outcome.state is State.BACKED_OUT
            and outcome.promotion is not None
            and outcome.promotion is outcome.ended_by
        ):
            return pipeline.headline(outcome.promotion)
        return outcome_headline(outcome, pipeline.now, pipeline.zone)
    if deployment_record is not None and deployment_record.withdrawn is not None:
        return Headline("Sign-off withdrawn", Tone.BAD)
    if deployment_record is not None and deployment_record.unhealthy is not None and promotion is None:
        return Headline("Failed its watch period", Tone.BAD)
    if deployment_record is not None and deployment_record.signed:
        return pipeline.headline(promotion) if promotion and failed_watch(promotion) else Headline("Passed", Tone.GOOD)
    if promotion is not None:
        return pipeline.headline(promotion)
    if stay.refusal is not None:
        return refusal_headline(stay.refusal)
    return Headline("Deployed, not passed", Tone.QUIET) if deployment_record is not None else None


def _step(pipeline: Pipeline, stay: _Stay, reached: datetime | None, stage: PathStage | None) -> TimelineStep:
    """Return the step for one environment. ``reached`` is when the release had passed everything upstream."""
    name, deployment_record, state, now = stay.environment, stay.deployment_record, _state(pipeline, stay), pipeline.now
    promotion = (stay.setback.promotion if stay.setback else None) or stay.promotion
    status = promotion.status if promotion is not None else None
    requested = reached or (promotion.metadata.creation_timestamp if promotion is not None else None)
    started = _started_at(promotion, deployment_record)
    if state is not None and (state.tone is Tone.GOOD or promotion is None or promotion.status.has_ended):
        ended = _ended_at(stay, promotion) or started
        return TimelineStep(name, state, ended, promotion=promotion, bars=_past(requested, started, ended))
    bars = _past(requested, started, now)
    if state is not None and status is not None and status.phase not in (None, Phase.WAITING, Phase.ON_HOLD):
        return TimelineStep(name, state, started, promotion=promotion, bars=bars, is_running=True)
    if stage is None or stage.start is None:
        return TimelineStep(
            name, state or _not_coming(pipeline, stage), promotion=promotion, bars=bars if promotion else ()
        )
    start = max(stage.start, _forecast_of_operator(promotion) or now)
    bars += (Bar("forecast", now if promotion else min(stage.reached or now, start), start),)
    state = state or _not_promoted(pipeline, stage)
    return TimelineStep(name, state, start, is_forecast=True, detail=_conditions(stage), promotion=promotion, bars=bars)


def _started_at(promotion: Promotion | None, deployment_record: DeploymentRecord | None) -> datetime | None:
    if promotion is not None and promotion.status.execution:
        return promotion.status.execution.started_at
    return deployment_record.deployed_at if deployment_record else None


def _ended_at(stay: _Stay, promotion: Promotion | None) -> datetime | None:
    """When the release was taken back, or else signed off, or else when its promotion ended."""
    taken_back = stay.setback.at if stay.setback else None
    passed = (
        stay.deployment_record.signed_off_at
        if stay.deployment_record is not None and stay.deployment_record.signed
        else None
    )
    refused = stay.refusal.at if stay.refusal is not None else None
    return taken_back or passed or (promotion.status.finished_at if promotion else refused)


def _forecast_of_operator(promotion: Promotion | None) -> datetime | None:
    """Return the earliest start that the operator has stored. It knows more than a person may read."""
    forecast = promotion.status.forecast if promotion is not None else None
    return forecast.earliest_start if forecast else None


def _past(requested: datetime | None, started: datetime | None, ended: datetime | None) -> tuple[Bar, ...]:
    waited_until = started or ended
    waited = (Bar("waited", requested, waited_until),) if requested and waited_until else ()
    ran = (Bar("ran", started, ended),) if started and ended else ()
    return tuple(bar for bar in (*waited, *ran) if bar.start <= bar.end)


def _not_promoted(pipeline: Pipeline, stage: PathStage) -> Headline:
    """Return "Not promoted yet", or the hold or endless freeze that the forecast assumes to be lifted at once."""
    closed = (
        verdict_headline(row, pipeline.now, pipeline.zone)
        for row in stage.gates
        if not row.verdict.open and not row.verdict.retry_at
    )
    stopped = (each for each in closed if each.tone in (Tone.HELD, Tone.FROZEN))
    return next(stopped, Headline("Not promoted yet", Tone.QUIET))


def _not_coming(pipeline: Pipeline, stage: PathStage | None) -> Headline:
    """Why there is no forecast."""
    if stage is None or stage.blocked is None:
        return Headline("No forecast", Tone.QUIET)
    verdict = stage.blocked.verdict
    if verdict.reason == reasons.OBSTACLES_FOUND:
        return Headline("Will be refused", Tone.BAD)
    why = verdict_headline(stage.blocked, pipeline.now, pipeline.zone)
    # That is the normal end of an old release.
    return Headline(why.text, Tone.QUIET) if verdict.reason == reasons.DOWNGRADE else why


def _conditions(stage: PathStage) -> str:
    """What the forecast waits for, and who has to act."""
    delays = dict.fromkeys(GATES[delay.gate].delay or f"gate {delay.gate}" for delay in stage.delays)
    people = dict.fromkeys(
        f"whoever attests {each.who}" if each.action is StepAction.REPORT else role_name(each.who)
        for each in stage.steps
        if each.who
    )
    return " ".join(
        f"{label} {', '.join(names)}." for label, names in (("Waits for:", delays), ("To act:", people)) if names
    )
