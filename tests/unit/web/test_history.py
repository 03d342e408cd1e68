"""The history of a change on the pages."""

from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.history import MAX_EVENTS
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.background.collecting import BackgroundIndex
from tests.fakes.kube_api import READ, FakeUser, KubeApi, Manifest
from tests.unit.web.bank import at, change, digest, promotion, release
from tests.unit.web.conftest import BASE, FORM, Open
from tests.unit.web.test_deciding import sections

REJECTION = "Rejected by alice: No <b>load</b> test"


def rejected(name: str, comment: str = "No <b>load</b> test") -> Manifest:
    """A change for loans 1.0.0 that alice has rejected."""
    entry = {"role": "cab", "decision": "Rejected", "by": "alice", "comment": comment, "planDigest": digest("loans")}
    status = {"phase": "Rejected", "approvals": [entry], "observed": [{"index": 0, "at": at(-0.1)}]}
    return change("ledger", name, "loans-1.0.0", "Loans", status=status)


def add_history(api: KubeApi) -> None:
    """A plan that comes back after a rejection, an ordinary change with a sign-off, and one with a long history."""
    signed = {"role": "business", "decision": "Approved", "by": "carol"}
    place = {"stack": "ledger", "release": "cards-2.0.0"}
    events: list[dict[str, Any]] = [
        {"type": "BackedOut", "environment": "production", "clusters": ["us"], "at": at(-2), "comment": "smoke failed"},
        {"type": "RolledBack", "environment": "uat", "at": at(-0.05), "by": "jo", "comment": "Cards are declined"},
        {"type": "SignOffDeferred", "environment": "uat", "by": "carol", "role": "business", "comment": "Too slow"},
    ]
    status = {
        "history": {"events": [{**place, **event} for event in events]},
        "train": {"name": "2026.13", "start": at(28)},
    }
    first, built = rejected("loans-1"), release("ledger", "savings", "1.0.0")
    tested = promotion("ledger", "savings", "1.0.0", "uat", "Succeeded", signOffs=[signed])
    past = BackgroundIndex([ChangeRequest(**first)], [Promotion(**tested)], [Release(**built)])
    for manifest in (
        first,
        built,
        tested,
        change("ledger", "cards", "cards-2.0.0", "Cards", schedule=None, status=status),
    ):
        api.put(manifest)
    for manifest in (
        change("ledger", "loans-2", "loans-1.0.0", "Loans, again", status={"planDigest": digest("loans")}),
        change("ledger", "savings", "savings-1.0.0", "Savings"),
    ):
        manifest["status"]["history"] = past.history(ChangeRequest(**manifest)).dump()
        api.put(manifest)


@pytest.fixture(autouse=True)
def _history(api: KubeApi) -> None:
    add_history(api)


async def test_the_agenda_tells_setbacks_and_the_train(opened: Open) -> None:
    agenda = await sections(await opened("bob"))
    for text in ("Rolled back by jo at 13:18", "Cards are declined", "in production, cluster us", "Train 2026.13"):
        assert text in agenda["discuss"]
    assert "No &lt;b&gt;load&lt;/b&gt; test" in agenda["discuss"]
    assert "savings" in agenda["together"]


async def test_whoever_may_read_only_changes_sees_what_the_operator_wrote(api: KubeApi, opened: Open) -> None:
    rights = {right for right in READ if "promotions" not in right} | {"approve approvalroles/cab"}
    api.people["dora-token"] = FakeUser("dora", ("cab",), frozenset(rights))
    dora = await opened("dora")
    again, cards = [await (await dora.get(f"{BASE}/changes/ledger/{name}")).text() for name in ("loans-2", "cards")]
    assert "Rejected by alice" in again
    assert "Rolled back by jo" in cards
    assert "incomplete" not in cards


def test_of_too_many_events_the_rejections_stay() -> None:
    deferrals = [{"role": "cab", "decision": "Withdrawn", "deferred": True, "by": f"user-{n}"} for n in range(30)]
    manifests = [
        rejected("loans-1"),
        *(change("ledger", f"other-{n}", "loans-1.0.0", "Loans", status={"approvals": deferrals}) for n in range(3)),
        change("ledger", "loans-2", "loans-1.0.0", "Loans"),
    ]
    changes = [ChangeRequest.model_validate(each) for each in manifests]
    history = BackgroundIndex(changes, (), ()).history(changes[-1])
    assert (history.events[0].type, len(history.events), history.more_events) == ("Rejected", MAX_EVENTS, 27)


async def test_what_has_to_be_discussed_is_not_approved_by_a_form_from_before(api: KubeApi, opened: Open) -> None:
    raw = api.get("ChangeRequest", "ledger", "loans-2")
    ticked = f"ledger/loans-2/{raw['metadata']['generation']}/{raw['status']['planDigest']}"
    form = {"change": ticked, "role": "cab", "decision": "Approved", "send": "yes"}
    answer = await (await opened("bob")).post(f"{BASE}/cab", data=form, headers=FORM)
    assert "left out, because it has to be discussed" in await answer.text()
    assert api.get("ChangeRequest", "ledger", "loans-2")["status"]["approvals"] == []
