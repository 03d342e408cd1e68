"""What people wrote reaches the chart, or the release waits. Each wait comes with the neighbors that must not wait."""

import json
import shlex

import pytest

from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, ROOT, UAT, FakeWorld

EMERGENCIES = {"changeControl": PRODUCTION["changeControl"] | {"emergency": {"approvals": [{"role": "ecab"}]}}}
DATABASE = {"values": {"database": "production-db"}}
BASE = "payments-1.0.0"
SOURCE = "--branch main --tag v1.0.1 --evidence static-analysis=Passed --evidence unit-tests=Passed"
HOTFIX = f"release create --application payments --version 1.0.1 --hotfix-of {BASE} {SOURCE}"
EMERGENCY = (
    f"emergency deploy payments-1.0.1 --env production --incident INC-77 --security-impact none --name inc {SOURCE}"
)
FILE = {"kind": "ConfigMap", "name": "settings"}
SECRETS = [{"kind": "Secret", "name": name} for name in ("payments", "ledger")]


async def stack(**production) -> FakeWorld:
    world = FakeWorld()
    for name in ("payments", "ledger"):
        world.cluster.configs["Secret", "payments", name, "values.yaml"] = f"password: of-{name}".encode()
    put_file(world, "instant: true")
    await world.environment("production", PRODUCTION | EMERGENCIES | production)
    return world


def put_file(world, text):
    world.cluster.configs["ConfigMap", "payments", "settings", "values.yaml"] = text.encode()


async def ask(world, release, name="chg", *, environment="production", is_urgent=False, **promotion):
    """Raises a change and a promotion, both with that name."""
    await world.settle()
    strategy = "HelmRollback" if await world.running(environment) else "Uninstall"
    await (world.emergency if is_urgent else world.change)(name, release, strategy, environments=[environment])
    await world.promote(release, environment, name=name, changeRequestRef={"name": name}, **promotion)
    await world.settle()


async def ship(world, release, name="chg", *, is_urgent=False, **more):
    """Returns the reason of gate Binding, or Succeeded."""
    await ask(world, release, name, is_urgent=is_urgent, **more)
    await (world.approve(name, "erin", role="ecab") if is_urgent else world.approve(name))
    return await outcome(world, name)


async def outcome(world, name="chg"):
    await world.advance(minutes=1)
    return "Succeeded" if await world.phase(name) == "Succeeded" else await world.gate(name, "Binding")


async def live(*, values=None, environments=None, **production):
    """Production runs 1.0.0."""
    world = await stack(**production)
    own = {"environments": environments} if environments else {}
    assert await ship(world, await world.release("1.0.0", values={"app": values or {}}, **own), "first") == "Succeeded"
    return world


async def hotfix(world, values=None, **spec):
    """Its greeting stands for a new image."""
    return await world.release("1.0.1", values={"app": values or {}}, type="Hotfix", basedOn={"name": BASE}, **spec)


async def config(world, values=None, **spec):
    given = {"app": {"greeting": "1.0.0", **(values or {})}}
    spec |= {"type": "Config", "basedOn": {"name": BASE}, "source": {"branch": "main", "tag": "v1.0.0"}}
    return await world.release("1.0.0+cfg.1", name="cfg", values=given, **spec)


async def say(world, person, line):
    result = await run_as(world, person, shlex.split(line), world.stack)
    await world.settle()
    return result.exit_code, " ".join(result.output.split())


async def binding(world, name="chg"):
    return next(each for each in (await world.status("Promotion", name))["gates"] if each["name"] == "Binding")


def running(world, environment="production"):
    return world.helm.deployed(world.target(environment), "payments-app").values


async def elsewhere(world, namespace, name, spec):
    await world.write({"kind": "Environment", "metadata": {"name": name, "namespace": namespace}, "spec": spec})


async def add_ledger(world):
    await world.create_target_namespace("production", "Production", "ledger")
    await world.settle()


# Wrong names


async def test_values_for_a_misspelled_environment_show_everywhere_before_anybody_approves():
    world = await stack()
    release = await world.release("1.0.0", environments={"prod": DATABASE})
    await ask(world, release)

    problem = "has values for prod, which is no environment of payments, and none for production"
    change = await world.status("ChangeRequest", "chg")
    assert [each["reason"] for each in change["obstacles"]] == ["ValuesForUnknownEnvironment"]
    assert all(each.get("later") for each in change["nextSteps"] if each["action"] == "Approve")
    assert "with the right name" in change["nextSteps"][0]["what"]
    assert problem in (await world.status("Release", release))["obstacles"][0]["message"]
    assert problem in (await say(world, "alice", "approve chg --role cab"))[1]
    assert await outcome(world) == "ValuesForUnknownEnvironment"

    await world.environment("prod", {"tier": "Local", "autoPromote": False})
    assert await outcome(world) == "Succeeded"
    assert not (await world.status("ChangeRequest", "chg")).get("obstacles")
    assert not (await world.status("Release", release)).get("obstacles")


@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        ({"prod": DATABASE, "production": {}}, "Succeeded"),
        ({"prod": {}}, "Succeeded"),
        ({"retired": DATABASE}, "Succeeded"),
        ({"their-staging": DATABASE}, "Succeeded"),
        ({"their-live": DATABASE}, "ValuesForUnknownEnvironment"),
        ({"prod": {"components": {"app": DATABASE}}}, "ValuesForUnknownEnvironment"),
    ],
)
async def test_which_names_of_environments_stop_a_release(entries, expected):
    world = await stack()
    await world.environment("retired", {"tier": "Local", "retired": True})
    await elsewhere(world, "lending", "their-staging", UAT)
    await elsewhere(world, "lending", "their-live", PRODUCTION)
    assert await ship(world, await world.release("1.0.0", environments=entries)) == expected


async def test_the_wait_begins_in_uat_and_a_deleted_environment_is_no_mistake():
    world = FakeWorld()
    await world.environment("old", {"tier": "Integration", "autoPromote": False})
    await world.environment("uat", UAT)
    wrong = await world.release("1.0.0", environments={"prod": DATABASE})
    right = await world.release("1.1.0", environments={"old": DATABASE})
    await world.promote(wrong, "old", name="early")
    await world.promote(wrong, "uat", name="wrong")
    assert (await outcome(world, "early"), await outcome(world, "wrong")) == (
        "Succeeded",
        "ValuesForUnknownEnvironment",
    )

    await world.delete("Environment", "old")
    await world.promote(right, "uat", name="right")
    await world.settle()
    assert await world.phase("right") == "AwaitingSignOff"


async def test_a_name_that_runs_already_stops_nothing():
    world = await live(environments={"prod": DATABASE, "production": {}})
    assert await ship(world, await world.release("1.1.0", environments={"prod": DATABASE})) == "Succeeded"


@pytest.mark.parametrize("remedy", ["an empty entry", "its namespace"])
async def test_values_for_an_unknown_application(remedy):
    world = await stack(applications={"ledger": DATABASE})
    await ask(world, await world.release("1.0.0"))
    assert await outcome(world) == "ValuesForUnknownApplication"
    assert (await binding(world))["steps"][0]["kubectl"] == "kubectl -n payments edit lfenv production"

    if remedy == "its namespace":
        await add_ledger(world)
    else:
        await world.edit("Environment", "production", applications={"ledger": DATABASE, "payments": {"values": {}}})
    await world.advance(minutes=1)
    await world.approve("chg")
    assert await outcome(world) == "Succeeded"


@pytest.mark.parametrize(("name", "expected"), [("paymnets", "ValuesForUnknownApplication"), ("loans", "Succeeded")])
async def test_a_baseline_only_stops_the_application_that_its_name_resembles(name, expected):
    world = await stack()
    await elsewhere(world, ROOT, "base", {"tier": "Production", "applications": {name: DATABASE}})
    assert await ship(world, await world.release("1.0.0")) == expected


async def test_an_emergency_passes_an_unknown_application_and_its_approver_is_told():
    world = await live()
    await world.edit("Environment", "production", applications={"paymnets": DATABASE})
    await ask(world, await world.release("1.1.0"), is_urgent=True)
    assert "has values for paymnets" in (await say(world, "erin", "approve chg --role ecab"))[1]
    assert await outcome(world) == "Succeeded"


async def test_an_emergency_waits_if_the_wrong_name_takes_values_that_run():
    world = await live(applications={"payments": DATABASE})
    await world.edit("Environment", "production", applications={"paymnets": DATABASE})
    assert await ship(world, await hotfix(world), is_urgent=True) == "ValuesForUnknownApplication"
    assert f"--accept-loss values-of-{BASE}" in (await binding(world))["message"]


# Secrets, baselines, and manifests


async def test_overlapping_secrets_wait_until_each_application_has_its_own():
    world = await stack(valuesFrom=SECRETS)
    await add_ledger(world)
    assert await ship(world, await world.release("1.0.0")) == "SecretsOverlap"
    message = (await binding(world))["message"]
    assert "payments, ledger all get password from Secret ledger key values.yaml, which overrides Secret pay" in message
    assert "of-ledger" not in json.dumps(world.cluster.all_raw())

    own = {each["name"]: {"valuesFrom": [each]} for each in SECRETS}
    await world.edit("Environment", "production", valuesFrom=[], applications=own)
    await world.settle()
    await world.approve("chg")
    assert await outcome(world) == "Succeeded"
    assert running(world)["password"] == "of-payments"


async def test_secrets_that_mix_up_nothing():
    await live(valuesFrom=SECRETS)
    world = await stack(valuesFrom=SECRETS, applications={"payments": {"valuesFrom": SECRETS[:1]}})
    await add_ledger(world)
    assert await ship(world, await world.release("1.0.0")) == "Succeeded"


async def test_what_runs_with_overlapping_secrets_can_be_fixed_rotated_and_rolled_back():
    world = await live(valuesFrom=SECRETS)
    await add_ledger(world)
    world.cluster.configs["Secret", "payments", "ledger", "values.yaml"] = b"password: rotated"
    assert await ship(world, BASE, "rotation") == "Succeeded"
    await ask(world, await world.release("1.1.0"), "planned")
    assert await outcome(world, "planned") == "SecretsOverlap"
    assert await ship(world, await hotfix(world), is_urgent=True) == "Succeeded"
    assert await ship(world, BASE, "back", action="Rollback") == "Succeeded"


async def test_it_can_still_be_rotated_after_a_rollback_that_has_kept_its_secret_values():
    world = await live(valuesFrom=SECRETS)
    world.cluster.configs["Secret", "payments", "ledger", "values.yaml"] = b"password: rotated"
    assert await ship(world, await world.release("1.1.0"), "second") == "Succeeded"
    await add_ledger(world)
    assert await ship(world, BASE, "back", action="Rollback") == "Succeeded"
    world.cluster.configs["Secret", "payments", "ledger", "values.yaml"] = b"password: again"
    assert await ship(world, BASE, "rotation") == "Succeeded"


async def test_a_baseline_with_values_from_waits_until_the_environment_lists_them():
    world = await stack()
    await elsewhere(world, ROOT, "base", {"tier": "Production", "valuesFrom": [FILE]})
    assert await ship(world, await world.release("1.0.0")) == "ValuesFromInBaseline"

    await world.edit("Environment", "production", valuesFrom=[FILE])
    await world.settle()
    await world.approve("chg")
    assert await outcome(world) == "Succeeded"
    assert running(world)["instant"] is True


@pytest.mark.parametrize(
    ("production", "has_chart", "expected"),
    [
        ({"applications": {"payments": DATABASE}}, False, "ValuesForManifests"),
        ({"applications": {"payments": {"valuesFrom": [FILE]}}}, False, "ValuesForManifests"),
        ({"applications": {"payments": DATABASE}}, True, "Succeeded"),
        ({**DATABASE, "valuesFrom": [FILE, *SECRETS], "applications": {"ledger": DATABASE}}, False, "Succeeded"),
    ],
)
async def test_values_for_manifests(production, has_chart, expected):
    world = await stack(**production)
    parts = [{"name": "app", "chart": world.chart(), "manifests": {}}]
    parts += [{"name": "cache", "chart": world.chart()}] if has_chart else []
    assert await ship(world, await world.release("1.0.0", components=parts)) == expected


# Fixes that drop values


async def test_an_emergency_that_drops_values_waits_until_an_approver_accepts_that_by_name():
    world = await live(environments={"production": DATABASE})
    fix = await hotfix(world)
    await world.settle()
    problem = f"payments-1.0.1 drops values that {BASE} gives component app (database)"
    assert problem in (await world.status("Release", fix))["obstacles"][0]["message"]

    await ask(world, fix, is_urgent=True)
    _, shown = await say(world, "erin", "approve chg --role ecab")
    assert shown.count(problem) == 1
    assert await outcome(world) == "ValuesDropped"
    steps = (await world.status("Promotion", "chg"))["nextSteps"]
    (accepting,) = (each for each in steps if each["action"] == "AcceptLoss")
    assert f"approve chg --accept-loss values-of-{BASE} --role ecab" in accepting["command"]

    assert (await say(world, "erin", accepting["command"].removeprefix("lockflight ")))[0] == 0
    assert await outcome(world) == "Succeeded"
    (loss,) = (await world.status("Promotion", "chg"))["authorization"]["undoes"]
    assert (loss["reason"], loss["acceptedBy"]) == ("ValuesDropped", "erin")


async def test_an_acceptance_only_counts_for_its_name_and_in_a_role_that_decides():
    world = await live(environments={"production": DATABASE})
    await ask(world, await hotfix(world), is_urgent=True)
    await world.approve("chg", "erin", role="ecab", acceptsLossOf=["values-of-payments-0.9.0"])
    await world.approve("chg", "quinn", role="qa", acceptsLossOf=[f"values-of-{BASE}"])
    assert await outcome(world) == "ValuesDropped"


@pytest.mark.parametrize(
    ("values", "own", "expected"),
    [
        ({"database": "test-db"}, None, "ValuesDropped"),
        ({"database": "test-db"}, {"database": "test-db"}, "Succeeded"),
        ({"database": "new-db"}, None, "Succeeded"),
        ({"database": "test-db"}, {"database": None}, "Succeeded"),
        ({"db": "test-db"}, {"db": "production-db"}, "ValuesDropped"),
    ],
    ids=["falls back", "says so", "changes it for all", "null", "renamed for the same chart"],
)
async def test_what_counts_as_dropped(values, own, expected):
    world = await live(values={"database": "test-db"}, environments={"production": DATABASE})
    fix = await hotfix(world, values, **({"environments": {"production": {"values": own}}} if own else {}))
    assert await ship(world, fix, is_urgent=True) == expected


@pytest.mark.parametrize(("host", "expected"), [("production-db", "Succeeded"), ("test-db", "ValuesDropped")])
async def test_a_new_chart_may_take_a_value_under_another_name(host, expected):
    world = await live(environments={"production": DATABASE})
    chart = world.chart() | {"version": "2.0.0"}
    world.charts.publish(chart["oci"], chart["version"])
    fix = await hotfix(world, components=[{"name": "app", "chart": chart, "values": {"greeting": "1", "host": host}}])
    assert await ship(world, fix, is_urgent=True) == expected


async def test_values_may_move_to_the_environment_and_an_ordinary_build_may_drop_them():
    world = await live(values={"instant": True, "old": 1})
    await world.edit("Environment", "production", valuesFrom=[FILE])
    assert await ship(world, await hotfix(world, {"old": 1}), is_urgent=True) == "Succeeded"
    assert await ship(world, await world.release("1.1.0", includes=["payments-1.0.1"]), "next") == "Succeeded"


async def test_a_config_release_does_not_answer_for_what_its_base_has_dropped():
    world = await live(values={"old": 1})
    await world.release("1.1.0")
    spec = {"type": "Config", "basedOn": {"name": "payments-1.1.0"}, "source": {"branch": "main", "tag": "v1.1.0"}}
    release = await world.release("1.1.0+cfg.1", name="cfg", values={"app": {"greeting": "1.1.0", "size": 2}}, **spec)
    await ask(world, release)
    assert await world.gate("chg", "Binding") == "Passed"


async def test_the_approvers_of_production_accept_a_loss_in_uat():
    world = await stack(promotesFrom=["uat"])
    await world.environment("uat", UAT)
    await world.promote(await world.release("1.0.0", values={"app": {"old": 1}}), "uat")
    await world.settle()
    await world.sign_off(f"{BASE}-uat", "bea")
    assert await ship(world, BASE, "first") == "Succeeded"
    fix = await config(world, {"size": 2})
    await world.promote(fix, "uat", name="test")
    await ask(world, fix)
    assert await outcome(world, "test") == "ValuesDropped"

    code, said = await say(world, "alice", f"approve chg --accept-loss values-of-{BASE}")
    assert code == 0, said
    await world.advance(minutes=1)
    assert await world.phase("test") == "AwaitingSignOff"


# Fixes without an effect


async def test_a_fix_that_a_file_overrides_waits_until_the_file_is_corrected():
    world = await live(valuesFrom=[FILE])
    assert await ship(world, await config(world, {"instant": False}), is_urgent=True) == "FixChangesNothing"
    gate = await binding(world)
    assert "because ConfigMap settings key values.yaml overrides instant" in gate["message"]
    assert gate["steps"][0]["command"] == "kubectl -n payments edit configmap settings"

    put_file(world, "instant: false")
    await world.advance(minutes=2)
    await world.approve("chg", "erin", role="ecab")
    assert await outcome(world) == "Succeeded"
    assert running(world)["instant"] is False


@pytest.mark.parametrize("guess", ["of-payments", "wrong"])
async def test_a_fix_cannot_be_used_to_guess_a_secret(guess):
    world = await live(valuesFrom=SECRETS[:1])
    assert await ship(world, await config(world, {"password": guess})) == "FixChangesNothing"
    message = (await binding(world))["message"]
    assert "Secret payments key values.yaml overrides password" in message
    assert "of-payments" not in message


async def test_an_approver_can_accept_a_fix_without_an_effect():
    world = await live(values={"size": 1})
    assert await ship(world, await config(world, {"size": 1})) == "FixChangesNothing"
    assert (await say(world, "alice", "approve chg --accept-loss effect-of-cfg"))[0] == 0
    assert await outcome(world) == "Succeeded"


@pytest.mark.parametrize(
    ("digest", "expected"), [("old", "FixChangesNothing"), ("new", "Succeeded"), ("", "Succeeded")]
)
async def test_a_new_tag_fixes_nothing_under_the_old_digest(digest, expected):
    world = await live(values={"proxy": {"tag": "1.0.0", "digest": "old"}})
    fix = await hotfix(world, {"greeting": "1.0.0", "proxy": {"tag": "1.0.1", "digest": digest}})
    assert await ship(world, fix, is_urgent=True) == expected
    assert expected == "Succeeded" or "digest of the image overrides proxy.tag" in (await binding(world))["message"]


async def test_a_new_image_goes_on_although_one_value_is_overridden():
    world = await live(valuesFrom=[FILE])
    await ask(world, await hotfix(world, {"instant": False}), is_urgent=True)
    assert "a part of payments-1.0.1 has no effect in production" in (await say(world, "erin", "approve chg"))[1]
    assert await outcome(world) == "Succeeded"


@pytest.mark.parametrize(
    ("values", "entries", "expected"),
    [
        ({}, {"east": {"values": {"size": 9}}}, "Succeeded"),
        ({"size": 9}, {}, "Succeeded"),
        ({}, {"east": {"values": {"size": 9}}, "production": {"values": {"size": 9}}}, "FixChangesNothing"),
    ],
    ids=["for the other", "for all", "for both"],
)
async def test_a_config_release_for_one_of_two_regions(values, entries, expected):
    world = await live()
    await world.edit("Environment", "production", values={"size": 3})
    assert await ship(world, BASE, "size") == "Succeeded"
    await world.environment("east", PRODUCTION)
    assert await ship(world, await config(world, values, environments=entries)) == expected


# Commands


async def releases(world):
    return [each.metadata.name for each in await world.objects() if each.kind == "Release"]


@pytest.mark.parametrize("command", [HOTFIX, EMERGENCY])
async def test_a_slip_costs_no_version(command, tmp_path):
    world = await live(environments={"production": DATABASE}, applications={"payments": {"values": {"size": 3}}})
    (file := tmp_path / "values.yaml").write_text("size: 3\n")
    for options, words in {
        "--set size=9": "Environment production spec.applications.payments.values overrides size",
        f"--set greeting=new --env-values production={file}": "gives component app (database)",
    }.items():
        code, said = await say(world, "jo", f"{command} {options}")
        assert (code, words in said) == (1, True), said
    assert await releases(world) == [BASE]

    code, said = await say(world, "jo", f"{command} --set greeting=new --env-values production={file} --drop-values")
    assert (code, f"--accept-loss values-of-{BASE}" in said or command == HOTFIX) == (0, True), said
    assert await releases(world) == [BASE, "payments-1.0.1"]


async def test_a_wrong_environment_is_refused_until_there_is_an_empty_entry(tmp_path):
    world = await live()
    (file := tmp_path / "values.yaml").write_text("database: production-db\n")
    line = f"{HOTFIX} --set greeting=new --env-values prod={file}"
    code, said = await say(world, "jo", line)
    assert (code, "--env-values production=/dev/null" in said) == (1, True), said
    assert (await say(world, "jo", f"{line} --env-values production=/dev/null"))[0] == 0
    assert await ship(world, "payments-1.0.1", is_urgent=True) == "Succeeded"


async def test_giving_production_the_value_for_all_is_no_loss():
    world = await live(values={"database": "test-db"}, environments={"production": DATABASE})
    assert (await say(world, "jo", f"{EMERGENCY} --set '*:database=test-db'"))[0] == 0
    await say(world, "erin", "approve inc --role ecab")
    assert running(world)["database"] == "test-db"


async def test_the_operator_stops_what_the_command_cannot_read():
    world = await live(valuesFrom=[FILE])
    code, said = await say(world, "jo", f"{EMERGENCY} --set instant=false")
    assert (code, "ConfigMap settings key values.yaml overrides instant" in said) == (0, True), said
    await say(world, "erin", "approve inc --role ecab")
    assert await world.running("production") == {"app": "1.0.0"}


async def test_upgrade_check_lists_a_new_wait_and_what_it_has_not_read():
    world = await stack(valuesFrom=SECRETS, applications={"ledger": {"values": {}}})
    await ask(world, await world.release("1.0.0", environments={"prod": DATABASE}))
    assert "Promotion chg" not in (await say(world, "petra", "upgrade check"))[1]

    await world.write_status("Promotion", "chg", {"gates": []})
    said = (await run_as(world, "petra", ["upgrade", "check"], world.stack)).output
    assert "Promotion chg in payments (ValuesForUnknownEnvironment)" in said
    assert "Promotion chg in payments (NotChecked)" in said
