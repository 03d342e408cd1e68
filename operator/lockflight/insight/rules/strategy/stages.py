"""Describes each environment ("stage") for the process document as the gates see it, and draws the flow of releases.

A sentence that is the same in several stacks is given once.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from lockflight.api.common import ChangeType, Tier
from lockflight.api.environment import ChangeControl, EnvironmentSpec, Independence, Require
from lockflight.api.environment_rules import Ratify
from lockflight.api.reviews import DEFAULT_REVIEW_BRANCHES
from lockflight.api.routes import RouteKind
from lockflight.insight.common.document import Flow, Station, clean
from lockflight.insight.rules.process.rules import Stage
from lockflight.insight.rules.strategy.calendars import describe_start
from lockflight.insight.rules.strategy.environments import describe_environment
from lockflight.insight.rules.strategy.words import Statement, Topic, series, statements
from lockflight.policy.approvals.train_window import DEFAULT_VALID_FOR
from lockflight.policy.changes.standard import DEFAULT_SUSPEND_AFTER
from lockflight.policy.gates.demands import RuleFact, checked_spec, entry_facts, exit_facts
from lockflight.policy.rules.effective import accepted_change_types, allowed_attempts
from lockflight.policy.rules.tightening import DEFAULT_RATIFY_WITHIN, DEFAULT_REVIEW_WITHIN, DEFAULT_SEVERITIES

ANY_STACK: Final = "STACK"
"""Stands for the name of each stack, in a sentence that is otherwise the same for several."""
NOT_ACCEPTED: Final = "Not accepted"
_TOPICS: Final = {
    ChangeType.NORMAL: Topic.NORMAL,
    ChangeType.STANDARD: Topic.STANDARD,
    ChangeType.EMERGENCY: Topic.EMERGENCY,
}


def enforced_spec(stage: Stage) -> EnvironmentSpec:
    """The rules of an environment with all defaults, and without what no gate looks at there."""
    spec = checked_spec(stage.effective)
    if stage.follows_changes:
        spec = spec.with_fields(auto_promote=None)
    if spec.entry is not None:
        entry = spec.entry
        # What asks for nothing is not worth a sentence.
        empty = (name for name in ("evidence", "waivable", "signed", "tagged_only") if not getattr(entry, name))
        entry = entry.with_fields(**dict.fromkeys(empty), fix_branches=entry.fix_branches if entry.branches else None)
        if entry.reviews is not None and entry.reviews.branches is None:
            entry = entry.with_fields(reviews=entry.reviews.with_fields(branches=DEFAULT_REVIEW_BRANCHES))
        spec = spec.with_fields(entry=entry)
    return spec.with_fields(change_control=_with_defaults(spec.change_control) if spec.change_control else None)


def _with_defaults(control: ChangeControl) -> ChangeControl:
    normal, standard, emergency = control.normal, control.standard, control.emergency
    if normal:
        normal = normal.with_fields(valid_for=normal.valid_for or DEFAULT_VALID_FOR)
    if standard:
        standard = standard.with_fields(suspend_after_failures=standard.suspend_after_failures or DEFAULT_SUSPEND_AFTER)
    if emergency:
        ratify = emergency.ratify or Ratify()
        emergency = emergency.with_fields(
            severities=emergency.severities or DEFAULT_SEVERITIES,
            bypass=emergency.bypass or (),
            ratify=ratify.with_fields(
                approvals=ratify.approvals or (normal.approvals if normal else None),
                within=ratify.within or DEFAULT_RATIFY_WITHIN,
            ),
            review_within=emergency.review_within or DEFAULT_REVIEW_WITHIN,
        )
    return control.with_fields(
        normal=normal,
        standard=standard,
        emergency=emergency,
        attempts=allowed_attempts(control),
        independence=control.independence or Independence.PERSON,
    )


def describe_stage(stage: Stage) -> Iterator[Statement]:
    """What the rules of an environment say, and what follows from its tier, or from what they leave out."""
    spec = enforced_spec(stage)
    yield from describe_environment(spec)
    if stage.follows_changes:
        text = "A release is promoted here once its change is raised. A second attempt is a person's decision."
        yield Statement(topic=Topic.ENTRY, subject="Start", text=text)
    if spec.tier is Tier.LOCAL:
        text = "It takes any build, and passing it counts for nothing."
        yield Statement(topic=Topic.ENTRY, subject="Order", text=text)
    for kind, topic in _TOPICS.items() if spec.change_control else ():
        if spec.change_control and kind in accepted_change_types(spec.change_control):
            yield from statements(topic, (("Start", text) for text in _start(stage, kind)))
        else:
            yield Statement(topic=topic, subject=NOT_ACCEPTED, text="Changes of this type are not accepted.")


def _start(stage: Stage, kind: ChangeType) -> Iterator[str]:
    if stage.calendar is None:
        return
    if has_trains(stage) and kind is ChangeType.NORMAL:
        yield "It goes with the train of its release."
    elif has_trains(stage) and kind is ChangeType.STANDARD:
        routes = stage.effective.spec.routes
        has_route = routes is not None and RouteKind.STANDARD in routes.enabled
        yield "It needs no train." if has_route else "It needs no train here, but its release waits for one in UAT."
    yield from describe_start(stage.calendar.spec, kind)


def has_trains(stage: Stage) -> bool:
    """Whether a regular release waits for its train there."""
    is_late_tier = stage.effective.spec.tier.rank >= Tier.UAT.rank
    return is_late_tier and stage.calendar is not None and stage.calendar.spec.sprint is not None


def common_facts(
    by_stack: Mapping[str, Sequence[Statement]], topics: Sequence[Topic], title: str = ""
) -> Iterator[tuple[str, str]]:
    """Each subject with its sentences: once if the stacks agree, and otherwise with the names of the stacks."""
    texts: dict[str, dict[str, str]] = {}
    for topic in topics:
        for stack, said in by_stack.items():
            for statement in (each for each in said if each.topic is topic):
                of_subject = texts.setdefault(title or statement.subject, {})
                of_subject[stack] = f"{of_subject.get(stack, '')} {statement.text}".lstrip()
    for subject, by_name in texts.items():
        for text, stacks in variants(by_name.items()).items():
            if len(stacks) == len(by_stack):
                yield subject, text
            else:
                yield (f"{subject} ({stacks[0]})", text) if len(stacks) == 1 else _of_several(subject, stacks, text)


def _of_several(subject: str, stacks: Sequence[str], text: str) -> tuple[str, str]:
    return f"{subject} ({stacks[0]} and {len(stacks) - 1} more)", f"In {series(stacks)}: {text}"


def variants(texts: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """The stacks that have each text. Texts that differ only in the name of their stack are one."""
    exact: dict[str, list[str]] = {}
    for stack, text in texts:
        exact.setdefault(text, []).append(stack)
    general: dict[str, list[str]] = {}
    originals = {}
    for text, (stack, *others) in exact.items():
        pattern = text if others else re.sub(rf"(?<![a-z0-9]){re.escape(stack)}(?![a-z0-9])", ANY_STACK, text)
        general.setdefault(pattern, []).extend([stack, *others])
        originals[pattern] = text
    return {text if len(stacks) > 1 else originals[text]: stacks for text, stacks in general.items()}


def in_order(stages: Sequence[Stage]) -> list[Stage]:
    """The environments of one stack, each after those that a release must have passed."""
    left = sorted(stages, key=lambda each: (each.effective.spec.tier.rank, each.effective.name))
    ordered = []
    while left:
        waiting = {each.effective.name for each in left}
        ordered.append(next((each for each in left if waiting.isdisjoint(each.effective.promotes_from)), left[0]))
        left.remove(ordered[-1])
    return ordered


def flow_of(stages: Sequence[Stage]) -> Flow:
    """The picture of a stack, without the environments that are on no way to production."""
    stations, previous = [], None
    for stage in in_order(stages):
        spec, upstream = enforced_spec(stage), stage.effective.promotes_from
        if spec.tier is Tier.LOCAL or spec.retired:
            continue
        source = (
            f"from {series(upstream, 'or' if spec.require is Require.ANY else 'and')}" if upstream else "a new release"
        )
        by_people = "once its change is raised" if stage.follows_changes else "when somebody promotes it"
        station = Station(
            name=clean(stage.effective.name),
            inputs=tuple(_briefly(entry_facts(stage.effective, stage.calendar))),
            outputs=("deployed and ready", *_briefly(exit_facts(stage.effective))),
            arrow=clean(f"{source}, {'automatically' if spec.auto_promote else by_people}"),
            follows=previous in upstream,
        )
        stations.append(station)
        previous = stage.effective.name
    return Flow(stations=tuple(stations))


def _briefly(facts: Iterable[RuleFact]) -> Iterator[str]:
    for fact in facts:
        lines = [item.name for item in fact.items] if fact.brief is None else [fact.brief]
        yield from (clean(line) for line in lines if line)
