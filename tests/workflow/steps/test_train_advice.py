"""Whoever follows the guide to trains, or the advice of a gate, gets the releases of a train to production."""

import re

from tests.documents import ROOT as REPOSITORY
from tests.workflow.bank import BOARD
from tests.workflow.calendar.test_train_steps import built, phases
from tests.workflow.fixes import NEW as NEW_CHANGE
from tests.workflow.releases.test_together import NEW, approved, due, requires
from tests.workflow.releases.test_together import fleet as fleet


async def test_following_the_guide_causes_no_audit_exception(tmp_path):
    guide = (REPOSITORY / "docs/trains.md").read_text().split("\n## ")[1]
    raised, tested, accepted, reviewed = re.findall(r"^(?:\$ )?(lockflight .*)$", guide, re.MULTILINE)
    fleet = await built(tmp_path)

    await fleet.run("jo", raised)
    await fleet.run("quinn", tested)
    await fleet.until("2027-02-16")
    await fleet.run("bea", accepted)
    await fleet.until("2027-02-18")
    for member in BOARD:
        await fleet.run(member, "cab approve --role cab --yes")
    await fleet.until("2027-02-23")
    await fleet.run("rita", reviewed)

    assert fleet.in_production() == {**NEW, "issuer": "1.0.0"}
    assert set(phases(fleet, "ChangeRequest").values()) == {"Closed"}
    assert "| Exceptions | 0 |" in await fleet.run("audra", "audit overview --from 2027-02-01 --to 2027-02-23")


async def test_the_advice_to_go_without_a_rejected_late_fix_frees_the_others(fleet):
    await approved(fleet)
    await fleet.until("2027-02-18")
    with fleet.team("shop"):
        fix = await fleet.build("web", "1.1.1")
        await fleet.sign_off(f"{fix}-system-test", "quinn", "qa")
        await fleet.run("jo", f"{NEW_CHANGE} {fix} --replaces web-1.1.0")
        fleet.approve_changes()
        await fleet.settle()
        await fleet.run("bea", f"sign-off {fix}-uat --role business --reject --comment 'Still wrong'")
    await fleet.until("2027-02-23")
    _, message = await requires(fleet, "ledger")

    await fleet.run("jo", message.partition("to go without it, run ")[2].replace("WHY", "rejected"))

    await due(fleet)
    assert fleet.in_production() == {**NEW, "web": "1.0.0"}
