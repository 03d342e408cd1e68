"""What gates read from other releases stays with those that they judge, and no longer."""

import json

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit.retention import finished, in_use
from lockflight.policy.audit.retention.needs import Need
from lockflight.policy.audit.retention.plan import Periods
from lockflight.policy.history.outcomes import Outcomes
from lockflight.ports.errors import RefusedError
from lockflight.workflow.audit.retention import needs as gathering
from lockflight.workflow.runtime.keys import Key
from tests.workflow.audit.test_release_retention import AFTER_INTEGRATION, deploy, deploy_many, names, reasons
from tests.workflow.retention import archive_records, as_folder, prune
from tests.workflow.terminal import run_as
from tests.workflow.world import INTEGRATION, UAT, FakeWorld

ONLY_FINISHED = Periods.in_days(builds=90, releases=90, finished=1)
LONG_AGO = "2026-01-01T00:00:00Z"


@pytest.fixture(autouse=True)
def _few_promotions_are_kept(monkeypatch):
    monkeypatch.setattr(finished, "KEPT_PROMOTIONS", 1)


async def with_production(world: FakeWorld, **change_control) -> None:
    await world.environment("integration", INTEGRATION)
    control = AFTER_INTEGRATION["changeControl"] | change_control
    await world.environment("production", AFTER_INTEGRATION | {"changeControl": control})


async def ship(world: FakeWorld, version: str, strategy: str = "Uninstall") -> None:
    await world.change(version, f"payments-{version}", strategy)
    await world.promote(f"payments-{version}", "production", changeRequestRef={"name": version})
    await world.settle()
    await world.approve(version)
    await world.advance(hours=1)
    assert await world.running("production") == {"app": version}


async def test_a_rollback_that_was_tested_does_not_become_untested(fake: FakeWorld) -> None:
    await with_production(fake)
    await deploy_many(fake, minors=range(2))
    await fake.promote("payments-1.0.0", "integration", name="rehearsal", action="Rollback")
    await fake.advance(hours=1)
    await deploy_many(fake, minors=range(2, 5))
    await fake.change("chg-1", "payments-1.1.0")
    await fake.advance(days=15)
    await prune(fake)

    await fake.change("chg-2", "payments-1.1.0")
    await fake.settle()
    first, second = [(await fake.status("ChangeRequest", each))["risk"] for each in ("chg-1", "chg-2")]
    assert "1.2.0" not in names(fake)
    assert first == second
    assert "untested" not in str(second)


async def test_a_rollback_to_a_release_does_not_stand_for_the_one_that_tested_it(fake: FakeWorld) -> None:
    await with_production(fake)
    await deploy_many(fake, minors=range(2))
    await fake.promote("payments-1.0.0", "integration", name="rehearsal", action="Rollback")
    await fake.advance(hours=1)
    await fake.promote("payments-1.1.0", "integration", name="again")
    await fake.advance(hours=1)
    await deploy(fake, "1.2.0")
    await fake.promote("payments-1.1.0", "integration", name="back", action="Rollback")
    await fake.advance(hours=1)

    latest = finished.latest_promotions(each for each in fake.cluster.everything() if each.kind == "Promotion")
    assert {each.metadata.name for each in latest} == {"rehearsal", "back"}


async def test_a_back_out_stays_as_long_as_its_release(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy(fake, "1.0.0")
    await deploy(fake, "1.1.0", values={"app": {"unschedulable": True}})
    assert await fake.phase("payments-1.1.0-integration") == "RolledBack"
    await deploy_many(fake, minors=range(2, 4))
    await fake.advance(days=2)
    await prune(fake, ONLY_FINISHED)

    assert names(fake, "Promotion") == {"1.1.0-integration", "1.3.0-integration"}
    marked = {name for name in names(fake) if (await fake.status("Release", f"payments-{name}")).get("pruned")}
    assert marked == {"1.0.0", "1.2.0"}


async def test_a_release_that_stays_keeps_its_outcome(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    for major in (1, 2, 3):
        for minor in range(5 if major == 1 else 2):
            await deploy(fake, f"{major}.{minor}.0")
        back = "payments-1.2.0" if major == 1 else f"payments-{major}.0.0"
        await fake.promote(back, "integration", name=f"back-{major}", action="Rollback")
        await fake.advance(hours=1)
    for name in ("payments-1.0.0", "payments-1.3.0"):
        raw = await fake.raw("Release", name)
        await fake.write(raw | {"metadata": raw["metadata"] | {"labels": {"kustomize.toolkit.fluxcd.io/name": "git"}}})
    await fake.advance(days=15)
    await prune(fake)

    outcomes = Outcomes(fake.cluster.everything())
    replaced, undone = (outcomes.of_release("payments", f"payments-1.{minor}.0", "integration") for minor in (0, 3))
    assert names(fake).isdisjoint({"1.1.0", "1.4.0"})
    assert replaced.describe().startswith("Replaced on 2026-12-01")
    assert (undone.state, undone.ended_by.metadata.name) == ("RolledBack", "back-1")


async def test_a_release_that_stays_is_not_said_to_be_replaced_by_the_next_one_that_stays(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy_many(fake, minors=range(4))
    for kind, name in (("Release", "1.0.0"), ("Promotion", "1.0.0-integration"), ("Release", "1.2.0")):
        raw = await fake.raw(kind, f"payments-{name}")
        await fake.write(raw | {"metadata": raw["metadata"] | {"labels": {"kustomize.toolkit.fluxcd.io/name": "git"}}})
    await fake.advance(days=15)
    await prune(fake, Periods.in_days(builds=14, releases=90, finished=1))

    assert ("1.1.0" in names(fake), names(fake, "Promotion")) == (False, {"1.0.0-integration", "1.3.0-integration"})
    outcome = Outcomes(fake.cluster.everything()).of_release("payments", "payments-1.0.0", "integration")
    assert (outcome.state, outcome.successor) == ("Replaced", None)


async def test_drafts_that_were_overtaken_do_not_keep_every_build(fake: FakeWorld) -> None:
    await with_production(fake, draft=True)
    await deploy_many(fake, minors=range(3))
    await ship(fake, "1.1.0")
    await deploy_many(fake, minors=range(3, 5))
    await fake.advance(days=91)
    await prune(fake)
    await fake.restart()

    assert {"1.0.0", "1.0.0-production"}.isdisjoint(names(fake) | names(fake, "ChangeRequest"))
    assert (await reasons(fake))["1.2.0"] == Need.DRAFT


async def test_work_items_are_shown_again_after_a_rollback(fake: FakeWorld) -> None:
    await with_production(fake)
    await deploy(fake, "1.0.0")
    await ship(fake, "1.0.0")
    for minor in range(1, 6):
        await deploy(fake, f"1.{minor}.0", scope=[{"id": "PAY-1", "title": "Limits"}])
    await fake.advance(days=15)
    await ship(fake, "1.2.0", "HelmRollback")

    await fake.advance(days=13)
    staying = await reasons(fake)
    assert (staying.get("1.1.0"), staying.get("1.3.0")) == (Need.UNRELEASED, Need.UNRELEASED)
    await fake.advance(days=2)
    assert "1.1.0" not in await reasons(fake)


@pytest.mark.parametrize("is_change_gone", [False, True])
async def test_work_items_outlast_their_builds_or_are_said_to_be_missing(fake: FakeWorld, is_change_gone: bool) -> None:
    await with_production(fake)
    await deploy(fake, "1.0.0")
    await ship(fake, "1.0.0")
    for minor in range(1, 4):
        await deploy(fake, f"1.{minor}.0", scope=[{"id": f"PAY-{minor}", "title": "Limits"}])
    await ship(fake, "1.3.0", "HelmRollback")
    await fake.advance(days=15)
    await prune(fake)
    assert "1.1.0" not in names(fake)
    await fake.change("back", "payments-1.0.0", "Manual")
    await fake.settle()
    await fake.approve("back")
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "back"}
    )
    await fake.advance(hours=1)
    if is_change_gone:
        await fake.delete("ChangeRequest", "1.3.0")

    await fake.change("next", await deploy(fake, "1.4.0"), "HelmRollback")
    await fake.settle()
    (covers,) = (await fake.status("ChangeRequest", "next"))["covers"]
    report = await run_as(fake, "petra", ["report", "change", "next", "--format", "md"], "payments")
    assert [each["id"] for each in covers["workItems"]] == ["PAY-3", "PAY-2", *(() if is_change_gone else ["PAY-1"])]
    assert ("a rollback took back are only in the archive" in report.stdout) is is_change_gone


async def test_a_release_that_is_brought_back_takes_no_train_until_it_is_promoted(fake: FakeWorld, tmp_path) -> None:
    await fake.create("ReleaseCalendar", "trains", {"timeZone": "UTC", "sprint": {"start": "2026-11-02"}})
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", AFTER_INTEGRATION | {"calendarRef": {"name": "trains"}})
    await deploy_many(fake, minors=range(4))
    assert (await fake.status("Release", "payments-1.0.0"))["trains"]
    await fake.advance(days=15)
    await prune(fake)
    assert "1.0.0" not in names(fake)

    restore = ["release", "restore", "payments-1.0.0", "--archive", str(as_folder(fake, tmp_path))]
    assert (await run_as(fake, "petra", restore, "payments")).exit_code == 0
    await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.advance(hours=1)
    assert await fake.running("integration") == {"app": "1.0.0"}
    assert not (await fake.status("Release", "payments-1.0.0")).get("trains")

    await fake.promote("payments-1.0.0", "integration", name="again")
    await fake.settle()
    assert (await fake.status("Release", "payments-1.0.0"))["trains"]


async def test_failed_evidence_lasts_without_being_repeated_in_each_link(fake: FakeWorld) -> None:
    async def links_after(days: int, version: str) -> list[str]:
        await fake.advance(days=days)
        await deploy(fake, version)
        await archive_records(fake)
        return [json.dumps(each.spec.facts) for each in fake.records(AuditAction.ARCHIVED)]

    await fake.environment("integration", INTEGRATION)
    await fake.attest(await deploy(fake, "1.0.0"), "unit-tests", "Failed")
    await fake.settle()
    (failed,) = fake.records(AuditAction.EVIDENCE_FAILED)
    await fake.advance(days=1)
    await deploy(fake, "1.1.0")
    await fake.delete("Release", "payments-1.0.0")
    await links_after(50, "1.2.0")
    for days, version in ((41, "1.3.0"), (50, "1.4.0"), (41, "1.5.0")):
        links = await links_after(days, version)
        assert sum(f'": "{failed.spec.subject.name}"' in each for each in links) == 1

    assert len(links) > 1
    await fake.restart()
    await fake.release("1.0.0")
    await fake.settle()
    assert [each["type"] for each in (await fake.status("Release", "payments-1.0.0"))["earlierFailures"]] == [
        "unit-tests"
    ]


async def test_what_speaks_against_a_release_stays(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy_many(fake, minors=range(4))
    await fake.change("incident", "payments-1.0.0", cancel={"reason": "over"})
    for version in ("1.4.0", "1.5.0"):
        await deploy(fake, version, values={"app": {"greeting": "the same"}})
    await deploy(fake, "1.6.0")
    await deploy(fake, "1.7.0", values={"app": {"greeting": "the same"}})
    raw = await fake.raw("Release", "payments-1.1.0")
    await fake.write(raw | {"metadata": raw["metadata"] | {"labels": {"kustomize.toolkit.fluxcd.io/name": "git"}}})
    await fake.advance(days=91)
    before = await reasons(fake)

    debt = {"gate": "Soak", "since": LONG_AGO, "dueBy": LONG_AGO, "settledBy": "it was replaced", "lapsed": True}
    await fake.write_status("ChangeRequest", "incident", {"debts": [debt]})
    route = {"kind": "Train", "message": "late", "replaces": {"release": "payments-1.1.0", "train": "2027.01"}}
    await fake.write_status("Release", "payments-1.2.0", {"route": route})
    (deployment_record,) = (await fake.status("Release", "payments-1.5.0"))["environments"]
    await fake.write_status(
        "Release", "payments-1.5.0", {"environments": [deployment_record | {"unhealthy": "errors"}]}
    )

    added = {name: reason for name, reason in (await reasons(fake)).items() if name not in before}
    assert (added.keys(), added["1.0.0"]) == ({"1.0.0", "1.2.0", "1.5.0"}, Need.LAPSED_TESTS)


async def test_a_deployment_does_not_go_through_the_releases_of_other_applications(fake: FakeWorld, monkeypatch):
    await fake.environment("uat", UAT)
    await fake.release("1.0.0", name="cards-1.0.0", application="cards")
    await fake.settle()
    asked, needs = set(), gathering.needs
    monkeypatch.setattr(gathering, "needs", lambda objects: asked.update(objects.releases) or needs(objects))

    await deploy_many(fake, "uat", range(2))

    assert asked == {"payments-1.0.0", "payments-1.1.0"}
    assert (await fake.status("Release", "payments-1.0.0"))["neededBecause"] == Need.WAY_BACK


async def test_a_deployment_does_not_go_through_the_targets_and_changes_of_other_applications(fake, monkeypatch):
    _, promotion = await fake.ready_for_approval(2)
    await fake.approve("chg-0")
    await fake.advance(minutes=1)
    changes, needs = set(), gathering.needs
    targets, targets_and_copies = set(), in_use.targets_and_copies

    def noting_changes(objects):
        changes.add(tuple(each.metadata.name for each in objects.changes))
        return needs(objects)

    def noting_targets(environment, *arguments):
        targets.update(each.application for each in environment.installed)
        return targets_and_copies(environment, *arguments)

    monkeypatch.setattr(gathering, "needs", noting_changes)
    monkeypatch.setattr(in_use, "targets_and_copies", noting_targets)
    await fake.approve("chg-1")
    await fake.advance(minutes=1)
    await fake.advance(minutes=1)

    assert changes - {("chg-0",)} == {("chg-1",)}
    assert targets == {"app-1"}
    assert not (await fake.status("Promotion", promotion)).get("inUse")


async def test_a_release_that_cannot_be_marked_holds_up_no_other(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await deploy_many(fake, "uat", range(2))
    await fake.write_status("Release", "payments-1.0.0", {"neededBecause": "something else"})
    await fake.watch()

    async def refuse() -> None:
        raise RefusedError("a webhook says no")

    fake.faults.meanwhile["patch Release payments-1.0.0"] = refuse
    fake.process.take()
    await fake.process.process_key(Key("Release", "payments", "payments-1.1.0"))
    assert not fake.faults.meanwhile
    assert Key("Release", "payments", "payments-1.1.0") not in fake.process.take(), "it would be tried again"
