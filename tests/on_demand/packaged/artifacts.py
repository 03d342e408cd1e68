"""What everybody can read who may pull from the registry."""

import base64
import io
import json
import tarfile
import urllib.request
from collections.abc import Iterable
from hashlib import sha256

from tests.on_demand.packaged.chart import StepError
from tests.on_demand.packaged.contents import SecretKey, annotation, name_of, objects_in, secret_names, secret_values

_MANIFEST = "application/vnd.oci.image.manifest.v1+json"
_CERTIFICATE = b"-----BEGIN CERTIFICATE-----"
_MIN_LENGTH = 8
"""Shorter text is in an artifact by chance."""


def read_artifacts(registry: str, repository: str) -> dict[str, str]:
    """By digest: the text of every artifact in a repository."""

    def get(path: str) -> bytes:
        request = urllib.request.Request(f"http://{registry}/v2/{repository}/{path}", headers={"Accept": _MANIFEST})
        with urllib.request.urlopen(request, timeout=60) as response:  # noqa: S310 - the embedded registry
            return bytes(response.read())

    found = {}
    for tag in json.loads(get("tags/list"))["tags"]:
        manifest = get(f"manifests/{tag}")
        layers = (get(f"blobs/{layer['digest']}") for layer in json.loads(manifest)["layers"])
        found[f"sha256:{sha256(manifest).hexdigest()}"] = "\n---\n".join(map(_text, layers))
    return found


def expect_no_leak(digest: str, text: str, generated: Iterable[tuple[SecretKey, bytes]]) -> None:
    """Raises StepError for a hook, a Secret with data, or a generated value in any object. Certificates are public."""
    objects = objects_in(text)
    for obj in objects:
        if annotation(obj, "helm.sh/hook") or annotation(obj, "argocd.argoproj.io/hook"):
            raise StepError(f"artifact {digest} has the hook {obj['kind']} {name_of(obj)}")
    leaked = {key for key, value in secret_values(objects).items() if value}
    content = json.dumps(objects)
    for key, value in generated:
        is_public = value.startswith(_CERTIFICATE) and b"PRIVATE KEY" not in value
        spellings = (json.dumps(value.decode(errors="replace"))[1:-1], base64.b64encode(value).decode())
        if len(value) >= _MIN_LENGTH and not is_public and any(spelling in content for spelling in spellings):
            leaked.add(key)
    if leaked:
        raise StepError(f"artifact {digest} has the data of {secret_names(leaked)}")


def _text(layer: bytes) -> str:
    with tarfile.open(fileobj=io.BytesIO(layer)) as archive:
        return "\n---\n".join(file.read().decode() for member in archive if (file := archive.extractfile(member)))
