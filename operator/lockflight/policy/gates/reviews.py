"""The part of gate Evidence for ``entry.reviews``: the evidence pull-request comes from the Git server."""

from dataclasses import replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.evidence import PULL_REQUEST
from lockflight.api.promotion import Outcome, WaitingFor
from lockflight.api.reviews import MAX_WAIVED_COMMITS, GapCause, ReviewedRange, ReviewState
from lockflight.policy.approvals.evidence import ignored_waivers
from lockflight.policy.snapshot import GateInput
from lockflight.policy.source.claims import refuse_claims
from lockflight.policy.source.judgment import reviews_of
from lockflight.policy.source.messages import describe_exceptions, describe_gap, describe_range, describe_unread
from lockflight.policy.terms.kubectl import append_command
from lockflight.policy.terms.verdicts import RECHECK_INTERVAL, Verdict, passed, waiting


def with_reviews(others: Verdict, inputs: GateInput, now: datetime) -> Verdict:
    """The verdict of gate Evidence, given that about its ``others`` types."""
    entry = inputs.effective.spec.entry
    if entry is None or entry.reviews is None:
        return others
    if entry.repositories is None or refuse_claims(inputs.release, inputs.snapshot.releases_by_name, entry):
        own = waiting(reasons.REVIEWS_NOT_READ, "reviews are not read for this source: see gate Source")
    else:
        own = _judge(inputs, now)
    if own.open:
        message = "; ".join(filter(None, (own.message, others.message)))
        return passed(message, retry_at=others.retry_at) if others.open else others
    if others.open:
        return own
    # The reason decides whether an emergency skips the gate, so the one that it cannot skip comes first.
    comes_first = own.reason == reasons.HISTORY_DIVERGED and others.outcome is not Outcome.DENIED
    first, second = (own, others) if comes_first else (others, own)
    return replace(
        first,
        message=f"{first.message}; also, {second.message}",
        retry_at=min(filter(None, (own.retry_at, others.retry_at)), default=None),
        waiting_for=(*first.waiting_for, *second.waiting_for),
    )


def _judge(inputs: GateInput, now: datetime) -> Verdict:
    ranges = reviews_of(inputs.snapshot)
    gaps = {each.gap: each for each in ranges if each.has_open_gap}
    if judged := gaps.get(GapCause.DIVERGED):
        advice = "build a new version that contains it, or a Hotfix of what runs"
        message = f"{describe_gap(judged)}: {advice}{_also_unreviewed(judged)}"
        return _waivable(waiting(reasons.HISTORY_DIVERGED, message), inputs, judged, now)
    if GapCause.NO_START in gaps:
        return waiting(
            reasons.STARTING_COMMIT_MISSING,
            f"nothing runs here that names its commit, so it is not known where reviews begin: the platform team adds "
            f"{inputs.release.spec.application} to entry.reviews.startingCommits: kubectl -n {inputs.snapshot.stack} "
            f"edit lfenv {inputs.effective.name}",
        )
    if judged := gaps.get(GapCause.UNREAD):
        what = f"the commits since {(judged.since or '')[:12]}"
        return waiting(reasons.REVIEWS_NOT_READ, describe_unread(inputs.release, what))
    if judged := gaps.get(GapCause.TOO_LONG):
        message = f"{describe_gap(judged)}: promote a release of an earlier commit first"
        return _waivable(waiting(reasons.REVIEW_MISSING, message), inputs, judged, now)
    if judged := gaps.get(GapCause.NOT_COMPARED):
        problem = inputs.release.status.source.problem if inputs.release.status.source else None
        message = f"{describe_gap(judged)}; the connector keeps trying: {problem or 'see its log'}"
        return _waivable(waiting(reasons.REVIEW_MISSING, message + _also_unreviewed(judged)), inputs, judged, now)
    # The longest range first, because its waiver also covers the others.
    if judged := max((each for each in ranges if each.unreviewed), key=lambda each: each.commits, default=None):
        message = f"{describe_exceptions(judged.unreviewed)}: that stays in the history, so somebody has to review it"
        return _waivable(waiting(reasons.REVIEW_MISSING, message), inputs, judged, now)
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


def _waivable(closed: Verdict, inputs: GateInput, judged: ReviewedRange, now: datetime) -> Verdict:
    """The verdict with the command that waives it."""
    s, spec, release = inputs.snapshot, inputs.effective.spec, inputs.release.metadata.name
    is_waivable = spec.entry is not None and PULL_REQUEST in (spec.entry.waivable or ())
    condition = "" if is_waivable else f"once the platform team has added {PULL_REQUEST} to entry.waivable, "
    ignored = "; ".join(ignored_waivers(inputs.release, spec, PULL_REQUEST, s.rights))
    commits = _commits_to_waive(judged)
    option = "" if commits is None else f" --commits {','.join(commits) or 'none'}"
    waiver = {"type": PULL_REQUEST, "result": "NotApplicable", "role": "ROLE", "reason": "WHY", "since": judged.since}
    command = append_command(inputs.release, "evidence", waiver if commits is None else {**waiver, "commits": commits})
    return waiting(
        closed.reason,
        f"{closed.message}; {condition}somebody who is no author can waive it: lockflight -n {s.stack} attest "
        f"{release} --type {PULL_REQUEST} --result NotApplicable --since {judged.since}{option} "
        "--role ROLE --reason WHY" + (f"; not counted: {ignored}" if ignored else ""),
        # No event announces that somebody has gained the right to waive.
        retry_at=now + RECHECK_INTERVAL if ignored else None,
        waiting_for=[
            WaitingFor(who="somebody who may waive", what=f"a waiver of {PULL_REQUEST} for {release}", command=command)
        ],
    )
