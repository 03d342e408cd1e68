"""lockflight tickets check"""

import asyncio
import json
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from lockflight.api.changesystem import ChangeSystem
from lockflight.api.common import ChangeType, RiskLevel
from lockflight.cli.changes import tickets
from lockflight.cli.main import cli
from lockflight.connector import rehearsal
from lockflight.devcluster.ticket_systems.jira_workflows import OLDER
from tests.external.ticket_systems.rig import CONTROL
from tests.ticket_stand_ins import LOGIN, PRODUCTS, is_jira, spec_of, stand_in
from tests.workflow.world import ROOT


@pytest.fixture(params=PRODUCTS)
async def server(request):
    async with stand_in(request.param) as running:
        yield running


@pytest.fixture
def check(server, tmp_path, monkeypatch):
    monkeypatch.setattr(rehearsal, "_POLL", timedelta(milliseconds=10))
    for key, value in LOGIN.items():
        (tmp_path / key).write_bytes(value + b"\n")

    async def check(*arguments, approver=None, **spec):
        """The exit code, and the messages by check and level."""
        manifest = {"kind": "ChangeSystem", "metadata": {"name": "itsm"}, "spec": spec_of(server, **spec)}
        (tmp_path / "system.yaml").write_text(json.dumps(manifest))
        files = ["--file", str(tmp_path / "system.yaml"), "--login", str(tmp_path)]
        command = ["tickets", "check", *files, "-o", "json", "--wait", "1m" if approver else "0s", *arguments]
        running = asyncio.create_task(asyncio.to_thread(CliRunner().invoke, cli, command))
        while not (await asyncio.wait({running}, timeout=0.01))[0]:
            for number in server.instance.numbers():
                if approver in server.instance.asked(number):
                    server.instance.approve(number, approver)
        result = running.result()
        if result.exit_code == 2:
            return 2, result.stderr
        findings = json.loads(result.stdout)["findings"]
        return result.exit_code, {(each["check"], each["level"]): each["message"] for each in findings}

    return check


async def test_an_unchanged_instance_passes(check, server):
    code, found = await check(approver="alice")
    assert code == 0, found
    assert found["approval", "OK"] == "alice@bank.example decided as cab or ecab"
    assert server.instance.state(*server.instance.numbers()) in ("Closed", "Completed")


async def test_a_ticket_that_moves_on_before_the_quorum(check):
    code, found = await check("--risk", "low", "--approvals", "cab=2", approver="alice")
    assert (code, "after 1 approval(s), but Lockflight requires 2 from cab" in found["quorum", "Problem"]) == (1, True)
    assert (await check("--approvals", "cab"))[0] == 2


@pytest.mark.parametrize("server", ["ServiceNow"], indirect=True)
async def test_the_flow_of_a_standard_change_is_waited_for(check, server):
    server.instance.flow_delay = timedelta(hours=1)
    waiting = asyncio.create_task(
        check("--type", "Standard", serviceNow={"standardTemplate": server.instance.template})
    )
    while not waiting.done() and not any("assignment_group" in str(each.query) for each in server.exchanges):
        await asyncio.wait({waiting}, timeout=0.001)
    server.instance.run_flows(at_once=True)
    assert (await waiting)[0] == 0


async def test_the_quorum_of_the_environments_is_the_default(rig):
    normal = {"approvals": [{"role": "cab"}, {"role": "security"}], "highRisk": [{"role": "cab", "count": 3}]}
    await rig.fake.edit("Environment", "production", changeControl=CONTROL | {"normal": normal})
    stored = [raw for raw in rig.fake.cluster.all_raw() if raw["kind"] == "Environment"]
    app, system = SimpleNamespace(api=SimpleNamespace(list=lambda *_: stored)), ChangeSystem.model_validate(rig.system)
    found = [tickets._quorums_required(app, system, ROOT, ChangeType.NORMAL, risk) for risk in RiskLevel]
    assert [[(need.role, need.count) for need in each] for each in found] == [[("cab", 1)], [("cab", 1)], [("cab", 3)]]


async def test_a_ticket_that_nobody_approves_is_canceled(check, server):
    code, found = await check()
    assert (code, ("approval", "Warning") in found) == (0, True)
    assert server.instance.state(*server.instance.numbers()) == "Canceled"


async def test_a_missing_right(check, server):
    server.faults.read_only = True
    code, found = await check()
    assert (code, "403" in found["create", "Problem"]) == (1, True)


async def test_a_missing_field(check, server):
    field = "customfield_10050" if is_jira(server) else "backout_plan"
    server.faults.dropped_fields = {field}
    code, found = await check()
    assert (code, field in found["fields", "Problem"], ("attach", "OK") in found) == (1, True, True)


async def test_a_missing_state(check):
    code, found = await check(approver="alice", states={"ready": ["Go"]})
    assert (code, "add it to a list in spec.states" in found["approval", "Problem"]) == (1, True)


async def test_an_approver_without_a_name(check):
    code, found = await check(approver="nemo")
    assert (code, "spec.people" in found["approval", "Warning"]) == (1, True)


async def test_members_and_holds_that_cannot_be_read(check, server):
    code, found = await check(members=[{"role": role, "groups": ["CBA"]} for role in ("cab", "ecab")])
    assert (code, "has no group CBA" in found["members", "Problem"], ("hold", "OK") in found) == (1, True, True)
    if is_jira(server):
        code, found = await check(members=None, fields={"hold": "customfield_1"})
        assert ("`members: [" in found["members", "Problem"], "fields.hold" in found["hold", "Problem"]) == (True, True)


async def test_credentials_are_not_sent_without_tls(check, server):
    code, message = await check(url=server.url.replace("127.0.0.1", "127.0.0.2"))
    assert (code, "only sent over TLS" in message) == (2, True)


@pytest.mark.parametrize("server", ["Jira"], indirect=True)
async def test_both_approvals_of_the_older_template_are_waited_for(check, server):
    server.instance.workflow = OLDER
    code, found = await check(approver="alice")
    assert (code, ("quorum", "OK") in found) == (0, True), found


@pytest.mark.parametrize("server", ["ServiceNow"], indirect=True)
async def test_the_rights_for_blackouts_are_tried_without_a_ticket(check, server):
    server.instance.unreadable.add("cmn_other_schedule")
    code, found = await check("--read-only", serviceNow={"blackouts": {}}, roles=[{"group": "Board", "role": "cab"}])
    assert (code, ("blackouts", "Warning") in found, ("members", "Warning") in found) == (0, True, True)
    server.instance.add_blackout("Long ago", datetime(2020, 1, 1, tzinfo=UTC), datetime(2020, 1, 2, tzinfo=UTC))
    code, found = await check("--read-only", serviceNow={"blackouts": {}})
    assert (code, "cmn_other_schedule" in found["blackouts", "Problem"], server.instance.numbers()) == (1, True, [])
