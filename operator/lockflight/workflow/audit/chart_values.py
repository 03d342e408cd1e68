"""Records the values of the operator's chart that are rules: ``identities`` and ``metricsServers``."""

from dataclasses import replace

from lockflight.api.auditrecord import AuditSubject
from lockflight.api.environment import Environment
from lockflight.policy.analysis.servers import describe_servers
from lockflight.policy.audit.chain import (
    IDENTITIES_KIND,
    IDENTITIES_NAME,
    METRICS_SERVERS_KIND,
    METRICS_SERVERS_NAME,
    chart_values_changed,
    identities_changed,
)
from lockflight.policy.gates.rules import baseline_digest, with_metrics_servers
from lockflight.policy.terms.digests import canonical_digest
from lockflight.policy.terms.plan import short_digest
from lockflight.workflow.runtime.deps import Deps


async def seal_identities(deps: Deps) -> None:
    """Record ``identities`` if they differ from their last record. Raises PortError."""
    root = deps.options.root_namespace
    before = await deps.audit.rule(IDENTITIES_KIND, root, IDENTITIES_NAME)
    if entry := identities_changed(deps.options.persons.settings, root, before, _baselines_with_digests(deps)):
        await deps.audit.seal(root, entry)


async def seal_metrics_servers(deps: Deps, *, may_be_first: bool = True) -> None:
    """Record ``metricsServers`` if they differ from their last record. Raises PortError.

    An upgrade alone records nothing, so the first record waits for a new rule or a deployment: ``may_be_first``.
    """
    if deps.checked.metrics_servers_recorded:
        return
    root, servers = deps.options.root_namespace, describe_servers(deps.options.metrics_servers)
    subject = AuditSubject(
        kind=METRICS_SERVERS_KIND, namespace=root, name=METRICS_SERVERS_NAME, uid=METRICS_SERVERS_NAME
    )
    last = next((each for each in await deps.audit.rules() if each.kind == subject.kind), None)
    if last is None and not may_be_first:
        return
    # The key names the content, because the record may only be in the archive, for which no deployment waits.
    content = short_digest(canonical_digest(servers))
    if last is None or not last.key.endswith(content):
        before = await deps.audit.rule(subject.kind, root, subject.name)
        spec = {"servers": servers} if servers else {}
        if entry := chart_values_changed(subject, spec, before, _baselines_with_digests(deps)):
            await deps.audit.seal(root, replace(entry, key=f"{entry.key}/{content}"))
    deps.checked.metrics_servers_recorded = True


def _baselines_with_digests(deps: Deps) -> list[tuple[Environment, str]]:
    """The baselines, each with the digest that its approvals need with the current values of the chart."""
    servers, identities = describe_servers(deps.options.metrics_servers), deps.options.persons.settings
    baselines = deps.store.list(Environment, deps.options.root_namespace)
    return [(each, baseline_digest(with_metrics_servers(each, servers), identities)) for each in baselines]
