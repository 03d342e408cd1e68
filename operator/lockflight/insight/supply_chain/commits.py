"""Rebuilds a Git repository's history from the audit trail, so that reports need no Git server.

Each answer of the Git server about a revision is a "reading", and is sealed in an audit record. A "join" is its answer
on how a revision relates to an earlier one, such as their common base.
"""

from collections.abc import Container, Iterable, Sequence
from dataclasses import dataclass, field

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.reviews import Join, Merge, SourceReading
from lockflight.policy.audit.events import SourceRead
from lockflight.policy.supply_chain.reviews.graph import Node, first_parent_line, merges_of, nodes_in, walk


@dataclass(frozen=True, slots=True)
class SealedMerge:
    """A pull request or a direct push, with the record that says so."""

    merge: Merge
    record: AuditRecord
    parents: tuple[str, ...] = field(default=(), kw_only=True)
    """Those of the commit that was asked about."""


class SealedHistory:
    """The parents of commits, and what else the server has confirmed as an ancestor."""

    def __init__(self) -> None:
        self._merges: dict[str, list[SealedMerge]] = {}
        self._ancestors: dict[str, set[str]] = {}
        self._readings: dict[str, list[tuple[SourceReading, AuditRecord]]] = {}

    def add(self, reading: SourceReading, record: AuditRecord) -> None:
        """Take the facts of one reading. Add them in the order in which they were sealed."""
        self._readings.setdefault(reading.revision, []).append((reading, record))
        for commit, (merge, parents) in nodes_in(reading.ranges):
            self._merges.setdefault(commit, []).append(SealedMerge(merge, record, parents=parents))
            self._ancestors.setdefault(commit, set()).update(parents)
        for join in reading.joins:
            self._ancestors.setdefault(join.since, set()).update(join.bases or ())
            if join.gap is None and join.base != join.since and not join.dropped:
                # What ran has come in with a merged branch, which began at the base.
                self._ancestors.setdefault(reading.revision, set()).add(join.since)
                self._ancestors[join.since].add(join.base)

    def join_of(self, revision: str, since: str) -> Join | None:
        """Return the server's last answer on how ``revision`` relates to ``since``."""
        joins = (join for reading, _ in self._readings.get(revision, ()) for join in reading.joins)
        return next(reversed([join for join in joins if join.since == since]), None)

    def records_of(self, revision: str) -> list[AuditRecord]:
        """The records of the readings that are about this revision."""
        return [record for _, record in self._readings.get(revision, ())]

    def refs_of(self, revision: str) -> tuple[str, ...]:
        """The branches that contained the revision, and the tags that pointed to it."""
        return tuple(dict.fromkeys(ref for reading, _ in self._readings.get(revision, ()) for ref in reading.refs))

    def merge_of(self, commit: str, preferred_readings: Container[str]) -> SealedMerge:
        """Return the pull request or push that brought a commit. Readings that a gate has judged are preferred.

        Readings can differ, because servers list pull requests late.
        """

        def rank(sealed: SealedMerge) -> tuple[int, ...]:
            spec, merge = sealed.record.spec, sealed.merge
            is_preferred = SourceRead.of(spec).digest in preferred_readings
            facts = (merge.parents, merge.pull_request, merge.branches)
            return is_preferred, *(each is not None for each in facts), spec.sequence

        return max(self._merges[commit], key=rank)

    def merges_of(self, commits: Sequence[str], preferred_readings: Container[str]) -> tuple[Merge, ...]:
        """Return the pull requests and pushes that brought the commits that ``walk`` has found."""
        sealed = {commit: self.merge_of(commit, preferred_readings) for commit in commits}
        return merges_of(commits, {commit: Node(each.merge, each.parents) for commit, each in sealed.items()})

    def ancestors(self, revision: str) -> set[str]:
        """The revision, and every commit that it is known to contain."""
        found, pending = set[str](), [revision]
        while pending:
            if (commit := pending.pop()) not in found:
                found.add(commit)
                pending += self._ancestors.get(commit, ())
        return found

    def walk(
        self, revision: str, stop_at: Container[str], preferred_readings: Container[str] = ()
    ) -> tuple[tuple[str, ...], str]:
        """The commits from the revision back, and where they end: at one never read, or else where first parents do."""

        def parents_of(commit: str) -> tuple[str, ...] | None:
            is_known = commit in self._merges and commit not in stop_at
            return self.merge_of(commit, preferred_readings).parents if is_known else None

        commits, ends = walk(revision, parents_of)
        unread = (each for each in ends if each not in stop_at)
        return tuple(commits), next(unread, None) or first_parent_line(revision, parents_of)[1] or revision


class SealedHistories:
    """The histories in the records. Those after a period count, too: an emergency does not wait for its reading.

    A repository stays the same when it is renamed. A fork has the same commits, but its own reviewers.
    """

    def __init__(self, records: Iterable[AuditRecord]) -> None:
        by_id: dict[tuple[object, ...], SealedHistory] = {}
        self._by_name: dict[tuple[str, ...], SealedHistory] = {}
        for record in (each for each in records if each.spec.action is AuditAction.SOURCE_READ):
            event = SourceRead.of(record.spec)
            owner, reading = (record.spec.stack, event.application), event.reading
            host = reading.repository.partition("/")[0]
            history = by_id.setdefault((*owner, host, reading.repository_id), SealedHistory())
            history.add(reading, record)
            self._by_name[*owner, reading.repository] = history
            self._by_name[*owner, reading.repository, reading.revision] = history

    def of(self, stack: str, application: str, repository: str, revision: str) -> SealedHistory:
        """Return the history in which the revision was read, or else that of the latest repository with that name."""
        name = stack, application, repository
        return self._by_name.get((*name, revision)) or self._by_name.get(name) or SealedHistory()
