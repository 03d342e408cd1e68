"""Even a backup with a valid signature is no proof of a decision that the audit trail does not have."""

import re
from copy import deepcopy
from dataclasses import replace

from lockflight.api.environment import Environment
from lockflight.api.governance import approval_numbers
from lockflight.policy.audit.backup.format import ChainRange
from lockflight.policy.audit.backup.objects import object_key
from lockflight.policy.audit.backup.plan import Survey, plan_restore
from lockflight.policy.audit.chain import head_of
from lockflight.workflow.audit.backup.store import BackupStore
from lockflight.workflow.audit.continuity import each_record
from tests.trails import divide
from tests.workflow.hubs import backed_up_hub

CHANGE = ("ChangeRequest", "payments", "chg-1.1.0")
SIGNED_OFF = ("Promotion", "payments", "payments-1.1.0-uat")
RELEASE = ("Release", "payments", "payments-1.1.0")
OTHER_PLAN = "sha256:" + "0" * 64

FORGERIES = {
    "another approver": (CHANGE, lambda status: status["approvals"][0].update(by="bob")),
    "other groups": (CHANGE, lambda status: status["approvals"][0].update(groups=["cab"])),
    "another role": (CHANGE, lambda status: status["approvals"][0].update(role="ecab")),
    "another plan": (CHANGE, lambda status: status["approvals"][0].update(planDigest=OTHER_PLAN)),
    "another generation": (CHANGE, lambda status: status["approvals"][0].update(generation=2)),
    "for somebody else": (CHANGE, lambda status: status["approvals"][0].update(onBehalfOf="bob")),
    "a second approval": (CHANGE, lambda status: status["approvals"].append({**status["approvals"][0], "by": "bob"})),
    "a closed change": (CHANGE, lambda status: status.update(phase="Closed")),
    "another sign-off": (SIGNED_OFF, lambda status: status["signOffs"][0].update(by="quinn")),
    "another end": (SIGNED_OFF, lambda status: status.update(phase="Failed")),
}


async def backed_up():
    hub = await backed_up_hub()
    store = BackupStore(hub.process.deps, hub.manifests, hub.archive, hub.key)
    chains = {}
    async for stack, record in each_record(store.deps, store.archive):
        chains.setdefault(stack, []).append(record)
    return await store.load("latest"), chains


def planned(backup, records, key=None, forge=None):
    objects = {object_key(manifest): deepcopy(manifest) for manifest in backup.objects}
    if forge:
        forge(objects[key]["status"])
    forged = replace(backup, objects=list(objects.values()))
    plan = plan_restore(forged, divide(forged, records), (), Survey())
    return {object_key(manifest): manifest for manifest in plan.objects}, "\n".join(
        note.text for note in plan.all_notes()
    )


async def test_a_forged_decision_is_not_restored_and_is_named() -> None:
    backup, records = await backed_up()
    objects, notes = planned(backup, records)
    assert len(objects) == len(backup.objects)
    assert all(re.match(r"Environment \S+ (ran|still runs) ", line) for line in notes.splitlines()), notes
    for name, (key, forge) in FORGERIES.items():
        objects, notes = planned(backup, records, key, forge)
        assert key not in objects, name
        assert f"{key[2]} is not restored" in notes, name


async def test_a_forged_passage_does_not_count() -> None:
    def forge(status) -> None:
        status["environments"].append({**status["environments"][-1], "name": "production"})

    objects, notes = planned(*await backed_up(), RELEASE, forge)
    passed = {row["name"] for row in objects[RELEASE]["status"]["environments"] if "signedOffAt" in row}
    assert passed == {"integration", "uat"}
    assert "does not count as having passed production" in notes


async def test_a_forged_approval_of_a_rule_is_for_an_earlier_generation() -> None:
    key = ("Environment", "payments", "production")
    forged = {"role": "risk", "decision": "Approved", "by": "bob", "generation": 1, "planDigest": OTHER_PLAN}
    objects, notes = planned(*await backed_up(), key, lambda status: status.update(approvals=[forged]))
    assert objects[key]["metadata"]["generation"] == 2
    assert "production has to be approved again" in notes


async def test_later_decisions_on_a_rule_keep_their_numbers_when_its_list_is_full() -> None:
    backup, records = await backed_up()
    key = ("Environment", "payments", "production")
    rule = next(each.spec.subject for each in records["payments"] if each.spec.subject.name == "production")
    approval = next(each.spec for each in records["payments"] if each.spec.action == "Approved")
    trail = divide(backup, records)
    trail.later_by_uid[rule.uid] = [
        approval.with_fields(subject=rule, facts={**approval.facts, "index": number, "generation": number + 1})
        for number in range(130)
    ]
    objects = {object_key(manifest): manifest for manifest in plan_restore(backup, trail, (), Survey()).objects}
    restored = Environment.model_validate(objects[key])
    assert approval_numbers(restored.status) == (*range(127), 129)
    assert restored.metadata.generation == 131


async def test_a_record_that_the_signature_does_not_cover_proves_nothing() -> None:
    backup, records = await backed_up()
    approval = [record.spec for record in records["payments"] if record.spec.action == "Approved"][-1]
    before = head_of(records["payments"][approval.sequence - 2].spec)
    objects, _ = planned(replace(backup, chains={**backup.chains, "payments": ChainRange(1, before)}), records)
    assert CHANGE not in objects
