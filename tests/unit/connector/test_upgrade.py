"""What `upgrade check` and `process check` say about ChangeSystems that were written for earlier versions."""

import json

import pytest
from click.testing import CliRunner

from lockflight.api.changesystem import ChangeSystem
from lockflight.api.tickets import ChangeSystemUse, TicketRecord
from lockflight.cli.main import cli
from lockflight.insight.upgrade.finding import UpgradeLevel
from lockflight.insight.upgrade.findings import InstalledVersion, findings
from tests.fakes.clock import START
from tests.unit.policy.builders import PLAN_DIGEST, approval, change

SERVICE_NOW = {"type": "ServiceNow", "url": "https://itsm.example", "secretRef": {"name": "login"}}
JIRA = SERVICE_NOW | {"type": "Jira", "jira": {"serviceDeskId": "1", "requestTypeId": "25"}}
MEMBERS = {"members": [{"role": role, "groups": ["CAB"]} for role in ("cab", "ecab")]}


def attention(spec, *objects):
    system = ChangeSystem.model_validate({"metadata": {"name": "itsm", "namespace": "root"}, "spec": spec})
    stored = [(each.dump(), each) for each in (system, *objects)]
    found = findings(InstalledVersion(root="root", stored=stored), "1.0.0", START)
    return [f"{each.subject}: {each.message}: {each.fix}" for each in found if each.level is UpgradeLevel.ATTENTION]


@pytest.mark.parametrize("spec", [SERVICE_NOW, JIRA | MEMBERS, SERVICE_NOW | MEMBERS | {"defaultRole": "cab"}])
def test_a_safe_one_needs_no_attention(spec):
    assert attention(spec) == []


@pytest.mark.parametrize(
    ("spec", "line"),
    [
        (JIRA, "`members: [{role: cab, groups: [GROUP]}, {role: ecab, groups: [GROUP]}]`"),
        (JIRA | {"members": MEMBERS["members"][:1]}, "{role: ecab, groups: [GROUP]} to its spec.members"),
        (SERVICE_NOW | {"defaultRole": "peer"}, "`members: [{role: peer, groups: [GROUP]}]`"),
        (SERVICE_NOW | {"defaultRole": "cab"}, "only count for members of CAB Approval"),
        (JIRA | MEMBERS | {"states": {"open": ["Review", "Legal"]}}, "`draft: [STATES]`"),
    ],
)
def test_an_unsafe_one_gets_the_line_to_add(spec, line):
    (text,) = attention(spec)
    assert line in text


@pytest.mark.parametrize(("spec", "code"), [(JIRA, 1), (JIRA | MEMBERS, 0)])
def test_a_process_with_a_role_that_nobody_holds_has_a_conflict(tmp_path, spec, code):
    manifest = {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "ChangeSystem",
        "metadata": {"name": "a"},
        "spec": spec,
    }
    (tmp_path / "system.yaml").write_text(json.dumps(manifest))
    result = CliRunner().invoke(cli, ["process", "check", "--offline", str(tmp_path)])
    assert (result.exit_code, "members:" in result.output) == (code, bool(code))


def test_relayed_approvals_are_named():
    record = TicketRecord(key="k", system="itsm", generation=1, id="1", number="OPS-1", plan_digest=PLAN_DIGEST)
    approved = change(approvals=(approval("connector", on_behalf_of="pat", ticket="k"),))
    status = approved.status.with_fields(
        plan_digest=PLAN_DIGEST, tickets=(record,), change_system=ChangeSystemUse(name="itsm")
    )
    found = attention(JIRA, approved.with_fields(status=status))
    assert any("ticket OPS-1 will only count for those who hold their role: pat as cab" in each for each in found)
