"""Reads audit records, the archive, Helm's storage, and the objects to compare them with."""

import asyncio
import re
from collections import defaultdict
from collections.abc import Collection, Coroutine, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Any, TypeVar

from pydantic import ValidationError

from lockflight.adapters.helm_storage import stored
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import STACK_LABEL
from lockflight.api.environment import Environment
from lockflight.api.kinds import AUDIT_RECORD
from lockflight.api.promotion import Promotion
from lockflight.api.unreadable import advice, stack_of_record
from lockflight.insight.audit import join_chains
from lockflight.insight.views.audit import Checked, Observed, check_chain
from lockflight.operations.errors import (
    CliError,
    ForbiddenError,
    UnreachableError,
)
from lockflight.operations.manifests import Manifest
from lockflight.operations.objects import first_problem, list_all
from lockflight.operations.session import Session, StreamingApi
from lockflight.policy.audit.archive import read_record
from lockflight.policy.audit.chain import Finding, Flaw, Head
from lockflight.policy.audit.deliveries import DeliveryRecords
from lockflight.policy.record_comparison import ALL, ActualState, Deployed
from lockflight.ports.audit import Archive, read_archive, stacks_in_archive
from lockflight.ports.errors import PortError

T = TypeVar("T")

_LABEL_VALUE = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
"""Any other name is not that of a stack, and would make a selector invalid."""


def archived(archive: Archive, stack: str) -> tuple[list[AuditRecord], list[Finding]]:
    """The archived records of a stack in order, and unreadable ones. Raises CliError."""
    return _run(_archived(archive, stack))


def archived_stacks(archive: Archive) -> Sequence[str]:
    """The stacks with records in the archive. Raises CliError."""
    return _run(stacks_in_archive(archive))


async def _archived(archive: Archive, stack: str) -> tuple[list[AuditRecord], list[Finding]]:
    records, unreadable = [], []
    async for name, content in read_archive(archive, stack):
        try:
            records.append(read_record(name, content))
        except ValueError as error:
            unreadable.append(Finding(Flaw.UNREADABLE, name, str(error)))
    return sorted(records, key=lambda record: record.spec.sequence), unreadable


def _run(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        return asyncio.run(coroutine)
    except PortError as error:
        raise CliError(str(error)) from error


def records(
    app: Session, root: str, archive: Archive | None = None, only: Collection[str] = (), *, trusts_labels: bool = True
) -> tuple[dict[str, list[AuditRecord]], list[Finding]]:
    """The records of every stack in order, and unreadable ones. Raises CliError.

    With ``only``, those of these stacks and of the operator; ``root`` among them stands for all, because its bulk
    changes are deployed there. The API server selects them by their label, unless ``trusts_labels`` is False.

    With ``-n``, unreadable records are those of that stack and of the operator. With an ``archive``, also returns
    records that are only there, and differences from the cluster.
    """
    # The operator's chain has the rules of every stack.
    wanted = {*only, root} if only and root not in only else set()
    selectors: Sequence[str | None] = (None,)
    if wanted and trusts_labels and isinstance(app.api, StreamingApi):
        names = ",".join(sorted(filter(_LABEL_VALUE.fullmatch, wanted)))
        selectors = (f"{STACK_LABEL} in ({names})", f"!{STACK_LABEL}")
    chains, findings = _in_cluster(app, root, selectors, wanted)
    if archive is None:
        return chains, findings
    chosen = app.chosen_namespace
    for stack in sorted(wanted or ({chosen, root} if chosen else {*chains, *archived_stacks(archive)})):
        archived_records, unreadable = archived(archive, stack)
        joined, differing = join_chains(stack, archived_records, chains.get(stack, []))
        chains[stack] = list(joined)
        findings += [*unreadable, *differing]
    return {stack: chain for stack, chain in chains.items() if chain}, findings


def delivery_records(app: Session, root: str, archive: Archive | None = None) -> DeliveryRecords | None:
    """What the trail says about the deliveries of the session's stack; None if the user may not read it.

    Raises CliError.
    """
    stack = app.namespace
    try:
        chains, unreadable = _in_cluster(app, root, (f"{STACK_LABEL}={stack}",))
    except ForbiddenError:
        if archive is None:
            return None
        # Without the latest records, the end of a deployment or its rollback could be missing.
        raise
    chain: Sequence[AuditRecord] = chains.get(stack, [])
    if archive is not None:
        archived_records, unreadable_there = archived(archive, stack)
        chain, _ = join_chains(stack, archived_records, chain)
        unreadable += unreadable_there
    recorded = DeliveryRecords(record.spec for record in chain)
    recorded.has_unreadable |= bool(unreadable)
    return recorded


def _listed(app: Session, root: str, selectors: Sequence[str | None]) -> Iterator[Manifest]:
    """The records that any of the selectors selects, each once."""
    read, seen = app.api.stream if isinstance(app.api, StreamingApi) else app.api.list, set[str]()
    try:
        for item in (item for selector in selectors for item in read(AUDIT_RECORD, root, selector)):
            if item["metadata"]["name"] not in seen:
                seen.add(item["metadata"]["name"])
                yield item
    except ForbiddenError as error:
        raise ForbiddenError(error.problem, advice="auditors get it with the ClusterRole lockflight-auditor") from error


def _in_cluster(
    app: Session, root: str, selectors: Sequence[str | None], wanted: Collection[str] = ()
) -> tuple[dict[str, list[AuditRecord]], list[Finding]]:
    chains: dict[str, list[AuditRecord]] = defaultdict(list)
    unreadable: list[Finding] = []
    chosen = app.chosen_namespace
    concerned = wanted or (() if chosen in (None, root) else (chosen, root))
    for item in _listed(app, root, selectors):
        name = str(item["metadata"]["name"])
        try:
            record = AuditRecord.model_validate(item)
        except ValidationError as error:
            if not concerned or stack_of_record(name) in concerned:
                what_to_do = advice(AUDIT_RECORD.name, root, name, error, "this lockflight")
                message = f"cannot be read ({first_problem(error)}): {what_to_do}"
                unreadable.append(Finding(Flaw.UNREADABLE, name, message))
            continue
        if not wanted or record.spec.stack in wanted:
            chains[record.spec.stack].append(record)
    for chain in chains.values():
        chain.sort(key=lambda record: record.metadata.name)
    return dict(chains), unreadable


def chosen_stacks(app: Session, also: Sequence[str] = ()) -> Sequence[str]:
    """For ``records``: the stack chosen with ``-n``, and ``also``. Empty, which stands for all, without ``-n``."""
    return (app.chosen_namespace, *also) if app.chosen_namespace else ()


def stacks(app: Session, chains: dict[str, list[AuditRecord]]) -> Sequence[str]:
    """The stack chosen with ``-n``, else all stacks with records."""
    return [app.chosen_namespace] if app.chosen_namespace else sorted(chains)


def check(  # noqa: PLR0913
    app: Session,
    stack: str,
    chain: Sequence[AuditRecord],
    *,
    alone: bool = False,
    holds: Sequence[Head] = (),
    complete: bool = False,
    ended: datetime | None = None,
    due: datetime | None = None,
) -> Checked:
    """Verify a chain and, unless ``alone``, compare it with Helm's storage and the objects.

    ``holds`` and everything after it is as for ``check_chain``.
    """
    observed = None if alone else observe(app, stack)
    return check_chain(stack, chain, observed, holds=holds, complete=complete, ended=ended, due=due)


def observe(app: Session, stack: str) -> Observed:
    """Helm's storage and the objects of a stack, as far as the user may read them. Raises UnreachableError."""
    deployed: list[Deployed] = []
    problems: list[Finding] = []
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
    promotions: Sequence[Promotion] = ()
    changes: Sequence[ChangeRequest] = ()
    try:
        promotions, changes = list_all(app, Promotion, stack), list_all(app, ChangeRequest, stack)
    except UnreachableError:
        raise
    except CliError as error:
        text = f"the objects of {stack} could not be read: {error.format_message()}"
        problems.append(Finding(Flaw.NOT_COMPARED, "", text))
    environments: Sequence[Environment] = ()
    with suppress(ForbiddenError):
        environments = list_all(app, Environment, stack)
    return Observed(ActualState(deployed, frozenset(read), promotions, changes, unread, environments), problems)


def _deployed(app: Session, namespace: str) -> list[Deployed]:
    deployed = []
    for metadata in app.api.helm_secrets(namespace):
        revision = stored(metadata)
        if revision is not None:
            created = datetime.fromisoformat(str(metadata["creationTimestamp"]))
            deployed.append(Deployed(namespace, revision, created))
    return deployed
