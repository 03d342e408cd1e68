"""Looks up the objects of a backup by kind, namespace, and name, without keeping any of them in memory."""

from collections.abc import Iterator, Mapping, Sequence
from typing import cast

from pydantic import ValidationError

from lockflight.api.common import Manifest
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import Living

ObjectKey = tuple[str, str, str]
"""Kind, namespace, and name."""


def object_key(manifest: Manifest) -> ObjectKey:
    """Kind, namespace, and name of an object."""
    return manifest["kind"], manifest["metadata"]["namespace"], manifest["metadata"]["name"]


def parse(manifest: Manifest) -> Living | None:
    """The object; None if it cannot be read."""
    try:
        return cast("Living", BY_NAME[manifest["kind"]].model.model_validate(manifest))
    except ValidationError, KeyError:
        return None


class ManifestsByKey(Mapping[ObjectKey, Manifest]):
    """A mapping that keeps only each object's index in ``manifests``, and reads the object on access."""

    def __init__(self, manifests: Sequence[Manifest]) -> None:
        self._manifests = manifests
        self._places = {object_key(manifest): place for place, manifest in enumerate(manifests)}

    def __getitem__(self, key: ObjectKey) -> Manifest:
        return self._manifests[self._places[key]]

    def __contains__(self, key: object) -> bool:
        return key in self._places

    def __iter__(self) -> Iterator[ObjectKey]:
        return iter(self._places)

    def __len__(self) -> int:
        return len(self._places)

    def parsed_at(self, key: ObjectKey) -> Living | None:
        """The object; None if there is none, or if it cannot be read."""
        return parse(self[key]) if key in self else None

    def has_uid(self, key: ObjectKey, uid: str) -> bool:
        """Whether the object with that key can be read, and has this UID."""
        return (obj := self.parsed_at(key)) is not None and obj.metadata.uid == uid

    def parsed[Kind: Living](self, kind: type[Kind], namespace: str | None = None) -> Iterator[Kind]:
        """The objects of a kind that can be read."""
        keys = (key for key in self._places if key[0] == kind.__name__ and namespace in (None, key[1]))
        return (obj for key in keys if isinstance(obj := parse(self[key]), kind))
