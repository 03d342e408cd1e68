"""The commands on the pages, run by whoever sees the page, with a kubeconfig whose current namespace is another one."""

import html
import re
from datetime import datetime

import pytest

from lockflight.cli.client import Identity
from lockflight.operations.common.errors import ForbiddenError
from tests.fakes.kube_api import KubeApi
from tests.printed import commands_in, problem_of
from tests.unit.cli.fakes import Clock, FakeApi, run
from tests.unit.web.bank import NOW, bank
from tests.unit.web.conftest import BASE, Open
from tests.unit.web.test_pages import AUDIT, PAGES

NAMES = ("payments", "uat", "production")


class Elsewhere(FakeApi):
    namespace = "elsewhere"

    def may(self, user, groups, verb, resource, namespace, name) -> bool:
        return name in ("cab", "business")

    def put(self, manifest) -> None:
        is_record = manifest["kind"] == "AuditRecord"
        super().put({key: value for key, value in manifest.items() if not (is_record and key == "status")})

    def whoami(self) -> Identity:
        return Identity("vera@bank.example", ("cab", "auditors"))

    def append(self, kind, namespace, name, field, entry):
        self.objects[kind.name, namespace, name]["status"].setdefault(field, [])
        return super().append(kind, namespace, name, field, entry)


class AtTheBank(Clock):
    def now(self) -> datetime:
        return NOW


@pytest.mark.parametrize("page", [*PAGES, *AUDIT, "/trains", "/delivery"])
async def test_the_commands_of_a_page_work(api: KubeApi, opened: Open, page: str, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    answer = await (await opened("vera")).get(BASE + page)
    code = [html.unescape(each) for each in re.findall(r"<code>(.*?)</code>", await answer.text(), re.DOTALL)]
    commands = [words for each in code for words in commands_in(each, NAMES)]
    assert commands or page == "/trains", "the first stack has no trains"
    for words in commands:
        assert problem_of(words) is None, words
        if words[0] == "kubectl":
            continue
        server, role = Elsewhere(*api.objects.values()), "business" if "sign-off" in words else "cab"
        filled = [role if word == "ROLE" else word for word in words[1:]]
        result = run(server, *filled, clock=AtTheBank(), stdin="y\n" * 9, terminal=True)
        assert result.stdout.strip() or [*tmp_path.iterdir()], (words, result.output)
        # The bank has deployments that are not in its audit trail, as the page says, too.
        assert result.exit_code == (1 if "population" in words else 0), (words, result.output)
        assert bool(server.writes) == ("--role" in words), words


async def test_the_calendar_of_all_stacks_names_those_that_have_entries(api: KubeApi, opened: Open) -> None:
    page = await (await (await opened("vera")).get(f"{BASE}/calendar")).text()
    assert "lockflight -n payments calendar 2026-12" in page


def test_approving_the_agenda_in_the_wrong_namespace_names_the_right_one() -> None:
    server = Elsewhere(*bank())
    refused = run(server, "cab", "approve", "--role", "cab", "--yes", clock=AtTheBank())
    assert (refused.exit_code, server.writes) == (1, [])
    for words in commands_in(refused.stderr):
        assert run(server, *words[1:], "--yes", clock=AtTheBank()).exit_code == 0
    assert ("append", "chg-1051") in server.writes


def test_whoever_cannot_see_other_stacks_is_told_to_name_one() -> None:
    class Limited(Elsewhere):
        def list(self, kind, namespace, selector=None):
            if namespace is None:
                msg = "forbidden at the cluster scope"
                raise ForbiddenError(msg)
            return super().list(kind, namespace, selector)

    refused = run(Limited(*bank()), "cab", "approve", "--role", "cab", clock=AtTheBank())
    assert (refused.exit_code, "lockflight -n STACK cab approve" in refused.stderr) == (1, True)


def test_a_hint_keeps_the_cluster_and_the_namespace_of_its_command() -> None:
    result = run(FakeApi(*bank()), "--context", "bank prod", "cab", "agenda", clock=AtTheBank())
    assert "lockflight -n payments --context 'bank prod' cab approve --meeting 2026-12-01 --role ROLE" in result.stderr
