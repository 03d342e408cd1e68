"""What a record Described holds of a change, and when there is another one."""

import json

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangePhase, FieldChange
from lockflight.api.release import Release
from lockflight.policy.audit.chain import genesis, next_record
from lockflight.policy.audit.facts import UnreadableRecordError
from lockflight.policy.audit.retention.descriptions import (
    MAX_DESCRIPTION_BYTES,
    description_entry,
    is_worth_describing,
    read_description,
    state_of,
)
from lockflight.workflow.audit.trail import record_manifest
from tests.unit.policy.builders import NOW, PLAN_DIGEST, ROOT, STACK, change

CHANGE = change()


def with_status(**fields):
    return CHANGE.with_fields(status=CHANGE.status.with_fields(**fields))


def with_plans(count, **fields):
    return with_status(plans=(CHANGE.status.plans[0].with_fields(**fields),) * count)


def recorded(described, release=None):
    spec = next_record(STACK, genesis(STACK), description_entry(described, release), NOW)
    return AuditRecord.model_validate(record_manifest(spec, ROOT))


def test_a_change_is_read_as_it_was_without_advice():
    read = read_description(recorded(with_status(how_to_approve="lockflight approve"))).change
    assert (read.spec, read.status, read.metadata.creator) == (CHANGE.spec, CHANGE.status, CHANGE.metadata.creator)


@pytest.mark.parametrize(
    ("field", "value", "is_secret"),
    [
        ("spec.template.spec.containers[app].env[DB_PASSWORD].value", "hunter22", True),
        ("spec.template.spec.containers[app].env", '[{"name": "DB_PASSWORD", "value": "hunter22"}, {"na…', True),
        ("spec.template.spec.containers[app].args", '["--password", "hunter22"]', True),
        ("data.url", "postgres://app:hunter22@db/ledger", True),
        ("data.app.properties", "…db.password=hunter22", True),
        ("spec.template.spec.containers[app].image", "registry.example/hunter22:1.0", False),
        ("spec.template.spec.containers[app].env", '[{"name": "DB_USER", "value": "hunter22"}]', False),
    ],
)
def test_passwords_in_a_plan_are_masked(field, value, is_secret):
    row = FieldChange(object="Deployment app", how="Changed", field=field, old=value, new=value)
    assert ("hunter22" in json.dumps(recorded(with_plans(1, changes=(row,))).dump())) is not is_secret


def test_an_old_plan_loses_the_password_of_its_release_wherever_the_chart_has_put_it():
    chart = {"oci": "oci://registry.example/charts/app", "version": "1.0.0"}
    component = {"name": "app", "chart": chart, "values": {"password": "Hunter22"}}
    spec = {"application": "payments", "version": "1.0.0", "components": [component]}
    release = Release.model_validate({"metadata": {"name": "payments-1.0.0", "namespace": STACK}, "spec": spec})
    row = FieldChange(object="Job load", how="Changed", field="command", old="a://b:***@c", new="mysql -pHunter22")
    [shown] = read_description(recorded(with_plans(1, changes=(row,)), release)).change.status.plans[0].changes
    assert (shown.old, shown.new) == ("a://b:***@c", "mysql -p(secret)")


@pytest.mark.parametrize(("plans", "omitted"), [(1, ()), (20, ("plans.changes",)), (128, ("plans.changes", "plans"))])
def test_the_largest_change_fits_into_a_record(plans, omitted):
    row = FieldChange(object="o" * 200, how="Added", field="f" * 200)
    large = with_plans(plans, changes=(row,) * 64, more_changes=1, summary="s" * 2048, all_changes="a" * 4096)
    record = recorded(large)
    description = read_description(record)
    assert len(json.dumps(record.dump())) < MAX_DESCRIPTION_BYTES
    assert (description.omitted, description.change.status.approvals) == (omitted, CHANGE.status.approvals)
    assert all(len(each.changes) + each.more_changes == 65 for each in description.change.status.plans)


def test_a_modified_record_is_refused():
    record = recorded(CHANGE)
    record.spec.facts["changeRequest"]["spec"]["reason"] = "Something else"
    with pytest.raises(UnreadableRecordError, match="was modified"):
        read_description(record)


def test_decisions_and_plans_are_new_states_but_messages_are_not():
    assert state_of(with_status(waits_for="five more minutes")) == state_of(CHANGE)
    assert state_of(with_status(approvals=CHANGE.status.approvals[:1])) != state_of(CHANGE)
    assert state_of(with_status(plan_digest=f"sha256:{'f' * 64}")) != state_of(CHANGE)


@pytest.mark.parametrize(
    ("phase", "last_plan", "expected"),
    [(ChangePhase.NEW, None, False), (ChangePhase.ASSESS, None, True), (ChangePhase.ASSESS, PLAN_DIGEST, False)],
)
def test_drafts_and_lost_plans_are_not_recorded_by_themselves(phase, last_plan, expected):
    assert is_worth_describing(with_status(phase=phase, plan_digest=None, last_plan_digest=last_plan)) is expected


def test_a_record_has_no_empty_facts():
    assert list(description_entry(CHANGE, None).facts) == ["changeRequest"]
