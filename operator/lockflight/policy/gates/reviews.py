"""The part of gate Evidence for ``entry.reviews``: the evidence pull-request comes from the Git server."""

from dataclasses import replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.evidence import PULL_REQUEST
from lockflight.api.promotion import Outcome
from lockflight.api.reasons import Awaits, Reason
from lockflight.api.reviews import MAX_WAIVED_COMMITS, GapCause, ReviewedRange, ReviewState
from lockflight.policy.approvals.evidence import ignored_waivers
from lockflight.policy.snapshot import GateInput
from lockflight.policy.source.claims import refuse_claims
from lockflight.policy.source.judgment import reviews_of
from lockflight.policy.source.messages import (
    describe_exceptions,
    describe_gap,
    describe_range,
    describe_unread,
    step_to_read,
)
from lockflight.policy.terms.build_steps import (
    edit_rules,
    with_steps_of,
)
from lockflight.policy.terms.gate_steps import (
    team_repairs,
)
from lockflight.policy.terms.kubectl import append_command
from lockflight.policy.terms.verdicts import RECHECK_INTERVAL, Verdict, passed, waiting

HISTORY_DIVERGED = Reason("HistoryDiverged", "History has diverged", Awaits.PEOPLE)


def with_reviews(others: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The verdict of gate Evidence, given that about its ``others`` types."""
    entry = inputs.effective.spec.entry
    if entry is None or entry.reviews is None:
        return others
    unread = "reviews are not read for this source: see gate Source"
    if entry.repositories is None:
        listing = edit_rules(inputs.request, f"set entry.repositories of {inputs.effective.name}")
        own = waiting(reasons.REVIEWS_NOT_READ, unread, listing)
    elif refusal := refuse_claims(inputs.request, inputs.release, inputs.objects.releases_by_name, entry):
        own = waiting(reasons.REVIEWS_NOT_READ, unread, *refusal.steps).consequence_of(reasons.SOURCE)
    else:
        own = _judge(inputs, now)
    if own.open:
        message = "; ".join(filter(None, (own.message, others.message)))
        return passed(message, retry_at=others.retry_at) if others.open else others
    if others.open:
        return own
    # The reason decides whether an emergency skips the gate, so the one that it cannot skip comes first.
    comes_first = own.reason == HISTORY_DIVERGED and others.outcome is not Outcome.DENIED
    first, second = (own, others) if comes_first else (others, own)
    both = replace(
        first,
        message=f"{first.message}; also, {second.message}",
        retry_at=min(filter(None, (own.retry_at, others.retry_at)), default=None),
    )
    return with_steps_of(both, (first, second))


def _judge(inputs: GateInput, now: datetime) -> Verdict:
    ranges = reviews_of(inputs)
    gaps = {each.gap: each for each in ranges if each.has_open_gap}
    if judged := gaps.get(GapCause.DIVERGED):
        advice = "build a new version that contains it, or a Hotfix of what runs"
        message = f"{describe_gap(judged)}: {advice}{_also_unreviewed(judged)}"
        other_way = "release a version that contains that commit"
        return _waivable(inputs, judged, HISTORY_DIVERGED, message, now, or_else=other_way)
    if GapCause.NO_START in gaps:
        what = f"add {inputs.release.spec.application} to entry.reviews.startingCommits of {inputs.effective.name}"
        message = "nothing runs here that names its commit, so it is not known where reviews begin"
        return waiting(reasons.STARTING_COMMIT_MISSING, message, edit_rules(inputs.request, what))
    if judged := gaps.get(GapCause.UNREAD):
        message = describe_unread(inputs.release, f"the commits since {(judged.since or '')[:12]}")
        return waiting(reasons.REVIEWS_NOT_READ, message, step_to_read(inputs.request, inputs.release))
    if judged := gaps.get(GapCause.TOO_LONG):
        other_way = "promote a release of an earlier commit first"
        return _waivable(inputs, judged, reasons.REVIEW_MISSING, describe_gap(judged), now, or_else=other_way)
    if judged := gaps.get(GapCause.NOT_COMPARED):
        problem = inputs.release.status.source.problem if inputs.release.status.source else None
        message = f"{describe_gap(judged)}; the connector keeps trying: {problem or 'see its log'}"
        other_way = "have the Git server repaired"
        return _waivable(
            inputs, judged, reasons.REVIEW_MISSING, message + _also_unreviewed(judged), now, or_else=other_way
        )
    # The longest range first, because its waiver also covers the others.
    if judged := max((each for each in ranges if each.unreviewed), key=lambda each: each.commits, default=None):
        message = f"{describe_exceptions(judged.unreviewed)}: that stays in the history, so somebody has to review it"
        return _waivable(inputs, judged, reasons.REVIEW_MISSING, message, now)
    return passed("; ".join(map(describe_range, ranges)))


def _also_unreviewed(judged: ReviewedRange) -> str:
    return f"; also, {describe_exceptions(judged.unreviewed)}" if judged.unreviewed else ""


def _commits_to_waive(judged: ReviewedRange) -> list[str] | None:
    """One commit stands for its pull request; None if they are too many to name.

    Waived ones are named again, since a waiver replaces its giver's last.
    """
    commits = [
        commit[:12]
        for each in judged.exceptions
        if each.state is not ReviewState.EXEMPT
        for commit in (each.commits if each.pull_request is None else each.commits[:1])
    ]
    return None if len(commits) > MAX_WAIVED_COMMITS else commits


def _waivable(
    inputs: GateInput, judged: ReviewedRange, reason: str, message: str, now: datetime, *, or_else: str = ""
) -> Verdict:
    """The verdict with the steps to a waiver. ``or_else`` is how the team can do without one."""
    spec, request = inputs.effective.spec, inputs.request
    commits = _commits_to_waive(judged)
    option = "" if commits is None else f" --commits {','.join(commits) or 'none'}"
    entry = {"type": PULL_REQUEST, "result": "NotApplicable", "role": "ROLE", "reason": "WHY", "since": judged.since}
    what = f"have somebody who is no author review the commits of {request.release}, and waive {PULL_REQUEST}"
    waiver = team_repairs(request, f"{or_else}, or {what}" if or_else else what).with_fields(
        command=f"lockflight -n {inputs.stack} attest {request.release} --type {PULL_REQUEST} --result NotApplicable "
        f"--since {judged.since}{option} --role ROLE --reason WHY",
        kubectl=append_command(inputs.release, "evidence", entry if commits is None else {**entry, "commits": commits}),
    )
    steps = [waiver]
    if spec.entry is None or PULL_REQUEST not in (spec.entry.waivable or ()):
        message += f"; it can be waived once the platform team has added {PULL_REQUEST} to entry.waivable"
        if not or_else:
            allowing = edit_rules(request, f"add {PULL_REQUEST} to entry.waivable of {inputs.effective.name}")
            steps = [allowing, waiver.with_fields(later=True)]
    ignored = "; ".join(ignored_waivers(inputs.release, spec, PULL_REQUEST, inputs.observed.rights))
    return waiting(
        reason,
        message + (f"; not counted: {ignored}" if ignored else ""),
        *steps,
        # No event announces that somebody has gained the right to waive.
        retry_at=now + RECHECK_INTERVAL if ignored else None,
    )
