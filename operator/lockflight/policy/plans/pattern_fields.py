"""Finds the changed fields that the pattern of a StandardChange does not cover.

A pattern lists the Helm values that may change, such as ``/image``. It covers what those values do to the running
chart, and new versions of those images. It does not cover what a new chart changes by itself.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.policy.plans.comparison import FieldDifference, ObjectChange, changed_objects, parts_to_apply
from lockflight.policy.plans.difference import PlanDifference
from lockflight.policy.plans.images import images_of, other_images, repository_of, tag_of
from lockflight.policy.plans.model import Footprint, Plan
from lockflight.policy.plans.same_text import without_times
from lockflight.policy.releases.versions import is_same_chart_version

_WORD: Final = re.compile(r"[A-Z]?[a-z0-9]+|[A-Z]+(?![a-z])")
_IMAGE_WORDS: Final = frozenset({"image", "images", "tag", "digest", "sha"})
_OF_ALL_IMAGES: Final = _IMAGE_WORDS | {"global", "version"}
_METADATA: Final = re.compile(r"metadata\.(annotations|labels)[.\[]")


@dataclass(frozen=True, slots=True)
class ChartEffects:
    """What new charts change, compared with the running ones if those get the same values."""

    objects: tuple[ObjectChange, ...] = ()
    unknown: tuple[str, ...] = ()
    """For each component for which that is not known: why."""
    resolved_images: frozenset[str] = frozenset()
    """Those of the plan whose digest comes from the registry, and not from a chart or a value."""


def chart_effects(running: Sequence[Footprint], plan: Plan) -> ChartEffects:
    """Return what the plan's new charts change. Each such part of ``running`` must have ``with_new_values``."""
    new, objects, unknown = parts_to_apply(running, plan), list[ObjectChange](), list[str]()
    for old in (each for each in running if each.name in new):
        if isinstance(old.with_new_values, Footprint):
            objects += changed_objects([old.with_new_values], [new[old.name]])
        elif old.with_new_values or not is_same_chart_version(old.chart_version, new[old.name].chart_version):
            cause = old.with_new_values or "it has not been rendered yet"
            unknown.append(f"chart {old.chart} {old.chart_version}, which {old.name} runs, is not available: {cause}")
    return ChartEffects(tuple(objects), tuple(unknown), plan.resolved_images)


def uncovered_fields(may_change: Sequence[str], changes: PlanDifference, charts: ChartEffects) -> Iterator[str]:
    """Yield, as text, the changes that no value causes: those from a new chart, or from a tag that has moved."""
    for change in charts.objects:
        if change.old is None or change.new is None:
            yield str(change)
        for each, is_image in _fields(change):
            if not (is_image and _is_allowed_version(may_change, each)) and not _is_time_of_rendering(each):
                yield _describe(change, each, is_image=is_image)
    images = [(change, each) for change in changes.objects for each, is_image in _fields(change) if is_image]
    pointers = [pointer for _, pointer in changes.values]
    for change, each in images:
        old, new = (image.partition("@")[0] for image in (each.values.old, each.values.new))
        has_moved = old == new and each.values.new in charts.resolved_images
        if has_moved and not _is_allowed_version((*may_change, *pointers), each):
            yield f"{change.kind} {change.name} {each.path} (tag {tag_of(new)} has another digest)"


def _fields(change: ObjectChange) -> Iterator[tuple[FieldDifference, bool]]:
    """The fields that really change, and whether each is an image before and after."""
    if change.old is None or change.new is None or not change.old.content:
        return
    objects = (each.renderings()[0] for each in (change.old, change.new))
    old, new = ([*images_of(obj), *other_images([obj])] for obj in objects)
    for each in (each for each in change.fields() if not each.is_chance):
        yield each, each.values.old in old and each.values.new in new and not each.is_random


def _describe(change: ObjectChange, field: FieldDifference, *, is_image: bool) -> str:
    text = f"{change.kind} {change.name} {field.path}"
    if not is_image:
        return text
    is_same = repository_of(field.values.old) == repository_of(field.values.new)
    return f"{text} ({'a new version of an image that mayChange lacks' if is_same else 'another repository'})"


def _is_allowed_version(may_change: Iterable[str], image: FieldDifference) -> bool:
    """Whether the pattern allows this new version of an image.

    ``/image`` allows all images. ``/metrics/image`` allows those with "metrics" in their name or their container's.
    """
    repository = repository_of(image.values.new)
    container = image.path.rpartition("[")[2].partition("]")[0]
    names = _words(f"{container} {repository.rpartition('/')[2]}")
    owners = (owner for owner in map(_image_owner, may_change) if owner is not None)
    return repository_of(image.values.old) == repository and any(owner <= names for owner in owners)


def _image_owner(pointer: str) -> frozenset[str] | None:
    """Return the words that say whose image a pointer is about: "metrics" for /metrics/image. None for other values."""
    *parents, last = (_words(segment) for segment in pointer.split("/"))
    is_version = last == {"version"} and "image" in parents[-1]
    if not is_version and (last.isdisjoint(_IMAGE_WORDS) or last & {"pull", "registry", "repository"}):
        return None
    return next((words - _OF_ALL_IMAGES for words in (last, *parents[::-1]) if words - _OF_ALL_IMAGES), frozenset())


def _words(text: str) -> frozenset[str]:
    return frozenset(word.lower() for word in _WORD.findall(text))


def _is_time_of_rendering(field: FieldDifference) -> bool:
    """Whether a label or annotation differs only in a time, which two quick renderings do not reveal."""
    old, _, new, _ = field.values
    return _METADATA.search(field.path) is not None and without_times(old) == without_times(new) != new
