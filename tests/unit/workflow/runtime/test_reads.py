"""Tracking which reconciliation reads which objects."""

import asyncio

import pytest

from lockflight.workflow.runtime.keys import Key, Reads

ANN, BEN = Key("Promotion", "payments", "ann"), Key("Promotion", "payments", "ben")
FREEZE, CALENDAR = Key("FreezeWindow", "payments", "stop"), Key("ReleaseCalendar", "payments", "weekly")


@pytest.fixture
def reads() -> Reads:
    return Reads()


def test_the_readers_of_a_topic_are_tracked(reads: Reads) -> None:
    for key in (ANN, BEN):
        with reads.during(key):
            reads.note(FREEZE)
    assert reads.readers([FREEZE, CALENDAR]) == {ANN, BEN}
    with reads.during(ANN):
        reads.note(CALENDAR)
    assert reads.readers([FREEZE]) == {BEN}
    assert reads.readers([CALENDAR]) == {ANN}


def test_a_topic_that_nobody_reads_anymore_takes_no_memory(reads: Reads) -> None:
    for topic in (FREEZE, CALENDAR):
        with reads.during(ANN):
            reads.note(topic)
    assert reads._readers.keys() == reads._shared.keys() == {CALENDAR}


def test_a_change_during_a_reconciliation_finds_its_readers(reads: Reads) -> None:
    with reads.during(ANN):
        reads.note(FREEZE)
        assert reads.readers([FREEZE]) == {ANN}
    with reads.during(ANN):
        # What it read the time before still counts.
        assert reads.readers([FREEZE]) == {ANN}
    assert reads.readers([FREEZE]) == set()


def test_a_failed_reconciliation_keeps_its_previous_reads(reads: Reads) -> None:
    with reads.during(ANN):
        reads.note(FREEZE)

    def fail() -> None:
        with reads.during(ANN):
            reads.note(CALENDAR)
            msg = "no answer"
            raise ValueError(msg)

    with pytest.raises(ValueError, match="no answer"):
        fail()
    assert reads.readers([FREEZE]) == reads.readers([CALENDAR]) == {ANN}


async def test_only_reads_of_the_task_and_its_subtasks_are_tracked(reads: Reads) -> None:
    async def read(topic: Key) -> None:
        await asyncio.sleep(0)
        reads.note(topic)

    async def reconciled(key: Key, *topics: Key) -> None:
        with reads.during(key):
            await asyncio.gather(*map(read, topics))

    await asyncio.gather(reconciled(ANN, FREEZE, CALENDAR), reconciled(BEN, CALENDAR), read(FREEZE))
    assert reads.readers([FREEZE]) == {ANN}
    assert reads.readers([CALENDAR]) == {ANN, BEN}


def test_using_a_cached_result_counts_as_reading(reads: Reads) -> None:
    with reads.during(ANN), reads.collected() as topics:
        reads.note(FREEZE)
    assert reads.readers([FREEZE]) == set()
    with reads.during(BEN):
        reads.note(*topics)
    assert reads.readers([FREEZE]) == {BEN}
