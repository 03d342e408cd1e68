"""Posting checkpoints of the audit trail, and detecting manipulated chains with them."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.insight.audit.packs import verify_chain
from lockflight.policy.audit.chain import Flaw, Head, head_of
from lockflight.policy.audit.checkpoints import InvalidCheckpoint, checkpoint_content, checkpoint_text, parse_checkpoint
from lockflight.ports.errors import PortError, UnreachableError
from lockflight.workflow.audit.archive import CheckpointPoster
from tests.trails import verify_records
from tests.workflow.audit.test_archiving import STACK, Kept


class Receiver:
    """Records posted checkpoints, unless ``problem`` is set."""

    def __init__(self) -> None:
        self.got: list[Mapping[str, Any]] = []
        self.problem: PortError | None = None

    async def post(self, content: Mapping[str, Any]) -> None:
        if self.problem is not None:
            raise self.problem
        self.got.append(content)


@pytest.fixture
def kept() -> Kept:
    return Kept()


@pytest.fixture
def receiver() -> Receiver:
    return Receiver()


@pytest.fixture
def notary(kept: Kept, receiver: Receiver) -> CheckpointPoster:
    return CheckpointPoster(kept.world.process.deps, kept.trail, receiver)


async def test_a_checkpoint_is_posted_when_a_chain_has_grown(
    kept: Kept, notary: CheckpointPoster, receiver: Receiver
) -> None:
    await notary.round()
    assert receiver.got == [], "there is nothing yet"
    await kept.seal("p1")
    for _ in range(3):
        await notary.round()
    await kept.seal("p2")
    await notary.round()
    assert [row["sequence"] for content in receiver.got for row in content["chains"]] == [1, 2]
    assert receiver.got[-1]["chains"][0]["hash"] == kept.records[-1].spec.hash


async def test_a_checkpoint_is_posted_every_hour_without_changes(
    kept: Kept, notary: CheckpointPoster, receiver: Receiver
) -> None:
    await kept.seal("p1")
    await notary.round()
    kept.world.clock.advance(timedelta(minutes=59))
    await notary.round()
    assert len(receiver.got) == 1
    kept.world.clock.advance(timedelta(minutes=1))
    await notary.round()
    assert len(receiver.got) == 2


async def test_a_failed_checkpoint_is_posted_again(kept: Kept, notary: CheckpointPoster, receiver: Receiver) -> None:
    await kept.seal("p1")
    receiver.problem = UnreachableError("no answer")
    await notary.round()
    assert kept.world.metrics.of("audit_checkpoint_failing")[-1] == 1
    receiver.problem = None
    await notary.round()
    assert len(receiver.got) == 1
    assert kept.world.metrics.of("audit_checkpoint_failing")[-1] == 0


async def chain(kept: Kept) -> list[AuditRecord]:
    for name in ("p1", "p2", "p3"):
        await kept.seal(name)
    return kept.records


async def test_a_shortened_chain_is_detected(kept: Kept) -> None:
    records = await chain(kept)
    until = head_of(records[-1].spec)
    assert verify_chain(STACK, records, [until], complete=False) == ()
    assert verify_records(STACK, records[:-1]) == (), "the chain itself cannot tell"
    assert [found.flaw for found in verify_chain(STACK, records[:-1], [until], complete=False)] == [Flaw.CUT_OFF]


async def test_a_rewritten_chain_is_detected(kept: Kept) -> None:
    records = await chain(kept)
    other = Kept()
    await other.seal("p1")
    other.world.clock.advance(timedelta(seconds=1))
    for name in ("p8", "p9"):
        await other.seal(name)
    assert verify_records(STACK, other.records) == ()
    (found,) = verify_chain(STACK, other.records, [head_of(records[-1].spec)], complete=False)
    assert found.flaw is Flaw.CUT_OFF


async def test_a_checkpoint_of_archived_records_needs_the_archive(kept: Kept) -> None:
    old = head_of((await chain(kept))[0].spec)
    await kept.round()
    kept.pass_days(95)
    await kept.seal("p4")
    await kept.round()
    records = kept.records
    assert [found.flaw for found in verify_chain(STACK, records, [old], complete=False)] == [Flaw.NOT_COMPARED]
    whole = [*(r for r in kept.archived if r.spec.sequence < records[0].spec.sequence), *records]
    assert verify_chain(STACK, whole, [old], complete=False) == ()


def test_a_checkpoint_is_read_as_it_was_written(kept: Kept) -> None:
    content = checkpoint_content(
        {"b": Head(2, "sha256:" + "b" * 64), "a": Head(1, "sha256:" + "a" * 64)}, "root", kept.world.clock.now()
    )
    found = parse_checkpoint(checkpoint_text(content, b"signature"))
    assert dict(found.heads) == {"a": Head(1, "sha256:" + "a" * 64), "b": Head(2, "sha256:" + "b" * 64)}
    assert found.signature == b"signature"


@pytest.mark.parametrize(
    "content",
    [b"", b"[]", b"{}", b'{"checkpoint":{"format":"x"},"signature":""}', b'{"checkpoint":{"format":1}}', b"\xff"],
)
def test_an_invalid_checkpoint_is_refused(content: bytes) -> None:
    with pytest.raises(InvalidCheckpoint):
        parse_checkpoint(content)
