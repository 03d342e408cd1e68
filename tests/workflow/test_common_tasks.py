"""The examples of docs/common-tasks.md, and the objects in the README, do what the pages say."""

import re
from pathlib import Path
from typing import Any

from lockflight.cli.stack import render_stack
from tests.documents import ROOT, mappings, parsed
from tests.workflow.company import HELM, live
from tests.workflow.world import FakeWorld

PAGE = ROOT / "docs/common-tasks.md"


def _commands(heading: str) -> list[str]:
    section = PAGE.read_text(encoding="utf-8").partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return re.findall(r"^lockflight [^#\n]+", section, re.MULTILINE)


async def _apply(world: FakeWorld, obj: dict[str, Any]) -> None:
    """Apply an example as jo, with a chart that exists."""
    if obj["kind"] == "Release":
        obj["spec"]["chart"] = world.chart()
    obj["metadata"]["annotations"] = {"lockflight.dev/creator": "jo"}
    await world.write(obj)
    await world.settle()


async def test_a_release_is_held_goes_live_and_is_rolled_back(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.build("payments", "1.1.0")
    board, why = _commands("Find out why a release waits")
    hold, unhold = _commands("Stop one release")
    assert "1.1.0" in await company.run("jo", board)
    (shown,) = re.findall(r"```text\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)
    assert (await company.run("jo", why)).startswith(shown)

    test, raise_change, accept, approve = _commands("Take a release to production")
    await company.run("quinn", test)
    await company.run("jo", raise_change)
    await company.until("2027-02-17")
    for person, line in (("carol", accept), ("alice", approve), ("bob", approve)):
        await company.run(person, line)
    await company.run("jo", hold)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    await company.run("jo", unhold)
    assert await company.running("production") == {"app": "1.1.0"}

    await company.run("jo", *_commands("Roll back"))
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_service_is_added_without_an_approval(tmp_path: Path) -> None:
    company = await live(tmp_path)
    applications, release, _ = mappings(PAGE)
    (values,) = parsed((tmp_path / "teams/payments.yaml").read_text())
    company.apply_text(render_stack(HELM, "lockflight-system", values | applications))
    await _apply(company, release)
    assert await company.phase("ledger-1.0.0-integration") == "Succeeded"
    assert "ledger-production" in company.cluster.namespaces
    assert company.waiting_rules() == set()


async def test_the_objects_of_the_readme_reach_production() -> None:
    world = FakeWorld()
    await world.environment("integration", {"tier": "Integration"})
    await world.environment("uat", {"tier": "UAT"})
    await world.create_target_namespace("production", "Production", "payments")
    for obj in mappings(ROOT / "README.md"):
        await _apply(world, obj)
    promotion = await world.promote("payments-2.4.0", "uat")
    await world.settle()
    await world.sign_off(promotion, "carol")
    for person in ("alice", "bob"):
        await world.settle()
        assert await world.phase("payments-2.4.0-production") == "Waiting"
        await world.approve("chg-1042", person)
    await world.settle()
    assert await world.phase("payments-2.4.0-production") == "Succeeded"
