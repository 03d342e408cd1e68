"""Everything that a released version stored opens whole, and today's operator continues where that one stopped."""

import asyncio
import base64
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.kinds import BY_NAME
from lockflight.cli.audit import pack
from lockflight.formats import spellings
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.audit.archive import read_record, record_line
from lockflight.policy.audit.chain import hash_of
from lockflight.policy.audit.events import Unreadable, read
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.plans import model as plan
from lockflight.workflow.audit.archive import Archiver, Retention
from lockflight.workflow.audit.trail import AuditTrail
from tests.canaries import at_step
from tests.compatibility.stored.fixtures import EVERYTHING, FORMATS, Stored
from tests.compatibility.upgrade.releases import RELEASED
from tests.fakes import FakeArchive
from tests.trails import verify_records
from tests.unit.cli.fakes import Clock, FakeApi, data, run
from tests.workflow.promotions.test_canaries import Canary
from tests.workflow.targets.test_drift import look
from tests.workflow.tickets import Connector
from tests.workflow.world import ROOT, FakeWorld

# Clusters and notifiers need Secrets, which the fixtures do not have.
# The operator does not come to rest during a canary, which has a test of its own.
RUNNING = [each for each in EVERYTHING if not each.name.startswith(("Cluster", "Notifier", "canary paused"))]
RICH = [each for each in EVERYTHING if each.name[0].islower() or each.name.endswith(("cancelled", "canceled", "back"))]
SINCE_FORMAT_3 = FORMATS[FORMATS.index("format-3") :]
SINCE_FORMAT_4 = FORMATS[FORMATS.index("format-4") :]
SINCE_FORMAT_5 = FORMATS[FORMATS.index("format-5") :]
SINCE_FORMAT_6 = FORMATS[FORMATS.index("format-6") :]
SINCE_FORMAT_7 = FORMATS[FORMATS.index("format-7") :]


def _leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict | list):
        for key, member in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _leaves(member, f"{path}/{key}")
    elif value is not None:
        yield path, value


def _phases(world: FakeWorld) -> dict[tuple[str, str], object]:
    return {(o.kind, o.metadata.name): getattr(o.status, "phase", None) for o in world.cluster.everything()}


async def _upgraded(stored: Stored) -> FakeWorld:
    """The cluster after today's operator has started and compared every target."""
    world = stored.world()
    await world.restart()
    for _ in range(6 if stored["helm"] else 0):
        await look(world)
    return world


def _api(world: FakeWorld, stored: Stored) -> FakeApi:
    api = FakeApi(*world.cluster.all_raw())
    api.secrets = {name: [] for name in world.cluster.namespaces}
    # The chain of the operator's namespace, which a ChangeSystem is recorded in, has no targets.
    api.bound_namespaces = lambda stack: [] if stack == ROOT else sorted(api.secrets)  # type: ignore[method-assign]
    created = min(
        o["metadata"]["creationTimestamp"] for o in stored["objects"] if o["kind"] == "Release" or not stored["helm"]
    )
    for row in stored["helm"]:
        revision = row["revision"]
        name, number = revision["helm_release"], revision["revision"]
        labels = {
            "name": name,
            "status": revision["status"],
            plan.PLAN_LABEL: revision["plan"],
            plan.PROMOTION_LABEL: revision["promotion_uid"],
        }
        # Few revisions in the fixtures have a time. This one is late enough for the revision to be compared.
        at = revision.get("created_at") or (created if stored["archive"] else stored["now"])
        secret = {"name": f"sh.helm.release.v1.{name}.v{number}", "labels": labels, "creationTimestamp": at}
        api.secrets[row["namespace"]].append(secret)
    return api


def _run(world: FakeWorld, api: FakeApi, *arguments: str) -> Any:
    clock = Clock()
    clock.now = world.clock.now  # type: ignore[method-assign]
    result = run(api, *arguments, "-o", "json", clock=clock)
    assert result.exit_code == 0, result.output
    assert "cannot be read" not in result.stderr
    return data(result)


@pytest.mark.parametrize("format_", FORMATS)
def test_every_stored_value_is_read(format_: str) -> None:
    renamed = {r.old: r.new for r in (*spellings.FIELDS, *spellings.VALUES) if r.old not in ("putBack", "PutBack")}
    renamed |= spellings.REASONS | spellings.CONDITION_TYPES  # type: ignore[operator]
    for raw in (obj for each in EVERYTHING if each.format == format_ for obj in each["objects"]):
        read = BY_NAME[raw["kind"]].model.model_validate(raw).dump()
        if raw["kind"] == "AuditRecord":
            assert read["spec"] == raw["spec"]
            continue
        values = dict(_leaves(read))
        for path, value in _leaves({part: raw.get(part, {}) for part in ("spec", "status")}):
            today = path.replace("/spec/putBack", "/spec/revertDrift").replace("/putBack", "/revert")
            today = "/".join(renamed.get(step, step) for step in today.split("/"))
            assert values[today] in (renamed.get(value, value), str(value).replace("+00:00", "Z")), path


def test_the_fixtures_have_every_former_spelling() -> None:
    text = str([each["objects"] for each in EVERYTHING])
    assert [r for r in (*spellings.FIELDS, *spellings.VALUES) if f"'{r.old}'" not in text] == []


@pytest.mark.parametrize("stored", RUNNING, ids=str)
async def test_an_upgrade_deploys_nothing_and_records_nothing_again(stored: Stored) -> None:
    before = stored.world()
    world = await _upgraded(stored)
    assert world.helm.calls == []
    # An approval that has not begun may be asked for the impact on security, which format 1 did not require.
    moved = {name: phase for name, phase in _phases(world).items() if _phases(before).get(name, "new") != phase}
    expected = [("Authorize", "Assess")]
    if all(each["kind"] != "Environment" for each in stored["objects"]):
        # A freeze that no stack can see is no longer shown as Active.
        expected.append(("Active", "NoStack"))
    assert [name for name, phase in moved.items() if (_phases(before).get(name), phase) not in expected] == []
    records, old = world.records(), before.records()
    assert [r for r in old if r not in records] == []
    assert "inferred" not in str(world.cluster.all_raw())
    # Formats 1 to 7 did not record the changes themselves. Each gets one, and another if it gains an opening.
    described = [r.spec.subject.uid for r in records if r not in old and r.spec.action == "Described"]
    opened = [r.spec.subject.uid for r in records if r not in old and r.spec.action == "GuardOpened"]
    assert sorted(described) == sorted([*set(described), *opened])
    # Format 1 did not record the start of activities, and formats 1 to 4 no adverse events.
    new = [(r.spec.action, r.spec.key) for r in records if r not in old and r.spec.action != "Described"]
    assert [(action, key) for action, key in new if action not in ("Started", "AdverseEvent", "GuardOpened")] == []
    # Nor did they record openings. One that lasts needs its record, so that its writes are listed when it closes.
    still_open = [each["name"] for each in stored["namespaces"] if each["breakGlass"]]
    if stored.format in SINCE_FORMAT_5:
        # Up to format 7, no adverse event said that a change was deferred, or that its condition was confirmed.
        is_unrecorded = stored.name in ("candidate deferred", "condition confirmed")
        assert [action for action, _ in new] == ["AdverseEvent"] * is_unrecorded
    else:
        assert [key.partition("/")[0] for action, key in new if action == "GuardOpened"] == still_open
    if new or described:
        await world.restart()
        await world.settle()
        assert world.records() == records
    for change in (obj for obj in before.cluster.everything() if obj.kind == "ChangeRequest"):
        findings = (await world.status("ChangeRequest", change.metadata.name)).get("findings")
        assert findings == (await before.status("ChangeRequest", change.metadata.name)).get("findings")
    assert _run(world, _api(world, stored), "audit", "verify")["findings"] == []


@pytest.mark.parametrize("stored", RICH, ids=str)
def test_packs_checkpoints_and_reports_open(stored: Stored, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, text in {**stored["pack"], "../key.pem": stored["key"], "../checkpoint": stored["checkpoint"]}.items():
        path = tmp_path / "pack" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(base64.b64decode(text) if name.endswith(".sig") else text.encode())
    world, key = stored.world(), ("--key", str(tmp_path / "key.pem"))
    monkeypatch.setattr(pack, "_registries", lambda *_, **__: world.artifact_signatures)
    api = _api(world, stored)
    assert _run(world, api, "audit", "verify-pack", str(tmp_path / "pack"), *key)["signed"] is True
    _run(world, api, "audit", "verify", "--checkpoint", str(tmp_path / "checkpoint"), *key)
    _run(world, api, "audit", "export", "--to", str(tmp_path / "again"))
    _run(world, api, "audit", "verify-pack", str(tmp_path / "again"))
    assert "unreadable" not in _run(world, api, "board")
    reports = {"ChangeRequest": "change", "Release": "release", "Environment": "environment"}
    for obj in stored["objects"]:
        if obj["kind"] in reports:
            assert _run(world, api, "report", reports[obj["kind"]], obj["metadata"]["name"])["sections"]


@pytest.mark.parametrize("format_", FORMATS)
async def test_an_archive_is_read_and_continued(format_: str, tmp_path: Path) -> None:
    stored = Stored(format_, "partly archived")
    lines = {name: line.encode() for name, line in stored["archive"].items()}
    assert {name: record_line(read_record(name, line)) for name, line in lines.items()} == lines
    world, archive = await _upgraded(stored), FakeArchive()
    assert world.records()[0].spec.sequence > 1
    for name, line in lines.items():
        await archive.put(name, line, world.clock.now())
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(line)
    await world.freeze("another")
    await world.settle()
    await Archiver(
        world.process.deps,
        AuditTrail(world.cluster, world.clock, ROOT, archive, persons=BUILT_IN),
        archive,
        Retention(),
    ).round()
    described = [each for each in world.records(AuditAction.DESCRIBED) if record_line(each) not in lines.values()]
    assert len(await archive.names("records/")) == len(lines) + len(described) + 1
    command = ("audit", "verify", "--archive", str(tmp_path))
    (chain,) = (await asyncio.to_thread(_run, world, _api(world, stored), *command))["stacks"]
    assert chain["from"] == 1


@pytest.mark.parametrize("format_", FORMATS)
async def test_a_further_edit_by_hand_is_added_to_the_open_record(format_: str) -> None:
    world = await _upgraded(Stored(format_, "edited by hand"))
    edited = world.helm.mutate
    world.helm.mutate = lambda obj: {**edited(obj), "spec": {**edited(obj)["spec"], "replicas": 7}}
    for _ in range(12):
        await look(world)
    (record,) = (obj for obj in world.cluster.everything() if obj.metadata.name.startswith("unauthori"))
    findings = (await world.status("ChangeRequest", record.metadata.name))["findings"]
    assert [("image" in row["what"], "settled" in row) for row in findings] == [
        (True, False),
        (False, True),
        (False, False),
    ]
    assert "replicas is 7" in findings[-1]["what"]


@pytest.mark.parametrize("format_", FORMATS)
def test_the_population_names_the_target_of_an_edit_by_hand(format_: str) -> None:
    stored = Stored(format_, "drift reverted on request")
    world, period = stored.world(), ("--from", "2026-12-01", "--to", "2026-12-01", "--tier", "Production")
    rows = _run(world, _api(world, stored), "audit", "population", *period)["changes"]
    assert [(row["kind"], row["environment"], row["application"]) for row in rows] == [
        (kind, "production", "payments") for kind in ("Deployment", "By hand", "Revert")
    ]


async def test_an_activity_that_is_recorded_by_the_upgrade_is_listed_when_it_took_place() -> None:
    stored = Stored("format-1", "ChangeRequest of an exercise that goes on")
    world = stored.world()
    world.clock.advance(timedelta(days=100))
    await world.restart()
    rows = _run(world, _api(world, stored), "audit", "population", "--from", "2026-12-01", "--to", "2026-12-31")
    assert [row["kind"] for row in rows["changes"]] == ["Activity"]


def test_a_correction_of_drift_without_revisions_accounts_for_only_one() -> None:
    stored = Stored("format-1", "drift corrected")
    api = _api(stored.world(), stored)
    secrets = api.secrets["payments-integration"]
    secrets.append({**secrets[-1], "name": "sh.helm.release.v1.payments-app.v3"})
    (finding,) = data(run(api, "audit", "verify", "-o", "json"))["findings"]
    assert "revision 3 is newer than the last recorded" in finding["message"]


@pytest.mark.parametrize("format_", FORMATS)
async def test_a_standard_change_stays_usable(format_: str) -> None:
    world = await _upgraded(Stored(format_, "standard change"))
    release = await world.release("1.0.1", values={"app": {"greeting": "1.0.0"}})
    await world.change("std", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    promotion = await world.promote(release, "production")
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("format_", FORMATS)
async def test_an_approval_that_waited_for_a_freeze_is_used(format_: str) -> None:
    world = await _upgraded(Stored(format_, "approved and waiting"))
    await world.delete("FreezeWindow", "stop")
    await world.settle()
    assert await world.phase("payments-1.0.0-production") == "Succeeded"


@pytest.mark.parametrize("format_", FORMATS)
async def test_the_next_edit_of_a_rule_is_recorded_without_the_renamings(format_: str) -> None:
    for name, environment in (("standard change", "production"), ("data classes", "integration")):
        world = await _upgraded(Stored(format_, name))
        await world.edit("Environment", environment, timeout="20m")
        await world.settle()
        assert world.records(AuditAction.RULES_CHANGED)[-1].spec.facts["diff"] == [{"path": "/timeout", "to": "20m"}]


async def test_data_classes_in_the_former_spelling_pass_the_gate() -> None:
    world = await _upgraded(Stored("format-1", "data classes"))
    components = (await world.raw("Release", "payments-1.0.0"))["spec"]["components"]
    promotion = await world.promote(await world.release("1.1.0", components=components), "integration")
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"


def test_respelling_a_record_is_an_edit() -> None:
    (raw,) = (
        o for o in Stored("format-1", "Promotion was taken back")["objects"] if o["spec"].get("action") == "TakenBack"
    )
    spec = AuditRecord.model_validate(raw).spec
    assert (spec.action, hash_of(spec)) == (AuditAction.ROLLED_BACK, spec.hash)
    respelled = AuditRecord.model_validate({**raw, "spec": {**raw["spec"], "action": "RolledBack"}}).spec
    for edited in (respelled, spec.with_fields(facts={}), spec.with_fields(action=AuditAction.FINISHED)):
        assert hash_of(edited) != spec.hash


def test_every_released_format_has_a_fixture() -> None:
    assert {f"format-{number}" for number in RELEASED.values()} == set(FORMATS)


def test_the_fixtures_have_every_kind() -> None:
    assert {obj["kind"] for each in EVERYTHING for obj in each["objects"]} == set(BY_NAME)


@pytest.mark.parametrize("stored", [each for each in EVERYTHING if each.name.startswith("ticket approved")], ids=str)
async def test_an_approval_from_a_ticket_is_used(stored: Stored) -> None:
    world = await _upgraded(stored)
    connector = Connector(world)
    await connector.report()
    # The operator asked for this reading before the upgrade, which is too long ago. It asks again.
    await connector.answer()
    assert await world.phase("p") == "Waiting"
    await world.advance(seconds=45)
    await connector.answer()
    assert await world.phase("p") == "Succeeded"


@pytest.mark.parametrize("format_", SINCE_FORMAT_3)
async def test_argo_cd_goes_back_to_the_artifact_of_a_stored_revision(format_: str) -> None:
    world: Any = await _upgraded(Stored(format_, "deployed by argo cd"))
    assert world.tools.synced == []
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert await world.phase("back") == "Succeeded"
    assert world.tools.synced == [await world.artifact("payments-1.0.0-integration")]


@pytest.mark.parametrize("format_", SINCE_FORMAT_3)
@pytest.mark.parametrize(
    ("name", "kind", "waiting", "phase"),
    [
        ("metrics being verified", "Promotion", "payments-1.1.0-integration", "Succeeded"),
        ("metrics in a soak", "Promotion", "payments-1.0.0-production", "Succeeded"),
        ("metrics being watched", "ChangeRequest", "chg-1.1.0", "Review"),
    ],
)
async def test_an_analysis_is_continued(format_: str, name: str, kind: str, waiting: str, phase: str) -> None:
    world: Any = Stored(format_, name).world()
    await world.restart()
    await world.minutes(26)
    assert (await world.status(kind, waiting))["phase"] != phase
    await world.minutes(1)
    assert (await world.status(kind, waiting))["phase"] == phase


@pytest.mark.parametrize("format_", SINCE_FORMAT_3)
async def test_a_paused_canary_can_be_resumed(format_: str) -> None:
    world = Stored(format_, "canary paused").world()
    canary = Canary(world)
    canary.status = at_step(3)
    try:
        await canary.wait()
        assert ((await canary.shown())["phase"], canary.written) == ("Deploying", [])
        await canary.decide(pause="step-4")
        assert canary.written == [{"pauseConditions": None}]
        canary.status = {}
        await canary.wait()
        assert (await world.phase(canary.promotion), world.helm.calls) == ("Succeeded", [])
    finally:
        await world.kill()


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
@pytest.mark.parametrize(
    "name", ["reviewed and signed", "review waived", "finding waived", "deletion of data approved"]
)
async def test_an_approved_release_needs_no_new_evidence_or_waiver(format_: str, name: str) -> None:
    world = await _upgraded(Stored(format_, name))
    assert await world.phase("payments-1.1.0-production") == "OnHold"
    await world.delete("FreezeWindow", "stop")
    await world.settle()
    assert await world.phase("payments-1.1.0-production") == "Succeeded"
    assert not list(verify_records(world.stack, world.records()))


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
@pytest.mark.parametrize(
    ("name", "version", "reason"),
    [
        ("finding blocks", "1.0.0", "FindingsNotWaived"),
        ("finding waived", "1.1.0", "FindingsNotWaived"),
        ("failed release created again", "1.0.0", "EvidenceFailed"),
    ],
)
async def test_failures_last_and_waivers_end(format_: str, name: str, version: str, reason: str) -> None:
    world = await _upgraded(Stored(format_, name))
    await world.advance(days=3)
    assert (await world.gate(f"payments-{version}-production", "Evidence"), world.helm.calls) == (reason, [])


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
async def test_a_condition_is_enforced_until_it_is_confirmed(format_: str) -> None:
    world = await _upgraded(Stored(format_, "condition unmet"))
    assert await world.gate("payments-1.0.0-production", "ChangeControl") == "ConditionUnmet"
    await world.approve("chg", "bob", confirms=[0])
    await world.settle()
    assert await world.phase("payments-1.0.0-production") == "Succeeded"


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
async def test_a_recorded_rejection_still_rules_out_a_standard_change(format_: str) -> None:
    world = await _upgraded(Stored(format_, "rejected change deleted"))
    await world.change("std", "payments-1.0.1", "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    promotion = await world.promote("payments-1.0.1", "production", changeRequestRef={"name": "std"})
    await world.settle()
    assert (await world.gate(promotion, "StandardPattern"), world.helm.calls) == ("PatternExceeded", [])


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
async def test_the_history_of_a_change_keeps_the_reason_of_a_rollback(format_: str) -> None:
    world = await _upgraded(Stored(format_, "backed out and proposed again"))
    events = (await world.status("ChangeRequest", "again"))["history"]["events"]
    assert ("RolledBack", "it is slow") in [(each["type"], each.get("comment")) for each in events]


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
def test_the_custody_of_a_commit_is_traced(format_: str) -> None:
    stored = Stored(format_, "reviewed and signed")
    world = stored.world()
    (deployment,) = _run(world, _api(world, stored), "audit", "custody", "2026-Q4")["deployments"]
    # Format 4 stored only the merge, without the commit that it adds.
    count = 2 if format_ in SINCE_FORMAT_5 else 1
    assert [commit["review"] for commit in deployment["commits"]] == ["Reviewed"] * count
    assert (deployment["approvers"], len(deployment["artifacts"])) == (["alice (cab)"], 2)


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
@pytest.mark.parametrize(("name", "hooks"), [("hooks with argo cd", ["pre-rollback undo"]), ("central argo cd", [])])
async def test_argo_cd_goes_back_with_hooks_and_in_other_clusters(format_: str, name: str, hooks: list[str]) -> None:
    world: Any = await _upgraded(Stored(format_, name))
    assert "pin" not in world.faults.calls
    await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.advance(seconds=10)
    assert (await world.phase("back"), world.tools.hooks) == ("Succeeded", hooks)


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
@pytest.mark.parametrize(("error_rate", "follows"), [(0, True), (0.9, False)])
async def test_the_next_cluster_follows_only_a_healthy_one(format_: str, error_rate: float, follows: bool) -> None:
    world: Any = await _upgraded(Stored(format_, "metrics between clusters"))
    world.prometheus.report(error_rate)
    await world.minutes(5)
    await world.advance(hours=2)
    assert bool(world.helm.deployed("us/payments-production", "payments-app")) == follows


@pytest.mark.parametrize("format_", SINCE_FORMAT_4)
async def test_a_backup_is_restored_with_its_unused_approval(format_: str) -> None:
    lost: Any = Stored(format_, "backed up").world()
    hub = await lost.lose(archived=False)
    await hub.restore()
    await hub.resume()
    promotion = await hub.promote("payments-1.1.0", "production")
    await hub.settle()
    assert (await hub.phase(promotion), await hub.findings()) == ("Succeeded", [])


@pytest.mark.parametrize("format_", SINCE_FORMAT_5)
@pytest.mark.parametrize(
    ("name", "promotion", "due"),
    [
        ("adoption approved", "payments-1.4.0-adopted-production-production", "2027-01-14T10:05Z"),
        ("handover approved after an edit", "payments-1.0.0-production-remove", "2027-02-04T09:05Z"),
        ("replacement approved while an edit waits", "payments-1.1.1-production", "2027-02-23T08:00Z"),
        ("patch waits for its window", "payments-1.0.1-production", "2027-02-02T09:05Z"),
        ("soak interrupted by crashes", "payments-1.0.0-uat", "2026-12-01T11:04:10Z"),
    ],
)
async def test_what_only_waited_for_its_time_starts_then(format_: str, name: str, promotion: str, due: str) -> None:
    world = await _upgraded(Stored(format_, name))
    assert await world.phase(promotion) == "Waiting"
    world.clock.move_to(datetime.fromisoformat(due))
    await world.settle()
    assert await world.phase(promotion) == ("AwaitingSignOff" if promotion.endswith("uat") else "Succeeded")


@pytest.mark.parametrize("format_", SINCE_FORMAT_5)
async def test_releases_that_were_approved_together_start(format_: str) -> None:
    world = await _upgraded(Stored(format_, "approved together"))
    await world.delete("FreezeWindow", "stop")
    await world.settle()
    assert {await world.phase(f"{name}-1.0.0-production") for name in ("payments", "web")} == {"Succeeded"}


@pytest.mark.parametrize("format_", SINCE_FORMAT_5)
async def test_an_emergency_still_covers_its_rollback(format_: str) -> None:
    world = await _upgraded(Stored(format_, "emergency displaced a candidate"))
    await world.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "inc"}
    )
    await world.settle()
    assert (await world.phase("back"), await world.running("production")) == ("Succeeded", {"app": "1.0.0"})


@pytest.mark.parametrize("format_", SINCE_FORMAT_5)
async def test_a_generated_password_is_not_replaced_without_consent(format_: str) -> None:
    world = await _upgraded(Stored(format_, "password generated"))
    release = await world.release("1.1.0", values={"app": {"keys": {"password": "another"}}})
    promotion = await world.promote(release, "integration")
    await world.settle()
    assert await world.gate(promotion, "Binding") == "DeletesData"


@pytest.mark.parametrize("format_", SINCE_FORMAT_6)
@pytest.mark.parametrize(
    ("name", "leaves"), [("candidate would undo a fix", False), ("loss of a fix accepted", True), ("train held", False)]
)
async def test_what_stopped_a_candidate_or_let_it_go_still_does(format_: str, name: str, leaves: bool) -> None:
    world = await _upgraded(Stored(format_, name))
    world.clock.move_to(datetime.fromisoformat("2027-02-23T08:00Z"))
    await world.settle()
    assert (await world.running("production") == {"app": "1.1.0"}) == leaves


@pytest.mark.parametrize("format_", SINCE_FORMAT_7)
@pytest.mark.parametrize(
    ("name", "day", "runs"),
    [
        ("candidate waits for its train", "2027-02-23", "1.1.0"),
        ("candidate approved under a condition", "2027-02-23", "1.0.0"),
        ("change of a candidate held", "2027-02-23", "1.0.0"),
        ("successor contains what was rolled back", "2027-03-23", "1.0.0"),
        ("return of what was rolled back accepted", "2027-03-23", "1.2.0"),
    ],
)
async def test_a_train_takes_only_what_nobody_has_stopped(format_: str, name: str, day: str, runs: str) -> None:
    world = await _upgraded(Stored(format_, name))
    world.clock.move_to(datetime.fromisoformat(f"{day}T08:00Z"))
    await world.settle()
    assert await world.running("production") == {"app": runs}


@pytest.mark.parametrize("version", FORMATS)
def test_every_record_can_be_read_whole(version: str) -> None:
    promotions = 0
    for stored in (each for each in EVERYTHING if each.format == version):
        specs = [AuditRecord.model_validate(raw).spec for raw in stored["objects"] if raw["kind"] == "AuditRecord"]
        records = ReleaseRecords(sorted(specs, key=lambda spec: spec.sequence))
        assert not records.problems, stored
        promotions += len(records.promotions("payments", "production"))
        assert [each.problem for each in map(read, specs) if isinstance(each, Unreadable)] == []
    assert promotions
