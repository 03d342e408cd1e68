"""Checks the operator's outgoing connections for ``lockflight doctor``: registries, the proxy, and the CA bundle.

Each check takes the ``Survey``, which is all that the command has read from the cluster, and yields findings.
"""

import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from lockflight.api import reasons
from lockflight.insight.doctor.survey import SET_AZURE_IDENTITY, Finding, Level, Reach, Survey, first_few
from lockflight.policy.plans.registries import Cloud, cloud_of, normal_host

_DEFAULT_PORTS: Final = (443, 6443)
_REGISTRY_REASONS: Final = frozenset({reasons.REGISTRY_REFUSED, reasons.REGISTRY_UNREACHABLE})
_LOGIN: Final = re.compile(r"(?<=://).*@|^(?!\w+://).*@")


def registries(survey: Survey) -> Iterator[Finding]:
    """Whether the operator will reach its registries and can log in."""
    findings = [*_reported(survey), *_probed(survey), *_closed_ports(survey), *_cloud_logins(survey)]
    yield from findings
    if not survey.registries:
        yield Finding("registries", Level.OK, "none is known yet: name yours with --registry")
    elif not findings:
        yield Finding(
            "registries", Level.OK, f"reached from here: {first_few(each.host for each in survey.registries)}"
        )


def _reported(survey: Survey) -> Iterator[Finding]:
    """Yield the registry errors that the operator reports on releases. Only it sees the network from inside."""
    failing = [
        (release.metadata, condition.message)
        for release in survey.releases
        for condition in release.status.conditions
        if condition.reason in _REGISTRY_REASONS
    ]
    if failing:
        meta, message = failing[-1]
        count = len({(each.namespace, each.name) for each, _ in failing})
        yield Finding(
            "registries",
            Level.PROBLEM,
            f"the operator cannot get the charts of {count} release(s): {message}",
            f"kubectl -n {meta.namespace} describe releases.lockflight.dev {meta.name}",
        )


def _probed(survey: Survey) -> Iterator[Finding]:
    for probe in survey.registries:
        if probe.reach is Reach.UNTRUSTED:
            # A proxy that this machine uses may have replaced the certificate.
            level = Level.WARNING if probe.is_proxied else Level.PROBLEM
            message = f"neither a public CA nor caBundle has signed the certificate of {probe.host}"
            yield Finding(
                "ca", level, message, "install with --set-file caBundle.pem=FILE, or set caBundle.configMapName"
            )
        elif probe.reach is Reach.FAILED:
            fix = "check the name; if only the cluster can reach it, run this again once it has a release"
            yield Finding("registries", Level.WARNING, f"from this machine: {probe.problem}", fix)


def _closed_ports(survey: Survey) -> Iterator[Finding]:
    chart = survey.chart
    allowed = chart.get("networkPolicy.egressPorts", _DEFAULT_PORTS)
    # The chart opens the ports of these by itself.
    named = (
        *(f"http://{host}" for host in chart.get("settings.plainHttpRegistries", ()) if host),
        *(f"https://{mirror}" for mirror in chart.get("settings.imageMirrors", {}).values()),
        *(f"https://{each.host}" for each in chart.registry_identities),
    )
    opened = {_port_of(url) for url in named}
    closed = [
        probe
        for probe in survey.registries
        if probe.port not in (*allowed, *opened) and not probe.host.startswith(("127.", "localhost:"))
    ]
    if closed and chart.get("networkPolicy.enabled", default=True):
        yield Finding(
            "registries",
            # Through a proxy, only the proxy's port is needed.
            Level.WARNING if chart.get("proxy.url") else Level.PROBLEM,
            f"the operator's NetworkPolicy does not allow the port of {first_few(probe.host for probe in closed)}",
            "add it to networkPolicy.egressPorts",
            {"networkPolicy": {"egressPorts": list(dict.fromkeys((*allowed, *(probe.port for probe in closed))))}},
        )


def _port_of(url: str) -> int:
    found = re.match(r"\w+://[^/]*:([0-9]{1,5})(/|$)", url)
    return int(found[1]) if found else 443 if url.startswith("https") else 80


def _cloud_logins(survey: Survey) -> Iterator[Finding]:
    chart = survey.chart
    identities = {normal_host(each.host): each.cloud for each in chart.registry_identities}
    has_secret = bool(chart.get("registryCredentials.secretName"))
    usable = {*identities, *(() if has_secret else _pulled_from(survey))}
    missing = {
        probe.host: cloud for probe in survey.registries if probe.host not in usable and (cloud := cloud_of(probe.host))
    }
    if missing and has_secret:
        # No values: a token takes precedence over a password that works, whether the cloud grants it or not.
        yield Finding(
            "registries",
            Level.WARNING,
            f"the operator has only stored passwords, which may expire, for {first_few(missing)}",
            "if these registries are yours, give the operator's identity the right to pull, and then add them to "
            "registryCredentials.workloadIdentity",
        )
    elif missing:
        identities |= missing
        entries = [{"host": host, "cloud": cloud.value} for host, cloud in identities.items()]
        yield Finding(
            "registries",
            Level.PROBLEM,
            f"the operator has no login for {first_few(missing)}",
            "if these registries are yours, use workload identity, and give the operator's identity the right to pull",
            {"registryCredentials": {"workloadIdentity": entries}},
        )
    if Cloud.AZURE in identities.values() and not chart.has_azure_identity:
        yield Finding("registries", Level.PROBLEM, "the operator has no identity in Azure", SET_AZURE_IDENTITY)


def _pulled_from(survey: Survey) -> set[str]:
    """The hosts from which the operator has got a chart. Without a login, these are public."""
    return {
        normal_host(urlsplit(part.chart.oci or part.chart.repository or "").netloc)
        for release in survey.releases
        for part in release.spec.parts()
        if any(each.name == part.name for each in release.status.components)
    }


def proxy(survey: Survey) -> Iterator[Finding]:
    """Whether the operator uses the proxy that the cluster's own programs use."""
    if url := survey.chart.get("proxy.url"):
        yield Finding("proxy", Level.OK, f"the operator uses {_LOGIN.sub('', url)}")
        return
    source, url, no_proxy = next(_cluster_proxies(survey), ("", "", ""))
    if not url:
        yield Finding("proxy", Level.OK, "the cluster shows none")
        return
    address = _LOGIN.sub("", url).rstrip("/")
    login = ", and put its username and password into a Secret that proxy.secretName names" if "@" in url else ""
    values = {
        "url": address if "://" in address else f"http://{address}",
        "noProxy": [entry.strip() for entry in no_proxy.split(",") if entry.strip()],
    }
    message = f"{source} uses the proxy {address}, but the operator does not"
    yield Finding("proxy", Level.PROBLEM, message, f"set proxy.url{login}", {"proxy": values})


def _cluster_proxies(survey: Survey) -> Iterator[tuple[str, str, str]]:
    """Who has a proxy, its URL, and the exceptions."""
    settings = survey.cluster_proxy.get("status") or survey.cluster_proxy.get("spec") or {}
    if url := settings.get("httpsProxy") or settings.get("httpProxy"):
        yield "OpenShift", url, settings.get("noProxy", "")
    for workload in survey.workloads:
        if workload["metadata"]["namespace"] != "kube-system":
            continue
        for container in workload["spec"]["template"]["spec"]["containers"]:
            variables = {each["name"].upper(): each.get("value", "") for each in container.get("env") or ()}
            # Kubernetes replaces $(NAME) with a variable that cannot be seen here.
            if (url := variables.get("HTTPS_PROXY")) and "$(" not in _LOGIN.sub("", url):
                yield f"kube-system/{workload['metadata']['name']}", url, variables.get("NO_PROXY", "")


def ca_bundle(survey: Survey) -> Iterator[Finding]:
    """Whether the bundle can be used, and whether the cluster has one that the operator lacks."""
    has_bundle = survey.chart.get("caBundle.pem") or survey.chart.get("caBundle.configMapName")
    trusted = survey.cluster_proxy.get("spec", {}).get("trustedCA", {}).get("name")
    if survey.bundle_problem:
        yield Finding("ca", Level.PROBLEM, survey.bundle_problem, "correct the chart value caBundle")
    elif trusted and not has_bundle:
        yield Finding(
            "ca",
            Level.WARNING,
            f"OpenShift trusts the CAs in openshift-config/{trusted}, but the operator does not",
            f"create a ConfigMap in {survey.root} with the label config.openshift.io/inject-trusted-cabundle=true, and "
            "name it in caBundle.configMapName",
        )
    elif not any(probe.reach is Reach.UNTRUSTED for probe in survey.registries):
        yield Finding("ca", Level.OK, f"the operator trusts public CAs{' and caBundle' if has_bundle else ''}")
