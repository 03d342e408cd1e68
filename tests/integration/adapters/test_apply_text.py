"""The API server reads a server-side apply as YAML, for which not all JSON is valid."""

from lockflight.adapters.api_client import KubeClient
from lockflight.devcluster.external import ClusterLike


async def test_any_text_arrives_unchanged(cluster: ClusterLike) -> None:
    data = {"title": "🔥 a \x85 b \u2028 c \x7f\x9f\ufffe"}
    client = await KubeClient.connect(str(cluster.kubeconfig("admin")))
    try:
        applied = await client.write(
            "PATCH",
            "/api/v1/namespaces/default/configmaps/texts",
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "texts"}, "data": data},
            query={"dryRun": "All", "fieldManager": "test"},
            content_type="application/apply-patch+yaml",
        )
    finally:
        await client.close()
    assert applied["data"] == data
