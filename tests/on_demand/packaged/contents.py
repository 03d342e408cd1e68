"""What plain Helm renders from a chart, with which the journey compares what Lockflight does."""

import base64
import re
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import yaml

from lockflight.devcluster.state import default_tools
from lockflight.policy.plans.images import ImageName, images_of, parse_image
from tests.on_demand.packaged.chart import ENVIRONMENTS, PackagedChart, StepError, output_of

Object = Mapping[str, Any]
SecretKey = tuple[str, str]
"""The name of a Secret, and a key in it."""
Secrets = Mapping[SecretKey, bytes]


@dataclass(frozen=True)
class Contents:
    chart: PackagedChart
    images: frozenset[ImageName]
    names: frozenset[tuple[str, ...]]
    """What only one chart in a cluster can have: the namespaces of its stack, and its objects."""
    hooks: Sequence[Object]
    """Those of an installation in production, without tests."""
    secrets: Sequence[Object]
    """Those of an installation in production that are no hooks."""

    @classmethod
    def render(cls, chart: PackagedChart) -> Contents:
        """Raises StepError if plain Helm cannot install the chart."""
        placements = {environment: chart.placement(environment) for environment in ENVIRONMENTS}
        installed = _render(chart, "production")
        objects = [*installed, *(_render(chart, "integration") if chart.environments else ())]
        for environment in ENVIRONMENTS if chart.environments else ("production",):
            with suppress(StepError):
                objects += _render(chart, environment, "--is-upgrade")
        namespaces = (chart.stack, *(placement.namespace for placement in placements.values()))
        names = {(obj["kind"], obj["metadata"].get("namespace") or "", name_of(obj)) for obj in objects}
        return cls(
            chart,
            frozenset(filter(None, (parse_image(image) for obj in objects for image in images_of(obj)))),
            frozenset({*names, *(("Namespace", "", namespace) for namespace in namespaces)}),
            [obj for obj in installed if any(not event.startswith("test") for event in hook_events(obj))],
            [obj for obj in installed if obj["kind"] == "Secret" and not hook_events(obj)],
        )

    @property
    def secret_values(self) -> Secrets:
        """The data of its Secrets in the production namespace."""
        namespace = self.chart.placement("production").namespace
        return secret_values(
            obj for obj in self.secrets if (obj["metadata"].get("namespace") or namespace) == namespace
        )

    def generated(self, values: Iterable[tuple[SecretKey, bytes]]) -> list[tuple[SecretKey, bytes]]:
        """Those values that are not written in the chart, which anybody can read."""
        rendered = self.secret_values
        return [(key, value) for key, value in values if rendered.get(key) != value]

    def __str__(self) -> str:
        counts = ((len(self.hooks), "hook"), (len(self.secrets), "Secret"))
        return ", ".join(f"{count} {noun}{'' if count == 1 else 's'}" for count, noun in counts)


class _Loader(yaml.CBaseLoader):
    """Reads null, and every other scalar as text."""


_Loader.add_implicit_resolver("null", re.compile("^(null|~|)$"), ["n", "~", ""])
_Loader.add_constructor("null", lambda _loader, _node: None)


def objects_in(text: str) -> list[Object]:
    """The objects in YAML documents, also those in a List."""
    documents = [document for document in yaml.load_all(text, _Loader) if document]
    return [obj for document in documents for obj in document.get("items", [document]) or ()]


def name_of(obj: Object) -> str:
    return str(obj["metadata"].get("name") or obj["metadata"]["generateName"])


def annotation(obj: Object, name: str) -> str:
    return str((obj["metadata"].get("annotations") or {}).get(name) or "")


def hook_events(obj: Object) -> list[str]:
    return annotation(obj, "helm.sh/hook").lower().replace(",", " ").split()


def secret_values(objects: Iterable[Object]) -> Secrets:
    """The data of the Secrets among the objects, without Helm's own records."""
    found = {}
    for obj in objects:
        if obj["kind"] == "Secret" and obj.get("type") != "helm.sh/release.v1":
            for field, decode in (("data", base64.b64decode), ("stringData", str.encode)):
                found |= {(name_of(obj), key): decode(text or "") for key, text in (obj.get(field) or {}).items()}
    return found


def secret_names(keys: Iterable[SecretKey]) -> str:
    return ", ".join(f"Secret {name} key {key}" for name, key in sorted(keys))


def _render(chart: PackagedChart, environment: str, *options: str) -> list[Object]:
    command = [
        default_tools() / "helm",
        "template",
        chart.helm_release,
        chart.archive,
        *chart.helm_options(environment),
    ]
    try:
        return objects_in(output_of(subprocess.run([*command, *options], capture_output=True, text=True, check=False)))
    except StepError as error:
        raise StepError(f"plain Helm cannot render it either: {error}") from error
