"""After an interruption, a revision is finished instead of added, so that its hooks run once."""

from dataclasses import replace

import pytest

from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.plans.one_way import KeptValue
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import NotLeaderError, UnreachableError
from lockflight.ports.helm import ApplyOptions
from lockflight.workflow.targets.deployers import interrupted
from tests.unit.policy.builders import digest
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    DATABASE,
    DB,
    FAILED,
    GENERATED,
    OLD,
    SECRET,
    SETTINGS,
    TIMEOUT,
    WEB,
    Bench,
    hook,
    obj,
)

MIGRATE = hook(obj("Job", "migrate"))


def attempt(*objects, status=FAILED, generated=None):
    """The newest revision is an attempt of this promotion."""
    bench = Bench()
    bench.ran(APP, *objects)
    made = bench.ran(APP, *objects, status=status, generated=generated)
    bench.promotion = bench.promotion.with_fields(metadata=bench.promotion.metadata.with_fields(uid=made.promotion_uid))
    bench.note(APP, made=(2,))
    return bench


def with_program(bench):
    return bench.run(deps=replace(bench.deps, options=replace(bench.deps.options, helm_program=True)))


@pytest.mark.parametrize("status", HelmStatus)
async def test_only_an_unfinished_revision_was_interrupted(status):
    found = await interrupted.find_interrupted(attempt(MIGRATE, status=status).run(), APP, None)
    assert bool(found) is (status is FAILED or status.startswith("pending-"))


@pytest.mark.parametrize(
    ("objects", "generated", "expected"),
    [([WEB], None, False), ([hook(WEB, "test")], None, False), ([SECRET], GENERATED, True)],
)
async def test_without_hooks_and_generated_values_a_new_revision_does_no_harm(objects, generated, expected):
    run = attempt(*objects, generated=generated).run()
    assert bool(await interrupted.find_interrupted(run, APP, None)) is expected


async def test_only_an_attempt_at_the_same_action_counts():
    bench = attempt(MIGRATE)
    first, second = bench.revisions
    assert await interrupted.find_interrupted(bench.run(), APP, second)
    assert await interrupted.find_interrupted(bench.run(), APP, first) is None
    assert await interrupted.find_interrupted(bench.run(), DB, None) is None
    run = bench.run()
    bench.note(APP, made=(1,))
    bench.note(DB, made=(2,))
    assert await interrupted.find_interrupted(bench.run(), APP, None) is None
    bench.helm.records.clear()
    assert await interrupted.find_interrupted(run, APP, None) is None


async def test_a_job_finishes_only_a_revision_with_its_objects_and_only_with_the_engine():
    bench = attempt(MIGRATE, WEB)
    found = await interrupted.find_interrupted(bench.run(), APP, None)
    assert (await interrupted.resuming(bench.run(), found, bench.job(MIGRATE, WEB))).options.resumes == 2
    assert await interrupted.resuming(bench.run(), found, bench.job(MIGRATE)) is None
    assert await interrupted.resuming(with_program(bench), found, bench.job(MIGRATE, WEB)) is None


OTHER_COLOR = KeptValue(("", "ConfigMap", "settings"), "", ("data", "color"), "blue")
ROLLBACKS = {
    "the same objects": ({}, True),
    "with the recorded digest": ({"contents": digest(f"{APP}-1")}, True),
    "the earlier revision was edited": ({"contents": digest("before")}, False),
    "other fields are kept now": ({"options": ApplyOptions(kept=(OTHER_COLOR,))}, False),
    "a kind is gone now": ({"options": ApplyOptions(left_out=frozenset({("db.example", "Database")}))}, False),
}


@pytest.mark.parametrize(("given", "resumes"), ROLLBACKS.values(), ids=ROLLBACKS)
async def test_which_rollback_finishes_the_revision(given, resumes):
    bench = attempt(MIGRATE, SETTINGS, DATABASE)
    found = await interrupted.find_interrupted(bench.run(), APP, None)
    rollback = Rollback(bench.revisions[0], TIMEOUT, **given)
    assert bool(await interrupted.resuming(bench.run(), found, rollback)) is resumes
    del bench.helm.records[APP, 1]
    assert await interrupted.resuming(bench.run(), found, rollback) is None


@pytest.mark.parametrize(
    ("resumes", "was_interrupted", "made", "repeated"),
    [(0, True, (2, 3), ("Job/migrate", "Pod/seed")), (0, False, (2, 3), None), (2, True, (2,), None)],
)
async def test_a_new_revision_is_recorded_with_the_hooks_that_it_repeats(resumes, was_interrupted, made, repeated):
    bench = attempt(MIGRATE, hook(obj("Pod", "seed")), hook(SETTINGS))
    found = await interrupted.find_interrupted(bench.run(), APP, None) if was_interrupted else None
    await interrupted.expect_revision(bench.run(), APP, bench.job(options=ApplyOptions(resumes=resumes)), found)
    assert (bench.stored_row().made, bench.stored_row().repeated_hooks) == (made, repeated)
    assert bench.deps.events.reasons == ["HookRepeated"] * bool(repeated)


async def test_each_repeated_hook_is_named_once_and_only_for_its_component():
    bench = Bench()
    bench.note(DB, repeated_hooks=("Job/a",))
    run = bench.run()
    await interrupted.record_repeated_hooks(run, DB, ["Job/a", "Job/b", "Job/b"])
    await interrupted.record_repeated_hooks(run, OLD, [])
    assert (bench.stored_row().repeated_hooks, bench.stored_row(DB).repeated_hooks) == (None, ("Job/a", "Job/b"))


@pytest.mark.parametrize(("action", "made", "named"), [("Deploy", (2,), DB), ("Remove", (), APP), ("Rollback", (), "")])
async def test_an_abort_waits_for_the_hooks_of_components_that_it_has_acted_on(action, made, named):
    bench = Bench(action=action)
    bench.note(DB, made=made)
    await interrupted.stop_hooks(bench.run())
    bench.tools.hook_that_does_not_stop = "its node is lost"
    await interrupted.stop_hooks(with_program(bench))
    if not named:
        await interrupted.stop_hooks(bench.run())
        return
    with pytest.raises(UnreachableError, match=f"{named} may still run"):
        await interrupted.stop_hooks(bench.run())
    bench.lose_leadership()
    with pytest.raises(NotLeaderError):
        await interrupted.stop_hooks(bench.run())
