"""The forms that promote, roll back, freeze, and so on: what they show, what they send, and when they send nothing."""

import asyncio
import html
import re
from copy import deepcopy
from datetime import datetime
from html.parser import HTMLParser

import pytest

from lockflight.cli.client import Identity
from lockflight.web.pages import PAGES
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.printed import commands_in, problem_of
from tests.unit.cli.fakes import Clock, FakeApi, run
from tests.unit.web.bank import NOW, PEOPLE, ROOT, at, bank, change, digest, release
from tests.unit.web.conftest import BASE, FORM, Open
from tests.workflow.company import live
from tests.workflow.fixes import candidate_in_uat, hotfix_in_uat

WRITES = {f"{verb} {kind}" for verb in ("create", "patch") for kind in ("promotions", "changerequests", "releases")}
FREEZES = {"create freezewindows", "patch freezewindows", "lift freezewindows"}
ACTORS = {
    "jo-token": FakeUser("jo", ("developers",), READ | WRITES | FREEZES | {"submit approvalroles/requester"}),
    "rita-token": FakeUser("rita", ("cab",), READ | FREEZES, only_in=("payments",)),
}
PROMOTE, ROLLBACK = "/promote/payments/production/payments-2.5.0", "/rollback/payments/production/payments"
EMERGENCY, LIFT = "/emergency/payments/production/payments", "/lift/ledger/audit"
ABORT, HOLD = "/abort/payments/payments-2.4.1-production", "/hold/payments/payments-2.4.1"
NAMES = ("payments", "production", "audit")
FORMS = {
    PROMOTE: {"assessment": "Tried with two branches", "security": "none"},
    ROLLBACK: {"reason": "Refunds fail", "assessment": "It ran for a month"},
    EMERGENCY: {"incident": "INC-77"},
    f"{EMERGENCY}?deploy=payments-2.5.0": {"incident": "INC-77"},
    ABORT: {},
    HOLD: {"reason": "A defect"},
    "/resume/payments/payments-2.2.0": {},
    "/freeze?stack=payments": {"reason": "Year end"},
    LIFT: {"reason": "They have left"},
}
"""Each form, and what has to be typed into it."""


def bank_for_forms() -> KubeApi:
    """The bank with a release to go back to, and people who may act."""
    earlier = release("payments", "payments", "2.2.0", passed={"production": 60}, hold={"reason": "Old"})
    api = KubeApi(*bank(), earlier, people=deepcopy(PEOPLE) | ACTORS)
    production = api.get("Environment", "payments", "production")
    production["spec"]["changeControl"]["emergency"] = {"approvals": [{"role": "ecab", "count": 1}]}
    return api


@pytest.fixture
async def api():
    found = bank_for_forms()
    async with found.serving():
        yield found


class Page(HTMLParser):
    """What a browser would send with the form of a page, and what the page says."""

    def __init__(self, source: str, status: int, address: str) -> None:
        super().__init__()
        self.source, self.status, self.address, self.values, self._name = source, status, address, {}, None
        self.text = " ".join(html.unescape(re.sub(r"<[^>]*>", " ", source)).split())
        self.feed(source)

    def handle_starttag(self, tag, attrs) -> None:
        attributes = dict(attrs)
        if tag in ("textarea", "select"):
            self._name = attributes["name"]
        elif tag == "option" and "selected" in attributes:
            self.values[self._name] = attributes.get("value")
        elif tag == "input" and (attributes.get("type") not in ("radio", "checkbox") or "checked" in attributes):
            self.values[attributes["name"]] = attributes.get("value", "")

    def handle_data(self, data: str) -> None:
        if self._name and self.lasttag == "textarea":
            self.values[self._name] = data

    def handle_endtag(self, tag: str) -> None:
        if tag in ("textarea", "select"):
            self._name = None


async def show(browser, path: str) -> Page:
    answer = await browser.get(BASE + path)
    return Page(await answer.text(), answer.status, path)


async def send(browser, page: Page, **typed: str) -> Page:
    answer = await browser.post(BASE + page.address, data=page.values | typed, headers=FORM, allow_redirects=False)
    return Page(await answer.text(), answer.status, answer.headers.get("Location", page.address))


def specs(objects) -> dict:
    return {key: deepcopy(obj["spec"]) for key, obj in objects.items()}


def written(before: dict, objects) -> dict:
    return {key: spec for key, spec in specs(objects).items() if before.get(key) != spec}


class Jo(FakeApi):
    def whoami(self) -> Identity:
        return Identity("jo", ("developers",))


class AtTheBank(Clock):
    def now(self) -> datetime:
        return NOW


@pytest.mark.parametrize(
    ("path", "commands"),
    [
        (PROMOTE, [["change", "new", "--release=payments-2.5.0", "--env=production", "--timeout=0s",
                    "--assessment=Tried with two branches", "--security-impact=none"],
                   ["promote", "payments-2.5.0", "--env=production"]]),
        (ROLLBACK, [["rollback", "payments", "--env=production", "--reason=Refunds fail",
                     "--assessment=It ran for a month"]]),
        (EMERGENCY, [["emergency", "rollback", "payments", "--env=production", "--incident=INC-77", "--timeout=0s"]]),
        (f"{EMERGENCY}?deploy=payments-2.5.0",
         [["emergency", "deploy", "payments-2.5.0", "--env=production", "--incident=INC-77", "--timeout=0s"]]),
        (ABORT, [["abort", "payments-2.4.1-production"]]),
        (HOLD, [["hold", "payments-2.4.1", "--reason=A defect"]]),
        ("/resume/payments/payments-2.2.0", [["unhold", "payments-2.2.0"]]),
        ("/freeze?stack=payments",
         [["freeze", "now", "--reason=Year end", "--tier=Production", "--time-zone=Europe/Berlin",
           "--exempt=Emergency"]]),
        (LIFT, [["freeze", "lift", "audit", "--reason=They have left"]]),
    ],
)  # fmt: skip
async def test_a_form_writes_what_its_command_writes_once_and_in_the_name_of_the_person(
    api: KubeApi, opened: Open, path: str, commands: list[list[str]]
) -> None:
    terminal = Jo(*deepcopy([*api.objects.values()]))
    before, before_command = specs(api.objects), specs(terminal.objects)
    for command in commands:
        run(terminal, "-n", "ledger" if path == LIFT else "payments", *command, clock=AtTheBank())

    browser = await opened("jo")
    page = await show(browser, path)
    assert "What will happen" in page.text
    assert written(before, api.objects) == {}
    codes = re.findall(r"<code>(.*?)</code>", page.source, re.DOTALL)
    printed = [words for code in codes for words in commands_in(code, NAMES)]
    assert printed
    assert [problem_of(words) for words in printed] == [None] * len(printed)

    double_click = await asyncio.gather(*(send(browser, page, **FORMS[path]) for _ in range(2)))
    reload = await send(browser, page, **FORMS[path])
    assert {(answer.status, answer.address) for answer in (*double_click, reload)} == {(303, reload.address)}
    await send(await opened("jo"), page, **FORMS[path])  # Another replica.
    by_form = [*written(before, api.objects).values()]
    assert by_form
    assert by_form == [*written(before_command, terminal.objects).values()]
    assert set(api.authorizations) == {"Bearer jo-token"}
    assert (await browser.get(reload.address)).status == 200


@pytest.mark.parametrize("path", [ROLLBACK, EMERGENCY])
async def test_a_rollback_keeps_secret_values_and_offers_the_earlier(api: KubeApi, opened: Open, path: str) -> None:
    returning = {"release": "payments-2.2.0", "pointers": ["/password"], "count": 1, "fromSecrets": 1}
    api.get("Environment", "payments", "production")["status"]["returningValues"] = [returning]
    browser, before = await opened("jo"), specs(api.objects)
    page = await show(browser, path)
    assert "keeps the secret values that run now" in page.text
    page = await show(browser, re.search(rf'href="{BASE}([^"]*)">Ask for the earlier', page.source)[1])
    assert "brings back the earlier secret values of /password" in page.text
    await send(browser, page, **FORMS[path])
    assert {spec.get("earlierSecrets") for spec in written(before, api.objects).values()} == {True}


@pytest.mark.parametrize("path", [ROLLBACK, EMERGENCY])
async def test_a_rollback_names_the_values_that_return_and_offers_todays(api: KubeApi, opened: Open, path: str) -> None:
    returning = {"release": "payments-2.2.0", "pointers": ["/limit"], "count": 1}
    api.get("Environment", "payments", "production")["status"]["returningValues"] = [returning]
    browser, before = await opened("jo"), specs(api.objects)
    page = await show(browser, path)
    assert "brings back the earlier values of /limit" in page.text
    page = await show(browser, re.search(rf'href="{BASE}([^"]*)">Keep today', page.source)[1])
    assert "brings back" not in page.text
    await send(browser, page, **FORMS[path])
    assert [spec["currentValues"] for spec in written(before, api.objects).values() if "environmentRef" in spec] == [
        True
    ]


async def test_a_form_says_what_is_still_missing(opened: Open) -> None:
    browser = await opened("jo")
    text = (await show(browser, PROMOTE)).text
    assert "Change payments-2.5.0-production is raised" in text
    assert "2.5.0 replaces 2.3.1 in production" in text
    assert re.search("What is still missing.*Approval of the change by 2 CAB", text)
    assert "Approval of the change by 1 ECAB" in (await show(browser, EMERGENCY)).text


async def test_after_a_rejection_the_form_quotes_it_and_keeps_what_was_written(api: KubeApi, opened: Open) -> None:
    entry = {"role": "cab", "decision": "Rejected", "by": "alice", "generation": 2, "comment": "No load test"}
    rejected = change(
        "payments", "chg-9", "payments-2.5.0", "Limits", status={"phase": "Rejected", "approvals": [entry]}
    )
    rejected["spec"] |= {"risk": {"assessment": "Tried with two branches"}, "impact": {"security": "New scope"}}
    api.put(rejected)
    page = await show(await opened("jo"), PROMOTE)
    assert re.search("Change chg-9 was rejected by alice.*No load test", page.text)
    assert f'href="{BASE}/changes/payments/chg-9"' in page.source
    kept = [page.values[name].strip() for name in ("title", "assessment", "security")]
    assert kept == ["Limits", "Tried with two branches", "New scope"]

    promotion = api.get("Promotion", "payments", "payments-2.4.1-production")
    gate = {"name": "ChangeControl", "outcome": "Denied", "reason": "ChangeRejected", "message": "it was rejected"}
    spec = {"releaseRef": {"name": "payments-2.5.0"}, "environmentRef": {"name": "production"}}
    api.put({**promotion, "spec": spec, "status": {"phase": "Rejected", "gates": [gate]}})
    page = await show(await opened("jo"), "/promotions/payments/payments-2.4.1-production")
    assert f'href="{BASE}/changes/payments/chg-9"' in page.source


async def test_what_an_emergency_skips_is_not_missing(api: KubeApi, opened: Open) -> None:
    browser, path = await opened("jo"), f"{EMERGENCY}?deploy=payments-2.5.0"
    assert "Train on Dec 29" in (await show(browser, path)).text
    api.get("Environment", "payments", "production")["spec"]["changeControl"]["emergency"]["bypass"] = ["Cadence"]
    text = (await show(browser, path)).text
    assert ("Train on" in text, "Not passed upstream" in text) == (False, True)
    assert "Once approved, it skips Cadence" in text


@pytest.mark.parametrize(
    ("path", "typed", "field"),
    [
        (PROMOTE, {"assessment": " "}, "assessment"),
        (PROMOTE, {"assessment": "RISK"}, "assessment"),
        (PROMOTE, {"title": "x" * 257}, "title"),
        (PROMOTE, {"start": "2026-12-03T10:00"}, "end"),
        (PROMOTE, {"end": "0001-01-01T00:00"}, "end"),
        (EMERGENCY, {"incident": "INC 77"}, "incident"),
        (EMERGENCY, {"severity": "Sev4"}, "severity"),
        ("/freeze?stack=payments", {"start": "2026-11-01T10:00"}, "start"),
        ("/freeze?stack=payments", {"start": "2026-02-30T10:00"}, "start"),
        ("/freeze?stack=payments", {"start": "2026-12-24T10:00", "end": "2026-12-23T10:00"}, "end"),
        ("/freeze?stack=payments", {"tiers": ""}, "tiers"),
        ("/freeze?stack=payments", {"stack": "kube-system"}, "stack"),
    ],
)
async def test_an_invalid_form_keeps_what_was_typed_and_names_the_field(
    api: KubeApi, opened: Open, path: str, typed: dict[str, str], field: str
) -> None:
    browser, before, reason = await opened("jo"), specs(api.objects), '</textarea><script>"返金" & =1'
    answer = await send(browser, await show(browser, path), **FORMS[path] | typed | {"reason": reason})
    assert answer.status == 422
    assert re.findall(r'href="#field-(\w+)"', answer.source) == [field]
    assert answer.values["reason"] == reason
    assert written(before, api.objects) == {}


async def test_a_corrected_form_is_sent(opened: Open) -> None:
    browser = await opened("jo")
    refused = await send(browser, await show(browser, EMERGENCY), incident="INC 77")
    assert (await send(browser, refused, incident="INC-77")).status == 303


def deploy_something_else(api: KubeApi) -> None:
    api.get("Environment", "payments", "production")["status"]["targets"][0]["promotionUID"] = "another"


def edit_the_environment(api: KubeApi) -> None:
    api.get("Environment", "payments", "production")["metadata"]["generation"] += 1


def start_deploying(api: KubeApi) -> None:
    api.get("Promotion", "payments", "payments-2.4.1-production")["status"]["phase"] = "Deploying"


def raise_a_change(api: KubeApi) -> None:
    api.put(change("payments", "chg-7", "payments-2.5.0", "By somebody else"))


@pytest.mark.parametrize(
    ("path", "meanwhile"),
    [
        (ROLLBACK, deploy_something_else),
        (EMERGENCY, deploy_something_else),
        (PROMOTE, edit_the_environment),
        (PROMOTE, raise_a_change),
        (ABORT, start_deploying),
    ],
)
async def test_nothing_is_sent_if_what_was_shown_has_changed(api: KubeApi, opened: Open, path: str, meanwhile) -> None:
    browser = await opened("jo")
    page = await show(browser, path)
    meanwhile(api)
    before = specs(api.objects)
    answer = await send(browser, page, **FORMS[path])
    assert (answer.status, written(before, api.objects)) == (409, {})
    assert "Nothing was sent, because something has changed" in answer.text
    assert (await send(browser, answer)).status == 303


async def test_nothing_is_promoted_if_the_plan_of_its_change_has_changed(api: KubeApi, opened: Open) -> None:
    raise_a_change(api)
    browser = await opened("jo")
    page = await show(browser, PROMOTE)
    api.get("ChangeRequest", "payments", "chg-7")["status"]["planDigest"] = digest("another")
    assert (await send(browser, page)).status == 409


async def test_no_change_is_left_behind_if_its_promotion_is_refused(api: KubeApi, opened: Open) -> None:
    browser, before = await opened("jo"), specs(api.objects)
    page = await show(browser, PROMOTE)
    api.people["jo-token"] = FakeUser("jo", rights=READ | {"create changerequests"})
    answer = await send(browser, page, **FORMS[PROMOTE])
    assert (answer.status, written(before, api.objects)) == (409, {})
    assert "cannot create promotions" in answer.text


async def test_a_drafted_change_is_completed_and_submitted(api: KubeApi, opened: Open) -> None:
    draft = change("payments", "draft", "payments-2.5.0", "Drafted", impact=None)
    del draft["spec"]["impact"]
    draft["metadata"]["annotations"] = {"lockflight.dev/creator": f"system:serviceaccount:{ROOT}:lockflight"}
    api.put(draft)
    browser = await opened("jo")
    page = await show(browser, PROMOTE)
    assert "Submit the change and promote" in page.text
    assert (await send(browser, page, security="none")).status == 303
    stored = api.get("ChangeRequest", "payments", "draft")
    assert (stored["spec"]["impact"], stored["status"]["submissions"][0]["by"]) == ({"security": "none"}, "jo")


@pytest.mark.parametrize(("days", "is_covered"), [(0.5, True), (2, False)])
async def test_a_rollback_needs_its_own_change_once_the_time_for_backing_out_is_over(
    api: KubeApi, opened: Open, days: float, is_covered: bool
) -> None:
    use = {"environment": "production", "planDigest": digest("plan"), "at": at(-days),
           "promotionUID": "uid-payments-payments-2.3.1-production"}  # fmt: skip
    schedule = {"start": at(-days - 0.1), "end": at(-days)}
    api.put(change("payments", "chg-1031", "payments-2.3.1", "Done", schedule=schedule,
                   status={"phase": "Review", "usedBy": [use]}))  # fmt: skip
    text = (await show(await opened("jo"), ROLLBACK)).text
    assert ("It runs under change chg-1031" in text, "What could go wrong" in text) == (is_covered, not is_covered)


async def test_a_freeze_for_later_is_declared_only_after_its_preview(api: KubeApi, opened: Open) -> None:
    browser, before = await opened("jo"), specs(api.objects)
    times = {"start": "2026-12-03T00:00", "end": "2026-12-04T00:00"}
    preview = await send(browser, await show(browser, "/freeze"), reason="Moving", **times)
    assert written(before, api.objects) == {}
    assert re.search("nothing starts in Production of all stacks.*payments-2.4.1 in payments/production", preview.text)
    assert (await send(browser, preview)).status == 303
    (((_, namespace, _), spec),) = written(before, api.objects).items()
    assert (namespace, spec["start"], spec["timeZone"]) == (ROOT, "2026-12-03T00:00:00", "Europe/Berlin")


async def test_a_field_shows_all_that_is_wrong_with_it_and_not_its_path(opened: Open) -> None:
    browser = await opened("jo")
    page = await show(browser, "/freeze?stack=payments&futureNames=wallet")
    assert "wallet: the freeze has no such name" in page.text
    page = await show(browser, "/freeze?stack=payments&environments=prod")
    assert "yet to come, also enter it" in page.text
    assert "environments: there" not in page.text.replace("these environments", "")


async def test_whoever_cannot_lift_a_freeze_is_told_before_declaring_it(api: KubeApi, opened: Open) -> None:
    api.people["rita-token"] = FakeUser("rita", rights=READ | {"create freezewindows"})
    assert "You cannot lift it yourself" in (await show(await opened("rita"), "/freeze?stack=payments")).text
    assert "You cannot lift it yourself" not in (await show(await opened("jo"), "/freeze?stack=payments")).text


async def test_lifting_a_governed_freeze_says_that_it_needs_approval(api: KubeApi, opened: Open) -> None:
    jo = await opened("jo")
    assert "needs approval" not in (await show(jo, LIFT)).text
    freeze = deepcopy(api.objects["FreezeWindow", "ledger", "audit"])
    freeze["status"]["governance"] = {"approvals": [{"role": "cab", "count": 2}]}
    api.put(freeze)
    text = (await show(jo, LIFT)).text
    assert "Lifting needs approval. Until then, the freeze stays in force." in text
    assert "lockflight -n ledger rule approve lffw/audit --role cab" in text
    assert "stays in force until lifting it is approved" in (await show(jo, "/calendar?sent=lifting")).text


async def test_actions_are_offered_only_to_those_who_may_take_them(opened: Open) -> None:
    async def offered(who: str) -> set[str]:
        browser = await opened(who)
        pages = [await show(browser, path) for path in ("/", "/pipelines/payments/payments")]
        forms = "promote|rollback|emergency|abort|hold|freeze|lift"
        return {name for page in pages for name in re.findall(f'href="{BASE}/({forms})[/"?]', page.source)}

    assert await offered("jo") == {"promote", "rollback", "emergency", "abort", "hold", "freeze", "lift"}
    assert await offered("rita") == {"freeze"}
    assert await offered("carol") == set()


@pytest.mark.parametrize("path", FORMS)
async def test_a_reader_who_opens_a_form_gets_no_button(opened: Open, path: str) -> None:
    page = await show(await opened("carol"), path)
    assert re.search("cannot (create|patch)|may not", page.text)
    assert 'method="post"' not in page.source


@pytest.mark.parametrize(
    ("strategy", "said"), [("HelmRollback", "is rolled back"), ("Manual", "nothing is backed out")]
)
async def test_the_form_to_abort_says_whether_anything_is_backed_out(
    api: KubeApi, opened: Open, strategy: str, said: str
) -> None:
    promotion = api.get("Promotion", "payments", "payments-2.4.1-production")
    execution = {"startedAt": "2026-11-24T11:59:00Z", "holder": "operator", "fencing": 1}
    promotion["status"] |= {"phase": "Verifying", "change": "chg-1042", "execution": execution}
    api.get("ChangeRequest", "payments", "chg-1042")["spec"]["rollbackPlan"] = {"strategy": strategy, "steps": ["Undo"]}
    api.put(promotion)
    assert said in (await show(await opened("jo"), ABORT)).text


async def test_no_route_takes_a_form_from_another_website(api: KubeApi, opened: Open) -> None:
    browser = await opened("admin")
    assert {method for method, _, _ in PAGES} == {"GET", "POST"}
    for path in (path for method, path, _ in PAGES if method == "POST"):
        address = BASE + path.format(stack="payments", environment="production", name="payments", kind="environments")
        for headers in ({"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"}, {"Origin": "null"}, {}):
            answer = await browser.post(address, headers=headers)
            assert (answer.status, "Nothing was sent" in await answer.text()) == (403, True), path
    assert api.authorizations == []


async def test_an_address_alone_sends_no_form(api: KubeApi, opened: Open) -> None:
    browser, before = await opened("jo"), specs(api.objects)
    for path, typed in FORMS.items():
        await browser.get(BASE + path, params=(await show(browser, path)).values | typed)
    assert written(before, api.objects) == {}


@pytest.mark.parametrize(("phase", "suffix"), [("Authorize", ""), ("Rejected", "-2")])
async def test_an_incident_gets_another_change_only_if_the_first_is_over(
    api: KubeApi, opened: Open, phase: str, suffix: str
) -> None:
    browser, name = await opened("jo"), "inc-77-payments-2.2.0-production"
    promotion = ("Promotion", "payments", "payments-2.2.0-production-rollback")
    await send(browser, await show(browser, EMERGENCY), incident="INC-77")
    api.delete(*promotion)
    api.get("ChangeRequest", "payments", name)["status"]["phase"] = phase
    assert (await send(browser, await show(browser, EMERGENCY), incident="INC-77")).status == 303
    assert api.get(*promotion)["spec"]["changeRequestRef"] == {"name": name + suffix}


async def test_a_freeze_is_declared_again_after_the_first_was_edited(api: KubeApi, opened: Open) -> None:
    def declared() -> list[dict]:
        return [each for (kind, stack, _), each in api.objects.items() if (kind, stack) == ("FreezeWindow", "payments")]

    browser = await opened("jo")
    await send(browser, await show(browser, "/freeze?stack=payments"), reason="Incident")
    declared()[0]["spec"]["applications"] = ["refunds"]
    answer = await send(browser, await show(browser, "/freeze?stack=payments"), reason="Incident")
    assert (answer.status, [bool(each["spec"].get("applications")) for each in declared()]) == (303, [True, False])


DECIDED = {"role": "cab", "generation": 2, "planDigest": digest("plans chg")}
DECISIONS = [
    DECIDED | {"decision": "Approved", "by": "alice"},
    DECIDED | {"decision": "Withdrawn", "deferred": True, "by": "bob", "comment": "Load test?"},
]


async def test_the_forms_of_a_bulk_change_name_its_stacks(api: KubeApi, opened: Open) -> None:
    releases = [{"stack": "payments", "name": "payments-2.5.0"}, {"stack": "ledger", "name": "ledger-1.8.3"}]
    bulk = change(ROOT, "chg", "", "A library", releases=releases, status={"approvals": deepcopy(DECISIONS)})
    del bulk["spec"]["releaseRef"]
    api.put(bulk)
    waiting = api.get("Promotion", "payments", "payments-2.4.1-production")
    waiting["spec"]["changeRequestRef"] = {"namespace": ROOT, "name": "chg"}
    waiting["status"]["change"] = f"{ROOT}/chg"
    browser, before = await opened("jo"), deepcopy(bulk["spec"])
    edit, answer, cancel = [await show(browser, f"/{verb}/{ROOT}/chg") for verb in ("edit", "answer", "cancel")]
    assert "This concerns all its stacks. payments, ledger" in edit.text
    assert "Saving voids the approval of alice (cab)." in edit.text
    assert "bob asks: Load test?" in answer.text
    assert "Nothing more is deployed under this change in payments, ledger." in cancel.text
    assert "Promotion payments-2.4.1-production ends as Rejected." in cancel.text
    assert (await send(browser, edit, title="Two libraries")).status == 303
    assert api.get("ChangeRequest", ROOT, "chg")["spec"] == before | {"title": "Two libraries"}


@pytest.mark.parametrize(
    ("verb", "says"),
    [
        ("edit", "and whatever was decided in ticket CHG0031 in itsm."),
        ("edit", "The edited change needs its own approval in itsm."),
        ("answer", "Ticket CHG0031 in itsm does not get the answer."),
        ("cancel", "Ticket CHG0031 in itsm no longer permits anything."),
    ],
)
async def test_the_forms_of_a_change_say_what_becomes_of_its_ticket(
    api: KubeApi, opened: Open, verb: str, says: str
) -> None:
    ticket = {"key": "0" * 32, "system": "itsm", "id": "31", "number": "CHG0031", "generation": 2}
    status = {
        "approvals": deepcopy(DECISIONS),
        "changeSystem": {"name": "itsm"},
        "tickets": [ticket | {"planDigest": DECIDED["planDigest"]}],
    }
    api.put(change("payments", "chg", "payments-2.5.0", "Limits", status=status))
    assert says in (await show(await opened("jo"), f"/{verb}/payments/chg")).text


async def test_buttons_replace_a_candidate_and_bring_back_what_a_hotfix_displaced(
    api: KubeApi, opened: Open, tmp_path, monkeypatch
) -> None:
    company = await live(tmp_path / "process")
    await candidate_in_uat(company, irreversible=["app"])
    fix = await hotfix_in_uat(company)
    await company.accept(fix, "business")
    await company.until("2027-02-18", 11)
    late = await company.build("payments", "1.1.1")
    monkeypatch.setattr("tests.unit.web.conftest.NOW", company.clock.now())
    api.objects = KubeApi(*company.cluster.all_raw()).objects
    browser = await opened("jo")
    for path in (f"promotions/payments/{fix}-uat", f"changes/payments/{fix}-production", f"releases/payments/{fix}"):
        text = (await show(browser, f"/{path}")).text
        assert "goes as a hotfix" in text
        assert "uat has had 1.1.0" in text
    assert "uat has had 1.1.0" in (await show(browser, f"/sign-off/payments/{fix}-uat")).text

    pipeline, before = await show(browser, f"/pipelines/payments/payments?release={late}"), specs(api.objects)
    links = {label: path for path, label in re.findall(f'href="{BASE}([^"]*)"[^>]*>([^<]*)</a>', pipeline.source)}
    await send(browser, await show(browser, links["Bring back 1.1.0"]))
    assert list(written(before, api.objects)) == [("Promotion", "payments", "payments-1.1.0-uat-2")]
    assert 'method="post"' not in (await show(browser, links["Bring back 1.1.0"])).source
    await send(browser, await show(browser, links["Replace 1.1.0 on its train"]), **FORMS[PROMOTE])
    raised = api.get("ChangeRequest", "payments", f"{late}-production")
    assert raised["spec"]["replaces"] == {"release": "payments-1.1.0", "train": "2027.02"}
    assert "asks to replace it" in (await show(browser, "/trains")).text


async def test_the_form_for_a_hold_names_the_waiting_release_that_contains_it(api, opened: Open):
    browser = await opened("jo")
    assert "payments-2.4.1 contains payments-2.3.1, and is not stopped" in (
        (await show(browser, "/hold/payments/payments-2.3.1")).text
    )
