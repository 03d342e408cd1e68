"""What people decided under a released version still counts after an upgrade, and only for what they saw."""

import json
import lzma
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cache
from pathlib import Path

import pytest

from lockflight.api.release import Chart
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.ports.helm import HelmJob, RenderError
from tests.compatibility.approved import record
from tests.fakes.helm import StoredRevision
from tests.workflow.targets.test_drift import look
from tests.workflow.world import ROOT, FakeWorld

both_formats = pytest.mark.parametrize("format_", [1, 2])


@cache
def recorded(format_):
    return lzma.decompress((Path(record.__file__).parent / f"format-{format_}.json.xz").read_bytes())


async def upgrade(fake: FakeWorld, format_, situation):
    """Load what the released version left. Today's operator has not seen it yet."""
    stored = json.loads(recorded(format_))[situation]
    fake.clock.advance(datetime.fromisoformat(stored["now"]) - fake.clock.now())
    fake.helm._render = record.chart
    for name, labels in stored["namespaces"].items():
        fake.cluster.put_namespace(name, **{key.rpartition("/")[2]: value for key, value in labels.items()})
    for raw in stored["objects"]:
        raw["metadata"]["resourceVersion"] = "0"
        fake.cluster.break_raw(raw)
    fake.cluster.configs |= {tuple(key): text.encode() for *key, text in stored["configs"]}
    source = Chart(**fake.chart())
    chart = await fake.charts.pull(source, await fake.charts.resolve(source))
    for each in stored["helm"]:
        fields = each["revision"]
        labels = {name: fields[name] for name in ("release_digest", "plan", "promotion_uid", "version")}
        revision = Revision(fields["helm_release"], fields["revision"], HelmStatus(fields["status"]), **labels)
        name, values = revision.helm_release, each["values"]
        job = HelmJob(namespace=each["namespace"], helm_release=name, chart=chart, values=values, timeout=timedelta())
        fake.helm._kept[job.namespace, name].append(StoredRevision(revision, chart.digest, values, job))
    if situation == "accepted_drift":
        fake.helm.mutate = record.edited


def decided(fake):
    """The digests that decisions are bound to, and the phases of changes."""
    return {
        (raw["kind"], raw["metadata"]["name"]): (raw["status"]["planDigest"], raw["status"].get("phase"))
        for raw in fake.cluster.all_raw()
        if raw.get("status", {}).get("approvals")
    }


async def end_freeze(fake):
    await fake.delete("FreezeWindow", "stop")
    await fake.settle()


async def uncounted(fake):
    return " ".join(each["message"] for each in (await fake.status("ChangeRequest", "chg"))["uncountedApprovals"])


@both_formats
@pytest.mark.parametrize(
    "situation",
    [
        *("approved", "same_digest", "secret", "date", "random", "data", "riskier_today"),
        *("accepted_drift", "removal", "standard", "governed", "bulk", "rolled_back"),
    ],
)
async def test_an_approved_change_is_deployed_when_the_freeze_ends(fake, format_, situation):
    await upgrade(fake, format_, situation)
    before = decided(fake)
    await fake.settle()
    for _ in range(6):
        await look(fake)
    await fake.restart()
    await fake.settle()
    assert decided(fake) == before
    assert not fake.helm.calls
    for raw in fake.cluster.all_raw():
        assert not raw.get("status", {}).get("configuration")

    fake.helm.mutate = lambda obj: record.edited(obj) if situation == "accepted_drift" and not fake.helm.calls else obj
    await end_freeze(fake)
    status = await fake.status("Promotion", "go")
    assert status["phase"] == "Succeeded", [gate for gate in status["gates"] if gate["outcome"] == "Waiting"]
    assert status["plan"]["digestVersion"] == format_
    assert {key: digest for key, (digest, _) in decided(fake).items()} == {k: d for k, (d, _) in before.items()}


@both_formats
async def test_a_second_approval_completes_the_first(fake, format_):
    await upgrade(fake, format_, "half_approved")
    await end_freeze(fake)
    assert await fake.gate("go", "ChangeControl") == "ApprovalsMissing"
    await fake.approve("chg", "bob")
    await fake.settle()
    assert await fake.phase("go") == "Succeeded"


@both_formats
async def test_a_second_sign_off_completes_the_first(fake, format_):
    await upgrade(fake, format_, "sign_off")
    await fake.settle()
    assert await fake.phase("go") == "AwaitingSignOff"
    await fake.sign_off("go", "quentin")
    await fake.settle()
    assert (await fake.phase("go"), fake.helm.calls) == ("Succeeded", [])


@both_formats
async def test_an_approved_activity_begins_on_schedule(fake, format_):
    await upgrade(fake, format_, "activity")
    await fake.advance(hours=1)
    assert (await fake.status("ChangeRequest", "chg-1"))["phase"] == "Implement"


@both_formats
async def test_an_interrupted_deployment_continues(fake, format_):
    await upgrade(fake, format_, "interrupted")
    await fake.restart()
    await fake.settle()
    await fake.advance(minutes=1)
    assert await fake.phase("go") == "Succeeded"
    assert ("upgrade", "payments-db") not in fake.helm.calls


@both_formats
async def test_an_interrupted_rollback_continues(fake, format_):
    await upgrade(fake, format_, "interrupted_rollback")
    await fake.restart()
    await fake.settle()
    await fake.advance(minutes=1)
    assert await fake.phase("go") == "RolledBack", await fake.succeeded_message("go")
    assert await fake.running("production") == {"app": "0.9.0"}


async def test_a_change_that_nobody_approved_follows_the_new_rules(fake):
    await upgrade(fake, 1, "not_approved")
    await fake.settle()
    await fake.approve("chg")
    await end_freeze(fake)
    assert await fake.gate("go", "Risk") == "SecurityImpactMissing"
    assert [plan["digestVersion"] for plan in (await fake.status("ChangeRequest", "chg"))["plans"]] == [2]


async def test_an_edited_change_follows_the_new_rules(fake):
    await upgrade(fake, 1, "approved")
    await fake.settle()
    await fake.edit("ChangeRequest", "chg", title="more")
    await fake.settle()
    await fake.approve("chg")
    await end_freeze(fake)
    assert await fake.gate("go", "Risk") == "SecurityImpactMissing"


@both_formats
@pytest.mark.parametrize("is_seen_before", [False, True])
@pytest.mark.parametrize(
    "edit", [{"values": {"replicaCount": 9}}, {"soak": "1h"}, {"helm": {"unknownFields": "Ignore"}}]
)
async def test_an_old_approval_does_not_cover_other_values_or_rules(fake, format_, edit, is_seen_before):
    await upgrade(fake, format_, "approved")
    if is_seen_before:
        await fake.settle()
    original = await fake.raw("Environment", "production")
    await fake.edit("Environment", "production", **edit)
    await end_freeze(fake)
    assert not fake.helm.calls
    assert "refers to" in await uncounted(fake)

    fake.cluster.put(original)
    await fake.settle()
    assert await fake.phase("go") == "Succeeded"


async def test_an_old_approval_does_not_cover_what_only_an_upgrade_applies(fake):
    await upgrade(fake, 1, "approved")
    fake.helm._render = lambda job: record.chart(
        replace(job, values={**job.values, "hostNetwork": True}) if job.revision > 1 else job
    )
    await end_freeze(fake)
    assert not fake.helm.calls
    assert "from before the upgrade of Lockflight" in await uncounted(fake)


@both_formats
async def test_values_that_are_read_differently_need_a_new_approval_and_say_why(fake, format_):
    await upgrade(fake, format_, "block_without_line_break")
    await end_freeze(fake)
    assert not fake.helm.calls
    assert "from before the upgrade of Lockflight, which differs from what would be applied" in await uncounted(fake)


async def test_a_chart_that_does_not_render_for_a_moment_voids_nothing_and_reveals_nothing(fake):
    await upgrade(fake, 1, "secret")

    def failing(job):
        if job.values["db"]["password"] == "correct-horse":
            raise RenderError("correct-horse")
        return record.chart(job)

    fake.helm._render = failing
    await end_freeze(fake)
    assert not fake.helm.calls
    assert "correct-horse" not in json.dumps(fake.cluster.all_raw())
    fake.helm._render = record.chart
    await fake.advance(minutes=5)
    assert await fake.phase("go") == "Succeeded"


async def test_an_approved_rule_needs_a_new_approval_once_it_is_edited(fake):
    await upgrade(fake, 1, "governed")
    raw = fake.cluster.raw("Environment", ROOT, "base")
    fake.cluster.put({**raw, "spec": {**raw["spec"], "timeout": "20m"}})
    await end_freeze(fake)
    assert await fake.gate("go", "Rules") == "RuleApprovalsMissing"
