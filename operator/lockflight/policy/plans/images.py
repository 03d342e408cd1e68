"""Container images: the parts of their names, where rendered objects use them, and their replacement by digests."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from lockflight.api.schema import at
from lockflight.policy.plans.cluster_scoped import group_of

if TYPE_CHECKING:
    # Helm's post-renderer starts faster without the models.
    from lockflight.api.release import Release

CONTAINER_LISTS: Final = ("containers", "initContainers", "ephemeralContainers")
"""The fields with containers, in pod templates anywhere in an object."""
_PROMETHEUS: Final = "monitoring.coreos.com"
CUSTOM_RESOURCES: Final[Mapping[str, tuple[str, ...]]] = {
    f"{_PROMETHEUS}/Alertmanager": ("spec.image",),
    f"{_PROMETHEUS}/Prometheus": ("spec.image", "spec.thanos.image"),
    f"{_PROMETHEUS}/PrometheusAgent": ("spec.image",),
    f"{_PROMETHEUS}/ThanosRuler": ("spec.image",),
    "opentelemetry.io/OpenTelemetryCollector": ("spec.image",),
    "postgresql.cnpg.io/Cluster": ("spec.imageName",),
    "rabbitmq.com/RabbitmqCluster": ("spec.image",),
}
"""By API group and kind: the fields from which a controller takes the image of its pods.

A field called ``image`` can also be the image of a virtual machine or a picture, so only known ones are replaced by
digests. See ``other_images`` for the rest.
"""
FROM_SECRET: Final = "an image from a Secret"  # noqa: S105
"""Stands for the text of such an image, which nobody may read, and so cannot be compared."""
_LONGEST_IMAGE: Final = 512
_IMAGE_KEY: Final = re.compile(r"(?:^i|I)mage(?:Name)?$")


@dataclass(frozen=True, slots=True)
class PlannedImages:
    """The images of a plan."""

    references: Mapping[str, str] = field(default_factory=dict)
    """The deployed image by the image in the chart."""
    unresolved: Mapping[str, str] = field(default_factory=dict)
    """Images that are deployed by their tag, and why."""
    ask_again_at: datetime | None = None
    """When to ask for the digests of ``unresolved`` again."""

    def apply_to(self, release: Release, now: datetime) -> bool:
        """Whether a plan with these images is still the plan of ``release``."""
        frozen = {row.name: row.reference for row in release.status.images}
        resolved = all(frozen.get(image, new) == new for image, new in self.references.items())
        is_current = self.ask_again_at is None or now < self.ask_again_at
        return resolved and is_current and not (self.unresolved.keys() & frozen.keys())


FieldPath = tuple[str | int, ...]
"""The keys and indexes that lead to an image."""


def image_fields(obj: Mapping[str, Any]) -> Iterator[tuple[FieldPath, str]]:
    """Yield the fields of an object that contain images, with the image: in pod templates, image volumes, and known
    custom resources.
    """
    for path in CUSTOM_RESOURCES.get(f"{group_of(obj)}/{obj.get('kind')}", ()):
        keys = tuple(path.split("."))
        if isinstance(value := at(obj, *keys), str) and value:
            yield keys, value
    yield from _in_pods(obj, ())


def images_of(obj: Mapping[str, Any]) -> Iterator[str]:
    """All images in an object."""
    return (image for _, image in image_fields(obj))


def _other_image_fields(obj: Mapping[str, Any]) -> Iterator[str]:
    """The text of all other fields of a custom resource that are named like an image, such as ``dockerImage``."""
    group = group_of(obj)
    if "." in group and not group.endswith(".k8s.io"):
        known = {path for path, _ in image_fields(obj)}
        content = {key: value for key, value in obj.items() if key not in ("metadata", "status")}
        yield from (text for path, text in _named_like_images(content, ()) if path not in known)


def other_images(
    objects: Iterable[Mapping[str, Any]], is_secret: Callable[[str], object] = lambda _: False
) -> tuple[str, ...]:
    """What unknown controllers probably run: fields named like an image, with a registry, a tag, or a digest.

    They are never rewritten, so only their text can be compared with what has passed upstream.
    """

    def is_image(text: str) -> bool:
        name = parse_image(text)
        if name is None or len(text) > _LONGEST_IMAGE:
            return False
        return text.startswith(f"{name.registry}/") or bool(tag_of(text) or digest_of(text))

    texts = (FROM_SECRET if is_secret(text) else text for obj in objects for text in _other_image_fields(obj))
    return tuple(sorted({text for text in texts if text == FROM_SECRET or is_image(text)}))


def _named_like_images(value: Any, field_path: FieldPath) -> Iterator[tuple[FieldPath, str]]:
    members = value.items() if isinstance(value, Mapping) else enumerate(value) if isinstance(value, list) else ()
    for key, member in members:
        if _IMAGE_KEY.search(str(key)) and (text := _as_one_name(member)):
            yield (*field_path, key), text
        else:
            yield from _named_like_images(member, (*field_path, key))


def _as_one_name(value: Any) -> str:
    """A text as it is, or the name that the usual parts of an image make up; empty for anything else."""
    if not isinstance(value, Mapping) or not isinstance(value.get("repository"), str):
        return value if isinstance(value, str) else ""
    parts = (("registry", "{}/"), ("repository", "{}"), ("tag", ":{}"), ("digest", "@{}"))
    return "".join(form.format(value[key]) for key, form in parts if value.get(key))


def with_images(objects: Sequence[Mapping[str, Any]], references: Mapping[str, str]) -> tuple[Mapping[str, Any], ...]:
    """Copies of the objects with their images replaced by ``references``."""
    return tuple(_with_images(obj, references) for obj in objects) if references else tuple(objects)


def _with_images(obj: Mapping[str, Any], references: Mapping[str, str]) -> Mapping[str, Any]:
    changed = obj
    for field_path, image in list(image_fields(obj)):
        reference = references.get(image, image)
        if reference != image:
            changed = _with_field(changed, field_path, reference)
    return changed


def _with_field(value: Any, field_path: FieldPath, new: str) -> Any:
    """A copy with one field replaced, which shares everything else with the original."""
    if not field_path:
        return new
    key, *remaining = field_path
    copy: Any = list(value) if isinstance(value, list) else dict(value)
    copy[key] = _with_field(value[key], tuple(remaining), new)
    return copy


def _in_pods(value: Any, field_path: FieldPath) -> Iterator[tuple[FieldPath, str]]:
    if isinstance(value, Mapping):
        for key, member in value.items():
            if key in CONTAINER_LISTS and isinstance(member, list):
                yield from _images_in_items(member, (*field_path, key), ("image",))
            elif key == "volumes" and isinstance(member, list):
                yield from _images_in_items(member, (*field_path, key), ("image", "reference"))
            yield from _in_pods(member, (*field_path, key))
    elif isinstance(value, list):
        for index, member in enumerate(value):
            yield from _in_pods(member, (*field_path, index))


def _images_in_items(items: list[Any], field_path: FieldPath, path: tuple[str, ...]) -> Iterator[tuple[FieldPath, str]]:
    for index, item in enumerate(items):
        value = at(item, *path)
        if isinstance(value, str) and value:
            yield (*field_path, index, *path), value


BY_DIGEST: Final = re.compile(r"@sha256:[0-9a-f]{64}$")
"""The end of a name that identifies exactly one image."""
DOCKER_HUB: Final = "docker.io"
"""The registry of names without one, such as ``nginx:1.27``."""

_REPOSITORY: Final = re.compile(r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*")
_REGISTRY: Final = re.compile(r"(?:[A-Za-z0-9.-]+|\[[0-9a-fA-F:]+\])(?::[0-9]{1,5})?")
_TAG: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}")


@dataclass(frozen=True, slots=True)
class ImageName:
    """An image name as parsed by the container runtime, with its defaults."""

    registry: str
    repository: str
    tag: str

    def __str__(self) -> str:
        return f"{self.registry}/{self.repository}:{self.tag}"


def parse_image(image: str) -> ImageName | None:
    """The parts of a name without its digest; None if no container runtime would accept it."""
    name = image.partition("@")[0]
    first, slash, remaining = name.partition("/")
    # As the container runtime does it: a registry has a dot or a port, or is localhost.
    has_registry = bool(slash) and ("." in first or ":" in first or first == "localhost")
    registry, path = (first, remaining) if has_registry else (DOCKER_HUB, name)
    if registry == f"index.{DOCKER_HUB}":
        registry = DOCKER_HUB
    repository, colon, tag = path.partition(":")
    if registry == DOCKER_HUB and "/" not in repository:
        repository = f"library/{repository}"
    if not colon:
        tag = "latest"
    if not (_REGISTRY.fullmatch(registry) and _REPOSITORY.fullmatch(repository) and _TAG.fullmatch(tag)):
        return None
    return ImageName(registry, repository, tag)


def is_in_registries(image: str, registries: Iterable[str]) -> bool:
    """Whether the image is in one of ``registries``: hosts, each with an optional path below which the image is."""
    name = parse_image(image)
    if name is None:
        return False
    place = f"{name.registry.lower().removesuffix(':443')}/{name.repository}/"
    return any(place.startswith(f"{each.lower().replace(':443/', '/').removesuffix(':443')}/") for each in registries)


def digest_of(image: str) -> str:
    """The digest in the name; empty if it has none."""
    return image.rpartition("@")[2] if BY_DIGEST.search(image) else ""


def is_copy_of(image: str, original: str, registries: Iterable[str]) -> bool:
    """Whether ``image`` has the digest of ``original``, and is in one of ``registries``. A tag proves nothing."""
    return digest_of(image) == digest_of(original) != "" and is_in_registries(image, registries)


def with_planned_names(
    live: Mapping[str, Any], planned: Sequence[Mapping[str, Any]], registries: Sequence[str], others: Sequence[str] = ()
) -> Mapping[str, Any]:
    """A live object or pod in which copies in ``registries`` are named as their containers are ``planned``, or as in
    ``others``. So a copy is no difference.
    """
    if not registries:
        return live
    own_name, changed = str((live.get("metadata") or {}).get("name")), live
    names = [(str((obj.get("metadata") or {}).get("name")), obj) for obj in planned]
    # A pod is named after its workload, and several workloads may have the same digest under different tags.
    names.sort(key=lambda each: (own_name.startswith(each[0]), len(each[0])), reverse=True)
    for field_path, image in image_fields(live):
        container = _container_name(live, field_path)
        same = (new for _, obj in names for path, new in image_fields(obj) if _container_name(obj, path) == container)
        original = next((each for each in chain(same, others) if is_copy_of(image, each, registries)), image)
        changed = _with_field(changed, field_path, original)
    return changed


def _container_name(obj: Mapping[str, Any], field_path: FieldPath) -> object:
    """The name of the container or volume that has this field; None in a custom resource."""
    value: Any = obj
    name = None
    for key in field_path:
        value = value[key]
        name = value.get("name") if isinstance(key, int) and isinstance(value, Mapping) else name
    return name


def without_tag(image: str) -> str:
    """The name without its tag, but with its digest if it has one."""
    name, separator, digest = image.partition("@")
    path, slash, last_part = name.rpartition("/")
    return f"{path}{slash}{last_part.partition(':')[0]}{separator}{digest}"


def repository_of(image: str) -> str:
    """The name without its tag and digest."""
    return without_tag(image.partition("@")[0])


def tag_of(image: str) -> str:
    """The tag; empty if the name has none."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[2]
