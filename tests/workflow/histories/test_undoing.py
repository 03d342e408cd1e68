"""Production is fixed while a candidate waits for its train. No fix is undone unseen."""

import json

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.workflow.notifications import requests
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW

CANDIDATE = "payments-1.1.0"
CHANGE = PROMOTION = f"{CANDIDATE}-production"
PATCHED = {"image": "registry.example/app@sha256:" + "b" * 64}
SWITCHED_OFF = {"app": {"greeting": "1.0.0", "instantPayments": False}}


async def runs(company: Company) -> str:
    return (await company.running("production"))["app"]


async def approve_for_production(company: Company, release: str, options: str = "") -> None:
    await company.run("jo", f"{NEW} {release} {options}")
    for person in ("carl", "cora"):
        await company.run(person, f"approve {release}-production --role cab")
    await company.run("jo", f"promote {release} --env production")


async def pass_tests(company: Company, release: str) -> None:
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.run("jo", f"promote {release} --env uat")
    await company.run("bea", f"sign-off {release}-uat --role business")


@beginning
async def approved_candidate(company: Company) -> None:
    await company.tested("1.1.0")
    await company.until("2027-02-16")
    await company.accept(CANDIDATE, "business")
    await approve_for_production(company, CANDIDATE)
    await company.until("2027-02-17", 11)


async def emergency(company: Company, release: str, name: str = "inc") -> str:
    options = f"--env production --incident INC-1 --security-impact none --name {name}"
    printed = await company.run("jo", f"emergency deploy {release} {options}")
    await company.run("erin", f"approve {name} --role ecab")
    return printed


async def standard_patch(company: Company, version: str, greeting: str, **spec: object) -> None:
    patch = await company.build("payments", version, values={"app": {"greeting": greeting, **PATCHED}}, **spec)
    await company.run("jo", f"change new --release {patch} --env production --standard patch-upgrade")
    for environment in ("integration", "system-test"):
        await company.run("jo", f"promote {patch} --env {environment}")
    await pass_tests(company, patch)
    await company.run("jo", f"promote {patch} --env production")
    await company.until("2027-02-18", 12)
    assert await runs(company) == version


@beginning
async def patched(company: Company) -> None:
    await approved_candidate(company)
    await standard_patch(company, "1.0.1", "1.0.0")


@beginning
async def switched_off(company: Company) -> None:
    await approved_candidate(company)
    spec = {"type": "Config", "basedOn": {"name": "payments-1.0.0"}, "values": SWITCHED_OFF}
    await emergency(company, await company.release("1.0.0+cfg.1", name="switch-off", **spec))
    assert await runs(company) == "1.0.0_cfg.1"


async def obstacles(company: Company, release: str) -> list[str]:
    return [each["message"] for each in (await company.status("Release", release)).get("obstacles", ())]


async def test_everybody_learns_at_once_that_the_train_would_undo_a_patch_and_it_stays(tmp_path):
    company = await live(tmp_path)
    await patched(company)
    loss = f"{CANDIDATE} would undo standard patch payments-1.0.1 in production, because it was built before it"
    command = f"lockflight -n payments approve {CHANGE} --accept-loss payments-1.0.1"

    assert command in await company.run("rita", "train -o json")
    assert loss in await company.run("carl", "cab agenda")
    assert command in await company.run("jo", f"why {PROMOTION}", exit_code=None)
    assert [loss in each and command in each for each in await obstacles(company, CANDIDATE)] == [True]

    await company.until("2027-02-23")
    assert await runs(company) == "1.0.1"
    assert await company.gate(PROMOTION, "Version") == "FixNotIncluded"
    conditions = (await company.status("ChangeRequest", CHANGE))["conditions"]
    assert [each["reason"] for each in conditions if each["type"] == "Authorized"] == ["FixNotIncluded"]


async def test_the_channels_the_requester_and_the_board_are_told(tmp_path):
    company = await live(tmp_path)
    await switched_off(company)
    deps = company.process.deps
    notices = [each for each in requests.notices(deps, "payments") if each.type == "release.undoesFix"]
    assert [(each.name, each.news, set(each.only_for)) for each in notices] == [
        (CANDIDATE, "Failed", set()),
        (CANDIDATE, None, {"jo"}),
    ]
    (asked,) = (each for each in requests.decisions(deps, "payments") if each.name == CHANGE)
    assert asked.role == "cab"

    await company.run("carl", asked.command)
    assert not [each for each in requests.notices(deps, "payments") if each.type == "release.undoesFix"]
    assert not [each for each in requests.decisions(deps, "payments") if each.name == CHANGE]


async def test_one_approver_accepts_the_loss_by_name_and_that_stays_on_record(tmp_path):
    company = await live(tmp_path)
    await switched_off(company)
    assert "does not keep instantPayments" in (await obstacles(company, CANDIDATE))[0]
    assert "does not accept the loss" in await company.run("chris", f"approve {CHANGE} --role cab")
    assert "does not undo other" in await company.run("carl", f"approve {CHANGE} --accept-loss other", exit_code=1)
    assert await company.gate(PROMOTION, "Version") == "FixNotIncluded"

    await company.run("carl", f"approve {CHANGE} --accept-loss switch-off --comment 'The defect is gone in 1.1.0.'")
    assert await obstacles(company, CANDIDATE) == []
    await company.until("2027-02-23")

    assert await runs(company) == "1.1.0"
    (undone,) = (await company.status("ChangeRequest", CHANGE))["undoes"]
    assert (undone["fix"], undone["acceptedBy"]) == ("switch-off", "carl")
    assert company.records(AuditAction.APPLIED)[-1].spec.facts["authorization"]["undoes"] == [undone]
    decision = company.records(AuditAction.APPROVED)[-1].spec
    assert (decision.by, decision.facts["acceptsLossOf"]) == ("carl", ["switch-off"])
    assert await obstacles(company, await company.build("payments", "1.2.0")) == []


@pytest.mark.parametrize(
    ("person", "entry"),
    [
        ("jo", {}),
        ("erin", {"role": "ecab"}),
        ("chris", {"planDigest": "sha256:" + "0" * 64}),
        ("chris", {"acceptsLossOf": ["payments-1.0.0"]}),
        ("chris", {"decision": "Withdrawn"}),
    ],
    ids=["the requester", "another role", "another plan", "another fix", "no approval"],
)
async def test_an_acceptance_counts_only_as_a_valid_approval_of_the_board(tmp_path, person, entry):
    company = await live(tmp_path)
    await switched_off(company)
    company.decide("ChangeRequest", "payments", CHANGE, person, **{"acceptsLossOf": ["switch-off"], **entry})
    await company.settle()
    assert await company.gate(PROMOTION, "Version") == "FixNotIncluded"


async def test_an_acceptance_can_be_withdrawn_and_does_not_cover_the_next_fix(tmp_path):
    company = await live(tmp_path)
    await switched_off(company)
    await company.run("chris", f"approve {CHANGE} --accept-loss switch-off")
    assert await company.gate(PROMOTION, "Version") == "FixUndone"
    await company.run("chris", f"withdraw {CHANGE}")
    assert await company.gate(PROMOTION, "Version") == "FixNotIncluded"

    await company.run("carl", f"approve {CHANGE} --accept-loss switch-off")
    values = {"app": {**SWITCHED_OFF["app"], "timeout": 60}}
    spec = {"type": "Config", "basedOn": {"name": "payments-1.0.0"}, "values": values}
    await emergency(company, await company.release("1.0.0+cfg.2", name="slow-down", **spec), "inc-2")
    undone = (await company.status("ChangeRequest", CHANGE))["undoes"]
    assert {each["fix"]: each.get("acceptedBy") for each in undone} == {"switch-off": "carl", "slow-down": None}


async def test_a_later_build_waits_only_if_it_reverts_the_values(tmp_path):
    company = await live(tmp_path)
    await switched_off(company)
    await company.until("2027-02-18")
    keeps = await company.build("payments", "1.1.1", values={"app": {"instantPayments": False}})
    reverts = await company.build("payments", "1.1.2", includes=["switch-off"])
    assert await obstacles(company, keeps) == []
    assert "does not keep instantPayments" in (await obstacles(company, reverts))[0]


async def test_a_fix_that_was_rolled_back_is_not_lost_and_one_more_approval_suffices(tmp_path):
    company = await live(tmp_path)
    await switched_off(company)
    printed = await company.run("jo", "rollback payments --env production --yes")
    assert "going back to payments-1.0.0 undoes emergency fix switch-off in production" in printed
    assert await runs(company) == "1.0.0"
    assert await company.gate(PROMOTION, "Version") == "RollbackUnseen"
    await company.advance(minutes=1)
    await company.run("chris", f"approve {CHANGE} --role cab")
    assert await company.gate(PROMOTION, "Version") == "Passed"
    assert await obstacles(company, CANDIDATE) == []


async def test_an_emergency_names_what_it_undoes_and_does_not_wait(tmp_path):
    company = await live(tmp_path)
    await patched(company)
    await company.run("jo", f"abort {PROMOTION}")
    await company.run("jo", f"change cancel {CHANGE} --reason 'It cannot wait.'")
    assert "would undo standard patch payments-1.0.1" in await emergency(company, CANDIDATE)
    assert await runs(company) == "1.1.0"
    assert [each["fix"] for each in (await company.status("ChangeRequest", "inc"))["undoes"]] == ["payments-1.0.1"]


async def test_a_release_does_not_claim_to_bring_a_patch_that_was_built_after_it(tmp_path):
    company = await live(tmp_path)
    await patched(company)
    await company.run(
        "jo", "rollback payments --env production --reason Slow --assessment Tested --security-impact none"
    )
    assert await runs(company) == "1.0.0"
    covers = (await company.status("ChangeRequest", f"{CANDIDATE}-production"))["covers"]
    assert [(each["since"], each["versions"]) for each in covers] == [(["1.0.0"], ["1.1.0"])]
    await company.run("jo", "bring-back payments")
    await company.advance(minutes=10)
    assert (await company.status("Promotion", f"{CANDIDATE}-uat-2"))["covers"]["versions"] == ["1.1.0"]

    # A change that is raised once the patch is deleted says the same, and a later build still contains the patch.
    later = await company.build("payments", "1.2.0")
    await company.delete("Release", "payments-1.0.1")
    await company.run("jo", f"change cancel {CHANGE} --reason 'It is raised again.'")
    await company.run("jo", "why payments-1.0.1", exit_code=3)
    for release, versions in ((CANDIDATE, ["1.1.0"]), (later, ["1.2.0", "1.1.0", "1.0.1"])):
        await company.run("jo", f"{NEW} {release} --name again-{release}")
        assert (await company.status("ChangeRequest", f"again-{release}"))["covers"][0]["versions"] == versions


async def as_an_earlier_operator_left_it(company: Company) -> None:
    raw = await company.raw("Environment", "production")
    del raw["status"]["fixes"]
    company.cluster.put(raw)


async def test_an_upgrade_lists_what_will_wait_and_finds_the_fixes_from_before(tmp_path):
    company = await live(tmp_path)
    await patched(company)
    await as_an_earlier_operator_left_it(company)

    findings = json.loads(company.read("upgrade", "check", "-n", "payments", "-o", "json").stdout)["findings"]
    (finding,) = (each for each in findings if each["reason"] == "FixNotIncluded")
    assert finding["subject"] == f"Release {CANDIDATE}"
    assert f"approve {CHANGE} --accept-loss payments-1.0.1 --generation 1 --plan sha256:" in finding["fix"]

    await company.restart()
    await company.until("2027-02-23")
    assert await runs(company) == "1.0.1"


@beginning
async def overtaken_by_a_hotfix(company: Company) -> None:
    await approved_candidate(company)
    await emergency(
        company, await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    )
    assert await runs(company) == "1.0.1"


@beginning
async def hotfix_under_a_patch(company: Company) -> None:
    await overtaken_by_a_hotfix(company)
    hotfix = "payments-1.0.1"
    await company.run("jo", f"promote {hotfix} --env system-test")
    await standard_patch(company, "1.0.2", "1.0.1", includes=[hotfix])


@pytest.mark.parametrize("has_record", [True, False], ids=["from the status", "from the audit trail"])
async def test_a_hotfix_is_remembered_after_a_patch_whatever_is_deleted(tmp_path, has_record):
    company = await live(tmp_path)
    await hotfix_under_a_patch(company)
    for each in await company.objects():
        is_about_hotfix = each.metadata.name.startswith(("payments-1.0.1", "inc"))
        if is_about_hotfix and each.metadata.namespace == "payments":
            await company.delete(each.kind, each.metadata.name)
    if not has_record:
        await as_an_earlier_operator_left_it(company)
    await company.restart()
    await company.settle()

    assert await company.gate(PROMOTION, "Version") == "HotfixNotIncluded"
    await company.run("jo", f"abort {PROMOTION}")
    refusal = await company.run("jo", f"promote {CANDIDATE} --env production", exit_code=1)
    assert f"runs hotfix payments-1.0.1, which {CANDIDATE} does not include" in refusal
    await company.promote(CANDIDATE, "production", name="from-git")
    await company.until("2027-02-23")
    assert await company.gate("from-git", "Version") == "HotfixNotIncluded"
    assert await company.phase("from-git") == "Rejected"
    assert await runs(company) == "1.0.2"


async def test_a_candidate_leaves_with_its_train_after_the_hotfix_was_rolled_back(tmp_path):
    company = await live(tmp_path)
    await overtaken_by_a_hotfix(company)
    assert await company.gate(PROMOTION, "Version") == "HotfixNotIncluded"
    assert "At risk" in company.read("train").output

    await company.run("jo", "rollback payments --env production --reason Worse")
    for question in ("train", f"why {CANDIDATE}"):
        assert "runs hotfix" not in await company.run("jo", question, exit_code=None)
    await company.run("carl", f"approve {PROMOTION} --accept-loss rollback-of-payments-1.0.1")
    await company.until("2027-02-23")
    assert await runs(company) == "1.1.0"
