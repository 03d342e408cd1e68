"""From where the signed documents of a pack come, and why some are missing."""

from types import SimpleNamespace

from lockflight.api.artifacts import CheckedArtifact
from lockflight.operations.audit import signed_documents
from lockflight.operations.audit.signed_documents import collect_documents
from lockflight.policy.common.digests import content_digest
from lockflight.policy.supply_chain.artifacts.facts import document_path
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.ports.signatures import SignedDocuments
from tests.fakes.archive import FakeArchive
from tests.unit.cli.fakes import DIGEST, STACK

SBOM = "https://cyclonedx.org/bom"


def path(content):
    return document_path(STACK, content_digest(content))


def deployment(name, *contents):
    """One that has relied on these documents about an image. The document ``sbom`` is one."""
    signatures = [
        {"document": content_digest(each), "predicateType": SBOM if each == b"sbom" else "signature"}
        for each in contents
    ]
    artifact = CheckedArtifact.model_validate(
        {"kind": "Image", "name": name, "digest": DIGEST, "signatures": signatures}
    )
    return SimpleNamespace(
        first=SimpleNamespace(record=SimpleNamespace(spec=SimpleNamespace(stack=STACK))), artifacts=[artifact]
    )


class Registries:
    """By image: its documents, or an error."""

    def __init__(self, answers):
        self.answers, self.asked, self.hosts = answers, [], None

    def open(self, hosts):
        self.hosts = hosts
        return self

    async def find(self, reference):
        self.asked.append(name := reference.partition("@")[0])
        if isinstance(self.answers[name], PortError):
            raise self.answers[name]
        return SignedDocuments(tuple(self.answers[name]))


async def test_the_archive_comes_first_and_each_image_is_asked_for_once():
    archive, registries = FakeArchive(), Registries({"a.example/app": [b"one", b"two"], "a.example/web": [b"web"]})
    archive.contents[path(b"old")] = b"old"
    deployments = [
        deployment("b.example/app", b"old"),
        deployment("a.example/app", b"one", b"two", b"gone"),
        deployment("a.example/web", b"web"),
    ]
    documents = await collect_documents(deployments, archive, registries.open)
    assert documents.found == {path(each): each for each in (b"old", b"one", b"two", b"web")}
    assert "no longer has it" in documents.missing[path(b"gone")]
    assert (registries.hosts, registries.asked) == ({"a.example", "b.example"}, ["a.example/app", "a.example/web"])


async def test_only_a_host_that_does_not_answer_is_not_asked_again():
    answers = {
        "a.example/app": UnreachableError("timeout"),
        "b.example/app": PortError("denied"),
        "b.example/web": [b"b.example/web"],
    }
    registries, names = Registries(answers), ("a.example/app", "a.example/web", "b.example/app", "b.example/web")
    documents = await collect_documents([deployment(each, each.encode()) for each in names], None, registries.open)
    assert (registries.asked, list(documents.found.values())) == (list(answers), [b"b.example/web"])
    assert [each.partition(";")[0] for each in documents.missing.values()] == ["timeout", "timeout", "denied"]


async def test_no_registry_is_opened_without_need_or_permission():
    registries = Registries({})
    await collect_documents([], None, registries.open)
    documents = await collect_documents([deployment("a.example/app", b"one")], None, None)
    assert registries.hosts is None
    assert "only the command line" in documents.missing[path(b"one")]


async def test_in_a_full_pack_sboms_are_left_out_first(monkeypatch):
    monkeypatch.setattr(signed_documents, "MAX_BYTES", 6)
    contents = (b"sbom", b"one", b"two")
    documents = await collect_documents(
        [deployment("a.example/app", *contents)], None, Registries({"a.example/app": contents}).open
    )
    assert (list(documents.found.values()), list(documents.missing)) == ([b"one", b"two"], [path(b"sbom")])
