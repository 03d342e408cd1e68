"""Gate Order: this release, with the same digest, was verified and signed off upstream."""

from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.promotion import Outcome
from lockflight.policy.changes.hotfix import hotfix_status, shorter_path
from lockflight.policy.environments.running import TargetHistory
from lockflight.policy.environments.way_back import way_back
from lockflight.policy.snapshot import GateInput, needs_release_and_environment
from lockflight.policy.terms.plan import short_digest
from lockflight.policy.terms.verdicts import Verdict, denied, passed, waiting
from lockflight.policy.upstream import check_environment, check_whole_path, find_passage, upstream_path


@needs_release_and_environment
def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/order.md."""
    name, environment = inputs.release.metadata.name, inputs.effective.name
    if inputs.release.status.digest is None:
        return waiting(
            reasons.RELEASE_NOT_READY,
            f"the charts of release {name} are not resolved yet: kubectl -n {inputs.snapshot.stack} describe lfrel "
            f"{name} shows why",
        )
    if inputs.rollback:
        row = find_passage(inputs.snapshot, environment)
        if row is not None and row.verified_at is not None:
            return passed(f"{name} was verified in {environment} before")
        return denied(reasons.NEVER_VERIFIED_IN_ENVIRONMENT, _never_verified(inputs))
    required, status, path = (
        upstream_path(inputs, now),
        hotfix_status(inputs.snapshot, now),
        shorter_path(inputs.snapshot, now),
    )
    skipped = (
        f"; skipped {', '.join(required.skipped)} as a hotfix: {status.reason}" if status and required.skipped else ""
    )
    until = status.until if status is not None and path is not None else None
    if not required.names:
        return passed(f"{environment} has no upstream environment{skipped}", reasons.NO_UPSTREAM, until)
    if status is None:
        results = {upstream: check_environment(inputs, upstream) for upstream in required.names}
    else:
        # A hotfix may have skipped tiers on its way here. It may do so only while an approved change confirms it.
        exempt_tiers = frozenset(Tier) - frozenset(path.tiers) if path is not None else frozenset()
        results = {upstream: check_whole_path(inputs, upstream, exempt_tiers) for upstream in required.names}
    closed = [verdict for verdict in results.values() if not verdict.open]
    one_is_enough = required.any_of_them
    if not closed or (one_is_enough and len(closed) < len(results)):
        passed_names = ", ".join(upstream_name for upstream_name, verdict in results.items() if verdict.open)
        return passed(f"{name} passed {passed_names}{skipped}", retry_at=until)
    final = [verdict for verdict in closed if verdict.outcome is Outcome.DENIED]
    message = "; ".join(verdict.message for verdict in closed)
    if status is not None and not status.counts:
        message += f" (not exempt as a hotfix: {status.reason})"
    if final and (not one_is_enough or len(final) == len(results)):
        return denied(final[0].reason, message)
    return waiting(next(verdict for verdict in closed if verdict not in final).reason, message)


def _never_verified(inputs: GateInput) -> str:
    """Why there is no rollback to this release, and where one can go."""
    name, environment = inputs.release.metadata.name, inputs.effective.name
    history = TargetHistory.of(inputs.snapshot)
    problem = f"{name} was never verified in {environment}"
    if inputs.snapshot.environment is not None and (origin := inputs.snapshot.environment.restored) is not None:
        problem = f"{name} was not verified in {environment} before backup {origin.backup} or after the restore"
    replaced = {top.release_digest for top in history.newest()}
    for release in history.verified_releases():
        is_other = {short_digest(release.status.digest or "")} != replaced
        if is_other and way_back(history, release).obstacle is None:
            return f"{problem}: roll back to a release that was, such as {release.metadata.name}"
    return f"{problem}: roll back to a release that was, or deploy a new version"
