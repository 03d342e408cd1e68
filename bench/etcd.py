"""The cluster's etcd. Writing thousands of objects through the API server, with all its checks, would take minutes."""

import base64
import http.client
import json
import ssl
from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import zip_longest
from typing import Any

from lockflight.devcluster import Cluster

_EVERYTHING = {"key": base64.b64encode(b"/registry/").decode(), "rangeEnd": base64.b64encode(b"/registry0").decode()}
_MAX_PUTS, _MAX_BYTES = 128, 1_000_000
"""What etcd accepts in one transaction."""


class Etcd:
    """A connection to it. Close it after use."""

    def __init__(self, cluster: Cluster) -> None:
        pki = cluster.state / "pki" / "etcd"
        context = ssl.create_default_context(cafile=str(pki / "ca.crt"))
        context.load_cert_chain(pki / "client.crt", pki / "client.key")
        self._connection = http.client.HTTPSConnection("127.0.0.1", cluster.port("etcd"), context=context, timeout=120)

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def store(self, objects: Iterable[tuple[str, Mapping[str, Any]]]) -> None:
        """Write objects under their keys. The API server also reads JSON for kinds that it stores as protobuf."""
        by_kind = defaultdict[str, list[dict[str, Any]]](list)
        for key, obj in objects:
            by_kind[obj["kind"]].append({"requestPut": {"key": _encoded(key), "value": _encoded(json.dumps(obj))}})
        # Only one of each kind in a transaction: a watch that is resumed skips the rest of its last revision.
        for puts in zip_longest(*by_kind.values()):
            self._call("kv/txn", {"success": list(filter(None, puts))})

    def replace(self, prefixes: Iterable[str], texts: Iterable[tuple[str, str]]) -> None:
        """Delete the keys with these prefixes, and write texts under theirs, while no API server is watching."""
        for prefix in prefixes:
            end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
            self._call("kv/deleterange", {"key": _encoded(prefix), "rangeEnd": _encoded(end)})
        self.used_bytes()
        puts, size = list[dict[str, Any]](), 0
        for key, text in texts:
            if len(puts) == _MAX_PUTS or size + len(text) > _MAX_BYTES:
                self._call("kv/txn", {"success": puts})
                puts, size = [], 0
            puts.append({"requestPut": {"key": _encoded(key), "value": _encoded(text)}})
            size += len(text)
        self._call("kv/txn", {"success": puts})

    def count(self) -> int:
        """The number of Kubernetes objects."""
        return int(self._call("kv/range", _EVERYTHING | {"countOnly": True})["count"])

    def used_bytes(self) -> int:
        """The size of the database after a compaction, which the API server otherwise requests every five minutes."""
        # A revision cannot be compacted twice.
        revision = self._call("kv/put", {"key": _encoded("/benchmark")})["header"]["revision"]
        self._call("kv/compaction", {"revision": revision, "physical": True})
        return int(self._call("maintenance/status", {})["dbSizeInUse"])

    def _call(self, method: str, body: Mapping[str, Any]) -> dict[str, Any]:
        self._connection.request("POST", f"/v3/{method}", json.dumps(body))
        answer = self._connection.getresponse()
        text = answer.read()
        if answer.status != 200:
            raise RuntimeError(f"etcd: {text.decode()}")
        result: dict[str, Any] = json.loads(text)
        return result


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
