"""An approval is for the generation and the plan that were read, and a "no" for whatever has become of them.

What the API server makes of ``status.replanned`` is tested in tests/integration/admission/test_versions.py.
"""

import json
import shlex
from typing import Any

import pytest
from click.testing import Result

from tests.workflow.changes import test_bulk as bulk
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld


async def governed(fake: FakeWorld) -> None:
    """The rules of production wait for their approval. Their baseline has it."""
    baseline = {"tier": "Production", "governance": {"approvals": [{"role": "cab", "count": 1}]}}
    bulk.put(fake, "Environment", ROOT, "production", baseline)
    await fake.environment("production", {key: value for key, value in PRODUCTION.items() if key != "promotesFrom"})
    await fake.settle()
    assert (await run(fake, f"-n {ROOT} rule approve lfenv/production --role cab")).exit_code == 0


async def asked(fake: FakeWorld) -> str:
    """Change chg waits for its approval. Returns its promotion."""
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    return promotion


async def set_host(fake: FakeWorld, host: str | None) -> dict[str, Any]:
    """Edit the values of production. Returns the status of the change."""
    await fake.environment("production", {**PRODUCTION, **({"values": {"host": host}} if host else {})})
    await fake.settle()
    return await fake.status("ChangeRequest", "chg")


async def run(fake: FakeWorld, line: str, person: str = "alice") -> Result:
    result = await run_as(fake, person, shlex.split(line.removeprefix("lockflight ")), fake.stack)
    await fake.settle()
    return result


async def approving_step(fake: FakeWorld, kind: str, name: str) -> dict[str, Any]:
    return next(each for each in (await fake.status(kind, name))["nextSteps"] if each["action"] == "Approve")


async def test_a_change_remembers_another_plan_even_if_the_first_one_returns(fake: FakeWorld) -> None:
    await asked(fake)
    await fake.restart()
    first = await set_host(fake, None)
    assert "replanned" not in first
    assert (await set_host(fake, "another-db"))["replanned"]
    again = await set_host(fake, None)
    assert (again["planDigest"], again["replanned"]) == (first["planDigest"], True)


@pytest.mark.parametrize(("host", "replanned"), [(None, None), ("another-db", True)])
async def test_a_missing_plan_only_matters_if_another_one_follows(
    fake: FakeWorld, host: str | None, replanned: bool | None
) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.delete("Release", "payments-1.0.0")
    await fake.settle()
    assert not {"planDigest", "replanned"} & set(await fake.status("ChangeRequest", "chg"))
    await fake.restart()
    await set_host(fake, host)
    await fake.release("1.0.0")
    status = await set_host(fake, host)
    assert status["planDigest"]
    assert (status.get("replanned"), status.get("lastPlanDigest")) == (replanned, None)


async def test_a_decision_tells_of_a_plan_that_an_earlier_version_has_replaced(fake: FakeWorld) -> None:
    await asked(fake)
    await fake.approve("chg", planDigest="sha256:" + "0" * 64)
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg"))["replanned"]


async def test_a_bulk_change_has_another_plan_if_one_of_its_stacks_has(fake: FakeWorld) -> None:
    await bulk.day(fake)
    assert "replanned" not in bulk.whole(fake)
    bulk.put(fake, "Environment", "ledger", "production", {**PRODUCTION, **bulk.ONE, "values": {"host": "another-db"}})
    await fake.settle()
    assert bulk.whole(fake)["replanned"]


async def test_a_rule_has_another_plan_without_an_edit_if_it_gets_an_upstream_environment(fake: FakeWorld) -> None:
    await governed(fake)
    assert "replanned" not in await fake.status("Environment", "production")
    await fake.environment("uat", {"tier": "UAT"})
    await fake.settle()
    rule = await fake.raw("Environment", "production")
    assert (rule["metadata"]["generation"], rule["status"]["replanned"]) == (1, True)


@pytest.mark.parametrize("edit", ["change", "values"])
async def test_a_printed_command_approves_only_the_version_for_which_it_was_printed(fake: FakeWorld, edit: str) -> None:
    promotion = await asked(fake)
    earlier = await approving_step(fake, "Promotion", promotion)
    await (fake.edit("ChangeRequest", "chg", title="Another") if edit == "change" else set_host(fake, "another-db"))
    await fake.settle()

    refused = await run(fake, f"{earlier['command']} --yes")
    assert (refused.exit_code, await fake.running("production")) == (1, {})
    assert "has to be reviewed again" in refused.stderr

    change, step = await fake.raw("ChangeRequest", "chg"), await approving_step(fake, "Promotion", promotion)
    generation, digest = change["metadata"]["generation"], change["status"]["planDigest"]
    for kubectl in (step["kubectl"], change["status"]["howToApprove"]):
        (patch,) = json.loads(shlex.split(kubectl)[-1])
        assert patch["value"] == {"role": "cab", "decision": "Approved", "generation": generation, "planDigest": digest}
    assert step["command"].endswith(f"--generation {generation} --plan {digest}")
    assert (await run(fake, f"{step['command']} --yes")).exit_code == 0
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_printed_command_approves_no_later_edit_of_a_rule(fake: FakeWorld) -> None:
    await governed(fake)
    promotion = await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    steps = (await fake.status("Promotion", promotion))["nextSteps"]
    (command,) = (each["command"] for each in steps if "rule approve" in each.get("command", ""))
    await fake.edit("Environment", "production", timeout="9m")
    await fake.settle()

    refused = await run(fake, f"{command} --yes")
    assert (refused.exit_code, (await fake.status("Environment", "production")).get("approvals", [])) == (1, [])
    assert (await run(fake, refused.stderr.partition("reviewed again: ")[2])).exit_code == 0
    assert (await fake.status("Environment", "production"))["inForce"]["generation"] == 2


@pytest.mark.parametrize(
    ("line", "phase"),
    [("reject chg --comment No --generation 1", "Rejected"), ("cab defer chg --reason 'Who is on call?'", "Scheduled")],
)
async def test_a_no_that_comes_before_the_plan_stops_the_change(fake: FakeWorld, line: str, phase: str) -> None:
    promotion = await asked(fake)
    fake.edit_before_watch("ChangeRequest", "chg", title="Another")
    result = await run(fake, f"{line} --role cab")
    assert result.exit_code == 0, result.output
    (entry,) = (await fake.status("ChangeRequest", "chg"))["approvals"]
    assert (entry["generation"], entry.get("planDigest")) == (2, None)
    await fake.approve("chg", "bob")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg"))["phase"] == phase
    assert await fake.phase(promotion) != "Succeeded"
    assert await fake.running("production") == {}


async def test_a_change_that_has_never_had_a_plan_can_be_rejected(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", "payments-1.0.0")
    await fake.settle()
    assert (await run(fake, "approve chg --role cab")).exit_code == 1
    assert (await run(fake, "reject chg --role cab --comment No")).exit_code == 0
    assert (await fake.status("ChangeRequest", "chg"))["phase"] == "Rejected"


async def test_a_rejection_that_comes_before_an_edit_of_a_rule_is_processed_rejects_only_that_edit(
    fake: FakeWorld,
) -> None:
    await governed(fake)
    assert (await run(fake, "rule approve lfenv/production --role cab")).exit_code == 0
    fake.edit_before_watch("Environment", "production", timeout="9m")
    assert (await run(fake, "rule reject lfenv/production --role cab --comment No")).exit_code == 0

    assert "alice has rejected this version" in (await run(fake, "rule approve lfenv/production", "bob")).stderr
    await fake.change("chg", await fake.release("1.0.0"))
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.approve("chg")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    assert (await fake.status("Environment", "production"))["inForce"]["generation"] == 1
