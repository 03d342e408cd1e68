"""Wraps plain Kubernetes objects in a Helm chart, as data that no template engine reads.

As a chart, manifests need no planner, history, or rollback of their own. The same objects give the same archive.

An "overlay" is the objects for one environment. Each is a subchart, because Helm does not store those: its record of a
release has only what was applied. All overlays are in one chart, so that one digest passes through all environments.
The operator selects the overlay and passes no other values, with which an Environment or a Secret could select another
one.
"""

import gzip
import hashlib
import io
import json
import tarfile
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.policy.plans.definitions import is_definition
from lockflight.policy.plans.values.file import write_values_file
from lockflight.policy.plans.values.merging import OVERLAYS_KEY
from lockflight.policy.releases.versions import as_chart_version

Objects = Sequence[Mapping[str, Any]]

ALL_ENVIRONMENTS: Final = ""
TIMESTAMP: Final = 946_684_800
"""The time of all files. Any constant would do."""

_PRINT_OBJECTS: Final = b"""\
{{- range $path, $_ := .Files.Glob "objects/*" }}
{{ $.Files.Get $path }}
{{- end }}
"""
_REQUIRE_ONE_OVERLAY: Final = """\
{{- $selected := 0 }}
{{- range list NAMES }}
{{- if eq (toJson (get $.Values.KEY .)) "true" }}{{ $selected = add1 $selected }}{{ end }}
{{- end }}
{{- if ne (int $selected) 1 }}
{{- fail "no single overlay is selected: set manifests.environments of the component in the Release" }}
{{- end }}
"""


@dataclass(frozen=True, slots=True)
class GeneratedChart:
    """A packaged chart."""

    name: str
    version: str
    """Usually that of the release, with a hash of the content, so that other content never takes over a tag."""
    archive: bytes


def generate_chart(name: str, version: str, overlays: Mapping[str, Objects]) -> GeneratedChart:
    """The chart for the objects of each environment, or for those under ALL_ENVIRONMENTS."""
    files = dict(_files(overlays))
    dependencies = [
        _metadata(_subchart(environment)) | ({"condition": f"{OVERLAYS_KEY}.{environment}"} if environment else {})
        for environment in sorted(overlays)
    ]
    version = version_with_hash(name, version, files)
    return pack_chart({"apiVersion": "v2", "name": name, "version": version, "dependencies": dependencies}, files)


def version_with_hash(name: str, version: str, files: Mapping[str, bytes]) -> str:
    """The version of a release as that of a chart, which differs for other files."""
    content_hash = hashlib.sha256(_tar(name, files)).hexdigest()[:12]
    return f"{as_chart_version(version)}{'.' if '+' in version else '+'}{content_hash}"


def pack_chart(metadata: Mapping[str, Any], files: Mapping[str, bytes]) -> GeneratedChart:
    """The chart with these files, and with ``metadata`` as its Chart.yaml."""
    name, version, files = metadata["name"], metadata["version"], {**files, "Chart.yaml": write_values_file(metadata)}
    packed = io.BytesIO()
    # Unlike gzip.compress, this writes the same header on every system.
    with gzip.GzipFile(fileobj=packed, mode="wb", mtime=0) as file:
        file.write(_tar(name, files))
    return GeneratedChart(name, version, packed.getvalue())


def stored_size(objects: Objects) -> int:
    """About how many bytes the objects take in Helm's record, which is JSON, compressed, in Base64."""
    manifest = b"".join(document_of(obj) for obj in objects if not is_definition(obj)).decode()
    return len(zlib.compress(json.dumps(manifest, ensure_ascii=False).encode())) * 4 // 3


def document_of(obj: Mapping[str, Any]) -> bytes:
    """An object as a YAML document, independent of how it was written. Raises ValueError."""
    ordered = json.loads(json.dumps(obj, sort_keys=True, allow_nan=False))
    # Helm removes this text from whatever a template prints.
    return b"---\n" + write_values_file(ordered).replace(b"<no value>", rb"\u003cno value>")


def _files(overlays: Mapping[str, Objects]) -> Iterator[tuple[str, bytes]]:
    if names := sorted(overlays.keys() - {ALL_ENVIRONMENTS}):
        yield "values.yaml", write_values_file({OVERLAYS_KEY: dict.fromkeys(names, False)})
        template = _REQUIRE_ONE_OVERLAY.replace("KEY", OVERLAYS_KEY).replace("NAMES", " ".join(map(json.dumps, names)))
        yield "templates/overlay.yaml", template.encode()
    for environment, objects in overlays.items():
        folder = f"charts/{_subchart(environment)}"
        yield f"{folder}/Chart.yaml", write_values_file({"apiVersion": "v2", **_metadata(_subchart(environment))})
        yield f"{folder}/templates/objects.yaml", _PRINT_OBJECTS
        for number, obj in enumerate(objects):
            yield f"{folder}/{'crds' if is_definition(obj) else 'objects'}/{number:04}.yaml", document_of(obj)


def _subchart(environment: str) -> str:
    return f"overlay-{environment}" if environment else "manifests"


def _metadata(subchart: str) -> dict[str, str]:
    return {"name": subchart, "version": "1.0.0"}


def _tar(name: str, files: Mapping[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path, content in sorted(files.items()):
            member = tarfile.TarInfo(f"{name}/{path}")
            member.size, member.mtime = len(content), TIMESTAMP
            archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()
