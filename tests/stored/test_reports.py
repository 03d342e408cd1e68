"""Reports on the records of released versions, which do not state who counted."""

from datetime import UTC, datetime

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.insight.population import RecordedKind, recorded_changes
from tests.stored.fixtures import EVERYTHING, FORMATS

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
