"""The audit records of every version that made backups are enough to restore what a change owes."""

from datetime import UTC, datetime

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.policy.audit.backup.debts import later_changes, owed_by, rebuild
from lockflight.policy.audit.backup.format import Backup
from lockflight.policy.audit.record_comparison import ActualState, compare
from tests.compatibility.stored.fixtures import EVERYTHING, FORMATS
from tests.trails import divide

EMPTY = Backup("first", datetime(2020, 1, 1, tzinfo=UTC), "lockflight-system", {}, (), {})


@pytest.mark.parametrize("format_", FORMATS[2:])
def test_a_change_that_waits_for_its_review_is_rebuilt_from_its_records(format_: str) -> None:
    rebuilt = 0
    for stored in (each for each in EVERYTHING if each.format == format_ and each.name != "partly archived"):
        objects = stored["objects"]
        changes = [ChangeRequest.model_validate(each) for each in objects if each["kind"] == "ChangeRequest"]
        for change in (each for each in changes if each.status.phase is ChangePhase.REVIEW):
            records = [AuditRecord.model_validate(each) for each in objects if each["kind"] == "AuditRecord"]
            records.sort(key=lambda each: each.metadata.name)
            trail = divide(EMPTY, {"all": records})
            again, _ = rebuild(later_changes(trail)[change.metadata.uid], None, None, trail, EMPTY.at)

            assert set(owed_by(again)) >= set(owed_by(change)), stored
            assert _decided(again) == _decided(change), stored
            own = [each for each in records if each.spec.stack == change.metadata.namespace]
            assert compare(own, ActualState(changes=[again])) == (), stored
            rebuilt += 1
    assert rebuilt


def _decided(change: ChangeRequest) -> object:
    spec, status = change.spec, change.status
    uses = [(each.environment, each.promotion_uid, each.finished, each.approvals) for each in status.used_by]
    return spec.type, spec.release, spec.removes, spec.incident, status.approvals, status.review, uses
