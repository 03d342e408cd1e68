"""The API server accepts all examples."""

import pytest

from lockflight.devcluster.external import ClusterLike
from tests.documents import ROOT, parsed
from tests.real import apply

FOLDER = ROOT / "manifests/examples"
FILES = sorted(path for path in FOLDER.rglob("*.yaml") if "values" not in path.name and path.stem != "kustomization")


@pytest.mark.usefixtures("server")
@pytest.mark.parametrize("path", FILES, ids=lambda path: str(path.relative_to(FOLDER)))
def test_an_example_is_accepted(cluster: ClusterLike, path: object) -> None:
    documents = parsed((FOLDER / str(path)).read_text())
    namespaces = {obj["metadata"]["namespace"] for obj in documents if "namespace" in obj["metadata"]}
    for name in sorted(namespaces):
        apply(cluster, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    said = cluster.kubectl("apply", "--server-side", "--dry-run=server", "--validate=strict", "-f", str(path))
    assert said.count("(server dry run)") == len(documents)
