"""Compares the CustomResourceDefinitions in a chart's folder ``crds`` with those in the cluster.

Helm's record does not have them, so the live objects tell what runs. Each has the digest of its manifest in a label.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from lockflight.api.common import GROUP, Manifest
from lockflight.policy.plans.footprint import rendered_objects
from lockflight.policy.plans.model import Footprint, Plan, Ref, RenderedObject
from lockflight.policy.releases.versions import version_order

KIND: Final = "CustomResourceDefinition"
DIGEST_LABEL: Final = f"{GROUP}/manifest-digest"
_API_VERSION: Final = "apiextensions.k8s.io/v1"


def is_definition(obj: Manifest) -> bool:
    return obj.get("kind") == KIND


def definition_ref(name: str) -> Ref:
    return Ref(_API_VERSION, KIND, name)


def with_digest_label(definition: Manifest) -> Manifest:
    """The definition as it is applied."""
    digest = next(iter(rendered_objects([definition]).values())).digest
    metadata = definition["metadata"]
    return {**definition, "metadata": {**metadata, "labels": {**(metadata.get("labels") or {}), DIGEST_LABEL: digest}}}


def goes_back(running: str, version: str) -> bool:
    """Whether a change is for a rollback, which is the only way to a lower version. ``running`` may be empty."""
    return bool(running) and version_order(version) < version_order(running)


def unrecorded_definitions(running: Sequence[Footprint], plan: Plan) -> tuple[Ref, ...]:
    """The planned definitions that Helm's record of their release lacks."""
    return tuple(dict.fromkeys(ref for before in running for ref in _unrecorded(before, plan)))


def with_live_definitions(
    running: Sequence[Footprint], plan: Plan, labels: Mapping[Ref, Mapping[str, str]], *, kept: bool
) -> tuple[Footprint, ...]:
    """Return the running footprints, with the definitions added that exist in the cluster and have these ``labels``.

    Of one that differs from the plan, only the digest is known. With ``kept``, as for a rollback, which changes no
    definitions, all count as equal to the plan.
    """

    def found(planned: RenderedObject, digest: str) -> RenderedObject:
        return planned if kept or digest == planned.digest else RenderedObject(KIND, planned.name, digest)

    def completed(before: Footprint) -> Footprint:
        live = {
            f"{KIND}/{ref.name}": found(planned, labels[ref].get(DIGEST_LABEL, ""))
            for ref, planned in _unrecorded(before, plan).items()
            if ref in labels
        }
        return replace(before, objects={**before.objects, **live}) if live else before

    return tuple(map(completed, running))


def _unrecorded(before: Footprint, plan: Plan) -> Mapping[Ref, RenderedObject]:
    return {
        definition_ref(obj.name): obj
        for part in plan.parts
        if part.name == before.name
        for identity, obj in (part.upgrade or part).objects.items()
        if obj.kind == KIND and identity not in before.objects
    }


def as_manifest(live: Manifest, planned: Manifest) -> Manifest:
    """A live definition in the form of the ``planned`` one, without what the API server has added."""
    spec, wanted = dict(live.get("spec") or {}), planned.get("spec") or {}
    if spec.get("conversion") == {"strategy": "None"} and not wanted.get("conversion"):
        del spec["conversion"]
    if wanted.get("preserveUnknownFields") is False:
        spec.setdefault("preserveUnknownFields", False)
    named = wanted.get("names") or {}
    defaults = {"listKind", "singular"} - named.keys()
    spec["names"] = {key: value for key, value in (spec.get("names") or {}).items() if key not in defaults}
    metadata = dict(planned["metadata"])
    for field in ("labels", "annotations"):
        present = live["metadata"].get(field) or {}
        if metadata.get(field):
            metadata[field] = {key: present[key] for key in metadata[field] if key in present}
    return {**planned, "metadata": metadata, "spec": spec}
