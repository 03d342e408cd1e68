"""Reads Helm's record of a deployed revision: the values and objects that really run, whatever a HelmRelease says now.

``lockflight adopt`` starts from this record, which is a Secret. Starting from the HelmRelease would mean imitating how
each version of Flux merges values and patches objects.
"""

import base64
import binascii
import gzip
import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from lockflight.api.common import Manifest
from lockflight.api.schema import at, text_at
from lockflight.operations.common.errors import CliError
from lockflight.policy.plans.adoption import rendered_as
from lockflight.policy.plans.hooks import is_hook, name_of
from lockflight.policy.plans.manifests import read_manifest
from lockflight.policy.targets.drift.facts import normalize, pod_specs

Values = Mapping[str, Any]

_ABSENT = sentinel("_ABSENT")


@dataclass(frozen=True, slots=True)
class HelmRecord:
    """One revision."""

    secret: Manifest
    """The Secret that stores it."""
    name: str
    chart: Manifest
    """The content of Chart.yaml."""
    values: Values
    objects: Sequence[Manifest]
    hooks: Sequence[Manifest]
    defaults: Values | None = None
    """Those that were in force, which need not be the chart's own; None if unknown."""
    templates: Mapping[str, str] = field(default_factory=dict)
    """By path, without those of subcharts."""
    description: str = ""

    @property
    def rendered_as(self) -> int:
        """The revision number that the chart saw when these objects were rendered."""
        return rendered_as(int(at(self.secret, "metadata", "labels", "version") or 1), self.description)


def read_record(secret: Manifest) -> HelmRecord:
    """Parse a Secret of Helm, which contains doubly base64-encoded, compressed JSON. Raises CliError."""
    try:
        release = json.loads(gzip.decompress(base64.b64decode(base64.b64decode(secret["data"]["release"]))))
        chart = release["chart"]["metadata"]
        return HelmRecord(
            secret=secret,
            name=str(release["name"]),
            chart={**chart, "name": str(chart["name"]), "version": str(chart["version"])},
            values=release.get("config") or {},
            objects=read_manifest(release.get("manifest") or ""),
            hooks=[obj for hook in release.get("hooks") or () for obj in read_manifest(hook["manifest"])],
            defaults=(release["chart"]["values"] or {}) if "values" in release["chart"] else None,
            templates={
                each["name"]: base64.b64decode(each["data"] or "").decode(errors="replace")
                for each in release["chart"].get("templates") or ()
            },
            description=text_at(release, "info", "description"),
        )
    except (KeyError, TypeError, ValueError, OSError, EOFError, binascii.Error) as error:
        msg = f"Secret {secret['metadata']['name']} is not readable as a Helm release: {error!r}"
        raise CliError(msg) from error


def split_values(running: Values, public: Sequence[Values]) -> tuple[dict[str, Any], dict[str, Any]]:
    """The values that one of the ``public`` layers has, too, and all others. Lists are not split."""
    known: dict[str, Any] = {}
    others: dict[str, Any] = {}
    for key, value in running.items():
        candidates = [layer.get(key, _ABSENT) for layer in public]
        if value in candidates:
            known[key] = value
        elif isinstance(value, Mapping) and value:
            inner_known, inner_others = split_values(value, [each for each in candidates if isinstance(each, Mapping)])
            known |= {key: inner_known} if inner_known else {}
            others |= {key: inner_others} if inner_others else {}
        else:
            others[key] = value
    return known, others


def leaves(values: Values, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Each value that is no map, with a path such as ``auth.password``."""
    for key, value in values.items():
        if isinstance(value, Mapping):
            yield from leaves(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", value


def restarted_workloads(objects: Sequence[Manifest], record: HelmRecord) -> list[str]:
    """Those of ``objects`` whose pod templates are not the recorded ones."""
    running = {(obj["kind"], name_of(obj)): _pod_templates(obj) for obj in record.objects}
    return [
        f"{obj['kind']} {name_of(obj)}"
        for obj in objects
        if not is_hook(obj) and running.get((obj["kind"], name_of(obj))) not in (None, _pod_templates(obj))
    ]


def _pod_templates(obj: Manifest) -> list[Any]:
    """Return the object's pod templates, each with its labels and annotations."""
    return [normalize(at(obj, *map(str, path[:-1])) if len(path) > 1 else spec) for path, spec in pod_specs(obj)]
