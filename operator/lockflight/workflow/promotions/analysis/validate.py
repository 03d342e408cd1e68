"""Computes an Environment's condition MetricsValid: whether its metrics servers exist and accept its queries.

So a typing error in a query shows when the rule is written, and not during a deployment.
"""

import asyncio
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.analysis import MetricRule
from lockflight.api.common import ENVIRONMENT_LABEL, Condition, condition
from lockflight.api.environment import Environment
from lockflight.policy.promotions.analysis.queries import Placeholders, QueryError, expand
from lockflight.policy.promotions.analysis.rules import metric_rules
from lockflight.policy.promotions.analysis.servers import MetricsServer, find_server, missing_server
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.ports.errors import PortError
from lockflight.ports.metrics_servers import InvalidQueryError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.state import QueryCheck

RECHECK_AFTER: Final = timedelta(minutes=1)
"""When to ask again about a query that its server has not accepted."""
_MAX_CHECKS: Final = 4096
_EXAMPLE: Final = Placeholders("namespace", "application", "0.0.0", "environment", "cluster")


async def metrics_condition(deps: Deps, environment: Environment, effective: EffectiveEnvironment) -> Condition | None:
    """The condition; None without queries. It is Unknown while a server does not answer, which blocks nothing."""
    rules = tuple(metric_rules(effective.spec))
    if not rules:
        return None
    checks = {
        (field, cluster): _check(deps, measured, rule)
        for field, rule in rules
        for cluster, measured in _by_cluster(deps, environment, effective, field).items()
    }
    results = list(zip(checks, await deps.patiently(asyncio.gather(*checks.values())), strict=True))
    status: bool | None = True
    reason, problems = reasons.QUERIES_ACCEPTED, ["the servers accept all queries"]
    if invalid := [f"spec.{field}: {each.problem}" for (field, _), each in results if each.invalid]:
        status, reason, problems = False, reasons.QUERY_INVALID, invalid
    elif unknown := [each.problem for _, each in results if each.problem]:
        status, reason, problems = None, reasons.METRICS_UNAVAILABLE, unknown
    message, generation = "; ".join(dict.fromkeys(problems)), environment.metadata.generation
    return condition(reasons.METRICS_VALID, status, reason, message, generation=generation, now=deps.clock.now())


def next_metrics_check(deps: Deps, valid: Condition | None) -> datetime | None:
    """When to ask the servers again."""
    return deps.clock.now() + RECHECK_AFTER if valid is not None and valid.status != "True" else None


def _by_cluster(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, field: str
) -> dict[str, Environment]:
    """The clusters in which a rule is measured, each with the environment there: for a soak, those upstream."""
    stack = environment.metadata.namespace
    upstream = (deps.store.get(Environment, stack, name) for name in effective.promotes_from)
    measured = list(filter(None, upstream)) if field.startswith("soakMetrics") else []
    return {each.cluster: each for one in measured or [environment] for each in one.by_cluster()}


async def _check(deps: Deps, environment: Environment, rule: MetricRule) -> QueryCheck:
    namespace, cluster, now = environment.metadata.namespace, environment.cluster, deps.clock.now()
    stack = None if namespace == deps.options.root_namespace else namespace
    server = find_server(deps.options.metrics_servers, rule.server, stack, cluster)
    if server is not None and server.by_namespace:
        server = server.asked_about(_assigned_namespace(deps, environment))
    try:
        query = expand(rule.query, replace(_EXAMPLE, namespace=(server and server.namespace) or _EXAMPLE.namespace))
    except QueryError as error:
        return QueryCheck(now, f"the query is invalid: {error}", invalid=True)
    if server is None:
        return QueryCheck(now, missing_server(rule.server, stack, cluster), invalid=True)
    if server.by_namespace and not server.namespace:
        # A baseline has no target. Its queries are tried for the environments that inherit them.
        return QueryCheck(now, f"metrics server {server.name} is asked once a target namespace exists" if stack else "")
    known = deps.checked.queries.get((server, query))
    if known is None or (known.problem and now >= known.at + RECHECK_AFTER):
        if len(deps.checked.queries) >= _MAX_CHECKS:
            deps.checked.queries.clear()
        known = deps.checked.queries[server, query] = await _ask(deps, server, query, known)
    return known


def _assigned_namespace(deps: Deps, environment: Environment) -> str:
    """Return a namespace whose labels assign it to the environment. The spec could name another stack's."""
    assigned = (
        namespace_in(each.name)
        for each in deps.store.namespaces_of(environment.metadata.namespace)
        if each.labels.get(ENVIRONMENT_LABEL) == environment.metadata.name
        and cluster_of(each.name) == environment.cluster
    )
    return min(assigned, default="")


async def _ask(deps: Deps, server: MetricsServer, query: str, before: QueryCheck | None) -> QueryCheck:
    now = deps.clock.now()
    try:
        await deps.metrics_servers.query(server, query, now)
    except InvalidQueryError as error:
        return QueryCheck(now, str(error), invalid=True)
    except PortError as error:
        # An outage does not make a refused query valid.
        return (
            QueryCheck(now, before.problem, invalid=True) if before and before.invalid else QueryCheck(now, str(error))
        )
    return QueryCheck(now)
