"""People take a train to production as docs/trains.md says, in a browser, each with only the generated rights.

``LOCKFLIGHT_TEST_SERVICES=40`` makes it a train of 40 services in four teams.
"""

import json
import os
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import urlencode

import pytest

from lockflight.devcluster.external import ClusterLike
from tests.background import Background
from tests.browser import browser
from tests.e2e.clocked import MovableClock
from tests.e2e.company import CAB, DEVELOPERS, ROOT, Company, Pages
from tests.e2e.stack import advance_until, eventually

pytestmark = pytest.mark.own_cluster

SERVICES = int(os.environ.get("LOCKFLIGHT_TEST_SERVICES", "4"))
"""An even number, at least 4. From 8, it has to be a multiple of 4."""

_TEAMS = list(DEVELOPERS)[: 2 if SERVICES < 8 else 4]
_NAMES = ["api", "web", *(f"worker{number}" for number in range(1, SERVICES))][: SERVICES // len(_TEAMS)]
TEAMS = {team: [f"{team}-{name}" for name in _NAMES] for team in _TEAMS}
CANDIDATES = [(team, f"{service}-1.0.0") for team, services in TEAMS.items() for service in services]
DROPPED, REPLACED, FIX = ("shop", "shop-web-1.0.0"), ("cards", "cards-api-1.0.0"), ("cards", "cards-api-1.0.1")
ROLLED_BACK = ("cards", "cards-web-1.0.0")
LATE = "Late replacements of a train's candidate 1"
LIVE = [FIX, *(each for each in CANDIDATES if each not in (DROPPED, REPLACED))]


def train_of(company: Company) -> dict[str, str]:
    return eventually(lambda: company.stacks["shop"].status("lfrel", "shop-api-1.0.0").get("trains"), "a train")[0]


def open_step(company: Company, person: str, step: str) -> None:
    company.pages.open(person, "trains")
    company.pages.follow(f"[href*='/trains/{step}?']")


def take_step(company: Company, person: str, step: str, button: str, *ticks: str, **answers: str) -> str:
    open_step(company, person, step)
    for label in ticks:
        company.pages.tick(label)
    company.pages.look(f"{step}-{person}")
    return company.pages.send(button, **answers)


def look_at(company: Company, person: str, path: str, name: str) -> str:
    text = company.pages.open(person, path)
    company.pages.look(name)
    return text


def install_and_build(company: Company) -> None:
    company.install(TEAMS)
    company.approve_rules()
    for team, services in TEAMS.items():
        for service in services:
            company.build(team, service, "1.0.0")
    company.report_tests(CANDIDATES)


def raise_changes(company: Company) -> None:
    """The services of shop belong together. A release manager raises one change, and so cannot review it."""
    company.run("rita", "train raise -A cards-web --assessment Small --security-impact none --yes")
    for team, services in TEAMS.items():
        ticks = ["together"] if team == "shop" else []
        answers = {"assessment": "Small", "security-impact": "none"}
        result = take_step(company, DEVELOPERS[team], "raise", "Raise", *ticks, **answers)
        assert result == f"Raise changes: {len(services) - (team == 'cards')} done"


def pass_the_cut_off(company: Company) -> None:
    """The clock of the API server cannot be moved, and it says when a release was created. So the cut-off moves."""
    train, now = train_of(company), datetime.now(UTC)
    moved = {"name": train["name"], "production": train["production"][:19], "cutOff": f"{now:%Y-%m-%dT%H:%M:%S}"}
    patch = json.dumps({"spec": {"movedTrains": [moved | {"reason": "An early cut-off"}]}})
    company.cluster.kubectl("-n", ROOT, "patch", "lfcal", "releases", "--type=merge", "-p", patch, person="petra")
    company.approve_rules()


def sign_off_in_system_test(company: Company) -> None:
    assert take_step(company, "quinn", "sign-off", "Sign off") == f"Sign off: {SERVICES} done"
    company.wait_for(CANDIDATES, "system-test", "Succeeded")
    company.clock.move_to(datetime.fromisoformat(train_of(company)["candidate"]) + timedelta(minutes=1))


def fix_late(company: Company) -> None:
    pages = company.pages
    company.wait_for(CANDIDATES, "uat", "AwaitingSignOff")
    company.build("cards", "cards-api", "1.0.1")
    company.report_tests([FIX])
    assert "may not read" not in look_at(company, "kim", "pipelines/cards/cards-api", "pipeline")
    pages.follow(":has-text('Replace 1.0.0 on its train')")
    pages.look("replace")
    pages.send("Raise", assessment="It corrects the rounding.", security="none")


def accept_the_fix(company: Company) -> None:
    pages = company.pages
    approve_alone(company, "alice", *FIX)
    pages.look("change")
    pages.open("quinn", "sign-off/cards/cards-api-1.0.1-system-test")
    pages.look("sign-off")
    pages.send("Yes")
    company.wait_for([FIX], "uat", "AwaitingSignOff")


def sign_off_in_uat(company: Company) -> None:
    look_at(company, "rita", "trains", "trains-uat")
    assert "you do not have the role business" in company.run("rita", "train sign-off -A --yes", 1)
    assert take_step(company, "carol", "sign-off", "Sign off", "cards-api-1.0.1") == f"Sign off: {SERVICES} done"


def approve_alone(company: Company, person: str, team: str, release: str) -> None:
    company.pages.wait_for(person, f"changes/{team}/{release}-production", "Your decision")
    company.pages.send("Approve")


def hold_and_move(company: Company) -> None:
    pages = company.pages
    company.run("rita", "-n shop abort shop-web-1.0.0-production")
    company.wait_for([DROPPED], "production", "Aborted")
    assert "1 done" in company.run("rita", "train promote -A shop-web --env production --yes")
    assert take_step(company, "rita", "hold", "Hold", reason="No go: the mainframe is not ready").endswith(" done")
    pages.wait_for("rita", "trains", "the mainframe is not ready")
    pages.look("trains-held")
    later = f"{datetime.fromisoformat(train_of(company)['production']) + timedelta(days=1):%Y-%m-%dT%H:%M}"
    refusal = company.run("sam", f"-n shop train move --to {later} --reason Later --yes", 1)
    assert f"you may not patch releasecalendars in {ROOT}: ask a release manager" in refusal
    open_step(company, "rita", "move")
    pages.send("Show the list", to=later)
    pages.look("move")
    assert pages.send("Move", reason="The mainframe needs a day more") == "Move: 1 done"
    pages.look("moved")


def approve_the_move(company: Company) -> None:
    pages = company.pages
    for person in CAB:
        pages.wait_for(person, "cab", "Rules that wait for approval")
        pages.look("agenda-held")
        pages.follow(":has-text('Read and decide')")
        pages.look("rule")
        pages.send("Approve")


def resume_and_approve(company: Company) -> None:
    pages = company.pages
    assert take_step(company, "rita", "unhold", "Resume").endswith(" done")
    for person in CAB:
        pages.wait_for(person, "cab", f"{SERVICES - 1} to decide together")
        pages.look("agenda")
        assert pages.send("Review and approve") == f"Approve {SERVICES - 1} changes?"
        pages.look("approve-together")
        assert pages.send("Approve") == f"{SERVICES - 1} approved"
    approve_alone(company, "bob", *FIX)
    assert "four eyes" in company.run("rita", "-n cards approve cards-web-1.0.0-production --role cab --yes", 1)


def drop(company: Company) -> None:
    pages = company.pages
    assert "you may not patch" in company.run("alice", "-n shop train drop shop-web --reason No --yes", 1)
    open_step(company, "rita", "drop")
    assert "leave this drop to the team" in pages.text
    pages.look("drop-rita")
    assert take_step(company, "sam", "drop", "Drop", "shop-web", reason="Not this month") == "Drop: 1 done"
    pages.wait_for("alice", "cab", f"{len(TEAMS['shop']) - 1} to discuss")
    assert "taken out of its group" in pages.text
    pages.look("agenda-dropped")


def approve_the_rest(company: Company) -> None:
    for person in CAB:
        for team, release in (each for each in LIVE if each[0] == "shop"):
            approve_alone(company, person, team, release)
    look_at(company, "rita", "trains", "trains-ready")
    assert "Dropped from train" in look_at(company, "rita", "", "board")
    look_at(company, "rita", "calendar", "calendar")


def go_live(company: Company) -> None:
    company.clock.move_to(datetime.fromisoformat(train_of(company)["production"]) + timedelta(minutes=1))
    company.wait_for(LIVE, "production", "Succeeded")
    advance_until(company.clock, lambda: all(company.change(*each)["phase"] == "Review" for each in LIVE), "reviews")
    look_at(company, "rita", "trains", "trains-live")


def review(company: Company) -> None:
    result = take_step(company, "rita", "review", "Review", "cards-api-1.0.1", summary="As planned")
    assert result == f"Review: {len(LIVE) - 1} done"
    reviewed = [each for each in LIVE if each != ROLLED_BACK]
    eventually(lambda: all(company.change(*each)["phase"] == "Closed" for each in reviewed), "closed changes")


def exceptions(company: Company) -> list[str]:
    """The kinds that the auditor finds in these teams."""
    scope = {"from": datetime.now(UTC).date(), "to": company.clock.now().date(), "stack": list(TEAMS)}
    look_at(company, "audra", f"audit?{urlencode(scope, doseq=True)}", "audit")
    return [" ".join(each.split()) for each in company.pages.page.locator("#exceptions header").all_inner_texts()]


def roll_back(company: Company) -> None:
    assert take_step(company, "rita", "rollback", "Roll back", "cards-web", reason="Declined") == "Roll back: 1 done"
    company.pages.wait_for("rita", "trains", "rolled back")
    advance_until(company.clock, lambda: company.change(*ROLLED_BACK)["phase"] == "Review", "its review")
    command = "train review -A cards-web --summary 'See INC-7.' --yes"
    assert "four eyes: you are the creator" in company.run("rita", command, 1)
    assert "reviewed as release-manager: BackedOut" in company.run("rosa", command)


def test_a_train_meets_no_dead_end_and_the_audit_lists_only_the_late_fix_and_the_rollback(
    cluster: ClusterLike, clock: MovableClock, tmp_path: Path
) -> None:
    with browser() as chromium, Background() as background:
        page = chromium.new_context(java_script_enabled=False).new_page()
        company = Company(Pages(cluster, clock, background, page), cluster, clock, tmp_path)
        install_and_build(company)
        raise_changes(company)
        pass_the_cut_off(company)
        sign_off_in_system_test(company)
        fix_late(company)
        accept_the_fix(company)
        sign_off_in_uat(company)
        hold_and_move(company)
        approve_the_move(company)
        resume_and_approve(company)
        drop(company)
        approve_the_rest(company)
        go_live(company)
        review(company)
        assert exceptions(company) == [LATE]
        roll_back(company)
        assert set(exceptions(company)) == {LATE, "Failed deployments and rollbacks 1"}
