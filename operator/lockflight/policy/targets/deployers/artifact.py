"""Packs the rendered objects of one component into the OCI artifact that Argo CD or Flux (the "tool") applies.

It also says which objects a tool cannot deploy. The same objects always give the same bytes, so a rollback can build
the artifact again. Its digest is not in the plan digest, because it differs between an installation and an upgrade.
"""

import json
import struct
import tarfile
import zlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType, Tool
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.schema import annotation
from lockflight.policy.common.digests import content_digest
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.cluster_scoped import ClusterKinds, cluster_scoped
from lockflight.policy.plans.definitions import is_definition
from lockflight.policy.plans.hooks import SKIP, argo_phases, is_hook, title_of, with_helm_hooks
from lockflight.policy.plans.model import (
    ARTIFACT_LABEL,
    DEPLOYER_LABEL,
    DEPLOYER_NAMESPACE_LABEL,
    PLACEMENT_LABELS,
    short_digest,
)
from lockflight.policy.plans.values.file import write_values_file
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.deployers.central import stamped
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.outside import applied_by_lockflight, applied_by_tool, outside_of_artifact
from lockflight.policy.targets.drift.field_managers import APPLIED_BY_ANNOTATION
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.policy.targets.drift.ownership import has_keep_policy

MANIFEST_TYPE: Final = "application/vnd.oci.image.manifest.v1+json"
TOOL_LABELS: Final = (DEPLOYER_LABEL, DEPLOYER_NAMESPACE_LABEL, ARTIFACT_LABEL, *PLACEMENT_LABELS)
FILE: Final = "manifests.yaml"
_CONFIG_TYPE: Final = "application/vnd.oci.image.config.v1+json"
_LAYER_TYPE: Final = "application/vnd.oci.image.layer.v1.tar+gzip"
_GZIP_HEADER: Final = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
_MAX_BLOCK: Final = 65_535
_SYNC_OPTIONS: Final = "argocd.argoproj.io/sync-options"
_MAX_NAMED: Final = 3
_NEEDS_ENGINE: Final = (
    "only the Helm engine can keep that out of the artifact, so the platform team sets settings.helmEngine: engine in "
    "the operator's chart"
)


@dataclass(frozen=True, slots=True)
class Artifact:
    """An OCI manifest with its blobs."""

    manifest: bytes
    config: bytes
    layer: bytes
    stamp: str = ""
    """What its objects are marked with for a central Argo CD; empty for other tools."""

    @property
    def digest(self) -> str:
        """The digest that Lockflight tells the tool to apply."""
        return content_digest(self.manifest)


def tool_labels(tool: Tool, digest: str) -> dict[str, str]:
    """The labels of a revision that a tool applies."""
    values = (tool.type.value, tool.namespace, short_digest(digest), *tool.without_repository.placement)
    return {label: value for label, value in zip(TOOL_LABELS, values, strict=True) if value}


def build_artifact(site: Site, objects: Sequence[Manifest], kinds: ClusterKinds) -> Artifact:
    """Pack the objects that the tool applies. They give the same bytes in any order and on any machine."""
    objects = applied_by_tool(objects, site.tool.type)
    without_namespace = {id(obj) for _, obj in cluster_scoped(objects, kinds)}
    prepared = {
        (*identity_of(obj), str(obj["metadata"].get("namespace"))): obj
        for obj in (_for_tool(site, o, namespaced=id(o) not in without_namespace) for o in objects)
    }
    ordered = [prepared[key] for key in sorted(prepared)]
    stamp = short_digest(content_digest(_json({"objects": ordered}))) if site.tool.is_central else ""
    archive = _tar(FILE, write_documents(stamped(obj, stamp) for obj in ordered))
    layer = _gzip(archive)
    config = _json({"architecture": "", "os": "", "rootfs": {"type": "layers", "diff_ids": [content_digest(archive)]}})
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": _descriptor(_CONFIG_TYPE, config),
        "layers": [_descriptor(_LAYER_TYPE, layer)],
    }
    return Artifact(_json(manifest), config, layer, stamp)


def write_documents(objects: Iterable[Manifest]) -> bytes:
    """The objects as YAML that every parser reads in the same way: all strings are quoted."""
    return b"".join(b"---\n" + write_values_file(json.loads(json.dumps(obj, sort_keys=True))) for obj in objects)


def is_kept(obj: Manifest) -> bool:
    """Whether the object stays when a release no longer has it. With a definition, all of its objects would go."""
    return has_keep_policy(obj) or is_definition(obj)


def unsupported_values(environment: str, spec: EnvironmentSpec, application: str | None) -> str:
    """Why a tool cannot deploy with the environment's values if there is no Helm engine; empty if it can."""
    names = spec.secrets(application)
    return f"values from Secret {join_names(names, _MAX_NAMED)} in {environment}: {_NEEDS_ENGINE}" if names else ""


def unsupported_objects(objects: Iterable[Manifest], deployer: DeployerType, *, has_engine: bool = True) -> str:
    """Why a tool cannot deploy these objects, and what to use instead; empty if it can."""
    objects = with_helm_hooks(objects)
    if unknown := [obj for obj in objects if not is_hook(obj) and set(argo_phases(obj)) - {SKIP}]:
        return (
            f"{_some(unknown)}: Helm has no event for the hook {','.join(argo_phases(unknown[0]))}, so add "
            "the annotation helm.sh/hook, such as pre-rollback, or use a notification instead"
        )
    outside = () if has_engine else outside_of_artifact(objects, deployer)
    return f"{_some(outside)}: {_NEEDS_ENGINE}" if outside else ""


def unsupported_services(components: Sequence[Sequence[Manifest]], deployer: DeployerType) -> str:
    """Say why a tool cannot deploy a blue-green Rollout whose active Service is in another component."""
    in_artifacts = {id(obj) for objects in components for obj in applied_by_tool(objects, deployer)}
    outside = applied_by_lockflight([obj for objects in components for obj in objects], deployer)
    services = [obj for obj in outside if obj.get("kind") == "Service" and id(obj) in in_artifacts]
    if not services:
        return ""
    return (
        f"{_some(services)}: it would reset the selector, and the blue-green Rollout would skip its pause and "
        "analysis, so move the Service into the component of the Rollout"
    )


def _some(objects: Iterable[Manifest]) -> str:
    return join_names(map(title_of, objects), _MAX_NAMED)


def _for_tool(site: Site, obj: Manifest, *, namespaced: bool) -> Manifest:
    """The object as Helm would apply it, so that another deployer can take it over, and with options for the tool."""
    metadata = dict(as_helm_applies(obj, site.helm_release, site.namespace)["metadata"])
    added = {APPLIED_BY_ANNOTATION: site.tool.type.value}
    if site.tool.type is DeployerType.ARGO_CD:
        own = [option.strip() for option in annotation(obj, _SYNC_OPTIONS).split(",")]
        options = [*own, "ServerSideApply=true", *(["Prune=false", "Delete=false"] if is_kept(obj) else [])]
        added[_SYNC_OPTIONS] = ",".join(dict.fromkeys(filter(None, options)))
    elif is_kept(obj):
        added["kustomize.toolkit.fluxcd.io/prune"] = "disabled"
    metadata["annotations"] = {**metadata["annotations"], **added}
    namespace = metadata.pop("namespace", None) or namespace_in(site.namespace)
    return {**obj, "metadata": {**metadata, "namespace": namespace} if namespaced else metadata}


def _tar(name: str, content: bytes) -> bytes:
    member = tarfile.TarInfo(name)
    member.size = len(content)
    padding = -len(content) % tarfile.BLOCKSIZE + 2 * tarfile.BLOCKSIZE
    return member.tobuf(tarfile.USTAR_FORMAT) + content + bytes(padding)


def _gzip(data: bytes) -> bytes:
    """Return gzip without compression, because compressed output depends on the version of zlib."""
    parts = [_GZIP_HEADER]
    for start in range(0, len(data), _MAX_BLOCK):
        block = data[start : start + _MAX_BLOCK]
        parts += [struct.pack("<?HH", start + _MAX_BLOCK >= len(data), len(block), len(block) ^ 0xFFFF), block]
    return b"".join([*parts, struct.pack("<II", zlib.crc32(data), len(data))])


def _descriptor(media_type: str, content: bytes) -> dict[str, Any]:
    return {"mediaType": media_type, "digest": content_digest(content), "size": len(content)}


def _json(value: Manifest) -> bytes:
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()
