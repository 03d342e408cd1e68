"""Every edit, deletion, move, and insertion in a chain is detected."""

import hashlib
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import rfc8785
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec, AuditSubject, record_name
from lockflight.api.common import Meta
from lockflight.policy.audit.archive import BrokenChainError, LegalHold, last_legal_hold, verify_next
from lockflight.policy.audit.chain import AuditEntry, Flaw, Head, genesis, hash_of, head_of, next_record
from tests.documents import examples
from tests.trails import verify_records

NOW = datetime(2026, 12, 1, 9, 0, tzinfo=UTC)
STACK = "payments"

json_values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53) + 1, 2**53 - 1) | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=6,
)
facts = st.dictionaries(st.text(min_size=1, max_size=5), json_values, max_size=3)


def entry(number: int, content: dict[str, Any] | None = None) -> AuditEntry:
    subject = AuditSubject(kind="Promotion", namespace=STACK, name=f"p{number}", uid=f"uid-{number}")
    return AuditEntry(AuditAction.FINISHED, subject, key="end", by="alice", groups=("cab",), facts=content or {})


def chain(*contents: dict[str, Any], stack: str = STACK) -> list[AuditRecord]:
    """Sealed one after the other."""
    head, records = genesis(stack), []
    for number, content in enumerate(contents):
        spec = next_record(stack, head, entry(number, content), NOW + timedelta(minutes=number))
        records.append(record(spec))
        head = head_of(spec)
    return records


def record(spec: AuditRecordSpec) -> AuditRecord:
    name = record_name(spec.stack, spec.sequence)
    return AuditRecord(metadata=Meta(name=name, namespace="lockflight-system"), spec=spec)


def changed(one: AuditRecord, **update: Any) -> AuditRecord:
    return one.model_copy(update={"spec": one.spec.model_copy(update=update)})


def flaws(records: list[AuditRecord], **bounds: Any) -> list[Flaw]:
    return [finding.flaw for finding in verify_records(STACK, records, **bounds)]


chains = st.lists(facts, min_size=3, max_size=6).map(lambda contents: chain(*contents))


@given(chains)
def test_consecutive_records_form_an_intact_chain(records: list[AuditRecord]) -> None:
    assert flaws(records, holds=[head_of(records[-1].spec)]) == []


@given(chains)
def test_a_chain_survives_a_round_trip_through_json(records: list[AuditRecord]) -> None:
    assert flaws([AuditRecord.model_validate_json(one.model_dump_json(by_alias=True)) for one in records]) == []


@given(facts, st.sampled_from([None, "alice"]), st.sampled_from([(), ("cab",)]))
def test_a_hash_covers_the_record_as_it_is_stored(content: dict[str, Any], by: str | None, groups: tuple[str]) -> None:
    for other in ({}, {"tuple": (1, 0.5), "enum": Flaw.GAP}, {"time": NOW}):
        spec = next_record(STACK, genesis(STACK), replace(entry(1, content | other), by=by, groups=groups), NOW)
        stored = {name: value for name, value in spec.dump().items() if value and name != "hash"}

        assert spec.hash == f"sha256:{hashlib.sha256(rfc8785.dumps(stored)).hexdigest()}"
        assert AuditRecordSpec.model_validate(spec.dump()).as_written() == spec.dump()


EDITS: dict[str, Any] = {
    "stack": "other",
    "sequence": 9,
    "at": "2026-12-24T09:00:00Z",
    "action": AuditAction.APPLIED,
    "subject": AuditSubject(kind="Promotion", namespace=STACK, name="p1", uid="another"),
    "key": "another",
    "by": "mallory",
    "groups": ("cab", "ecab"),
    "facts": {"forged": True},
    "previous": "sha256:" + "0" * 64,
    "hash": "sha256:" + "0" * 64,
}


def test_the_test_modifies_every_field_of_a_record() -> None:
    assert EDITS.keys() == AuditRecordSpec.model_fields.keys()


@pytest.mark.parametrize("field", EDITS)
@given(records=chains, data=st.data())
def test_an_edited_record_is_detected(field: str, records: list[AuditRecord], data: st.DataObject) -> None:
    place = data.draw(st.integers(0, len(records) - 1))
    records[place] = changed(records[place], **{field: EDITS[field]})
    assert Flaw.EDITED in flaws(records)


@given(records=chains, data=st.data())
def test_an_edit_with_a_recomputed_hash_breaks_the_next_link(records: list[AuditRecord], data: st.DataObject) -> None:
    place = data.draw(st.integers(0, len(records) - 2))
    forged = changed(records[place], by="mallory")
    records[place] = changed(forged, hash=hash_of(forged.spec))
    assert flaws(records) == [Flaw.UNLINKED]


@given(records=chains, data=st.data())
def test_a_dropped_record_is_a_gap(records: list[AuditRecord], data: st.DataObject) -> None:
    place = data.draw(st.integers(0, len(records) - 2))
    gone = records.pop(place)
    (finding,) = verify_records(STACK, records)
    assert finding.flaw is Flaw.GAP
    assert gone.metadata.name in finding.message


@given(records=chains, data=st.data())
def test_reordered_records_are_detected(records: list[AuditRecord], data: st.DataObject) -> None:
    moved = data.draw(st.permutations(records).filter(lambda order: order != records))
    assert set(flaws(moved)) & {Flaw.GAP, Flaw.OUT_OF_ORDER}


@given(records=chains, data=st.data())
def test_an_inserted_record_is_detected(records: list[AuditRecord], data: st.DataObject) -> None:
    place = data.draw(st.integers(1, len(records) - 1))
    forged = record(next_record(STACK, head_of(records[place - 1].spec), entry(99), NOW))
    records.insert(place, forged)
    assert Flaw.OUT_OF_ORDER in flaws(records)


@given(records=chains)
def test_a_checkpoint_reveals_a_truncated_chain(records: list[AuditRecord]) -> None:
    known = head_of(records[-1].spec)
    assert flaws(records[:-1]) == []
    assert flaws(records[:-1], holds=[known]) == [Flaw.CUT_OFF]


@given(records=chains, data=st.data())
def test_a_chain_continues_after_its_archived_part(records: list[AuditRecord], data: st.DataObject) -> None:
    cut = data.draw(st.integers(1, len(records) - 1))
    assert flaws(records[cut:], after=head_of(records[cut - 1].spec)) == []
    assert flaws(records[cut:])[0] is Flaw.GAP


def test_records_of_another_stack_are_detected() -> None:
    other = chain({}, {}, stack="ledger")
    assert {finding.flaw for finding in verify_records(STACK, other)} == {Flaw.MISNAMED, Flaw.UNLINKED}


def test_a_renamed_record_is_detected() -> None:
    first, second = chain({}, {})
    renamed = second.model_copy(update={"metadata": first.metadata})
    assert flaws([first, renamed]) == [Flaw.MISNAMED]


def test_a_duplicate_decision_is_detected() -> None:
    (first,) = chain({})
    again = record(next_record(STACK, head_of(first.spec), entry(0), NOW))
    assert flaws([first, again]) == [Flaw.REPEATED]


def test_new_empty_fields_do_not_change_old_hashes() -> None:
    spec = next_record(STACK, genesis(STACK), replace(entry(1), key="", by=None, groups=(), facts={}), NOW)
    raw = {k: v for k, v in spec.dump().items() if k not in ("key", "groups", "facts")}
    assert hash_of(AuditRecordSpec.model_validate(raw)) == spec.hash


def test_facts_that_are_not_valid_json_are_refused() -> None:
    with pytest.raises(ValueError, match="canonical JSON"):
        next_record(STACK, genesis(STACK), entry(1, {"large": 2**60}), NOW)


def test_the_hash_of_the_documented_record_is_correct() -> None:
    (shown,) = [e.obj for e in examples() if e.kind == "AuditRecord" and e.page == "docs/kinds/auditrecord.md"]
    spec = AuditRecordSpec.model_validate(shown["spec"])
    assert hash_of(spec) == spec.hash


def test_a_dropped_record_before_an_import_is_a_gap() -> None:
    records = chain({}, {}, {}, {})
    end = head_of(records[-1].spec)
    imported = AuditEntry(
        AuditAction.IMPORTED,
        AuditSubject(kind="AuditRecord", namespace="lockflight-system", name="payments-0000000004", uid="4"),
        facts={"upTo": {"sequence": end.sequence, "hash": end.hash}},
    )
    goes_on = record(next_record(STACK, end, imported, NOW))
    assert flaws([*records, goes_on]) == []
    assert flaws([*records[:2], goes_on]) == [Flaw.GAP]
    assert flaws([*records[:2], goes_on], partial=True) == [], "in the cluster alone, the archive has the others"


def test_the_latest_legal_hold_counts_in_any_order_of_the_records():
    def holding(each, action):
        return record(each.spec.with_fields(action=action))

    placed, other, lifted = chain({"text": "a lawsuit"}, {"text": "no hold"}, {})
    placed, lifted = holding(placed, AuditAction.HELD), holding(lifted, AuditAction.RELEASED)
    assert last_legal_hold([other]) == LegalHold()
    assert last_legal_hold([placed, other]) == LegalHold(1, "a lawsuit")
    assert last_legal_hold([placed, lifted]) == last_legal_hold([lifted, placed]) == LegalHold(3, "")


@pytest.mark.parametrize("sequence", [1, 3])
def test_a_record_with_the_right_hashes_and_the_wrong_number_does_not_follow(sequence: int) -> None:
    first, second = (one.spec for one in chain({}, {}))
    assert verify_next(head_of(first), second) == head_of(second)
    renumbered = next_record(STACK, Head(sequence - 1, first.hash), entry(1), NOW)
    with pytest.raises(BrokenChainError, match="does not follow number 1"):
        verify_next(head_of(first), renumbered)
