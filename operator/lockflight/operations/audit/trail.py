"""Reads audit records from the cluster and the archive, and the objects and Helm releases to compare them with.

Start with ``read_trail``. Each stack's records form a numbered hash chain, whose older part may be only in the archive.
Reports select records by the label of their stack. Verification reads all, because no hash covers a label, so a forged
record could hide behind a wrong one.
"""

import asyncio
import heapq
import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Collection, Container, Coroutine, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import groupby, islice
from typing import Any, Final

from pydantic import ValidationError

from lockflight.adapters.helm_storage import stored
from lockflight.api.auditrecord import LABELED_KINDS, SUBJECT_LABEL, AuditRecord, AuditRecordSpec, record_name
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.api.kinds import AUDIT_RECORD
from lockflight.api.promotion import Promotion
from lockflight.api.schema import at, text_at
from lockflight.api.unreadable import advice, stack_of_record
from lockflight.insight.audit.chain_survey import ChainSurvey, MissingRecords
from lockflight.insight.audit.packs import joined_records
from lockflight.insight.audit.queries import Observed
from lockflight.insight.audit.record_choice import Choice, ChosenRecords, everything
from lockflight.operations.audit.record_spool import RecordSpool, whole
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError, UnreachableError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import first_problem, list_all, stream_all
from lockflight.operations.common.session import Session
from lockflight.policy.audit.archive import read_record, record_path, stack_folder
from lockflight.policy.audit.chain import Finding, Flaw
from lockflight.policy.audit.losses import AcceptedGaps, GapFinder, is_accepted, losses_in, unaccepted
from lockflight.policy.audit.record_comparison import ALL, HELM_FLAWS, ActualState, Deployed
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.ports.audit import Archive, RestrictedArchive, archived_numbers, read_files, stacks_in_archive
from lockflight.ports.errors import PortError

_LABEL_VALUE = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
"""Any other name is not that of a stack, and would make a selector invalid."""


_FILES_AT_ONCE: Final = 128
_CLOCK_SKEW: Final = timedelta(hours=1)
"""Objects have the time of the API server, and records that of the operator."""
_MAX_SUBJECTS: Final = 100
"""More would make the address of a request too long."""
_LOOKS_FOR_RECORDS: Final = ((2, {Flaw.DECISION_WITHOUT_RECORD, *HELM_FLAWS}), (8, {Flaw.DECISION_WITHOUT_RECORD}))
"""Seconds before each further look, and the flaws that call for it. A deployment is recorded before Helm starts."""


def archived_records(archive: Archive, stack: str, unreadable: list[Finding], after: int = 0) -> Iterator[AuditRecord]:
    """The archived records of a stack, a few in memory at a time. It adds to ``unreadable``. Raises CliError."""
    names = from_archive(archive.names(stack_folder(stack), record_path(stack, after) if after else ""))
    paths = [path for path in names if not path.endswith("/")]
    for first in range(0, len(paths), _FILES_AT_ONCE):
        for path, content in from_archive(_files(archive, paths[first : first + _FILES_AT_ONCE])):
            try:
                yield read_record(path, content)
            except ValueError as error:
                unreadable.append(Finding(Flaw.UNREADABLE, path, str(error)))


async def last_before(archive: Archive, stack: str, since: datetime, chain: Sequence[AuditRecord] = ()) -> int:
    """The number of a record shortly before that time, or 0. ``chain`` are those in the cluster, if they were read."""
    since -= _CLOCK_SKEW
    if earlier := bisect_left(chain, since, key=lambda record: record.spec.instant):
        return chain[earlier - 1].spec.sequence
    high = chain[0].spec.sequence if chain else max(await archived_numbers(archive, stack), default=0)
    found = low = 0
    while high - low > 1:
        path = record_path(stack, middle := (low + high) // 2)
        try:
            is_earlier = read_record(path, await archive.get(path) or b"").spec.instant < since
        except ValueError:
            # Unless a later record is early enough, the reader meets this one again, and reports it.
            low = middle
            continue
        found, low, high = (middle, middle, high) if is_earlier else (found, low, middle)
    return found


def _missing_records(stack: str, finder: GapFinder, losses: Sequence[AcceptedGaps]) -> list[Finding]:
    """A finding for each gap that nobody has accepted."""
    advice = "name the complete archive, or ask the platform team to repair it (docs/backup.md)"
    found = (gap for gap in finder.found if not is_accepted(gap, losses))
    gaps = (part for gap in found for part in unaccepted(gap, losses) or [gap])
    return [
        Finding(
            Flaw.GAP, record_name(stack, gap.first), f"is missing, as the archive lacks {gap.describe(stack)}: {advice}"
        )
        for gap in gaps
    ]


def archived_stacks(archive: Archive) -> Sequence[str]:
    """The stacks with records in the archive. Raises CliError."""
    return from_archive(stacks_in_archive(archive))


async def _files(archive: Archive, paths: Sequence[str]) -> list[tuple[str, bytes]]:
    return [each async for each in read_files(archive, paths)]


def from_archive[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """The result of a request to an archive. Raises CliError."""
    try:
        return asyncio.run(coroutine)
    except PortError as error:
        raise CliError(str(error)) from error


@dataclass(frozen=True, slots=True)
class Trail:
    """What was read of the audit trail."""

    chains: dict[str, list[AuditRecord]]
    """By stack, in order: the first record, and those that were needed. Many are on a ``RecordSpool``."""
    unreadable: list[Finding]
    """The records that cannot be read or are missing, and the differences between archive and cluster."""
    surveys: Mapping[str, ChainSurvey] = field(default_factory=dict)
    """By stack, if they were asked for."""
    missing: Sequence[AuditRecordSpec] = ()
    """See ``MissingRecords``. Empty if only some subjects were read."""


def read_trail(  # noqa: PLR0913
    app: Session,
    root: str,
    archive: Archive | None,
    only: Collection[str],
    choice: Choice,
    *,
    survey: Callable[[str], ChainSurvey] | None = None,
    subjects: Collection[str] | None = None,
    trusts_labels: bool = True,
    since: datetime | None = None,
    until: datetime | None = None,
    withheld: set[str] | None = None,
) -> Trail:
    """Read the records of every stack, page by page, and keep those that ``choice`` selects. Raises CliError.

    - ``only`` limits the reading to these stacks and the operator. If it has ``root``, all stacks are read, because
      bulk changes are deployed there. The API server selects by label, unless ``trusts_labels`` is False.
    - With ``-n``, unreadable records are only reported for that stack and the operator.
    - ``archive`` adds the records that are only there, from ``since`` to ``until``, and is compared with the cluster.
      Gaps are among the findings of the survey, or else among the unreadable records.
    - ``survey`` creates, for each stack, the object that verifies all records of its chain. Without it, ``subjects``
      can name the UIDs of the only releases, promotions, and changes whose records are needed.
    - ``withheld`` is for people who may read only their stack's folders of the archive. They get the operator's records
      from the cluster alone. If that leaves some out, the operator's namespace is added to this set.
    """
    record_spool, unreadable = RecordSpool(), list[Finding]()
    # A pack has all records, whatever they say.
    checked = unreadable if survey is not None and choice is not everything else None
    kept = defaultdict[str, ChosenRecords](lambda: ChosenRecords(choice, record_spool.put, checked))
    surveys, missing = dict[str, ChainSurvey](), MissingRecords()
    for record in _stream(
        app,
        root,
        archive,
        only,
        unreadable,
        subjects,
        trusts_labels=trusts_labels,
        since=since,
        until=until,
        finds_gaps=survey is None,
        withheld=withheld,
    ):
        stack = record.spec.stack
        if survey is not None:
            surveys[stack] = surveys.get(stack) or survey(stack)
            surveys[stack].add(record)
        if subjects is None:
            missing.add(record.spec)
        kept[stack].add(record)
    return Trail(
        {stack: each.records for stack, each in kept.items()}, unreadable, surveys, missing.stand_ins(unreadable)
    )


def _stream(  # noqa: PLR0913
    app: Session,
    root: str,
    archive: Archive | None,
    only: Collection[str],
    unreadable: list[Finding],
    subjects: Collection[str] | None = None,
    *,
    trusts_labels: bool = True,
    since: datetime | None = None,
    until: datetime | None = None,
    finds_gaps: bool = True,
    withheld: set[str] | None = None,
) -> Iterator[AuditRecord]:
    """Yield the audit records of each stack in order, from the cluster and the archive.

    Those of another stack can come in between. What cannot be read, is missing, or differs between both sources is
    added to ``unreadable``.
    """
    # The operator's chain has the rules of every stack.
    wanted = {*only, root} if only and root not in only else set()
    # Only whole chains can be compared with the archive.
    subjects = None if archive is not None else subjects
    # No hash covers a label, so whoever verifies must not let the API server select by labels.
    selectors = _selectors(wanted, subjects) if trusts_labels else (None,)
    in_cluster = _in_cluster(app, root, selectors, wanted, unreadable, subjects)
    if archive is None:
        yield from in_cluster
        return
    # A list of the API server expires after minutes, so it cannot wait for the archive.
    record_spool, chains = RecordSpool(), defaultdict[str, list[AuditRecord]](list)
    for record in in_cluster:
        chains[record.spec.stack].append(record_spool.put(record))
    chosen, end = app.chosen_namespace, until + _CLOCK_SKEW if until else None
    for stack in sorted(wanted or ({chosen, root, *only} if chosen else {*chains, *archived_stacks(archive)})):
        chain = chains.pop(stack, [])
        # Somebody may read a stack's archive, but not the operator's. The report then goes on with the cluster's
        # records, and says so if those do not reach back far enough.
        if withheld is not None and stack == root and root not in only and _is_denied(archive, root):
            if chain and chain[0].spec.sequence > 1 and (since is None or since < chain[0].spec.instant):
                withheld.add(root)
            yield from map(whole, chain)
            continue
        # The archive is only read from the last record before the time that is asked about.
        after = from_archive(last_before(archive, stack, since, chain)) if since else 0
        own = _of_stack(stack, archived_records(archive, stack, unreadable, after), unreadable)
        finder, differences = GapFinder(after), list[Finding]()
        for record in map(whole, joined_records(stack, _up_to(end, own), chain, differences)):
            finder.add(record.spec.sequence, record.spec)
            yield record
        # A gap after the end of that time hides nothing from this reader.
        finder.found = [gap for gap in finder.found if gap.overlaps(None, end)]
        if finds_gaps and finder.found:
            unreadable += _missing_records(stack, finder, losses_in(chain, stack))
        unreadable += (each for each in differences if not _was_sealed_meanwhile(app, root, each))
    # These stacks were not asked for in the archive, but the cluster has records of them.
    yield from (whole(record) for chain in chains.values() for record in chain)


def _is_denied(archive: Archive, stack: str) -> bool:
    return isinstance(archive, RestrictedArchive) and from_archive(archive.denies(stack_folder(stack)))


def _up_to(end: datetime | None, archived: Iterable[AuditRecord]) -> Iterator[AuditRecord]:
    """Yield the records up to ``end`` and the first one after it, which shows that none is missing before."""
    for record in archived:
        yield record
        if end is not None and record.spec.instant >= end:
            return


def _was_sealed_meanwhile(app: Session, root: str, difference: Finding) -> bool:
    """Whether the archive only seems to be ahead of the cluster, because it was read later."""
    with suppress(NotFoundError, ForbiddenError):
        return difference.flaw is Flaw.CUT_OFF and bool(app.api.get(AUDIT_RECORD, root, difference.record))
    return False


def _of_stack(stack: str, archived: Iterable[AuditRecord], findings: list[Finding]) -> Iterator[AuditRecord]:
    """Yield the records of this stack, and add a finding for each record of another one in its folder."""
    for record in archived:
        spec = record.spec
        if spec.stack == stack:
            yield record
        else:
            message = f"is in the archive of {stack}, but is record number {spec.sequence} of {spec.stack}"
            findings.append(Finding(Flaw.MISNAMED, record.metadata.name, message))


def _selectors(stacks: Collection[str], subjects: Collection[str] | None) -> Sequence[str | None]:
    if not stacks:
        return (None,)
    of_stacks, unlabeled = _among(STACK_LABEL, stacks), f"!{STACK_LABEL}"
    if subjects is None or len(subjects) > _MAX_SUBJECTS:
        return unlabeled, of_stacks
    named = [_among(SUBJECT_LABEL, subjects)] if any(map(_LABEL_VALUE.fullmatch, subjects)) else []
    return unlabeled, *named, f"{of_stacks},!{SUBJECT_LABEL}"


def _among(label: str, values: Iterable[str]) -> str:
    return f"{label} in ({','.join(sorted(filter(_LABEL_VALUE.fullmatch, values)))})"


def delivery_records(app: Session, root: str, archive: Archive | None) -> DeliveryRecords | None:
    """What the trail says about the deliveries of the session's stack; None if the user may not read it.

    Raises CliError.
    """
    recorded, unreadable = DeliveryRecords(), list[Finding]()
    try:
        for record in _stream(app, root, archive, (app.namespace,), unreadable, withheld=set()):
            if record.spec.stack == app.namespace:
                recorded.add(record.spec)
    except ForbiddenError:
        if archive is None:
            return None
        # Without the latest records, the end of a deployment or its rollback could be missing.
        raise
    recorded.has_unreadable |= any(each.flaw is Flaw.UNREADABLE for each in findings_about(app.namespace, unreadable))
    return recorded


def findings_about(stack: str, findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings that name a record of this stack, in the cluster or by its path in the archive."""
    return [each for each in findings if stack_of_record(each.record.rpartition("/")[2]) == stack]


def _listed(
    app: Session, root: str, selectors: Sequence[str | None], first_of: Iterable[str] = ()
) -> Iterator[Manifest]:
    """The records that any of the selectors selects, and the first of each stack in ``first_of``.

    Each comes once, in the order of their names.
    """
    try:
        lists = [app.api.stream(AUDIT_RECORD, root, selector) for selector in selectors]
        of_each = (_among(STACK_LABEL, [stack]) for stack in sorted(first_of))
        lists += (islice(app.api.stream(AUDIT_RECORD, root, selector), 1) for selector in of_each)
        yield from (next(same) for _, same in groupby(heapq.merge(*lists, key=_name), key=_name))
    except ForbiddenError as error:
        raise ForbiddenError(error.problem, advice="auditors get it with the ClusterRole lockflight-auditor") from error


def _name(item: Manifest) -> str:
    return str(item["metadata"]["name"])


def _in_cluster(
    app: Session,
    root: str,
    selectors: Sequence[str | None],
    wanted: Collection[str],
    unreadable: list[Finding],
    subjects: Collection[str] | None,
) -> Iterator[AuditRecord]:
    chosen, begun = app.chosen_namespace, set[str]()
    concerned = wanted or (() if chosen in (None, root) else (chosen, root))
    # A report on rules says whether earlier versions are only in the archive, which the first record tells.
    only_rules = subjects is not None and not subjects and None not in selectors
    for item in _listed(app, root, selectors, wanted if only_rules else ()):
        name = _name(item)
        if subjects is not None and stack_of_record(name) in begun and _is_about_other(item, subjects):
            continue
        begun.add(stack_of_record(name))
        # Whoever verifies one stack is sent the records of all.
        if wanted and stack_of_record(name) not in wanted and text_at(item, "spec", "stack") not in wanted:
            continue
        try:
            record = AuditRecord.model_validate(item)
        except ValidationError as error:
            if not concerned or stack_of_record(name) in concerned:
                what_to_do = advice(AUDIT_RECORD.name, root, name, error, "this lockflight")
                message = f"cannot be read ({first_problem(error)}): {what_to_do}"
                unreadable.append(Finding(Flaw.UNREADABLE, name, message))
            continue
        if not wanted or record.spec.stack in wanted:
            yield record


def _is_about_other(item: Manifest, subjects: Collection[str]) -> bool:
    """Whether the record is about an object outside ``subjects``. For records that lack the label to select by."""
    match item:
        case {"spec": {"subject": {"kind": str(kind), "uid": str(uid)}}}:
            return kind in LABELED_KINDS and uid not in subjects
    return False


def chosen_stacks(app: Session, also: Sequence[str] = ()) -> Sequence[str]:
    """For ``read_trail``: the stack chosen with ``-n``, and ``also``. Empty, which stands for all, without ``-n``."""
    return (app.chosen_namespace, *also) if app.chosen_namespace else ()


def stacks(app: Session, chains: dict[str, list[AuditRecord]]) -> Sequence[str]:
    """The stack chosen with ``-n``, else all stacks with records."""
    return [app.chosen_namespace] if app.chosen_namespace else sorted(chains)


def wait_for_records(app: Session, root: str, compared: Sequence[tuple[ChainSurvey, Observed]]) -> None:
    """Wait briefly for the records of deployments and decisions that have none yet. Raises CliError.

    The operator records a decision a moment later, and a deployment can have begun since the records were read. So a
    missing record only counts if it is still missing afterward. A recent timestamp in an object is no excuse, because
    people can influence timestamps.
    """
    for seconds, awaited in _LOOKS_FOR_RECORDS:
        incomplete = {
            survey.stack: survey
            for survey, observed in compared
            if any(each.flaw in awaited for each in survey.differences(observed.state))
        }
        if not incomplete:
            return
        app.sleep(seconds)
        for record in _stream(app, root, None, incomplete, []):
            if record.spec.stack in incomplete:
                incomplete[record.spec.stack].add_late(record)


@dataclass(frozen=True)
class _Objects[O: (Promotion, ChangeRequest)]:
    """A stack's objects, read page by page at each iteration. A failure is added to ``problems``."""

    app: Session
    model: type[O]
    stack: str
    problems: list[Finding]
    is_needed: Callable[[Manifest], bool] = bool

    def __iter__(self) -> Iterator[O]:
        try:
            yield from stream_all(self.app, self.model, self.stack, self.is_needed) if not self._has_failed() else ()
        except UnreachableError:
            raise
        except CliError as error:
            text = f"the objects of {self.stack} could not be read: {error.format_message()}"
            self.problems.append(Finding(Flaw.NOT_COMPARED, "", text))

    def _has_failed(self) -> bool:
        return any(each.flaw is Flaw.NOT_COMPARED for each in self.problems)


def observe_lazily(
    app: Session, stack: str, problems: list[Finding], since: datetime | None = None, ignored: Container[str] = ()
) -> Observed:
    """Helm's storage and the objects of a stack, as far as the user may read them. Raises UnreachableError.

    The promotions and changes are only read while they are compared. That adds to ``problems``. The promotions that
    ended before ``since`` are left out: they say nothing about a period that begins then. So are those whose UIDs are
    ``ignored``.
    """
    deployed: list[Deployed] = []
    unread: dict[str, str] = {}
    read: set[str] = set()
    try:
        namespaces = app.api.bound_namespaces(stack)
    except UnreachableError:
        raise
    except CliError as error:
        namespaces, unread[ALL] = (), error.format_message()
    for namespace in namespaces:
        try:
            deployed += _deployed(app, namespace)
            read.add(namespace)
        except UnreachableError:
            raise
        except CliError as error:
            unread[namespace] = error.format_message()
    promotions = _Objects(app, Promotion, stack, problems, partial(_may_concern, since, ignored) if since else bool)
    changes = _Objects(app, ChangeRequest, stack, problems)
    environments: Sequence[Environment] = ()
    with suppress(ForbiddenError):
        environments = list_all(app, Environment, stack)
    return Observed(ActualState(deployed, frozenset(read), promotions, changes, unread, environments), problems)


def _may_concern(since: datetime, ignored: Container[str], promotion: Manifest) -> bool:
    """Whether the promotion may have changed after ``since``. A sign-off can be rejected even after its end."""
    if promotion["metadata"].get("uid") in ignored:
        return False
    if any(at(each, "decision") != "Approved" for each in at(promotion, "status", "signOffs") or ()):
        return True
    # The operator writes times in this form, which sorts as text.
    ended = at(promotion, "status", "finishedAt")
    return not isinstance(ended, str) or ended >= f"{since.astimezone(UTC):%FT%TZ}"


def _deployed(app: Session, namespace: str) -> list[Deployed]:
    deployed = []
    for metadata in app.api.helm_secrets(namespace):
        revision = stored(metadata)
        if revision is not None:
            created = datetime.fromisoformat(str(metadata["creationTimestamp"]))
            deployed.append(Deployed(namespace, revision, created))
    return deployed
