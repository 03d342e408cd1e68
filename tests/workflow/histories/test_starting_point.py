"""A team under the generated process brings in a service that plain Helm has deployed."""

import json

import pytest

from lockflight.api.release import WITHHELD
from lockflight.policy.plans.model import HelmStatus
from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.comparing import compare_targets
from tests.fakes.helm import rendering
from tests.fakes.tools import merged
from tests.workflow.bank import BOARD
from tests.workflow.company import Company
from tests.workflow.fixes import bring_back

VALUES = {"image": "registry.example/app:1.4"}
ADOPTED = "payments-1.4.0-adopted-production"
STATEMENTS = "--assessment Unchanged --security-impact none"
WITHOUT_PASSWORD = {"production": {"values": {"password": None}}}
_STAGES = {}


async def runs(company, environment, **values):
    await company.install_by_hand(company.target(environment), "payments-app", VALUES | values)


async def draft(company, environment, version="1.4.0", **values):
    name = f"payments-{version}-adopted-{environment}"
    component = {"name": "app", "releaseName": "payments-app", "chart": company.chart(), "values": VALUES | values}
    spec = {"application": "payments", "version": version, "adopts": environment, "components": [component]}
    await company.create("Release", name, spec)
    await company.settle()
    return name


async def closed(company, promotion):
    await company.settle()
    gates = (await company.raw("Promotion", promotion))["status"]["gates"]
    return {each["name"]: each["reason"] for each in gates if each["outcome"] in ("Waiting", "Denied")}


async def phase(company, promotion):
    await company.settle()
    return (await company.raw("Promotion", promotion))["status"]["phase"]


async def approved(company):
    await company.run("jo", f"change new --name adopt --release {ADOPTED} --env production {STATEMENTS}")
    company.decide("ChangeRequest", company.stack, "adopt", *BOARD)
    return await company.promote(ADOPTED, "production")


async def _new(folder):
    if "new" not in _STAGES:
        company = Company(folder, "2027-01-11T09:00", "--first-release", "2027-01-26")
        await company.settle()
        await company.approve_rules()
        await runs(company, "production", password="hunter2")
        await draft(company, "production", password=WITHHELD)
        _STAGES["new"] = company
    return await _STAGES["new"].copy()


@pytest.fixture
async def company(tmp_path):
    return await _new(tmp_path)


@pytest.fixture
async def adopted(tmp_path):
    if "adopted" not in _STAGES:
        company = await _new(tmp_path)
        promotion = await approved(company)
        await company.until("2027-01-15")
        assert await phase(company, promotion) == "Succeeded"
        _STAGES["adopted"] = company
    return await _STAGES["adopted"].copy()


def live_values(company):
    return company.helm.deployed(company.target("production"), "payments-app").values


async def test_it_needs_the_board_and_the_lead_time_and_applies_nothing(company):
    said = await company.run("jo", f"change new --name adopt --release {ADOPTED} --env production {STATEMENTS}")
    promotion = await company.promote(ADOPTED, "production")

    assert await closed(company, promotion) == {"Cadence": "LeadTimeNotMet", "ChangeControl": "ApprovalsMissing"}
    assert "becomes the starting point; it was not tested" in said
    assert "adopts version 1.4.0 as it runs, without tests" in await company.run("jo", "diff adopt")
    company.decide("ChangeRequest", company.stack, "adopt", *BOARD)
    await company.until("2027-01-15")

    assert await phase(company, promotion) == "Succeeded"
    assert company.helm.calls == []
    assert [each.metadata.name for each in company.cluster.everything() if each.kind == "Promotion"] == [promotion]
    assert "hunter2" not in json.dumps(company.cluster.all_raw())


async def test_the_board_is_not_told_to_wait_for_its_tests(company):
    await company.run("jo", f"change new --name adopt --release {ADOPTED} --env production {STATEMENTS}")
    assert "not ready" not in await company.run("carl", "cab approve --role cab --yes")
    assert [each["by"] for each in (await company.status("ChangeRequest", "adopt"))["approvals"]] == ["carl"]


async def test_reports_say_adopted_and_never_tested(adopted):
    deps = adopted.process.deps
    await RecordComparer(deps, deps.audit).round()
    await adopted.run("audra", "audit verify")
    for line, words in {
        "board": "1.4.0 (adopted)",
        "diff adopt": "was not tested",
        f"why {ADOPTED}": "is adopted as the starting point",
        f"report release {ADOPTED}": "no: adopted",
        "report environment production": "| Deployments started | 0 |",
        f"plan {ADOPTED} --env production": "was adopted in production",
        "audit population --from 2027-01-01 --to 2027-01-16": "1 adoption",
        "audit custody 2027-Q1": "adopted as it ran",
    }.items():
        assert words in await adopted.run("audra", line)
    assert "refuses it" not in await adopted.run("jo", f"why {ADOPTED}")
    await adopted.delete("Promotion", f"{ADOPTED}-production")
    assert json.loads(await adopted.run("audra", "report cadence -o json"))["total"]["deployments"] == 0


async def test_the_next_release_takes_its_train_and_is_rolled_back_to_it(adopted):
    release = await adopted.tested("1.5.0", environments=WITHOUT_PASSWORD)
    await adopted.until("2027-01-20")
    await adopted.accept(release, "business")
    promotion = await adopted.approved("next", release, "HelmRollback")
    await adopted.until("2027-01-26")
    assert await phase(adopted, promotion) == "Succeeded"

    await adopted.run("jo", "rollback payments --env production --yes")

    assert live_values(adopted) == VALUES | {"password": "hunter2"}
    assert "1.4.0 (adopted)" in await adopted.run("jo", "board")


async def test_a_failed_emergency_returns_to_it(adopted):
    hotfix = await adopted.build("payments", "1.4.1", type="Hotfix", basedOn={"name": ADOPTED})
    await adopted.run("jo", f"emergency deploy {hotfix} --env production --incident INC-1 --name inc")
    adopted.helm.fail("payments-app")
    await adopted.run("erin", f"approve inc --role ecab --accept-loss values-of-{ADOPTED} --yes")

    assert await phase(adopted, f"{hotfix}-production") == "RolledBack"
    assert live_values(adopted) == VALUES | {"password": "hunter2"}


async def test_it_proves_nothing_for_a_later_environment(company):
    await runs(company, "uat")
    release = await draft(company, "uat")
    assert await phase(company, await company.promote(release, "uat")) == "Succeeded"
    assert "passed" not in (await company.raw("Release", release))["status"]

    itself = await company.promote(release, "production")
    components = (await company.raw("Release", release))["spec"]["components"]
    twin = await company.promote(await company.build("payments", "1.4.0", components=components), "production")

    assert (await closed(company, itself))["Order"] == "AdoptedElsewhere"
    assert await phase(company, itself) == "Rejected"
    assert (await closed(company, twin))["Order"] == "UpstreamNotPassed"


def _upgraded(company):
    company.helm.upgrade_by_hand(company.target("production"), "payments-app", image="registry.example/app:1.5")


def _failed(company):
    company.helm.upgrade_by_hand(company.target("production"), "payments-app", HelmStatus.FAILED)


def _edited(company):
    company.helm.mutate = lambda obj: merged(obj, {"spec": {"replicas": 7}})


def _owned_by_another(company):
    company.helm.mutate = lambda obj: merged(obj, {"metadata": {"annotations": {"meta.helm.sh/release-name": "x"}}})


def _deleted(company):
    company.cluster.lives = lambda _: {}


@pytest.mark.parametrize("change", [_upgraded, _failed, _edited, _owned_by_another, _deleted])
async def test_what_has_changed_since_the_approval_is_not_adopted(company, change):
    promotion = await approved(company)
    await company.settle()
    change(company)
    await company.until("2027-01-15")

    assert (await closed(company, promotion))["Binding"] == "AdoptionMismatch"


async def test_nobody_can_approve_a_release_that_does_not_run(company):
    release = await draft(company, "production", "2.0.0", image="registry.example/app:2.0")
    await company.ask("adopt", release, "Manual")

    status = (await company.raw("ChangeRequest", "adopt"))["status"]
    assert "planDigest" not in status
    assert "but registry.example/app:1.4 runs" in json.dumps(status["conditions"])


@pytest.mark.parametrize("is_wiped", [False, True])
async def test_a_change_by_hand_cannot_be_adopted_later(adopted, is_wiped):
    if is_wiped:
        adopted.helm._kept.clear()
        for kind, name in (("Promotion", f"{ADOPTED}-production"), ("Release", ADOPTED)):
            await adopted.delete(kind, name)
    await runs(adopted, "production", image="registry.example/app:2.0")
    release = await draft(adopted, "production", "2.0.0", image="registry.example/app:2.0")

    promotion = await adopted.promote(release, "production")

    assert (await closed(adopted, promotion))["Order"] == "AlreadyManaged"
    assert await phase(adopted, promotion) == "Rejected"


@pytest.mark.parametrize(
    ("spec", "gate", "reason"),
    [
        ({}, "RollbackPlan", "NoRollbackTarget"),
        ({"hotfix": {"defect": "PAY-1"}}, "ChangeControl", "ChangeTypeNotAllowed"),
        ({"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}, "ChangeControl", "ChangeTypeNotAllowed"),
        (
            {"type": "Emergency", "incident": {"id": "INC-1", "severity": "Sev1", "openedAt": "2027-01-11T08:00:00Z"}},
            "ChangeControl",
            "ChangeTypeNotAllowed",
        ),
    ],
)
async def test_its_change_is_a_normal_one_that_uninstalls_nothing(company, spec, gate, reason):
    await company.ask("adopt", ADOPTED, "Uninstall", **spec)

    assert (await closed(company, await company.promote(ADOPTED, "production")))[gate] == reason


async def test_its_chart_is_never_applied(adopted):
    adopted.helm._kept.clear()
    back = await adopted.promote(ADOPTED, "production", name="back", action="Rollback")
    again = await adopted.promote(ADOPTED, "production", name="again")

    assert (await closed(adopted, back))["Binding"] == "StartingPointLost"
    assert (await closed(adopted, again))["Order"] == "AlreadyManaged"
    assert adopted.helm.calls == []


async def test_a_withheld_secret_is_never_deployed(company):
    components = (await company.raw("Release", ADOPTED))["spec"]["components"]
    release = await company.build("payments", "1.5.0", components=components)

    assert (await closed(company, f"{release}-integration"))["Binding"] == "SecretWithheld"


@pytest.mark.parametrize("environment", ["integration", "uat"])
async def test_its_drift_can_be_reverted(company, environment):
    await company.edit("Environment", environment, drift={"mode": "Detect"})
    await company.settle()
    await company.approve_rules()
    await runs(company, environment)
    await company.promote(await draft(company, environment), environment)
    await company.settle()
    _edited(company)
    company.helm.on_rollback = lambda: setattr(company.helm, "mutate", lambda obj: obj)
    await company.advance(minutes=10)
    await compare_targets(company.process.deps)

    await company.run("jo", f"drift revert --env {environment} --yes")
    await company.advance(minutes=10)
    await compare_targets(company.process.deps)

    assert [action.split()[0] for action, _ in company.helm.calls] == ["rollback"]


async def test_it_can_leave_again_and_gets_no_second_starting_point_under_another_name(adopted):
    await adopted.run("jo", "remove payments --env production --keep-running --reason Leaves --assessment None")
    adopted.decide("ChangeRequest", adopted.stack, f"{ADOPTED}-production-remove", *BOARD, "cleo")
    await adopted.until("2027-01-21")
    assert await phase(adopted, f"{ADOPTED}-production-remove") == "Succeeded"
    assert live_values(adopted)["password"] == "hunter2"

    await adopted.edit("Environment", "production", target={"namespaces": {"shop": "payments-production"}})
    await adopted.settle()
    await adopted.approve_rules()
    await adopted.create("Release", "shop", (await adopted.raw("Release", ADOPTED))["spec"] | {"application": "shop"})
    assert (await closed(adopted, await adopted.promote("shop", "production")))["Binding"] == "NoLongerManaged"


def _with_password_in_the_pod(job):
    rendered = rendering(job)
    if "password" in job.values:
        container = rendered.objects[0]["spec"]["template"]["spec"]["containers"][0]
        container["env"] = [{"name": "DB", "value": job.values["password"]}]
    return rendered


def _kinds_with_the_password(company):
    return {each["kind"] for each in company.cluster.all_raw() if "hunter2" in json.dumps(each)}


async def _approve_the_next_release(company):
    release = await company.tested("1.5.0", environments=WITHOUT_PASSWORD)
    await company.until("2027-01-20")
    await company.accept(release, "business")
    return await company.approved("next", release, "HelmRollback")


async def test_the_difference_to_the_next_release_shows_no_withheld_secret(company, monkeypatch):
    monkeypatch.setattr(company.helm, "_render", _with_password_in_the_pod)
    await company.restart()
    await approved(company)
    await company.until("2027-01-15")
    await _approve_the_next_release(company)

    shown = await company.run("jo", "diff next")

    assert "DB" in shown
    assert "hunter2" not in shown
    assert _kinds_with_the_password(company) == set()


async def test_a_failed_rollback_quotes_no_withheld_secret(adopted):
    await _approve_the_next_release(adopted)
    await adopted.until("2027-01-26")
    adopted.helm.fail("payments-app", 'Invalid value: "hunter2"')

    await adopted.run("jo", "rollback payments --env production --yes", exit_code=None)

    assert _kinds_with_the_password(adopted) == set()
    assert "may quote values from Secrets" in json.dumps(list(adopted.cluster.all_raw()))


@pytest.mark.parametrize(
    ("values", "waits"), [({}, True), ({"existingSecret": ""}, True), ({"existingSecret": "database"}, False)]
)
async def test_the_next_release_needs_the_withheld_password_from_somewhere(adopted, values, waits):
    release = await adopted.build("payments", "1.5.0", values={"app": values})
    assert ("component app (password)" in str((await adopted.status("Release", release)).get("obstacles"))) == waits


async def test_a_twin_cannot_adopt_a_change_by_hand(company):
    await runs(company, "uat", password="hunter2")
    first = await company.promote(await draft(company, "uat", password=WITHHELD), "uat")
    assert await phase(company, first) == "Succeeded"
    await company.advance(hours=1)
    await company.delete("Promotion", first)
    company.helm.upgrade_by_hand(company.target("uat"), "payments-app", password="by-hand")

    twin = await company.promote(await draft(company, "uat", "9.0.0", password=WITHHELD), "uat")

    assert (await closed(company, twin)).get("Order") == "AlreadyManaged"


async def test_it_is_no_base_for_a_config_release(adopted):
    component = {"name": "app", "releaseName": "payments-app", "chart": adopted.chart(), "values": VALUES}
    await adopted.release(
        "1.4.0+cfg.1",
        name="cfg",
        application="payments",
        type="Config",
        basedOn={"name": ADOPTED},
        components=[component],
    )

    assert (await closed(adopted, "cfg-integration")).get("Artifacts") == "ContentDiffersFromBase"


async def test_a_failed_revert_quotes_no_withheld_secret(adopted):
    _edited(adopted)
    await adopted.advance(minutes=10)
    await compare_targets(adopted.process.deps)
    adopted.helm.fail("payments-app", 'Invalid value: "hunter2"')

    await adopted.run("jo", "drift revert --env production --yes")
    await adopted.advance(minutes=10)
    await compare_targets(adopted.process.deps)

    assert adopted.helm.calls
    assert _kinds_with_the_password(adopted) == set()


async def test_a_withheld_secret_stays_hidden_after_its_release_was_deleted(company, monkeypatch):
    monkeypatch.setattr(company.helm, "_render", _with_password_in_the_pod)
    await company.restart()
    await approved(company)
    await company.until("2027-01-15")
    await company.delete("Release", ADOPTED)

    await _approve_the_next_release(company)

    assert "DB" in await company.run("jo", "diff next")
    assert _kinds_with_the_password(company) == set()


async def test_a_hotfix_displaces_one_and_nobody_is_told_to_bring_it_back(adopted):
    await runs(adopted, "system-test")
    await adopted.promote(await draft(adopted, "system-test", "1.5.0"), "system-test")
    fix = await adopted.build("payments", "1.4.1", type="Hotfix", basedOn={"name": ADOPTED})
    await adopted.run("jo", f"change new --release {fix} --env production --hotfix PAY-1 {STATEMENTS}")
    await adopted.run("carl", f"approve {fix}-production --role cab")
    await adopted.run("jo", f"promote {fix} --env system-test")
    await adopted.sign_off(f"{fix}-system-test", "quinn", "qa")

    assert await phase(adopted, f"{fix}-system-test") == "Succeeded"
    assert await bring_back(adopted) == {}


async def test_a_change_that_cannot_permit_the_adoption_is_to_be_canceled(company):
    await company.change("adopt", ADOPTED, type="Standard", standardChangeRef={"name": "patch-upgrade"})
    await company.settle()
    (only,) = (await company.status("Release", ADOPTED))["nextSteps"]
    assert (only["what"], "needs an ordinary normal change" in only["why"]) == ("cancel change adopt", True)


async def test_a_secret_may_be_named_in_a_value_that_was_adopted_empty(company):
    await runs(company, "uat", password="hunter2", existingSecret="")
    starting_point = await draft(company, "uat", password=WITHHELD, existingSecret="")
    assert await phase(company, await company.promote(starting_point, "uat")) == "Succeeded"
    for version, name, waits in (("1.5.0", "", True), ("1.6.0", "database", False)):
        release = await company.build("payments", version, values={"app": {"existingSecret": name}})
        obstacles = str((await company.status("Release", release)).get("obstacles"))
        assert ("component app (password)" in obstacles) == waits
