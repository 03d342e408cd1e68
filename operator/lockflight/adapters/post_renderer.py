"""Helm's post-renderer for the helm program: puts the images into a chart's manifests that the plan names, and refuses
what is not in the plan.

Helm starts this file as a plugin, with the manifests as standard input. The Helm engine does the same without another
process: it replaces images in ``tools/helm-engine/images.go``, and asks the operator before it applies anything. Both
give the same revision.
"""

import json
import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import astuple
from pathlib import Path
from typing import Any, Final

import yaml

from lockflight.policy.plans.approved_objects import ApprovedObjects, DifferenceFromPlan
from lockflight.policy.plans.images import CUSTOM_RESOURCES, images_of
from lockflight.policy.plans.manifests import ManifestError, expand_lists, read_manifest

PLUGIN: Final = "lockflight-plan"
"""The name under which Helm finds it."""

_REFUSED: Final = ".refused"
_FILE_NAME: Final = "postrenderer.helm.sh/postrender-filename"
_PROPERTIES: Final = re.compile(r"(?:[&!]\S*\s+)+")
_QUOTES: Final = ("'", '"')


def install_plugin(plugins: Path) -> None:
    """Write the plugin into the folder where Helm looks for plugins."""
    folder = plugins / PLUGIN
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    # Helm splits the command at spaces, which Python's path may have, but not its arguments.
    command = {"command": "/usr/bin/env", "args": [sys.executable, "-I", "-m", __name__]}
    description = {
        "apiVersion": "v1",
        "type": "postrenderer/v1",
        "name": PLUGIN,
        "version": "1.0.0",
        "runtime": "subprocess",
        "runtimeConfig": {"platformCommand": [command]},
    }
    (folder / "plugin.yaml").write_text(yaml.safe_dump(description))


def write_plan(
    file: Path,
    images: Mapping[str, str],
    approved: ApprovedObjects | None = None,
    namespace: str = "",
    revision: int = 1,
) -> None:
    """Write what the post-renderers need to know. Only the one of the helm program compares the objects."""
    plan: dict[str, Any] = {"images": dict(images), "customResources": CUSTOM_RESOURCES}
    if approved is not None:
        again = None if approved.planned_again is approved.planned else approved.planned_again
        objects = {
            "planned": approved.planned,
            "again": again,
            "allFields": approved.all_fields,
            "keptSecrets": approved.kept_secrets,
        }
        plan |= {"approved": objects, "namespace": namespace, "revision": revision}
    file.touch(mode=0o600)
    file.write_text(json.dumps(plan))


def refusal(file: Path) -> DifferenceFromPlan | None:
    """Why the post-renderer refused to apply something else than the plan; None if it did not."""
    reason = file.with_suffix(_REFUSED)
    return DifferenceFromPlan(*json.loads(reason.read_text())) if reason.exists() else None


def _find_difference(plan: Mapping[str, Any], manifests: str) -> DifferenceFromPlan | None:
    if "approved" not in plan:
        return None
    planned, again, *others = (plan["approved"][key] for key in ("planned", "again", "allFields", "keptSecrets"))
    approved = ApprovedObjects(planned, planned if again is None else again, *others)
    objects = map(_without_file_name, read_manifest(manifests))
    return approved.find_difference(objects, plan["namespace"], plan["revision"])


def _without_file_name(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """The object without the annotation that Helm adds only for its post-renderer."""
    metadata = obj.get("metadata") or {}
    annotations = {key: value for key, value in (metadata.get("annotations") or {}).items() if key != _FILE_NAME}
    return {**obj, "metadata": {**metadata, "annotations": annotations}}


def with_images(manifests: str, images: Mapping[str, str]) -> str:
    """The manifests with other images, and otherwise unchanged.

    Raises ManifestError if one would still be deployed by its tag.
    """
    changes: dict[int, tuple[int, str]] = {}
    loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    for document in yaml.compose_all(manifests, Loader=loader):
        objects = expand_lists(_plain(document)) if isinstance(document, yaml.MappingNode) else ()
        for image in (image for obj in objects for image in images_of(obj)):
            new = images.get(image, image)
            if new != image and isinstance(image, _Text):
                start, end = image.node.start_mark.index, image.node.end_mark.index
                changes[start] = end, _scalar(manifests[start:end], image.node.style, new)
    for start, (end, new) in sorted(changes.items(), reverse=True):
        manifests = f"{manifests[:start]}{new}{manifests[end:]}"
    for image in (image for obj in read_manifest(manifests) for image in images_of(obj)):
        if images.get(image, image) != image:
            msg = (
                f"image {image} would be deployed by its tag, but the plan has its digest: "
                "write it in the chart without YAML aliases and merge keys"
            )
            raise ManifestError(msg)
    return manifests


class _Text(str):
    """A text with its location in the file."""

    __slots__ = ("node",)
    node: Any


def _plain(node: Any) -> Any:
    """The node as lists, objects, and texts."""
    if isinstance(node, yaml.MappingNode):
        return dict(_members(node))
    if isinstance(node, yaml.SequenceNode):
        return [_plain(item) for item in node.value]
    text = _Text(node.value if node is not None else "")
    text.node = node
    return text


def _members(node: Any) -> Iterator[tuple[str, Any]]:
    """Own and merged members. The last of several equal ones counts."""
    for key, value in node.value:
        if key.tag == "tag:yaml.org,2002:merge":
            for merged in reversed(value.value) if isinstance(value, yaml.SequenceNode) else (value,):
                yield from _members(merged)
        elif isinstance(key, yaml.ScalarNode):
            yield str(key.value), _plain(value)


def _scalar(old: str, style: str | None, new: str) -> str:
    """The new text in the style of the old one, with its anchor. Blocks of text become quoted."""
    before = _PROPERTIES.match(old)
    quote = style if style in _QUOTES else '"' if style else ""
    after = "\n" if old.endswith("\n") else ""
    return f"{before[0] if before else ''}{quote}{new}{quote}{after}"


def main() -> None:
    """Read manifests from standard input and write them to standard output. The argument is the file of the plan."""
    file = Path(sys.argv[1])
    plan = json.loads(file.read_text())
    try:
        manifests = with_images(sys.stdin.buffer.read().decode(), plan["images"])
        difference = _find_difference(plan, manifests)
    except ManifestError as error:
        sys.exit(str(error))
    if difference is not None:
        # Helm does not show what a post-renderer says.
        file.with_suffix(_REFUSED).write_text(json.dumps(astuple(difference)))
        sys.exit(str(difference))
    # Helm takes an empty output for an error.
    sys.stdout.buffer.write(manifests.encode() if manifests.strip() else b"# Nothing\n")


if __name__ == "__main__":
    main()
