"""Reads the objects of a Kustomize overlay, of a folder, or of a file."""

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from lockflight.builders.manifests.programs import kustomize
from lockflight.memory import MIB, files
from lockflight.operations.common.errors import CliError
from lockflight.policy.common.typed_file import (
    decode_text,
    describe_mistake,
    describe_repeated_keys,
    read_json,
    read_yaml,
)
from lockflight.policy.common.yaml import YamlError, read_document
from lockflight.policy.plans.manifests import ManifestError, objects_in
from lockflight.writers.notes import note, warn_of_file

MAX_BYTES: Final = 16 * MIB
"""The limit of a rendered chart."""

KUSTOMIZATIONS: Final = ("kustomization.yaml", "kustomization.yml", "Kustomization")
SUFFIXES: Final = (".yaml", ".yml", ".json")
_ORIGIN: Final = "config.kubernetes.io/origin"


@dataclass(frozen=True, slots=True)
class SourceObject:
    """An object, and where it comes from."""

    content: Mapping[str, Any]
    path: Path
    """A file, or the folder of an overlay."""

    @property
    def metadata(self) -> Mapping[str, Any]:
        return self.content.get("metadata") or {}

    @property
    def annotations(self) -> Mapping[str, Any]:
        return self.metadata.get("annotations") or {}

    @property
    def title(self) -> str:
        """Its kind and name."""
        return f"{self.content['kind']} {self.metadata.get('name') or self.metadata.get('generateName') or ''}".strip()

    def location(self) -> str:
        """The file, for a message. In an overlay, this takes another run of Kustomize."""
        file = _file_in_overlay(self) if self.path.is_dir() else None
        return f"{self.path} (from {file})" if file else str(self.path)


def read_objects(path: Path) -> list[SourceObject]:
    """The objects at ``path``; at least one. Raises CliError."""
    if path.name in KUSTOMIZATIONS and path.is_file():
        path = path.parent
    try:
        if any((path / name).is_file() for name in KUSTOMIZATIONS):
            built, warnings = kustomize(path)
            for warning in warnings.splitlines():
                note(f"{path}: {warning.removeprefix('# ')}")
            objects = _parse(built, path)
        else:
            found = list(_files(path))
            # A misnamed kustomization is read first, because it explains why the files beside it are no manifests.
            read = {file: _read(file) for file in sorted(found, key=_is_like_kustomization, reverse=True)}
            objects = [obj for file in found for obj in read[file]]
    except OSError as error:
        msg = f"{error.filename or path}: {error.strerror}"
        raise CliError(msg) from error
    if not objects:
        msg = f"{path} has no objects, and deploying nothing would delete what runs: name an overlay or manifests"
        raise CliError(msg)
    return objects


def _files(path: Path, parents: tuple[Path, ...] = ()) -> Iterator[Path]:
    """The file itself, or the manifests in a folder and its subfolders, without hidden ones."""
    if not path.is_dir():
        yield path
        return
    if path.resolve() in parents:
        msg = f"{path} links to a folder that contains it: remove the link"
        raise CliError(msg)
    for entry in sorted(path.iterdir(), key=lambda entry: entry.name):
        if entry.name in KUSTOMIZATIONS:
            msg = f"{entry} is in a folder of plain manifests: name each overlay itself, as in --manifests ENV={path}"
            raise CliError(msg)
        if entry.name == "Chart.yaml":
            msg = f"{path} is a Helm chart: push it, and name it with --chart or --component"
            raise CliError(msg)
        is_read = entry.is_dir() or entry.suffix.lower() in SUFFIXES or _is_like_kustomization(entry)
        if is_read and not entry.name.startswith("."):
            yield from _files(entry, (*parents, path.resolve()))


def _read(file: Path) -> list[SourceObject]:
    try:
        data = files.read(file, MAX_BYTES)
    except files.TooLargeError as error:
        raise _too_large(file) from error
    if _is_like_kustomization(file) and not _has_manifests(data, file):
        msg = f"{file} is a kustomization, but Kustomize does not know this name: rename it to kustomization.yaml"
        raise CliError(msg)
    return _parse(data, file)


def _is_like_kustomization(file: Path) -> bool:
    return file.name.lower() in (name.lower() for name in KUSTOMIZATIONS)


def _has_manifests(data: bytes, file: Path) -> bool:
    """Whether the file has ordinary objects, and no Kustomize configuration. Flux's Kustomization is ordinary."""
    with suppress(CliError):
        return not any(str(obj.content.get("apiVersion")).startswith("kustomize.config.") for obj in _parse(data, file))
    return False


def _too_large(path: Path) -> CliError:
    return CliError(f"{path} has more than {MAX_BYTES // MIB} MiB: split it into components")


def _parse(data: bytes, path: Path) -> list[SourceObject]:
    if len(data) > MAX_BYTES:
        raise _too_large(path)
    try:
        # Files that were joined keep their byte order marks.
        text = decode_text(data).replace("\n\ufeff", "\n")
        documents = read_json(text) if path.suffix.lower() == ".json" and path.is_file() else read_yaml(text)
        warn_of_file(str(path), describe_repeated_keys(documents))
        return [SourceObject(obj, path) for document in documents for obj in objects_in(document.value)]
    except YamlError as error:
        msg = describe_mistake(str(path), error)
    except ManifestError as error:
        msg = f"{path}: {error}"
    raise CliError(msg)


def _file_in_overlay(obj: SourceObject) -> str | None:
    """The file that has or generates the object, according to Kustomize."""
    with TemporaryDirectory() as name, suppress(CliError, OSError, ValueError):
        folder = Path(name).resolve()
        wrapper = {"resources": [os.path.relpath(obj.path.resolve(), folder)], "buildMetadata": ["originAnnotations"]}
        (folder / KUSTOMIZATIONS[0]).write_text(json.dumps(wrapper, ensure_ascii=False), encoding="utf-8")
        for same in _parse(kustomize(folder)[0], folder):
            origin = read_document(same.annotations.get(_ORIGIN, "")) if same.title == obj.title else None
            if isinstance(origin, dict) and (file := origin.get("path") or origin.get("configuredIn")):
                return f"{origin['repo']} {file}" if "repo" in origin else os.path.relpath(folder / file)
    return None
