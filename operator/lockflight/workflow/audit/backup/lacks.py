"""Finds what a restored backup would need, but neither the backup nor the new hub has.

Examples are the namespace of a stack, the Secret of a Notifier, and a legal hold. The restore reports them.
"""

from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from typing import Final

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.environment import Environment
from lockflight.api.models import Living
from lockflight.api.notifier import Notifier
from lockflight.policy.audit.archive import ALL_STACKS, last_legal_hold
from lockflight.policy.audit.backup.format import DIGEST_KEY, Backup
from lockflight.policy.audit.backup.objects import object_key, parse
from lockflight.policy.audit.backup.plan import RestoreNote, object_name
from lockflight.ports.errors import RefusedError
from lockflight.workflow.audit.backup.store import BackupStore
from lockflight.workflow.runtime.deps import Deps

_REFERRING: Final = ("Environment", "Notifier", "ChangeSystem")
"""The kinds that name a ConfigMap or Secret. ``survey.py`` tests the Secrets of Clusters by connecting."""
_LOGINS: Final = ("clientSecret", "password", "apiKey", "token")


async def missing_stacks(store: BackupStore, backup: Backup) -> Sequence[str]:
    """The stacks with objects in the backup whose namespace does not exist. Raises PortError."""
    names = sorted({manifest["metadata"]["namespace"] for manifest in backup.objects})
    return [name for name in names if await store.manifests.namespace(name) is None]


async def lost_legal_holds(deps: Deps, backup: Backup, archived: Mapping[str, Sequence[AuditRecord]]) -> Sequence[str]:
    """Return a message for each legal hold that the archive shows, but the new hub lacks.

    Holds are annotations that only their holders can set. A restore without them would record them as lifted.
    """
    placed, problems = (await deps.hub.orders(backup.root)).holds, []
    for stack, records in sorted(archived.items()):
        hold = last_legal_hold(records)
        if hold.text and (ALL_STACKS if stack == backup.root else stack) not in placed:
            command = f"lockflight audit hold {'--all' if stack == backup.root else stack} --reason WHY"
            problems.append(f"a legal hold was lost ({hold.text}): place it again with {command}")
    return problems


async def lacking(store: BackupStore, backup: Backup, absent_stacks: Sequence[str]) -> list[RestoreNote]:
    """Return notes on missing ConfigMaps, Secrets, and chart values, which can be added later. Raises PortError."""
    notes = [RestoreNote(backup.root, text) for text in _other_values(backup.chart_values, store.chart_values)]
    for manifest in backup.objects:
        if manifest["kind"] in _REFERRING and (obj := parse(manifest)) is not None:
            stack, user = obj.metadata.namespace, object_name(object_key(manifest))
            problems = _missing_sources(store.deps, obj, has_namespace=stack not in absent_stacks)
            notes += [RestoreNote(stack, f"{user} needs {problem}") async for problem in problems]
    return notes


def _other_values(before: Mapping[str, str], current: Mapping[str, str]) -> Iterator[str]:
    for name, fingerprint in sorted(before.items()):
        if current.get(name) == fingerprint:
            continue
        if name == DIGEST_KEY:
            yield (
                "this hub lacks the lost hub's key of Secret lockflight-secrets-digest (or secretsDigest.secretName), "
                "so changes with secret values outside of Secrets need new approvals: upgrade the operator's chart "
                "with --set-file secretsDigest.key=FILE, or put it into the Secret that you name"
            )
        elif name in current:
            yield f"{name} of the operator's chart differs from the lost hub's: set it as it was, unless you meant that"
        else:
            yield f"this hub lacks {name} of the operator's chart, which the lost hub had: add it as it was"


async def _missing_sources(deps: Deps, obj: Living, *, has_namespace: bool) -> AsyncIterator[str]:
    namespace = obj.metadata.namespace
    for kind, name, keys in _sources(obj, deps.options.root_namespace):
        source = f"{kind} {namespace}/{name}" + (f" with the key {keys[0]}" if len(keys) == 1 else "")
        try:
            found = [await deps.hub.config(kind, namespace, name, key) for key in keys if has_namespace]
        except RefusedError:
            yield f"{source}, {_if_unreadable(obj, deps.options.root_namespace)}"
            continue
        if all(value is None for value in found):
            yield f"{source}, which this hub lacks: create it as it was"


def _sources(obj: Living, root: str) -> Iterator[tuple[str, str, Sequence[str]]]:
    """Yield kind and name of each ConfigMap or Secret that ``obj`` needs, and the keys of which it must have one."""
    if isinstance(obj, Environment) and obj.metadata.namespace != root:
        yield from ((source.kind, source.name, (source.key,)) for source in obj.spec.all_sources())
    elif isinstance(obj, Notifier):
        slack = obj.spec.to.slack
        yield "Secret", obj.spec.to.secret, ("token" if slack is not None and slack.channel else "url",)
    elif isinstance(obj, ChangeSystem):
        yield "Secret", obj.spec.secret_ref.name, _LOGINS


def _if_unreadable(obj: Living, root: str) -> str:
    if isinstance(obj, ChangeSystem):
        return "which only the connector may read: check that it exists, and is in connector.secretNames"
    if obj.metadata.namespace == root:
        return "which the operator may not read: add it to notifications.secretNames of the operator's chart"
    return "which the operator may not read: install the chart lockflight-stack as it was"
