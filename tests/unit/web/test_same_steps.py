"""The board's "Waits for you", the agenda, and the notifications name the steps that the statuses have."""

import html
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp.test_utils import TestClient, TestServer

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.kinds import BY_NAME
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.web.entrance import ProxyEntrance
from lockflight.web.local import Access, connect
from lockflight.web.objects import WATCHED, Objects
from lockflight.web.server import application
from lockflight.web.visit import Site
from lockflight.workflow.notifications.requests import decisions, reviews
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.web.conftest import kubeconfig_for
from tests.workflow.company import Company, beginning, live
from tests.workflow.fixes import NEW, candidate_is_live
from tests.workflow.world import ROOT

CHANGE = "payments-1.1.0-production"
RIGHTS = {
    "cab": {"approve approvalroles/cab", "review approvalroles/cab"},
    "ecab": {"approve approvalroles/ecab"},
    "qa": {"sign-off approvalroles/qa"},
    "business": {"sign-off approvalroles/business"},
    "regression": {"attest evidencetypes/regression"},
    "requester": {
        "create promotions",
        "create changerequests",
        "patch changerequests",
        "submit approvalroles/requester",
    },
}
"""By role. A person of that name has nothing else, and has not decided yet."""
Read = Callable[[str, str], Awaitable[str]]


@asynccontextmanager
async def pages_of(bank: Company, folder: Path) -> AsyncIterator[Read]:
    """Reads a page as a person."""
    people = {name: FakeUser(name, rights=READ | rights) for name, rights in RIGHTS.items()}
    people["carl"] = FakeUser("carl", rights=READ | RIGHTS["cab"])
    people["maya"] = FakeUser("maya", rights=READ | RIGHTS["requester"] | {"review approvalroles/release-manager"})
    manifests = [each for each in bank.cluster.all_raw() if each["kind"] != "AuditRecord"]
    api, objects = KubeApi(*manifests, people=people), Objects()
    for (kind, _, _), manifest in api.objects.items():
        if BY_NAME[kind].model in WATCHED:
            objects.put(BY_NAME[kind], manifest)
    async with api.serving():
        (folder / "kubeconfig").write_text(kubeconfig_for(api.url, "cab"))
        client = await connect(Access(kubeconfig=str(folder / "kubeconfig")), bank.clock.now)
        site = application(
            Site(objects=objects, now=bank.clock.now, root=ROOT), ProxyEntrance(client, bank.clock.now), hosts=()
        )
        async with TestClient(TestServer(site)) as browser:

            async def read(person: str, path: str) -> str:
                answer = await browser.get(path, headers={"Authorization": f"Bearer {person}"})
                assert answer.status == 200
                return await answer.text()

            try:
                yield read
            finally:
                await client.close()


def words(page: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]+>", "", page)).split())


def tasks_on(board: str) -> list[tuple[str, bool]]:
    """The name of the object of each task, and whether it is marked as not ready."""
    listed = board.partition("Waits for you")[2].partition("</section>")[0]
    return [(name, bool(mark)) for name, mark in re.findall(r'[/=]([-\w.]+)" title="[^"]*">(Not ready)?', listed)]


async def a_result(bank: Company) -> None:
    bank.unreported.add("regression")
    await bank.build("payments", "1.1.0")


async def in_system_test(bank: Company) -> None:
    await bank.run("jo", f"{NEW} {await bank.build('payments', '1.1.0')}")


@beginning
async def in_uat(bank: Company) -> None:
    await bank.run("jo", f"{NEW} {await bank.tested('1.1.0')}")
    await bank.until("2027-02-16")


@beginning
async def signed_off(bank: Company) -> None:
    await in_uat(bank)
    await bank.accept("payments-1.1.0", "business")
    await bank.settle()


async def deferred(bank: Company) -> None:
    await signed_off(bank)
    await bank.run("carl", f"cab defer {CHANGE} --role cab --reason 'And the load test?' --yes")


async def with_a_condition(bank: Company) -> None:
    await signed_off(bank)
    await bank.run("carl", f"approve {CHANGE} --role cab --condition backup")
    await bank.run("cora", f"approve {CHANGE} --role cab")


async def an_emergency(bank: Company) -> None:
    fix = await bank.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await bank.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --security-impact none --name inc")


async def an_overdue_review(bank: Company) -> None:
    await an_emergency(bank)
    await bank.run("erin", "approve inc --role ecab")
    await bank.until("2027-02-12")


@pytest.mark.parametrize(
    ("reach", "expected"),
    [
        (a_result, {"regression Report"}),
        (in_system_test, {"qa SignOff", "cab Approve later"}),
        (in_uat, {"business SignOff", "cab Approve later"}),
        (signed_off, {"cab Approve"}),
        (deferred, {"requester Submit", "cab Approve"}),
        (with_a_condition, {"cab Confirm"}),
        (an_emergency, {"ecab Approve"}),
        (an_overdue_review, {"cab Ratify", "cab Review"}),
    ],
)
async def test_all_channels_name_the_steps_of_the_statuses(
    tmp_path: Path, reach: Callable[[Company], Awaitable[None]], expected: set[str]
) -> None:
    bank = await live(tmp_path)
    await reach(bank)
    subjects = [each for each in bank.cluster.everything() if isinstance(each, ChangeRequest | Promotion | Release)]
    steps: list[NextStep] = [
        step
        for each in subjects
        for step in each.status.next_steps or ()
        if step.who and step.is_on(each.kind, each.metadata) and (step.at is None or step.at <= bank.clock.now())
    ]
    steps = [step for step in steps if not step.later or step.action == "Approve"]
    assert expected <= {f"{step.who} {step.action}{' later' if step.later else ''}" for step in steps}

    deps = bank.process.deps
    sent = [(i.role, i.name, i.command, i.is_later) for i in (*decisions(deps, "payments"), *reviews(deps, "payments"))]
    asked = [step for step in steps if step.action.is_decision and step.object.kind != "Release"]
    assert sorted(sent) == sorted((step.who, step.object.name, step.command, bool(step.later)) for step in asked)

    async with pages_of(bank, tmp_path) as read:
        for role in RIGHTS:
            names = (role, "delivery team") if role == "requester" else (role,)
            listed = tasks_on(await read(role, "/"))
            assert sorted(listed) == sorted((s.object.name, bool(s.later)) for s in steps if s.who in names), role
            assert listed == sorted(listed, key=lambda task: task[1]), "what is not ready comes last"
        not_ready = words((await read("cab", "/cab?state=not-ready")).partition("<tbody>")[2])
        for change in (each for each in subjects if isinstance(each, ChangeRequest) and each.status.next_steps):
            is_later = any(step.later for step in asked if step.object.name == change.metadata.name)
            assert (f"{change.metadata.name} ·" in not_ready) == is_later
            assert not is_later or change.status.next_steps[0].what in not_ready


async def test_pages_lead_with_the_step_of_whoever_looks(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    await deferred(bank)
    async with pages_of(bank, tmp_path) as read:
        for path in (f"/changes/payments/{CHANGE}", f"/promotions/payments/{CHANGE}", "/pipelines/payments/payments"):
            for person, first in (
                ("cab", f"Your step: approve change {CHANGE}, by Thu 18 Feb"),
                ("requester", f"Your step: answer the deferral of change {CHANGE}"),
                ("qa", "Waits for the requester to answer the deferral"),
            ):
                assert words((await read(person, path)).partition('aria-label="Next steps">')[2]).startswith(first)


async def test_a_tester_is_told_the_deadline_and_others_are_not_invited(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    await in_uat(bank)
    async with pages_of(bank, tmp_path) as read:
        path = "/sign-off/payments/payments-1.1.0-uat"
        assert "Your step: try it, and give your answer, by Thu 18 Feb" in words(await read("business", path))
        assert "payments 1.1.0 waits for business" in words(await read("qa", path))


async def test_commands_that_wait_or_list_the_agenda_name_the_first_step(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    await in_uat(bank)
    first = "for business to sign off payments-1.1.0 in uat, by Thu 2027-02-18"
    for line in (
        f"wait {CHANGE} --timeout 1s",
        f"wait {CHANGE} --for SignOff --timeout 1s",
        "promote payments-1.1.0 --env production --wait --timeout 1s",
        "cab agenda",
    ):
        assert first in " ".join((await bank.run("jo", line, exit_code=None)).split()), line


async def test_a_release_manager_is_not_asked_for_a_version_that_they_cannot_create(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    await candidate_is_live(bank)
    await bank.run("jo", "rollback payments --env production --reason Slow --yes")
    async with pages_of(bank, tmp_path) as read:
        for person, is_asked in (("requester", True), ("maya", False)):
            tasks = (await read(person, "/")).partition("Waits for you")[2].partition("</section>")[0]
            assert ("a fixed version of payments" in words(tasks)) == is_asked, person


async def test_the_agenda_names_all_that_an_emergency_has_not_passed_as_skipped(tmp_path: Path) -> None:
    bank = await live(tmp_path)
    await an_emergency(bank)
    await bank.run("erin", "approve inc --role ecab")
    async with pages_of(bank, tmp_path) as read:
        agenda = words(await read("cab", "/cab"))
    assert "has not passed system-test, uat" in agenda
    assert "but it skipped uat and the sign-offs in system-test" in agenda
