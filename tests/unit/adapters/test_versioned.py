"""Lists are read again only as far as something has changed."""

import json
from collections.abc import Mapping
from typing import Any, cast

import pytest

from lockflight.adapters import versioned
from lockflight.adapters.api_client import KubeClient
from lockflight.adapters.versioned import VersionedLists, read_versions

POLICIES = {"/policies": "Policy"}


class Server:
    """Answers lists; ``asked`` says which were for metadata only."""

    def __init__(self) -> None:
        self.versions = {"a": 1, "b": 1}
        self.asked: list[bool] = []

    async def get(self, path: str, *, accept: str = "") -> Mapping[str, Any]:
        partial = "PartialObjectMetadataList" in accept
        self.asked.append(partial)
        metadata = [{"name": n, "uid": n, "resourceVersion": str(v)} for n, v in self.versions.items()]
        return {"items": [{"metadata": each} | ({} if partial else {"spec": path}) for each in metadata]}

    async def get_unparsed(self, path, *, accept):
        own_version = {"metadata": {"resourceVersion": str(len(self.asked))}}
        return json.dumps({**own_version, **await self.get(path, accept=accept)}).encode()


async def test_unchanged_contents_are_not_transferred_again() -> None:
    server = Server()
    lists = VersionedLists(cast("KubeClient", server))
    first = await lists.items(POLICIES, large=True)
    assert await lists.items(POLICIES, large=True) is first
    assert server.asked == [False, True]
    assert [obj["kind"] for obj in first] == ["Policy", "Policy"]


async def test_changed_new_and_deleted_objects_are_detected_immediately() -> None:
    server = Server()
    lists = VersionedLists(cast("KubeClient", server))
    seen = [await lists.items(POLICIES, large=True)]
    for versions in ({"a": 2, "b": 1}, {"a": 2, "b": 1, "c": 1}, {"a": 2, "c": 1}):
        server.versions = versions
        seen.append(await lists.items(POLICIES, large=True))
    assert [len(found) for found in seen] == [2, 2, 3, 2]
    assert len(set(map(id, seen))) == 4


async def test_the_same_metadata_is_parsed_once_and_a_later_change_is_found(monkeypatch):
    server, parsed = Server(), []
    monkeypatch.setattr(versioned, "parse_answer", lambda text: parsed.append(text) or json.loads(text))
    lists = VersionedLists(cast("KubeClient", server))
    first, *later = [await lists.items(POLICIES, large=True) for _ in range(4)]
    assert all(each is first for each in later)
    assert len(parsed) == 1
    server.versions["b"] = 2
    assert [obj["metadata"]["resourceVersion"] for obj in await lists.items(POLICIES, large=True)] == ["1", "2"]


async def test_a_small_list_is_read_once_and_stays_the_same_object_while_nothing_changes() -> None:
    server = Server()
    lists = VersionedLists(cast("KubeClient", server))
    assert await lists.items(POLICIES) is await lists.items(POLICIES)
    assert server.asked == [False, False]


async def test_the_lists_of_many_namespaces_do_not_displace_a_large_one() -> None:
    lists = VersionedLists(cast("KubeClient", Server()))
    first = await lists.items(POLICIES, large=True)
    for number in range(1100):
        await lists.items({f"/namespaces/{number}/roles": "Role"})
    assert await lists.items(POLICIES, large=True) is first


class Pages:
    """Answers with one page of metadata."""

    def __init__(self, items: str) -> None:
        self.text = f'{{"metadata":{{"resourceVersion":"9"}},"items":{items}}}'.encode()

    async def pages(self, path, query, *, accept, parse):
        yield parse(self.text)


@pytest.mark.parametrize("levels", [1, 5000])
async def test_versions_are_read_whatever_else_the_metadata_has(levels: int) -> None:
    fields = '{"f:a":' * levels + "{}" + "}" * levels
    rest = f'"annotations":{{"name":"b","resourceVersion":"8"}},"managedFields":[{{"fieldsV1":{fields}}}]'
    server = Pages(f'[{{"metadata":{{"name":"a","resourceVersion":"7",{rest}}}}}]')
    assert await read_versions(cast("KubeClient", server), "/promotions", {}) == {"a": "7"}


async def test_a_list_without_objects_has_no_versions() -> None:
    assert await read_versions(cast("KubeClient", Pages("null")), "/promotions", {}) == {}
