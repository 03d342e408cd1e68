"""Records in the audit trail those values of the operator's chart that decide what passes a gate.

They are ``identities``, ``metricsServers``, ``gitServers``, and ``trustRoots``. Auditors must see when one was changed.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from lockflight.api.auditrecord import AuditSubject
from lockflight.api.environment import Environment
from lockflight.api.git_servers import describe_git_servers
from lockflight.api.in_force import as_written
from lockflight.policy.audit.rule_edits import (
    GIT_SERVERS_KIND,
    GIT_SERVERS_NAME,
    IDENTITIES_KIND,
    IDENTITIES_NAME,
    METRICS_SERVERS_KIND,
    METRICS_SERVERS_NAME,
    TRUST_ROOTS_KIND,
    TRUST_ROOTS_NAME,
    chart_values_changed,
    chart_values_entry,
)
from lockflight.policy.common.digests import canonical_digest, content_digest
from lockflight.policy.plans.model import short_digest
from lockflight.policy.promotions.analysis.servers import describe_servers
from lockflight.policy.rules.approved_versions import baseline_digest, with_metrics_servers
from lockflight.workflow.runtime.deps import Deps


async def seal_identities(deps: Deps) -> None:
    """Record ``identities`` if they differ from their last record. Raises PortError."""
    identities = deps.options.persons.settings.as_written()
    await _seal_values(deps, IDENTITIES_KIND, IDENTITIES_NAME, identities, may_be_first=bool(identities))


async def seal_metrics_servers(deps: Deps, *, may_be_first: bool = True) -> None:
    """Record ``metricsServers`` if they differ from their last record. Raises PortError.

    An upgrade alone records nothing, so the first record waits for a new rule or a deployment: ``may_be_first``.
    """
    if not deps.checked.metrics_servers_recorded:
        servers = describe_servers(deps.options.metrics_servers)
        is_recorded = await _seal_values(
            deps, METRICS_SERVERS_KIND, METRICS_SERVERS_NAME, servers, may_be_first=may_be_first
        )
        deps.checked.metrics_servers_recorded = is_recorded


async def seal_git_servers(deps: Deps) -> None:
    """Record ``gitServers`` if they differ from their last record. Raises PortError."""
    if not deps.checked.git_servers_recorded:
        servers = describe_git_servers(deps.options.git_servers)
        await _seal_values(deps, GIT_SERVERS_KIND, GIT_SERVERS_NAME, servers, may_be_first=bool(servers))
        deps.checked.git_servers_recorded = True


async def seal_trust_roots(deps: Deps) -> None:
    """Record the digests of ``trustRoots`` if they differ from their last record. Raises PortError."""
    if not deps.checked.trust_roots_recorded:
        roots = {name: content_digest(content.encode()) for name, content in deps.options.trust_roots.items()}
        await _seal_values(deps, TRUST_ROOTS_KIND, TRUST_ROOTS_NAME, roots, may_be_first=bool(roots))
        deps.checked.trust_roots_recorded = True


async def _seal_values(
    deps: Deps, kind: str, name: str, values: list[str] | dict[str, Any], *, may_be_first: bool
) -> bool:
    """Seal the values if they have changed. Returns whether the audit trail is up to date."""
    root = deps.options.root_namespace
    subject = AuditSubject(kind=kind, namespace=root, name=name, uid=name)
    last = next((each for each in await deps.audit.rules(root) if each.kind == kind), None)
    if last is None and not may_be_first:
        return False
    # The key names the content, because the record may only be in the archive, for which no deployment waits.
    content = short_digest(canonical_digest(values))
    if last is None or not last.key.endswith(content):
        spec: Mapping[str, object] = values if isinstance(values, dict) else {"servers": values}
        spec, baselines = spec if values else {}, _baselines_with_digests(deps)
        before = await deps.audit.rule(kind, root, name)
        entry = chart_values_changed(subject, spec, before, baselines)
        if last is not None and before is None:
            entry = chart_values_entry(subject, spec, int(last.key.split("/")[1]) + 1, baselines)
        if entry is not None:
            await deps.audit.seal(root, replace(entry, key=f"{entry.key}/{content}"))
    return True


def with_chart_values(deps: Deps, baseline: Environment) -> Environment:
    """The baseline with the servers of the chart in its status, which its approvals cover."""
    baseline = with_metrics_servers(baseline, describe_servers(deps.options.metrics_servers))
    git_servers = tuple(describe_git_servers(deps.options.git_servers)) or None
    return baseline.with_fields(status=baseline.status.with_fields(git_servers=git_servers))


def _baselines_with_digests(deps: Deps) -> list[tuple[Environment, str]]:
    """The baselines, each with the digest that its approvals need with the current values of the chart."""
    identities = deps.options.persons.settings
    baselines = deps.store.list(Environment, deps.options.root_namespace)
    return [(each, baseline_digest(with_chart_values(deps, as_written(each)), identities)) for each in baselines]
