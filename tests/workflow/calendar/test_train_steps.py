"""One step for a whole train: a list, one question, a result for each item, and nothing twice."""

import json
from unittest.mock import patch

import pytest

from lockflight.operations.common.errors import ForbiddenError, UnreachableError
from lockflight.policy.releases.past_labels import PAST_OF_LABEL
from tests.unit.cli.fakes import Clock, FakeApi, run
from tests.workflow.bank import BOARD
from tests.workflow.fleet import RAISE, Fleet, small_fleet
from tests.workflow.played_once import played_once

OLD = {"api": "1.0.0", "ledger": "1.0.0", "web": "1.0.0", "issuer": "1.0.0"}
NEW = dict.fromkeys(OLD, "1.1.0")


@played_once
async def built(folder) -> Fleet:
    """February 1: 1.1.0 of each service waits for its sign-off in System test."""
    fleet = await small_fleet(folder)
    await fleet.build_all("1.1.0")
    return fleet


@pytest.fixture
@played_once
async def fleet(tmp_path) -> Fleet:
    """February 16: 1.1.0 of each service has passed UAT."""
    fleet = await built(tmp_path)
    await fleet.through_uat("2027-02-16")
    return fleet


@played_once
async def schedule(fleet) -> None:
    await fleet.to_production()


@played_once
async def go_live(fleet) -> None:
    await schedule(fleet)
    await fleet.until("2027-02-23")


def as_api(fleet):
    """The objects as they are now, and a clock. Nothing that is written there reaches the operator."""
    api, clock = FakeApi(*fleet.cluster.all_raw()), Clock()
    api.namespace, clock.time = "shop", fleet.clock.now()
    return api, clock


def phases(fleet, kind):
    return {
        raw["metadata"]["name"]: raw["status"].get("phase") for raw in fleet.cluster.all_raw() if raw["kind"] == kind
    }


async def test_a_train_goes_live_is_rolled_back_and_closed_with_its_true_outcome(fleet):
    await go_live(fleet)
    assert fleet.in_production() == NEW

    api, clock = as_api(fleet)
    with patch.object(api, "list", wraps=api.list) as listed:
        assert (
            "3 of 3?"
            in run(api, "train", "rollback", "--reason", "Test", clock=clock, stdin="n\n", terminal=True).output
        )
    # The present ones once for the train, and once for all of its items. The past ones once for each application.
    selectors = [call.args[2] for call in listed.call_args_list if call.args[0].name == "Promotion"]
    past = [each for each in selectors if each.startswith(PAST_OF_LABEL)]
    assert (len(selectors) - len(past), len(past), len(set(past))) == (2, 3, 3)

    returning = {"release": "api-1.0.0", "pointers": ["/password"], "count": 1, "fromSecrets": 1}
    api.objects["Environment", "shop", "production"]["status"]["returningValues"] = [returning]
    result = run(api, "train", "rollback", "--reason", "Test", "--yes", "-o", "json", clock=clock)
    assert [each["result"] for each in json.loads(result.stdout)["items"]] == ["done"] * 3
    assert "keeps the secret values that run now" in result.stderr

    said = await fleet.run("jo", "train rollback --reason 'Refunds are paid twice' --except web")
    assert said.count("Roll back: 2 of 2?") == 1
    assert fleet.in_production() == {**NEW, "api": "1.0.0", "ledger": "1.0.0"}
    assert "2 done before" in await fleet.run("jo", "train rollback --reason again --except web")

    said = await fleet.run("carl", "train review -A --role cab --summary 'See INC-7.'")
    assert "run the command again with: shop/api-1.1.0-production shop/ledger-1.1.0-production" in said
    assert phases(fleet, "ChangeRequest")["api-1.1.0-production"] == "Review"
    await fleet.run("carl", "train review api ledger --role cab --summary 'See INC-7.'")
    outcomes = {
        name: (await fleet.status("ChangeRequest", f"{name}-1.1.0-production"))["outcome"] for name in ("api", "web")
    }
    assert outcomes == {"api": "BackedOut", "web": "Successful"}
    assert set(phases(fleet, "ChangeRequest").values()) == {"Closed"}


async def test_a_hold_stops_the_train_and_a_release_that_was_taken_off_stays_off(fleet):
    await schedule(fleet)
    assert "Missing argument" in await fleet.run("jo", "train drop --reason late", exit_code=2)
    await fleet.run("jo", "train drop web --reason 'Not ready'")
    assert phases(fleet, "ChangeRequest")["web-1.1.0-production"] == "Canceled"
    assert phases(fleet, "Promotion")["web-1.1.0-production"] == "Aborted"
    await fleet.run("jo", "train hold -A --reason INC-7")
    await fleet.until("2027-02-23")
    assert fleet.in_production() == OLD

    assert "! jo dropped web from train 2027.02: Not ready" in await fleet.run("jo", "train unhold -A")
    for step in (RAISE, "train promote --env production"):
        assert "web" not in await fleet.run("jo", step)
    assert fleet.in_production() == {**NEW, "web": "1.0.0"}
    assert "web-1.1.0-production-2" not in phases(fleet, "Promotion") | phases(fleet, "ChangeRequest")


async def test_an_approver_is_warned_of_reviewing_and_a_release_manager_is_not(fleet):
    await go_live(fleet)
    warning = "! you approved this change, so the audit lists your review as an exception"
    assert warning in await fleet.run(BOARD[0], "train review api --role cab --summary Fine")
    single = "change review web-1.1.0-production --role cab --outcome Successful --summary Fine"
    assert warning in await fleet.run(BOARD[0], single)
    said = await fleet.run("rita", "train review -A --role release-manager --summary Fine")
    assert "exception" not in said
    assert "2 done, 2 done before" in said


@pytest.mark.parametrize(
    ("line", "missing"),
    [
        ("train move --to 2027-03-02T09:00 --reason late", "patch releasecalendars in lockflight-system"),
        ("train drop web --reason late", "patch promotions in shop"),
    ],
)
async def test_what_the_person_may_not_do_is_not_offered(fleet, line, missing):
    await fleet.run("jo", "train promote --env production")
    api, clock = as_api(fleet)
    api.holds = {"cab": {("create", "freezewindows", "*")}}

    result = run(api, *line.split(), "--yes", clock=clock)

    assert f"not possible  you may not {missing}" in result.output
    assert (result.exit_code, api.writes) == (1, [])


async def test_an_environment_that_is_reserved_for_promoters_is_not_offered(fleet):
    def forbid(*_):
        raise ForbiddenError("you cannot promote to production")

    api, clock = as_api(fleet)
    api.try_create = forbid
    said = run(api, "train", "promote", "--env", "production", "--yes", clock=clock).output

    assert "shop reserves production for its promoters" in said
    assert "this is only for shop, not for other stacks on the train" in said
    assert api.writes == []


async def test_why_shows_no_health_of_another_application_with_the_same_digest(fleet):
    api, clock = as_api(fleet)
    status = api.objects["Environment", "shop", "uat"]["status"]
    assert len({each["digest"] for each in status["targets"]}) == 1
    keys = ("application", "namespace", "digest", "promotionUID")
    crashing = {"state": "Crashing", "since": status["targets"][0]["deployedAt"]}
    status["health"] = [
        {key: t[key] for key in keys} | crashing for t in status["targets"] if t["application"] == "web"
    ]

    for suffix in ("", "-uat"):
        assert "keeps crashing" in run(api, "why", f"web-1.1.0{suffix}", clock=clock).output
        assert "keeps crashing" not in run(api, "why", f"api-1.1.0{suffix}", clock=clock).output


async def on_agenda(fleet):
    """What the board is told about each change, and why it has to be discussed."""
    changes = json.loads(await fleet.run("alice", "cab agenda -A -o json"))["changes"]
    return {each["release"]: (each["facts"].get("History", ""), each["toDiscuss"]) for each in changes}


async def test_the_board_learns_of_a_hold_and_of_a_drop_and_approves_a_resumed_train_together(fleet):
    await fleet.run("jo", f"{RAISE} -A --together")
    await fleet.run("rita", "train hold -A --reason 'No go'")
    held = "Train 2027.02 put on hold by rita: No go"
    assert all(history.startswith(held) for history, _ in (await on_agenda(fleet)).values())

    await fleet.run("rita", "train unhold -A")
    resumed = (await on_agenda(fleet)).values()
    assert [(history.startswith(f"No longer on hold. {held}"), topics) for history, topics in resumed] == [
        (True, [])
    ] * 4
    assert "left out" not in await fleet.run("alice", "cab approve --role cab --yes")

    await fleet.run("rita", "train drop web --reason 'Not ready'")
    agenda = await on_agenda(fleet)
    (topic,) = agenda["api-1.1.0"][1][-1:]
    assert topic.startswith("web-1.1.0 was taken out of its group by rita: Not ready")
    assert agenda["issuer-1.1.0"][1] == []
    assert "web-1.1.0 was taken out of its group" in await fleet.run(
        "bob", "approve ledger-1.1.0-production --role cab"
    )

    await fleet.run("jo", "change edit api-1.1.0-production --together web-1.1.0 --together ledger-1.1.0")
    assert "taken out" not in (await on_agenda(fleet))["api-1.1.0"][0]


async def test_a_train_moves_once_that_is_approved_and_keeps_its_cut_off(fleet):
    await schedule(fleet)
    assert "would overtake" in await fleet.run("petra", "train move --to 2027-04-20T09:00 --reason x", exit_code=1)
    assert "is not a date" in await fleet.run("petra", "train move --to soon --reason x", exit_code=2)
    move = "train move --to 2027-03-02T09:00 --reason 'Audit week'"
    assert "rule approve lfcal/releases --generation 2" in await fleet.run("petra", move)
    assert "1 done before" in await fleet.run("petra", move)
    waiting = await fleet.run("petra", "process check")
    assert "until then, the approved versions of these rules apply" in waiting
    assert "no release through" not in waiting
    await fleet.approve_rules()
    with fleet.team("shop"):
        await fleet.build("api", "1.2.0")
    assert (await fleet.status("Release", "api-1.2.0"))["trains"][0]["name"] == "2027.03"
    await fleet.until("2027-02-23")
    assert fleet.in_production() == OLD
    await fleet.until("2027-03-02")
    assert fleet.in_production() == NEW


async def test_an_item_that_is_refused_stops_no_other_and_what_needs_discussing_is_left_out(tmp_path):
    fleet = await small_fleet(tmp_path)
    source = {"branch": "main", "tag": "v1.1.0", "authors": ["quinn"]}
    await fleet.build_all("1.1.0", {"api": {"source": source}})
    await fleet.run("jo", "hold web-1.1.0 --reason 'Ask legal'")

    said = await fleet.run("quinn", "train sign-off --role qa", exit_code=1)

    assert "four eyes" in said
    assert "error: refused: shop/api-1.1.0-system-test" in said
    tested = {name: phases(fleet, "Promotion")[f"{name}-1.1.0-system-test"] for name in ("api", "ledger", "web")}
    assert tested == {"api": "AwaitingSignOff", "ledger": "Succeeded", "web": "AwaitingSignOff"}


async def test_a_plan_that_changes_after_the_list_was_shown_is_not_signed_off(tmp_path):
    fleet = await built(tmp_path)
    api, clock = as_api(fleet)

    def answer(*_, **__):
        api.objects["Promotion", "shop", "api-1.1.0-system-test"]["status"]["plan"]["digest"] = "sha256:" + "f" * 64
        return True

    for (kind, _, _), each in api.objects.items():
        if kind == "Promotion":
            each["status"].setdefault("signOffs", [])
    with patch("click.confirm", answer):
        result = run(api, "train", "sign-off", "--role", "qa", clock=clock, terminal=True)

    assert "shop/api-1.1.0-system-test: refused: it has changed since the list was shown" in result.output
    assert api.writes == [("append", "ledger-1.1.0-system-test"), ("append", "web-1.1.0-system-test")]


async def test_a_release_that_keeps_crashing_is_not_signed_off_with_the_others(tmp_path):
    fleet = await built(tmp_path)
    api, clock = as_api(fleet)
    status = api.objects["Environment", "shop", "system-test"]["status"]
    (target,) = (each for each in status["targets"] if each["application"] == "web")
    place = {key: target[key] for key in ("application", "namespace", "digest", "promotionUID")}
    status["health"] = [{**place, "state": "Crashing", "since": target["deployedAt"]}]
    result = run(api, "train", "sign-off", "--role", "qa", clock=clock)
    assert "! its health in system-test is Crashing" in result.output
    assert result.output.count("to discuss") == 1


async def test_after_an_outage_the_same_command_does_the_rest(fleet):
    api, clock = as_api(fleet)
    command = ("train", "promote", "--env", "production", "--yes", "-o", "json")

    def fail_after_the_first():
        api.refuse = UnreachableError("connection refused") if api.writes else None

    api.before_create = fail_after_the_first
    assert run(api, *command, clock=clock).exit_code == 5
    api.before_create, api.refuse = lambda: None, None
    result = run(api, *command, clock=clock)

    assert [each["result"] for each in json.loads(result.stdout)["items"]] == ["done before", "done", "done"]
    assert [name for _, name in api.writes] == [f"{name}-1.1.0-production" for name in ("api", "ledger", "web")]


@pytest.mark.parametrize(
    ("line", "exit_code", "words"),
    [
        ("train hold --reason x --except ledgr --yes", 2, "ledgr: not on the list, which has api, ledger, web"),
        ("train hold --reason x", 2, "cannot ask for confirmation without a terminal"),
        ("train promote --env prod --yes", 3, "no stack on this train has an environment prod"),
        ("train hold --reason x --train 2027-02-22 --yes", 3, "the next one is 2027.02"),
        ("train -A hold", 2, "the step comes first"),
        ("train 2027.02 -A", 0, "issuer"),
    ],
)
async def test_bad_input_changes_nothing(fleet, line, exit_code, words):
    api, clock = as_api(fleet)
    result = run(api, *line.split(), clock=clock)
    assert (result.exit_code, api.writes) == (exit_code, [])
    assert words in result.output


async def test_the_rules_are_read_once_for_all_promotions_of_a_stack(fleet):
    api, clock = as_api(fleet)
    with patch.object(api, "list", wraps=api.list) as listed:
        said = run(api, "train", "promote", "--env", "production", "--yes", clock=clock).output
    assert said.count("-production created") == 3
    # Once for the list, and once for its promotions.
    assert [(call.args[0].name, call.args[1]) for call in listed.call_args_list].count(("StandardChange", "shop")) == 2
