"""Reconcile a Cluster: connect to it, keep contact, and know its target namespaces."""

from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of
from lockflight.api.cluster import DEFAULT_KEY, Cluster, ClusterStatus, KubeconfigRef
from lockflight.api.common import Condition, condition, find, merge
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess, KubeconfigError, read_kubeconfig
from lockflight.policy.targets.clusters.readiness import (
    clock_difference,
    how_to_replace,
    not_ready_condition,
    ready_condition,
)
from lockflight.ports.clusters import Contact
from lockflight.ports.errors import PortError, RefusedError, UnreachableError
from lockflight.ports.operator import Severity
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.status import write_status
from lockflight.workflow.targets.clusters import tokens
from lockflight.workflow.targets.clusters.readiness import check_regularly, last_result
from lockflight.workflow.targets.clusters.tokens import Credentials

_INTERVAL: Final = timedelta(seconds=10)
_FIRST_RETRY: Final = timedelta(seconds=3)
_LAST_CONTACT_EVERY: Final = timedelta(minutes=5)
"""How often the status says that the cluster still answers."""


async def reconcile(deps: Deps, cluster: Cluster) -> datetime | None:
    """Contact the cluster once; returns when to do that again. Raises PortError if the hub does not answer."""
    name, now = cluster.metadata.name, deps.clock.now()
    if cluster.metadata.namespace != deps.options.root_namespace:
        text = f"a Cluster only has an effect in {deps.options.root_namespace}: create it there, and delete this one"
        ready = not_ready_condition(cluster, reasons.NOT_IN_ROOT_NAMESPACE, text, now)
        await write_status(deps, cluster, _with_conditions(cluster, [ready]))
        return None
    ref = cluster.spec.kubeconfig_secret_ref
    access = await _read_access(deps, cluster, ref) if ref is not None else None
    if isinstance(access, Condition):
        await forget(deps, name)
        await _report(deps, cluster, None, access)
        return _next_attempt(cluster, now, deps.options.plan_retry)
    credentials: Credentials | None
    if access is not None:
        access, credentials = await tokens.of_kubeconfig(deps, name, access)
    else:
        credentials = tokens.of_agent(deps, name)
    try:
        access = access or await deps.clusters.agent(name)
        await deps.clusters.connect(name, access)
        contact = await deps.clusters.contact(name, cluster.status.uid)
    except PortError as error:
        await _report(deps, cluster, None, _unreachable(cluster, error, credentials, deps.clock.now()), credentials)
        return _next_attempt(cluster, deps.clock.now(), _INTERVAL)
    # A cluster that was replaced, or belongs to another hub, is left alone.
    if credentials is not None and not contact.holder and cluster.status.uid in (None, contact.uid):
        credentials = await tokens.renew_if_due(deps, cluster, credentials)
    ready = ready_condition(
        cluster,
        contact.uid,
        contact.holder,
        secret=ref.name if ref is not None else "",
        issued=credentials.issued if credentials is not None else None,
        expires=credentials.expires if credentials is not None else None,
        now=deps.clock.now(),
    )
    if ready.status == "True":
        _update_namespaces(deps, name, contact)
        await check_regularly(deps, name)
    await _report(deps, cluster, contact, ready, credentials)
    return deps.clock.now() + _INTERVAL


async def contact_once(deps: Deps, cluster: Cluster) -> Contact:
    """Connect to the cluster and contact it, without writing its status. Raises PortError."""
    name, ref = cluster.metadata.name, cluster.spec.kubeconfig_secret_ref
    access = await (_read_access(deps, cluster, ref) if ref is not None else deps.clusters.agent(name))
    if isinstance(access, Condition):
        raise UnreachableError(access.message)
    if ref is not None:
        access, _ = await tokens.of_kubeconfig(deps, name, access)
    await deps.clusters.connect(name, access)
    return await deps.clusters.contact(name, cluster.status.uid)


def _unreachable(cluster: Cluster, problem: PortError, credentials: Credentials | None, now: datetime) -> Condition:
    ref = cluster.spec.kubeconfig_secret_ref
    expires = credentials.expires if credentials is not None else cluster.status.credentials_expire
    if expires is not None and expires <= now:
        advice = f"Its credentials expired at {expires:%Y-%m-%d %H:%M}Z: {how_to_replace(cluster)}"
    else:
        connection = f"credentials in Secret {ref.name}" if ref is not None else "Deployment lockflight-agent there"
        advice = f"Check the network and the {connection}, and that the chart lockflight-target is installed"
    return not_ready_condition(cluster, reasons.UNREACHABLE, f"{problem}. {advice}", now)


def _next_attempt(cluster: Cluster, now: datetime, longest: timedelta) -> datetime:
    """Return when to try again: soon at first, because a Secret or an agent usually arrives within seconds."""
    ready = find(cluster.status.conditions, reasons.READY)
    failing_for = now - ready.last_transition_time if ready is not None and ready.status == "False" else timedelta()
    return now + min(max(_FIRST_RETRY, failing_for / 2), longest)


async def forget(deps: Deps, name: str) -> None:
    """Disconnect from a cluster whose object or credentials were deleted."""
    await deps.clusters.disconnect(name)
    deps.last_seen.forget_cluster_test(name)
    deps.last_seen.renewals.pop(name, None)
    for address in [address for address in deps.store.namespaces if cluster_of(address) == name]:
        deps.store.remove_namespace(address)


async def _read_access(deps: Deps, cluster: Cluster, ref: KubeconfigRef) -> ClusterAccess | Condition:
    """The address and credentials in the Secret, or the condition that says what is wrong with it. Raises PortError."""
    now = deps.clock.now()
    root, key = deps.options.root_namespace, ref.key or DEFAULT_KEY
    try:
        text = await deps.hub.config("Secret", root, ref.name, key)
    except RefusedError:
        message = f"the operator may not read Secret {ref.name}: add it to clusters.secretNames of the operator's chart"
        return not_ready_condition(cluster, reasons.KUBECONFIG_MISSING, message, now)
    if text is None:
        message = f"Secret {ref.name} in {root} does not exist, or has no key {key}: create it with the kubeconfig"
        return not_ready_condition(cluster, reasons.KUBECONFIG_MISSING, message, now)
    try:
        return read_kubeconfig(text)
    except KubeconfigError as error:
        message = f"the kubeconfig in Secret {ref.name} cannot be used: {error}"
        return not_ready_condition(cluster, reasons.KUBECONFIG_INVALID, message, now)


def _update_namespaces(deps: Deps, name: str, contact: Contact) -> None:
    """Put its target namespaces into the store, where those of the hub are put by a watch."""
    existing = {namespace.name for namespace in contact.namespaces}
    for address in [a for a in deps.store.namespaces if cluster_of(a) == name and a not in existing]:
        deps.store.remove_namespace(address)
    for namespace in contact.namespaces:
        deps.store.put_namespace(namespace)


async def _report(
    deps: Deps, cluster: Cluster, contact: Contact | None, ready: Condition, credentials: Credentials | None = None
) -> None:
    """Write the status if it says something new, and report lost and restored contact as an event."""
    now, before = deps.clock.now(), find(cluster.status.conditions, reasons.READY)
    guarded = _guarded_condition(deps, cluster) if contact is not None and ready.status == "True" else None
    status = _with_conditions(cluster, [ready, *([guarded] if guarded is not None else [])])
    if contact is not None:
        last_contact = cluster.status.last_contact
        status = status.with_fields(
            uid=cluster.status.uid or contact.uid,
            kubernetes_version=contact.version,
            clock_difference=clock_difference(contact.clock_difference),
            last_contact=now if last_contact is None or now - last_contact >= _LAST_CONTACT_EVERY else last_contact,
        )
    if credentials is not None:
        status = _with_credentials(status, credentials)
    await write_status(deps, cluster, status)
    renewal, renewal_before = (find(each.conditions, reasons.TOKEN_RENEWED) for each in (status, cluster.status))
    if (
        renewal is not None
        and renewal.status == "False"
        and (renewal_before is None or renewal_before.status == "True")
    ):
        deps.events.emit(cluster, Severity.WARNING, renewal.reason, renewal.message)
    if before is None or before.status != ready.status:
        severity = Severity.NORMAL if ready.status == "True" else Severity.WARNING
        deps.events.emit(cluster, severity, ready.reason, ready.message)


def _with_credentials(status: ClusterStatus, credentials: Credentials) -> ClusterStatus:
    conditions = status.conditions
    if credentials.renewal is not None:
        conditions = merge(conditions, [credentials.renewal])
    elif credentials.token is None:
        conditions = tuple(each for each in conditions if each.type != reasons.TOKEN_RENEWED)
    return status.with_fields(
        conditions=conditions, credentials_issued=credentials.issued, credentials_expire=credentials.expires
    )


def _guarded_condition(deps: Deps, cluster: Cluster) -> Condition | None:
    """Condition Guarded: whether the policies in that cluster are in force; None before the first test."""
    result = last_result(deps, cluster.metadata.name)
    if result is None:
        return None
    failed = result.problems or result.unknown
    reason = reasons.POLICIES_NOT_ENFORCED if result.problems else reasons.CANNOT_EVALUATE
    advice = ", but from an earlier version: upgrade the chart lockflight-target there" if result.outdated else ""
    fixes = "".join(f"; {each}" for each in result.fixes)
    return condition(
        reasons.GUARDED,
        not failed,
        reason if failed else reasons.OLDER_CHART if result.outdated else reasons.POLICIES_ENFORCED,
        "; ".join(failed) + fixes if failed else f"the admission policies are unchanged and enforced{advice}",
        generation=cluster.metadata.generation,
        now=deps.clock.now(),
    )


def _with_conditions(cluster: Cluster, new_conditions: list[Condition]) -> ClusterStatus:
    return cluster.status.with_fields(
        observed_generation=cluster.metadata.generation, conditions=merge(cluster.status.conditions, new_conditions)
    )
