"""Jira's two templates, other languages, approvers without a license, and tokens with scopes."""

import pytest

from lockflight.devcluster.ticket_systems.jira import FLAGGED
from lockflight.devcluster.ticket_systems.jira_api import GATEWAY
from lockflight.devcluster.ticket_systems.jira_workflows import GERMAN, OLDER, PRESENT, Transition
from tests.external.ticket_systems.rig import PRODUCTION, approved
from tests.ticket_stand_ins import JIRA
from tests.workflow import test_standard

pytestmark = pytest.mark.parametrize("rig", ["Jira"], indirect=True)
PEERS, BOARD, READY = "Peer review / change manager approval", "Awaiting CAB approval", "Awaiting implementation"


def history(rig):
    return [status for status, _ in rig.people.issue(rig.people.numbers()[-1])["statuses"]]


async def standard_change(rig):
    fake = rig.fake
    await test_standard.stack(fake)
    control = test_standard.CONTROLLED["changeControl"] | {"changeSystemRef": {"name": "itsm"}}
    await fake.edit("Environment", "production", changeControl=PRODUCTION["changeControl"] | control)
    release = await fake.release("1.0.1")
    await fake.change("chg-2", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    await fake.promote(release, "production", name="p")
    await rig.run(25)
    return rig.people.numbers()[-1]


@pytest.mark.parametrize("translations", [{}, GERMAN])
async def test_the_connector_does_not_approve_the_peer_review(rig, translations):
    rig.people.workflow, rig.people.default_approvers, rig.people.translations = OLDER, None, translations
    await rig.request()
    await rig.run(25)
    assert (history(rig), rig.record.get("warning")) == ([PEERS], None)


async def test_a_release_passes_both_approvals_of_the_older_template(rig):
    rig.people.workflow = OLDER
    number = await rig.submitted()
    rig.people.approve(number, "bob")
    await rig.until(lambda: rig.people.state(number) == BOARD)
    rig.people.approve(number, "alice")
    await rig.deployed()
    assert rig.decisions == [("alice@bank.example", "cab", "Approved")]


@pytest.mark.parametrize("named", [None, "Emergency override", "Ready for implementation"])
async def test_a_standard_change_takes_no_emergency_override(rig, named):
    rig.people.workflow, rig.people.default_approvers = OLDER, None
    await rig.install(jira=JIRA | {"standardTransition": named})
    await standard_change(rig)
    assert (history(rig), rig.closed_gates["Ticket"][0]) == ([PEERS], "TicketNotApproved")


@pytest.mark.parametrize(("named", "state"), [(None, BOARD), ("ready for IMPLEMENTATION", READY), ("161", READY)])
async def test_a_standard_change_becomes_ready_only_by_the_transition_that_is_named(rig, named, state):
    rig.people.workflow = OLDER
    await rig.install(jira=JIRA | {"standardTransition": named})
    rig.people.approve(await standard_change(rig), "bob")
    await rig.run(25)
    assert history(rig)[:3] == [PEERS, "Planning", state]


@pytest.mark.parametrize("draft", [None, ["Legal", "Authorize"]])
async def test_a_state_of_the_company_is_only_left_if_it_is_listed_as_a_draft(rig, draft):
    added = (
        Transition("1", "Next", ("Legal",), "Authorize"),
        Transition("2", "Approve", ("Authorize",), "Planning"),
    )
    statuses = {"Legal": "new", **PRESENT.statuses}
    rig.people.workflow = PRESENT._replace(statuses=statuses, transitions=(*PRESENT.transitions, *added))
    rig.people.default_approvers = None
    await rig.install(states={"open": ["Legal", "Authorize", "Planning"], "draft": draft})
    await rig.request()
    await rig.run(15)
    assert history(rig) == ["Legal", *(["Authorize"] if draft else [])]
    assert draft or "spec.states.draft" in rig.record["warning"]["message"]


IN_GERMAN = {
    "states": {"open": ["Prüfung", "Planung", "Autorisieren"], "ready": ["Wartet auf Umsetzung"]},
    "roles": [{"group": "Autorisieren", "role": "cab"}],
}


@pytest.mark.parametrize("spec", [{}, IN_GERMAN])
async def test_a_site_in_another_language(rig, spec):
    rig.people.translations = GERMAN
    await rig.install(**spec)
    number = await approved(rig)
    rig.people.hold(number)
    await rig.promote()
    await rig.held_by("TicketOnHold")
    rig.people.hold(number, held=False)
    await rig.deployed()


@pytest.mark.parametrize(("setting", "is_held"), [(FLAGGED, True), ("none", False)])
async def test_a_flag_under_another_name_closes_the_gate(rig, setting, is_held):
    rig.people.field_names[FLAGGED] = "Blocked"
    rig.people.hold(await approved(rig))
    await rig.promote()
    assert "spec.fields.hold" in await rig.held_by("TicketUnreadable")
    await rig.install(fields={"hold": setting})
    await (rig.held_by("TicketOnHold") if is_held else rig.deployed())


async def test_a_flag_that_is_left_out_of_the_answer_closes_the_gate(rig):
    await approved(rig)
    del rig.people.field_names[FLAGGED]
    await rig.promote()
    assert "does not return Flagged" in await rig.held_by("TicketUnreadable")


@pytest.mark.parametrize(
    ("states", "resolution", "reading"),
    [
        (("Canceled", "Closed"), None, ("Canceled", "Approved")),
        (("Declined", "Closed"), None, ("Done", "Rejected")),
        (("Implementing", "Resolved"), "Won't Do", ("Canceled", "Approved")),
        (("Implementing", "Resolved", "Closed"), "Done", ("Done", "Approved")),
    ],
)
async def test_closing_a_request_between_two_readings_hides_nothing(rig, states, resolution, reading):
    rig.people.workflow, rig.people.translations = OLDER, GERMAN
    number = await rig.submitted(promote=False)
    rig.people.approve(number, "bob")
    await rig.until(lambda: rig.people.state(number) == BOARD)
    rig.people.approve(number, "alice")
    await rig.until(lambda: rig.decisions)
    for state in states:
        rig.people.set_state(number, state)
    rig.people.issue(number)["resolution"] = resolution
    await rig.run(25)
    assert (rig.record["reading"]["stage"], rig.record["reading"]["approval"]) == reading


@pytest.mark.parametrize("internal", [None, True, False])
async def test_customers_get_the_plan_only_if_it_is_public(rig, internal):
    await rig.install(jira=JIRA | {"internalPlan": internal})
    rig.people.customers.add("alice")
    number = rig.people.raise_ticket("by hand", "bob")
    await rig.request(ticket=number, schedule=None)
    await rig.until(lambda: "reading" in rig.record)
    rig.people.approve(number, "alice")
    await rig.deployed()
    await rig.run(15)
    shown = rig.people.shown_to(number, "alice")
    assert len(shown) == (2 if internal is False else 0)
    assert not shown or ("now stands for a plan" in shown[0] and shown[1].endswith("-plan.txt"))


async def test_a_token_with_scopes_uses_the_gateway_and_links_do_not(rig):
    rig.server.token_has_scopes = True
    await rig.request()
    assert "spec.jira.apiUrl" in await rig.held_by("ChangeSystemUnavailable")
    await rig.install(jira=JIRA | {"apiUrl": rig.server.url + GATEWAY})
    await rig.until(lambda: "submitted" in rig.record.get("reported", ()))
    number = rig.record["number"]
    rig.people.approve(number, "alice")
    await rig.deployed()
    assert rig.change["changeSystem"]["url"] == f"{rig.server.url}/browse/{number}"
