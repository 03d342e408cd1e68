"""An approval in a ticket counts only for a person who holds the role, and only as long as they do."""

import pytest

from lockflight.adapters.tickets import open_system
from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import API_VERSION, CREATOR_ANNOTATION
from lockflight.connector.worker import Pace, Worker
from lockflight.devcluster.ticket_systems.jira import account_id
from lockflight.devcluster.ticket_systems.jira_api import group_id
from tests.external.ticket_systems.rig import CONTROL, approved
from tests.ticket_stand_ins import is_jira
from tests.workflow.world import ROOT

CAB = "CAB Approval"
ALICE = ("alice@bank.example", "cab", "Approved")
only_jira = pytest.mark.parametrize("rig", ["Jira"], indirect=True)
only_service_now = pytest.mark.parametrize("rig", ["ServiceNow"], indirect=True)


async def asked_of_outsider(rig, email="pat@elsewhere.example", **spec):
    rig.people.add_person("pat", email=email)
    number = await rig.submitted(**spec)
    rig.people.add_approver(number, "pat")
    return number


async def stays_undeployed(rig):
    """The messages of the closed gates."""
    await rig.run(40)
    assert await rig.fake.running("production") == {}
    return " ".join(message for _, message in rig.closed_gates.values())


def hide_members(rig, *, hidden=True):
    if is_jira(rig.server):
        rig.people.may_browse_users = not hidden
    else:
        rig.people.unreadable = set(rig.people.tables["sys_user_grmember"]) if hidden else set()


def user(rig, name):
    return rig.people.find("sys_user", user_name=name)[0]


async def test_an_outsider_who_is_asked_does_not_count_and_is_told_so(rig):
    number = await asked_of_outsider(rig)
    rig.people.approve(number, "pat")
    assert "the approval of pat@elsewhere.example does not count as cab" in await stays_undeployed(rig)
    assert (rig.decisions, rig.record["reading"]["approval"]) == ([], "Pending")
    (comment,) = rig.comments(number)
    assert "does not count as cab" in " ".join(comment.split())

    rig.people.request_approval(number)
    rig.people.approve(number, "alice")
    await rig.deployed()
    assert rig.decisions == [ALICE]
    assert rig.change["approvals"][0]["comment"].lower().endswith("as a member of the group cab approval")
    (record,) = rig.fake.records(AuditAction.APPROVED)
    proof = record.spec.facts["relayedFrom"]["reading"]["approvers"][0]
    assert (proof["person"], proof["basis"], proof["group"].lower()) == (ALICE[0], "Group", "cab approval")


@pytest.mark.parametrize("email", ["pat@elsewhere.example", None])
async def test_an_outsider_does_not_open_the_gate_for_approvals_in_the_cluster(rig, email):
    rig.people.approve(await asked_of_outsider(rig, email), "pat")
    await rig.fake.approve("chg-1", "carol")
    assert "does not count as cab" in await stays_undeployed(rig)


async def test_joining_the_group_does_not_revive_a_refused_approval(rig):
    rig.people.approve(await asked_of_outsider(rig), "pat")
    await rig.run(20)
    rig.people.set_member("pat", CAB)
    assert "request approval again" in await stays_undeployed(rig)


async def test_an_approval_counts_only_while_its_person_is_a_member(rig):
    await approved(rig)
    rig.people.set_member("alice", CAB, member=False)
    await rig.promote()
    await stays_undeployed(rig)
    assert [each["reason"] for each in rig.change["uncountedApprovals"]] == ["NoRight"]
    rig.people.set_member("alice", CAB)
    await rig.deployed()
    assert rig.decisions == [ALICE]


async def test_a_deactivated_account_holds_no_role(rig):
    await rig.install(members=[{"role": "cab", "groups": [CAB], "accounts": ["alice", account_id("alice")]}])
    await approved(rig)
    if is_jira(rig.server):
        rig.people.people["alice"]["active"] = False
    else:
        user(rig, "alice")["active"] = "false"
    await rig.promote()
    assert "deactivated" in await stays_undeployed(rig)


async def test_members_who_cannot_be_read_close_the_gate_and_void_nothing(rig):
    number = await approved(rig)
    hide_members(rig)
    await rig.promote()
    assert "the members of the group" in await rig.held_by("TicketUnreadable")
    assert not rig.change.get("uncountedApprovals")
    rig.people.hold(number)
    await rig.held_by("TicketOnHold")
    rig.people.hold(number, held=False)
    hide_members(rig, hidden=False)
    await rig.deployed()
    assert rig.decisions == [ALICE]


async def test_an_approval_waits_until_the_members_can_be_read(rig):
    hide_members(rig)
    rig.people.approve(await rig.submitted(), "alice")
    await rig.held_by("TicketUnreadable")
    assert (rig.decisions, rig.record["reading"]["approval"]) == ([], "Pending")
    hide_members(rig, hidden=False)
    await rig.deployed()


async def test_a_group_that_does_not_exist_is_no_empty_one(rig):
    await rig.install(members=[{"role": "cab", "groups": ["CBA"]}])
    rig.people.approve(await rig.submitted(), "alice")
    assert "has no group CBA" in await rig.held_by("TicketUnreadable")


async def test_a_member_on_the_last_page_of_a_group_that_is_named_by_its_id(rig):
    rig.people.add_person("zoe", groups=[CAB], email="zoe@bank.example")
    group = group_id(CAB) if is_jira(rig.server) else rig.people.find("sys_user_group", name=CAB)[0]["sys_id"]
    await rig.install(members=[{"role": "cab", "groups": [group]}])
    rig.faults.max_page = 1
    rig.people.approve(await rig.submitted(), "zoe")
    await rig.deployed()


async def test_a_list_of_accounts_needs_no_group(rig):
    await rig.install(members=[{"role": "cab", "accounts": [account_id("pat") if is_jira(rig.server) else "pat"]}])
    hide_members(rig)
    rig.people.approvals_needed = 2
    number = await asked_of_outsider(rig)
    for person in ("alice", "pat"):
        rig.people.approve(number, person)
    await rig.deployed()
    assert rig.decisions == [("pat@elsewhere.example", "cab", "Approved")]
    assert rig.change["approvals"][0]["comment"].endswith("as an account that the ChangeSystem lists")


async def test_the_board_does_not_approve_emergencies_if_another_group_does(rig):
    rig.people.add_person("erin", groups=["On call"], email="erin@bank.example")
    await rig.install(members=[{"role": "cab", "groups": [CAB]}, {"role": "ecab", "groups": ["On call"]}])
    rig.people.approve(await rig.submitted(emergency=True), "alice")
    await stays_undeployed(rig)
    assert "does not count as ecab" in rig.record["warning"]["message"]


async def test_an_emergency_that_skips_its_ticket_does_not_rest_on_an_outsider(rig):
    rig.people.approve(await asked_of_outsider(rig, emergency=True), "pat")
    await stays_undeployed(rig)


async def test_an_outsider_can_reject_but_is_not_recorded_as_a_member(rig):
    rig.people.reject(await asked_of_outsider(rig), "pat")
    await rig.until(lambda: rig.change["phase"] == "Rejected")
    assert "without proof of this role" in rig.change["approvals"][0]["comment"]


@only_jira
async def test_without_members_the_gate_gives_the_line_to_add(rig):
    await rig.install(members=None)
    number = await rig.submitted()
    assert "`members: [{role: cab, groups: [GROUP]}, {role: ecab, groups: [GROUP]}]`" in await rig.held_by(
        "TicketRolesUnprovable"
    )
    rig.people.approve(number, "alice")
    await stays_undeployed(rig)
    assert rig.decisions == []
    await rig.install()
    await rig.deployed()


@only_jira
@pytest.mark.parametrize("emergency", [False, True])
async def test_approvals_from_before_the_upgrade_are_checked_once_that_is_possible(rig, emergency):
    rig.people.add_person("pat", groups=[CAB], email="pat@elsewhere.example")
    rig.people.approvals_needed = 2
    number = await rig.submitted(promote=False, emergency=emergency)
    for person in ("alice", "pat"):
        rig.people.approve(number, person)
    await rig.until(lambda: len(rig.decisions) == 2)
    rig.people.set_member("pat", CAB, member=False)
    raw = rig.fake.cluster.raw("ChangeRequest", "payments", "chg-1")
    del raw["status"]["tickets"][0]["reading"]["approvers"]
    await rig.fake.write(raw)
    await rig.install(members=None)
    await rig.run(10)
    await rig.promote()
    await stays_undeployed(rig)
    assert len(rig.change.get("uncountedApprovals", ())) == (2 if emergency else 0)
    await rig.install()
    await rig.deployed()
    assert (rig.change["usedBy"][0]["approvals"], len(rig.decisions)) == ([0], 2)


@only_service_now
async def test_the_default_role_makes_nobody_a_member(rig):
    rig.people.add_person("pat", groups=["Change Management"], email="pat@bank.example")
    await rig.install(defaultRole="cab")
    await rig.fake.edit(
        "Environment", "production", changeControl=CONTROL | {"normal": {"approvals": [{"role": "cab", "count": 2}]}}
    )
    number = await rig.submitted()
    for person in ("pat", "alice"):
        await rig.until(lambda person=person: person in rig.people.asked(number))
        rig.people.approve(number, person)
    assert "pat@bank.example does not count as cab" in await stays_undeployed(rig)
    assert rig.decisions == [ALICE]


@only_service_now
async def test_a_second_group_with_the_name_of_the_board_proves_nothing(rig):
    number = await asked_of_outsider(rig)
    group = rig.people.add("sys_user_group", {"name": CAB, "active": "true"})
    rig.people.add("sys_user_grmember", {"user": user(rig, "pat")["sys_id"], "group": group["sys_id"]})
    rig.people.approve(number, "pat")
    assert "several groups" in await rig.held_by("TicketUnreadable")


@only_service_now
@pytest.mark.parametrize(
    ("account", "email", "editor", "words"),
    [
        ("jo", "jo@home.example", "jo", "not counted"),
        ("jo", "sam@bank.example", "system", "has the account jo"),
        ("u4711", "sam@bank.example", "u4711", "may have chosen"),
        ("u4711", "alice@bank.example", "system", "may have chosen"),
    ],
)
async def test_an_author_does_not_approve_under_another_email_address(rig, account, email, editor, words):
    rig.people.add_person(account, groups=[CAB], email=email)
    user(rig, account)["sys_updated_by"] = editor
    rig.people.approve(await rig.submitted(), account)
    assert words in await stays_undeployed(rig)


@only_service_now
async def test_members_may_edit_their_profiles(rig):
    rig.people.add_person("u4711", groups=[CAB], email="sam@bank.example")
    user(rig, "alice")["sys_updated_by"] = "alice"
    rig.people.approvals_needed = 2
    number = await rig.submitted(promote=False)
    for person in ("alice", "u4711"):
        rig.people.approve(number, person)
    await rig.until(lambda: len(rig.decisions) == 2)
    user(rig, "u4711")["sys_updated_by"] = "u4711"
    await rig.promote()
    await rig.deployed()
    assert len(rig.decisions) == 2


@only_jira
async def test_an_emergency_with_approvals_in_the_cluster_does_not_wait_for_the_members(rig):
    await rig.install(members=None)
    await rig.submitted(emergency=True)
    await rig.fake.approve("chg-1", "erin", role="ecab")
    await rig.deployed()
    assert "Ticket" in [debt["gate"] for debt in rig.change["debts"]]


@only_jira
async def test_an_outage_lets_no_emergency_start_on_an_approval_that_was_never_checked(rig):
    number = await rig.submitted(promote=False, emergency=True)
    rig.people.approve(number, "alice")
    await rig.until(lambda: rig.decisions)
    raw = rig.fake.cluster.raw("ChangeRequest", "payments", "chg-1")
    del raw["status"]["tickets"][0]["reading"]["approvers"]
    await rig.fake.write(raw)
    rig.hub.login = None
    await rig.install(members=None)
    await rig.run(10)
    await rig.promote()
    assert "members:" in await stays_undeployed(rig)


class ReleasedAdapter:
    """Has only the methods and arguments that the first TicketSystem had."""

    def __init__(self, *arguments):
        self._adapter = open_system(*arguments)
        methods = "ping create find lookup fill attach attachment_times move read blackouts close"
        for name in ("batch_size", *methods.split()):
            setattr(self, name, getattr(self._adapter, name))

    async def comment(self, ticket, key, text):
        await self._adapter.comment(ticket, key, text)


async def test_an_adapter_without_groups_works_with_a_list_of_accounts(rig):
    rig.worker = Worker("itsm", rig.cluster, rig.fake.clock, ReleasedAdapter, Pace())
    number = rig.people.raise_ticket("by hand", "bob")
    await rig.request(ticket=number, schedule=None)
    await rig.until(lambda: "reading" in rig.record)
    rig.people.approve(number, "alice")
    assert "list the accounts in spec.members" in await rig.held_by("TicketUnreadable")
    await rig.install(members=[{"role": "cab", "accounts": ["alice", account_id("alice")]}])
    await rig.deployed()


async def approve_rules(rig):
    await rig.fake.settle()
    for raw in rig.fake.cluster.all_raw():
        status = raw.get("status", {})
        if raw["kind"] in ("Environment", "ChangeSystem") and status.get("howToApprove"):
            bound = {"generation": raw["metadata"]["generation"], "planDigest": status["planDigest"]}
            status.setdefault("approvals", []).append({"role": "board", "decision": "Approved", "by": "gil", **bound})
            rig.fake.cluster.put(raw)
    await rig.fake.settle()


@only_service_now
@pytest.mark.parametrize("is_edit_approved", [False, True])
async def test_the_connector_goes_by_the_approved_members(rig, is_edit_approved):
    metadata = {"name": "production", "namespace": ROOT, "annotations": {CREATOR_ANNOTATION: "petra"}}
    spec = {"tier": "Production", "governance": {"approvals": [{"role": "board"}]}}
    await rig.fake.write({"apiVersion": API_VERSION, "kind": "Environment", "metadata": metadata, "spec": spec})
    await approve_rules(rig)
    await rig.install(members=[{"role": "cab", "accounts": ["pat"]}])
    number = await asked_of_outsider(rig)
    if is_edit_approved:
        await approve_rules(rig)
    rig.people.approve(number, "pat")
    if not is_edit_approved:
        assert "does not count as cab" in await stays_undeployed(rig)
        rig.people.request_approval(number)
        rig.people.approve(number, "alice")
    await rig.deployed()
