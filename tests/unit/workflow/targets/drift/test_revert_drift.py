"""What keeps drift from being reverted, and what a correction applies."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase
from lockflight.api.release import Release
from lockflight.ports.errors import ConflictError, NotLeaderError, UnreachableError
from lockflight.ports.helm import Rendered
from lockflight.workflow.gates.gatherer import gather_fresh
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.keys import key_of
from lockflight.workflow.targets.drift.detect import check_and_revert_drift
from lockflight.workflow.targets.drift.revert import _reinstall_jobs, revert_drift
from tests.fakes.tools import merged
from tests.unit.operations.train.trains import cases, edited
from tests.unit.policy import builders
from tests.unit.workflow.targets.drift.scene import SESSION, config, workload
from tests.workflow.targets.test_drift import WATCHED, as_it_was, scaled
from tests.workflow.world import FakeWorld

TARGET, APP = "payments-integration", "payments-app"
HOOK = config("hook", annotations={"helm.sh/hook": "pre-install"})
FREEZE = builders.freeze(start="2020-01-01T00:00:00", end=None, environments=None)
SEED = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "seed"}, "spec": {"ttlSecondsAfterFinished": 5}}


class Drifted(FakeWorld):
    """Drift was found in integration, and is to be corrected."""

    async def begin(self, *objects, event=None, applications=("payments",), **spec):
        if objects:
            self.helm._render = lambda job: Rendered((*objects, *job.values.get("extra", ())))
        await self.environment("integration", WATCHED | spec)
        for name in applications:
            await self.create_target_namespace("integration", "Integration", name)
            await self.promote(await self.release("1.0.0", name=f"{name}-1.0.0", application=name), "integration")
        await self.settle()
        self.deps = self.process.deps
        if event:
            await event(self)
        else:
            self.helm.mutate = lambda obj: scaled()(obj) if "replicas" in obj.get("spec", {}) else obj
        environment = self.current
        await check_and_revert_drift(
            self.deps, environment, self.rules(), environment.status.targets, {}, stamps=None, recording=nullcontext
        )
        self.drift = self.deps.drift.last_check(environment.target_key("payments")).drift
        self.helm.calls.clear()
        self.helm.on_rollback = lambda: setattr(self.helm, "mutate", as_it_was)
        return self

    @property
    def current(self):
        return self.deps.store.get(Environment, self.stack, "integration")

    def rules(self, mode="Detect"):
        effective = effective_environment(self.deps, self.current)
        return replace(
            effective,
            spec=edited(effective.environment, "spec", drift={**dict(effective.spec.drift), "mode": mode}).spec,
        )

    def put(self, obj):
        self.deps.store.put(self.cluster.put(obj))

    def edit_row(self, **fields):
        self.put(edited(self.current, drift=[{**dict(self.current.status.drift[0]), **fields}]))

    async def revert(self):
        """Returns what status says of it."""
        await revert_drift(self.deps, self.current, self.rules("Correct"), self.current.targets[0], self.drift)
        row = self.current.drift_of("payments")
        return row.revert.message if row and row.revert else ""


def executing(world, application):
    made = builders.promotion("next", release_name=f"{application}-9.0.0", to="integration", started=world.clock.now())
    world.deps.store.put(edited(made, phase=Phase.DEPLOYING, application=application))


def tried(world, tries, uid="", minutes=60):
    last_at = world.clock.now() - builders.hours(minutes / 60)
    world.edit_row(
        revert={"tries": tries, "promotionUID": uid or world.current.targets[0].promotion_uid, "lastAt": last_at}
    )


def open_guard(world):
    world.deps.store.put_namespace(replace(world.cluster.namespaces[TARGET], break_glass=SESSION))


def leave_unverified(world):
    """The target shows another release than its last revision, which was never verified."""
    (target,) = world.current.targets
    world.put(edited(world.deps.store.promotion(target.promotion_uid), verified_at=None))
    world.put(edited(world.deps.store.get(Release, world.stack, target.release), environments=()))
    world.put(edited(world.current, targets=[target.with_fields(digest=builders.digest("other"), verified_at=None)]))


def break_chart(world):
    world.helm.render_error = "bad"
    world.put(edited(world.current, "spec", values={"replicaCount": 2}))


def delete_promotion(world):
    world.deps.store.remove(key_of(world.deps.store.promotion(world.current.targets[0].promotion_uid)))


@cases(
    ("event", "phrase"),
    {
        "status shows no drift": (lambda w: w.put(edited(w.current, drift=())), ""),
        "status shows other drift": (lambda w: w.edit_row(digest=builders.digest("other")), ""),
        "it has changed meanwhile": (lambda w: setattr(w.helm, "mutate", scaled(7)), ""),
        "it cannot be read anymore": (
            lambda w: w.cluster.refused.update({("get", "Deployment"): UnreachableError("no")}),
            "",
        ),
        "a promotion executes": (lambda w: executing(w, "payments"), ""),
        "the last try was a moment ago": (lambda w: tried(w, 1, minutes=0), ""),
        "it was tried three times": (lambda w: tried(w, 3), "reverted 3 times"),
        "the guard is open": (open_guard, "emergency access is open"),
        "a freeze applies": (lambda w: w.put(FREEZE), "these gates are closed"),
        "its promotion was deleted": (delete_promotion, "was deleted"),
        "an unverified release would return": (leave_unverified, "which was not verified here"),
    },
)
async def test_nothing_is_reverted_if(event, phrase):
    world = await Drifted().begin()
    event(world)
    for _ in range(2):
        message = await world.revert()
        assert (phrase in message) if phrase else message == ""
    assert (world.helm.calls, world.records(AuditAction.DRIFT_CORRECTED)) == ([], [])
    assert world.events.reasons.count("DriftCorrection") == bool(phrase)
    if phrase:
        assert world.current.status.drift[0].revert.tries == (3 if "3 times" in phrase else 0)


@cases(
    ("event", "tries"),
    {
        "another application is being deployed": (lambda w: executing(w, "web"), 1),
        "its namespace was not listed yet": (lambda w: w.deps.store.remove_namespace(TARGET), 1),
        "it was tried before": (lambda w: tried(w, 1), 2),
        "tries for an earlier deployment do not count": (lambda w: tried(w, 3, "earlier"), 1),
    },
)
async def test_drift_is_reverted_although(event, tries):
    world = await Drifted().begin()
    event(world)
    assert await world.revert() == "restored to payments-1.0.0"
    assert (world.helm.calls, world.current.status.drift[0].revert.tries) == ([("rollback without hooks", APP)], tries)
    assert world.deps.drift.last_check(world.current.target_key("payments")) is None
    assert len(world.records(AuditAction.DRIFT_CORRECTED)) == 1


async def test_a_correction_writes_only_about_its_own_target():
    world = await Drifted().begin(applications=("payments", "web"))
    await world.revert()
    status = world.current.status
    assert [(each.application, bool(each.revert)) for each in status.drift] == [("payments", True), ("web", False)]
    assert [[(r.helm_release, r.revision) for r in each.revisions] for each in status.targets] == [
        [(APP, 2)],
        [("web-app", 1)],
    ]


async def test_nothing_starts_on_an_outdated_status():
    world = await Drifted().begin()
    world.cluster.put(world.current)
    with pytest.raises(ConflictError):
        await world.revert()
    assert world.helm.calls == []


UNINSTALLED = {"event": FakeWorld.uninstalled_by_hand}


@pytest.mark.parametrize("given", [{}, UNINSTALLED])
@pytest.mark.parametrize("is_sealed", [False, True])
async def test_an_operator_that_no_longer_leads_corrects_nothing(given, is_sealed):
    async def lose():
        world.leadership.leading = False

    world = await Drifted().begin(**given)
    world.faults.meanwhile["create AuditRecord"] = lose
    world.leadership.leading = is_sealed
    with pytest.raises(NotLeaderError):
        await world.revert()
    assert (world.helm.calls, len(world.records(AuditAction.DRIFT_CORRECTED))) == ([], is_sealed)


@cases(
    ("after_rollback", "phrase"),
    {
        "Helm fails": (lambda w: w.helm.fail(APP, "timed out"), "could not be reverted: payments-app: timed out"),
        "the drift stays": (lambda _: None, "still differ: Deployment payments-app /spec/replicas"),
        "nothing can be read": (
            lambda w: w.cluster.refused.update({("get", "Deployment"): UnreachableError("no")}),
            "restored",
        ),
    },
)
async def test_status_says_how_a_correction_has_ended(after_rollback, phrase):
    world = await Drifted().begin()
    world.helm.on_rollback = lambda: after_rollback(world)
    assert phrase in await world.revert()
    assert world.events.events[-1].severity.value == ("Normal" if phrase == "restored" else "Warning")
    assert len(world.metrics.of("drift_corrections_total", result="Failed")) == ("could not" in phrase)


async def upgraded_by_hand(world):
    world.helm.upgrade_by_hand(TARGET, APP, extra=[config("extra")])


@cases(
    ("event", "has_engine", "objects"),
    {
        "only what has drifted": (None, True, ("Deployment/app",)),
        "after Helm by hand, all but hooks and what runs once": (
            upgraded_by_hand,
            True,
            ("Deployment/app", "ConfigMap/settings"),
        ),
        "the Helm program applies the whole revision": (None, False, None),
    },
)
async def test_what_a_correction_applies(event, has_engine, objects):
    world = await Drifted().begin(workload(), config(), HOOK, *[SEED] * has_engine, event=event)
    world.deps.options = replace(world.deps.options, helm_program=not has_engine)
    assert "restored" in await world.revert()
    repair = world.helm.options[-1].repair
    assert (repair and repair.objects) == objects


@pytest.mark.parametrize(
    ("is_ignored", "has_engine", "is_reverted"), [(False, True, False), (True, True, True), (True, False, False)]
)
async def test_a_correction_deletes_no_volumes(is_ignored, has_engine, is_reverted):
    async def edit(world):
        changes = {
            "StatefulSet": {"spec": {"replicas": 5, "minReadySeconds": 1 + has_engine}},
            "ConfigMap": {"data": {"a": "c"}},
        }
        world.helm.mutate = lambda obj: merged(obj, changes[obj["kind"]])

    claims = {"volumeClaimTemplates": [{"metadata": {"name": "data"}}], "minReadySeconds": 1}
    database = workload(kind="StatefulSet", persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"}, **claims)
    rules = {"mode": "Detect", "ignore": ["/spec/replicas"] * is_ignored}
    world = await Drifted().begin(database, config(), event=edit, drift=rules)
    world.deps.options = replace(world.deps.options, helm_program=not has_engine)
    assert ("restored" if is_reverted else "would shrink StatefulSet app") in await world.revert()
    assert bool(world.helm.calls) == is_reverted


SECRET = ("Secret", "payments", "keys", "values.yaml")


@cases(
    ("event", "phrase", "calls"),
    {
        "as it was approved": (lambda _: None, "restored", 1),
        "a failure shows no secret": (lambda w: w.helm.fail(APP, "bad hunter22"), "not be reverted: payments-app:", 1),
        "the values have changed": (
            lambda w: w.put(edited(w.current, "spec", values={"replicaCount": 2})),
            "differs",
            0,
        ),
        "the chart no longer renders": (break_chart, "not reverted", 0),
    },
)
async def test_what_was_uninstalled_is_only_installed_again_as_approved(event, phrase, calls):
    world = Drifted()
    world.cluster.configs[SECRET] = b"token: hunter22"
    await world.begin(valuesFrom=[{"kind": "Secret", "name": "keys"}], **UNINSTALLED)
    event(world)
    await world.revert()
    message = world.events.events[-1].message
    assert (phrase in message, "hunter22" in message, world.helm.calls) == (True, False, [("upgrade", APP)] * calls)
    if calls:
        assert world.helm.history(TARGET, APP)[-1].job.keep_definitions


@pytest.mark.parametrize("has_secrets", [True, False])
async def test_a_reinstallation_needs_the_approved_plan_and_is_compared_with_all_that_is_known_of_it(has_secrets):
    world = Drifted()
    world.cluster.configs[SECRET] = b"token: hunter22"
    await world.begin(valuesFrom=[{"kind": "Secret", "name": "keys"}] * has_secrets, **UNINSTALLED)
    (target,) = world.current.targets
    read = await gather_fresh(world.deps, world.deps.store.promotion(target.promotion_uid))

    def jobs(*others, planned=read.planned, release=read.gate_input.release):
        given = replace(read, planned=planned, gate_input=replace(read.gate_input, release=release))
        return _reinstall_jobs(given, target, [APP, *others])

    assert [each.approved.all_fields for each in jobs()] == [not has_secrets]
    assert "differs from the approved one" in jobs(planned=None)
    assert "differs from the approved one" in jobs(planned=replace(read.planned, charts={}))
    assert "differs from the approved one" in jobs(release=None)
    assert "adopted release is never applied" in jobs(release=edited(read.gate_input.release, "spec", adopts="uat"))
    assert "not part of the current plan" in jobs("payments-worker")
