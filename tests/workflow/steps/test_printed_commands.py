"""The commands that closed gates and notifications print, run in the situation that printed them."""

import json
import os
import subprocess
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta

import pytest

from lockflight.api import reasons
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.gates import GATES
from lockflight.policy.notifications.news import announcements
from tests.gates import examples
from tests.printed import commands_in, problem_of
from tests.unit.charts.helm import HELM
from tests.unit.cli import fakes
from tests.workflow import test_provenance, test_standard
from tests.workflow.calendar import test_calendars
from tests.workflow.changes import test_bulk, test_emergency
from tests.workflow.promotions import test_external, test_metrics
from tests.workflow.releases import test_hotfix, test_requires
from tests.workflow.reviews import GitWorld
from tests.workflow.rules import test_governance
from tests.workflow.targets import test_access_ladder as ladder
from tests.workflow.targets.test_drift import WATCHED, as_it_was, look, running, scaled
from tests.workflow.terminal import type_in, work
from tests.workflow.test_notifications import ALL_NEWS, mail_channel, notifier
from tests.workflow.tickets import waiting_for_ticket
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT, FakeWorld

NAMES = ("payments", "integration", "uat", "production", "stop", "baseline", "cve")
READING = {"board", "calendar", "show", "access", "init", "policies", "why", "agenda", "get", "describe", "edit"}
"""Commands that have had their effect when they have shown something."""


@dataclass(frozen=True)
class Situation:
    """``make`` returns a promotion whose ``gate`` is closed. ``person`` is who the commands address."""

    gate: str
    make: Callable[[FakeWorld], Awaitable[str]]
    person: str = "jo"
    typed: Mapping[str, str] = field(default_factory=dict)


SITUATIONS = [Situation(each.gate, each.closes) for each in examples()]


def closes(gate: str, person: str = "jo", **typed: str):
    def register(make):
        SITUATIONS.append(Situation(gate, make, person, typed))
        return make

    return register


async def to_integration(world: FakeWorld, environment: Mapping[str, object] = INTEGRATION, **release) -> str:
    await world.environment("integration", environment)
    return await world.promote(await world.release("1.0.0", **release), "integration")


async def to_production(world: FakeWorld, environment: Mapping[str, object] = PRODUCTION, **change) -> str:
    await world.environment("production", environment)
    release = await world.release("1.0.0")
    await world.change("chg-1", release, **change)
    return await world.promote(release, "production")


@closes(reasons.BINDING)
async def namespace_missing(world):
    return await to_integration(world, {**INTEGRATION, "target": {"namespace": "elsewhere"}})


@closes(reasons.RULES, "alice")
async def unapproved_rules(world):
    return await test_governance._stack(world)


@closes(reasons.ORDER)
async def not_promoted_upstream(world):
    await world.environment("integration", INTEGRATION)
    await world.environment("uat", {**UAT, "promotesFrom": ["integration"]})
    return await world.promote(await world.release("1.0.0"), "uat")


@closes(reasons.EVIDENCE, "walter")
async def pushed_without_review(world):
    git = GitWorld(world)
    await world.environment("integration", INTEGRATION | {"entry": git.entry()})
    release = await git.release("1.0.0", git.repository.push("main", "dana"))
    await git.settle()
    return await world.promote(release, "integration")


@closes(reasons.SOAK)
async def measurements_were_deleted(world):
    await world.environment("uat", UAT)
    upstream = await world.promote(await world.release("1.0.0"), "uat")
    await world.settle()
    await world.sign_off(upstream, "bea")
    await world.settle()
    await world.delete("Promotion", upstream)
    rules = {"promotesFrom": ["uat"], "soak": "10m", "soakMetrics": [test_metrics.ERRORS]}
    await world.environment("production", PRODUCTION | rules)
    await world.advance(hours=1)
    return await world.promote("payments-1.0.0", "production")


@closes(reasons.SOURCE)
async def wrong_branch(world):
    author = ["-c", "user.name=jo", "-c", "user.email=jo@bank.example"]
    for arguments in (["init", "-b", "release"], [*author, "commit", "--allow-empty", "-m", "Merge"]):
        subprocess.run(["git", *arguments], check=True, capture_output=True)  # noqa: ASYNC221
    return await to_integration(world, {**INTEGRATION, "entry": {"branches": ["release"]}})


@closes(reasons.ARTIFACTS)
async def passed_upstream_by_its_tag(world):
    image = "registry.example/app:1.0"
    await to_integration(world, values={"app": {"image": image}})
    await world.settle()
    world.images.push(image)
    await world.environment("uat", {**UAT, "promotesFrom": ["integration"], "entry": {"images": {"require": "Digest"}}})
    await world.advance(hours=1)
    return await world.promote("payments-1.0.0", "uat")


@closes(reasons.PROVENANCE, "petra")
async def no_rule_for_the_chart(world):
    return await to_integration(world, {**INTEGRATION, "entry": test_provenance.entry(match="other.example/*")})


@closes(reasons.TICKET, "petra")
async def change_system_is_down(world):
    await (await waiting_for_ticket(world)).report("it does not answer")
    return "p"


@closes(reasons.EVIDENCE, "ci")
async def missing_evidence(world):
    return await to_integration(world, {**INTEGRATION, "entry": {"evidence": ["pen-test"]}})


@closes(reasons.HOLD)
async def held_release(world):
    return await to_integration(world, hold={"reason": "INC-77"})


@closes(reasons.HOLD)
async def held_change(world):
    return await to_production(world, hold={"reason": "INC-77"})


@closes(reasons.VERSION)
async def older_version(world):
    await running(world, spec=INTEGRATION)
    await world.promote(await world.release("1.1.0"), "integration")
    await world.settle()
    return await world.promote("payments-1.0.0", "integration", name="again")


@closes(reasons.VERSION, HOTFIX="payments-1.0.1")
async def hotfix_not_included(world):
    await test_hotfix.lived(world)
    return await world.promote(await world.release("1.1.0"), "production")


@closes(reasons.REQUIRES)
async def missing_requirement(world):
    await test_requires.stack(world)
    return await test_requires.brought(world, await world.release("1.0.0", requires=test_requires.NEEDS))


@closes(reasons.CADENCE, "petra")
async def dropped_from_train(world):
    promotion = await test_calendars._waiting(world)
    drop = {"reason": "Not ready", "timeZone": "UTC", "start": "2026-12-29T09:00:00", "applications": ["payments"]}
    await world.create("FreezeWindow", "stop", drop | {"train": {"name": "2026.13", "drop": True}})
    return promotion


@closes(reasons.FREEZE, "petra")
async def frozen(world):
    await world.freeze()
    return await to_integration(world)


@closes(reasons.FREEZE, "petra")
async def frozen_for_all_stacks(world):
    test_bulk.put(
        world, "FreezeWindow", ROOT, "stop", {"reason": "x", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
    )
    return await to_integration(world)


@closes(reasons.CHANGE_WINDOW, START="2027-03-01T00:00:00Z")
async def without_schedule(world):
    return await to_production(world, PRODUCTION | {"entry": {"requireWindow": True}})


@closes(reasons.CHANGE_CONTROL)
async def no_change(world):
    await world.environment("production", PRODUCTION)
    return await world.promote(await world.release("1.0.0"), "production")


@closes(reasons.CHANGE_CONTROL, "alice")
async def unapproved_change(world):
    return await to_production(world)


@closes(reasons.CHANGE_CONTROL, "alice")
async def unapproved_bulk_change(world):
    await test_bulk.day(world)
    return next(o["metadata"]["name"] for o in objects(world, "Promotion") if o["metadata"]["namespace"] == world.stack)


@closes(reasons.CHANGE_CONTROL, "alice")
async def unapproved_bulk_change_that_the_promotion_names(world):
    promotion = await unapproved_bulk_change(world)
    await world.edit("Promotion", promotion, changeRequestRef={"name": "cve", "namespace": ROOT})
    return promotion


@closes(reasons.ROLLBACK_PLAN, CHANGE="chg-1")
async def nothing_to_roll_back_to(world):
    return await to_production(world, strategy="HelmRollback")


@closes(reasons.STANDARD_PATTERN)
async def beyond_the_pattern(world):
    await test_standard.stack(world)
    return await test_standard.standard(world, "1.0.1", replicaCount=7)


@closes(reasons.RISK, CHANGE="chg-1")
async def no_security_impact(world):
    return await to_production(world, impact={})


@closes(reasons.ADMISSION, "petra", FOLDER="policies")
async def forgeries_pass(world):
    promotion = await world.approved()
    world.admission.let_through.add("lockflight-people-changerequests-approvals")
    return promotion


@closes(reasons.DATA_POLICY)
async def production_data(world):
    component = {"name": "app", "chart": world.chart(), "data": [{"name": "ledger", "class": "Production"}]}
    return await to_integration(world, components=[component])


@closes(reasons.ACCESS_LADDER, "petra")
async def more_access_than_upstream(world):
    ladder.role(world, "view", ladder.VIEW)
    ladder.bound(world, "viewers", "view")
    await world.environment("integration", INTEGRATION)
    return await to_production(world, {**PRODUCTION, "promotesFrom": ["integration"]})


async def review_waits(world: FakeWorld) -> None:
    await world.environment("production", {**PRODUCTION, "changeControl": test_emergency.PRODUCTION["changeControl"]})
    await world.emergency("chg-77", await world.release("1.0.0"))
    await world.promote("payments-1.0.0", "production")
    await world.settle()
    await test_emergency.let_through(world)
    for person in ("alice", "bob"):
        await world.approve("chg-77", person)


@closes(reasons.REVIEW_DEBT, "carla")
async def overdue_review(world):
    await review_waits(world)
    await world.advance(days=30)
    await world.change("chg-2", await world.release("1.1.0"), "HelmRollback")
    return await world.promote("payments-1.1.0", "production")


@closes(reasons.DRIFT)
async def drifted_a_moment_ago(world):
    await running(world, spec=WATCHED)
    world.helm.mutate = scaled()
    return await world.promote(await world.release("1.1.0"), "integration")


@closes(reasons.DRIFT)
async def drifted_in_production_a_moment_ago(world):
    await world.approved()
    await world.settle()
    release = await world.release("1.1.0")
    await world.change("chg-2", release, "HelmRollback")
    await world.settle()
    await world.approve("chg-2")
    world.helm.mutate = scaled()
    return await world.promote(release, "production")


@closes(reasons.CONCURRENCY)
async def an_external_step_runs(world):
    await test_external.started(world, "app", "step-tariffs")
    return await world.promote(await world.release("1.1.0"), "integration")


def objects(world: FakeWorld, kind: str) -> list[dict]:
    return [raw for raw in world.cluster.all_raw() if raw["kind"] == kind]


async def closed_gate(situation: Situation) -> tuple[FakeWorld, str, dict]:
    """The world, the promotion, and what ``lockflight why`` says about the gate."""
    world = FakeWorld()
    promotion = await situation.make(world)
    await world.settle()
    shown = await type_in(world, ["lockflight", "-n", world.stack, "why", promotion, "-o", "json"], "jo")
    gate = next(gate for gate in json.loads(shown)["gates"] if gate["name"] == situation.gate)
    assert gate["outcome"] in ("Waiting", "Denied"), gate
    return world, promotion, gate


@pytest.mark.parametrize("situation", SITUATIONS, ids=lambda situation: situation.make.__name__)
async def test_the_commands_of_a_closed_gate_have_their_effect(situation: Situation, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{HELM.parent}:{os.environ['PATH']}")
    world, promotion, gate = await closed_gate(situation)
    of_steps = [step["command"] for step in gate.get("steps", ()) if "command" in step]
    assert [each for each in of_steps if each in gate["message"]] == []
    assert [words for each in of_steps for words in commands_in(each, NAMES) if problem_of(words)] == []
    commands = commands_in(f"{gate['message']}; {gate.get('next', '')}", NAMES)
    assert commands, gate
    assert not of_steps or commands_in(gate["next"], NAMES), "the command of its next step is among those that run"
    for words in commands:
        releases, promotions, changes = (
            len(objects(world, kind)) for kind in ("Release", "Promotion", "ChangeRequest")
        )
        await type_in(world, words, situation.person, situation.typed)
        if READING & {*words}:
            continue
        if "revert" in words:
            calls = len(world.helm.calls)
            await work(world)
            await look(world)
            assert len(world.helm.calls) > calls
            # The fake changes every object that it applies.
            world.helm.mutate = as_it_was
            await look(world)
        await work(world, 61)
        if "release" in words:
            assert len(objects(world, "Release")) == releases + 1
        elif "promote" in words:
            assert len(objects(world, "Promotion")) == promotions + 1
        elif "create" in words and gate["outcome"] == "Denied":
            assert len(objects(world, "ChangeRequest")) == changes + 1
        else:
            after = next(g for g in (await world.status("Promotion", promotion))["gates"] if g["name"] == gate["name"])
            ended = await world.phase(promotion) == "Aborted"
            assert ended or after["message"] != gate["message"], words
        # Commands that change something are alternatives.
        if words is not commands[-1]:
            world, promotion, gate = await closed_gate(situation)


async def test_promoting_a_release_again_lets_the_digest_of_its_image_pass(fake: FakeWorld) -> None:
    waiting = await passed_upstream_by_its_tag(fake)
    await fake.settle()
    await type_in(fake, ["lockflight", "-n", fake.stack, "promote", "payments-1.0.0", "--env", "integration"], "jo")
    await work(fake, 61)
    assert await fake.phase(waiting) == "AwaitingSignOff"


async def test_drift_that_the_gate_found_is_compared_once_the_target_is_free(fake: FakeWorld, monkeypatch) -> None:
    deps, reserved = fake.process.deps, []
    await drifted_a_moment_ago(fake)
    monkeypatch.setattr(
        deps.comparisons,
        "request",
        lambda target: reserved.append(deps.executions.is_reserved(target.name, "payments")),
    )
    await fake.settle()
    assert set(reserved) == {False}


def test_every_gate_has_a_situation() -> None:
    assert {situation.gate for situation in SITUATIONS} == set(GATES)


async def sign_off_waits(world: FakeWorld) -> None:
    await world.environment("uat", {**UAT, "exit": {"signOffs": [{"role": "business", "count": 1}]}})
    await world.promote(await world.release("1.0.0"), "uat")


async def step_waits(world: FakeWorld) -> None:
    await test_external.started(world, "app", "step-tariffs")


async def freeze_begins(world: FakeWorld) -> None:
    await world.environment("uat", UAT)
    start = f"{world.clock.now() + timedelta(hours=20):%Y-%m-%dT%H:%M:%S}"
    await world.create("FreezeWindow", "stop", {"reason": "audit", "timeZone": "UTC", "start": start})


MAILS = [
    (unapproved_change, "approve"),
    (unapproved_rules, "rule"),
    (overdue_review, "review"),
    (sign_off_waits, "sign-off"),
    (step_waits, "attest"),
    (freeze_begins, "calendar"),
    (freeze_begins, "describe"),
    (to_integration, "why"),
]


@pytest.mark.parametrize(("make", "word"), MAILS, ids=[word for _, word in MAILS])
async def test_the_command_in_a_mail_does_what_the_mail_asks_for(fake: FakeWorld, make, word: str) -> None:
    post = await notifier(fake, to=mail_channel(fake), asks=["cab", "board", "business", "ledger-team"], news=ALL_NEWS)
    await make(fake)
    for _ in range(3):
        await post.later(seconds=61)
    texts = [mail.get_body(("plain",)).get_content() for mail in fake.notify.mails]
    commands = [words for text in texts for words in commands_in(text, NAMES)]
    assert not any(map(problem_of, commands))
    words = next(words for words in commands if word in words)
    before = len(fake.records())
    await type_in(fake, words, "carla")
    await post.later(seconds=1)
    assert word in READING or len(fake.records()) > before, "the operator has counted and recorded it"


@pytest.mark.parametrize(("namespace", "command"), [(ROOT, "cab agenda -A"), ("payments", "-n payments cab agenda")])
def test_the_reminder_of_a_meeting_covers_the_stacks_of_its_calendar(namespace: str, command: str) -> None:
    meeting = {"name": "CAB", "submitBy": fakes.NOW, "at": fakes.NOW + timedelta(hours=2)}
    raw = fakes.obj(
        "ReleaseCalendar", "company", test_calendars.FOUR_WEEKLY, {"nextMeeting": meeting}, namespace=namespace
    )
    (item,) = announcements((), [ReleaseCalendar.model_validate(raw)], 3, fakes.NOW, root=ROOT)
    assert item.command == f"lockflight {command}"
