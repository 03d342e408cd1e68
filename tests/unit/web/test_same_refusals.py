"""The command and the page refuse the same decisions, in the same words, and before anything is written."""

import html
import re
from dataclasses import dataclass, field
from typing import Any

import pytest

from lockflight.api.kinds import KINDS
from lockflight.api.models import RULE_MODELS
from lockflight.cli.client import Identity
from lockflight.operations.approvals.subjects import APPROVALS
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.cli.fakes import FakeApi, data, run
from tests.unit.web.bank import at, digest
from tests.unit.web.conftest import BASE, FORM, Open
from tests.unit.web.meeting import add_meeting
from tests.unit.web.rules import RULES, add_rules, path_of, rule

ROLES = {"approve approvalroles/cab", "review approvalroles/cab", "sign-off approvalroles/business"}


class Terminal(FakeApi):
    """The same objects and rights for a command."""

    def __init__(self, api: KubeApi, who: str) -> None:
        super().__init__(*api.objects.values())
        self.user = api.people[f"{who}-token"]

    def whoami(self) -> Identity:
        return Identity(self.user.name, self.user.groups)

    def can_i(self, verb: str, resource: str, namespace: str, name: str) -> bool:
        return self.user.may(verb, resource, name, namespace)


@dataclass(frozen=True)
class Target:
    key: tuple[str, str, str]
    path: str
    form: dict[str, str]


def _form(role: str, plan: str, generation: int) -> dict[str, str]:
    return {"role": role, "digest": digest(plan), "generation": str(generation), "decision": "Approved"}


CHANGE = Target(("ChangeRequest", "payments", "chg-1042"), "/changes/payments/chg-1042",
                _form("cab", "plans chg-1042", 2))  # fmt: skip
EMERGENCY = Target(("ChangeRequest", "ledger", "inc-77"), "/changes/ledger/inc-77", _form("cab", "plans inc-77", 2))
REVIEW = Target(("ChangeRequest", "payments", "chg-1031"), "/changes/payments/chg-1031/review",
                {"role": "cab", "generation": "2", "outcome": "Successful", "summary": "fine"})  # fmt: skip
UAT = Target(("Promotion", "payments", "payments-2.4.1-uat"), "/sign-off/payments/payments-2.4.1-uat",
             _form("business", "plan payments-2.4.1-uat", 1))  # fmt: skip
BASELINE = Target(("Environment", *RULES["Environment"][:2]), path_of("Environment"), _form("cab", "production 2", 2))


@dataclass(frozen=True)
class Case:
    words: str
    who: str
    target: Target
    command: str
    form: dict[str, str] = field(default_factory=dict)
    status: dict[str, Any] = field(default_factory=dict)


def entry(by: str, decision: str, plan: str, **more: Any) -> dict[str, Any]:
    return {"role": "cab", "decision": decision, "by": by, "generation": 2, "planDigest": digest(plan), **more}


def use(**more: Any) -> dict[str, Any]:
    return {"environment": "production", "promotionUID": "uid-1", "planDigest": digest("x"), "at": at(-1),
            "finished": True, **more}  # fmt: skip


APPROVE, REVIEWED = "approve chg-1042 --role cab", "change review chg-1031 --role cab --outcome Successful --summary"
SIGN_OFF, APPROVE_RULE = "sign-off payments-2.4.1-uat --role business", "rule approve lfenv/production --role cab"
DEFERRAL = entry("alice", "Withdrawn", "plans chg-1042", deferred=True, comment="later")
BACKED_OUT = {"usedBy": [use(), use(promotionUID="uid-2", rollback=True)]}
CASES = [
    Case("you are the creator of the change, so you cannot approve", "jo", CHANGE, APPROVE),
    Case("you do not have the role cab in payments", "carol", CHANGE, APPROVE),
    Case("wildcards grant no role", "admin", CHANGE, APPROVE),
    Case("is Rejected: it has ended", "alice", CHANGE, APPROVE, status={"phase": "Rejected"}),
    Case("has no plan to approve", "alice", CHANGE, APPROVE, status={"observedGeneration": 1}),
    Case("A rejection needs a reason", "alice", CHANGE, "reject chg-1042 --role cab", {"decision": "Rejected"}),
    Case("Say what has to happen first", "alice", CHANGE, "cab defer chg-1042 --reason=", {"decision": "Deferred"}),
    Case("longer than 1024", "alice", CHANGE, f"{APPROVE} --comment {'x' * 1025}", {"comment": "x" * 1025}),
    Case("your deferral still stands", "alice", CHANGE, "cab defer chg-1042 --reason again",
         {"decision": "Deferred", "comment": "again"}, {"approvals": [DEFERRAL]}),
    Case("no such condition to confirm", "alice", CHANGE, "confirm chg-1042 --only 0", {"confirms": "0"}),
    Case("so you cannot ratify", "alice", EMERGENCY, "approve inc-77",
         status={"approvals": [entry("alice", "Approved", "plans inc-77", role="ecab")]}),
    Case("you are an author of the release, so you cannot sign off", "jo", UAT, SIGN_OFF),
    Case("you do not have the role business", "alice", UAT, SIGN_OFF),
    Case("once it is deployed and verified", "carol", UAT, SIGN_OFF, status={"phase": "Verifying"}),
    Case("A rejection needs a reason", "carol", UAT, f"{SIGN_OFF} --reject", {"decision": "Rejected"}),
    Case("so you cannot review", "jo", REVIEW, f"{REVIEWED} fine"),
    Case("Say what happened", "alice", REVIEW, f"{REVIEWED}=", {"summary": ""}),
    Case("after it was carried out", "alice", REVIEW, f"{REVIEWED} fine", status={"phase": "Implement"}),
    Case("cannot be closed as Successful, because it was backed out", "alice", REVIEW, f"{REVIEWED} fine",
         status=BACKED_OUT),
    Case("you are the creator of the rule", "petra", BASELINE, APPROVE_RULE),
    Case("you may create releases or promotions", "dora", BASELINE, APPROVE_RULE),
    Case("has not processed its latest version", "alice", BASELINE, APPROVE_RULE, status={"observedGeneration": 1}),
    Case("bob has rejected this version", "alice", BASELINE, APPROVE_RULE,
         status={"approvals": [entry("bob", "Rejected", "production 2")]}),
    Case("A rejection needs a reason", "alice", BASELINE, "rule reject lfenv/production", {"decision": "Rejected"}),
]  # fmt: skip


@pytest.fixture(autouse=True)
def _board(api: KubeApi) -> None:
    add_meeting(api)
    add_rules(api)
    for name, more in (("jo", set()), ("petra", set()), ("dora", {"create releases"})):
        api.people[f"{name}-token"] = FakeUser(name, rights=READ | ROLES | more)


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.target.key[0]}: {case.words}")
async def test_command_and_page_refuse_the_same(api: KubeApi, opened: Open, case: Case) -> None:
    api.get(*case.target.key)["status"] |= case.status
    terminal = Terminal(api, case.who)
    result = run(terminal, "-n", case.target.key[1], *case.command.split())
    assert result.exit_code != 0
    assert case.words in " ".join(result.stderr.split())
    assert "needs a reason" in case.words or not result.stdout, "it is refused before the plan is shown"

    browser = await opened(case.who)
    answer = await browser.post(BASE + case.target.path, data=case.target.form | case.form, headers=FORM)
    alerts = re.findall(r'role="alert">(.*?)</p>', html.unescape(await answer.text()), re.DOTALL)
    assert answer.status in (409, 422)
    assert case.words.lower() in " ".join(alerts).lower()
    assert (terminal.writes, api.authorizations) == ([], [])


def test_every_kind_with_approvals_of_its_own_is_a_rule() -> None:
    statuses = {kind.name: kind.model.model_fields.get("status") for kind in KINDS}
    approved = {name for name, status in statuses.items() if status and APPROVALS in status.annotation.model_fields}
    assert approved - {"ChangeRequest"} == {model.__name__ for model in RULE_MODELS} == set(RULES)


async def test_rules_of_every_kind_are_on_both_agendas_and_in_the_minutes(api: KubeApi, opened: Open) -> None:
    for kind, (_, name, _) in RULES.items():
        api.put(rule(kind, approvals=[entry("bob", "Approved", f"{name} 2")], observed=[{"index": 0, "at": at(0)}]))
    terminal, browser = Terminal(api, "alice"), await opened("alice")
    assert {each["kind"] for each in data(run(terminal, "cab", "agenda", "-A", "-o", "json"))["rules"]} == set(RULES)
    agenda = await (await browser.get(f"{BASE}/cab?stack=payments&stack=ledger")).text()
    minutes = await (await browser.get(f"{BASE}/cab/minutes")).text()
    printed = run(terminal, "cab", "minutes", "-A", "--meeting", "2026-12-01").stdout
    for kind, (namespace, name, _) in RULES.items():
        assert path_of(kind) in agenda
        assert f"{kind} {namespace}/{name}" in minutes
        assert f"{kind} {namespace}/{name}" in printed


def test_a_rejected_rule_leaves_the_agenda_and_is_not_in_force_in_the_minutes(api: KubeApi) -> None:
    rejection = entry("bob", "Rejected", "patch-upgrade 2", comment="too wide")
    api.put(rule("StandardChange", approvals=[rejection], observed=[{"index": 0, "at": at(0)}]))
    terminal = Terminal(api, "alice")
    assert "patch-upgrade" not in run(terminal, "cab", "agenda").stdout
    assert "| rejected |" in run(terminal, "cab", "minutes", "--meeting", "2026-12-01").stdout


@pytest.mark.parametrize(
    ("who", "command", "said"),
    [
        ("alice", "approve chg-1042", "approved as cab by alice"),
        ("alice", "-n ledger approve inc-77", "ratified as cab by alice"),
        ("alice", "cab defer chg-1042 --reason later", "deferred as cab by alice"),
        ("alice", "rule approve lfstd/patch-upgrade", "approved as cab by alice"),
        ("alice", "change review chg-1031 --outcome Successful --summary fine", "reviewed as cab by alice"),
        ("carol", "sign-off payments-2.4.1-uat", "signed off as business by carol"),
        ("carol", "approve chg-1042", "you do not have the role cab"),
        ("alice", "withdraw chg-1042", "there is no decision of alice"),
    ],
)
def test_without_a_role_the_only_one_that_counts_is_used(api: KubeApi, who: str, command: str, said: str) -> None:
    api.people["alice-token"].rights |= {"approve approvalroles/ciso"}
    assert said in run(Terminal(api, who), *command.split(), "--yes").output


def test_several_roles_that_count_are_named(api: KubeApi) -> None:
    api.people["alice-token"].rights |= {"approve approvalroles/ciso"}
    api.get(*CHANGE.key)["status"]["missingApprovals"] = [{"role": role, "count": 1} for role in ("cab", "ciso")]
    result = run(Terminal(api, "alice"), "approve", "chg-1042", "--yes")
    assert (result.exit_code, "give --role cab or --role ciso" in result.stderr) == (2, True)


def test_a_terminal_is_asked_for_the_reason_and_a_released_script_still_rejects(api: KubeApi) -> None:
    asked, script = Terminal(api, "alice"), Terminal(api, "alice")
    run(asked, "reject", "chg-1042", stdin="no load test\ny\n", terminal=True)
    assert asked.objects[CHANGE.key]["status"]["approvals"][0]["comment"] == "no load test"
    result = run(script, "reject", "chg-1042", "--role", "cab", "--yes")
    assert (result.exit_code, "needs a reason" in result.stderr) == (0, True)
    assert script.objects[CHANGE.key]["status"]["approvals"][0]["decision"] == "Rejected"
