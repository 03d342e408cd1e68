"""Builds notifications about states that people have to know of while they last, each as an ``Item`` of a message.

These are: a decision does not count, a change is incomplete, a release would undo a fix, and a cluster is down.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.ballots import UncountedDecision
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.cluster import Cluster
from lockflight.api.common import GROUP, Decision, RoleCount, Tier, find
from lockflight.api.environment import Environment
from lockflight.api.governance import approval_numbers
from lockflight.api.models import Rule
from lockflight.api.notifier import News
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.separation_of_duties import same_person
from lockflight.policy.changes.approval_reasons import steps_to_complete
from lockflight.policy.common.kubectl import approve_command
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.notifications.message import Item, item_about, item_id, plain
from lockflight.policy.notifications.requests import environments_of, hold_news
from lockflight.policy.releases.fixes.undone_text import awaiting_acceptance, what_is_undone
from lockflight.policy.releases.services import service_of
from lockflight.policy.targets.clusters.outage import OUTAGE_ADVICE, outage_of

_AFTER_END: Final = timedelta(days=7)
"""How long after a change expired its approvers are still told."""


def change_notices(change: ChangeRequest, now: datetime) -> Iterator[Item]:
    """Tell the requester what is missing, and approvers why their approval does not count."""
    meta, status = change.metadata, change.status
    ended = find(status.conditions, reasons.STALLED)
    if ended is not None and ended.status == "True" and now - ended.last_transition_time > _AFTER_END:
        return
    about = item_about(change, "change.approvalNotCounted", f"An approval of {meta.name} does not count")
    about = replace(about, page=("changes", meta.namespace, meta.name), environments=environments_of(change))
    again = replace(about, command=approve_command(change, "--role {role}"))
    yield from _uncounted(again, meta.uid, status.approvals, status.uncounted_approvals, status.missing_approvals)
    requesters = frozenset(same_person(name) for name in (meta.creator, change.spec.requested_by) if name)
    if status.missing_statements and requesters:
        yield replace(
            about,
            id=item_id(meta.uid, "complete", *(each.field for each in status.missing_statements)),
            type="change.statementRequested",
            title=plain(f"Complete {meta.name}: {change.spec.title}"),
            details=(
                "Nobody is asked to approve it until then.",
                *(plain(each.message, len(each.message)) for each in status.missing_statements),
            ),
            command=next((each.command for each in steps_to_complete(change, ()) if each.command), ""),
            only_for=requesters,
        )


def undoing_notices(
    release: Release, environments: Mapping[str, Environment], changes: Iterable[ChangeRequest]
) -> Iterator[Item]:
    """Tell the channels and the requesters that a candidate would undo a fix or a rollback. No other build is news."""
    meta = release.metadata
    open_changes = [each for each in changes if not each.status.has_ended]
    tiers = {environments[each.name].spec.tier for each in release.status.environments if each.name in environments}
    if not open_changes and Tier.UAT not in tiers:
        return
    names = (name for each in open_changes for name in (each.metadata.creator, each.spec.requested_by) if name)
    requesters = frozenset(map(same_person, names))
    for obstacle in (each for each in release.status.obstacles if each.gate == reasons.VERSION):
        for environment in (environments[name] for name in obstacle.environments if name in environments):
            name, applications = environment.metadata.name, service_of(environment, release).names
            records = [each for each in environment.status.fixes or () if each.application in applications]
            latest = [fix.release for each in records for fix in each.fixes[-1:]]
            waiting = [each for change in open_changes for each in awaiting_acceptance(change)]
            latest += (each.fix for each in waiting if each.is_rollback)
            what = what_is_undone(waiting) if waiting and obstacle.waits else "a fix"
            title = f"{meta.name} would undo {what} in {name}"
            news = replace(
                item_about(release, "release.undoesFix", title, "undoes", name, *latest),
                details=(plain(obstacle.message, len(obstacle.message)),),
                command=f"lockflight -n {meta.namespace} why {meta.name}",
                environments=((meta.namespace, name),),
            )
            yield replace(news, news=News.FAILED)
            if requesters:
                yield replace(news, id=item_id(news.id, "requesters"), only_for=requesters)


def sign_off_notices(promotion: Promotion) -> Iterator[Item]:
    """Tell people why their sign-off does not count."""
    meta, status = promotion.metadata, promotion.status
    if status.phase is not Phase.AWAITING_SIGN_OFF:
        return
    about = replace(
        item_about(promotion, "promotion.signOffNotCounted", f"A sign-off of {meta.name} does not count"),
        page=("sign-off", meta.namespace, meta.name),
        environments=((meta.namespace, promotion.spec.environment_ref.name),),
        command=f"lockflight -n {meta.namespace} sign-off {meta.name} --role {{role}}",
    )
    yield from _uncounted(about, meta.uid, status.sign_offs, status.uncounted_sign_offs, status.missing_sign_offs)


def rule_notices(rule: Rule) -> Iterator[Item]:
    """Tell approvers of a rule that waits for approval why theirs does not count."""
    meta, status = rule.metadata, rule.status
    if not status.missing_approvals:
        return
    about = replace(
        item_about(rule, "rule.approvalNotCounted", f"An approval of {rule.kind} {meta.name} does not count"),
        page=("cab",),
        environments=((meta.namespace, meta.name),) if isinstance(rule, Environment) else (),
        command=approve_command(rule, "--role {role}"),
    )
    uncounted, numbers = status.uncounted_approvals, approval_numbers(status)
    hold = hold_news(rule)
    for item in _uncounted(about, meta.uid, status.approvals, uncounted, status.missing_approvals, numbers=numbers):
        yield replace(item, title=plain(f"{item.title}: {hold[0]}"), details=(hold[1], *item.details)) if hold else item


def outage_notice(cluster: Cluster, environments: Iterable[Environment]) -> Iterator[Item]:
    """One item for the whole outage of a cluster, however many environments and promotions it holds."""
    meta, outage, ready = cluster.metadata, outage_of(cluster), find(cluster.status.conditions, reasons.READY)
    if outage is None or ready is None:
        return
    affected = tuple(
        (environment.metadata.namespace, environment.metadata.name)
        for environment in environments
        if any(each.cluster == meta.name for each in environment.by_cluster())
        # The cluster may also be that of a central Argo CD, which a baseline names.
        or any(each.name == meta.name for each in environment.status.unreachable_clusters)
    )
    title = f"Cluster {meta.name} has not been ready since {format_utc(outage.since)}"
    yield replace(
        item_about(cluster, "cluster.notReady", title, "not ready", outage.since.isoformat()),
        at=outage.since,
        details=(OUTAGE_ADVICE, f"For the platform team: {plain(ready.message, len(ready.message))}"),
        command=f"kubectl -n {meta.namespace} describe clusters.{GROUP} {meta.name}",
        news=News.FAILED,
        environments=affected,
        data={"reason": outage.reason},
    )


def _uncounted(
    about: Item,
    uid: str,
    entries: Sequence[Decision],
    uncounted: Sequence[UncountedDecision] | None,
    missing: Sequence[RoleCount] | None,
    *,
    numbers: Sequence[int] = (),
) -> Iterator[Item]:
    """Yield an item for each decision that does not count, with the command in ``about`` if deciding again helps."""
    for decision in uncounted or ():
        entry, number = entries[decision.index], numbers[decision.index] if numbers else decision.index
        names = (entry.by, entry.on_behalf_of if isinstance(entry, Approval) else None)
        again = decision.reason.is_outdated and any(need.role == decision.role for need in missing or ())
        yield replace(
            about,
            id=item_id(uid, "not counted", str(number), decision.reason.value),
            details=(plain(decision.message, len(decision.message)), *(["Please decide again."] if again else [])),
            command=about.command.format(role=decision.role) if again else "",
            role=decision.role,
            only_for=frozenset(same_person(name) for name in names if name),
            data={"reason": decision.reason.value},
        )
