"""Checks the metrics servers for ``lockflight doctor``: their logins, the operator's reports, and the queries."""

from collections.abc import Iterator, Sequence
from typing import Final

from pydantic import TypeAdapter, ValidationError

from lockflight.api import reasons
from lockflight.api.common import find, format_duration
from lockflight.insight.doctor.survey import SET_AZURE_IDENTITY, Finding, Level, Survey, first_few
from lockflight.policy.promotions.analysis.reach import LONG_RANGE
from lockflight.policy.promotions.analysis.rules import SHORTEN_RANGE, metric_rules, waits_for_ranges
from lockflight.policy.promotions.analysis.servers import MetricsLogin, MetricsServer, managed_by, mixed_clusters

_CHECK: Final = "metrics"
_TENANCY_PORT: Final = ":9092"


def servers(survey: Survey) -> Iterator[Finding]:
    """Whether the operator can ask its metrics servers. Nothing if it has none."""
    try:
        named = TypeAdapter(list[MetricsServer]).validate_python(survey.chart.get("metricsServers", []))
    except ValidationError as error:
        problem = error.errors()[0]
        where = ".".join(map(str, ("metricsServers", *problem["loc"])))
        yield Finding(_CHECK, Level.PROBLEM, f"{where} is invalid: {problem['msg']}", "correct that chart value")
        return
    findings = [*(each for server in named for each in _login(survey, server)), *_reported(survey)]
    findings += (*_mixed_clusters(survey, named), *_long_ranges(survey))
    yield from findings
    if named and not findings:
        names = first_few(sorted({server.name for server in named}))
        yield Finding(_CHECK, Level.OK, f"no environment reports a problem with {names}")


def _login(survey: Survey, server: MetricsServer) -> Iterator[Finding]:
    needed, who = managed_by(server), f"metrics server {server.name} at {server.host}"
    has_own_token = server.login is None and server.secret_name is not None
    if needed not in (None, server.login) and not has_own_token:
        yield Finding(_CHECK, Level.PROBLEM, f"{who} belongs to {needed}", f"set login: {needed} in metricsServers")
    if server.login is MetricsLogin.AZURE and not survey.chart.has_azure_identity:
        yield Finding(_CHECK, Level.PROBLEM, f"the operator has no identity in Azure for {who}", SET_AZURE_IDENTITY)
    if needed is MetricsLogin.OPENSHIFT and server.url.endswith(_TENANCY_PORT) and not server.by_namespace:
        yield Finding(_CHECK, Level.PROBLEM, f"{who} has the tenancy port", "set byNamespace: true in metricsServers")


def _reported(survey: Survey) -> Iterator[Finding]:
    """Yield the problems that the operator reports on environments. Only it has the logins, and tries each query."""
    failing = [
        (environment.metadata, valid)
        for environment in survey.environments
        if (valid := find(environment.status.conditions, reasons.METRICS_VALID)) and valid.status != "True"
    ]
    if failing:
        refused = [(meta, valid) for meta, valid in failing if valid.status == "False"]
        meta, valid = (refused or failing)[0]
        yield Finding(
            _CHECK,
            Level.PROBLEM if refused else Level.WARNING,
            f"the queries of {len(failing)} environment(s) are not accepted: {valid.message}",
            f"kubectl -n {meta.namespace} describe environments.lockflight.dev {meta.name}",
        )


def _long_ranges(survey: Survey) -> Iterator[Finding]:
    for environment in survey.environments:
        name = f"{environment.metadata.namespace}/{environment.metadata.name}"
        for field, reach in waits_for_ranges(environment.spec):
            if reach > LONG_RANGE:
                message = f"{field} of {name} waits {format_duration(reach)}, until its range covers only a new release"
                yield Finding(_CHECK, Level.WARNING, message, SHORTEN_RANGE)


def _mixed_clusters(survey: Survey, named: Sequence[MetricsServer]) -> Iterator[Finding]:
    for environment in (each for each in survey.environments if len(each.clusters) > 1):
        stack, name = environment.metadata.namespace, environment.metadata.name
        spec = survey.rules_of(stack, name)
        mixed = [
            (field, clusters)
            for field, rule in (metric_rules(spec) if spec else ())
            if not field.startswith("soakMetrics")
            for clusters in mixed_clusters(named, rule, stack, environment.clusters)
        ]
        if mixed:
            field, clusters = mixed[0]
            yield Finding(
                _CHECK,
                Level.WARNING,
                f"{field} of {stack}/{name} asks one server about {first_few(clusters)} together, so it also measures "
                "the previous release in the clusters that follow",
                'add a matcher such as cluster="{cluster}" to its query, or name a server for each cluster',
            )
