"""Reports on the records of released versions, which do not state who counted."""

from datetime import UTC, datetime

import pytest

from lockflight.api.auditrecord import AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.kinds import BY_NAME
from lockflight.insight.audit.population import (
    RecordedKind,
    approvals_of_override,
    approvals_of_start,
    describe_approval,
    people,
    people_in,
    recorded_changes,
)
from lockflight.policy.audit.events import Applied, Overridden
from lockflight.policy.history.deliveries import DeliveryRecords
from lockflight.policy.history.delivery_figures import recent_figures
from tests.compatibility.stored.fixtures import EVERYTHING, FORMATS, Stored

ALWAYS = datetime(2000, 1, 1, tzinfo=UTC), datetime(2999, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize("format_", FORMATS)
def test_every_deployment_that_needed_approvals_has_approvers(format_: str) -> None:
    changes = [
        change
        for stored in EVERYTHING
        if stored.format == format_
        for records in [[AuditRecord.model_validate(raw) for raw in stored["objects"] if raw["kind"] == "AuditRecord"]]
        for change in recorded_changes(records, *ALWAYS, "Production")
        if change.type in ("Normal", "Emergency") and change.kind is not RecordedKind.BY_HAND
    ]
    assert changes
    assert [change.row() for change in changes if not change.approvers] == []


@pytest.mark.parametrize("format_", FORMATS)
def test_an_approver_is_marked_as_inferred_unless_a_record_or_the_status_names_them(format_: str) -> None:
    by_records, by_status = set(), set()
    for stored in (each for each in EVERYTHING if each.format == format_):
        objects = stored["objects"]
        records = [AuditRecord.model_validate(raw) for raw in objects if raw["kind"] == "AuditRecord"]
        rows = recorded_changes(records, *ALWAYS, "Production")
        by_records |= {row.kind for row in rows if any(name.endswith(", inferred)") for name in row.approvers)}
        for change in (ChangeRequest.model_validate(raw) for raw in objects if raw["kind"] == "ChangeRequest"):
            if (approvers := people(change, (), ())[1]) != "-":
                has_begun = bool(change.status.used_by) or change.status.phase in ("Implement", "Review", "Closed")
                by_status.add((has_begun, approvers.endswith(", inferred)")))
    # Format 1 did not record the start of activities.
    assert by_records == ({RecordedKind.ACTIVITY} if format_ in ("format-2", "format-3") else set())
    assert by_status == {(False, False), (True, format_ in ("format-1", "format-2", "format-3"))}


def old_record(action: str, sequence: int, /, **facts: object) -> AuditRecordSpec:
    raw = next(each for stored in EVERYTHING for each in stored["objects"] if each["kind"] == "AuditRecord")
    return AuditRecordSpec.model_validate(raw["spec"] | {"action": action, "sequence": sequence, "facts": facts})


def old_start(sequence: int, action: str, **verdict: str) -> Applied:
    approvals = [{"role": "cab", "by": name, "decision": "Approved"} for name in ("alice", "bob")]
    change, verdicts = {"uid": "chg", "approvals": approvals}, [{"gate": "ChangeControl", **verdict}]
    facts = {"action": action, "environment": "production", "change": change, "verdicts": verdicts}
    return Applied.of(old_record("Applied", sequence, **facts))


def test_the_approvers_of_an_old_covered_rollback_are_inferred_from_its_deployment() -> None:
    deployment = old_start(1, "Deploy", message="change chg is approved by alice")
    rollback = old_start(2, "Rollback", reason="BackOut")
    assert [*map(describe_approval, approvals_of_start(deployment))] == ["alice (cab)"]
    assert [*map(describe_approval, approvals_of_start(rollback, [deployment]))] == ["alice (cab, inferred)"]


def test_who_overrode_a_freeze_is_inferred_for_an_old_record_also_if_its_start_is_in_the_archive() -> None:
    start = old_start(1, "Deploy", message="change chg is approved by alice")
    old = Overridden.of(old_record("Overridden", 2, approvals=[{"role": "cab", "by": "alice"}]))
    new = Overridden.of(old_record("Overridden", 2, approvals=[{"index": 0, "role": "cab", "by": "alice"}]))
    for starts in ([start], []):
        assert [*map(describe_approval, approvals_of_override(old, starts))] == ["alice (cab, inferred)"]
    assert [*map(describe_approval, approvals_of_override(new, []))] == ["alice (cab)"]


@pytest.mark.parametrize("format_", FORMATS)
def test_approvers_are_inferred_if_the_starts_are_in_the_archive_and_the_end_does_not_name_them(format_: str) -> None:
    marks = set()
    for stored in (each for each in EVERYTHING if each.format == format_):
        records = [AuditRecord.model_validate(raw) for raw in stored["objects"] if raw["kind"] == "AuditRecord"]
        for end in (each.spec for each in records if each.spec.action == "Finished" and each.spec.facts.get("usedBy")):
            if (approvers := people_in([r for r in records if r.spec.subject.uid == end.subject.uid])[1]) != "-":
                marks.add(approvers.endswith(", inferred)"))
    assert marks == {format_ in ("format-1", "format-2", "format-3")}


def test_what_an_old_status_lacks_is_answered_but_not_written_with_it() -> None:
    raw = next(
        each for each in Stored("format-1", "approved and waiting")["objects"] if each["kind"] == "ChangeRequest"
    )
    change = ChangeRequest.model_validate(raw)
    assert [need.role for need in change.status.roles_required] == ["cab"]
    assert "requiredApprovals" not in change.dump()["status"]


@pytest.mark.parametrize("format_", FORMATS)
def test_the_records_give_the_delivery_figures_of_the_objects(format_: str) -> None:
    counted = 0
    # Once builds are pruned, the objects know less than the records.
    for stored in (each for each in EVERYTHING if each.format == format_ and each.name != "builds pruned"):
        objects, now = stored["objects"], datetime.fromisoformat(stored["now"])
        promotions, releases, changes, records = (
            [BY_NAME[kind].model.model_validate(raw) for raw in objects if raw["kind"] == kind]
            for kind in ("Promotion", "Release", "ChangeRequest", "AuditRecord")
        )
        specs = sorted((each.spec for each in records if each.spec.stack == "payments"), key=lambda spec: spec.sequence)
        recorded = DeliveryRecords(specs)
        kept = [
            each
            for each in promotions
            if recorded.archived_before or not (each.status.phase and each.status.phase.final)
        ]
        # A change is recorded with its rollbacks when it ends.
        open_changes = [each for each in changes if not (each.status.phase and each.status.phase.ended)]
        environments = sorted({each.spec.environment_ref.name for each in promotions})
        of_objects, of_trail = (
            recent_figures(history, environments, now)
            for history in (
                DeliveryRecords().history(promotions, releases, changes),
                recorded.history(kept, releases, open_changes),
            )
        )
        assert (of_trail, recorded.has_unreadable) == (of_objects, False), stored
        counted += sum(row.figures.deployments for row in of_trail)
    assert counted
