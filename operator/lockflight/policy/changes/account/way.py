"""Builds the statements that tell approvers how a change's release did on its way through the test environments.

Setbacks are failures, rollbacks, and people's objections. The checklist has a line for the build and for each
deployment (each a "stage"), such as "In uat: regression Passed; signed off by quinn (qa)".
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import tzinfo
from itertools import groupby
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.history import CheckResult, EventType, StageResult
from lockflight.api.release import Release
from lockflight.policy.approvals.answers import Deferral, all_deferrals, standing_deferrals
from lockflight.policy.approvals.asked_roles import only_adopts
from lockflight.policy.changes.account.revisions import revision_statements
from lockflight.policy.changes.account.statements import HISTORY, Part, Statement, Weight, detail, key, moment, unusual
from lockflight.policy.changes.background.stages import (
    NO_TESTS,
    NOT_COUNTED,
    PASSED,
    SIGN_OFF_MISSING,
    SIGN_OFF_VOID,
    SIGNED_OFF,
    WAIVED,
)
from lockflight.policy.changes.background.text import Concern, Story
from lockflight.policy.promotions.status_text import describe_missing_soak, is_in_stack
from lockflight.policy.releases.failed_evidence import describe_replacements

_MAX_IN_ORDER: Final = 4
"""Up to this many events are told in the order of time. Of more, the gravest come first: the rest may be cut."""
_STAGES: Final = {"Passed": "passed", "Pending": "not passed yet", "NotPassed": "not passed", "Adopted": "adopted"}
_RESULTS: Final = {
    NO_TESTS: "has no tests, so nothing ran",
    "Ignored": "Failed, which the rules tolerate",
    "Withdrawn": "was withdrawn",
    "Missing": "is missing",
    "Pending": "has no result yet",
    "Canceled": "ended without a result",
    "Inconclusive": "ended without a result",
}


def setback_statements(
    change: ChangeRequest, story: Story, release: Release | None, zone: tzinfo | None, stack: str | None
) -> Iterator[Statement]:
    """Yield a warning for all that has gone wrong with the releases, and all that people have said against them."""
    status = change.status
    concerns = story.concerns if len(story.concerns) <= _MAX_IN_ORDER else story.foremost(len(story.concerns))
    for concern in concerns:
        yield unusual(Part.WAY, HISTORY, concern.describe(zone), *_topics(change, concern, zone))
    yield from (unusual(Part.WAY, HISTORY, gap, gap) for gap in story.gaps)
    for deferral in all_deferrals(change):
        for answer in deferral.answers:
            yield unusual(Part.WAY, f"Answer of {answer.by} to a deferral", answer.comment or "-")
    checks = ", ".join(dict.fromkeys(each.check for each in status.replaced_failures)) or "a check"
    for text in describe_replacements(change, release, stack=stack):
        yield unusual(Part.WAY, "Replaced failures", text, f"{checks} failed at first")
    for plan in (each for each in status.plans if each.soak_without_upstream and is_in_stack(each.environment, stack)):
        yield unusual(Part.WAY, "No soak", describe_missing_soak(plan.environment, plan.soak_without_upstream))
    yield from revision_statements(change, zone)


def standing_deferral(change: ChangeRequest, concern: Concern) -> Deferral | None:
    """The deferral of the change itself that the concern tells of, if that still stands."""
    event = concern.event
    if concern.is_own and event.type is EventType.DEFERRED:
        for deferral in standing_deferrals(change):
            if (deferral.by, deferral.entry.role, deferral.entry.comment) == (event.by, event.role, event.comment):
                return deferral
    return None


def _topics(change: ChangeRequest, concern: Concern, zone: tzinfo | None) -> list[str]:
    """Return why an event has to be discussed. A deferral that still stands is named with its answers."""
    if (deferral := standing_deferral(change, concern)) is not None:
        return [str(deferral)]
    return [concern.describe(zone)] if concern.needs_discussion else []


def checklist(
    change: ChangeRequest, stages: Sequence[StageResult], story: Story, zone: tzinfo | None, *, by_author: bool
) -> Iterator[Statement]:
    """Yield one line for each stage on the way to the change's environments, and one for each waiver or failure.

    A stage without an environment is the build. ``by_author`` says that an author of the release has built it. The
    stages on which a decision rests are key statements, and other times in the same environment are details.
    """
    uses = {use.promotion_uid for use in change.status.used_by}
    deciding = _deciding(change, [each for each in stages if each.promotion_uid not in uses])
    for stage in stages:
        if stage.environment is None:
            built = f"by {stage.by or 'an unknown user'}{f' on {moment(stage.at, zone)}' if stage.at else ''}"
            yield detail(Part.PEOPLE, stage_label(change, stage, "Built"), built)
        if waived := [each for each in stage.checks if each.result == WAIVED]:
            names = ", ".join(each.name for each in waived)
            yield unusual(
                Part.WAY, stage_label(change, stage, "Waived"), _describe_waivers(waived), f"{names} was waived"
            )
        if stage.environment is None and (failed := [each for each in stage.checks if each.result == "Failed"]):
            topic = f"{', '.join(dict.fromkeys(each.name for each in failed))} failed"
            yield unusual(Part.WAY, stage_label(change, stage, "Failed evidence"), describe_checks(failed), topic)
        # The change's own deployment is no stage on its way, unless it has had tests or sign-offs.
        if stage.promotion_uid in uses and not stage.checks:
            continue
        is_key = stage in deciding or stage.promotion_uid in uses
        place = f"{'In' if is_key else 'Another time in'} {stage.environment}" if stage.environment else "Evidence"
        text = _describe_build(stage, by_author=by_author) if stage.environment is None else describe_stage(stage)
        # The date keeps readers from taking another or a later deployment for the one that the approvers saw.
        if stage.promotion_uid not in uses and stage.environment and (not is_key or _is_afterward(change, stage)):
            when = f"deployed {moment(stage.at, zone)}" if stage.at else "deployed"
            text += f" ({when}{', after this change was carried out' if _is_afterward(change, stage) else ''})"
        weight = Weight.KEY if is_key else Weight.DETAIL
        yield Statement(Part.WAY, weight, stage_label(change, stage, place), text, result=stage.result)
    if story.sign_offs and not any(check.result == SIGNED_OFF for each in stages for check in each.checks):
        # An older operator has written the status, and the reader does not have the promotions.
        yield key(Part.WAY, "Sign-offs", ". ".join(story.sign_offs))
    # An adoption needs no tests. For others, a missing stage only becomes unusual once the change is used.
    if (not_passed := change.status.not_passed) and not only_adopts(change):
        statement = (unusual if change.status.used_by else key)(Part.WAY, "Not passed", not_passed)
        yield replace(statement, topics=(f"has not passed {not_passed}",), result="NotPassed")


def _describe_waivers(waivers: Iterable[CheckResult]) -> str:
    return "; ".join(f"{each.name}, by {each.by}: {each.comment}" for each in waivers)


def _deciding(change: ChangeRequest, stages: Iterable[StageResult]) -> Collection[StageResult]:
    """Select for each environment the last deployment, the last that passed, and the last before the change's use."""
    last: dict[tuple[object, ...], StageResult] = {}
    for stage in stages:
        roles = {"last": True, "passed": stage.result == PASSED, "before": not _is_afterward(change, stage)}
        last |= {(stage.stack, stage.environment, role): stage for role, applies in roles.items() if applies}
    return last.values()


def _is_afterward(change: ChangeRequest, stage: StageResult) -> bool:
    first_use = min((use.at for use in change.status.used_by), default=None)
    return first_use is not None and stage.at is not None and stage.at > first_use


def stage_label(change: ChangeRequest, stage: StageResult, label: str) -> str:
    """The label, which in a bulk change names the release of the stage."""
    return f"{label} ({stage.stack}/{stage.release})" if change.spec.releases else label


def _describe_build(stage: StageResult, *, by_author: bool) -> str:
    text = describe_checks(stage.checks, stage.more_checks) or "none was reported"
    is_own_word = by_author and any(each.by == stage.by for each in stage.checks)
    return f"{text}; {stage.by} is an author of this release" if is_own_word else text


def describe_stage(stage: StageResult) -> str:
    """The result of a deployment, with its tests and sign-offs."""
    if stage.result == "Adopted":
        return "adopted as it ran, without tests"
    if stage.promotion is None:
        return f"{_STAGES[stage.result]}; its tests and sign-offs are not known here: its promotion was not found"
    checks = describe_checks(stage.checks, stage.more_checks)
    if stage.result == PASSED:
        return checks or "succeeded; no test or sign-off was required there"
    has_failure = any(each.result in ("Failed", NO_TESTS) for each in stage.checks)
    result = "ended before it had passed" if stage.result == "NotPassed" and not has_failure else _STAGES[stage.result]
    return f"{result}: {checks}" if checks else result


def describe_checks(checks: Iterable[CheckResult], more: int | None = None, *, with_names: bool = True) -> str:
    """Such as "regression Passed, security Passed (reported by ci); signed off by quinn (qa)"."""
    parts = []
    for (by, is_test), group in groupby(
        checks, key=lambda each: (each.by, each.result not in (SIGNED_OFF, SIGN_OFF_VOID))
    ):
        reporter = f" (reported by {by})" if by and is_test and with_names else ""
        parts.append(", ".join(map(_describe_check, group)) + reporter)
    return "; ".join([*parts, f"and {more} more"] if more else parts)


def _describe_check(check: CheckResult) -> str:
    if check.result == NOT_COUNTED:
        return f"NOT ACCEPTED: {check.comment}"
    if check.result == SIGN_OFF_MISSING:
        return f"waits for a sign-off by {check.name}"
    # The quotes keep anybody's comment from passing for another result.
    comment = ' "{}"'.format(check.comment.replace('"', "'")) if check.comment else ""
    if check.result in (SIGNED_OFF, SIGN_OFF_VOID):
        void = ", which does not count" if check.result == SIGN_OFF_VOID else ""
        return f"signed off by {check.by} ({check.name}){comment}{void}"
    return f"{check.name} {_RESULTS.get(check.result, check.result)}{comment}"
