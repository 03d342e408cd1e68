"""Routine work of the on-call team, and work while the guard is open."""

import copy
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import TIER_LABEL
from lockflight.handlers.controller import reconcile
from lockflight.policy.changes.account import account_of
from lockflight.policy.targets.access.grants import permanent_grants, until_text, without_revoked
from lockflight.policy.targets.access.guard import BreakGlassSession, guard_settings, with_closed_session
from lockflight.policy.targets.access.selftest import AdmissionStatus
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.routine import job_problem
from lockflight.ports.errors import RefusedError, UnreachableError
from lockflight.ports.operator import Outage
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.targets.access import selftest
from lockflight.workflow.targets.drift.compare import compare_namespace
from tests.comparing import compare_targets
from tests.workflow.played_once import played_once
from tests.workflow.world import PRODUCTION, FakeWorld

TARGET = "payments-production"
RECORD = "unauthorized-production-payments"
TEAM = [{"kind": "Group", "name": "on-call"}]
GUARDED = {TIER_LABEL: "Production"}
ON_CALL = {"level": "Operate", "purpose": "OnCall", "subjects": TEAM}
OPERATIONS = {"level": "Operate", "purpose": "Operations", "subjects": TEAM}
RESTARTED = "kubectl.kubernetes.io/restartedAt"
MARK = "lockflight.dev/break-glass"
POD = {"restartPolicy": "Never", "containers": [{"name": "report", "image": "report:1"}]}
CRON_JOB = {
    "apiVersion": "batch/v1",
    "kind": "CronJob",
    "metadata": {"name": "report", "uid": "cron"},
    "spec": {"jobTemplate": {"spec": {"backoffLimit": 1, "template": {"metadata": {}, "spec": POD}}}},
}


class Production:
    """Release 1.0.0 runs in production, and people work on it."""

    def __init__(self):
        self.world, self.edits, self.others = FakeWorld(), [], []
        self.world.helm.mutate = self._edited
        self.world.cluster.lives = self._live

    def _live(self, namespace):
        return {**self.world.helm.live(namespace), **{ref_of(obj): obj for obj in self.others}}

    def _edited(self, obj):
        obj = copy.deepcopy(dict(obj))
        for edit in self.edits:
            edit(obj)
        return obj

    async def start(self, *access):
        await self.world.environment("production", {**PRODUCTION, "access": list(access)})
        assert await self.world.phase(await self.ship("1.0.0")) == "Succeeded"
        await self.look()
        return self

    async def ship(self, version):
        release = await self.world.release(version)
        change = await self.world.change(f"chg-{version}", release, "Manual" if version == "1.0.0" else "HelmRollback")
        promotion = await self.world.promote(release, "production")
        await self.world.settle()
        await self.world.approve(change)
        await self.world.settle()
        return promotion

    async def look(self, minutes=5):
        self.world.clock.advance(timedelta(minutes=minutes))
        await compare_targets(self.world.process.deps)
        await self.world.settle()

    async def reconcile(self):
        self.world.process.store.put_namespace(self.world.cluster.namespaces[TARGET])
        await reconcile(self.world.process.deps, Key("Namespace", "", TARGET))
        await self.world.settle()

    async def change_namespace(self, **fields):
        self.world.cluster.namespaces[TARGET] = replace(self.world.cluster.namespaces[TARGET], **fields)
        await self.reconcile()

    async def open_guard(self, change="", hours=1):
        now = self.world.clock.now().replace(microsecond=0)
        session = BreakGlassSession("ines", "INC-1", now + timedelta(hours=hours), change=change, since=now)
        await self.change_namespace(break_glass=session)
        for namespace in self.world.process.deps.comparisons.take_requests():
            await compare_namespace(self.world.process.deps, namespace)

    def work_unseen(self, reason, *names, change=""):
        """The guard is opened for an hour, and closed after ten minutes, while no operator looks."""
        opened = self.entry("lockflight", {"f:metadata": {"f:annotations": {f"f:{MARK}-until": {}}}})
        namespace = self.world.cluster.namespaces[TARGET]
        since = namespace.break_glass.since if namespace.break_glass else self.world.clock.now()
        opened["time"], until = until_text(since), until_text(since + timedelta(hours=1))
        session = {
            MARK: "ines",
            f"{MARK}-reason": reason,
            f"{MARK}-until": until,
            f"{MARK}-change": f"{change} {until}",
        }
        self.world.clock.advance(timedelta(minutes=5))
        for name in names:
            self.create(name)
        self.world.clock.advance(timedelta(minutes=5))
        metadata = {"labels": namespace.labels, "annotations": session, "managedFields": [opened]}
        noted = with_closed_session(namespace.guard_changed, metadata)
        self.world.cluster.namespaces[TARGET] = replace(namespace, break_glass=None, guard_changed=noted)

    def entry(self, manager, fields, **more):
        return {"manager": manager, "time": until_text(self.world.clock.now()), "fieldsV1": fields, **more}

    def scale(self, replicas, subresource="scale"):
        entry = self.entry("kubectl", {"f:spec": {"f:replicas": {}}}, subresource=subresource)

        def edit(obj):
            obj["spec"]["replicas"] = replicas
            obj["metadata"].setdefault("managedFields", []).append(entry)

        self.edits.append(edit)

    def restart(self, stamp, **annotations):
        annotations[RESTARTED] = "noon"
        owned = {"f:metadata": {"f:annotations": {".": {}, **{f"f:{name}": {} for name in annotations}}}}
        entry = self.entry("kubectl-rollout", {"f:spec": {"f:template": owned}})

        def edit(obj):
            obj["spec"]["template"]["metadata"] = {"annotations": annotations}
            obj["metadata"]["annotations"]["lockflight.dev/restarted-by"] = stamp
            obj["metadata"].setdefault("managedFields", []).append(entry)

        self.edits.append(edit)

    def set_image(self):
        def edit(obj):
            obj["spec"]["template"]["spec"]["containers"][0]["image"] = "fixed:1"
            obj["metadata"]["annotations"][MARK] = "gus"

        self.edits.append(edit)

    def create(self, name, by="gus"):
        entry = self.entry("kubectl-create", {"f:data": {}})
        metadata = {"name": name, "creationTimestamp": entry["time"], "managedFields": [entry]}
        metadata["annotations"] = {MARK: by} if by else {}
        self.others.append({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})

    def facts(self, action):
        return [record.spec.facts for record in self.world.records(action)]

    def unauthorized(self):
        changes = self.world.process.store.list(ChangeRequest)
        return [f"{row.object}: {row.what}" for change in changes for row in change.status.findings]

    def roles(self):
        bindings = (obj for (where, kind, _), obj in self.world.cluster.rbacs.items() if where == TARGET)
        return {obj["roleRef"]["name"].removeprefix("lockflight-access-") for obj in bindings}

    async def plan_activity(self, *, approved=True, **activity):
        now = self.world.clock.now()
        spec = {
            "type": "Normal",
            "title": "repair",
            "reason": "wrong rows",
            "activity": {"kind": "Maintenance", "description": "Repair the rows.", "duration": "1h", **activity},
            "environments": ["production"],
            "risk": {"assessment": "tried in UAT"},
            "impact": {"security": "none"},
            "rollbackPlan": {"strategy": "Manual", "steps": ["restore"]},
            "schedule": {"start": until_text(now + timedelta(hours=1)), "end": until_text(now + timedelta(hours=4))},
        }
        await self.world.create("ChangeRequest", "repair", spec)
        await self.world.settle()
        if approved:
            await self.world.approve("repair")
            await self.world.settle()
        await self.world.advance(hours=1)


@pytest.fixture
@played_once
async def production():
    return await Production().start(ON_CALL)


async def test_only_purpose_on_call_gets_the_role(production):
    assert production.roles() == {"operate", "on-call"}
    environment = production.world.process.store.find(Key("Environment", "payments", "production"))
    granted = permanent_grants(environment.spec.access)
    edited = permanent_grants(entry.with_fields(purpose="Operations") for entry in environment.spec.access)
    assert [grant.name for grant in without_revoked(granted, edited)] == ["lockflight-access-operate"]
    assert without_revoked(edited, granted) == edited
    await production.world.edit("Environment", "production", access=[OPERATIONS])
    await production.look()
    assert production.roles() == {"operate"}


async def test_the_role_is_taken_away_while_its_policy_is_missing(production, monkeypatch):
    async def missing(*_):
        return AdmissionStatus(problems=("a policy is missing",))

    monkeypatch.setattr(selftest, "last_or_first_result", missing)
    await production.reconcile()
    assert production.roles() == {"operate"}
    assert "OnCallNotGranted" in production.world.process.deps.events.reasons


async def test_restarting_and_scaling_are_recorded_once_and_block_nothing(production):
    production.restart("noon olga")
    production.scale(5)
    await production.look()
    await production.world.restart()
    await production.look()
    assert [(each["what"], each.get("changedBy")) for each in production.facts(AuditAction.OPERATED)] == [
        ("was restarted", "olga"),
        ("was scaled to 5, promoted was 1", None),
    ]
    (scaled,) = (await production.world.status("Environment", "production"))["scaled"]
    assert (scaled["replicas"], scaled["promoted"]) == (5, 1)
    assert await production.world.phase(await production.ship("1.1.0")) == "Succeeded"
    assert production.unauthorized() == []


async def test_the_stamp_of_an_earlier_restart_names_nobody(production):
    production.restart("morning olga")
    await production.look()
    assert [each.get("changedBy") for each in production.facts(AuditAction.OPERATED)] == [None]


async def test_an_annotation_beside_a_restart_is_drift(production):
    production.restart("noon olga", sidecar="inject")
    await production.look()
    assert any("was added" in finding for finding in production.unauthorized())


@pytest.mark.parametrize(
    ("access", "line", "subresource", "is_permitted"),
    [
        (OPERATIONS, "group:sre restart,scale deployments.apps", "scale", True),
        (OPERATIONS, "group:sre scale statefulsets.apps", "scale", False),
        (OPERATIONS, "", "scale", False),
        (ON_CALL, "", "", False),
    ],
)
async def test_replicas_are_unauthorized_unless_they_were_scaled_as_permitted(access, line, subresource, is_permitted):
    production = await Production().start(access)
    await production.change_namespace(settings=guard_settings(GUARDED, {"lockflight.dev/guard-writers": line}))
    production.scale(5, subresource)
    await production.look()
    assert bool(production.facts(AuditAction.OPERATED)) == is_permitted
    assert bool(production.unauthorized()) != is_permitted


async def test_a_later_rule_does_not_turn_unauthorized_scaling_into_routine_work():
    production = await Production().start(OPERATIONS)
    production.scale(5)
    await production.look()
    line = "group:sre scale deployments.apps"
    await production.change_namespace(settings=guard_settings(GUARDED, {"lockflight.dev/guard-writers": line}))
    await production.look()
    await production.look()
    assert (production.facts(AuditAction.OPERATED), bool(production.unauthorized())) == ([], True)


def held_job(owner="cron", **spec):
    """What the API server stores for kubectl create job --from."""
    metadata = {
        "name": "now",
        "generation": 1,
        "resourceVersion": "7",
        "annotations": {"lockflight.dev/started-by": "olga"},
        "ownerReferences": [{"kind": "CronJob", "name": "report", "uid": owner}],
    }
    template = {"metadata": {"labels": {"job-name": "now"}}, "spec": POD}
    defaults = {"parallelism": 1, "completions": 1, "selector": {"matchLabels": {}}, "manualSelector": False}
    spec = {"backoffLimit": 1, "suspend": True, "template": template, **defaults, **spec}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec}


async def test_a_job_that_equals_its_cron_job_is_recorded_and_then_resumed(production):
    production.others += [CRON_JOB, held_job()]
    production.world.cluster.refused["create", "AuditRecord"] = RefusedError("full")
    await production.reconcile()
    assert production.world.cluster.patches == []
    production.world.cluster.refused.clear()
    await production.reconcile()
    _, patch = production.world.cluster.patches[0]
    assert patch == {"metadata": {"resourceVersion": "7"}, "spec": {"suspend": False}}
    (facts,) = production.facts(AuditAction.OPERATED)
    assert (facts["object"], facts["what"], facts["changedBy"]) == (
        "Job now",
        "was started from CronJob report",
        "olga",
    )


@pytest.mark.parametrize(
    "job",
    [
        held_job(template={"spec": {**POD, "containers": [{"name": "report", "image": "other:1"}]}}),
        held_job(template={"spec": POD, "metadata": {"labels": {"app": "web"}}}),
        held_job(template={"spec": POD, "metadata": {"annotations": {"sidecar": "inject"}}}),
        held_job(parallelism=50),
        held_job(backoffLimit=6),
        held_job(podReplacementPolicy="Failed"),
        held_job(managedBy="example.com/queue"),
        held_job(owner="another"),
    ],
)
async def test_any_other_job_is_deleted_without_running(production, job):
    production.others += [CRON_JOB, job]
    await production.reconcile()
    assert production.world.cluster.deleted[0] == ("Job", "now", False)
    assert (production.world.cluster.patches, production.facts(AuditAction.OPERATED)) == ([], [])
    assert "JobRefused" in production.world.process.deps.events.reasons


@pytest.mark.parametrize(
    ("template", "job", "runs"),
    [
        ({}, {"backoffLimit": 6}, True),
        ({}, {"backoffLimit": 2**31 - 1}, False),
        ({"backoffLimitPerIndex": 1}, {"backoffLimitPerIndex": 1, "backoffLimit": 2**31 - 1}, True),
        ({"backoffLimit": 1, "parallelism": 3}, {"parallelism": 3, "completions": 1}, False),
    ],
)
def test_a_job_may_only_have_the_defaults_of_its_cron_job(template, job, runs):
    cron_job = {**CRON_JOB, "spec": {"jobTemplate": {"spec": {**template, "template": {"spec": POD}}}}}
    assert (job_problem(held_job(**job), cron_job) == "") == runs


async def test_what_emergency_access_wrote_is_listed_when_it_closes_even_after_a_restart(production):
    production.create("earlier")
    await production.look()
    await production.open_guard()
    production.create("repair")
    production.create("certificate", by="")
    production.set_image()
    production.world.cluster.namespaces[TARGET] = replace(production.world.cluster.namespaces[TARGET], break_glass=None)
    await production.world.restart()
    await production.reconcile()
    await production.look()
    (closed,) = production.facts(AuditAction.GUARD_CLOSED)
    written = {write["object"] for write in closed["writes"]}
    assert written == {"ConfigMap repair", "ConfigMap certificate", "Deployment payments-app"}
    status = await production.world.status("ChangeRequest", RECORD)
    assert status["openings"][0]["writes"] == closed["writes"]
    findings = {row["object"]: row for row in status["findings"]}
    assert "ConfigMap repair" in findings[f"Namespace/{TARGET}"]["settled"]
    repair = findings["ConfigMap repair"]
    assert (repair["what"], repair["changedBy"], repair.get("settled")) == (
        "was created with emergency access",
        "gus",
        None,
    )
    assert "ConfigMap certificate" not in findings


@pytest.mark.parametrize("hours", [0, 9])
async def test_openings_during_an_outage_are_recorded_each_with_its_writes(production, hours):
    production.work_unseen("INC-1", "first")
    later = production.world.clock.now() + timedelta(minutes=1)
    written = production.entry("kubectl-set", {"f:spec": {}}, time=until_text(later))
    production.edits.append(lambda obj: obj["metadata"].setdefault("managedFields", []).append(written))
    production.set_image()
    production.work_unseen("+INC-2\t=\nclosed", "second")
    production.world.clock.advance(timedelta(hours=hours))
    await production.world.restart()
    await production.reconcile()
    assert [each["reason"] for each in production.facts(AuditAction.GUARD_OPENED)] == ["INC-1", "+INC-2 = closed"]
    objects = [{write["object"] for write in each["writes"]} for each in production.facts(AuditAction.GUARD_CLOSED)]
    assert objects == [{"ConfigMap first"}, {"ConfigMap second", "Deployment payments-app"}]
    status = await production.world.status("ChangeRequest", RECORD)
    assert (status["phase"], [each["gate"] for each in status["debts"]]) == ("Review", ["Review"])
    assert production.world.cluster.namespaces[TARGET].guard_changed == ""


async def test_an_opening_that_was_seen_is_not_recorded_again_from_its_note(production):
    await production.open_guard()
    production.work_unseen("INC-1")
    noted = production.world.cluster.namespaces[TARGET].guard_changed
    await production.reconcile()
    await production.world.review(RECORD)
    await production.change_namespace(guard_changed=noted)
    assert len(production.facts(AuditAction.GUARD_OPENED)) == len(production.unauthorized()) == 1


async def test_a_review_during_an_outage_does_not_cover_a_later_opening(production):
    production.work_unseen("INC-1")
    await production.reconcile()
    await production.world.review(RECORD)
    production.work_unseen("INC-2")
    await production.reconcile()
    phases = [(await production.world.status("ChangeRequest", name))["phase"] for name in (RECORD, f"{RECORD}-2")]
    assert phases == ["Closed", "Review"]


async def test_an_activity_covers_its_opening_during_an_outage_but_no_later_emergency(production):
    await production.plan_activity()
    production.work_unseen("repair", "planned", change="repair")
    production.work_unseen("INC-1")
    production.set_image()
    await production.reconcile()
    (opening,) = (await production.world.status("ChangeRequest", "repair"))["openings"]
    assert [write["object"] for write in opening["writes"]] == ["ConfigMap planned"]
    assert any("Deployment" in each for each in production.unauthorized())


@pytest.mark.parametrize("restarts", [False, True], ids=["audit trail", "operator"])
async def test_an_activity_that_has_ended_during_an_outage_still_covers_its_opening(production, restarts):
    await production.plan_activity()
    world, down_since = production.world, production.world.clock.now()
    world.clock.advance(timedelta(minutes=5))
    production.work_unseen("repair", "planned", change="repair")
    production.set_image()
    if restarts:
        world.clock.advance(timedelta(hours=9))
        await world.restart(down_since=down_since)
    else:
        world.cluster.refused["create", "AuditRecord"] = UnreachableError("no answer")
        await production.reconcile()
        await production.look()
        await production.look(minutes=540)
        world.cluster.refused.clear()
    await production.reconcile()
    await production.look()
    assert production.unauthorized() == []
    (closed,) = world.records(AuditAction.GUARD_CLOSED)
    written = {write["object"] for write in closed.spec.facts["writes"]}
    assert (closed.spec.subject.name, written) == ("repair", {"ConfigMap planned", "Deployment payments-app"})


@pytest.mark.parametrize("step", ["approve", "withdraw", "cancel"])
async def test_an_opening_is_emergency_access_if_its_activity_was_decided_during_the_same_outage(production, step):
    await production.plan_activity(approved=step != "approve")
    world, down_since = production.world, production.world.clock.now()
    world.clock.advance(timedelta(minutes=5))
    production.work_unseen("repair", change="repair")
    if step == "cancel":
        await world.edit("ChangeRequest", "repair", cancel={"reason": "not today"})
    else:
        await world.approve("repair", decision="Approved" if step == "approve" else "Withdrawn")
    noted = world.cluster.namespaces[TARGET]
    world.cluster.namespaces[TARGET] = replace(noted, guard_changed="")
    await world.restart(down_since=down_since)
    await production.change_namespace(guard_changed=noted.guard_changed)
    (finding,) = production.unauthorized()
    assert "emergency access: by ines" in finding


@pytest.mark.parametrize("is_declared_later", [False, True])
async def test_an_opening_during_a_freeze_is_emergency_access_also_if_it_is_found_afterward(
    production, is_declared_later
):
    await production.plan_activity()
    world, now = production.world, production.world.clock.now()
    times = {"start": f"{now:%Y-%m-%dT%H:%M:%S}", "end": f"{now + timedelta(minutes=30):%Y-%m-%dT%H:%M:%S}"}
    freeze = {"reason": "stop", "timeZone": "UTC", **times}
    if not is_declared_later:
        await world.create("FreezeWindow", "stop", freeze)
        await world.settle()
    world.clock.advance(timedelta(minutes=5))
    production.work_unseen("repair", change="repair")
    if is_declared_later:
        await world.create("FreezeWindow", "stop", freeze)
    world.clock.advance(timedelta(minutes=30))
    noted = world.cluster.namespaces[TARGET]
    world.cluster.namespaces[TARGET] = replace(noted, guard_changed="")
    await world.restart(down_since=now + timedelta(minutes=1))
    await production.change_namespace(guard_changed=noted.guard_changed)
    assert len(production.unauthorized()) == (0 if is_declared_later else 1)


def freeze_for(world, minutes):
    start = world.clock.now() + timedelta(minutes=2)
    times = {"start": start, "end": start + timedelta(minutes=minutes)}
    return {"reason": "stop", "timeZone": "UTC", **{key: f"{time:%Y-%m-%dT%H:%M:%S}" for key, time in times.items()}}


@pytest.mark.parametrize("is_found_first", [False, True], ids=["change first", "namespace first"])
@pytest.mark.parametrize("end", ["lifted", "shortened", "narrowed", "deleted", "declared and lifted"])
async def test_an_opening_during_a_freeze_is_emergency_access_also_if_that_is_taken_back_in_the_outage(
    production, end, is_found_first
):
    await production.plan_activity()
    world, down_since = production.world, production.world.clock.now()
    if end == "declared and lifted":
        world.clock.advance(timedelta(minutes=1))
    short = freeze_for(world, 1)["end"]
    await world.create("FreezeWindow", "stop", freeze_for(world, 120))
    if end != "declared and lifted":
        await world.settle()
    world.clock.advance(timedelta(minutes=5))
    production.work_unseen("repair", change="repair")
    edits = {"shortened": {"end": short}, "narrowed": {"environments": {"tiers": ["UAT"]}}}
    if end == "deleted":
        await world.delete("FreezeWindow", "stop")
    else:
        await world.edit("FreezeWindow", "stop", **edits.get(end, {"lift": {"reason": "over"}}))
    noted = world.cluster.namespaces[TARGET]
    world.cluster.namespaces[TARGET] = replace(noted, guard_changed="")
    if is_found_first:
        world.process = world.start()
        world.process.deps.leadership.outage = Outage(down_since, world.clock.now())
        await world.watch()
    else:
        await world.restart(down_since=down_since)
    await production.change_namespace(guard_changed=noted.guard_changed)
    (finding,) = production.unauthorized()
    assert "emergency access: by ines" in finding
    assert not (await world.status("ChangeRequest", "repair")).get("openings")


@pytest.mark.parametrize("is_unwatched", [False, True])
async def test_an_activity_covers_an_opening_right_after_a_freeze_was_lifted(production, is_unwatched):
    await production.plan_activity()
    world = production.world
    await world.create("FreezeWindow", "stop", freeze_for(world, 120))
    await world.advance(minutes=5, milliseconds=500)
    await world.edit("FreezeWindow", "stop", lift={"reason": "over"})
    await world.settle()
    if is_unwatched:
        down_since = world.clock.now()
        world.clock.advance(timedelta(minutes=5))
        production.work_unseen("repair", change="repair")
        await world.restart(down_since=down_since)
        await production.reconcile()
    else:
        await production.open_guard("repair")
    assert production.unauthorized() == []
    assert len((await world.status("ChangeRequest", "repair"))["openings"]) == 1


async def test_the_guard_closes_with_its_activity_while_nothing_can_be_recorded(production):
    await production.plan_activity()
    world = production.world
    world.cluster.refused["create", "AuditRecord"] = UnreachableError("no answer")
    await production.open_guard("repair")
    await world.advance(minutes=5)
    await world.edit("ChangeRequest", "repair", cancel={"reason": "not today"})
    await world.advance(minutes=1)
    assert world.cluster.namespaces[TARGET].break_glass is None
    world.cluster.refused.clear()
    await production.reconcile()
    assert (production.unauthorized(), len(production.facts(AuditAction.GUARD_CLOSED))) == ([], 1)


@pytest.mark.parametrize(
    ("closer", "told"),
    [
        ("operator", "until 2026-12-01 10:05 UTC"),
        ("operator, unrecorded", "until 2026-12-01 10:05 UTC"),
        ("guard close", "until 2026-12-01 09:15 UTC"),
        ("kubectl", "due to close 2026-12-01 10:05 UTC, found closed 2026-12-01 18:15 UTC"),
    ],
)
async def test_the_end_of_an_outage_is_not_told_as_the_end_of_an_opening(production, closer, told):
    world = production.world
    if closer != "operator, unrecorded":
        await production.open_guard()
    world.cluster.refused["create", "AuditRecord"] = UnreachableError("no answer")
    if closer == "operator, unrecorded":
        await production.open_guard()
    if closer.startswith("operator"):
        await world.advance(hours=1)
    else:
        production.work_unseen("INC-1")
    if closer == "guard close":
        world.cluster.namespaces[TARGET] = replace(world.cluster.namespaces[TARGET], noted_at=world.clock.now())
        world.clock.advance(timedelta(minutes=1))
        production.create("certificate", by="")
    world.clock.advance(timedelta(hours=9))
    world.cluster.refused.clear()
    await world.restart()
    await production.reconcile()
    assert told in str(account_of(ChangeRequest.model_validate(await world.raw("ChangeRequest", RECORD))))
    (closed,) = production.facts(AuditAction.GUARD_CLOSED)
    assert ("endedAt" in closed, closed["writes"]) == (closer != "kubectl", [])


async def test_scaling_while_the_guard_is_open_is_listed_there(production):
    await production.open_guard()
    production.scale(5)
    await production.change_namespace(break_glass=None)
    await production.look()
    (closed,) = production.facts(AuditAction.GUARD_CLOSED)
    assert closed["writes"] == [{"object": "Deployment payments-app", "what": "was scaled to 5, promoted was 1"}]
    assert production.facts(AuditAction.OPERATED) == []


@pytest.mark.parametrize(
    "steps", ["scale open close", "open close scale open close", "open restart scale close", "scale open restart close"]
)
async def test_scaling_at_an_unknown_time_is_routine_work_and_listed_with_that_doubt(production, steps):
    for step in steps.split():
        production.world.clock.advance(timedelta(seconds=5))
        match step:
            case "scale":
                production.scale(5)
            case "open":
                await production.open_guard()
            case "close":
                await production.change_namespace(break_glass=None)
            case "restart":
                await production.world.restart()
    await production.look()
    what = "was scaled to 5, promoted was 1"
    assert [each["what"] for each in production.facts(AuditAction.OPERATED)] == [what]
    writes = production.facts(AuditAction.GUARD_CLOSED)[-1]["writes"]
    assert [each["what"] for each in writes] == [f"{what}, possibly while the guard was closed"]


async def test_work_under_an_activity_is_recorded_there_and_is_not_unauthorized(production):
    await production.plan_activity()
    await production.open_guard("repair")
    production.create("repair")
    production.set_image()
    await production.look(minutes=61)
    await production.reconcile()
    await production.world.restart()
    await production.look()
    assert production.unauthorized() == []
    (opening,) = (await production.world.status("ChangeRequest", "repair"))["openings"]
    assert {write["object"] for write in opening["writes"]} == {"ConfigMap repair", "Deployment payments-app"}
    records = production.world.records(AuditAction.GUARD_OPENED, AuditAction.GUARD_CLOSED)
    assert [record.spec.subject.name for record in records] == ["repair", "repair"]
    production.scale(3, subresource="")
    await production.look()
    (later,) = production.unauthorized()
    assert "replicas" in later


async def test_a_write_after_the_end_is_not_the_work_of_the_activity(production):
    await production.plan_activity()
    await production.open_guard("repair")
    production.world.clock.advance(timedelta(hours=2))
    production.scale(3, subresource="")
    await production.reconcile()
    (finding,) = production.unauthorized()
    assert "replicas" in finding
    (closed,) = production.facts(AuditAction.GUARD_CLOSED)
    assert not closed.get("writes")


async def test_an_opening_before_the_schedule_is_emergency_access(production):
    since = production.world.clock.now().replace(microsecond=0)
    await production.plan_activity()
    session = BreakGlassSession("ines", "INC-1", since + timedelta(hours=2), change="repair", since=since)
    await production.change_namespace(break_glass=session)
    (finding,) = production.unauthorized()
    assert "emergency access: by ines" in finding


async def test_the_guard_closes_when_its_activity_is_canceled(production):
    await production.plan_activity()
    await production.open_guard("repair")
    await production.world.edit("ChangeRequest", "repair", cancel={"reason": "not today"})
    await production.world.settle()
    assert production.world.cluster.namespaces[TARGET].break_glass is None
    assert production.unauthorized() == []


@pytest.mark.parametrize(
    ("activity", "change", "hours"),
    [
        ({"approved": False}, "repair", 1),
        ({"applications": ["cards"]}, "repair", 1),
        ({}, "repair", 4),
        ({}, "chg-1.0.0", 1),
        ({}, "unknown", 1),
    ],
)
async def test_an_opening_that_no_activity_covers_is_emergency_access(production, activity, change, hours):
    await production.plan_activity(**activity)
    await production.open_guard(change, hours)
    (finding,) = production.unauthorized()
    assert "emergency access: by ines" in finding
