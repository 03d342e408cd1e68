"""What a build of CI leaves under the generated rules, and how people learn why it stops."""

import json
from collections import Counter
from datetime import timedelta
from pathlib import Path

import pytest

from lockflight.api.common import Tier
from lockflight.insight.promotions.board import stacks
from lockflight.insight.promotions.pipeline import Pipeline
from lockflight.insight.releases.timeline import timeline
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.common.object_names import promotion_name
from tests.workflow.bank import EVIDENCE
from tests.workflow.company import Company, beginning, live
from tests.workflow.terminal import run_as
from tests.workflow.world import ROOT, SMOKE, FakeWorld

UNTAGGED = {"branch": "main"}
BUILD = "payments-1.1.0"
NOT_TAGGED = "spec.source.tag is missing instead of v1.1.0"


@beginning
async def untagged_build(company: Company) -> None:
    await company.build("payments", "1.1.0", source=UNTAGGED)


def kinds_in(company: Company) -> Counter[str]:
    return Counter(raw["kind"] for raw in company.cluster.all_raw())


def promotions_of(world: FakeWorld, release: str) -> set[str]:
    promotions = (raw for raw in world.cluster.all_raw() if raw["kind"] == "Promotion")
    return {raw["spec"]["environmentRef"]["name"] for raw in promotions if raw["spec"]["releaseRef"]["name"] == release}


async def test_an_untagged_build_leaves_one_promotion_and_a_tagged_one_two(tmp_path: Path) -> None:
    company = await live(tmp_path)
    at_first = kinds_in(company)
    await company.build("payments", "1.1.0", source=UNTAGGED)
    after_untagged = kinds_in(company)
    assert after_untagged - at_first == {"Release": 1, "Promotion": 1, "AuditRecord": 4}

    await company.build("payments", "1.2.0")
    await company.sign_off("payments-1.2.0-system-test", "quinn", "qa")
    await company.settle()
    assert kinds_in(company) - after_untagged == {"Release": 1, "Promotion": 2, "AuditRecord": 10}


async def test_a_developer_promotes_a_build_to_local(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await untagged_build(company)
    assert await company.running("local") == {}
    assert "--env local" not in await company.run("jo", f"why {BUILD}")
    await company.run("jo", f"promote {BUILD} --env local --wait")
    assert await company.running("local") == {"app": "1.1.0"}


async def test_commands_say_at_once_why_a_build_has_no_promotion(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await untagged_build(company)
    began = company.clock.now()
    exit_codes = {
        f"why {BUILD}": 0,
        f"why {BUILD}-system-test": 0,
        "board": 0,
        f"wait {BUILD}-system-test --step regression": 1,
        f"promote {BUILD} --env system-test --wait": 1,
    }
    for line, exit_code in exit_codes.items():
        assert NOT_TAGGED in await company.run("jo", line, exit_code=exit_code), line
    assert company.clock.now() - began < timedelta(seconds=30)
    assert promotions_of(company, BUILD) == {"integration"}
    (shown,) = json.loads(await company.run("jo", "board -o json"))["stacks"][0]["unpromoted"]
    assert (shown["environment"], shown["state"], shown["reason"]) == ("system-test", "Refused", "NotTagged")

    await company.advance(minutes=1)
    await company.build("payments", "1.2.0")
    assert "1.1.0" not in await company.run("jo", "board")
    assert NOT_TAGGED in await company.run("jo", f"why {BUILD}")


@pytest.mark.parametrize("may_read_rules", [True, False])
async def test_ci_stops_waiting_for_a_refused_build(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, may_read_rules: bool
) -> None:
    company = await live(tmp_path)
    if not may_read_rules:
        monkeypatch.setattr("lockflight.operations.promotions.next_steps.read_for_gates", lambda *_: None)
    reports = " ".join(f"--evidence {kind}=Passed" for kind in EVIDENCE)
    chart = company.chart()
    create = f"release create --application payments --version 1.1.0 --chart {chart['oci']}:{chart['version']}"
    said = await company.run("ci", f"{create} --branch feature/x {reports} --wait integration", exit_code=1)
    assert "integration refuses it: spec.source.branch is feature/x" in said.rpartition("error:")[2]
    assert "integration refuses it" in await company.run("ci", f"why {BUILD}")


async def test_the_columns_ask_for_another_version_until_one_is_built(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.build("payments", "1.1.0", source={"tag": "v1.1.0"})
    first, *_ = (await company.status("Release", BUILD))["nextSteps"]
    assert (first["action"], first["who"], first["environment"]) == ("End", "delivery team", "integration")
    assert (await company.run("jo", f"why {BUILD}")).startswith(f"{BUILD} cannot go on")
    await company.advance(minutes=1)
    await company.build("payments", "1.2.0")
    assert "nextSteps" not in await company.status("Release", BUILD)
    assert "integration refuses it" in await company.run("jo", f"why {BUILD}")


async def test_the_pages_say_why_a_build_has_no_promotion(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await untagged_build(company)
    objects, now = list(company.cluster.everything()), company.clock.now()
    environments, releases, promotions = (
        [each for each in objects if (each.kind, each.metadata.namespace) == (kind, "payments")]
        for kind in ("Environment", "Release", "Promotion")
    )
    pipeline = Pipeline(*stacks(environments, releases, promotions), now, now.tzinfo)
    (system_test,) = (each for each in environments if each.spec.tier is Tier.SYSTEM_TEST)
    (note,) = pipeline.place("payments", system_test).notes
    assert (note.release, note.headline.text) == (BUILD, "Not tagged")

    (release,) = (each for each in releases if each.metadata.name == BUILD)
    steps = timeline(pipeline, StackObjects("payments", ROOT, objects, now), release, promotions).steps
    (step,) = (each for each in steps if each.environment == "system-test")
    assert (step.headline.text, step.is_forecast) == ("Not tagged", False)
    assert NOT_TAGGED in step.notes[0]


async def test_a_promotion_that_a_person_creates_is_rejected_and_recorded(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await untagged_build(company)
    promotion = await company.promote(BUILD, "system-test")
    await company.settle()
    assert await company.phase(promotion) == "Rejected"
    last = company.records()[-1].spec
    assert (last.subject.name, last.facts["reason"]) == (promotion_name(BUILD, "system-test"), "NotTagged")


async def test_failed_tests_get_no_promotion_and_stay_on_record(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.release("1.1.0", evidence=[{"type": kind, "result": "Failed"} for kind in EVIDENCE])
    await company.settle()
    assert await company.refusals(BUILD) == {"integration": "EvidenceFailed"}
    assert not promotions_of(company, BUILD)

    await company.delete("Release", BUILD)
    await company.build("payments", "1.1.0")
    assert await company.gate(f"{BUILD}-integration", "Evidence") == "EvidenceFailed"


async def test_a_looser_rule_moves_only_new_builds_and_those_that_somebody_promotes(fake: FakeWorld) -> None:
    await fake.environment("integration", {"tier": "Integration", "exit": SMOKE, "entry": {"taggedOnly": True}})
    old = [await fake.release(version, source=UNTAGGED) for version in ("1.0.0", "1.1.0")]
    await fake.settle()
    await fake.edit("Environment", "integration", entry={"taggedOnly": False})
    await fake.restart()
    assert not any(promotions_of(fake, each) for each in old)
    said = (await run_as(fake, "jo", ["why", old[1]], fake.stack)).output
    assert "refused it under earlier rules (NotTagged)" in said
    assert f"lockflight -n {fake.stack} promote {old[1]} --env integration" in said

    await run_as(fake, "jo", ["promote", old[1], "--env", "integration"], fake.stack)
    await fake.settle()
    assert await fake.running("integration") == {"app": "1.1.0"}
    assert not await fake.refusals(old[1])
    await fake.release("1.2.0", source=UNTAGGED)
    await fake.settle()
    assert await fake.running("integration") == {"app": "1.2.0"}
