"""Predicts for ``adopt`` whether the operator would refuse a service that Helm deployed, and drafts its components."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

from lockflight.api.common import Manifest, Tier
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.release import DEFAULT_COMPONENT
from lockflight.api.schema import at
from lockflight.builders.adoption.build import Builder
from lockflight.builders.adoption.comparison import Comparison, drafted_values
from lockflight.builders.adoption.draft import images_by_tag, restart_warning
from lockflight.builders.adoption.helm_record import HelmRecord
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.builders.local_chart import LocalChart
from lockflight.cli.targets.adoption.documents import checked_spec, component_name, highest_version
from lockflight.cli.targets.adoption.reader import Reader
from lockflight.cli.targets.adoption.services import Service
from lockflight.cli.targets.adoption.stack import Stack
from lockflight.insight.plans.needs.environments import ChartInEnvironment, chart_needs
from lockflight.insight.plans.needs.rules import missing_rules
from lockflight.operations.common.errors import CliError
from lockflight.policy.common.pointers import IgnoredFields, to_pointer
from lockflight.policy.plans.images import images_of, with_planned_names
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.rules.tightening import accepted_additions, drift_ignored_fields, image_registries
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.facts import has_pods, is_temporary, ref_of
from lockflight.policy.targets.drift.ignored import ABSENT
from lockflight.policy.targets.drift.manifest_comparison import (
    Difference,
    all_differences,
    compare_with_manifests,
    describe_differences,
    missing_object,
    possible_drift,
    runtime_differences,
)

UNKNOWN_SOURCE: Final = "oci://registry.example/charts"
_WHOLE_PORT: Final = re.compile(r"/ports/\d+$")


def chart_in(source: str | None, name: str, version: str) -> dict[str, str]:
    """``chart`` of a component, in a registry or a chart repository."""
    source = source or UNKNOWN_SOURCE
    is_registry = source.startswith("oci://")
    place = {"oci": f"{source.rstrip('/')}/{name}"} if is_registry else {"repository": source, "name": name}
    return {**place, "version": version}


def spec_of(service: Service) -> dict[str, Any]:
    """Return the spec of the service's Release."""
    adopts = {"adopts": service.environment} if service.environment else {}
    return {"application": service.application, "version": service.version, **adopts, "components": service.components}


@dataclass(frozen=True, slots=True)
class Examiner:
    """Examines services, without writing anything to the cluster."""

    stack: Stack
    builder: Builder
    sources: Sequence[str]
    secrecy: Secrecy
    version: str | None
    allows_add_ons: bool
    _charts: dict[tuple[str, str, str], tuple[Path, Mapping[str, str]] | str] = field(default_factory=dict)

    def examine(self, service: Service, reader: Reader, *, has_one_component: bool) -> None:
        """Fill in a service of plain Helm. Raises click.ClickException for a refusal that ends the examination."""
        place, records = service.place, service.records
        service.version = self.version or _version_of(records)
        rules = self.stack.rules(service.environment, place.environment.tier if place.environment else Tier.PRODUCTION)
        _compare_with_live(service, reader, rules)
        self._find_needs(service, rules)
        for record in records:
            chart, values, notes = self._chart(record, place.namespace, reader)
            name = component_name(service.application, place.without_suffix(record.name))
            component = {
                "name": DEFAULT_COMPONENT if has_one_component else name,
                "releaseName": record.name,
                "chart": chart,
            }
            service.components.append({**component, "values": values} if values else component)
            service.notes += notes
        checked_spec(spec_of(service))
        if tagged := images_by_tag([obj for record in records for obj in record.objects], ()):
            service.notes.append(restart_warning(tagged))

    def _find_needs(self, service: Service, rules: EnvironmentSpec) -> None:
        place, granted = service.place, self.stack.deployer_rules
        objects = [obj for record in service.records for obj in (*record.objects, *record.hooks)]
        missing = missing_rules(objects, granted, place.namespace)
        service.refusals += missing.remarks
        installation = ChartInEnvironment("", rules.tier, frozenset({place.cluster}), place.namespace, objects)
        service.needs = chart_needs([installation], granted, alone=False).environments.get("", {})
        if missing.rules:
            resources = dict.fromkeys(name for rule in missing.rules for name in rule["resources"])
            service.notes.append(f"the deployer needs rights for {join_names(resources, 5)}, which adopt adds")
        if "guardWriters" in service.needs:
            service.notes.append("its own service accounts write here, so adopt names them as writers to the guard")
        entries = (self.stack.values.get("needs") or {}).values()
        given = [at(each, "environments", service.environment) for each in entries]
        allowed = {name for each in (rules.dump().get("target"), *given) for name in _beyond_the_namespace(each or {})}
        lacking = [name for name in _beyond_the_namespace(service.needs) if name not in allowed]
        if lacking and not self.allows_add_ons:
            service.refusals.append(
                f"the environment does not allow {join_names(lacking, 5)}: turn that off in the chart's values, or add "
                "--allow-add-ons, which changes the environment's rules"
            )

    def _chart(self, record: HelmRecord, namespace: str, reader: Reader) -> tuple[dict[str, str], Manifest, list[str]]:
        """Return the first chart among the sources that renders Helm's record, its values, and notes.

        Raises CliError.
        """
        name, version = record.chart["name"], record.chart["version"]
        if not self.sources:
            return chart_in(None, name, version), *drafted_values(record, self.secrecy)
        failures, refusal = [], None
        for source in self.sources:
            if isinstance(pulled := self._pull(source, name, version), str):
                failures.append(pulled)
                continue
            local = LocalChart(self.builder.helm, str(pulled[0]), reader.template_options)
            try:
                return dict(pulled[1]), *drafted_values(record, self.secrecy, Comparison(local, record, namespace))
            except CliError as error:
                refusal = error
        msg = f"chart {name} {version} was not found ({'; '.join(failures)}): push it, or add --charts or --repo"
        raise refusal or CliError(msg)

    def _pull(self, source: str, name: str, version: str) -> tuple[Path, Mapping[str, str]] | str:
        """The archive and the chart with its digest, or Helm's message."""
        if (key := (source, name, version)) not in self._charts:
            try:
                self._charts[key] = self.builder.pull(chart_in(*key))
            except CliError as error:
                self._charts[key] = error.message
        return self._charts[key]


def _version_of(records: Sequence[HelmRecord]) -> str:
    """Guess the version. An appVersion counts only if an image has it, as many charts keep that of ``helm create``."""
    images = " ".join(image for record in records for obj in record.objects for image in images_of(obj))
    stated = (str(record.chart.get("appVersion")).removeprefix("v") for record in records)
    tags, charts = [at(each.values, "image", "tag") for each in records], [each.chart["version"] for each in records]
    return highest_version(tags, (version for version in stated if version in images), charts) or "0.0.0"


def _beyond_the_namespace(needs: Manifest) -> Iterator[str]:
    """What ``needs``, or the target of an Environment, allows that is part of the environment's rules."""
    for key in ("clusterResources", "wildcardRoles"):
        yield from needs.get(key) or ()
    for further in needs.get("furtherNamespaces") or ():
        yield from (f"{resource} in {further['name']}" for resource in further["resources"])
    for entry in needs.get("access") or ():
        yield from (f"access for {subject['name']}" for subject in entry["subjects"])


def _compare_with_live(service: Service, reader: Reader, rules: EnvironmentSpec) -> None:
    """Compare Helm's record with the live objects. Some differences only the operator can judge, so become notes."""
    ignored, additions = IgnoredFields(drift_ignored_fields(rules)), accepted_additions(rules, WORKLOAD_IDENTITY)
    namespace, sidecars = (
        service.place.namespace,
        rules.entry.images.local if rules.entry and rules.entry.images else (),
    )
    recorded = {
        ref_of(obj, namespace): obj for each in service.records for obj in each.objects if not is_temporary(obj)
    }
    renamed = partial(
        with_planned_names, planned=[*recorded.values()], registries=image_registries(rules), others=sidecars
    )
    live = {ref: renamed(found) for ref, obj in recorded.items() if (found := reader.live(obj, namespace))}
    edits, unsure = (
        [missing_object(obj, namespace) for ref, obj in recorded.items() if ref not in live],
        list[Difference](),
    )
    for obj, found in ((recorded[ref], found) for ref, found in live.items()):
        at_runtime = {to_pointer(path) for path, _, _ in runtime_differences(obj, found)}
        # The API server does not store most fields that are false or 0.
        omitted = {to_pointer(path) for path, value, now in all_differences(obj, found) if now is ABSENT and not value}
        for each in possible_drift(obj, found, ignored, additions):
            if each.manager or each.path in at_runtime:
                edits.append(each)
            elif each.path not in omitted:
                unsure.append(each)
    workloads, pods = filter(has_pods, recorded.values()), [*map(renamed, reader.pods(namespace))]
    compared = compare_with_manifests(workloads, live, pods, sidecars, ignored, namespace, additions=additions)
    in_pods = [each for each in compared if each.pod]
    if edits:
        advice = "undo that, or deploy the same with Helm"
        service.refusals.append(f"it was edited outside of Helm ({describe_differences(edits)}): {advice}")
    elif ports := [each for each in unsure if _WHOLE_PORT.search(each.path)]:
        apply = f"kubectl -n {namespace} apply --server-side --force-conflicts --field-manager=helm -f -"
        commands = "; ".join(f"helm -n {namespace} get manifest {each.name} | {apply}" for each in service.records)
        service.refusals.append(
            f"Helm 3 loses a port that has the number of another one ({describe_differences(ports)}). Add it, which "
            f"replaces the pods that lack it: {commands}"
        )
    elif foreign := [each for each in in_pods if not each.additions]:
        advice = "let its rollout end, or allow what is injected (docs/drift.md)"
        service.refusals.append(f"its pods differ from their template ({describe_differences(foreign)}): {advice}")
    elif unsure or in_pods:
        differences = describe_differences([*unsure, *in_pods])
        service.notes.append(f"it will be refused unless the API server or a profile accounts for this: {differences}")
