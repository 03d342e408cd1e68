"""Large charts take no more memory than they have to."""

import asyncio
from typing import Any, cast

from lockflight.adapters.helm_manifests import ManifestParser, Manifests
from lockflight.adapters.helm_program import split
from lockflight.adapters.target import LiveObjects
from lockflight.memory import MIB
from lockflight.memory.large_work import LargeWork
from lockflight.policy.plans.model import Ref
from lockflight.ports.errors import GoneError

API = "apiextensions.k8s.io/v1"
KIND = "CustomResourceDefinition"
LARGE = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: large}}\ndata: {{text: {'é' * (MIB // 2)}}}\n"


class ClusterWithDefinitions:
    """Has the definitions a, b, and other."""

    def __init__(self) -> None:
        self.transferred: list[str] = []

    async def get(self, path: str, **_: object) -> dict[str, Any]:
        if path == f"/apis/{API}":
            return {"resources": [{"name": "customresourcedefinitions", "kind": KIND, "namespaced": False}]}
        name = path.removeprefix(f"/apis/{API}/customresourcedefinitions").strip("/")
        found = [existing for existing in ("a", "b", "other") if name in ("", existing)]
        if not found:
            raise GoneError(path)
        self.transferred += found
        return {"metadata": {"name": name}} if name else {"items": [{"metadata": {"name": n}} for n in found]}


async def test_the_definitions_of_other_charts_are_not_read() -> None:
    cluster = ClusterWithDefinitions()
    refs = [Ref(API, KIND, name) for name in ("a", "missing", "b")]
    live = await LiveObjects(cast("Any", cluster)).read("shop-uat", refs, pods=False)
    assert [ref.name for ref in live.objects] == cluster.transferred == ["a", "b"]


async def test_large_manifests_are_parsed_when_it_is_their_turn() -> None:
    work, parser = LargeWork(), ManifestParser()
    other = work.budget.request(6 * MIB)
    waits = asyncio.Event()
    with work.scope("shop-uat", waits.set):
        parsing = asyncio.gather(*(parser.parse(Manifests(LARGE.encode())) for _ in range(2)))
        await asyncio.wait_for(waits.wait(), 30)
        assert not parsing.done()
        other.release()
        assert await parsing == [split(LARGE), split(LARGE)]
    assert work.size_in("shop-uat") == len(LARGE.encode())
