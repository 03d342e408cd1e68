"""Decides which Helm revisions are Lockflight's own, and which of them the drift check compares live objects with.

The "ledger" lists the revisions that promotions have recorded. A "baseline" here is the revision to compare with.
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from lockflight.api.environment import TargetStatus
from lockflight.api.promotion import Action, ComponentStatus, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.history.order import in_start_order
from lockflight.policy.history.running_revisions import (
    is_complete,
    newest_of_each,
    revisions_in_order,
    settled_revision,
)
from lockflight.policy.history.targets import removes, with_newest_revisions
from lockflight.policy.plans.model import DIGEST_VERSION, HelmStatus, Revision
from lockflight.policy.promotions.gate_input import ApplicationReleases
from lockflight.policy.promotions.progress import execution_start

# A revision is Lockflight's own if its number was recorded in a status before Helm started. Labels prove nothing:
# `helm upgrade` copies them to the next revision, whoever runs it, and a chart can contain a Secret that looks alike.


@dataclass(frozen=True, slots=True)
class RevisionLedger:
    """The Helm revisions recorded in the status of an environment and its promotions."""

    revisions: Mapping[str, Mapping[int, str]] = field(default_factory=dict)
    """Promotion UID on each revision's labels, by Helm release and number. Empty after a rollback, because Helm
    keeps the labels of the restored revision."""
    contents: Mapping[tuple[str, int], str] = field(default_factory=dict)
    """Digest of Helm's stored record, by Helm release and number."""
    promotions: frozenset[str] = frozenset()
    """UIDs of the promotions that still exist."""
    unrecorded: frozenset[tuple[str, str]] = frozenset()
    """Helm release and UID of deployments by an operator that did not record revisions before it started Helm."""
    shown: frozenset[str] = frozenset()
    """UIDs of the promotions whose releases run, according to the Environment."""
    handed_over: Mapping[str, int] = field(default_factory=dict)
    """The revision at which a Helm release was handed over. Once others have deployed it, its past is theirs, too."""
    failed: frozenset[tuple[str, int]] = frozenset()
    """Helm release and number of the revisions at which a promotion has failed."""


def revision_ledger(promotions: Iterable[Promotion], targets: Sequence[TargetStatus]) -> RevisionLedger:
    """Build the ledger from the promotions into one environment and the targets in its status."""
    plans: dict[str, dict[int, str]] = {}
    contents: dict[tuple[str, int], str] = {}
    unrecorded = set()
    newest = {(t.application, r.helm_release): (t.deployed_at, r.revision) for t in targets for r in t.revisions}

    def is_gone(promotion: Promotion, helm_release: str, number: int) -> bool:
        """Whether a later deployment has a lower number, because Helm has begun to count again."""
        later, end = newest.get((promotion.application, helm_release)), promotion.status.finished_at
        return later is not None and end is not None and end < later[0] and number > later[1]

    # Later promotions overwrite earlier ones, because Helm reuses numbers after a cluster is restored from a backup.
    in_order = in_start_order(tracked_promotions(promotions))
    for promotion in in_order:
        execution = promotion.status.execution
        forward = promotion.spec.action is Action.DEPLOY and not (execution and execution.remediation)
        is_rolling_back = not forward and promotion.status.is_executing
        for component in _unrecorded_components(promotion):
            unrecorded.add((component.helm_release, promotion.metadata.uid))
            if is_rolling_back and component.state in ("Deployed", "Failed"):
                # The operator was stopped while it rolled back, which creates the next revision.
                plans.setdefault(component.helm_release, {})[component.revision + 1] = ""
        for component in promotion.status.components:
            for number in (n for n in component.numbers if not is_gone(promotion, component.helm_release, n)):
                numbers = plans.setdefault(component.helm_release, {})
                numbers[number] = promotion.metadata.uid if forward and numbers.get(number) != "" else ""
                if component.state != "Pending":
                    # After an uninstall, the number is that of another revision.
                    contents.pop((component.helm_release, number), None)
            if component.contents is not None:
                contents[component.helm_release, component.revision] = component.contents
    # A promotion's previous revision was verified, so it stays in the ledger even if the promotion that made it is
    # gone.
    components = ((p, c) for p in in_order if p.spec.action is not Action.REMOVE for c in p.status.components)
    previous = ((p, c.helm_release, c.previous_revision) for p, c in components if c.previous_revision)
    known = [(name, number) for p, name, number in previous if not is_gone(p, name, number)]
    for name, number in (*known, *((r.helm_release, r.revision) for t in targets for r in t.revisions)):
        plans.setdefault(name, {}).setdefault(number, "")
    uids, shown = frozenset(p.metadata.uid for p in in_order), frozenset(t.promotion_uid for t in targets)
    return RevisionLedger(plans, contents, uids, frozenset(unrecorded), shown, failed=_failed_revisions(in_order))


def without_disproved_revisions(row: TargetStatus, revisions: Sequence[Revision]) -> TargetStatus:
    """Lower the row's numbers to the newest of Lockflight's ``revisions``, so that nobody else's is taken for one.

    Version 0.5.0 kept the numbers from before an uninstall. A storage without the row's deployment proves nothing.
    """
    if all(each.promotion_uid != row.promotion_uid for each in revisions):
        return row
    own = {name: r.revision for name, r in newest_of_each(r for r in revisions if r.promotion_uid).items()}
    numbers = {r.helm_release: min(r.revision, own.get(r.helm_release, r.revision)) for r in row.revisions}
    return with_newest_revisions(row, numbers)


def _failed_revisions(in_order: Iterable[Promotion]) -> frozenset[tuple[str, int]]:
    components = (each for promotion in in_order for each in promotion.status.components if each.numbers)
    states = {(each.helm_release, each.numbers[-1]): each.state for each in components}
    return frozenset(key for key, state in states.items() if state in ("Failed", "Aborted"))


def _unrecorded_components(promotion: Promotion) -> tuple[ComponentStatus, ...]:
    """The components of a deployment by an old operator, which recorded a revision only after Helm had finished."""
    plan = promotion.status.plan
    if promotion.spec.action is not Action.DEPLOY or plan is None or plan.digest_version == DIGEST_VERSION:
        return ()
    return tuple(component for component in promotion.status.components if not component.made)


def without_foreign_labels(revisions: Iterable[Revision], ledger: RevisionLedger) -> tuple[Revision, ...]:
    """The revisions, with Lockflight's labels removed from those that it did not make."""
    result = tuple(_with_known_failure(each, ledger) for each in revisions)
    first: dict[tuple[str, str], int] = {}
    for r in result:
        key = r.helm_release, r.promotion_uid
        first[key] = min(r.revision, first.get(key, r.revision))
    result = tuple(
        r if not r.promotion_uid or _made_by_lockflight(r, ledger, first) else _without_labels(r) for r in result
    )
    given_up = {
        name: last
        for name, last in ledger.handed_over.items()
        if any(r.helm_release == name and r.revision > last and not r.promotion_uid for r in result)
    }
    return tuple(_without_labels(r) if r.revision <= given_up.get(r.helm_release, 0) else r for r in result)


def _made_by_lockflight(revision: Revision, ledger: RevisionLedger, first: Mapping[tuple[str, str], int]) -> bool:
    """Whether Lockflight made a revision that has its labels, which Helm also copies to revisions made by others.

    ``first`` has the lowest revision number for each Helm release and promotion UID: only that one is no copy.
    """
    own_revisions = ledger.revisions.get(revision.helm_release, {})
    if own_revisions.get(revision.revision) in ("", revision.promotion_uid):
        return True
    key = revision.helm_release, revision.promotion_uid
    original = first[key] == revision.revision
    if revision.promotion_uid in ledger.promotions:
        return original and key in ledger.unrecorded and revision.revision not in own_revisions
    if revision.revision in own_revisions:
        # After an uninstall, Helm counts from 1 again. The promotion that installed it anew has been deleted.
        return original and revision.promotion_uid in ledger.shown
    # Its promotion was deleted. Copied labels appear after the original, and revisions newer than the recorded ones are
    # not Lockflight's, except for a pending one left by an operator that crashed before recording it.
    return original and (not own_revisions or revision.revision < max(own_revisions) or revision.status.pending)


def _with_known_failure(revision: Revision, ledger: RevisionLedger) -> Revision:
    """Mark the revision as failed if its promotion says so, because an uninstall overwrites Helm's status."""
    has_failed = (revision.helm_release, revision.revision) in ledger.failed
    is_mistaken = has_failed and revision.earlier_status is not None and is_complete(revision)
    return replace(revision, earlier_status=HelmStatus.FAILED) if is_mistaken else revision


def _without_labels(revision: Revision) -> Revision:
    return replace(revision, release_digest="", plan="", promotion_uid="", version="")


def removal_has_begun(row: TargetStatus, promotions: Iterable[Promotion], environment: str) -> bool:
    """Whether a promotion has started to remove the application from the target."""
    return any(
        p.spec.action is Action.REMOVE and p.spec.environment_ref.name == environment and removes(p, row)
        for p in promotions
        # What a handover has failed to give away is still watched.
        if not (p.spec.hands_over and p.status.phase in (Phase.FAILED, Phase.ABORTED))
    )


# Baselines for drift detection.

_MAX_FINGERPRINT: Final = 1024


@dataclass(frozen=True, slots=True)
class NewestRevisions:
    """The newest revision of a Helm release, and the newest one made by a promotion.

    They differ if someone else changed the Helm release since.
    """

    newest: Revision
    promoted: Revision


@dataclass(frozen=True, slots=True)
class Baselines:
    """The revisions that live objects are compared with."""

    releases: tuple[NewestRevisions, ...] = ()
    unfinished: tuple[str, ...] = ()
    """Helm releases whose newest revision is not deployed."""
    missing: tuple[str, ...] = ()
    """Promoted Helm releases that no longer exist."""
    foreign: tuple[Revision, ...] = ()
    """Newest revisions of promoted Helm releases that have no revision by Lockflight left."""
    older: tuple[tuple[Revision, int], ...] = ()
    """Newest revisions with a lower number than the last promotion made, each with the promotion's number.

    This happens if the cluster is restored from a backup.
    """


def baselines(
    revisions: Sequence[Revision],
    promotions: Iterable[Promotion],
    expected: Collection[str],
    shown: TargetStatus | None,
) -> Baselines:
    """Find the revisions to compare a target with; Helm releases that Lockflight never deployed are ignored.

    ``promotions`` are those into the target, ``expected`` the Helm releases of the latest one, and ``revisions`` the
    result of ``without_foreign_labels``. ``shown`` is the target's status, which outlives its promotion.
    """
    promotions_into = tracked_promotions(promotions)
    promoted = _promoted_revisions(promotions_into, shown)
    last_promoted = _last_promoted_revisions(_without_outdated(promotions_into, shown))
    replacing = unfinished_replacements(promotions_into)
    result: list[NewestRevisions] = []
    older: list[tuple[Revision, int]] = []
    unfinished: list[str] = []
    names = {r.helm_release for r in revisions if r.promotion_uid}
    for name in sorted(names):
        history = revisions_in_order(revisions, name)
        newest = history[-1]
        if newest.revision < last_promoted.get(name, 0):
            older.append((newest, last_promoted[name]))
            continue
        labeled = [r for r in history if r.promotion_uid]
        # The first revision with the labels of the running deployment is its own, even if the status has lost count.
        own = [r for r in labeled if shown is not None and r.promotion_uid == shown.promotion_uid][:1]
        recorded = [r for r in labeled if r.revision in promoted.get(name, ()) or r in own]
        # If its promotions were deleted, use the newest revision that Lockflight made.
        last_promoted_revision = (recorded or labeled)[-1]
        if name in replacing and newest == last_promoted_revision:
            unfinished.append(name)
        elif settled_revision(history, name) is not None:
            result.append(NewestRevisions(newest, last_promoted_revision))
        elif last_promoted_revision != newest and is_complete(last_promoted_revision):
            # A later Helm action failed, so the promoted revision is still the baseline.
            result.append(NewestRevisions(last_promoted_revision, last_promoted_revision))
        else:
            unfinished.append(name)
    other_names = {r.helm_release for r in revisions} - names
    missing = sorted(set(expected) - names - other_names)
    newest_of = newest_of_each(revisions)
    replaced = tuple(newest_of[name] for name in sorted(set(expected) & other_names))
    return Baselines(tuple(result), tuple(unfinished), tuple(missing), replaced, tuple(older))


def unfinished_replacements(promotions: Iterable[Promotion]) -> Mapping[str, tuple[str, ...]]:
    """By Helm release, the objects that the last promotion began to replace, if it neither finished nor rolled back."""
    in_order = in_start_order(promotions)
    last = {c.helm_release: c for p in in_order for c in p.status.components if c.numbers or c.replaced}
    return {name: c.replaced for name, c in last.items() if c.replaced and c.state not in ("Deployed", "RolledBack")}


def installed_components(promotion: Promotion) -> tuple[ComponentStatus, ...]:
    """The components of a promotion, without new ones that it has begun to uninstall after a failure."""
    execution = promotion.status.execution
    backed_out = execution is not None and execution.remediation in ("Rollback", "Uninstall")
    return tuple(
        c for c in promotion.status.components if not backed_out or c.previous_revision or c.state == "Deployed"
    )


def revisions_fingerprint(revisions: Sequence[Revision]) -> str:
    """A short text that changes whenever one of Lockflight's Helm releases gets a new revision; empty without any."""
    own_releases = {r.helm_release for r in revisions if r.promotion_uid}
    text = ",".join(f"{name}:{r.revision}" for name, r in newest_of_each(revisions).items() if name in own_releases)
    return text if len(text) <= _MAX_FINGERPRINT else f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"


def _promoted_revisions(promotions: Sequence[Promotion], shown: TargetStatus | None) -> Mapping[str, set[int]]:
    promoted: dict[str, set[int]] = {}
    if shown is not None:
        deployers = {shown.promotion_uid, *(each.promotion_uid for each in shown.components or ())}
        if deployers - {promotion.metadata.uid for promotion in promotions}:
            promoted = {each.helm_release: {each.revision} for each in shown.revisions}
    for promotion in promotions:
        for row in promotion.status.components:
            promoted.setdefault(row.helm_release, set()).update(row.numbers)
    return promoted


def _without_outdated(promotions: Sequence[Promotion], shown: TargetStatus | None) -> Sequence[Promotion]:
    """Drop the promotions before the running deployment if its own was deleted: Helm may have restarted at 1."""
    if shown is None or any(each.metadata.uid == shown.promotion_uid for each in promotions):
        return promotions
    return [each for each in promotions if execution_start(each) > shown.deployed_at]


def _last_promoted_revisions(promotions: Iterable[Promotion]) -> Mapping[str, int]:
    """The revision of each Helm release that the latest promotion made, if Helm had recorded it."""
    latest: dict[str, int] = {}
    for promotion in in_start_order(promotions):
        for row in promotion.status.components:
            if promotion.spec.action is Action.REMOVE:
                # Helm starts again with revision 1.
                latest.pop(row.helm_release, None)
            elif row.contents is not None:
                latest[row.helm_release] = row.revision
            elif 1 in row.numbers:
                # It was installed anew, after an earlier promotion had uninstalled it.
                latest.pop(row.helm_release, None)
    return latest


# Names do not identify the owner of a Helm release: ``app-web-x`` may be web-x of app, or x of app-web.


def application_revisions(
    revisions: Iterable[Revision], release: Release, applications: Iterable[str]
) -> tuple[Revision, ...]:
    """The revisions of the release's application, without those of other ``applications`` in the same namespace."""
    application = release.spec.application
    own = release.spec.helm_releases()
    longer = tuple(f"{name}-" for name in applications if name.startswith(f"{application}-"))
    return tuple(r for r in revisions if r.helm_release in own or not r.helm_release.startswith(longer))


def obsolete_helm_releases(
    revisions: Sequence[Revision],
    release: Release,
    all_releases: Mapping[str, Release],
    planned: frozenset[str] | None,
) -> tuple[str, ...]:
    """Helm releases deployed for earlier releases in ``all_releases`` that ``release`` no longer contains.

    Helm releases that cannot be attributed to the application are kept. ``planned`` are its own in this environment.
    """
    planned = planned or release.spec.helm_releases()
    digests = ApplicationReleases.of(all_releases).by_digest
    return tuple(
        sorted({r.helm_release for r in revisions if r.promotion_uid and r.release_digest in digests} - planned)
    )


def tracked_promotions(promotions: Iterable[Promotion]) -> tuple[Promotion, ...]:
    """The promotions, without restored ones whose Helm releases were lost or have changed since the backup."""
    return tuple(each for each in promotions if each.restored is None or each.restored.untracked_since is None)
